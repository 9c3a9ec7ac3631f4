//! Starts a job for each snapshot or restore that the operator requests, and cancels the job when
//! the operator withdraws the request.

use std::sync::Arc;

use dynomite_api::contract::{
    BackupPlace, NodeDesired, RestoreOrder, RestoreReport, RestoreState, SnapshotOrder,
    SnapshotReport, SnapshotState,
};
use jiff::Timestamp;
use tokio::sync::{oneshot, watch};

use super::snapshot_job::SnapshotJob;
use super::staging::{self, Staging};
use super::{SnapshotService, backups_of, restore_files};
use crate::driver_channels::SidecarView;
use crate::job_failure::JobFailure;

/// A handle of a running snapshot or restore job. Dropping the handle cancels the job, which then
/// removes what it has stored.
struct Job(#[expect(dead_code, reason = "dropping it cancels the job")] oneshot::Sender<()>);

/// Starts and cancels jobs as the operator's requests change, until the sidecar's main loop exits.
///
/// If a request for a snapshot already exists at startup, a previous run of the sidecar has begun
/// that snapshot. Its progress is unknown, so it counts as failed. The next attempt writes to
/// another object.
pub fn attend(
    snapshots: Arc<SnapshotService>,
    mut view: watch::Receiver<SidecarView>,
) -> impl Future<Output = ()> + Send + 'static {
    let found = snapshot_order(&snapshots, view.borrow_and_update().desired.as_deref());
    if let Some(order) = found {
        let message = "the sidecar was restarted while it took the snapshot";
        let state = JobFailure::retryable("Interrupted", message).into_snapshot();
        snapshots.results().snapshot = Some(report(&order, state));
    }
    follow(snapshots, view)
}

async fn follow(snapshots: Arc<SnapshotService>, mut view: watch::Receiver<SidecarView>) {
    // Wait for the node's first configuration, because the cleanup needs to know the kind of store.
    let first = view
        .wait_for(|view| view.desired.is_some())
        .await
        .ok()
        .and_then(|view| view.desired.clone());
    if let Some(store) = first.and_then(|desired| backups_of(desired.store.kind).ok()) {
        store.remove_leftovers(&snapshots.site);
    }
    let (mut taking, mut staging) = (None, Staged::default());
    loop {
        let desired = view.borrow_and_update().desired.clone();
        follow_restore(&snapshots, desired.as_ref(), &mut staging);
        follow_snapshot(&snapshots, desired.as_ref(), &view, &mut taking);
        if view.changed().await.is_err() {
            return;
        }
    }
}

fn snapshot_order(
    snapshots: &SnapshotService,
    desired: Option<&NodeDesired>,
) -> Option<SnapshotOrder> {
    let order = desired?.snapshot.clone()?;
    (order.pod_uid == snapshots.site.pod_uid).then_some(order)
}

fn report(order: &SnapshotOrder, state: SnapshotState) -> SnapshotReport {
    SnapshotReport {
        backup: order.backup.clone(),
        attempt: order.attempt,
        started_at: Timestamp::now(),
        bytes: 0,
        stored_bytes: 0,
        state,
    }
}

fn follow_snapshot(
    snapshots: &Arc<SnapshotService>,
    desired: Option<&Arc<NodeDesired>>,
    view: &watch::Receiver<SidecarView>,
    taking: &mut Option<Job>,
) {
    let Some((desired, order)) =
        desired.and_then(|desired| Some((desired, snapshot_order(snapshots, Some(desired))?)))
    else {
        *taking = None;
        snapshots.results().snapshot = None;
        return;
    };
    let same =
        snapshots.results().snapshot.as_ref().is_some_and(|report| {
            (&report.backup, report.attempt) == (&order.backup, order.attempt)
        });
    if same {
        return;
    }
    *taking = None;
    let state =
        JobFailure::retryable("Beginning", "the node has accepted the order").into_waiting();
    snapshots.results().snapshot = Some(report(&order, state));
    let work = SnapshotJob {
        snapshots: Arc::clone(snapshots),
        order,
        desired: Arc::clone(desired),
        view: view.clone(),
    };
    let (job, gone) = oneshot::channel();
    snapshots.worker.spawn(work.run(gone));
    *taking = Some(Job(job));
}

