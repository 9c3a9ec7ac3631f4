//! What a replica and its leader do when the replica's store has rejected an effect. See
//! [`rejection`](crate::rejection) for the design.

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
    /// Whether this request uses a key whose value in the store may be wrong.
    pub fn doubts(&self, payload: &Bytes) -> bool {
        self.driver.damage().is_some_and(|damage| {
            let keys = S::Dialect::keys(payload);
            keys.iter().any(|key| damage.keys().contains(key))
        })
    }

    pub(super) fn handle_rejection(&mut self) {
        // Invalidate the applied position, which wrongly claims that the store has the rejected
        // effect.
        self.change_data_id(0);
        let Some(log) = self.life.log() else { return };
        match self.store().phase() {
            StorePhase::Following => {}
            // The next event reports the store as lost.
            StorePhase::Detached => return self.note_failed_repair(),
            // The rejection concerns data from before the current log.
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

    /// Abandons the repair. Only a full copy can fix the store.
    fn give_up_repair(&mut self, why: &str) {
        self.note_failed_repair();
        let why = format!("it has rejected an effect of the leader's store, and {why}");
        self.lose_store(&why, false);
    }

    /// Takes the next step towards the repair of a damaged store.
    pub(super) fn advance_repair(&mut self) {
        let (Some(damage), Some(log)) = (self.driver.damage(), self.life.log()) else {
            return;
        };
        // An idle store has reported all its rejections.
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
                // Use a new data id, because files that were saved during the repair have an
                // applied position that their data does not match.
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
            // A replica with a damaged store cannot join a leader. A former reader that has not
            // read the old home's seal must not salvage either. Its shortened log could end in an
            // earlier epoch of its own datacenter, which would let it campaign.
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
                // A replica with a damaged store cannot join the new leader. That leader has the
                // confirmed entries, so a full copy loses nothing.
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

    /// Whether this replica has entries that it confirmed on receipt. A commit may have counted
    /// them, so a salvage must not drop them.
    fn keeps_confirmed_entries(&self) -> bool {
        self.is_ahead_of_store() && self.protections.has(Protection::ConfirmedEntries)
    }

    /// Whether no replica can have the right values any more. A replica with those values would
    /// have become leader by now.
    fn is_beyond_repair(&self) -> bool {
        let is_spent = |peer: &Peer| {
            let status = peer.heard();
            status.is_some_and(|it| it.state.volume.files_of.is_none())
                || peer.is_given_up(&self.config)
        };
        self.election.ticks_leaderless() >= 2 * STALL_TIMEOUT_TICKS
            && self.group.peers().all(is_spent)
    }

    /// The leader to ask for a repair: the leader that this replica has joined, or the home's
    /// leader for a reader.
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
            // The log takes no writes once it is sealed for a switchover.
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

    /// Passes the values that the store has read to the salvage, merge or repair that has requested
    /// them.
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

    /// Replaces the entries in doubt, and all later entries, by one entry of an unelected term with
    /// the store's `values`. If those entries were confirmed, they stay and the new entry follows
    /// them, so only the rejected effect is lost.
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
        // The dropped entries' requests may have taken effect. So they fail with an unknown
        // outcome, and are not executed again.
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
