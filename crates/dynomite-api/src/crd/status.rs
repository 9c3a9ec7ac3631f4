//! The status of a `DynomiteCluster`.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Token;
use crate::contract::NodePhase;

/// The observed state of the cluster, and the operator's next steps.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DynomiteClusterStatus {
    /// The `metadata.generation` that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The version of the operator. Releases before 0.5 leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator_version: Option<String>,
    /// The state of the cluster in one word.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<ClusterPhase>,
    /// Ready nodes out of all nodes, such as `5/6`.
    #[serde(default)]
    pub nodes: String,
    /// Racks in which every node is ready, out of all racks, such as `2/3`.
    #[serde(default)]
    pub racks_ready: String,
    /// The number of nodes per rack. During a rescale, it includes the nodes that own no keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes_per_rack: Option<u32>,
    /// Selects the pods of the first rack, or of all racks with the annotation dynomite.io/autoscaler: vertical.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// The rescale in progress, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rescale: Option<super::RescaleStatus>,
    /// Where clients inside Kubernetes connect, `host:port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// The Secret with everything that an application needs to connect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binding: Option<super::BindingStatus>,
    /// The consistency and recovery settings that apply, with the defaults resolved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effective: Option<super::EffectiveStatus>,
    /// What the ring requires of clients and peers. Absent without password and TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<super::AccessStatus>,
    /// Since when the ring has served clients. While it is absent the ring is
    /// known to be empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub served_since: Option<Time>,
    /// The last `spec.storage.size` that a volume has reached. The spec may be lowered to this
    /// size, but not below it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_size: Option<Quantity>,
    /// The oldest release among the stores, such as `Valkey 8.1.1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_release: Option<String>,
    /// The conditions, in the form that `kubectl wait` understands.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// The racks and their nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub racks: Vec<RackStatus>,
    /// Each token, with how many replicas it can still lose.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["token"]))]
    pub tokens: Vec<TokenStatus>,
    /// The key ranges and their owners, once the ring has been rescaled. Absent: each range ends at
    /// its token.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub ranges: Vec<super::RangeStatus>,
    /// The two characters around the part of a key that is hashed. Absent if whole keys are hashed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash_tag: Option<String>,
    /// The racks that the nodes were last told to count for a quorum. Absent while an engine
    /// counts every rack.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub quorum_racks: Vec<String>,
    /// The home and the lag of the other datacenters, once the nodes have been told of spec.home.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<super::HomeStatus>,
    /// The remote datacenters with a `describe` URL, according to their last answers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub remote_datacenters: Vec<RemoteDatacenterStatus>,
    /// The cluster's backups, if it has backup stores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<ClusterBackupStatus>,
    /// The writes that other datacenters have missed while the ring had no home.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["datacenter"]))]
    pub missed_writes: Vec<super::MissedWritesStatus>,
    /// The acknowledged writes that are lost. Absent until the first loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_writes: Option<super::LostWritesStatus>,
    /// The state of spec.refresh, if it is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refresh: Option<super::refresh::RefreshStatus>,
    /// The operator's next actions, and what it waits for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub plan: Vec<PlanStatus>,
}

impl DynomiteClusterStatus {
    /// The nodes of all racks.
    pub fn all_nodes(&self) -> impl Iterator<Item = &NodeStatus> {
        self.racks.iter().flat_map(|rack| &rack.nodes)
    }

    /// The last losses of acknowledged writes, oldest first.
    pub fn losses(&self) -> &[super::LossStatus] {
        self.lost_writes.as_ref().map_or(&[], |it| &it.last)
    }

    /// Whether the ring is stopping or has stopped on purpose, so that missing nodes are not a
    /// failure.
    pub fn hibernates(&self) -> bool {
        matches!(
            self.phase,
            Some(ClusterPhase::Hibernating | ClusterPhase::Hibernated)
        )
    }
}

/// A remote datacenter with a `describe` URL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RemoteDatacenterStatus {
    /// The datacenter's name.
    pub name: String,
    /// Why the datacenter does not answer now; empty when it answers. Its last known nodes stay in
    /// use.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The datacenter's nodes, from its last good answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub nodes: Vec<RemoteNodeStatus>,
}

/// A node of a remote datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RemoteNodeStatus {
    /// The node's host name, or its address if it has no name.
    pub host: String,
    /// The address that the node's datacenter reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Its peer port.
    pub port: u16,
    /// Its rack.
    pub rack: String,
    /// Its token.
    pub token: Token,
}

