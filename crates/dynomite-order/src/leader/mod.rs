//! The leader: executes requests, sends their entries to its followers, and commits them.

mod joins;
mod progress;
mod repair_requests;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::order::{LogIndex, Term};
use smallvec::SmallVec;

use self::joins::Repair;
use self::progress::Delivery;
pub(crate) use self::progress::{Application, Progress};
use self::repair_requests::RepairRequests;
use crate::driver::Driver;
use crate::group::{Group, Peer};
use crate::interface::{
    Attempt, NodeId, Now, Operation, PeerId, Protection, Protections, Recipient, Uptime, streak,
};
use crate::limits::{ALONE, FETCH, LARGE_BYTES, SECOND, WINDOW_BYTES};
use crate::log::{Log, RequestId};
use crate::message::{Body, DirectAnswer, RepairRequest};
use crate::output::Outbox;
use crate::store::{Requester, Store};

/// An operation that waits for the store.
#[derive(Debug, Clone)]
struct Queued {
    operation: Operation,
    /// The attempt of the follower that has forwarded it.
    from: Option<Attempt>,
    since: Duration,
}

/// All that a replica keeps only for the term in which it leads.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leader {
    term: Term,
    /// Ticks since the term began, and for how many ticks it waits for its voters to follow.
    age: u32,
    grace: u32,
    /// The term's first entry. Earlier entries commit only together with it.
    start: LogIndex,
    /// See [`founders`](crate::rules::election::founders).
    founders: Vec<NodeId>,
    followers: Vec<Progress>,
    queue: VecDeque<Queued>,
    /// The requests that only need the next entry, as their read index.
    index_requests: Vec<Requester>,
    repairs: VecDeque<Repair>,
    /// The [`Join::unanswered`](crate::message::Join::unanswered) of each peer's last join, and without a peer those of
    /// this replica when it began to lead.
    unanswered: BTreeMap<Option<PeerId>, Vec<(RequestId, u64)>>,
    repair_requests: RepairRequests,
    /// The last entry with large effects or answers.
    last_large: LogIndex,
    /// The latest run of entries that have only requests of followers.
    forwarded: Range<LogIndex>,
    /// Ticks since a majority last heard it.
    unheard: u32,
    /// Its age when a handover, or the end of the order, began to wait for open watches.
    awaits_watches_since: Option<u32>,
    /// Ticks since it stopped executing requests, in order to hand over.
    resigning: Option<u32>,
    /// The quicker follower for which it resigns.
    favourite: Option<NodeId>,
    /// Its age when it last asked a lender for entries.
    borrowed_at: Option<u32>,
    /// The entry that must commit before a new list of racks is safe.
    racks_changed_at: LogIndex,
}

/// With two or three voters, a follower that counts and has an entry knows it to be committed.
fn commits_alone(group: &Group, peer: &Peer) -> bool {
    group.majority() <= 2
        && group.votes()
        && peer.votes()
        && peer.status().is_some_and(|it| it.state.admitted)
}

impl Leader {
    /// `before` is the unelected term from which the replica goes straight into this one.
    pub(crate) fn new(
        term: Term,
        start: LogIndex,
        founders: Vec<NodeId>,
        before: Option<&Self>,
        grace: u32,
        unanswered: Vec<(RequestId, u64)>,
    ) -> Self {
        let unheard = match before {
            Some(before) => before.unheard,
            None if term.is_elected() => 0,
            None => ALONE,
        };
        Self {
            term,
            grace,
            start,
            founders,
            unheard,
            unanswered: [(None, unanswered)].into(),
            ..Self::default()
        }
    }

    pub(crate) fn term(&self) -> Term {
        self.term
    }

    pub(crate) fn is_just_elected(&self) -> bool {
        self.term.is_elected() && self.age < self.grace
    }

    pub(crate) fn is_resigning(&self) -> bool {
        self.resigning.is_some()
    }

    pub(crate) fn age(&self) -> u32 {
        self.age
    }

    pub(crate) fn ticks_resigning(&self) -> Option<u32> {
        self.resigning
    }

