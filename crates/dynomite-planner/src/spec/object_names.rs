//! Derives the names of a ring's Kubernetes objects and hosts. These names must not change, because
//! existing rings depend on them.

use jiff::Timestamp;

use super::cluster::Cluster;

/// The name of the volume claim template.
pub(crate) const CLAIM: &str = "data";

impl Cluster {
    pub(crate) fn client_service(&self) -> String {
        self.id.name.clone()
    }

    /// The name of the PodDisruptionBudget for the pods with this ordinal, which are the replicas
    /// of one token.
    pub(crate) fn budget_name(&self, ordinal: usize) -> String {
        format!("{}-token-{ordinal}", self.id.name)
    }

    /// The name of the temporary pod that checks images before a rollout. `digest` is the digest of
    /// that pod's spec.
    pub(crate) fn image_check_pod(&self, digest: &str) -> String {
        format!("{}-image-check-{digest:.8}", self.id.name)
    }

    /// The name of a rack's `StatefulSet` and of its Service.
    pub fn rack_name(&self, rack: &str) -> String {
        format!("{}-{rack}", self.id.name)
    }

    pub fn node_name(&self, rack: &str, ordinal: usize) -> String {
        Self::pod_of_set(&self.rack_name(rack), ordinal)
    }

    /// The name that a `StatefulSet` gives to a pod.
    pub(crate) fn pod_of_set(set: &str, ordinal: usize) -> String {
        format!("{set}-{ordinal}")
    }

    /// The pod name to use when a node's replacement pod is submitted to the API server as a dry
    /// run.
    pub(crate) fn trial_pod(node: &str) -> String {
        format!("{node}-trial")
    }

    pub fn claim_name(node: &str) -> String {
        Self::claim_of_template(CLAIM, node)
    }

    /// The name that a `StatefulSet` gives to a node's PersistentVolumeClaim from this claim
    /// template.
    pub(crate) fn claim_of_template(template: &str, node: &str) -> String {
        format!("{template}-{node}")
    }

    /// The name of the headless Service through which the nodes find each other.
    pub fn nodes_service(&self) -> String {
        format!("{}-nodes", self.id.name)
    }

    /// The name of the Service to which other datacenters connect.
    pub(crate) fn gateway_service(&self) -> String {
        format!("{}-gateway", self.id.name)
    }

    /// The name of the Secret that other datacenters need a copy of, in order to connect to this
    /// ring.
    pub(crate) fn link_secret(&self) -> String {
        format!("{}-link", self.id.name)
    }

    /// The name of the Secret in which the operator keeps the last valid connection details of each
    /// other datacenter.
    pub(crate) fn link_record(&self) -> String {
        format!("{}-link-record", self.id.name)
    }

    /// The name of the `ConfigMap` that records the nodes' tokens. It is kept when the
    /// DynomiteCluster is deleted.
    pub fn token_record(&self) -> String {
        format!("{}-tokens", self.id.name)
    }

    pub fn ca_secret(&self) -> String {
        format!("{}-ca", self.id.name)
    }

    pub fn node_secret(&self) -> String {
        format!("{}-node-tls", self.id.name)
    }

    /// The Secret with the client certificate that administrators use to call nodes.
    pub fn admin_secret(&self) -> String {
        format!("{}-admin-tls", self.id.name)
    }

    /// The `ConfigMap` through which the operator notices that the CA, node or admin Secret is
    /// deleted.
    pub fn certificates_guard(&self) -> String {
        format!("{}-certificates", self.id.name)
    }

    /// The name of the Secret with the connection details for applications.
    pub(crate) fn app_secret(&self) -> String {
        format!("{}-app", self.id.name)
    }

    pub(crate) fn access_record(&self) -> String {
        format!("{}-access-record", self.id.name)
    }

    /// The name of the Secret with the password that the operator generates.
    pub(crate) fn password_secret(&self) -> String {
        format!("{}-password", self.id.name)
    }

    /// The Secret of the certificate that clients see, if the ring's CA issues it.
    pub(crate) fn server_secret(&self) -> String {
        format!("{}-server-tls", self.id.name)
    }

