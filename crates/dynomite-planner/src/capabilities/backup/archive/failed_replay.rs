//! Tracks damage in the ring's own archive of writes. Such damage is only noticed when a replay of
//! the archive fails.
//!
//! ```text
//!  base ──────── damage ──────── failed replay ── new base ────────▶
//!      restorable      └────── not restorable ───┘        restorable
//! ```
//!
//! Where the damage ends is unknown. But the replay read only objects that were uploaded before it
//! started, so the damage lies among those. A replay from a later base backup needs none of them.

use dynomite_api::crd::{BackupPhase, DynomiteBackup, DynomiteBackupStatus};
use dynomite_snapshot::future_times::is_ahead;
use dynomite_snapshot::log::Base;
use jiff::Timestamp;

use super::windows;
use crate::capabilities::backup::BackupView;
use crate::capabilities::backup::damaged_backups::{DAMAGE, known_damage};

/// The failure reason when the temporary store that replays the archive rejects an archived write.
/// Every later replay that includes that write fails too.
const WRITE_REJECTED: &str = "WriteRejected";

pub(crate) struct FailedReplay<'a> {
    /// The name of the `DynomiteBackup` whose replay failed.
    pub(crate) name: &'a str,
    pub(super) started: Timestamp,
}

impl<'a> FailedReplay<'a> {
    pub(crate) fn newest(view: &BackupView<'a>) -> Option<Self> {
        Self::newest_among(view, |_| true)
    }

    pub(super) fn newest_among(
        view: &BackupView<'a>,
        counts: fn(&DynomiteBackup) -> bool,
    ) -> Option<Self> {
        let failed = view.observed.backups.iter().filter_map(|(name, backup)| {
            let status = backup.status.as_ref().filter(|_| counts(backup))?;
            let (reason, started) = (status.reason.as_str(), status.started_at.as_ref()?.0);
            let is_damage = status.phase == Some(BackupPhase::Failed)
                && (DAMAGE.contains(&reason) || reason == WRITE_REJECTED);
            let is_own = replays_own_archive(view, status);
            (is_damage && is_own && !is_ahead(started, view.now)).then_some(Self { name, started })
        });
        failed.max_by_key(|it| it.started)
    }

    /// Whether a replay from this base backup may run into the damage.
    pub(super) fn affects(&self, base: &Base) -> bool {
        base.directory.id.started() <= self.started
    }

    /// Whether a usable base backup was started after the failed replay. This reads the statuses of
    /// the backups instead of the bucket, so that a restore need not wait for a listing of the
    /// bucket.
    pub(crate) fn has_later_base(&self, view: &BackupView<'_>) -> bool {
        let damaged = known_damage(view.observed);
        let is_base = |status: &&DynomiteBackupStatus| {
            let positions = windows::log_times(status).count();
            positions > 0
                && positions == status.tokens.len()
                && !damaged.contains(&status.directory)
        };
        let bases = windows::completed(view).filter(is_base);
        bases
            .flat_map(|it| &it.started_at)
            .any(|it| it.0 > self.started)
    }
}

pub(super) fn replays_own_archive(view: &BackupView<'_>, status: &DynomiteBackupStatus) -> bool {
    Some(status.store.as_str()) == view.cluster.spec.backup_log_store()
        && status.base.split('/').any(|it| it == view.cluster.id.uid)
}
