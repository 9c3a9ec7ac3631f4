//! The state of a backup in a bucket: without its manifest or one of its objects, it is not good.

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::{BackupState, BucketFacts, CatalogEntry, ManifestLookup};
use crate::layout::{BackupId, Directory};
use crate::manifest::Manifest;

impl CatalogEntry {
    pub(super) fn new(
        directory: Directory,
        objects: BTreeMap<String, (u64, Timestamp)>,
        facts: &BucketFacts,
    ) -> Self {
        let running = facts.running.contains(&directory);
        let mut entry = Self {
            in_use: facts.in_use.contains(&directory),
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
            None => BackupState::Unknown("its manifest was not asked for".to_owned()),
        };
        entry
    }

    /// Why the backup cannot be restored, if it cannot.
    fn obstacle(&self, manifest: &Manifest, facts: &BucketFacts) -> Option<String> {
        let Directory { place, id } = &self.directory;
        if BackupId::parse(&manifest.backup.id).as_ref() != Some(id)
            || manifest.ring.uid != place.uid()
        {
            return Some("its manifest is of another backup".to_owned());
        }
        if facts.refuted.contains(&self.directory) {
            return Some("it did not load when it was verified".to_owned());
        }
        lacks(&self.directory, manifest, |key| {
            self.objects.get(key).map(|(bytes, _)| *bytes)
        })
    }
}

/// Describes the first object of a backup that is missing or has the wrong size. A manifest can
/// reach another region before its data. `bytes` returns the size of an object.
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
