//! `backup`, `backups` and `restore`, which create and read the resources of the same names.

use anyhow::{Result, bail, ensure};
use dynomite_api::crd::{
    BackupPhase, BackupTokenPhase, DynomiteBackup, DynomiteBackupSpec, DynomiteRestore,
    DynomiteRestoreSpec, DynomiteRestoreStatus, RestoreFrom, RestorePhase,
};
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use serde_json::json;

use crate::arguments::{Consent, Waiting};
use crate::kubernetes::{OURS, if_missing};
use crate::output::{self, Format};
use crate::progress::{self, Progress};
use crate::ring::Ring;
use crate::text::{self, or_gap, table};
use crate::view::View;

/// How long a good restore may wait for nodes that do not copy.
const USUAL_WAIT: SignedDuration = SignedDuration::from_mins(1);

pub(super) async fn take(
    ring: &Ring,
    name: Option<String>,
    store: Option<String>,
    waiting: Waiting,
) -> Result<()> {
    ensure_store(ring, store.as_deref())?;
    let name = name.unwrap_or_else(|| format!("{}-{}", ring.name(), text::time_suffix()));
    let spec = DynomiteBackupSpec {
        cluster: ring.name(),
        store,
        ..DynomiteBackupSpec::default()
    };
    ring.api()
        .create(
            OURS,
            "dynomitebackups",
            &json!(DynomiteBackup::new(&name, spec)),
        )
        .await?;
    progress::follow(&format!("backup {name}"), waiting, async || {
        let status = read(ring, &name).await?.status.unwrap_or_default();
        match status.phase.unwrap_or(BackupPhase::Pending) {
            BackupPhase::Completed => Ok(Progress::Done(format!(
                "Backup {name} is complete: {} at {}",
                status.keys.map_or_else(
                    || text::bytes(status.stored_bytes),
                    |keys| format!("{keys} keys")
                ),
                status.location
            ))),
            BackupPhase::Failed => bail!("backup {name} has failed: {}", status.message),
            phase => {
                let done = status
                    .tokens
                    .iter()
                    .filter(|it| it.phase == BackupTokenPhase::Done);
                let read = text::bytes(Some(status.tokens.iter().map(|it| it.bytes).sum()));
                Ok(Progress::of(
                    done.count(),
                    status.tokens.len(),
                    format!("{phase:?}, {read} read. {}", status.message),
                ))
            }
        }
    })
    .await
}

pub(super) async fn list(ring: &Ring, format: Format) -> Result<()> {
    let mut backups: Vec<DynomiteBackup> = ring.api().list(OURS, "dynomitebackups").await?;
    backups.retain(|it| it.spec.cluster == ring.name());
    backups.sort_by_key(|it| {
        it.status
            .as_ref()
            .and_then(|it| it.started_at.clone())
            .or(it.creation_timestamp())
    });
    output::print(&format.render(&backups, |backups| {
        if backups.is_empty() {
            return "The ring has no backups: `kubectl dynomite backup` takes one.".to_owned();
        }
        table(
            [
                "NAME", "PHASE", "TAKEN", "KEYS", "SIZE", "VERIFIED", "MESSAGE",
            ],
            backups.iter().map(row),
        )
    })?)
}

fn row(backup: &DynomiteBackup) -> [String; 7] {
    let status = backup.status.clone().unwrap_or_default();
    [
        backup.name_any(),
        format!("{:?}", status.phase.unwrap_or(BackupPhase::Pending)),
        or_gap(status.started_at.map(|at| text::ago(at.0))),
        or_gap(status.keys),
        text::bytes(status.stored_bytes),
        status
            .verification
            .map_or_else(|| "no".to_owned(), |it| format!("{:?}", it.phase)),
        status.message,
    ]
}

pub(super) async fn restore(
    ring: &Ring,
    backup: &str,
    consent: Consent,
    waiting: Waiting,
) -> Result<()> {
    ensure_store(ring, None)?;
    let elsewhere = super::links::stake_of_restore(ring)?;
    let source = read(ring, backup).await?;
    let status = source.status.unwrap_or_default();
    ensure!(
        status.phase == Some(BackupPhase::Completed),
        "backup {backup} is not complete: choose another from `kubectl dynomite backups`"
    );
    let stake = format!(
        "In ring {}/{}, all {} are replaced by the {} of backup {backup}, taken of ring {} {}. All later writes are lost, and clients are not served while the data is exchanged.{elsewhere}",
        ring.api().namespace(),
        ring.name(),
        text::keys(View::gather(ring).await.keys()),
        text::keys(status.keys),
        source.spec.cluster,
        or_gap(status.started_at.map(|at| text::ago(at.0))),
    );
    output::confirm(&stake, consent.yes)?;
    let name = format!("{}-{}", ring.name(), text::time_suffix());
    let from = RestoreFrom {
        backup: Some(backup.to_owned()),
        ..RestoreFrom::default()
    };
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
    progress::follow(&format!("restore {name}"), waiting, async || {
        let restore: DynomiteRestore = ring
            .api()
            .get(OURS, &format!("dynomiterestores/{name}"))
            .await?;
        restore_progress(&name, &restore.status.unwrap_or_default())
    })
    .await
}

/// The download, the load and the copies to the other racks count as a third each.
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
        waiting_since.is_some_and(|it| Timestamp::now().duration_since(it.0) > USUAL_WAIT);
    // The status quotes the errors with which nodes refuse clients until they have copied.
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

async fn read(ring: &Ring, name: &str) -> Result<DynomiteBackup> {
    let backup = ring
        .api()
        .get(OURS, &format!("dynomitebackups/{name}"))
        .await;
    backup.map_err(|error| {
        if_missing(
            error,
            format!("there is no backup {name}: `kubectl dynomite backups` lists them"),
        )
    })
}

fn ensure_store(ring: &Ring, wanted: Option<&str>) -> Result<()> {
    ring.ensure_active()?;
    let stores: Vec<&str> = ring
        .spec()
        .backup
        .iter()
        .flat_map(|it| &it.stores)
        .map(|it| it.name.as_str())
        .collect();
    ensure!(
        !stores.is_empty(),
        "ring {} has no store for backups: add spec.backup, as in docs/guides/backup.md",
        ring.name()
    );
    ensure!(
        wanted.is_none_or(|it| stores.contains(&it)),
        "--store must be one of {}",
        stores.join(", ")
    );
    Ok(())
}
