//! Builds `status.home`.

use std::collections::BTreeMap;

use dynomite_api::contract::{DatacenterId, HomeRole, RemoteLag};
use dynomite_api::crd::{HomeStatus, RemoteLagStatus, UndeliveredStatus};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::attachment::Attachment;
use super::lag::DatacenterLag;
use super::{highest_epoch, journals, notices};
use crate::ring::{Node, Ring};
use crate::spec::Cluster;

/// The minimum interval between updates of the replication lag in the status. Updates are limited,
/// because each one is a write to the API server and causes another reconcile.
const LAG_UPDATE_INTERVAL: SignedDuration = SignedDuration::from_secs(10);

pub(crate) fn status(
    cluster: &Cluster,
    ring: &Ring<'_>,
    before: Option<&HomeStatus>,
    now: Timestamp,
) -> Option<HomeStatus> {
    let (desired, epoch) = (ring.home.desired?, ring.home.epoch);
    let before = before.cloned().unwrap_or_default();
    let datacenter = if epoch.is_named() {
        name(cluster, epoch.home).unwrap_or_default()
    } else {
        desired.name()
    };
    let remotes: Vec<_> = cluster
        .remote_names()
        .map(|name| remote(ring, name))
        .collect();
    let hears_home = remotes
        .iter()
        .any(|it| it.name == datacenter && it.reachable && it.lag_seconds.is_some());
    let is_cut_off = ring.home.is_followed() && !hears_home
        || notices::home_unreachable(cluster, ring).is_some();
    let undelivered = undelivered(ring, &before);
    let (remotes, remotes_changed_at) = if is_news(&remotes, &before, now) {
        (remotes, whole_second(now.as_second()))
    } else {
        (before.remotes, before.remotes_changed_at)
    };
    Some(HomeStatus {
        datacenter: datacenter.to_owned(),
        epoch: epoch.number,
        role: role(cluster, ring),
        tokens_at_home: tokens_at_home(cluster, ring),
        last_write_at: last_write(ring)
            .or(before.last_write_at)
            .filter(|_| is_cut_off),
        lacks_data: ring.home.awaits_first_copy
            || ring.home.held_claim.is_some_and(|it| it.is_forced()),
        promotion_risk: notices::promotion_risk(cluster, ring),
        undelivered_writes: undelivered
            .iter()
            .map(|it| it.writes)
            .fold(0, u64::saturating_add),
        undelivered,
        remotes,
        remotes_changed_at,
        local_writes: journals::status(ring, before.local_writes, now),
    })
}

pub(super) fn name(cluster: &Cluster, id: DatacenterId) -> Option<&str> {
    let own = (id == cluster.datacenter_id()).then_some(cluster.spec.datacenter.as_str());
    own.or_else(|| cluster.remote_name(id))
}

/// The number of tokens for which this datacenter is the home by now. The home moves token by
/// token, so during a switchover this is only some of them.
pub(super) fn tokens_at_home(cluster: &Cluster, ring: &Ring<'_>) -> usize {
    let forced = ring
        .home
        .desired
        .filter(|it| it.is_forced() && it.name() == cluster.spec.datacenter);
    let tokens = ring.tokens.by_ordinal.iter().filter(|token| {
        let epoch = highest_epoch(ring.holders(**token)).unwrap_or(ring.home.epoch);
        let is_own = !epoch.is_named() || epoch.home == cluster.datacenter_id();
        is_own && !ring.home.is_followed_by(**token) && forced.is_none_or(|it| it.epoch() <= epoch)
    });
    tokens.count()
}

