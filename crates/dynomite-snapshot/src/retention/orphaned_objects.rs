//! Finds *orphaned objects*, the leftovers of failed backup uploads, so that they can be deleted.
//!
//! The decision never relies on the order or completeness of a bucket listing. An object counts as
//! orphaned only after its backup's manifest was requested directly, and turned out to be missing
//! or not to list the object.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};

use super::RetentionOrder;
use crate::catalog::{BackupState, Catalog, CatalogEntry};
use crate::layout::{BackupId, BackupObject, Directory};
use crate::manifest::Manifest;

/// The minimum age of an orphaned object. A younger object may belong to a running upload that we
/// do not know about.
pub(super) const ORPHAN_GRACE_PERIOD: SignedDuration = SignedDuration::from_hours(24);

/// How far back the search for orphaned objects goes if the ring has no retention policy. Backups
/// then accumulate, so a full listing would grow for ever.
const ORPHAN_WINDOW: SignedDuration = SignedDuration::from_hours(30 * 24);

/// An object key that sorts just before the backups that began within [`ORPHAN_WINDOW`]. The
/// listing starts there.
pub(super) fn window_start(order: &RetentionOrder) -> Option<String> {
    let began = order.now.checked_sub(ORPHAN_WINDOW).ok()?;
    let directory = Directory {
        place: order.ring.clone(),
        id: BackupId::new(began, 0, "0").ok()?,
    };
    Some(directory.to_string())
}

impl Catalog {
    /// Keys of orphaned objects: leftovers of failed or abandoned uploads, older than `grace`.
    pub fn orphans(&self, grace: SignedDuration, now: Timestamp) -> Vec<String> {
        let old = |modified: &Timestamp| now.duration_since(*modified) > grace;
        let mut orphans = Vec::new();
        for entry in self.entries() {
            if entry.in_use || entry.running {
                continue;
            }
            let ours: BTreeSet<String> = match &entry.state {
                BackupState::Good(manifest) => entry.keys_of(manifest).collect(),
                BackupState::Failed => BTreeSet::new(),
                BackupState::Bad(_)
                | BackupState::Running
                | BackupState::Unread
                | BackupState::Unknown(_) => continue,
            };
            // Delete nothing from a directory with a recent unexpected object, because an upload
            // that we do not know about may be running there.
            let objects = || entry.objects.iter().filter(|(key, _)| !ours.contains(*key));
            if objects().all(|(_, (_, modified))| old(modified)) {
                orphans.extend(objects().map(|(key, _)| key.clone()));
            }
        }
        orphans
    }
}

impl CatalogEntry {
    fn keys_of<'a>(&'a self, manifest: &'a Manifest) -> impl Iterator<Item = String> + 'a {
        let snapshots = manifest.snapshots.iter();
        let snapshots = snapshots.map(|snapshot| format!("{}{}", self.directory, snapshot.object));
        snapshots.chain([self.directory.key(BackupObject::Manifest)])
    }
}
