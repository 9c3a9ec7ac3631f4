//! Decides who owns an object: by the UID of its controller, or by its labels if it has no controller.

use dynomite_api::annotations::{FIELD_MANAGER, LABEL_INSTANCE, LABEL_MANAGED_BY};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};

use super::{Observed, SourceObject};
use crate::reason;
use crate::spec::{Cluster, ObjectKind, SourceName};
use crate::wait::{Notice, Wait, Weight};

/// Whether the operator may write an object that has one of this cluster's names.
pub fn is_ours(cluster: &Cluster, kind: ObjectKind, metadata: &ObjectMeta) -> bool {
    obstacle(cluster, kind, metadata).is_none()
}

/// The name of the ring to which an object's instance label assigns it, if that is not this ring.
pub fn other_ring<'a>(cluster: &Cluster, metadata: &'a ObjectMeta) -> Option<&'a str> {
    let ring = metadata.labels.as_ref()?.get(LABEL_INSTANCE)?;
    (*ring != cluster.id.name).then_some(ring.as_str())
}

/// Why the operator must not touch an existing object whose name it would use for this cluster.
/// `None` if the object belongs to this cluster.
pub(crate) fn obstacle(cluster: &Cluster, kind: ObjectKind, metadata: &ObjectMeta) -> Option<Wait> {
    let name = metadata.name.clone().unwrap_or_default();
    let owners = metadata.owner_references.as_deref().unwrap_or_default();
    match owners.iter().find(|owner| owner.controller == Some(true)) {
        Some(owner) if owner.uid == cluster.id.uid => None,
        Some(owner) if is_predecessor(cluster, owner) => Some(Wait::PreviousOwner { kind, name }),
        Some(owner) => {
            let owner = format!("it belongs to {} {}", owner.kind, owner.name);
            Some(Wait::NameTaken { kind, name, owner })
        }
        None if is_labelled(cluster, metadata) => None,
        None => {
            let ring = other_ring(cluster, metadata).map(|it| format!("it belongs to ring {it}"));
            let owner = ring.unwrap_or_else(|| "it was not created by this operator".to_owned());
            Some(Wait::NameTaken { kind, name, owner })
        }
    }
}

/// Whether the owner is a deleted cluster of the same name, whose objects the garbage collector
/// will delete.
fn is_predecessor(cluster: &Cluster, owner: &OwnerReference) -> bool {
    owner.kind == "DynomiteCluster" && owner.name == cluster.id.name
}

/// Whether an object without a controller carries this cluster's labels. Such an object counts as
/// ours: either somebody removed its owner reference, or it never had one.
fn is_labelled(cluster: &Cluster, metadata: &ObjectMeta) -> bool {
    let label = |key: &str| metadata.labels.as_ref().and_then(|l| l.get(key));
    label(LABEL_INSTANCE) == Some(&cluster.id.name)
        && label(LABEL_MANAGED_BY).is_some_and(|by| by == FIELD_MANAGER)
}

/// The reason to wait, if another owner's ConfigMap has the name of the ConfigMap that stores this
/// ring's tokens.
pub(crate) fn foreign_record(cluster: &Cluster, observed: &Observed) -> Option<Wait> {
    let seen = observed.token_record(cluster)?;
    obstacle(cluster, ObjectKind::ConfigMap, &seen.metadata)
}

/// Whether an object belongs to a deleted cluster of the same name, and so will be
/// garbage-collected soon.
pub(crate) fn is_of_predecessor(cluster: &Cluster, metadata: &ObjectMeta) -> bool {
    let obstacle = obstacle(cluster, ObjectKind::Secret, metadata);
    matches!(obstacle, Some(Wait::PreviousOwner { .. }))
}

/// The status message which explains that the operator does not write an object because the object
/// belongs to another owner.
pub(crate) fn name_taken(
    cluster: &Cluster,
    name: &SourceName,
    seen: &SourceObject,
    weight: Weight,
) -> Notice {
    if is_of_predecessor(cluster, &seen.metadata) {
        let message =
            format!("{name} of an earlier owner is still being removed; if it stays, delete it");
        return Notice::waits(reason::PREVIOUS_OWNER, message);
    }
    let message = format!(
        "{name} is not written, because it does not belong to this ring: remove or rename it"
    );
    Notice::new(weight, reason::NAME_TAKEN, message)
}

pub(crate) fn owned_by(metadata: &ObjectMeta, uid: &str) -> bool {
    controller_uid(metadata) == Some(uid)
}

pub(crate) fn controller_uid(metadata: &ObjectMeta) -> Option<&str> {
    let mut owners = metadata.owner_references.iter().flatten();
    let owner = owners.find(|owner| owner.controller == Some(true))?;
    Some(&owner.uid)
}
