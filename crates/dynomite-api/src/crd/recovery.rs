//! The recovery of a token when none of its replicas can prove that its data is complete.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What happens when no node of a token can prove that its data is complete, for example after all
/// were down. Once all its nodes have reported, the one with the freshest data serves. These fields
/// apply while a node is missing that may have fresher data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecoverySpec {
    /// How long the token waits for the missing nodes, seconds.
    #[serde(default = "default_wait_seconds")]
    #[schemars(range(min = 0, max = 604_800))]
    pub wait_seconds: u32,
    /// The action after the wait. Serve: the freshest of the nodes that reported serves. Ask: the
    /// token waits until a missing node is back, or you decide. A ring with
    /// `consistency.durability: Disk` always asks.
    #[serde(default)]
    pub afterwards: Afterwards,
}

/// The action when a missing node does not come back in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Afterwards {
    /// The freshest of the nodes that reported serves.
    #[default]
    Serve,
    /// An administrator decides.
    Ask,
}

impl Default for RecoverySpec {
    fn default() -> Self {
        Self {
            wait_seconds: default_wait_seconds(),
            afterwards: Afterwards::default(),
        }
    }
}

fn default_wait_seconds() -> u32 {
    300
}
