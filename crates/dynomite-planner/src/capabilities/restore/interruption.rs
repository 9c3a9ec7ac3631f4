//! Handles the events that interrupt a restore: an abort, its deletion, another datacenter becoming
//! the home, or a new cluster of the same name.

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
    /// The restore ends immediately, because it has not changed any data.
    EndsAtOnce,
    RollsBack,
}

/// The effect of aborting or deleting a restore, if there is any. Neither has an effect once all
/// tokens have loaded the backup and the restore is final.
pub(super) fn abort_effect(restore: &DynomiteRestore) -> Option<AbortEffect> {
    match phase(restore) {
        _ if !is_given_up(restore) => None,
        phase if phase <= RestorePhase::Holding => Some(AbortEffect::EndsAtOnce),
        RestorePhase::Loading => Some(AbortEffect::RollsBack),
        _ => None,
    }
}

/// Whether a user has aborted or deleted a restore.
pub(super) fn is_given_up(restore: &DynomiteRestore) -> bool {
    restore.spec.abort || restore.metadata.deletion_timestamp.is_some()
}

/// Ends a restore that has not changed any data.
pub(crate) fn abort(status: &mut DynomiteRestoreStatus, now: Timestamp) {
    let message = "the restore was aborted; nothing was changed";
    status.end(RestorePhase::Aborted, reason::ABORTED, message, now);
}

/// Ends a restore because this ring follows another datacenter. That can begin in any phase of the
/// restore, because the other datacenter can make itself the home.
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

/// Returns a corrected status for a restore, in two cases:
///
/// - If the restore began in a deleted cluster of the same name, it fails.
/// - If an older operator has finished it, the condition Finished is added, and secrets are
///   removed from the status.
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

/// A warning to append to a message if the cluster was deleted after nodes began to load the
/// backup. Otherwise it is empty.
pub(crate) fn left_behind(restore: &DynomiteRestore) -> &'static str {
    if phase(restore) >= RestorePhase::Loading {
        " while its data was being replaced, so its volumes may hold both old and restored data"
    } else {
        ""
    }
}
