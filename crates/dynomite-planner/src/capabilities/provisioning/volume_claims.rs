//! Manages a ring's volume claims: annotates each with its token, and expands it to the declared
//! size. Also refuses the claims of another ring, and deletes claims that were never bound to a
//! volume.

use std::collections::BTreeMap;

use dynomite_api::annotations::{
    ANNOTATION_HASH_TAG, ANNOTATION_PROVENANCE, ANNOTATION_SIZE, ANNOTATION_TOKEN,
};
use dynomite_api::contract::FINDING_VOLUME_FULL;
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;

use super::{drift, volume_size};
use crate::helpers::quantity;
use crate::objects::metadata;
use crate::observed::ownership::other_ring;
use crate::observed::{pod_status, store_kind};
use crate::plan::{Object, Pass, Step};
use crate::reason;
use crate::spec::{Cluster, DeclaredRack, ObjectKind};
use crate::wait::{Notice, Wait};

/// Annotates each claim with its node's token, and expands it to the declared size.
pub(crate) fn assign_tokens(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    for node in &pass.ring.nodes {
        let Some(seen) = node.claim else { continue };
        if seen.metadata.deletion_timestamp.is_some() {
            continue;
        }
        let size = volume_size::wanted(seen, &pass.cluster.storage.size);
        let wanted = marked(pass, size, node.token.to_string(), seen);
        // Check separately for a leftover hash tag annotation, because `drift::holds` ignores
        // annotations that only the observed claim has.
        let has_tag = seen.annotations().contains_key(ANNOTATION_HASH_TAG);
        let has_stale_tag = has_tag && pass.ring.tokens.hash_tag.is_none();
        let provenance = seen.annotations().get(ANNOTATION_PROVENANCE);
        let has_stale_provenance = provenance != pass.ring.tokens.provenance.as_ref();
        if has_stale_tag || has_stale_provenance || !drift::holds(&wanted, seen) {
            step.apply(
                Object::PersistentVolumeClaim(wanted),
                "it lacks an annotation such as its node's token, or is smaller than declared",
            );
        }
        if let Some((from, to)) = growing(seen) {
            let (claim, said) = (seen.name_any(), said(seen));
            let message = format!("volume claim {claim} grows from {from} to {to}: {said}");
            step.wait(Notice::informs(reason::VOLUME_GROWING, message));
        }
    }
    step.wait_all(lack_of_room(pass));
    protect_spare_claims(pass, &mut step);
    step
}

/// Asks an administrator for larger volumes if a node refuses writes because its volume is nearly
/// full, unless that volume is already being expanded.
fn lack_of_room(pass: &Pass<'_>) -> Option<Notice> {
    let declared = quantity::parse(&pass.cluster.storage.size.0);
    let grows = |claim: &PersistentVolumeClaim| {
        pod_status::claim_capacity(claim).is_some_and(|it| quantity::parse(&it.0) < declared)
    };
    let mut nodes = pass.ring.nodes.iter();
    let node = nodes.find(|it| it.refuses_growth() && !it.claim.is_some_and(grows))?;
    let message = format!(
        "the volumes of token {} are nearly full, so writes that add data are refused: raise spec.storage.size, or free space if the nodes' findings name a shared disk",
        node.token
    );
    Some(Notice::asks_person(FINDING_VOLUME_FULL, message))
}

/// Protects the claims of removed racks from pruning by Argo CD, because they are kept in case the
/// rack is added again. Their token and size are unchanged.
fn protect_spare_claims(pass: &Pass<'_>, step: &mut Step) {
    for (name, seen) in &pass.observed.claims {
        let metadata = &seen.metadata;
        if metadata::missing(metadata).is_empty() || metadata.deletion_timestamp.is_some() {
            continue;
        }
        let mut in_use = pass.ring.nodes.iter().filter_map(|node| node.claim);
        let token = seen.annotations().get(ANNOTATION_TOKEN);
        if let Some((token, size)) = token.zip(pod_status::claim_request(seen))
            && !in_use.any(|claim| claim.metadata.name.as_ref() == Some(name))
        {
            let wanted = marked(pass, size.clone(), token.clone(), seen);
            step.apply(
                Object::PersistentVolumeClaim(wanted),
                "it is not protected from pruning",
            );
        }
    }
}

