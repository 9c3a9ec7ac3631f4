//! Defines what the operator has observed of a cluster: Kubernetes objects by name, and facts that
//! may be unknown.

mod api_replies;
pub(crate) mod lost_volume;
pub(crate) mod ownership;
pub(crate) mod pod_blockers;
pub mod pod_status;
pub(crate) mod sources;
pub(crate) mod store_kind;
pub mod trial;

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::{NodeReport, Peer};
use dynomite_api::crd::{DynomiteBackup, DynomiteRestore};
use dynomite_snapshot::task::{TaskError, TaskOutput};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::spec::Cluster;

pub use api_replies::{
    ByContainer, CONTEST_LOST, Contest, EvictionRefused, GrowthTrial, LatestReplies, Resources,
    Trial, TrialVerdict,
};
pub use ownership::is_ours;
pub(crate) use ownership::{controller_uid, is_of_predecessor, name_taken, owned_by};
pub use sources::{AccessSources, CertificateFacts, SourceObject};

/// A fact that the operator may have failed to read. Callers must not treat an unknown fact as
/// absent or zero, but must assume the worst case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen<T> {
    Known(T),
    /// The fact could not be read. The text says why.
    Unknown(String),
}

impl<T> Seen<T> {
    pub fn known(&self) -> Option<&T> {
        match self {
            Self::Known(fact) => Some(fact),
            Self::Unknown(_) => None,
        }
    }
}

/// `PersistentVolumeClaim`s by name.
pub type Claims = BTreeMap<String, PersistentVolumeClaim>;

/// Everything that was seen of one cluster, at about one moment.
///
/// The maps are keyed by object name. They hold the objects in the cluster's namespace that have
/// either the cluster's instance label or a name that the operator would use for this cluster
/// ([`Cluster::object_names`](crate::Cluster::object_names)). The operator must see a foreign
/// object with such a name in order not to overwrite it.
#[derive(Clone, Debug, PartialEq)]
pub struct Observed {
    pub stateful_sets: BTreeMap<String, StatefulSet>,
    pub services: BTreeMap<String, Service>,
    /// The `ConfigMap`s, including the one that stores the ring's tokens.
    pub config_maps: BTreeMap<String, ConfigMap>,
    pub pod_disruption_budgets: BTreeMap<String, PodDisruptionBudget>,
    /// Volume claims, including those of removed racks and of a deleted cluster of the same name.
    pub claims: Claims,
    /// Claims of other rings whose names collide with this ring's claim names. This ring's
    /// `StatefulSet` would mount them and take over their data.
    pub foreign_claims: Claims,
    pub pods: BTreeMap<String, Pod>,
    /// The temporary pod that verifies backups, if it exists. It is not a node of the ring.
    pub scratch: Option<Scratch>,
    /// The pods that check changed images, by name; `None` in tests and simulations without such
    /// pods.
    pub image_checks: Option<BTreeMap<String, Pod>>,
    /// The Secret `<cluster>-ca`.
    pub ca_secret: Seen<Option<SecretFacts>>,
    /// The Secret `<cluster>-node-tls`.
    pub node_secret: Seen<Option<SecretFacts>>,
    /// The Secret `<cluster>-admin-tls`.
    pub admin_secret: Seen<Option<SecretFacts>>,
    /// The metadata of the three Secrets above, by name. It shows who owns each Secret.
    pub secrets: BTreeMap<String, ObjectMeta>,
    /// The objects that hold passwords, users and certificates; `None` in tests and simulations
    /// without them.
    pub access: Option<AccessSources>,
    /// The Kubernetes nodes by name; unknown when the operator may not read them.
    pub kubernetes_nodes: Seen<BTreeMap<String, KubernetesNode>>,
    /// The sidecars' reports by pod name. A pod without an entry counts as unknown.
    pub reports: BTreeMap<String, Seen<NodeReport>>,
    /// Where each volume can be mounted, by claim name. The operator reads this only for pods that
    /// cannot be scheduled.
    pub volumes: BTreeMap<String, Seen<VolumeFacts>>,
    /// The newest warning Event of each object that is stuck for a cause that its status does not
    /// show. The key is the name of a `StatefulSet`, or the UID of a pod or a claim.
    pub warnings: BTreeMap<String, String>,
    /// For each pod whose sidecar has rejected its desired state several times in a row, the
    /// reason.
    pub documents_refused: BTreeMap<String, String>,
    /// For each pod, the in-place resize that the API server has refused, if any. If an entry is
    /// lost, the operator tries the resize once more.
    pub resizes_refused: BTreeMap<String, ResizeRefused>,
    /// The restores of the cluster, by name.
    pub restores: BTreeMap<String, DynomiteRestore>,
    /// The backups of the cluster, by name.
    pub backups: BTreeMap<String, DynomiteBackup>,
    /// The object storage prefixes of the backups that any ring is currently restoring. The
    /// operator gathers them only for rings that have a retention policy or archive their writes.
    pub being_restored: Seen<BTreeSet<String>>,
    /// For each backup store, the ID of its credentials. The operator reads them only while a
    /// backup, a restore or the archiving of writes needs them.
    pub store_credentials: BTreeMap<String, Seen<String>>,
    /// The ids of all encryption keys in the Secret of `spec.backup.encryption`. Read together with
    /// the credentials.
    pub encryption_keys: BTreeSet<String>,
    /// The state of each object storage task that the last reconcile requested, by ID. If a task is
    /// missing here, the operator starts it again.
    pub bucket_tasks: BTreeMap<String, TaskState>,
    /// For each remote datacenter, the result of asking it to list its nodes (a `describe`
    /// request). A datacenter without an entry has not been asked yet.
    pub described: BTreeMap<String, Described>,
    pub replies: LatestReplies,
}

