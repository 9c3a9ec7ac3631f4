//! Checks the preconditions for each step of a rescale, and decides its priority relative to other
//! work.
//!
//! A *move* is the migration of one key range: a copy, followed by a handover of ownership.
//!
//! - Repairs and recovery of nodes never wait for a move.
//! - Comparisons of replicas and rolling restarts wait for the current move, and run before the
//!   next move.
//! - A backup and a handover exclude each other.
//! - A restore or the removal of a rack aborts a running copy.
//! - A rolling restart to a new store image runs first, even if it has to wait for a maintenance
//!   window.

use dynomite_api::crd::BackupPhase;
use dynomite_protocol::rescale::RescaleFacts;
use dynomite_protocol::ring_map::RingMap;
use jiff::SignedDuration;
use kube::ResourceExt;

use crate::plan::{Action, Pass, Planned};
use crate::reason;
use crate::ring::handover::{Gap, have_all};
use crate::ring::rescale::{Record, has_saved};
use crate::ring::{Node, hash_tag};
use crate::turns::maintenance;
use crate::wait::{Notice, Wait};

/// How long comparisons of replicas may delay the migration of the next key range. A limit is
/// needed because in a large ring some comparison is always due.
const COMPARISON_WAIT_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

pub(super) fn until(condition: &str) -> Notice {
    Notice::waits(
        reason::RESCALING,
        format!("the rescale continues when {condition}"),
    )
}

pub(super) fn facts<'a>(node: &Node<'a>) -> Option<&'a RescaleFacts> {
    node.engine()?.order.as_ref()?.rescale.as_deref()
}

/// The engine's report about the rescale, if the engine routes by this ring map.
pub(super) fn facts_under<'a>(node: &Node<'a>, map: &RingMap) -> Option<&'a RescaleFacts> {
    facts(node).filter(|it| it.map.as_ref() == Some(map))
}

/// Succeeds if each of these nodes routes requests by this ring map (who owns which keys), and has
/// saved the map so that it survives a restart.
pub(super) fn have_map<'n, 'a: 'n>(
    mut nodes: impl Iterator<Item = &'n Node<'a>>,
    map: &RingMap,
) -> Result<(), Notice> {
    match nodes.find(|node| !has_saved(node, map) || facts_under(node, map).is_none()) {
        Some(node) if facts(node).is_none() => Err(until(&format!("node {} is up", node.name))),
        Some(node) => Err(until(&format!(
            "node {} runs with the current ring map",
            node.name
        ))),
        None => Ok(()),
    }
}

/// Succeeds if all nodes serve with leader-based replication, and have their shard's data in memory
/// and on disk.
pub(super) fn healthy(pass: &Pass<'_>) -> Result<(), Notice> {
    no_rack_leaves(pass)?;
    have_all(pass.cluster, pass.ring).map_err(|gap| {
        until(&match gap {
            Gap::NotReady(node) => format!("node {} is ready", node.name),
            Gap::Behind(node) | Gap::CutOff(node) => {
                format!("node {} is in sync with its leader", node.name)
            }
            Gap::NotOnDisk(node) => format!("node {} has saved the data that it copied", node.name),
            Gap::TooFew { required, .. } => format!("each token has {required} ready replicas"),
        })
    })?;
    for node in &pass.ring.nodes {
        if node.order().is_none() || !node.takes_part(pass.cluster) || !pass.ring.counts(node) {
            return Err(until(&format!(
                "node {} takes part in one order",
                node.name
            )));
        }
        let mut pending = node.heard().into_iter().flat_map(|it| &it.restart_required);
        let places_keys = |name: &&String| {
            matches!(
                name.strip_prefix("dynomite."),
                Some("hash" | hash_tag::SETTING)
            )
        };
        if let Some(setting) = pending.find(places_keys) {
            return Err(until(&format!(
                "node {} has restarted with the new {setting}",
                node.name
            )));
        }
    }
    Ok(())
}

pub(super) fn no_foreign_claim(pass: &Pass<'_>) -> Result<(), Notice> {
    match pass.observed.foreign_claims.keys().next() {
        Some(claim) => Err(until(&format!(
            "PersistentVolumeClaim {claim} is deleted: a new node needs that name, and the claim holds data of another ring"
        ))),
        None => Ok(()),
    }
}

pub(super) fn no_rack_leaves(pass: &Pass<'_>) -> Result<(), Notice> {
    match pass.underway.leaving_racks().first() {
        Some(set) => Err(until(&format!(
            "StatefulSet {} has left the ring",
            set.name_any()
        ))),
        None => Ok(()),
    }
}

/// Succeeds if no backup is running, and no backup begins in this reconcile.
pub(super) fn no_backup(pass: &Pass<'_>) -> Result<(), Notice> {
    let running = pass.underway.backup();
    let beginning = pass.earlier.actions.iter().find_map(|it| match &it.action {
        Action::WriteBackup { seen, status } if status.phase == Some(BackupPhase::Running) => {
            Some(seen.name.clone())
        }
        _ => None,
    });
    match running.map(ResourceExt::name_any).or(beginning) {
        Some(name) => Err(until(&format!("DynomiteBackup {name} has ended"))),
        None => Ok(()),
    }
}

pub(super) fn no_restore(pass: &Pass<'_>) -> Result<(), Notice> {
    match pass.underway.restore() {
        Some(it) => Err(until(&format!(
            "DynomiteRestore {} has ended",
            it.name_any()
        ))),
        None => Ok(()),
    }
}

/// Makes the rescale wait for a pending change of the store image. New nodes would start with the
/// new version at once, and the older stores could not load all of their keys or backups.
pub(super) fn no_store_roll(pass: &Pass<'_>) -> Result<(), Notice> {
    if pass.cluster.skips_checks() {
        return Ok(());
    }
    if let Some(image) = pass.underway.store_upgrade() {
        let advice = maintenance::advice(pass.cluster, pass.now);
        return Err(until(&format!(
            "the pending roll has given every store the image {image}: {advice}"
        )));
    }
    let mut waits = pass.earlier.waits.iter();
    if waits.any(|it| it.wait.reason() == reason::CHECKING_IMAGES) {
        return Err(until("the changed images are checked"));
    }
    Ok(())
}

/// Succeeds if no other work is due, so that the rescale may migrate the next key range or add
/// nodes.
pub(super) fn has_turn(pass: &Pass<'_>, record: &Record) -> Result<(), Notice> {
    use crate::plan::StepName::{AssignTokens, Provision, Resize, Roll};
    no_restore(pass)?;
    no_backup(pass)?;
    no_store_roll(pass)?;
    healthy(pass)?;
    let goes_first = |it: &&Planned| {
        let changes_objects = matches!(it.step, Provision | AssignTokens | Resize | Roll);
        it.action.disrupts() || changes_objects && !matches!(it.action, Action::Event { .. })
    };
    if let Some(planned) = pass.earlier.actions.iter().find(goes_first) {
        return Err(until(&format!("{} is up to date", planned.action.target())));
    }
    let mut waits = pass.earlier.waits.iter();
    if pass.is_resizing() || waits.any(|it| matches!(it.wait, Wait::RevisionPending { .. })) {
        return Err(until("the pods are up to date"));
    }
    let is_recent = |at| pass.now.duration_since(at).abs() < COMPARISON_WAIT_TIMEOUT;
    if pass.compared.is_running() && record.swept_at.is_some_and(is_recent) {
        return Err(until("the comparison of replicas has ended"));
    }
    Ok(())
}
