//! When a leader hands over, to which follower, and what a stopping leader keeps open until then.

use super::leader_execute_and_commit::moving;
use super::limits::{ALONE, HAND_BACK, SILENT};
use super::replica::{Duty, Replica};
use super::replica_silence::Peer;
use super::store::{OwnStore, StorePhase};
use crate::engine::Engine;
use crate::limits::TICK;
use crate::now::Now;
use crate::output::SessionId;
use crate::session::Session;

impl Replica {
    /// The follower that would lead best: its preference, whether a handover is due if the
    /// follower is preferred, and its id.
    pub(super) fn best_successor(&self) -> Option<(u64, bool, u64)> {
        let base = self.log.as_ref()?.base;
        let candidates = self
            .peers
            .iter()
            .filter(|peer| peer.votes)
            .filter_map(|peer| {
                let (follower, (stance, at)) = (moving(peer)?, peer.with_log()?);
                let is_calm = follower.age >= HAND_BACK && !stance.copied && !self.store.is_copied;
                // An older store may not know the effects of this store, so it leads at once.
                let is_older = stance.store_rank() < self.store.rank() && follower.has_confirmed;
                let is_due = (is_calm || is_older) && at.base == base && !stance.works;
                stance
                    .can_lead()
                    .then_some((at.base != base, (stance.preference, is_due, stance.id)))
            });
        candidates.min().map(|(_, best)| best)
    }

    /// Whether a new leader executes nothing yet, because a replica with an older store is about to
    /// join it and take over.
    pub(super) fn awaits_older_store(&self) -> bool {
        let mut voters = self
            .peers
            .iter()
            .filter(|peer| peer.votes)
            .filter_map(Peer::with_log);
        self.reign().is_some_and(|reign| reign.age < ALONE)
            && voters.any(|(it, _)| it.can_lead() && it.store_rank() < self.store.rank())
    }

    pub(super) fn consider_resigning(&mut self) {
        let Some(reign) = self.reign() else { return };
        let successor = self.best_successor();
        if let Some(ticks) = reign.resigning {
            let is_drained = matches!(
                self.store.phase(),
                StorePhase::Following | StorePhase::Attaching
            );
            if is_drained && self.followers_have_all() || ticks >= ALONE || self.is_stuck() {
                self.stop_duty();
                self.successor = successor.map_or((0, 0), |(.., id)| (id, SILENT));
            }
            return;
        }
        // A store may work unseen. Its request stalls the next leader too, so a new leader waits until
        // the request has timed out.
        let silent = self.store.pace.silent_ticks();
        let had_time = TICK * reign.age.saturating_sub(silent).max(silent) >= self.timeout;
        let is_unfit = !self.is_fit() && (had_time || !self.is_stuck()) || !self.votes;
        let yields = successor.is_some_and(|(preference, is_due, _)| {
            is_unfit || is_due && preference < self.stance().preference
        });
        if yields
            || !self.serves
            || self.store.declines && self.store.phase() == StorePhase::Leading
        {
            self.reign_mut()
                .into_iter()
                .for_each(|reign| reign.resigning = Some(0));
        }
    }

    /// Whether the process may end: no follower waits for entries, and the store has all of them.
    fn is_at_rest(&self) -> bool {
        let is_done = self
            .log
            .as_ref()
            .is_none_or(|log| self.applied == log.last());
        !matches!(self.duty, Duty::Leader(_)) && is_done || self.is_stuck()
    }

    pub(super) fn is_fit(&self) -> bool {
        !self.store.cannot_save && !self.is_stuck() && !self.deviates
    }
}

impl Engine {
    /// Whether a session must outlast the clients of a draining engine.
    pub(crate) fn is_needed_to_hand_over(&self, id: SessionId) -> bool {
        let is_store = self.sessions.get(id).is_some_and(Session::is_store);
        self.replica.holds_store() && (is_store || self.switch.hellos.contains_key(&id))
    }

    pub(super) fn close_when_handed_over(&mut self, now: Now) {
        if !self.draining || self.client_jobs > 0 {
            return;
        }
        if self.replica.serves {
            self.review_switch(now);
            self.order_is_due = true;
        } else if self.replica.is_at_rest() {
            for id in self.sessions.keys().collect::<Vec<_>>() {
                self.close_after_answers(id);
            }
        }
    }
}

impl OwnStore {
    /// Whether an answer goes into its entry. Once the store refuses a write because it cannot save,
    /// requests without an effect get no answer here, and go to the next leader.
    pub(super) fn answers_itself(&mut self, write: bool, answer: &[u8]) -> bool {
        let is_refused = answer.starts_with(b"-MISCONF");
        self.cannot_save |= is_refused;
        self.declines |= is_refused && self.has_substitute;
        !self.declines || write && !is_refused
    }
}
