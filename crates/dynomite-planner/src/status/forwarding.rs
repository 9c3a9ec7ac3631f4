//! Counts the writes that this ring could not forward to other datacenters, in a ring without a
//! home.
//!
//! An engine counts only since its start. So the status stores the total together with each
//! engine's last count. That way a restart of an engine or of the operator neither loses a count
//! nor adds it twice.

use std::collections::BTreeMap;

use dynomite_api::annotations::ANNOTATION_ACCEPT_MISSED_WRITES;
use dynomite_api::crd::{DynomiteClusterStatus, EngineCountStatus, MissedWritesStatus};

use super::conditions::{ConditionValue, no, yes};
use crate::reason;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;

pub(super) fn count(
    ring: &Ring<'_>,
    previous: Option<&DynomiteClusterStatus>,
) -> Vec<MissedWritesStatus> {
    let previous = previous
        .into_iter()
        .flat_map(|status| &status.missed_writes);
    let mut sums: BTreeMap<_, _> = previous.map(|it| (&it.datacenter, it.clone())).collect();
    for node in ring.all() {
        let Some(facts) = node.engine().and_then(|it| it.forwarding.as_ref()) else {
            continue;
        };
        for (datacenter, &writes) in &facts.missed {
            let sum = sums.entry(datacenter).or_default();
            sum.datacenter.clone_from(datacenter);
            add(
                sum,
                EngineCountStatus {
                    node: node.name.clone(),
                    incarnation: facts.incarnation.clone(),
                    writes,
                },
            );
        }
    }
    sums.into_values().collect()
}

fn add(sum: &mut MissedWritesStatus, count: EngineCountStatus) {
    let same_run = sum
        .counted
        .iter()
        .find(|it| it.node == count.node && it.incarnation == count.incarnation);
    let included = same_run.map_or(0, |it| it.writes);
    if count.writes > included {
        sum.writes = sum.writes.saturating_add(count.writes - included);
        sum.counted.retain(|it| it.node != count.node);
        sum.counted.push(count);
    }
}

/// The condition `WritesForwarded`, which is false while other datacenters have missed writes that
/// no administrator has accepted. Otherwise it is true, or `None` if the ring has no remote
/// datacenter or an engine does not count missed writes.
pub(super) fn condition(
    cluster: &Cluster,
    ring: &Ring<'_>,
    sums: &[MissedWritesStatus],
) -> Option<ConditionValue> {
    // Report nothing once the ring has a home. The other datacenters then copy the home's data, so
    // the writes that they missed earlier do not matter.
    if ring.home.desired().is_some() {
        return None;
    }
    let total = sums.iter().map(|it| it.writes).fold(0, u64::saturating_add);
    // The number of missed writes that the administrator has accepted must equal the total. A
    // higher number is a mistake, and must not hide later losses.
    if total > 0 && cluster.accepted_missed_writes != Some(total) {
        let each = |it: &MissedWritesStatus| {
            format!("datacenter {} may lack {} writes", it.datacenter, it.writes)
        };
        let message = format!(
            "{} of this ring, which are not sent again: repair the data or accept the difference, then \
             annotate this DynomiteCluster with {ANNOTATION_ACCEPT_MISSED_WRITES}={total}",
            sums.iter().map(each).collect::<Vec<_>>().join(", and ")
        );
        return Some(no(reason::REMOTE_MISSED_WRITES, message));
    }
    let forwards = !cluster.remote_peers.is_empty() || !cluster.remotes.is_empty();
    let mut engines = ring.all().filter_map(Node::engine).peekable();
    let all_count = engines.peek().is_some() && engines.all(|it| it.forwarding.is_some());
    let message = "the engines have counted no missed write that is not acknowledged";
    (forwards && all_count).then(|| yes(reason::FORWARDED, message))
}

#[cfg(test)]
mod tests {
    use dynomite_api::annotations::ANNOTATION_ACCEPT_MISSED_WRITES;
    use dynomite_api::contract::ForwardingFacts;
    use dynomite_api::crd::{ConditionType, condition};

    use crate::fake_cluster::FakeCluster;
    use crate::observed::Seen;

    #[test]
    fn missed_writes_outlast_restarts_and_are_reported_until_they_are_acknowledged() {
        let mut world = FakeCluster::settled(2, 1);
        let remotes = serde_json::json!([{"name": "dc2", "seeds": ["far.example:8101:r:dc2:7"]}]);
        world.edit(|spec| {
            spec.remote_datacenters = serde_json::from_value(remotes).expect("remotes");
        });
        world.settle();
        // Each row has: the run ID ("incarnation") and the count of missed writes that both engines
        // report, the value of the accepting annotation, the expected total, and the expected
        // condition.
        for (report, accepted, sum, expected) in [
            (None, "", 0, None),
            (Some(("a", 0)), "", 0, Some("True")),
            (Some(("a", 5)), "", 10, Some("False")),
            (None, "", 10, Some("False")),
            (Some(("a", 5)), "", 10, Some("False")),
            (Some(("b", 0)), "99", 10, Some("False")),
            (Some(("b", 0)), "10", 10, Some("True")),
            (Some(("b", 6)), "10", 22, Some("False")),
        ] {
            world.resource.metadata.annotations = Some(
                [(
                    ANNOTATION_ACCEPT_MISSED_WRITES.to_owned(),
                    accepted.to_owned(),
                )]
                .into(),
            );
            for seen in world.observed.reports.values_mut() {
                let Seen::Known(node) = seen else {
                    panic!("it was heard");
                };
                node.engine.as_mut().expect("it runs").forwarding =
                    report.map(|(run, writes)| ForwardingFacts {
                        incarnation: run.to_owned(),
                        missed: [("dc2".to_owned(), writes)].into(),
                    });
            }
            let plan = world.plan();
            world.publish(&plan);
            let status = world.resource.status.as_ref().expect("it was published");
            let found = condition(&status.conditions, ConditionType::WritesForwarded);
            let total: u64 = status.missed_writes.iter().map(|it| it.writes).sum();
            assert_eq!(
                (total, found.map(|it| it.status.as_str())),
                (sum, expected),
                "{report:?}"
            );
        }
    }
}
