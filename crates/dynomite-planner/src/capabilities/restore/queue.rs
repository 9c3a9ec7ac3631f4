//! Computes the statuses of the restores that do not run, because they wait for the active restore
//! or have run before. `turns/restores.rs` decides which restore is active.

use dynomite_api::annotations::ANNOTATION_BEGUN;
use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase};
use jiff::Timestamp;

use super::interruption::abort;
use super::phases::Phases;
use crate::observed::Observed;
use crate::reason;
use crate::ring::provenance;
use crate::spec::Cluster;
use crate::turns::restore_mark::{is_copy, marked_end, was_begun};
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

/// The restores that have run before, with their final statuses. They must not run again.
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
            let message = why_not_again(cluster, observed, restore);
            status.fail(reason::DONE_BEFORE, &message, now);
            (restore, status)
        })
        .collect()
}

fn why_not_again(cluster: &Cluster, observed: &Observed, restore: &DynomiteRestore) -> String {
    let earlier = provenance::restores::repeated_by(cluster, observed, restore);
    let before = match (earlier, marked_end(restore)) {
        (Some(earlier), _) => format!(
            "a restore with this name and spec already ran at {}",
            earlier.at
        ),
        (None, Some(end)) => format!("it ran before and ended {end}, and its status was lost"),
        (None, None) => "it was begun before, and its status was lost".to_owned(),
    };
    let without = if is_copy(restore) {
        format!(", without the annotation {ANNOTATION_BEGUN}")
    } else {
        String::new()
    };
    format!(
        "{before}. It does not run again, because the ring would lose the writes since then. To \
         restore that data anyway, create another DynomiteRestore with a new name{without}"
    )
}
