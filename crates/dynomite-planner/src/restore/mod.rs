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
pub(crate) mod annotation;
mod bootstrap_restore;
mod check_before_staging;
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
mod restore_queue;
mod run_once;
mod take_hash_tag;
mod target_ring_and_scope;
mod token_state;

use dynomite_api::Token;
use dynomite_api::crd::{
    DynomiteBackup, DynomiteRestore, DynomiteRestoreSpec, DynomiteRestoreStatus, RESTORE_FINALIZER,
    RestorePhase, RestoreTokenStatus, missing_finished,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use self::check_before_staging::check;
use crate::errands::Carrier;
use crate::observed::Observed;
use crate::plan::Action;
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;
use crate::step::Step;
use token_state::{Stateful, TokenState};

pub(crate) use active_restore::{active, in_the_way};
pub(crate) use annotation::on_annotation;
pub(crate) use bootstrap_restore::first;
pub(crate) use node_orders::{Terms, left_held, terms};
pub(crate) use phases::{Phases, phase};
pub(crate) use refresh::{refresh, refresh_status};

pub(crate) use restore_queue::{goes_before, queued};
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

fn count(status: &mut DynomiteRestoreStatus) {
    let loaded = status
        .tokens
        .iter()
        .filter(|token| token.state() == TokenState::Loaded);
    status.progress = format!("{}/{}", loaded.count(), status.tokens.len());
}

#[cfg(test)]
pub(crate) mod tests;
