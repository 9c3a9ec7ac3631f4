//! Serves the operator's `/metrics`, `/livez` and `/readyz`.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use dynomite_api::exposition;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::metrics::Metrics;
use crate::watch::Watches;

#[derive(Clone)]
struct Shared {
    metrics: Arc<Metrics>,
    watches: Arc<Watches>,
}

/// Listens at `address`. If that is `[::]` and IPv6 is disabled, listens at the same port on IPv4.
pub async fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
    match TcpListener::bind(address).await {
        Ok(listener) => Ok(listener),
        Err(_) if address.is_ipv6() && address.ip().is_unspecified() => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await
        }
        Err(error) => Err(error),
    }
}

/// Serves until `stop` is cancelled.
///
/// Liveness means only that the process answers: an unreachable API server is no reason
/// for a restart.
pub async fn serve(
    listener: TcpListener,
    metrics: Arc<Metrics>,
    watches: Arc<Watches>,
    stop: CancellationToken,
) -> std::io::Result<()> {
    let router = Router::new()
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(readiness))
        .route("/metrics", get(exposition))
        .with_state(Shared { metrics, watches });
    axum::serve(listener, router)
        .with_graceful_shutdown(stop.cancelled_owned())
        .await
}

async fn readiness(State(shared): State<Shared>) -> impl IntoResponse {
    if shared.watches.is_synced() {
        (StatusCode::OK, "ok\n")
    } else {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "the watches have not finished their initial lists\n",
        )
    }
}

async fn exposition(State(shared): State<Shared>) -> impl IntoResponse {
    shared.metrics.queued(shared.watches.queue.len());
    shared.metrics.unreadable(shared.watches.unreadable());
    match shared.metrics.text() {
        Ok(text) => Ok(([(header::CONTENT_TYPE, exposition::MEDIA_TYPE)], text)),
        Err(error) => Err((StatusCode::INTERNAL_SERVER_ERROR, error.to_string())),
    }
}
