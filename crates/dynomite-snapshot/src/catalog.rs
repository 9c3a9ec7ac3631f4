//! Lists the backups in a bucket, and gives each a state. The state depends on the backup's
//! manifest, the file that is uploaded last and lists the backup's objects.
//!
//! ```text
//!  manifest            all its objects listed     state     restorable   retention
//!  read                yes                        Good      yes          may delete it, unless it is the newest
//!  read                no, or failed to verify    Bad       no           waits while it is the newest
//!  cannot be parsed                               Bad       no           waits while it is the newest
//!  missing             (upload is running)        Running   no           ignores it
//!  missing                                        Failed    no           waits while it is the newest
//!  listed, not read                               Unread    no           counts it, and waits while it is the newest
//!  not requested, or the request failed           Unknown   no           waits while it is the newest
//! ```

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::ObjectFacts;
use dynomite_protocol::token::Token;
use jiff::Timestamp;

use crate::layout::{BackupObject, Directory, Found, find};
use crate::manifest::Manifest;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ManifestLookup {
    Read(Box<Manifest>),
    /// The backup's manifest exists but cannot be parsed. Holds the reason.
    Unreadable(String),
    Absent,
    /// The bucket did not answer the request for the manifest. Holds the reason.
    Unknown(String),
}

#[derive(Debug, Clone, Default)]
pub struct BucketFacts {
    /// All objects under the configured prefix of the bucket.
    pub listing: Vec<ObjectFacts>,
    /// For each backup whose manifest was requested, the result of that request. A backup may be
    /// known from elsewhere, and be missing from `listing`.
    pub manifests: BTreeMap<Directory, ManifestLookup>,
    /// Backups that failed their verification, because a store could not load them.
    pub refuted: BTreeSet<Directory>,
    /// Backups that are being restored or verified, or that an administrator asked to keep.
    pub in_use: BTreeSet<Directory>,
    /// Backups that are being taken.
    pub running: BTreeSet<Directory>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Catalog {
    entries: Vec<CatalogEntry>,
    days: Vec<ManagerDay>,
}

/// A backup in any state, including running and failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CatalogEntry {
    pub directory: Directory,
    pub state: BackupState,
    /// Whether the backup must be kept, whatever its age.
    pub in_use: bool,
    /// Whether an upload into the backup's directory is running.
    pub running: bool,
    /// Whether the backup was rebuilt from the archived log instead of taken from a live ring.
    /// False if its manifest was not read.
    pub is_derived: bool,
    pub objects: BTreeMap<String, (u64, Timestamp)>,
}

/// Whether a backup can be restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupState {
    /// The backup can be restored.
    Good(Box<Manifest>),
    /// The backup cannot be restored. Holds the reason.
    Bad(String),
    Running,
    /// The backup has no manifest, and no upload is running.
    Failed,
    /// The bucket lists the backup's manifest, but the manifest was not read.
    Unread,
    /// The backup's state is unknown. Holds the reason.
    Unknown(String),
}

/// The backup files that Netflix's sidecar, Dynomite-manager, wrote for one rack on one day.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ManagerDay {
    /// The midnight at which that day began.
    pub day: Timestamp,
    pub datacenter: String,
    pub rack: String,
    pub files: BTreeMap<Token, String>,
}

impl Catalog {
    pub fn new(prefix: &str, facts: &BucketFacts) -> Self {
        let mut objects: BTreeMap<Directory, BTreeMap<String, (u64, Timestamp)>> = BTreeMap::new();
        let mut days: BTreeMap<(Timestamp, String, String), BTreeMap<Token, String>> =
            BTreeMap::new();
        for directory in facts.manifests.keys().chain(&facts.running) {
            objects.entry(directory.clone()).or_default();
        }
        for object in &facts.listing {
            let key = &object.key;
            match find(prefix, key) {
                Found::Ours(directory, _) => {
                    let known = objects.entry(directory).or_default();
                    known.insert(key.clone(), (object.bytes, object.modified));
                }
                Found::Manager(file) => {
                    let day = (file.day, file.datacenter, file.rack);
                    days.entry(day).or_default().insert(file.token, key.clone());
                }
                Found::Foreign => {}
            }
        }
        let entries = objects.into_iter();
        let mut entries: Vec<CatalogEntry> = entries
            .map(|(directory, objects)| CatalogEntry::new(directory, objects, facts))
            .filter(|entry| entry.exists(facts))
            .collect();
        // Sort newest first. Break ties by directory, so that the order is deterministic.
        entries.sort_by(|a, b| {
            let time = |entry: &CatalogEntry| entry.directory.id.started();
            time(b).cmp(&time(a)).then(a.directory.cmp(&b.directory))
        });
        let days = days.into_iter().rev();
        let days = days.map(|((day, datacenter, rack), files)| ManagerDay {
            day,
            datacenter,
            rack,
            files,
        });
        Self {
            entries,
            days: days.collect(),
        }
    }

