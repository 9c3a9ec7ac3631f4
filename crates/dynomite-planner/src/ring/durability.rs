//! Implements `spec.consistency.durability: Disk`. Decides when the nodes get the setting, when its
//! guarantee holds, and which replicas are sure to have every acknowledged write.

use dynomite_api::Token;

use super::write_order;
use super::{Feature, Node, Ring};
use crate::reason;
use crate::spec::Cluster;

/// Whether the operator tells the nodes to sync writes to disk before they acknowledge them. It
/// first waits until nodes of older releases are upgraded. Once enabled, the setting stays enabled
/// whatever the nodes report.
pub(super) fn is_wanted(cluster: &Cluster, ring: &Ring<'_>) -> bool {
    let mut logs = ring.all().filter_map(|node| node.document()?.log);
    cluster.is_durable()
        && (logs.any(|it| it.is_durable) || ring.node_without(Feature::Durability).is_none())
}

/// Status, reason and message of the condition `Durable`, if the spec asks for durability. If the
/// condition was already true (`has_held`), it stays true while a replica is down or may not vote,
/// because that replica acknowledges no writes.
pub(crate) fn condition(
    cluster: &Cluster,
    ring: &Ring<'_>,
    has_held: bool,
) -> Option<(Option<bool>, &'static str, String)> {
    if !cluster.is_durable() {
        return None;
    }
    if let Some(node) = ring.node_without(Feature::Durability) {
        let message = format!(
            "the engine or the sidecar of node {} does not support spec.consistency.durability: run the sidecar and engine of the operator's image on every node",
            node.name
        );
        return Some((Some(false), reason::ENGINE_UNAWARE, message));
    }
    if ring.home.is_followed() {
        let message = "this ring follows a home, so see the home's condition Durable for how durable a write is";
        return Some((None, reason::FOLLOWS_HOME, message.to_owned()));
    }
    // Ignore the reason `Beginning` (the switch to leader-based replication) if the condition was
    // already true, because a restarted engine also reports it for a moment.
    if let Some((false, why, message)) = write_order::condition(cluster, ring)
        && !(has_held && why == reason::BEGINNING)
    {
        return Some((Some(false), why, message));
    }
    let voters = || ring.all().filter(|node| ring.counts(node));
    let unconfirmed = || {
        let node = voters().find(|node| !has_held && !syncs(node))?;
        Some((
            node,
            "is down or may not vote yet, and has not shown that it syncs writes to disk",
        ))
    };
    let found = voters().find_map(|node| Some((node, breach(node)?)));
    Some(if let Some((node, why)) = found.or_else(unconfirmed) {
        (
            Some(false),
            reason::NOT_SYNCING,
            format!("node {} {why}", node.name),
        )
    } else {
        let message = "a write is acknowledged when a majority has it on disk";
        (Some(true), reason::SYNCED, message.to_owned())
    })
}

fn syncs(node: &Node<'_>) -> bool {
    node.order().is_some_and(|it| it.counts_on_disk)
}

/// Why a replica might lose a write that it acknowledges now.
fn breach(node: &Node<'_>) -> Option<&'static str> {
    let votes = node.ready() && node.order().is_some_and(|it| it.admitted);
    let pending = &node.heard().filter(|_| votes)?.restart_required;
    if pending
        .iter()
        .any(|it| it.eq_ignore_ascii_case("store.maxmemory-policy"))
    {
        Some(
            "keeps its earlier maxmemory-policy, which may evict any key: set it to noeviction in spec.store.settings",
        )
    } else if node.has_unreliable_files() {
        Some("has incomplete files, or a failing volume: see its findings")
    } else if syncs(node) {
        None
    } else if pending.iter().any(|it| it.starts_with("store.")) {
        Some(
            "does not sync yet, and its store has settings that wait for a new pod: see status.plan",
        )
    } else {
        Some(
            "does not sync yet, because the change has not reached its store and engine: see status.plan",
        )
    }
}

/// Checks that a token of a ring with durability `Disk` would keep enough replicas. `racks` is the
/// number of voting racks. The remaining replicas must overlap with every majority, so that they
/// have every acknowledged write. They must also be at least two, because a single disk is never
/// enough. If they are too few, returns how many of them may vote, and how many are required.
pub(crate) fn shortfall(
    cluster: &Cluster,
    ring: &Ring<'_>,
    token: Token,
    racks: usize,
    stays: impl Fn(&Node<'_>) -> bool,
) -> Option<(usize, usize)> {
    if !cluster.is_durable()
        || ring.rescale.is_vacant(token)
        || ring.holders(token).any(Node::follows_home)
    {
        return None;
    }
    let counts = |node: &&Node<'_>| stays(node) && node.ready() && !node.lacks_vote(cluster);
    let admitted = ring.holders(token).filter(counts).count();
    let required = racks.div_ceil(2).max(2);
    (admitted < required).then_some((admitted, required))
}
