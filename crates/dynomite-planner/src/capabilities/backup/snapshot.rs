//! Runs the snapshot of one token for a backup: chooses a node, builds the request to that node,
//! and retries failures.

use dynomite_api::Token;
use dynomite_api::contract::{BackupPlace, SnapshotOrder, SnapshotReport, SnapshotState};
use dynomite_api::crd::{
    BackupCompression, BackupSpec, BackupTokenPhase, BackupTokenStatus, DynomiteBackupStatus,
};
use dynomite_snapshot::layout::BackupObject;
use dynomite_snapshot::manifest::Snapshot;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::limits::{
    NO_NODE_TIMEOUT, SNAPSHOT_REPORT_TIMEOUT, SNAPSHOT_START_TIMEOUT, STALL_TIMEOUT, yields_to,
};
use super::{BackupView, in_order};
use crate::helpers::quantity;
use crate::observed::Observed;
use crate::plan::retries::{self, FAILURES_MAX};
use crate::plan::wait_start;
use crate::reason;
use crate::ring::backup_store::{begun_in, place_with};
use crate::ring::{Node, write_order};
use crate::spec::Cluster;
use crate::turns::backups::is_active;

/// How often progress is written to the status. Each update costs a write to the API server.
const PROGRESS_INTERVAL: SignedDuration = SignedDuration::from_secs(5);

/// The status of a token before its first attempt.
pub(super) fn waiting(token: Token) -> BackupTokenStatus {
    BackupTokenStatus {
        token,
        phase: BackupTokenPhase::Waiting,
        reason: String::new(),
        message: String::new(),
        node: String::new(),
        pod_uid: String::new(),
        attempt: 0,
        failures: 0,
        not_before: None,
        started_at: None,
        finished_at: None,
        updated_at: None,
        unheard_since: None,
        bytes: 0,
        stored_bytes: 0,
        bytes_per_second: None,
        entry: None,
    }
}

pub(super) fn wait(token: &mut BackupTokenStatus, reason: &str, message: &str) {
    reason.clone_into(&mut token.reason);
    message.clone_into(&mut token.message);
}

/// The message of a backup that fails because of this token.
pub(super) fn given_up(token: &BackupTokenStatus) -> String {
    let node = if token.node.is_empty() {
        String::new()
    } else {
        format!(" on node {}", token.node)
    };
    format!("token {}{node}: {}", token.token, token.message)
}

/// Whether this token's snapshot has got far enough to show that the backup's configuration works.
pub(super) fn was_taken(token: &BackupTokenStatus) -> bool {
    token.phase == BackupTokenPhase::Done || token.stored_bytes > 0 || token.failures > 0
}

/// Copies the node's report about its snapshot into the token's status. `begun` says whether the
/// backup store has accepted any data of this backup.
pub(super) fn follow(
    view: &BackupView<'_>,
    (backup, begun): (&str, bool),
    token: &mut BackupTokenStatus,
) {
    if token.phase != BackupTokenPhase::Running {
        return;
    }
    let node = view.ring.node(&token.node);
    let Some(node) = node.filter(|n| n.pod_uid() == token.pod_uid && !n.terminating()) else {
        let message = format!(
            "the pod of node {} was deleted while it took the snapshot",
            token.node
        );
        return again(
            token,
            reason::NODE_LOST,
            &message,
            SignedDuration::ZERO,
            view.now,
        );
    };
    let of_this =
        |report: &&SnapshotReport| report.backup == backup && report.attempt == token.attempt;
    let report = node.heard().and_then(|report| report.snapshot.as_ref());
    let Some(report) = report.filter(of_this) else {
        return unheard(node, token, view.now);
    };
    token.unheard_since = None;
    heard(token, report, begun, view.now);
}