    /// All backups, newest first.
    pub fn entries(&self) -> &[CatalogEntry] {
        &self.entries
    }

    /// The backups of the ring with this UID, newest first.
    pub fn of<'a>(&'a self, uid: &'a str) -> impl Iterator<Item = &'a CatalogEntry> {
        let entries = self.entries.iter();
        entries.filter(move |entry| entry.directory.place.uid() == uid)
    }

    /// The backups that Netflix's sidecar, Dynomite-manager, has written, one for each rack and
    /// day. The newest comes first.
    pub fn manager_days(&self) -> &[ManagerDay] {
        &self.days
    }
}

impl CatalogEntry {
    pub(crate) fn lists_manifest(&self) -> bool {
        let key = self.directory.key(BackupObject::Manifest);
        self.objects.contains_key(&key)
    }

    /// Whether there is any trace of this backup. False if its manifest was requested and found
    /// missing, and it has no objects and no running upload.
    fn exists(&self, facts: &BucketFacts) -> bool {
        let absent = facts.manifests.get(&self.directory) == Some(&ManifestLookup::Absent);
        self.running || !self.objects.is_empty() || !absent
    }

    /// The backup's manifest, if the backup can be restored.
    pub fn manifest(&self) -> Option<&Manifest> {
        match &self.state {
            BackupState::Good(manifest) => Some(manifest),
            _ => None,
        }
    }

    /// The keys of the objects to delete with this backup. The manifest comes first, so that a
    /// half-deleted backup never looks complete.
    pub fn deletion(&self) -> Vec<String> {
        let manifest = self.directory.key(BackupObject::Manifest);
        let others = self.objects.keys().filter(|key| **key != manifest).cloned();
        let others: Vec<String> = others.collect();
        [vec![manifest], others].concat()
    }

    fn new(
        directory: Directory,
        objects: BTreeMap<String, (u64, Timestamp)>,
        facts: &BucketFacts,
    ) -> Self {
        let running = facts.running.contains(&directory);
        let mut entry = Self {
            in_use: facts.in_use.contains(&directory),
            is_derived: matches!(facts.manifests.get(&directory), Some(ManifestLookup::Read(it)) if it.is_derived()),
            state: BackupState::Failed,
            running,
            directory,
            objects,
        };
        entry.state = match facts.manifests.get(&entry.directory) {
            Some(ManifestLookup::Read(manifest)) => match entry.obstacle(manifest, facts) {
                Some(why) => BackupState::Bad(why),
                None => BackupState::Good(manifest.clone()),
            },
            Some(ManifestLookup::Unreadable(why)) => BackupState::Bad(why.clone()),
            Some(ManifestLookup::Unknown(why)) => BackupState::Unknown(why.clone()),
            _ if running => BackupState::Running,
            Some(ManifestLookup::Absent) => BackupState::Failed,
            None if entry.lists_manifest() => BackupState::Unread,
            None => BackupState::Unknown("its manifest was not requested".to_owned()),
        };
        entry
    }

    /// Why the backup cannot be restored, if it cannot.
    fn obstacle(&self, manifest: &Manifest, facts: &BucketFacts) -> Option<String> {
        if !manifest.belongs_in(&self.directory) {
            return Some("its manifest belongs to another backup".to_owned());
        }
        if facts.refuted.contains(&self.directory) {
            return Some("it did not load when it was verified".to_owned());
        }
        lacks(&self.directory, manifest, |key| {
            self.objects.get(key).map(|(bytes, _)| *bytes)
        })
    }
}

/// Describes the first object of a backup that is missing or has the wrong size. That can happen in
/// a replicated bucket, where the manifest may arrive before the data. `bytes` returns the size of
/// an object.
pub fn lacks(
    directory: &Directory,
    manifest: &Manifest,
    bytes: impl Fn(&str) -> Option<u64>,
) -> Option<String> {
    manifest.snapshots.iter().find_map(|snapshot| {
        match bytes(&format!("{directory}{}", snapshot.object)) {
            None => Some(format!("{} is missing", snapshot.object)),
            Some(bytes) if bytes != snapshot.stored.bytes => Some(format!(
                "{} has {bytes} bytes, and {} were written",
                snapshot.object, snapshot.stored.bytes
            )),
            Some(_) => None,
        }
    })
}

#[cfg(test)]
mod tests;
