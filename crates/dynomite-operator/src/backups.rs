//! The `DynomiteBackup` as a dependent resource of its cluster.

use dynomite_api::annotations::BACKUP_FINALIZER;
use dynomite_api::crd::{BackupDeletionPolicy, DynomiteBackup};
use dynomite_planner::{Orphaned, orphaned_backup};
use jiff::Timestamp;
use serde::Serialize;

use crate::api_watches::Watches;
use crate::dependents::Dependent;
use crate::watch_cache::Index;

impl Dependent for DynomiteBackup {
    const FINALIZER: &'static str = BACKUP_FINALIZER;

    fn index(watches: &Watches) -> &Index<Self> {
        &watches.backups
    }

    fn cluster(&self) -> &str {
        &self.spec.cluster
    }

    fn is_new(&self) -> bool {
        self.status.is_none()
    }

    fn orphaned(&self, now: Timestamp) -> Orphaned<impl Serialize + Send + Sync> {
        orphaned_backup(self, now)
    }

    fn leaves(&self) -> Option<String> {
        let status = self.status.as_ref()?;
        let goes = self.spec.deletion_policy == BackupDeletionPolicy::Delete;
        (goes && !status.directory.is_empty()).then(|| {
            format!(
                "its cluster is gone, and with it what opens the store: {} stays there when this is \
                 deleted",
                status.directory
            )
        })
    }
}
