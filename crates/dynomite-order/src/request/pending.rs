//! Queues the operations that wait for their answers. There is one ordered queue for each
//! *coordinator*, the engine that has received the client's request.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

use super::rack_reads::{Offer, OwnAnswer, READ_INDEX, RackReads};
use super::verdict::{Situation, Verdict};
use super::{Sender, Submission};
use crate::interface::{Attempt, Now, Operation, Protection, Protections, Reply, Waiter};
use crate::log::{Entry, Log, RequestId, answers_in};
use crate::message::{Body, DirectAnswer};
use crate::output::{Outbox, Output};
use crate::state::{Life, Source};
use crate::store::{Dialect, EffectFormat, Failure, ReadTicket, Store};

#[derive(Debug, Clone)]
struct Waiting {
    operation: Operation,
    since: Duration,
    /// The index of the operation's entry, and its answer, once they have arrived.
    outcome: Option<(LogIndex, Bytes)>,
    /// Set for a quorum read that this follower's own store is executing or has answered. The index
    /// in `outcome` is then the Raft read index.
    own: Option<OwnRead>,
    /// How many answers from the leader are in flight and must be ignored, because they would
    /// overtake an earlier read.
    outdated_answers: u32,
}

#[derive(Debug, Clone)]
enum OwnRead {
    Open,
    Answered(OwnAnswer),
}

impl Waiting {
    /// Whether this read is meant for the follower's own store, which has not answered it yet. The
    /// read may still have to go to the leader.
    fn awaits_own_store(&self) -> bool {
        self.operation.allows_follower_read && !matches!(self.own, Some(OwnRead::Answered(_)))
    }

    /// Fails the request with an unknown outcome, unless it has an answer or is safe to execute
    /// again.
    fn give_up<D: Dialect>(&mut self) {
        if !self.operation.repeatable {
            self.outcome
                .get_or_insert_with(|| (LogIndex::ZERO, D::error(Failure::UnknownOutcome)));
        }
    }
}

/// The unanswered requests from one engine, sorted by id.
#[derive(Debug, Clone)]
struct Queue {
    sender: Sender,
    requests: VecDeque<Waiting>,
    /// The last id that was sent to the current leader.
    forwarded: u64,
    /// The last id that was sent to any leader, and the last id that was sent to an earlier leader.
    sent: u64,
    in_doubt: u64,
    /// Whether the log must be searched for answers, because some requests may already have their
    /// entry.
    must_search: bool,
}

