//! Reads and writes the *manifest*, the file that describes a backup and lists its snapshots. It is
//! written last, so its presence marks the backup as complete.
//!
//! It is JSON in one canonical form. Parsing is strict, because a restore relies on it: an unknown
//! field, a duplicate token or a digest of the wrong length makes the manifest unusable.

mod validation;

use std::collections::BTreeMap;

use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::hash::{Hash, HashTag, Placement};
use dynomite_protocol::store::StoreKind;
use dynomite_protocol::token::Token;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::contents::{Extent, SnapshotFormat};
use crate::layout::Directory;
use crate::limits::MAX_MANIFEST;
use crate::rdb::{Checksum, Counts, Version};

pub use validation::Flaw;

/// The newest manifest format that this release can read.
pub const FORMAT_VERSION: u32 = 3;
/// The first manifest format that has [`Snapshot::log`] and [`Backup::time`].
const FORMAT_WITH_LOG: u32 = 3;

/// Describes a backup of a whole ring.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Manifest {
    /// The oldest manifest format that can describe this backup. See [`Manifest::version_for`].
    pub format_version: u32,
    pub backup: Backup,
    pub ring: RingShape,
    /// One snapshot for each token, by ascending token.
    pub snapshots: Vec<Snapshot>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Backup {
    /// The name of the backup's directory, which is a [`BackupId`](crate::layout::BackupId).
    pub id: String,
    /// When the backup began. Later writes may be missing from it.
    pub started_at: Timestamp,
    /// When its last snapshot was complete.
    pub finished_at: Timestamp,
    pub operator_version: String,
    /// The point in time that the data represents, if the backup was rebuilt from the archived log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Timestamp>,
}

/// The identity of the ring that was backed up, and the settings that decide which node holds a
/// key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RingShape {
    /// Name of the `DynomiteCluster`.
    pub cluster: String,
    pub namespace: String,
    pub uid: String,
    pub datacenter: String,
    /// The names of the racks. Each rack holds all the data.
    pub racks: Vec<String>,
    /// The number of nodes in each rack, which is also the number of tokens.
    pub nodes_per_rack: u32,
    /// Tokens of each rack, ascending.
    #[serde(with = "as_numbers")]
    pub tokens: Vec<Token>,
    /// Hash function, as in `dynomite.yml`.
    pub hash: String,
    /// The two characters of the hash tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash_tag: Option<String>,
}

/// The data of one token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Snapshot {
    #[serde(with = "as_number")]
    pub token: Token,
    /// The name of the object with the data. It is in the same directory as the backup manifest.
    pub object: String,
    /// The size and digest of the object, after compression and encryption.
    pub stored: Extent,
    /// The size and digest of the RDB or the tar stream itself.
    pub raw: Extent,
    /// Whether the store had written a checksum at the end of the RDB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<Checksum>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rdb: Option<Version>,
    /// Present if the snapshot is a tar stream. `rdb` and `checksum` are then absent.
    #[serde(rename = "archive", default, skip_serializing_if = "Option::is_none")]
    pub tar: Option<TarFacts>,
    /// Key counts by database. The keys in a tar stream are not counted.
    pub keys: BTreeMap<u32, Counts>,
    /// The number of function libraries.
    pub functions: u64,
    /// How many bytes of memory the data used, as the store reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    pub source: SourceNode,
    /// The snapshot's position in the log. A point-in-time restore replays the archived entries
    /// after it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<LogPosition>,
    pub compression: Compression,
    /// How the object was encrypted after its compression, if at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    pub started_at: Timestamp,
    /// When the snapshot's upload was complete.
    pub finished_at: Timestamp,
}

/// The exact position of a snapshot in the log of its group (the replicas of its token).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogPosition {
    /// The replica group's id. After a rescale, it may differ from the snapshot's token.
    #[serde(with = "as_number")]
    pub group: Token,
    /// The last log entry whose writes are in the snapshot. That entry is committed.
    pub cursor: Cursor,
    /// The timestamp of the entry `cursor`. If that entry has none, the timestamp of the next entry
    /// that has one.
    pub time: Timestamp,
}

