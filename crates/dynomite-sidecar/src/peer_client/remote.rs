//! Connects to a replica in another datacenter. The connection goes through that ring's gateway, a
//! Service that routes to any of its pods.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dynomite_api::contract::{
    DatacenterLink, Donor, NodeDesired, PATH_CHANNEL, RemoteReplica, UPGRADE_CHANNEL,
    is_unreachable,
};
use http_body_util::Empty;
use hyper::header::{CONNECTION, UPGRADE};
use hyper::upgrade::Upgraded;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::{Endpoint, PeerClient, PeerError, refusal, within};
use crate::peer_client::route::Route;

/// Connection attempts per request. The gateway may route to a pod that is down, and the next
/// attempt usually reaches another pod.
const ATTEMPTS: usize = 3;
/// Timeout for one connection attempt, which takes two round trips (TCP and TLS).
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Timeout for opening a replication connection to another datacenter, including all attempts.
const CHANNEL_TIMEOUT: Duration = Duration::from_secs(7);

/// A counter for round-robin over the addresses of a gateway.
static TURN: AtomicUsize = AtomicUsize::new(0);

#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error("this node has no link to that replica")]
    Missing,
    #[error("{0} leads to no other machine: correct spec.gateway.address of that ring")]
    Local(String),
    #[error(
        "its gateway {host}:{port} does not answer ({kind}): check the network and the pods of that ring"
    )]
    Silent {
        host: String,
        port: u16,
        kind: io::ErrorKind,
    },
    #[error(
        "its gateway hung up: check that its pods run, and that its spec has a valid link to this ring"
    )]
    Closed,
    #[error("its certificate is not trusted ({0}): copy its link Secret again")]
    Untrusted(String),
    #[error("it hung up after the handshake: give it this ring's current link Secret")]
    Distrusted,
}

impl PeerClient {
    /// Returns a client that can also reach the linked datacenters listed in `desired`, the node's
    /// configuration.
    pub(crate) fn with_links(&self, desired: Option<Arc<NodeDesired>>) -> Self {
        Self {
            credentials: self.credentials.clone(),
            desired,
        }
    }

    /// Opens a stream to the engine of a replica in another datacenter.
    pub(crate) async fn channel(&self, replica: &Donor) -> Result<TokioIo<Upgraded>, PeerError> {
        let opened = async {
            let request = Request::get(PATH_CHANNEL)
                .header(CONNECTION, "upgrade")
                .header(UPGRADE, UPGRADE_CHANNEL)
                .body(Empty::new())?;
            let mut sender = self.reach(&Endpoint::of(replica)).await?;
            // Treat a failure of this first request as a rejected certificate. In TLS 1.3, a client
            // learns only at its first request that the server has rejected it.
            let response = sender
                .send_request(request)
                .await
                .map_err(|_| LinkError::Distrusted)?;
            if response.status() != StatusCode::SWITCHING_PROTOCOLS {
                return Err(refusal(response).await);
            }
            Ok(TokioIo::new(hyper::upgrade::on(response).await?))
        };
        within(CHANNEL_TIMEOUT, "its gateway", opened).await
    }

    /// Opens a new connection to a linked ring as a test. Returns the error only if a certificate
    /// is the cause.
    pub(crate) async fn distrust(&self, link: &DatacenterLink) -> Option<LinkError> {
        for index in 0..link.replicas {
            match self
                .report(&Donor::in_datacenter(&link.datacenter, index))
                .await
            {
                Ok(_) => break,
                Err(PeerError::Link(error @ LinkError::Untrusted(_))) => return Some(error),
                Err(PeerError::Http(_)) => return Some(LinkError::Distrusted),
                // Try the next replica, because this one is down.
                Err(_) => {}
            }
        }
        None
    }

    pub(super) async fn reach_remote(
        &self,
        replica: &RemoteReplica,
    ) -> Result<TlsStream<TcpStream>, PeerError> {
        let desired = self.desired.as_deref().ok_or(LinkError::Missing)?;
        let link = desired
            .link(&replica.datacenter)
            .filter(|link| replica.index < link.replicas)
            .ok_or(LinkError::Missing)?;
        let route = Route {
            from: desired.node.datacenter.clone(),
            token: desired.node.token,
            index: replica.index,
        };
        let configs = self.credentials.configs().ok_or(PeerError::NoCertificate)?;
        let mut config = configs
            .client_for(link)
            .map_err(|error| LinkError::Untrusted(format!("{error:#}")))?;
        config.alpn_protocols = vec![route.to_string().into()];
        let connector = TlsConnector::from(Arc::new(config));
        let name = ServerName::try_from(link.server_name.clone())?;
        let addresses = resolve(link, desired).await?;
        let first = TURN.fetch_add(1, Ordering::Relaxed) % addresses.len().max(1);
        let mut last = LinkError::Local(link.host.clone());
        for address in addresses.iter().cycle().skip(first).take(ATTEMPTS) {
            let attempt = async {
                let stream = TcpStream::connect(address).await?;
                stream.set_nodelay(true)?;
                connector.connect(name.clone(), stream).await
            };
            match tokio::time::timeout(ATTEMPT_TIMEOUT, attempt).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => last = explain(link, &error),
                Err(late) => last = explain(link, &late.into()),
            }
        }
        Err(last.into())
    }
}

/// Resolves the addresses of the other datacenter's gateway. When running in a pod, drops addresses
/// that would lead back to this pod or its Kubernetes node.
async fn resolve(
    link: &DatacenterLink,
    desired: &NodeDesired,
) -> Result<Vec<SocketAddr>, PeerError> {
    let found = tokio::net::lookup_host((link.host.as_str(), link.port)).await;
    let found = found.map_err(|source| PeerError::Lookup {
        host: link.host.clone(),
        source,
    })?;
    // Allow local addresses outside Kubernetes, because there the user writes the configuration,
    // and several rings may share a machine.
    let is_pod = !desired.node.pod_uid.is_empty();
    Ok(found
        .filter(|at| !(is_pod && is_unreachable(&at.ip())))
        .collect())
}

fn explain(link: &DatacenterLink, error: &io::Error) -> LinkError {
    match error.kind() {
        io::ErrorKind::InvalidData => LinkError::Untrusted(error.to_string()),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => LinkError::Closed,
        kind => LinkError::Silent {
            host: link.host.clone(),
            port: link.port,
            kind,
        },
    }
}
