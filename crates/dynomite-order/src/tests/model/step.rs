//! Defines the steps that a replica can take in the model checker's version of the consensus
//! protocol.
//!
//! Only one replica writes the log of a term, and that log only grows. Any prefix of it may reach
//! any replica at any time, or never. That covers loss, delay and partitions without a model of the
//! network. Any replica may become a candidate at any time, so the model needs no timers.

use super::state::{
    Admission, Bounds, Content, Entry, KEYS, List, Replica, Request, Role, Rule, State, Store,
    StoredPosition, common, writes,
};

use super::durability::{Found, can_join};
use super::restart::Restart;

/// One atomic action of one replica in the model.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Step {
    /// Executes a request as a leader. The leader may be elected, or may lead without a majority.
    Execute(u8),
    /// Adopts a prefix of a term's log, and confirms (acknowledges) that prefix to the term's
    /// leader.
    Take {
        term: u8,
        length: u8,
    },
    /// Fetches committed entries of a term from any replication backlog, even if this replica has
    /// already seen a later term. The replica does not acknowledge these entries to a leader.
    Backfill {
        term: u8,
        length: u8,
    },
    /// Serves a read from its own store, as a follower.
    ReadOwn(u8),
    /// Gives this follower a read index.
    GiveIndex(usize),
    AnswerOwn,
    /// Confirms its leader's next entry on receipt, which means before its store has executed the
    /// entry.
    Receive,
    /// The replica's store executes the next entry that was confirmed on receipt.
    Apply,
    /// Adopts the log of another replica that leads without having won an election.
    FollowUnelected(usize),
    /// Fetches the correct values of the keys that are damaged in its store.
    Fetch,
    /// As the leader, replays the writes that another replica has acknowledged at `DC_ONE`.
    Merge(usize),
    Stand(u8),
    Vote(u8),
    Win,
    Restart(Restart),
    /// Loses power in a ring that syncs every write, and restarts from its store's files.
    PowerCut(Found),
    /// As a new leader, syncs a marker to its store's files which shows that it leads this term.
    Mark,
    /// Saves the data that it has copied from a donor, which so far is only in memory, to its
    /// files.
    WriteCopy,
    /// Finds that it has recovered all entries that it may have confirmed before its restart.
    Pay,
    /// Copies the store of any other replica.
    Copy(usize),
    /// As the leader, appends the entry that lets a restarted replica count towards majorities
    /// again.
    Propose(usize),
    /// Learns that it is admitted, so that it counts towards majorities again after its restart.
    Admitted,
}

impl<const N: usize> State<N> {
    /// Calls `offer` with each step that a replica can take.
    pub(super) fn steps(&self, bounds: &Bounds, index: usize, mut offer: impl FnMut(Step)) {
        let own = &self.replicas[index];
        if self.may_receive(bounds, own) {
            offer(Step::Receive);
        }
        if own.applied.is_some() {
            offer(Step::Apply);
        }
        self.rack_read_steps(bounds, own, &mut offer);
        self.usual_steps(bounds, index, |step| {
            if !own.awaits_store(bounds, step) {
                offer(step);
            }
        });
    }

