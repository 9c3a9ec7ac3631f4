//! Tracks the requests in flight. A request that needs a store is a *job*. A job has one *part* for
//! each node, or each token's set of replicas, that it is sent to.
//!
//! | files | contents |
//! |---|---|
//! | `mod` | all jobs, from their start to their answer |
//! | `plan` | a job and its parts before they start |
//! | `decision` | a memcached write that one replica executes first, to decide its result |
//! | `quorum` | which reply wins when several racks execute a part |

mod decision;
mod plan;
mod quorum;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use slotmap::SlotMap;

use crate::answer::Merge;
use crate::budget::{Budget, Charge};
use crate::command::Access;
use crate::error_text;
use crate::interface::{CommandKind, Counters, Histogram, Now, SessionId};
use crate::limits::{MAX_IN_FLIGHT, MAX_IN_FLIGHT_BYTES};
use crate::link::{JobId, Leg, PartId};

pub(crate) use self::plan::{JobOrAnswer, JobPart, JobPlan, Numbering, RequestPlan};
pub(crate) use self::quorum::{Question, Rule, Verdict, Vote};

#[derive(Debug)]
pub(crate) struct Job {
    session: SessionId,
    /// Whether a client, not a peer, sent the request. It is stored here because the connection may
    /// close before the request finishes.
    from_client: bool,
    /// The position of this request's answer among the answers of its connection.
    sequence: u64,
    access: Access,
    kind: CommandKind,
    parts: Vec<JobPart>,
    merge: Merge,
    started: Duration,
    charge: Charge,
}

impl Job {
    pub(crate) fn session(&self) -> SessionId {
        self.session
    }

    pub(crate) fn parts(&self) -> &[JobPart] {
        &self.parts
    }

    pub(crate) fn started(&self) -> Duration {
        self.started
    }

    /// Merges the answers of the request's parts, once every part has an answer. This consumes the
    /// answers, so the job must not be used afterwards.
    fn take_answer(&mut self) -> Option<Bytes> {
        if let (Merge::Only, [part]) = (&self.merge, &mut self.parts[..]) {
            return part.answer.take();
        }
        let answers: Option<Vec<Bytes>> =
            self.parts.iter().map(|part| part.answer.clone()).collect();
        Some(self.merge.apply(&answers?))
    }
}

/// The result of a finished request, which the engine must still pass to the request's connection.
#[derive(Debug)]
pub(crate) struct Finished {
    pub session: SessionId,
    pub sequence: u64,
    pub merge: Merge,
    pub answer: Bytes,
    /// False if the request was rejected before it was sent anywhere.
    pub has_started: bool,
}

#[derive(Debug)]
pub(crate) struct Jobs {
    by_id: SlotMap<JobId, Job>,
    by_age: VecDeque<(Duration, JobId)>,
    bytes: Budget,
    of_clients: usize,
    finished: VecDeque<Finished>,
    latency: Histogram,
    /// The request latencies by kind of command. They are never reset, because Prometheus reads
    /// them as counters.
    latency_by_kind: [Histogram; CommandKind::ALL.len()],
}

impl Default for Jobs {
    fn default() -> Self {
        Self {
            by_id: SlotMap::with_key(),
            by_age: VecDeque::new(),
            bytes: Budget::new(MAX_IN_FLIGHT_BYTES),
            of_clients: 0,
            finished: VecDeque::new(),
            latency: Histogram::default(),
            latency_by_kind: Default::default(),
        }
    }
}

impl Jobs {
    /// Reserves memory for a new request. Returns `None` if too many requests or bytes are in
    /// flight.
    pub(crate) fn reserve(&self, plan: &JobPlan) -> Option<Charge> {
        self.bytes
            .try_charge(plan.bytes())
            .filter(|_| self.by_id.len() < MAX_IN_FLIGHT)
    }

    /// Rejects a request before it starts, and queues the error as its answer.
    pub(crate) fn refuse(
        &mut self,
        session: SessionId,
        sequence: u64,
        plan: JobPlan,
        error: &'static [u8],
    ) {
        self.finished.push_back(Finished {
            session,
            sequence,
            merge: plan.merge,
            answer: error_text::reply(error),
            has_started: false,
        });
    }

    pub(crate) fn insert(
        &mut self,
        now: Now,
        session: SessionId,
        sequence: u64,
        from_client: bool,
        plan: JobPlan,
        charge: Charge,
    ) -> JobId {
        let started = now.since_start;
        let id = self.by_id.insert(Job {
            session,
            from_client,
            sequence,
            access: plan.access,
            kind: plan.kind,
            parts: plan.parts,
            merge: plan.merge,
            started,
            charge,
        });
        self.of_clients += usize::from(from_client);
        self.forget_finished();
        self.by_age.push_back((started, id));
        id
    }

