//! Simulates the API server, which stores the Kubernetes objects of one namespace. The objects are
//! changed by [`imitation`](dynomite_planner::imitation), the planner crate's model of Kubernetes.

use std::collections::BTreeSet;

use dynomite_api::crd::{DynomiteCluster, DynomiteClusterStatus};
use dynomite_planner::imitation::{CallRefused, Kubernetes};
use dynomite_planner::{Action, Cluster, ObjectKind, Observed, Seen};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};

/// The objects of the namespace, and the `DynomiteCluster` resource.
pub struct Server {
    /// The Kubernetes objects. `Observed` also has fields for the sidecars' reports, which stay
    /// empty here.
    pub objects: Observed,
    pub resource: DynomiteCluster,
    /// The latest resource version. Every change increments it.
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

    /// Increments the resource version, and returns it.
    pub fn bump(&mut self) -> String {
        self.version += 1;
        self.version.to_string()
    }

    pub(crate) fn claim_of(&self, pod: &str) -> Option<&PersistentVolumeClaim> {
        self.objects.claims.get(&Cluster::claim_name(pod))
    }

    /// Deletes the DynomiteCluster and the objects that have no other owner. Then creates the
    /// DynomiteCluster again with the same spec.
    pub(crate) fn recreate(&mut self, now: Timestamp) {
        let uid = format!("ring-{}", self.bump());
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
        // The CA's Secret survives because the volume claims own it too. The new ring adopts it.
        if let Seen::Known(Some(ca)) = &mut o.ca_secret {
            ca.owner_uid = Some(uid);
        }
    }

    pub fn publish(&mut self, status: DynomiteClusterStatus) {
        self.resource.metadata.resource_version = Some(self.bump());
        self.resource.status = Some(status);
    }
}

/// The UID of a restore that never progresses. The operator's updates of this restore are ignored,
/// so it stays in the phase that a scenario has set.
pub(crate) const STANDING_RESTORE: &str = "standing-restore";

/// Executes one action of the operator. `seen` lists the objects that the operator's watches have
/// seen. As in the real operator, an apply fails with a conflict if the object exists but is not in
/// `seen`.
pub(crate) fn act(
    kubernetes: &mut Kubernetes<'_>,
    action: &Action,
    seen: &BTreeSet<(ObjectKind, String)>,
) -> Result<(), CallRefused> {
    if let Action::Apply(object) = action
        && object.kind() != ObjectKind::PersistentVolumeClaim
        && !seen.contains(&(object.kind(), object.name().to_owned()))
        && kubernetes.metadata(object.kind(), object.name()).is_some()
    {
        return Err(CallRefused::Conflict);
    }
    if matches!(action, Action::WriteRestore { seen, .. } if seen.uid == STANDING_RESTORE) {
        return Ok(());
    }
    kubernetes.act(action)
}
