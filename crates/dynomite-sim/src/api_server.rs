//! The API server: objects with UIDs and versions, server-side apply, deletes with preconditions.

use std::collections::BTreeSet;

use dynomite_api::crd::{DynomiteCluster, DynomiteClusterStatus};
use dynomite_planner::{
    Action, Certificates, Cluster, Content, Object, ObjectKind, Observed, SecretFacts, Seen,
    SourceName, SourceObject,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallRefused {
    /// The named object is gone or was replaced.
    Conflict,
    NotFound,
}

/// The objects of the namespace, and the resource.
pub struct Server {
    /// The objects; its reports stay empty.
    pub objects: Observed,
    pub resource: DynomiteCluster,
    /// Counts every change.
    pub version: u64,
}

impl Server {
    pub fn new(resource: DynomiteCluster) -> Self {
        Self {
            objects: Observed::default(),
            resource,
            version: 0,
        }
    }

    /// The next resource version.
    pub fn bump(&mut self) -> String {
        self.version += 1;
        self.version.to_string()
    }

    /// A new UID.
    pub fn fresh(&mut self, what: &str) -> String {
        format!("{what}-{}", self.bump())
    }

    pub fn holds(&self, kind: ObjectKind, name: &str) -> bool {
        self.metadata(kind, name).is_some()
    }

    /// Server-side apply with force, by the only manager of these fields. A field that is no longer
    /// applied is removed.
    pub fn apply(&mut self, now: Timestamp, object: &Object) -> Result<(), CallRefused> {
        let name = object.name().to_owned();
        let uid = self.fresh(object.kind().name());
        let version = self.version.to_string();
        // An object that exists keeps its UID and its age.
        let stamp = |new: &mut ObjectMeta, old: Option<&ObjectMeta>| {
            new.uid = old.and_then(|old| old.uid.clone()).or(Some(uid));
            let created = old.and_then(|old| old.creation_timestamp.clone());
            new.creation_timestamp = created.or(Some(Time(now)));
            new.resource_version = Some(version.clone());
        };
        let o = &mut self.objects;
        match object.clone() {
            Object::Service(mut new) => {
                let old = o.services.get(&name);
                stamp(&mut new.metadata, old.map(|o| &o.metadata));
                o.services.insert(name, new);
            }
            Object::ConfigMap(mut new) => {
                let old = o.config_maps.get(&name);
                let seen = &new.metadata.resource_version;
                if seen.is_some() && old.is_some_and(|old| old.metadata.resource_version != *seen) {
                    return Err(CallRefused::Conflict);
                }
                stamp(&mut new.metadata, old.map(|o| &o.metadata));
                o.config_maps.insert(name, new);
            }
            Object::PodDisruptionBudget(mut new) => {
                let old = o.pod_disruption_budgets.get(&name);
                stamp(&mut new.metadata, old.map(|o| &o.metadata));
                o.pod_disruption_budgets.insert(name, new);
            }
            Object::StatefulSet(mut new) => {
                let old = o.stateful_sets.get(&name);
                let generation = match old {
                    None => 1,
                    Some(old) => {
                        let moved = old.spec != new.spec;
                        old.metadata.generation.unwrap_or(1) + i64::from(moved)
                    }
                };
                stamp(&mut new.metadata, old.map(|o| &o.metadata));
                new.metadata.generation = Some(generation);
                new.status = old.and_then(|old| old.status.clone());
                o.stateful_sets.insert(name, new);
            }
            Object::PersistentVolumeClaim(new) => {
                let claim = o.claims.get_mut(&name).ok_or(CallRefused::Conflict)?;
                if claim.metadata.uid != new.metadata.uid {
                    return Err(CallRefused::Conflict);
                }
                let marks = new.metadata.annotations.unwrap_or_default();
                claim
                    .metadata
                    .annotations
                    .get_or_insert_default()
                    .extend(marks);
                claim.metadata.resource_version = Some(version);
                claim.spec.get_or_insert_default().resources = new.spec.and_then(|it| it.resources);
            }
        }
        Ok(())
    }

    /// Deletes the object if it has this UID and, if given, this version. A pod only gets a
    /// deletion timestamp, and the kubelet ends it.
    pub fn delete(
        &mut self,
        now: Timestamp,
        kind: ObjectKind,
        name: &str,
        uid: &str,
        version: Option<&str>,
    ) -> Result<(), CallRefused> {
        let seen = self.metadata(kind, name).ok_or(CallRefused::NotFound)?;
        let same_version = version.is_none() || seen.resource_version.as_deref() == version;
        if seen.uid.as_deref() != Some(uid) || !same_version {
            return Err(CallRefused::Conflict);
        }
        let fresh = self.bump();
        let o = &mut self.objects;
        match kind {
            ObjectKind::Pod => {
                if let Some(pod) = o.pods.get_mut(name)
                    && pod.metadata.deletion_timestamp.is_none()
                {
                    pod.metadata.deletion_timestamp = Some(Time(now));
                    pod.metadata.resource_version = Some(fresh);
                }
            }
            ObjectKind::StatefulSet => drop(o.stateful_sets.remove(name)),
            ObjectKind::Service => drop(o.services.remove(name)),
            ObjectKind::ConfigMap => drop(o.config_maps.remove(name)),
            ObjectKind::PodDisruptionBudget => drop(o.pod_disruption_budgets.remove(name)),
            ObjectKind::PersistentVolumeClaim => {
                // A pod that uses it keeps it for as long as it runs.
                if let Some(claim) = o.claims.get_mut(name) {
                    claim.metadata.deletion_timestamp = Some(Time(now));
                    claim.metadata.resource_version = Some(fresh);
                }
            }
            ObjectKind::Secret | ObjectKind::DynomiteBackup | ObjectKind::DynomiteRestore => {}
        }
        Ok(())
    }

    pub(crate) fn claim_of(&self, pod: &str) -> Option<&PersistentVolumeClaim> {
        self.objects.claims.get(&Cluster::claim_name(pod))
    }

    /// Whether a pod is there and has a place.
    pub fn is_placed(&self, pod: &str) -> bool {
        let spec = self.objects.pods.get(pod).and_then(|pod| pod.spec.as_ref());
        spec.is_some_and(|spec| spec.node_name.is_some())
    }

    /// Deletes a pod without waiting for its kubelet.
    fn delete_at_once(&mut self, name: &str, uid: &str) -> Result<(), CallRefused> {
        let seen = self
            .metadata(ObjectKind::Pod, name)
            .ok_or(CallRefused::NotFound)?;
        if seen.uid.as_deref() != Some(uid) {
            return Err(CallRefused::Conflict);
        }
        self.bump();
        self.objects.pods.remove(name);
        Ok(())
    }

    fn take_pod_annotation(
        &mut self,
        name: &str,
        uid: &str,
        annotation: &str,
        value: &str,
    ) -> Result<(), CallRefused> {
        let version = self.bump();
        let pod = self
            .objects
            .pods
            .get_mut(name)
            .ok_or(CallRefused::NotFound)?;
        let annotations = pod.metadata.annotations.get_or_insert_default();
        let is_same = pod.metadata.uid.as_deref() == Some(uid)
            && annotations.get(annotation).map(String::as_str) == Some(value);
        if !is_same {
            return Err(CallRefused::Conflict);
        }
        annotations.remove(annotation);
        pod.metadata.resource_version = Some(version);
        Ok(())
    }

    fn metadata(&self, kind: ObjectKind, name: &str) -> Option<&ObjectMeta> {
        let o = &self.objects;
        match kind {
            ObjectKind::StatefulSet => o.stateful_sets.get(name).map(|o| &o.metadata),
            ObjectKind::Service => o.services.get(name).map(|o| &o.metadata),
            ObjectKind::ConfigMap => o.config_maps.get(name).map(|o| &o.metadata),
            ObjectKind::PodDisruptionBudget => {
                o.pod_disruption_budgets.get(name).map(|o| &o.metadata)
            }
            ObjectKind::PersistentVolumeClaim => o.claims.get(name).map(|o| &o.metadata),
            ObjectKind::Pod => o.pods.get(name).map(|o| &o.metadata),
            ObjectKind::Secret | ObjectKind::DynomiteBackup | ObjectKind::DynomiteRestore => None,
        }
    }

    /// Makes the certificates.
    pub fn issue(&mut self, now: Timestamp, what: &Certificates) {
        let kept = match &self.objects.ca_secret {
            Seen::Known(Some(ca)) if !what.new_ca => Some(ca.clone()),
            _ => None,
        };
        let ca = kept.unwrap_or_else(|| SecretFacts {
            uid: self.fresh("secret"),
            owner_uid: self.resource.metadata.uid.clone(),
            complete: true,
            // The operator dates its certificates back, for clocks that differ.
            not_before: Some(now - SignedDuration::from_hours(24)),
            not_after: now.checked_add(SignedDuration::from_hours(24 * 365)).ok(),
            ca_renewal: Some(now + SignedDuration::from_hours(24 * 2440)),
            ca_digest: self.fresh("ca"),
            authorities: "a CA".to_owned(),
            dns_names: Vec::new(),
        });
        if what.new_admin {
            self.objects.admin_secret = Seen::Known(Some(SecretFacts {
                uid: self.fresh("secret"),
                ..ca.clone()
            }));
        }
        if what.new_node {
            self.objects.node_secret = Seen::Known(Some(SecretFacts {
                uid: self.fresh("secret"),
                dns_names: what.dns_names.clone(),
                ..ca.clone()
            }));
        }
        self.objects.ca_secret = Seen::Known(Some(ca));
    }

    pub(crate) fn source(&self, name: &SourceName) -> Option<&SourceObject> {
        self.objects
            .access
            .as_ref()?
            .objects
            .get(name)?
            .known()?
            .as_ref()
    }

    pub(crate) fn put_source(&mut self, name: SourceName, object: SourceObject) {
        if self.source(&name) != Some(&object) {
            self.bump();
            let sources = self.objects.access.get_or_insert_default();
            sources.objects.insert(name, Seen::Known(Some(object)));
        }
    }

    /// Deletes the resource with the objects that only it owns, and creates it again with its spec.
    pub(crate) fn recreate(&mut self, now: Timestamp) {
        let uid = self.fresh("ring");
        let old = std::mem::take(&mut self.resource.metadata);
        self.resource.metadata = ObjectMeta {
            name: old.name,
            namespace: old.namespace,
            uid: Some(uid.clone()),
            generation: Some(1),
            creation_timestamp: Some(Time(now)),
            ..ObjectMeta::default()
        };
        self.resource.status = None;
        let is_kept = |it: &ObjectMeta| it.owner_references.is_none();
        let o = &mut self.objects;
        o.stateful_sets.clear();
        o.services.clear();
        o.pod_disruption_budgets.clear();
        o.config_maps.retain(|_, it| is_kept(&it.metadata));
        if let Some(sources) = &mut o.access {
            let sources = &mut sources.objects;
            sources.retain(|_, it| matches!(it, Seen::Known(Some(it)) if is_kept(&it.metadata)));
        }
        (o.node_secret, o.admin_secret) = (Seen::Known(None), Seen::Known(None));
        // The volume claims keep the CA for the new ring.
        if let Seen::Known(Some(ca)) = &mut o.ca_secret {
            ca.owner_uid = Some(uid);
        }
    }

    pub fn publish(&mut self, status: DynomiteClusterStatus) {
        self.resource.metadata.resource_version = Some(self.bump());
        self.resource.status = Some(status);
    }

    /// Carries out an action that needs no node. `seen` lists the objects that the plan was made
    /// from.
    ///
    /// Like the real operator, it does not apply over an object that the watches did not show.
    pub fn act(
        &mut self,
        now: Timestamp,
        action: &Action,
        seen: &BTreeSet<(ObjectKind, String)>,
    ) -> Result<(), CallRefused> {
        match action {
            Action::Apply(object) => {
                let key = (object.kind(), object.name().to_owned());
                let claim = object.kind() == ObjectKind::PersistentVolumeClaim;
                if !claim && !seen.contains(&key) && self.holds(key.0, &key.1) {
                    return Err(CallRefused::Conflict);
                }
                self.apply(now, object)
            }
            Action::Delete {
                kind,
                name,
                uid,
                resource_version,
            } => self.delete(now, *kind, name, uid, resource_version.as_deref()),
            Action::DeleteAtOnce { name, uid } => self.delete_at_once(name, uid),
            Action::IssueCertificates(what) => {
                self.issue(now, what);
                Ok(())
            }
            Action::WriteAccess(write) => {
                if let Content::Entries { entries, .. } = &write.content {
                    let secret = SourceObject {
                        metadata: write.metadata.clone(),
                        entries: entries.clone(),
                        ..SourceObject::default()
                    };
                    self.put_source(write.name.clone(), secret);
                }
                Ok(())
            }
            Action::SetFinalizer { present } => {
                let finalizer = dynomite_api::annotations::FINALIZER.to_owned();
                self.resource.metadata.finalizers = present.then(|| vec![finalizer]);
                Ok(())
            }
            Action::TakePodAnnotation {
                pod,
                uid,
                annotation,
                value,
            } => self.take_pod_annotation(pod, uid, annotation, value),
            // The scenarios change no resources and no sizes, and take no backups.
            Action::Resize { .. }
            | Action::Evict { .. }
            | Action::TrySuccessor { .. }
            | Action::TryGrowth(_)
            | Action::Orphan { .. }
            | Action::Assign { .. }
            | Action::SetSecretOwners { .. }
            | Action::HandCredentials { .. }
            | Action::RunBucketTask { .. }
            | Action::AnswerCall { .. }
            | Action::WriteBackup { .. }
            | Action::MakeBackup(_)
            | Action::MakeScratch(_)
            | Action::EndScratch { .. }
            | Action::TakeAnnotation { .. }
            | Action::MakeRestore(_)
            | Action::WriteRestore { .. }
            | Action::SetRestoreFinalizer { .. }
            | Action::AnnotateBackup { .. }
            | Action::SetBackupFinalizer { .. } => Ok(()),
            Action::Event {
                reason, message, ..
            } => {
                let event = dynomite_planner::event_digest(reason, message);
                self.objects.replies.written_events.insert(event);
                Ok(())
            }
        }
    }
}
