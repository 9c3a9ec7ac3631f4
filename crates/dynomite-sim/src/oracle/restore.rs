//! Checks backups and restores. A backup must have every write from before it was requested. A
//! restore must either give exactly the data of its point in time, or change nothing.
//!
//! The checks use only what clients have seen: when each write was sent, and when it was
//! acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::{ProofKind, RestoreGoal};
use dynomite_api::crd::{BackupPhase, DynomiteRestore, RestorePhase};
use jiff::Timestamp;

use crate::history::check;
use crate::ring::{Operation, Ring};
use crate::store::{Keys, Value};
use crate::time::{moment, shown};
use crate::world::World;

/// The period that restored data must reflect. The data has all writes that were acknowledged
/// before `from`, and no write that was sent after `until`.
#[derive(Clone, Copy)]
struct Period {
    from: Timestamp,
    until: Timestamp,
}

#[derive(Default)]
pub(crate) struct Restores {
    /// The restored nodes whose data was already checked, each as the node's name and the time of
    /// its proof.
    judged: BTreeSet<(String, Option<Timestamp>)>,
    /// The restores that have replaced the data of some node, by UID.
    loaded: BTreeSet<String>,
    /// For the key of each acknowledged write that a restore has undone, the UID of that restore.
    undone: BTreeMap<String, String>,
    /// The largest offset that any clock has had, in milliseconds.
    skew_ms: u64,
}

fn writes(ring: &Ring) -> impl Iterator<Item = &Operation> {
    let all = ring.operations.iter();
    all.filter(|it| it.word(0) == "INCR" && it.word(1).starts_with('w'))
}

impl World {
    pub(super) fn check_restores(&mut self) {
        if self.server.resource.spec.backup.is_none() {
            return;
        }
        let skews = self.ring.nodes.iter().map(|it| it.clock_ms.unsigned_abs());
        self.oracle.restores.skew_ms = skews.fold(self.oracle.restores.skew_ms, u64::max);
        for node in self.own() {
            if let Err(what) = self.check_load(node) {
                self.oracle.fail(what);
            }
        }
    }

    fn check_load(&mut self, index: usize) -> Result<(), String> {
        let node = &self.ring.nodes[index];
        let order = node
            .disk
            .desired
            .as_ref()
            .and_then(|it| it.restore.as_ref());
        let (Some(proof), Some(order)) = (node.proof(), order) else {
            return Ok(());
        };
        let is_of_order = node
            .disk
            .record
            .proof
            .as_ref()
            .is_some_and(|it| it.restore.as_ref() == Some(&order.restore));
        if proof.kind != ProofKind::Restored
            || order.goal != RestoreGoal::Load
            || !is_of_order
            || !self
                .oracle
                .restores
                .judged
                .insert((node.name.clone(), proof.since))
        {
            return Ok(());
        }
        let mut restores = self.server.objects.restores.values();
        let restore = restores.find(|it| it.metadata.uid.as_ref() == Some(&order.restore));
        let period = restore
            .and_then(|it| self.period_of(it))
            .ok_or("a node loads an unknown restore")?;
        let is_own = |key: &str| self.ring.group_of(key) == node.token();
        self.check_keys(node.keys(), period, is_own)
            .map_err(|what| format!("the restored data of {} {what}", node.name))?;

        let restores = &mut self.oracle.restores;
        for write in writes(&self.ring).filter(|it| is_own(it.word(1))) {
            let key = write.word(1).to_owned();
            if node.keys().contains_key(&key) {
                restores.undone.remove(&key);
            } else if write.is_acknowledged() {
                restores
                    .undone
                    .entry(key)
                    .or_insert_with(|| order.restore.clone());
            }
        }
        restores.loaded.insert(order.restore.clone());
        self.oracle.ledger.undo(restores.undone.keys());
        self.begin_history();
        Ok(())
    }

    fn period_of(&self, restore: &DynomiteRestore) -> Option<Period> {
        if let Some(time) = &restore.spec.from.time {
            let (time, skew) = (
                time.parse::<Timestamp>().ok()?,
                crate::time::ms(self.oracle.restores.skew_ms + 1),
            );
            return Some(Period {
                from: time - skew,
                until: time + skew,
            });
        }
        let backup = self
            .server
            .objects
            .backups
            .get(restore.spec.from.backup.as_ref()?)?;
        let completed = backup.status.as_ref()?.completed_at.as_ref()?.0;
        Some(Period {
            from: backup.metadata.creation_timestamp.as_ref()?.0,
            // Add a second, because the status rounds times down to whole seconds.
            until: completed + crate::time::ms(1000),
        })
    }

