//! Finds the ring's current restore. The input of a pass depends on it, so it knows no step.

use dynomite_api::crd::{DynomiteRestore, RestorePhase};
use kube::ResourceExt;

use super::phases::phase;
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
