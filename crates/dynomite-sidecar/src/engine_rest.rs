//! The client for the engine's REST port. Only health checks reuse their connection.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use dynomite_api::contract::{CutPoint, Key, OrderFacts, Received, RingView};
use dynomite_lifecycle::CutObservation;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Method, Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::task::AbortHandle;
use tokio::time::error::Elapsed;

use crate::http::BoxError;

/// Size limit for a response body, in bytes. The `/info` of Netflix's engine has about 6 KiB for
/// each peer.
const BODY_LIMIT: usize = 4 << 20;

/// How many bytes of an error response are quoted in an error.
const WORDS_LIMIT: usize = 512;

/// Timeout for requests that are made on behalf of another node.
const PEER_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a request to the engine failed. Some texts complete a sentence that begins "the engine".
#[derive(Debug, thiserror::Error)]
pub(crate) enum EngineError {
    #[error("cannot be reached at its REST port: {0}")]
    Connect(#[source] io::Error),
    #[error(transparent)]
    Request(#[from] hyper::http::Error),
    #[error("failed during a request for {path}: {source}")]
    Transport { path: String, source: BoxError },
    #[error("answered {path} with {status}")]
    Status { path: String, status: StatusCode },
    /// The engine has rejected the request with this message.
    #[error("{0}")]
    Refused(String),
    #[error("the engine did not answer in time")]
    Timeout(#[from] Elapsed),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("gave a bad /info: {0}")]
    BadInfo(#[source] serde_json::Error),
    #[error("cannot be put into this state")]
    NoSuchState,
    #[error("does not release its held writes: {0}")]
    Release(#[source] io::Error),
}

/// A complete HTTP response, of any status.
struct RestResponse {
    status: StatusCode,
    body: Bytes,
}

impl RestResponse {
    fn words(&self) -> String {
        let body = &self.body[..self.body.len().min(WORDS_LIMIT)];
        String::from_utf8_lossy(body).trim().to_owned()
    }

    fn into_success(self, path: &str) -> Result<Bytes, EngineError> {
        if self.status != StatusCode::OK {
            return Err(EngineError::Status {
                path: path.to_owned(),
                status: self.status,
            });
        }
        Ok(self.body)
    }
}

/// Reads `/info` repeatedly, over one connection if the engine keeps it open.
#[derive(Default)]
pub(crate) struct InfoReader {
    kept: Option<Connection>,
}

impl InfoReader {
    /// Reads `/info`, and allows the engine to leave out its statistics. A cancelled call closes
    /// the connection, so that a late response cannot be mistaken for the response to the next
    /// call.
    pub(crate) async fn read(&mut self, admin: SocketAddr) -> Result<Value, EngineError> {
        // Fall back to a new connection, because the engine may have restarted since the last call.
        if let Some(kept) = self.kept.take()
            && let Ok(info) = self.read_over(kept).await
        {
            return Ok(info);
        }
        self.read_over(Connection::open(admin).await?).await
    }

    async fn read_over(&mut self, mut connection: Connection) -> Result<Value, EngineError> {
        let request = Request::get("/info")
            .header(header::HOST, "localhost")
            .header("prefer", "return=minimal")
            .body(Full::default())?;
        let body = connection.send(request).await?.into_success("/info")?;
        self.kept = Some(connection);
        String::from_utf8_lossy(&body)
            .parse()
            .map_err(EngineError::BadInfo)
    }
}

pub(crate) async fn get(admin: SocketAddr, path: &str) -> Result<Bytes, EngineError> {
    let answered = exchange(admin, Method::GET, path, Bytes::new()).await?;
    answered.into_success(path)
}

/// Posts a document. If the engine rejects it, the error contains the engine's message.
pub(crate) async fn post(
    admin: SocketAddr,
    path: &str,
    body: Vec<u8>,
) -> Result<Bytes, EngineError> {
    let answered = exchange(admin, Method::POST, path, body.into()).await?;
    if answered.status != StatusCode::OK {
        return Err(EngineError::Refused(answered.words()));
    }
    Ok(answered.body)
}

/// Reads a cutover point, at which a node in warm-up can switch from copying this node to applying
/// live writes. The point is the store's replication offset, together with the writes that this
/// offset includes.
pub(crate) async fn read_cut(admin: SocketAddr) -> Result<CutObservation, EngineError> {
    let asked = async {
        let answered = exchange(admin, Method::GET, "/cut", Bytes::new()).await?;
        if answered.status == StatusCode::OK {
            // Treat an unparsable body as "no cutover point", because Netflix's engine answers 200
            // OK for every path.
            let cut = serde_json::from_slice::<CutPoint>(&answered.body);
            return Ok(cut.map_or_else(
                |_| CutObservation::Unnumbered {
                    why: "the donor's engine does not number its writes".to_owned(),
                },
                |cut| CutObservation::Cut(Box::new(cut)),
            ));
        }
        let why = answered.words();
        // Report a temporary error if the engine gives its writes sequence numbers, because a later
        // request can then return a cutover point.
        match received(admin).await? {
            Some(_) => Err(EngineError::Refused(why)),
            None => Ok(CutObservation::Unnumbered { why }),
        }
    };
    tokio::time::timeout(PEER_REQUEST_TIMEOUT, asked).await?
}

/// The sequence numbers of the writes that the engine has received; `None` if the engine does not
/// number writes.
pub(crate) async fn read_received(admin: SocketAddr) -> Result<Option<Received>, EngineError> {
    tokio::time::timeout(PEER_REQUEST_TIMEOUT, received(admin)).await?
}

async fn received(admin: SocketAddr) -> Result<Option<Received>, EngineError> {
    let mut info = InfoReader::default().read(admin).await?;
    let received = info.get_mut("received").map(Value::take);
    Ok(serde_json::from_value(received.unwrap_or_default())?)
}

/// Returns the engine's role and log position, and whether it has written the key since it became
/// the leader.
pub(crate) async fn read_written(
    admin: SocketAddr,
    key: &Key,
) -> Result<(OrderFacts, Option<bool>), EngineError> {
    let asked = async {
        let mut info = InfoReader::default().read(admin).await?;
        let facts = serde_json::from_value(info.get_mut("order").map_or_default(Value::take))?;
        // Engines of older releases answer 200 OK for every path, so an unparsable body means
        // "unknown".
        let written = post(admin, "/written", key.0.clone()).await?;
        Ok((facts, serde_json::from_slice(&written).ok()))
    };
    tokio::time::timeout(PEER_REQUEST_TIMEOUT, asked).await?
}

/// Reads the addresses of all nodes that the engine knows.
pub(crate) async fn read_ring(admin: SocketAddr) -> Result<RingView, EngineError> {
    let asked = tokio::time::timeout(PEER_REQUEST_TIMEOUT, get(admin, "/cluster_describe"));
    let body = asked.await??;
    let ring: Value = serde_json::from_slice(&body)?;
    Ok(ring_view(&ring))
}

/// Extracts the hosts from `{"dcs": [{"racks": [{"servers": [{"host": ...}]}]}]}`.
fn ring_view(ring: &Value) -> RingView {
    let list = |value: &Value, name: &str| -> Vec<Value> {
        let found = value.get(name).and_then(Value::as_array);
        found.cloned().unwrap_or_default()
    };
    let mut addresses = Vec::new();
    for datacenter in list(ring, "dcs") {
        for rack in list(&datacenter, "racks") {
            for server in list(&rack, "servers") {
                let host = server.get("host").and_then(Value::as_str);
                addresses.extend(host.map(str::to_owned));
            }
        }
    }
    RingView { addresses }
}

async fn exchange(
    admin: SocketAddr,
    method: Method,
    path: &str,
    body: Bytes,
) -> Result<RestResponse, EngineError> {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::HOST, "localhost")
        .header(header::CONNECTION, "close")
        .body(Full::new(body))?;
    Connection::open(admin).await?.send(request).await
}

struct Connection {
    sender: SendRequest<Full<Bytes>>,
    transfer: AbortHandle,
}

impl Connection {
    async fn open(admin: SocketAddr) -> Result<Self, EngineError> {
        let open = async {
            let stream = TokioIo::new(TcpStream::connect(admin).await?);
            http1::handshake(stream).await.map_err(io::Error::other)
        };
        let (sender, transfer) = open.await.map_err(EngineError::Connect)?;
        let transfer = tokio::spawn(transfer).abort_handle();
        Ok(Self { sender, transfer })
    }

    async fn send(&mut self, request: Request<Full<Bytes>>) -> Result<RestResponse, EngineError> {
        let path = request.uri().path().to_owned();
        let exchange = async {
            self.sender.ready().await?;
            let response = self.sender.send_request(request).await?;
            let status = response.status();
            let body = Limited::new(response.into_body(), BODY_LIMIT);
            let body = body.collect().await?.to_bytes();
            Ok(RestResponse { status, body })
        };
        exchange
            .await
            .map_err(|source| EngineError::Transport { path, source })
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.transfer.abort();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    async fn answer(stream: &mut TcpStream, digit: u8) {
        assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
        let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n{digit}");
        stream.write_all(answer.as_bytes()).await.unwrap();
    }

    #[tokio::test]
    async fn a_connection_is_kept_until_it_closes_or_a_check_is_cancelled() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let admin = listener.local_addr().unwrap();
        let (hangs, hung) = tokio::sync::oneshot::channel();
        let engine = async {
            let mut first = listener.accept().await.unwrap().0;
            answer(&mut first, 1).await;
            answer(&mut first, 2).await;
            drop(first);
            let mut second = listener.accept().await.unwrap().0;
            answer(&mut second, 3).await;
            second.read_u8().await.unwrap();
            hangs.send(()).unwrap();
            second.read_to_end(&mut Vec::new()).await.unwrap();
            answer(&mut listener.accept().await.unwrap().0, 4).await;
        };
        let sidecar = async {
            let mut reader = InfoReader::default();
            for expected in 1..=3 {
                assert_eq!(reader.read(admin).await.unwrap(), expected);
            }
            tokio::select! {
                info = reader.read(admin) => panic!("a hung engine gave {info:?}"),
                _ = hung => {}
            }
            assert_eq!(reader.read(admin).await.unwrap(), 4);
        };
        let both = async { tokio::join!(engine, sidecar) };
        tokio::time::timeout(Duration::from_mins(1), both)
            .await
            .unwrap();
    }

    #[test]
    fn every_server_of_the_ring_map_is_seen() {
        let ring = json!({"dcs": [
            {"name": "dc1", "racks": [
                {"name": "a", "servers": [{"host": "10.0.0.1", "token": 0}]},
                {"name": "b", "servers": [{"host": "10.0.0.2"}, {"host": "::1"}]},
            ]},
            {"name": "dc2", "racks": []},
        ]});
        assert_eq!(ring_view(&ring).addresses, ["10.0.0.1", "10.0.0.2", "::1"]);
        assert_eq!(ring_view(&json!("OK")).addresses, [""; 0]);
    }
}
