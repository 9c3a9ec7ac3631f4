//! Finishes a backup: writes its manifest (the file that lists its snapshots), and deletes what
//! failed attempts have left in the bucket. Also handles the finalizer and the deletion of a
//! `DynomiteBackup`.

use std::fmt::Write as _;

use dynomite_api::annotations::BACKUP_FINALIZER;
use dynomite_api::contract::{BucketAction, BucketAnswer};
use dynomite_api::crd::{BackupDeletionPolicy, BackupPhase, DynomiteBackup, DynomiteBackupStatus};
use dynomite_snapshot::layout::BackupObject;
use dynomite_snapshot::manifest::{Backup, Manifest, RingShape, Snapshot};
use dynomite_snapshot::sha256::Sha256;
use dynomite_snapshot::task::{BucketTask, TaskError, TaskOutput};
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::derivation_base::Replay;
use super::progress::{fail, set_phase, summary};
use super::{BackupView, status_of};
use crate::plan::bucket_tasks::TaskProgress;
use crate::plan::{Action, Step};
use crate::reason;
use crate::ring::backup_store::{NoPlace, place_of};
use crate::ring::hash_tag;
use crate::turns::backups::{imported_directory, is_active};

/// How long writing the backup's manifest is retried. All data is stored by then, so even a denied
/// request is retried: somebody may still correct the credentials.
pub(super) const MANIFEST_TIMEOUT: SignedDuration = SignedDuration::from_mins(30);
/// How long the operator tries to delete the uploads of failed attempts. After that, they are left
/// to retention.
const CLEANUP_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);
/// How long the deletion of a `DynomiteBackup` waits for the bucket. It is limited so that the
/// namespace can still be deleted.
const DELETION_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);
/// After this time, the status reports that a deletion is waiting for the bucket. Most deletions
/// finish sooner.
const DELETION_NOTICE_DELAY: SignedDuration = SignedDuration::from_secs(15);

/// Writes the backup's manifest once all tokens have uploaded their snapshots, and updates the
/// status.
pub(crate) fn finish(view: &BackupView<'_>, status: &mut DynomiteBackupStatus, step: &mut Step) {
    let now = view.now;
    let manifest = match manifest(view, status) {
        Ok(manifest) => manifest,
        Err(why) => return fail(status, reason::MANIFEST_UNWRITABLE, &why, now),
    };
    let text = match manifest.write().map(String::from_utf8) {
        Ok(Ok(text)) => text,
        Ok(Err(_)) => return,
        Err(why) => return fail(status, reason::MANIFEST_UNWRITABLE, &why.to_string(), now),
    };
    let place = match place_of(view.cluster, view.observed, status) {
        Ok(place) => place,
        // Keep waiting, because a missing Secret may be created again.
        Err(why @ NoPlace::Credentials(_)) => {
            let phase = BackupPhase::Writing;
            return set_phase(status, phase, why.reason(), &why.message(), now);
        }
        Err(why) => return fail(status, why.reason(), &why.message(), now),
    };
    let digest = Sha256::of(text.as_bytes());
    let key = format!("{}{}", status.directory, BackupObject::Manifest);
    // It is safe to repeat this write, because the manifest has the same bytes each time.
    let put = BucketTask::Request(BucketAction::Put { key, text });
    match view.order(&place, put, step) {
        TaskProgress::Done(TaskOutput::Answer(BucketAnswer::Done)) => {
            status.manifest_digest = digest.to_string();
            status.completed_at = Some(Time(now));
            status.keys = manifest.keys();
            status.cleaning = status.tokens.iter().any(|token| token.attempt > 0);
            let mut message = summary(status, &manifest);
            for snapshot in &manifest.snapshots {
                if let Some(doubt) = &snapshot.source.doubt {
                    // Writing to a string does not fail.
                    let _ = write!(message, "; token {}: {doubt}", snapshot.token);
                }
            }
            set_phase(
                status,
                BackupPhase::Completed,
                reason::COMPLETED,
                &message,
                now,
            );
        }
        TaskProgress::Done(other) => {
            let why = format!("unexpected answer from the node: {other:?}");
            fail(status, reason::UNEXPECTED_ANSWER, &why, now);
        }
        TaskProgress::Failing(error, lasted) if lasted > MANIFEST_TIMEOUT => {
            let (minutes, why) = (MANIFEST_TIMEOUT.as_mins(), error.message);
            let message = format!("the manifest could not be written for {minutes} min: {why}");
            fail(status, reason::MANIFEST_UNWRITTEN, &message, now);
        }
        TaskProgress::Failing(TaskError { message, .. }, _) => {
            set_phase(
                status,
                BackupPhase::Writing,
                reason::MANIFEST_WAITS,
                &message,
                now,
            );
        }
        // Keep the last error in the status while a restarted operator tries the write again.
        TaskProgress::Running if status.reason == reason::MANIFEST_WAITS => {}
        TaskProgress::Running => set_phase(status, BackupPhase::Writing, "", "", now),
    }
}

