//! Turns an engine's report of lost writes into a message for an administrator.

use dynomite_protocol::order::{Loss, LossCause};
use serde::{Deserialize, Serialize};

use super::ConsistencyLevel;

/// How acknowledged writes were lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "crd", derive(schemars::JsonSchema))]
pub enum LossReason {
    /// The writes lost a conflict with another write of the same key.
    WritesConflicted,
    /// The only data that contained the writes was discarded.
    WritesDropped,
    /// The loss is possible, but not certain.
    WritesPossiblyLost,
}

/// Explains a loss of writes on `node`, as a reason and a message. `level` is the ring's write
/// consistency. Returns `None` if no acknowledged write can be lost in this way at that level.
pub fn explain_loss(
    loss: &Loss,
    node: &str,
    level: ConsistencyLevel,
) -> Option<(LossReason, String)> {
    use LossReason::{WritesConflicted, WritesDropped, WritesPossiblyLost};
    let writes = loss.writes;
    Some(match loss.cause {
        LossCause::Conflict => (
            WritesConflicted,
            format!(
                "{writes} writes at DC_ONE are lost, because both sides of a partition wrote their keys, and the values of node {node} were kept"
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
                "the last writes at DC_ONE may be lost, because node {node} stopped without replicating them"
            ),
        ),
        LossCause::GivenUp => (
            WritesPossiblyLost,
            format!(
                "the last writes may be lost, because node {node} continued without the replicas that may have had them"
            ),
        ),
        LossCause::Rejected => (
            WritesPossiblyLost,
            format!(
                "the keys of one command may be wrong, because the store of node {node} rejected it, and the leader failed before it had repaired them"
            ),
        ),
        LossCause::Other => (
            WritesPossiblyLost,
            format!("node {node} reports lost writes: see its engine's log"),
        ),
    })
}