fn heard(token: &mut BackupTokenStatus, report: &SnapshotReport, begun: bool, now: Timestamp) {
    let pause = retries::backoff(token.failures);
    // If the bucket denies access after it has accepted data, retry. The credentials may have been
    // rotated during the backup, and the operator reads the new Secret some seconds later.
    let begun = begun || report.stored_bytes > 0;
    match &report.state {
        SnapshotState::Running => {
            wait(token, "", "");
            progress(token, report, now);
            let moved = token.updated_at.as_ref().or(token.started_at.as_ref());
            if moved.is_some_and(|at| now.duration_since(at.0) > STALL_TIMEOUT) {
                let message = format!(
                    "the snapshot made no progress for {} min",
                    STALL_TIMEOUT.as_mins()
                );
                again(
                    token,
                    reason::NO_PROGRESS,
                    &message,
                    SignedDuration::ZERO,
                    now,
                );
            }
        }
        SnapshotState::Waiting { reason, message } => {
            wait(token, reason, message);
            let asked = token.started_at.as_ref().map_or(now, |at| at.0);
            // Retry sooner for missing credentials: a sidecar of an older release notices a changed
            // Secret only in a new attempt.
            let limit = if reason == "CredentialsMissing" {
                SNAPSHOT_REPORT_TIMEOUT
            } else {
                SNAPSHOT_START_TIMEOUT
            };
            if now.duration_since(asked) > limit {
                again(token, reason, message, SignedDuration::ZERO, now);
            }
        }
        SnapshotState::Done { entry } => match checked_entry(token, entry) {
            Ok(entry) => done(token, entry),
            Err(why) => again(token, reason::ENTRY_UNREADABLE, &why, pause, now),
        },
        SnapshotState::Failed {
            reason,
            message,
            retry,
        } if *retry || begun => again(token, reason, message, pause, now),
        SnapshotState::Failed {
            reason, message, ..
        } => {
            token.phase = BackupTokenPhase::Failed;
            wait(token, reason, message);
        }
    }
}

/// Parses the node's description of its finished snapshot, which goes into the backup's manifest.
/// Checks that it belongs to this token and attempt.
pub(super) fn checked_entry(
    token: &BackupTokenStatus,
    entry: &serde_json::Value,
) -> Result<Snapshot, String> {
    let entry: Snapshot = serde_json::from_value(entry.clone())
        .map_err(|error| format!("the node's entry for the manifest cannot be read: {error}"))?;
    let is_ours = |object: BackupObject| {
        matches!(object, BackupObject::Snapshot { token: of, attempt, .. }
            if of.0 == token.token.0 && attempt == token.attempt)
    };
    let object = BackupObject::parse(&entry.object);
    if entry.token.0 == token.token.0 && object.is_some_and(is_ours) {
        return Ok(entry);
    }
    Err(format!(
        "the node's entry for the manifest belongs to another snapshot, {}",
        entry.object
    ))
}

pub(super) fn done(token: &mut BackupTokenStatus, entry: Snapshot) {
    token.phase = BackupTokenPhase::Done;
    wait(token, "", "");
    (token.bytes, token.stored_bytes) = (entry.raw.bytes, entry.stored.bytes);
    token.started_at = Some(Time(entry.started_at));
    token.finished_at = Some(Time(entry.finished_at));
    token.updated_at = None;
    token.not_before = None;
    let took = entry.finished_at.duration_since(entry.started_at);
    token.bytes_per_second = rate(entry.raw.bytes, took);
    token.entry = serde_json::to_value(entry).ok();
}

fn rate(bytes: u64, took: SignedDuration) -> Option<u64> {
    let millis = u64::try_from(took.as_millis()).ok().filter(|ms| *ms > 0)?;
    Some(bytes.saturating_mul(1000) / millis)
}

/// Records the node's progress, at most once per [`PROGRESS_INTERVAL`].
pub(super) fn progress(token: &mut BackupTokenStatus, report: &SnapshotReport, now: Timestamp) {
    let (before, at) = match &token.updated_at {
        Some(at) => (token.bytes, at.0),
        None => (0, report.started_at),
    };
    let since = now.duration_since(at);
    if token.updated_at.is_some() && since < PROGRESS_INTERVAL || report.bytes == token.bytes {
        return;
    }
    token.bytes_per_second = rate(report.bytes.saturating_sub(before), since);
    token.bytes = report.bytes;
    token.stored_bytes = report.stored_bytes;
    token.updated_at = Some(Time(now));
}

fn unheard(node: &Node<'_>, token: &mut BackupTokenStatus, now: Timestamp) {
    let since = wait_start(&mut token.unheard_since, now);
    if now.duration_since(since) > SNAPSHOT_REPORT_TIMEOUT {
        let why = match &node.report {
            Err(why) => why.clone(),
            Ok(_) => "it does not report the snapshot".to_owned(),
        };
        let message = format!("node {}: {why}", node.name);
        again(
            token,
            reason::NODE_SILENT,
            &message,
            SignedDuration::ZERO,
            now,
        );
    }
}

