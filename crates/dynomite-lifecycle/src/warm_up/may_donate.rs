//! Whether a peer may use this node as its donor.

use dynomite_api::Token;
use jiff::Timestamp;

use crate::lifecycle::Lifecycle;
use crate::state::State;
use crate::warm_up::donor_memory::NoRoomForCopy;

/// Why a peer may not copy this node. The peer then tries the next donor.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CopyRefusal {
    #[error("this node has no desired document")]
    NoDocument,
    /// The node belongs to the cluster with this UID, and the peer does not.
    #[error("this node belongs to cluster {0:?}")]
    OtherCluster(String),
    #[error("this node has token {0}")]
    OtherToken(Token),
    /// The operator has not let the node serve.
    #[error("this node does not serve")]
    NotServing,
    #[error("the ring's data is being exchanged, so no node may copy it")]
    Exchanged,
    #[error("this node is held alone, and misses the writes of the other nodes")]
    HeldAlone,
    #[error("this node has missed writes and is about to warm up again")]
    MissedWrites,
    #[error("this node does not serve: {0}: {1}")]
    Unhealthy(&'static str, String),
    #[error(transparent)]
    Memory(#[from] NoRoomForCopy),
}

impl Lifecycle {
    /// Whether a peer may start to copy this node.
    pub fn may_be_copied(
        &self,
        now: Timestamp,
        cluster_uid: &str,
        token: Token,
    ) -> Result<(), CopyRefusal> {
        let desired = self.desired().ok_or(CopyRefusal::NoDocument)?;
        if desired.cluster.uid != cluster_uid {
            return Err(CopyRefusal::OtherCluster(desired.cluster.uid.clone()));
        }
        if desired.node.token != token {
            return Err(CopyRefusal::OtherToken(desired.node.token));
        }
        if !desired.serve && !self.is_held_whole() {
            return Err(CopyRefusal::NotServing);
        }
        let hold = desired.hold.as_ref();
        let exchanged = desired.serve && hold.is_some_and(|hold| hold.ring);
        if exchanged && desired.donors.is_empty() && self.has_replicas() {
            return Err(CopyRefusal::Exchanged);
        }
        if let State::Held { whole: false, .. } = self.state {
            return Err(CopyRefusal::HeldAlone);
        }
        if self.is_leaving_to_renew() {
            return Err(CopyRefusal::MissedWrites);
        }
        self.is_healthy(now)
            .map_err(|(reason, message)| CopyRefusal::Unhealthy(reason, message))
    }

    /// Whether a running copy of this node may continue. Bad health loses no write, so it does not
    /// end the copy. The loss of the proof does.
    pub fn donates(&self) -> bool {
        matches!(self.state, State::Open { .. }) || self.is_held_whole()
    }
}
