//! The life of a `DynomiteRestore`: its next status, from its last status and the reports of nodes.
//!
//! ```text
//!  Pending -> Checking -> Staging -> Holding -> Loading ==> Leveling -> Completed
//!     |          |           |          |          |    commit
//!     |          |           |          |          +--> RollingBack -> RolledBack
//!     +----------+-----------+----------+--> Failed(why), or Aborted: nothing was touched
//! ```
//!
//! The status is written before nodes act on it, so a restarted operator gives the same orders.
//! `old_or_new_data` says which nodes have old and which have new data. After the commit, nodes with old data
//! copy the restored nodes. A roll-back is the reverse.

pub(crate) mod active_restore;
mod annotation;
mod choose_node_and_stage;
mod commit_or_roll_back;
mod copy_after_commit;
mod files_without_manifest;
mod final_message;
mod follow_roll_back;
mod hold_ring_or_fail;
mod named_backup_check;
mod no_progress_limits;
mod node_orders;
mod old_or_new_data;
mod parts_to_load;
mod phases;
mod refresh;
mod rest_call;
mod run_once;
mod take_hash_tag;
mod target_ring_and_scope;
mod token_state;

use dynomite_api::Token;
use dynomite_api::crd::{
    BackupPhase, DynomiteBackup, DynomiteRestore, DynomiteRestoreSpec, DynomiteRestoreStatus,
    RESTORE_FINALIZER, RestorePhase, RestoreTokenStatus, missing_finished,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use crate::backup;
use crate::errands::Carrier;
use crate::observed::Observed;
use crate::plan::Action;
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;
use crate::step::Step;
use active_restore::is_open;
use parts_to_load::{NoSource, Source, source};
use token_state::{Stateful, TokenState};

pub(crate) use active_restore::{active, in_the_way};
pub(crate) use annotation::on_annotation;
pub(crate) use node_orders::{Terms, left_held, terms};
pub(crate) use phases::{Phases, phase};
pub(crate) use refresh::{refresh, refresh_status};
pub(crate) use rest_call::on_call;
pub(crate) use run_once::{done_before, end_mark, uid};

/// The reason of a restore if no node has a token's data any more.
const DATA_LOST: &str = "DataLost";

/// The reason of a restore that cannot be rolled back.
const NO_WAY_BACK: &str = "NoWayBack";

/// The reasons of a restore that waits for a person's decision.
const NEEDS_PERSON: [&str; 2] = [DATA_LOST, NO_WAY_BACK];

/// The reason of a restore that waits for an earlier backup.
const BACKUP_RUNS: &str = "BackupRuns";

/// The input of all decisions about restores.
pub(crate) struct RestoreView<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) observed: &'a Observed,
    pub(crate) ring: &'a Ring<'a>,
    pub(crate) now: Timestamp,
    /// Whether a node holds its current desired document.
    pub(crate) holds_desired: &'a dyn Fn(&Node<'_>) -> bool,
    /// Whether it is certain that no node has a token's data.
    pub(crate) is_lost: &'a dyn Fn(Token) -> bool,
}

/// Whether a restore is wanted and has never begun.
pub(crate) fn is_new(restore: &DynomiteRestore) -> bool {
    phase(restore) == RestorePhase::Pending
        && restore.metadata.deletion_timestamp.is_none()
        && !run_once::is_copy(restore)
}

/// The restore to create for `spec.bootstrap`. The ring owns it. After a failure it stays until a
/// person deletes it, and is then created again. A ring that was copied without its data also begins
/// with it.
pub(crate) fn first(
    cluster: &Cluster,
    observed: &Observed,
    ring: &Ring<'_>,
    is_blank: impl FnOnce() -> bool,
) -> Option<DynomiteRestore> {
    let wish = cluster.spec.bootstrap.as_ref()?.restore_from.as_ref()?;
    let name = cluster.bootstrap_restore()?;
    if ring.serves() || cluster.deleting || observed.restores.contains_key(&name) {
        return None;
    }
    if ring.served_since.is_some() && !is_blank() {
        return None;
    }
    let spec = DynomiteRestoreSpec {
        cluster: cluster.id.name.clone(),
        store: wish.store.clone(),
        from: wish.from.clone(),
        source_cluster: wish.source_cluster.clone(),
        remove_expiry: wish.remove_expiry,
        ..DynomiteRestoreSpec::default()
    };
    Some(new_restore(cluster, name, spec))
}

/// A restore that the cluster owns.
fn new_restore(cluster: &Cluster, name: String, spec: DynomiteRestoreSpec) -> DynomiteRestore {
    let mut restore = DynomiteRestore::new(&name, spec);
    restore.metadata = crate::objects::owned(cluster, name, None);
    restore
}

