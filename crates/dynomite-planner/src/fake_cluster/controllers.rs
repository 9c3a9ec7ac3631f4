//! The `StatefulSet` controller and the kubelet: they make pods and volume claims.

use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetStatus};
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimStatus, Pod, PodStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference, Time};
use serde_json::json;

use super::FakeCluster;
use crate::helpers::digest;
use crate::spec::Cluster;

impl FakeCluster {
    /// The `StatefulSet` controller and the kubelet.
    pub(super) fn controller(&mut self, mut set: StatefulSet) {
        let name = set.metadata.name.clone().unwrap_or_default();
        let spec = set.spec.clone().unwrap_or_default();
        let revision = digest(&spec.template);
        set.status = Some(StatefulSetStatus {
            observed_generation: set.metadata.generation,
            update_revision: Some(revision.clone()),
            ..StatefulSetStatus::default()
        });
        for ordinal in 0..spec.replicas.unwrap_or(0) {
            let pod = format!("{name}-{ordinal}");
            for template in spec.volume_claim_templates.iter().flatten() {
                self.claim(&pod, template);
            }
            if let Some(orphan) = self.observed.pods.get_mut(&pod) {
                orphan
                    .metadata
                    .owner_references
                    .get_or_insert_with(|| vec![controller_of(&set)]);
            } else {
                let made = self.pod(&pod, &set, &revision);
                self.observed.pods.insert(pod, made);
            }
        }
        let is_surplus = |pod: &&String| {
            let ordinal = pod
                .strip_prefix(&format!("{name}-"))
                .and_then(|it| it.parse().ok());
            ordinal.is_some() && ordinal >= spec.replicas
        };
        let surplus: Vec<String> = self
            .observed
            .pods
            .keys()
            .filter(is_surplus)
            .cloned()
            .collect();
        for pod in surplus {
            self.kill(&pod);
            if spec.volume_claim_templates.is_none() {
                self.lives.remove(&pod);
            }
        }
        self.observed.stateful_sets.insert(name, set);
    }

    fn claim(&mut self, pod: &str, template: &PersistentVolumeClaim) {
        let name = Cluster::claim_name(pod);
        if self.observed.claims.contains_key(&name) {
            return;
        }
        let claim = PersistentVolumeClaim {
            metadata: ObjectMeta {
                name: Some(name.clone()),
                namespace: Some("data".to_owned()),
                uid: Some(self.fresh("claim")),
                labels: template.metadata.labels.clone(),
                creation_timestamp: Some(Time(self.now)),
                ..ObjectMeta::default()
            },
            spec: template.spec.clone(),
            status: Some(PersistentVolumeClaimStatus {
                phase: Some("Bound".to_owned()),
                ..PersistentVolumeClaimStatus::default()
            }),
        };
        self.observed.claims.insert(name, claim);
    }

    fn pod(&mut self, name: &str, set: &StatefulSet, revision: &str) -> Pod {
        let template = set.spec.clone().unwrap_or_default().template;
        let mut metadata = template.metadata.unwrap_or_default();
        metadata.name = Some(name.to_owned());
        metadata.uid = Some(self.fresh("pod"));
        metadata.resource_version = Some("1".to_owned());
        metadata.owner_references = Some(vec![controller_of(set)]);
        let label = ("controller-revision-hash".to_owned(), revision.to_owned());
        metadata.labels.get_or_insert_default().extend([label]);
        let mut status = PodStatus {
            pod_ip: Some(format!("10.0.0.{}", self.count)),
            ..PodStatus::default()
        };
        if self.blocked.iter().any(|blocked| blocked == name) {
            status.pod_ip = None;
            let waiting = json!([{"name": "store", "image": "nowhere", "imageID": "", "ready": false,
                "restartCount": 0, "state": {"waiting": {"reason": "ImagePullBackOff"}}}]);
            status.container_statuses = serde_json::from_value(waiting).expect("statuses");
        }
        Pod {
            metadata,
            spec: template.spec,
            status: Some(status),
        }
    }
}

fn controller_of(set: &StatefulSet) -> OwnerReference {
    OwnerReference {
        uid: set.metadata.uid.clone().unwrap_or_default(),
        controller: Some(true),
        ..OwnerReference::default()
    }
}
