//! Saves Raft's hard state, which a replica must remember after a restart, and decides whether a
//! saved state can be trusted.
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
    /// The id that the log position in the store's files must carry to be valid, or 0 if no
    /// position is valid. See `AppliedPosition::data_id`.
    pub data_id: u64,
}

/// The highest version number (serial) of a peer's hard state that the peer has reported to this
/// replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PeerSerial {
    /// A hash of the peer's rack.
    pub rack: u64,
    /// The id of the peer's process that saved this serial, or [`NodeId::NONE`] if that process has
    /// ended.
    pub start: NodeId,
    pub serial: u64,
}

/// The most peers whose serials are saved. The file must fit into a single disk sector.
const MOST_PEERS: usize = 16;

/// The content of the hard state's file. Format 2 adds the peers' serials, which older releases
/// ignore. Only a ring that syncs every write uses format 2.
#[derive(Default)]
struct Content {
    own: (u64, HardState),
    peers: Vec<PeerSerial>,
}

/// Whether the hard state that was found at startup is known to be the newest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trust {
    /// No heartbeat has arrived yet from a peer that knew this replica before the restart.
    Unchecked,
    /// One peer has reported that it knows no newer hard state of this replica. Another peer may
    /// still know one.
    Vouched,
    /// The question no longer matters, because the replica does not rely on that hard state to
    /// count towards a majority.
    Settled,
}

/// Tracks the file that holds the hard state. Only one save is in flight at a time.
#[derive(Debug, Clone)]
pub(crate) struct HardStateFile {
    saved: (u64, HardState),
    saving: Option<(u64, HardState)>,
    trust: Trust,
    /// The serial (version number) of the file at startup. The next field is the highest serial
    /// that this replica is known to have had before the restart.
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

    /// Sets the peers' serials (the version numbers of their hard states) for the next save. With
    /// `has_new_data`, that save also increases this replica's own serial.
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

    /// The hard state's version number to report to the peers. It is 0 until this process has saved
    /// a new version.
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

    /// Records that the replica counts towards a majority again without relying on the hard state
    /// from before its restart.
    pub(super) fn settle(&mut self) {
        self.trust = Trust::Settled;
    }

    /// Handles a peer's report that it saw this replica's hard state up to version `known` before
    /// the restart. Returns true if the replica relies on the saved hard state, and the report
    /// shows that state to be stale.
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
            // Do not increase the version of an untrusted hard state. Otherwise a replica with a
            // stale volume could restart until its version exceeds the one that its peers remember.
            (false, _) => self.found,
            // Keep the version if only the peers' versions have changed. A new version would make
            // the peers save too, and that would never end.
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

/// The entries that a replica may have acknowledged before it restarted or lost its store. Raft
/// would have synced them to disk. Here the replica must get them back (*pay its debt*) before it
/// counts towards a majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Debt {
    pub history: u64,
    /// The last of these entries. `None` if it is unknown, and may be any entry up to the replica's
    /// saved term.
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
