//! *Stages* a backup for a restore: downloads it to the data volume, beside the store's data. The
//! file gets its final name only after it is verified.
//!
//! ```text
//! objects ─▶ unpack, verify ─┬─ all of one ring's part ──────────▶ ID.part ─sync, rename─▶ ID.rdb
//!                            └─ the keys of this node, merged ──▶
//! ```
//!
//! `ID` is the restore's UID. `ID.rdb` is always complete. `ID.json` records for which request the
//! file was downloaded, so that a restarted sidecar need not download it again. If the store is
//! empty and the backup's manifest gives the size, the data stays in the bucket until the store
//! loads it ([`direct_load`]).
//!
//! A Kvrocks backup is a tar stream, and is unpacked into the directory `ID.files` instead
//! ([`directory_writer`]).

mod direct_load;
mod directory_writer;
mod duplicate_keys;
mod placement;
mod unpacker;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use dynomite_api::contract::{RestoreOrder, RestorePart, RestoreReport, RestoreState};
use dynomite_bucket::{Bucket, Throttle};
use dynomite_protocol::hash::Placement;
use dynomite_snapshot::contents::SnapshotFormat;
use dynomite_snapshot::databases::FIRST_GROUP_FIELD;
use dynomite_snapshot::envelope::EncryptionKey;
use dynomite_snapshot::filter::Duplicates;
use dynomite_snapshot::manifest::Snapshot;
use dynomite_snapshot::rdb::Counts;
use dynomite_snapshot::sha256::Sha256;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tokio::fs::{self, File};
use tokio::sync::oneshot;

use self::directory_writer::DirectoryWriter;
use self::duplicate_keys::KeyMarks;
use super::file_writer::{FileWriter, Out};
use super::restore_files::in_format;
use super::{SnapshotService, backups_of, restore_room};
use crate::job_failure::{JobFailure, unwritable};
use crate::store::redis::modules::{check_databases, check_types};
use crate::volume::{bytes_below, remove_data};
use placement::{Keep, check_placement, unfiltered};
use unpacker::Unpacker;

pub(super) use placement::{ownership, placement};

/// Interval between two checks for missing credentials or encryption keys.
const POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(500);

/// How many bytes of a downloaded object are unpacked at once.
const PIECE: usize = 256 << 10;

pub struct Staging {
    pub snapshots: Arc<SnapshotService>,
    pub order: RestoreOrder,
    pub placement: Placement,
}

/// Describes a backup that was downloaded for a restore. It is saved beside the data as `ID.json`,
/// so that a restarted sidecar can reuse the download.
#[derive(Serialize, Deserialize)]
pub struct StagedFile {
    digest: String,
    bytes: u64,
    keys: u64,
    expiring: u64,
    #[serde(default)]
    elsewhere: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expired: Option<u64>,
    /// Whether a downloaded object is marked as a snapshot of the ring's first replica group, which
    /// holds databases 1 to 15.
    #[serde(default)]
    pub is_first_group: bool,
    /// The data types in the backup that Redis modules define. A store can load these types only if
    /// it has the modules.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub module_types: BTreeSet<String>,
    /// The number of the backup's keys that are outside database 0.
    #[serde(default)]
    other_keys: u64,
}

/// One backup object to restore, with its entry in the backup's manifest and its encryption key.
struct Part<'a> {
    ordered: &'a RestorePart,
    entry: Option<Snapshot>,
    key: Option<EncryptionKey>,
}

/// Statistics about the keys that one download of all backup objects has written.
#[derive(Default)]
struct Written {
    counts: Counts,
    /// The number of keys in databases that no client can select.
    elsewhere: u64,
    /// Keys that were written more than once. A store refuses to load a file with duplicate keys.
    duplicates: Duplicates,
    is_first_group: bool,
    module_types: BTreeSet<String>,
    other_keys: u64,
}

pub struct StagingInputs<'a> {
    bucket: Bucket,
    parts: Vec<Part<'a>>,
}

