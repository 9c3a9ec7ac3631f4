//! The parts of the node record that describe a load.

use dynomite_api::contract::RestoreGoal;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The record of the last load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LoadRecord {
    /// [`RestoreOrder::restore`](dynomite_api::contract::RestoreOrder::restore).
    pub restore: String,
    /// [`RestoreOrder::attempt`](dynomite_api::contract::RestoreOrder::attempt).
    pub attempt: u32,
    /// [`RestoreOrder::goal`](dynomite_api::contract::RestoreOrder::goal).
    pub goal: RestoreGoal,
    pub began: Timestamp,
    pub stage: LoadStage,
}

/// The result of a load that has begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum LoadStage {
    /// No result yet: the store holds neither the old data nor the backup.
    Begun,
    /// The store has loaded all data.
    Done {
        /// Keys in the store then.
        keys: u64,
    },
    Failed {
        /// The reason, one word.
        reason: String,
        message: String,
        /// Whether another attempt may succeed.
        retry: bool,
    },
}

/// The node's own data, saved before a load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PreviousRecord {
    /// [`RestoreOrder::restore`](dynomite_api::contract::RestoreOrder::restore) of the load.
    pub restore: String,
    pub keys: u64,
    pub expiring: u64,
    /// Whether the data had no proof while a replica might have newer data. A revert to it then
    /// gives no proof either.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unproven: bool,
}
