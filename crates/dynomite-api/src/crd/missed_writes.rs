//! The persistent count of the writes that other datacenters have missed, in a ring without a home
//! datacenter.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The writes of this ring that another datacenter has missed, or may have missed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissedWritesStatus {
    /// The datacenter's name.
    pub datacenter: String,
    /// The number of writes. It never decreases.
    pub writes: u64,
    /// The engines' counters that `writes` already includes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub counted: Vec<EngineCountStatus>,
}

/// One engine's counter of missed writes, which a restart resets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EngineCountStatus {
    /// The node's name.
    pub node: String,
    /// The id of the engine's run.
    pub incarnation: String,
    /// The number of writes.
    pub writes: u64,
}
