//! Defines what nodes exchange for the cut-over of a warm-up. At the cut-over, a node stops copying
//! from its donor and starts to apply live writes.

use dynomite_protocol::received::Received;
use serde::{Deserialize, Serialize};

/// The point in the donor's replication stream at which a node that warms up switches to live
/// writes. At this point, the donor's store has executed exactly the writes in `received`. The
/// copying node applies the stream up to `offset`. It then applies the live writes that it has
/// buffered, except those in `received`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CutPoint {
    /// The donor's replication id. The copying store must be replicating under the same id.
    pub replication_id: String,
    /// The donor's replication offset, bytes.
    pub offset: u64,
    /// The number of keys in the donor's store at that point, in all databases that clients can
    /// select. Older engines count only database 0.
    pub keys: u64,
    /// The sequence numbers of the writes that the donor's engine had passed to its store.
    pub received: Received,
}

/// The addresses that a node's engine uses for its peers. They reveal whether the engine still
/// sends writes to the old address of a replaced pod. Such writes are lost, and an engine without
/// sequence numbers for writes does not notice that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RingView {
    /// The addresses of all nodes that the engine knows, including its own.
    pub addresses: Vec<String>,
}
