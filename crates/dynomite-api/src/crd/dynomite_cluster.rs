//! The `DynomiteCluster`: one ring, or the part of a ring that lies in one datacenter.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ResourceRequirements, Toleration};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::{AccessSpec, NetworkPolicySettings, ServiceMesh, TlsSpec};
use super::backup_spec::{BackupSpec, BootstrapSpec};
use super::gateway::GatewaySpec;
use super::home::HomeSpec;
use super::maintenance::MaintenanceWindow;
use super::pod::PodSpec;
use super::recovery::RecoverySpec;
use super::refresh::RefreshSpec;
use super::rescale::RescaleSpec;
use super::service::ServiceSpec;
use super::settings_spec::SettingsSpec;
use super::status::DynomiteClusterStatus;
use super::volume::StorageSpec;
use crate::Token;
use crate::contract::{ConsistencyLevel, Persistence, StoreKind};

/// A Dynomite ring: racks that each hold all the data, and nodes that each own
/// one token of their rack. Nodes with the same token in different racks are
/// replicas of each other.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "dynomite.io",
    version = "v1alpha1",
    kind = "DynomiteCluster",
    plural = "dynomiteclusters",
    singular = "dynomitecluster",
    shortname = "dyn",
    category = "dynomite",
    category = "databases",
    namespaced,
    status = "DynomiteClusterStatus",
    scale(spec_replicas_path = ".spec.nodesPerRack", status_replicas_path = ".status.nodesPerRack", label_selector_path = ".status.selector"),
    derive = "PartialEq",
    doc = "A Dynomite ring on Kubernetes: one StatefulSet per rack, tokens in its status, and Services that lead to the healthy nodes.",
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Nodes", type_ = "string", json_path = ".status.nodes"),
    printcolumn(name = "Racks", type_ = "string", json_path = ".status.racksReady"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Write", type_ = "string", json_path = ".status.effective.write"),
    printcolumn(name = "Durability", type_ = "string", json_path = ".status.effective.durability"),
    printcolumn(name = "Closed", type_ = "string", json_path = ".status.conditions[?(@.type=='Closed')].status"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Datacenter", type_ = "string", json_path = ".spec.datacenter", priority = 1),
    printcolumn(name = "Read", type_ = "string", json_path = ".status.effective.read", priority = 1),
    printcolumn(name = "Why", type_ = "string", json_path = ".status.effective.why", priority = 1),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')").message("metadata.name becomes the name of Services: use lower-case letters, digits and '-', and begin with a letter"),
    validation = Rule::new("self.spec.racks.all(r, size(self.metadata.name) + 1 + size(r.name) <= 52)").message("metadata.name and a rack's name together make a StatefulSet's name '<cluster>-<rack>', which may have at most 52 characters: shorten one of them"),
    validation = Rule::new("has(self.spec.home) || !has(oldSelf.spec.home) || !has(self.status) || !has(self.status.home)").message("home cannot be removed once it is in force, because each datacenter would accept writes of its own: to run this ring alone, make it the home and remove remoteDatacenters"),
    validation = Rule::new("has(oldSelf.spec.access) || !has(self.spec.access) || !has(self.spec.access.metricsTokenSecret) && !has(self.spec.access.descriptionTokenSecret) || has(self.spec.access.passwordRequired) || !has(self.status) || !has(self.status.servedSince) || self.status.?access.?passwordRequired.orValue(false)").message("access asks for a password too, which would lock this ring's clients out: set access.passwordRequired to true or false"),
    validation = Rule::new("!has(self.spec.refresh) || has(self.spec.refresh.sourceCluster.namespace) || self.spec.refresh.sourceCluster.name != self.metadata.name").message("refresh.sourceCluster is this cluster itself: each refresh would lose all writes since its last backup; name the ring that should supply the data"),
    validation = Rule::new("!has(self.status) || !has(self.status.servedSince) || !isQuantity(string(self.spec.storage.size)) || quantity(string(self.spec.storage.size)).compareTo(quantity(string(oldSelf.spec.storage.size))) >= 0 || has(self.status.volumeSize) && quantity(string(self.spec.storage.size)).compareTo(quantity(string(self.status.volumeSize))) >= 0").message("storage.size cannot shrink below what the volumes have (status.volumeSize) once the ring has served: Kubernetes volumes only grow; keep the size or choose a larger one"),
    validation = Rule::new("!has(self.status) || !has(self.status.servedSince) || has(self.spec.storage.className) == has(oldSelf.spec.storage.className) && (!has(self.spec.storage.className) || self.spec.storage.className == oldSelf.spec.storage.className)").message("storage.className cannot be changed once the ring has served, because its volumes exist: keep it, or create a second cluster with the class you want")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.racks.all(r, has(r.tokens) == has(self.racks[0].tokens) && (!has(r.tokens) || r.tokens == self.racks[0].tokens))").message("racks[].tokens must be the same list in every rack, or absent in all: nodes with the same token are each other's replicas"),
    validation = Rule::new("self.racks.all(r, !has(r.tokens) || size(r.tokens) == self.nodesPerRack)").message("racks[].tokens must have one token for each node: give nodesPerRack tokens, or none to have them spread evenly"),
    validation = Rule::new("self.nodesPerRack != oldSelf.nodesPerRack || has(self.racks[0].tokens) == has(oldSelf.racks[0].tokens) && (!has(self.racks[0].tokens) || self.racks[0].tokens == oldSelf.racks[0].tokens)").message("a rack's tokens cannot be changed, except together with nodesPerRack: restore the list as it was"),
    validation = Rule::new("has(self.home) || self.remoteDatacenters.all(d, has(d.seeds) || has(d.describe))").message("a linkSecret carries writes only with a home: name the same datacenter in home.datacenter of every ring"),
    validation = Rule::new("!has(self.home) && !has(self.gateway) || self.racks.all(r, r.name != 'gateway')").message("a ring with a home or a gateway cannot have a rack called 'gateway': '<cluster>-gateway' is the Service for other datacenters; replace that rack first"),
    validation = Rule::new("size(self.racks) != 2 || has(self.consistency.read) && self.consistency.read == 'DC_ONE' && has(self.consistency.write) && self.consistency.write == 'DC_ONE'").message("consistency: two racks have no majority after one failure, so a quorum needs three racks: add a rack, or set consistency.read and consistency.write to DC_ONE and accept that a failover can lose writes"),
    validation = Rule::new("self.storage.medium != 'None' || !has(self.store.persistence) || self.store.persistence == 'none'").message("store.persistence needs a volume: set it to none, or storage.medium to Volume"),
    validation = Rule::new("!has(self.hibernated) || !self.hibernated || self.storage.medium != 'None' && (!has(self.store.persistence) || self.store.persistence != 'none')").message("hibernated needs a volume, and store.persistence aof or rdb: without them the ring would lose all its data; take a backup and delete the ring instead"),
    validation = Rule::new("!has(oldSelf.hibernated) || !oldSelf.hibernated || (has(self.store.persistence) ? self.store.persistence : 'aof') == (has(oldSelf.store.persistence) ? oldSelf.store.persistence : 'aof')").message("store.persistence cannot be changed in a hibernated ring, because no store would read its files: set hibernated to false, and wait until the ring is ready"),
    validation = Rule::new("!has(self.backup) || !has(self.backup.preferredRack) || self.racks.exists(r, r.name == self.backup.preferredRack)").message("backup.preferredRack is not a rack of the ring: give one of racks[].name, or leave it out"),
    validation = Rule::new("!has(self.refresh) || has(self.backup) && (!has(self.refresh.store) || self.backup.stores.exists(p, p.name == self.refresh.store))").message("refresh needs the store that holds the backups: add it to backup.stores, and name it or leave refresh.store out for the first one"),
    validation = Rule::new("!has(self.refresh) || !has(self.backup) || size(self.backup.schedules) == 0").message("refresh discards this ring's writes, and backup.schedules keeps them: a ring has one or the other, so that no important data is discarded by mistake"),
    validation = Rule::new("!has(self.refresh) || size(self.remoteDatacenters) == 0").message("refresh and remoteDatacenters exclude each other: the other datacenters would keep, and send back, the data that the refresh discards"),
    validation = Rule::new("!has(self.home) || self.home.datacenter == self.datacenter || self.remoteDatacenters.exists(d, d.name == self.home.datacenter)").message("home.datacenter is unknown: name this ring's datacenter, or one of remoteDatacenters"),
    validation = Rule::new("!has(self.home) || self.remoteDatacenters.all(d, has(d.linkSecret))").message("home needs a link to every other datacenter: give each of remoteDatacenters a linkSecret"),
    validation = Rule::new("!has(self.home) || !has(self.consistency.order) || self.consistency.order == 'One'").message("home needs one order, because the other datacenters follow its log: set consistency.order to One, or leave it out"),
    validation = Rule::new("self.remoteDatacenters.all(d, d.name != self.datacenter)").message("remoteDatacenters must not name this cluster's own datacenter: give each datacenter a name of its own")
)]
pub struct DynomiteClusterSpec {
    /// The name of the datacenter that this ring forms or belongs to. It cannot be changed.
    #[serde(default = "default_datacenter")]
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("datacenter cannot be changed: nodes and clients know the ring by it; create another cluster instead"))]
    pub datacenter: String,
    /// The racks. Each rack holds one full copy of the data, so the number of racks is the number
    /// of replicas. Put each rack into its own zone.
    #[schemars(length(min = 1, max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub racks: Vec<RackSpec>,
    /// How many nodes each rack has; the data of a rack is spread over them.
    /// A change moves keys while the ring serves. `kubectl scale` sets this field.
    #[schemars(range(min = 1, max = 128))]
    pub nodes_per_rack: u32,
    /// How keys move when nodesPerRack changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rescale: Option<RescaleSpec>,
    /// The datacenter that orders the writes of all datacenters. Absent: each forwards its writes
    /// to the others, which may miss some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<HomeSpec>,
    /// Other datacenters that hold the same data.
    #[serde(default)]
    #[schemars(length(max = 8), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub remote_datacenters: Vec<RemoteDatacenter>,
    /// How other datacenters reach this ring. If this or home is set, the ring gets a gateway
    /// Service and publishes the Secret `<cluster>-link`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<GatewaySpec>,
    /// How many replicas must agree before a client is answered. It can be changed while the ring
    /// serves.
    #[serde(default)]
    pub consistency: ConsistencySpec,
    /// The Dynomite engine.
    #[serde(default)]
    pub dynomite: EngineSpec,
    /// The store behind each engine.
    #[serde(default)]
    pub store: StoreSpec,
    /// The volumes for the data.
    #[serde(default)]
    pub storage: StorageSpec,
    /// Further settings of the pods.
    #[serde(default)]
    pub pod: PodSpec,
    /// How clients reach the ring. Absent: by a ClusterIP Service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceSpec>,
    /// Passwords and users. Absent: a new ring gets a generated password, and a ring that has served
    /// keeps what it has. A change restarts nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessSpec>,
    /// TLS. Absent: a new ring requires it, and a ring that has served keeps what it has for
    /// clients. A change restarts nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsSpec>,
    /// The sources that may reach the pods. Absent: the operator writes no NetworkPolicy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_policy: Option<NetworkPolicySettings>,
    /// The pods' service mesh. The pods get annotations that make its proxy skip the peer and
    /// operator ports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mesh: Option<ServiceMesh>,
    /// How health is checked.
    #[serde(default)]
    pub health: HealthSpec,
    /// How nodes copy the data of their replicas.
    #[serde(default)]
    pub warm_up: WarmUpSpec,
    /// How replicas are compared with each other.
    #[serde(default)]
    pub compare: CompareSpec,
    /// What to do when no node of a token can prove that its data is complete.
    #[serde(default)]
    pub recovery: RecoverySpec,
    /// Backups. Absent: there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSpec>,
    /// The initial data of a new ring. Absent: the ring starts empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapSpec>,
    /// Restores another ring's latest backup into this one on a schedule. Absent: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refresh: Option<RefreshSpec>,
    /// The DNS domain of the Kubernetes cluster.
    #[serde(default = "default_cluster_domain")]
    #[schemars(length(min = 1, max = 253))]
    pub cluster_domain: String,
    /// `true` keeps the operator from changing anything in this cluster. The nodes keep serving.
    #[serde(default)]
    pub paused: bool,

    /// `true` stops all pods and keeps their volumes. With `false` the ring comes back with its
    /// data. It needs persistence.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hibernated: bool,

    /// When a change may replace healthy pods. The repair of a broken node never waits. Absent: any
    /// time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), extend("x-kubernetes-list-type" = "atomic"))]
    pub maintenance_windows: Vec<MaintenanceWindow>,
}

