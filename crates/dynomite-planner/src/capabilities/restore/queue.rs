//! Computes the statuses of the restores that do not run, because they wait for the active restore
//! or have run before. `turns/restores.rs` decides which restore is active.

use dynomite_api::annotations::ANNOTATION_BEGUN;
use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase};
use jiff::Timestamp;

use super::interruption::abort;
use super::phases::Phases;
use crate::observed::Observed;
use crate::reason;
use crate::spec::Cluster;
use crate::turns::restore_mark::{marked_end, was_begun};
use crate::turns::restores::{is_open, phase};

/// The restores that wait for the active restore, with their new statuses.
pub(crate) fn queued<'a>(
    cluster: &Cluster,
    observed: &'a Observed,
    active: &DynomiteRestore,
    now: Timestamp,
) -> Vec<(&'a DynomiteRestore, DynomiteRestoreStatus)> {
    let name = active.metadata.name.as_deref().unwrap_or_default();
    let message = format!("waits until DynomiteRestore {name} has ended");
    let waits = |restore: &&DynomiteRestore| {
        let said = restore.status.as_ref().map(|status| &status.message);
        restore.metadata.name != active.metadata.name
            && phase(restore) == RestorePhase::Pending
            && is_open(cluster, observed, restore)
            && (restore.spec.abort || said != Some(&message))
    };
    let waiting = observed.restores.values().filter(waits);
    waiting
        .map(|restore| {
            let mut status = restore.status.clone().unwrap_or_default();
            if restore.spec.abort {
                abort(&mut status, now);
            } else {
                status.set_phase(RestorePhase::Pending, reason::QUEUED, &message, now);
                status.waiting_since = None;
            }
            (restore, status)
        })
        .collect()
}

/// The restores that have run before but lost their status, with their final statuses. They must
/// not run again.
pub(crate) fn done_before<'a>(
    cluster: &Cluster,
    observed: &'a Observed,
    now: Timestamp,
) -> Vec<(&'a DynomiteRestore, DynomiteRestoreStatus)> {
    let stays = |restore: &&DynomiteRestore| restore.metadata.deletion_timestamp.is_none();
    let restores = observed.restores.values().filter(stays);
    let again = restores.filter(|restore| was_begun(cluster, observed, restore));
    again
        .map(|restore| {
            let mut status = restore.status.clone().unwrap_or_default();
            let before = match marked_end(restore) {
                Some(end) => format!("it was done before and ended {end}"),
                None => "it was begun before".to_owned(),
            };
            let message = format!(
                "{before}, and its status was lost since: it is not done again, because the ring \
                 would lose what was written after it. To restore that data once more, \
                 create another DynomiteRestore, without the annotation {ANNOTATION_BEGUN}"
            );
            status.fail(reason::DONE_BEFORE, &message, now);
            (restore, status)
        })
        .collect()
}
