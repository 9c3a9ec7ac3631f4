//! The phase Checking: a restore waits for its store and for earlier backups, or fails untouched.

use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::backup_or_restore_first::{BACKUP_RUNS, earlier_backup};
use super::has_finalizer;
use super::parts_to_load::{self, NoSource, Source, source};
use super::run_once::{is_marked, uid};
use super::token_state::TokenState;
use super::{Phases, RestoreView, count, no_progress_limits};
use crate::choose_backup_store::{RING_MOVING, awaited_roll, store_of};
use crate::plan_types::Action;
use crate::step::Step;

/// Enters this phase once the restore has its finalizer and its mark.
pub(super) fn begin(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
    step: &mut Step,
) {
    if !has_finalizer(restore) || !is_marked(restore) {
        let set = Action::SetRestoreFinalizer {
            name: restore.name_any(),
            uid: uid(restore).to_owned(),
            present: true,
            mark: Some(uid(restore).to_owned()),
        };
        let why = "a ring must not lose its restore half-way, nor do it twice";
        step.act(set, why);
        return;
    }
    if view.cluster.deleting {
        let message = "the cluster is being deleted";
        return status.end(RestorePhase::Failed, "ClusterDeleted", message, view.now);
    }
    status.cluster_uid.clone_from(&view.cluster.id.uid);
    status.started_at = Some(Time(view.now));
    status.set_phase(RestorePhase::Checking, "", "", view.now);
}

pub(super) fn check(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
    step: &mut Step,
) {
    let Some(source) = found(view, restore, status, step) else {
        return;
    };
    if let Some(backup) = earlier_backup(view, restore) {
        let name = backup.metadata.name.as_deref().unwrap_or_default();
        let message = format!("waits until DynomiteBackup {name} is done, or deleted");
        return status.set_phase(RestorePhase::Checking, BACKUP_RUNS, &message, view.now);
    }
    let token = |load: &parts_to_load::TokenLoad| RestoreTokenStatus {
        token: load.token,
        state: TokenState::Waiting.name().to_owned(),
        node: String::new(),
        pod_uid: String::new(),
        attempt: 0,
        failures: 0,
        not_before: None,
        bytes: 0,
        bytes_total: None,
        keys: None,
        expired_keys: None,
        waiting_since: None,
        last_copy: false,
        reason: String::new(),
        message: String::new(),
        load: source.pin(load),
    };
    status.tokens = source.loads.iter().map(token).collect();
    status.store.clone_from(&source.place.store);
    status.backup.clone_from(&source.id);
    status.directory.clone_from(&source.directory);
    status.files.clone_from(&source.files);
    status.older_backup = source.older;
    status.skipped_backups = source.skipped;
    status.as_of = source.as_of.map(Time);
    let message = match source.unreachable {
        0 => String::new(),
        keys => format!("{keys} keys lie outside of database 0, where no client finds them"),
    };
    count(status);
    status.set_phase(RestorePhase::Staging, "", &message, view.now);
}

/// Finds the source of a restore, or writes the obstacle into the status.
fn found(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
    step: &mut Step,
) -> Option<Source> {
    // No pod rolls once the restore stages.
    if let Ok(store) = store_of(view.cluster, view.observed, restore)
        && let Some(why) = awaited_roll(view.cluster, view.ring, &store)
    {
        wait_or_fail(view, status, RING_MOVING, &why);
        return None;
    }
    if status.reason == RING_MOVING {
        status.waiting_since = None;
    }
    match source(view, restore, step) {
        Ok(source) => {
            status.waiting_since = None;
            Some(source)
        }
        // After a restart of the operator the last error stays in the status.
        Err(NoSource::Pending(why)) if why.is_empty() && status.waiting_since.is_some() => None,
        Err(NoSource::Pending(why)) if why.is_empty() => {
            let (reason, message) = ("StoreUnavailable", "the store of backups is being asked");
            status.set_phase(RestorePhase::Checking, reason, message, view.now);
            None
        }
        Err(NoSource::Pending(why)) => {
            wait_or_fail(view, status, "StoreUnavailable", &why);
            None
        }
        Err(NoSource::TakesHashTag(why)) => {
            wait_or_fail(view, status, "TakingHashTag", &why);
            None
        }
        Err(NoSource::Never(reason, message)) => {
            status.end(RestorePhase::Failed, &reason, &message, view.now);
            None
        }
    }
}

/// Says what the check waits for, and ends the restore if that has lasted too long.
fn wait_or_fail(
    view: &RestoreView<'_>,
    status: &mut DynomiteRestoreStatus,
    reason: &str,
    why: &str,
) {
    let limit = match reason {
        RING_MOVING => no_progress_limits::NODES,
        _ => no_progress_limits::MISSING,
    };
    let limit = no_progress_limits::for_ring(view, limit);
    if no_progress_limits::has_passed(&mut status.waiting_since, limit, view.now) {
        let message = format!(
            "gave up after {} min: {why}. Nothing was changed. Correct this, then delete this \
             DynomiteRestore and ask for the restore again",
            limit.as_mins()
        );
        status.end(RestorePhase::Failed, reason, &message, view.now);
    } else {
        status.set_phase(RestorePhase::Checking, reason, why, view.now);
    }
}
