//! The rules for pods and wishes while a ring changes its size.

use std::collections::BTreeSet;

use dynomite_protocol::rescale::{RescaleTask, RescaleWish};

use crate::ring::Node;
use crate::world::World;

impl World {
    pub(super) fn pods_of_sets(&self) -> BTreeSet<String> {
        let pods = self
            .server
            .objects
            .stateful_sets
            .iter()
            .flat_map(|(name, set)| {
                let replicas = set.spec.as_ref().and_then(|it| it.replicas).unwrap_or(0);
                (0..replicas).map(move |ordinal| format!("{name}-{ordinal}"))
            });
        pods.collect()
    }

    /// No rack gets a pod that neither its former size nor its new size needs.
    pub(crate) fn check_new_pod(&mut self, name: &str, ordinal: u32) {
        if ordinal >= self.oracle.largest_size {
            self.oracle
                .fail(format!("{name} is one pod more than the larger size needs"));
        }
    }

    /// A `StatefulSet` lets a pod go. A later pod of that name is a new node.
    pub(crate) fn check_scaled_away(&mut self, name: &str) {
        let group = self.oracle.tokens.remove(name);
        self.oracle.with_serve_order.remove(name);
        self.oracle.taken.remove(name);
        if group.is_some_and(|it| self.ring.has_range(it)) {
            self.oracle
                .fail(format!("{name} is removed while its group owns a range"));
        }
    }

    /// A sweep deletes the keys that a node with an older map would still look for.
    pub(super) fn check_wish(&mut self, wish: &RescaleWish) {
        if wish.task != Some(RescaleTask::Sweep) {
            return;
        }
        let lags = |node: &&Node| {
            node.terminating.is_none()
                && node.is_ready()
                && node
                    .rescale_wish()
                    .is_some_and(|it| it.map.changed_at < wish.map.changed_at)
        };
        let lagging = self.nodes().find(lags).map(|it| it.name.clone());
        if let Some(name) = lagging {
            self.oracle
                .fail(format!("a sweep begins before {name} has saved the map"));
        }
    }
}
