//! Snapshots and restores of this node's store, on the operator's order and off the driver's
//! thread.
//!
//! - [`follow_orders`] follows the orders in the desired document.
//! - [`fork_and_upload`] uploads a snapshot: store, verify, compress, encrypt, bucket.
//! - [`staging`] downloads a backup: bucket, decrypt, verify, filter, file or store.
//! - [`write_rollback_file`] saves the data that a restore replaces.
//! - [`volume_room`] decides whether the volume has room for these files.
//! - [`bucket_requests`] answers `POST /v1/bucket`: list, get, put, delete, inspect.
//! - [`verify_by_test_load`] verifies a backup: stage, load, compare.
//!
//! The [`SnapshotService`] has its own threads, because hashing and compression block for milliseconds and
//! health is checked every few milliseconds. With two threads, verification does not wait for
//! signing and sending. A result is kept as long as its order exists. Credentials are kept only in
//! memory.

mod bgsave;
mod bucket_requests;
mod duplicate_keys;
mod failure;
mod file_writer;
mod follow_orders;
mod fork_and_upload;
mod inspect_file_head;
mod load_without_staging;
mod psync;
mod staging;
#[cfg(test)]
mod tests;
mod verify_by_test_load;
mod volume_room;
mod wait_for_replica_writes;
mod when_upload_is_orphaned;
mod write_rollback_file;

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dynomite_api::contract::{
    BackupPlace, BucketAction, BucketAnswer, BucketRequest, Credentials, NodeReport, RestoreOrder,
    RestoreReport, RestoreState, SnapshotReport,
};
use dynomite_bucket::{Bucket, RetryPolicy};
use dynomite_lifecycle::DataSight;
use dynomite_snapshot::envelope::EncryptionKey;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot, watch};

use crate::peer_client::PeerClient;
use crate::site::Site;
use failure::JobFailure;

pub(crate) use inspect_file_head::APPEND_ONLY_ADVICE;

pub(crate) use follow_orders::attend;
pub(crate) use verify_by_test_load::{Scratch, ScratchProcess};
pub(crate) use volume_room::bytes_below;

/// One thread for verification and one for object storage.
const WORKERS: usize = 2;
/// Bucket requests at a time; further requests wait.
const SMALL_REQUESTS: usize = 4;

/// Runs all work with object storage, and keeps the results.
#[derive(Debug)]
pub(crate) struct SnapshotService {
    site: Arc<Site>,
    worker: Handle,
    /// The worker's threads end when this is dropped.
    _ends: oneshot::Sender<()>,
    credentials: watch::Sender<Arc<Credentials>>,
    results: Mutex<Results>,
    small: Semaphore,
    /// Set only in a verification pod.
    scratch: OnceLock<Scratch>,
    /// The client of the other replicas; set only in a node of a ring.
    client: OnceLock<PeerClient>,
    patience: RetryPolicy,
}

/// The results that go into the report.
#[derive(Debug, Default)]
struct Results {
    snapshot: Option<SnapshotReport>,
    restore: Option<RestoreReport>,
    /// The order that is loaded without staging, and its size in bytes.
    direct: Option<(RestoreOrder, u64)>,
    /// The state of the rollback file.
    previous: Option<DataSight>,
}

impl SnapshotService {
    /// Starts the worker threads.
    pub(crate) fn new(site: Arc<Site>) -> io::Result<Self> {
        Self::with_patience(site, RetryPolicy::default())
    }

