//! What the move of a range needs of the order: terms, effects, and a place in the hellos.

use bytes::Bytes;
use dynomite_order::{Store as _, StorePhase};
use dynomite_protocol::order::Term;

use super::Ordered;
use crate::interface::SessionId;
use crate::link::{Links, Stance};
use crate::replicate::context::Context;
use crate::store::Stamp;

impl Ordered {
    /// The elected term in which the own store leads.
    pub(crate) fn leading_term(&self) -> Option<Term> {
        self.replica
            .elected_term()
            .filter(|_| self.replica.store().phase() == StorePhase::Leading)
    }

    /// Whether the replica leads this term, or has joined its leader and keeps up.
    pub(crate) fn is_level_in(&self, term: Term) -> bool {
        self.position()
            .is_some_and(|it| it.level && it.term == term)
    }

    /// Tells the store which stamped writes it may execute.
    pub(super) fn renew_stamp(&mut self) {
        if let Some(epoch) = self.stance().map(|it| it.map.epoch) {
            let term = self.replica.elected_term();
            self.replica
                .store_mut()
                .moves_mut()
                .set_stamp(Stamp { epoch, term });
        }
    }

    /// A leader with a task does not hand back to the preferred rack, because an election ends the task.
    pub(crate) fn set_task(&mut self, exists: bool) {
        self.replica.store_mut().moves_mut().set_task(exists);
    }

    pub(crate) fn tap_effects(&mut self, is_on: bool) {
        self.replica.store_mut().moves_mut().tap(is_on);
    }

    /// The effects of the leading store since the last call, while they are tapped.
    pub(crate) fn take_tapped_effects(&mut self) -> Vec<Bytes> {
        self.replica.store_mut().moves_mut().take_tapped()
    }

    /// The stance that the peers were last told.
    pub(crate) fn stance(&self) -> Option<&Stance> {
        self.switch.stance()
    }

    /// On every connection, the stance precedes all later requests.
    pub(crate) fn set_stance(&mut self, cx: &mut Context<'_>, stance: Stance) {
        self.switch.set_stance(cx, stance);
    }

    /// The stance of each connected engine.
    pub(crate) fn heard_stances(&self) -> impl Iterator<Item = (SessionId, Option<&Stance>)> {
        self.switch
            .coordinators()
            .map(|id| (id, self.stance_of(id)))
    }

    /// The stance of each other engine in the seeds of this datacenter.
    pub(crate) fn listed_stances<'a>(
        &'a self,
        links: &'a Links,
    ) -> impl Iterator<Item = Option<&'a Stance>> {
        links.local_peers().map(|link| {
            let seed = link.peer()?;
            self.stance_of(self.switch.session_of(&seed.rack, seed.token)?)
        })
    }

    pub(crate) fn stance_of(&self, id: SessionId) -> Option<&Stance> {
        self.switch.hello_of(id)?.stance.as_ref()
    }
}
