//! Carries out a plan's actions, as the API server would.

use jiff::SignedDuration;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::FakeCluster;
use crate::capabilities::backup::tests::storage;
use crate::capabilities::restore::tests;
use crate::helpers::digest;
use crate::observed::trial::{Growth, Obstacle};
use crate::observed::{GrowthTrial, Resources, SecretFacts, Seen, Trial, TrialVerdict, ownership};
use crate::plan::{self, Action, Object};
use crate::spec::ObjectKind;

impl FakeCluster {
    pub(crate) fn act(&mut self, action: &Action) {
        match action {
            Action::Apply(object) => self.apply(object),
            Action::Delete {
                kind,
                name,
                uid,
                resource_version,
            } => self.delete(*kind, name, uid, resource_version.as_deref()),
            Action::DeleteAtOnce { name, uid } => {
                if self.observed.pods.contains_key(name) && self.pod_uid(name) == *uid {
                    self.kill(name);
                }
            }
            Action::Assign { node, desired, .. } => self.assign(node, desired),
            Action::IssueCertificates(what) => {
                let facts = SecretFacts {
                    uid: self.fresh("secret"),
                    owner_uid: self.resource.metadata.uid.clone(),
                    complete: true,
                    not_before: Some(self.now),
                    not_after: self
                        .now
                        .checked_add(SignedDuration::from_hours(24 * 365))
                        .ok(),
                    ca_renewal: Some(self.now + SignedDuration::from_hours(24 * 2440)),
                    ca_digest: "ca".to_owned(),
                    authorities: "a CA".to_owned(),
                    dns_names: Vec::new(),
                };
                self.observed.ca_secret = Seen::Known(Some(facts.clone()));
                self.observed.admin_secret = Seen::Known(Some(facts.clone()));
                self.observed.node_secret = Seen::Known(Some(SecretFacts {
                    dns_names: what.dns_names.clone(),
                    ..facts
                }));
            }
            Action::WriteAccess(write) => self.write_access(write),
            Action::SetSecretOwners { seen, owners } => self.set_owners(seen, owners),
            Action::SetFinalizer { present } => {
                let finalizer = dynomite_api::annotations::FINALIZER.to_owned();
                self.resource.metadata.finalizers = present.then(|| vec![finalizer]);
            }
            Action::TakePodAnnotation {
                pod,
                uid,
                annotation,
                ..
            } => {
                if let Some(pod) = self.observed.pods.get_mut(pod)
                    && pod.metadata.uid.as_ref() == Some(uid)
                    && let Some(annotations) = &mut pod.metadata.annotations
                {
                    annotations.remove(*annotation);
                }
            }
            Action::Evict {
                name,
                uid,
                resource_version,
            } => self.delete(ObjectKind::Pod, name, uid, resource_version.as_deref()),
            Action::TrySuccessor { node, uid, pod } => self.try_successor(node, uid, pod),
            Action::TryGrowth(growth) => self.try_growth(growth),
            Action::Orphan { name, uid } => self.orphan(name, uid),
            Action::Resize {
                pod,
                uid,
                resources,
                said,
            } => self.resize(pod, uid, (resources, said)),
            Action::AnswerCall { .. } if self.unheard => {}
            Action::AnswerCall { node, answer, .. } => {
                let life = self.lives.entry(node.clone()).or_default();
                let before = life.calls.len();
                life.calls.retain(|call| call.id != answer.id);
                if life.calls.len() < before {
                    life.answered.push(answer.outcome.clone());
                }
            }
            Action::HandCredentials { .. }
            | Action::RunBucketTask { .. }
            | Action::WriteBackup { .. }
            | Action::MakeBackup(_)
            | Action::TakeAnnotation { .. }
            | Action::MakeScratch(_)
            | Action::EndScratch { .. }
            | Action::AnnotateBackup { .. }
            | Action::SetBackupFinalizer { .. } => storage::act(self, action),
            Action::MakeRestore(_)
            | Action::WriteRestore { .. }
            | Action::SetRestoreFinalizer { .. } => {
                tests::act(self, action);
            }
            Action::Event {
                reason, message, ..
            } => {
                let event = plan::event_digest(reason, message);
                self.observed.replies.written_events.insert(event);
            }
        }
    }

    fn apply(&mut self, object: &Object) {
        let fresh = self.fresh("uid");
        let o = &mut self.observed;
        let name = object.name().to_owned();
        match object.clone() {
            Object::Service(mut new) => {
                keep(
                    &mut new.metadata,
                    o.services.get(&name).map(|s| &s.metadata),
                    fresh,
                );
                o.services.insert(name, new);
            }
            Object::ConfigMap(mut new) => {
                let seen = new.metadata.resource_version.replace(fresh.clone());
                if seen.is_some()
                    && o.config_maps
                        .get(&name)
                        .is_some_and(|it| it.metadata.resource_version != seen)
                {
                    return;
                }
                keep(
                    &mut new.metadata,
                    o.config_maps.get(&name).map(|s| &s.metadata),
                    fresh,
                );
                o.config_maps.insert(name, new);
            }
            Object::PodDisruptionBudget(mut new) => {
                let old = o.pod_disruption_budgets.get(&name).map(|s| &s.metadata);
                keep(&mut new.metadata, old, fresh);
                o.pod_disruption_budgets.insert(name, new);
            }
            Object::PersistentVolumeClaim(new) => {
                if let Some(claim) = o.claims.get_mut(&name)
                    && claim.metadata.uid == new.metadata.uid
                {
                    claim.metadata.annotations = new.metadata.annotations;
                    claim.spec = new.spec;
                }
            }
            Object::StatefulSet(mut new) => {
                let old = o.stateful_sets.get(&name);
                let claims = |set: &StatefulSet| set.spec.as_ref()?.volume_claim_templates.clone();
                if let Some(old) = old {
                    let words = "the API server refuses other claim templates";
                    assert_eq!(claims(old), claims(&new), "{words}");
                }
                let generation = match old {
                    None => 1,
                    Some(old) if old.spec == new.spec => old.metadata.generation.unwrap_or(1),
                    Some(old) => old.metadata.generation.unwrap_or(1) + 1,
                };
                keep(&mut new.metadata, old.map(|s| &s.metadata), fresh);
                new.metadata.generation = Some(generation);
                new.status = old.and_then(|s| s.status.clone());
                o.stateful_sets.insert(name, new);
            }
        }
    }

