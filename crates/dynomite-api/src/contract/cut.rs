//! The cut-over of a warm-up: the point at which a node stops copying its donor and applies live
//! writes.

use dynomite_protocol::received::Received;
use serde::{Deserialize, Serialize};

/// A point in the donor's replication stream, between two writes, at which the donor's store has
/// executed exactly the writes in `received`. The copying node applies the stream up to `offset`.
/// It then applies the live writes that it has buffered, except those in `received`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CutPoint {
    /// The donor's replication id. The copying store must be replicating under the same id.
    pub replication_id: String,
    /// The donor's replication offset, bytes.
    pub offset: u64,
    /// The number of keys at that moment, in all databases that clients can select; older engines
    /// count only database 0.
    pub keys: u64,
    /// The writes that the donor's engine had passed to the store.
    pub received: Received,
}

/// The addresses that a node's engine uses for its peers. A replaced pod has a new address, and an
/// engine that does not number its writes does not notice that writes to the old address are lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RingView {
    /// The addresses in the engine's ring map, its own included.
    pub addresses: Vec<String>,
}