/// The volume claim to apply, with its annotations and size. It carries the UID, so that the apply
/// cannot recreate a deleted claim.
fn marked(
    pass: &Pass<'_>,
    size: Quantity,
    token: String,
    seen: &PersistentVolumeClaim,
) -> PersistentVolumeClaim {
    let mut annotations = metadata::annotations_for(&seen.metadata);
    if let Some(groups) = &pass.ring.tokens.groups {
        annotations.extend(groups.claim_annotations(&token));
    } else {
        annotations.insert(ANNOTATION_TOKEN.to_owned(), token);
    }
    if let Some(tag) = &pass.ring.tokens.hash_tag {
        annotations.insert(ANNOTATION_HASH_TAG.to_owned(), tag.clone());
    }
    if let Some(text) = &pass.ring.tokens.provenance {
        annotations.insert(ANNOTATION_PROVENANCE.to_owned(), text.clone());
    }
    annotations.extend(store_kind::annotation(pass.cluster));
    if let Some(noted) = volume_size::note(seen, &size) {
        annotations.insert(ANNOTATION_SIZE.to_owned(), noted.clone());
    }
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: seen.metadata.name.clone(),
            namespace: seen.metadata.namespace.clone(),
            uid: seen.metadata.uid.clone(),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            resources: Some(VolumeResourceRequirements {
                requests: Some(BTreeMap::from([("storage".to_owned(), size)])),
                ..VolumeResourceRequirements::default()
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        ..PersistentVolumeClaim::default()
    }
}

/// The current and the requested size of a volume that is being expanded.
fn growing(claim: &PersistentVolumeClaim) -> Option<(String, String)> {
    let (has, asks) = (
        pod_status::claim_capacity(claim)?,
        pod_status::claim_request(claim)?,
    );
    let smaller = quantity::parse(&has.0)? < quantity::parse(&asks.0)?;
    smaller.then(|| (has.0.clone(), asks.0.clone()))
}

/// Kubernetes' message about the expansion of a volume, or a placeholder if there is none.
fn said(claim: &PersistentVolumeClaim) -> String {
    let conditions = claim.status.as_ref().and_then(|s| s.conditions.as_ref());
    let said = conditions.into_iter().flatten().find_map(|c| {
        let message = c.message.clone().filter(|message| !message.is_empty());
        (c.status == "True").then(|| message.unwrap_or_else(|| c.type_.clone()))
    });
    said.unwrap_or_else(|| "Kubernetes has not reported any progress".to_owned())
}

/// Blocks the rack if another ring's claim has a name that the rack needs. A `StatefulSet` adopts
/// claims by name alone, so it would mount the other ring's data.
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

/// Deletes the volume claims that never got a volume, and returns whether there were any. Otherwise
/// a new `StatefulSet` would adopt them, with their old class and size.
pub(super) fn clear_unbound(pass: &Pass<'_>, rack: &DeclaredRack, step: &mut Step) -> bool {
    let never_bound = |claim: &&PersistentVolumeClaim| {
        let volume = claim.spec.as_ref().and_then(|s| s.volume_name.as_ref());
        pod_status::claim_phase(claim) == Some("Pending") && volume.is_none()
    };
    let claims = pass.ring.of_rack(&rack.name).filter_map(|node| node.claim);
    let mut any = false;
    for claim in claims.filter(never_bound) {
        any = true;
        let kind = ObjectKind::PersistentVolumeClaim;
        if claim.metadata.deletion_timestamp.is_some() {
            let name = claim.name_any();
            step.wait(Wait::PreviousOwner { kind, name });
        } else {
            let why = "it never got a volume, and the next one asks for what is declared now";
            step.delete(kind, &claim.metadata, true, why);
        }
    }
    any
}
