//! The *tunnel*: the loopback port through which the local store replicates from its donor during a
//! warm-up.
//!
//! To start a copy, the store always gets `REPLICAOF 127.0.0.1 22122`. The tunnel connects the
//! store to its donor, and closes the connection when the warm-up ends or the donor changes. During
//! a restore, the tunnel itself acts as the donor ([`Primary`]).
//!
//! A store replicates only during a warm-up, and only from a donor that the operator has listed in
//! the node's configuration.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use dynomite_api::contract::Donor;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};

use crate::certificates::Certificates;
use crate::connection_limits::{LimitedListener, TUNNEL};
use crate::copy_stream::{Ended, Gate, Primary};
use crate::driver_channels::{Input, ReplicationAsk, SidecarView};
use crate::http;
use crate::peer_client::PeerClient;
use crate::site::Site;

/// The bytes of replication traffic since the sidecar started.
#[derive(Debug, Default)]
pub struct Traffic {
    /// From donors to this node's store.
    pub(crate) received: AtomicU64,
    /// From this node's store to peers.
    pub(crate) sent: AtomicU64,
}

/// The server on the loopback port through which the local store replicates from its donor. Clones
/// share the traffic counters.
#[derive(Clone, Debug)]
pub struct Tunnel {
    site: Arc<Site>,
    client: PeerClient,
    inputs: mpsc::Sender<Input>,
    view: watch::Receiver<SidecarView>,
    traffic: Arc<Traffic>,
    gate: Arc<Gate>,
}

/// Serves the loopback port through which the local store replicates. Fails if the port cannot be
/// bound.
pub async fn serve(
    site: &Arc<Site>,
    credentials: Certificates,
    view: watch::Receiver<SidecarView>,
    inputs: mpsc::Sender<Input>,
    traffic: Arc<Traffic>,
    gate: Arc<Gate>,
) -> anyhow::Result<()> {
    let address = site.replication();
    let listener = http::listen(address.ip(), address.port())?;
    let tunnel = Tunnel::new(
        Arc::clone(site),
        PeerClient::new(credentials),
        inputs,
        view,
        traffic,
        gate,
    );
    tunnel.run(listener).await;
    Ok(())
}

impl Tunnel {
    /// Creates the server of the store's replication port. `gate` limits how far the store may
    /// replicate. If a donor refuses a copy, the server reports that to the sidecar's main loop
    /// through `inputs`.
    pub fn new(
        site: Arc<Site>,
        client: PeerClient,
        inputs: mpsc::Sender<Input>,
        view: watch::Receiver<SidecarView>,
        traffic: Arc<Traffic>,
        gate: Arc<Gate>,
    ) -> Self {
        Self {
            site,
            client,
            inputs,
            view,
            traffic,
            gate,
        }
    }

    /// Serves until the task is cancelled. `listener` must be on a loopback address.
    pub async fn run(self, listener: TcpListener) {
        let listener = LimitedListener::new(listener, TUNNEL, TUNNEL);
        listener
            .run(|stream, _| self.clone().connection(stream))
            .await;
    }

    async fn connection(self, local: TcpStream) {
        let mut playing = self.gate.playing();
        let play = playing.borrow_and_update().clone();
        if let Some(play) = play {
            tokio::select! {
                () = self.play(local, &*play) => {}
                // Close the connection on an error too: the sidecar's main loop has then exited,
                // and the node is shutting down.
                _ = playing.changed() => {}
            }
            return;
        }
        self.connect_to_donor(local).await;
    }

    async fn play(&self, local: TcpStream, play: &dyn Primary) {
        match play.serve(local, &self.gate).await {
            Ok(()) => {}
            Err(Ended::Store(error)) => {
                tracing::debug!(%error, "the store disconnected from the simulated primary");
            }
            Err(Ended::Source(error)) => {
                tracing::warn!(%error, history = play.history(), "the data of the copy cannot be read");
                let donor = play.history().to_owned();
                let why = format!("the data cannot be read: {error}");
                let _ = self.inputs.send(Input::DonorRefused { donor, why }).await;
            }
        }
    }

    async fn connect_to_donor(&self, local: TcpStream) {
        let wanted = wanted(&self.view.borrow());
        let Some((donor, ask)) = wanted else {
            return;
        };
        let mut view = self.view.clone();
        tokio::select! {
            () = self.carry(local, &donor, &ask) => {}
            // Close the connection on an error too: the sidecar's main loop has then exited, and
            // the node is shutting down.
            _ = view.wait_for(|view| !view.donor.as_ref().is_some_and(|now| same(now, &donor))) => {
                tracing::info!(donor = donor.name, "closed the replication stream from the donor");
            }
        }
    }

    async fn carry(&self, local: TcpStream, donor: &Donor, ask: &ReplicationAsk) {
        let client = self.client.with_links(self.view.borrow().desired.clone());
        let mut stream = match client.replicate(donor, ask).await {
            Ok(stream) => stream,
            Err(error) => {
                let (donor, why) = (donor.name.clone(), error.to_string());
                tracing::warn!(donor, why, "no stream from the donor");
                let _ = self.inputs.send(Input::DonorRefused { donor, why }).await;
                return;
            }
        };
        let received = &self.traffic.received;
        let store = self.view.borrow().store();
        if let Err(error) = store
            .relay(&self.site, &mut stream, local, &self.gate, received)
            .await
        {
            tracing::debug!(donor = donor.name, %error, "the stream from the donor ended");
            if error.kind() == std::io::ErrorKind::StorageFull {
                let why = error.to_string();
                let _ = self.inputs.send(Input::NoRoomForCopy(why)).await;
            }
        }
    }
}

/// The current donor, and the identity with which this node asks that donor for a copy. `None`
/// outside a warm-up, or if the configuration from the operator does not list the donor.
pub(crate) fn wanted(view: &SidecarView) -> Option<(Donor, ReplicationAsk)> {
    let desired = view.desired.as_deref()?;
    let wanted = view.donor.as_ref()?;
    // Use the donor's entry in the operator's configuration, because that entry has the newest
    // address.
    let donor = desired.donors.iter().find(|donor| same(donor, wanted))?;
    let ask = ReplicationAsk {
        node: desired.node.name.clone(),
        cluster_uid: desired.cluster.uid.clone(),
        token: desired.node.token,
    };
    Some((donor.clone(), ask))
}

/// Whether two entries refer to the same node, regardless of its address.
fn same(one: &Donor, other: &Donor) -> bool {
    (&one.name, &one.host) == (&other.name, &other.host)
}
