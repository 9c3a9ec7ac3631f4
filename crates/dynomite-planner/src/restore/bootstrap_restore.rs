//! Decides when the restore for `spec.bootstrap` is created.

use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreSpec};

use super::new_restore;
use crate::observed::Observed;
use crate::ring::Ring;
use crate::spec_validation::Cluster;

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