impl Observed {
    /// The `ConfigMap` that stores the ring's tokens. It is found by name, and is returned even if
    /// it belongs to another owner.
    pub(crate) fn token_record(&self, cluster: &Cluster) -> Option<&ConfigMap> {
        self.config_maps.get(&cluster.token_record())
    }

    /// The `StatefulSet` that has a rack's name, even if it belongs to another owner.
    pub(crate) fn rack_set(&self, cluster: &Cluster, rack: &str) -> Option<&StatefulSet> {
        self.stateful_sets.get(&cluster.rack_name(rack))
    }
}

/// The temporary pod that verifies backups by loading them.
#[derive(Clone, Debug, PartialEq)]
pub struct Scratch {
    pub pod: Pod,
    pub report: Seen<NodeReport>,
}

/// An in-place resize of a pod that the API server refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResizeRefused {
    pub pod_uid: String,
    /// The [`Resources::digest`](crate::Resources::digest) of the resources that the API server
    /// refused.
    pub resources: String,
    pub why: String,
}

impl Default for Observed {
    /// An empty namespace.
    fn default() -> Self {
        Self {
            stateful_sets: BTreeMap::new(),
            services: BTreeMap::new(),
            config_maps: BTreeMap::new(),
            pod_disruption_budgets: BTreeMap::new(),
            claims: BTreeMap::new(),
            foreign_claims: Claims::new(),
            pods: BTreeMap::new(),
            scratch: None,
            image_checks: None,
            ca_secret: Seen::Known(None),
            node_secret: Seen::Known(None),
            admin_secret: Seen::Known(None),
            secrets: BTreeMap::new(),
            access: None,
            kubernetes_nodes: Seen::Unknown("not read".to_owned()),
            reports: BTreeMap::new(),
            volumes: BTreeMap::new(),
            warnings: BTreeMap::new(),
            documents_refused: BTreeMap::new(),
            resizes_refused: BTreeMap::new(),
            restores: BTreeMap::new(),
            backups: BTreeMap::new(),
            being_restored: Seen::Known(BTreeSet::new()),
            store_credentials: BTreeMap::new(),
            encryption_keys: BTreeSet::new(),
            bucket_tasks: BTreeMap::new(),
            described: BTreeMap::new(),
            replies: LatestReplies::default(),
        }
    }
}

/// Facts about a TLS Secret, without its private keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretFacts {
    pub uid: String,
    /// UID of the controlling owner, if it has one.
    pub owner_uid: Option<String>,
    /// Whether `tls.crt`, `tls.key` and `ca.crt` can be read, and belong together.
    pub complete: bool,
    /// When `tls.crt` becomes valid; `None` if it cannot be read.
    pub not_before: Option<Timestamp>,
    /// When `tls.crt` expires; `None` if it cannot be read.
    pub not_after: Option<Timestamp>,
    /// When the CA is due for renewal; `None` unless the Secret holds a CA that can sign.
    pub ca_renewal: Option<Timestamp>,
    /// A digest of `ca.crt`: which CA the certificates belong to.
    pub ca_digest: String,
    /// The certificates in `ca.crt`, PEM. They are public.
    pub authorities: String,
    /// The DNS names in the node certificate; empty in the CA's Secret.
    pub dns_names: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KubernetesNode {
    /// The value of `topology.kubernetes.io/zone`.
    pub zone: Option<String>,
    /// Whether the Kubernetes node accepts new pods.
    pub schedulable: bool,
    /// Whether an administrator has declared the Kubernetes node permanently down, with the taint
    /// `node.kubernetes.io/out-of-service`.
    pub out_of_service: bool,
    /// Whether Kubernetes has tainted it as `not-ready` or `unreachable`.
    pub not_ready: bool,
    /// The time of the first such taint, if the taint has a time.
    pub not_ready_since: Option<Timestamp>,
    /// The node's labels that are listed in [`HOST_LABELS`].
    pub host_labels: BTreeMap<String, String>,
}

/// Labels that identify a single Kubernetes node. Local volumes are bound to a node by them.
pub const HOST_LABELS: &[&str] = &[
    "kubernetes.io/hostname",
    "topology.topolvm.io/node",
    "topology.hostpath.csi/node",
    "openebs.io/nodename",
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeFacts {
    /// The label and its value for each Kubernetes node that can mount the volume; empty if the
    /// volume is not tied to specific nodes.
    pub hosts: Vec<(String, String)>,
}

/// The result of asking a remote datacenter to list its nodes (`describe` requests).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Described {
    /// The datacenter's nodes according to the last successful response, if any.
    pub nodes: Option<Vec<Peer>>,
    pub trouble: Option<String>,
}

/// The state of an object storage task, which the operator keeps only in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskState {
    pub running: bool,
    /// The result of the last attempt.
    pub(crate) result: Option<Result<TaskOutput, TaskError>>,
    pub(crate) ended_at: Timestamp,
    /// The number of consecutive failed attempts. It also selects the node for the next attempt,
    /// because another node may have newer credentials.
    pub(crate) failures: usize,
    pub(crate) failing_since: Option<Timestamp>,
}

impl TaskState {
    pub fn end(&mut self, result: Result<TaskOutput, TaskError>, now: Timestamp) {
        if result.is_err() {
            self.failures += 1;
            self.failing_since.get_or_insert(now);
        }
        (self.running, self.result, self.ended_at) = (false, Some(result), now);
    }
}