pub(super) fn role(cluster: &Cluster, ring: &Ring<'_>) -> HomeRole {
    let (epoch, here) = (ring.home.epoch, tokens_at_home(cluster, ring));
    let is_sealed = ring
        .all()
        .filter_map(Node::home)
        .any(|it| it.role == HomeRole::HandingOver && it.epoch == epoch);
    let claims = ring
        .home
        .desired
        .is_some_and(|it| it.name() == cluster.spec.datacenter && it.epoch().number > epoch.number);
    if here == ring.tokens.by_ordinal.len() && !is_sealed {
        HomeRole::Home
    } else if !is_sealed && (claims || epoch.home == cluster.datacenter_id()) {
        HomeRole::TakingOver
    } else if here > 0 {
        HomeRole::HandingOver
    } else {
        HomeRole::Following
    }
}

fn remote(ring: &Ring<'_>, name: &str) -> RemoteLagStatus {
    let mut seen = DatacenterLag::in_ring(name, ring);
    // If the ring is detached from its home, show the other datacenter as unreachable at once,
    // because the engines need a few seconds to notice.
    if ring.home.attachment == Attachment::Detached {
        (seen.is_reachable, seen.lag) = (false, None);
    }
    let level = |lag: RemoteLag| RemoteLag {
        backlog_percent: lag.backlog_percent.and(Some(0)),
        ..RemoteLag::default()
    };
    let lag = if seen.keeps_up() {
        seen.lag.map(level)
    } else {
        seen.lag
    };
    RemoteLagStatus {
        name: name.to_owned(),
        reachable: seen.is_reachable,
        lag_seconds: lag.map(|it| it.millis / 1000),
        lag_writes: lag.map(|it| it.writes),
        backlog_percent: lag.and_then(|it| it.backlog_percent),
        overflow_seconds: lag.and_then(|it| it.overflow_seconds),
    }
}

/// Whether to update the remote datacenters' entries in the status. Updates are rate-limited,
/// except when a lag or an outage begins or ends.
fn is_news(remotes: &[RemoteLagStatus], before: &HomeStatus, now: Timestamp) -> bool {
    let state = |it: &RemoteLagStatus| {
        (
            it.name.clone(),
            it.reachable,
            it.lag_seconds.map(|it| it > 0),
        )
    };
    let is_due = are_figures_due(before.remotes_changed_at.as_ref(), now);
    remotes
        .iter()
        .map(state)
        .ne(before.remotes.iter().map(state))
        || is_due && remotes != before.remotes
}

pub(super) fn are_figures_due(changed_at: Option<&Time>, now: Timestamp) -> bool {
    changed_at.is_none_or(|at| now.duration_since(at.0).abs() >= LAG_UPDATE_INTERVAL)
}

/// The time of the newest write among the tokens that are cut off from the home.
fn last_write(ring: &Ring<'_>) -> Option<Time> {
    let cut_off = ring
        .all()
        .filter(|node| node.follows_home() && !ring.holders(node.token).any(Node::reaches_home));
    let millis = cut_off
        .filter_map(Node::home)
        .map(|it| it.last_write_at)
        .max()
        .filter(|it| *it > 0)?;
    whole_second(i64::try_from(millis / 1000).ok()?)
}

/// A time for the status, in whole seconds. The API server drops fractions of a second, so a finer
/// time would always look like a change.
pub(super) fn whole_second(second: i64) -> Option<Time> {
    Timestamp::from_second(second).ok().map(Time)
}

/// How many of this ring's writes a new home was missing at its forced promotion, for each
/// promotion and token. The counts are merged with the previous status, because engines forget them
/// when they restart.
fn undelivered(ring: &Ring<'_>, before: &HomeStatus) -> Vec<UndeliveredStatus> {
    let mut counts: BTreeMap<_, _> = before
        .undelivered
        .iter()
        .map(|it| ((it.epoch, it.token), it.writes))
        .collect();
    for node in ring.all() {
        if let Some((epoch, writes @ 1..)) = node.home().and_then(|it| it.undelivered) {
            let count = counts.entry((epoch.number, node.token)).or_default();
            *count = writes.max(*count);
        }
    }
    counts
        .into_iter()
        .map(|((epoch, token), writes)| UndeliveredStatus {
            epoch,
            token,
            writes,
        })
        .collect()
}
