//! Fails backups and restores whose cluster does not exist, so that nobody waits for them for ever.

use dynomite_api::crd::{
    DynomiteBackup, DynomiteBackupStatus, DynomiteRestore, DynomiteRestoreStatus,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::capabilities::backup;
use crate::capabilities::restore::{self, Phases};
use crate::reason;
use crate::turns::{backups, restores};

/// How long a new backup or restore waits for its DynomiteCluster to be created. Tools apply
/// objects in any order.
const CLUSTER_GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(5);

/// What to do with a backup or a restore whose DynomiteCluster does not exist.
#[derive(Clone, Debug, PartialEq)]
pub enum Orphaned<Status> {
    Stays,
    /// The object waits until this time, because its cluster may still be created.
    Waits(Timestamp),
    /// The object fails, with this status.
    Fails(Status),
}

/// Decides what to do with a backup whose DynomiteCluster does not exist. A finished or imported
/// backup is left alone.
pub fn orphaned_backup(object: &DynomiteBackup, now: Timestamp) -> Orphaned<DynomiteBackupStatus> {
    if !backups::is_being_made(object) {
        return Orphaned::Stays;
    }
    let (cluster, is_new) = (&object.spec.cluster, object.status.is_none());
    decide(&object.metadata, cluster, is_new, now, |reason, message| {
        let mut status = backup::status_of(object);
        backup::fail(&mut status, reason, message, now);
        status
    })
}

pub fn orphaned_restore(
    object: &DynomiteRestore,
    now: Timestamp,
) -> Orphaned<DynomiteRestoreStatus> {
    if restores::phase(object).is_final() || object.metadata.deletion_timestamp.is_some() {
        return Orphaned::Stays;
    }
    let (cluster, is_new) = (&object.spec.cluster, object.status.is_none());
    decide(&object.metadata, cluster, is_new, now, |reason, message| {
        let mut status = object.status.clone().unwrap_or_default();
        let message = format!("{message}{}", restore::left_behind(object));
        status.fail(reason, &message, now);
        status
    })
}

fn decide<Status>(
    metadata: &ObjectMeta,
    cluster: &str,
    is_new: bool,
    now: Timestamp,
    fail: impl FnOnce(&str, &str) -> Status,
) -> Orphaned<Status> {
    if !is_new {
        let message = format!("DynomiteCluster {cluster} was deleted");
        return Orphaned::Fails(fail(reason::CLUSTER_DELETED, &message));
    }
    let created = metadata.creation_timestamp.as_ref().map_or(now, |at| at.0);
    let until = created.checked_add(CLUSTER_GRACE_PERIOD).unwrap_or(now);
    if now < until {
        return Orphaned::Waits(until);
    }
    let message = format!(
        "there is no DynomiteCluster {cluster} in this namespace: create the cluster or correct \
         spec.cluster, then delete this object and apply it again"
    );
    Orphaned::Fails(fail(reason::NO_SUCH_CLUSTER, &message))
}