/// One rack: one full copy of the data.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.name != 'nodes'").message("a rack cannot be called 'nodes': '<cluster>-nodes' is the Service of the peers; choose another name"),
    validation = Rule::new("!has(self.tokens) || self.tokens.all(t, self.tokens.exists_one(u, u == t))").message("racks[].tokens holds a token twice: every node of a rack needs a token of its own")
)]
pub struct RackSpec {
    /// The rack's name. Netflix's Dyno client derives the datacenter from it, so include the
    /// datacenter's name, as in `dc1-a`.
    #[schemars(length(min = 1, max = 50))]
    pub name: String,
    /// The zone its nodes run in, a value of the label
    /// `topology.kubernetes.io/zone`. Absent: the scheduler prefers a zone without a replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub zone: Option<String>,
    /// Labels that the Kubernetes nodes of this rack must carry.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Taints of Kubernetes nodes that the rack's pods tolerate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,
    /// The nodes' tokens, in the order of the pods. Absent: spread evenly, as Netflix's
    /// Dynomite-manager does. They can change only together with nodesPerRack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub tokens: Option<Vec<Token>>,
}

/// Another datacenter that holds the same data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.seeds) ? !has(self.describe) : has(self.describe) || has(self.linkSecret)").message("a remote datacenter names its nodes in seeds, or the URL at which it describes itself in describe: give one of the two, or a linkSecret")
)]
pub struct RemoteDatacenter {
    /// The datacenter's name.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// The URL that lists the datacenter's nodes, such as
    /// `http://node.example:8080/REST/v1/admin/cluster_describe`. Sidecars and Dynomite-manager
    /// both answer there. The operator polls it every few seconds and follows the answer. Use
    /// either this field or `seeds`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub describe: Option<String>,
    /// The datacenter's nodes, each as `host:port:rack:datacenter:token`. Use either this field or
    /// `describe`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 512), inner(length(min = 1, max = 400)))]
    pub seeds: Vec<String>,
    /// A copy, in this namespace, of the Secret `<cluster>-link` that the other ring publishes.
    /// Once this ring has a home, the Secret replaces `seeds` and `describe`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub link_secret: Option<String>,
    /// `true` accepts that the datacenter misses writes for good whenever it restarts or is
    /// unreachable. A new entry needs this, unless the ring has a home.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_missed_writes: bool,
}

