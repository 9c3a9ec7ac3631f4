//! Implements the leader role: it executes requests, sends their entries to its followers, and
//! commits them.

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
use crate::limits::{FETCH_TIMEOUT_TICKS, LARGE_BYTES, SECOND, STALL_TIMEOUT_TICKS, WINDOW_BYTES};
use crate::log::{Log, RequestId};
use crate::message::{Body, DirectAnswer, RepairRequest};
use crate::output::Outbox;
use crate::store::{Requester, Store};

/// An operation that waits for the store.
#[derive(Debug, Clone)]
struct Queued {
    operation: Operation,
    /// The session of the follower that has forwarded the operation; `None` if it was submitted
    /// here.
    from: Option<Attempt>,
    since: Duration,
}

/// The state that a replica keeps only while it leads a term: Raft's volatile state on leaders.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leader {
    term: Term,
    /// `age` counts the ticks since the term began. The voters are expected to join this leader
    /// within `grace` ticks.
    age: u32,
    grace: u32,
    /// The term's first entry. Earlier entries commit only together with it.
    start: LogIndex,
    /// The replicas that count towards a majority as soon as they follow this leader. See
    /// [`founders`](crate::rules::election::founders).
    founders: Vec<NodeId>,
    followers: Vec<Progress>,
    queue: VecDeque<Queued>,
    /// Follower reads that wait for a read index. They may need a log entry, but no work from the
    /// store.
    index_requests: Vec<Requester>,
    repairs: VecDeque<Repair>,
    /// For each peer, the requests that it had not answered when it last joined
    /// ([`Join::unanswered`](crate::message::Join::unanswered)). The key `None` has the requests
    /// that were unanswered at this replica when it became leader.
    unanswered: BTreeMap<Option<PeerId>, Vec<(RequestId, u64)>>,
    repair_requests: RepairRequests,
    /// The index of the last entry whose commands or answers are large.
    last_large: LogIndex,
    /// The latest consecutive entries whose requests were all forwarded by followers.
    forwarded: Range<LogIndex>,
    /// Consecutive ticks in which no majority has recently acknowledged this leader's heartbeats.
    unheard: u32,
    /// The leader's `age` when it began to delay stepping down for clients with an open `WATCH`. It
    /// steps down to transfer its leadership, or because leader-based replication is switched off.
    awaits_watches_since: Option<u32>,
    /// Ticks since the leader stopped executing requests in order to transfer its leadership.
    resigning: Option<u32>,
    /// The faster follower to which a slow leader transfers its leadership.
    favourite: Option<NodeId>,
    /// The leader's `age` when it last asked a follower for old entries. It needs them to check the
    /// writes from the other side of a partition for conflicts.
    borrowed_at: Option<u32>,
    /// The entry that must commit before the latest membership change is safe. As in Raft, it is at
    /// least the first entry of this term, because the change may be older than this leader.
    racks_changed_at: LogIndex,
}

/// Whether this follower can commit entries without waiting for the leader's commit index. With two
/// or three voters, the leader and one follower that counts as a voter are a majority.
fn commits_alone(group: &Group, peer: &Peer) -> bool {
    group.majority() <= 2
        && group.votes()
        && peer.votes()
        && peer.status().is_some_and(|it| it.state.admitted)
}

