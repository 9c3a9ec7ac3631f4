//! Mocks the kubelet's side of a port forward, with a pod that answers one request.

use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use futures::{SinkExt as _, StreamExt as _};
use http::StatusCode;
use hyper_util::rt::TokioIo;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;

const DATA: u8 = 0;
const ERRORS: u8 = 1;

pub fn forward(request: Request, page: &str) -> Response {
    assert!(request.uri().query().unwrap().ends_with("ports=8080"));
    let accept = derive_accept_key(request.headers()["sec-websocket-key"].as_bytes());
    let answer = format!(
        "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{page}",
        page.len()
    );
    tokio::spawn(async move {
        let socket = TokioIo::new(hyper::upgrade::on(request).await?);
        let mut socket = WebSocketStream::from_raw_socket(socket, Role::Server, None).await;
        for channel in [DATA, ERRORS] {
            socket.send(on(channel, &8080_u16.to_le_bytes())).await?;
        }
        let asked = socket.next().await.unwrap()?.into_data();
        assert!(asked.starts_with(b"\0GET /metrics ") && asked.ends_with(b"\r\n\r\n"));
        for part in answer.as_bytes().chunks(4000) {
            socket.send(on(DATA, part)).await?;
        }
        anyhow::Ok(socket.next().await)
    });
    let headers = [
        ("connection", "Upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-accept", &accept),
        ("sec-websocket-protocol", "v4.channel.k8s.io"),
    ];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

fn on(channel: u8, bytes: &[u8]) -> Message {
    Message::binary([&[channel], bytes].concat())
}
