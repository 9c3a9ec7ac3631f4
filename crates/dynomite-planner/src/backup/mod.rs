//! The life of a `DynomiteBackup`: its next status, from its last status and the reports of nodes.
//!
//! ```text
//!  Pending --id, directory, tokens--> Running --every token Done--> Writing --manifest--> Completed
//!     |                                  |                             |
//!     |                                  +------- Failed(why) <--------+
//!     | waits, within `blocked_time_limits`: no store, no credentials, ring never served
//!
//!  a token:  Waiting --node, attempt--> Running --entry--> Done
//!               ^                          |
//!               +-- next attempt: lost, silent or failed; too often: Failed
//! ```
//!
//! Progress lives only in the status and in the reports. An order goes out after the status has its
//! attempt, so a restarted or a second operator gives the same order.

mod blocked_time_limits;
mod catalog;
mod choose_node_and_retry;
mod finish_and_delete;
mod parallel_tokens;
mod retention_errand;
mod schedule;
mod status;
mod trigger;
mod verify;

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::Token;
use dynomite_api::annotations::{ANNOTATION_DIRECTORY, ANNOTATION_ENDED, BACKUP_FINALIZER};
use dynomite_api::contract::{BackupPlace, SnapshotOrder};
use dynomite_api::crd::{
    BackupCompression, BackupDeletionPolicy, BackupPhase, BackupSpec, BackupTokenPhase,
    BackupTokenStatus, DynomiteBackup, DynomiteBackupStatus, set_outcome,
};
use dynomite_snapshot::errand::Errand;
use dynomite_snapshot::layout::{BackupId, Directory, Place};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use sha2::{Digest, Sha256};

use self::parallel_tokens::assign;
use crate::backup_stores::{NoPlace, named_or_first, place, place_with, url};
use crate::errands::{self, ErrandProgress};
use crate::objects::{Pairs, pairs};
use crate::observed::Observed;
use crate::quantity;
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;
use crate::step::Step;
use finish_and_delete::finish;

pub(crate) use blocked_time_limits::enforce as enforce_limits;
pub(crate) use catalog::{import, rebuild};
pub(crate) use finish_and_delete::{clean, deletion, settle};
pub(crate) use retention_errand::retain;
pub(crate) use status::{cluster_status, health};
pub(crate) use trigger::{on_call, triggers};
pub(crate) use verify::{end as end_scratch, is_refuted, verify};

pub(crate) use schedule::for_status;
pub use schedule::{Due, due};

/// The input of all decisions about backups.
pub(crate) struct BackupView<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) observed: &'a Observed,
    pub(crate) ring: &'a Ring<'a>,
    pub(crate) now: Timestamp,
    /// Whether another step takes nodes out. No snapshot begins then.
    pub(crate) moving: bool,
}

impl<'a> BackupView<'a> {
    /// The view of a ring in which no step takes nodes out.
    pub(crate) fn new(
        cluster: &'a Cluster,
        observed: &'a Observed,
        ring: &'a Ring<'a>,
        now: Timestamp,
    ) -> Self {
        Self {
            cluster,
            observed,
            ring,
            now,
            moving: false,
        }
    }

    /// Orders an errand through the nodes of the ring.
    fn order(&self, place: &BackupPlace, errand: Errand, step: &mut Step) -> ErrandProgress<'a> {
        let carriers = errands::carriers(self.ring);
        errands::order(self.observed, &carriers, place, errand, self.now, step)
    }
}

/// The capacity that earlier backups use.
#[derive(Default)]
pub(crate) struct Busy {
    /// How many nodes take snapshots.
    nodes: usize,
    /// The tokens of these nodes.
    tokens: BTreeSet<Token>,
}

/// The backups of a ring, oldest first.
pub(crate) fn in_order(observed: &Observed) -> Vec<&DynomiteBackup> {
    sorted(&observed.backups)
}

