//! Implements `backup` and `backups`, which create and list `DynomiteBackup` resources.

use anyhow::{Result, bail, ensure};
use dynomite_api::crd::{
    BackupPhase, BackupTokenPhase, ConditionType, DynomiteBackup, DynomiteBackupSpec,
    DynomiteClusterStatus, condition,
};
use kube::ResourceExt as _;
use serde_json::json;

use crate::arguments::Waiting;
use crate::kubernetes::{OURS, if_missing};
use crate::moment;
use crate::output::{self, Format};
use crate::progress::{self, Progress};
use crate::ring::Ring;
use crate::text::{self, or_gap, table};
use crate::view::{period, windows};

pub(super) async fn take(
    ring: &Ring,
    name: Option<String>,
    store: Option<String>,
    time: Option<String>,
    waiting: Waiting,
) -> Result<()> {
    ensure_store(ring, store.as_deref())?;
    let name = name.unwrap_or_else(|| format!("{}-{}", ring.name(), text::time_suffix()));
    let time = time.map(|it| moment::restorable(ring, &it, false));
    let spec = DynomiteBackupSpec {
        cluster: ring.name(),
        store,
        time: time.transpose()?.map(moment::for_spec),
        ..DynomiteBackupSpec::default()
    };
    follow(ring, &create(ring, &name, spec).await?, waiting).await
}

pub(super) async fn create(
    ring: &Ring,
    name: &str,
    spec: DynomiteBackupSpec,
) -> Result<DynomiteBackup> {
    let backup = DynomiteBackup::new(name, spec);
    let object = json!(backup);
    ring.api().create(OURS, "dynomitebackups", &object).await?;
    Ok(backup)
}

pub(super) async fn follow(ring: &Ring, backup: &DynomiteBackup, waiting: Waiting) -> Result<()> {
    let (name, is_derived) = (backup.name_any(), backup.spec.time.is_some());
    progress::follow(&format!("backup {name}"), waiting, async || {
        let status = read(ring, &name).await?.status.unwrap_or_default();
        match status.phase.unwrap_or(BackupPhase::Pending) {
            BackupPhase::Completed if is_derived => Ok(Progress::Done(format!(
                "Backup {name} has the data of {}.",
                status.time
            ))),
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
                // Omit the byte count for a backup that is built from the archived log, because its
                // status message already has that count.
                let message = if is_derived {
                    format!("{phase:?}. {}", status.message)
                } else {
                    format!("{phase:?}, {read} read. {}", status.message)
                };
                Ok(Progress::of(done.count(), status.tokens.len(), message))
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
        let times = ring.status().map_or_default(restorable_times);
        if backups.is_empty() {
            return "The ring has no backups: `kubectl dynomite backup` takes one.".to_owned()
                + &times;
        }
        table(
            [
                "NAME", "PHASE", "TAKEN", "KEYS", "SIZE", "VERIFIED", "MESSAGE",
            ],
            backups.iter().map(row),
        ) + &times
    })?)
}

/// The text below the table of backups, which lists the times that a point-in-time restore can
/// reach. Empty if the ring does not archive its log.
fn restorable_times(status: &DynomiteClusterStatus) -> String {
    let mut lines: Vec<_> = windows(status).iter().map(period).collect();
    let archive = condition(&status.conditions, ConditionType::LogArchived);
    let fault = archive.filter(|it| it.status != "True");
    let replay = condition(&status.conditions, ConditionType::LogReplayed);
    let notes = fault.into_iter().chain(replay);
    lines.extend(notes.map(|it| text::plain(&format!("{}: {}", it.reason, it.message))));
    if lines.is_empty() {
        return String::new();
    }
    format!(
        "\n\nTimes that `kubectl dynomite restore --time` can restore:\n  {}",
        lines.join("\n  ")
    )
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

pub(super) async fn read(ring: &Ring, name: &str) -> Result<DynomiteBackup> {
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

pub(super) fn ensure_store(ring: &Ring, wanted: Option<&str>) -> Result<()> {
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