/// How many replicas must agree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConsistencySpec {
    /// For reads: `DC_ONE` asks the replica in the client's rack, `DC_QUORUM` a majority of the
    /// racks. `DC_SAFE_QUORUM` is like `DC_QUORUM`, but in a ring without leaders the answers must
    /// also be equal. Absent: `DC_QUORUM`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ConsistencyLevel")]
    pub read: Option<ConsistencyLevel>,
    /// For writes. All replicas are written at every level; the level is how
    /// many must have confirmed before the client is answered. Absent: `DC_QUORUM`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ConsistencyLevel")]
    pub write: Option<ConsistencyLevel>,
    /// One: the writes of a token go through a leader, so locks, counters and queues are correct
    /// across racks. Classical: no leader; each node replicates its own writes, with the lowest
    /// latency. Absent: One, except for memcached or one rack. A change restarts nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<WriteOrder>,
    /// Disk: a write is answered when a majority has it on disk, so it survives a power cut of all
    /// zones. Memory: stores fsync later. Absent: Disk, unless another setting conflicts with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Durability")]
    pub durability: Option<Durability>,
}

/// Where a write is when its client gets the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Durability {
    /// In the stores, which write it to disk later.
    Memory,
    /// On the disks of a majority.
    Disk,
}

/// How the writes of a token reach its replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum WriteOrder {
    /// One replica, the leader, orders the writes.
    One,
    /// Leaderless: each node replicates its own writes.
    Classical,
}

