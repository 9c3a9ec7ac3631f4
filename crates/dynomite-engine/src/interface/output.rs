//! The identifiers of connections, and the actions that the driver carries out on connections.

use bytes::Bytes;
use dynomite_order::{CallerId, PeerId, VolumeJob};
use dynomite_protocol::config::Endpoint;
use slotmap::{Key as _, KeyData};

use super::CutId;
use super::cut::{Cut, CutRefused};
use crate::limits::{MAX_SIDE_READS, MAX_WATCHES};

slotmap::new_key_type! {
    /// One accepted connection: a client, or a peer that connected to us.
    pub struct SessionId;
}

/// One outgoing connection: to the store or to a peer. Ids are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LinkId(pub u32);

impl LinkId {
    pub const STORE: Self = Self(0);

    /// A second link to the local store, over which the replica executes ordered requests and sets
    /// the store's replication role.
    pub const COMMANDS: Self = Self(u32::MAX);

    /// A third link to the local store, over which a leader reads the effects of its writes from
    /// the store's replication stream.
    pub const EFFECTS: Self = Self(u32::MAX - 1);

    /// The first ids of the replica's pools of store connections: one pool for watches, and one for
    /// searches.
    pub(crate) const FIRST_ORDER_WATCH: Self = Self(Self::EFFECTS.0 - MAX_WATCHES);
    pub(crate) const FIRST_ORDER_READ: Self = Self(Self::FIRST_ORDER_WATCH.0 - MAX_SIDE_READS);
    /// The first ids of the same two pools for requests over the link [`STORE`](Self::STORE).
    pub(crate) const FIRST_WATCH: Self = Self(Self::FIRST_ORDER_READ.0 - MAX_WATCHES);
    pub(crate) const FIRST_READ: Self = Self(Self::FIRST_WATCH.0 - MAX_SIDE_READS);
    /// The link on which the store reports changes of keys for which clients wait.
    pub(crate) const SENSOR: Self = Self(Self::FIRST_READ.0 - 1);

    /// The link on which the store sends the messages of scripts, and keyspace events.
    pub(crate) const LISTENER: Self = Self(Self::SENSOR.0 - 1);

    /// The link on which the store reports all changes of keys, for tracking clients.
    pub(crate) const REPORTER: Self = Self(Self::LISTENER.0 - 1);

    /// The link on which the store is told of keys that were read in other racks.
    pub(crate) const USED_KEYS: Self = Self(Self::REPORTER.0 - 1);

    /// The link on which a rescale reads the keys that it moves or deletes.
    pub(crate) const MOVER: Self = Self(Self::USED_KEYS.0 - 1);
    /// The link for requests that must reach the store while it runs a long script, such as `SCRIPT
    /// KILL`.
    pub(crate) const URGENT: Self = Self(Self::MOVER.0 - 1);

    pub(crate) fn is_side_link(self) -> bool {
        self >= Self::URGENT
    }

    pub(crate) fn belongs_to_order(self) -> bool {
        self >= Self::EFFECTS
    }
}

/// One attempt to connect a link. Events of an older attempt are ignored, so the end of a dropped
/// connection is never mistaken for the end of the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Attempt(pub u32);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Conn {
    Session(SessionId),
    Link(LinkId, Attempt),
}

/// An action for the driver, to be carried out in polling order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send these bytes, and call `handle_sent` when the operating system has accepted them.
    Send {
        to: Conn,
        bytes: Bytes,
    },
    PauseRead(SessionId),
    ResumeRead(SessionId),
    /// Close after all earlier bytes are sent.
    Close(SessionId),
    /// Close at once and drop unsent bytes.
    Abort(SessionId),
    /// Connect, and report by `handle_link_up` or `handle_link_down`.
    Connect {
        link: LinkId,
        /// Pass this with every event of the connection.
        attempt: Attempt,
        endpoint: Endpoint,
    },
    Cut {
        id: CutId,
        outcome: Result<Box<Cut>, CutRefused>,
    },
    /// Do this disk operation in the background, and report the result with `handle_volume`.
    Volume(VolumeJob),
    /// Drop a connection; its end need not be reported.
    Disconnect {
        link: LinkId,
        attempt: Attempt,
    },
}

impl From<LinkId> for PeerId {
    fn from(link: LinkId) -> Self {
        Self(link.0)
    }
}

impl From<PeerId> for LinkId {
    fn from(peer: PeerId) -> Self {
        Self(peer.0)
    }
}

impl From<SessionId> for CallerId {
    fn from(session: SessionId) -> Self {
        Self(session.data().as_ffi())
    }
}

impl From<CallerId> for SessionId {
    fn from(caller: CallerId) -> Self {
        KeyData::from_ffi(caller.0).into()
    }
}
