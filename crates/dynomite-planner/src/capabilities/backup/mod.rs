//! Runs the lifecycle of a `DynomiteBackup`. It computes the backup's next status from its last
//! status and the nodes' reports.
//!
//! ```text
//!  Pending --id, directory, tokens--> Running --every token Done--> Writing --manifest--> Completed
//!     |                                  |                             |
//!     |                                  +------- Failed(why) <--------+
//!     | waits, within `limits`: no store, no credentials, ring never served
//!
//!  a token:  Waiting --node, attempt--> Running --entry--> Done
//!               ^                          |
//!               +-- next attempt: lost, silent or failed; too often: Failed
//! ```
//!
//! Progress is kept only in the status and in the nodes' reports. A node is told to take a snapshot
//! only after the status records that attempt, so a restarted or a second operator sends the same
//! request.
//!
//! Read the modules in this order: `annotation` or `schedule`, `start`, `snapshot`, `completion`,
//! then `verification` and `retention`. A backup with `spec.time` has `derivation_base` and
//! `derivation` in place of `start` and `snapshot`.

pub(crate) mod annotation;
pub(crate) mod archive;
mod catalog;
pub(crate) mod completion;
pub(crate) mod damaged_backups;
mod derivation;
mod derivation_base;
mod health;
mod limits;
mod progress;
mod retention;
mod schedule;
mod scratch;
pub(crate) mod snapshot;
mod start;
pub(crate) mod url_secrets;
mod verification;

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::Token;
use dynomite_api::annotations::{APP_NAME, LABEL_INSTANCE, LABEL_NAME};
use dynomite_api::contract::BackupPlace;
use dynomite_api::crd::{
    BackupPhase, BackupTokenPhase, DynomiteBackup, DynomiteBackupSpec, DynomiteBackupStatus,
};
use dynomite_snapshot::task::BucketTask;
use jiff::Timestamp;

use crate::objects::{metadata, pairs};
use crate::observed::Observed;
use crate::plan::bucket_tasks::{self, TaskProgress};
use crate::plan::{Pass, Step};
use crate::reason;
use crate::ring::Ring;
use crate::ring::backup_store::{NoPlace, moved, place};
use crate::spec::Cluster;
use crate::turns::Underway;
use crate::turns::backups::is_active;
use annotation::on_annotation;
use completion::{finish, needs_cleaning};
use limits::assign;
use progress::count;
use schedule::on_schedules;
use start::begin;

pub(crate) use catalog::{import, missing_annotations, rebuild};
pub(crate) use completion::{clean, deletion, has_finalizer, needs_finalizer, settle};
pub(crate) use health::{cluster_status, health};
pub(crate) use limits::enforce as enforce_limits;
pub(crate) use progress::{fail, postpone, set_phase};
pub(crate) use retention::retain;
pub(crate) use schedule::tell_reset;
pub(crate) use scratch::{end as end_scratch, release as release_scratch};
pub(crate) use start::queued_behind;
pub(crate) use verification::{verification_of, verify};

pub(crate) struct BackupView<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) observed: &'a Observed,
    pub(crate) ring: &'a Ring<'a>,
    pub(crate) underway: &'a Underway<'a>,
    pub(crate) now: Timestamp,
    /// Whether another part of this reconcile is taking nodes out of service. No snapshot begins
    /// meanwhile.
    pub(crate) moving: bool,
}

impl<'a> BackupView<'a> {
    /// Creates a view with `moving` set to false.
    pub(crate) fn new(
        cluster: &'a Cluster,
        observed: &'a Observed,
        ring: &'a Ring<'a>,
        underway: &'a Underway<'a>,
        now: Timestamp,
    ) -> Self {
        Self {
            cluster,
            observed,
            ring,
            underway,
            now,
            moving: false,
        }
    }

    pub(crate) fn of(pass: &Pass<'a>) -> Self {
        Self::new(
            pass.cluster,
            pass.observed,
            pass.ring,
            pass.underway,
            pass.now,
        )
    }

    /// Has a node of the ring run a task against the bucket, and returns its progress.
    fn order(&self, place: &BackupPlace, task: BucketTask, step: &mut Step) -> TaskProgress<'a> {
        let carriers = bucket_tasks::carriers(self.cluster, self.ring, place);
        bucket_tasks::order(self.observed, &carriers, place, task, self.now, step)
    }
}

/// The snapshots that are already running. They count towards `spec.backup.parallelism`.
#[derive(Default)]
pub(crate) struct Busy {
    /// How many nodes take snapshots.
    nodes: usize,
    /// The tokens of these nodes.
    tokens: BTreeSet<Token>,
}

/// The backups of a ring, oldest first.
pub(crate) fn in_order(observed: &Observed) -> Vec<&DynomiteBackup> {
    sorted(&observed.backups)
}

fn sorted(backups: &BTreeMap<String, DynomiteBackup>) -> Vec<&DynomiteBackup> {
    let mut backups: Vec<&DynomiteBackup> = backups.values().collect();
    backups.sort_by_key(|backup| {
        let meta = &backup.metadata;
        let made = meta.creation_timestamp.as_ref().map(|time| time.0);
        (made, meta.name.clone())
    });
    backups
}