/// The fields of the operator's restore request that affect the download (staging) of the backup.
#[derive(Clone, Debug, PartialEq)]
struct Ordered {
    restore: String,
    /// A digest that identifies the data to download.
    digest: String,
    attempt: u32,
    place: BackupPlace,
    bytes_per_second: Option<u64>,
}

impl Ordered {
    fn of(order: &RestoreOrder) -> Self {
        Self {
            restore: order.restore.clone(),
            digest: staging::digest(order),
            attempt: order.attempt,
            place: order.place.clone(),
            bytes_per_second: order.bytes_per_second,
        }
    }

    /// Whether the download so far is also valid for the new restore request `next`.
    fn serves(&self, next: &Self, state: &RestoreState) -> bool {
        let mut place = self.place.clone();
        if matches!(state, RestoreState::Downloading) {
            // Ignore changed credentials: a download that restarts with each update of the Secret
            // might never finish.
            place.credentials.clone_from(&next.place.credentials);
        }
        let same = (&self.restore, &self.digest) == (&next.restore, &next.digest);
        same && match state {
            RestoreState::Failed { .. } => false,
            RestoreState::Staged { .. } => true,
            // Restart the download if the location or the rate limit has changed. So an
            // administrator in a hurry can raise the limit.
            _ => place == next.place && self.bytes_per_second == next.bytes_per_second,
        }
    }
}

#[derive(Default)]
struct Staged {
    of: Option<Ordered>,
    job: Option<Job>,
    /// The restore whose files were spared in the last cleanup of the restore directory. Empty if
    /// no restore was requested then.
    tidied: Option<String>,
}

fn follow_restore(
    snapshots: &Arc<SnapshotService>,
    desired: Option<&Arc<NodeDesired>>,
    staged: &mut Staged,
) {
    // Change nothing until the node has its configuration, because it is unknown whether a restore
    // is requested.
    let Some(desired) = desired else {
        return;
    };
    let order = desired.restore.as_ref();
    let of = order.map(Ordered::of);
    if staged.of == of && of.is_some() {
        return;
    }
    if let (Some(held), Some(next)) = (&staged.of, &of)
        && let Some(report) = &mut snapshots.results().restore
        && held.serves(next, &report.state)
    {
        report.attempt = next.attempt;
        staged.of = of;
        return;
    }
    if staged.of.is_some() || of.is_none() {
        staged.job = None;
        let mut results = snapshots.results();
        (results.restore, results.direct) = (None, None);
    }
    staged.of = None;
    let only = order.map_or_default(|order| order.restore.clone());
    // Keep the restore's files while the node is held out of service, because the node may still
    // have to roll back to its saved data.
    let kept = order.is_none() && desired.hold.is_some();
    if !kept && staged.tidied.as_ref() != Some(&only) {
        restore_files::tidy(&snapshots.site.restore_dir(), &only);
        staged.tidied = Some(only);
    }
    let Some(order) = order.filter(|order| order.pod_uid == snapshots.site.pod_uid) else {
        return;
    };
    staged.of = of;
    snapshots.results().restore = Some(begun(order));
    let staging = Staging {
        snapshots: Arc::clone(snapshots),
        order: order.clone(),
        placement: staging::placement(&desired.engine.settings),
    };
    let (job, gone) = oneshot::channel();
    snapshots.worker.spawn(staging.run(gone));
    staged.job = Some(Job(job));
}

fn begun(order: &RestoreOrder) -> RestoreReport {
    RestoreReport {
        restore: order.restore.clone(),
        attempt: order.attempt,
        started_at: Timestamp::now(),
        bytes: 0,
        bytes_total: None,
        state: RestoreState::Waiting {
            reason: "Beginning".to_owned(),
            message: "the node has accepted the order".to_owned(),
        },
        expired: None,
    }
}
