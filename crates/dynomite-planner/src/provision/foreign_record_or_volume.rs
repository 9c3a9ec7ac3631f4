//! A ring waits if its token record or a volume claim belongs to somebody else.

use crate::ownership::{obstacle, other_ring};
use crate::plan::ObjectKind;
use crate::spec_validation::{Cluster, DeclaredRack};
use crate::step::Pass;
use crate::wait_reasons::Wait;

/// A wait if a foreign ConfigMap has the name of the token record.
pub(super) fn foreign_record(pass: &Pass<'_>) -> Option<Wait> {
    let name = pass.cluster.token_record();
    let seen = pass.observed.config_maps.get(&name)?;
    obstacle(pass.cluster, ObjectKind::ConfigMap, &seen.metadata)
}

/// A wait if another ring's claim has a name that this rack needs. A `StatefulSet` adopts claims by
/// name alone.
pub(super) fn foreign_volume(pass: &Pass<'_>, rack: &DeclaredRack) -> Option<Wait> {
    let cluster = pass.cluster;
    let mut nodes = pass
        .ring
        .of_rack(&rack.name)
        .filter(|_| cluster.has_volumes());
    nodes.find_map(|node| {
        let name = Cluster::claim_name(&node.name);
        let claim = pass.observed.foreign_claims.get(&name)?;
        let ring = other_ring(cluster, &claim.metadata)?;
        Some(Wait::NameTaken {
            kind: ObjectKind::PersistentVolumeClaim,
            name,
            owner: format!("it holds data of ring {ring}"),
        })
    })
}
