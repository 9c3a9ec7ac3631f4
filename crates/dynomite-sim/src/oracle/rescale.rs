//! Checks the invariants for pods and node configurations during a rescale.

use std::collections::BTreeSet;

use dynomite_protocol::rescale::{DesiredRescale, RescaleTask};

use crate::ring::Node;
use crate::world::World;

impl World {
    /// The nodes that the spec's racks should have now. During a rescale, the spec includes nodes
    /// that do not exist yet, or omits nodes that still serve. So the number of nodes is taken from
    /// the `StatefulSet`s.
    pub(super) fn expected_nodes(&self) -> BTreeSet<String> {
        if self.config.grows_to.is_none() {
            return self.declared();
        }
        let nodes = self.server.resource.spec.racks.iter().flat_map(|rack| {
            let name = format!("ring-{}", rack.name);
            let set = self.server.objects.stateful_sets.get(&name);
            let replicas = set.and_then(|it| it.spec.as_ref()?.replicas).unwrap_or(0);
            (0..replicas).map(move |ordinal| format!("{name}-{ordinal}"))
        });
        nodes.collect()
    }

    /// Checks that no rack gets more pods than the larger of its old and its new size.
    pub(crate) fn check_new_pod(&mut self, name: &str, ordinal: u32) {
        if ordinal >= self.oracle.largest_size {
            self.oracle
                .fail(format!("{name} is one pod more than the larger size needs"));
        }
    }

    /// Checks that a pod owns no keys when its `StatefulSet` is scaled down and removes it. Also
    /// forgets the pod, because a later pod of that name is a new node.
    pub(crate) fn check_scaled_away(&mut self, name: &str) {
        let group = self.oracle.tokens.remove(name);
        self.oracle.with_serve_order.remove(name);
        self.oracle.taken.remove(name);
        // Exempt a follower datacenter whose own map of token ranges has dropped the token. A ring
        // that joins a home routes by its own map until it has got the home's map.
        let is_given_up = |id: dynomite_api::Token| {
            let lacks = |desired: &DesiredRescale| {
                desired
                    .map
                    .owners
                    .list()
                    .iter()
                    .all(|it| it.group.0 != id.0)
            };
            self.config.follows
                && self
                    .nodes()
                    .all(|node| node.desired_rescale().is_some_and(lacks))
        };
        if group.is_some_and(|it| self.ring.owns_keys(it) && !is_given_up(it)) {
            self.oracle
                .fail(format!("{name} is removed while its group owns a range"));
        }
    }

    /// Checks that the cleanup after a rescale (the sweep) starts only when all ready nodes have
    /// the new map of token ranges. The cleanup deletes moved keys from their old owner, where a
    /// node with an older map would still look for them.
    pub(super) fn check_desired(&mut self, desired: &DesiredRescale) {
        if desired.task != Some(RescaleTask::Sweep) {
            return;
        }
        let lags = |node: &&Node| {
            node.terminating.is_none()
                && node.is_ready()
                && node
                    .desired_rescale()
                    .is_some_and(|it| it.map.changed_at < desired.map.changed_at)
        };
        let lagging = self.nodes().find(lags).map(|it| it.name.clone());
        if let Some(name) = lagging {
            self.oracle
                .fail(format!("a sweep begins before {name} has saved the map"));
        }
    }
}
