//! The times at which the operator may replace healthy pods.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup_spec::default_time_zone;

/// A recurring period for rolling restarts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// When the window opens, in the five fields of cron. For example, 0 2 * * SAT is every
    /// Saturday at 02:00.
    #[schemars(length(max = 120))]
    pub cron: String,

    /// How many minutes it stays open. An unfinished restart continues in the next window.
    #[schemars(range(min = 1, max = 10_080))]
    pub duration_minutes: u32,

    /// The time zone of cron, as in Europe/Berlin. Absent: UTC.
    #[serde(default = "default_time_zone")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: String,
}
