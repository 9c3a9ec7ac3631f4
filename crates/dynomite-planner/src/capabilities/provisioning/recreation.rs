//! Decides when a `StatefulSet` is recreated. Its pods keep running meanwhile.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use crate::helpers::quantity;
use crate::objects;
use crate::observed::ownership::obstacle;
use crate::observed::pod_status;
use crate::plan::{Action, Pass};
use crate::spec::{DeclaredRack, ObjectKind};

/// Orphans a `StatefulSet` if its immutable claim template differs from the spec, so that it is
/// recreated. If the template is only too small, all existing claims must have grown first.
pub(super) fn orphan_if_outdated(
    pass: &Pass<'_>,
    rack: &DeclaredRack,
) -> Option<(Action, &'static str)> {
    let (cluster, kind) = (pass.cluster, ObjectKind::StatefulSet);
    let set = pass.observed.rack_set(cluster, &rack.name)?;
    let metadata = &set.metadata;
    if metadata.deletion_timestamp.is_some() || obstacle(cluster, kind, metadata).is_some() {
        return None;
    }
    let declared = quantity::parse(&cluster.storage.size.0)?;
    let small = |size: &Quantity| quantity::parse(&size.0).is_some_and(|size| size < declared);
    let mut nodes = pass.ring.of_rack(&rack.name);
    let grown = nodes.all(|node| {
        let size = node.claim.and_then(pod_status::claim_request);
        size.is_some_and(|size| !small(size))
    });
    let template = objects::template_size(set);
    let large = |size: &Quantity| quantity::parse(&size.0).is_some_and(|size| size > declared);
    let why = if cluster.has_volumes() == template.is_none() {
        "it was made for another storage.medium, which cannot be changed: it is recreated, and its pods stay"
    } else if cluster.has_volumes()
        && objects::template_class(set) != cluster.storage.class_name.as_deref()
    {
        "its claim template names another StorageClass than declared, and cannot be changed: it is recreated, and its pods stay"
    } else if template.as_ref().is_some_and(large) {
        "its claim template asks for larger volumes than declared, and cannot be changed: it is recreated, and its pods stay"
    } else if grown && template.as_ref().is_some_and(small) {
        "its claim template asks for smaller volumes than declared, and cannot be changed: it is recreated, and its pods stay"
    } else {
        return None;
    };
    let action = Action::Orphan {
        name: metadata.name.clone().unwrap_or_default(),
        uid: metadata.uid.clone().unwrap_or_default(),
    };
    Some((action, why))
}
