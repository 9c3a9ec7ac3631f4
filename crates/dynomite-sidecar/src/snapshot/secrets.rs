//! Keeps the bucket credentials and encryption keys of backups and restores, and caches the bucket
//! clients. Also decides whether a job waits or retries when a secret is missing, invalid or
//! rotated.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dynomite_api::contract::{BUCKET_REFUSALS, BackupPlace, Credentials, Provider};
use dynomite_bucket::{Bucket, RetryPolicy};
use dynomite_snapshot::envelope::EncryptionKey;

use super::SnapshotService;
use crate::job_failure::JobFailure;

/// How many bucket clients are cached. The log archiver, the kubectl plugin and the operator each
/// use one.
const KEPT_BUCKETS: usize = 4;

/// A bucket client that is cached, to reuse its connections and its cloud access token.
#[derive(Debug)]
pub(super) struct KeptBucket {
    place: BackupPlace,
    limit: Duration,
    credentials: Arc<Credentials>,
    bucket: Bucket,
}

impl SnapshotService {
    pub fn take_credentials(&self, credentials: Credentials) {
        tracing::info!(?credentials, "received credentials for object storage");
        self.credentials.send_replace(Arc::new(credentials));
    }

    /// Returns the backup location `place`, changed to refer to the newest credentials. The newest
    /// are preferred because a Secret usually changes when its old keys are about to expire.
    pub fn with_current_credentials(&self, place: &BackupPlace) -> BackupPlace {
        let mut place = place.clone();
        let held = self.credentials.borrow();
        // Leave an empty id unchanged, because it selects the pod's own cloud identity.
        if let Some(store) = held.stores.get(&place.store)
            && !place.credentials.is_empty()
        {
            place.credentials.clone_from(&store.id);
        }
        place
    }

    /// Opens the bucket of the backup location `place`, with the credentials that the operator sent
    /// for it.
    pub fn open(&self, place: &BackupPlace) -> Result<Bucket, JobFailure> {
        self.open_with(place, self.retry_policy)
    }

    fn open_with(
        &self,
        place: &BackupPlace,
        retry_policy: RetryPolicy,
    ) -> Result<Bucket, JobFailure> {
        let held = self.credentials.borrow().clone();
        let store = held.stores.get(&place.store);
        Ok(Bucket::open_with(place, store, retry_policy)?)
    }

    /// Returns a cached bucket client for small requests, which time out after `limit`.
    pub(super) fn kept_bucket(
        &self,
        place: &BackupPlace,
        limit: Duration,
    ) -> Result<Bucket, JobFailure> {
        let credentials = self.credentials.borrow().clone();
        let mut kept = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        kept.retain(|it| Arc::ptr_eq(&it.credentials, &credentials));
        if let Some(same) = kept
            .iter()
            .find(|it| it.place == *place && it.limit == limit)
        {
            return Ok(same.bucket.clone());
        }
        let bucket = self.open_with(place, self.retry_policy.within(limit))?;
        // Do not cache a local directory, because opening it again checks that it still exists.
        if !matches!(place.provider, Provider::Local { .. }) {
            kept.truncate(KEPT_BUCKETS - 1);
            let (place, bucket) = (place.clone(), bucket.clone());
            kept.insert(
                0,
                KeptBucket {
                    place,
                    limit,
                    credentials,
                    bucket,
                },
            );
        }
        Ok(bucket)
    }

    pub fn key(&self, id: &str) -> Result<EncryptionKey, JobFailure> {
        let held = self.credentials.borrow().clone();
        let Some(text) = held.encryption_keys.get(id) else {
            let what = format!(
                "the encryption key `{id}` is missing: it must be in the Secret that spec.backup.encryption names"
            );
            return Err(JobFailure::retryable("EncryptionKeyMissing", what));
        };
        let bytes = STANDARD.decode(text.trim()).ok();
        let bytes: Option<[u8; 32]> = bytes.and_then(|bytes| bytes.try_into().ok());
        bytes.map(EncryptionKey::new).ok_or_else(|| {
            let what = format!("the encryption key `{id}` is not 32 bytes in Base64");
            JobFailure::permanent("EncryptionKeyInvalid", what)
        })
    }
}

impl JobFailure {
    /// Makes the failure retryable if the bucket has denied access. The operator has already read
    /// the backup's manifest with the same credentials. So they must have been rotated since, and
    /// the new credentials will arrive.
    #[must_use]
    pub fn retry_if_refused(mut self) -> Self {
        self.retry |= BUCKET_REFUSALS.contains(&self.reason);
        self
    }
}
