//! Starts a backup for a past time (a *derived backup*). It finds the base backup and the archived
//! writes that reach the requested time, and records them in the status.

use std::collections::BTreeMap;

use dynomite_api::Token;
use dynomite_api::contract::{BackupPlace, without_url_secrets};
use dynomite_api::crd::{DynomiteBackup, DynomiteBackupStatus, TIME_LATEST};
use dynomite_snapshot::fit::check_kind;
use dynomite_snapshot::log::{Moment, TimeRefusal, TimeSearch};
use dynomite_snapshot::manifest::Manifest;
use dynomite_snapshot::task::{BucketTask, FailureOrigin, TaskOutput};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::damaged_backups::known_damage;
use super::limits::SHORT_WAIT_TIMEOUT;
use super::progress::{fail, postpone};
use super::{BackupView, start};
use crate::plan::Step;
use crate::plan::bucket_tasks::TaskProgress;
use crate::reason;
use crate::ring::backup_store::{NoPlace, named_or_first, source_prefix};

/// How far a user's clock may be ahead of the operator's.
const CLOCK_SKEW_MARGIN: SignedDuration = SignedDuration::from_secs(2);
/// How much longer than the upload interval the next upload of the archive may take to arrive.
const UPLOAD_MARGIN: SignedDuration = SignedDuration::from_secs(40);

/// What to replay for a backup of a past time. It is saved in `status.replay`, so that a restarted
/// operator requests the same replay.
#[derive(Serialize, Deserialize)]
pub(super) struct Replay {
    pub(super) time: Timestamp,
    pub(super) base: Manifest,
    /// For each token of the base backup, the key of the bucket object that describes the token's
    /// archived writes.
    pub(super) heads: BTreeMap<u32, String>,
}

impl Replay {
    pub(super) fn of(status: &DynomiteBackupStatus) -> Option<Self> {
        serde_json::from_str(&status.replay).ok()
    }
}

