//! Creates a new checkpoint of the store, and streams its files as one tar archive.
//!
//! The checkpoint is created with `BGSAVE`, not with a full sync. A full sync could miss recent
//! writes, because Kvrocks reuses its checkpoint for other replicas for up to an hour.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use dynomite_protocol::store::{Info, StoreKind};
use dynomite_snapshot::manifest::TarFacts;
use dynomite_snapshot::tar_stream;
use jiff::Timestamp;
use tokio::fs::{self, File};
use tokio::io::AsyncReadExt as _;
use tokio::sync::Mutex;

use super::{HISTORY, connect_own, file_names, info, scan, sequence};
use crate::job_failure::{JobFailure, unwritable};
use crate::site::Site;
use crate::store::SnapshotBytes;
use crate::volume::remove_data;

/// How often the store is asked whether it has saved.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Response timeout while the store flushes its memtables.
const RESPONSE_TIMEOUT: Duration = Duration::from_mins(1);

/// How many bytes of a file are read and passed on at once.
const PIECE: usize = 256 << 10;

/// Allows one save at a time, because every `BGSAVE` writes the same directory.
static SAVING: Mutex<()> = Mutex::const_new(());

/// A `RocksDB` checkpoint on the volume. Dropping this value deletes the checkpoint. Otherwise its
/// hard links would keep occupying the space of data that was compacted since.
pub(super) struct Checkpoint {
    directory: PathBuf,
    /// The checkpoint contains at least the writes up to this sequence number.
    sequence: u64,
    is_empty: bool,
    /// The names of the files that are not read yet; `None` once the tar stream has ended.
    names: Option<std::vec::IntoIter<String>>,
    /// The file that is being read, and its size.
    open: Option<(File, u64)>,
}

fn saved(site: &Site) -> PathBuf {
    site.store_dir().join("backup")
}

/// Finished checkpoints are moved to this directory, where the store neither replaces nor purges
/// them.
fn taken(site: &Site) -> PathBuf {
    site.data_dir.join(".dynomite/checkpoints")
}

pub(super) fn remove_leftovers(site: &Site) {
    remove(&saved(site));
    remove(&taken(site));
}

fn remove(directory: &Path) {
    if let Err(error) = remove_data(directory) {
        tracing::warn!(directory = %directory.display(), %error, "cannot remove a checkpoint");
    }
}

impl Checkpoint {
    pub(super) async fn create(site: &Site) -> Result<Self, JobFailure> {
        // Save in a separate task, because the store cannot cancel a save. If the caller is
        // cancelled, the task still finishes and cleans up.
        let saving = tokio::spawn(Self::save(site.clone())).await;
        saving.map_err(|error| JobFailure::retryable("Interrupted", error.to_string()))?
    }

    async fn save(site: Site) -> Result<Self, JobFailure> {
        let _turn = SAVING.lock().await;
        // Check whether the store is empty. A scan over many deleted keys may time out, and the
        // store then counts as having keys.
        let is_empty = matches!(scan(&mut connect_own(&site).await?, 0, 1).await, Ok((0, 0)));
        // Use one connection for all the following requests, so that a restart of the store cannot
        // go unnoticed.
        let mut store = connect_own(&site).await?;
        store.set_response_timeout(RESPONSE_TIMEOUT);
        let sequence = sequence(&mut store).await?;
        redis::cmd("BGSAVE").exec_async(&mut store).await?;
        let mut text = info(&mut store).await?;
        while Info::parse(&text).flag("bgsave_in_progress") {
            tokio::time::sleep(POLL_INTERVAL).await;
            text = info(&mut store).await?;
        }
        if Info::parse(&text).text("last_bgsave_status") != "ok" {
            let message =
                "the store could not write a checkpoint: its volume may be full; its log says why";
            return Err(JobFailure::retryable("SaveFailed", message));
        }
        let names = file_names(&saved(&site)).map_err(|error| unreadable(&error))?;
        let directory = taken(&site).join(Timestamp::now().as_nanosecond().to_string());
        fs::create_dir_all(taken(&site)).await.map_err(unwritable)?;
        fs::rename(saved(&site), &directory)
            .await
            .map_err(unwritable)?;
        Ok(Self {
            directory,
            sequence,
            is_empty,
            names: Some(names.into_iter()),
            open: None,
        })
    }

    /// Keeps the checkpoint by renaming it to `path`. No sync is needed, because the store has
    /// synced the files already.
    pub(super) fn keep_as(self, path: &Path) -> io::Result<()> {
        remove_data(path)?;
        std::fs::rename(&self.directory, path)
    }

    async fn read(&mut self) -> io::Result<Option<Bytes>> {
        if let Some((file, bytes)) = &mut self.open {
            let mut piece = BytesMut::with_capacity(PIECE);
            if file.read_buf(&mut piece).await? == 0 {
                piece.extend_from_slice(tar_stream::padding(*bytes));
                self.open = None;
            }
            return Ok(Some(piece.freeze()));
        }
        let Some(name) = self.names.as_mut().and_then(Iterator::next) else {
            return Ok(self
                .names
                .take()
                .map(|_| Bytes::from_static(tar_stream::END)));
        };
        let path = self.directory.join(&name);
        let file = File::open(&path).await?;
        // Unlink each file once it is open, so that a long upload frees disk space as early as
        // possible.
        fs::remove_file(path).await?;
        let bytes = file.metadata().await?.len();
        self.open = Some((file, bytes));
        let header = tar_stream::header(&name, bytes).map_err(io::Error::other)?;
        Ok(Some(Bytes::copy_from_slice(&header)))
    }
}

#[async_trait]
impl SnapshotBytes for Checkpoint {
    async fn next(&mut self) -> Result<Option<Bytes>, JobFailure> {
        self.read().await.map_err(|error| unreadable(&error))
    }

    fn history(&self) -> Option<(String, u64)> {
        Some((HISTORY.to_owned(), self.sequence))
    }

    fn tar(&self) -> Option<TarFacts> {
        Some(TarFacts {
            store_kind: StoreKind::Kvrocks,
            empty: self.is_empty,
        })
    }
}

impl Drop for Checkpoint {
    fn drop(&mut self) {
        remove(&self.directory);
    }
}

fn unreadable(error: &io::Error) -> JobFailure {
    JobFailure::retryable(
        "FileUnreadable",
        format!("the store's checkpoint cannot be read: {error}"),
    )
}