fn sorted(backups: &BTreeMap<String, DynomiteBackup>) -> Vec<&DynomiteBackup> {
    let mut backups: Vec<&DynomiteBackup> = backups.values().collect();
    backups.sort_by_key(|backup| {
        let meta = &backup.metadata;
        let made = meta.creation_timestamp.as_ref().map(|time| time.0);
        (made, meta.name.clone())
    });
    backups
}

/// The status of a backup, empty when it has none.
pub(crate) fn status_of(backup: &DynomiteBackup) -> DynomiteBackupStatus {
    backup.status.clone().unwrap_or_default()
}

pub(crate) fn phase(backup: &DynomiteBackup) -> Option<BackupPhase> {
    backup.status.as_ref()?.phase
}

/// Whether a backup is pending or running.
pub(crate) fn is_active(backup: &DynomiteBackup) -> bool {
    backup.metadata.deletion_timestamp.is_none()
        && !phase(backup).is_some_and(BackupPhase::is_final)
}

/// Whether the ring is taking the backup or will take it. An import is not taken.
pub(crate) fn is_taken(backup: &DynomiteBackup) -> bool {
    is_active(backup) && imported_directory(backup).is_none()
}

/// Whether the ring is to take a backup that has not begun.
pub(crate) fn is_new(backup: &DynomiteBackup) -> bool {
    is_taken(backup) && matches!(phase(backup), None | Some(BackupPhase::Pending))
}

/// The status of a new backup that waits for a restore.
pub(crate) fn queued_behind(
    backup: &DynomiteBackup,
    restore: &str,
    now: Timestamp,
) -> DynomiteBackupStatus {
    let mut status = status_of(backup);
    let why = format!("waits until DynomiteRestore {restore} has ended");
    set_phase(&mut status, BackupPhase::Pending, "RestoreRuns", &why, now);
    status.waiting_since = None;
    status
}

/// The directory of an imported backup: an object that describes a stored backup and takes no new
/// backup. Either its spec names the directory, or an earlier object with this name took it. Tools that
/// restore objects drop the status and the UID, and a restored `monday` must not get today's data.
pub(crate) fn imported_directory(backup: &DynomiteBackup) -> Option<&str> {
    if let Some(directory) = &backup.spec.directory {
        return Some(directory);
    }
    let directory = backup.annotations().get(ANNOTATION_DIRECTORY)?.as_str();
    let id = BackupId::parse(directory.trim_end_matches('/').rsplit('/').next()?)?;
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    let own = BackupId::new(id.started(), suffix_of(backup), name).ok();
    // A copy under another name asks for a new backup.
    (id.name() == name && own != Some(id)).then_some(directory)
}

/// The annotations that an ended backup still lacks.
pub(crate) fn missing_annotations(backup: &DynomiteBackup) -> Option<Pairs> {
    let status = backup.status.as_ref()?;
    let phase = status.phase.filter(|phase| phase.is_final())?;
    if status.directory.is_empty() || imported_directory(backup).is_some() {
        return None;
    }
    let phase = format!("{phase:?}");
    let wanted = pairs([
        (ANNOTATION_ENDED, &phase),
        (ANNOTATION_DIRECTORY, &status.directory),
    ]);
    let held = backup.annotations();
    let stands = wanted.iter().all(|(key, of)| held.get(key) == Some(of));
    (!stands).then_some(wanted)
}

/// Whether anything is left to do for a backup.
pub(crate) fn is_unsettled(backup: &DynomiteBackup) -> bool {
    let leaving = backup.metadata.deletion_timestamp.is_some() && has_finalizer(backup);
    leaving || needs_cleaning(backup) || is_active(backup)
}

fn needs_cleaning(backup: &DynomiteBackup) -> bool {
    backup.status.as_ref().is_some_and(|status| status.cleaning)
}

pub(crate) fn has_finalizer(backup: &DynomiteBackup) -> bool {
    backup.finalizers().iter().any(|it| it == BACKUP_FINALIZER)
}