/// Counts the snapshot attempt as failed, and schedules a retry unless too many have failed. Each
/// attempt writes a separate object in the bucket.
pub(super) fn again(
    token: &mut BackupTokenStatus,
    reason: &str,
    message: &str,
    backoff: SignedDuration,
    now: Timestamp,
) {
    wait(token, reason, message);
    token.failures = token.failures.saturating_add(1);
    token.unheard_since = None;
    if token.failures >= FAILURES_MAX {
        token.phase = BackupTokenPhase::Failed;
        token.message = format!("{message}; {FAILURES_MAX} attempts failed");
        return;
    }
    token.phase = BackupTokenPhase::Waiting;
    token.attempt = token.attempt.saturating_add(1);
    (token.bytes, token.stored_bytes) = (0, 0);
    (token.bytes_per_second, token.updated_at, token.started_at) = (None, None, None);
    token.not_before = now.checked_add(backoff).ok().map(Time);
}

/// Chooses the node for the snapshot. Returns whether a node was found.
pub(super) fn choose(view: &BackupView<'_>, token: &mut BackupTokenStatus) -> bool {
    let group = view.ring.rescale.group_at(token.token);
    let of_token = || view.ring.replicas(group);
    let since = wait_start(&mut token.unheard_since, view.now);
    if let Some((reason, message)) = yields_to(view, group, since) {
        wait(token, reason, &message);
        return false;
    }
    let racks = &view.cluster.racks;
    let backup = view.cluster.spec.backup.as_ref();
    let preferred = backup.and_then(|backup| backup.preferred_rack.as_deref());
    let sync = &view.ring.sync;
    let rank = |node: &&Node<'_>| {
        let rack = racks
            .iter()
            .rev()
            .position(|rack| rack.name == node.rack.name);
        // Avoid a node that is cut off from its replicas: it would wait in vain for their writes.
        let cut_off = sync.cut_off_from(&node.name).is_some()
            || node.follows_home() && sync.is_poor_donor(&node.name);
        // During an upgrade of the store, prefer the older version: only its snapshot can be loaded
        // by every node.
        let is_too_new = (node.release())
            .is_some_and(|own| view.ring.releases().any(|it| it.reads(own).is_err()));
        // If the ring archives its log, prefer a follower. Only a follower's snapshot records the
        // log position from which a replay starts.
        let lacks_position = view.cluster.spec.backup_log().is_some() && write_order::leads(node);
        (
            cut_off,
            lacks_position,
            is_too_new,
            preferred != Some(node.rack.name.as_str()),
            rack,
        )
    };
    let whole = |node: &&Node<'_>| node.ready() && sync.behind(&node.name).is_none();
    let mut nodes: Vec<&Node<'_>> = of_token().filter(whole).collect();
    if view.cluster.spec.backup_log().is_some() {
        // Skip nodes that may be out of sync, because their data may differ from their leader's at
        // the same log position. A replay would then start from wrong data.
        nodes.retain(|node| node.follows_home() || !sync.is_poor_donor(&node.name));
    }
    nodes.sort_by_key(rank);
    let Some(node) = retries::candidate(&nodes, token.failures) else {
        let names: Vec<&str> = of_token().map(|node| node.name.as_str()).collect();
        let message = format!(
            "no node of the token is ready and in sync: see pods {}",
            names.join(", ")
        );
        wait(token, reason::NO_NODE, &message);
        if view.now.duration_since(since) > NO_NODE_TIMEOUT {
            token.phase = BackupTokenPhase::Failed;
        }
        return false;
    };
    wait(token, "", "");
    token.phase = BackupTokenPhase::Running;
    (token.node, token.pod_uid) = (node.name.clone(), node.pod_uid().to_owned());
    token.started_at = Some(Time(view.now));
    (token.not_before, token.unheard_since, token.updated_at) = (None, None, None);
    true
}

/// The snapshot that a node should be taking, according to the statuses of the backups.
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

/// The requests for finished snapshots that may still be in the configuration which the operator
/// last sent to this node.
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
    // Take the id of the credentials from the status, so that an unreadable Secret does not stop a
    // running snapshot.
    let credentials = status.credentials.clone();
    let now = place_with(cluster, &status.store, credentials.clone()).ok();
    let place = match begun_in(cluster, status) {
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

/// The bandwidth limit for one node's backup traffic, in bytes per second.
pub(crate) fn order_limit(cluster: &Cluster) -> Option<u64> {
    let limit = cluster.spec.backup.as_ref()?.bandwidth_limit.as_ref()?;
    quantity::bytes(&limit.0).filter(|bytes| *bytes > 0)
}
