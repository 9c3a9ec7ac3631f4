//! Starts a backup, once the pods can access the backup store and the ring has served. A backup
//! queues behind a restore.

use dynomite_api::Token;
use dynomite_api::contract::BackupPlace;
use dynomite_api::crd::{BackupPhase, DynomiteBackup, DynomiteBackupStatus};
use dynomite_snapshot::layout::{BackupId, Directory};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::progress::{count, postpone, set_phase};
use super::{BackupView, snapshot, status_of};
use crate::reason;
use crate::ring::backup_store::{awaited_roll, named_or_first, own_ring, url};
use crate::turns::backups::suffix_of;
use crate::turns::moves;

/// Chooses where a backup is stored, and lists its tokens.
pub(super) fn begin(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    status: &mut DynomiteBackupStatus,
) -> Result<(), (&'static str, String)> {
    let cluster = view.cluster;
    let place = named_or_first(cluster, view.observed, backup.spec.store.as_deref())
        .map_err(|why| (why.reason(), why.message()))?;
    if view.ring.served_since.is_none() {
        let message = "the ring has not served yet: there is nothing to back up";
        return Err((reason::NEVER_SERVED, message.to_owned()));
    }
    if let Some(message) = awaited_roll(cluster, view.ring, &place.store) {
        return Err((reason::RING_MOVING, message));
    }
    // Wait only while a rescale changes the owner of a key range. A backup may begin while a range
    // is being copied, because a snapshot omits the keys that its node does not own.
    if view.underway.changes_owners() {
        return Err((reason::RESCALING, moves::AWAITS_MOVE.to_owned()));
    }
    // Wait while a rescale leaves the nodes that hold databases 1 to 15 without a key range. A
    // backup has only snapshots of key ranges, so it would miss these databases.
    let first_group = view.ring.databases.chosen_group();
    if first_group.is_some_and(|id| view.ring.rescale.token_of(id).is_none()) {
        let message = "waits until the nodes of databases 1 to 15 have a range again: let the \
                       rescale continue, see status.rescale of the ring";
        return Err((reason::RESCALING, message.to_owned()));
    }
    let tokens = view.ring.rescale.ends(&view.ring.tokens);
    record(view, backup, &place, tokens, status)
}

/// Writes the directory and the tokens of a backup into its status. The backup then runs.
pub(super) fn record(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    place: &BackupPlace,
    tokens: impl IntoIterator<Item = Token>,
    status: &mut DynomiteBackupStatus,
) -> Result<(), (&'static str, String)> {
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    let unnameable =
        |why: dynomite_snapshot::layout::LayoutError| (reason::UNNAMEABLE, why.to_string());
    let directory = Directory {
        place: own_ring(view.cluster, place).map_err(unnameable)?,
        id: BackupId::new(view.now, suffix_of(backup), name).map_err(unnameable)?,
    };
    status.cluster_uid.clone_from(&view.cluster.id.uid);
    status.store.clone_from(&place.store);
    status.credentials.clone_from(&place.credentials);
    status.id = directory.id.to_string();
    status.directory = directory.to_string();
    status.location = url(place, &status.directory);
    let place = BackupPlace {
        credentials: String::new(),
        ..place.public()
    };
    // Structs and strings always serialise.
    status.place = serde_json::to_string(&place).unwrap_or_default();
    status.started_at = Some(Time(view.now));
    status.tokens = tokens.into_iter().map(snapshot::waiting).collect();
    count(status);
    set_phase(status, BackupPhase::Running, "", "", view.now);
    Ok(())
}

/// The status of a new backup that waits for a restore.
pub(crate) fn queued_behind(
    backup: &DynomiteBackup,
    restore: &str,
    now: Timestamp,
) -> DynomiteBackupStatus {
    let mut status = status_of(backup);
    let why = format!("waits until DynomiteRestore {restore} has ended");
    postpone(&mut status, reason::RESTORE_RUNS, &why, now);
    status.waiting_since = None;
    status
}