    pub(crate) fn resign(&mut self) {
        self.resigning = Some(0);
    }

    /// Returns whether the wait goes on. All watches that outlast it are older than a second.
    pub(crate) fn await_watches(&mut self, has_cause: bool) -> bool {
        let since = self.awaits_watches_since.unwrap_or(self.age);
        self.awaits_watches_since = has_cause.then_some(since);
        has_cause && self.age <= since + SECOND
    }

    pub(crate) fn defers_watches(&self) -> bool {
        self.awaits_watches_since.is_some()
    }

    pub(crate) fn resign_for(&mut self, successor: NodeId) {
        self.resign();
        self.favourite = Some(successor);
    }

    pub(crate) fn favours(&self, id: NodeId) -> bool {
        self.favourite == Some(id)
    }

    /// Returns false while the answer to an earlier request may be on its way.
    pub(crate) fn begin_loan(&mut self) -> bool {
        self.borrowed_at.take_if(|at| self.age >= *at + FETCH);
        let is_due = self.borrowed_at.is_none();
        self.borrowed_at.get_or_insert(self.age);
        is_due
    }

    pub(crate) fn note_new_racks(&mut self, entry: LogIndex) {
        self.racks_changed_at = entry;
    }

    pub(crate) fn has_committed_racks(&self, log: &Log) -> bool {
        log.committed() >= self.racks_changed_at
    }

    /// Drops the requests from before `timed_out`. A handover waits while the replica `is_busy`,
    /// because the next leader would execute the slow request again.
    pub(crate) fn tick(
        &mut self,
        now: Now,
        group: &Group,
        last: LogIndex,
        timed_out: Duration,
        is_busy: bool,
    ) {
        while self.queue.pop_front_if(|it| it.since < timed_out).is_some() {}
        self.age = self.age.saturating_add(1);
        self.unheard = streak(self.unheard, !self.is_recently_heard(now, group));
        self.resigning = self.resigning.map(|ticks| ticks + u32::from(!is_busy));
        for follower in &mut self.followers {
            follower.tick(last);
        }
    }

    /// Whether it executes requests, and answers those at `DC_ONE` without a confirmation.
    ///
    /// A leader that no majority has heard recently pauses, because it may just have been deposed.
    /// After [`ALONE`] such ticks, or if all peers are away, it goes on so that `DC_ONE` works in a minority.
    pub(crate) fn may_execute(&self, now: Now, group: &Group) -> bool {
        self.unheard >= ALONE
            || self.is_recently_heard(now, group)
            || group.peers().all(Peer::is_away)
    }

    /// Whether a majority has heard this leader recently. Another leader is then unlikely. This is no lease,
    /// because a broken connection allows an election at once.
    fn is_recently_heard(&self, now: Now, group: &Group) -> bool {
        group.is_majority(|peer| self.confirmed_by(peer).is_some() && peer.has_heard_recently(now))
    }

    pub(crate) fn progress(&self, peer: PeerId) -> Option<&Progress> {
        self.followers.iter().find(|it| it.peer() == peer)
    }

    fn progress_mut(&mut self, peer: PeerId) -> Option<&mut Progress> {
        self.followers.iter_mut().find(|it| it.peer() == peer)
    }

    fn confirmed_by(&self, peer: &Peer) -> Option<LogIndex> {
        self.progress(peer.id())?.confirmed()
    }

    /// A follower that the leader waits for. A leader that resigns begins no repair, so it waits for none.
    pub(crate) fn moving(&self, peer: &Peer) -> Option<&Progress> {
        self.progress(peer.id())
            .filter(|it| it.is_moving(peer) && !(self.is_resigning() && it.awaits_repair()))
    }

    /// The oldest entry that a follower in good health has.
    fn lowest_followed(&self, group: &Group) -> LogIndex {
        let followers = group.peers().filter_map(|peer| self.moving(peer));
        followers
            .map(Progress::matched)
            .min()
            .unwrap_or(LogIndex::MAX)
    }

    pub(crate) fn followers_have(&self, group: &Group, number: LogIndex) -> bool {
        group
            .peers()
            .filter_map(|peer| self.moving(peer))
            .all(|it| it.has(number))
    }

