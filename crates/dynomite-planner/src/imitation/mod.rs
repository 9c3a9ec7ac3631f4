//! An imitation of the API server and its controllers, for the planner's tests and for the simulation.
//!
//! It has no scheduler and no kubelet. The caller schedules, runs and terminates pods in response
//! to each [`Change`].
//!
//! - `objects`: server-side apply, and deletes with preconditions
//! - `resources`: backups and restores, with their finalizers
//! - `secrets`: the objects that hold passwords and certificates
//! - `controllers`: the `StatefulSet` controller and the garbage collector

mod controllers;
mod objects;
mod resources;
mod secrets;

use dynomite_api::annotations::FINALIZER;
use dynomite_api::crd::DynomiteCluster;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};

use crate::observed::{Observed, Scratch, Seen};
use crate::plan::{Action, event_digest};
use crate::spec::ObjectKind;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallRefused {
    /// The object has changed or was replaced since the caller read it.
    Conflict,
    NotFound,
    /// The call changes a field that cannot be changed.
    Invalid,
}

/// An event that has happened to the pod with this name, or to its volume claim. The caller reacts
/// to it in place of a kubelet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    ClaimMade(String),
    ClaimGone(String),
    PodMade(String, u32),
    /// The pod's `StatefulSet` was scaled down, but not to zero, and the pod is surplus.
    ScaledAway(String),
    /// The pod was given a deletion timestamp.
    PodDeleted(String),
    /// The pod was force-deleted, without waiting for its kubelet.
    PodGone(String),
}

/// Access to the objects of one namespace at one moment.
pub struct Kubernetes<'a> {
    objects: &'a mut Observed,
    resource: &'a mut DynomiteCluster,
    /// The resource version, which every change increments.
    version: &'a mut u64,
    now: Timestamp,
    changes: Vec<Change>,
}

impl<'a> Kubernetes<'a> {
    pub fn new(
        objects: &'a mut Observed,
        resource: &'a mut DynomiteCluster,
        version: &'a mut u64,
        now: Timestamp,
    ) -> Self {
        Self {
            objects,
            resource,
            version,
            now,
            changes: Vec::new(),
        }
    }

    pub fn into_changes(self) -> Vec<Change> {
        self.changes
    }

    /// The next resource version.
    fn bump(&mut self) -> String {
        *self.version += 1;
        self.version.to_string()
    }

    /// A new UID.
    fn fresh(&mut self, what: &str) -> String {
        format!("{what}-{}", self.bump())
    }

    /// Sets the metadata that the API server adds to a new object.
    fn admit(&mut self, what: &str, metadata: &mut ObjectMeta) {
        metadata.uid = Some(self.fresh(what));
        metadata.resource_version = Some(self.version.to_string());
        metadata
            .namespace
            .clone_from(&self.resource.metadata.namespace);
        metadata.creation_timestamp = Some(Time(self.now));
    }

    /// Carries out an action of the operator. Actions that go to a sidecar, and dry runs, change
    /// nothing here.
    pub fn act(&mut self, action: &Action) -> Result<(), CallRefused> {
        match action {
            Action::Apply(object) => return self.apply(object),
            Action::Delete {
                kind,
                name,
                uid,
                resource_version,
            } => {
                return self.delete(*kind, name, uid, resource_version.as_deref());
            }
            Action::Evict {
                name,
                uid,
                resource_version,
            } => {
                return self.delete(ObjectKind::Pod, name, uid, resource_version.as_deref());
            }
            Action::DeleteAtOnce { name, uid } => {
                self.pod(name, uid)?;
                self.objects.pods.remove(name);
                self.changes.push(Change::PodGone(name.clone()));
            }
            Action::Orphan { name, uid } => return self.orphan(name, uid),
            Action::Resize {
                pod,
                uid,
                resources,
                said,
            } => return self.resize(pod, uid, resources, said),
            Action::TakePodAnnotation {
                pod,
                uid,
                annotation,
                value,
            } => {
                return take_annotation(&mut self.pod(pod, uid)?.metadata, annotation, value);
            }
            Action::TakeAnnotation { annotation, value } => {
                self.bump();
                return take_annotation(&mut self.resource.metadata, annotation, value);
            }
            Action::SetFinalizer { present } => {
                self.resource.metadata.finalizers = present.then(|| vec![FINALIZER.to_owned()]);
            }
            Action::IssueCertificates(what) => self.issue(what),
            Action::WriteAccess(write) => return self.write_access(write),
            Action::SetSecretOwners { seen, owners } => return self.set_owners(seen, owners),
            Action::MakeScratch(_) if self.objects.scratch.is_some() => {
                return Err(CallRefused::Conflict);
            }
            Action::MakeScratch(pod) => {
                let (mut pod, report) = (
                    *pod.clone(),
                    Seen::Unknown("it has no address yet".to_owned()),
                );
                self.admit("scratch", &mut pod.metadata);
                self.objects.scratch = Some(Scratch { pod, report });
            }
            Action::EndScratch { uid, .. } => {
                self.bump();
                let ended = self
                    .objects
                    .scratch
                    .take_if(|it| it.pod.metadata.uid.as_ref() == Some(uid));
                ended.ok_or(CallRefused::NotFound)?;
            }
            Action::Event {
                reason, message, ..
            } => {
                self.objects
                    .replies
                    .written_events
                    .insert(event_digest(reason, message));
            }
            Action::MakeBackup(_)
            | Action::WriteBackup { .. }
            | Action::AnnotateBackup { .. }
            | Action::SetBackupFinalizer { .. }
            | Action::MakeRestore(_)
            | Action::WriteRestore { .. }
            | Action::SetRestoreFinalizer { .. } => return self.change_resource(action),
            Action::Assign { .. }
            | Action::AnswerCall { .. }
            | Action::HandCredentials { .. }
            | Action::RunBucketTask { .. }
            | Action::TrySuccessor { .. }
            | Action::TryGrowth(_) => {}
        }
        Ok(())
    }
}

fn take_annotation(
    metadata: &mut ObjectMeta,
    annotation: &str,
    value: &str,
) -> Result<(), CallRefused> {
    let annotations = metadata.annotations.get_or_insert_default();
    if annotations.get(annotation).is_none_or(|it| it != value) {
        return Err(CallRefused::Conflict);
    }
    annotations.remove(annotation);
    Ok(())
}
