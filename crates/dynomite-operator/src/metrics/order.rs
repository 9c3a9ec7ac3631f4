//! Exports metrics of elections and replication lag. Prometheus scrapes the nodes at different
//! times, so it cannot compute the lag from their log positions. The operator can, because it polls
//! all nodes at once.

use std::collections::BTreeMap;

use dynomite_api::Token;
use dynomite_api::contract::OrderRole;
use dynomite_api::crd::{DynomiteClusterStatus, NodeStatus};
use dynomite_planner::Observed;

use super::figure::{Figure, Sample, samples, whole};

#[rustfmt::skip]
const OF_RING: &[Figure<u64>] = &[
    ("elections_total", "How often the operator found a token's leader in a new term", |it| whole(*it)),
];

#[rustfmt::skip]
const OF_NODE: &[Figure<u64>] = &[
    ("replica_lag_entries", "Entries of its leader's log that a node has yet to execute", |it| whole(*it)),
];

/// A node's position in the log of its token.
pub(super) struct Replica {
    node: String,
    token: Token,
    leads: bool,
    term: u64,
    last_entry: u64,
}

/// The nodes that have reported a log position.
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

#[derive(Default)]
pub(super) struct Elections {
    terms: BTreeMap<Token, u64>,
    count: u64,
}

impl Elections {
    /// Counts each new term as an election, and returns the samples for elections and lag.
    pub(super) fn samples(&mut self, replicas: &[Replica]) -> Vec<Sample> {
        // For each token, take the leader with the highest term, because a deposed leader may still
        // claim to lead.
        let mut leaders: Vec<&Replica> = replicas.iter().filter(|it| it.leads).collect();
        leaders.sort_by_key(|it| it.term);
        let leaders: BTreeMap<_, _> = leaders.into_iter().map(|it| (it.token, it)).collect();
        for (token, leader) in &leaders {
            let before = self.terms.insert(*token, leader.term);
            self.count += u64::from(before.is_some_and(|term| term != leader.term));
        }
        if self.terms.is_empty() {
            return Vec::new();
        }
        let mut all = samples(OF_RING, None, &self.count);
        for replica in replicas {
            if let Some(leader) = leaders.get(&replica.token) {
                let lag = leader.last_entry.saturating_sub(replica.last_entry);
                all.extend(samples(OF_NODE, Some(("node", &replica.node)), &lag));
            }
        }
        all
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::cluster_key::ClusterKey;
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
            metrics.reports(&key, &pair(term), Vec::new());
        }
        assert!(has(
            r#"elections_total{namespace="n",cluster="c",ring="c"} 1"#
        ));
        assert!(has(r#"node="b"} 3"#));
        metrics.reports(&key, &pair(6)[1..], Vec::new());
        assert!(!has("node="));
        metrics.forget(&key);
        assert!(!has("cluster="));
    }
}