impl Staging {
    /// Downloads the restore's data and reports the result. `gone` fires if the operator withdraws
    /// its request, which cancels the download.
    pub(super) async fn run(self, mut gone: oneshot::Receiver<()>) {
        let outcome = tokio::select! {
            outcome = self.stage_for_store() => outcome,
            _ = &mut gone => return,
        };
        let state = match outcome {
            Ok(note) => RestoreState::Staged {
                keys: note.keys,
                expiring: note.expiring,
                elsewhere: note.elsewhere,
            },
            Err(broken) => {
                let _ = remove_data(&self.part_file());
                broken.retry_if_refused().into_restore()
            }
        };
        tracing::info!(restore = self.order.restore, ?state, "the staging ended");
        self.say(state);
    }

    /// Downloads the restore's data, and checks that the store can load it. The store itself would
    /// notice a missing Redis module only after it has dropped its old data.
    async fn stage_for_store(&self) -> Result<StagedFile, JobFailure> {
        let staged = self.stage().await?;
        check_types(&self.snapshots.site, &staged.module_types).await?;
        check_databases(&self.snapshots.site, staged.other_keys).await?;
        Ok(staged)
    }

    fn tell(&self, change: impl FnOnce(&mut RestoreReport)) {
        let mut results = self.snapshots.results();
        let report = results.restore.as_mut();
        // Update the report only if it still belongs to this restore, because the operator may have
        // requested another restore meanwhile.
        if let Some(report) = report.filter(|report| report.restore == self.order.restore) {
            change(report);
        }
    }

    fn say(&self, state: RestoreState) {
        self.tell(|report| report.state = state);
    }

    fn format(&self) -> SnapshotFormat {
        let entry = self
            .order
            .parts
            .first()
            .and_then(|part| read_entry(part.entry.as_ref()?).ok());
        entry.map_or(SnapshotFormat::Rdb, |entry| entry.format())
    }

    pub fn file(&self) -> PathBuf {
        in_format(
            self.snapshots.site.staged(&self.order.restore),
            self.format(),
        )
    }

    fn part_file(&self) -> PathBuf {
        self.file().with_extension("part")
    }

    fn note_file(&self) -> PathBuf {
        self.file().with_extension("json")
    }

    /// Downloads and verifies the restore's data, unless an earlier attempt has done that. Waits
    /// for missing credentials and encryption keys.
    pub async fn stage(&self) -> Result<StagedFile, JobFailure> {
        if let Some(note) = self.staged_before().await {
            self.tell(|report| report.expired = note.expired);
            return Ok(note);
        }
        let ready = self.ready().await?;
        let directory = self.snapshots.site.restore_dir();
        fs::create_dir_all(&directory).await.map_err(unwritable)?;
        let needed = self.total(&ready).await?;
        if let Some(entry) = self.direct(&ready) {
            restore_room::for_restore(&self.snapshots.site, &self.order, needed, 0)?;
            return self.leave(&ready, entry).await;
        }
        let (written, bytes) = self.download(&ready, needed).await?;
        let note = StagedFile {
            digest: digest(&self.order),
            bytes,
            keys: written.counts.total(),
            expiring: written.counts.expiring,
            elsewhere: written.elsewhere,
            expired: Some(written.counts.expired),
            is_first_group: written.is_first_group,
            module_types: written.module_types,
            other_keys: written.other_keys,
        };
        let text = serde_json::to_vec(&note).unwrap_or_default();
        fs::write(self.note_file(), text)
            .await
            .map_err(unwritable)?;
        fs::rename(self.part_file(), self.file())
            .await
            .map_err(unwritable)?;
        // Sync the directory, because only that makes the rename durable.
        let directory = File::open(&directory).await.map_err(unwritable)?;
        directory.sync_all().await.map_err(unwritable)?;
        Ok(note)
    }

