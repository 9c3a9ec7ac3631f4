//! Carries an operation to the leader, through the leader's store into the log, to the followers
//! and their stores, and back as an answer. The methods appear in that sequence.

use bytes::Bytes;
use dynomite_protocol::home::Tally;
use dynomite_protocol::order::{BacklogSize, EntryId, LogIndex};

use super::Replica;
use crate::extension::Extension;
use crate::follower::Follower;
use crate::group::Peer;
use crate::interface::{Now, Operation, Waiter};
use crate::leader::{Application, Leader};
use crate::limits::FIRST_ENTRIES;
use crate::log::Entry;
use crate::merge::Repetition;
use crate::remote::Channel;
use crate::request::{Situation, Submission, answers};
use crate::rules::admission::Verdict;
use crate::rules::{admission, durability, epoch, handover, merging, rack_reads, receipts};
use crate::state::Role;
use crate::store::{Dialect as _, Failure, Requester, Store, StorePhase};
use crate::volume::Volume;

/// Converts the times in these operations to the clock of `peer`. `None` makes them unknown.
fn for_peer(now: Now, peer: Option<&Peer>, operations: Vec<Operation>) -> Vec<Operation> {
    let their_time = peer.and_then(|it| it.their_time(now));
    let convert = |it: Operation| it.for_clock(now, their_time);
    operations.into_iter().map(convert).collect()
}

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// Accepts an operation, which ends in an [`Output::Reply`](crate::Output::Reply) or times out
    /// without a reply. An engine that fails over to another replica must submit all its unanswered
    /// operations again, in order, except [local](Operation::local) writes.
    pub fn submit(&mut self, waiter: Waiter, mut operation: Operation) {
        // Send the read to the leader if this store may have rejected a write to its key, because
        // only the leader then has the right value.
        if operation.local && !operation.write && self.doubts(&operation.payload) {
            operation.local = false;
        }
        // In a ring that syncs writes to disk, every write needs a quorum. Enforce that here,
        // because a connection may have chosen its consistency level before that setting changed.
        operation.quorum |= operation.write && self.config.is_durable();
        let new = Submission {
            waiter,
            operation,
            at: self.now,
        };
        let for_leader = match self.lend() {
            None => Some(new),
            Some((extension, cx)) => extension.intercept(&cx, new),
        };
        if let Some(new) = for_leader {
            self.pending.accept(new, &self.life);
        }
    }

    /// Drops an engine's queued operations when that engine sends a leaderless (*classical*) write.
    /// Such a write shows that the engine has withdrawn them all. Some may have arrived after the
    /// last [`Reply::Returned`](crate::Reply::Returned) was sent. They would otherwise be executed
    /// again when leader-based replication starts.
    pub fn note_classical_write(&mut self, waiter: Waiter) {
        if !self.pending.is_empty() && !self.holds_store() {
            self.pending.forget_coordinator(waiter);
        }
    }

    /// Decides whether this follower may now answer quorum reads from its own store, and records
    /// which keys the new entries have written.
    pub(super) fn review_rack_reads(&mut self) {
        if !self.pending.has_rack_reads() {
            return;
        }
        // Leave all reads to the leader during a rescale, because only the leader then knows which
        // keys belong to this token.
        let attempt = rack_reads::attempt(&self.view()).filter(|_| !self.layout.keys_may_move());
        self.pending.allow_rack_reads(attempt, self.protections);
        if let Some(log) = self.life.log().filter(|_| attempt.is_some()) {
            let format = self.driver.store().effect_format();
            self.pending
                .examine(self.now, log, self.driver.applied(), format);
        }
    }

    pub(super) fn forward_pending(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        let has_quorum = self.view().has_quorum();
        self.pending
            .read_in_rack(self.driver.applied(), self.driver.store_mut());
        match &mut self.role {
            Role::Leader(leader) => {
                leader.enqueue(self.now, None, self.pending.take_unsent(has_quorum));
            }
            Role::Follower(follower) if follower.has_joined() => {
                let mut operations = self.pending.take_unsent(has_quorum);
                let reads = self.pending.reads_mut();
                let request = reads.take_request(
                    follower.attempt(),
                    !operations.is_empty(),
                    self.driver.store_mut(),
                );
                operations.extend(request);
                // A fit leader detects all duplicates, so it needs no times. That saves bytes.
                let leader = follower.leader_in(&self.group);
                let leader = leader.filter(|it| it.status().is_some_and(|it| !it.state.store.fit));
                follower.forward(for_peer(self.now, leader, operations), &mut self.out);
            }
            Role::Reader(reader) if has_quorum => {
                let source = reader.source().and_then(|it| self.remotes.get(it));
                let operations = self.pending.take_unsent(true);
                let operations = for_peer(self.now, source.map(Channel::peer), operations);
                reader.forward(operations, &mut self.out);
            }
            _ => {}
        }
    }

    /// Sends the leader's store its next batch of requests. The results arrive in
    /// [`log_batch`](Self::log_batch).
    pub(super) fn execute(&mut self) {
        let view = self.view();
        let has_substitute = handover::successor(&view).is_some();
        let may_execute = self.role.leader().is_some_and(|leader| {
            leader.may_execute(self.now, &self.group)
                && !handover::awaits_successor(&view, leader)
                && !merging::would_strand_writes(&view)
                && !self.could_revive_expired_data()
        });
        let refuses_growth = may_execute && view.refuses_growth();
        if may_execute && !self.source.detects_duplicates() {
            self.reject_copied_requests();
        }
        let driver = &mut self.driver;
        driver.store_mut().set_substitute(has_substitute);
        driver.store_mut().refuse_growth(refuses_growth);

        let (Role::Leader(leader), Some(log)) = (&mut self.role, self.life.log()) else {
            return;
        };
        driver.store_mut().defer_watches(leader.defers_watches());
        let is_open = !leader.is_resigning()
            && !log.has_ended()
            && driver.store().phase() == StorePhase::Leading;
        // Hold further operations back while a snapshot (cut) or a key repair is waiting, because
        // both need an idle store.
        if !is_open
            || driver.waiting_cuts() > 0
            || !leader.prepare_repairs(
                (self.now, &self.group),
                log,
                driver,
                &mut self.incarnation,
                &mut self.out,
                self.protections,
            )
        {
            return;
        }
        if self.config.desired.is_some() || leader.defers_watches() {
            if may_execute
                && leader.followers_keep_up(&self.group, log)
                && self
                    .lend()
                    .is_none_or(|(it, mut cx)| it.precede_batch(&mut cx))
                && let (Role::Leader(leader), Some(log)) = (&mut self.role, self.life.log())
            {
                leader.execute(log, &mut self.driver, self.protections);
            }
            self.driver.end_batch();
            if may_execute {
                self.give_read_index();
                self.stamp_idle_log();
            }
        } else if driver.store().is_idle() {
            let end = Entry {
                ends: true,
                ..Entry::default()
            };
            self.write_entry(end, None);
        }
    }

    /// Fails the queued requests that this leader's new copy may already include, with an unknown
    /// outcome. The requests whose ids the log knows stay, because the log also has their answers.
    pub(super) fn reject_copied_requests(&mut self) {
        let (Role::Leader(leader), Some(log)) = (&mut self.role, self.life.log()) else {
            return;
        };
        let is_copied =
            |it: &Operation| self.source.may_include(it) && it.id > log.last_id(it.origin);
        let error = S::Dialect::error(Failure::UnknownOutcome);
        let answers = leader.reject(is_copied, &error, &mut self.out);
        self.must_review |= !answers.is_empty();
        self.pending.note_direct_answers(LogIndex::ZERO, answers);
    }

    /// Whether a new leader must wait so that expired data does not reappear. Some stores only hide
    /// expired data, without deleting it. A read at the previous leader may have seen that data as
    /// expired. So a leader whose clock is behind waits until the data has expired by its own clock
    /// too.
    fn could_revive_expired_data(&self) -> bool {
        self.now.since_start < self.log_time && self.store().hides_expired_data()
    }

    /// Updates `log_time`, the time until which this replica would wait as a new leader so that
    /// expired data does not reappear. Each quorum read has an entry, which arrives after the read.
    /// Any peer may have written that entry, so this assumes the clock that is furthest ahead.
    fn note_log_time(&mut self) {
        let channels = self
            .remotes
            .channels()
            .filter(|_| self.role.reader().is_some());
        let peers = self.group.peers().chain(channels.map(Channel::peer));
        let lead = peers.filter_map(Peer::clock_lead).max().unwrap_or_default();
        self.log_time = self.log_time.max(self.now.since_start + lead);
    }

    /// Answers the followers' requests for a Raft read index. With more than three voters the read
    /// index is the next entry, so an idle leader appends an entry for it.
    fn give_read_index(&mut self) {
        let (Role::Leader(leader), last) = (&mut self.role, self.life.last()) else {
            return;
        };
        let is_asked = leader.give_last_entry(&self.group, last, &mut self.out);
        if is_asked && self.store().is_idle() && !self.store().has_events() {
            self.log_batch(Bytes::new(), Vec::new());
        }
    }

    /// Appends an entry for a batch that this replica's store has executed.
    pub(super) fn log_batch(&mut self, effects: Bytes, mut answers: Vec<(Requester, Bytes)>) {
        if let Some(repetition) = self.driver.take_repetition() {
            return self.log_repetition(effects, repetition);
        }
        let writes_at_one = self.driver.take_writes(&answers);
        let request_keys = self.driver.take_request_keys(&answers);
        let mut writes = answers.iter().filter(|(it, _)| it.writes()).count();
        let Some(log) = self.life.log() else { return };
        if let Role::Leader(leader) = &mut self.role {
            answers.extend(leader.take_index_requests().map(|it| (it, Bytes::new())));
            leader.note_requests(log.last() + 1, answers.iter().map(|(it, _)| it.attempt()));
        }
        let (answers, direct_bytes) = answers::distribute::<S::Dialect>(
            answers,
            self.role.leader(),
            &self.group,
            log,
            &mut self.pending,
            &mut self.out,
        );
        let mut entry = Entry {
            effects,
            answers,
            ..Entry::default()
        };
        if let Some(extension) = &mut self.extension {
            writes += extension.complete_entry(&mut entry);
        }
        let mut tally = self.tally().filter(|_| !entry.effects.is_empty());
        if let Some(tally) = tally.as_mut().filter(|_| writes > 0) {
            tally.writes = tally.writes.saturating_add(writes as u64);
            tally.written_at = self.now.unix_millis;
        }
        if !request_keys.is_empty() && !entry.effects.is_empty() {
            entry.set_request_keys(&request_keys);
        }
        if let Some(writes) = &writes_at_one {
            entry.set_writes(writes);
        }
        if let Role::Leader(leader) = &mut self.role {
            leader.note_entry(log.last() + 1, entry.bytes() + direct_bytes);
            self.meter.note_entry(entry.bytes() + direct_bytes);
        }
        self.write_entry(entry, tally);
        if let Some(log) = self.life.log_mut() {
            log.note_direct_answers(direct_bytes);
            if let Some(term) = self
                .role
                .leader()
                .map(Leader::term)
                .filter(|it| !it.is_elected())
            {
                log.acknowledge_all(term, log.last().back(1));
            }
        }
    }

    /// Appends an entry for writes that the leader's store has replayed from a joining replica's
    /// log, for example after a partition.
    fn log_repetition(&mut self, effects: Bytes, repetition: Repetition) {
        let unknown = S::Dialect::error(Failure::UnknownOutcome);
        let (entry, writes) = repetition.into_entry(effects, &unknown);
        if let Role::Leader(leader) = &mut self.role {
            leader.note_entry(self.life.last() + 1, entry.bytes());
            self.meter.note_entry(entry.bytes());
        }
        let tally = self.tally().filter(|_| !entry.effects.is_empty());
        self.write_entry(entry, tally);
        // Count the writes as acknowledged but uncommitted. The joining replica discards them, so
        // this log may have the only copy.
        if let Some(log) = self.life.log_mut() {
            log.acknowledge(log.last(), writes);
        }
    }

    /// Appends a no-op entry, and returns the last log index.
    pub(super) fn write_empty_entry(&mut self) -> LogIndex {
        self.write_entry(Entry::default(), self.tally());
        self.life.last()
    }

    /// The tally (running count of writes) for the next entry, without that entry's writes. A ring
    /// without a home has no tally.
    fn tally(&self) -> Option<Tally> {
        self.config.desired?.home?;
        let mut tally = self.life.log()?.tally_at(self.life.last());
        let term = self.role.leader().map_or_default(Leader::term);
        if let Some(epoch) = epoch::fork(&self.view(), term)
            && tally.fork < epoch.start().counter
        {
            (tally.fork, tally.fork_writes) = (epoch.start().counter, tally.writes);
        }
        Some(tally)
    }

    /// Gives a new entry its term and index, and appends it.
    pub(super) fn write_entry(&mut self, mut entry: Entry, tally: Option<Tally>) {
        if let Some(tally) = tally {
            entry.set_tally(tally);
        }
        let format = self.store().effect_format();
        self.layout
            .stamp(self.now, &self.config, format, &mut entry);
        let Some(log) = self.life.log_mut().filter(|log| !log.has_ended()) else {
            return;
        };
        entry.id = EntryId {
            term: self.role.leader().map_or(self.late_term, Leader::term),
            number: log.last() + 1,
        };
        self.pending.note_answers(&entry);
        log.append(self.now.since_start, entry);
        self.driver.note_own_entry(log.last());
    }

    pub(super) fn send_entries(&mut self) {
        if self.awaits_position() {
            return;
        }
        if let (Role::Leader(leader), Some(log)) = (&mut self.role, self.life.log()) {
            let may_lag = self.config.reads_at_leader;
            leader.send_entries(&mut self.group, log, may_lag, &mut self.out);
        }
    }

    pub(super) fn handle_entries(&mut self, from: usize, committed: LogIndex, entries: Vec<Entry>) {
        let shift = self.group[from].clock_shift().unwrap_or(0);
        if !self.append(entries, shift) {
            self.start_over_with(from);
        } else if let Some(log) = self.life.log_mut() {
            log.commit(committed);
        }
    }

    /// Appends entries from the leader. Stops and returns false at an entry whose index is not the
    /// next.
    pub(super) fn append(&mut self, entries: Vec<Entry>, clock_shift: i64) -> bool {
        self.note_log_time();
        let Some(log) = self.life.log_mut() else {
            return false;
        };
        let (after, term) = (log.last(), self.role.follower().map(Follower::term));
        for entry in entries {
            if entry.id.number != log.last() + 1 {
                return false;
            }
            let entry = entry.received(self.driver.store().effect_format(), clock_shift);
            self.election.learn(entry.id.term);
            self.pending.note_answers(&entry);
            log.append(self.now.since_start, entry);
        }
        if let Some(term) = term.filter(|it| !it.is_elected()) {
            log.acknowledge_all(term, after);
        }
        true
    }

    /// Appends an empty entry with a timestamp, which tells point-in-time recovery that nothing was
    /// written until now. Call this only while the leader may execute requests, because the
    /// consensus treats the entry like the entry of a read.
    fn stamp_idle_log(&mut self) {
        if self.layout.is_stamp_due(self.now, &self.config)
            && self.store().is_idle()
            && self.view().is_followed_by_majority()
        {
            self.write_empty_entry();
        }
    }

    pub(super) fn take_receipts(&mut self) {
        // Do not confirm entries before the store has executed them during a rescale, or with local
        // writes. Both expect every answered write to be in the store.
        let is_free = !self.layout.keys_may_move() && self.extension.is_none();
        let term = receipts::term(&self.view()).filter(|_| is_free);
        if let Some(log) = self.life.log() {
            self.driver.take_receipts(self.now, log, term);
        }
    }

    /// Reports that a client reads the store directly, without the leader. The next `advance` sends
    /// the store all confirmed entries. For a while, further entries are confirmed only after the
    /// store has executed them.
    pub fn note_direct_read(&mut self) {
        self.driver.interrupt_receipts(self.life.last());
    }

    pub(super) fn steer_store(&mut self) {
        if self.waiting_cuts() > 0
            && let Some(position) = self.position()
        {
            self.driver.ask_for_cuts(position);
        }
        if self.lend().is_some_and(|(it, cx)| it.holds_store(&cx)) {
            return;
        }
        let view = self.view();
        let (leads, label) = (
            durability::executing_term(&view).is_some(),
            durability::label(&view),
        );
        if self.role.is_waiting() {
            self.driver.refresh_position();
        }
        if let Some(log) = self.life.log()
            && self.driver.steer(self.now, log, leads, label)
        {
            self.finish_order();
        }
    }

    pub(super) fn confirm(&mut self) {
        if let Role::Reader(reader) = &mut self.role {
            reader.note_progress(self.driver.applied(), &mut self.lag);
        }
        if self.awaits_position() {
            return;
        }
        let (Role::Follower(follower), Some(log)) = (&mut self.role, self.life.log_mut()) else {
            return;
        };
        let confirmed = self.driver.confirmed();
        if self.admission.is_granted() && follower.completes_majority(&self.group, log, confirmed) {
            log.commit(confirmed);
        }
        follower.note_progress(self.driver.applied(), &mut self.lag);
        follower.confirm(confirmed, &self.group, &mut self.out);
    }

    /// Uses the followers' confirmations to advance the commit index, and to let restarted replicas
    /// count towards a majority again.
    pub(super) fn commit(&mut self) {
        let (Some(leader), Some(log)) = (self.role.elected_leader(), self.life.log_mut()) else {
            return;
        };
        leader.commit(&self.group, log, self.driver.applied(), self.protections);
        for index in 0..self.group.peers().len() {
            self.admit(index);
        }
    }

    fn admit(&mut self, index: usize) {
        let leader = self.role.leader();
        let number = match leader.and_then(|it| it.application_of(&self.group[index])) {
            None | Some(Application::Granted) => return,
            Some(Application::None) => self.write_empty_entry(),
            Some(Application::Awaits(number)) => number,
        };
        let verdict = |it| admission::verdict(&self.view(), it, &self.group[index], number);
        let (Some(verdict), Role::Leader(leader)) =
            (self.role.leader().map(verdict), &mut self.role)
        else {
            return;
        };
        let peer = &mut self.group[index];
        match verdict {
            Verdict::Admit | Verdict::AdmitWithLoss => {
                peer.owe_status();
                leader.set_application(peer.id(), Application::Granted);
                if matches!(verdict, Verdict::AdmitWithLoss) {
                    self.note_takeover();
                }
            }
            Verdict::Elect if !leader.is_resigning() => {
                tracing::info!(
                    "this leader resigns, to hold an election without a replica that has been missing for too long"
                );
                leader.resign();
            }
            _ => leader.set_application(peer.id(), Application::Awaits(number)),
        }
    }

    /// Answers the pending operations. [`Situation`] decides which are answered, and documents what
    /// each answer guarantees.
    pub(super) fn answer_pending(&mut self) {
        if !self.pending.is_empty() {
            let situation = Situation::of(&self.view(), &self.observations);
            let log = self.life.answering_log();
            self.pending.answer::<S::Dialect>(
                self.now,
                &situation,
                log,
                &mut self.out,
                self.protections,
            );
        }
    }

    pub(super) fn compact_log(&mut self) {
        let followed = self.role.leader().map(|it| it.needed(&self.group));
        let holders = [followed, self.extension().and_then(E::needed_entry)];
        let applied = self.driver.applied();
        let needed = holders.into_iter().flatten().fold(applied, LogIndex::min);
        let archived = self.volume.as_ref().and_then(Volume::archived);
        let at_peers = self.group.answered().min(self.needed_by_readers());
        let spread = at_peers.min(archived.unwrap_or(LogIndex::MAX));
        let capacity = match self.config.desired.map(|it| it.backlog) {
            Some(BacklogSize::InMemory(bytes)) => bytes.max(self.log_bytes),
            _ => self.log_bytes,
        };
        if let Some(log) = self.life.log_mut() {
            self.ancestry.learn_from(log);
            // Keep the start of an unused log. A replica that is replaced before the first write
            // has an empty store, and can then join at entry 0.
            let is_unused = log.last().0 < FIRST_ENTRIES && !log.has_effects_after(log.first());
            let spread = if is_unused && log.first() == LogIndex::ZERO {
                LogIndex::ZERO
            } else {
                spread
            };
            log.compact(self.now.since_start, needed, spread, capacity);
        }
    }
}
