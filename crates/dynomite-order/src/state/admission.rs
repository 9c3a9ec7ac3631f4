//! Whether a replica counts for a majority. [`rules::admission`](crate::rules::admission) says when that changes.

use dynomite_protocol::order::OrderPosition;

use crate::volume::Debt;

/// Whether this replica remembers its votes and the entries that it has confirmed. If not, its
/// confirmations do not count towards a commit. Its vote still adds to a candidate's majority, but
/// not to the [quorum intersection](crate::rules::admission::are_enough) that the candidate needs
/// as well.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Admission {
    /// The replica may have forgotten votes or entries. It still follows and serves.
    Awaited,
    Granted,
    /// The replica remembers its votes, but may have lost entries that it has confirmed. Those
    /// entries are its debt.
    Suspended(Debt),
}

impl Admission {
    pub(crate) fn is_granted(&self) -> bool {
        matches!(self, Self::Granted)
    }

    pub(crate) fn suspend(&mut self, lost: OrderPosition) {
        if self.is_granted() {
            *self = Self::Suspended(lost.into());
        }
    }

    /// Limits the debt, because the replica is known to have confirmed nothing beyond this
    /// position.
    pub(crate) fn limit_debt(&mut self, position: OrderPosition) {
        if matches!(self, Self::Suspended(debt) if debt.history == position.history) {
            *self = Self::Suspended(position.into());
        }
    }

    /// Records a vote. A suspended replica may vote for a candidate that does not have the entries
    /// in its debt. That vote must never count, so from now on only catching up with a leader of
    /// that term or a later term pays the debt.
    ///
    /// For example, C owes entry 9, has entry 7, and votes for B, which ends at 8. If fetching 9 settled the
    /// debt, C's heartbeats would then elect B without entry 9.
    pub(crate) fn note_vote(&mut self) {
        if let Self::Suspended(debt) = self {
            debt.up_to = None;
        }
    }
}