    /// Downloads the data to the temporary path `ID.part`. Returns statistics about the written
    /// keys, and the data's size on the volume.
    async fn download(
        &self,
        ready: &StagingInputs<'_>,
        needed: u64,
    ) -> Result<(Written, u64), JobFailure> {
        let (site, part) = (&self.snapshots.site, self.part_file());
        if let Some(tar) = ready.parts.first().and_then(|it| it.entry.as_ref()?.tar) {
            // Delete the files of an earlier attempt first, so that they do not count as used
            // space.
            remove_data(&self.file()).map_err(unwritable)?;
            let mut out = DirectoryWriter::create(&part).await.map_err(unwritable)?;
            restore_room::for_tar(site, backups_of(tar.store_kind)?, needed)?;
            self.say(RestoreState::Downloading);
            let written = self.write(ready, Duplicates::new(), &mut out).await?;
            return Ok((written, out.close().await?));
        }
        restore_room::for_restore(site, &self.order, needed, needed)?;
        self.say(RestoreState::Downloading);
        let mut out = FileWriter::create(&part).await.map_err(unwritable)?;
        let mut written = self.write(ready, Duplicates::new(), &mut out).await?;
        if !written.duplicates.is_empty() {
            // Download everything again, to resolve the keys that occur in several objects. Such
            // keys are rare, so a second download is better than keeping all key names in memory.
            out.close().await.map_err(unwritable)?;
            out = FileWriter::create(&part).await.map_err(unwritable)?;
            written = self.write(ready, written.duplicates, &mut out).await?;
        }
        Ok((written, out.close().await.map_err(unwritable)?))
    }

    /// Waits until the credentials and encryption keys for the download are available. Fails on a
    /// permanent error.
    async fn ready(&self) -> Result<StagingInputs<'_>, JobFailure> {
        loop {
            let waits = match self.look() {
                Ok(ready) => return Ok(ready),
                Err(broken) if broken.retry => broken,
                Err(broken) => return Err(broken),
            };
            self.say(RestoreState::Waiting {
                reason: waits.reason.to_owned(),
                message: waits.message,
            });
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Validates the restore request, and collects the bucket client and the encryption keys. A
    /// retryable failure says what is still missing.
    pub fn look(&self) -> Result<StagingInputs<'_>, JobFailure> {
        let order = &self.order;
        if order.parts.is_empty() || (order.keep.is_none() && order.parts.len() > 1) {
            let message = "the order needs exactly one object, or a token range that says \
                           which keys are this node's";
            return Err(JobFailure::permanent("Invalid", message));
        }
        if self.format() == SnapshotFormat::Tar && self.keep().is_some() {
            let message = "the keys in a store's files cannot be filtered or changed";
            return Err(JobFailure::permanent("Invalid", message));
        }
        let mut parts = Vec::new();
        for ordered in &order.parts {
            let entry = ordered.entry.as_ref().map(read_entry).transpose()?;
            let encryption = entry.as_ref().and_then(|entry| entry.encryption.as_ref());
            let key = encryption
                .map(|encryption| self.snapshots.key(&encryption.key_id))
                .transpose()?;
            parts.push(Part {
                ordered,
                entry,
                key,
            });
        }
        // Sort the newest RDB version first, because the merged file gets the version of its first
        // source.
        parts.sort_by_key(|part| std::cmp::Reverse(part.entry.as_ref().map(|entry| entry.rdb)));
        let bucket = self.snapshots.open(&order.place)?;
        Ok(StagingInputs { bucket, parts })
    }

    /// Opens the bucket with the newest credentials. A Secret usually changes because its old keys
    /// are about to expire.
    fn bucket(&self, ready: &StagingInputs<'_>) -> Bucket {
        let place = self.snapshots.with_current_credentials(&self.order.place);
        let newer = (place != self.order.place).then_some(place);
        let opened = newer.and_then(|place| self.snapshots.open(&place).ok());
        opened.unwrap_or_else(|| ready.bucket.clone())
    }

