//! The operations that wait for their answers, in the order of each coordinator.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

use super::verdict::{Situation, Verdict};
use super::{Sender, Submission};
use crate::interface::{Now, Operation, Reply};
use crate::log::{Entry, Log, answers_in};
use crate::message::{Body, DirectAnswer};
use crate::output::{Outbox, Output};
use crate::state::Life;
use crate::store::{Dialect, Failure};

#[derive(Debug, Clone)]
struct Waiting {
    operation: Operation,
    since: Duration,
    /// The number of its entry, and the answer in it.
    outcome: Option<(LogIndex, Bytes)>,
}

/// The requests of one coordinator, by id.
#[derive(Debug, Clone)]
struct Queue {
    sender: Sender,
    requests: VecDeque<Waiting>,
    /// The last id that the present leader was sent.
    forwarded: u64,
    /// Some requests may have their entry in the log already.
    must_search: bool,
}

impl Queue {
    fn find(&self, id: u64) -> Result<usize, usize> {
        let id_at = |at: usize| self.requests.get(at).map(|it| it.operation.id);
        // Mostly a request is new, or the ids have no gaps.
        if self.requests.back().is_none_or(|it| it.operation.id < id) {
            return Err(self.requests.len());
        }
        let guess = id_at(0).and_then(|first| usize::try_from(id.checked_sub(first)?).ok());
        match guess.filter(|at| id_at(*at) == Some(id)) {
            Some(at) => Ok(at),
            None => self
                .requests
                .binary_search_by_key(&id, |it| it.operation.id),
        }
    }

    fn note_answer(&mut self, id: u64, number: LogIndex, reply: Bytes) {
        if let Ok(at) = self.find(id) {
            self.requests[at].outcome.get_or_insert((number, reply));
        }
    }

    fn take_answers<D: Dialect>(
        &mut self,
        situation: &Situation,
        last_id: u64,
        mut log: Option<&mut Log>,
    ) -> Vec<(u64, Bytes)> {
        let (mut answers, mut at) = (Vec::new(), 0);
        while let Some(request) = self.requests.get(at) {
            let operation = &request.operation;
            let answer = match situation.verdict(operation, request.outcome.as_ref(), last_id) {
                Verdict::Final(reply) => reply.clone(),
                Verdict::Tentative(number, reply) => {
                    if operation.write
                        && let Some(log) = &mut log
                    {
                        log.acknowledge(number, 1);
                    }
                    reply.clone()
                }
                Verdict::Failed(failure) => D::error(failure),
                Verdict::NoHome(name) => D::no_home(name),
                Verdict::Waits => {
                    at += 1;
                    continue;
                }
                Verdict::Blocks => break,
            };
            answers.push((operation.id, answer));
            self.requests.remove(at);
        }
        answers
    }