fn manifest(view: &BackupView<'_>, status: &DynomiteBackupStatus) -> Result<Manifest, String> {
    let cluster = view.cluster;
    let mut snapshots = Vec::new();
    for token in &status.tokens {
        let entry = token.entry.clone().unwrap_or_default();
        let entry: Snapshot = serde_json::from_value(entry)
            .map_err(|error| format!("the entry of token {}: {error}", token.token))?;
        snapshots.push(entry);
    }
    snapshots.sort_by_key(|snapshot| snapshot.token);
    let ends = snapshots.iter().map(|snapshot| snapshot.finished_at);
    let begins = snapshots.iter().map(|snapshot| snapshot.started_at);
    let started = status.started_at.as_ref().map(|at| at.0);
    let first = begins.chain(started).min();
    let tokens: Vec<_> = snapshots.iter().map(|snapshot| snapshot.token).collect();
    // A backup that was computed by replaying the archive keeps the key placement of its base
    // backup. So take the hash function and the hash tag from that base.
    let (time, hash, hash_tag) = if status.time.is_empty() {
        (
            None,
            hash_tag::hash(cluster).to_owned(),
            view.ring.tokens.hash_tag.clone(),
        )
    } else {
        let Replay { time, base, .. } = Replay::of(status).ok_or("status.replay cannot be read")?;
        (Some(time), base.ring.hash, base.ring.hash_tag)
    };
    let backup = Backup {
        id: status.id.clone(),
        // Prefer the operator's start time, because a node's clock may be behind.
        started_at: started.or(first).unwrap_or(view.now),
        finished_at: ends.chain(started).max().unwrap_or(view.now),
        operator_version: env!("CARGO_PKG_VERSION").to_owned(),
        time,
    };
    Ok(Manifest {
        format_version: Manifest::version_for(&backup, &snapshots),
        backup,
        ring: RingShape {
            cluster: cluster.id.name.clone(),
            namespace: cluster.id.namespace.clone(),
            uid: cluster.id.uid.clone(),
            datacenter: cluster.spec.datacenter.clone(),
            racks: cluster.racks.iter().map(|rack| rack.name.clone()).collect(),
            nodes_per_rack: u32::try_from(tokens.len()).unwrap_or(u32::MAX),
            tokens,
            hash,
            hash_tag,
        },
        snapshots,
    })
}

/// Deletes everything in a backup's directory in the bucket that is not part of the completed
/// backup.
pub(crate) fn clean(view: &BackupView<'_>, status: &mut DynomiteBackupStatus, step: &mut Step) {
    let ended = status.conditions.iter().filter(|c| c.status == "True");
    let Some(since) = ended.map(|c| c.last_transition_time.0).max() else {
        status.cleaning = false;
        return;
    };
    let late = view.now.duration_since(since) > CLEANUP_TIMEOUT;
    let mut keep = Vec::new();
    // For a failed backup, keep nothing, not even the manifest. It may have been written although
    // the reply was lost.
    if status.phase == Some(BackupPhase::Completed) {
        let entries = status
            .tokens
            .iter()
            .filter_map(|token| token.entry.as_ref());
        let objects = entries.filter_map(|entry| entry["object"].as_str());
        keep.extend(objects.map(|object| format!("{}{object}", status.directory)));
        keep.push(format!("{}{}", status.directory, BackupObject::Manifest));
    }
    status.cleaning = remove(view, status, keep, step).is_err() && !late;
}

/// Clears `status.place` (where the backup is written) and `status.replay` once the backup has
/// finished and is cleaned up.
pub(crate) fn settle(status: &mut DynomiteBackupStatus) {
    if status.phase.is_some_and(BackupPhase::is_final) && !status.cleaning {
        status.place.clear();
        status.replay.clear();
    }
}