/// The Dynomite engine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("(has(self.settings) && has(self.settings.hash) ? self.settings.hash : 'murmur') == (has(oldSelf.settings) && has(oldSelf.settings.hash) ? oldSelf.settings.hash : 'murmur') && (has(self.settings) && has(self.settings.hash_tag) ? self.settings.hash_tag : '') == (has(oldSelf.settings) && has(oldSelf.settings.hash_tag) ? oldSelf.settings.hash_tag : '')").message("dynomite.settings: hash and hash_tag cannot be changed, because they say which node has which key, and keys would not be found any more; create a ring with the new ones and load a backup into it")
)]
pub struct EngineSpec {
    /// The image with the `dynomite` binary; the operator's own image when
    /// absent. Netflix's engine works too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// CPU and memory of the engine's container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
    /// How long a request may take, milliseconds.
    #[serde(default = "default_timeout_ms")]
    #[schemars(range(min = 10, max = 600_000))]
    pub timeout_milliseconds: u32,
    /// Further keys of `dynomite.yml`, as text or numbers; write "true" and "false"
    /// in quotes. A change restarts the nodes one by one.
    /// `hash` and `hash_tag` cannot be changed.
    #[serde(default, skip_serializing_if = "SettingsSpec::is_empty")]
    #[schemars(with = "BTreeMap<String, String>")]
    pub settings: SettingsSpec,
}