    /// The entry after which the log must keep its entries.
    pub(crate) fn needed(&self, group: &Group) -> LogIndex {
        self.lowest_followed(group)
            .min(self.repair_requests.needed())
    }

    pub(crate) fn request_repair(&mut self, sender: Recipient, request: RepairRequest) {
        self.repair_requests.push(sender, request);
    }

    pub(crate) fn note_entry(&mut self, number: LogIndex, bytes: usize) {
        if bytes >= LARGE_BYTES {
            self.last_large = number;
        }
    }

    pub(crate) fn sends_large_entry(&self, group: &Group) -> bool {
        self.last_large > self.lowest_followed(group)
    }

    /// The peer must join again before it gets entries, and before its confirmations count.
    pub(crate) fn forget(&mut self, peer: PeerId) {
        self.followers.retain(|it| it.peer() != peer);
    }

    pub(crate) fn forget_all_outside(&mut self, group: &Group) {
        self.followers
            .retain(|it| group.index_of(it.peer()).is_some());
    }

    /// Forgets a follower that has turned away, with its requests: it sends them elsewhere.
    pub(crate) fn note_status(&mut self, peer: &Peer) {
        let follows = peer.status().and_then(|it| it.state.follows());
        if follows != Some(self.term)
            && let Some(attempt) = self.progress(peer.id()).map(Progress::attempt)
        {
            self.queue.retain(|it| it.from != Some(attempt));
            self.forget(peer.id());
        }
    }

    pub(crate) fn is_founder(&self, peer: &Peer) -> bool {
        peer.status()
            .is_some_and(|it| self.founders.contains(&it.state.id))
    }

    /// The application of a peer that follows and does not say that it is admitted.
    pub(crate) fn application_of(&self, peer: &Peer) -> Option<Application> {
        let follower = self.progress(peer.id())?;
        let applies = !peer.status()?.state.admitted && follower.confirmed().is_some();
        applies.then_some(follower.application())
    }

    pub(crate) fn set_application(&mut self, peer: PeerId, application: Application) {
        if let Some(follower) = self.progress_mut(peer) {
            follower.set_application(application);
        }
    }

    /// Queues operations, of this replica or of the follower with the attempt `from`.
    pub(crate) fn enqueue(&mut self, now: Now, from: Option<Attempt>, operations: Vec<Operation>) {
        let since = now.since_start;
        self.queue
            .extend(operations.into_iter().map(|operation| Queued {
                operation,
                from,
                since,
            }));
    }

    pub(crate) fn drop_unrepeatable(&mut self) {
        self.queue.retain(|it| it.operation.repeatable);
    }

    pub(crate) fn serves(&self, peer: PeerId, attempt: Attempt) -> bool {
        self.progress(peer).map(Progress::attempt) == Some(attempt)
    }

    pub(crate) fn followers_keep_up(&self, group: &Group, log: &Log) -> bool {
        log.traffic_after(self.lowest_followed(group)) < WINDOW_BYTES
    }

    /// Gives the store the queued operations, as far as commits keep up.
    pub(crate) fn execute<S: Store>(
        &mut self,
        log: &Log,
        driver: &mut Driver<S>,
        protections: Protections,
    ) {
        let awaits_commit = log.traffic_after(log.committed()) >= WINDOW_BYTES;
        let may_go = |it: &mut Queued| !(it.operation.quorum && awaits_commit);
        while driver.store().has_room()
            && driver
                .store_mut()
                .prepare_for(self.queue.front().map(|it| &it.operation))
            && let Some(next) = self.queue.pop_front_if(may_go)
        {
            if next.operation.payload.is_empty() {
                self.index_requests
                    .push(Requester::new(&next.operation, next.from));
            } else {
                driver.execute_once(&next.operation, next.from, log, protections);
            }
        }
    }