    /// The API server judges a pod that is not made.
    fn try_successor(&mut self, node: &str, uid: &str, pod: &Pod) {
        let verdict = (self.judge)(pod);
        let refused = matches!(verdict, TrialVerdict::Refused { .. });
        let trials = self.observed.replies.trials.get_or_insert_default();
        let since = trials.get(node).and_then(|trial| trial.refused_since);
        let trial = Trial {
            pod_uid: uid.to_owned(),
            tried: digest(pod),
            at: self.now,
            refused_since: refused.then(|| since.unwrap_or(self.now)),
            verdict,
        };
        trials.insert(node.to_owned(), trial);
    }

    fn try_growth(&mut self, growth: &Growth) {
        let obstacle = growth.pods.iter().find_map(|pod| match (self.judge)(pod) {
            TrialVerdict::Refused { why, remedy } => Some(Obstacle { why, remedy }),
            _ => None,
        });
        self.observed.replies.growth = Some(GrowthTrial {
            tried: digest(growth),
            at: self.now,
            obstacle,
        });
    }

    /// A `StatefulSet` goes and its pods stay, owned by nobody.
    fn orphan(&mut self, name: &str, uid: &str) {
        let set = self.observed.stateful_sets.get(name);
        if set.is_none_or(|set| set.metadata.uid.as_deref() != Some(uid)) {
            return;
        }
        self.observed.stateful_sets.remove(name);
        for pod in self.observed.pods.values_mut() {
            if ownership::owned_by(&pod.metadata, uid) {
                pod.metadata.owner_references = None;
            }
        }
    }

    /// The API server takes other resources for a pod; the kubelet follows at once.
    fn resize(&mut self, name: &str, uid: &str, (resources, said): (&Resources, &str)) {
        let Some(pod) = self.observed.pods.get_mut(name) else {
            return;
        };
        if pod.metadata.uid.as_deref() != Some(uid) {
            return;
        }
        let generation = pod.metadata.generation.get_or_insert(1);
        *generation += 1;
        let noted = dynomite_api::annotations::ANNOTATION_RESOURCES.to_owned();
        let annotations = pod.metadata.annotations.get_or_insert_default();
        annotations.insert(noted, said.to_owned());
        let containers = pod.spec.as_mut().map(|spec| &mut spec.containers);
        for container in containers.into_iter().flatten() {
            let given = resources
                .main
                .iter()
                .find(|(name, _)| *name == container.name);
            if let Some((_, given)) = given {
                container.resources = Some(given.clone());
            }
        }
    }

    fn delete(&mut self, kind: ObjectKind, name: &str, uid: &str, version: Option<&str>) {
        let o = &mut self.observed;
        let same = |meta: &ObjectMeta| meta.uid.as_deref() == Some(uid);
        match kind {
            ObjectKind::Pod => {
                let pod = o.pods.get(name).filter(|pod| same(&pod.metadata));
                if pod.is_some_and(|pod| pod.metadata.resource_version.as_deref() == version) {
                    self.kill(name);
                }
            }
            ObjectKind::StatefulSet => {
                if o.stateful_sets
                    .get(name)
                    .is_some_and(|set| same(&set.metadata))
                {
                    o.stateful_sets.remove(name);
                    let owned = |pod: &Pod| ownership::owned_by(&pod.metadata, uid);
                    let gone: Vec<String> = o
                        .pods
                        .iter()
                        .filter(|(_, pod)| owned(pod))
                        .map(|(n, _)| n.clone())
                        .collect();
                    for pod in gone {
                        self.kill(&pod);
                    }
                }
            }
            ObjectKind::Service => drop(o.services.remove(name)),
            ObjectKind::ConfigMap => drop(o.config_maps.remove(name)),
            ObjectKind::PersistentVolumeClaim => {
                // Its pod holds it until it is gone; here that is in the same moment.
                if o.claims
                    .get(name)
                    .is_some_and(|claim| same(&claim.metadata))
                {
                    o.claims.remove(name);
                    self.wiped += 1;
                    let node = name.strip_prefix("data-").unwrap_or(name);
                    if let Some(life) = self.lives.get_mut(node) {
                        (life.before, life.keys) = (false, 0);
                        life.desired.take_if(|it| it.rescale.is_some());
                    }
                }
            }
            ObjectKind::PodDisruptionBudget => drop(o.pod_disruption_budgets.remove(name)),
            ObjectKind::DynomiteBackup => {
                self.observed.backups.remove(name);
            }
            ObjectKind::DynomiteRestore => {
                self.observed.restores.remove(name);
            }
            ObjectKind::Secret => {}
        }
    }
}

/// An applied object keeps what the API server gave it.
fn keep(new: &mut ObjectMeta, old: Option<&ObjectMeta>, fresh: String) {
    new.uid = old.and_then(|m| m.uid.clone()).or(Some(fresh));
}
