//! Runs *refreshes*: scheduled restores of another ring's latest backup, unless the spec forbids
//! them.
//!
//! The restore's name contains the scheduled time, so each refresh runs once. The status remembers
//! the last scheduled time, even after its restore is deleted. No refresh starts while another
//! restore is unfinished, so it never overtakes a restore that a user requested.

use dynomite_api::annotations::{ANNOTATION_SCHEDULED_FOR, LABEL_SCHEDULE};
use dynomite_api::crd::{
    BackupSchedule, DynomiteRestore, DynomiteRestoreSpec, RefreshSpec, RefreshStatus, RestoreFrom,
    RestorePhase,
};
use dynomite_snapshot::future_times::is_ahead;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::new_restore;
use crate::capabilities::backup::tell_reset;
use crate::observed::Observed;
use crate::plan::{Action, Pass, Step};
use crate::spec::cron::{Due, due, for_status};
use crate::spec::{Cluster, ObjectKind};
use crate::turns::restores::phase;

/// The value of the schedule label on the restores that a refresh creates.
const REFRESH: &str = "refresh";

/// Creates the scheduled restore that is due, and deletes the objects of old scheduled restores.
pub(crate) fn refresh(pass: &Pass<'_>, step: &mut Step) {
    let (cluster, observed, now) = (pass.cluster, pass.observed, pass.now);
    let Some(spec) = cluster.spec.refresh.as_ref().filter(|_| !cluster.deleting) else {
        return;
    };
    prune(cluster, observed, spec, step);
    let recorded = cluster.refreshed.as_ref().map(|status| status.last.0);
    tell_reset(REFRESH, recorded, now, step);
    // Do nothing until the status has a last scheduled time, so that a new schedule does not catch
    // up on times before it was added.
    let Some(last) = last_handled(cluster, observed, now) else {
        return;
    };
    match due(&schedule(spec), last, now) {
        Ok(Due::Now(at)) => {
            let busy = pass.underway.restore().is_some();
            // A ring that has never served gets its first data from spec.bootstrap, not from a
            // refresh.
            if pass.ring.served_since.is_some() && !busy && cluster.restore_asked.is_none() {
                let made = scheduled(cluster, spec, at);
                step.act(Action::MakeRestore(Box::new(made)), "a refresh is due");
            }
        }
        Ok(Due::Later(at)) => step.wake(at),
        Ok(Due::Never) | Err(_) => {}
    }
}

/// Computes `status.refresh`. `None` if the spec schedules no restores.
pub(crate) fn refresh_status(
    cluster: &Cluster,
    observed: &Observed,
    now: Timestamp,
) -> Option<RefreshStatus> {
    let spec = cluster.spec.refresh.as_ref()?;
    let last = last_handled(cluster, observed, now).unwrap_or(now);
    let (next, message) = for_status(due(&schedule(spec), last, now));
    let completed = of_refresh(cluster, observed)
        .into_iter()
        .filter(|restore| phase(restore) == RestorePhase::Completed)
        .filter_map(|restore| Some((restore.status.as_ref()?.completed_at.as_ref()?.0, restore)))
        .max_by_key(|(at, _)| *at);
    let before = cluster.refreshed.as_ref();
    let (name, at) = match completed {
        Some((at, restore)) => (restore.metadata.name.clone(), Some(Time(at))),
        // Keep the previous values, because the last completed `DynomiteRestore` may have been
        // deleted meanwhile.
        None => (
            before.map(|before| before.last_completed.clone()),
            before.and_then(|before| before.last_completed_at.clone()),
        ),
    };
    Some(RefreshStatus {
        last: Time(last),
        next,
        last_completed: name.unwrap_or_default(),
        last_completed_at: at,
        message,
    })
}

fn schedule(spec: &RefreshSpec) -> BackupSchedule {
    BackupSchedule {
        name: REFRESH.to_owned(),
        cron: spec.cron.clone(),
        time_zone: spec.time_zone.clone(),
        starting_deadline_seconds: spec.starting_deadline_seconds,
        suspend: spec.suspend,
        store: None,
    }
}

fn scheduled(cluster: &Cluster, spec: &RefreshSpec, at: Timestamp) -> DynomiteRestore {
    let name = cluster.scheduled_name(REFRESH, at);
    let request = DynomiteRestoreSpec {
        cluster: cluster.id.name.clone(),
        store: spec.store.clone(),
        from: RestoreFrom {
            latest: Some(true),
            ..RestoreFrom::default()
        },
        source_cluster: Some(spec.source_cluster.clone()),
        remove_expiry: spec.remove_expiry,
        ..DynomiteRestoreSpec::default()
    };
    let mut restore = new_restore(cluster, name, request);
    let labels = restore.metadata.labels.get_or_insert_default();
    labels.insert(LABEL_SCHEDULE.to_owned(), REFRESH.to_owned());
    let annotations = restore.metadata.annotations.get_or_insert_default();
    annotations.insert(ANNOTATION_SCHEDULED_FOR.to_owned(), at.to_string());
    restore
}

/// The restores that `spec.refresh` has created for this cluster, sorted by their scheduled time.
fn of_refresh<'a>(cluster: &Cluster, observed: &'a Observed) -> Vec<&'a DynomiteRestore> {
    let ours = |restore: &&DynomiteRestore| {
        let label = restore.labels().get(LABEL_SCHEDULE);
        let mut owners = restore.owner_references().iter();
        label.is_some_and(|of| of == REFRESH) && owners.any(|o| o.uid == cluster.id.uid)
    };
    let mut all: Vec<&DynomiteRestore> = observed.restores.values().filter(ours).collect();
    all.sort_by_key(|restore| time_of(restore));
    all
}

/// The scheduled time of a restore.
fn time_of(restore: &DynomiteRestore) -> Option<Timestamp> {
    let text = restore.annotations().get(ANNOTATION_SCHEDULED_FOR)?;
    text.parse().ok()
}

fn last_handled(cluster: &Cluster, observed: &Observed, now: Timestamp) -> Option<Timestamp> {
    let known = cluster.refreshed.as_ref().map(|status| status.last.0);
    // Ignore a last run that is recorded in the future. A scheduled restore overwrites data, so a
    // wrong clock must not start one at an unplanned time.
    if known.is_some_and(|at| is_ahead(at, now)) {
        return None;
    }
    let made = of_refresh(cluster, observed)
        .into_iter()
        .filter_map(time_of);
    made.filter(|at| !is_ahead(*at, now)).chain(known).max()
}

/// Deletes the oldest finished restores, so that at most `keep` remain.
fn prune(cluster: &Cluster, observed: &Observed, spec: &RefreshSpec, step: &mut Step) {
    let mut ended = of_refresh(cluster, observed);
    ended.retain(|restore| phase(restore).is_final());
    let keep = usize::try_from(spec.keep).unwrap_or(usize::MAX);
    let surplus = ended.len().saturating_sub(keep);
    for restore in &ended[..surplus] {
        if restore.metadata.deletion_timestamp.is_none() {
            let why = "newer refreshes have ended since";
            step.delete(ObjectKind::DynomiteRestore, &restore.metadata, false, why);
        }
    }
}
