//! Defines the plan that one reconcile produces: what the operator does now, and what it waits for,
//! each with its reason.

pub(crate) mod bucket_tasks;
pub(crate) mod retries;
mod step;

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::{BackupPlace, CallAnswer, Hidden, NodeDesired};
use dynomite_api::crd::{
    DynomiteBackup, DynomiteBackupStatus, DynomiteRestore, DynomiteRestoreStatus, LossStatus,
};
use dynomite_snapshot::task::BucketTask;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::ResourceExt;
use serde_json::Value;

use crate::observed::Resources;
use crate::observed::trial::Growth;
use crate::reason;
use crate::spec::{ObjectKind, SourceName};
use crate::wait::Wait;

pub use step::event_digest;
pub(crate) use step::{NextComparison, Pass, Round, Step, delete_seen, wait_start, warn_once};

/// What the operator does in one reconcile, and what it waits for.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// The actions, in order. They are independent: if an action fails, the others are still right,
    /// and the next reconcile decides again.
    pub actions: Vec<Planned>,
    pub waits: Vec<Waiting>,
    /// When to requeue the cluster even if nothing changes.
    pub wake_at: Option<Timestamp>,
    /// Racks that keep their pod template, because the dry run of the changed pod has failed or has
    /// not run yet.
    pub held_racks: Vec<String>,
    /// The IDs of the object storage tasks that are still wanted. The operator cancels and forgets
    /// all other tasks.
    pub bucket_tasks: BTreeSet<String>,
    /// The writes that will be lost through these actions.
    pub losses: Vec<LossStatus>,
}

impl Plan {
    /// Turns evictions into deletions, for simulations without disruption budgets.
    #[must_use]
    pub fn without_budgets(mut self) -> Self {
        let actions = self.actions.into_iter().map(|planned| Planned {
            action: planned.action.without_budgets(),
            ..planned
        });
        self.actions = actions.collect();
        self
    }

    /// How many times the plan takes nodes out of service. Nodes of one rack that are told to warm
    /// up again together count once, because each token keeps its replicas in the other racks.
    pub fn disruptions(&self) -> usize {
        let disrupting = self.actions.iter().map(|planned| &planned.action);
        let disrupting = disrupting.filter(|action| action.disrupts());
        let parts: BTreeSet<String> = disrupting
            .map(|action| match action {
                Action::Assign { desired, .. } => format!("rack {}", desired.node.rack),
                _ => action.target(),
            })
            .collect();
        parts.len()
    }