impl Queue {
    fn find(&self, id: u64) -> Result<usize, usize> {
        let id_at = |at: usize| self.requests.get(at).map(|it| it.operation.id);
        // Try two fast paths before the binary search, because usually a request is new, or the ids
        // have no gaps.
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
            let request = &mut self.requests[at];
            if request.outdated_answers > 0 {
                request.outdated_answers -= 1;
            } else if request.own.is_none() {
                request.operation.allows_follower_read = false;
                // For a retried write, prefer the answer of a later entry. After a partition, the
                // leader may replace its own result with the result from the other side.
                let is_replaced =
                    |(entry, _): &mut (LogIndex, _)| (LogIndex(1)..number).contains(entry);
                if request.operation.retries > 0 {
                    request.outcome.take_if(is_replaced);
                }
                request.outcome.get_or_insert((number, reply));
            }
        }
    }

    fn give_up_copied<D: Dialect>(&mut self, source: Source) {
        let requests = self.requests.iter_mut();
        let copied = requests.filter(|it| source.may_include(&it.operation));
        copied.for_each(Waiting::give_up::<D>);
    }

    fn unsent(&mut self) -> impl Iterator<Item = &mut Waiting> {
        let next = self
            .requests
            .partition_point(|it| it.operation.id <= self.forwarded);
        self.requests
            .range_mut(next..)
            .filter(|it| it.outcome.is_none())
    }

    /// Sends the read at `first` to the leader, although it was meant for this follower's store.
    /// The later reads go to the leader again too, or a connection could see a new value and then
    /// an old value.
    fn redirect(&mut self, first: usize, protections: Protections) {
        let forwarded = self.forwarded;
        self.forwarded = forwarded.min(self.requests[first].operation.id.saturating_sub(1));
        let count = if protections.has(Protection::ReadOrder) {
            usize::MAX
        } else {
            1
        };
        let reads = self
            .requests
            .range_mut(first..)
            .filter(|it| it.operation.repeatable && !it.operation.hints.runs_aside);
        for read in reads.take(count) {
            let is_at_leader = read.own.take().is_none() && read.operation.id <= forwarded;
            read.outdated_answers += u32::from(is_at_leader && read.outcome.is_none());
            // Discard the read's answer, unless the read has already failed. A failed request has
            // the entry index 0, and keeps its error.
            read.outcome.take_if(|(entry, _)| *entry > LogIndex::ZERO);
            read.operation.allows_follower_read = false;
        }
    }

    fn take_answers<D: Dialect>(
        &mut self,
        situation: &Situation,
        last_id: u64,
        mut log: Option<&mut Log>,
        (reads, protections): (&mut RackReads, Protections),
    ) -> Vec<(u64, Bytes)> {
        let (mut answers, mut at) = (Vec::new(), 0);
        while let Some(request) = self.requests.get(at) {
            let operation = &request.operation;
            let verdict = situation.verdict(operation, request.outcome.as_ref(), last_id);
            if let Some(own) = &request.own {
                // Stop until this read's answer from the follower's store is final. Later reads
                // must wait too, because this read may still go to the leader.
                let (OwnRead::Answered(own), Verdict::Final(_)) = (own, &verdict) else {
                    break;
                };
                if !reads.still_holds(own, || D::keys(&operation.payload))
                    && protections.has(Protection::ReadConflict)
                {
                    self.redirect(at, protections);
                    break;
                }
            }
            let answer = match verdict {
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
                Verdict::NoHome(home) => {
                    D::no_home(home, operation.id <= self.sent && !operation.repeatable)
                }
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
    reads: RackReads,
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

    /// Records the answer to a request. The first answer wins. So an answer that was too large for
    /// the log, and was sent ahead of it, takes precedence over its placeholder error in the log.
    pub(crate) fn note_answer(&mut self, number: LogIndex, answer: DirectAnswer) {
        if answer.origin == READ_INDEX {
            self.note_read_index(answer.id, number);
        } else if let Some(queue) = self.by_origin.get_mut(&answer.origin) {
            queue.note_answer(answer.id, number, answer.reply);
        }
    }

    fn note_read_index(&mut self, request: u64, index: LogIndex) {
        self.reads.note_index(request);
        for read in self.requests().filter(|it| it.outcome.is_none()) {
            if let Some(OwnRead::Answered(own)) = &read.own
                && own.request <= request
            {
                read.outcome = Some((index, own.reply.clone()));
            }
        }
    }

    pub(crate) fn reads(&self) -> &RackReads {
        &self.reads
    }

    pub(crate) fn reads_mut(&mut self) -> &mut RackReads {
        &mut self.reads
    }

    /// Whether any pending read may be answered from this follower's own store.
    pub(crate) fn has_rack_reads(&self) -> bool {
        let mut requests = self.by_origin.values().flat_map(|it| &it.requests);
        requests.any(|it| it.operation.allows_follower_read)
    }

    /// Sends this follower's store the new quorum reads that it may answer in place of the leader.
    pub(crate) fn read_in_rack(&mut self, applied: LogIndex, store: &mut impl Store) {
        for queue in self.by_origin.values_mut() {
            for read in queue
                .unsent()
                .filter(|it| it.operation.allows_follower_read && it.own.is_none())
            {
                match self.reads.offer(&read.operation, applied, store) {
                    Offer::Taken => read.own = Some(OwnRead::Open),
                    Offer::ForLeader => read.operation.allows_follower_read = false,
                    Offer::Later => return,
                }
            }
        }
    }

    pub(crate) fn note_own_answer(&mut self, ticket: ReadTicket, reply: Option<Bytes>) {
        if let Some(queue) = self.by_origin.get_mut(&ticket.origin)
            && let Ok(at) = queue.find(ticket.id)
            && let read @ Waiting {
                own: Some(OwnRead::Open),
                ..
            } = &mut queue.requests[at]
            && self.reads.expects(ticket)
        {
            read.own = self.reads.take_answer(ticket, reply).map(OwnRead::Answered);
            read.operation.allows_follower_read = read.own.is_some();
        }
    }

    /// Allows this follower to answer quorum reads from its own store during the replication
    /// session `attempt`. `None` forbids it. On a change, the reads in progress go to the leader.
    pub(crate) fn allow_rack_reads(&mut self, attempt: Option<Attempt>, protections: Protections) {
        if self.reads.set_attempt(attempt) {
            for queue in self.by_origin.values_mut() {
                while let Some(first) = queue.requests.iter().position(|it| it.own.is_some()) {
                    queue.redirect(first, protections);
                }
            }
        }
    }

    /// Records which keys the new entries write. Call this before a read from this follower's own
    /// store is started or answered.
    pub(crate) fn examine(
        &mut self,
        now: Now,
        log: &Log,
        applied: LogIndex,
        format: &dyn EffectFormat,
    ) {
        let is_open = self.requests().any(|it| it.own.is_some());
        if is_open || self.reads.is_useful() {
            self.reads
                .writes_mut()
                .examine(now, log, applied, is_open, format);
        }
    }

    /// Fails the slow or large (*heavy*) requests that were sent to a leader whose store has
    /// failed. A retry could break the next leader too.
    pub(crate) fn give_up_heavy<D: Dialect>(&mut self) {
        for queue in self.by_origin.values_mut() {
            let requests = queue.requests.iter_mut();
            for request in requests.take_while(|it| it.operation.id <= queue.forwarded) {
                if request.outcome.is_none() && D::is_heavy(&request.operation.payload) {
                    // Use the entry index 0, which always counts as committed, so that the error is
                    // sent at once.
                    request.outcome = Some((LogIndex::ZERO, D::error(Failure::NotSentAgain)));
                }
            }
        }
    }

    /// Fails the requests that have no answer, and that a new copy may already include.
    pub(crate) fn give_up_copied<D: Dialect>(&mut self, source: Source) {
        for queue in self.by_origin.values_mut() {
            queue.give_up_copied::<D>(source);
        }
    }

    /// Fails the writes from other datacenters whose coordinators have no request id in the log.
    /// Call this when a new copy joins a leader. The copy may include these writes, and they may
    /// have timed out while they waited here. A leader that is an older copy would then no longer
    /// expect their retries.
    pub(crate) fn give_up_unrecognised<D: Dialect>(&mut self, log: &Log, source: Source) {
        for (origin, queue) in &mut self.by_origin {
            if matches!(queue.sender, Sender::Reader(..)) && log.last_id(*origin) == 0 {
                queue.give_up_copied::<D>(source);
            }
        }
    }

    pub(crate) fn note_leader_gone(&mut self) {
        for queue in self.by_origin.values_mut() {
            queue.in_doubt = queue.sent;
        }
    }

    /// Fails the writes that an earlier leader may have executed. Call this when leader-based
    /// replication ends. Only a leader detects duplicates, so these writes must not be retried
    /// without one.
    pub(crate) fn give_up_doubtful<D: Dialect>(&mut self) {
        for queue in self.by_origin.values_mut() {
            let requests = queue.requests.iter_mut();
            let doubtful = requests.take_while(|it| it.operation.id <= queue.in_doubt);
            doubtful.for_each(Waiting::give_up::<D>);
        }
    }

    pub(crate) fn forget_answers_after(&mut self, number: LogIndex) {
        for request in self.requests() {
            request.outcome.take_if(|(entry, _)| *entry > number);
        }
    }

    /// Marks all requests to be sent to the leader again, and discards the answers of reads that
    /// follow an unanswered write. The last leader may have dropped that write. The next leader
    /// executes it, and so must answer those reads again.
    pub(crate) fn forward_again(&mut self) {
        for queue in self.by_origin.values_mut() {
            queue.forwarded = 0;
            for request in &mut queue.requests {
                request.outdated_answers = 0;
                request.operation.add_retries(1);
            }
            let requests = queue.requests.iter_mut();
            let behind = requests.skip_while(|it| it.operation.repeatable || it.outcome.is_some());
            for read in behind.filter(|it| it.operation.repeatable) {
                // Discard the read's answer, unless the read has already failed. A failed request
                // has the entry index 0, and keeps its error.
                read.outcome.take_if(|(entry, _)| *entry > LogIndex::ZERO);
            }
        }
    }

    /// Returns the unanswered writes that are being retried, with their retry counts, for
    /// [`Join::unanswered`](crate::message::Join::unanswered).
    pub(crate) fn retried_writes(&self) -> Vec<(RequestId, u64)> {
        let requests = self.by_origin.values().flat_map(|it| &it.requests);
        let retried = requests.map(|it| &it.operation).filter(|it| it.retries > 0);
        retried.map(|it| ((it.origin, it.id), it.retries)).collect()
    }

    /// Forgets all answers and searches the log for them again, because the log was replaced.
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

    pub(crate) fn forget_coordinator(&mut self, waiter: Waiter) {
        self.by_origin
            .retain(|_, it| !matches!(it.sender, Sender::Coordinator(it) if it == waiter));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_origin.is_empty()
    }

    /// Queues an operation that an engine has submitted, to be forwarded to the leader.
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
            sent: 0,
            in_doubt: 0,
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
            own: None,
            outdated_answers: 0,
        };
        queue.requests.insert(at, request);
    }

    /// Drops the requests that have timed out at the engines that sent them.
    pub(crate) fn expire(&mut self, timed_out: Duration) {
        let is_late = |request: &mut Waiting| request.since < timed_out;
        for queue in self.by_origin.values_mut() {
            while queue.requests.pop_front_if(is_late).is_some() {}
        }
    }

    /// Returns the operations that were not yet sent to the current leader and may be sent now, and
    /// marks them as sent.
    pub(crate) fn take_unsent(&mut self, has_quorum: bool) -> Vec<Operation> {
        let mut operations = Vec::new();
        for queue in self.by_origin.values_mut() {
            // Stop at the first request that waits for a majority or for this follower's own store.
            // Later requests must stay behind it, to keep their order.
            let is_ready =
                |it: &&mut Waiting| (has_quorum || !it.operation.quorum) && !it.awaits_own_store();
            let mut last = queue.forwarded;
            for request in queue.unsent().take_while(is_ready) {
                last = request.operation.id;
                operations.extend(request.own.is_none().then(|| request.operation.clone()));
            }
            (queue.forwarded, queue.sent) = (last, last.max(queue.sent));
        }
        operations
    }

    /// Sends each engine all answers that [`Situation::verdict`] allows.
    pub(crate) fn answer<D: Dialect>(
        &mut self,
        now: Now,
        situation: &Situation,
        mut log: Option<&mut Log>,
        out: &mut Outbox,
        protections: Protections,
    ) {
        self.by_origin.retain(|&origin, queue| {
            if let Some(log) = &log
                && std::mem::take(&mut queue.must_search)
            {
                queue.search(origin, log);
            }
            let last_id = log.as_ref().map_or(0, |log| log.last_id(origin));
            let answers = queue.take_answers::<D>(
                situation,
                last_id,
                log.as_deref_mut(),
                (&mut self.reads, protections),
            );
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
            // Hand the operations back only to an engine in this datacenter. A replica in another
            // datacenter needs no reply, because it notices that its stream of entries has ended.
            if let Sender::Coordinator(waiter) = queue.sender {
                out.push(Output::Reply(waiter, dismissal));
            }
            false
        });
    }
}
