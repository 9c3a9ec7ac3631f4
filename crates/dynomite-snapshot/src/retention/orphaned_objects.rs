//! Which leftovers of failed uploads are deleted, and how far back the search for them goes.
//!
//! The decision rests on manifests, never on the order or completeness of a listing. An object is
//! orphaned only after its manifest was requested by key, and is missing or does not list the
//! object.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};

use super::RetentionOrder;
use crate::catalog::{BackupState, Catalog, CatalogEntry};
use crate::layout::{BackupId, BackupObject, Directory};
use crate::manifest::Manifest;

/// The minimum age of an orphaned object. A younger object may belong to a running upload that we
/// do not know about.
pub(super) const ORPHAN_GRACE_PERIOD: SignedDuration = SignedDuration::from_hours(24);

/// How far back the search for orphans goes without a retention policy. Backups then accumulate, so
/// a full listing would grow for ever.
const ORPHAN_WINDOW: SignedDuration = SignedDuration::from_hours(30 * 24);

/// A key that sorts before all backups that began within [`ORPHAN_WINDOW`].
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
            // A recent object may belong to an upload that we do not know about.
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
