//! Runs the phase Checking of a restore. It finds the backup, and waits for the backup store and
//! for running backups. A restore that fails here has changed no data.
//!
//! A `DynomiteBackup` is restored only if it is complete, and its manifest file in the bucket is
//! unchanged.

use dynomite_api::contract::{BackupPlace, BucketAnswer, RestoredDatabases};
use dynomite_api::crd::{
    BackupPhase, DynomiteRestore, DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus,
};
use dynomite_protocol::store::Ability;
use dynomite_snapshot::manifest::Manifest;
use dynomite_snapshot::sha256::Sha256;
use dynomite_snapshot::task::{Choice, TaskOutput};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::source::{self, NoSource, Source, run, source};
use super::token_state::TokenState;
use super::{Phases, RestoreView, count, databases, has_finalizer, limits};
use crate::plan::bucket_tasks::read_manifest;
use crate::plan::{Action, Step};
use crate::reason;
use crate::ring::backup_store::{awaited_roll, store_of};
use crate::turns::moves;
use crate::turns::restore_mark::{is_marked, uid};
use crate::turns::restores::earlier_backup;

/// Enters the phase Checking, once the restore has its finalizer and the annotation that marks it
/// as begun.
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
        let why = "a restore must neither be deleted half-way nor run twice";
        step.act(set, why);
        return;
    }
    if view.cluster.deleting {
        let message = "the cluster is being deleted";
        return status.fail(reason::CLUSTER_DELETED, message, view.now);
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
    if let Some(message) = missing_ability(view, restore) {
        return status.fail(reason::ABILITY_MISSING, &message, view.now);
    }
    let Some(source) = found(view, restore, status, step) else {
        return;
    };
    if let Some(backup) = earlier_backup(view.observed, view.ring, restore) {
        let name = backup.metadata.name.as_deref().unwrap_or_default();
        let message = format!("waits until DynomiteBackup {name} is done, or deleted");
        return status.set_phase(
            RestorePhase::Checking,
            reason::BACKUP_RUNS,
            &message,
            view.now,
        );
    }
    // Wait while a rescale migrates a key range. Do not wait for the later deletion of the migrated
    // keys: a ring that has lost data cannot do that, so the restore would never start.
    if view.underway.moves_range() || view.underway.changes_owners() {
        let message = moves::AWAITS_MOVE;
        return status.set_phase(RestorePhase::Checking, reason::RESCALING, message, view.now);
    }
    let token = |load: &source::TokenLoad| RestoreTokenStatus {
        token: match load.databases {
            Some(RestoredDatabases::Others) => load.token,
            _ => view.ring.rescale.group_at(load.token),
        },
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
    let note = |token| databases::unreachable_note(token, source.unreachable);
    let message = status.tokens.first().map_or_default(note);
    count(status);
    status.set_phase(RestorePhase::Staging, "", &message, view.now);
}

fn missing_ability(view: &RestoreView<'_>, restore: &DynomiteRestore) -> Option<String> {
    let kind = view.cluster.store.kind;
    if let Err(missing) = kind.require(Ability::Backups) {
        return Some(missing.to_string());
    }
    let missing = kind
        .require(Ability::Resharding)
        .err()
        .filter(|_| restore.spec.remove_expiry)?;
    Some(format!(
        "removeExpiry rewrites each key as a move does, and {missing}: restore without removeExpiry"
    ))
}

/// Finds the data to restore. If it is not available, writes the reason into the status.
fn found(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
    step: &mut Step,
) -> Option<Source> {
    // If the pods must be replaced before they can access the backup store, wait for that now. No
    // pod is replaced once the download has begun.
    if let Ok(store) = store_of(view.cluster, view.observed, restore)
        && let Some(why) = awaited_roll(view.cluster, view.ring, &store)
    {
        wait_or_fail(view, status, reason::RING_MOVING, &why);
        return None;
    }
    if let Some(node) = view.ring.node_lacking(view.ring.modules.set()) {
        let why = format!(
            "node {} has yet to get a module of spec.store.modules",
            node.name
        );
        wait_or_fail(view, status, reason::RING_MOVING, &why);
        return None;
    }
    let found = source(view, restore, step);
    let may_await_roll = match &found {
        Err(NoSource::AwaitsRoll(_)) => true,
        Err(NoSource::Pending(why)) => why.is_empty() && view.underway.store_upgrade().is_some(),
        _ => false,
    };
    if status.reason == reason::RING_MOVING && !may_await_roll {
        status.waiting_since = None;
    }
    match found {
        Ok(source) => {
            status.waiting_since = None;
            return Some(source);
        }
        // Keep the last error in the status while a restarted operator repeats the search.
        Err(NoSource::Pending(why)) if why.is_empty() && status.waiting_since.is_some() => {}
        Err(NoSource::Pending(why)) if why.is_empty() => {
            let reason = reason::STORE_UNAVAILABLE;
            let message = "waits for an answer from the backup store";
            status.set_phase(RestorePhase::Checking, reason, message, view.now);
        }
        Err(NoSource::Pending(why)) => wait_or_fail(view, status, reason::STORE_UNAVAILABLE, &why),
        Err(NoSource::AwaitsRoll(why)) => wait_or_fail(view, status, reason::RING_MOVING, &why),
        Err(NoSource::TakesHashTag(why)) => {
            wait_or_fail(view, status, reason::TAKING_HASH_TAG, &why);
        }
        Err(NoSource::Replays(progress)) => {
            status.waiting_since = None;
            status.set_phase(
                RestorePhase::Checking,
                reason::REPLAYING,
                &progress,
                view.now,
            );
        }
        Err(NoSource::Never(reason, message)) => status.fail(&reason, &message, view.now),
    }
    None
}

/// Records what the phase Checking waits for, and fails the restore if the wait has lasted too
/// long.
fn wait_or_fail(
    view: &RestoreView<'_>,
    status: &mut DynomiteRestoreStatus,
    reason: &str,
    why: &str,
) {
    let limit = match reason {
        reason::RING_MOVING => limits::NODE_RETURN_TIMEOUT,
        _ => limits::UNAVAILABLE_TIMEOUT,
    };
    let limit = limits::for_ring(view, limit);
    if limits::has_passed(&mut status.waiting_since, limit, view.now) {
        let message = format!(
            "gave up after {} min: {why}. Nothing was changed. Correct this, then delete this \
             DynomiteRestore and ask for the restore again",
            limit.as_mins()
        );
        status.fail(reason, &message, view.now);
    } else {
        status.set_phase(RestorePhase::Checking, reason, why, view.now);
    }
}

/// Reads the manifest file of the `DynomiteBackup` with this name from the bucket, and checks that
/// it is unchanged.
pub(super) fn named(
    view: &RestoreView<'_>,
    place: &BackupPlace,
    name: &str,
    step: &mut Step,
) -> Result<Choice, NoSource> {
    let Some(backup) = view.observed.backups.get(name) else {
        let why = format!("there is no DynomiteBackup {name} of this cluster: name one, or use id");
        return Err(NoSource::never(reason::NO_SUCH_BACKUP, why));
    };
    let status = backup.status.clone().unwrap_or_default();
    if status.phase != Some(BackupPhase::Completed) {
        let why = format!("DynomiteBackup {name} is not Completed: it cannot be restored");
        return Err(NoSource::never(reason::BACKUP_INCOMPLETE, why));
    }
    let text = match run(view, place, read_manifest(&status.directory), step)? {
        TaskOutput::Answer(BucketAnswer::Text { text }) => text.as_bytes(),
        TaskOutput::Answer(BucketAnswer::Missing) => {
            let why = format!("the manifest of DynomiteBackup {name} is gone from the store");
            return Err(NoSource::never(reason::BACKUP_GONE, why));
        }
        other => return Err(NoSource::unexpected(other)),
    };
    let manifest = Manifest::read(text)
        .map_err(|why| NoSource::never(reason::MANIFEST_UNREADABLE, why.to_string()))?;
    let (digest, recorded) = (Sha256::of(text).to_string(), &status.manifest_digest);
    if !recorded.is_empty() && *recorded != digest {
        let why = format!(
            "the manifest of DynomiteBackup {name} was changed: its SHA-256 is {digest}, and \
             {recorded} is recorded. To restore it anyway, name its directory in from.id"
        );
        return Err(NoSource::never(reason::MANIFEST_DIFFERS, why));
    }
    Ok(Choice {
        directory: status.directory,
        manifest,
        skipped: Vec::new(),
        older: String::new(),
    })
}
