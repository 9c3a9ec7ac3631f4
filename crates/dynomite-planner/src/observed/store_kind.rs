//! A ring's kind of store: the sidecars must know it, and it stays for life.
//!
//! The schema keeps the kind of one resource fixed. Claims, pods and the token record can outlive
//! their resource, so they carry the kind too.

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

/// A message for each annotation of a person that needs a missing ability.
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

/// The annotation with the ring's kind. The default kind has none, like the rings of earlier releases.
pub(crate) fn annotation(cluster: &Cluster) -> Option<(String, String)> {
    let kind = cluster.store.kind;
    (kind != StoreKind::default()).then(|| (ANNOTATION_STORE_KIND.to_owned(), kind.to_string()))
}

fn recorded(object: &impl ResourceExt) -> &str {
    let annotated = object.annotations().get(ANNOTATION_STORE_KIND);
    annotated.map_or(StoreKind::default().name(), String::as_str)
}

/// The wait if a volume or a pod of the ring has the data of another kind.
pub(crate) fn conflict(cluster: &Cluster, observed: &Observed) -> Option<Wait> {
    let record = observed.token_record(cluster);
    let claims = observed.claims.iter().filter_map(|(name, claim)| {
        let kind = if claim.annotations().contains_key(ANNOTATION_TOKEN) {
            recorded(claim)
        } else {
            // A claim that was made from a snapshot may lack its annotations.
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
        "spec.store.kind is {declared}, but {object} {name} has data of kind {kind:.40} ({ANNOTATION_STORE_KIND}): set storage.retention to Retain and create the cluster again with that kind or with another name, or give the data up by deleting the old claims and pods"
    );
    Some(Notice::asks_person(reason::STORE_KIND_MISMATCH, message).into())
}

/// The notice for a sidecar that does not know the kind. Such a sidecar gets no document.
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
