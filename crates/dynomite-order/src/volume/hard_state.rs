//! Raft's hard state: what a replica must remember after a restart, and whether that memory can be trusted.
//!
//! A stale volume, such as a restored snapshot, has an intact hard state without the later votes.
//! To detect that, each save gets a version number, its *serial*, and the peers remember the
//! highest serial that they have seen. A hard state is trusted only once a peer reports that it
//! knows no higher serial.

use bytes::Bytes;
use dynomite_protocol::order::{EntryId, OrderPosition, Term};

use crate::interface::NodeId;
use crate::record;
use crate::wire::fields;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct HardState {
    pub promised: Term,
    /// The entries that the replica must recover after a restart. `None` if it may have forgotten
    /// votes before it wrote this hard state.
    pub debt: Option<Debt>,
    /// See `AppliedPosition::data_id`; 0 if no applied position is valid.
    pub data_id: u64,
}

/// The highest hard state serial that a peer has reported to this replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PeerSerial {
    /// A hash of the peer's rack.
    pub rack: u64,
    /// The peer's incarnation that has saved this serial; [`NodeId::NONE`] if that incarnation has
    /// ended.
    pub start: NodeId,
    pub serial: u64,
}

/// This many peers fit into the single disk sector that a host writes.
const MOST_PEERS: usize = 16;

/// The content of the file. Format 2 adds the peers, which older releases ignore. Only a durable
/// ring writes format 2.
#[derive(Default)]
struct Content {
    own: (u64, HardState),
    peers: Vec<PeerSerial>,
}

/// Whether the hard state that was found at startup is known to be the newest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trust {
    /// No peer that knew an earlier incarnation has sent a heartbeat yet.
    Unchecked,
    /// A peer knows no newer hard state. Another peer still may.
    Vouched,
    /// The replica's admission no longer depends on that hard state.
    Settled,
}

/// The file of the hard state. Only one save is in flight at a time.
#[derive(Debug, Clone)]
pub(crate) struct HardStateFile {
    saved: (u64, HardState),
    saving: Option<(u64, HardState)>,
    trust: Trust,
    /// The serial that was found at startup, and the highest serial that any earlier incarnation is
    /// known to have had.
    found: u64,
    highest: u64,
    peers: Vec<PeerSerial>,
    /// Reasons to save the file again although the hard state is unchanged.
    has_new_peers: bool,
    has_new_data: bool,
}

impl HardStateFile {
    /// A missing or damaged file counts as the hard state of a replica that has forgotten everything.
    pub(super) fn open(mut content: Bytes) -> Self {
        let is_new = content.is_empty();
        let saved: Option<Content> = record::unseal(&mut content);
        if saved.is_none() && !is_new {
            tracing::warn!(
                "the saved votes are damaged: the node copies a replica, and awaits its admission"
            );
        }
        let Content { own: saved, peers } = saved.unwrap_or_default();
        let (found, hard_state) = saved;
        let trust = if hard_state.debt.is_some() {
            Trust::Unchecked
        } else {
            Trust::Settled
        };
        Self {
            saved,
            saving: None,
            trust,
            found,
            highest: found,
            peers,
            has_new_peers: false,
            has_new_data: false,
        }
    }

    pub(crate) fn saved(&self) -> HardState {
        self.saved.1
    }

    pub(crate) fn peers(&self) -> &[PeerSerial] {
        &self.peers
    }

    /// Sets the peers' serials for the next save. If the volume `has_new_data`, that save also gets
    /// a new serial of its own.
    pub(super) fn note_peers(&mut self, mut peers: Vec<PeerSerial>, has_new_data: bool) {
        peers.truncate(MOST_PEERS);
        self.has_new_peers |= self.peers != peers;
        self.has_new_data |= has_new_data;
        self.peers = peers;
    }

    pub(crate) fn holds(&self, hard_state: HardState) -> bool {
        !self.is_saving() && self.saved() == hard_state
    }

    pub(crate) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// The serial that peers may remember; 0 until this incarnation has saved a new serial.
    pub(crate) fn serial(&self) -> u64 {
        if self.saved.0 > self.found {
            self.saved.0
        } else {
            0
        }
    }

    pub(crate) fn is_trusted(&self) -> bool {
        self.trust != Trust::Unchecked
    }

    /// Records that the replica was admitted without relying on the hard state.
    pub(super) fn settle(&mut self) {
        self.trust = Trust::Settled;
    }

    /// Handles a peer's report that it has seen serials up to `known` from earlier incarnations.
    /// Returns whether that shows the hard state to be stale while the admission depends on it.
    pub(super) fn is_exposed_by(&mut self, known: u64) -> bool {
        self.highest = self.highest.max(known);
        if known == 0 || self.trust == Trust::Settled {
            return false;
        }
        let is_old = known > self.found;
        self.trust = if is_old {
            Trust::Settled
        } else {
            Trust::Vouched
        };
        is_old
    }

    /// The bytes to write now, if the file must change.
    pub(super) fn save(&mut self, hard_state: HardState) -> Option<Bytes> {
        let needs_serial = self.is_trusted() && (self.saved.0 <= self.highest || self.has_new_data);
        let has_changed = self.saved() != hard_state || needs_serial;
        if self.is_saving() || !has_changed && !self.has_new_peers {
            return None;
        }
        (self.has_new_peers, self.has_new_data) = (false, false);
        let serial = match (self.is_trusted(), has_changed) {
            // Keep the serial. Otherwise a stale volume could restart until its serial exceeds what
            // its peers remember.
            (false, _) => self.found,
            // Only the peers' serials have changed. A new serial would make the peers save too, and
            // that would never end.
            (true, false) => self.saved.0,
            (true, true) => self.saved.0.max(self.highest).saturating_add(1),
        };
        let (own, peers) = (
            *self.saving.insert((serial, hard_state)),
            self.peers.clone(),
        );
        let pieces = if peers.is_empty() {
            record::seal(&own)
        } else {
            record::seal(&Content { own, peers })
        };
        Some(pieces.concat().into())
    }

    pub(super) fn note_saved(&mut self) {
        self.saved = self.saving.take().unwrap_or(self.saved);
    }
}

/// The entries that a replica may have confirmed before it restarted or lost its store. Raft syncs
/// such entries. Here the replica must get them back (*pay its debt*) before it counts towards a
/// majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Debt {
    pub history: u64,
    /// The last of these entries; `None` if it may be any entry up to the promised term.
    pub up_to: Option<EntryId>,
}

impl From<OrderPosition> for Debt {
    fn from(position: OrderPosition) -> Self {
        Self {
            history: position.history,
            up_to: Some(position.elected),
        }
    }
}

fields! {
    Debt { history up_to }
    HardState { promised debt data_id }
    PeerSerial { rack start serial }
    Content { own } [later peers]
}