enum NoBase {
    Searching,
    /// The backup waits, with this reason and message.
    Yet(&'static str, String),
    /// The backup fails, with this reason and message.
    Never(String, String),
}

fn never(reason: &str, message: String) -> NoBase {
    NoBase::Never(reason.to_owned(), message)
}

pub(super) fn choose(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    status: &mut DynomiteBackupStatus,
    step: &mut Step,
) {
    match pin(view, backup, status, step) {
        Err(NoBase::Searching) if status.phase.is_none() => {
            postpone(status, "", "searches the archive for the time", view.now);
        }
        // While the search is repeated, the status keeps the last reason for waiting.
        Ok(()) | Err(NoBase::Searching) => {}
        Err(NoBase::Yet(reason, why)) => postpone(status, reason, &why, view.now),
        Err(NoBase::Never(reason, why)) => fail(status, &reason, &why, view.now),
    }
}

fn pin(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    status: &mut DynomiteBackupStatus,
    step: &mut Step,
) -> Result<(), NoBase> {
    let time = parse(view, backup.spec.time.as_deref().unwrap_or_default())?;
    let log_store = view.cluster.spec.backup_log_store();
    let store = backup.spec.store.as_deref().or(log_store);
    let place = named_or_first(view.cluster, view.observed, store).map_err(|why| match why {
        NoPlace::Credentials(_) => NoBase::Yet(why.reason(), why.message()),
        _ => never(why.reason(), why.message()),
    })?;
    let moment = search(view, backup, &place, time, step)?;
    check_kind(moment.manifest.store_kind(), view.cluster.store.kind)
        .map_err(|misfit| never(reason::DOES_NOT_FIT, misfit.to_string()))?;
    let tokens = moment.manifest.snapshots.iter().map(|it| Token(it.token.0));
    start::record(view, backup, &place, tokens, status)
        .map_err(|(reason, why)| never(reason, why))?;
    let heads = moment.heads.iter();
    let replay = Replay {
        time: moment.time,
        base: moment.manifest.clone(),
        heads: heads.map(|(token, key)| (token.0, key.clone())).collect(),
    };
    status.time = moment.time.to_string();
    status.base.clone_from(&moment.directory);
    // Ignore the error, because a manifest that was parsed can always be serialised.
    status.replay = serde_json::to_string(&replay).unwrap_or_default();
    Ok(())
}

/// Parses `spec.time`. `None` stands for `latest`, the last archived moment.
fn parse(view: &BackupView<'_>, text: &str) -> Result<Option<Timestamp>, NoBase> {
    if text == TIME_LATEST {
        return Ok(None);
    }
    text.parse().map(Some).map_err(|_| {
        let window = view.cluster.status_windows.last().map(|it| {
            format!(
                ". This ring's newest window goes from {} to {}",
                it.from.0, it.until.0
            )
        });
        let why = format!(
            "time {:?} needs a date, a time of day and a zone, as in 2026-11-20T17:03:12.345Z or \
             2026-11-20T18:03:12+01:00, or the word {TIME_LATEST}{}",
            without_url_secrets(text),
            window.unwrap_or_default()
        );
        never(reason::INVALID, why)
    })
}

fn search<'a>(
    view: &BackupView<'a>,
    backup: &DynomiteBackup,
    place: &BackupPlace,
    time: Option<Timestamp>,
    step: &mut Step,
) -> Result<&'a Moment, NoBase> {
    let task = BucketTask::SearchTime(TimeSearch {
        prefix: place.prefix.clone(),
        under: source_prefix(view.cluster, place, backup.spec.source_cluster.as_ref()),
        own_uid: view.cluster.id.uid.clone(),
        damaged: known_damage(view.observed),
        time,
    });
    Err(match view.order(place, task.clone(), step) {
        TaskProgress::Done(TaskOutput::Moment(found)) => match (&**found, time) {
            (Ok(moment), _) => return Ok(moment),
            (Err(TimeRefusal::Later { until }), Some(time))
                if is_due(view, backup, *until, time) =>
            {
                step.withdraw(place, &task);
                let why = format!("waits for the next upload: the archive ends at {until}");
                NoBase::Yet(reason::AWAITS_UPLOAD, why)
            }
            (Err(why), _) => {
                let text = backup.spec.time.as_deref().unwrap_or_default();
                never(reason::TIME_NOT_ARCHIVED, format!("time {text}: {why}"))
            }
        },
        TaskProgress::Done(other) => never(
            reason::UNEXPECTED_ANSWER,
            format!("unexpected answer from the node: {other:?}"),
        ),
        TaskProgress::Running => NoBase::Searching,
        TaskProgress::Failing(error, lasted) => match error.origin {
            FailureOrigin::Content => NoBase::Never(error.reason, error.message),
            FailureOrigin::Refusal if !error.is_denial() || lasted > SHORT_WAIT_TIMEOUT => {
                never(reason::STORE_REFUSES, error.message)
            }
            _ => NoBase::Yet(reason::STORE_UNAVAILABLE, error.message),
        },
    })
}

/// Whether to wait for the next upload of archived writes, because it should cover the requested
/// `time`. The archive currently ends at `until`. The wait ends if no upload arrives within the
/// upload interval plus a margin.
fn is_due(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    until: Timestamp,
    time: Timestamp,
) -> bool {
    let log = view.cluster.spec.backup_log();
    let interval = SignedDuration::from_secs(log.map_or(0, |it| it.interval_seconds.into()));
    // Count the wait from the backup's creation at the earliest. An idle ring rarely updates the
    // archive, and speeds up only when it learns of this backup.
    let may_have_rested = backup.spec.source_cluster.is_none()
        && view.cluster.status_windows.last().is_some_and(|it| it.open);
    let created = backup
        .metadata
        .creation_timestamp
        .as_ref()
        .filter(|_| may_have_rested);
    let since = created.map_or(until, |it| it.0.max(until));
    time.duration_since(view.now) <= CLOCK_SKEW_MARGIN
        && view.now.duration_since(since) <= interval + UPLOAD_MARGIN
}