    /// Downloads all backup objects, and writes the keys that belong to this node to `out`.
    /// `duplicates` are the duplicate keys that an earlier download has found, if any.
    async fn write(
        &self,
        ready: &StagingInputs<'_>,
        duplicates: Duplicates,
        out: &mut impl Out,
    ) -> Result<Written, JobFailure> {
        let now = Timestamp::now();
        let mut throttle = Throttle::new(self.order.bytes_per_second);
        let mut done = 0;
        let is_second_pass = !duplicates.is_empty();
        if is_second_pass {
            // Continue the byte count of the first download, because the operator would interpret a
            // lower count as a restart of the sidecar.
            self.tell(|report| {
                done = report.bytes;
                report.bytes_total = Some(done.saturating_mul(2));
            });
        }
        let mut keep = self.keep().map(|keep| Keep { duplicates, ..keep });
        // Record key hashes only if the objects can have duplicate keys. The snapshots of one ring
        // never share a key of database 0, but may share keys of other databases. Imported files
        // may share any key.
        let with_others = ready
            .parts
            .iter()
            .filter(|it| it.may_have_other_databases());
        let gathers = self.share().is_first_group() && with_others.count() > 1;
        let foreign = ready.parts.iter().filter(|part| part.is_foreign()).count();
        let mut marks = match keep {
            Some(_) if foreign > 1 || gathers && !is_second_pass => {
                let path = self.file().with_extension("marks");
                Some(KeyMarks::create(path).await.map_err(unwritable)?)
            }
            _ => None,
        };
        let mut written = Written::default();
        let mut raw = Vec::new();
        for part in &ready.parts {
            if let Some(keep) = &mut keep {
                keep.begin(part, now, marks.is_some(), out.buffer())?;
            }
            let before = keep.as_ref().and_then(Keep::so_far);
            let mut source = Unpacker::new(part, now)?;
            let mut object = self.bucket(ready).download(&part.ordered.key).await?;
            loop {
                let piece = object.next().await?;
                let ended = piece.is_none();
                for slice in slices(piece) {
                    throttle.pass(slice.len()).await;
                    done += slice.len() as u64;
                    let mut rest: &[u8] = &slice;
                    while !rest.is_empty() {
                        source.push(&mut rest, unpacked(keep.as_ref(), &mut raw, out))?;
                        give(&mut keep, &mut raw, out).await?;
                        note(&mut keep, &mut marks).await?;
                    }
                    self.tell(|report| report.bytes = done);
                }
                if ended {
                    break;
                }
            }
            let contents = loop {
                let ended = source.finish(unpacked(keep.as_ref(), &mut raw, out))?;
                give(&mut keep, &mut raw, out).await?;
                note(&mut keep, &mut marks).await?;
                if let Some(contents) = ended {
                    break contents;
                }
            };
            if let Some(summary) = contents.rdb {
                let mut fields = summary.aux.keys();
                written.is_first_group |= fields.any(|it| it.as_bytes() == FIRST_GROUP_FIELD);
                written.counts.extend(&summary.counts());
                written.other_keys += Counts::from_database(&summary.databases, 1);
                written.module_types.extend(summary.module_types);
                written.elsewhere +=
                    Counts::from_database(&summary.databases, self.share().first_unreachable());
            }
            if !part.ordered.untagged {
                check_placement(part, before, keep.as_ref().and_then(Keep::so_far))?;
            }
        }
        // If the old ring may have ignored hash tags, check the placement of keys for all files
        // together. A file of another token then contributes only a few keys, which is too few for
        // a check of its own.
        if let Some(part) = ready.parts.last().filter(|part| part.ordered.untagged) {
            check_placement(part, Some((0, 0)), keep.as_ref().and_then(Keep::so_far))?;
        }
        match marks {
            Some(marks) if foreign > 1 => marks.refuse_duplicates().await?,
            Some(marks) => written.duplicates = marks.duplicates().await?,
            None => {}
        }
        if let Some(filter) = keep.and_then(|keep| keep.filter) {
            let filtered = filter.finish(out.buffer()).map_err(unfiltered)?;
            out.pass().await?;
            (written.counts, written.elsewhere) = (filtered.kept, filtered.elsewhere);
        }
        self.tell(|report| report.expired = Some(written.counts.expired));
        Ok(written)
    }