    fn forget_finished(&mut self) {
        while let Some((_, job)) = self.by_age.front()
            && !self.by_id.contains_key(*job)
        {
            self.by_age.pop_front();
        }
    }

    pub(crate) fn ids(&self) -> Vec<JobId> {
        self.by_id.keys().collect()
    }

    pub(crate) fn get(&self, id: JobId) -> Option<&Job> {
        self.by_id.get(id)
    }

    pub(crate) fn part(&self, id: PartId) -> Option<&JobPart> {
        self.get(id.job)?.parts.get(id.index)
    }

    pub(crate) fn part_ids(&self, job: JobId) -> impl Iterator<Item = PartId> + use<> {
        let count = self.get(job).map_or(0, |it| it.parts.len());
        (0..count).map(move |index| PartId { job, index })
    }

    fn part_mut(&mut self, id: PartId) -> Option<&mut JobPart> {
        self.by_id.get_mut(id.job)?.parts.get_mut(id.index)
    }

    /// Records whether this part of a request goes through its token's leader, and returns the
    /// part.
    pub(crate) fn launch(&mut self, id: PartId, is_submitted: bool) -> Option<&JobPart> {
        let part = self.part_mut(id)?;
        part.is_submitted = is_submitted;
        Some(part)
    }

    /// Makes the reply of the rack that `leg` identifies win if the racks' replies differ. By
    /// default the local rack's reply wins.
    pub(crate) fn prefer(&mut self, leg: Leg) {
        if let Some(part) = self.part_mut(leg.part()) {
            part.question.own = leg.vote as usize;
        }
    }

    pub(crate) fn replace_payload(&mut self, id: PartId, payload: Bytes) {
        if let Some(part) = self.part_mut(id) {
            part.payload = payload;
        }
    }

    pub(crate) fn ask_for_effects(&mut self, id: PartId) {
        if let Some(part) = self.part_mut(id) {
            part.needs_effects = true;
        }
    }

    /// Records the state of one node's reply (its *vote*). A state without an outcome, such as
    /// `Doubtful`, does not replace a known outcome.
    pub(crate) fn set_vote(&mut self, leg: Leg, vote: Vote) {
        let part = self.part_mut(leg.part());
        if let Some(place) = part.and_then(|part| part.votes.get_mut(leg.vote as usize))
            && (place.is_open() || !vote.is_open())
        {
            *place = vote;
        }
    }

    /// Sets the answer for one part of a request. The request finishes when all its parts have an
    /// answer.
    pub(crate) fn finish_part(
        &mut self,
        now: Now,
        id: PartId,
        answer: Bytes,
        counters: &mut Counters,
    ) {
        let Some(part) = self.part_mut(id) else {
            return;
        };
        part.answer.get_or_insert(answer);
        let Some(answer) = self.by_id[id.job].take_answer() else {
            return;
        };
        let Some(job) = self.by_id.remove(id.job) else {
            return;
        };
        if job.from_client {
            self.of_clients -= 1;
            let took = now.since_start.saturating_sub(job.started);
            self.latency.record_time(took);
            self.latency_by_kind[job.kind as usize].record_time(took);
        }
        if answer.as_ref() == error_text::NO_QUORUM {
            match job.access {
                Access::Read => counters.client_non_quorum_r_responses += 1,
                Access::Write => counters.client_non_quorum_w_responses += 1,
            }
        }
        self.finished.push_back(Finished {
            session: job.session,
            sequence: job.sequence,
            merge: job.merge,
            answer,
            has_started: true,
        });
    }

    pub(crate) fn poll_finished(&mut self) -> Option<Finished> {
        self.finished.pop_front()
    }

    /// Pops the next request that has been waiting since `limit` or longer. The caller must fail
    /// the request or extend its timeout.
    pub(crate) fn next_overdue(&mut self, limit: Duration) -> Option<JobId> {
        self.forget_finished();
        self.by_age
            .pop_front_if(|(since, _)| *since <= limit)
            .map(|(_, id)| id)
    }

    /// Restarts the timeout of an overdue request.
    pub(crate) fn extend(&mut self, now: Now, id: JobId) {
        self.by_age.push_back((now.since_start, id));
    }

    pub(crate) fn count(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn of_clients(&self) -> usize {
        self.of_clients
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.used()
    }

    pub(crate) fn latency(&self) -> &Histogram {
        &self.latency
    }

    pub(crate) fn latency_of(&self, kind: CommandKind) -> &Histogram {
        &self.latency_by_kind[kind as usize]
    }

    pub(crate) fn reset_latency(&mut self) {
        self.latency = Histogram::default();
    }
}