    fn usual_steps(&self, bounds: &Bounds, index: usize, mut offer: impl FnMut(Step)) {
        let mut when = |is_possible: bool, step| {
            if is_possible {
                offer(step);
            }
        };
        let own = &self.replicas[index];
        let others = self.replicas.iter().enumerate().filter(|(at, it)| {
            *at != index
                && !it.log.is_empty()
                && it.applied_position != StoredPosition::BeforeTerm
                && it.applied.is_none()
        });
        if own.log.is_empty() {
            return others.for_each(|(at, _)| when(true, Step::Copy(at)));
        }
        let leads = own.role == Role::Leader;
        for id in (0..).take(bounds.requests.len()) {
            when(self.may_execute(bounds, own, id), Step::Execute(id));
        }
        self.restarts(bounds, own, |restart| when(true, Step::Restart(restart)));
        if bounds.is_durable() {
            self.power_cuts(bounds, own, |found| when(true, Step::PowerCut(found)));
        }
        if own.applied_position == StoredPosition::BeforeTerm {
            return when(true, Step::Mark);
        }
        for (at, other) in others {
            when(
                bounds.is_durable() && own.may_copy(bounds, other),
                Step::Copy(at),
            );
            if leads {
                let has_joined = other.promised <= own.promised;
                let is_proposed =
                    matches!(other.admission, Admission::Proposed(term, _) if term >= own.promised);
                // In a durable ring, write no admission entry for a replica that only has to catch
                // up. Such a ring allows any number of full copies, so the state search would never
                // end.
                let pays = bounds.is_durable() && matches!(other.admission, Admission::Owes(_));
                when(
                    has_joined && !other.is_admitted() && !is_proposed && !pays,
                    Step::Propose(at),
                );
                when(
                    has_joined && !mergeable(bounds, own, other).is_empty(),
                    Step::Merge(at),
                );
            } else if other.role != Role::Leader && other.log != own.log {
                when(
                    other.position(bounds) >= own.position(bounds)
                        && can_join(&own.log, &other.log),
                    Step::FollowUnelected(at),
                );
            }
        }
        for term in own.promised..=bounds.terms {
            let its = &self.terms[usize::from(term)];
            if term > own.promised {
                when(its.candidate.is_none(), Step::Stand(term));
                let has_all = |at| at >= own.position(bounds) || !bounds.has(Rule::Replay);
                when(
                    its.leaders == 0 && its.candidate.is_some_and(has_all),
                    Step::Vote(term),
                );
            }
            if its.is_closed || !can_join(&own.log, &its.log) {
                continue;
            }
            // A replica can take the entries from before the term one by one only if its log is a
            // prefix of the term's log. Otherwise it must take them all at once.
            let first = if its.log.starts_with(&own.log) {
                own.log.length()
            } else {
                its.start + 1
            };
            for length in first..=its.log.length() {
                let is_repeated = term == own.promised
                    && length == own.log.length()
                    && own.confirmed[usize::from(term)] == length
                    && its.log.starts_with(&own.log);
                when(
                    !is_repeated && usize::from(length) >= common(&own.log, &its.log),
                    Step::Take { term, length },
                );
            }
        }
        self.backfills(bounds, own, |step| when(true, step));
        when(own.before_copy.is_some(), Step::WriteCopy);
        if own.awaits_files(bounds) {
            return;
        }
        when(
            own.role == Role::Candidate && self.has_votes(own.promised),
            Step::Win,
        );
        when(own.damaged.contains(&true), Step::Fetch);
        when(self.admits(bounds, own), Step::Admitted);
        when(own.has_paid(bounds), Step::Pay);
    }

    fn may_execute(&self, bounds: &Bounds, own: &Replica, id: u8) -> bool {
        let (call, leads) = (&self.calls[usize::from(id)], own.role == Role::Leader);
        let awaits_mark = own.applied_position == StoredPosition::BeforeTerm
            && bounds.has(Rule::MarkBeforeWrites);
        if awaits_mark || own.damaged[bounds.key(id)] || call.answer.is_some() {
            return false;
        }
        let Some(sent_in) = call.term else {
            // Start equal requests in the order of their ids. Any other order would only repeat the
            // same states with different ids.
            let is_before = |other: u8| {
                bounds.request(other) == bounds.request(id)
                    && self.calls[usize::from(other)].term.is_none()
            };
            return (leads || bounds.is_at_one(id)) && !(0..id).any(is_before);
        };
        let is_known = writes(&own.log).any(|it| it == id) && bounds.has(Rule::Duplicates);
        leads && own.promised > sent_in && !bounds.is_at_one(id) && !is_known
    }

    fn has_votes(&self, term: u8) -> bool {
        let all = self.count(|it| it.votes[usize::from(term)].is_some());
        let admitted = self.count(|it| it.votes[usize::from(term)] == Some(true));
        all >= Self::MAJORITY && admitted >= Self::ENOUGH || all == N
    }