/// A snapshot that consists of a store's files: see [`tar_stream`](crate::tar_stream).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TarFacts {
    pub store_kind: StoreKind,
    /// Whether the store is known to have had no keys.
    pub empty: bool,
}

/// The node that a snapshot was taken from, and the state of its data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SourceNode {
    pub node: String,
    pub rack: String,
    pub replication_id: String,
    /// Replication offset at which the snapshot was taken.
    pub offset: u64,
    pub store_version: String,
    /// A human-readable explanation of why the snapshot may be missing writes that were
    /// acknowledged before it began. Absent if the node had all writes that a majority of the
    /// replicas had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Compression {
    None,
    Zstd,
}

/// How an object is encrypted: see [`envelope`](crate::envelope).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Encryption {
    pub cipher: Cipher,
    /// The encryption key's id, which the user has chosen.
    pub key_id: String,
}

/// The authenticated encryption scheme of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cipher {
    /// AES-256-GCM in frames of the STREAM construction, with a key derived for each object.
    #[serde(rename = "AES-256-GCM-STREAM")]
    Aes256GcmStream,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    #[error("it has {0} bytes, more than the {MAX_MANIFEST} that a manifest may have: {DAMAGED}")]
    TooLarge(usize),
    #[error(
        "formatVersion is {0}, and this version reads up to {FORMAT_VERSION}: update the operator \
         to the version that wrote it, or a later one"
    )]
    Newer(u32),
    /// A field that is missing, unknown, or of the wrong type.
    #[error("{field}: {why}: {DAMAGED}")]
    Field {
        /// The field's path, such as `snapshots[0].raw.sha256`.
        field: String,
        why: String,
    },
    /// The manifest's fields contradict each other. Holds all contradictions.
    #[error("{}: {DAMAGED}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Flaws(Vec<Flaw>),
}

const DAMAGED: &str = "the manifest was changed or damaged after it was written, so use another \
                       backup or another copy of this one";

/// The one field that every version of the backup manifest has. It is parsed first, to recognise a
/// newer format.
#[derive(Deserialize)]
pub(crate) struct VersionOnly {
    #[serde(rename = "formatVersion")]
    pub(crate) format_version: u32,
}

impl Manifest {
    /// The oldest manifest format that can describe this backup. Writing that format lets older
    /// releases read as many backups as possible.
    pub fn version_for(backup: &Backup, snapshots: &[Snapshot]) -> u32 {
        if backup.time.is_some() || snapshots.iter().any(|it| it.log.is_some()) {
            return FORMAT_WITH_LOG;
        }
        let format = snapshots.first().map(Snapshot::format);
        format.unwrap_or(SnapshotFormat::Rdb).manifest_version()
    }

    /// Whether the backup was rebuilt from the archived log, for an earlier point in time. Such a
    /// backup never counts as recent, because its data is older than its start time.
    pub fn is_derived(&self) -> bool {
        self.backup.time.is_some()
    }

    pub(crate) fn belongs_in(&self, directory: &Directory) -> bool {
        self.backup.id == directory.id.to_string() && self.ring.uid == directory.place.uid()
    }

    pub fn read(bytes: &[u8]) -> Result<Self, ManifestError> {
        if bytes.len() > MAX_MANIFEST {
            return Err(ManifestError::TooLarge(bytes.len()));
        }
        let head: VersionOnly = strict(bytes)?;
        if head.format_version > FORMAT_VERSION {
            return Err(ManifestError::Newer(head.format_version));
        }
        let manifest: Self = strict(bytes)?;
        let flaws = validation::flaws(&manifest);
        if flaws.is_empty() {
            Ok(manifest)
        } else {
            Err(ManifestError::Flaws(flaws))
        }
    }

