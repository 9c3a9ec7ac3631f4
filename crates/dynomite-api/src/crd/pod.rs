//! `spec.pod`: where the pods run, and what users add to them.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, LocalObjectReference, ResourceRequirements, TopologySpreadConstraint,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Further settings of the pods.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodSpec {
    /// Further labels of the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Further annotations of the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// The pods' priority class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_class_name: Option<String>,
    /// The pods' affinity. Absent: the replicas of a token prefer different Kubernetes nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// Secrets with which images are pulled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_pull_secrets: Vec<LocalObjectReference>,
    /// The pods' topology spread constraints.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
    /// How many seconds a node may take to shut down. In that time it finishes open requests, and
    /// the store saves its data.
    #[serde(default = "default_grace_seconds")]
    #[schemars(range(min = 5, max = 3600))]
    pub termination_grace_period_seconds: i64,
    /// CPU and memory of the sidecar's container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sidecar_resources: Option<ResourceRequirements>,
    /// The user and group id of all containers, and the owner of the volume. Absent: 65532. `0`
    /// leaves the choice to the platform, as OpenShift requires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub run_as_user: Option<i64>,
    /// Further containers, as in a pod's spec. While one of them is not ready, its pod is in no Service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub containers: Vec<PodPart>,
    /// Further init containers, as in a pod's spec. They start before the sidecar.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub init_containers: Vec<PodPart>,
    /// Further volumes, as in a pod's spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<PodPart>,
    /// Mounts of those volumes in the sidecar, the store and the engine.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_mounts: Vec<PodPart>,
    /// Further environment variables of the sidecar, the store and the engine.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub env: Vec<PodPart>,
    /// Replaces fields of the pods' security context.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<PodPart>,
    /// Replaces fields of the security contexts of the sidecar, the store and the engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_security_context: Option<PodPart>,
}

// Keep these parts untyped for two reasons. Kubernetes' own schemas would make the CRD too large.
// And a wrong value in a typed field would keep the operator from reading the whole resource.
/// As in a pod's spec.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct PodPart(
    #[schemars(extend("type" = "object", "x-kubernetes-preserve-unknown-fields" = true))]
    pub  serde_json::Value,
);

fn default_grace_seconds() -> i64 {
    60
}

impl Default for PodSpec {
    fn default() -> Self {
        Self {
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            priority_class_name: None,
            affinity: None,
            image_pull_secrets: Vec::new(),
            topology_spread_constraints: Vec::new(),
            termination_grace_period_seconds: default_grace_seconds(),
            sidecar_resources: None,
            run_as_user: None,
            containers: Vec::new(),
            init_containers: Vec::new(),
            volumes: Vec::new(),
            volume_mounts: Vec::new(),
            env: Vec::new(),
            security_context: None,
            container_security_context: None,
        }
    }
}