    fn admits(&self, bounds: &Bounds, own: &Replica) -> bool {
        let Admission::Proposed(term, number) = own.admission else {
            return false;
        };
        let has = |it: &Replica| it.promised == term && it.position(bounds) >= (term, number);
        let has_confirmed = |it: &Replica| it.confirmed[usize::from(term)] >= number;
        let are_enough = self.count(has_confirmed) >= Self::ENOUGH
            || self.count(|it| has_confirmed(it) || has(it)) == N;
        let is_heir = own
            .clean_shutdown
            .is_some_and(|it| it.0 == term || !bounds.has(Rule::ShutdownTerm))
            && (self.count(has_confirmed) + 1 >= Self::MAJORITY || !bounds.has(Rule::HeirMajority));
        has(own) && (are_enough || is_heir || !bounds.has(Rule::Admission))
    }

    pub(super) fn after(&self, bounds: &Bounds, index: usize, step: Step) -> Self {
        let mut next = *self;
        let own = &mut next.replicas[index];
        match step {
            Step::Execute(id) => next.execute(bounds, index, id),
            Step::Take { term, length } => next.take(bounds, index, term, length),
            Step::Backfill { term, length } => next.backfill(bounds, index, term, length),
            Step::ReadOwn(id) => next.read_own(bounds, index, id),
            Step::GiveIndex(other) => next.give_index(bounds, index, other),
            Step::AnswerOwn => next.answer_own(index),
            Step::Receive => next.receive(bounds, index),
            Step::Apply => own.apply_next(bounds),
            Step::FollowUnelected(other) | Step::Copy(other) => {
                if bounds.is_durable() && step == Step::Copy(other) {
                    own.begin_copy(bounds);
                }
                take_log(
                    bounds,
                    own,
                    self.replicas[other].log,
                    self.replicas[other].store,
                );
                let (term, _) = own.position(bounds);
                if own.position(bounds) != self.replicas[index].position(bounds)
                    && bounds.has(Rule::Withdrawal)
                {
                    own.role = Role::Follower;
                }
                own.promised = own.promised.max(term);
            }
            Step::Fetch => {
                own.store = bounds.apply(Store::default(), &own.log);
                own.damaged = [false; KEYS];
            }
            Step::Merge(other) => {
                for id in mergeable(bounds, own, &self.replicas[other]) {
                    next.append(bounds, index, Content::Write(id));
                }
            }
            Step::Stand(term) => {
                (own.promised, own.role) = (term, Role::Candidate);
                own.votes[usize::from(term)] = Some(own.is_admitted());
                next.terms[usize::from(term)].candidate = Some(own.position(bounds));
            }
            Step::Vote(term) => {
                own.votes[usize::from(term)] = Some(own.is_admitted());
                own.raise_debt(bounds, term);
                if bounds.has(Rule::Promise) {
                    (own.promised, own.role) = (term, Role::Follower);
                }
            }
            Step::Win => {
                (own.role, own.admission) = (Role::Leader, Admission::Granted);
                own.applied = None;
                let its = &mut next.terms[usize::from(own.promised)];
                (its.start, its.base) = (own.log.length(), own.store);
                its.leaders += 1;
                if bounds.is_durable() {
                    own.applied_position = StoredPosition::BeforeTerm;
                    its.is_closed = bounds.has(Rule::MarkBeforeFollowers);
                }
                next.append(bounds, index, Content::Empty);
            }
            Step::Restart(restart) => {
                *own = self.restarted(bounds, own, restart);
                own.rack_read = None;
                next.restarts += 1;
            }
            Step::PowerCut(found) => *own = self.resumed(bounds, own, found),
            Step::Mark => {
                own.applied_position = StoredPosition::Term;
                next.terms[usize::from(own.promised)].is_closed = false;
            }
            Step::WriteCopy => own.write_copy(bounds),
            Step::Pay => own.pay(),
            Step::Propose(other) => {
                let (term, number) = (own.promised, own.log.length() + 1);
                let other = &mut next.replicas[other];
                other.admission = Admission::Proposed(term, number);
                other.clean_shutdown = other
                    .clean_shutdown
                    .map(|(its, is_heard)| (its, is_heard || its == term));
                next.append(bounds, index, Content::Empty);
            }
            Step::Admitted => own.admission = Admission::Granted,
        }
        next
    }