    /// Writes the manifest in its canonical form: equal manifests have equal bytes. Refuses what
    /// [`read`](Self::read) would refuse, so that a Completed backup is always readable.
    pub fn write(&self) -> Result<Vec<u8>, ManifestError> {
        let flaws = validation::flaws(self);
        if !flaws.is_empty() {
            return Err(ManifestError::Flaws(flaws));
        }
        let mut bytes = serde_json::to_vec_pretty(self).map_err(|error| ManifestError::Field {
            field: ".".to_owned(),
            why: error.to_string(),
        })?;
        bytes.push(b'\n');
        if bytes.len() > MAX_MANIFEST {
            return Err(ManifestError::TooLarge(bytes.len()));
        }
        Ok(bytes)
    }

    pub fn store_kind(&self) -> StoreKind {
        self.snapshots.first().map_or_default(Snapshot::store_kind)
    }

    /// The number of keys in all tokens and databases; `None` for a backup of tar snapshots, whose
    /// keys are not counted.
    pub fn keys(&self) -> Option<u64> {
        let counts = Counts::sum(self.snapshots.iter().flat_map(|it| it.keys.values()));
        self.snapshots
            .iter()
            .all(|it| it.tar.is_none())
            .then(|| counts.total())
    }

    /// Whether the backup contains any keys.
    pub fn has_keys(&self) -> bool {
        self.snapshots.iter().any(|snapshot| match snapshot.tar {
            Some(tar) => !tar.empty,
            None => snapshot.counts().total() > 0,
        })
    }

    /// The total size of the backup's snapshots in the bucket.
    pub fn stored_bytes(&self) -> u64 {
        let stored = self.snapshots.iter().map(|snapshot| snapshot.stored.bytes);
        stored.fold(0, u64::saturating_add)
    }
}

fn strict<T: for<'de> Deserialize<'de>>(bytes: &[u8]) -> Result<T, ManifestError> {
    let mut json = serde_json::Deserializer::from_slice(bytes);
    let value =
        serde_path_to_error::deserialize(&mut json).map_err(|error| ManifestError::Field {
            field: error.path().to_string(),
            why: error.into_inner().to_string(),
        })?;
    json.end().map_err(|error| ManifestError::Field {
        field: ".".to_owned(),
        why: error.to_string(),
    })?;
    Ok(value)
}

impl RingShape {
    pub fn placement(&self) -> Result<Placement, Flaw> {
        let hash: Hash = self
            .hash
            .parse()
            .map_err(|error| Flaw::new("ring.hash", format!("{error}")))?;
        let hash_tag = match self.hash_tag.as_deref().map(str::as_bytes) {
            None => None,
            Some(&[open, close]) if open.is_ascii() && close.is_ascii() => {
                Some(HashTag { open, close })
            }
            Some(_) => {
                let why = "must be two ASCII characters, such as `{}`";
                return Err(Flaw::new("ring.hashTag", why));
            }
        };
        Ok(Placement { hash, hash_tag })
    }
}

impl Snapshot {
    pub fn format(&self) -> SnapshotFormat {
        self.tar
            .map_or(SnapshotFormat::Rdb, |_| SnapshotFormat::Tar)
    }

    /// The kind of store that wrote this snapshot. Only that kind can load it.
    pub fn store_kind(&self) -> StoreKind {
        self.tar.map_or(StoreKind::Redis, |tar| tar.store_kind)
    }

    /// The key counts of all databases, summed.
    pub fn counts(&self) -> Counts {
        Counts::sum(self.keys.values())
    }
}

mod as_number {
    use super::{Deserialize, Token};
    use serde::{Deserializer, Serializer};

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
    pub(super) fn serialize<S: Serializer>(token: &Token, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u32(token.0)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Token, D::Error> {
        u32::deserialize(from).map(Token)
    }
}

mod as_numbers {
    use super::{Deserialize, Token};
    use serde::{Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(tokens: &[Token], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(tokens.iter().map(|token| token.0))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Token>, D::Error> {
        let numbers = Vec::<u32>::deserialize(from)?;
        Ok(numbers.into_iter().map(Token).collect())
    }
}

#[cfg(test)]
pub(crate) mod tests;