    /// Whether the plan waits for a change to an object that the operator does not watch, such as a
    /// Secret with passwords.
    pub fn waits_for_sources(&self) -> bool {
        let mut waits = self
            .waits
            .iter()
            .filter(|it| matches!(it.step, StepName::Access | StepName::Bind));
        let of_sources = [
            reason::ACCESS_INVALID,
            reason::ACCESS_UNKNOWN,
            reason::CERTIFICATE_PENDING,
            reason::LINK_PENDING,
            reason::LINK_REFUSED,
            reason::LINK_DOWN,
            reason::NAME_TAKEN,
            reason::PREVIOUS_OWNER,
        ];
        waits.any(|it| of_sources.contains(&it.wait.reason()))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Planned {
    pub step: StepName,
    pub action: Action,
    /// A human-readable reason for the action.
    pub why: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    pub step: StepName,
    pub wait: Wait,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StepName {
    /// Shuts down a cluster that is being deleted.
    Delete,
    /// Stops all pods for hibernation (scale to zero), or starts them again.
    Hibernate,
    /// Writes the certificates, the ConfigMap with the tokens, the Services, the
    /// `PodDisruptionBudget`s and the `StatefulSet`s.
    Provision,
    /// Manages passwords, TLS, the Secret for applications, and the network policy.
    Access,
    /// Sets the owners of generated credentials, and writes the Secret for applications if the ring
    /// is open (has no password or TLS). If this step fails, the ring stays `Ready`.
    Bind,
    /// Records each node's token on its volume claim.
    AssignTokens,
    /// Sends each node's sidecar its desired state.
    Configure,
    /// Permits nodes to start empty or to serve their own data, lets a new ring start serving, and
    /// tracks warm-ups.
    WarmUp,
    /// Makes nodes that have missed writes warm up again.
    Renew,
    /// Replaces nodes that have permanently lost their volume or their Kubernetes node.
    Replace,
    /// Removes racks that are no longer in the spec.
    Retire,
    /// Resizes pods in place if only their resources have changed.
    Resize,
    /// Replaces pods of an older revision.
    Roll,
    /// Answers the calls that administrators make through the legacy REST API.
    Answer,
    Restore,
    Snapshot,
    Compare,
    /// Changes the number of nodes in each rack.
    Rescale,
}

impl StepName {
    /// The name in `status.plan[].step`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Delete => "delete",
            Self::Hibernate => "hibernate",
            Self::Provision => "provision",
            Self::Access => "access",
            Self::Bind => "bind",
            Self::AssignTokens => "assign_tokens",
            Self::Configure => "configure",
            Self::WarmUp => "warm_up",
            Self::Renew => "renew",
            Self::Replace => "replace",
            Self::Retire => "retire",
            Self::Resize => "resize",
            Self::Roll => "roll",
            Self::Answer => "answer",
            Self::Restore => "restore",
            Self::Snapshot => "snapshot",
            Self::Compare => "compare",
            Self::Rescale => "rescale",
        }
    }
}

/// One thing that the operator does. All names refer to the cluster's namespace, and a node has the
/// name of its pod. A field `uid`, `resource_version` or `value` holds what the operator has
/// observed, and the action fails if the object no longer matches it.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Server-side apply with [`FIELD_MANAGER`](dynomite_api::annotations::FIELD_MANAGER).
    /// Conflicts are overridden on the operator's own objects ([`is_ours`](crate::is_ours)). If
    /// `metadata.uid` or `metadata.resourceVersion` is set, the existing object must match it.
    Apply(Box<Object>),
    Delete {
        kind: ObjectKind,
        name: String,
        uid: String,
        /// The observed resource version, as a precondition. A pod is deleted only if it has not
        /// changed since.
        resource_version: Option<String>,
    },
    /// Force-delete a pod on a Kubernetes node that is gone, with the UID as a precondition.
    DeleteAtOnce {
        name: String,
        uid: String,
    },
    /// Evict a pod that may be serving, unless it has changed since it was observed. An eviction
    /// respects the disruption budgets, so a drain and a roll together never take down two
    /// replicas.
    Evict {
        name: String,
        uid: String,
        resource_version: Option<String>,
    },
    /// Dry-run the pod that would replace a node's pod. The next reconcile sees the result in
    /// [`LatestReplies::trials`](crate::LatestReplies::trials).
    TrySuccessor {
        node: String,
        /// The UID of the pod that would be replaced.
        uid: String,
        /// The replacement pod.
        pod: Box<Pod>,
    },
    /// Check that the new pods of a growing ring could be created and scheduled.
    TryGrowth(Box<Growth>),
    /// Delete a `StatefulSet` and orphan its pods, in order to change its immutable fields. The
    /// operator then recreates it, and it adopts the pods.
    Orphan {
        name: String,
        uid: String,
    },
    /// Send a node's sidecar its desired state, with an HTTP `PUT`.
    Assign {
        node: String,
        address: String,
        desired: Box<NodeDesired>,
    },
    /// Resize the containers of a running pod through its `resize` subresource.
    Resize {
        pod: String,
        uid: String,
        resources: Resources,
        /// A digest of the template's resources, for an annotation on the pod.
        said: String,
    },
    IssueCertificates(Certificates),
    /// Write or delete an object for access control, such as a Secret or the network policy.
    WriteAccess(Box<AccessWrite>),
    SetSecretOwners {
        seen: AsSeen,
        owners: Vec<OwnerReference>,
    },
    SetFinalizer {
        present: bool,
    },
    /// Send a node the credentials of all backup stores, which the operator reads from Secrets.
    HandCredentials {
        node: String,
        pod_uid: String,
        address: String,
    },
    /// Have a node start a task in the object storage for backups. A later reconcile sees the
    /// result in [`Observed::bucket_tasks`](crate::Observed::bucket_tasks).
    RunBucketTask {
        id: String,
        node: String,
        pod_uid: String,
        address: String,
        place: Box<BackupPlace>,
        task: Box<BucketTask>,
    },
    /// Send a node the operator's answer to an administrator's REST call, which is waiting at that
    /// node's sidecar.
    AnswerCall {
        node: String,
        pod_uid: String,
        address: String,
        answer: Box<CallAnswer>,
    },
    WriteBackup {
        seen: AsSeen,
        status: Box<DynomiteBackupStatus>,
    },
    /// Create a `DynomiteBackup`. An existing backup of this name counts as success.
    MakeBackup(Box<DynomiteBackup>),
    /// Remove an annotation from the `DynomiteCluster`, if it still has this value.
    TakeAnnotation {
        annotation: &'static str,
        value: String,
    },
    /// Remove an annotation from a pod, if it still has this value.
    TakePodAnnotation {
        pod: String,
        uid: String,
        annotation: &'static str,
        value: String,
    },
    /// Create a `DynomiteRestore`. An existing restore of this name counts as success.
    MakeRestore(Box<DynomiteRestore>),
    WriteRestore {
        seen: AsSeen,
        status: Box<DynomiteRestoreStatus>,
    },
    /// Set or remove the finalizer on a `DynomiteRestore`. The same write records the restore's
    /// progress in an annotation, which survives a loss of the status.
    SetRestoreFinalizer {
        name: String,
        uid: String,
        present: bool,
        /// The new value of the annotation `dynomite.io/begun`; `None` leaves it.
        mark: Option<String>,
    },
    SetBackupFinalizer {
        name: String,
        uid: String,
        present: bool,
    },
    AnnotateBackup {
        name: String,
        uid: String,
        annotations: BTreeMap<String, String>,
    },
    /// Create a scratch pod: a temporary pod that verifies a backup or checks images.
    MakeScratch(Box<Pod>),
    /// Delete a scratch pod. It is not a node, so the ring loses no data.
    EndScratch {
        name: String,
        uid: String,
    },
    /// Write an Event on the `DynomiteCluster`. The Event describes the previous action of the same
    /// planner step, and is not written if that action fails.
    Event {
        kind: EventKind,
        /// A documented reason in `CamelCase`.
        reason: &'static str,
        message: String,
    },
}

