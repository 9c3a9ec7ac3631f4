//! The engine's outputs, and the buffer of unsent bytes.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::dnode::{self, Header, Kind, Tag};

use crate::cut::{Cut, CutId, CutRefused};
use crate::limits::MAX_WATCHES;

slotmap::new_key_type! {
    /// One accepted connection: a client, or a peer that connected to us.
    pub struct SessionId;
}

/// One connection that we make: to the store or to a peer. Numbers are never used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LinkId(pub u32);

impl LinkId {
    pub const STORE: Self = Self(0);
    /// A second link to the local store, over which the order executes requests and sets its role.
    pub const COMMANDS: Self = Self(u32::MAX);
    /// A third link to the local store, over which a leader reads what it did.
    pub const EFFECTS: Self = Self(u32::MAX - 1);

    /// The first links for watches: of the link [`STORE`](Self::STORE), and of the order.
    pub(crate) const FIRST_WATCH: Self = Self(Self::FIRST_ORDER_WATCH.0 - MAX_WATCHES);
    pub(crate) const FIRST_ORDER_WATCH: Self = Self(Self::EFFECTS.0 - MAX_WATCHES);
    /// The link on which the store reports changes of keys for which clients wait.
    pub(crate) const SENSOR: Self = Self(Self::FIRST_WATCH.0 - 1);
    /// The link on which the store sends the messages of scripts, and keyspace events.
    pub(crate) const LISTENER: Self = Self(Self::SENSOR.0 - 1);
    /// The link on which the store reports all changes of keys, for tracking clients.
    pub(crate) const REPORTER: Self = Self(Self::LISTENER.0 - 1);
    /// The link on which the store is told of keys that were read in other racks.
    pub(crate) const USED_KEYS: Self = Self(Self::REPORTER.0 - 1);
    /// The link to a store that runs a long script.
    pub(crate) const URGENT: Self = Self(Self::USED_KEYS.0 - 1);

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
    /// Send these bytes, and report by `handle_sent` when the system has taken them.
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
    /// Drop a connection; its end need not be reported.
    Disconnect {
        link: LinkId,
        attempt: Attempt,
    },
}

/// From this size on, bytes are passed on as they are; smaller ones are copied together, so that
/// one write carries many.
const COPY_BELOW: usize = 16 * 1024;

/// Bytes of one piece of copies. A buffer that grows beyond would be moved again and again.
const PIECE_BYTES: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    whole: VecDeque<Bytes>,
    tail: BytesMut,
    /// The length of the last piece of copies. The next piece is mostly as long.
    last_piece: usize,
    /// Bytes that were pushed and not yet reported as sent.
    pub(crate) unsent: usize,
    /// Whether the connection is in `Engine::listed`.
    pub(crate) listed: bool,
    /// The bytes wait for another connection.
    pub(crate) is_held: bool,
}

impl Outgoing {
    pub(crate) fn push(&mut self, bytes: &Bytes) {
        self.unsent += bytes.len();
        if bytes.len() < COPY_BELOW {
            if self.tail.len() + bytes.len() > PIECE_BYTES {
                self.seal();
            }
            self.tail().extend_from_slice(bytes);
        } else {
            self.seal();
            self.whole.push_back(bytes.clone());
        }
    }

    pub(crate) fn write(&mut self, write: impl FnOnce(&mut BytesMut)) {
        let before = self.tail.len();
        write(self.tail());
        self.unsent += self.tail.len() - before;
    }

    /// Appends the header of a peer message, for a payload of `payload` bytes.
    pub(crate) fn header(&mut self, id: u64, kind: Kind, same_dc: bool, tag: Tag, payload: usize) {
        let header = Header {
            id,
            kind,
            encrypted: false,
            same_dc,
            tag,
        };
        self.write(|out| dnode::write_header(out, &header, payload));
    }

    fn tail(&mut self) -> &mut BytesMut {
        if self.tail.capacity() == 0 {
            self.tail = BytesMut::with_capacity(self.last_piece);
        }
        &mut self.tail
    }

    /// Takes the whole buffer, so that an idle connection holds no memory.
    fn take_tail(&mut self) -> Option<Bytes> {
        if self.tail.is_empty() {
            return None;
        }
        self.last_piece = self.tail.len().min(PIECE_BYTES);
        Some(std::mem::take(&mut self.tail).freeze())
    }

    fn seal(&mut self) {
        let piece = self.take_tail();
        self.whole.extend(piece);
    }

    pub(crate) fn pop(&mut self) -> Option<Bytes> {
        if self.is_held {
            return None;
        }
        self.whole.pop_front().or_else(|| self.take_tail())
    }

    pub(crate) fn sent(&mut self, count: usize) {
        self.unsent = self.unsent.saturating_sub(count);
    }

    pub(crate) fn clear(&mut self) {
        let listed = self.listed;
        *self = Self::default();
        self.listed = listed;
    }
}
