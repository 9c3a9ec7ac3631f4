//! Checks a ring's kind of store (`spec.store.kind`): the sidecars must support it, and it can
//! never change.
//!
//! The CRD's schema makes the kind immutable. But volume claims, pods and the ConfigMap with the
//! tokens can outlive their `DynomiteCluster`. So these objects record the kind too, and a
//! recreated cluster is checked against them.

use dynomite_api::annotations::{
    ANNOTATION_BACKUP, ANNOTATION_CATALOG, ANNOTATION_NO_LEADERS_IN, ANNOTATION_RESTORE,
    ANNOTATION_STORE_KIND, ANNOTATION_TOKEN, ANNOTATION_UPDATE_IMAGES,
};
use dynomite_api::contract::{NodeReport, StoreKind};
use dynomite_protocol::store::Ability;
use kube::ResourceExt;

use super::Observed;
use crate::reason;
use crate::spec::Cluster;
use crate::wait::{Notice, Wait};

/// Returns a message for each annotation on the cluster that has no effect, because this kind of
/// store does not support the feature.
pub(crate) fn refused_annotations(cluster: &Cluster) -> impl Iterator<Item = String> {
    cluster.annotation_keys.iter().filter_map(|key| {
        let ability = match key.as_str() {
            ANNOTATION_BACKUP | ANNOTATION_RESTORE | ANNOTATION_CATALOG => Ability::Backups,
            ANNOTATION_NO_LEADERS_IN => Ability::OneOrder,
            _ => return None,
        };
        let missing = cluster.store.kind.require(ability).err()?;
        Some(format!(
            "remove annotation {key}, which has no effect: {missing}"
        ))
    })
}

/// The annotation that records the ring's kind of store. The default kind has no annotation, like
/// the rings of older releases.
pub(crate) fn annotation(cluster: &Cluster) -> Option<(String, String)> {
    let kind = cluster.store.kind;
    (kind != StoreKind::default()).then(|| (ANNOTATION_STORE_KIND.to_owned(), kind.to_string()))
}

fn recorded(object: &impl ResourceExt) -> &str {
    let annotated = object.annotations().get(ANNOTATION_STORE_KIND);
    annotated.map_or(StoreKind::default().name(), String::as_str)
}

/// Returns a reason to stop reconciling if a volume or a pod of the ring has data of another kind
/// of store.
pub(crate) fn conflict(cluster: &Cluster, observed: &Observed) -> Option<Wait> {
    let record = observed.token_record(cluster);
    let claims = observed.claims.iter().filter_map(|(name, claim)| {
        let kind = if claim.annotations().contains_key(ANNOTATION_TOKEN) {
            recorded(claim)
        } else {
            // A claim that was created from a volume snapshot may have no annotations. If the claim
            // is older than the cluster, take its kind of store from the ConfigMap with the ring's
            // tokens.
            let is_older = claim.creation_timestamp()?.0 < cluster.created?;
            recorded(record.filter(|_| is_older)?)
        };
        Some(("PersistentVolumeClaim", name, kind))
    });
    let pods = observed
        .pods
        .iter()
        .map(|(name, pod)| ("pod", name, recorded(pod)));
    let declared = cluster.store.kind.name();
    let (object, name, kind) = claims.chain(pods).find(|(.., kind)| *kind != declared)?;
    let message = format!(
        "spec.store.kind is {declared}, but {object} {name} has data of kind {kind:.40} ({ANNOTATION_STORE_KIND}): set storage.retention to Retain and create the cluster again with that kind or with another name, or discard the data by deleting the old claims and pods"
    );
    Some(Notice::asks_person(reason::STORE_KIND_MISMATCH, message).into())
}

/// The status message for a sidecar that is too old for the ring's kind of store. The operator
/// sends that sidecar no configuration.
pub(crate) fn old_sidecar(cluster: &Cluster, report: &NodeReport) -> Option<Notice> {
    let kind = cluster.store.kind;
    (!report.has_feature(kind.feature()?)).then(|| {
        let message = format!(
            "the sidecar of node {} is too old for a store of kind {kind}: install the operator with its own image for sidecars, and approve that image with the annotation {ANNOTATION_UPDATE_IMAGES}",
            report.node
        );
        Notice::asks_person(reason::STORE_KIND_UNSUPPORTED, message)
    })
}

#[cfg(test)]
mod tests;
