//! Shared by the plain and the mutual-TLS server: listening, connection limits, responses.

use std::collections::HashMap;
use std::convert::Infallible;
use std::fmt::Display;
use std::future::Future;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Collected, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::Serialize;
use serde::de::DeserializeOwned;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

/// Timeout for the head of a request, and for an idle connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a client may take for the body of a request.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The largest head of a request, bytes.
const HEAD_LIMIT: usize = 16 * 1024;

/// Connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 128;

/// Pause after a failed accept. File descriptors have run out, so an immediate retry would only
/// burn processor time.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The error of a body with a size limit.
pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

pub(crate) type Answer = Response<Full<Bytes>>;

/// The result of a handler. The error is the response to send.
pub(crate) type Handled<T = Answer> = Result<T, Box<Answer>>;

pub(crate) fn text(status: StatusCode, media: &'static str, body: impl Into<Bytes>) -> Answer {
    let mut answer = Response::new(Full::new(body.into()));
    *answer.status_mut() = status;
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    answer
}

/// A plain-text response that ends with a newline.
pub(crate) fn line(status: StatusCode, body: &str) -> Answer {
    text(status, "text/plain; charset=utf-8", format!("{body}\n"))
}

pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Answer {
    // Cannot fail: all maps in our responses have string keys.
    let body = serde_json::to_vec(value).unwrap_or_default();
    text(status, "application/json", body)
}

/// `{"error": ..., "remedy": ...}`
pub(crate) fn failure(status: StatusCode, error: impl Into<String>, remedy: &str) -> Answer {
    json(
        status,
        &serde_json::json!({"error": error.into(), "remedy": remedy}),
    )
}

/// Like [`failure`], as the error of a handler.
pub(crate) fn refusal(status: StatusCode, error: impl Display, remedy: &str) -> Box<Answer> {
    Box::new(failure(status, error.to_string(), remedy))
}

/// The response for a known path with a method other than `allowed`.
pub(crate) fn wrong_method(allowed: &Method) -> Answer {
    let mut answer = failure(
        StatusCode::METHOD_NOT_ALLOWED,
        "this path does not allow this method",
        &format!("use {allowed}"),
    );
    if let Ok(value) = HeaderValue::from_str(allowed.as_str()) {
        answer.headers_mut().insert(ALLOW, value);
    }
    answer
}

/// Reads a body of at most `limit` bytes: 413 above the limit, 408 after the timeout.
pub(crate) async fn body(request: Request<Incoming>, limit: usize) -> Handled<Bytes> {
    let collected = Limited::new(request.into_body(), limit).collect();
    let Ok(body) = tokio::time::timeout(BODY_TIMEOUT, collected).await else {
        let error = "the body did not arrive in time";
        return Err(refusal(StatusCode::REQUEST_TIMEOUT, error, "try again"));
    };
    body.map(Collected::to_bytes).map_err(|error| {
        let remedy = format!("send at most {limit} bytes");
        refusal(StatusCode::PAYLOAD_TOO_LARGE, error, &remedy)
    })
}

/// Parses the JSON of a body: 400 if it is invalid.
pub(crate) fn parse<T: DeserializeOwned>(body: &[u8], remedy: &str) -> Handled<T> {
    serde_json::from_slice(body).map_err(|error| refusal(StatusCode::BAD_REQUEST, error, remedy))
}

/// Listens on a port. An unspecified address means IPv4 and IPv6, or only IPv4 on a machine without
/// IPv6.
pub(crate) fn listen(address: IpAddr, port: u16) -> io::Result<TcpListener> {
    if address.is_unspecified() {
        let every = SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), port);
        if let Ok(listener) = bind(every) {
            return Ok(listener);
        }
        return bind(SocketAddr::from(([0, 0, 0, 0], port)));
    }
    bind(SocketAddr::new(address, port))
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    // A sidecar that crashed must get its ports back at once.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// A listener that limits open connections, in total and per address, so that one client cannot
/// lock out the probes.
#[derive(Debug)]
pub(crate) struct LimitedListener {
    listener: TcpListener,
    limit: usize,
    limit_per_address: usize,
    taken: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

/// Counts one connection against the limits of its [`LimitedListener`] until it is dropped.
#[derive(Debug)]
struct ConnectionSlot {
    taken: Arc<Mutex<HashMap<IpAddr, usize>>>,
    from: IpAddr,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = taken.get_mut(&self.from) {
            *count -= 1;
            if *count == 0 {
                taken.remove(&self.from);
            }
        }
    }
}

