//! Takes and restores backups of Redis. A backup gets its RDB from [`psync`] or [`bgsave`]. A
//! restore sends the RDB to the store from a simulated [`primary`]. If archived writes are to be
//! replayed after the RDB, the restore uses [`feed`] instead.

mod bgsave;
pub mod feed;
pub mod primary;
pub(crate) mod psync;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use dynomite_api::contract::{Persistence, SnapshotSource};
use dynomite_lifecycle::room_for_copy;
use dynomite_protocol::database::ENGINE_DATABASES;
use dynomite_protocol::store::Info;
use dynomite_snapshot::contents::SnapshotFormat;
use dynomite_snapshot::manifest::Snapshot;
use dynomite_snapshot::rdb::{Counts, Summary, Verifier};
use jiff::Timestamp;
use tokio::fs;
use tokio::io::AsyncWriteExt as _;

use self::bgsave::ask;
use self::primary::Play;
use self::psync::SnapshotStream;
use super::{Redis, configuration, facts};
use crate::copy_stream::{FileSource, Primary};
use crate::job_failure::{JobFailure, unwritable};
use crate::site::Site;
use crate::store::{SnapshotBytes, StoreBackups, StoreBefore, sockets};
use crate::{memory_limit, volume};

/// The number of databases that a store has by default.
const DATABASES: u32 = 16;

#[async_trait]
impl StoreBackups for Redis {
    fn format(&self) -> SnapshotFormat {
        SnapshotFormat::Rdb
    }

    async fn prepare(
        &self,
        site: &Site,
        source: SnapshotSource,
    ) -> Result<StoreBefore, JobFailure> {
        let text = ask(&sockets::current(site), &["INFO"]).await?;
        let info = Info::parse(&text);
        if let Some(busy) = facts::forks(&info) {
            let message = format!("{busy}; the snapshot waits until that has finished");
            return Err(JobFailure::retryable("StoreBusy", message));
        }
        let memory = info.number("used_memory");
        if let Some(limit) = memory_limit::of_store(site) {
            room_for_copy(memory, limit)
                .map_err(|why| JobFailure::retryable("NoMemory", why.to_string()))?;
        }
        if source == SnapshotSource::File {
            let advice = "make it larger, or take backups with source: Replication, which need no disk space";
            volume::check_room_to_save(site, memory, advice)?;
        }
        Ok(state_before(&info))
    }

    async fn snapshot(
        &self,
        site: &Site,
        source: SnapshotSource,
        persistence: Persistence,
    ) -> Result<Box<dyn SnapshotBytes>, JobFailure> {
        Ok(match source {
            SnapshotSource::Replication => Box::new(stream(site).await?),
            SnapshotSource::File => {
                Box::new(bgsave::save(site, &sockets::current(site), persistence).await?)
            }
        })
    }

