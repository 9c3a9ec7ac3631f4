//! Makes a replica a leader or a follower. These are the transitions of [`Role`].

use bytes::Bytes;
use dynomite_protocol::order::{EntryId, LossCause, Term};

use super::Replica;
use crate::extension::{Event, Extension};
use crate::follower::Follower;
use crate::group::Peer;
use crate::interface::{Attempt, Beginning, NodeId, Protection, identify};
use crate::leader::Leader;
use crate::log::{Earlier, Log};
use crate::merge;
use crate::message::{Body, Join, Welcome};
use crate::repair;
use crate::rules::{admission, election, epoch, following, handover, merging};
use crate::state::{Admission, Role};
use crate::store::{Store, StorePhase};

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// Decides whether this replica should vote, follow, campaign, lead or step down. It carries
    /// out each decision before it evaluates the next rule.
    pub(super) fn review_roles(&mut self) {
        if !std::mem::take(&mut self.must_review) || self.election.has_shut_down() {
            return;
        }
        if let Some(epoch) = epoch::news(&self.view()) {
            tracing::info!(
                epoch = epoch.number,
                "this replica has learnt of a later epoch of the home"
            );
            self.election.learn(epoch.start());
        }
        if self.life.is_lost() && election::is_last_with_data(&self.view()) {
            tracing::warn!("no other replica has data: the order begins again with this store");
            // Record a possible loss, because the other replicas may have had commits that this
            // store is missing.
            if self.group.size() > 1 {
                self.note_loss(LossCause::GivenUp, 0);
            }
            self.begin(Beginning {
                may_differ: true,
                ..Beginning::default()
            });
        }
        if self.life.based_log().is_none() {
            return;
        }
        if admission::has_recovered_entries(&self.view()) {
            self.admission = Admission::Granted;
        }
        // The vote and the end of the former role must be one step. Otherwise this replica could confirm an
        // entry of term 4 after its vote in term 5, and the winner of term 5 would lack a committed entry.
        if let Some(term) = election::vote(&self.view()) {
            self.election.vote(term);
            // Normally a vote delays the time at which a restarted replica counts towards a
            // majority. Skip that if the ring syncs writes to disk and this replica's files have
            // all its confirmed entries. It then votes with a complete log, even if no peer has
            // checked yet that its volume is current.
            if !(self.view().recovers_from_disk() && admission::has_paid_debt(&self.view())) {
                self.admission.note_vote();
            }
        }
        if election::is_superseded(&self.view()) {
            self.step_down();
        }
        // Stop announcing a successor once there is a leader. A former leader that is not serving
        // follows nobody, and its stale choice could override the next leader's choice.
        if self.view().hears_leader() {
            self.election.name_successor(None);
        }
        self.follow_best_leader();
        self.review_reader();
        if self.life.log().is_some_and(Log::has_ended) {
            return;
        }
        self.election.count_term();
        if let Some(term) = election::candidacy(&self.view()) {
            tracing::info!(term = term.election(), "this replica asks for votes");
            self.election.campaign(term);
            // Count the new term for the election backoff now, because a single replica wins at
            // once. Otherwise it would step down again before the backoff lets it campaign.
            self.election.count_term();
            if self.role.follower().is_some() {
                self.step_down();
            }
        }
        if election::has_won(&self.view()) {
            self.win();
        }
        if election::leads_unelected(&self.view()) {
            let leader = self.incarnation.unique();
            self.lead(Term { counter: 0, leader }, Vec::new());
        }
        if handover::is_complete(&self.view()) {
            self.election
                .name_successor(handover::successor(&self.view()));
            self.step_down();
        } else if self.role.leader().is_some() {
            self.review_handover();
        }
        self.borrow_entries();
        if self.config.desired.is_none() && following::misses_end(&self.view()) {
            self.leave_order();
        }
        if election::may_shut_down(&self.view()) {
            self.election.shut_down();
        }
    }

    fn review_handover(&mut self) {
        let view = self.view();
        let is_due = handover::is_due(&view);
        // Before leader-based replication ends, also wait for clients that use `WATCH`. It ends
        // regularly in a ring with a single rack, which uses it only during a rescale.
        let ends_order = self.config.desired.is_none() && self.group.size() == 1 && !is_due;
        let may_wait =
            (is_due && handover::is_planned(&view) || ends_order) && self.store().has_watches();
        if let Role::Leader(leader) = &mut self.role
            && !leader.await_watches(may_wait)
            && is_due
        {
            leader.resign();
        }
    }

    /// Asks a follower for entries from before the start of this leader's log, if the leader needs
    /// them to merge a joining replica's writes.
    fn borrow_entries(&mut self) {
        let loan = merging::loan(&self.view()).and_then(|(lender, span)| {
            let status = lender.heard()?;
            Some((lender.id(), status.state, status.merges_entries, span))
        });
        let (Some((peer, state, lends, span)), Role::Leader(leader)) = (loan, &mut self.role)
        else {
            return;
        };
        if lends && leader.begin_loan() {
            tracing::info!(
                "this leader fetches earlier entries, to merge another replica's writes"
            );
            self.out.send(peer, Body::Borrow(span.after, span.last));
        } else if !lends && state.can_lead() && !leader.is_resigning() {
            // A follower of release 0.5 cannot send its entries, so it must become the leader and
            // merge the writes itself.
            leader.resign_for(state.id);
        }
    }

    pub(super) fn prepend(&mut self, from: usize, (start, entries): Earlier) {
        let format = self.driver.store().effect_format();
        let shift = self.group[from].clock_shift().unwrap_or(0);
        if let Some(log) = self.life.log_mut() {
            let entries = entries.into_iter().map(|it| it.received(format, shift));
            log.prepend(self.now.since_start, &start, entries.collect());
        }
    }

    pub(super) fn note_takeover(&mut self) {
        tracing::warn!("this replica leads without replicas that may have later writes");
        self.note_loss(LossCause::GivenUp, 0);
    }

    fn win(&mut self) {
        if election::wins_with_loss(&self.view()) {
            self.note_takeover();
        }
        let (term, founders) = (self.election.promised(), election::founders(&self.view()));
        if let Some(log) = self.life.log_mut().filter(|log| log.history() == 0) {
            log.set_history(identify(&[term.counter, term.leader]));
        }
        self.election.end_candidacy();
        self.lag.note_elected_leader();
        // The winner counts towards a majority at once, even after a restart. Its voters meet the
        // same condition as the replicas that readmit a restarted follower.
        self.note_admission();
        self.lead(term, founders);
        self.write_empty_entry();
    }

    fn lead(&mut self, term: Term, founders: Vec<NodeId>) {
        tracing::info!(term = term.election(), "this replica leads");
        let last = self.life.last();
        self.pending.forget_answers_after(last);
        self.pending.forward_again();
        self.pace.note_lead();
        let grace = self.view().election_ticks();
        let (before, unanswered) = (self.role.leader(), self.pending.retried_writes());
        let leader = Leader::new(term, last + 1, founders, before, grace, unanswered);
        self.role = Role::Leader(Box::new(leader));
    }

    /// Leaves the current role, so that this replica neither leads nor follows.
    pub(super) fn step_down(&mut self) {
        match std::mem::take(&mut self.role) {
            Role::Waiting => return,
            Role::Leader(_) => {
                tracing::info!("this replica is no longer the leader");
                self.lag.note_in_sync(self.now.since_start);
                self.late_term.leader = self.incarnation.unique();
            }
            Role::Follower(_) | Role::Reader(_) => {}
        }
        self.election.note_leader_gone();
        // Treat the outcome of the forwarded requests as unknown, unless the leader has switched
        // leader-based replication off. In that case the log shows all that the leader has
        // executed.
        if !self.life.log().is_some_and(Log::has_ended) {
            self.pending.note_leader_gone();
        }
        self.pending.forward_again();
    }

    fn follow_best_leader(&mut self) {
        let Some(log) = self.life.log() else { return };
        let (best, gap) = following::choose_leader(&self.view(), log);
        self.lag.set_gap(gap, &mut self.backfill);
        let follower = self.role.follower();
        match best {
            Some((peer, term)) if follower.is_none_or(|it| !it.follows(peer, term)) => {
                self.step_down();
                self.election.learn(term);
                self.role = Role::Follower(Follower::new(peer, term));
            }
            None if follower.is_some() || self.lag.is_too_far() => self.step_down(),
            _ => {}
        }
    }

    /// Asks the leader to start replicating to this replica (a `Join`). It first waits until the
    /// store is in follower mode and has executed this replica's whole log.
    pub(super) fn join_leader(&mut self) {
        if !self.role.follower().is_some_and(Follower::must_join)
            || self.store().phase() != StorePhase::Following
            || self.driver.applied() < self.life.last()
            || !self.view().has_saved_state()
        {
            return;
        }
        let view = self.view();
        let status = view.followed().and_then(Peer::heard);
        let Some(common) = status.and_then(|status| following::common_entry(&view, status)) else {
            return;
        };
        let takes_entries = status.is_some_and(|it| it.merges_entries)
            && self.protections.has(Protection::WholeSuffix);
        let is_second = |log| merging::has_longer_suffix(&view, log, common.number);
        if self.life.log().is_some_and(is_second)
            && let Role::Follower(follower) = &mut self.role
            && follower.yield_turn(self.now)
        {
            return;
        }
        let attempt = Attempt(self.incarnation.unique());
        // Send a heartbeat first: the leader keeps a session only with a replica whose heartbeat
        // says that it follows.
        self.send_statuses();
        let (Role::Follower(follower), Some(log)) = (&mut self.role, self.life.log()) else {
            return;
        };
        let format = self.driver.store().effect_format();
        let Some(mut keys) = repair::keys_of(format, log.after(common.number)) else {
            self.lag.give_up_repair(follower.term());
            self.must_review = true;
            return;
        };
        // Ask for no key values if the diverged entries change a definition, such as a search
        // index. That cannot be undone, so this replica will make a full copy anyway.
        if repair::has_definition(format, log.after(common.number)) {
            keys.clear();
        }
        let mut join = Join {
            term: follower.term(),
            attempt,
            common,
            has_suffix: common.number < log.last(),
            keys: keys.into_iter().collect(),
            copied_at: self.source.unknown_ids(),
            unanswered: self.pending.retried_writes(),
            lacks: (log.committed() < log.first()
                && self.protections.has(Protection::EarlierEntries))
            .then(|| (log.committed(), log.first())),
            ..Join::default()
        };
        merge::offer(&mut join, log, takes_entries);
        follower.join(self.now, join, &mut self.out);
    }

    /// Sends the leader the key values that the store has read, if the leader still needs them to
    /// merge this replica's writes.
    pub(super) fn send_values(&mut self, attempt: Attempt, values: Option<Bytes>) {
        if let Some(follower) = self.role.follower()
            && follower.awaits_welcome(attempt).is_some()
        {
            let values = Body::Values(attempt, values.unwrap_or_default());
            self.out.send(follower.leader(), values);
        }
    }

    pub(super) fn handle_welcome(&mut self, from: usize, mut welcome: Welcome) {
        let (Role::Follower(follower), Some(log)) = (&mut self.role, self.life.log_mut()) else {
            return;
        };
        let Some(common) = follower.awaits_welcome(welcome.attempt) else {
            return;
        };
        if welcome.too_large {
            self.lag.give_up_repair(follower.term());
            self.must_review = true;
            return;
        }
        let format = self.driver.store().effect_format();
        if repair::has_definition(format, log.after(common.number)) {
            tracing::info!(
                "an uncommitted change of an index cannot be undone: the store needs a copy"
            );
            // Record that the leader has merged this replica's writes, unless its log is closed for
            // a planned change of home. Such a leader merges nothing.
            let (term, last) = (follower.term(), log.position().entry());
            match term.heir() {
                None => self.lag.give_up_repair_after_merge(term, last),
                Some(_) => self.lag.give_up_repair(term),
            }
            self.must_review = true;
            return;
        }
        follower.note_welcome(welcome.attempt);
        if log.history() != welcome.history {
            log.set_history(welcome.history);
            self.admission = Admission::Awaited;
        }
        if let Some(earlier) = welcome.earlier.take() {
            self.prepend(from, earlier);
        }
        let Some(log) = self.life.log_mut() else {
            return;
        };
        log.learn_ids(self.now.since_start, &welcome.origins);
        self.pending
            .give_up_unrecognised::<S::Dialect>(log, self.source);
        // Trust an empty list of request ids only if the leader knows all ids. A leader that has
        // just made a full copy sends none, and reports its store as not `fit`.
        let knows_ids = self.group[from]
            .status()
            .is_some_and(|it| it.state.store.fit || it.state.has_own_data);
        if knows_ids || !welcome.origins.is_empty() {
            self.source.note_ids();
        }
        self.pending.forget_answers_after(common.number);
        self.pending.forward_again();
        if common.number != log.last() {
            let shift = self.group[from].clock_shift().unwrap_or(0);
            self.replace_suffix(common, welcome, shift);
        }
    }

    /// Replaces the entries after `common` with the leader's entries, and gives their keys the
    /// leader's values. The log and the store change in one step; see [`repair`] for the reason.
    fn replace_suffix(&mut self, common: EntryId, welcome: Welcome, clock_shift: i64) {
        let Some(log) = self.life.log_mut() else {
            return;
        };
        let repairs = self.protections.has(Protection::Repair);
        let format = self.driver.store().effect_format();
        let damaged = repair::keys_of(format, log.after(common.number))
            .filter(|_| repairs)
            .unwrap_or_default();
        if !damaged.is_empty() {
            tracing::info!(
                keys = damaged.len(),
                "keys of uncommitted writes get the leader's values"
            );
        }
        log.truncate(common);
        self.notify(Event::StoreRewound);
        self.append(welcome.entries, clock_shift);
        let Some(log) = self.life.log() else { return };
        let commands = repair::replay(format, log, common.number, damaged);
        let values = if repairs {
            format.shifted(&welcome.values, clock_shift)
        } else {
            Bytes::new()
        };
        self.driver
            .repair(log, common.number, commands.freeze(), values);
    }
}
