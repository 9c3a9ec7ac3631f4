//! The lasting record of acknowledged writes that a ring has lost.

use dynomite_protocol::order::{Loss, LossCause};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::contract::ConsistencyLevel;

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

impl LossStatus {
    /// An engine's record about `node`, in a ring that writes at this level. `None` if that level prevents the loss.
    pub fn of(loss: &Loss, node: String, level: ConsistencyLevel) -> Option<Self> {
        use LossReason::{WritesConflicted, WritesDropped, WritesPossiblyLost};
        let writes = loss.writes;
        let (reason, what) = match loss.cause {
            LossCause::Conflict => (
                WritesConflicted,
                format!(
                    "{writes} writes at DC_ONE are lost, because both sides of a partition wrote their keys, and the values of node {node} stayed"
                ),
            ),
            LossCause::Unmerged => (
                WritesDropped,
                format!(
                    "up to {writes} writes at DC_ONE are lost, because only node {node} had them, and no leader could merge them"
                ),
            ),
            LossCause::Unshared => (
                WritesPossiblyLost,
                format!(
                    "up to {writes} writes at DC_ONE may be lost, because node {node} stopped or lost its store before another replica was known to have them"
                ),
            ),
            LossCause::Ended if level != ConsistencyLevel::DcOne => {
                return None;
            }
            LossCause::Ended => (
                WritesPossiblyLost,
                format!(
                    "the last writes at DC_ONE may be lost, because node {node} ended without passing them on"
                ),
            ),
            LossCause::GivenUp => (
                WritesPossiblyLost,
                format!(
                    "the last writes may be lost, because node {node} went on without the replicas that may have had them"
                ),
            ),
            LossCause::Rejected => (
                WritesPossiblyLost,
                format!(
                    "the keys of one command may be wrong, because the store of node {node} rejected it, and the leader failed before their repair"
                ),
            ),
            LossCause::Other => (
                WritesPossiblyLost,
                format!("node {node} reports lost writes: see its engine's log"),
            ),
        };
        Some(Self {
            id: format!("{:016x}", loss.id),
            at: Time(Timestamp::from_millisecond(loss.at.try_into().ok()?).ok()?),
            node,
            reason,
            writes,
            message: what,
        })
    }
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
