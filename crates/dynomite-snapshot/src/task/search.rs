//! Finds the backup for a restore that asks for an id, a time, or the latest backup.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use crate::bucket::{
    PAGES, TaskBucket, TaskError, backups, drop_derived_rings, first_taken, keep_one_ring, list,
    manifest_text,
};
use crate::catalog::lacks;
use crate::layout::{BackupId, Directory};
use crate::manifest::Manifest;

/// How many of the newest matching backups are tried. To restore an older backup, you must give its
/// id.
const CANDIDATES: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSearch {
    pub prefix: String,
    /// The path to list. It lies within `prefix`, the backup store's prefix for all object keys.
    pub under: String,
    /// The UID of the ring that is restored. Its own backups are preferred.
    pub own_uid: String,
    pub selector: BackupChoice,
    /// The directories of backups that are known to be damaged.
    pub damaged: BTreeSet<String>,
}

/// How a restore selects its backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupChoice {
    /// The backup with this id or name. It is tried even if it is damaged or incomplete.
    Id(String),
    /// The newest backup that had finished by this time.
    AsOf(Timestamp),
    /// The newest backup that has keys. Empty backups are a last resort, because a ring that has
    /// lost its data keeps taking them.
    Latest,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choice {
    pub directory: String,
    pub manifest: Manifest,
    /// The ids of newer backups that are damaged or incomplete.
    pub skipped: Vec<String>,
    /// The id of the next older backup with no known damage; empty if there is none.
    pub older: String,
}

impl BackupChoice {
    fn matches(&self, id: &BackupId) -> bool {
        match self {
            Self::Id(name) => id.name() == name || id.to_string() == *name,
            Self::AsOf(at) => id.started() <= *at,
            Self::Latest => true,
        }
    }
}

impl BackupSearch {
    pub(super) async fn run(&self, bucket: &mut impl TaskBucket) -> Result<Choice, TaskError> {
        let objects = list(bucket, &self.under, None, PAGES).await?;
        let mut directories = backups(&self.prefix, &objects);
        directories.retain(|directory| self.selector.matches(&directory.id));
        let is_named = matches!(self.selector, BackupChoice::Id(_));
        if !is_named {
            drop_derived_rings(bucket, &mut directories).await?;
        }
        keep_one_ring(
            &mut directories,
            &self.own_uid,
            self.selector == BackupChoice::Latest,
        )?;
        let sizes = objects
            .iter()
            .map(|object| (object.key.as_str(), object.bytes));
        let sizes: BTreeMap<&str, u64> = sizes.collect();
        let is_sound =
            |directory: &Directory| is_named || !self.damaged.contains(&directory.to_string());
        let (mut skipped, mut empty, mut incomplete) = (Vec::new(), None, None);
        for (index, directory) in directories.iter().enumerate().take(CANDIDATES) {
            let text = if is_sound(directory) {
                manifest_text(bucket, directory).await?
            } else {
                None
            };
            let Some(manifest) = text.and_then(|text| Manifest::read(text.as_bytes()).ok()) else {
                skipped.push(directory.id.to_string());
                continue;
            };
            if manifest.is_derived() && !is_named {
                continue;
            }
            if matches!(self.selector, BackupChoice::AsOf(at) if manifest.backup.finished_at > at) {
                continue;
            }
            let missing = lacks(directory, &manifest, |key| sizes.get(key).copied());
            if let Some(why) = missing.filter(|_| !is_named) {
                skipped.push(directory.id.to_string());
                incomplete.get_or_insert_with(|| format!("{directory}: {why}"));
            } else if self.selector == BackupChoice::Latest && !manifest.has_keys() {
                empty.get_or_insert((directory.to_string(), manifest));
            } else {
                let older = directories[index + 1..]
                    .iter()
                    .filter(|it| is_sound(it))
                    .collect();
                let older = first_taken(bucket, older).await?;
                return Ok(Choice {
                    directory: directory.to_string(),
                    manifest,
                    skipped,
                    older: older.map_or_default(|older| older.id.to_string()),
                });
            }
        }
        let (directory, manifest) = empty.ok_or_else(|| no_backup(incomplete, skipped.first()))?;
        Ok(Choice {
            directory,
            manifest,
            skipped,
            older: String::new(),
        })
    }
}

fn no_backup(incomplete: Option<String>, damaged: Option<&String>) -> TaskError {
    if let Some(missing) = incomplete {
        let why = format!(
            "no matching backup in the store is complete. The newest is {missing}. If the objects \
             are still on their way, for example from another region, create this DynomiteRestore \
             again later"
        );
        return TaskError::content("BackupIncomplete", why);
    }
    let why = match damaged {
        Some(newest) => format!(
            "the store holds no good backup of that ring: the newest, {newest}, is damaged. To try \
             it again, set from.id to it"
        ),
        None => "the store holds no good backup that matches: check the name, the time, and sourceCluster".to_owned(),
    };
    TaskError::content("NoSuchBackup", why)
}
