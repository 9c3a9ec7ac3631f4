//! Implements `restore --keys`. It shows some keys as they were in a backup or at a point in time,
//! or restores them while the ring keeps serving.

use anyhow::{Context as _, Result, bail, ensure};
use dynomite_api::contract::{KeyAnswer, KeyRecovery, KeyRequest, KeyTask, RecoveryTally};
use dynomite_api::crd::{
    BackupDeletionPolicy, BackupPhase, ConditionType, DynomiteBackup, DynomiteBackupSpec,
    DynomiteClusterStatus, condition,
};
use dynomite_protocol::database::Database;
use jiff::Timestamp;
use kube::ResourceExt as _;

use super::backups;
use crate::arguments::{RestoreArguments, Waiting};
use crate::kubernetes::OURS;
use crate::ring::Ring;
use crate::sidecar::{BAD_ANSWER, SidecarSession};
use crate::text::{self, counted, shell_word};
use crate::{moment, output};

pub(super) async fn recover(ring: &Ring, asked: &RestoreArguments, pattern: &str) -> Result<()> {
    ensure!(
        !asked.waiting.no_wait,
        "keys are restored only while this command runs: leave out --no-wait"
    );
    ring.ensure_awake()?;
    let store = moment::log_store(ring)?;
    ring.status().map_or(Ok(()), ensure_home)?;
    asked.node.as_ref().map(|it| ring.node(it)).transpose()?;
    let damaged_until = asked.damaged_until.as_ref();
    let damaged_until = damaged_until
        .map(|it| moment::parse(it, Timestamp::now()))
        .transpose()?;
    let name = if let Some(time) = &asked.time {
        let time = moment::restorable(ring, time, asked.unlisted)?;
        ensure!(
            damaged_until.is_none_or(|end| time.is_some_and(|it| it < end)),
            "--damaged-until must be later than --time"
        );
        derive(ring, time, asked.waiting).await?
    } else {
        asked.backup.clone().unwrap_or_default()
    };
    let status = super::restore::completed(ring, &name)
        .await?
        .status
        .unwrap_or_default();
    let way_out = format!(
        "use `dynomite-sidecar export {} --match KEY` with the store's endpoint and keys, as in docs/reference/plugin.md",
        status.location
    );
    let mut path = status.directory.trim_end_matches('/').rsplit('/');
    let backup = path.next().unwrap_or_default().to_owned();
    ensure!(
        status.store == store && path.next() == ring.resource().uid().as_deref(),
        "--keys reads only this ring's own backups in the store {store}: for backup {name}, {way_out}"
    );
    let request = KeyRequest {
        pattern: pattern.to_owned(),
        database: asked.database.map(Database::number),
        task: if asked.show {
            KeyTask::Show(backup)
        } else {
            KeyTask::Recover(KeyRecovery {
                backup,
                replace: asked.replace,
                damaged_until,
                undo: asked
                    .undo
                    .then(|| super::writes::logged_commands(&asked.command))
                    .transpose()?,
            })
        },
    };
    // Read the ring again, because building the backup from the archived log can take long, and
    // nodes may have changed meanwhile.
    let ring = &ring.read_again().await?;
    let mut session = SidecarSession::open(ring, asked.node.as_deref(), &request).await?;
    let no_match = format!(
        "no key of backup {name} matches {}: check the pattern, --database and the time",
        shell_word(pattern)
    );
    if asked.show {
        return show(&mut session, &no_match).await;
    }
    let tally = count(&mut session, "Counting the keys.").await?;
    ensure!(tally != RecoveryTally::default(), no_match);
    write(ring, asked, &mut session, tally, &way_out).await
}

async fn show(session: &mut SidecarSession, no_match: &str) -> Result<()> {
    let KeyAnswer::Values(values) = session.result("Reading the keys.").await? else {
        bail!(BAD_ANSWER);
    };
    ensure!(values.total > 0, "{no_match}");
    let mut lines: Vec<_> = values.lines.iter().map(|it| text::plain(it)).collect();
    if values.total > lines.len() as u64 {
        lines.push(format!(
            "Only {} of {} keys are shown: narrow the pattern.",
            lines.len(),
            values.total
        ));
    }
    output::print(&lines.join("\n"))
}

async fn write(
    ring: &Ring,
    asked: &RestoreArguments,
    session: &mut SidecarSession,
    mut tally: RecoveryTally,
    way_out: &str,
) -> Result<()> {
    if tally.restored + tally.removed == 0 {
        ensure!(
            tally.failed > 0,
            "this would change no key.{}",
            left(&tally)
        );
    } else {
        if let Some(first) = tally.failures.first().filter(|_| !asked.consent.yes) {
            output::note(first);
        }
        output::confirm(
            &(stake(ring, asked, &tally) + &left(&tally)),
            asked.consent.yes,
        )?;
        session.send(KeyRequest::CONSENT).await;
        let written = count(session, "Writing the keys.").await;
        tally =
            written.context("only some keys may have been restored, so run the command again")?;
        let removed = match tally.removed {
            0 => String::new(),
            count => format!(", and removed {}", counted(count, "key")),
        };
        output::sentence(&format!(
            "Brought back {}{removed}.{}",
            counted(tally.restored, "key"),
            left(&tally)
        ))?;
    }
    for failure in &tally.failures {
        output::note(failure);
    }
    ensure!(
        tally.failed == 0,
        "{} could not be restored: run the command again if the cause has passed, or {way_out}",
        counted(tally.failed, "key")
    );
    Ok(())
}