/// Whether a backup needs the finalizer: only while its deletion has work in the store. Without an
/// operator, a finalizer blocks the deletion of the CRD and of the namespace.
pub(crate) fn needs_finalizer(backup: &DynomiteBackup) -> bool {
    let goes_along = backup.spec.deletion_policy == BackupDeletionPolicy::Delete;
    // An imported backup does not own its objects.
    (goes_along || needs_cleaning(backup) || is_active(backup))
        && imported_directory(backup).is_none()
}

/// Whether anything is left to do for one of a cluster's backups, so that the
/// Secrets of its stores are needed.
pub fn backups_need_stores(cluster: &Cluster, backups: &BTreeMap<String, DynomiteBackup>) -> bool {
    let verified = verify::is_verified_now;
    cluster.catalog_asked.is_some()
        || backups
            .values()
            .any(|backup| is_unsettled(backup) || verified(backup))
        || retention_errand::is_wanted(&sorted(backups))
}

/// The snapshot order of a node, from the statuses of the backups.
pub(crate) fn order(
    cluster: &Cluster,
    observed: &Observed,
    node: &Node<'_>,
) -> Option<SnapshotOrder> {
    let spec = cluster.spec.backup.as_ref()?;
    for backup in in_order(observed).into_iter().filter(|b| is_active(b)) {
        let Some(status) = &backup.status else {
            continue;
        };
        let ordered = |token: &&BackupTokenStatus| {
            token.phase == BackupTokenPhase::Running
                && token.node == node.name
                && token.pod_uid == node.pod_uid()
        };
        let Some(token) = status.tokens.iter().find(ordered) else {
            continue;
        };
        if status.cluster_uid == cluster.id.uid {
            return order_of(cluster, spec, status, (&token.pod_uid, token.attempt));
        }
    }
    None
}

/// The orders of ended snapshots that a node may still hold.
pub(crate) fn earlier_orders(
    cluster: &Cluster,
    observed: &Observed,
    node: &Node<'_>,
) -> Vec<SnapshotOrder> {
    let Some(spec) = cluster.spec.backup.as_ref() else {
        return Vec::new();
    };
    let Some(report) = node.heard().and_then(|r| r.snapshot.as_ref()) else {
        return Vec::new();
    };
    let statuses = observed.backups.values().filter_map(|b| b.status.as_ref());
    let of_report = statuses.filter(|status| status.id == report.backup);
    let work = (node.pod_uid(), report.attempt);
    of_report
        .filter_map(|status| order_of(cluster, spec, status, work))
        .collect()
}

fn order_of(
    cluster: &Cluster,
    spec: &BackupSpec,
    status: &DynomiteBackupStatus,
    (pod_uid, attempt): (&str, u32),
) -> Option<SnapshotOrder> {
    // The id comes from the status, so that an unreadable Secret stops no snapshot.
    let credentials = status.credentials.clone();
    let now = place_with(cluster, &status.store, credentials.clone()).ok();
    let place = match begun_in(status) {
        Some(place) => BackupPlace {
            credentials,
            proxy: now.map_or(place.proxy, |now| now.proxy),
            ..place
        },
        None => now?,
    };
    Some(SnapshotOrder {
        pod_uid: pod_uid.to_owned(),
        backup: status.id.clone(),
        attempt,
        place,
        source: spec.source,
        compress: spec.compression == BackupCompression::Zstd,
        encryption_key: spec.encryption.as_ref().map(|with| with.key_id.clone()),
        bytes_per_second: order_limit(cluster),
    })
}

/// The bandwidth limit of a node, in bytes per second.
pub(crate) fn order_limit(cluster: &Cluster) -> Option<u64> {
    let limit = cluster.spec.backup.as_ref()?.bandwidth_limit.as_ref()?;
    quantity::bytes(&limit.0).filter(|bytes| *bytes > 0)
}

/// The place in which a backup began. It is recorded until the backup has ended and is cleaned up.
fn begun_in(status: &DynomiteBackupStatus) -> Option<BackupPlace> {
    serde_json::from_str(&status.place).ok()
}

