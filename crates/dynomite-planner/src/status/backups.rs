//! Builds `status.backup` and the conditions about the archived write log, which point-in-time
//! restores use.

use dynomite_api::crd::ClusterBackupStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::StatusInput;
use crate::capabilities::backup::{self, BackupView, archive};
use crate::turns::Underway;

impl StatusInput<'_> {
    pub(super) fn backups(&self) -> Option<ClusterBackupStatus> {
        let mut status = backup::cluster_status(self.cluster, self.observed, self.now)?;
        status.windows = self.of_archive(archive::shown_windows).unwrap_or_default();
        status.last_replayed_at = self.of_archive(archive::last_replay).flatten().map(Time);
        Some(status)
    }

    /// The condition `LogArchived`. It stays unchanged while a node is only briefly unreachable.
    pub(super) fn log_archived(&self) -> Option<(Option<bool>, &'static str, String)> {
        self.of_archive(archive::condition)?
            .filter(|_| !self.calm.keeps_any())
    }

    pub(super) fn log_replayed(&self) -> Option<(Option<bool>, &'static str, String)> {
        self.of_archive(archive::replay_condition)
    }

    fn of_archive<T>(&self, read: impl FnOnce(&BackupView<'_>) -> T) -> Option<T> {
        let (cluster, observed, ring, now) = (self.cluster, self.observed, self.ring, self.now);
        cluster.spec.backup_log()?;
        let underway = Underway::new(cluster, observed, ring, now);
        Some(read(&BackupView::new(
            cluster, observed, ring, &underway, now,
        )))
    }
}
