//! Lists the reasons for which a donor refuses to be copied.

use dynomite_api::Token;

use crate::copy_memory::NoRoomForCopy;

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
    #[error("the ring's data is being replaced, so no node may copy it")]
    Exchanged,
    #[error("this node is held alone, and misses the writes of the other nodes")]
    HeldAlone,
    #[error("this node has missed writes and is about to warm up again")]
    MissedWrites,
    #[error("this node needs a copy itself")]
    NeedsCopy,
    #[error("this node has not caught up with the home yet")]
    BehindHome,
    #[error("this node's datacenter is not the home")]
    NotHome,
    #[error("this node is not part of a majority in the home")]
    NoMajority,
    #[error("this node does not serve: {0}: {1}")]
    Unhealthy(&'static str, String),
    #[error(transparent)]
    Memory(#[from] NoRoomForCopy),
}