pub(crate) fn status_of(backup: &DynomiteBackup) -> DynomiteBackupStatus {
    backup.status.clone().unwrap_or_default()
}

/// Whether anything is left to do for a backup.
pub(crate) fn is_unsettled(backup: &DynomiteBackup) -> bool {
    let leaving = backup.metadata.deletion_timestamp.is_some() && has_finalizer(backup);
    leaving || needs_cleaning(backup) || is_active(backup)
}

/// Whether any backup of the cluster has work left, so that the operator must read the Secrets of
/// the backup stores.
pub fn backups_need_stores(cluster: &Cluster, backups: &BTreeMap<String, DynomiteBackup>) -> bool {
    let verified = verification::is_verified_now;
    cluster.catalog_asked.is_some()
        || backups
            .values()
            .any(|backup| is_unsettled(backup) || verified(backup))
        || retention::is_wanted(&sorted(backups))
}

pub(crate) fn advance(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    busy: &mut Busy,
    step: &mut Step,
) -> DynomiteBackupStatus {
    let mut status = status_of(backup);
    if matches!(status.phase, None | Some(BackupPhase::Pending)) {
        if backup.spec.time.is_some() {
            derivation_base::choose(view, backup, &mut status, step);
        } else if let Err((reason, why)) = begin(view, backup, &mut status) {
            postpone(&mut status, reason, &why, view.now);
        }
        // Return here, so that the status records the choice before any node acts on it.
        return status;
    }
    if status.cluster_uid != view.cluster.id.uid {
        let message = "the cluster was deleted and created again: create another DynomiteBackup";
        fail(&mut status, reason::CLUSTER_REPLACED, message, view.now);
        return status;
    }
    if let Some(why) = moved(view.cluster, &status) {
        fail(&mut status, reason::STORE_CHANGED, &why, view.now);
        return status;
    }
    if status.phase == Some(BackupPhase::Running) {
        if backup.spec.time.is_some() {
            derivation::run(view, backup, &mut status, step);
        } else {
            run(view, &mut status, busy, step);
        }
    }
    if status.phase == Some(BackupPhase::Writing) {
        finish(view, &mut status, step);
    }
    status
}

/// Advances each token of a running backup.
fn run(view: &BackupView<'_>, status: &mut DynomiteBackupStatus, busy: &mut Busy, step: &mut Step) {
    let place = match place(view.cluster, view.observed, &status.store) {
        Ok(place) => Some(place),
        Err(why @ NoPlace::Credentials(_)) => {
            let (reason, message) = (why.reason(), why.message());
            set_phase(status, BackupPhase::Running, reason, &message, view.now);
            None
        }
        Err(why) => return fail(status, why.reason(), &why.message(), view.now),
    };
    // Fail the backup if a key range has changed its owner since the backup began. A rescale
    // normally waits for backups. But after a stale read from the API server, each may have started
    // without seeing the other.
    let (rescale, begun_with) = (&view.ring.rescale, status.tokens.iter().map(|it| it.token));
    if rescale.desired().is_some() && !begun_with.eq(rescale.ends(&view.ring.tokens)) {
        let message = "a range has moved during the backup, because of a rescale: create another DynomiteBackup";
        return fail(status, reason::RESCALING, message, view.now);
    }
    let id = status.id.clone();
    let taken = status.tokens.iter().any(snapshot::was_taken);
    for token in &mut status.tokens {
        snapshot::follow(view, (&id, taken), token);
    }
    let mut tokens = status.tokens.iter();
    if let Some(given_up) = tokens.find(|token| token.phase == BackupTokenPhase::Failed) {
        let (reason, message) = (given_up.reason.clone(), snapshot::given_up(given_up));
        return fail(status, &reason, &message, view.now);
    }
    if let Some(place) = &place {
        status.credentials.clone_from(&place.credentials);
        assign(view, status, busy, step, place);
        if status.reason == reason::CREDENTIALS_UNKNOWN {
            set_phase(status, BackupPhase::Running, "", "", view.now);
        }
    }
    count(status);
    let mut tokens = status.tokens.iter();
    if tokens.all(|token| token.phase == BackupTokenPhase::Done) {
        set_phase(status, BackupPhase::Writing, "", "", view.now);
    }
}

/// Creates the backups that are requested by the annotation, due by a schedule, or needed for
/// point-in-time recovery.
pub(crate) fn triggers(view: &BackupView<'_>, step: &mut Step) {
    if let Some(name) = &view.cluster.backup_asked {
        on_annotation(view, name, step);
    }
    on_schedules(view, step);
    archive::take_base(view, step);
    archive::rehearse(view, step);
}

pub(crate) fn new_backup(cluster: &Cluster, name: &str) -> DynomiteBackup {
    let spec = DynomiteBackupSpec {
        cluster: cluster.id.name.clone(),
        ..DynomiteBackupSpec::default()
    };
    let mut backup = DynomiteBackup::new(name, spec);
    backup.metadata.namespace = Some(cluster.id.namespace.clone());
    let labels = pairs([(LABEL_NAME, APP_NAME), (LABEL_INSTANCE, &cluster.id.name)]);
    backup.metadata.labels = Some(labels);
    backup.metadata.annotations = Some(metadata::annotations());
    backup
}

#[cfg(test)]
pub(crate) mod tests;