/// The identity and version of an observed object. Writes carry them as preconditions, so a delayed
/// write from an operator instance that has lost its leadership changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AsSeen {
    /// The object's name, in the cluster's namespace.
    pub name: String,
    pub uid: String,
    pub version: String,
}

impl AsSeen {
    pub fn of(metadata: &ObjectMeta) -> Self {
        Self {
            name: metadata.name.clone().unwrap_or_default(),
            uid: metadata.uid.clone().unwrap_or_default(),
            version: metadata.resource_version.clone().unwrap_or_default(),
        }
    }
}

impl Action {
    pub(crate) fn normal(reason: &'static str, message: impl Into<String>) -> Self {
        Self::event(EventKind::Normal, reason, message)
    }

    pub(crate) fn warning(reason: &'static str, message: impl Into<String>) -> Self {
        Self::event(EventKind::Warning, reason, message)
    }

    pub(crate) fn event(kind: EventKind, reason: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self::Event {
            kind,
            reason,
            message,
        }
    }

    /// The object of the action, such as `Service ring` or `node ring-dc1-a-0`.
    pub fn target(&self) -> String {
        match self {
            Self::Apply(object) => format!("{} {}", object.kind().name(), object.name()),
            Self::Delete { kind, name, .. } => format!("{} {name}", kind.name()),
            Self::DeleteAtOnce { name, .. }
            | Self::EndScratch { name, .. }
            | Self::Evict { name, .. }
            | Self::Resize { pod: name, .. }
            | Self::TakePodAnnotation { pod: name, .. } => format!("Pod {name}"),
            Self::MakeScratch(pod) => format!("Pod {}", pod.name_any()),
            Self::TrySuccessor { node, .. } => format!("successor of Pod {node}"),
            Self::TryGrowth(_) => "the new pods".to_owned(),
            Self::Assign { node, .. } => format!("node {node}"),
            Self::Orphan { name, .. } => format!("StatefulSet {name}"),
            Self::IssueCertificates(what) if what.new_node => {
                format!("Secret {}", what.node_secret)
            }
            Self::IssueCertificates(what) => format!("Secret {}", what.admin_secret),
            Self::SetSecretOwners { seen, .. } => format!("Secret {}", seen.name),
            Self::WriteAccess(write) => write.name.to_string(),
            Self::HandCredentials { node, .. } => format!("credentials of node {node}"),
            Self::RunBucketTask { place, .. } => format!("store {}", place.store),
            Self::AnswerCall { node, .. } => format!("call at node {node}"),
            Self::WriteBackup { seen, .. } => format!("DynomiteBackup {}", seen.name),
            Self::AnnotateBackup { name, .. } | Self::SetBackupFinalizer { name, .. } => {
                format!("DynomiteBackup {name}")
            }
            Self::MakeBackup(backup) => format!("DynomiteBackup {}", backup.name_any()),
            Self::TakeAnnotation { annotation, .. } => format!("annotation {annotation}"),
            Self::MakeRestore(restore) => format!("DynomiteRestore {}", restore.name_any()),
            Self::WriteRestore { seen, .. } => format!("DynomiteRestore {}", seen.name),
            Self::SetRestoreFinalizer { name, .. } => format!("DynomiteRestore {name}"),
            Self::SetFinalizer { .. } => "DynomiteCluster".to_owned(),
            Self::Event { reason, .. } => format!("Event {reason}"),
        }
    }

