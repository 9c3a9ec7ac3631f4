//! Creates, waits for and cancels the *derived backup* of a point-in-time restore (`from.time`).
//! That backup holds the data of the requested time, and is computed by replaying the archived
//! writes.

use dynomite_api::crd::{BackupPhase, DynomiteRestore};
use kube::{Resource, ResourceExt};

use super::scope::target_ring;
use super::source::NoSource;
use super::{RestoreView, undo};
use crate::capabilities::backup::{new_backup, status_of};
use crate::helpers::digest;
use crate::observed::Observed;
use crate::plan::{Action, Step};
use crate::reason;
use crate::spec::{Cluster, ObjectKind};
use crate::turns::restore_mark::uid;
use crate::turns::{backups, restores};

/// The name of the derived backup. It depends on the restore's UID, so a recreated restore never
/// reuses an earlier result.
fn name(cluster: &Cluster, restore: &DynomiteRestore) -> String {
    cluster.derived_backup(&digest(&uid(restore)))
}

/// The point in time that a restore goes back to. For `latest`, this is the time that the derived
/// backup has chosen.
pub(super) fn time(view: &RestoreView<'_>, restore: &DynomiteRestore) -> Option<String> {
    let asked = restore.spec.from.time.as_ref()?;
    let backup = view.observed.backups.get(&name(view.cluster, restore));
    let pinned = backup.and_then(|it| it.status.as_ref()).map(|it| &it.time);
    Some(pinned.unwrap_or(asked).clone())
}

/// The name of the backup that is computed for this point-in-time restore, once that backup is
/// completed. Creates the backup if it is missing.
pub(super) fn completed(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    store: &str,
    step: &mut Step,
) -> Result<String, NoSource> {
    let name = name(view.cluster, restore);
    let backup = view.observed.backups.get(&name);
    let was_seen = (restore.status.as_ref()).is_some_and(|it| it.reason == reason::REPLAYING);
    if backup.map_or(was_seen, |it| it.metadata.deletion_timestamp.is_some()) {
        let why = format!(
            "its DynomiteBackup {name} was deleted. Nothing was changed: create another DynomiteRestore"
        );
        return Err(NoSource::never(reason::BACKUP_GONE, why));
    }
    let Some(status) = backup.map(status_of) else {
        // Check the nodes and tokens in the restore's spec first, so that a mistake there does not
        // waste a whole replay of the archive.
        let ring = target_ring(view, restore)?;
        if let Some(token) = ring.only.iter().find(|it| !ring.tokens.contains(it)) {
            let why = format!(
                "the ring has no token {token}: name a token from status.racks of the DynomiteCluster, or use spec.nodes"
            );
            return Err(NoSource::never(reason::DOES_NOT_FIT, why));
        }
        let mut backup = new_backup(view.cluster, &name);
        backup.metadata.owner_references = restore.owner_ref(&()).map(|owner| vec![owner]);
        backup.spec.store = Some(store.to_owned());
        backup.spec.time.clone_from(&restore.spec.from.time);
        backup
            .spec
            .source_cluster
            .clone_from(&restore.spec.source_cluster);
        let why = format!(
            "restore {} needs the data of a point in time",
            restore.name_any()
        );
        step.act(Action::MakeBackup(Box::new(backup)), why);
        return Err(NoSource::Pending(format!(
            "DynomiteBackup {name} is not created yet"
        )));
    };
    Err(match (status.phase, status.message.as_str()) {
        (Some(BackupPhase::Completed), _) => return Ok(name),
        (Some(BackupPhase::Failed), why) => {
            let why = why.replace("another DynomiteBackup", "another DynomiteRestore");
            let caution = undo::obstacle(view).map_or("", |_| {
                ". If the ring serves, wait for its new base backup and the condition LogArchived before \
                 the next restore, or that restore cannot be undone"
            });
            NoSource::Never(
                status.reason,
                format!("{why}. Nothing was changed{caution}"),
            )
        }
        (_, "") => NoSource::Replays(format!("waits for DynomiteBackup {name}")),
        (_, progress) => NoSource::Replays(format!("DynomiteBackup {name}: {progress}")),
    })
}

/// If a point-in-time restore has ended while its backup was still being computed, deletes that
/// backup.
pub(crate) fn cancel(
    cluster: &Cluster,
    observed: &Observed,
    restore: &DynomiteRestore,
    step: &mut Step,
) {
    if restore.spec.from.time.is_some()
        && restores::phase(restore).is_final()
        && let Some(backup) = observed.backups.get(&name(cluster, restore))
        && backups::is_active(backup)
    {
        let why = "its restore has ended";
        step.delete(ObjectKind::DynomiteBackup, &backup.metadata, false, why);
    }
}
