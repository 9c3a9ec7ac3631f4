//! Implements `restore` for the whole ring. It creates a `DynomiteRestore` and shows its progress.

use anyhow::{Result, bail, ensure};
use dynomite_api::crd::{
    BackupPhase, DynomiteBackup, DynomiteRestore, DynomiteRestoreSpec, DynomiteRestoreStatus,
    RestoreFrom, RestorePhase,
};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::backups::{ensure_store, read};
use crate::arguments::RestoreArguments;
use crate::kubernetes::OURS;
use crate::progress::{self, Progress};
use crate::ring::Ring;
use crate::text::{self, or_gap};
use crate::view::{View, windows};
use crate::{moment, output};

/// How long a healthy restore may wait for the other replicas to start copying the restored data.
/// After that, the plugin shows the restore's status message, which it hides at first.
const LATE_COPY_THRESHOLD: SignedDuration = SignedDuration::from_mins(1);

pub(super) async fn restore(ring: &Ring, asked: &RestoreArguments) -> Result<()> {
    ensure_store(ring, None)?;
    let elsewhere = super::links::stake_of_restore(ring)?;
    let mut from = RestoreFrom::default();
    let data = if let Some(time) = &asked.time {
        let time = moment::restorable(ring, time, asked.unlisted)?;
        from.time = Some(moment::for_spec(time));
        time.map_or_else(
            || "the last archived data".to_owned(),
            |it| format!("the data of {it:.3}"),
        )
    } else {
        from.backup.clone_from(&asked.backup);
        describe(ring, asked.backup.as_deref().unwrap_or_default()).await?
    };
    let has_window = ring
        .status()
        .is_some_and(|it| windows(it).iter().any(|it| it.open));
    let undo = match ring.spec().backup_log() {
        None => "",
        Some(_) if has_window => " The archive lets you undo this restore.",
        Some(_) => {
            " The archive cannot restore the present now, so assume that this restore CANNOT be undone. To keep a way back, first wait until `kubectl dynomite backups` shows a window \"to now\", or run `kubectl dynomite backup`."
        }
    };
    let stake = format!(
        "In ring {}/{}, all {} are replaced by {data}. All later writes are lost, and clients are not served while the data is exchanged.{undo}{elsewhere}",
        ring.api().namespace(),
        ring.name(),
        text::keys(View::gather(ring).await.keys()),
    );
    output::confirm(&stake, asked.consent.yes)?;
    let name = format!("{}-{}", ring.name(), text::time_suffix());
    let spec = DynomiteRestoreSpec {
        cluster: ring.name(),
        from,
        ..DynomiteRestoreSpec::default()
    };
    ring.api()
        .create(
            OURS,
            "dynomiterestores",
            &json!(DynomiteRestore::new(&name, spec)),
        )
        .await?;
    output::note(&format!(
        "The restore continues after Ctrl-C. To abort it before its commit, run: kubectl delete dynr {name} {}",
        ring.api().location_flags()
    ));
    progress::follow(&format!("restore {name}"), asked.waiting, async || {
        let restore: DynomiteRestore = ring
            .api()
            .get(OURS, &format!("dynomiterestores/{name}"))
            .await?;
        let status = restore.status.unwrap_or_default();
        Ok(match restore_progress(&name, &status)? {
            Progress::Done(message) if !status.undo_time.is_empty() => Progress::Done(format!(
                "{message}. As a command: kubectl dynomite restore {} {} --time {}",
                ring.name(),
                ring.api().location_flags(),
                status.undo_time
            )),
            progress => progress,
        })
    })
    .await
}

pub(super) async fn completed(ring: &Ring, name: &str) -> Result<DynomiteBackup> {
    let backup = read(ring, name).await?;
    ensure!(
        backup.status.as_ref().and_then(|it| it.phase) == Some(BackupPhase::Completed),
        "backup {name} is not complete: choose another from `kubectl dynomite backups`"
    );
    Ok(backup)
}

async fn describe(ring: &Ring, name: &str) -> Result<String> {
    let backup = completed(ring, name).await?;
    let status = backup.status.unwrap_or_default();
    // Show the time that the data represents, if the backup has one. A backup that was built from
    // the archived log has older data than its start time suggests.
    let time = status
        .time
        .parse()
        .ok()
        .or(status.started_at.map(|it| it.0));
    Ok(format!(
        "the {} of backup {name}, taken of ring {} {}",
        text::keys(status.keys),
        backup.spec.cluster,
        or_gap(time.map(text::ago)),
    ))
}

/// Converts a restore's status to a percentage and a message. The download, the load into the
/// stores, and the copy to the other racks count as a third each.
fn restore_progress(name: &str, status: &DynomiteRestoreStatus) -> Result<Progress> {
    let sizes = status
        .tokens
        .iter()
        .filter_map(|it| Some((it.bytes, it.bytes_total?)));
    let (done, all) = sizes.fold((0, 0), |sum, (done, all)| {
        (sum.0 + done.min(all), sum.1 + all)
    });
    let within = u32::try_from(done * 33 / all.max(1))?;
    let phase = status.phase.unwrap_or(RestorePhase::Pending);
    let percent = match phase {
        RestorePhase::Completed => {
            return Ok(Progress::Done(format!(
                "Restore {name} is complete: {}",
                status.message
            )));
        }
        _ if phase.is_final() => bail!("restore {name} has ended as {phase:?}: {}", status.message),
        RestorePhase::Staging => within,
        RestorePhase::Holding => 33,
        RestorePhase::Loading => 33 + within,
        RestorePhase::Leveling => 66,
        _ => 0,
    };
    let waiting_since = status.waiting_since.as_ref();
    let is_late =
        waiting_since.is_some_and(|it| Timestamp::now().duration_since(it.0) > LATE_COPY_THRESHOLD);
    // Hide the status message during a normal copy, because it quotes the errors with which nodes
    // refuse clients until they have the data.
    let message = if phase == RestorePhase::Leveling && status.reason.is_empty() && !is_late {
        "The replicas copy the restored data."
    } else {
        &status.message
    };
    Ok(Progress::Going {
        percent,
        message: format!("{phase:?}. {message}"),
    })
}
