//! Runs the lifecycle of a `DynomiteRestore`. It computes the restore's next status from its last
//! status and the nodes' reports.
//!
//! ```text
//!  Pending -> Checking -> Staging -> Holding -> Loading ==> Leveling -> Completed
//!     |          |           |          |          |    commit
//!     |          |           |          |          +--> RollingBack -> RolledBack
//!     +----------+-----------+----------+--> Failed(why), or Aborted: nothing was touched
//! ```
//!
//! One node of each token downloads the backup (Staging). The ring then stops serving (Holding),
//! and those nodes load the backup (Loading). When all have loaded it, the restore *commits*, and
//! can no longer be rolled back. The nodes with old data then copy the restored nodes (Leveling).
//! In a rollback, the restored nodes return to the old data instead. `node_data` says which nodes
//! have old and which have new data.
//!
//! The status is written before nodes act on it, so a restarted operator sends the same
//! instructions.
//!
//! Read the phases in this order: `queue`, `checks`, `staging`, `hold`, `loading`, then `copies` or
//! `rollback`. `terms` turns the status into instructions for the nodes. `annotation`, `bootstrap`
//! and `refresh` create restores.

pub(crate) mod annotation;
mod bootstrap;
mod checks;
mod copies;
mod databases;
mod derived_backup;
mod files;
mod final_message;
mod hold;
mod interruption;
mod limits;
mod loading;
mod node_data;
mod phases;
mod queue;
mod refresh;
mod rollback;
mod scope;
mod source;
mod staging;
mod terms;
mod token_state;
mod undo;

use dynomite_api::Token;
use dynomite_api::crd::{
    DynomiteRestore, DynomiteRestoreSpec, DynomiteRestoreStatus, RESTORE_FINALIZER, RestorePhase,
    RestoreTokenStatus,
};
use dynomite_protocol::store::Ability;
use jiff::Timestamp;
use kube::ResourceExt;

use crate::objects::metadata;
use crate::observed::Observed;
use crate::plan::Step;
use crate::plan::bucket_tasks::Carrier;
use crate::reason;
use crate::ring::{Node, Ring, backup_store};
use crate::spec::Cluster;
use crate::turns::Underway;
use crate::turns::restores::phase;
use checks::{begin, check};
use interruption::{AbortEffect, abort_effect};
use token_state::{Stateful, TokenState};

pub(crate) use annotation::on_annotation;
pub(crate) use bootstrap::first;
pub(crate) use derived_backup::cancel as cancel_derivation;
pub(crate) use interruption::{abort, close, left_behind};
pub(crate) use limits::waits_for_person;
pub(crate) use phases::Phases;
pub(crate) use queue::{done_before, queued};
pub(crate) use refresh::{refresh, refresh_status};
pub(crate) use terms::{Terms, left_held, terms};

pub(crate) struct RestoreView<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) observed: &'a Observed,
    pub(crate) ring: &'a Ring<'a>,
    pub(crate) underway: &'a Underway<'a>,
    pub(crate) now: Timestamp,
    /// Whether a node has received the configuration that the operator currently wants it to have.
    pub(crate) holds_desired: &'a dyn Fn(&Node<'_>) -> bool,
    /// Whether it is certain that no node has a token's data.
    pub(crate) is_lost: &'a dyn Fn(Token) -> bool,
}

impl<'a> RestoreView<'a> {
    /// The node that was chosen to load a token, unless its pod has been replaced since.
    fn chosen_node(&self, token: &RestoreTokenStatus) -> Option<&'a Node<'a>> {
        self.ring.nodes.iter().find(|node| chosen_is(token, node))
    }
}

/// Builds a `DynomiteRestore` that the cluster owns.
fn new_restore(cluster: &Cluster, name: String, spec: DynomiteRestoreSpec) -> DynomiteRestore {
    let mut restore = DynomiteRestore::new(&name, spec);
    restore.metadata = metadata::owned(cluster, name, None);
    restore
}

pub(crate) fn has_finalizer(restore: &DynomiteRestore) -> bool {
    let mut finalizers = restore.finalizers().iter();
    finalizers.any(|it| it == RESTORE_FINALIZER)
}

/// Advances the active restore by one reconcile, and returns its new status.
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
        RestorePhase::Checking
        | RestorePhase::Staging
        | RestorePhase::Holding
        | RestorePhase::Loading
        | RestorePhase::Leveling
            if view.ring.home.is_followed() =>
        {
            interruption::yield_to_home(phase, &mut status, view.now);
        }
        RestorePhase::Checking => check(view, restore, &mut status, step),
        RestorePhase::Staging => staging::stage(view, restore, &mut status),
        RestorePhase::Holding => hold::hold(view, restore, &mut status, step),
        RestorePhase::Loading if effect == Some(AbortEffect::RollsBack) => {
            let why = "the restore was aborted or deleted";
            loading::begin_roll_back(&mut status, reason::ABORTED, why, view.now);
        }
        RestorePhase::Loading => loading::load(view, restore, &mut status),
        RestorePhase::Leveling => copies::synchronize(view, restore, &mut status),
        RestorePhase::RollingBack => rollback::roll_back(view, restore, &mut status),
        RestorePhase::Completed
        | RestorePhase::Failed
        | RestorePhase::Aborted
        | RestorePhase::RolledBack => {}
    }
    if !view.cluster.store.kind.has(Ability::KeyCount) {
        // Omit the key counts, because this kind of store cannot count its keys.
        status.keys = None;
        for token in &mut status.tokens {
            (token.keys, token.expired_keys) = (None, None);
        }
    }
    if (RestorePhase::Staging..=RestorePhase::RollingBack).contains(&phase) {
        hand_credentials(view, &status, step);
        final_message::explain(view, restore, &mut status);
    }
    status
}

/// Sends the backup store's credentials to the loading nodes. Missing credentials are no error
/// here, because data that is already downloaded needs no bucket.
fn hand_credentials(view: &RestoreView<'_>, status: &DynomiteRestoreStatus, step: &mut Step) {
    let Ok(place) = backup_store::place(view.cluster, view.observed, &status.store) else {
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
