//! Queues the operations of a replica that uses local writes. An operation waits for the store, for
//! a majority of the datacenter, or until earlier local writes have reached the home.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::executor::Executor;
use super::journal::Journal;
use super::request::Request;
use super::sharing::Sharing;
use super::store::{LocalFormat, WriteKind};
use super::write::WriteId;
use crate::group::Group;
use crate::interface::{Protection, Reply, Waiter, streak};
use crate::limits::HEARTBEAT_TIMEOUT_TICKS;
use crate::output::{Outbox, Output};
use crate::request::Submission;
use crate::store::{Dialect, Failure};
use crate::view::View;

/// An operation that the home must execute. It is held back until the earlier local writes have
/// reached the home.
#[derive(Debug, Clone)]
struct Held {
    submission: Submission,
    /// The round of the write exchange with the peers that a majority must confirm first. After
    /// that round, this replica has all acknowledged local writes.
    round: Option<u64>,
    /// The writes that must get to the home first.
    awaited: Option<Vec<WriteId>>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Queues {
    unexecuted: VecDeque<Request>,
    /// Executed requests that wait for a majority, each with its answer and the id of its first
    /// write.
    unconfirmed: VecDeque<(Request, Bytes, WriteId)>,
    held: VecDeque<Held>,
    answers: Vec<(Waiter, Vec<(u64, Bytes)>)>,
    ticks_without_majority: u32,
    refused: u64,
}

impl Queues {
    pub(super) fn has_requests(&self) -> bool {
        !self.unexecuted.is_empty() || !self.unconfirmed.is_empty()
    }

    pub(super) fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn refused(&self) -> u64 {
        self.refused
    }

    /// Returns the oldest write that a majority has not confirmed yet. Until a majority does, this
    /// replica may be missing acknowledged writes that precede that write.
    pub(super) fn first_unconfirmed(&self) -> Option<WriteId> {
        self.unconfirmed.front().map(|(.., id)| *id)
    }

    pub(super) fn push(&mut self, mut request: Request, sharing: &mut Sharing) {
        let operation = request.operation();
        // Treat a change of TTL like a read, which first fetches the peers' writes at a quorum
        // level. It writes nothing if the key is missing, so it must see all writes that a quorum
        // read would see.
        let reads = request
            .plain
            .writes
            .iter()
            .all(|it| it.kind == WriteKind::Expire);
        request.round = (operation.quorum && reads).then(|| sharing.next_round());
        self.unexecuted.push_back(request);
    }

    pub(super) fn reclaim(&mut self, executor: &mut Executor) {
        for request in executor.give_up().rev() {
            self.unexecuted.push_front(request);
        }
    }

    pub(super) fn hold(&mut self, submission: Submission, round: Option<u64>) {
        self.held.push_back(Held {
            submission,
            round,
            awaited: None,
        });
    }

    /// Redirects all unexecuted requests to the leader, because this datacenter has become the
    /// home.
    pub(super) fn hold_all(&mut self) {
        while let Some(request) = self.unexecuted.pop_front() {
            self.hold(request.submission, None);
        }
    }

    /// Answers all unexecuted requests with `NOT_EXECUTED`, so that the engines that sent them try
    /// another replica.
    pub(super) fn return_all(&mut self) {
        while let Some(request) = self.unexecuted.pop_front() {
            self.answer(&request, Reply::NOT_EXECUTED);
        }
    }

    /// Removes and returns the operations that no longer wait for local writes to reach the home.
    /// Also returns the operations that the consensus is about to refuse.
    pub(super) fn release(
        &mut self,
        view: &View,
        format: &dyn LocalFormat,
        sharing: &Sharing,
        journal: &Journal,
    ) -> Vec<Submission> {
        if self.held.is_empty() {
            return Vec::new();
        }
        // The home does not need a majority in this datacenter, so requests for the home do not
        // wait for an unreachable majority.
        let is_alone = self.lacks_majority(view.group);
        let unknown = self.held.partition_point(|it| it.awaited.is_some());
        let is_ready = |it: &&mut Held| is_alone || sharing.has_confirmed(it.round, view.group);
        for held in self.held.range_mut(unknown..).take_while(is_ready) {
            held.awaited = Some(match format.keys(&held.submission.operation.payload) {
                Some(keys) => keys
                    .iter()
                    .filter_map(|it| journal.chain(it)?.last())
                    .map(|it| it.id)
                    .collect(),
                None => journal.last_pending().collect(),
            });
        }
        let goes_anyway = !view.is_available() || !view.protections.has(Protection::Precedence);
        // Release an operation early only if it is sure to be refused. The home would execute an
        // operation at `DC_ONE` even without a majority, ahead of the earlier local writes.
        let fails = |it: &Held| {
            view.refuses_quorum()
                && (it.submission.operation.quorum || view.role.reader().is_some())
        };
        let are_delivered =
            |ids: &Vec<WriteId>| ids.iter().all(|it| journal.pending(*it).is_none());
        let may_go = |it: &mut Held| {
            goes_anyway || fails(it) || it.awaited.as_ref().is_some_and(are_delivered)
        };
        std::iter::from_fn(|| self.held.pop_front_if(may_go))
            .map(|it| it.submission)
            .collect()
    }

