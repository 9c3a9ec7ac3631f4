//! Defines the messages for point-in-time recovery. The operator tells nodes to archive their log
//! of writes in object storage, or to replay that archive. Nodes report their progress.

use dynomite_protocol::cursor::Cursor;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{BackupPlace, ClusterRef, RestorePart};

/// Tells a node to upload its committed log entries to object storage. All replicas of a token get
/// this instruction, so that any of them can continue the archive while the operator is down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveOrder {
    /// The destination.
    pub place: BackupPlace,
    /// The longest interval between two uploads, from 1 to 300.
    pub interval_seconds: u32,
    /// Whether to compress with Zstandard.
    pub compress: bool,
    /// The id of the encryption key in [`Credentials`](super::Credentials), if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key: Option<String>,
    /// Whether the node may upload the archive's head less often while the whole ring gets no
    /// writes. The head is the small object that says how far the archive reaches. The operator
    /// sets this flag only while nothing needs an up-to-date head.
    #[serde(
        rename = "mayRest",
        default,
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub may_idle: bool,
}

impl ArchiveOrder {
    /// The feature name that a sidecar reports if it supports [`may_idle`](Self::may_idle).
    pub const FEATURE_REST: &str = "archive-rest";

    /// The feature name that a sidecar reports if it can archive and replay logs.
    pub const FEATURE: &str = "archive";
}

/// What a node knows of the log archive of its replica group (the replicas of its token). The
/// replica that uploads has the most complete information.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ArchiveReport {
    /// The token that identifies the node's replica group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<crate::Token>,
    /// The end of the group's newest chain, which is a part of the log that is archived without a
    /// gap.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chain: Option<ChainEnd>,
    /// Whether the node is out of service and has uploaded all of its log.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_drained: bool,
    /// Why the node's last attempt to upload failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<ArchiveFailure>,
    /// Since when the replica group has had no write. Set only while the leader would notice a new
    /// write quickly.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_since: Option<Timestamp>,
    /// Like `idle_since`, but for all replica groups of the ring. Only the leader of the lowest
    /// token determines it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ring_idle_since: Option<Timestamp>,
}

/// How far a chain reaches. A chain is a part of one token's log that is archived without a gap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChainEnd {
    /// The chain's name. Names sort by age, so a newer chain of the same token has a greater name.
    pub name: String,
    /// The position of the chain's last log entry.
    pub last: Cursor,
    /// The chain contains all writes up to and including this time.
    pub until: Timestamp,
    /// A later value of `until` for a token that gets no writes. The node has not yet stored this
    /// value in the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_until: Option<Timestamp>,
}

impl ChainEnd {
    /// The time up to which the uploaded part of the log has all writes, inclusive.
    pub fn reach(&self) -> Timestamp {
        self.idle_until.map_or(self.until, |it| it.max(self.until))
    }
}

/// Why a node cannot continue the archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveFailure {
    /// The reason, as one `CamelCase` word.
    pub reason: String,
    /// A human-readable explanation, with what to do.
    pub message: String,
}

/// Tells a temporary pod to load one token's snapshot, replay the archived log on top of it, and
/// upload the result as a new snapshot. The new snapshots of all tokens form a *derived* backup,
/// which holds the data of a chosen point in time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplayOrder {
    /// The pod that must run the replay.
    pub pod_uid: String,
    /// The snapshot to begin with. Its entry in the backup manifest says at which log position the
    /// replay starts.
    pub base: RestorePart,
    /// The full object key of the archive's head: the small object that describes the archived log
    /// after the snapshot.
    pub head: String,
    /// The writes up to and including this time are replayed.
    pub time: Timestamp,
    /// The ring under whose directory the result is stored.
    pub cluster: ClusterRef,
    /// The name of the derived backup's directory.
    pub backup: String,
    /// The number of this attempt to replay this token's log for the derived backup, from 0.
    pub attempt: u32,
    /// Whether to compress the result with Zstandard.
    pub compress: bool,
    /// The id of the key that encrypts the result, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key: Option<String>,
    /// The bandwidth limit for reads from the backup store and for writes to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
}
