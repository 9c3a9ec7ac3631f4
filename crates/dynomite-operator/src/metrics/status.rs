//! Derives a cluster's metrics from its status.

use std::collections::BTreeMap;

use dynomite_api::crd::ConditionType::{
    self, Available, BackupHealthy, LogArchived, LogReplayed, Ready, RemotesKnown,
};
use dynomite_api::crd::{
    DynomiteClusterStatus as Status, NodeStatus, RescaleStatus, RestoreWindow, WarmUpStatus,
    condition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::figure::{Figure, Sample, float, samples, scaled, whole};

/// The limit on distinct `reason` labels per cluster, in the metric that counts node problems. The
/// sidecars choose these reasons, so the cardinality needs a limit.
const FINDINGS_MAX: usize = 32;

/// Whether a condition is true; `None` if the status does not have it.
fn is(status: &Status, of: ConditionType) -> Option<bool> {
    Some(condition(&status.conditions, of)?.status == "True")
}

/// Whether a condition is true or unknown. An unknown state must not raise an alert here, because
/// the status reports it separately as the node problem `NodeUnknown`.
pub(super) fn may_be(status: &Status, of: ConditionType) -> Option<bool> {
    Some(condition(&status.conditions, of)?.status != "False")
}

fn nodes(status: &Status) -> impl Iterator<Item = &NodeStatus> {
    status.racks.iter().flat_map(|rack| &rack.nodes)
}

fn windows(status: &Status) -> impl Iterator<Item = &RestoreWindow> {
    status.backup.iter().flat_map(|it| &it.windows)
}

fn seconds(time: Option<&Time>) -> i64 {
    time.map_or(0, |it| it.0.as_second())
}

/// How many more replicas the weakest token can lose before requests fail. Only tokens that own
/// keys count. During a rescale, a new or emptied token serves no keys, so its missing replicas
/// must not page anybody.
fn headroom(status: &Status) -> Option<i32> {
    let owns = |token| status.ranges.is_empty() || status.ranges.iter().any(|it| it.token == token);
    let owners = status.tokens.iter().filter(|it| owns(it.token));
    owners.map(|it| it.headroom).min()
}

fn is_behind(node: &NodeStatus) -> bool {
    node.findings.iter().any(|it| it.reason == "NodeBehind")
}

#[rustfmt::skip]
const OF_RING: &[Figure<Status>] = &[
    ("ready", "1 while every node is ready",
        |it| whole(is(it, Ready) == Some(true))),
    ("available", "1 while every token can be served at the configured consistency; a node that only the operator cannot reach counts as available",
        |it| whole(may_be(it, Available) == Some(true))),
    ("hibernated", "1 while the ring stops or has stopped for spec.hibernated",
        |it| whole(it.hibernates())),
    ("nodes", "Nodes the ring should have",
        |it| whole(nodes(it).count())),
    ("nodes_ready", "Nodes that serve",
        |it| whole(nodes(it).filter(|node| node.ready).count())),
    ("token_headroom", "Replicas that the token with the fewest ready replicas can still lose; negative when too many are lost",
        |it| whole(headroom(it)?)),
    ("nodes_warming_up", "Nodes that copy the data of a replica",
        |it| whole(nodes(it).filter(|node| node.warm_up.is_some()).count())),
    ("nodes_behind", "Nodes that have missed writes which a replica has",
        |it| whole(nodes(it).filter(|node| is_behind(node)).count())),
    ("remote_missed_writes", "Writes that remote datacenters have missed or may have missed; it never decreases",
        |it| whole(it.missed_writes.iter().map(|it| it.writes).fold(0, u64::saturating_add))),
    ("lost_writes", "Acknowledged writes that are lost or may be lost, where their number is known; it never decreases",
        |it| whole(it.lost_writes.as_ref().map_or(0, |it| it.writes))),
    ("last_loss_timestamp_seconds", "When acknowledged writes were last lost, or may have been; 0 if never",
        |it| whole(seconds(it.losses().last().map(|it| &it.at)))),
    ("remotes_known", "Whether every remote datacenter with a describe URL answers there",
        |it| whole(is(it, RemotesKnown)?)),
    ("backup_healthy", "Whether the backup that ended last is good",
        |it| it.backup.as_ref().and(whole(may_be(it, BackupHealthy) == Some(true)))),
    ("backup_last_completed_seconds", "When the last backup was completed, Unix time; 0 before the first",
        |it| whole(seconds(it.backup.as_ref()?.last_completed_at.as_ref()))),
    ("backup_last_verified_seconds", "When a backup last passed its verification, Unix time; 0 before the first",
        |it| whole(seconds(it.backup.as_ref()?.last_verified_at.as_ref()))),
    ("backup_last_completed_timestamp_seconds", "When the last backup was completed",
        |it| whole(it.backup.as_ref()?.last_completed_at.as_ref()?.0.as_second())),
    ("backup_last_verified_timestamp_seconds", "When a backup last passed its verification",
        |it| whole(it.backup.as_ref()?.last_verified_at.as_ref()?.0.as_second())),
    ("archive_healthy", "0 while the archive lags or has no open window; 1 in a follower datacenter",
        |it| whole(may_be(it, LogArchived)?)),
    ("archive_replayed", "1 if the last replay of the archive succeeded, and 0 if it failed; absent before the first",
        |it| whole(is(it, LogReplayed).filter(|is| Some(*is) == may_be(it, LogReplayed))?)),
    ("archive_window_open", "1 while the window for point-in-time restores is growing",
        |it| is(it, LogArchived).and(whole(windows(it).any(|it| it.open)))),
    ("archive_until_timestamp_seconds", "The last restorable time, updated about once a minute; its age is the archive's lag",
        |it| whole(windows(it).map(|it| it.until.0.as_second()).max()?)),
    ("rescaling", "1 until the ring has the size in its spec, also while the rescale is paused or refused",
        |it| float(it.rescale.is_some())),
];

/// All of these metrics are 0 while no rescale is in progress.
#[rustfmt::skip]
const OF_RESCALE: &[Figure<RescaleStatus>] = &[
    ("rescale_progress_ratio", "How much of the data that must move has moved",
        |it| float(f64::from(it.percent) / 100.0)),
    ("rescale_moves_left", "Ranges that have yet to move",
        |it| float(it.moves_left)),
    ("rescale_bytes_per_second", "The speed at which the current range is copied",
        |it| scaled(it.bytes_per_second.unwrap_or(0), 1)),
    ("rescale_remaining_seconds", "An estimate of the time for the remaining copies; 0 while nothing is copied",
        |it| scaled(it.seconds_left.unwrap_or(0), 1)),
];

#[rustfmt::skip]
const OF_WARM_UP: &[Figure<WarmUpStatus>] = &[
    ("warm_up_progress_ratio", "How much of the initial snapshot a node has received during its warm-up",
        |it| float(f64::from(it.percent.unwrap_or(0)) / 100.0)),
    ("warm_up_lag_bytes", "The writes that a copying node has yet to apply",
        |it| whole(it.lag_bytes.unwrap_or(0))),
];

const OF_REASON: &[Figure<u32>] = &[("findings", "Nodes with a problem, by its reason", |it| {
    whole(*it)
})];

pub(super) fn of_status(status: &Status) -> Vec<Sample> {
    let mut all = samples(OF_RING, None, status);
    all.extend(samples(
        OF_RESCALE,
        None,
        &status.rescale.clone().unwrap_or_default(),
    ));
    let mut reasons: BTreeMap<&str, u32> = BTreeMap::new();
    for node in nodes(status) {
        for finding in &node.findings {
            *reasons.entry(&finding.reason).or_default() += 1;
        }
        if let Some(copy) = &node.warm_up {
            all.extend(samples(OF_WARM_UP, Some(("node", &node.name)), copy));
        }
    }
    for (reason, count) in reasons.iter().take(FINDINGS_MAX) {
        all.extend(samples(OF_REASON, Some(("reason", reason)), count));
    }
    all
}
