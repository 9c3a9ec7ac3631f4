//! Takes base backups: the backups on top of which a point-in-time restore replays the archived
//! log.
//!
//! Their names are `RING.base.HASH-N`. The hash is derived from the previous base backup, so a
//! repeated reconcile creates only one object. `N` counts how many base backups in a row were
//! needed soon after the previous one. The backoff grows with `N`.

use std::time::Duration;

use dynomite_api::crd::{BackupPhase, DynomiteBackup, period};
use dynomite_protocol::backoff::doubled;
use dynomite_snapshot::future_times::is_ahead;
use dynomite_snapshot::layout::base_number;
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use super::windows::{self, Reading};
use super::{FailedReplay, chains};
use crate::capabilities::backup::{BackupView, in_order, new_backup};
use crate::helpers::digest;
use crate::plan::{Action, Step};
use crate::turns::backups::{finished_at, is_taken, phase};

/// An archived log below this size never triggers a new base backup, even if it is larger than the
/// data. Such a log is replayed within minutes.
const LOG_BYTES_MIN: u64 = 256 << 20;
const FIRST_BACKOFF: Duration = Duration::from_secs(2);
const FIRST_FAILURE_BACKOFF: Duration = Duration::from_secs(30);
const MAX_BACKOFF: Duration = Duration::from_hours(1);
/// The backoff between base backups is reset if no new one was needed for this long after the
/// backoff ended.
const BACKOFF_RESET_THRESHOLD: SignedDuration = SignedDuration::from_mins(15);

pub(crate) fn take_base(view: &BackupView<'_>, step: &mut Step) {
    let Some(why) = need(view) else {
        return;
    };

    let mut number = 0;
    if let Some((due, next)) = next_attempt(view) {
        if view.now < due {
            return step.wake(due);
        }
        if view.now.duration_since(due) < BACKOFF_RESET_THRESHOLD {
            number = next;
        }
    }
    let id = &view.cluster.id;
    let hash = digest(&(&id.uid, newest(view).and_then(ResourceExt::uid)));
    let name = format!("{}.base.{}-{number}", id.name, &hash[..8]);
    let mut backup = new_backup(view.cluster, &name);
    backup.spec.store = view.cluster.spec.backup_log_store().map(str::to_owned);
    step.act(Action::MakeBackup(Box::new(backup)), why);
}

/// Why point-in-time recovery needs a new base backup now, if it does.
fn need(view: &BackupView<'_>) -> Option<&'static str> {
    let log = view.cluster.spec.backup_log()?;
    if view.underway.restore().is_some()
        || view.observed.backups.values().any(is_taken)
        || chains::obstacle(view, log).is_some()
        || windows::awaits_upload(view)
    {
        return None;
    }
    let Reading::Done(all) = windows::last_read(view) else {
        return None;
    };
    let Some(base) = windows::open(view.ring, all).map(|it| &it.base) else {
        return Some("no window of restorable times is open");
    };
    if FailedReplay::newest(view).is_some_and(|it| it.affects(base)) {
        return Some(
            "a replay of the archive failed, and a newer backup lets restores skip that part",
        );
    }
    let encryption = view.cluster.spec.backup.as_ref()?.encryption.as_ref();
    if base.key_id.as_ref() != encryption.map(|it| &it.key_id) {
        return Some(
            "the encryption key has changed, and restores to later times should not need the old key",
        );
    }
    if base.log_bytes > base.stored_bytes.max(LOG_BYTES_MIN) {
        return Some("the archived log has outgrown the data");
    }
    (view.now.duration_since(base.from) > period(&log.retention)?)
        .then_some("old parts of the log can be deleted only after a newer backup")
}

/// When the backoff allows the next base backup, and the number `N` for its name.
pub(super) fn next_attempt(view: &BackupView<'_>) -> Option<(Timestamp, u32)> {
    let previous = newest(view)?;
    let number = base_number(&previous.spec.cluster, previous.metadata.name.as_ref()?)?;
    let ended = finished_at(previous)?;
    // Apply no backoff if a restore or rescale has interrupted the archived log since the previous
    // base backup. The administrator may soon want to restore again.
    if chains::last_break(view) > Some(ended) {
        return None;
    }
    let first = match phase(previous) {
        Some(BackupPhase::Completed) => FIRST_BACKOFF,
        _ => FIRST_FAILURE_BACKOFF,
    };
    let due = ended
        .checked_add(doubled(first, number, MAX_BACKOFF))
        .ok()?;
    (!is_ahead(ended, view.now)).then_some((due, number.saturating_add(1)))
}

/// Whether the operator has created this backup only as a base for point-in-time recovery.
pub(crate) fn is_base(backup: &DynomiteBackup) -> bool {
    base_number(&backup.spec.cluster, &backup.name_any()).is_some()
}

pub(super) fn newest<'a>(view: &BackupView<'a>) -> Option<&'a DynomiteBackup> {
    in_order(view.observed).into_iter().rfind(|it| is_base(it))
}