/// Whether a restore was asked for before a backup.
fn is_older(restore: &DynomiteRestore, backup: &DynomiteBackup) -> bool {
    restore.metadata.creation_timestamp < backup.metadata.creation_timestamp
}

/// The earlier restore that a pending backup waits for. Otherwise a schedule could starve the restore.
pub(crate) fn goes_before<'a>(
    cluster: &Cluster,
    observed: &'a Observed,
    backup: &DynomiteBackup,
) -> Option<&'a str> {
    let begun = backup::phase(backup).is_some_and(|phase| phase != BackupPhase::Pending);
    let restore = active(cluster, observed).filter(|restore| is_older(restore, backup) && !begun);
    restore?.metadata.name.as_deref()
}

/// The restores that wait for the active restore, with their new statuses.
pub(crate) fn queued<'a>(
    cluster: &Cluster,
    observed: &'a Observed,
    active: &DynomiteRestore,
    now: Timestamp,
) -> Vec<(&'a DynomiteRestore, DynomiteRestoreStatus)> {
    let name = active.metadata.name.as_deref().unwrap_or_default();
    let message = format!("waits until DynomiteRestore {name} has ended");
    let waits = |restore: &&DynomiteRestore| {
        let said = restore.status.as_ref().map(|status| &status.message);
        restore.metadata.name != active.metadata.name
            && phase(restore) == RestorePhase::Pending
            && is_open(cluster, observed, restore)
            && (restore.spec.abort || said != Some(&message))
    };
    let waiting = observed.restores.values().filter(waits);
    waiting
        .map(|restore| {
            let mut status = restore.status.clone().unwrap_or_default();
            if restore.spec.abort {
                abort(&mut status, now);
            } else {
                status.set_phase(RestorePhase::Pending, "Queued", &message, now);
                status.waiting_since = None;
            }
            (restore, status)
        })
        .collect()
}

/// Ends a restore that has not changed any data.
pub(crate) fn abort(status: &mut DynomiteRestoreStatus, now: Timestamp) {
    let message = "it was given up; nothing was changed";
    status.end(RestorePhase::Aborted, "Aborted", message, now);
}

/// The new status of a restore that began in an earlier cluster of this name, or that an older
/// operator has ended without the condition Finished.
pub(crate) fn close(
    cluster: &Cluster,
    restore: &DynomiteRestore,
    now: Timestamp,
) -> Option<DynomiteRestoreStatus> {
    let before = restore.status.as_ref()?;
    if phase(restore).is_final() {
        let finished = missing_finished(&before.conditions)?;
        let mut status = before.clone();
        status.conditions.retain(|c| c.type_ != finished.type_);
        status.conditions.push(finished);
        return Some(status);
    }
    if before.cluster_uid.is_empty() || before.cluster_uid == cluster.id.uid {
        return None;
    }
    let mut status = before.clone();
    let message = format!(
        "the cluster was deleted and created again{}: create another DynomiteRestore",
        left_behind(restore)
    );
    status.end(RestorePhase::Failed, "ClusterReplaced", &message, now);
    Some(status)
}

/// The warning for a restore that loses its cluster after nodes began to load.
pub(crate) fn left_behind(restore: &DynomiteRestore) -> &'static str {
    if phase(restore) >= RestorePhase::Loading {
        " while its data was exchanged, so its volumes may hold both old and restored data"
    } else {
        ""
    }
}

/// Whether the ring's restore is ready to begin and waits only for a backup.
pub(crate) fn waits_for_backup(cluster: &Cluster, observed: &Observed) -> bool {
    let status = active(cluster, observed).and_then(|restore| restore.status.as_ref());
    status.is_some_and(|status| status.reason == BACKUP_RUNS)
}

pub(crate) fn has_finalizer(restore: &DynomiteRestore) -> bool {
    let mut finalizers = restore.finalizers().iter();
    finalizers.any(|it| it == RESTORE_FINALIZER)
}

/// Whether a running restore needs a person to act on its message.
pub(crate) fn waits_for_person(status: &DynomiteRestoreStatus, now: Timestamp) -> bool {
    let over = status.phase.is_some_and(RestorePhase::is_final);
    !over && NEEDS_PERSON.contains(&status.reason.as_str())
        || no_progress_limits::is_overdue(status, now)
}

