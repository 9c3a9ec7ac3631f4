//! Decides which restore of a ring runs first; the others queue. The input of a pass depends on
//! this file, so it knows no step.

use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase};
use jiff::Timestamp;
use kube::ResourceExt;

use super::abort_by_person::abort;
use super::phases::{Phases, phase};
use super::run_once;
use crate::observed::Observed;
use crate::spec_validation::Cluster;

/// The ring's current restore: the restore that has begun, or else the oldest.
pub(crate) fn active<'a>(cluster: &Cluster, observed: &'a Observed) -> Option<&'a DynomiteRestore> {
    let mut restores: Vec<&DynomiteRestore> = observed.restores.values().collect();
    restores.retain(|restore| is_open(cluster, observed, restore));
    restores.sort_by_key(|restore| {
        let meta = &restore.metadata;
        let made = meta.creation_timestamp.as_ref().map(|time| time.0);
        let is_pending = phase(restore) == RestorePhase::Pending;
        (is_pending, made, meta.name.clone())
    });
    restores.first().copied()
}

/// Whether a restore is of this ring and has not ended.
pub(super) fn is_open(cluster: &Cluster, observed: &Observed, restore: &DynomiteRestore) -> bool {
    let begun = phase(restore) > RestorePhase::Pending;
    let ours = restore
        .status
        .as_ref()
        .is_none_or(|status| status.cluster_uid.is_empty() || status.cluster_uid == cluster.id.uid);
    let open = !phase(restore).is_final() && ours;
    // A restore that is deleted before it has begun needs no work.
    let wanted = begun || restore.metadata.deletion_timestamp.is_none();
    open && wanted && !run_once::was_begun(cluster, observed, restore)
}

/// Whether steps that take nodes out must wait for a restore.
pub(crate) fn in_the_way(cluster: &Cluster, observed: &Observed) -> Option<String> {
    let restore = active(cluster, observed)?;
    let begun = phase(restore) >= RestorePhase::Staging;
    begun.then(|| restore.name_any())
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
