//! Builds the labels, annotations and owner references of a ring's objects, and warns where these
//! override entries of the spec.
//!
//! Argo CD 2 finds an application's objects by the label `app.kubernetes.io/instance`. The operator
//! puts the ring's name into the same label, and cannot change that, because selectors are
//! immutable. If the application and the ring have the same name, Argo CD prunes a ring's object
//! that has no owner as "not in Git". So objects without an owner get annotations that forbid
//! pruning.

use std::collections::BTreeSet;

use dynomite_api::annotations::{
    APP_NAME, FIELD_MANAGER, LABEL_INSTANCE, LABEL_MANAGED_BY, LABEL_NAME, LABEL_RACK,
};
use dynomite_api::crd::GROUP;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::ResourceExt;

use super::trial_pod::LABEL_POD;
use super::{Pairs, mesh, pairs, pod, services};
use crate::observed::pod_status::LABEL_ORDINAL;
use crate::reason;
use crate::spec::Cluster;
use crate::wait::Notice;

/// The labels that a `StatefulSet` sets on its pods, whatever its template says.
const SET_BY_KUBERNETES: [&str; 3] = [LABEL_POD, LABEL_ORDINAL, "controller-revision-hash"];

/// The labels that select a cluster's pods. Never add a label here, because the selectors of
/// existing `StatefulSet`s are immutable.
pub(crate) fn selector(cluster: &Cluster, rack: Option<&str>) -> Pairs {
    let mut labels = pairs([(LABEL_NAME, APP_NAME), (LABEL_INSTANCE, &cluster.id.name)]);
    if let Some(rack) = rack {
        labels.insert(LABEL_RACK.to_owned(), rack.to_owned());
    }
    labels
}

pub(crate) fn labels(cluster: &Cluster, rack: Option<&str>) -> Pairs {
    let mut labels = selector(cluster, rack);
    labels.insert(LABEL_MANAGED_BY.to_owned(), FIELD_MANAGER.to_owned());
    labels
}

/// The metadata of an object that the `DynomiteCluster` owns, so that both are deleted together.
pub(crate) fn owned(cluster: &Cluster, name: String, rack: Option<&str>) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(cluster.id.namespace.clone()),
        labels: Some(labels(cluster, rack)),
        owner_references: Some(vec![controller(cluster)]),
        ..ObjectMeta::default()
    }
}

pub(crate) fn controller(cluster: &Cluster) -> OwnerReference {
    OwnerReference {
        api_version: format!("{GROUP}/v1alpha1"),
        kind: "DynomiteCluster".to_owned(),
        name: cluster.id.name.clone(),
        uid: cluster.id.uid.clone(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

/// Warns about labels and annotations in the spec that the operator or Kubernetes overrides. It
/// compares the spec with the generated objects, because a hand-written list of reserved keys could
/// become outdated.
pub(crate) fn notice(cluster: &Cluster) -> Option<Notice> {
    let spec = &cluster.spec;
    let mut fields = BTreeSet::new();
    let mut compare = |field: &str, declared: &Pairs, written: &Pairs| {
        let lost = declared
            .iter()
            .filter(|(key, value)| written.get(*key) != Some(value));
        fields.extend(lost.map(|(key, _)| format!("spec.{field}[{key}]")));
    };
    for rack in &cluster.racks {
        let mut labels = pod::labels(cluster, rack);
        labels.retain(|key, _| !SET_BY_KUBERNETES.contains(&key.as_str()));
        compare("pod.labels", &spec.pod.labels, &labels);
    }
    // Compare with the annotations that already include the service mesh's bypass ports, because
    // the operator only extends the user's lists of ports, which needs no warning.
    let annotations = mesh::pod_annotations(cluster);
    compare("pod.annotations", &annotations, &pod::annotations(cluster));
    if let Some(service) = &spec.service {
        compare(
            "service.labels",
            &service.labels,
            services::everyone(cluster).labels(),
        );
    }
    (!fields.is_empty()).then(|| {
        let fields = Vec::from_iter(fields).join(", ");
        let message = format!("{fields}: the operator or Kubernetes owns these keys, so your values have no effect. Remove them, or use other keys");
        Notice::informs(reason::METADATA_IGNORED, message)
    })
}

/// The annotations that tell Argo CD not to prune an object, not to delete it with the application,
/// and not to report it as `OutOfSync`.
pub(crate) fn annotations() -> Pairs {
    pairs([
        (
            "argocd.argoproj.io/sync-options",
            "Prune=false,Delete=false",
        ),
        ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
    ])
}

/// The Argo CD annotations for an existing object. Existing values are kept, because an
/// administrator may have chosen them.
pub(crate) fn annotations_for(seen: &ObjectMeta) -> Pairs {
    let mut wanted = annotations();
    for (key, value) in &mut wanted {
        if let Some(present) = seen.annotations.as_ref().and_then(|all| all.get(key)) {
            value.clone_from(present);
        }
    }
    wanted
}

pub(crate) fn missing(seen: &ObjectMeta) -> Pairs {
    let mut wanted = annotations();
    wanted.retain(|key, _| !seen.annotations.iter().any(|all| all.contains_key(key)));
    wanted
}
