//! Decides whether this node may act as a donor, so that a peer can copy it.

use dynomite_api::Token;
use dynomite_api::contract::HomeRole;
use jiff::Timestamp;

use super::View;
use crate::context::Context;
use crate::copy_refusal::CopyRefusal;
use crate::state::State;

impl View<'_> {
    /// Whether a peer may start to copy this node.
    pub(crate) fn may_be_copied(
        &self,
        now: Timestamp,
        cluster_uid: &str,
        token: Token,
    ) -> Result<(), CopyRefusal> {
        let cx = self.cx;
        let desired = cx.desired.get().ok_or(CopyRefusal::NoDocument)?;
        if desired.cluster.uid != cluster_uid {
            return Err(CopyRefusal::OtherCluster(desired.cluster.uid.clone()));
        }
        if desired.node.token != token {
            return Err(CopyRefusal::OtherToken(desired.node.token));
        }
        if !desired.serve && !self.state.is_held_in_sync() {
            return Err(CopyRefusal::NotServing);
        }
        let hold = desired.hold.as_ref();
        let exchanged = desired.serve && hold.is_some_and(|hold| hold.ring);
        if exchanged && desired.donors.is_empty() && cx.desired.has_replicas() {
            return Err(CopyRefusal::Exchanged);
        }
        if matches!(self.state, State::Held(hold) if !hold.is_in_sync()) {
            return Err(CopyRefusal::HeldAlone);
        }
        if self.renewal.is_leaving() {
            return Err(CopyRefusal::MissedWrites);
        }
        self.check_healthy(now)
            .map_err(|(reason, message)| CopyRefusal::Unhealthy(reason, message))?;
        let order = cx.order_facts();
        // Refuse at once if the store has lost the replication stream from its own engine. Such a
        // store refuses replicas, and the peer would notice that only when its copy times out.
        let is_cut_off = cx.store.last().is_some_and(|it| it.is_fed)
            && order.is_some_and(|it| it.position.is_none());
        if order.is_some_and(|it| it.needs_copy && (it.home.is_some() || is_cut_off)) {
            return Err(CopyRefusal::NeedsCopy);
        }
        // Outside the home datacenter, refuse until this node has caught up with the home. Only the
        // home can tell it that its own fresh copy is too old. Otherwise nodes with such stale
        // copies could copy each other for ever.
        if cx.follows_home() && order.is_some_and(|it| !it.majority && !it.refuses_quorum) {
            return Err(CopyRefusal::BehindHome);
        }
        Ok(())
    }

    /// Whether a node of another datacenter may start to copy this node.
    pub(crate) fn may_be_copied_remotely(
        &self,
        now: Timestamp,
        token: Token,
    ) -> Result<(), CopyRefusal> {
        let cx = self.cx;
        let desired = cx.desired.get().ok_or(CopyRefusal::NoDocument)?;
        self.may_be_copied(now, &desired.cluster.uid, token)?;
        if cx.home_facts().is_none() || cx.follows_home() {
            return Err(CopyRefusal::NotHome);
        }
        // Require a majority, because this node's last log entries may otherwise never commit. A
        // copy that contains such entries could not follow the log.
        let has_majority = cx.order_facts().is_some_and(|it| it.majority);
        (has_majority || has_handed_over(cx))
            .then_some(())
            .ok_or(CopyRefusal::NoMajority)
    }
}

/// Whether this datacenter is handing the role of home to another datacenter, and has committed its
/// last log entry. Its nodes then report no majority, but the new home may still need to copy them.
fn has_handed_over(cx: &Context) -> bool {
    let position = cx.order_facts().and_then(|it| it.position);
    cx.home_facts()
        .is_some_and(|it| it.role == HomeRole::HandingOver)
        && position.is_some_and(|it| it.term.heir().is_some() && it.committed == it.last)
}