impl LimitedListener {
    /// Allows `limit` connections in total, and `limit_per_address` from one address.
    pub(crate) fn new(listener: TcpListener, limit: usize, limit_per_address: usize) -> Self {
        Self {
            listener,
            limit,
            limit_per_address,
            taken: Arc::default(),
        }
    }

    /// Runs `serve` for every connection, each in its own task, for as long as this task lives.
    pub(crate) async fn run<F>(self, serve: impl Fn(TcpStream, SocketAddr) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        loop {
            let (stream, from, slot) = self.next().await;
            // Answers are small, and their readers wait for them.
            let _ = stream.set_nodelay(true);
            // Boxed, because the task would hold room for this large future twice.
            let served = Box::pin(serve(stream, from));
            tokio::spawn(async move {
                served.await;
                drop(slot);
            });
        }
    }

    /// Accepts the next connection within the limits. Other connections are closed at once, so that
    /// their clients can go elsewhere. Keep the slot as long as the connection.
    async fn next(&self) -> (TcpStream, SocketAddr, ConnectionSlot) {
        loop {
            match self.listener.accept().await {
                Ok((stream, from)) => {
                    if let Some(slot) = self.slot(from.ip()) {
                        return (stream, from, slot);
                    }
                    tracing::warn!(%from, "too many connections; one was closed");
                }
                Err(error) => {
                    tracing::warn!(%error, "a connection was not accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn slot(&self, from: IpAddr) -> Option<ConnectionSlot> {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let here = taken.get(&from).copied().unwrap_or_default();
        if taken.values().sum::<usize>() >= self.limit || here >= self.limit_per_address {
            return None;
        }
        taken.insert(from, here + 1);
        Some(ConnectionSlot {
            taken: Arc::clone(&self.taken),
            from,
        })
    }
}

/// Serves one connection until it ends, and calls `answer` for every request.
pub(crate) async fn serve<S, F, A>(stream: S, answer: F)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Fn(Request<Incoming>) -> A,
    A: Future<Output = Answer>,
{
    let service = service_fn(|request| {
        let answer = answer(request);
        async { Ok::<_, Infallible>(answer.await) }
    });
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(HEAD_LIMIT)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades()
        .await;
    if let Err(error) = served {
        tracing::debug!(%error, "a connection ended early");
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn the_listener_limits_open_connections() {
        let listener = listen(IpAddr::V4(Ipv4Addr::LOCALHOST), 0).unwrap();
        let address = listener.local_addr().unwrap();
        let listener = LimitedListener::new(listener, 1, 1);
        let mut first = TcpStream::connect(address).await.unwrap();
        let (inside, _, slot) = listener.next().await;
        let mut second = TcpStream::connect(address).await.unwrap();
        let mut buffer = [0; 1];
        tokio::select! {
            _ = listener.next() => panic!("there was no place"),
            read = second.read(&mut buffer) => assert!(matches!(read, Ok(0) | Err(_))),
        }
        drop((inside, slot));
        assert_eq!(first.read(&mut buffer).await.unwrap(), 0);
        let third = TcpStream::connect(address).await.unwrap();
        let (_, from, _) = listener.next().await;
        assert_eq!(from, third.local_addr().unwrap());
    }

    #[tokio::test]
    async fn one_address_cannot_take_all_connections() {
        let listener = listen(IpAddr::V4(Ipv4Addr::LOCALHOST), 0).unwrap();
        let listener = LimitedListener::new(listener, 3, 2);
        let [one, other, third] = [1, 2, 3].map(|last| IpAddr::from([10, 0, 0, last]));
        let (first, second) = (listener.slot(one), listener.slot(one));
        assert!(first.is_some() && second.is_some());
        assert!(listener.slot(one).is_none(), "two are its share");
        let last = listener.slot(other);
        assert!(last.is_some());
        assert!(listener.slot(third).is_none(), "three are all there are");
        drop(first);
        assert!(listener.slot(one).is_some());
        drop((second, last));
        assert!(listener.taken.lock().unwrap().is_empty());
    }

    #[tokio::test]
    async fn an_unspecified_address_means_ipv4_too() {
        for address in ["0.0.0.0", "::"] {
            let listener = listen(address.parse().unwrap(), 0).unwrap();
            let port = listener.local_addr().unwrap().port();
            TcpStream::connect((Ipv4Addr::LOCALHOST, port))
                .await
                .unwrap();
        }
    }
}
