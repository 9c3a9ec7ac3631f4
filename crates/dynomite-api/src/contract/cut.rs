//! The point at which a node that warms up takes over from its donor.

use dynomite_protocol::received::Received;
use serde::{Deserialize, Serialize};

/// A point in the donor's stream, between two writes: the store has executed exactly the writes in
/// `received`. The copying node applies the stream up to `offset`, then its captured writes that
/// are not in `received`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CutPoint {
    /// The donor's replication id; the copy must follow this one.
    pub replication_id: String,
    /// The donor's replication offset, bytes.
    pub offset: u64,
    /// Keys in all databases of the clients at that moment; older engines count only database 0.
    pub keys: u64,
    /// The writes that the donor's engine had passed to the store.
    pub received: Received,
}

/// The addresses at which a node's engine looks for its peers. A replaced pod has a new address,
/// and engines without numbered writes do not notice writes lost at the old address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RingView {
    /// The addresses in the engine's ring map, its own included.
    pub addresses: Vec<String>,
}
