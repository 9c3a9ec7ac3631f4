//! Helps the sidecar's two HTTP servers (plain and mutual TLS) to listen, read requests and build
//! responses.

use std::convert::Infallible;
use std::fmt::Display;
use std::future::Future;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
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
use tokio::net::TcpListener;

use dynomite_protocol::hidden::without_value;

/// Timeout for reading the headers of a request, and for an idle connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout for reading the body of a request.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// Size limit for the headers of a request, in bytes.
const HEAD_LIMIT: usize = 16 * 1024;

/// Connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 128;

/// The error from reading an HTTP body that has a size limit.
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

/// An error response with the body `{"error": ..., "remedy": ...}`.
pub(crate) fn failure(status: StatusCode, error: impl Into<String>, remedy: &str) -> Answer {
    json(
        status,
        &serde_json::json!({"error": error.into(), "remedy": remedy}),
    )
}

/// Like [`failure`], as the error of a handler.
#[expect(
    clippy::unnecessary_box_returns,
    reason = "an unboxed answer would make each result large"
)]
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
    serde_json::from_slice(body)
        .map_err(|error| refusal(StatusCode::BAD_REQUEST, without_value(&error), remedy))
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
    // Set `SO_REUSEADDR`, so that a sidecar that restarts after a crash can bind its ports at once.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Serves one connection until it closes, and calls `answer` for every request.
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

    use tokio::net::TcpStream;

    use super::*;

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
