//! Serves the sidecar's mutual-TLS port. Here the operator sends the node's configuration and reads
//! its status report, and peers copy the store.
//!
//! | request | who | answer |
//! |---|---|---|
//! | `PUT /v1/desired` | operator | 200 with the report; 409 with the report and why |
//! | `GET /v1/report` | operator, node | 200 with the report |
//! | `GET /v1/cut` | node | 200 with an offset at which a warm-up can stop copying; 409 and why; 501 if the engine does not number writes |
//! | `GET /v1/ring` | operator, node | 200 with the addresses of the nodes that the engine knows |
//! | `GET /v1/received` | operator, node | 200 with the sequence numbers of the writes that the engine has received |
//! | `PUT /v1/credentials` | operator | 200 with the report; the credentials are held in memory |
//! | `POST /v1/compare` | node | 200 with the digests of some keys' values, or one value; 409 and why |
//! | `POST /v1/bucket` | operator | 200 with the result of a request to object storage |
//! | `GET /v1/replication`, `Upgrade: dynomite-replication` | node | 101, then the store's own bytes; 409 and why |
//! | `GET /v1/channel`, `Upgrade: dynomite-channel` | remote node | 101, then the engine's bytes, compressed |
//!
//! A caller without a certificate from the cluster's CA fails the handshake. A caller with another
//! common name gets 403. IP addresses are reused and all nodes share one certificate, so neither
//! identifies a node. A request for a copy therefore has headers with the caller's name, token and
//! cluster, and with the intended donor. The donor then checks back with the caller ([`copies`]).
//!
//! A node of a linked datacenter presents a certificate from its own CA. It may open a replication
//! connection (`/v1/channel`). It may also request a copy, the offset at which to stop copying, and
//! a report that contains only the proof.
//!
//! [`routes`] defines who may call which path, and [`handlers`] answers the requests.

mod caller;
mod calls;
mod copies;
mod handlers;
mod routes;
#[cfg(test)]
pub(crate) mod tests;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::{mpsc, watch};

use crate::certificates::Certificates;
use crate::comparison::Comparer;
use crate::driver_channels::{Input, SidecarView};
use crate::http;
use crate::site::Site;
use crate::snapshot::SnapshotService;
use crate::tunnel::Traffic;

use handlers::SecureServer;

/// The services that answer requests without the sidecar's main loop or the engine.
#[derive(Clone, Debug)]
pub struct Backends {
    pub snapshots: Arc<SnapshotService>,
    pub comparer: Arc<Comparer>,
}

/// The addresses and the directory that the server uses.
#[derive(Clone, Debug)]
struct Addresses {
    /// The engine's REST port.
    admin: SocketAddr,
    /// The address at which the engine accepts replication connections from other datacenters.
    feed: SocketAddr,
    /// The mutual-TLS port of the other nodes.
    peers_port: u16,
    /// The directory for temporary files while a peer copies this node.
    scratch: PathBuf,
}

/// Serves the mutual-TLS port. Fails if the port cannot be bound.
pub async fn serve(
    site: &Site,
    credentials: Certificates,
    view: watch::Receiver<SidecarView>,
    inputs: mpsc::Sender<Input>,
    traffic: Arc<Traffic>,
    backends: Backends,
) -> anyhow::Result<()> {
    let listener = http::listen(site.listen, site.ports.secure)?;
    let server = SecureServer::new(
        credentials,
        inputs,
        view,
        traffic,
        Addresses {
            admin: site.admin(),
            feed: site.feed(),
            peers_port: site.ports.secure,
            scratch: site.data_dir.clone(),
        },
        backends,
    );
    server.run(listener).await;
    Ok(())
}