    fn search(&mut self, origin: u64, log: &Log) {
        let first = self.requests.front().map_or(u64::MAX, |it| it.operation.id);
        let mut is_done = first > log.last_id(origin);
        for entry in log.after(LogIndex::ZERO).rev() {
            if is_done {
                return;
            }
            for (_, id, reply) in answers_in(&entry.answers).filter(|it| it.0 == origin) {
                is_done |= id <= first;
                self.note_answer(id, entry.id.number, reply);
            }
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Pending {
    by_origin: BTreeMap<u64, Queue>,
}

impl Pending {
    pub(crate) fn note_answers(&mut self, entry: &Entry) {
        if self.by_origin.is_empty() {
            return;
        }
        for (origin, id, reply) in answers_in(&entry.answers) {
            self.note_answer(entry.id.number, DirectAnswer { origin, id, reply });
        }
    }

    pub(crate) fn note_direct_answers(&mut self, number: LogIndex, answers: Vec<DirectAnswer>) {
        for answer in answers {
            self.note_answer(number, answer);
        }
    }

    fn requests(&mut self) -> impl Iterator<Item = &mut Waiting> {
        self.by_origin.values_mut().flat_map(|it| &mut it.requests)
    }

    /// The first answer stays, so a direct answer replaces the error that stands for it in the log.
    pub(crate) fn note_answer(&mut self, number: LogIndex, answer: DirectAnswer) {
        if let Some(queue) = self.by_origin.get_mut(&answer.origin) {
            queue.note_answer(answer.id, number, answer.reply);
        }
    }

    /// Fails the heavy requests that a failed leader was sent.
    pub(crate) fn give_up_heavy<D: Dialect>(&mut self) {
        for queue in self.by_origin.values_mut() {
            let requests = queue.requests.iter_mut();
            for request in requests.take_while(|it| it.operation.id <= queue.forwarded) {
                if request.outcome.is_none() && D::is_heavy(&request.operation.payload) {
                    // Entry 0 always counts as committed, so the error leaves at once.
                    request.outcome = Some((LogIndex::ZERO, D::error(Failure::NotSentAgain)));
                }
            }
        }
    }

    /// Fails the requests that have no answer, and that must not be executed twice.
    pub(crate) fn give_up_unrepeatable<D: Dialect>(&mut self) {
        for request in self.requests().filter(|it| !it.operation.repeatable) {
            request
                .outcome
                .get_or_insert_with(|| (LogIndex::ZERO, D::error(Failure::UnknownOutcome)));
        }
    }

    pub(crate) fn forget_answers_after(&mut self, number: LogIndex) {
        for request in self.requests() {
            request.outcome.take_if(|(entry, _)| *entry > number);
        }
    }

    /// The last leader may have dropped a write, and answered the reads behind it. The next leader executes
    /// that write, so it must answer those reads again.
    pub(crate) fn forward_again(&mut self) {
        for queue in self.by_origin.values_mut() {
            queue.forwarded = 0;
            let requests = queue.requests.iter_mut();
            let behind = requests.skip_while(|it| it.operation.repeatable || it.outcome.is_some());
            for read in behind.filter(|it| it.operation.repeatable) {
                // A request that was given up has entry 0, and stays so.
                read.outcome.take_if(|(entry, _)| *entry > LogIndex::ZERO);
            }
        }
    }

    /// The log was replaced.
    pub(crate) fn search_again(&mut self) {
        self.forget_answers_after(LogIndex::ZERO);
        self.by_origin
            .values_mut()
            .for_each(|queue| queue.must_search = true);
    }

    pub(crate) fn forget_readers(&mut self) {
        self.by_origin
            .retain(|_, it| matches!(it.sender, Sender::Coordinator(_)));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_origin.is_empty()
    }

    /// Queues a coordinator's operation for the leader.
    pub(crate) fn accept(&mut self, new: Submission, life: &Life) {
        let sender = Sender::Coordinator(new.waiter);
        self.submit(new.at, sender, new.operation, life.last_log());
    }

    pub(crate) fn submit(
        &mut self,
        now: Now,
        sender: Sender,
        operation: Operation,
        log: Option<&Log>,
    ) {
        let queue = self.by_origin.entry(operation.origin).or_insert(Queue {
            sender,
            requests: VecDeque::new(),
            forwarded: 0,
            must_search: true,
        });
        queue.sender = sender;
        let Err(at) = queue.find(operation.id) else {
            return;
        };
        queue.must_search |= log.is_some_and(|log| operation.id <= log.last_id(operation.origin));
        queue.forwarded = queue.forwarded.min(operation.id.saturating_sub(1));
        let request = Waiting {
            operation,
            since: now.since_start,
            outcome: None,
        };
        queue.requests.insert(at, request);
    }

    /// Drops requests that their coordinators have given up.
    pub(crate) fn expire(&mut self, timed_out: Duration) {
        let is_late = |request: &mut Waiting| request.since < timed_out;
        for queue in self.by_origin.values_mut() {
            while queue.requests.pop_front_if(is_late).is_some() {}
        }
    }

    /// The operations that the present leader has not been sent, and can take now.
    pub(crate) fn take_unsent(&mut self, has_quorum: bool) -> Vec<Operation> {
        let mut operations = Vec::new();
        for queue in self.by_origin.values_mut() {
            let next = queue
                .requests
                .partition_point(|it| it.operation.id <= queue.forwarded);
            // Later requests wait behind a request that needs a majority, to keep their order.
            let ready = queue
                .requests
                .range(next..)
                .filter(|it| it.outcome.is_none());
            for request in ready.take_while(|it| has_quorum || !it.operation.quorum) {
                queue.forwarded = request.operation.id;
                operations.push(request.operation.clone());
            }
        }
        operations
    }

    /// Tells each coordinator all that [`Situation::verdict`] allows.
    pub(crate) fn answer<D: Dialect>(
        &mut self,
        now: Now,
        situation: &Situation,
        mut log: Option<&mut Log>,
        out: &mut Outbox,
    ) {
        self.by_origin.retain(|&origin, queue| {
            if let Some(log) = &log
                && std::mem::take(&mut queue.must_search)
            {
                queue.search(origin, log);
            }
            let last_id = log.as_ref().map_or(0, |log| log.last_id(origin));
            let answers = queue.take_answers::<D>(situation, last_id, log.as_deref_mut());
            match queue.sender {
                _ if answers.is_empty() => {}
                Sender::Coordinator(waiter) => {
                    out.push(Output::Reply(waiter, Reply::Answers(answers)));
                }
                Sender::Reader(channel, attempt) => {
                    let answers = answers
                        .into_iter()
                        .map(|(id, reply)| DirectAnswer { origin, id, reply })
                        .collect();
                    let number = situation.last_answered();
                    out.relay(channel, Body::Direct(attempt, number, answers));
                }
            }
            let Some(oldest) = queue.requests.front() else {
                return false;
            };
            let waited = now.since_start.saturating_sub(oldest.since);
            let Some(dismissal) = situation.dismissal(waited, last_id) else {
                return true;
            };
            // A reader learns it from the end of its stream.
            if let Sender::Coordinator(waiter) = queue.sender {
                out.push(Output::Reply(waiter, dismissal));
            }
            false
        });
    }
}
