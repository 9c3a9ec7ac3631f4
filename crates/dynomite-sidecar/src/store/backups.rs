//! Defines the backup interface that each kind of store implements: how the store produces a
//! snapshot, and how it loads one.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use dynomite_api::contract::{Persistence, SnapshotSource};
use dynomite_snapshot::contents::SnapshotFormat;
use dynomite_snapshot::manifest::{Snapshot, TarFacts};
use dynomite_snapshot::rdb::Counts;

use crate::copy_stream::Primary;
use crate::job_failure::JobFailure;
use crate::site::Site;

#[async_trait]
pub trait StoreBackups: Sync {
    fn format(&self) -> SnapshotFormat;

    /// The bytes of a volume that must stay free for the node to accept writes.
    fn reserve(&self, _capacity: u64) -> u64 {
        0
    }

    /// Removes the temporary files that a killed sidecar has left behind from a snapshot.
    fn remove_leftovers(&self, _site: &Site) {}

    /// Checks whether the store can produce a snapshot now, and returns its state.
    async fn prepare(&self, site: &Site, source: SnapshotSource)
    -> Result<StoreBefore, JobFailure>;

    /// Begins a snapshot that includes every write that the store has acknowledged.
    async fn snapshot(
        &self,
        site: &Site,
        source: SnapshotSource,
        persistence: Persistence,
    ) -> Result<Box<dyn SnapshotBytes>, JobFailure>;

    /// Saves the store's data at `path`, in the same form as a backup that was downloaded for a
    /// restore. The data is renamed to `path` only when it is complete and synced. `progress` is
    /// called with the bytes so far.
    async fn save(
        &self,
        site: &Site,
        path: &Path,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<Counts, JobFailure>;

    /// Returns a simulated primary from which the store can load the data at `path`, and the size
    /// of that data. `history` is a new replication id, for a store that has such ids.
    fn primary(
        &self,
        site: &Site,
        path: PathBuf,
        history: String,
    ) -> io::Result<(Arc<dyn Primary>, u64)>;

    /// The configuration file for a temporary (scratch) store, which loads this snapshot only to
    /// verify it.
    fn scratch_configuration(&self, site: &Site, entry: &Snapshot) -> io::Result<String>;

    /// Checks that the temporary store's version is not too old for the snapshot.
    async fn check_release(&self, site: &Site, entry: &Snapshot) -> Result<(), JobFailure>;

    /// Compares the temporary store's data with the backup's manifest, and returns the number of
    /// keys.
    async fn check_loaded(&self, site: &Site, entry: &Snapshot) -> Result<u64, JobFailure>;
}

/// The store's state just before a snapshot.
pub struct StoreBefore {
    pub(crate) version: String,
    /// An estimate of the snapshot's size.
    pub(crate) bytes: u64,
    /// The memory that the data uses; `None` if the data is on disk.
    pub(crate) memory: Option<u64>,
    /// The store's replication id and offset.
    pub(crate) history: (String, u64),
}

/// The bytes of a snapshot, as they are streamed from the store.
#[async_trait]
pub trait SnapshotBytes: Send {
    /// The next bytes; `None` after the last.
    async fn next(&mut self) -> Result<Option<Bytes>, JobFailure>;

    /// The snapshot's replication id and offset, if they are known without parsing the snapshot.
    fn history(&self) -> Option<(String, u64)> {
        None
    }

    /// The snapshot's description for the backup's manifest, if the snapshot is a tar stream
    /// (Kvrocks).
    fn tar(&self) -> Option<TarFacts> {
        None
    }
}

impl From<redis::RedisError> for JobFailure {
    fn from(error: redis::RedisError) -> Self {
        Self::retryable("StoreAway", super::describe(&error))
    }
}
