//! Decides whether a peer may copy this node's data, and when a running copy must be cut off.
//!
//! All nodes of a cluster share one certificate, so the certificate does not identify the peer. Two
//! checks do that. This node's configuration must list the peer as a replica. And the node at the
//! listed address must confirm that it is copying this node now. Neither check needs the operator.
//! The second check repeats while the replication stream is open, so the permission ends with the
//! warm-up.
//!
//! A linked datacenter is entitled to all data, so its permission lasts as long as the link exists.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use dynomite_api::contract::{DatacenterLink, Donor, NodeDesired, PORT_SECURE};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tokio::sync::OwnedSemaphorePermit;

use super::handlers::SecureServer;
use crate::driver_channels::ReplicationAsk;
use crate::peer_client::{PeerClient, PeerError};

/// Limit on concurrent copies of the store. Each copy costs the store a child process or a buffer,
/// so more copies would only slow each other down.
pub(super) const COPIES: usize = 4;

/// How many replication streams each copy may use. A copy of files (Kvrocks) uses up to four
/// streams, and the preceding stream may still be open. For a store that forks (Redis), the single
/// stream of a copy counts as this many streams.
pub(super) const STREAMS_PER_COPY: u32 = 5;

/// A peer's replication stream is closed after the peer was unreachable in this many consecutive
/// checks. One failure is not enough, because the peer's sidecar may only be restarting.
const SILENCES: u32 = 3;

/// How often a peer that copies this node must confirm that it is still copying.
pub(super) const CONFIRM_INTERVAL: Duration = Duration::from_secs(10);

/// A handle for one open replication stream, holding the peer's name. The stream counts as open
/// until the handle is dropped.
pub(super) type OpenStream = Arc<str>;

#[derive(Clone, Debug, Default)]
pub(super) struct OpenStreams(Arc<Mutex<Vec<Weak<str>>>>);

impl OpenStreams {
    /// Whether a peer has an open replication stream, which means that its copy has begun.
    pub(super) fn has(&self, name: &str) -> bool {
        let open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        open.iter().filter_map(Weak::upgrade).any(|it| *it == *name)
    }

    pub(super) fn enter(&self, name: &str) -> OpenStream {
        let stream = OpenStream::from(name);
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|earlier| earlier.strong_count() > 0);
        open.push(Arc::downgrade(&stream));
        stream
    }
}

fn replica(desired: &NodeDesired, name: &str) -> Option<Donor> {
    if let Some(known) = desired.donors.iter().find(|donor| donor.name == name) {
        return Some(known.clone());
    }
    // Also look among the peers, because the list of donors leaves out replicas that have missed
    // writes.
    let own = &desired.node;
    let peer = desired.peers.iter().find(|peer| {
        let label = peer.host.split('.').next();
        let same = (peer.token, &peer.datacenter) == (own.token, &own.datacenter);
        same && label == Some(name)
    })?;
    Some(Donor {
        name: name.to_owned(),
        host: peer.host.clone(),
        address: peer.address.clone(),
        port: PORT_SECURE,
        remote: None,
    })
}

/// Whether a replica reports that it is copying this node now.
async fn copies(client: &PeerClient, replica: &Donor, own: &str) -> Result<bool, PeerError> {
    let report = client.report(replica).await?;
    Ok(report.node == replica.name && report.copies.as_deref() == Some(own))
}

#[derive(Debug, thiserror::Error)]
pub(super) enum CopyDenied {
    #[error("this node has no desired document")]
    NoDocument,
    #[error("the ring map of {own} has no replica {peer}")]
    NoReplica { own: String, peer: String },
    #[error("the node at {host} does not say that it copies {own}")]
    NotConfirmed { own: String, host: String },
    #[error("{own} cannot ask {peer} whether it copies: {source}")]
    Unreachable {
        own: String,
        peer: String,
        source: PeerError,
    },
}

/// Checks that a peer may copy this node. The error's text goes to the peer.
pub(super) async fn may_copy(
    client: &PeerClient,
    desired: Option<&NodeDesired>,
    ask: &ReplicationAsk,
) -> Result<(), CopyDenied> {
    let desired = desired.ok_or(CopyDenied::NoDocument)?;
    let (peer, own) = (ask.node.clone(), desired.node.name.clone());
    let Some(replica) = replica(desired, &peer) else {
        return Err(CopyDenied::NoReplica { own, peer });
    };
    match copies(client, &replica, &own).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(CopyDenied::NotConfirmed {
            own,
            host: replica.host,
        }),
        Err(source) => Err(CopyDenied::Unreachable { own, peer, source }),
    }
}

/// Returns when the peer reports that it no longer copies this node, or stays unreachable.
async fn until_over(
    client: &PeerClient,
    desired: Option<&NodeDesired>,
    ask: &ReplicationAsk,
    interval: Duration,
) {
    let mut silences = 0;
    let known = desired.and_then(|desired| {
        let replica = replica(desired, &ask.node)?;
        Some((replica, desired.node.name.as_str()))
    });
    let Some((replica, own)) = known else {
        return;
    };
    while silences < SILENCES {
        tokio::time::sleep(interval).await;
        match copies(client, &replica, own).await {
            Ok(true) => silences = 0,
            Ok(false) => return,
            Err(_) => silences += 1,
        }
    }
}

impl SecureServer {
    /// Relays a replication stream between this node's store and a peer. Stops when one end closes,
    /// this node loses its proof, or the peer's warm-up ends.
    pub(super) async fn donate(
        self,
        upgrade: OnUpgrade,
        store: UnixStream,
        ask: ReplicationAsk,
        link: Option<Arc<DatacenterLink>>,
        held: (OpenStream, OwnedSemaphorePermit),
    ) {
        let Ok(peer) = upgrade.await else {
            return;
        };
        tracing::info!(node = ask.node, "a peer began to copy this node's store");
        let mut view = self.view.clone();
        let desired = view.borrow().desired.clone();
        let over = until_over(
            &self.client,
            desired.as_deref(),
            &ask,
            self.confirm_interval,
        );
        let (kind, mut peer) = (view.borrow().store(), TokioIo::new(peer));
        let sent = &self.traffic.sent;
        let before = sent.load(Ordering::Relaxed);
        let end = tokio::select! {
            ended = kind.donate(store, &mut peer, &self.addresses.scratch, sent) => match ended {
                Ok(()) => "closed by the peer".to_owned(),
                Err(error) => error.to_string(),
            },
            _ = view.wait_for(|view| !view.donates) => "the data is not proven any more".to_owned(),
            () = self.until_unlinked(link.clone()) => "the link has ended".to_owned(),
            () = over, if link.is_none() => "the peer does not copy this node any more".to_owned(),
        };
        drop(held);
        let bytes = sent.load(Ordering::Relaxed).wrapping_sub(before);
        tracing::info!(
            node = ask.node,
            bytes,
            end,
            "the copy of this node's store ended"
        );
    }
}
