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
//!
//! Read the phases in this order: `restore_queue`, `check_before_staging`, `choose_node_and_stage`,
//! `hold_ring_or_fail`, `commit_or_roll_back`, then `copy_after_commit` or `follow_roll_back`.
//! `node_orders` turns the status into orders. Each other file holds one rule, or one way to ask.

mod abort_by_person;
pub(crate) mod annotation;
mod backup_or_restore_first;
mod bootstrap_restore;
mod bootstrap_takes_hash_tag;
mod check_before_staging;
mod choose_node_and_stage;
mod commit_or_roll_back;
mod copy_after_commit;
mod files_without_manifest;
mod final_message;
mod follow_roll_back;
mod hold_ring_or_fail;
mod keep_old_data_aside;
mod named_backup_check;
mod no_progress_limits;
mod node_orders;
mod old_or_new_data;
mod parts_to_load;
mod phases;
mod refresh;
pub(crate) mod restore_queue;
mod ring_deleted_or_recreated;
mod run_once;
mod target_ring_and_scope;
mod token_state;

use dynomite_api::Token;
use dynomite_api::crd::{
    DynomiteRestore, DynomiteRestoreSpec, DynomiteRestoreStatus, RESTORE_FINALIZER, RestorePhase,
    RestoreTokenStatus,
};
use jiff::Timestamp;
use kube::ResourceExt;

use self::abort_by_person::{AbortEffect, abort_effect};
use self::check_before_staging::begin;
use self::check_before_staging::check;
use crate::errands::Carrier;
use crate::observed::Observed;
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;
use crate::step::Step;
use token_state::{Stateful, TokenState};

pub(crate) use abort_by_person::abort;
pub(crate) use annotation::on_annotation;
pub(crate) use backup_or_restore_first::{goes_before, waits_for_backup};
pub(crate) use bootstrap_restore::first;
pub(crate) use no_progress_limits::waits_for_person;
pub(crate) use node_orders::{Terms, left_held, terms};
pub(crate) use parts_to_load::Pinned;
pub(crate) use phases::{Phases, phase};
pub(crate) use refresh::{check_refresh, refresh, refresh_status};
pub(crate) use restore_queue::{active, in_the_way, queued};
pub(crate) use ring_deleted_or_recreated::{close, left_behind};
pub(crate) use run_once::{done_before, end_mark, is_new, uid};

/// The reason of a restore if no node has a token's data any more.
const DATA_LOST: &str = "DataLost";

/// The reason of a restore that cannot be rolled back.
const NO_WAY_BACK: &str = "NoWayBack";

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

/// A restore that the cluster owns.
fn new_restore(cluster: &Cluster, name: String, spec: DynomiteRestoreSpec) -> DynomiteRestore {
    let mut restore = DynomiteRestore::new(&name, spec);
    restore.metadata = crate::objects::labels_and_selectors::owned(cluster, name, None);
    restore
}

pub(crate) fn has_finalizer(restore: &DynomiteRestore) -> bool {
    let mut finalizers = restore.finalizers().iter();
    finalizers.any(|it| it == RESTORE_FINALIZER)
}

/// The status of the active restore after this pass.
pub(crate) fn advance(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    step: &mut Step,
) -> DynomiteRestoreStatus {
    let mut status = restore.status.clone().unwrap_or_default();
    let phase = phase(restore);
    let effect = abort_effect(restore);
    if effect == Some(AbortEffect::EndsAtOnce) {
        abort(&mut status, view.now);
        return status;
    }
    match phase {
        RestorePhase::Pending => begin(view, restore, &mut status, step),
        RestorePhase::Checking => check(view, restore, &mut status, step),
        RestorePhase::Staging => choose_node_and_stage::stage(view, restore, &mut status),
        RestorePhase::Holding => hold_ring_or_fail::hold(view, restore, &mut status),
        RestorePhase::Loading if effect == Some(AbortEffect::RollsBack) => {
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
    let Ok(place) = crate::choose_backup_store::place(view.cluster, view.observed, &status.store)
    else {
        return;
    };
    let nodes = view.ring.nodes.iter();
    let loaders = nodes.filter(|node| chosen(status, node).is_some());
    for carrier in loaders.filter_map(Carrier::of) {
        carrier.hand_credentials(step, &place);
    }
}

fn chosen_is(token: &RestoreTokenStatus, node: &Node<'_>) -> bool {
    !token.pod_uid.is_empty() && token.node == node.name && token.pod_uid == node.pod_uid()
}

fn chosen<'s>(
    status: &'s DynomiteRestoreStatus,
    node: &Node<'_>,
) -> Option<&'s RestoreTokenStatus> {
    status.tokens.iter().find(|token| chosen_is(token, node))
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
