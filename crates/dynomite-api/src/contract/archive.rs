//! The archive of a group's log: the order to keep it, the node's report of it, and the order to replay it.

use dynomite_protocol::cursor::Cursor;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{BackupPlace, ClusterRef, RestorePart};

/// Upload the committed entries of this node's group. All replicas get this order, so that any of them
/// can continue the archive while the operator is away.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveOrder {
    /// The destination.
    pub place: BackupPlace,
    /// The longest pause between two uploads, from 1 to 300.
    pub interval_seconds: u32,
    /// Whether to compress with Zstandard.
    pub compress: bool,
    /// The key of encryption, if any, by its id in [`Credentials`](super::Credentials).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key: Option<String>,
    /// Whether heads may be written rarely while no group gets writes. Nobody waits for a recent head then.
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

/// What a node knows of its group's archive. The node that uploads knows most.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ArchiveReport {
    /// The token of the node's group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<crate::Token>,
    /// The group's newest chain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chain: Option<ChainEnd>,
    /// The node is held, and has nothing left to upload.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_drained: bool,
    /// Why the node's last round has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<ArchiveFailure>,
    /// The group has had no write after this time, and its leader would soon know of the next.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_since: Option<Timestamp>,
    /// The same for all groups. Only the leader of the group with the lowest token finds that out.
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
    /// It has all writes up to and including this time.
    pub until: Timestamp,
    /// A later such time, which the head in the bucket does not show yet.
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
    /// For people, with what they can do.
    pub message: String,
}

/// Load one snapshot into the scratch store, replay the log after it, and upload the result as a snapshot
/// of a derived backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplayOrder {
    /// The pod that is to do it.
    pub pod_uid: String,
    /// The snapshot to begin with. Its entry of the manifest has its position in the log.
    pub base: RestorePart,
    /// The whole key of the head of the chain that continues the snapshot.
    pub head: String,
    /// The writes up to and including this time are replayed.
    pub time: Timestamp,
    /// The ring in whose directory the result lies.
    pub cluster: ClusterRef,
    /// The name of the derived backup's directory.
    pub backup: String,
    /// Counts from 0 the snapshots of this token within the derived backup.
    pub attempt: u32,
    /// Whether to compress the result with Zstandard.
    pub compress: bool,
    /// The id of the result's key of encryption, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key: Option<String>,
    /// At most so many bytes per second are read from the place, or written to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
}
