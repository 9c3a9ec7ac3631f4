//! The recovery of a token when none of its replicas can prove that its data is complete.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What happens when no node of a token can prove that its data is complete, for example after all
/// were down. Once all its nodes have reported, the one with the freshest data serves. These fields
/// apply while a node is missing that may have fresher data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecoverySpec {
    /// How long the token waits for the missing nodes before `afterwards` applies, seconds.
    #[serde(default = "default_wait_seconds")]
    #[schemars(range(min = 0, max = 604_800))]
    pub wait_seconds: u32,
    /// The action after the wait. Serve: the freshest of the nodes that reported serves. Ask: the
    /// token waits until a missing node is back, or you decide. A ring with durability Disk
    /// always asks. Absent: Ask, but Serve with `write: DC_ONE`, without persistence, and for
    /// memcached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Afterwards")]
    pub afterwards: Option<Afterwards>,
}

/// The action when a missing node does not come back in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Afterwards {
    /// The freshest of the nodes that reported serves.
    Serve,
    /// An administrator decides.
    Ask,
}

impl Default for RecoverySpec {
    fn default() -> Self {
        Self {
            wait_seconds: default_wait_seconds(),
            afterwards: None,
        }
    }
}

fn default_wait_seconds() -> u32 {
    300
}
