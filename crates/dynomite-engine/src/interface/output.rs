//! Defines the identifiers of connections, and the actions that the engine asks its IO loop to
//! carry out.

use bytes::Bytes;
use dynomite_order::{CallerId, PeerId, VolumeJob};
use dynomite_protocol::config::Endpoint;
use slotmap::{Key as _, KeyData};

use super::CutId;
use super::cut::{Cut, CutRefused};
use crate::limits::{MAX_SIDE_READS, MAX_WATCHES};

slotmap::new_key_type! {
    /// Identifies a *session*, which is a connection that a client or a peer has opened to this
    /// node.
    pub struct SessionId;
}

/// Identifies a *link*, which is a connection that this node opens to its store or to a peer. Ids
/// are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LinkId(pub u32);

impl LinkId {
    pub const STORE: Self = Self(0);

    /// A second connection to the local store, for leader-based replication. Over it the engine
    /// executes the requests that the leader has ordered, and sets the store's replication role.
    pub const COMMANDS: Self = Self(u32::MAX);

    /// A third connection to the local store. Over it a leader reads the store's replication
    /// stream, to learn which changes its writes have made.
    pub const EFFECTS: Self = Self(u32::MAX - 1);

    /// The first ids of two pools of store connections for leader-based replication. One pool is
    /// for `WATCH`, and the other for search queries.
    pub(crate) const FIRST_ORDER_WATCH: Self = Self(Self::EFFECTS.0 - MAX_WATCHES);
    pub(crate) const FIRST_ORDER_READ: Self = Self(Self::FIRST_ORDER_WATCH.0 - MAX_SIDE_READS);
    /// The first ids of two more pools for `WATCH` and search queries. They serve the requests that
    /// would otherwise use the ordinary connection [`STORE`](Self::STORE).
    pub(crate) const FIRST_WATCH: Self = Self(Self::FIRST_ORDER_READ.0 - MAX_WATCHES);
    pub(crate) const FIRST_READ: Self = Self(Self::FIRST_WATCH.0 - MAX_SIDE_READS);
    /// The connection on which the store reports changes of the keys that blocked clients wait for.
    pub(crate) const SENSOR: Self = Self(Self::FIRST_READ.0 - 1);

    /// The connection on which the store sends keyspace events, and the pub/sub messages that
    /// scripts publish.
    pub(crate) const LISTENER: Self = Self(Self::SENSOR.0 - 1);

    /// The connection on which the store reports all changed keys, for clients that use `CLIENT
    /// TRACKING`.
    pub(crate) const REPORTER: Self = Self(Self::LISTENER.0 - 1);

    /// The connection on which the engine touches keys that were read in other racks, so that the
    /// store does not evict them.
    pub(crate) const USED_KEYS: Self = Self(Self::REPORTER.0 - 1);

    /// The connection on which a rescale reads the keys that it migrates or deletes.
    pub(crate) const MOVER: Self = Self(Self::USED_KEYS.0 - 1);
    /// The connection for requests that must reach the store while it runs a long script, such as
    /// `SCRIPT KILL`.
    pub(crate) const URGENT: Self = Self(Self::MOVER.0 - 1);

    pub(crate) fn is_side_link(self) -> bool {
        self >= Self::URGENT
    }

    pub(crate) fn belongs_to_order(self) -> bool {
        self >= Self::EFFECTS
    }
}

/// Numbers the successive attempts to connect to one store or peer. Events of an older attempt are
/// ignored, so the end of a dropped connection is never mistaken for the end of the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Attempt(pub u32);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Conn {
    Session(SessionId),
    Link(LinkId, Attempt),
}

/// An action that the engine asks its IO loop to carry out. The actions must be carried out in the
/// order in which they are polled.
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
        /// The IO loop must pass this value back with every event of the connection.
        attempt: Attempt,
        endpoint: Endpoint,
    },
    Cut {
        id: CutId,
        outcome: Result<Box<Cut>, CutRefused>,
    },
    /// Do this disk operation in the background, and report the result with `handle_volume`.
    Volume(VolumeJob),
    /// Close an outgoing connection. The IO loop need not report that with `handle_link_down`.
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
