//! Defines the results and errors of a warm-up's *cut* (cutover). Up to that point, a node gets its
//! writes from the donor's copy of the data. After it, the node applies live writes.

use dynomite_protocol::received::Received;

use super::run_state::RunState;
use crate::limits::MAX_CUTS;

/// The state of the donor's store at a point between two writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cut {
    pub replication_id: String,
    /// The store's replication offset, in bytes.
    pub offset: u64,
    /// The number of keys in database 0.
    pub keys: u64,
    /// Exactly the writes that the store had executed at that point. They are identified by the
    /// sequence numbers that their senders gave them.
    pub received: Received,
}

/// Why this node cannot be a donor now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CutRefused {
    /// The node is itself warming up, so its store may lack writes that its engine is still
    /// buffering.
    #[error("this node is {0}, not NORMAL: use another donor, or wait until it serves")]
    State(RunState),
    #[error("the store is not connected, or is overloaded: wait for it, or use another donor")]
    Store,
    #[error("writes that were held back are still on their way to the store: try again")]
    Held,
    #[error("{0}")]
    NotCounted(NotCounted),
    #[error("{MAX_CUTS} warm-up cutovers are already in progress: try again")]
    Busy,
    #[error("the store's answer to INFO has no replication offset of a primary: {0}")]
    Answer(String),
}

/// The error that the named node does not give its writes sequence numbers. Without them, nobody
/// can tell which of its writes a donor's copy contains.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0} does not number its writes (it is Netflix's engine, or an old release of this one): \
     a warm-up's cutover is exact only if all engines of the datacenter number their writes"
)]
pub struct NotCounted(pub String);

/// Why the writes that a node has buffered during its warm-up cannot be applied on top of the
/// donor's copy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotCaptured {
    #[error("this node is {0}: writes are held back for a warm-up only in WRITES_ONLY")]
    State(RunState),
    #[error(
        "writes were refused since WRITES_ONLY began (they waited for longer than the timeout, \
         or were too many): go back to STANDBY and begin again"
    )]
    Void,
    /// The donor uses leader-based replication, but this engine was not given the address from
    /// which its store would replicate.
    #[error(
        "the donor uses one order, and this node's sidecar is too old for that: upgrade its pod"
    )]
    NoFeed,
    /// Some writes are neither in the donor's copy nor in this node's buffer. The string names
    /// their sender, a node that has no connection to this node.
    #[error("writes of {0} from before the cutover are still on their way: retrying the cutover")]
    NotCovered(String),
    #[error("{0}")]
    NotCounted(NotCounted),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Committed {
    /// How many of the writes that were buffered during the warm-up were sent to the store.
    pub applied: usize,
    /// How many buffered writes were dropped because the donor's copy has them already.
    pub dropped: usize,
}