    fn take(&mut self, bounds: &Bounds, index: usize, term: u8, length: u8) {
        let (own, its) = (&mut self.replicas[index], &self.terms[usize::from(term)]);
        take_log(
            bounds,
            own,
            its.log.prefix(length),
            its.store_at(bounds, length),
        );
        (own.promised, own.role) = (own.promised.max(term), Role::Follower);
        if own.is_admitted() && (length > its.start || !bounds.has(Rule::Start)) {
            let confirmed = &mut own.confirmed[usize::from(term)];
            *confirmed = length.max(*confirmed);
            self.answer_committed(bounds, term);
        }
    }

    fn execute(&mut self, bounds: &Bounds, index: usize, id: u8) {
        let Replica { promised, log, .. } = self.replicas[index];
        let (content, answers_at_once) = match bounds.request(id) {
            Request::Write(_) => (Content::Write(id), !bounds.has(Rule::Majority)),
            Request::WriteAtOne(_) => (Content::Write(id), false),
            Request::Read(_) | Request::ReadInRack(_) => (
                Content::Read(id),
                !bounds.has(Rule::ReadEntry) && self.is_committed(promised, log.length()),
            ),
        };
        self.append(bounds, index, content);
        let answered = self.calls.map(|call| call.answer.is_some());
        let call = &mut self.calls[usize::from(id)];
        if call.term.replace(promised).is_none() {
            call.follows = answered;
        }
        call.answer = answers_at_once.then_some(self.replicas[index].store[bounds.key(id)]);
    }

    pub(super) fn append(&mut self, bounds: &Bounds, index: usize, content: Content) {
        let own = &mut self.replicas[index];
        let term = if own.role == Role::Leader {
            own.promised
        } else {
            0
        };
        let entry = Entry { term, content };
        own.log.push(entry);
        own.store = bounds.apply(own.store, &[entry]);
        if term > 0 {
            self.terms[usize::from(term)].log = own.log;
            own.confirmed[usize::from(term)] = own.log.length();
        }
    }

    pub(super) fn is_committed(&self, term: u8, number: u8) -> bool {
        self.count(|it| it.confirmed[usize::from(term)] >= number) >= Self::MAJORITY
    }

    /// Answers each request whose entry a majority has. The answer is the value that the leader
    /// which wrote the entry saw in its store.
    pub(super) fn answer_committed(&mut self, bounds: &Bounds, term: u8) {
        let log = self.terms[usize::from(term)].log;
        for (number, entry) in (1..).zip(log.iter()) {
            let (Content::Write(id) | Content::Read(id)) = entry.content else {
                continue;
            };
            // Do not answer an entry of term 0. It stands for a write that is only in a store's
            // files, beyond their recorded log position, so its answer was not stored.
            let is_due = entry.term > 0 && self.is_committed(term, number) && !bounds.is_at_one(id);
            let call = &mut self.calls[usize::from(id)];
            if is_due && call.answer.is_none() {
                let seen = self.terms[usize::from(entry.term)].store_at(bounds, number);
                (call.term, call.answer) = (Some(term), Some(seen[bounds.key(id)]));
            }
        }
    }
}

/// The `DC_ONE` writes that `other` has and the leader can still replay. These are the writes after
/// the point where the two logs diverge, to keys that the leader has not written since.
fn mergeable(bounds: &Bounds, leader: &Replica, other: &Replica) -> Vec<u8> {
    let common = common(&leader.log, &other.log);
    let is_written = |key| writes(&leader.log[common..]).any(|id| bounds.key(id) == key);
    writes(&other.log[common..])
        .filter(|id| bounds.is_at_one(*id) && !is_written(bounds.key(*id)))
        .collect()
}

/// Makes a replica adopt `log` and execute the entries that it is missing. The keys that its
/// discarded entries have written get the leader's `values`.
pub(super) fn take_log(bounds: &Bounds, own: &mut Replica, log: List<Entry>, values: Store) {
    let common = common(&own.log, &log);
    own.store = bounds.apply(own.store, &log[common..]);
    for key in writes(&own.log[common..]).map(|id| bounds.key(id)) {
        match bounds.without {
            Some(Rule::Repair) => {}
            Some(Rule::AtomicRepair) => {
                (own.damaged[key], own.store[key]) = (true, List::default());
            }
            _ => own.store[key] = values[key],
        }
    }
    (own.log, own.applied_position) = (log, StoredPosition::Position);
}