impl Leader {
    /// Creates the state for a new term. `before` is this replica's previous leader state, if it
    /// was leading without a majority just before this term.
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
            None => STALL_TIMEOUT_TICKS,
        };
        Self {
            term,
            grace,
            start,
            racks_changed_at: start,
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

    /// Delays a planned step-down by up to a second while clients have an open `WATCH`
    /// (`has_cause`). Returns whether the delay continues. A `WATCH` that is still open afterwards
    /// is older than a second.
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

    /// Whether to ask a follower now for entries from before the start of this log. Returns false
    /// while the reply to the last such request may still arrive.
    pub(crate) fn begin_loan(&mut self) -> bool {
        self.borrowed_at
            .take_if(|at| self.age >= *at + FETCH_TIMEOUT_TICKS);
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

    /// Advances the timers, and drops the requests that were queued before `timed_out`. The timer
    /// of a leadership transfer stops while the replica `is_busy`, because the next leader would
    /// execute the slow request again.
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

    /// Whether the leader may execute requests, and answer those at `DC_ONE` without a follower's
    /// confirmation.
    ///
    /// A leader pauses if no majority has acknowledged its recent heartbeats, because it may just
    /// have been deposed. It continues after [`STALL_TIMEOUT_TICKS`] such ticks, or if all peers are down, so
    /// that `DC_ONE` works in a minority.
    pub(crate) fn may_execute(&self, now: Now, group: &Group) -> bool {
        self.unheard >= STALL_TIMEOUT_TICKS
            || self.is_recently_heard(now, group)
            || group.peers().all(Peer::is_away)
    }

    /// Whether a majority has acknowledged a recent heartbeat of this leader. Another leader is
    /// then unlikely. This is not a lease, because a broken connection allows an election at once.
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

    /// The progress of `peer`, if the leader waits for that follower. A leader that is stepping
    /// down does not wait for a follower whose uncommitted entries must first be undone, because it
    /// starts no such work.
    pub(crate) fn moving(&self, peer: &Peer) -> Option<&Progress> {
        self.progress(peer.id())
            .filter(|it| it.is_moving(peer) && !(self.is_resigning() && it.awaits_repair()))
    }

    /// The lowest `matchIndex` among the followers that the leader waits for.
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

    /// The leader still needs the log entries after this index, so the log must not compact them.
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

    /// Ends the peer's session. The peer must join again before it gets entries, and before its
    /// confirmations count.
    pub(crate) fn forget(&mut self, peer: PeerId) {
        self.followers.retain(|it| it.peer() != peer);
    }

    pub(crate) fn forget_all_outside(&mut self, group: &Group) {
        self.followers
            .retain(|it| group.index_of(it.peer()).is_some());
    }

    /// Forgets a peer that has stopped following this term, and drops its queued requests: the peer
    /// sends them to its next leader.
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

    /// How far a restarted follower is on its way to counting towards majorities again (its
    /// *admission*). `None` if the follower already counts, or has not confirmed anything yet.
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

    /// Queues operations. `from` is the session of the follower that has forwarded them, or `None`
    /// for this replica.
    pub(crate) fn enqueue(&mut self, now: Now, from: Option<Attempt>, operations: Vec<Operation>) {
        let since = now.since_start;
        self.queue
            .extend(operations.into_iter().map(|operation| Queued {
                operation,
                from,
                since,
            }));
    }

    /// Removes the queued operations that `is_rejected` selects, and answers them with `error`.
    /// Returns the answers for the operations that were submitted at this replica.
    pub(crate) fn reject(
        &mut self,
        is_rejected: impl Fn(&Operation) -> bool,
        error: &Bytes,
        out: &mut Outbox,
    ) -> Vec<DirectAnswer> {
        let mut answers_for = |from| {
            let mut answers = Vec::new();
            self.queue.retain(|it| {
                let (origin, id) = (it.operation.origin, it.operation.id);
                let goes = it.from == from && is_rejected(&it.operation);
                if goes {
                    let reply = error.clone();
                    answers.push(DirectAnswer { origin, id, reply });
                }
                !goes
            });
            answers
        };
        for follower in &self.followers {
            let answers = answers_for(Some(follower.attempt()));
            if !answers.is_empty() {
                // The entry index 0 always counts as committed, so the error is passed on at once.
                let direct = Body::Direct(follower.attempt(), LogIndex::ZERO, answers);
                out.send(follower.peer(), direct);
            }
        }
        let own = answers_for(None);
        // What is left came in a session that has ended. Its follower forwards it again.
        self.queue.retain(|it| !is_rejected(&it.operation));
        own
    }

    pub(crate) fn serves(&self, peer: PeerId, attempt: Attempt) -> bool {
        self.progress(peer).map(Progress::attempt) == Some(attempt)
    }

    pub(crate) fn followers_keep_up(&self, group: &Group, log: &Log) -> bool {
        log.traffic_after(self.lowest_followed(group)) < WINDOW_BYTES
    }

    /// Sends the queued operations to the store. Quorum operations wait while too many bytes are
    /// uncommitted.
    pub(crate) fn execute<S: Store>(
        &mut self,
        log: &Log,
        driver: &mut Driver<S>,
        protections: Protections,
    ) {
        let awaits_commit = log.traffic_after(log.committed()) >= WINDOW_BYTES;
        let may_go = |it: &mut Queued| !(it.operation.quorum && awaits_commit);
        while driver.store().has_capacity()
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

    /// Answers each follower's requests for a read index with the last entry, if that follower
    /// forms a majority with this leader. That is safe, because no later leader can have been
    /// elected while both are in this term. Returns whether other requests remain, which need a new
    /// entry.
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

    /// Records which replicas have clients that wait for the entry `number`. Each sender is a
    /// follower's session, or `None` for this replica.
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
        // The leader need not wait for confirmations of the last entries if followers forwarded
        // their requests and can commit them by themselves. Those followers answer their clients
        // without the third replica or the leader's commit.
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

    /// Advances the commit index to the last entry of this term that a majority of voters has
    /// confirmed. A restarted voter counts only once it has been accepted again.
    ///
    /// As in figure 8 of the Raft paper, an entry of an earlier term may be on a majority and still
    /// be overwritten. It is safe only when the majority has this term's first entry. For example,
    /// the leader of term 4 replicates its entry 7 from term 2, and dies. A replica with a
    /// different entry 7, from term 3, can still win and overwrite it.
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
