//! The client of the engine's REST port. Each request uses a new connection.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use dynomite_api::contract::{CutPoint, Received, RingView};
use dynomite_lifecycle::CutSight;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::{Method, Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::error::Elapsed;

use crate::http::BoxError;

/// The longest answer that is read; Netflix's `/info` has about 6 KiB for each peer.
const BODY_LIMIT: usize = 4 << 20;

/// Bytes of a refusal that are quoted in an error.
const WORDS_LIMIT: usize = 512;

/// Timeout for requests that are made on behalf of another node.
const ASKED_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a request to the engine failed. Some texts complete a sentence that begins "the engine".
#[derive(Debug, thiserror::Error)]
pub(crate) enum EngineError {
    #[error("cannot be reached at its REST port: {0}")]
    Connect(#[source] io::Error),
    #[error(transparent)]
    Request(#[from] hyper::http::Error),
    #[error("broke off at {path}: {source}")]
    Transport { path: String, source: BoxError },
    #[error("answered {path} with {status}")]
    Status { path: String, status: StatusCode },
    /// The engine's own text.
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
}

pub(crate) async fn get(admin: SocketAddr, path: &str) -> Result<Bytes, EngineError> {
    let answered = exchange(admin, Method::GET, path, Bytes::new()).await?;
    if answered.status != StatusCode::OK {
        return Err(EngineError::Status {
            path: path.to_owned(),
            status: answered.status,
        });
    }
    Ok(answered.body)
}

/// Posts a document. If the engine refuses it, the error has the engine's text.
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

/// Reads a cut: the store's replication offset together with the writes that it includes.
pub(crate) async fn read_cut(admin: SocketAddr) -> Result<CutSight, EngineError> {
    let asked = async {
        let answered = exchange(admin, Method::GET, "/cut", Bytes::new()).await?;
        if answered.status == StatusCode::OK {
            // Netflix's engine answers OK to every path.
            let cut = serde_json::from_slice::<CutPoint>(&answered.body);
            return Ok(cut.map_or_else(
                |_| CutSight::Unnumbered {
                    why: "the donor's engine does not number its writes".to_owned(),
                },
                |cut| CutSight::Cut(Box::new(cut)),
            ));
        }
        let why = answered.words();
        // An engine that numbers its writes can give a cut later.
        match received(admin).await? {
            Some(_) => Err(EngineError::Refused(why)),
            None => Ok(CutSight::Unnumbered { why }),
        }
    };
    tokio::time::timeout(ASKED_TIMEOUT, asked).await?
}

/// The numbered writes that the engine has received; `None` if it does not number writes.
pub(crate) async fn read_received(admin: SocketAddr) -> Result<Option<Received>, EngineError> {
    tokio::time::timeout(ASKED_TIMEOUT, received(admin)).await?
}

async fn received(admin: SocketAddr) -> Result<Option<Received>, EngineError> {
    let info = get(admin, "/info").await?;
    let mut info: Value = serde_json::from_slice(&info)?;
    let received = info.get_mut("received").map(Value::take);
    Ok(serde_json::from_value(received.unwrap_or_default())?)
}

/// The addresses in the engine's ring map.
pub(crate) async fn read_ring(admin: SocketAddr) -> Result<RingView, EngineError> {
    let asked = tokio::time::timeout(ASKED_TIMEOUT, get(admin, "/cluster_describe"));
    let body = asked.await??;
    let ring: Value = serde_json::from_slice(&body)?;
    Ok(ring_view(&ring))
}

/// `{"dcs": [{"racks": [{"servers": [{"host": ...}]}]}]}`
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
    let stream = TcpStream::connect(admin)
        .await
        .map_err(EngineError::Connect)?;
    let broken = |source: BoxError| EngineError::Transport {
        path: path.to_owned(),
        source,
    };
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|error| broken(error.into()))?;
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::HOST, "localhost")
        .header(header::CONNECTION, "close")
        .body(Full::new(body))?;
    let exchange = async {
        let response = sender
            .send_request(request)
            .await
            .map_err(|error| broken(error.into()))?;
        let status = response.status();
        let body = Limited::new(response.into_body(), BODY_LIMIT)
            .collect()
            .await
            .map_err(broken)?;
        let body = body.to_bytes();
        Ok(RestResponse { status, body })
    };
    tokio::pin!(connection);
    tokio::pin!(exchange);
    tokio::select! {
        answer = &mut exchange => answer,
        // The connection can end before the response has been read.
        _ = &mut connection => exchange.await,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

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