    pub(super) fn execute<D: Dialect>(
        &mut self,
        view: &View,
        executor: &mut Executor,
        sharing: &Sharing,
        journal: &Journal,
    ) {
        while let Some(request) = self.unexecuted.pop_front() {
            let operation = request.operation();
            if operation.quorum && self.lacks_majority(view.group) {
                self.answer(&request, D::error(Failure::NoQuorum));
            } else if operation.write
                && journal.pending_bytes() + executor.open_bytes() + request.bytes()
                    > journal.limit()
            {
                self.refused += 1;
                self.answer(&request, D::error(Failure::JournalFull));
            } else if sharing.has_confirmed(request.round, view.group)
                && executor.prepare(view.now, &request, journal)
            {
                executor.execute(view.now, request, journal);
            } else {
                return self.unexecuted.push_front(request);
            }
        }
    }

    /// Handles a request that the store has executed. Its writes have the ids from `first` on.
    pub(super) fn note_executed(
        &mut self,
        view: &View,
        (mut request, answer): (Request, Bytes),
        first: WriteId,
        sharing: &mut Sharing,
    ) {
        if request.operation().write
            && request.operation().quorum
            && view.protections.has(Protection::Sharing)
        {
            request.round = Some(sharing.next_round());
            self.unconfirmed.push_back((request, answer, first));
        } else {
            self.answer(&request, answer);
        }
    }

    fn lacks_majority(&self, group: &Group) -> bool {
        self.ticks_without_majority >= HEARTBEAT_TIMEOUT_TICKS && !hears_majority(group)
    }

    fn answer(&mut self, request: &Request, answer: Bytes) {
        let (waiter, answer) = (request.submission.waiter, (request.operation().id, answer));
        match self.answers.iter_mut().find(|(it, _)| *it == waiter) {
            Some((_, answers)) => answers.push(answer),
            None => self.answers.push((waiter, vec![answer])),
        }
    }

    pub(super) fn send_answers<D: Dialect>(
        &mut self,
        group: &Group,
        sharing: &Sharing,
        out: &mut Outbox,
    ) {
        let is_confirmed = |request: &Request| sharing.has_confirmed(request.round, group);
        let is_hopeless = self.lacks_majority(group);
        while let Some((request, answer, _)) = self
            .unconfirmed
            .pop_front_if(|(it, ..)| is_hopeless || is_confirmed(it))
        {
            if is_confirmed(&request) {
                self.answer(&request, answer);
            } else {
                self.answer(&request, D::error(Failure::NoQuorum));
            }
        }
        for (waiter, answers) in self.answers.drain(..) {
            out.push(Output::Reply(waiter, Reply::Answers(answers)));
        }
    }

    /// Drops the operations that were submitted before `timed_out`, because the engines that sent
    /// them no longer wait for an answer.
    pub(super) fn tick(&mut self, group: &Group, timed_out: Duration) {
        self.ticks_without_majority = streak(self.ticks_without_majority, !hears_majority(group));
        let is_awaited = |it: &Submission| it.at.since_start >= timed_out;
        self.unexecuted.retain(|it| is_awaited(&it.submission));
        self.unconfirmed
            .retain(|(it, ..)| is_awaited(&it.submission));
        self.held.retain(|it| is_awaited(&it.submission));
    }
}

fn hears_majority(group: &Group) -> bool {
    group.is_majority(|peer| peer.heard().is_some())
}
