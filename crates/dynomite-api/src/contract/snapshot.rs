//! Defines the operator's instruction to take a snapshot for a backup, and the node's report of its
//! progress.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::BackupPlace;

/// Tells a node to take a snapshot of its data and upload it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotOrder {
    /// The pod that must take the snapshot.
    pub pod_uid: String,
    /// The name of the backup's directory. Together with `attempt`, it identifies this snapshot.
    pub backup: String,
    /// The number of this attempt for this token within the backup, from 0.
    pub attempt: u32,
    /// The destination.
    pub place: BackupPlace,
    /// Where the data comes from.
    pub source: SnapshotSource,
    /// Whether to compress with Zstandard.
    pub compress: bool,
    /// The id of the encryption key in [`Credentials`](super::Credentials), if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key: Option<String>,
    /// The bandwidth limit for reading from the store; unlimited when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
}

/// How a node takes a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "crd", derive(schemars::JsonSchema))]
pub enum SnapshotSource {
    /// The sidecar reads the replication stream that a Redis replica would get. This needs no disk
    /// space.
    #[default]
    Replication,
    /// The store saves a file, and the sidecar uploads it. A slow upload then does not hold up the
    /// store.
    File,
}

/// The node's progress with its [`SnapshotOrder`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotReport {
    /// The name of the backup's directory, from [`SnapshotOrder::backup`].
    pub backup: String,
    /// The number of the attempt, from [`SnapshotOrder::attempt`].
    pub attempt: u32,
    /// When the node began.
    pub started_at: Timestamp,
    /// Bytes of data read so far.
    pub bytes: u64,
    /// Bytes stored so far.
    pub stored_bytes: u64,
    /// The snapshot's state.
    pub state: SnapshotState,
}

/// The state of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum SnapshotState {
    /// The snapshot has not begun: credentials or free memory are missing, or a warm-up has
    /// priority.
    Waiting {
        /// The reason, as one `CamelCase` word.
        reason: String,
        /// A human-readable explanation.
        message: String,
    },
    /// The snapshot is being taken and uploaded.
    Running,
    /// The object is complete and was verified.
    Done {
        /// The snapshot's entry for the backup manifest, in the format of the crate
        /// `dynomite-snapshot`.
        entry: serde_json::Value,
    },
    /// The snapshot failed, and its partial upload is removed.
    Failed {
        /// The reason, as one `CamelCase` word.
        reason: String,
        /// A human-readable explanation, with what to do.
        message: String,
        /// Whether another attempt, or another node, may succeed.
        retry: bool,
    },
}
