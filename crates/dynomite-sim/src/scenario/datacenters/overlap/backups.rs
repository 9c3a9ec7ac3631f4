//! Starts the backups and restores that overlap with other operations, injects crashes meanwhile,
//! and checks the outcomes.

use dynomite_api::crd::{BackupPhase, DynomiteBackup, DynomiteRestore, RestorePhase};
use dynomite_planner::Action;
use serde_json::{Value, json};

use crate::federation::Federation;
use crate::history::check;
use crate::ring::Node;
use crate::scenario::SETTLE_TIMEOUT_MS;
use crate::time::{moment, ms};
use crate::world::World;

pub(super) const EARLIER: &str = "earlier";
pub(super) const BACKUP: &str = "backup";
pub(super) const RESTORE: &str = "restore";
pub(super) const REWIND: &str = "rewind";

/// The reason with which a point-in-time restore fails if its time lies in a gap of the archived
/// log. "Windows" in `docs/reference/archive.md` says what causes a gap.
pub(super) const ENDED_WINDOW: &str = "TimeNotArchived";
/// The reasons with which a restore may fail after a crash. A node may crash while it loads the
/// restored data. Or a new leader's data may not continue the archived log, which leaves a gap in
/// that log.
const AFTER_A_CRASH: [&str; 2] = ["NotLoaded", ENDED_WINDOW];

pub(super) fn declare(world: &mut World, has_verification: bool) {
    let backup = json!({
        "stores": [{"name": "main", "s3": {"bucket": "backups"}}], "compression": "None",
        "log": {"intervalSeconds": 2}, "verify": has_verification.then(|| json!({})),
    });
    world.edit(|spec| spec.backup = serde_json::from_value(backup).expect("a field of the schema"));
}

/// Waits until the home archives its writes, and takes the backup [`EARLIER`], which later restores
/// use.
pub(super) fn prepare(all: &mut Federation) -> Result<(), String> {
    all.until("a window is open", SETTLE_TIMEOUT_MS, |all| {
        all.has_condition(0, "LogArchived")
    })?;
    all.at(0, |it| back_up(it, EARLIER));
    all.until("a backup is completed", SETTLE_TIMEOUT_MS, |all| {
        all.at(0, |it| !it.has_open_work())
    })
}

fn manifest(kind: &str, name: &str, spec: &Value) -> Value {
    json!({"apiVersion": "dynomite.io/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

pub(super) fn back_up(world: &mut World, name: &str) {
    let backup = manifest("DynomiteBackup", name, &json!({"cluster": "ring"}));
    let backup: DynomiteBackup = serde_json::from_value(backup).expect("a resource of the schema");
    // Ignore the error if the backup exists already, because the administrator may request it
    // twice.
    let _ = world.call_kubernetes(|it| it.act(&Action::MakeBackup(Box::new(backup))));
}

pub(super) fn restore(world: &mut World, name: &str, from: &Value) {
    let restore = manifest(
        "DynomiteRestore",
        name,
        &json!({"cluster": "ring", "from": from}),
    );
    let restore: DynomiteRestore =
        serde_json::from_value(restore).expect("a resource of the schema");
    let _ = world.call_kubernetes(|it| it.act(&Action::MakeRestore(Box::new(restore))));
}

pub(super) fn restore_recent_time(world: &mut World, name: &str) {
    let time = moment(world.now - world.random.between(0, 1500));
    restore(world, name, &json!({"time": time}));
}

/// The finished backups and restores of all rings, each with the reason of its failure if it has
/// failed.
fn outcomes(all: &mut Federation) -> Vec<(String, Option<String>)> {
    let mut outcomes = Vec::new();
    for ring in all.all() {
        all.at(ring, |world| {
            let objects = &world.server.objects;
            let backups = objects.backups.iter().filter_map(|(name, it)| {
                let status = it.status.as_ref()?;
                let phase = status.phase.filter(|it| it.is_final())?;
                Some((name, phase == BackupPhase::Completed, &status.reason))
            });
            let restores = objects.restores.iter().filter_map(|(name, it)| {
                let status = it.status.as_ref()?;
                let phase = status.phase.filter(|it| it.is_final())?;
                Some((name, phase == RestorePhase::Completed, &status.reason))
            });
            outcomes.extend(backups.chain(restores).map(|(name, is_completed, reason)| {
                (name.clone(), (!is_completed).then(|| reason.clone()))
            }));
        });
    }
    outcomes
}

pub(super) fn has_ended(all: &mut Federation, name: &str) -> bool {
    outcomes(all).iter().any(|it| it.0 == name)
}

/// Checks that the administrator's backups and restores have failed only for reasons that another
/// operation or a crash can cause.
pub(super) fn check_failures(all: &mut Federation, causes: &[&str]) -> Result<(), String> {
    let has_crashed = !all.ring.evidence.failures().is_empty();
    let mut outcomes = outcomes(all);
    outcomes.retain(|it| [BACKUP, RESTORE, REWIND].contains(&it.0.as_str()));
    outcomes.into_iter().try_for_each(|(name, failure)| {
        let Some(reason) = failure else {
            all.ring.say(format!("{name} has succeeded"));
            return Ok(());
        };
        all.ring.say(format!("{name} has failed: {reason}"));
        let is_by_crash = has_crashed && AFTER_A_CRASH.contains(&reason.as_str());
        check(is_by_crash || causes.contains(&reason.as_str()), || {
            format!("{name} has failed as {reason} without a cause")
        })
    })
}

/// Injects crashes of operators and of a single node. The crashes must not lose any quorum write.
#[derive(Default)]
pub(super) struct Crashes {
    left: u64,
    node: Option<String>,
}

impl Crashes {
    pub(super) fn some(all: &mut Federation) -> Self {
        Self {
            left: all.random.between(0, 4),
            node: None,
        }
    }

    /// Crashes something now and then, while a backup or a restore runs.
    pub(super) fn step(&mut self, all: &mut Federation) {
        if self.left == 0 || !all.random.one_in(120) {
            return;
        }
        if let Some(ring) = all
            .all()
            .find(|ring| all.at(*ring, |it| it.has_open_work()))
        {
            self.left -= 1;
            all.at(ring, |it| self.crash(it));
        }
    }

    fn crash(&mut self, world: &mut World) {
        let kind = world.random.below(7);
        if kind < 2 {
            world.operator.dies_after = Some(world.operator.actions + 1 + usize::from(kind == 0));
        } else if kind == 2 && world.server.objects.scratch.take().is_some() {
            world.server.bump();
            world.say("the scratch pod is evicted");
        } else {
            // Prefer a node that is taking a snapshot or loading a backup.
            let is_working = |it: &&Node| {
                it.disk
                    .desired
                    .as_ref()
                    .is_some_and(|it| it.snapshot.is_some() || it.restore.is_some())
            };
            let working = world.nodes().find(is_working).map(|it| it.name.clone());
            let name = self
                .node
                .get_or_insert_with(|| working.unwrap_or_else(|| world.any_node()))
                .clone();
            let (node, process) = (world.index(&name), world.any_process());
            match kind {
                _ if world.node(&name).is_none() => {}
                3 => world.ring.crash_sidecar(node, ms(1000)),
                4 => world.remove_pod(&name),
                _ => world.ring.kill_process(node, process),
            }
        }
    }
}
