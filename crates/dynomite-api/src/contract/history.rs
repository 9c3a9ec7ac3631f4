//! Describes the ring's last backup and restore. Every sidecar shows them through its REST API, for
//! scripts that were written for Dynomite-manager (Netflix's sidecar).

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The last backup and the last restore of a ring. A node only shows them, and never acts on them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RingHistory {
    /// The last backup, if there was any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<LastRun>,
    /// The last restore, if there was any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<LastRun>,
}

impl RingHistory {
    /// Whether the ring has had no backup and no restore.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The outcome and the time of the ring's last backup or last restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LastRun {
    /// Its outcome so far.
    pub status: RunStatus,
    /// When it ended. While it is pending: when it was requested.
    pub time: Timestamp,
}

/// The outcome of a backup or a restore, with the names that Netflix's sidecar (Dynomite-manager)
/// uses in its REST API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RunStatus {
    /// The backup or restore is waiting or running.
    Pending,
    /// It has succeeded.
    Completed,
    /// It has failed, or was abandoned.
    Unsuccessful,
}
