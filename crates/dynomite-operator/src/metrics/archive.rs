//! The archive of the log. Only rings with `spec.backup.log` have these series.

use dynomite_api::crd::{ConditionType, DynomiteClusterStatus, condition};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{ClusterLabels, add};

pub(super) struct ArchiveMetrics {
    pub(super) healthy: Family<ClusterLabels, Gauge>,
    pub(super) window_open: Family<ClusterLabels, Gauge>,
    pub(super) until: Family<ClusterLabels, Gauge>,
    pub(super) replayed: Family<ClusterLabels, Gauge>,
}

impl ArchiveMetrics {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            healthy: add(
                registry,
                "archive_healthy",
                "0 while the archive lags or has no open window; 1 in a following datacenter",
            ),
            replayed: add(
                registry,
                "archive_replayed",
                "1 if the last replay of the archive succeeded, and 0 if it failed; absent before the first",
            ),
            window_open: add(
                registry,
                "archive_window_open",
                "1 while a window of restorable times is open",
            ),
            until: add(
                registry,
                "archive_until_timestamp_seconds",
                "The last restorable time, renewed about once a minute; its age is the archive's lag",
            ),
        }
    }

    pub(super) fn update(&self, labels: &ClusterLabels, status: &DynomiteClusterStatus) {
        let archived = condition(&status.conditions, ConditionType::LogArchived);
        let replayed = condition(&status.conditions, ConditionType::LogReplayed);
        let replayed = replayed.filter(|it| it.status != "Unknown");
        let windows = || status.backup.iter().flat_map(|it| &it.windows);
        for (family, value) in [
            (
                &self.healthy,
                archived.map(|it| i64::from(it.status != "False")),
            ),
            (
                &self.replayed,
                replayed.map(|it| i64::from(it.status == "True")),
            ),
            (
                &self.window_open,
                archived.map(|_| windows().any(|it| it.open).into()),
            ),
            (
                &self.until,
                windows().map(|it| it.until.0.as_second()).max(),
            ),
        ] {
            if let Some(value) = value {
                family.get_or_create(labels).set(value);
            } else {
                family.remove(labels);
            }
        }
    }
}
