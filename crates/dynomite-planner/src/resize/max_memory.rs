//! Decides each store's `maxmemory`, from the spec, the pod's real limit and the size of the data.

use dynomite_api::contract::StoreSettings;
use k8s_openapi::api::core::v1::{Container, Pod, ResourceRequirements};

use super::lower_memory_limit::lacks_memory;
use crate::ring::{Node, Ring};
use crate::settings::share;
use crate::spec_validation::Cluster;
use crate::{pod_status, quantity};

/// The store settings of a node. `maxmemory` is a share of the pod's real memory limit. It grows
/// after the kubelet has granted more, and shrinks before the limit does, as far as the data
/// allows.
pub(crate) fn store_settings(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> StoreSettings {
    let mut settings = cluster.store.clone();
    if let Some(keeps) = lacks_memory(cluster, ring, node) {
        settings.max_memory_bytes = keeps;
        return settings;
    }
    let mut limit = node.pod.and_then(memory_limit);
    if crate::ask_for_one_order::is_wanted(cluster, ring) {
        // A follower takes all that its leader has, whatever its own `maxmemory` says.
        let running = ring
            .replicas(node.token)
            .filter(|it| it.address().is_some());
        limit = running
            .filter_map(|it| memory_limit(it.pod?))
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

/// The memory limit of a pod's store as the kubelet enforces it, or else as it is asked for.
pub(super) fn memory_limit(pod: &Pod) -> Option<u64> {
    let limit = |resources: Option<&ResourceRequirements>| {
        let limit = resources?.limits.as_ref()?.get("memory")?;
        quantity::bytes(&limit.0)
    };
    let enforced = pod_status::container(pod, "store");
    let is_store = |c: &&Container| c.name == "store";
    let asked = pod
        .spec
        .as_ref()
        .and_then(|s| s.containers.iter().find(is_store));
    limit(enforced.and_then(|c| c.resources.as_ref()))
        .or_else(|| limit(asked.and_then(|c| c.resources.as_ref())))
}

impl Cluster {
    /// How much of a store's memory limit the data may fill, bytes.
    pub(crate) fn share_of(&self, limit: u64) -> u64 {
        share(&self.spec, limit)
    }
}
