//! Imitates the `StatefulSet` controller and the garbage collector.

use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetSpec, StatefulSetStatus};
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimStatus, Pod, PodStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;

use super::{Change, Kubernetes};
use crate::helpers::digest;
use crate::spec::Cluster;

impl Kubernetes<'_> {
    pub fn run_controllers(&mut self) {
        self.collect_claims();
        for set in self.objects.stateful_sets.clone().values() {
            self.run_set(set);
        }
    }

    /// Removes each claim that is marked for deletion, once no scheduled pod uses it.
    pub fn collect_claims(&mut self) {
        let deleted = self
            .objects
            .claims
            .iter()
            .filter(|it| it.1.metadata.deletion_timestamp.is_some());
        for name in deleted.map(|it| it.0.clone()).collect::<Vec<_>>() {
            let pod = name.strip_prefix(&Cluster::claim_name("")).unwrap_or(&name);
            if !self.is_placed(pod) {
                self.bump();
                self.objects.claims.remove(&name);
                self.changes.push(Change::ClaimGone(pod.to_owned()));
            }
        }
    }

    fn is_placed(&self, pod: &str) -> bool {
        let spec = self.objects.pods.get(pod).and_then(|it| it.spec.as_ref());
        spec.is_some_and(|it| it.node_name.is_some())
    }

    fn run_set(&mut self, set: &StatefulSet) {
        let Some(spec) = &set.spec else { return };
        let (name, revision) = (set.name_any(), self.revision(set, spec));
        let replicas = spec.replicas.unwrap_or(0).unsigned_abs();
        let owner = OwnerReference {
            uid: set.uid().unwrap_or_default(),
            kind: "StatefulSet".to_owned(),
            controller: Some(true),
            ..OwnerReference::default()
        };
        for ordinal in 0..replicas {
            let pod = format!("{name}-{ordinal}");
            for template in spec.volume_claim_templates.iter().flatten() {
                self.make_claim(&pod, template);
            }
            let claim = self.objects.claims.get(&Cluster::claim_name(&pod));
            if let Some(orphan) = self.objects.pods.get_mut(&pod) {
                orphan
                    .metadata
                    .owner_references
                    .get_or_insert_with(|| vec![owner.clone()]);
            } else if claim.is_none_or(|it| it.metadata.deletion_timestamp.is_none()) {
                self.make_pod(&pod, spec, &owner, &revision);
                self.changes.push(Change::PodMade(pod, ordinal));
            }
        }
        let is_surplus = |pod: &Pod| {
            let ordinal = pod
                .name_any()
                .strip_prefix(&format!("{name}-"))
                .and_then(|it| it.parse().ok());
            ordinal >= Some(replicas) && pod.metadata.deletion_timestamp.is_none()
        };
        let surplus = self.objects.pods.values().filter(|it| is_surplus(it));
        for pod in surplus.map(ResourceExt::name_any).collect::<Vec<_>>() {
            self.changes
                .extend((replicas > 0).then(|| Change::ScaledAway(pod.clone())));
            self.delete_pod(&pod);
        }
    }

    /// Returns the revision of a `StatefulSet`'s template, and records the revision in its status.
    fn revision(&mut self, set: &StatefulSet, spec: &StatefulSetSpec) -> String {
        let current = set
            .status
            .as_ref()
            .filter(|it| it.observed_generation == set.metadata.generation);
        if let Some(revision) = current.and_then(|it| it.update_revision.clone()) {
            return revision;
        }
        let (revision, version) = (digest(&spec.template), self.bump());
        if let Some(live) = self.objects.stateful_sets.get_mut(&set.name_any()) {
            live.metadata.resource_version = Some(version);
            live.status = Some(StatefulSetStatus {
                observed_generation: set.metadata.generation,
                update_revision: Some(revision.clone()),
                replicas: spec.replicas.unwrap_or(0),
                ..StatefulSetStatus::default()
            });
        }
        revision
    }

    fn make_claim(&mut self, pod: &str, template: &PersistentVolumeClaim) {
        let name = Cluster::claim_name(pod);
        if self.objects.claims.contains_key(&name) || self.is_placed(pod) {
            return;
        }
        let mut claim = PersistentVolumeClaim {
            spec: template.spec.clone(),
            status: Some(PersistentVolumeClaimStatus {
                phase: Some("Bound".to_owned()),
                ..PersistentVolumeClaimStatus::default()
            }),
            ..PersistentVolumeClaim::default()
        };
        claim.metadata.name = Some(name.clone());
        claim.metadata.labels.clone_from(&template.metadata.labels);
        self.admit("claim", &mut claim.metadata);
        self.objects.volumes.remove(&name);
        self.objects.claims.insert(name, claim);
        self.changes.push(Change::ClaimMade(pod.to_owned()));
    }

    fn make_pod(
        &mut self,
        name: &str,
        set: &StatefulSetSpec,
        owner: &OwnerReference,
        revision: &str,
    ) {
        let mut pod = Pod {
            metadata: set.template.metadata.clone().unwrap_or_default(),
            spec: set.template.spec.clone(),
            status: Some(PodStatus {
                phase: Some("Pending".to_owned()),
                ..PodStatus::default()
            }),
        };
        self.admit("pod", &mut pod.metadata);
        pod.metadata.name = Some(name.to_owned());
        pod.metadata.owner_references = Some(vec![owner.clone()]);
        pod.labels_mut()
            .insert("controller-revision-hash".to_owned(), revision.to_owned());
        self.objects.pods.insert(name.to_owned(), pod);
    }
}
