//! Implements backups and restores for Kvrocks. A backup uploads the files of a [`checkpoint`] as
//! one tar archive, and a restore loads them through a simulated [`primary`].
//!
//! `RocksDB` never changes a table (SST) file. So checkpoints, rollbacks and loads share these
//! files by hard links, and copy only the files that can change, such as logs.

mod checkpoint;
mod primary;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use dynomite_api::contract::{Persistence, SnapshotSource, StoreKind, StoreSettings};
use dynomite_protocol::store::{Info, Release, Vendor, volume};
use dynomite_snapshot::contents::SnapshotFormat;
use dynomite_snapshot::fit;
use dynomite_snapshot::manifest::Snapshot;
use dynomite_snapshot::rdb::Counts;
use redis::RedisResult;
use redis::aio::MultiplexedConnection;

use self::checkpoint::Checkpoint;
use self::primary::FilePrimary;
use super::{HISTORY, Kvrocks, configuration, files};
use crate::copy_stream::Primary;
use crate::job_failure::{JobFailure, unwritable};
use crate::memory_limit;
use crate::site::Site;
use crate::store::resp::connect_own;
use crate::store::{SnapshotBytes, StoreBackups, StoreBefore};
use crate::volume::{bytes_below, check_room_to_save};

/// The `COUNT` of each `SCAN` when a backup is verified.
const SCAN_STEP: usize = 1000;

/// Timeout for one `SCAN` when a backup is verified. It is long because a single `SCAN` may have to
/// skip any number of expired keys.
const SCAN_TIMEOUT: Duration = Duration::from_hours(1);

#[async_trait]
impl StoreBackups for Kvrocks {
    fn format(&self) -> SnapshotFormat {
        SnapshotFormat::Tar
    }

    fn reserve(&self, capacity: u64) -> u64 {
        volume::reserve(capacity)
    }

    fn remove_leftovers(&self, site: &Site) {
        checkpoint::remove_leftovers(site);
    }

    async fn prepare(&self, site: &Site, _: SnapshotSource) -> Result<StoreBefore, JobFailure> {
        let text = info(&mut connect_own(site).await?).await?;
        let info = Info::parse(&text);
        if info.flag("loading") || info.flag("bgsave_in_progress") {
            let message =
                "the store is loading or saving; the snapshot waits until that has finished";
            return Err(JobFailure::retryable("StoreBusy", message));
        }
        // Require free space only for the memtables. All other data is in table files, which a
        // checkpoint only hard-links.
        let unflushed = info.number("cur_mem_tables");
        check_room_to_save(site, unflushed, "make it larger")?;
        let database = site.store_dir().join(files::DATABASE);
        let old_logs = bytes_below(&database.join("archive"));
        Ok(StoreBefore {
            version: info.version().to_owned(),
            bytes: bytes_below(&database).saturating_sub(old_logs),
            memory: None,
            history: (HISTORY.to_owned(), info.number("master_repl_offset")),
        })
    }

    async fn snapshot(
        &self,
        site: &Site,
        _: SnapshotSource,
        _: Persistence,
    ) -> Result<Box<dyn SnapshotBytes>, JobFailure> {
        Ok(Box::new(Checkpoint::create(site).await?))
    }

    async fn save(
        &self,
        site: &Site,
        path: &Path,
        _: &(dyn Fn(u64) + Sync),
    ) -> Result<Counts, JobFailure> {
        let checkpoint = Checkpoint::create(site).await?;
        checkpoint.keep_as(path).map_err(unwritable)?;
        Ok(Counts::default())
    }

    fn primary(
        &self,
        site: &Site,
        path: PathBuf,
        _: String,
    ) -> io::Result<(Arc<dyn Primary>, u64)> {
        let bytes = bytes_below(&path);
        Ok((Arc::new(FilePrimary::new(site, path)?), bytes))
    }

    fn scratch_configuration(&self, site: &Site, _: &Snapshot) -> io::Result<String> {
        let settings = StoreSettings {
            kind: StoreKind::Kvrocks,
            max_memory_bytes: memory_limit::of_store(site).unwrap_or(0) / 2,
            ..StoreSettings::default()
        };
        configuration::text(&settings, site).map_err(io::Error::other)
    }

    async fn check_release(&self, site: &Site, entry: &Snapshot) -> Result<(), JobFailure> {
        let text = info(&mut connect_own(site).await?).await?;
        let store = Release::new(Some(Vendor::Kvrocks), Info::parse(&text).version());
        fit::check_release(entry, store)
            .map_err(|misfit| JobFailure::permanent("DoesNotFit", misfit.to_string()))
    }

    async fn check_loaded(&self, site: &Site, entry: &Snapshot) -> Result<u64, JobFailure> {
        let mut store = connect_own(site).await?;
        // Check the sequence number, because RocksDB silently drops the rest of a corrupt
        // write-ahead log.
        let has = sequence(&mut store).await?;
        if has < entry.source.offset {
            let message = format!(
                "the manifest says that the data reaches sequence number {}, and the store has only {has}",
                entry.source.offset
            );
            return Err(JobFailure::permanent("KeysDiffer", message));
        }
        // Count the keys with `SCAN`, which fails on a corrupt table file. `DBSIZE SCAN` would only
        // log the error.
        store.set_response_timeout(SCAN_TIMEOUT);
        let (mut cursor, mut keys) = (0, 0);
        loop {
            let (next, found) = match scan(&mut store, cursor, SCAN_STEP).await {
                Err(error) if error.code() == Some("ERR") => {
                    let message = format!(
                        "the store cannot read the backup's keys: {}",
                        crate::store::describe(&error)
                    );
                    return Err(JobFailure::permanent("NotLoaded", message));
                }
                page => page?,
            };
            (cursor, keys) = (next, keys + found);
            if cursor == 0 {
                return Ok(keys);
            }
        }
    }
}

async fn info(store: &mut MultiplexedConnection) -> RedisResult<String> {
    redis::cmd("INFO").query_async(store).await
}

async fn sequence(store: &mut MultiplexedConnection) -> RedisResult<u64> {
    Ok(Info::parse(&info(store).await?).number("master_repl_offset"))
}

/// Runs one `SCAN`. Returns the next cursor, and the number of keys in the reply.
async fn scan(
    store: &mut MultiplexedConnection,
    cursor: u64,
    most: usize,
) -> RedisResult<(u64, u64)> {
    let mut scan = redis::cmd("SCAN");
    scan.arg(cursor).arg("COUNT").arg(most);
    let (next, keys): (u64, Vec<redis::Value>) = scan.query_async(store).await?;
    Ok((next, keys.len() as u64))
}

/// The names of the files in a directory, in ascending order.
fn file_names(directory: &Path) -> io::Result<Vec<String>> {
    let files = std::fs::read_dir(directory)?;
    let names = files.map(|file| Ok(file?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}
