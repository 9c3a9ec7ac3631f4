//! The mutual-TLS port: the desired document, the report, and copies of the store.
//!
//! | request | who | answer |
//! |---|---|---|
//! | `PUT /v1/desired` | operator | 200 with the report; 409 with the report and why |
//! | `GET /v1/report` | operator, node | 200 with the report |
//! | `GET /v1/cut` | node | 200 with a cut of the store; 409 and why; 501 if the engine does not number writes |
//! | `GET /v1/ring` | operator, node | 200 with the addresses in the engine's ring map |
//! | `GET /v1/received` | operator, node | 200 with the numbered writes that the engine has received |
//! | `PUT /v1/credentials` | operator | 200 with the report; the credentials are held in memory |
//! | `POST /v1/compare` | node | 200 with the replica's votes on some keys, or one value; 409 and why |
//! | `POST /v1/bucket` | operator | 200 with the result of a request to object storage |
//! | `GET /v1/replication`, `Upgrade: dynomite-replication` | node | 101, then the store's own bytes; 409 and why |
//! | `GET /v1/channel`, `Upgrade: dynomite-channel` | remote node | 101, then the engine's bytes, compressed |
//!
//! A caller without a certificate from the cluster's CA fails the handshake. A caller with another
//! common name gets 403. Addresses are reused and all nodes share one certificate, so a request for
//! a copy names the caller, its token and its cluster, and the intended donor, in headers.
//! The donor then checks back with the caller ([`copies`]).
//!
//! A node of a linked datacenter shows a certificate from its own CA. It may also ask for a copy, a
//! cut, and the proof in the report.
//!
//! [`routes`] says who may call which path, and [`handlers`] answers.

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

/// The services that answer requests without the driver or the engine.
#[derive(Clone, Debug)]
pub struct Backends {
    pub snapshots: Arc<SnapshotService>,
    pub comparer: Arc<Comparer>,
}

/// The places that the server uses.
#[derive(Clone, Debug)]
struct Addresses {
    /// The engine's REST.
    admin: SocketAddr,
    /// The engine's end of channels.
    feed: SocketAddr,
    /// The mutual-TLS port of the other nodes.
    peers_port: u16,
    /// The directory for a donor's temporary files.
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
