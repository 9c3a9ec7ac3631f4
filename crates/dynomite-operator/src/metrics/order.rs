//! Elections and lag. Prometheus scrapes the nodes at different times, so it cannot subtract their
//! positions. The operator asks all nodes at once.

use std::collections::BTreeMap;
use std::sync::Mutex;

use dynomite_api::Token;
use dynomite_api::contract::OrderRole;
use dynomite_api::crd::{DynomiteClusterStatus, NodeStatus};
use dynomite_planner::Observed;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{ClusterLabels, NodeLabels, add};
use crate::reconcile::context::lock;
use crate::watch::cache::ClusterKey;

/// A node's position in the log of its token.
pub(super) struct Replica {
    node: String,
    token: Token,
    leads: bool,
    term: u64,
    last_entry: u64,
}

/// The nodes that have reported a position.
pub(super) fn replicas(status: &DynomiteClusterStatus, observed: &Observed) -> Vec<Replica> {
    let replica = |node: &NodeStatus| {
        let report = observed.reports.get(&node.name)?.known()?;
        let order = report.engine.as_ref()?.order.as_ref()?;
        let position = order.position?;
        Some(Replica {
            node: node.name.clone(),
            token: node.token,
            leads: order.role == OrderRole::Leader && order.majority,
            term: position.elected.term.election(),
            last_entry: position.last.0,
        })
    };
    status
        .racks
        .iter()
        .flat_map(|rack| &rack.nodes)
        .filter_map(replica)
        .collect()
}

pub(super) struct OrderMetrics {
    elections: Family<ClusterLabels, Counter>,
    lag: Family<NodeLabels, Gauge>,
    rings: Mutex<BTreeMap<ClusterKey, LastSeen>>,
}

#[derive(Default)]
struct LastSeen {
    terms: BTreeMap<Token, u64>,
    /// The nodes that have a sample of their lag.
    nodes: Vec<NodeLabels>,
}

impl OrderMetrics {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            elections: add(
                registry,
                "elections",
                "How often the operator found a token's leader in a new term",
            ),
            lag: add(
                registry,
                "replica_lag_entries",
                "Entries of its leader's log that a node has yet to execute",
            ),
            rings: Mutex::default(),
        }
    }

    pub(super) fn update(&self, key: &ClusterKey, replicas: &[Replica]) {
        let mut rings = lock(&self.rings);
        let seen = rings.entry(key.clone()).or_default();
        // A deposed leader may not know it yet, so the highest term wins.
        let mut leaders: Vec<&Replica> = replicas.iter().filter(|it| it.leads).collect();
        leaders.sort_by_key(|it| it.term);
        let leaders: BTreeMap<_, _> = leaders.into_iter().map(|it| (it.token, it)).collect();
        for (token, leader) in &leaders {
            let before = seen.terms.insert(*token, leader.term);
            let is_new = before.is_some_and(|term| term != leader.term);
            self.elections
                .get_or_create(&ClusterLabels::of(key))
                .inc_by(is_new.into());
        }
        let before = std::mem::take(&mut seen.nodes);
        for replica in replicas {
            let Some(leader) = leaders.get(&replica.token) else {
                continue;
            };
            let labels = NodeLabels {
                namespace: key.namespace.clone(),
                cluster: key.name.clone(),
                ring: key.name.clone(),
                node: replica.node.clone(),
            };
            let lag = leader.last_entry.saturating_sub(replica.last_entry);
            self.lag
                .get_or_create(&labels)
                .set(i64::try_from(lag).unwrap_or(i64::MAX));
            seen.nodes.push(labels);
        }
        for labels in before.iter().filter(|it| !seen.nodes.contains(it)) {
            self.lag.remove(labels);
        }
    }

    pub(super) fn forget(&self, key: &ClusterKey) {
        for labels in lock(&self.rings).remove(key).unwrap_or_default().nodes {
            self.lag.remove(&labels);
        }
        self.elections.remove(&ClusterLabels::of(key));
    }

    pub(super) fn clear(&self) {
        lock(&self.rings).clear();
        self.elections.clear();
        self.lag.clear();
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::metrics::Metrics;

    /// A leader, and a follower that lags by three entries.
    pub(in crate::metrics) fn pair(term: u64) -> [Replica; 2] {
        [("a", true, 10), ("b", false, 7)].map(|(node, leads, last_entry)| Replica {
            node: node.to_owned(),
            token: Token(1),
            leads,
            term,
            last_entry,
        })
    }

    #[test]
    fn a_new_term_counts_once_and_lag_needs_a_leader() {
        let metrics = Metrics::default();
        let key = ClusterKey {
            namespace: "n".to_owned(),
            name: "c".to_owned(),
        };
        let has = |text: &str| metrics.text().expect("text").contains(text);
        for term in [4, 4, 6, 6] {
            metrics.order.update(&key, &pair(term));
        }
        assert!(has(
            r#"elections_total{namespace="n",cluster="c",ring="c"} 1"#
        ));
        assert!(has(r#"node="b"} 3"#));
        metrics.order.update(&key, &pair(6)[1..]);
        assert!(!has("node="));
        metrics.forget(&key);
        assert!(!has("cluster="));
    }
}