/// The store behind each engine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct StoreSpec {
    /// The kind of store: `redis` is any server that reads a `redis.conf` and supports Redis
    /// replication, `kvrocks` keeps Redis' data types on disk, and `memcached` is a cache for
    /// memcached's clients. It cannot be changed.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self == oldSelf").message("store.kind cannot be changed, because no kind reads the data of another: create a second ring with that kind"))]
    pub kind: StoreKind,
    /// The image with `redis-server`, `kvrocks` or `memcached`, such as the official image. For
    /// kvrocks and memcached, the default value means `apache/kvrocks:2.14.0` and `memcached:1.6`.
    #[serde(default = "default_store_image")]
    #[schemars(length(min = 1, max = 512))]
    pub image: String,
    /// The modules that the stores load. A change restarts the nodes one by one. A module that keys
    /// still need stays loaded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub modules: Vec<super::ModuleSpec>,
    /// CPU and memory of the store's container. The memory limit decides how
    /// much data fits, or how large the caches of Kvrocks are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
    /// The percentage of the memory limit that the data may fill. The rest is for the copies that
    /// the store makes while it sends to a replica or takes a snapshot. For Kvrocks, this is the share
    /// of its caches and write buffers.
    #[serde(default = "default_memory_percent")]
    #[schemars(range(min = 10, max = 90))]
    pub memory_percent: u32,
    /// How much data survives the loss of all replicas: `none`, `rdb` (a periodic snapshot) or
    /// `aof` (every write). Absent: `aof` with a volume, otherwise `none`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persistence: Option<Persistence>,
    /// Further lines of the store's configuration, as text or numbers; write "yes"
    /// and "no" in quotes. Settings that the
    /// store can change while it runs take effect at once; the others restart
    /// the nodes one by one.
    #[serde(default, skip_serializing_if = "SettingsSpec::is_empty")]
    #[schemars(with = "BTreeMap<String, String>")]
    pub settings: SettingsSpec,
}

