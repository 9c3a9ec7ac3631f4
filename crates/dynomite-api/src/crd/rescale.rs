//! A rescale (a change of `nodesPerRack`): its settings, its progress, and the resulting key
//! ranges.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Token;

/// How keys move when nodesPerRack changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.maxBytesPerSecond) || (isQuantity(string(self.maxBytesPerSecond)) && quantity(string(self.maxBytesPerSecond)).compareTo(quantity('64Ki')) >= 0)").message("rescale.maxBytesPerSecond must be at least 64Ki, such as 50Mi: to stop the copy, set rescale.paused")
)]
pub struct RescaleSpec {
    /// `true` pauses the rescale, and discards the unfinished copy of a key range. Ranges that have
    /// moved stay with their new nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// The bandwidth for moving keys, such as 50Mi. Absent: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes_per_second: Option<Quantity>,
    /// `true` lets a ring grow from one node per rack although that breaks some requests. Afterwards,
    /// the keys of a transaction, a script or a command such as RENAME need a common hash tag.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_separate_keys: bool,
}

/// A rescale in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RescaleStatus {
    /// The nodes per rack before the change.
    pub from: u32,
    /// The nodes per rack afterwards.
    pub to: u32,
    /// What the rescale does or waits for, in one `CamelCase` word.
    pub reason: String,
    /// The reason in full.
    pub message: String,
    /// How much of the data that must move has moved.
    pub percent: u32,
    /// The key ranges that have yet to move, including the current one.
    pub moves_left: u32,
    /// The range that moves now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving: Option<MoveStatus>,
    /// The speed of the current copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// An estimate of the time that the remaining copies take at that speed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds_left: Option<u64>,
    /// Why the last attempt to move a key range failed. A success clears it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<String>,
    /// When the values last changed. During a copy they change every 5 s at most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updated_at: Option<Time>,
}

/// A key range that moves from one pod ordinal to another, in all racks at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MoveStatus {
    /// The ordinal of the pods that the range leaves.
    pub source: u32,
    /// The ordinal of the pods that receive it.
    pub target: u32,
    /// The range begins after this hash.
    pub after: Token,
    /// The last hash of the range.
    pub end: Token,
}

/// A range of key hashes. It starts after the end of the previous range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RangeStatus {
    /// The last hash of the range. Backups and token-aware clients see it as the nodes' token.
    pub end: Token,
    /// The owners' token in status.tokens and status.racks.
    pub token: Token,
}