/// The place of a backup. Until the cleanup has ended it is the place where the backup began.
/// Afterwards it follows the spec, because people move their backups.
fn place_of(view: &BackupView<'_>, status: &DynomiteBackupStatus) -> Result<BackupPlace, NoPlace> {
    let now = place(view.cluster, view.observed, &status.store)?;
    Ok(match begun_in(status) {
        Some(begun) => BackupPlace {
            credentials: now.credentials,
            proxy: now.proxy,
            ..begun
        },
        None => now,
    })
}

/// The error for a backup that began in another place than its store has now. It would be split over
/// both.
fn moved(view: &BackupView<'_>, status: &DynomiteBackupStatus) -> Option<String> {
    let begun = begun_in(status)?;
    let now = place_with(view.cluster, &status.store, String::new()).ok()?;
    // Another proxy is another way to the same place.
    ((now.provider, now.prefix) != (begun.provider, begun.prefix)).then(|| {
        format!(
            "store {} of spec.backup.stores was changed since the backup began in {}: create \
             another DynomiteBackup",
            status.store, status.location
        )
    })
}

/// The status of a backup after this pass.
pub(crate) fn advance(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    busy: &mut Busy,
    step: &mut Step,
) -> DynomiteBackupStatus {
    let mut status = status_of(backup);
    if matches!(status.phase, None | Some(BackupPhase::Pending)) {
        if let Err((reason, why)) = begin(view, backup, &mut status) {
            set_phase(&mut status, BackupPhase::Pending, reason, &why, view.now);
        }
        // The status records the choice before any node acts on it.
        return status;
    }
    if status.cluster_uid != view.cluster.id.uid {
        let message = "the cluster was deleted and created again: create another DynomiteBackup";
        fail(&mut status, "ClusterReplaced", message, view.now);
        return status;
    }
    if let Some(why) = moved(view, &status) {
        fail(&mut status, "StoreChanged", &why, view.now);
        return status;
    }
    if status.phase == Some(BackupPhase::Running) {
        run(view, &mut status, busy, step);
    }
    if status.phase == Some(BackupPhase::Writing) {
        finish(view, &mut status, step);
    }
    status
}

/// Sets phase, reason, message and the conditions.
pub(crate) fn set_phase(
    status: &mut DynomiteBackupStatus,
    phase: BackupPhase,
    reason: &str,
    message: &str,
    now: Timestamp,
) {
    status.phase = Some(phase);
    reason.clone_into(&mut status.reason);
    message.clone_into(&mut status.message);
    let completed = phase == BackupPhase::Completed;
    let failed = phase == BackupPhase::Failed;
    let conditions = &mut status.conditions;
    set_outcome(conditions, completed, failed, (reason, message), now);
}

/// Fails a backup. Its stored objects are removed afterwards.
pub(crate) fn fail(status: &mut DynomiteBackupStatus, reason: &str, message: &str, now: Timestamp) {
    set_phase(status, BackupPhase::Failed, reason, message, now);
    status.cleaning = !status.directory.is_empty();
    status.waiting_since = None;
    for token in &mut status.tokens {
        if token.phase != BackupTokenPhase::Done {
            token.phase = BackupTokenPhase::Failed;
        }
    }
}

/// Chooses the place of a backup and names its tokens.
fn begin(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    status: &mut DynomiteBackupStatus,
) -> Result<(), (&'static str, String)> {
    let cluster = view.cluster;
    let place = named_or_first(cluster, view.observed, backup.spec.store.as_deref())
        .map_err(|why| (why.reason(), why.message()))?;
    if view.ring.served_since.is_none() {
        let message = "the ring has not served yet: there is nothing to back up";
        return Err(("NeverServed", message.to_owned()));
    }
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    let unnameable = |why: dynomite_snapshot::layout::LayoutError| ("Unnameable", why.to_string());
    let id = &cluster.id;
    let directory = Directory {
        place: Place::new(&place.prefix, &id.namespace, &id.name, &id.uid).map_err(unnameable)?,
        id: BackupId::new(view.now, suffix_of(backup), name).map_err(unnameable)?,
    };
    status.cluster_uid.clone_from(&id.uid);
    status.store.clone_from(&place.store);
    status.credentials.clone_from(&place.credentials);
    status.id = directory.id.to_string();
    status.directory = directory.to_string();
    status.location = url(&place, &status.directory);
    let place = BackupPlace {
        credentials: String::new(),
        ..place
    };
    // Structs and strings always serialise.
    status.place = serde_json::to_string(&place).unwrap_or_default();
    status.started_at = Some(Time(view.now));
    let mut tokens = view.ring.tokens.by_ordinal.clone();
    tokens.sort_unstable();
    status.tokens = tokens
        .into_iter()
        .map(choose_node_and_retry::waiting)
        .collect();
    count(status);
    set_phase(status, BackupPhase::Running, "", "", view.now);
    Ok(())
}