    fn check_keys(
        &self,
        keys: &Keys,
        period: Period,
        is_meant: impl Fn(&str) -> bool,
    ) -> Result<(), String> {
        for write in writes(&self.ring).filter(|it| is_meant(it.word(1))) {
            let (key, sent) = (write.word(1), shown(write.called, 0));
            let is_owed = write.is_acknowledged()
                && shown(write.returned, 0) < period.from
                && !self.oracle.ledger.was_undone(key);
            match keys.get(key).map(|it| &it.value) {
                None => check(!is_owed, || {
                    format!("lacks {key} of {sent}, which is before {}", period.from)
                })?,
                Some(value) => check(
                    sent <= period.until && *value == Value::Text("1".to_owned()),
                    || {
                        format!(
                            "has {key} of {sent} as {value:?}, and is of {} at the latest",
                            period.until
                        )
                    },
                )?,
            }
        }
        Ok(())
    }

    /// Checks the contents of all backups and the outcomes of all restores. Call this when the
    /// cluster has settled.
    pub(crate) fn check_backups_and_restores(&self) -> Result<(), String> {
        for (name, restore) in &self.server.objects.restores {
            let uid = restore.metadata.uid.clone().unwrap_or_default();
            let phase = restore.status.as_ref().and_then(|it| it.phase);
            let (is_completed, undone) = (
                phase == Some(RestorePhase::Completed),
                &self.oracle.restores.undone,
            );
            check(
                !is_completed || self.oracle.restores.loaded.contains(&uid),
                || format!("{name} is completed without a load"),
            )?;
            let mut keys = undone.iter().filter(|it| *it.1 == uid).map(|it| it.0);
            let wrong = keys.find(|key| self.ring.item(key).is_some() == is_completed);
            check(wrong.is_none(), || {
                format!("{name} has ended as {phase:?}, which {wrong:?} contradicts")
            })?;
        }
        for (name, backup) in self
            .server
            .objects
            .backups
            .iter()
            .filter(|it| it.1.spec.time.is_none())
        {
            let status = backup
                .status
                .as_ref()
                .filter(|it| it.phase == Some(BackupPhase::Completed));
            let (Some(status), Some(created)) = (status, &backup.metadata.creation_timestamp)
            else {
                continue;
            };
            let objects = status
                .tokens
                .iter()
                .filter_map(|it| it.entry.as_ref()?["object"].as_str());
            let snapshots = objects.filter_map(|it| {
                self.ring
                    .bucket
                    .snapshot(&format!("{}{it}", status.directory))
            });
            let keys = snapshots.flat_map(Keys::clone).collect();
            let period = Period {
                from: created.0,
                until: moment(self.now),
            };
            self.check_keys(&keys, period, |_| true)
                .map_err(|what| format!("backup {name} {what}"))?;
        }
        Ok(())
    }

    /// Whether any backup or restore is still in progress.
    pub(crate) fn has_open_work(&self) -> bool {
        let mut backups = self
            .server
            .objects
            .backups
            .values()
            .map(|it| it.status.as_ref()?.phase);
        self.is_restoring() || backups.any(|it| !it.is_some_and(BackupPhase::is_final))
    }

    fn restore_phases(&self) -> impl Iterator<Item = Option<RestorePhase>> {
        let restores = self.server.objects.restores.values();
        restores.map(|it| it.status.as_ref()?.phase)
    }

    fn is_restoring(&self) -> bool {
        let mut phases = self.restore_phases();
        phases.any(|it| !it.is_some_and(RestorePhase::is_final))
    }

    /// Whether a restore has taken the ring out of service, and has not ended.
    pub(super) fn is_held_for_restore(&self) -> bool {
        use RestorePhase::{Holding, Leveling, Loading, RollingBack};
        let mut phases = self.restore_phases().flatten();
        phases.any(|it| matches!(it, Holding | Loading | Leveling | RollingBack))
    }
}