/// How health is checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HealthSpec {
    /// The time between two checks within the pod, in milliseconds.
    #[serde(default = "default_interval_ms")]
    #[schemars(range(min = 100, max = 60_000))]
    pub interval_milliseconds: u32,
    /// How long one PING may take, milliseconds.
    #[serde(default = "default_check_timeout_ms")]
    #[schemars(range(min = 50, max = 60_000))]
    pub timeout_milliseconds: u32,
    /// How many failed checks in a row make a node unhealthy. A process exit does so at once.
    #[serde(default = "default_failure_threshold")]
    #[schemars(range(min = 1, max = 20))]
    pub failure_threshold: u32,
    /// The period of the readiness probe, seconds.
    #[serde(default = "default_probe_period")]
    #[schemars(range(min = 1, max = 60))]
    pub probe_period_seconds: i32,
}

/// How nodes copy the data of their replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct WarmUpSpec {
    /// How many nodes of the datacenter may copy at once. The other nodes wait in a queue.
    #[serde(default = "default_max_parallel")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 128").message("warmUp.maxParallel must be from 1 to 128: nodes without proven data cannot serve until they have copied it, so at least one must be allowed to copy"))]
    pub max_parallel: u32,
}

/// How the replicas of a token are compared, key by key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CompareSpec {
    /// Whether the replicas are compared at all. Replicas of memcached never are.
    #[serde(default = "yes")]
    pub enabled: bool,
    /// The time between two comparisons of a token, in seconds. A token is also compared soon after
    /// one of its nodes has restarted or copied a replica.
    #[serde(default = "default_compare_interval")]
    #[schemars(range(min = 10, max = 2_592_000))]
    pub interval_seconds: u32,
    /// Whether keys that differ are repaired. The state of the majority of replicas wins. Without a
    /// majority, the value of the first rack that has the key wins.
    #[serde(default = "yes")]
    pub repair: bool,
}

impl Default for CompareSpec {
    fn default() -> Self {
        Self {
            enabled: true,
            interval_seconds: default_compare_interval(),
            repair: true,
        }
    }
}

pub(super) fn yes() -> bool {
    true
}

fn default_compare_interval() -> u32 {
    3600
}

fn default_max_parallel() -> u32 {
    4
}

impl Default for WarmUpSpec {
    fn default() -> Self {
        Self {
            max_parallel: default_max_parallel(),
        }
    }
}

fn default_datacenter() -> String {
    "dc1".into()
}

fn default_cluster_domain() -> String {
    "cluster.local".into()
}

fn default_timeout_ms() -> u32 {
    5000
}

fn default_store_image() -> String {
    StoreKind::default().program().image.into()
}

fn default_memory_percent() -> u32 {
    65
}

fn default_interval_ms() -> u32 {
    500
}

fn default_check_timeout_ms() -> u32 {
    1000
}

fn default_failure_threshold() -> u32 {
    2
}

fn default_probe_period() -> i32 {
    1
}

impl Default for EngineSpec {
    fn default() -> Self {
        Self {
            image: None,
            resources: None,
            timeout_milliseconds: default_timeout_ms(),
            settings: SettingsSpec::default(),
        }
    }
}

impl Default for StoreSpec {
    fn default() -> Self {
        Self {
            kind: StoreKind::default(),
            image: default_store_image(),
            modules: Vec::new(),
            resources: None,
            memory_percent: default_memory_percent(),
            persistence: None,
            settings: SettingsSpec::default(),
        }
    }
}

impl Default for HealthSpec {
    fn default() -> Self {
        Self {
            interval_milliseconds: default_interval_ms(),
            timeout_milliseconds: default_check_timeout_ms(),
            failure_threshold: default_failure_threshold(),
            probe_period_seconds: default_probe_period(),
        }
    }
}
