//! The operator's instruction to restore a backup, and the node's report of it.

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
    /// A new number starts a new attempt to load. Data that is already downloaded (staged) is kept.
    pub attempt: u32,
    /// The step at which the node stops.
    pub goal: RestoreGoal,
    /// The source.
    pub place: BackupPlace,
    /// The objects to read, in this order.
    pub parts: Vec<RestorePart>,
    /// The keys to keep; all when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<TokenRange>,
    /// The bandwidth limit for reads from the backup store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// Whether the node saves its own data before it loads, because it has the only copy.
    pub save_previous: bool,
    /// Whether the store may load the data as it arrives, without staging it on disk. Only for a
    /// store that has no data to lose.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub direct: bool,
    /// Whether keys are restored without their TTL. An older node ignores this field, and its
    /// report then still counts keys with a TTL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remove_expiry: bool,
    /// The databases to restore. When absent, all keys are placed by token and keep their
    /// database's number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub databases: Option<RestoredDatabases>,
}

/// The databases that a node restores from a backup, in a ring that has databases 1 to 15.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoredDatabases {
    /// Only the node's token range of database 0.
    Zero,
    /// Its range of database 0 and all of databases 1 to 15, because the node is in the replica
    /// group that holds them.
    All,
    /// Only databases 1 to 15, because the group that holds them currently owns no range of
    /// database 0.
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
    /// Put the saved data back.
    Revert,
}

/// One object of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestorePart {
    /// Its full object key, including the prefix.
    pub key: String,
    /// The entry of the manifest; absent for a file without a manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<serde_json::Value>,
    /// The context that an encrypted object is bound to: `UID/BACKUP-ID`, without the token.
    #[serde(default)]
    pub context: String,
    /// The token range that the object's keys belonged to; absent for data that does not come from
    /// a ring.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owned: Option<TokenRange>,
    /// Whether the ring that wrote the object may have hashed entire keys, although this ring
    /// hashes only the hash tag.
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
    /// [`RestoreOrder::restore`].
    pub restore: String,
    /// [`RestoreOrder::attempt`].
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
        /// One word, `CamelCase`.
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
    /// The node saves its own data.
    Saving,
    /// The store loads the data.
    Loading,
    /// The store has the restored data, and it is proven.
    Loaded {
        /// Keys in the store at that moment.
        keys: u64,
    },
    /// The store has its earlier data again, and it is proven.
    Reverted,
    /// The restore failed. The store's data is unchanged, unless a load had begun.
    Failed {
        /// One word, `CamelCase`.
        reason: String,
        /// A human-readable explanation, with what to do.
        message: String,
        /// Whether another attempt may succeed.
        retry: bool,
        /// Whether the failed restore has changed the store's data.
        touched: bool,
    },
}
