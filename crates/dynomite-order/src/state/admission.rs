//! Whether a replica counts for a majority. [`rules::admission`](crate::rules::admission) says when that changes.

use dynomite_protocol::order::OrderPosition;

use crate::volume::Debt;

/// Whether this replica remembers its votes and confirmations. Unless it does, its confirmations commit nothing.
/// Its vote still adds to a candidate's majority, but not to the [overlap](crate::rules::admission::are_enough)
/// that the candidate needs as well.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Admission {
    /// It may have forgotten some. It follows and serves all the same.
    Awaited,
    Granted,
    /// It remembers its votes, but may lack entries that it has confirmed.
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

    /// The replica has confirmed nothing beyond this position.
    pub(crate) fn limit_debt(&mut self, position: OrderPosition) {
        if matches!(self, Self::Suspended(debt) if debt.history == position.history) {
            *self = Self::Suspended(position.into());
        }
    }

    /// A suspended replica may vote for a candidate that lacks entries of its debt. That vote must never
    /// come to count, so from now on only a leader of that term or a later one settles the debt.
    ///
    /// For example, C owes entry 9, has entry 7, and votes for B, which ends at 8. If fetching 9 settled the
    /// debt, C's heartbeats would then elect B without entry 9.
    pub(crate) fn note_vote(&mut self) {
        if let Self::Suspended(debt) = self {
            debt.up_to = None;
        }
    }
}
