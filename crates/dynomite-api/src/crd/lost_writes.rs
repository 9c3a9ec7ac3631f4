//! The lasting record of acknowledged writes that a ring has lost.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The acknowledged writes that the ring has lost, or may have lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LostWritesStatus {
    /// The sum of the known numbers. It never falls.
    pub writes: u64,
    /// The last losses, oldest first.
    pub last: Vec<LossStatus>,
}

/// One loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LossStatus {
    /// Its id.
    pub id: String,
    /// When it last happened.
    pub at: Time,
    /// The node that it concerns.
    pub node: String,
    /// The reason of its Event.
    pub reason: LossReason,
    /// How many writes are lost at most; 0 if that is unknown.
    pub writes: u64,
    /// What has happened.
    pub message: String,
}

/// The kind of a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum LossReason {
    /// Another write of the same key has won.
    WritesConflicted,
    /// The only data with the writes was given up.
    WritesDropped,
    /// The loss is possible, but not certain.
    WritesPossiblyLost,
}
