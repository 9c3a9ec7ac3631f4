//! Tracks whether a replica is *admitted*, which means that it counts towards a majority.
//! [`rules::admission`](crate::rules::admission) says when that changes.

use dynomite_protocol::order::OrderPosition;

use crate::volume::Debt;

/// Whether this replica remembers its votes and the entries that it has confirmed, which a restart
/// can erase. If not, its confirmations do not count towards a commit. Its vote still adds to a
/// candidate's majority. But a candidate also needs [enough voters that
/// remember](crate::rules::admission::are_enough), and this replica is not one of them.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Admission {
    /// The replica may have forgotten votes or entries. It still follows and serves.
    Awaited,
    Granted,
    /// The replica remembers its votes, but may have lost entries that it has confirmed. Those
    /// entries are its *debt*, and it counts again once it has them back.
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

    /// Limits the entries that the replica must get back (its debt) to those up to `position`,
    /// because it is known to have confirmed nothing later.
    pub(crate) fn limit_debt(&mut self, position: OrderPosition) {
        if matches!(self, Self::Suspended(debt) if debt.history == position.history) {
            *self = Self::Suspended(position.into());
        }
    }

    /// Records a vote. A replica that is still missing entries that it once confirmed may vote for
    /// a candidate without those entries. That vote must never count. So from now on, the replica
    /// counts again only after it has caught up with a leader of that term or a later term.
    ///
    /// For example, C has confirmed entry 9, has only entry 7 after a restart, and votes for B,
    /// which ends at 8. If fetching 9 made C count again, its heartbeats would then elect B without
    /// entry 9.
    pub(crate) fn note_vote(&mut self) {
        if let Self::Suspended(debt) = self {
            debt.up_to = None;
        }
    }
}
