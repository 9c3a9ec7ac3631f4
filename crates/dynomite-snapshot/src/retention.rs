//! The task that deletes `orphaned_objects`, `needless_segments`, and the backups that `policy`
//! expires.
//!
//! Decisions rest on manifests that are read again from the bucket. A backup is deleted only after
//! a newer good backup was seen.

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

/// How many of the newest and of the oldest manifests one round reads. Later rounds reach the others.
const NEWEST: usize = 50;
const OLDEST: usize = 100;
/// The most pages that a listing reads. A page has a thousand objects.
const PAGES: usize = 1000;

/// The input of retention for one ring in one store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionOrder {
    /// The location of the ring's backups.
    pub ring: Place,
    /// The retention policy. If this and `log` are both absent, only orphaned objects are deleted.
    pub policy: Option<Policy>,
    /// The retention of the archived log. If absent, the log is not trimmed, and no backup is kept
    /// for it.
    pub log: Option<LogRetention>,
    /// The time from which ages count.
    pub now: Timestamp,
    /// Backups that are being restored or verified, or that must be kept.
    pub in_use: BTreeSet<Directory>,
    /// Backups that are being taken.
    pub running: BTreeSet<Directory>,
    /// Backups that failed their verification. They do not count towards the policy, and are not
    /// deleted.
    pub refuted: BTreeSet<Directory>,
    /// Backups to report as deleted if they have no manifest. An earlier run may have deleted them,
    /// and been interrupted before it reported that.
    pub recorded: BTreeSet<Directory>,
    /// Whether the nodes support [`BucketAction::Expire`], which reports locked objects.
    pub can_expire: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RetentionReport {
    /// The backups that no longer exist.
    pub gone: BTreeSet<Directory>,
    /// The newest backup and its fault, if that fault blocks the deletion of all older backups.
    pub waits_for: Option<(Directory, String)>,
    /// The keys that the bucket refuses to delete.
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
    // Delete backups before their segments, so that no restore chooses a base whose log is being
    // deleted.
    let mut report = retain_backups(bucket, &order, &survey.manifests).await?;
    if report.waits_for.is_none() {
        log.trim(bucket, &survey, &order, &mut report).await?;
    }
    Ok(report)
}

/// Deletes expired backups and orphaned objects. `known` has the manifests that this run has
/// already read.
async fn retain_backups(
    bucket: &mut impl TaskBucket,
    order: &RetentionOrder,
    known: &BTreeMap<Directory, Manifest>,
) -> Result<RetentionReport, TaskError> {
    let mut report = RetentionReport::default();
    // The loop ends, because each round either adds to `gone` or is the last.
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
        // Delete manifests first, so that a half-deleted backup never looks complete. A backup
        // whose manifest is locked stays intact.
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

/// Reads the catalog. If no backup can be deleted, only directories that may hold orphaned objects
/// are read.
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

/// Deletes objects, and reports what the bucket keeps.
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
