//! The persistent record of acknowledged writes that a ring has lost.

use dynomite_protocol::order::Loss;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::contract::{ConsistencyLevel, LossReason, explain_loss};

/// The acknowledged writes that the ring has lost, or may have lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LostWritesStatus {
    /// The total of lost writes, where known. It never decreases.
    pub writes: u64,
    /// The last losses, oldest first.
    pub last: Vec<LossStatus>,
}

/// One incident of lost writes.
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

impl LossStatus {
    /// The status for an engine's loss record about `node`, in a ring whose write consistency is
    /// `level`. `None` if that consistency level prevents the loss.
    pub fn of(loss: &Loss, node: String, level: ConsistencyLevel) -> Option<Self> {
        let (reason, message) = explain_loss(loss, &node, level)?;
        Some(Self {
            id: format!("{:016x}", loss.id),
            at: Time(Timestamp::from_millisecond(loss.at.try_into().ok()?).ok()?),
            node,
            reason,
            writes: loss.writes,
            message,
        })
    }
}