/// Backups of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterBackupStatus {
    /// The DynomiteBackup that was completed last.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_completed: String,
    /// When that backup was completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_completed_at: Option<Time>,
    /// The DynomiteBackup that last passed a verification.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_verified: String,
    /// When that backup was verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_verified_at: Option<Time>,
    /// When a replay of the archive last succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_replayed_at: Option<Time>,
    /// The times that can be restored with spec.backup.log, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub windows: Vec<super::RestoreWindow>,
    /// The schedules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub schedules: Vec<ScheduleStatus>,
}

/// One schedule of backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScheduleStatus {
    /// The schedule's name.
    pub name: String,
    /// The last scheduled time that the operator has handled. Initially, the time when it first saw
    /// the schedule.
    pub last: Time,
    /// The next scheduled time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Time>,
    /// The problem with the schedule; empty when there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// The state of a cluster in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ClusterPhase {
    /// The operator creates the objects, and the nodes start for the first time.
    Provisioning,
    /// Every node is ready.
    Ready,
    /// The ring serves, and the operator is changing something.
    Updating,
    /// The ring serves every token, but a node is missing.
    Degraded,
    /// A token cannot be served at the configured consistency.
    Unavailable,
    /// The cluster needs an administrator. The condition `Stalled` says why.
    Stalled,
    /// `spec.paused` keeps the operator from changing anything.
    Paused,
    /// The pods stop, because `spec.hibernated` is set.
    Hibernating,
    /// All pods have stopped, and the volumes hold the data.
    Hibernated,
    /// The cluster is being deleted.
    Deleting,
}

/// One rack.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RackStatus {
    /// The rack's name.
    pub name: String,
    /// Ready nodes out of all nodes, such as `2/2`.
    #[serde(default)]
    pub ready: String,
    /// Why the rack is not complete; empty when it is.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Its nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub nodes: Vec<NodeStatus>,
}

/// The identity and the state of one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeStatus {
    /// The node's name, which is its pod's name.
    pub name: String,
    /// Its token, which never changes. After a rescale, status.ranges says which keys it owns.
    pub token: Token,
    /// The pod's UID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_uid: Option<String>,
    /// The pod's addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// The Kubernetes node it runs on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubernetes_node: Option<String>,
    /// That node's zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The node's phase; absent when the node did not answer, unless it was `Held`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<NodePhase>,
    /// When the phase began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
    /// Whether the node is among the endpoints of the Services.
    pub ready: bool,
    /// Why the node is not ready; empty when it is.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The running warm-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warm_up: Option<WarmUpStatus>,
    /// Whether the node last `Resumed` from its own files or `Copied` a replica, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_warm_up: Option<RemedyStatus>,
    /// The node's current problems, and what is done or can be done about them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["reason"]))]
    pub findings: Vec<FindingStatus>,
    /// The node's last few attempts to fix a problem by itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub remedies: Vec<RemedyStatus>,
}

/// A current problem of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FindingStatus {
    /// The problem in one `CamelCase` word.
    pub reason: String,
    /// The problem in full, and what you can do.
    pub message: String,
    /// When the problem began, if the node knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
}

/// An action that a node took against a problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RemedyStatus {
    /// The problem in one `CamelCase` word.
    pub reason: String,
    /// The action.
    pub message: String,
    /// The time of the action.
    pub at: Time,
}

/// A running warm-up.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct WarmUpStatus {
    /// The node that is being copied.
    pub donor: String,
    /// The current stage: Connecting, Copying, Following or Cutting.
    pub stage: String,
    /// The attempt, counted from 1.
    pub attempt: u32,
    /// The percentage of the first copy that has arrived. It is an estimate if the donor does not
    /// know the copy's size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub percent: Option<u32>,
    /// The speed of the copy, in bytes per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// The seconds that the rest of the copy takes at that speed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds_left: Option<u64>,
    /// Bytes of later writes that have yet to arrive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_bytes: Option<u64>,
}

/// One token and its replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TokenStatus {
    /// The token.
    pub token: Token,
    /// How many of its replicas serve. In a quorum with a leader, only voters count.
    pub ready: u32,
    /// How many replicas must be ready for the configured consistency.
    pub required: u32,
    /// How many replicas may be lost now: `ready - required`. Negative when too many are lost
    /// already.
    pub headroom: i32,
    /// The token's leader, if the ring has leaders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// When the operator saw that node take over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_since: Option<Time>,
    /// The nodes that currently count for a majority, if the ring has leaders.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub voters: Vec<String>,
    /// The running nodes that need a copy, or have not kept up with their replicas for a while.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub behind: Vec<String>,
    /// When the token stops waiting for missing replicas and serves without them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_ends_at: Option<Time>,
}

/// One thing the operator does next or waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PlanStatus {
    /// The step of the reconcile that this entry belongs to.
    pub step: String,
    /// What the operator does or waits for, in one `CamelCase` word.
    pub reason: String,
    /// What the operator does or waits for, in full.
    pub message: String,
}
