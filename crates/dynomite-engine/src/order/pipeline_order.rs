//! Keeps the requests of one connection in order, although they take two ways.
//!
//! Writes go through the leader, and reads at `DC_ONE` go straight to a store. In a pipeline, a read
//! behind a write follows it through the leader, and a write behind a read waits for its answer.
//!
//! A new leader executes a read again, because its answer is not in the log. The read must not see a
//! later write of its own connection, so that write waits too. A connection that mixes reads and writes
//! in its pipelines waits only once: its next reads are logged like writes.

use std::collections::VecDeque;

use dynomite_protocol::consistency::Consistency;

use crate::command::Access;
use crate::engine::Engine;
use crate::job_and_merge::{JobId, JobPart};
use crate::now::Now;
use crate::output::SessionId;
use crate::quorum_verdict::Rule;
use crate::request_plan::JobPlan;
use crate::session::Session;

/// Reads that are logged after a write has come behind an open read.
const LOGGED_READS: u16 = 256;

/// The jobs of a connection.
#[derive(Debug, Default)]
pub(crate) struct Lane {
    /// How many have no answer yet, and whether they go through leaders.
    open: usize,
    through_leader: bool,
    /// Of the last open read through a leader: whether it may be executed again.
    repeatable_read: Option<bool>,
    /// How many more reads are logged.
    logged_reads: u16,
    /// Jobs that wait for the open jobs, each with the position of its answer.
    waiting: VecDeque<(u64, JobPlan)>,
    waiting_bytes: usize,
}

impl Lane {
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }
}

pub(super) fn needs_quorum(part: &JobPart) -> bool {
    !matches!(
        part.question.rule,
        Rule::Level(Consistency::DcOne) | Rule::Everyone
    )
}

impl Engine {
    /// Whether a job goes through leaders, and whether it may start now.
    fn way_of(&self, id: SessionId, plan: &JobPlan) -> (bool, bool) {
        let session = self.sessions.get(id);
        let is_watching = session.and_then(|it| it.client()?.watch).is_some();
        let lane = session.map(|session| &session.lane);
        let lane = lane.filter(|lane| lane.open > 0);
        let follows = lane.is_some_and(|lane| lane.through_leader);
        let through_leader = plan.parts.iter().any(|part| {
            let needs_leader = follows || plan.access == Access::Write || needs_quorum(part);
            // A follower may still have the value from before a `WATCH`.
            let needs_leader = needs_leader || part.needs_decider || is_watching;
            needs_leader && part.home.is_some_and(|token| self.is_ordered(token))
        });
        // A peer's connection carries the requests of many clients.
        let is_client = session.is_some_and(Session::is_client);
        let overtakes = plan.access == Access::Write
            && lane.is_some_and(|lane| lane.repeatable_read == Some(true));
        (
            through_leader,
            lane.is_none() || follows == through_leader && !overtakes || !is_client,
        )
    }

    pub(crate) fn start_in_lane(&mut self, now: Now, id: SessionId, sequence: u64, plan: JobPlan) {
        let (through_leader, may_start) = self.way_of(id, &plan);
        let mut lane = self.sessions.get_mut(id).map(|session| &mut session.lane);
        if let Some(lane) = &mut lane
            && plan.access == Access::Write
            && (lane.repeatable_read.is_some() || !lane.waiting.is_empty())
        {
            lane.logged_reads = LOGGED_READS;
        }
        if let Some(lane) = lane.filter(|lane| !may_start || !lane.waiting.is_empty()) {
            lane.waiting_bytes += plan.bytes();
            lane.waiting.push_back((sequence, plan));
        } else {
            self.start(now, id, sequence, plan, through_leader);
        }
    }

    pub(crate) fn start_waiting(&mut self, now: Now, id: SessionId) {
        while let Some((_, plan)) = self.sessions.get(id).and_then(|it| it.lane.waiting.front()) {
            let (through_leader, true) = self.way_of(id, plan) else {
                return;
            };
            let lane = &mut self.sessions[id].lane;
            if let Some((sequence, plan)) = lane.waiting.pop_front() {
                lane.waiting_bytes -= plan.bytes();
                self.start(now, id, sequence, plan, through_leader);
            }
        }
    }

    /// Starts the waiting jobs of a connection that has ended: a client may close it after a write.
    pub(crate) fn start_abandoned(&mut self, now: Now, id: SessionId, lane: Lane) {
        for (sequence, plan) in lane.waiting {
            let (through_leader, _) = self.way_of(id, &plan);
            self.start(now, id, sequence, plan, through_leader);
        }
    }

    /// Returns whether the job is a read that a leader may execute again.
    pub(crate) fn enter_lane(
        &mut self,
        id: SessionId,
        through_leader: bool,
        access: Access,
    ) -> bool {
        let Some(Session { lane, .. }) = self.sessions.get_mut(id) else {
            return false;
        };
        lane.open += 1;
        lane.through_leader = through_leader;
        if !through_leader || access == Access::Write {
            return false;
        }
        let repeatable = lane.logged_reads == 0 || lane.repeatable_read == Some(true);
        lane.logged_reads = lane.logged_reads.saturating_sub(1);
        lane.repeatable_read = Some(repeatable);
        repeatable
    }

    pub(crate) fn leave_lane(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(id) {
            session.lane.open -= 1;
            session
                .lane
                .repeatable_read
                .take_if(|_| session.lane.open == 0);
            if session.lane.open == 0 && !session.lane.waiting.is_empty() {
                self.woken.push_back(id);
            }
        }
    }

    /// Sends a part to its token's leader. Returns false if the token has no order.
    pub(crate) fn launch_in_order(
        &mut self,
        now: Now,
        job: JobId,
        index: usize,
        repeatable: bool,
    ) -> bool {
        let home = self.job_part(job, index).and_then(|part| part.home);
        let Some(token) = home.filter(|token| self.is_ordered(*token)) else {
            return false;
        };
        self.submit(now, token, job, index, repeatable);
        true
    }
}
