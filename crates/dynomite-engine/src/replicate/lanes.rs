//! Keeps the requests of one connection in order, although they take different paths to the stores.
//! A *lane* is the queue of one connection.
//!
//! Writes go through the leader, and reads at `DC_ONE` go straight to a store. In a pipeline, a
//! read that follows a write also goes through the leader. A write that follows a direct read waits
//! until the read is answered.
//!
//! After a failover, the new leader executes an unanswered read again, because the read's answer is
//! not in the log. The repeated read must not see a later write of its own connection. So such a
//! write waits for the read's answer too, and so does a transaction. A connection that mixes reads
//! and writes in its pipelines waits only once: its next reads are put into the log like writes.
//!
//! A search query runs on a separate connection to the store, so later requests could overtake it.
//! It therefore runs only while its client has no other job (request) in flight.
//!
//! With local writes, the local replica answers simple requests, and the home datacenter answers
//! the others. A connection waits for a round trip each time it switches between the two, so a
//! pipeline that mixes both would fall behind. Therefore, while a connection has a request in
//! flight to the home, all its requests go to the home.

use std::collections::VecDeque;

use slotmap::SecondaryMap;

use crate::answer::Merge;
use crate::command::Access;
use crate::interface::SessionId;
use crate::job::JobPlan;

/// How many of a connection's next reads are put into the log, after a write has been pipelined
/// behind an unanswered read.
const LOGGED_READS: u16 = 256;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Way {
    Leader,
    /// To the replica in the local rack, which answers without waiting for the home datacenter.
    Local,
    #[default]
    Direct,
}

#[derive(Debug)]
pub(super) struct Waiting {
    /// A sequence number that increases with each job that has to wait, across all lanes.
    number: u64,
    /// The position of the job's answer among the connection's answers.
    pub sequence: u64,
    pub plan: JobPlan,
}

/// The queue of one connection: its jobs (requests) in flight, and those that wait for them.
#[derive(Debug, Default)]
struct Lane {
    is_client: bool,
    /// How many jobs are in flight, and the path that they take.
    open: usize,
    way: Way,
    /// How many of the most recently started jobs in a row could be answered without the home
    /// datacenter.
    plain: usize,
    /// Whether the last unanswered read that went through a leader may be executed again; `None` if
    /// there is no such read.
    repeatable_read: Option<bool>,
    /// Whether a write has started since the connection last had no job in flight.
    has_write: bool,
    /// Whether the most recently started job runs on a separate connection to the store, as a
    /// search query does.
    runs_aside: bool,
    /// How many more reads are put into the log like writes.
    logged_reads: u16,
    /// Jobs that wait until the jobs in flight have been answered.
    waiting: VecDeque<Waiting>,
    waiting_bytes: usize,
}

impl Lane {
    fn may_start(&self, plan: &JobPlan, way: Way) -> bool {
        let overtakes = self.repeatable_read == Some(true) && runs_once(plan)
            || self.runs_aside
            || plan.runs_aside();
        // Jobs on a peer's connection never wait, because that connection carries the requests of
        // many clients.
        self.open == 0 || self.way == way && !overtakes || !self.is_client
    }
}

/// Whether a request is executed exactly once. A new leader does not execute such a request again
/// when it repeats an earlier read.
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

    /// Removes a connection's queue, and returns the requests that were still waiting in it.
    pub(super) fn close(&mut self, id: SessionId) -> VecDeque<Waiting> {
        self.by_session
            .remove(id)
            .map_or_default(|lane| lane.waiting)
    }

    /// The path that the connection's jobs in flight take.
    pub(super) fn open_way(&self, id: SessionId) -> Option<Way> {
        self.by_session
            .get(id)
            .filter(|lane| lane.open > 0)
            .map(|lane| lane.way)
    }

    /// Whether the connection has a job in flight that only the leader can answer.
    pub(super) fn awaits_leader(&self, id: SessionId) -> bool {
        self.by_session
            .get(id)
            .is_some_and(|lane| lane.way == Way::Leader && lane.open > lane.plain)
    }

    /// Whether the connection is a client's, and all its jobs in flight are reads.
    pub(super) fn only_reads(&self, id: SessionId) -> bool {
        self.by_session
            .get(id)
            .is_some_and(|lane| lane.is_client && !lane.has_write)
    }

    pub(super) fn waiting_bytes(&self, id: SessionId) -> usize {
        self.by_session.get(id).map_or(0, |lane| lane.waiting_bytes)
    }

    /// Returns the request's plan if the request may start now. Otherwise queues it behind the
    /// connection's earlier requests, and returns `None`.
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

    /// Takes a connection's first waiting request, if it may start now on the path `way`.
    pub(super) fn take_first(&mut self, id: SessionId, way: Way) -> Option<(u64, JobPlan)> {
        let lane = self.by_session.get_mut(id)?;
        if !lane.may_start(&lane.waiting.front()?.plan, way) {
            return None;
        }
        let Waiting { sequence, plan, .. } = lane.waiting.pop_front()?;
        lane.waiting_bytes -= plan.bytes();
        Some((sequence, plan))
    }

    /// Records that a request of a connection starts. Returns whether it is a read that a new
    /// leader may execute again.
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

    /// Records that a request of a connection has been answered. Returns whether the connection's
    /// waiting requests may start.
    pub(super) fn leave(&mut self, id: SessionId) -> bool {
        let Some(lane) = self.by_session.get_mut(id) else {
            return false;
        };
        lane.open -= 1;
        lane.repeatable_read.take_if(|_| lane.open == 0);
        lane.open == 0 && !lane.waiting.is_empty()
    }
}