/// Deletes a backup's objects from the bucket, except for `keep`. An error says why that is not
/// done yet.
fn remove(
    view: &BackupView<'_>,
    status: &DynomiteBackupStatus,
    keep: Vec<String>,
    step: &mut Step,
) -> Result<(), String> {
    let place = place_of(view.cluster, view.observed, status).map_err(|why| why.message())?;
    let directory = status.directory.clone();
    match view.order(&place, BucketTask::Remove { directory, keep }, step) {
        TaskProgress::Done(_) => Ok(()),
        TaskProgress::Failing(error, _) => Err(error.message),
        TaskProgress::Running => Err("the backup store has not answered".to_owned()),
    }
}

/// Handles a deleted `DynomiteBackup`. Removes its objects from the bucket if the deletion policy
/// says so or the backup is incomplete. Then removes the finalizer.
pub(crate) fn deletion(view: &BackupView<'_>, backup: &DynomiteBackup, step: &mut Step) {
    let meta = &backup.metadata;
    if !has_finalizer(backup) {
        return;
    }
    let status = status_of(backup);
    let begun = meta.deletion_timestamp.as_ref().map_or(view.now, |at| at.0);
    let whole = status.phase == Some(BackupPhase::Completed);
    let wanted = backup.spec.deletion_policy == BackupDeletionPolicy::Delete || !whole;
    let mut problem = None;
    // Never delete the data of an imported backup, because its `DynomiteBackup` does not own that
    // data.
    if wanted && !status.directory.is_empty() && imported_directory(backup).is_none() {
        problem = remove(view, &status, Vec::new(), step).err();
    }
    let late = view.now.duration_since(begun) > DELETION_TIMEOUT;
    if problem.is_some() && !late {
        let message = format!(
            "the backup is deleted, and waits up to {DELETION_TIMEOUT:#} for its store to remove its objects"
        );
        if view.now.duration_since(begun) > DELETION_NOTICE_DELAY && status.message != message {
            let status = DynomiteBackupStatus { message, ..status };
            step.write_backup(backup, status, "its deletion waits for the store");
        }
        return;
    }
    let name = meta.name.clone().unwrap_or_default();
    if let Some(why) = problem {
        let message = format!(
            "backup {name} is deleted, but its objects remain at {}: {why}",
            status.location
        );
        let event = Action::warning(reason::BACKUP_OBJECTS_LEFT, message);
        step.act(event, "the objects of a backup could not be deleted");
    }
    let release = Action::SetBackupFinalizer {
        name,
        uid: meta.uid.clone().unwrap_or_default(),
        present: false,
    };
    step.act(release, "nothing is left to do for the backup");
}

pub(super) fn needs_cleaning(backup: &DynomiteBackup) -> bool {
    backup.status.as_ref().is_some_and(|status| status.cleaning)
}

pub(crate) fn has_finalizer(backup: &DynomiteBackup) -> bool {
    backup.finalizers().iter().any(|it| it == BACKUP_FINALIZER)
}

/// Whether a `DynomiteBackup` needs the finalizer, which is only while its deletion would have to
/// remove objects from the bucket. A needless finalizer would block the deletion of the CRD and of
/// the namespace once the operator is uninstalled.
pub(crate) fn needs_finalizer(backup: &DynomiteBackup) -> bool {
    let goes_along = backup.spec.deletion_policy == BackupDeletionPolicy::Delete;
    // An imported backup needs no finalizer, because it does not own its objects in the bucket.
    (goes_along || needs_cleaning(backup) || is_active(backup))
        && imported_directory(backup).is_none()
}

/// Adds or removes the finalizer of a backup.
pub(crate) fn set_finalizer(backup: &DynomiteBackup, step: &mut Step) {
    let name = backup.name_any();
    let present = needs_finalizer(backup);
    // If this reconcile writes the backup's status, wait for the next reconcile, because the two
    // writes would conflict.
    if has_finalizer(backup) == present || step.writes_backup(&name) {
        return;
    }
    let set = Action::SetBackupFinalizer {
        name,
        uid: backup.metadata.uid.clone().unwrap_or_default(),
        present,
    };
    let why = if present {
        "its deletion has objects to remove"
    } else {
        "its deletion has nothing to wait for"
    };
    step.act(set, why);
}
