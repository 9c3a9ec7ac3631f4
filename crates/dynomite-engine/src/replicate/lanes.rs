//! Keeps the requests of one connection in order, although they take several ways.
//!
//! Writes go through the leader, and reads at `DC_ONE` go straight to a store. In a pipeline, a read
//! behind a write follows it through the leader, and a write behind a read waits for its answer.
//!
//! A new leader executes a read again, because its answer is not in the log. The read must not see a
//! later write of its own connection, so that write waits too, as does a transaction. A connection that mixes reads and writes
//! in its pipelines waits only once: its next reads are logged like writes.
//!
//! A search runs on a side connection of the store, where later requests would overtake it. So it is the only open job
//! of its connection.
//!
//! With local writes, each change between the local way and the home waits for a round trip. A connection that
//! mixes both in its pipelines would fall behind, so its plain requests follow an open request to the home.

use std::collections::VecDeque;

use slotmap::SecondaryMap;

use crate::answer::Merge;
use crate::command::Access;
use crate::interface::SessionId;
use crate::job::JobPlan;

/// Reads that are logged after a write has come behind an open read.
const LOGGED_READS: u16 = 256;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Way {
    Leader,
    /// To the replica in the own rack, which answers without the home.
    Local,
    #[default]
    Direct,
}

#[derive(Debug)]
pub(super) struct Waiting {
    /// Grows with each job that has to wait, in any lane.
    number: u64,
    /// The position of its answer.
    pub sequence: u64,
    pub plan: JobPlan,
}

/// The jobs of a connection.
#[derive(Debug, Default)]
struct Lane {
    is_client: bool,
    /// How many have no answer yet, and the way that they take.
    open: usize,
    way: Way,
    /// How many jobs that may be local have started since the last other job.
    plain: usize,
    /// Of the last open read through a leader: whether it may be executed again.
    repeatable_read: Option<bool>,
    /// Whether a write has started since no job was open.
    has_write: bool,
    /// Whether the last job that has started runs aside.
    runs_aside: bool,
    /// How many more reads are logged.
    logged_reads: u16,
    /// Jobs that wait for the open jobs.
    waiting: VecDeque<Waiting>,
    waiting_bytes: usize,
}

impl Lane {
    fn may_start(&self, plan: &JobPlan, way: Way) -> bool {
        let overtakes = self.repeatable_read == Some(true) && runs_once(plan)
            || self.runs_aside
            || plan.runs_aside();
        // A peer's connection carries the requests of many clients.
        self.open == 0 || self.way == way && !overtakes || !self.is_client
    }
}

/// Whether a job cannot be repeated together with an earlier read.
fn runs_once(plan: &JobPlan) -> bool {
    plan.access == Access::Write || matches!(plan.merge, Merge::Transaction(_))
}

#[derive(Debug, Default)]
pub(super) struct Lanes {
    by_session: SecondaryMap<SessionId, Lane>,
    last_number: u64,
}

impl Lanes {
    pub(super) fn open(&mut self, id: SessionId, is_client: bool) {
        self.by_session.insert(
            id,
            Lane {
                is_client,
                ..Lane::default()
            },
        );
    }

    /// Returns the jobs that still wait.
    pub(super) fn close(&mut self, id: SessionId) -> VecDeque<Waiting> {
        self.by_session
            .remove(id)
            .map_or_default(|lane| lane.waiting)
    }

    /// The way of the connection's jobs that have no answer yet.
    pub(super) fn open_way(&self, id: SessionId) -> Option<Way> {
        self.by_session
            .get(id)
            .filter(|lane| lane.open > 0)
            .map(|lane| lane.way)
    }

    /// Whether a job is open that only the leader can answer.
    pub(super) fn awaits_leader(&self, id: SessionId) -> bool {
        self.by_session
            .get(id)
            .is_some_and(|lane| lane.way == Way::Leader && lane.open > lane.plain)
    }

    /// Whether the open jobs of a client are all reads.
    pub(super) fn only_reads(&self, id: SessionId) -> bool {
        self.by_session
            .get(id)
            .is_some_and(|lane| lane.is_client && !lane.has_write)
    }

    pub(super) fn waiting_bytes(&self, id: SessionId) -> usize {
        self.by_session.get(id).map_or(0, |lane| lane.waiting_bytes)
    }

    /// Gives a job back if it may start now, and keeps it otherwise.
    pub(super) fn admit(
        &mut self,
        id: SessionId,
        sequence: u64,
        plan: JobPlan,
        way: Way,
    ) -> Option<JobPlan> {
        let Some(lane) = self.by_session.get_mut(id) else {
            return Some(plan);
        };
        if runs_once(&plan) && (lane.repeatable_read.is_some() || !lane.waiting.is_empty()) {
            lane.logged_reads = LOGGED_READS;
        }
        if lane.waiting.is_empty() && lane.may_start(&plan, way) {
            return Some(plan);
        }
        lane.waiting_bytes += plan.bytes();
        self.last_number += 1;
        lane.waiting.push_back(Waiting {
            number: self.last_number,
            sequence,
            plan,
        });
        None
    }

    pub(super) fn last_number(&self) -> u64 {
        self.last_number
    }

    pub(super) fn has_waiting_up_to(&self, number: u64) -> bool {
        let mut first = self
            .by_session
            .values()
            .filter_map(|lane| lane.waiting.front());
        first.any(|it| it.number <= number)
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = (SessionId, u64, JobPlan)> {
        self.by_session.iter_mut().flat_map(|(id, lane)| {
            lane.waiting_bytes = 0;
            lane.waiting
                .drain(..)
                .map(move |it| (id, it.sequence, it.plan))
        })
    }

    pub(super) fn first_waiting(&self, id: SessionId) -> Option<&JobPlan> {
        self.by_session.get(id)?.waiting.front().map(|it| &it.plan)
    }

    /// The first waiting job, if it may start now on this way.
    pub(super) fn take_first(&mut self, id: SessionId, way: Way) -> Option<(u64, JobPlan)> {
        let lane = self.by_session.get_mut(id)?;
        if !lane.may_start(&lane.waiting.front()?.plan, way) {
            return None;
        }
        let Waiting { sequence, plan, .. } = lane.waiting.pop_front()?;
        lane.waiting_bytes -= plan.bytes();
        Some((sequence, plan))
    }

    /// A job starts. Returns whether it is a read that a leader may execute again.
    pub(super) fn enter(&mut self, id: SessionId, way: Way, plan: &JobPlan) -> bool {
        let Some(lane) = self.by_session.get_mut(id) else {
            return false;
        };
        lane.has_write = lane.has_write && lane.open > 0 || plan.access == Access::Write;
        lane.open += 1;
        (lane.way, lane.runs_aside) = (way, plan.runs_aside());
        lane.plain = if plan.may_be_local {
            lane.plain.saturating_add(1)
        } else {
            0
        };
        if way != Way::Leader || plan.access == Access::Write {
            return false;
        }
        let repeatable =
            lane.logged_reads == 0 || lane.repeatable_read == Some(true) || lane.runs_aside;
        lane.logged_reads = lane.logged_reads.saturating_sub(1);
        lane.repeatable_read = Some(repeatable);
        repeatable
    }

    /// A job has its answer. Returns whether waiting jobs may start.
    pub(super) fn leave(&mut self, id: SessionId) -> bool {
        let Some(lane) = self.by_session.get_mut(id) else {
            return false;
        };
        lane.open -= 1;
        lane.repeatable_read.take_if(|_| lane.open == 0);
        lane.open == 0 && !lane.waiting.is_empty()
    }
}
