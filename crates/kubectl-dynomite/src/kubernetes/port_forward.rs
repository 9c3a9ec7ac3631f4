//! Fetches a pod's metrics through a port forward. That goes through the kubelet, so a firewall
//! between the API server and the pods cannot block it. The plugin does not run `kubectl
//! port-forward`, which would need a process, a login and a local port for each pod.

use anyhow::{Context as _, Result, ensure};
use dynomite_api::contract::PORT_PLAIN;
use http::Request;
use http::header::HOST;
use http_body_util::{BodyExt as _, Limited};
use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::Portforwarder;
use kube::client::Body;

use super::ApiError;

const PAGE_BYTES_MAX: usize = 8 << 20;

/// A guard that aborts the port forward's task when it is dropped, for example because the caller
/// has timed out.
struct Forward(Portforwarder);

impl Drop for Forward {
    fn drop(&mut self) {
        self.0.abort();
    }
}

pub(super) async fn metrics(pods: Api<Pod>, pod: &str) -> Result<String> {
    let mut forward = match pods.portforward(pod, &[PORT_PLAIN]).await {
        Err(kube::Error::Api(it)) => return Err(ApiError::of(it.code, &it.message).into()),
        forward => Forward(forward?),
    };
    let stream = forward.0.take_stream(PORT_PLAIN);
    let stream = TokioIo::new(stream.context("the port is not forwarded")?);
    let (mut sender, exchange) = hyper::client::conn::http1::handshake(stream).await?;
    tokio::spawn(exchange);
    let request = Request::get("/metrics").header(HOST, "localhost");
    let response = sender.send_request(request.body(Body::empty())?).await?;
    let status = response.status();
    let page = Limited::new(response.into_body(), PAGE_BYTES_MAX).collect();
    let page = page.await.map_err(anyhow::Error::from_boxed)?.to_bytes();
    let page = String::from_utf8_lossy(&page).into_owned();
    ensure!(status.is_success(), ApiError::of(status.as_u16(), &page));
    Ok(page)
}