/// Fails unless this ring is the home. A former home still lists restorable times, but its sidecars
/// refuse to restore keys. Without this check, the user would learn that only after the whole
/// archived log was replayed.
fn ensure_home(status: &DynomiteClusterStatus) -> Result<()> {
    let archive = condition(&status.conditions, ConditionType::LogArchived);
    ensure!(
        archive.is_none_or(|it| it.reason != "FollowsHome"),
        "--keys works only in the home datacenter: run the command there. If only this ring has that time or backup, make this ring the home first"
    );
    Ok(())
}

async fn count(session: &mut SidecarSession, work: &str) -> Result<RecoveryTally> {
    match session.result(work).await? {
        KeyAnswer::Recovery(tally) => Ok(tally),
        _ => bail!(BAD_ANSWER),
    }
}

fn stake(ring: &Ring, asked: &RestoreArguments, tally: &RecoveryTally) -> String {
    let keys = |count| counted(count, "key");
    let mut sentences = vec![format!(
        "This brings back {} into ring {}/{}.",
        keys(tally.restored),
        ring.api().namespace(),
        ring.name()
    )];
    if tally.removed > 0 {
        sentences.push(format!(
            "It REMOVES {} that the writes have created.",
            keys(tally.removed)
        ));
    }
    if tally.replaced > 0 && asked.undo && !asked.replace {
        sentences.push(format!(
            "It OVERWRITES {} that the writes have changed.",
            keys(tally.replaced)
        ));
    } else if tally.replaced > 0 {
        sentences.push(format!(
            "It OVERWRITES {}, whose later writes are lost.",
            keys(tally.replaced)
        ));
    }
    if tally.rewritten > 0 {
        sentences.push(format!("For {}, it undoes more than one write: `kubectl dynomite writes` without --command lists them.", keys(tally.rewritten)));
    }
    sentences.join(" ")
}

/// A sentence for the user about the matching keys that the restore leaves unchanged; empty if
/// there are none.
fn left(tally: &RecoveryTally) -> String {
    let existing = match &tally.doubt {
        Some(doubt) => format!("existing, which may have had other writes, because {doubt}"),
        None => "existing".to_owned(),
    };
    let kinds = [
        (tally.existing, existing.as_str()),
        (
            tally.overtaken,
            "with other writes since --time, such as an undo",
        ),
        (tally.undamaged, "untouched by the damage"),
        (
            tally.younger,
            "created after --time (if the mistake deleted them too, repeat with a later --time)",
        ),
        (tally.expired, "expired"),
        (tally.failed, "too large or refused"),
    ];
    let kinds = kinds.iter().filter(|it| it.0 > 0);
    let parts: Vec<_> = kinds
        .map(|(count, kind)| format!("{count} {kind}"))
        .collect();
    if parts.is_empty() {
        return String::new();
    }
    let advice = match tally.still_damaged.join(" ").as_str() {
        "" if tally.existing == 0 => String::new(),
        "" => " --replace overwrites the existing keys.".to_owned(),
        names if tally.existing == 0 => format!(
            " If `writes` has printed a further command, run it next. Otherwise check those keys, such as {names}."
        ),
        names => format!(
            " Check the damaged keys among them, such as {names}; --replace overwrites them."
        ),
    };
    format!(" Keys left as they are: {}.{advice}", parts.join(", "))
}

/// Finds or builds a backup with the data of this time, and returns its name once it is complete.
async fn derive(ring: &Ring, time: Option<Timestamp>, waiting: Waiting) -> Result<String> {
    let mut known: Vec<DynomiteBackup> = ring.api().list(OURS, "dynomitebackups").await?;
    known.retain(|backup| time.is_some_and(|time| is_reusable(ring, backup, time)));
    let phase = |it: &DynomiteBackup| it.status.as_ref()?.phase;
    if let Some(done) = known
        .iter()
        .find(|it| phase(it) == Some(BackupPhase::Completed))
    {
        return Ok(done.name_any());
    }
    ring.ensure_active()?;
    let backup = if let Some(running) = known.into_iter().next() {
        running
    } else {
        let name = format!("{}-keys-{}", ring.name(), text::time_suffix());
        let spec = DynomiteBackupSpec {
            cluster: ring.name(),
            time: Some(moment::for_spec(time)),
            deletion_policy: BackupDeletionPolicy::Delete,
            ..DynomiteBackupSpec::default()
        };
        backups::create(ring, &name, spec).await?
    };
    let derived = backups::follow(ring, &backup, waiting).await;
    derived.context("no key was changed")?;
    Ok(backup.name_any())
}

fn is_reusable(ring: &Ring, backup: &DynomiteBackup, time: Timestamp) -> bool {
    let (spec, status) = (&backup.spec, backup.status.clone().unwrap_or_default());
    spec.cluster == ring.name()
        && spec.source_cluster.is_none()
        && spec.time.as_ref().and_then(|it| it.parse().ok()) == Some(time)
        && backup.metadata.deletion_timestamp.is_none()
        && status.phase != Some(BackupPhase::Failed)
        && (status.store.is_empty() || ring.spec().backup_log_store() == Some(&status.store))
        && (status.cluster_uid.is_empty() || ring.resource().uid() == Some(status.cluster_uid))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_following_datacenter_is_refused_but_a_lagging_archive_is_not() {
        for (reason, is_refused) in [("FollowsHome", true), ("ArchiveLags", false)] {
            let conditions = json!([{
                "type": "LogArchived", "status": "Unknown", "reason": reason, "message": "",
                "lastTransitionTime": "2026-11-20T18:00:00Z",
            }]);
            let status = DynomiteClusterStatus {
                conditions: serde_json::from_value(conditions).unwrap(),
                ..DynomiteClusterStatus::default()
            };
            assert_eq!(ensure_home(&status).is_err(), is_refused);
        }
    }
}
