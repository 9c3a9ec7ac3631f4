//! Defines the operator's instruction to restore a backup, and the node's report of its progress.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::BackupPlace;
use crate::Token;

/// Tells a node to download data from a backup and, if `goal` says so, to replace its own data with
/// it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreOrder {
    /// The pod that must run the restore.
    pub pod_uid: String,
    /// The UID of the `DynomiteRestore`.
    pub restore: String,
    /// The number of the attempt. A new number makes the node try to load again, but it keeps the
    /// data that it has already downloaded.
    pub attempt: u32,
    /// The step at which the node stops.
    pub goal: RestoreGoal,
    /// Where the backup is stored.
    pub place: BackupPlace,
    /// The objects to read, in this order.
    pub parts: Vec<RestorePart>,
    /// Restore only the keys of this token; all keys when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<TokenRange>,
    /// The bandwidth limit for reads from the backup store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// Whether the node saves its current data before it loads the backup, because no other node
    /// has that data.
    pub save_previous: bool,
    /// Whether the store may load the backup while it arrives, without a copy on disk first. Only
    /// for a store that has no data to lose.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub direct: bool,
    /// Whether keys are restored without their TTL. An older node ignores this field, and its
    /// report then still counts keys with a TTL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remove_expiry: bool,
    /// The databases that this node restores. When absent, it restores its token's keys from every
    /// database, and each key keeps its database number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub databases: Option<RestoredDatabases>,
}

/// The databases that a node restores from a backup, in a ring that has databases 1 to 15.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoredDatabases {
    /// Only the node's token range of database 0.
    Zero,
    /// The node's token range of database 0, and all of databases 1 to 15. Those databases are not
    /// sharded, and this node is one of the replicas that hold them.
    All,
    /// Only databases 1 to 15. The node is one of the replicas that hold them, and currently owns
    /// no range of database 0.
    Others,
}

/// The step at which a [`RestoreOrder`] stops. A node never goes further than it is told, and each
/// goal includes the goals before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreGoal {
    /// Download, verify, and store beside the live data. The node keeps serving.
    Stage,
    /// Replace the live data. Only while the node is held out of service.
    Load,
    /// Undo the restore: put back the data that the node saved before it loaded the backup.
    Revert,
}

/// One snapshot in object storage that a restore reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestorePart {
    /// Its full object key, including the prefix.
    pub key: String,
    /// The snapshot's entry in the backup manifest; absent for a plain RDB file, which has no
    /// manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<serde_json::Value>,
    /// The text that the snapshot's encryption is bound to, and that is needed to decrypt it. It
    /// has the form `UID/BACKUP-ID`, and does not include the token.
    #[serde(default)]
    pub context: String,
    /// The token range that the object's keys belonged to; absent for data that does not come from
    /// a ring.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owned: Option<TokenRange>,
    /// Whether the ring that wrote the snapshot may have placed keys by hashing the entire key,
    /// whereas this ring hashes only a key's hash tag.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub untagged: bool,
}

/// The keys that one token owns in a ring with the given tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TokenRange {
    /// Tokens of a rack, ascending.
    pub tokens: Vec<Token>,
    /// The owner's token.
    pub own: Token,
}

/// The node's progress with its [`RestoreOrder`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreReport {
    /// The UID of the `DynomiteRestore`, from [`RestoreOrder::restore`].
    pub restore: String,
    /// The number of the attempt, from [`RestoreOrder::attempt`].
    pub attempt: u32,
    /// When the node began.
    pub started_at: Timestamp,
    /// Bytes processed so far in the current step.
    pub bytes: u64,
    /// Bytes of that step, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_total: Option<u64>,
    /// Keys that had expired when the node read the data; absent until it has read all of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired: Option<u64>,
    /// The restore's state.
    pub state: RestoreState,
}

/// The state of a restore on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum RestoreState {
    /// The restore cannot continue yet.
    Waiting {
        /// The reason, as one `CamelCase` word.
        reason: String,
        /// A human-readable explanation.
        message: String,
    },
    /// Objects are being read and verified.
    Downloading,
    /// All data is downloaded and verified.
    Staged {
        /// Keys that will be loaded, including keys that expire before then.
        keys: u64,
        /// How many of the keys have a TTL.
        expiring: u64,
        /// How many of the keys are in databases that no client can select.
        #[serde(default)]
        elsewhere: u64,
    },
    /// The node saves its current data, so that the restore can be undone.
    Saving,
    /// The store loads the data.
    Loading,
    /// The store has the restored data, and it is proven.
    Loaded {
        /// Keys in the store at that moment.
        keys: u64,
    },
    /// The restore was undone. The store has its earlier data again, and that data is proven.
    Reverted,
    /// The restore failed. The store's data is unchanged, unless a load had begun.
    Failed {
        /// The reason, as one `CamelCase` word.
        reason: String,
        /// A human-readable explanation, with what to do.
        message: String,
        /// Whether another attempt may succeed.
        retry: bool,
        /// Whether the failed restore has changed the store's data.
        touched: bool,
    },
}
