//! Takes snapshots of this node's store, and prepares restores, when the operator requests them.
//! The work runs outside the sidecar's main loop.
//!
//! - [`jobs`] starts and cancels jobs as the operator's requests change.
//! - [`snapshot_job`] takes a snapshot, and [`StoreBackups`] reads it from the store. [`upload`]
//!   verifies, compresses, encrypts and uploads it. [`orphaned_uploads`] cleans up.
//! - [`catch_up`] delays a snapshot until the node has the writes of its replicas.
//! - [`log_position`] finds a snapshot's position in the log of writes.
//! - [`archiver`] archives that log. [`backlog`] reads its entries from the volume, and
//!   [`chain_writer`] uploads them. [`other_archivers`] saves bucket requests while the ring is
//!   idle, by asking other nodes instead.
//! - [`secrets`] decides what a missing or refused secret means.
//! - [`staging`] downloads, decrypts, verifies and filters a backup, into a file or the store.
//! - [`rollback_file`] saves the data that a restore replaces.
//! - [`restore_files`] gives downloaded or saved data to the store, and removes it afterwards.
//! - [`restore_room`] decides whether the volume has enough free space for these files.
//! - [`bucket_requests`] answers `POST /v1/bucket`: list, get, put, delete, inspect.
//! - [`file_writer`] and [`file_head`] are helpers for these jobs.
//!
//! The [`SnapshotService`] has its own threads, because hashing and compression block for
//! milliseconds, and would delay the health checks. With two threads, verification does not wait
//! for signing and sending. A job's result is kept as long as the operator's request exists.
//! Credentials are kept only in memory.

mod archiver;
mod backlog;
mod bucket_requests;
mod catch_up;
mod chain_writer;
mod file_head;
mod file_writer;
mod jobs;
mod log_position;
mod orphaned_uploads;
pub mod other_archivers;
pub mod restore_files;
mod restore_room;
mod rollback_file;
mod secrets;
mod snapshot_job;
pub mod staging;
#[cfg(test)]
mod tests;
pub mod upload;

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use dynomite_api::contract::{
    ArchiveReport, Credentials, NodeReport, RestoreOrder, RestoreReport, RestoreState,
    SnapshotReport, StoreKind,
};
use dynomite_bucket::RetryPolicy;
use dynomite_lifecycle::DataObservation;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot, watch};

use self::bucket_requests::SMALL_REQUESTS;
use crate::job_failure::JobFailure;
use crate::peer_client::PeerClient;
use crate::site::Site;
use crate::store::{self, StoreBackups};

pub use file_head::APPEND_ONLY_ADVICE;

pub(crate) use archiver::archive;
pub use bucket_requests::ScratchStore;
pub use jobs::attend;

/// The number of worker threads: one for verifying data, and one for requests to object storage.
const WORKERS: usize = 2;

/// Runs all work with object storage, and keeps the results.
#[derive(Debug)]
pub struct SnapshotService {
    site: Arc<Site>,
    worker: Handle,
    /// The worker threads exit when this is dropped.
    _ends: oneshot::Sender<()>,
    credentials: watch::Sender<Arc<Credentials>>,
    buckets: Mutex<Vec<secrets::KeptBucket>>,
    results: Mutex<Results>,
    small: Semaphore,
    /// The temporary store into which backups are loaded. Set only in a pod that verifies backups.
    scratch: OnceLock<Box<dyn ScratchStore>>,
    /// The client of the other replicas; set only in a node of a ring.
    client: OnceLock<PeerClient>,
    retry_policy: RetryPolicy,
}

#[derive(Debug, Default)]
pub struct Results {
    pub snapshot: Option<SnapshotReport>,
    archive: Option<ArchiveReport>,
    restore: Option<RestoreReport>,
    /// A restore whose data the store loads straight from the bucket, without a file on the volume.
    /// The number is the data's size in bytes.
    direct: Option<(RestoreOrder, u64)>,
    previous: Option<DataObservation>,
}

