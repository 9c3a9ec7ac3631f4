//! Runs the task that cleans up a bucket. It deletes expired backups (`policy`), leftovers of
//! failed uploads (`orphaned_objects`), and old segments of the archived log (`needless_segments`).
//!
//! Each run reads the backups' manifests from the bucket again, and decides from them. A backup is
//! deleted only after a newer good backup was seen.

mod needless_segments;
mod orphaned_objects;
mod policy;

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::{BucketAction, BucketAnswer};
use jiff::Timestamp;

use self::orphaned_objects::{ORPHAN_GRACE_PERIOD, window_start};
use crate::bucket::{KEYS_PER_DELETE, TaskBucket, TaskError, list, manifest_text, request};
use crate::catalog::{BucketFacts, Catalog, CatalogEntry, ManifestLookup};
use crate::layout::{BackupObject, Directory, Found, Place, find};
use crate::log::survey::{Depth, Survey};
use crate::log::{LogRetention, SegmentIndexes};
use crate::manifest::Manifest;

pub use policy::{Policy, RetentionDecision};

/// One round of the cleanup reads only this many of the newest and of the oldest backup manifests.
/// Later rounds reach the others.
const NEWEST: usize = 50;
const OLDEST: usize = 100;
/// The most pages that a listing reads. A page has a thousand objects.
const PAGES: usize = 1000;

/// The input of the task that deletes one ring's expired backups in one backup store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionOrder {
    /// The location of the ring's backups.
    pub ring: Place,
    /// The retention policy for backups. If this and `log` are both absent, only leftovers of
    /// failed uploads are deleted.
    pub policy: Option<Policy>,
    /// How long the archived log is kept. If absent, no log is deleted, and no backup is kept as a
    /// base for the log.
    pub log: Option<LogRetention>,
    /// The current time, from which the ages of backups are computed.
    pub now: Timestamp,
    /// Backups that are being restored or verified, or that must be kept.
    pub in_use: BTreeSet<Directory>,
    /// Backups that are being taken.
    pub running: BTreeSet<Directory>,
    /// Backups that failed their verification. They do not count as one of the backups that the
    /// policy keeps, and they are not deleted.
    pub refuted: BTreeSet<Directory>,
    /// Backups that the caller believes to exist. Each is reported as deleted if its manifest is
    /// missing. An earlier run may have deleted it, and been interrupted before it reported that.
    pub recorded: BTreeSet<Directory>,
    /// Whether the nodes support [`BucketAction::Expire`], a deletion that reports the objects
    /// which the bucket has locked against deletion.
    pub can_expire: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RetentionReport {
    /// The backups that no longer exist.
    pub gone: BTreeSet<Directory>,
    /// Set if no backup may be deleted because the newest backup is not good. Holds that backup and
    /// what is wrong with it.
    pub waits_for: Option<(Directory, String)>,
    /// The keys of the objects that the bucket refuses to delete.
    pub locked: BTreeSet<String>,
    /// Whether the bucket keeps deleted objects as old versions.
    pub versions_kept: bool,
}

impl RetentionOrder {
    fn deletes_backups(&self) -> bool {
        self.policy.is_some() || self.log.is_some()
    }
}

pub(crate) async fn retain(
    bucket: &mut impl TaskBucket,
    order: &RetentionOrder,
    known: &SegmentIndexes,
) -> Result<RetentionReport, TaskError> {
    let Some(log) = &order.log else {
        return retain_backups(bucket, order, &BTreeMap::new()).await;
    };
    let damaged = order.refuted.iter().map(ToString::to_string).collect();
    let survey = Survey::read(bucket, &order.ring, &damaged, (known, Depth::Whole)).await?;
    let mut order = order.clone();
    let needed = log.needed(&survey, order.now);
    order.in_use.extend(
        needed
            .iter()
            .map(|it| &it.directory)
            .chain(&log.replayed)
            .cloned(),
    );
    // Delete backups before the log segments that follow them, so that no restore chooses a base
    // backup whose log is being deleted.
    let mut report = retain_backups(bucket, &order, &survey.manifests).await?;
    if report.waits_for.is_none() {
        log.trim(bucket, &survey, &order, &mut report).await?;
    }
    Ok(report)
}

