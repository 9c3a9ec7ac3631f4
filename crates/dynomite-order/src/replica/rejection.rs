//! Repairs a replica's keys after its store has rejected a replicated command. This module has the
//! steps of both the replica and its leader. See [`rejection`](crate::rejection) for the design.

use bytes::Bytes;

use dynomite_protocol::order::LossCause;

use super::Replica;
use crate::driver::{Damage, Stage};
use crate::extension::{Event, Extension};
use crate::group::Peer;
use crate::interface::{Attempt, Protection, Recipient};
use crate::limits::STALL_TIMEOUT_TICKS;
use crate::log::{Entry, Log, last_ids};
use crate::message::{Body, PeerState, RepairRequest, Status};
use crate::request::answers;
use crate::rules::{epoch, reading};
use crate::state::Role;
use crate::store::{Dialect as _, Store, StorePhase};

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// Whether this request uses a key whose value may be wrong, because the store has rejected a
    /// replicated command.
    pub fn doubts(&self, payload: &Bytes) -> bool {
        self.driver.damage().is_some_and(|damage| {
            let keys = S::Dialect::keys(payload);
            keys.iter().any(|key| damage.keys().contains(key))
        })
    }

    pub(super) fn handle_rejection(&mut self) {
        // Invalidate the log position that is saved in the store, because it wrongly claims that
        // the store has executed the rejected command.
        self.change_data_id(0);
        let Some(log) = self.life.log() else { return };
        match self.store().phase() {
            StorePhase::Following => {}
            // Only record the failure, because the store's next event reports the store as lost.
            StorePhase::Detached => return self.note_failed_repair(),
            // Ignore the rejection, because it concerns data from before the current log.
            _ => return,
        }
        if let Err(why) = self.driver.note_rejection(self.now, log) {
            return self.give_up_repair(why);
        }
        self.election.end_candidacy();
        if self.role.leader().is_some() {
            self.step_down();
        }
        self.must_review = true;
    }

    fn note_failed_repair(&mut self) {
        let remote = self.remotes.states().map(PeerState::store_rank).max();
        self.driver
            .note_failed_repair(self.group.newest_store_rank().max(remote));
    }

    /// Stops trying to repair single keys. Only a full copy can then fix the store.
    fn give_up_repair(&mut self, why: &str) {
        self.note_failed_repair();
        let why = format!("it has rejected an effect of the leader's store, and {why}");
        self.lose_store(&why, false);
    }

    /// Takes the next step to repair the keys of a store that has rejected a replicated command.
    pub(super) fn advance_repair(&mut self) {
        let (Some(damage), Some(log)) = (self.driver.damage(), self.life.log()) else {
            return;
        };
        // Take each step only when the store is idle, because only then has it reported all its
        // rejections.
        let is_idle = self.store().is_idle();
        match (damage.stage(), log.repair_of(damage.span())) {
            (Stage::Asking(_), None) => self.ask_for_repair(is_idle),
            (Stage::Asking(_), Some(number)) if is_idle => self.driver.feed_repair(log, number),
            (Stage::Undoing, _) if is_idle => {
                self.driver.finish_undo();
                self.advance_repair();
            }
            (Stage::Repairing, _) if is_idle => {
                self.driver.finish_repair();
                // Use a new id for the store's data, so that files saved during the key repair are
                // not trusted after a restart. Their log position does not match their data.
                let data_id = self.incarnation.unique();
                self.change_data_id(data_id);
                self.must_review = true;
            }
            _ => {}
        }
    }

    fn ask_for_repair(&mut self, is_idle: bool) {
        let view = self.view();
        let is_stranded = epoch::mandate(&view).is_none() && !view.may_follow();
        let awaits_join = self.role.follower().is_some_and(|it| !it.has_joined());
        if self.lag.is_too_far() || is_stranded || self.life.log().is_some_and(Log::has_ended) {
            self.give_up_repair("no leader has the affected entries");
        } else if awaits_join && epoch::mandate(&view).is_none() {
            // Give up, because a replica with wrong keys cannot join the new leader. Nor may it
            // truncate its log and keep its own values, as it has not read the old home's final
            // entry. The shortened log could end in a term in which its own datacenter was the
            // home, which would let it campaign.
            self.give_up_repair("its datacenter has become the home before the repair");
        } else if let Some((leader, status)) = self.repairing_leader() {
            if !status.repairs_rejections {
                self.give_up_repair("the leader's engine is too old to repair single keys");
            } else if self.driver.take_due_request()
                && let Some(request) = self.repair_request()
            {
                self.out.send_to(leader, Body::Repair(request));
            }
        } else if is_idle && self.role.reader().is_none() && epoch::mandate(&view).is_some() {
            if self.driver.begin_undo() {
                return;
            }
            if self.keeps_confirmed_entries() {
                // Make a full copy, because a replica with wrong keys cannot join the new leader.
                // That leader has the confirmed entries, so the copy loses nothing.
                if awaits_join {
                    return self.give_up_repair("the leader has changed before the repair");
                }
                if !self.is_beyond_repair() {
                    return;
                }
                let log = self.life.log();
                match log.map(|log| self.driver.feed_rest(log)) {
                    Some(Some(true)) => return,
                    Some(Some(false)) => {}
                    _ => return self.give_up_repair("the affected keys are unknown"),
                }
            }
            let ticket = self.incarnation.unique();
            if !self
                .life
                .log()
                .is_some_and(|log| self.driver.begin_salvage(log, ticket))
            {
                self.give_up_repair("its leader is gone in the middle of a flush");
            }
        }
    }

    /// Whether this replica has confirmed entries that its store has not executed. A commit may
    /// have counted these confirmations, so the entries must not be dropped.
    fn keeps_confirmed_entries(&self) -> bool {
        self.is_ahead_of_store() && self.protections.has(Protection::ConfirmedEntries)
    }

    /// Whether no replica can have the right values for the damaged keys any more. A replica with
    /// those values would have become leader by now.
    fn is_beyond_repair(&self) -> bool {
        let is_spent = |peer: &Peer| {
            let status = peer.heard();
            status.is_some_and(|it| it.state.volume.files_of.is_none())
                || peer.is_given_up(&self.config)
        };
        self.election.ticks_leaderless() >= 2 * STALL_TIMEOUT_TICKS
            && self.group.peers().all(is_spent)
    }

    /// Returns the leader to ask for the right values of the damaged keys. It is the leader that
    /// this replica has joined or, outside the home, the home's leader.
    fn repairing_leader(&self) -> Option<(Recipient, &Status)> {
        if self.role.reader().is_some() {
            let (caller, _) = reading::leader(&self.view())?;
            let status = self.remotes.get(caller)?.peer().status()?;
            return Some((Recipient::Channel(caller), status));
        }
        let follower = self.role.follower().filter(|it| it.has_joined());
        let peer = follower.and_then(|it| it.leader_in(&self.group))?;
        Some((Recipient::Peer(peer.id()), peer.status()?))
    }

    fn repair_request(&self) -> Option<RepairRequest> {
        let (damage, log) = (self.driver.damage()?, self.life.log()?);
        let is_open =
            matches!(damage.stage(), Stage::Asking(_)) && log.repair_of(damage.span()).is_none();
        is_open.then(|| RepairRequest::new(log, damage.span()))
    }

    pub(super) fn handle_repair_request(&mut self, sender: Recipient, request: RepairRequest) {
        match &mut self.role {
            // Refuse, because the log is closed for a planned change of home, and accepts no more
            // writes.
            Role::Leader(leader) if leader.term().heir().is_some() => {
                self.out.send_to(sender, Body::RepairRefused(request));
            }
            Role::Leader(leader) => leader.request_repair(sender, request),
            _ => {}
        }
    }

    pub(super) fn handle_refused_repair(&mut self, request: RepairRequest) {
        if self.repair_request() == Some(request) {
            self.give_up_repair("the affected keys are too many, too large, or no longer known");
        }
    }

    /// Passes key values that the store has read to the task that has requested them. That task
    /// either keeps a damaged store's own values (a salvage), merges this replica's writes at the
    /// leader, or repairs a follower's keys.
    pub(super) fn handle_dump(&mut self, ticket: u64, values: Option<Bytes>) {
        if self.driver.damage().map(Damage::stage) == Some(Stage::Salvaging(ticket)) {
            return match values {
                Some(values) => self.salvage(values),
                None => self.give_up_repair("the affected keys are too large"),
            };
        }
        if self.role.follower().is_some() {
            return self.send_values(Attempt(ticket), values);
        }
        if let (Role::Leader(leader), Some(log)) = (&mut self.role, self.life.log())
            && let Some(entry) = leader.handle_dump(self.now, ticket, values, log, &mut self.out)
        {
            self.write_entry(entry, None);
        }
    }

    /// Makes the log match a store that has rejected a command, when no leader can repair the
    /// store. Replaces the entries that the store may have rejected, and all later entries, with
    /// one uncommitted entry that holds the store's `values`. If those entries were confirmed, they
    /// stay and the new entry follows them, so only the rejected command is lost.
    fn salvage(&mut self, values: Bytes) {
        self.step_down();
        let keeps_entries = self.keeps_confirmed_entries();
        if keeps_entries {
            self.note_loss(LossCause::Rejected, 0);
        }
        let (Some(damage), Some(log)) = (self.driver.damage(), self.life.log_mut()) else {
            return;
        };
        let mut span = damage.span();
        if keeps_entries {
            span.after = span.last;
        }
        // Fail the dropped entries' requests with an unknown outcome. They may have taken effect,
        // so they must not be executed again.
        let mut ids = last_ids(log.within(span));
        if !self.protections.has(Protection::SalvagedIds) {
            ids.clear();
        }
        let answers = answers::unknown::<S::Dialect>(&ids);
        log.truncate(log.position_at(span.after).entry());
        self.pending.forget_answers_after(span.after);
        self.notify(Event::StoreRewound);
        self.late_term.leader = self.incarnation.unique();
        self.write_entry(Entry::repairing(span.after, values.clone(), answers), None);
        self.driver.feed_salvaged(span.after, values);
        self.must_review = true;
    }

    fn change_data_id(&mut self, data_id: u64) {
        if let Some(volume) = &mut self.volume {
            volume.change_data_id(data_id);
        }
    }
}
