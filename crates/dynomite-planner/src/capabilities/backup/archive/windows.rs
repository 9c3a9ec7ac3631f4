//! Works out the *windows*: the periods in which every moment can be restored. It reads them from
//! the bucket whenever they may have changed, and extends them with the progress that the nodes
//! report.

use dynomite_api::Token;
use dynomite_api::contract::ChainEnd;
use dynomite_api::crd::{BackupPhase, DynomiteBackupStatus};
use dynomite_snapshot::future_times::is_ahead;
use dynomite_snapshot::log::{Window, WindowsOrder};
use dynomite_snapshot::manifest::Snapshot;
use dynomite_snapshot::task::{BucketTask, TaskOutput};
use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;

use super::{chains, hour};
use crate::capabilities::backup::BackupView;
use crate::capabilities::backup::damaged_backups::known_damage;
use crate::helpers::digest;
use crate::plan::Step;
use crate::plan::bucket_tasks::TaskProgress;
use crate::ring::Ring;
use crate::ring::backup_store::{own_ring, place};
use crate::turns::backups::is_derived;

/// How long the bucket may be unavailable before the status says so.
const BUCKET_OUTAGE_THRESHOLD: SignedDuration = SignedDuration::from_mins(1);

pub(super) enum Reading<'a> {
    Pending,
    Failed(String),
    Done(&'a [Window]),
}

/// The restorable periods as last read from the bucket. This starts no new read, which is left to
/// `attend`.
pub(super) fn last_read<'a>(view: &BackupView<'a>) -> Reading<'a> {
    read(view, &mut Step::default())
}

pub(super) fn read<'a>(view: &BackupView<'a>, step: &mut Step) -> Reading<'a> {
    let store = view.cluster.spec.backup_log_store().unwrap_or_default();
    let place = match place(view.cluster, view.observed, store) {
        Ok(place) => place,
        Err(why) => return Reading::Failed(why.message()),
    };
    let ring = match own_ring(view.cluster, &place) {
        Ok(ring) => ring,
        Err(why) => return Reading::Failed(why.to_string()),
    };
    let order = WindowsOrder {
        ring,
        damaged: known_damage(view.observed),
        round: round(view),
    };
    match view.order(&place, BucketTask::Windows(order), step) {
        TaskProgress::Done(TaskOutput::Windows(windows)) => Reading::Done(windows),
        TaskProgress::Failing(error, lasted)
            if !error.is_transient() || lasted > BUCKET_OUTAGE_THRESHOLD =>
        {
            Reading::Failed(error.message)
        }
        _ => Reading::Pending,
    }
}

/// A hash of everything that can change the restorable periods, apart from their steady growth.
/// When the hash changes, the bucket is read again.
fn round(view: &BackupView<'_>) -> i64 {
    let names: Vec<_> = ends(view.ring).map(|it| Some(&it?.name)).collect();
    let backups: Vec<_> = completed(view).map(|it| &it.id).collect();
    let mut tasks = view.observed.bucket_tasks.values();
    let is_trimmed = tasks.any(|it| matches!(it.result, Some(Ok(TaskOutput::Retained(_)))));
    let facts = digest(&(names, backups, awaits_upload(view), hour(view), is_trimmed));
    i64::from_str_radix(&facts[..15], 16).unwrap_or_default()
}

/// The completed backups on top of which the archived log may be replayed.
pub(super) fn completed<'a>(
    view: &BackupView<'a>,
) -> impl Iterator<Item = &'a DynomiteBackupStatus> {
    let store = view.cluster.spec.backup_log_store();
    let taken = view.observed.backups.values().filter(|it| !is_derived(it));
    taken.flat_map(|it| &it.status).filter(move |it| {
        it.phase == Some(BackupPhase::Completed) && Some(it.store.as_str()) == store
    })
}

/// Whether some token's archived writes do not reach beyond the newest backup yet. That backup can
/// serve for point-in-time recovery only once the writes of all tokens do.
pub(super) fn awaits_upload(view: &BackupView<'_>) -> bool {
    let newest = completed(view).max_by_key(|it| it.completed_at.clone());
    let times = newest.into_iter().flat_map(log_times);
    let begins = times.filter(|it| !is_ahead(*it, view.now)).max();
    ends(view.ring).flatten().any(|it| Some(it.until) <= begins)
}

/// The times of those snapshots in a backup that record a log position, from which a replay can
/// start.
pub(super) fn log_times(status: &DynomiteBackupStatus) -> impl Iterator<Item = Timestamp> {
    let entries = status.tokens.iter().flat_map(|it| &it.entry);
    entries.filter_map(|it| Some(Snapshot::deserialize(it).ok()?.log?.time))
}

pub(super) fn ends<'a>(ring: &Ring<'a>) -> impl Iterator<Item = Option<&'a ChainEnd>> {
    let groups = ring.tokens.by_ordinal.iter();
    groups.map(|it| chains::newest(ring, *it))
}

#[derive(Clone, Copy)]
pub(super) enum Growth {
    /// All tokens are still adding archived writes to this restorable period, and have reached this
    /// time.
    Reached(Timestamp),
    Ended,
    /// The replicas of some token do not report how far they have archived.
    Unknown,
}

pub(super) fn growth(ring: &Ring<'_>, window: &Window) -> Growth {
    if window.base.is_cut || ring.home.is_followed() || ring.rescale.is_changing() {
        return Growth::Ended;
    }
    let mut ends = Vec::new();
    for (group, name) in &window.base.chains {
        let (end, name) = (chains::newest(ring, Token(group.0)), name.to_string());
        if end.is_some_and(|it| it.name > name) {
            return Growth::Ended;
        }
        ends.push(end.filter(|it| it.name == name).map(ChainEnd::reach));
    }
    ends.into_iter()
        .min()
        .flatten()
        .map_or(Growth::Unknown, |it| Growth::Reached(it.max(window.until)))
}

pub(super) fn open<'a>(ring: &Ring<'_>, windows: &'a [Window]) -> Option<&'a Window> {
    windows
        .iter()
        .rfind(|it| matches!(growth(ring, it), Growth::Reached(_)))
}
