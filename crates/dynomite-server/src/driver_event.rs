//! The events that the background thread sends to the IO loop.

use std::sync::Arc;

use dynomite_engine::{Attempt, Greeting, LinkId, SessionId, VolumeEvent};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::store::lifted_limits::ClientLimits;
use tokio::sync::{mpsc, oneshot};

use crate::access_file::Access;
use crate::admin::{AdminAnswer, AdminRequest};
use crate::limits::MAX_EVENTS;
use crate::listener::Listener;
use crate::seeds_provider::ProvidedRing;
use crate::socket::Socket;
use crate::tls_handshake::{HandshakeError, Port, Secured};

pub(crate) enum DriverEvent {
    Handshake(SessionId, Port, HandshakeEnd),
    /// The store is connected, and has answered the queries about its features (the `Greeting`).
    StoreUp(Attempt, Socket, Box<Greeting>, Option<ClientLimits>),
    /// The store answers, but the engine cannot use it. The string is the reason.
    StoreUnfit(Attempt, String),
    StoreLimits(ClientLimits),
    ClearLinkUp(LinkId, Attempt, Socket, ClearLinkTo),
    SecuredLinkUp(LinkId, Attempt, Secured),
    LinkFailed(LinkId, Attempt, LinkFailure),
    /// A plaintext peer was tried again with TLS. The flag is true if TLS worked.
    TlsTried(LinkId, Attempt, bool),
    /// A new listener, to which this node's store connects as a replica while the node is a
    /// follower.
    Feed(Listener),
    Seeds(ProvidedRing),
    Volume(VolumeEvent),
    /// The access file (users and TLS keys) has changed. This is its new content, or why that is
    /// invalid.
    Access(anyhow::Result<Box<Access>>),
    Admin(AdminRequest, oneshot::Sender<AdminAnswer>),
    /// The process has received SIGTERM or SIGINT.
    Stop,
}

pub(crate) enum HandshakeEnd {
    Secured(Secured),
    /// A peer has asked whether this engine speaks TLS, and this engine has no TLS keys for peers.
    Declined,
    Failed {
        from: String,
        why: String,
    },
}

pub(crate) enum ClearLinkTo {
    Store,
    Peer {
        endpoint: Endpoint,
        /// Why TLS was not possible, if it was tried.
        why: Option<HandshakeError>,
    },
}

pub(crate) enum LinkFailure {
    /// The other side is down or does not respond.
    Unreachable(String),
    /// One side requires TLS, and TLS is not possible.
    NoTls(String),
}

#[derive(Clone)]
pub(crate) struct EventSender {
    queue: mpsc::Sender<DriverEvent>,
    waker: Arc<mio::Waker>,
}

impl EventSender {
    pub(crate) fn new(waker: mio::Waker) -> (Self, mpsc::Receiver<DriverEvent>) {
        let (queue, receiver) = mpsc::channel(MAX_EVENTS);
        let waker = Arc::new(waker);
        (Self { queue, waker }, receiver)
    }

    /// Sends an event to the IO loop, and wakes the loop. If the loop has stopped, the event is
    /// dropped, because the process is then exiting.
    pub(crate) async fn send(&self, event: DriverEvent) {
        if self.queue.send(event).await.is_ok()
            && let Err(error) = self.waker.wake()
        {
            tracing::warn!(%error, "cannot wake the event loop");
        }
    }
}