    async fn staged_before(&self) -> Option<StagedFile> {
        let note = fs::read(self.note_file()).await.ok()?;
        let note: StagedFile = serde_json::from_slice(&note).ok()?;
        let facts = fs::metadata(self.file()).await.ok()?;
        let bytes = if facts.is_dir() {
            bytes_below(&self.file())
        } else {
            facts.len()
        };
        (note.digest == digest(&self.order) && bytes == note.bytes).then_some(note)
    }
}

/// Splits a large chunk of downloaded data into slices, so that each processing step is short.
fn slices(piece: Option<Bytes>) -> impl Iterator<Item = Bytes> {
    let mut rest = piece.unwrap_or_default();
    std::iter::from_fn(move || {
        let length = rest.len().min(PIECE);
        (length > 0).then(|| rest.split_to(length))
    })
}

/// The buffer to unpack into. That is `raw` if the keys must be filtered, and otherwise the
/// output's own buffer.
fn unpacked<'a>(
    keep: Option<&Keep>,
    raw: &'a mut Vec<u8>,
    out: &'a mut impl Out,
) -> &'a mut Vec<u8> {
    if keep.is_some() { raw } else { out.buffer() }
}

/// Passes the unpacked data to the output, through the key filter if there is one.
async fn give(
    keep: &mut Option<Keep>,
    raw: &mut Vec<u8>,
    out: &mut impl Out,
) -> Result<(), JobFailure> {
    if let Some(filter) = keep.as_mut().and_then(|keep| keep.filter.as_mut()) {
        filter.push(raw, out.buffer()).map_err(unfiltered)?;
        raw.clear();
    }
    out.pass().await
}

/// Records the hashes of the keys that passed the filter, if the restore's files must be checked
/// for duplicate keys.
async fn note(keep: &mut Option<Keep>, marks: &mut Option<KeyMarks>) -> Result<(), JobFailure> {
    let filter = keep.as_mut().and_then(|keep| keep.filter.as_mut());
    match (filter, marks) {
        (Some(filter), Some(marks)) => marks.add(&filter.take_marks()).await.map_err(unwritable),
        _ => Ok(()),
    }
}

impl Part<'_> {
    fn may_have_other_databases(&self) -> bool {
        self.entry
            .as_ref()
            .is_none_or(|it| Counts::from_database(&it.keys, 1) > 0)
    }

    /// Whether this object is an RDB file from a standalone store, rather than from a ring.
    fn is_foreign(&self) -> bool {
        self.entry.is_none() && self.ordered.owned.is_none()
    }
}

pub fn read_entry(entry: &serde_json::Value) -> Result<Snapshot, JobFailure> {
    serde_json::from_value(entry.clone()).map_err(|error| {
        let message = format!("the manifest's entry cannot be read: {error}");
        JobFailure::permanent("Invalid", message)
    })
}

/// A digest of those fields of a restore request that determine the downloaded data. A new attempt
/// with the same digest reuses the downloaded file.
pub fn digest(order: &RestoreOrder) -> String {
    // Of the backup's location, include only the backup store's name. Another endpoint or other
    // credentials still lead to the same objects.
    let content = (&order.place.store, &order.parts, &order.keep, order.direct);
    // Ignore the error, because structs and strings always serialise.
    let mut bytes = serde_json::to_vec(&content).unwrap_or_default();
    // Append these fields only if they are set, so that files downloaded by a sidecar of an older
    // release keep their digest.
    if order.remove_expiry {
        bytes.extend_from_slice(b"removeExpiry");
    }
    if let Some(databases) = order.databases {
        bytes.extend(serde_json::to_vec(&databases).unwrap_or_default());
    }
    Sha256::of(&bytes).to_string()
}
