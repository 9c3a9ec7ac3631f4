//! Computes the status of point-in-time recovery: `backup.windows` and the condition `LogArchived`.
//! A *window* is a period in which every moment can be restored.

use dynomite_api::crd::{BackupPhase, RestoreWindow};
use dynomite_snapshot::log::Window;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::windows::{self, Growth, Reading};
use super::{FailedReplay, bases, chains, rehearsal};
use crate::capabilities::backup::{BackupView, status_of};
use crate::reason;
use crate::turns::backups::{is_taken, phase};

/// The most windows that the status lists. Older windows can still be restored.
const WINDOWS_MAX: usize = 100;
/// How often the status updates the end of the window that is still growing. Each update costs a
/// write to the API server.
const WINDOW_UPDATE_INTERVAL_SECONDS: i64 = 60;

/// The restorable periods to show in the status. The previous values stay until the bucket has been
/// read.
pub(crate) fn shown_windows(view: &BackupView<'_>) -> Vec<RestoreWindow> {
    let Some(log) = view.cluster.spec.backup_log() else {
        return Vec::new();
    };
    let previous = &view.cluster.status_windows;
    if chains::is_stopping(view) {
        return previous.iter().map(|it| at_hibernation(view, it)).collect();
    }
    let Reading::Done(all) = windows::last_read(view) else {
        return previous.clone();
    };
    let recent =
        view.now.as_second() - WINDOW_UPDATE_INTERVAL_SECONDS - i64::from(log.interval_seconds);
    // When hibernation is requested, update the window at once: any report may be the last before
    // the nodes stop.
    let is_recent =
        |it: &RestoreWindow| it.until.0.as_second() > recent && !view.cluster.spec.hibernated;
    let newest = &all[all.len().saturating_sub(WINDOWS_MAX)..];
    let shown = newest.iter().filter_map(|window| {
        let mut is = shown(view, window)?;
        let was = previous.iter().find(|it| it.open && it.from == is.from);
        match (windows::growth(view.ring, window), was) {
            (Growth::Reached(_), Some(was)) if is_recent(was) => is = was.clone(),
            (Growth::Reached(_) | Growth::Unknown, Some(was)) => {
                (is.until.0, is.open) = (is.until.0.max(was.until.0), true);
            }
            _ => {}
        }
        Some(is).filter(|it| it.from <= it.until)
    });
    shown.collect()
}

/// Updates a restorable period while the ring hibernates. No node is left to list the bucket, so a
/// period that was still growing ends at the time that the nodes last reported.
fn at_hibernation(view: &BackupView<'_>, window: &RestoreWindow) -> RestoreWindow {
    let reached = windows::ends(view.ring)
        .map(|it| Some(it?.reach().as_second()))
        .min()
        .flatten();
    let reached = reached
        .filter(|_| window.open)
        .and_then(|it| Timestamp::from_second(it).ok());
    RestoreWindow {
        from: window.from.clone(),
        until: Time(reached.map_or(window.until.0, |it| it.max(window.until.0))),
        open: window.open && view.ring.all().any(|it| it.pod.is_some()),
    }
}

/// Converts a restorable period to whole seconds for the status. Its start is rounded up and its
/// end down, so a very short period may end before it begins.
fn shown(view: &BackupView<'_>, window: &Window) -> Option<RestoreWindow> {
    let (until, open) = match windows::growth(view.ring, window) {
        Growth::Reached(until) => (until, true),
        Growth::Ended | Growth::Unknown => (window.until, false),
    };
    let from = window.from.as_second() + i64::from(window.from.subsec_nanosecond() > 0);
    Some(RestoreWindow {
        from: Time(Timestamp::from_second(from).ok()?),
        until: Time(Timestamp::from_second(until.as_second()).ok()?),
        open,
    })
}

/// The status, reason and message of the condition `LogArchived`. `None` leaves the condition
/// unchanged, for example while the bucket is being read.
pub(crate) fn condition(view: &BackupView<'_>) -> Option<(Option<bool>, &'static str, String)> {
    let obstacle = chains::obstacle(view, view.cluster.spec.backup_log()?);
    let (reason, message) = match (obstacle, windows::last_read(view)) {
        (Some((reason @ (reason::FOLLOWS_HOME | reason::HIBERNATED), message)), _) => {
            return Some((None, reason, message));
        }
        (Some((reason, message)), Reading::Failed(why)) => (
            reason,
            format!("{message}. The archive cannot be listed: {why}"),
        ),
        (Some(obstacle), _) => obstacle,
        (None, Reading::Pending) => return None,
        (None, Reading::Failed(why)) => (
            reason::ARCHIVE_UNREAD,
            format!("the archive cannot be listed: {why}"),
        ),
        (None, Reading::Done(all)) => match restorable(view, all) {
            Ok(message) => return Some((Some(true), reason::ARCHIVING, message)),
            Err(why) => (
                reason::AWAITING_BASE,
                format!("{why}: {}", awaited_base(view)),
            ),
        },
    };
    Some((Some(false), reason, message))
}

/// Describes which times up to the present can be restored. An error says why a new base backup is
/// needed first.
fn restorable(view: &BackupView<'_>, all: &[Window]) -> Result<String, String> {
    let (base, open) = windows::open(view.ring, all)
        .and_then(|it| Some((&it.base, shown(view, it)?)))
        .filter(|(_, it)| it.from <= it.until)
        .ok_or("no window is open")?;
    // Ignore the operator's own test replays here, because only the condition `LogReplayed` reports
    // their outcome.
    match FailedReplay::newest_among(view, |it| !rehearsal::is_rehearsal(it)) {
        Some(failed) if failed.affects(base) => Err(format!(
            "DynomiteBackup {} could not replay the archive, so new writes need a new base backup",
            failed.name
        )),
        Some(failed) if failed.started >= open.from.0 => Ok(format!(
            "every time from {} on can be restored. Earlier times may fail, because DynomiteBackup {} could not replay the archive",
            base.from, failed.name
        )),
        _ => Ok(format!(
            "every time from {} on can be restored",
            open.from.0
        )),
    }
}

fn awaited_base(view: &BackupView<'_>) -> String {
    if let Some(running) = view.observed.backups.values().find(|it| is_taken(it)) {
        return format!("waits for DynomiteBackup {}", running.name_any());
    }
    if windows::awaits_upload(view) {
        return "waits for the first upload after the last backup".to_owned();
    }
    match bases::newest(view).filter(|it| phase(it) == Some(BackupPhase::Failed)) {
        Some(failed) => format!(
            "DynomiteBackup {} has failed, and another follows after a backoff: {}",
            failed.name_any(),
            status_of(failed).message
        ),
        None => match bases::next_attempt(view).filter(|(due, _)| *due > view.now) {
            Some((due, _)) => format!(
                "windows have ended often, so the next backup waits until {due}. A backup that you take opens a window at once"
            ),
            None => "the operator takes a backup, for which each token needs a ready follower"
                .to_owned(),
        },
    }
}
