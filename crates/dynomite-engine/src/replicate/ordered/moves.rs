//! Gives a rescale what it needs from leader-based replication to migrate a range of keys: the
//! leader's term, the changes that writes have made, and a status field in the `Hello` messages
//! between engines.

use bytes::Bytes;
use dynomite_protocol::order::Term;

use super::Replica;
use super::switch::Switch;
use crate::interface::SessionId;
use crate::link::{Links, MapStatus};
use crate::replicate::context::Context;

pub(crate) struct MoveSupport<'a> {
    pub(super) replica: &'a mut Replica,
    pub(super) switch: &'a mut Switch,
}

impl MoveSupport<'_> {
    /// Whether the replica is the leader of this term, or follows that leader and is in sync.
    pub(crate) fn is_in_sync_during(&self, term: Term) -> bool {
        self.replica
            .position()
            .is_some_and(|it| it.in_sync && it.term == term)
    }

    /// Stops the leader from transferring leadership to the preferred rack, because an election
    /// aborts a key migration.
    pub(crate) fn pin_leader(&mut self, is_pinned: bool) {
        self.replica.pin_leader(is_pinned);
    }

    pub(crate) fn set_map_epoch(&mut self, epoch: Option<u64>) {
        self.replica.set_map_epoch(epoch);
    }

    pub(crate) fn tap_effects(&mut self, is_on: bool) {
        self.replica.store_mut().moves_mut().tap(is_on);
    }

    /// The replicated commands (effects) of the writes that the leader's store has executed since
    /// the last call. They are collected only after `tap_effects(true)`.
    pub(crate) fn take_tapped_effects(&mut self) -> Vec<Bytes> {
        self.replica.store_mut().moves_mut().take_tapped()
    }

    /// The rescale status that was last sent to the peers.
    pub(crate) fn status(&self) -> Option<&MapStatus> {
        self.switch.map_status()
    }

    /// Sends a new rescale status to the peers. On every connection it arrives before all later
    /// requests.
    pub(crate) fn set_status(&mut self, cx: &mut Context<'_>, status: MapStatus) {
        self.switch.set_map_status(cx, status);
    }

    /// The rescale status of each connected engine.
    pub(crate) fn heard_statuses(&self) -> impl Iterator<Item = (SessionId, Option<&MapStatus>)> {
        self.switch
            .coordinators()
            .map(|id| (id, self.status_of(id)))
    }

    /// The rescale status of each other engine that the peer list has for this datacenter.
    pub(crate) fn listed_statuses<'a>(
        &'a self,
        links: &'a Links,
    ) -> impl Iterator<Item = Option<&'a MapStatus>> {
        links.local_peers().map(|link| {
            let seed = link.peer()?;
            self.status_of(self.switch.session_of(&seed.rack, seed.token)?)
        })
    }

    pub(crate) fn status_of(&self, id: SessionId) -> Option<&MapStatus> {
        self.switch.hello_of(id)?.map_status.as_ref()
    }
}
