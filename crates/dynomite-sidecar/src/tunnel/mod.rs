//! The loopback port at which the local store finds its donor during a warm-up.
//!
//! The store only ever gets `REPLICAOF 127.0.0.1 22122`. The tunnel connects it to its donor
//! (`only_listed_donor`), and cuts the stream when the warm-up ends or the donor changes. During a
//! restore, the tunnel itself acts as the donor (`act_as_primary`).

pub(crate) mod act_as_primary;
mod join_streams;
mod only_listed_donor;
mod relay;
mod stop_at_offset;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};

use crate::connection_limits::{LimitedListener, TUNNEL};
use crate::driver_channels::{Input, SidecarView};
use crate::http;
use crate::peer_client::PeerClient;
use crate::reload_certificates::Certificates;
use crate::site::Site;

#[cfg(test)]
pub(crate) use act_as_primary::{Ended, play as play_to};
pub(crate) use act_as_primary::{FileSource, Opened, Play, Source, fresh_history};
pub(crate) use join_streams::{Tapped, pipe};
pub(crate) use only_listed_donor::wanted;
pub(crate) use relay::relay;
pub(crate) use stop_at_offset::Gate;

/// Bytes of replication since the sidecar began.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    /// From donors to this node's store.
    pub(crate) received: AtomicU64,
    /// From this node's store to peers.
    pub(crate) sent: AtomicU64,
}

/// The tunnel; clones share its counts.
#[derive(Clone, Debug)]
pub(crate) struct Tunnel {
    client: PeerClient,
    inputs: mpsc::Sender<Input>,
    view: watch::Receiver<SidecarView>,
    traffic: Arc<Traffic>,
    gate: Arc<Gate>,
}

/// Serves the tunnel. Fails if the port cannot be bound.
pub(crate) async fn serve(
    site: &Site,
    credentials: Certificates,
    view: watch::Receiver<SidecarView>,
    inputs: mpsc::Sender<Input>,
    traffic: Arc<Traffic>,
    gate: Arc<Gate>,
) -> anyhow::Result<()> {
    let address = site.replication();
    let listener = http::listen(address.ip(), address.port())?;
    let tunnel = Tunnel::new(PeerClient::new(credentials), inputs, view, traffic, gate);
    tunnel.run(listener).await;
    Ok(())
}

impl Tunnel {
    /// A tunnel through `gate` that tells the driver through `inputs` when a donor refuses.
    pub(crate) fn new(
        client: PeerClient,
        inputs: mpsc::Sender<Input>,
        view: watch::Receiver<SidecarView>,
        traffic: Arc<Traffic>,
        gate: Arc<Gate>,
    ) -> Self {
        Self {
            client,
            inputs,
            view,
            traffic,
            gate,
        }
    }

    /// Serves for as long as the task lives; `listener` must be on loopback.
    pub(crate) async fn run(self, listener: TcpListener) {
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
                () = self.play(local, &play) => {}
                // An error means that the driver is gone, and the node with it.
                _ = playing.changed() => {}
            }
            return;
        }
        self.connect_to_donor(local).await;
    }

    async fn play(&self, local: TcpStream, play: &Play) {
        match act_as_primary::play(local, play, &self.gate).await {
            Ok(()) => {}
            Err(act_as_primary::Ended::Store(error)) => {
                tracing::debug!(%error, "the store left the copy it was given");
            }
            Err(act_as_primary::Ended::Source(error)) => {
                tracing::warn!(%error, ?play, "the data of the copy cannot be read");
                let donor = play.history.clone();
                let why = format!("the data cannot be read: {error}");
                let _ = self.inputs.send(Input::DonorRefused { donor, why }).await;
            }
        }
    }
}
