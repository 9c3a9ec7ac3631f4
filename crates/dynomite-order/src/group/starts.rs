//! What a replica remembers of the earlier starts of a peer.

use dynomite_protocol::order::Term;

use crate::interface::NodeId;
use crate::message::{PeerState, VolumeState, Voting};
use crate::volume::PeerSerial;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Starts {
    /// The last state of the start that was heard last.
    last: PeerState,
    earlier_serial: u64,
    inherited: Option<Term>,
    has_forgotten: bool,
}

impl Starts {
    /// What this replica had saved before its own restart.
    pub(super) fn recalled(saved: PeerSerial) -> Self {
        let mut starts = Self::default();
        (starts.last.id, starts.last.volume.serial) = (saved.start, saved.serial);
        starts
    }

    /// `None` until a serial was heard.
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
        // A start that kept no hard state, as under an earlier release, has outdated any hard state on its volume.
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

    /// Whether a start has ended with votes that nobody may know, and no later start has been admitted.
    pub(crate) fn has_forgotten(&self) -> bool {
        self.has_forgotten
    }

    /// The serial that the hard state of the present start must have had; 0 if none was ever heard.
    pub(crate) fn earlier_serial(&self) -> u64 {
        self.earlier_serial
    }

    /// Whether the present start is the first after a clean shutdown in this term.
    pub(crate) fn inherits(&self, term: Term) -> bool {
        self.inherited == Some(term)
    }
}