    /// Turns an eviction into a deletion, which no disruption budget can refuse.
    #[must_use]
    pub fn without_budgets(self) -> Self {
        match self {
            Self::Evict {
                name,
                uid,
                resource_version,
            } => Self::Delete {
                kind: ObjectKind::Pod,
                name,
                uid,
                resource_version,
            },
            other => other,
        }
    }

    /// Whether the action takes a node out of service.
    pub fn disrupts(&self) -> bool {
        match self {
            Self::Delete { kind, .. } => matches!(kind, ObjectKind::Pod | ObjectKind::StatefulSet),
            Self::DeleteAtOnce { .. } | Self::Evict { .. } => true,
            Self::Assign { desired, .. } => desired.distrust.is_some(),
            _ => false,
        }
    }
}

/// Which certificates to issue. The Secrets are owned by the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificates {
    /// The Secret that holds the CA and the operator's client certificate.
    pub ca_secret: String,
    /// Whether to create a new CA. Otherwise the existing CA in `ca_secret` signs the certificates.
    pub new_ca: bool,
    pub node_secret: String,
    pub new_node: bool,
    pub dns_names: Vec<String>,
    /// The Secret with the client certificate that administrators use to call nodes.
    pub admin_secret: String,
    pub new_admin: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    Normal,
    Warning,
}

/// An object to apply: only the fields the operator owns.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
#[serde(untagged)]
#[expect(
    clippy::large_enum_variant,
    reason = "an action holds it in a box, and nothing holds many"
)]
pub enum Object {
    /// The `StatefulSet` of a rack.
    StatefulSet(StatefulSet),
    Service(Service),
    /// The `ConfigMap` that stores the ring's tokens.
    ConfigMap(ConfigMap),
    /// The limit on evictions among the replicas of one token.
    PodDisruptionBudget(PodDisruptionBudget),
    /// The annotations and the size of an existing volume claim.
    PersistentVolumeClaim(PersistentVolumeClaim),
}

impl Object {
    pub fn kind(&self) -> ObjectKind {
        match self {
            Self::StatefulSet(_) => ObjectKind::StatefulSet,
            Self::Service(_) => ObjectKind::Service,
            Self::ConfigMap(_) => ObjectKind::ConfigMap,
            Self::PodDisruptionBudget(_) => ObjectKind::PodDisruptionBudget,
            Self::PersistentVolumeClaim(_) => ObjectKind::PersistentVolumeClaim,
        }
    }

    pub fn metadata(&self) -> &ObjectMeta {
        match self {
            Self::StatefulSet(o) => &o.metadata,
            Self::Service(o) => &o.metadata,
            Self::ConfigMap(o) => &o.metadata,
            Self::PodDisruptionBudget(o) => &o.metadata,
            Self::PersistentVolumeClaim(o) => &o.metadata,
        }
    }

    pub fn name(&self) -> &str {
        self.metadata().name.as_deref().unwrap_or_default()
    }
}

/// A write to one object for access control, such as a Secret or the network policy. The write
/// fails if the object has changed since it was observed.
#[derive(Clone, Debug, PartialEq)]
pub struct AccessWrite {
    pub name: SourceName,
    /// The observed version; `None` if the object did not exist.
    pub seen: Option<AsSeen>,
    pub metadata: ObjectMeta,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// A Secret with exactly these entries.
    Entries {
        kind: &'static str,
        entries: BTreeMap<String, Hidden>,
    },
    /// A Secret with a new certificate signed by the ring's CA, for these host names and addresses.
    Certificate(Vec<String>),
    Spec(Value),
    Nothing,
}
