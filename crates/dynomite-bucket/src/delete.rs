//! Deletes objects, and reports what a bucket keeps anyway: locked objects and old versions.

use std::sync::atomic::Ordering;

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStoreExt as _};

use crate::error::{BucketError, FailureReason};
use crate::list_and_abort_uploads::UploadListing;
use crate::open::Bucket;
use crate::small_objects::missing;

const DELETIONS: usize = 16;

/// The data that remains after [`Bucket::expire`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expired {
    /// The keys that the storage refuses to delete, in the order given.
    pub locked: Vec<String>,
    /// Whether the bucket keeps deleted objects as old versions.
    pub versions_kept: bool,
}

impl Bucket {
    /// Deletes an object; a missing object is no error.
    pub async fn delete(&self, key: &str) -> Result<(), BucketError> {
        let Err(error) = self.store.delete(&self.path(key)?).await else {
            return Ok(());
        };
        let error = self.explain("delete", key, &error);
        if error.denied {
            return Err(error.with_remedy(
                "the object is locked, or the credentials may not delete: wait until the lock \
                 ends, or grant that right",
            ));
        }
        missing::<()>(error).map(|_| ())
    }

    /// Deletes objects, some at a time; missing objects are no error.
    /// After an error, some objects may be deleted.
    pub async fn delete_all(&self, keys: &[String]) -> Result<(), BucketError> {
        self.deletions(keys.to_vec()).try_collect().await
    }

    /// Deletes the objects that are not locked, and reports what remains. Old versions are never
    /// deleted: they are the owner's protection against a wrong deletion.
    /// After an error, some objects may be deleted.
    pub async fn expire(&self, keys: &[String]) -> Result<Expired, BucketError> {
        let sample = self.sample_version(keys).await;
        let mut locked = Vec::new();
        let mut deletions = self
            .deletions(keys.to_vec())
            .zip(futures::stream::iter(keys));
        while let Some((deleted, key)) = deletions.next().await {
            match deleted {
                // Some services answer a lock with a plain "access denied".
                Err(error) if error.denied || error.reason == FailureReason::ObjectLocked => {
                    locked.push(key.clone());
                }
                other => other?,
            }
        }
        let versions_kept = match (&self.uploads, sample) {
            (UploadListing::S3(.., session), _) => session.keeps_versions.load(Ordering::Relaxed),
            (_, Some((path, version))) if locked.first() != keys.first() => {
                let options = GetOptions {
                    version: Some(version),
                    head: true,
                    ..GetOptions::default()
                };
                self.store.get_opts(&path, options).await.is_ok()
            }
            _ => false,
        };
        Ok(Expired {
            locked,
            versions_kept,
        })
    }

    fn deletions(&self, keys: Vec<String>) -> impl Stream<Item = Result<(), BucketError>> {
        let delete = move |key: String| async move { self.delete(&key).await };
        futures::stream::iter(keys).map(delete).buffered(DELETIONS)
    }

    /// The version of the first object. Google and Azure do not say whether a deletion keeps it,
    /// so it is looked for afterwards.
    async fn sample_version(&self, keys: &[String]) -> Option<(Path, String)> {
        if !matches!(self.uploads, UploadListing::Hidden) {
            return None;
        }
        let path = self.path(keys.first()?).ok()?;
        let version = self.store.head(&path).await.ok()?.version?;
        Some((path, version))
    }
}
