//! Runs short bucket requests on behalf of the operator, which may not have the cloud identity that
//! is needed to access the bucket.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use dynomite_api::contract::{
    BackupPlace, BucketAction, BucketAnswer, BucketRequest, MAX_LISTED, MAX_SMALL_OBJECT,
    PAGE_OBJECTS, ReplayOrder, RestorePart,
};

use super::SnapshotService;
use super::file_head::inspect;
use crate::job_failure::JobFailure;

/// Timeout for a bucket request that does not load a backup.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(50);

/// Timeout for loading a backup into a temporary (scratch) store. It is enough for a few hundred
/// gigabytes.
const LOAD_TIMEOUT: Duration = Duration::from_hours(6);

/// Limit on concurrent bucket requests. Further requests wait.
pub(super) const SMALL_REQUESTS: usize = 4;

/// The temporary store of a pod that verifies backups or builds point-in-time backups. A node of a
/// ring has no scratch store.
#[async_trait]
pub trait ScratchStore: Debug + Send + Sync {
    /// Loads one object of a backup into the store, and compares the loaded data with the backup's
    /// manifest.
    async fn load(
        &self,
        snapshots: &Arc<SnapshotService>,
        place: BackupPlace,
        part: RestorePart,
        bytes_per_second: Option<u64>,
    ) -> BucketAnswer;

    /// Builds a point-in-time snapshot by replaying the archived log on top of a backup, and
    /// uploads the snapshot.
    async fn replay(
        &self,
        snapshots: &Arc<SnapshotService>,
        place: BackupPlace,
        order: ReplayOrder,
    ) -> BucketAnswer;
}

async fn answer(snapshots: &Arc<SnapshotService>, request: BucketRequest) -> BucketAnswer {
    let timeout = match &request.action {
        BucketAction::Load { .. } => LOAD_TIMEOUT,
        // Set no timeout, because a replay of the archived log fails by itself when it stops making
        // progress.
        BucketAction::Replay { .. } => Duration::MAX,
        _ => REQUEST_TIMEOUT,
    };
    let done = act(snapshots, request.place, request.action);
    match tokio::time::timeout(timeout, done).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(broken)) => broken.into_answer(),
        Err(_) => {
            let message = "the storage did not answer in time";
            JobFailure::retryable("Unavailable", message).into_answer()
        }
    }
}

async fn act(
    snapshots: &Arc<SnapshotService>,
    place: BackupPlace,
    action: BucketAction,
) -> Result<BucketAnswer, JobFailure> {
    let bucket = || snapshots.kept_bucket(&place, REQUEST_TIMEOUT);
    Ok(match action {
        BucketAction::List { under, after } => {
            let (objects, more) = bucket()?
                .list(&under, after.as_deref(), PAGE_OBJECTS)
                .await?;
            BucketAnswer::Listed { objects, more }
        }
        BucketAction::Get { key } => match bucket()?.get(&key, MAX_SMALL_OBJECT).await? {
            Some(content) => {
                let no_text =
                    |_| JobFailure::permanent("NotText", format!("{key} is not UTF-8 text"));
                let text = String::from_utf8(content.into()).map_err(no_text)?;
                BucketAnswer::Text { text }
            }
            None => BucketAnswer::Missing,
        },
        BucketAction::Head { key } => match bucket()?.head(&key).await? {
            Some(object) => BucketAnswer::Facts { object },
            None => BucketAnswer::Missing,
        },
        BucketAction::Put { key, text } => {
            if text.len() > MAX_SMALL_OBJECT {
                let message = format!("{key} would have {} bytes", text.len());
                return Err(JobFailure::permanent("TooLarge", message));
            }
            bucket()?.put(&key, Bytes::from(text)).await?;
            BucketAnswer::Done
        }
        BucketAction::Delete { keys } | BucketAction::Expire { keys }
            if keys.len() > MAX_LISTED =>
        {
            let message = format!("{} objects at once", keys.len());
            return Err(JobFailure::permanent("TooMany", message));
        }
        BucketAction::Expire { keys } => {
            let expired = bucket()?.expire(&keys).await?;
            BucketAnswer::Expired {
                locked: expired.locked,
                versions_kept: expired.versions_kept,
            }
        }
        BucketAction::Delete { keys } => {
            bucket()?.delete_all(&keys).await?;
            BucketAnswer::Done
        }
        BucketAction::Inspect { key } => inspect(&bucket()?, &key).await?,
        BucketAction::Load {
            pod_uid,
            part,
            bytes_per_second,
        } => {
            let scratch = scratch_of(snapshots, &pod_uid)?;
            scratch
                .load(snapshots, place, *part, bytes_per_second)
                .await
        }
        BucketAction::Replay { order } => {
            let scratch = scratch_of(snapshots, &order.pod_uid)?;
            scratch.replay(snapshots, place, *order).await
        }
    })
}

fn scratch_of<'a>(
    snapshots: &'a SnapshotService,
    pod_uid: &str,
) -> Result<&'a dyn ScratchStore, JobFailure> {
    let message = "the request is not for a scratch store in this pod";
    let scratch = snapshots
        .scratch
        .get()
        .filter(|_| pod_uid == snapshots.site.pod_uid);
    scratch
        .map(Box::as_ref)
        .ok_or_else(|| JobFailure::permanent("NoScratchStore", message))
}

impl SnapshotService {
    /// Runs one bucket request of the operator.
    pub async fn answer_request(self: Arc<Self>, request: BucketRequest) -> BucketAnswer {
        let snapshots = Arc::clone(&self);
        let done = self.worker.spawn(async move {
            // Limit the number of concurrent requests. Loads and replays need no permit, because
            // they run for long, and the temporary store that they use has its own lock. Acquiring
            // cannot fail, because the semaphore is never closed.
            let _turn = match request.action {
                BucketAction::Load { .. } | BucketAction::Replay { .. } => None,
                _ => snapshots.small.acquire().await.ok(),
            };
            answer(&snapshots, request).await
        });
        done.await.unwrap_or_else(|error| {
            JobFailure::retryable("Interrupted", error.to_string()).into_answer()
        })
    }
}
