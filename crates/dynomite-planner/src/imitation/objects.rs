//! Imitates how the API server applies and deletes built-in objects, with their UIDs and resource
//! versions.

use std::collections::BTreeMap;

use dynomite_api::annotations::ANNOTATION_RESOURCES;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use kube::{Resource, ResourceExt};

use super::{CallRefused, Change, Kubernetes};
use crate::observed::{Resources, ownership};
use crate::plan::Object;
use crate::spec::ObjectKind;

/// Creates or replaces an object. An existing object keeps its UID and its creation time.
fn put<T: Resource>(all: &mut BTreeMap<String, T>, mut new: T, fresh: ObjectMeta) {
    let old = all.get(&new.name_any()).map_or(&fresh, Resource::meta);
    new.meta_mut().uid.clone_from(&old.uid);
    new.meta_mut()
        .creation_timestamp
        .clone_from(&old.creation_timestamp);
    new.meta_mut().resource_version = fresh.resource_version;
    all.insert(new.name_any(), new);
}

impl Kubernetes<'_> {
    /// Forced server-side apply. It assumes that no other field manager owns these fields.
    pub(super) fn apply(&mut self, object: &Object) -> Result<(), CallRefused> {
        let (name, mut fresh) = (object.name(), ObjectMeta::default());
        self.admit("uid", &mut fresh);
        let all = &mut *self.objects;
        match object.clone() {
            Object::Service(new) => put(&mut all.services, new, fresh),
            Object::PodDisruptionBudget(new) => put(&mut all.pod_disruption_budgets, new, fresh),
            Object::ConfigMap(new) => {
                let (seen, old) = (new.resource_version(), all.config_maps.get(name));
                if seen.is_some() && old.is_some_and(|old| old.resource_version() != seen) {
                    return Err(CallRefused::Conflict);
                }
                put(&mut all.config_maps, new, fresh);
            }
            Object::StatefulSet(mut new) => {
                let old = all.stateful_sets.get(name);
                let claims = |set: &StatefulSet| set.spec.as_ref()?.volume_claim_templates.clone();
                if old.is_some_and(|old| claims(old) != claims(&new)) {
                    return Err(CallRefused::Invalid);
                }
                let generation = |old: &StatefulSet| {
                    old.metadata.generation.unwrap_or(1) + i64::from(old.spec != new.spec)
                };
                new.metadata.generation = Some(old.map_or(1, generation));
                new.status = old.and_then(|old| old.status.clone());
                put(&mut all.stateful_sets, new, fresh);
            }
            Object::PersistentVolumeClaim(new) => {
                let claim = all.claims.get_mut(name).filter(|it| it.uid() == new.uid());
                let claim = claim.ok_or(CallRefused::Conflict)?;
                claim.metadata.annotations = new.metadata.annotations;
                claim.metadata.resource_version = fresh.resource_version;
                claim.spec.get_or_insert_default().resources = new.spec.and_then(|it| it.resources);
            }
        }
        Ok(())
    }

    pub fn metadata(&self, kind: ObjectKind, name: &str) -> Option<&ObjectMeta> {
        let all = &*self.objects;
        match kind {
            ObjectKind::StatefulSet => all.stateful_sets.get(name).map(Resource::meta),
            ObjectKind::Service => all.services.get(name).map(Resource::meta),
            ObjectKind::ConfigMap => all.config_maps.get(name).map(Resource::meta),
            ObjectKind::PodDisruptionBudget => {
                all.pod_disruption_budgets.get(name).map(Resource::meta)
            }
            ObjectKind::PersistentVolumeClaim => all.claims.get(name).map(Resource::meta),
            ObjectKind::Pod => all.pods.get(name).map(Resource::meta),
            ObjectKind::DynomiteBackup => all.backups.get(name).map(Resource::meta),
            ObjectKind::DynomiteRestore => all.restores.get(name).map(Resource::meta),
            ObjectKind::Secret => None,
        }
    }

    fn check(
        &self,
        kind: ObjectKind,
        name: &str,
        uid: &str,
        version: Option<&str>,
    ) -> Result<(), CallRefused> {
        let seen = self.metadata(kind, name).ok_or(CallRefused::NotFound)?;
        let is_same = seen.uid.as_deref() == Some(uid)
            && (version.is_none() || seen.resource_version.as_deref() == version);
        is_same.then_some(()).ok_or(CallRefused::Conflict)
    }

    /// Deletes the object if it has this UID and, if given, this version.
    pub(super) fn delete(
        &mut self,
        kind: ObjectKind,
        name: &str,
        uid: &str,
        version: Option<&str>,
    ) -> Result<(), CallRefused> {
        self.check(kind, name, uid, version)?;
        let (version, now) = (self.bump(), self.now);
        let mark = |metadata: Option<&mut ObjectMeta>| {
            if let Some(metadata) = metadata {
                metadata.deletion_timestamp.get_or_insert(Time(now));
                metadata.resource_version = Some(version);
            }
        };
        let all = &mut *self.objects;
        match kind {
            ObjectKind::Pod => self.delete_pod(name),
            ObjectKind::StatefulSet => {
                all.stateful_sets.remove(name);
                let owned = all
                    .pods
                    .iter()
                    .filter(|it| ownership::owned_by(&it.1.metadata, uid));
                for pod in owned.map(|it| it.0.clone()).collect::<Vec<_>>() {
                    self.delete_pod(&pod);
                }
            }
            ObjectKind::Service => drop(all.services.remove(name)),
            ObjectKind::ConfigMap => drop(all.config_maps.remove(name)),
            ObjectKind::PodDisruptionBudget => drop(all.pod_disruption_budgets.remove(name)),
            ObjectKind::PersistentVolumeClaim => {
                mark(all.claims.get_mut(name).map(Resource::meta_mut));
            }
            ObjectKind::DynomiteBackup => mark(all.backups.get_mut(name).map(Resource::meta_mut)),
            ObjectKind::DynomiteRestore => mark(all.restores.get_mut(name).map(Resource::meta_mut)),
            ObjectKind::Secret => {}
        }
        self.forget_finalized();
        Ok(())
    }

    /// Marks a pod for deletion by setting its deletion timestamp. The caller, acting as the
    /// kubelet, then terminates the pod.
    pub fn delete_pod(&mut self, name: &str) {
        let version = self.bump();
        if let Some(pod) = self.objects.pods.get_mut(name)
            && pod.metadata.deletion_timestamp.is_none()
        {
            pod.metadata.deletion_timestamp = Some(Time(self.now));
            pod.metadata.resource_version = Some(version);
            self.changes.push(Change::PodDeleted(name.to_owned()));
        }
    }

    /// Returns a pod for modification, and increments its resource version.
    pub(super) fn pod(&mut self, name: &str, uid: &str) -> Result<&mut Pod, CallRefused> {
        self.check(ObjectKind::Pod, name, uid, None)?;
        let version = self.bump();
        let pod = self
            .objects
            .pods
            .get_mut(name)
            .ok_or(CallRefused::NotFound)?;
        pod.metadata.resource_version = Some(version);
        Ok(pod)
    }

    /// Deletes a `StatefulSet` and leaves its pods running without an owner.
    pub(super) fn orphan(&mut self, name: &str, uid: &str) -> Result<(), CallRefused> {
        self.check(ObjectKind::StatefulSet, name, uid, None)?;
        self.bump();
        self.objects.stateful_sets.remove(name);
        for pod in self.objects.pods.values_mut() {
            if ownership::owned_by(&pod.metadata, uid) {
                pod.metadata.owner_references = None;
            }
        }
        Ok(())
    }

    pub(super) fn resize(
        &mut self,
        name: &str,
        uid: &str,
        resources: &Resources,
        said: &str,
    ) -> Result<(), CallRefused> {
        let pod = self.pod(name, uid)?;
        *pod.metadata.generation.get_or_insert(1) += 1;
        pod.annotations_mut()
            .insert(ANNOTATION_RESOURCES.to_owned(), said.to_owned());
        for container in pod.spec.iter_mut().flat_map(|it| &mut it.containers) {
            if let Some((_, given)) = resources.main.iter().find(|it| it.0 == container.name) {
                container.resources = Some(given.clone());
            }
        }
        Ok(())
    }
}