/// Deletes expired backups and leftovers of failed uploads. `known` has the backup manifests that
/// this run has already read.
async fn retain_backups(
    bucket: &mut impl TaskBucket,
    order: &RetentionOrder,
    known: &BTreeMap<Directory, Manifest>,
) -> Result<RetentionReport, TaskError> {
    let mut report = RetentionReport::default();
    // Repeat until nothing more expires. The loop ends, because each round either adds a backup to
    // `report.gone` or is the last.
    let catalog = loop {
        let catalog = read_catalog(bucket, order, known).await?;
        let (policy, log) = (order.policy.unwrap_or_default(), order.log.as_ref());
        let rule = || catalog.retention(order.ring.uid(), policy, log, order.now);
        let expired = match order.deletes_backups().then(rule) {
            Some(RetentionDecision::Delete(expired)) => expired,
            Some(RetentionDecision::Wait { newest, why }) => {
                report.waits_for = Some((newest, why));
                break catalog;
            }
            None => break catalog,
        };
        let mut entries: Vec<&CatalogEntry> = catalog.entries().iter().collect();
        entries.retain(|entry| {
            expired.contains(&entry.directory) && !report.gone.contains(&entry.directory)
        });
        // Delete each backup's manifest first, so that a half-deleted backup never looks complete.
        // If the bucket refuses to delete a manifest, leave that backup intact.
        let manifest = |entry: &&CatalogEntry| entry.directory.key(BackupObject::Manifest);
        let manifests: Vec<String> = entries.iter().map(manifest).collect();
        expire(bucket, order, &manifests, &mut report).await?;
        entries.retain(|entry| !report.locked.contains(&manifest(entry)));
        if entries.is_empty() {
            break catalog;
        }
        let mut data = Vec::new();
        for entry in entries {
            report.gone.insert(entry.directory.clone());
            data.extend(entry.deletion().into_iter().skip(1));
        }
        expire(bucket, order, &data, &mut report).await?;
    };
    if order.deletes_backups() {
        let mut unlisted = &(&order.recorded - &order.in_use) - &order.refuted;
        for entry in catalog.entries() {
            if entry.lists_manifest() {
                unlisted.remove(&entry.directory);
            }
        }
        for directory in &unlisted - &report.gone {
            if read_manifest(bucket, &directory).await? == ManifestLookup::Absent {
                report.gone.insert(directory);
            }
        }
    }
    let mut orphans = catalog.orphans(ORPHAN_GRACE_PERIOD, order.now);
    orphans.truncate(KEYS_PER_DELETE);
    expire(bucket, order, &orphans, &mut report).await?;
    Ok(report)
}

/// Lists the ring's backups and reads their manifests. If the task deletes no backups, it checks
/// only recent directories without a listed manifest, which may hold leftovers of failed uploads.
async fn read_catalog(
    bucket: &mut impl TaskBucket,
    order: &RetentionOrder,
    known: &BTreeMap<Directory, Manifest>,
) -> Result<Catalog, TaskError> {
    let prefix = order.ring.prefix();
    let start = window_start(order).filter(|_| !order.deletes_backups());
    let mut facts = BucketFacts {
        refuted: order.refuted.clone(),
        in_use: order.in_use.clone(),
        running: order.running.clone(),
        ..BucketFacts::default()
    };
    let mut has_manifest: BTreeMap<Directory, bool> = BTreeMap::new();
    for object in list(bucket, &order.ring.to_string(), start, PAGES).await? {
        if let Found::Ours(directory, kind) = find(prefix, &object.key) {
            *has_manifest.entry(directory).or_default() |= kind == BackupObject::Manifest;
        }
        facts.listing.push(object);
    }
    for (directory, manifest) in known {
        if has_manifest.get(directory) == Some(&true) {
            has_manifest.remove(directory);
            let manifest = ManifestLookup::Read(Box::new(manifest.clone()));
            facts.manifests.insert(directory.clone(), manifest);
        }
    }
    has_manifest.retain(|_, listed| order.deletes_backups() || !*listed);
    let mut directories: Vec<Directory> = has_manifest.into_keys().collect();
    directories.sort_by_key(|directory| directory.id.started());
    if directories.len() > OLDEST + NEWEST {
        directories.drain(OLDEST..directories.len() - NEWEST);
    }
    for directory in directories {
        let manifest = read_manifest(bucket, &directory).await?;
        facts.manifests.insert(directory, manifest);
    }
    Ok(Catalog::new(prefix, &facts))
}

async fn read_manifest(
    bucket: &mut impl TaskBucket,
    directory: &Directory,
) -> Result<ManifestLookup, TaskError> {
    Ok(match manifest_text(bucket, directory).await {
        Ok(Some(text)) => match Manifest::read(text.as_bytes()) {
            Ok(manifest) => ManifestLookup::Read(Box::new(manifest)),
            Err(why) => ManifestLookup::Unreadable(why.to_string()),
        },
        Ok(None) => ManifestLookup::Absent,
        Err(error) if error.is_transient() => return Err(error),
        Err(error) => ManifestLookup::Unknown(error.message),
    })
}

/// Deletes objects. Notes in `report` which of them the bucket has locked, and whether the bucket
/// keeps old versions.
async fn expire(
    bucket: &mut impl TaskBucket,
    order: &RetentionOrder,
    keys: &[String],
    report: &mut RetentionReport,
) -> Result<(), TaskError> {
    for chunk in keys.chunks(KEYS_PER_DELETE) {
        let keys = chunk.to_vec();
        let action = if order.can_expire {
            BucketAction::Expire { keys }
        } else {
            BucketAction::Delete { keys }
        };
        match request(bucket, action).await? {
            BucketAnswer::Done | BucketAnswer::Missing => {}
            BucketAnswer::Expired {
                locked,
                versions_kept,
            } => {
                report.locked.extend(locked);
                report.versions_kept |= versions_kept;
            }
            other => return Err(TaskError::unexpected(&other)),
        }
    }
    Ok(())
}
