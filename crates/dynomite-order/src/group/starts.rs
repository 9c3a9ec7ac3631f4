//! Remembers a peer's earlier incarnations, to detect that it has forgotten votes or restarted from
//! a stale volume. A *start* is one incarnation: one run of the peer's process.

use dynomite_protocol::order::Term;

use crate::interface::NodeId;
use crate::message::{PeerState, VolumeState, Voting};
use crate::volume::PeerSerial;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Starts {
    /// The state in the last heartbeat of the peer's latest incarnation.
    last: PeerState,
    earlier_serial: u64,
    inherited: Option<Term>,
    has_forgotten: bool,
}

impl Starts {
    /// Restores what this replica saved about the peer before its own restart.
    pub(super) fn recalled(saved: PeerSerial) -> Self {
        let mut starts = Self::default();
        (starts.last.id, starts.last.volume.serial) = (saved.start, saved.serial);
        starts
    }

    /// The version number (serial) of the peer's persistent Raft state, for this replica to save in
    /// its own state file. `None` until the peer has reported one.
    pub(super) fn to_save(self, rack: u64) -> Option<PeerSerial> {
        let (start, serial) = match self.last.volume.serial {
            serial if serial > self.earlier_serial => (self.last.id, serial),
            _ => (NodeId::NONE, self.earlier_serial),
        };
        (serial > 0).then_some(PeerSerial {
            rack,
            start,
            serial,
        })
    }

    pub(super) fn note(&mut self, state: PeerState) {
        let before = std::mem::replace(&mut self.last, state);
        self.has_forgotten &= !state.admitted;
        if before.id == state.id {
            return;
        }
        // If the previous incarnation saved no Raft state, as with an older release, any Raft state
        // on its volume is stale. Raise the expected version number in that case.
        let kept_none = before.volume == VolumeState::default();
        let has_outdated = kept_none && self.earlier_serial > 0;
        self.earlier_serial = before
            .volume
            .serial
            .max(self.earlier_serial.saturating_add(has_outdated.into()));
        self.inherited =
            (before.voting == Voting::ShutDown && before.admitted).then_some(before.promised);
        let lacks_votes =
            state.volume == VolumeState::default() || state.promised < before.promised;
        self.has_forgotten |=
            before.id != NodeId::NONE && lacks_votes && !state.admitted && self.inherited.is_none();
    }

    /// Whether the peer has restarted and may have forgotten votes, and does not count towards
    /// majorities again yet.
    pub(crate) fn has_forgotten(&self) -> bool {
        self.has_forgotten
    }

    /// The highest version number of its saved Raft state that the peer's earlier incarnations have
    /// reported, or 0. If the current incarnation found a lower number on its volume, that volume
    /// is stale.
    pub(crate) fn earlier_serial(&self) -> u64 {
        self.earlier_serial
    }

    /// Whether the peer's current incarnation directly follows a clean shutdown in this term.
    pub(crate) fn inherits(&self, term: Term) -> bool {
        self.inherited == Some(term)
    }
}