/// The status of the active restore after this pass.
pub(crate) fn advance(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    step: &mut Step,
) -> DynomiteRestoreStatus {
    let mut status = restore.status.clone().unwrap_or_default();
    let gives_up = is_given_up(restore);
    let phase = phase(restore);
    if gives_up && phase <= RestorePhase::Holding {
        abort(&mut status, view.now);
        return status;
    }
    match phase {
        RestorePhase::Pending => begin(view, restore, &mut status, step),
        RestorePhase::Checking => check(view, restore, &mut status, step),
        RestorePhase::Staging => choose_node_and_stage::stage(view, restore, &mut status),
        RestorePhase::Holding => hold_ring_or_fail::hold(view, restore, &mut status),
        RestorePhase::Loading if gives_up => {
            let why = "a person has given it up";
            commit_or_roll_back::begin_roll_back(&mut status, "Aborted", why, view.now);
        }
        RestorePhase::Loading => commit_or_roll_back::load(view, restore, &mut status),
        RestorePhase::Leveling => copy_after_commit::level(view, restore, &mut status),
        RestorePhase::RollingBack => follow_roll_back::roll_back(view, restore, &mut status),
        RestorePhase::Completed
        | RestorePhase::Failed
        | RestorePhase::Aborted
        | RestorePhase::RolledBack => {}
    }
    if (RestorePhase::Staging..=RestorePhase::RollingBack).contains(&phase) {
        hand_credentials(view, &status, step);
        final_message::explain(view, restore, &mut status);
    }
    status
}

/// Finds the source of a restore, or writes the obstacle into the status.
fn found(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
    step: &mut Step,
) -> Option<Source> {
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
    let limit = no_progress_limits::for_ring(view, no_progress_limits::MISSING);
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

/// Hands the store's credentials to the loading nodes. Missing credentials stop nothing here: staged
/// data needs no bucket.
fn hand_credentials(view: &RestoreView<'_>, status: &DynomiteRestoreStatus, step: &mut Step) {
    let Ok(place) = crate::backup_stores::place(view.cluster, view.observed, &status.store) else {
        return;
    };
    let nodes = view.ring.nodes.iter();
    let loaders = nodes.filter(|node| chosen(status, node).is_some());
    for carrier in loaders.filter_map(Carrier::of) {
        carrier.hand_credentials(step, &place);
    }
}

/// Whether a restore replaces the data of a node. It may be limited to some tokens.
fn concerns(restore: &DynomiteRestore, status: &DynomiteRestoreStatus, node: &Node<'_>) -> bool {
    let spec = &restore.spec;
    let whole = spec.tokens.is_empty() && spec.nodes.is_empty();
    whole || status.tokens.iter().any(|token| token.token == node.token)
}

/// The declared and leaving nodes with data that a restore replaces.
fn concerned<'v>(
    view: &RestoreView<'v>,
    restore: &DynomiteRestore,
    status: &DynomiteRestoreStatus,
) -> impl Iterator<Item = &'v Node<'v>> {
    view.ring
        .all()
        .filter(|node| concerns(restore, status, node))
}

/// Whether a person has aborted or deleted a restore.
fn is_given_up(restore: &DynomiteRestore) -> bool {
    restore.spec.abort || restore.metadata.deletion_timestamp.is_some()
}

/// Whether this pod was chosen to load the token.
fn chosen_is(token: &RestoreTokenStatus, node: &Node<'_>) -> bool {
    !token.pod_uid.is_empty() && token.node == node.name && token.pod_uid == node.pod_uid()
}

/// The status of the token that this pod loads.
fn chosen<'s>(
    status: &'s DynomiteRestoreStatus,
    node: &Node<'_>,
) -> Option<&'s RestoreTokenStatus> {
    status.tokens.iter().find(|token| chosen_is(token, node))
}

fn begin(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
    step: &mut Step,
) {
    if !has_finalizer(restore) || !run_once::is_marked(restore) {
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

fn check(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
    step: &mut Step,
) {
    let Some(source) = found(view, restore, status, step) else {
        return;
    };
    let runs = |phase| matches!(phase, BackupPhase::Running | BackupPhase::Writing);
    let mut backups = view.observed.backups.values();
    // An earlier pending backup must get the data from before the restore.
    let served = view.ring.served_since.is_some();
    let goes_first = |backup: &&DynomiteBackup| {
        let waits = || served && backup::is_taken(backup) && !is_older(restore, backup);
        backup::phase(backup).is_some_and(runs) || waits()
    };
    if let Some(backup) = backups.find(goes_first) {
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

/// Sums the progress of the tokens.
fn count(status: &mut DynomiteRestoreStatus) {
    let loaded = status
        .tokens
        .iter()
        .filter(|token| token.state() == TokenState::Loaded);
    status.progress = format!("{}/{}", loaded.count(), status.tokens.len());
}

#[cfg(test)]
pub(crate) mod tests;
