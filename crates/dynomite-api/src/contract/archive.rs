//! Archiving of a replica group's log for point-in-time recovery: the operator's instructions to
//! archive and to replay the log, and the node's report.

use dynomite_protocol::cursor::Cursor;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{BackupPlace, ClusterRef, RestorePart};

/// Tells a node to upload the committed log entries of its replica group. All replicas get this
/// instruction, so that any of them can continue the archive while the operator is down.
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
    /// Whether the node may update its chain's head (the object that says how far the archive
    /// reaches) less often while no group gets writes. Set only while nothing waits for a recent
    /// head.
    #[serde(
        rename = "mayRest",
        default,
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub may_idle: bool,
}

impl ArchiveOrder {
    /// The feature of a sidecar that knows [`may_idle`](Self::may_idle).
    pub const FEATURE_REST: &str = "archive-rest";

    /// The feature of a sidecar that archives and replays logs.
    pub const FEATURE: &str = "archive";
}

/// What a node knows of its group's archive. The uploading node has the most complete information.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ArchiveReport {
    /// The token of the node's group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<crate::Token>,
    /// The group's newest chain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chain: Option<ChainEnd>,
    /// The node is held out of service, and has nothing left to upload.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_drained: bool,
    /// Why the node's last attempt to upload failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<ArchiveFailure>,
    /// The group has had no write since this time, and its leader would notice a new write quickly.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_since: Option<Timestamp>,
    /// Like `idle_since`, for all groups of the ring. Only the leader of the group with the lowest
    /// token determines it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ring_idle_since: Option<Timestamp>,
}

/// How far a chain reaches. A chain is a part of a group's log that is archived without a gap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChainEnd {
    /// The chain's name. A later chain of the group has a greater name.
    pub name: String,
    /// Its last entry.
    pub last: Cursor,
    /// The chain contains all writes up to and including this time.
    pub until: Timestamp,
    /// A later value of `until` for an idle group, which has not been written to the chain's head
    /// in the bucket yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_until: Option<Timestamp>,
}

impl ChainEnd {
    /// The segments have all writes up to and including this time.
    pub fn reach(&self) -> Timestamp {
        self.idle_until.map_or(self.until, |it| it.max(self.until))
    }
}

/// Why a node cannot continue the archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveFailure {
    /// One word, `CamelCase`.
    pub reason: String,
    /// A human-readable explanation, with what to do.
    pub message: String,
}

/// Tells a scratch pod to load one snapshot, replay the archived log on top of it, and upload the
/// result. The result is one snapshot of a derived backup, which holds the data of a chosen point
/// in time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplayOrder {
    /// The pod that must run the replay.
    pub pod_uid: String,
    /// The snapshot to begin with. Its manifest entry records its position in the log.
    pub base: RestorePart,
    /// The full object key of the head of the log chain that continues from the snapshot.
    pub head: String,
    /// The writes up to and including this time are replayed.
    pub time: Timestamp,
    /// The ring under whose directory the result is stored.
    pub cluster: ClusterRef,
    /// The name of the derived backup's directory.
    pub backup: String,
    /// The number of this attempt for this token within the derived backup, from 0.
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
