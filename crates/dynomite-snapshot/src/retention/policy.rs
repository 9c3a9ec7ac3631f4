//! Decides which backups have expired under the retention policy, and may be deleted.

use jiff::{SignedDuration, Timestamp};

use crate::catalog::{BackupState, Catalog, CatalogEntry};
use crate::future_times::is_ahead;
use crate::layout::Directory;
use crate::log::LogRetention;
use crate::manifest::Manifest;

/// The rules for how long backups are kept. A backup is kept while at least one rule keeps it.
/// Without rules, it is kept for ever.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Policy {
    /// Keep this many of the newest backups.
    pub count: Option<u32>,
    /// Keep backups up to this age.
    pub age: Option<SignedDuration>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RetentionDecision {
    /// Delete these backups, oldest first.
    Delete(Vec<Directory>),
    /// Delete nothing, because the newest backup is not known to be restorable. An older backup may
    /// be the last good one.
    Wait { newest: Directory, why: String },
}

impl Catalog {
    /// Decides which backups of a ring may be deleted.
    ///
    /// Whatever the policy says, it keeps the newest good (restorable) backup, the newest backup
    /// with keys, and backups in use. It also keeps bad backups, for an administrator to examine.
    /// Two kinds do not count towards `policy.count`: backups that were rebuilt from the archived
    /// log, and base backups that were taken only for point-in-time recovery.
    pub fn retention(
        &self,
        uid: &str,
        policy: Policy,
        log: Option<&LogRetention>,
        now: Timestamp,
    ) -> RetentionDecision {
        // Ignore backups that are dated in the future. They would always count as the newest, and
        // cause every new backup to be deleted.
        let dated = || {
            self.of(uid)
                .filter(|entry| !is_ahead(entry.directory.id.started(), now))
        };
        // Judge by the newest backup that has ended. A running backup does not block deletions,
        // because it is not yet good or bad.
        let has_ended =
            |entry: &&CatalogEntry| entry.state != BackupState::Running && !entry.is_derived;
        let newest = [self.of(uid).find(has_ended), dated().find(has_ended)];
        if let Some((entry, why)) = newest
            .into_iter()
            .find_map(|entry| entry.zip(entry.and_then(trouble)))
        {
            return RetentionDecision::Wait {
                newest: entry.directory.clone(),
                why,
            };
        }
        // Keep the newest backup with keys, because a ring that has lost its data takes good but
        // empty backups.
        let full = dated().find(|entry| entry.has_keys() && !entry.is_derived);
        let (mut newer, mut has_newer, mut expired) = (0, false, Vec::new());
        for entry in dated() {
            let good = entry.manifest().is_some();
            let last = !has_newer || full == Some(entry);
            let free = good && !last && !entry.in_use && !entry.running;
            let is_automatic = entry.directory.is_automatic();
            let age = now.duration_since(entry.directory.id.started());
            let is_expired = match log.filter(|_| is_automatic || entry.is_derived) {
                Some(log) => age > log.period,
                None => policy.expires(newer, entry, now),
            };
            if free && is_expired {
                expired.push(entry.directory.clone());
            }
            // Also count backups whose manifest was not read. With many backups, only the newest
            // and the oldest manifests are read. If only those counted, a larger `policy.count`
            // would keep everything.
            let counts = (good || entry.state == BackupState::Unread) && !entry.is_derived;
            has_newer |= counts;
            newer += usize::from(counts && !is_automatic);
        }
        expired.reverse();
        RetentionDecision::Delete(expired)
    }
}

fn trouble(entry: &CatalogEntry) -> Option<String> {
    match &entry.state {
        BackupState::Good(_) | BackupState::Running => None,
        BackupState::Bad(why) | BackupState::Unknown(why) => Some(why.clone()),
        BackupState::Unread => Some("its manifest was not read".to_owned()),
        BackupState::Failed => Some("it has no manifest".to_owned()),
    }
}

impl CatalogEntry {
    /// Whether the backup is good and contains any keys.
    fn has_keys(&self) -> bool {
        self.manifest().is_some_and(Manifest::has_keys)
    }
}

impl Policy {
    /// Whether the backup `entry` has expired under this policy. `newer` is the number of good
    /// backups that are newer than it.
    fn expires(self, newer: usize, entry: &CatalogEntry, now: Timestamp) -> bool {
        let counted = self.count.map(|count| newer < count as usize);
        let young = self.age.map(|age| {
            let begun = entry.directory.id.started();
            now.duration_since(begun) <= age
        });
        let rules = [counted, young];
        rules.iter().any(Option::is_some) && !rules.contains(&Some(true))
    }
}
