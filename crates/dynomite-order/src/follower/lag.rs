//! Tracks how far a replica is behind its leader. This state survives a change of leader, and is
//! reset when the log is replaced.

use std::time::Duration;

use dynomite_protocol::order::{EntryId, Term};

use super::backfill::Backfill;
use crate::interface::Now;
use crate::limits::LAG_THRESHOLD;

/// Why a replica cannot follow the leaders that it can reach.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum Gap {
    #[default]
    None,
    /// This replica's log has diverged from the leader's, and no rule decides which log wins. Both
    /// sides keep serving at `DC_ONE`.
    Apart,
    /// The replica must follow a leader, but first needs older entries from a peer's backlog files,
    /// or a full copy. `apart` says that its log has also diverged from a second leader's.
    TooFar { apart: bool },
}

/// What a leader has done with the writes of uncommitted entries that it cannot undo.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Suffix {
    Merged,
    Refused,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Lag {
    gap: Gap,
    /// For how many ticks the replica has been unable to follow a leader, since it was last in sync
    /// with an elected leader.
    gap_ticks: u32,
    /// The term of a leader that cannot undo this replica's uncommitted entries by sending values.
    unrepairable: Option<(Term, Suffix)>,
    /// The last of this replica's uncommitted entries whose writes a leader has replayed into its
    /// own log. It is set if only a full copy can undo those entries in this store.
    merged: Option<EntryId>,
    /// When the store last had all entries of the leader.
    in_sync_at: Option<Duration>,
}

impl Lag {
    pub(crate) fn set_gap(&mut self, gap: Gap, backfill: &mut Backfill) {
        if matches!(gap, Gap::TooFar { .. }) && !self.is_too_far() {
            tracing::info!(
                "this store is too far behind the leader's log, or has diverged from it: it needs a backlog or a copy"
            );
            backfill.start_over();
        }
        self.gap = gap;
    }

    pub(crate) fn tick(&mut self) {
        self.gap_ticks = self
            .gap_ticks
            .saturating_add(self.ticks_out_of_reach().is_some().into());
    }

    /// For how many ticks this replica has been unable to follow a leader. `None` while it can
    /// follow one.
    pub(crate) fn ticks_out_of_reach(&self) -> Option<u32> {
        (!matches!(self.gap, Gap::None)).then_some(self.gap_ticks)
    }

    pub(crate) fn is_too_far(&self) -> bool {
        matches!(self.gap, Gap::TooFar { .. })
    }

    pub(crate) fn is_apart(&self) -> bool {
        matches!(self.gap, Gap::Apart | Gap::TooFar { apart: true })
    }

    pub(crate) fn give_up_repair(&mut self, term: Term) {
        self.unrepairable = Some((term, Suffix::Refused));
    }

    /// Like [`Self::give_up_repair`], if the leader has merged the writes up to the entry `last`.
    pub(crate) fn give_up_repair_after_merge(&mut self, term: Term, last: EntryId) {
        (self.unrepairable, self.merged) = (Some((term, Suffix::Merged)), Some(last));
    }

    pub(crate) fn merged(&self) -> Option<EntryId> {
        self.merged
    }

    /// Whether this replica, whose log ends at `last`, should try to join the leader of `term`. It
    /// joins again after a failed repair only if that leader can merge the writes made since.
    pub(crate) fn may_join(&self, term: Term, last: EntryId) -> bool {
        self.unrepairable.is_none_or(|(refused, suffix)| {
            refused != term || suffix == Suffix::Merged && self.merged != Some(last)
        })
    }

    pub(crate) fn note_in_sync(&mut self, at: Duration) {
        self.in_sync_at = Some(at);
    }

    /// Resets the count of ticks in which the replica could not follow a leader. Only catching up
    /// with an elected leader does that, because catching up with a leader that has no majority is
    /// not final.
    pub(crate) fn note_elected_leader(&mut self) {
        self.gap_ticks = 0;
    }

    pub(crate) fn was_ever_in_sync(&self) -> bool {
        self.in_sync_at.is_some()
    }

    /// Whether a follower is close enough to its leader to answer reads.
    pub(crate) fn is_in_sync(&self, now: Now) -> bool {
        self.was_in_sync_within(now, LAG_THRESHOLD)
    }

    pub(crate) fn was_in_sync_within(&self, now: Now, time: Duration) -> bool {
        self.in_sync_at
            .is_some_and(|at| now.since_start.saturating_sub(at) <= time)
    }
}