/// The suffix that keeps directories apart. It comes from the UID, which is random and unique.
fn suffix_of(backup: &DynomiteBackup) -> u64 {
    let uid = backup.metadata.uid.as_deref().unwrap_or_default();
    let hash = Sha256::digest(uid.as_bytes());
    hash.iter()
        .take(8)
        .fold(0, |sum, byte| (sum << 8) | u64::from(*byte))
}

/// One pass over the tokens of a backup that runs.
fn run(view: &BackupView<'_>, status: &mut DynomiteBackupStatus, busy: &mut Busy, step: &mut Step) {
    let place = match place(view.cluster, view.observed, &status.store) {
        Ok(place) => Some(place),
        Err(why @ NoPlace::Credentials(_)) => {
            let (reason, message) = (why.reason(), why.message());
            set_phase(status, BackupPhase::Running, reason, &message, view.now);
            None
        }
        Err(why) => return fail(status, why.reason(), &why.message(), view.now),
    };
    let id = status.id.clone();
    let taken = status.tokens.iter().any(choose_node_and_retry::was_taken);
    for token in &mut status.tokens {
        choose_node_and_retry::follow(view, (&id, taken), token);
    }
    let mut tokens = status.tokens.iter();
    if let Some(given_up) = tokens.find(|token| token.phase == BackupTokenPhase::Failed) {
        let (reason, message) = (
            given_up.reason.clone(),
            choose_node_and_retry::given_up(given_up),
        );
        return fail(status, &reason, &message, view.now);
    }
    if let Some(place) = &place {
        status.credentials.clone_from(&place.credentials);
        assign(view, status, busy, step, place);
        if status.reason == "CredentialsUnknown" {
            set_phase(status, BackupPhase::Running, "", "", view.now);
        }
    }
    count(status);
    let mut tokens = status.tokens.iter();
    if tokens.all(|token| token.phase == BackupTokenPhase::Done) {
        set_phase(status, BackupPhase::Writing, "", "", view.now);
    }
}

fn count(status: &mut DynomiteBackupStatus) {
    let tokens = &status.tokens;
    let done = tokens
        .iter()
        .filter(|token| token.phase == BackupTokenPhase::Done);
    status.progress = format!("{}/{}", done.count(), tokens.len());
    let sum = |of: fn(&BackupTokenStatus) -> u64| {
        let all = tokens.iter().map(of);
        all.fold(0_u64, u64::saturating_add)
    };
    status.bytes = Some(sum(|token| token.bytes));
    let stored = sum(|token| token.stored_bytes);
    status.stored_bytes = Some(stored);
    status.size = size(stored);
}

/// Bytes for people, such as `1.5Gi`.
fn size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["Ki", "Mi", "Gi", "Ti", "Pi"];
    let (mut tenths, mut unit) = (u128::from(bytes) * 10, "");
    for next in UNITS {
        if tenths < 10 * 1024 {
            break;
        }
        tenths /= 1024;
        unit = next;
    }
    if unit.is_empty() || tenths >= 1000 {
        format!("{}{unit}", tenths / 10)
    } else {
        format!("{}.{}{unit}", tenths / 10, tenths % 10)
    }
}

#[cfg(test)]
pub(crate) mod tests;