    /// The Secret of the certificate that clients see, if cert-manager issues it. Its `Certificate`
    /// has the same name.
    pub(crate) fn issued_secret(&self) -> String {
        format!("{}-issued-tls", self.id.name)
    }

    /// The name of the `NetworkPolicy`. It has a suffix, because users often give their own
    /// policies the ring's name.
    pub(crate) fn policy_name(&self) -> String {
        format!("{}-nodes", self.id.name)
    }

    pub(crate) fn client_host(&self) -> String {
        let (id, domain) = (&self.id, &self.spec.cluster_domain);
        format!("{}.{}.svc.{domain}", self.client_service(), id.namespace)
    }

    /// The temporary pod that verifies backups by loading them. Only one exists at a time.
    pub fn scratch_pod(&self) -> String {
        format!("{}-scratch", self.id.name)
    }

    /// The name of the backup that a point-in-time restore builds by replaying the archived write
    /// log. `digest` is the digest of the restore's UID.
    pub(crate) fn derived_backup(&self, digest: &str) -> String {
        format!("{}.replay-{digest:.12}", self.id.name)
    }

    /// The default name of a backup that is requested by a REST call.
    pub(crate) fn rest_backup(&self, at: Timestamp) -> String {
        format!("{}-rest-{}", self.id.name, at.strftime("%Y%m%d-%H%M%S"))
    }

    /// The name of a scheduled backup, or of a restore for `spec.refresh`, at one scheduled time.
    /// Names of clusters and schedules have no `.`, so the names for two clusters never collide.
    pub(crate) fn scheduled_name(&self, schedule: &str, at: Timestamp) -> String {
        format!("{}.{schedule}-{}", self.id.name, at.strftime("%Y%m%d-%H%M"))
    }

    /// The name of the `DynomiteRestore` that loads a new ring's first data; `None` unless
    /// `spec.bootstrap` asks for a restore.
    pub(crate) fn bootstrap_restore(&self) -> Option<String> {
        let name = || format!("{}-bootstrap", self.id.name);
        self.begins_with_backup().then(name)
    }

    /// The name prefix of the `DynomiteRestore`s that the operator creates for one value of the
    /// restore annotation. The caller appends a number. Names of clusters have no `.`, so the names
    /// for two clusters never collide.
    pub(crate) fn annotation_restore_stem(&self, value: &str) -> String {
        format!("{}.{value}", self.id.name)
    }

    pub fn nodes_domain(&self) -> String {
        format!(
            "{}.{}.svc.{}",
            self.nodes_service(),
            self.id.namespace,
            self.spec.cluster_domain
        )
    }

    pub fn host(&self, node: &str) -> String {
        format!("{node}.{}", self.nodes_domain())
    }

    /// The names of this cluster's objects, except pods and volume claims. The operator must read
    /// objects with these names even if they have another owner, in order to detect name conflicts.
    pub fn object_names(&self) -> Vec<String> {
        let mut names = vec![
            self.client_service(),
            self.nodes_service(),
            self.token_record(),
        ];
        names.extend(self.has_gateway().then(|| self.gateway_service()));
        names.extend(self.racks.iter().map(|rack| self.rack_name(&rack.name)));
        names
    }
}

/// The kinds of Kubernetes objects that the operator applies or deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectKind {
    StatefulSet,
    Service,
    ConfigMap,
    PodDisruptionBudget,
    PersistentVolumeClaim,
    Pod,
    Secret,
    DynomiteBackup,
    DynomiteRestore,
}

impl ObjectKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::StatefulSet => "StatefulSet",
            Self::Service => "Service",
            Self::ConfigMap => "ConfigMap",
            Self::PodDisruptionBudget => "PodDisruptionBudget",
            Self::PersistentVolumeClaim => "PersistentVolumeClaim",
            Self::Pod => "Pod",
            Self::Secret => "Secret",
            Self::DynomiteBackup => "DynomiteBackup",
            Self::DynomiteRestore => "DynomiteRestore",
        }
    }
}