    /// Gives the last entry as the read index to each follower that is a majority with this leader. No later
    /// leader can have been elected while both are in this term. Returns whether others need a new entry.
    pub(crate) fn give_last_entry(
        &mut self,
        group: &Group,
        last: LogIndex,
        out: &mut Outbox,
    ) -> bool {
        self.index_requests.retain(|request| {
            let mut followers = self.followers.iter_mut();
            let Some(follower) = followers.find(|it| Some(it.attempt()) == request.attempt())
            else {
                return false;
            };
            let is_majority = |it: &Peer| it.id() == follower.peer() && commits_alone(group, it);
            if !group.peers().any(is_majority) {
                return true;
            }
            let (origin, id, reply) = (request.origin, request.id, Bytes::new());
            let answers = vec![DirectAnswer { origin, id, reply }];
            follower.note_awaited(last);
            out.send(
                follower.peer(),
                Body::Direct(follower.attempt(), last, answers),
            );
            false
        });
        !self.index_requests.is_empty()
    }

    pub(crate) fn take_index_requests(&mut self) -> impl Iterator<Item = Requester> {
        self.index_requests.drain(..)
    }

    /// Records who waits for an entry: the attempt of a follower, or `None` for this replica.
    pub(crate) fn note_requests(
        &mut self,
        number: LogIndex,
        senders: impl Iterator<Item = Option<Attempt>>,
    ) {
        let mut are_forwarded = None;
        for sender in senders {
            let follower = self
                .followers
                .iter_mut()
                .find(|it| Some(it.attempt()) == sender);
            *are_forwarded.get_or_insert(true) &= follower.is_some();
            if let Some(follower) = follower {
                follower.note_awaited(number);
            }
        }
        if are_forwarded == Some(true) {
            if self.forwarded.end != number {
                self.forwarded.start = number;
            }
            self.forwarded.end = number + 1;
        }
    }

    pub(crate) fn send_entries(
        &mut self,
        group: &mut Group,
        log: &Log,
        may_lag: bool,
        out: &mut Outbox,
    ) {
        // Its clients then need neither the third replica nor another word from the leader.
        let is_unawaited = self.forwarded.contains(&log.last())
            && group.peers().all(|it| commits_alone(group, it));
        let awaited = if is_unawaited {
            self.forwarded.start.back(1)
        } else {
            LogIndex::MAX
        };
        for index in 0..group.peers().len() {
            let tells_commits = !commits_alone(group, &group[index]);
            let peer = &mut group[index];
            let Some(follower) = self.progress_mut(peer.id()) else {
                continue;
            };
            if follower.is_left_behind(log) {
                self.forget(peer.id());
                peer.owe_status();
            } else {
                let delivery = Delivery {
                    tells_commits,
                    awaited,
                    may_lag,
                };
                follower.send(log, delivery, out);
            }
        }
    }

    pub(crate) fn handle_confirmation(
        &mut self,
        peer: &mut Peer,
        attempt: Attempt,
        applied: LogIndex,
        echo: Uptime,
    ) {
        if let Some(follower) = self
            .progress_mut(peer.id())
            .filter(|it| it.attempt() == attempt)
        {
            follower.confirm(applied);
            peer.note_echo(echo);
        }
    }

    /// Commits what the stores of a majority of admitted voters have executed in this elected term.
    ///
    /// An entry of an earlier term may be on a majority and still be replaced, by a candidate whose
    /// last term lies between the two. That ends when the majority has this term's first entry.
    /// For example, the leader of term 4 spreads its entry 7 of term 2, and dies. A replica with another
    /// entry 7, of term 3, can still win and replace it.
    pub(crate) fn commit(
        &self,
        group: &Group,
        log: &mut Log,
        applied: LogIndex,
        protections: Protections,
    ) {
        let counted = group.peers().filter(|peer| peer.counts(log.history()));
        let confirmed = counted.filter_map(|peer| self.confirmed_by(peer));
        let mut numbers: SmallVec<LogIndex, 5> =
            confirmed.chain(group.votes().then_some(applied)).collect();
        numbers.sort_unstable_by(|a, b| b.cmp(a));
        let needed = if protections.has(Protection::Majority) {
            group.majority()
        } else {
            1
        };
        if let Some(&number) = numbers.get(needed - 1)
            && number >= self.start
        {
            log.commit(number);
        }
    }
}
