//! Works out from the engines' reports which replicas count for a majority in leader-based
//! replication.

use dynomite_api::contract::{OrderFacts, OrderRole};

use super::write_order::{facts, leads};
use super::{Node, Ring};
use crate::spec::Cluster;

impl Node<'_> {
    /// What the engine reports about its role and its log; `None` if the engine is unreachable or
    /// uses classical (leaderless) replication.
    pub(crate) fn order(&self) -> Option<&OrderFacts> {
        facts(self).filter(|it| it.role != OrderRole::Classical)
    }

    /// Whether the replica would not count towards the ring's consistency level even with a healthy
    /// leader: it needs a copy, or may not vote yet.
    pub(crate) fn lacks_vote(&self, cluster: &Cluster) -> bool {
        self.order()
            .is_some_and(|it| it.needs_copy || self.needs_majority(cluster) && !it.admitted)
    }

    /// Whether the replica's replication state lets it serve at the ring's consistency level.
    pub(crate) fn takes_part(&self, cluster: &Cluster) -> bool {
        let has_majority = self.order().is_none_or(|it| it.majority);
        !self.lacks_vote(cluster) && (has_majority || !self.needs_majority(cluster))
    }

    pub(crate) fn refuses_quorum(&self) -> bool {
        facts(self).is_some_and(|it| it.refuses_quorum)
    }

    /// Whether the node needs a majority in its own datacenter. A node that replicates a home does
    /// not, so its ring can do a rolling restart while the home is unreachable.
    fn needs_majority(&self, cluster: &Cluster) -> bool {
        cluster.needs_majority() && !self.follows_home()
    }
}

impl Ring<'_> {
    /// Whether a node's rack counts for a quorum.
    pub(crate) fn counts(&self, node: &Node<'_>) -> bool {
        self.counted.in_use.is_empty() || self.counted.counts(&node.rack.name)
    }

    /// Whether this node fails requests that other nodes could serve, so that clients are better
    /// off with those nodes.
    pub(crate) fn is_served_elsewhere(&self, cluster: &Cluster, node: &Node<'_>) -> bool {
        let misses_token = |it: &Node<'_>| facts(it).is_some_and(|it| it.misses_token);
        let reaches_all = |it: &Node<'_>| it.ready() && !misses_token(it);
        misses_token(node) && self.all().any(reaches_all)
            || cluster.needs_majority() && self.has_majority_without(node)
    }

    /// Whether a node fails quorum requests that another ready replica of its token can serve. That
    /// replica leads a majority, or reaches the home, or reaches a quorum in leaderless
    /// replication.
    fn has_majority_without(&self, node: &Node<'_>) -> bool {
        let leads_majority = |other: &Node<'_>| {
            other.ready() && leads(other) && facts(other).is_some_and(|it| it.majority)
        };
        // Do not count a replica that reaches the home if this node is waiting to copy. This node
        // would then be made unready, and an unready node keeps its replicas from starting their
        // own copies.
        let awaits_copy = facts(node).is_some_and(|it| it.needs_copy);
        let reaches_home = |other: &Node<'_>| !awaits_copy && other.ready() && other.reaches_home();
        let reaches_quorum = |other: &Node<'_>| {
            let is_classical = node.order().is_none() && other.order().is_none();
            is_classical && other.ready() && !other.refuses_quorum()
        };
        node.refuses_quorum()
            && self
                .holders(node.token)
                .any(|it| leads_majority(it) || reaches_home(it) || reaches_quorum(it))
    }
}

#[cfg(test)]
mod tests;