    fn with_patience(site: Arc<Site>, patience: RetryPolicy) -> io::Result<Self> {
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
            results: Mutex::default(),
            small: Semaphore::new(SMALL_REQUESTS),
            scratch: OnceLock::new(),
            client: OnceLock::new(),
            patience,
        })
    }

    fn results(&self) -> MutexGuard<'_, Results> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the scratch store into which the operator can have backups loaded.
    pub(crate) fn set_scratch_store(&self, scratch: Scratch) {
        // Called only once, at startup.
        let _ = self.scratch.set(scratch);
    }

    /// Makes snapshots wait until this node has caught up with the other replicas.
    pub(crate) fn set_peer_client(&self, client: PeerClient) {
        // Called only once, at startup.
        let _ = self.client.set(client);
    }

    pub(crate) fn take_credentials(&self, credentials: Credentials) {
        tracing::info!(?credentials, "received credentials for object storage");
        self.credentials.send_replace(Arc::new(credentials));
    }

    /// Adds the results and the ids of the held credentials to a report.
    pub(crate) fn add_to(&self, report: &mut NodeReport) {
        let results = self.results();
        report.snapshot.clone_from(&results.snapshot);
        // Once the store loads the data, the lifecycle's report has priority.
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

    /// The state of the ordered restore's data. Unstaged data counts only if `direct` allows it.
    pub(crate) fn staged(&self, direct: bool) -> DataSight {
        let results = self.results();
        let report = results.restore.as_ref();
        let Some(report) = report.filter(|_| direct || results.direct.is_none()) else {
            return DataSight::Missing;
        };
        let restore = report.restore.clone();
        match &report.state {
            RestoreState::Staged { keys, expiring, .. } => DataSight::Ready {
                restore,
                keys: *keys,
                expiring: *expiring,
            },
            RestoreState::Failed { message, .. } => DataSight::Failed {
                restore,
                why: message.clone(),
            },
            _ => DataSight::Missing,
        }
    }

    /// The state of the rollback file, which has the store's data from before a restore.
    pub(crate) fn previous(&self) -> DataSight {
        let results = self.results();
        results.previous.clone().unwrap_or(DataSight::Missing)
    }

    /// The place with the newest credentials. A Secret usually changes because its old keys expire.
    fn with_current_credentials(&self, place: &BackupPlace) -> BackupPlace {
        let mut place = place.clone();
        let held = self.credentials.borrow();
        // An empty id means that the pod's own identity is used.
        if let Some(store) = held.stores.get(&place.store)
            && !place.credentials.is_empty()
        {
            place.credentials.clone_from(&store.id);
        }
        place
    }

    /// Opens a place with the credentials that the operator sent for it.
    fn open(&self, place: &BackupPlace) -> Result<Bucket, JobFailure> {
        self.open_with(place, self.patience)
    }

    fn open_with(&self, place: &BackupPlace, patience: RetryPolicy) -> Result<Bucket, JobFailure> {
        let held = self.credentials.borrow().clone();
        let store = held.stores.get(&place.store);
        Ok(Bucket::open_with(place, store, patience)?)
    }

    fn key(&self, id: &str) -> Result<EncryptionKey, JobFailure> {
        let held = self.credentials.borrow().clone();
        let Some(text) = held.encryption_keys.get(id) else {
            let what = format!("the key of encryption `{id}` is not at hand");
            return Err(JobFailure::retryable("EncryptionKeyMissing", what));
        };
        let bytes = STANDARD.decode(text.trim()).ok();
        let bytes: Option<[u8; 32]> = bytes.and_then(|bytes| bytes.try_into().ok());
        bytes.map(EncryptionKey::new).ok_or_else(|| {
            let what = format!("the key of encryption `{id}` is not 32 bytes in Base64");
            JobFailure::permanent("EncryptionKeyInvalid", what)
        })
    }

    /// Runs one bucket request of the operator.
    pub(crate) async fn answer_request(self: Arc<Self>, request: BucketRequest) -> BucketAnswer {
        let snapshots = Arc::clone(&self);
        let done = self.worker.spawn(async move {
            // The semaphore is never closed. A load takes long and has its own lock.
            let _turn = match request.action {
                BucketAction::Load { .. } => None,
                _ => snapshots.small.acquire().await.ok(),
            };
            bucket_requests::answer(&snapshots, request).await
        });
        done.await.unwrap_or_else(|error| {
            JobFailure::retryable("Interrupted", error.to_string()).into_answer()
        })
    }
}