    async fn save(
        &self,
        site: &Site,
        path: &Path,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<Counts, JobFailure> {
        let part = path.with_extension("part");
        leave_dead_feed(&sockets::current(site)).await?;
        let mut snapshot = stream(site).await?;
        let mut file = fs::File::create(&part).await.map_err(unwritable)?;
        let mut verifier = Verifier::new(Timestamp::now());
        while let Some(piece) = snapshot.next().await? {
            verifier.update(&piece).map_err(damaged)?;
            file.write_all(&piece).await.map_err(unwritable)?;
            progress(verifier.bytes());
        }
        let counts = verifier.finish().map_err(damaged)?.counts();
        file.sync_all().await.map_err(unwritable)?;
        fs::rename(&part, path).await.map_err(unwritable)?;
        Ok(counts)
    }

    fn primary(
        &self,
        _: &Site,
        path: PathBuf,
        history: String,
    ) -> io::Result<(Arc<dyn Primary>, u64)> {
        let bytes = path.metadata()?.len();
        let source = Box::new(FileSource(path));
        Ok((Arc::new(Play { history, source }), bytes))
    }

    fn scratch_configuration(&self, site: &Site, entry: &Snapshot) -> io::Result<String> {
        let highest = entry.keys.keys().max().map_or(0, |last| last + 1);
        // Add the engine's internal databases, because replayed writes use the same database
        // numbers as the store of a ring's node.
        let databases = highest.max(DATABASES).saturating_add(ENGINE_DATABASES);
        Ok(configuration::scratch_conf(site, databases))
    }

    async fn check_release(&self, site: &Site, entry: &Snapshot) -> Result<(), JobFailure> {
        let info = ask(&sockets::current(site), &["INFO"]).await?;
        match Info::parse(&info).release().zip(entry.rdb) {
            Some((store, rdb)) if !store.format().covers(rdb) => {
                let (writer, readers) = (&entry.source.store_version, rdb.readers());
                let message = format!(
                    "{store} cannot read the backup of version {writer}: it needs {readers}"
                );
                Err(JobFailure::permanent("DoesNotFit", message))
            }
            _ => Ok(()),
        }
    }

    /// Checks what the scratch store (the temporary store that verifies a backup) has really
    /// loaded, by taking a new snapshot of it. The key counts must match the backup manifest
    /// exactly, because a connected replica removes no expired keys.
    async fn check_loaded(&self, site: &Site, entry: &Snapshot) -> Result<u64, JobFailure> {
        let mut snapshot = stream(site).await?;
        let mut verifier = Verifier::new(Timestamp::now());
        while let Some(piece) = snapshot.next().await? {
            verifier.update(&piece).map_err(damaged)?;
        }
        check_against_manifest(entry, &verifier.finish().map_err(damaged)?)
    }
}

pub fn state_before(info: &Info<'_>) -> StoreBefore {
    let memory = info.number("used_memory");
    StoreBefore {
        version: info.version().to_owned(),
        bytes: memory,
        memory: Some(memory),
        history: (
            info.text("master_replid").to_owned(),
            info.number("master_repl_offset"),
        ),
    }
}

async fn stream(site: &Site) -> Result<SnapshotStream, JobFailure> {
    SnapshotStream::ask(&[&site.store_private_socket(), &site.store_socket()]).await
}

/// Promotes the store to a primary if it is a replica of its own engine and that link is down, for
/// example after a restart of the engine. A replica refuses to send a snapshot while its link is
/// down. The restore is about to replace the data, so the store need not wait for the engine.
async fn leave_dead_feed(socket: &Path) -> Result<(), JobFailure> {
    let text = ask(socket, &["INFO"]).await?;
    let info = Info::parse(&text);
    if facts::follows_feed(&info) && info.text("master_link_status") != "up" {
        ask(socket, &["REPLICAOF", "NO", "ONE"]).await?;
    }
    Ok(())
}

fn damaged(error: dynomite_snapshot::rdb::RdbError) -> JobFailure {
    JobFailure::retryable(
        "StreamBroke",
        format!("the store's snapshot is damaged: {error}"),
    )
}

/// Checks the store's data against the backup manifest, and returns the number of keys.
fn check_against_manifest(expected: &Snapshot, found: &Summary) -> Result<u64, JobFailure> {
    let databases = |all: &BTreeMap<u32, Counts>| -> BTreeMap<u32, Counts> {
        let held = all.iter().filter(|(_, counts)| counts.total() > 0);
        held.map(|(number, counts)| {
            let mut counts = counts.clone();
            // Ignore the count of expired keys, which depends on the time of reading.
            counts.expired = 0;
            counts.keys.retain(|_, count| *count > 0);
            (*number, counts)
        })
        .collect()
    };
    let (said, has) = (databases(&expected.keys), databases(&found.databases));
    if said != has {
        let message = format!("the manifest says {said:?}, and the store has {has:?}");
        return Err(JobFailure::permanent("KeysDiffer", message));
    }
    if expected.functions != found.functions {
        let message = format!(
            "the manifest says {} libraries of functions, and the store has {}",
            expected.functions, found.functions
        );
        return Err(JobFailure::permanent("FunctionsDiffer", message));
    }
    Ok(found.counts().total())
}
