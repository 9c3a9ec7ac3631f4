//! The HTTP server of the admin port.

use std::convert::Infallible;

use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::admin::routes::{AdminAnswer, AdminRequest};
use crate::driver_event::{DriverEvent, EventSender};
use crate::limits::{ACCEPT_BACKOFF, ADMIN_TIMEOUT, MAX_ADMIN_BODY};
use crate::listener::Listener;

/// Serves the admin port, with one request per connection as in Netflix's Dynomite. Only a health
/// check may reuse its connection. Every connection is closed after [`ADMIN_TIMEOUT`].
pub(crate) async fn serve(listener: Listener, events: EventSender) {
    let Some(Ok(listener)) = listener.into_tcp().map(TcpListener::from_std) else {
        return;
    };
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "the admin port cannot accept a connection");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        let events = events.clone();
        tokio::spawn(async move {
            let service = service_fn(move |request| respond(request, events.clone()));
            let connection = hyper::server::conn::http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(ADMIN_TIMEOUT)
                .serve_connection(TokioIo::new(stream), service);
            match timeout(ADMIN_TIMEOUT, connection).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::debug!(%error, "an admin connection failed"),
                Err(_) => tracing::debug!("an admin connection reached its time limit"),
            }
        });
    }
}

async fn respond(
    request: Request<Incoming>,
    events: EventSender,
) -> Result<Response<Full<Bytes>>, Infallible> {
    // Answer OK to unknown requests, because Netflix's Dynomite does, and scripts rely on that.
    let mut answer = AdminAnswer::text("OK\r\n");
    let path = request.uri().path().to_owned();
    let prefer = request.headers().get("prefer");
    let is_health_check = path == "/info" && prefer.is_some_and(|it| it == "return=minimal");
    let posts = request.method() == Method::POST;
    if posts || request.method() == Method::GET {
        let posted = if posts {
            match Limited::new(request.into_body(), MAX_ADMIN_BODY)
                .collect()
                .await
            {
                Ok(body) => Some(body.to_bytes().into()),
                Err(error) => {
                    return Ok(respond_with(StatusCode::BAD_REQUEST, format!("{error}\n")));
                }
            }
        } else {
            None
        };
        let (reply, wanted) = oneshot::channel();
        let asked = AdminRequest {
            path,
            posted,
            is_health_check,
        };
        events.send(DriverEvent::Admin(asked, reply)).await;
        let Ok(found) = wanted.await else {
            let stopping = "stopping\n".to_owned();
            return Ok(respond_with(StatusCode::SERVICE_UNAVAILABLE, stopping));
        };
        answer = found;
    }
    let mut response = respond_with(answer.status, answer.body);
    if let Ok(kind) = answer.content_type.parse() {
        response.headers_mut().insert(CONTENT_TYPE, kind);
    }
    if is_health_check {
        response.headers_mut().remove(CONNECTION);
    }
    Ok(response)
}

fn respond_with(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let close = HeaderValue::from_static("close");
    response.headers_mut().insert(CONNECTION, close);
    response
}
