//! How far a replica is from its leader. This outlasts a change of leader, but not the log.

use std::time::Duration;

use dynomite_protocol::order::{EntryId, Term};

use super::backfill::Backfill;
use crate::interface::Now;
use crate::limits::LAGGING;

/// What keeps a replica from following the leaders that it hears.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum Gap {
    #[default]
    None,
    /// A leader's log cannot be joined, and nothing says which side counts. Both go on at `DC_ONE`.
    Apart,
    /// It must follow a leader, and only a backlog or a copy gets it there. It may be `apart` from a second leader.
    TooFar { apart: bool },
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Lag {
    gap: Gap,
    /// For how many ticks it has had a gap since it was last in sync with an elected leader.
    gap_ticks: u32,
    /// The term of a leader for which the uncommitted suffix is too large.
    unrepairable: Option<Term>,
    /// The end of a suffix that a leader has merged, and that only a copy can undo.
    merged: Option<EntryId>,
    /// When the store last had all entries of the leader.
    in_sync_at: Option<Duration>,
}

impl Lag {
    pub(crate) fn set_gap(&mut self, gap: Gap, backfill: &mut Backfill) {
        if matches!(gap, Gap::TooFar { .. }) && !self.is_too_far() {
            tracing::info!(
                "the leader's log does not continue this store: it needs a backlog or a copy"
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

    /// Present while the log of a leader cannot be joined.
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
        self.unrepairable = Some(term);
    }

    pub(crate) fn note_merge(&mut self, last: EntryId) {
        self.merged = Some(last);
    }

    pub(crate) fn merged(&self) -> Option<EntryId> {
        self.merged
    }

    pub(crate) fn is_repairable_in(&self, term: Term) -> bool {
        self.unrepairable != Some(term)
    }

    pub(crate) fn note_in_sync(&mut self, at: Duration) {
        self.in_sync_at = Some(at);
    }

    /// An unelected leader merges nothing for good, so only an elected leader ends the count.
    pub(crate) fn note_elected_leader(&mut self) {
        self.gap_ticks = 0;
    }

    pub(crate) fn was_ever_in_sync(&self) -> bool {
        self.in_sync_at.is_some()
    }

    /// Whether a follower is close enough to its leader to answer reads.
    pub(crate) fn is_in_sync(&self, now: Now) -> bool {
        self.was_in_sync_within(now, LAGGING)
    }

    pub(crate) fn was_in_sync_within(&self, now: Now, time: Duration) -> bool {
        self.in_sync_at
            .is_some_and(|at| now.since_start.saturating_sub(at) <= time)
    }
}
