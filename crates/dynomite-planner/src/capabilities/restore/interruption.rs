//! What interrupts a restore: an abort, its deletion, another home, or a new cluster of the same name.

use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase, missing_finished};
use jiff::Timestamp;

use super::loading;
use super::phases::Phases;
use crate::capabilities::backup::url_secrets;
use crate::reason;
use crate::spec::Cluster;
use crate::turns::restores::phase;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AbortEffect {
    /// No data was touched.
    EndsAtOnce,
    RollsBack,
}

/// The effect of an abort or a deletion, if there is any. From the commit on, both come too late.
pub(super) fn abort_effect(restore: &DynomiteRestore) -> Option<AbortEffect> {
    match phase(restore) {
        _ if !is_given_up(restore) => None,
        phase if phase <= RestorePhase::Holding => Some(AbortEffect::EndsAtOnce),
        RestorePhase::Loading => Some(AbortEffect::RollsBack),
        _ => None,
    }
}

/// Whether a person has aborted or deleted a restore.
pub(super) fn is_given_up(restore: &DynomiteRestore) -> bool {
    restore.spec.abort || restore.metadata.deletion_timestamp.is_some()
}

/// Ends a restore that has not changed any data.
pub(crate) fn abort(status: &mut DynomiteRestoreStatus, now: Timestamp) {
    let message = "it was given up; nothing was changed";
    status.end(RestorePhase::Aborted, reason::ABORTED, message, now);
}

/// Ends a restore in a ring that follows. The home may have moved at any phase, because the other datacenter asks
/// for that.
pub(super) fn yield_to_home(
    phase: RestorePhase,
    status: &mut DynomiteRestoreStatus,
    now: Timestamp,
) {
    let why = "this ring follows another datacenter, whose data would replace the backup again";
    let remedy = "Restore the backup in the home, or promote this ring first";
    let message = match phase {
        RestorePhase::Loading => {
            return loading::begin_roll_back(
                status,
                reason::NOT_THE_HOME,
                &format!("{why}. {remedy}"),
                now,
            );
        }
        RestorePhase::Leveling => format!("{why}. Its nodes now copy the home. {remedy}"),
        _ => format!("{why}. Nothing was changed. {remedy}"),
    };
    status.fail(reason::NOT_THE_HOME, &message, now);
}

/// The new status of a restore that began in an earlier cluster of this name, or that an older
/// operator has ended without the condition Finished or with a secret in its status.
pub(crate) fn close(
    cluster: &Cluster,
    restore: &DynomiteRestore,
    now: Timestamp,
) -> Option<DynomiteRestoreStatus> {
    let before = restore.status.as_ref()?;
    if phase(restore).is_final() {
        let mut status = before.clone();
        if let Some(finished) = missing_finished(&before.conditions) {
            status.conditions.retain(|c| c.type_ != finished.type_);
            status.conditions.push(finished);
        }
        url_secrets::clean_restore(&mut status);
        return (status != *before).then_some(status);
    }
    if before.cluster_uid.is_empty() || before.cluster_uid == cluster.id.uid {
        return None;
    }
    let mut status = before.clone();
    let message = format!(
        "the cluster was deleted and created again{}: create another DynomiteRestore",
        left_behind(restore)
    );
    status.fail(reason::CLUSTER_REPLACED, &message, now);
    Some(status)
}

/// The warning for a restore that loses its cluster after nodes began to load.
pub(crate) fn left_behind(restore: &DynomiteRestore) -> &'static str {
    if phase(restore) >= RestorePhase::Loading {
        " while its data was exchanged, so its volumes may hold both old and restored data"
    } else {
        ""
    }
}
