//! Builds the pod that a `StatefulSet` would create for a node, so that the operator can submit it
//! as a dry run.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    EmptyDirVolumeSource, PersistentVolumeClaimVolumeSource, Pod, Volume,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;

use crate::observed::pod_status::LABEL_ORDINAL;
use crate::ring::Node;
use crate::spec::Cluster;

/// The label in which a `StatefulSet` puts the name of each pod.
pub(super) const LABEL_POD: &str = "statefulset.kubernetes.io/pod-name";

/// The pod that would replace a node's pod. It has a different name, because the current pod still
/// has the node's name.
///
/// If `fresh` is set, the pod gets an `emptyDir` instead of its volume claim, so that the location
/// of the current volume does not restrict where the pod may run.
pub(crate) fn successor(set: &StatefulSet, node: &Node<'_>, fresh: bool) -> Option<Pod> {
    trial_pod(set, &node.name, node.ordinal, fresh)
}

/// The pod that a rack would get for a new ordinal when it grows.
pub(crate) fn additional_pod(set: &StatefulSet, ordinal: usize) -> Option<Pod> {
    trial_pod(
        set,
        &Cluster::pod_of_set(&set.name_any(), ordinal),
        ordinal,
        true,
    )
}

fn trial_pod(set: &StatefulSet, node: &str, ordinal: usize, fresh: bool) -> Option<Pod> {
    let spec = set.spec.as_ref()?;
    let template = spec.template.clone();
    let mut metadata = template.metadata.unwrap_or_default();
    metadata.name = Some(Cluster::trial_pod(node));
    metadata.namespace.clone_from(&set.metadata.namespace);
    let labels = metadata.labels.get_or_insert_default();
    labels.insert(LABEL_POD.to_owned(), node.to_owned());
    labels.insert(LABEL_ORDINAL.to_owned(), ordinal.to_string());
    // Set the real owner, because admission policies may check it. Leave out `blockOwnerDeletion`,
    // because the operator would need another RBAC permission for it.
    metadata.owner_references = Some(vec![OwnerReference {
        api_version: "apps/v1".to_owned(),
        kind: "StatefulSet".to_owned(),
        name: set.name_any(),
        uid: set.metadata.uid.clone().unwrap_or_default(),
        controller: Some(true),
        block_owner_deletion: None,
    }]);
    let mut pod = template.spec?;
    pod.hostname = Some(node.to_owned());
    pod.subdomain.clone_from(&spec.service_name);
    let volumes = pod.volumes.get_or_insert_default();
    for claim in spec.volume_claim_templates.iter().flatten() {
        let name = claim.name_any();
        volumes.retain(|volume| volume.name != name);
        let claim = PersistentVolumeClaimVolumeSource {
            claim_name: Cluster::claim_of_template(&name, node),
            ..PersistentVolumeClaimVolumeSource::default()
        };
        volumes.push(Volume {
            empty_dir: fresh.then(EmptyDirVolumeSource::default),
            persistent_volume_claim: (!fresh).then_some(claim),
            name,
            ..Volume::default()
        });
    }
    Some(Pod {
        metadata,
        spec: Some(pod),
        ..Pod::default()
    })
}
