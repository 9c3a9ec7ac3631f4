//! The refresh of a test ring: the latest backup of another ring, restored on a schedule.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup_spec::default_time_zone;
use super::restore::SourceCluster;

/// Replaces this ring's data with the latest backup of another ring, on a schedule. Each refresh
/// discards all writes to this ring, so use it only for test rings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct RefreshSpec {
    /// The ring that takes the backups. It must be a different ring.
    pub source_cluster: SourceCluster,
    /// The backup store, a name in spec.backup.stores. Absent: the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub store: Option<String>,
    /// The schedule, in the five fields of cron: minute, hour, day of the month, month, day of the
    /// week. For example, 0 5 * * 1 is every Monday at 05:00. Or @hourly, @daily, @weekly, @monthly
    /// or @yearly.
    #[schemars(length(max = 120))]
    pub cron: String,
    /// The time zone of cron, as in Europe/Berlin.
    #[serde(default = "default_time_zone")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: String,
    /// How many seconds late a missed refresh may still begin. Refreshes are missed while the
    /// operator is down, another restore runs, or the refresh is suspended. Only one is done,
    /// however many were missed. Absent: no deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 31_536_000))]
    pub starting_deadline_seconds: Option<i64>,
    /// true suspends the refresh: no new refresh begins.
    #[serde(default)]
    pub suspend: bool,
    /// true restores every key without its TTL, including keys that have expired since the backup.
    /// Hash fields keep their TTL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remove_expiry: bool,
    /// How many finished DynomiteRestores of the refresh are kept.
    #[serde(default = "default_keep")]
    #[schemars(range(min = 1, max = 100))]
    pub keep: u32,
}

fn default_keep() -> u32 {
    3
}

/// The state of the scheduled restores of spec.refresh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RefreshStatus {
    /// The last scheduled time that the operator has handled. Initially, the time when it first saw
    /// the refresh.
    pub last: Time,
    /// The next scheduled time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Time>,
    /// The DynomiteRestore of the last completed refresh.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_completed: String,
    /// When that refresh was completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_completed_at: Option<Time>,
    /// The problem with the refresh; empty when there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}
