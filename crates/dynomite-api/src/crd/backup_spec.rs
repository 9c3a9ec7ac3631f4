//! When backups of a cluster are taken, how long they are kept, and which backup a ring begins with.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup_store::BackupStore;
use super::restore::RestoreFrom;
use crate::contract::SnapshotSource;

/// Backups of a cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.schedules.all(s, !has(s.store) || self.stores.exists(p, p.name == s.store))").message("backup.schedules[].store is unknown: add it to backup.stores, or leave it out for the first one"),
    validation = Rule::new("!has(self.bandwidthLimit) || (isQuantity(string(self.bandwidthLimit)) && quantity(string(self.bandwidthLimit)).compareTo(quantity('64Ki')) >= 0)").message("backup.bandwidthLimit is bytes per second, at least 64Ki, such as 50Mi: a slower copy would not end before the next one begins")
)]
pub struct BackupSpec {
    /// The buckets or volumes for backups. The first is the default. For independent copies, use
    /// different vendors and give each its own schedule.
    #[schemars(length(min = 1, max = 8), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub stores: Vec<BackupStore>,
    /// Schedules for automatic backups.
    #[serde(default)]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub schedules: Vec<BackupSchedule>,
    /// true suspends all schedules. Backups that you request are still taken, and running backups
    /// continue.
    #[serde(default)]
    pub suspend: bool,
    /// How long backups are kept. Absent: for ever. The newest good backup in each backup store is
    /// never deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<BackupRetention>,
    /// Archives every write, so that a restore can go back to any time. Absent: no archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<super::BackupLog>,
    /// Verifies backups by loading each in a temporary pod. If log is set, a replay is tested too.
    /// Absent: only backups that set spec.verify are verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify: Option<BackupVerify>,
    /// A volume claim for the pod that verifies backups and replays logs. Absent: it uses its
    /// machine's disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scratch_volume: Option<ScratchVolume>,
    /// The limit in bytes per second for each node that takes, verifies or restores a backup, such
    /// as 50Mi. Absent: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth_limit: Option<Quantity>,
    /// How many nodes of the ring may take a snapshot at the same time.
    #[serde(default = "default_parallelism")]
    #[schemars(range(min = 1, max = 128))]
    pub parallelism: u32,
    /// The rack that takes the snapshots if it can. When one of its nodes cannot, a node of the
    /// same token in another rack does. Absent: the last rack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 50))]
    pub preferred_rack: Option<String>,
    /// How snapshots are compressed.
    #[serde(default)]
    pub compression: BackupCompression,
    /// Encrypts snapshots before they leave the node. Absent: they are stored unencrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<BackupEncryption>,
    /// How a node gets its snapshot. Replication reads the store's replication stream, and needs no
    /// disk. File has the store save a file first; use it for slow object storage, so that the
    /// store does not wait for the upload.
    #[serde(default)]
    pub source: SnapshotSource,
    /// The ServiceAccount of the ring's pods, for clouds that derive a pod's identity from it. The
    /// pods get no token for the Kubernetes API. Absent: the namespace's default ServiceAccount. A
    /// change replaces the pods one by one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
}

/// A schedule for automatic backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupSchedule {
    /// The schedule's name. The names of its backups contain it.
    #[schemars(length(min = 1, max = 40))]
    pub name: String,
    /// The schedule, in the five fields of cron: minute, hour, day of the month, month, day of the
    /// week. For example, 30 2 * * * is every night at 02:30. Or @hourly, @daily, @weekly, @monthly
    /// or @yearly.
    #[schemars(length(max = 120))]
    pub cron: String,
    /// The time zone of cron, as in Europe/Berlin. Absent: UTC.
    #[serde(default = "default_time_zone")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: String,
    /// How many seconds late a missed backup may still begin. Backups are missed while the operator
    /// is down or the schedule is suspended. Only one is taken, however many were missed. Absent:
    /// no deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 31_536_000))]
    pub starting_deadline_seconds: Option<i64>,
    /// true suspends this schedule: it starts no new backups.
    #[serde(default)]
    pub suspend: bool,
    /// The backup store. Absent: the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub store: Option<String>,
}

/// How long backups are kept. A backup stays as long as any rule keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.count) || has(self.age)").message("backup.retention needs count, age or both: leave retention out to keep backups for ever")
)]
pub struct BackupRetention {
    /// Keep this many of the newest backups in each backup store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub count: Option<u32>,
    /// Keep backups up to this age, as in 12h, 30d, 30 days or 8w.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub age: Option<String>,
}

/// Verifies the newest backup in each backup store, one at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupVerify {
    /// The least time between two verifications in a backup store, as in 24h, 7d or 1w. Absent:
    /// verify every completed backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub interval: Option<String>,
}

/// The volume claim of the temporary pod that verifies backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScratchVolume {
    /// Its StorageClass. Absent: storage.className.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub class_name: Option<String>,
}

/// How snapshots are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BackupCompression {
    /// No further compression: snapshots stay as the store writes them.
    None,
    /// Zstandard, which costs little and achieves most of the possible saving.
    #[default]
    Zstd,
}

/// Encrypts snapshots before they leave the node, by AES-256-GCM.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupEncryption {
    /// The Secret with the keys, in the cluster's namespace. Each entry is a key: its name is the
    /// key's id, its value 32 random bytes. Keep the keys of old backups: a backup cannot be read
    /// without its key.
    #[schemars(length(min = 1, max = 253))]
    pub key_secret: String,
    /// The id of the key for new backups.
    #[schemars(length(min = 1, max = 253))]
    pub key_id: String,
}

/// The initial data of a new cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapSpec {
    /// The backup to start from. Absent: the ring starts empty. A ring that has already served
    /// ignores this field; use a DynomiteRestore for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_from: Option<BootstrapRestore>,
}

/// The backup that a new cluster begins with.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapRestore {
    /// The backup store, a name in spec.backup.stores. Absent: the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub store: Option<String>,
    /// The backup to restore.
    pub from: RestoreFrom,
    /// The cluster that took the backup, if it has another name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_cluster: Option<super::restore::SourceCluster>,
    /// true restores every key without its TTL, including keys that have expired since the backup.
    /// Hash fields keep their TTL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remove_expiry: bool,
}

fn default_parallelism() -> u32 {
    4
}

pub(super) fn default_time_zone() -> String {
    "UTC".into()
}

impl BackupSpec {
    /// The backup store with that name, or the first one for `None`.
    pub fn store(&self, name: Option<&str>) -> Option<&BackupStore> {
        match name {
            Some(name) => self.stores.iter().find(|store| store.name == name),
            None => self.stores.first(),
        }
    }
}
