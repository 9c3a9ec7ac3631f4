//! Decides each store's `maxmemory`, from the spec, the pod's real limit and the size of the data.
//!
//! A lower memory limit is applied only once the data fits into it and the ring can spare the node.

use dynomite_api::contract::StoreSettings;
use dynomite_protocol::store::Ability;

use super::given;
use crate::helpers::quantity;
use crate::observed::Resources;
use crate::observed::pod_status::memory_limit;
use crate::plan::{Action, Pass, Step};
use crate::ring::{Node, Ring, write_order};
use crate::spec::Cluster;
use crate::wait::Wait;
use crate::{reason, safety};

/// The store settings of a node. `maxmemory` is a share of the pod's real memory limit. When the
/// limit grows, `maxmemory` follows only after the kubelet has raised it. When the limit shrinks,
/// `maxmemory` is lowered first, provided that the data still fits.
pub(crate) fn store_settings(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> StoreSettings {
    let mut settings = cluster.store.clone();
    if let Some(keeps) = lacks_memory(cluster, ring, node) {
        settings.max_memory_bytes = keeps;
        return settings;
    }
    let kind = settings.kind;
    if !kind.has(Ability::LiveSettings) && cluster.persistent() && settings.max_memory_bytes > 0 {
        // This store cannot change its settings while it runs, so send the spec's value now. The
        // next pod starts from the configuration that is saved on the volume, and must not need a
        // second restart.
        return settings;
    }
    let mut limit = node.pod.and_then(|pod| memory_limit(pod, "store"));
    if kind.has(Ability::MemoryOnly) && write_order::is_wanted(cluster, ring) {
        // Use the smallest limit among the replicas, because a follower stores everything that its
        // leader has, regardless of its own `maxmemory`.
        let running = ring
            .replicas(node.token)
            .filter(|it| it.address().is_some());
        limit = running
            .filter_map(|it| memory_limit(it.pod?, "store"))
            .chain(limit)
            .min();
    }
    let share = limit.map(|limit| cluster.share_of(limit));
    settings.max_memory_bytes = match (share, settings.max_memory_bytes) {
        (None, declared) => declared,
        (Some(real), 0) => real,
        (Some(real), declared) => real.min(declared),
    };
    settings
}

/// Resizes a pod, unless its memory shrinks and the ring cannot spare it.
pub(super) fn give(
    pass: &Pass<'_>,
    node: &Node<'_>,
    resources: Resources,
    said: String,
    step: &mut Step,
) {
    // Lower a memory limit only while the ring can spare the node, because the lower limit may kill
    // the store.
    if shrinks(node, &resources)
        && let Err(refusal) = safety::may_leave(pass.cluster, pass.ring, node, pass.now)
    {
        step.wait(Wait::MayNotLeave {
            node: node.name.clone(),
            refusal,
        });
        return;
    }
    let action = Action::Resize {
        pod: node.name.clone(),
        uid: node.pod_uid().to_owned(),
        resources,
        said,
    };
    let why = "its resources are not what they should be";
    step.act(action, why);
    let message = format!("pod {} is resized in place", node.name);
    step.act(Action::normal(reason::POD_RESIZED, message), why);
}

fn shrinks(node: &Node<'_>, wanted: &Resources) -> bool {
    let memory = |of| quantity::parse(quantity::memory_limit(Some(of))?);
    let has = Resources::of(node.pod_spec());
    wanted.main.iter().any(|(name, wanted)| {
        let before = given(&has.main, name).and_then(memory);
        before
            .zip(memory(wanted))
            .is_some_and(|(old, new)| new < old)
    })
}

/// If the spec gives a token less memory than its data needs, returns the `maxmemory` that the
/// store keeps instead (in bytes, 0 for no limit). Without an eviction policy, the spec's value
/// would make all replicas refuse every write. If the node is unreachable, the memory usage of its
/// replicas is used.
pub(crate) fn lacks_memory(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> Option<u64> {
    let mut settings = cluster.store.settings.iter();
    let evicts = settings.any(|(name, value)| {
        name.eq_ignore_ascii_case("maxmemory-policy") && !value.eq_ignore_ascii_case("noeviction")
    });
    let left = cluster.store.max_memory_bytes;
    let kind = cluster.store.kind;
    if evicts || kind.is_cache() || !kind.has(Ability::MemoryOnly) || left == 0 {
        return None;
    }
    ring.replicas(node.token).find_map(|replica| {
        let store = replica.store()?;
        let used = store.used_memory_bytes;
        let granted = replica.pod.and_then(|pod| memory_limit(pod, "store"));
        let granted = granted.map_or(0, |limit| cluster.share_of(limit));
        let keeps = match store.max_memory_bytes {
            0 => 0,
            limit => limit.max(granted),
        };
        (used > left && (keeps == 0 || keeps > left)).then_some(keeps)
    })
}

/// Whether the existing `StatefulSet`s must stay unchanged because the spec has too little memory
/// for the data. Otherwise a recreated pod would get the lower limit.
pub(crate) fn keeps_stateful_sets(pass: &Pass<'_>) -> bool {
    let mut nodes = pass.ring.nodes.iter();
    nodes.any(|node| lacks_memory(pass.cluster, pass.ring, node).is_some())
}
