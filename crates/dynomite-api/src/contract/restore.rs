//! The order to restore a backup, and the node's report of it.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::BackupPlace;
use crate::Token;

/// Get data from a backup, and replace the node's data with it when the goal says so.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreOrder {
    /// The pod that is to do it.
    pub pod_uid: String,
    /// The UID of the `DynomiteRestore`.
    pub restore: String,
    /// A new number orders a new attempt to load. Staged data stays.
    pub attempt: u32,
    /// How far to go.
    pub goal: RestoreGoal,
    /// The source.
    pub place: BackupPlace,
    /// The objects to read, in this order.
    pub parts: Vec<RestorePart>,
    /// The keys to keep; all when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<TokenRange>,
    /// At most so many bytes per second are read from the place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// Whether the node saves its own data before it loads, because it has the only copy.
    pub save_previous: bool,
    /// Whether the store may load the data as it arrives, without staging it on disk. Only for a
    /// store that has no data to lose.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub direct: bool,
    /// Whether keys lose their expiry. An older node ignores it, and reports keys that expire.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remove_expiry: bool,
    /// The databases to take. When absent, all keys are placed by token and keep their database's number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub databases: Option<RestoredDatabases>,
}

/// The databases that a node takes from a backup, in a ring that has databases 1 to 15.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoredDatabases {
    /// Its range of database 0.
    Zero,
    /// Also all other databases, because it is in the first group.
    All,
    /// Only the other databases, because the first group has no range at present.
    Others,
}

/// How far a [`RestoreOrder`] goes. A node never goes further than told, and each
/// includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreGoal {
    /// Download, verify, and store beside the live data. The node keeps serving.
    Stage,
    /// Replace the live data. Only while the node is held.
    Load,
    /// Put the saved data back.
    Revert,
}

/// One object of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestorePart {
    /// Its whole key, prefix included.
    pub key: String,
    /// The entry of the manifest; absent for a file without a manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<serde_json::Value>,
    /// The context that an encrypted object is bound to: `UID/BACKUP-ID`, without the token.
    #[serde(default)]
    pub context: String,
    /// The part of the ring that the object held; absent for data without a ring.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owned: Option<TokenRange>,
    /// Whether the object's ring may have hashed whole keys, although this ring has a hash tag.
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
    /// Bytes done of the step it is at.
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
    /// It cannot go on yet.
    Waiting {
        /// One word, `CamelCase`.
        reason: String,
        /// For people.
        message: String,
    },
    /// Objects are being read and verified.
    Downloading,
    /// All data is downloaded and verified.
    Staged {
        /// Keys that will be loaded, those that expire meanwhile included.
        keys: u64,
        /// How many of the keys have an expiry.
        expiring: u64,
        /// How many of them lie in databases that no client can select.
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
        /// For people, with what they can do.
        message: String,
        /// Whether another attempt may succeed.
        retry: bool,
        /// Whether the store's data is no longer what it was.
        touched: bool,
    },
}