impl SnapshotService {
    pub fn new(site: Arc<Site>) -> io::Result<Self> {
        Self::with_retry_policy(site, RetryPolicy::default())
    }

    pub fn with_retry_policy(site: Arc<Site>, retry_policy: RetryPolicy) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(WORKERS)
            .thread_name("snapshots")
            .enable_all()
            .build()?;
        let worker = runtime.handle().clone();
        let (ends, ended) = oneshot::channel();
        std::thread::Builder::new()
            .name("desk".to_owned())
            .spawn(move || runtime.block_on(ended))?;
        Ok(Self {
            site,
            worker,
            _ends: ends,
            credentials: watch::Sender::default(),
            buckets: Mutex::default(),
            results: Mutex::default(),
            small: Semaphore::new(SMALL_REQUESTS),
            scratch: OnceLock::new(),
            client: OnceLock::new(),
            retry_policy,
        })
    }

    pub fn results(&self) -> MutexGuard<'_, Results> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn site(&self) -> &Site {
        &self.site
    }

    /// The runtime for slow work that would otherwise delay the sidecar's main loop.
    pub fn worker(&self) -> &Handle {
        &self.worker
    }

    pub fn archive_report(&self) -> Option<ArchiveReport> {
        self.results().archive.clone()
    }

    /// Sets the reported progress of a point-in-time snapshot, which is built in a temporary store.
    pub fn report_snapshot(&self, report: Option<SnapshotReport>) {
        self.results().snapshot = report;
    }

    /// Sets the temporary (scratch) store into which this pod loads backups for the operator.
    pub fn set_scratch_store(&self, scratch: Box<dyn ScratchStore>) {
        // Ignore the result, because this is called only once, at startup.
        let _ = self.scratch.set(scratch);
    }

    /// Makes snapshots wait until this node has caught up with the other replicas.
    pub(crate) fn set_peer_client(&self, client: PeerClient) {
        // Ignore the result, because this is called only once, at startup.
        let _ = self.client.set(client);
    }

    /// Adds the results of the jobs, and the ids of the credentials in memory, to a report.
    pub fn add_to(&self, report: &mut NodeReport) {
        let results = self.results();
        report.snapshot.clone_from(&results.snapshot);
        report.archive.clone_from(&results.archive);
        // Report the download's progress only until the store begins to load the data. From then
        // on, keep the restore state that the node's state machine has put into `report`.
        match (&mut report.restore, &results.restore) {
            (None, staged) => report.restore.clone_from(staged),
            (Some(load), Some(staged)) if load.restore == staged.restore => {
                load.expired = staged.expired;
            }
            _ => {}
        }
        drop(results);
        let held = self.credentials.borrow();
        let stores = held.stores.values().map(|store| store.id.clone());
        report.credentials = stores.collect();
        report.credentials.sort();
        report.credentials.dedup();
    }

    /// Whether the data of the requested restore is ready for the store to load. Data that is still
    /// in the bucket counts as ready only if `direct` is set.
    pub(crate) fn staged(&self, direct: bool) -> DataObservation {
        let results = self.results();
        let report = results.restore.as_ref();
        let Some(report) = report.filter(|_| direct || results.direct.is_none()) else {
            return DataObservation::Missing;
        };
        let restore = report.restore.clone();
        match &report.state {
            RestoreState::Staged { keys, expiring, .. } => DataObservation::Ready {
                restore,
                keys: *keys,
                expiring: *expiring,
            },
            RestoreState::Failed { message, .. } => DataObservation::Failed {
                restore,
                why: message.clone(),
            },
            _ => DataObservation::Missing,
        }
    }

    /// The state of the rollback file, which has the store's data from before a restore.
    pub fn previous(&self) -> DataObservation {
        let results = self.results();
        results.previous.clone().unwrap_or(DataObservation::Missing)
    }
}

pub fn backups_of(kind: StoreKind) -> Result<&'static dyn StoreBackups, JobFailure> {
    let refusal =
        || JobFailure::permanent("Invalid", format!("a store of kind {kind} has no backups"));
    store::of(kind).backups().ok_or_else(refusal)
}
