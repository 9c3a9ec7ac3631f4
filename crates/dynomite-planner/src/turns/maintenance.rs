//! Decides whether a maintenance window is open. Rolling restarts run only in such a window, so
//! work that needs a rolling restart waits for the window too.

use dynomite_api::crd::BackupSchedule;
use jiff::{SignedDuration, Timestamp};

use crate::spec::Cluster;
use crate::spec::cron::{Due, due};

/// Advice for a user whose request waits for a rolling restart. It says where to follow the
/// restart, or how to open a maintenance window for it.
pub(crate) fn advice(cluster: &Cluster, now: Timestamp) -> String {
    if is_open(cluster, now) {
        return "status.plan of the DynomiteCluster shows the progress of that roll".to_owned();
    }
    format!(
        "that roll waits for a maintenance window, which `kubectl dynomite maintenance {} --namespace {}` opens now",
        cluster.id.name, cluster.id.namespace
    )
}

pub(super) fn is_open(cluster: &Cluster, now: Timestamp) -> bool {
    cluster.spec.maintenance_windows.is_empty()
        || opened_until(cluster).is_some_and(|end| now < end)
        || windows(cluster, now).any(|window| matches!(window, Ok(Due::Now(_))))
}

pub(crate) fn opened_until(cluster: &Cluster) -> Option<Timestamp> {
    cluster.maintenance_until.as_ref()?.parse().ok()
}

/// The state of each maintenance window; `Due::Now` means open. A window is open if its last
/// scheduled start is less than its duration ago.
pub(crate) fn windows(
    cluster: &Cluster,
    now: Timestamp,
) -> impl Iterator<Item = Result<Due, String>> {
    let windows = cluster.spec.maintenance_windows.iter().enumerate();
    windows.map(move |(index, window)| {
        let schedule = BackupSchedule {
            name: format!("spec.maintenanceWindows[{index}]"),
            cron: window.cron.clone(),
            time_zone: window.time_zone.clone(),
            store: None,
            starting_deadline_seconds: None,
            suspend: false,
        };
        let duration = SignedDuration::from_mins(window.duration_minutes.into());
        due(
            &schedule,
            now.checked_sub(duration).unwrap_or(Timestamp::MIN),
            now,
        )
    })
}
