//! The labels and annotations of the spec that the operator or Kubernetes overrides.

use std::collections::BTreeSet;

use kube::ResourceExt;

use super::disruption_budgets::LABEL_ORDINAL;
use super::trial_pod::LABEL_POD;
use super::{Pairs, mesh, pod, services};
use crate::spec_validation::Cluster;
use crate::wait_reasons::Notice;

/// The labels that a `StatefulSet` sets on its pods, whatever its template says.
const SET_BY_KUBERNETES: [&str; 3] = [LABEL_POD, LABEL_ORDINAL, "controller-revision-hash"];

/// Compares the spec with the generated objects, so that no list of our own keys can fall behind.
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
    // A mesh's lists of ports are extended, not overridden.
    let mut annotations = spec.pod.annotations.clone();
    if let Some(kind) = spec.mesh {
        mesh::annotate(&mut annotations, kind);
    }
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
        Notice::informs("MetadataIgnored", message)
    })
}
