//! Reports the requests that the engines have refused recently, although a single Redis server
//! would accept them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::conditions::{ConditionValue, no};
use crate::reason;
use crate::ring::{Node, Ring};

/// The maximum number of command names that the message lists for each kind of refusal.
const NAMED: usize = 8;

/// Lists the refused commands with their counts, the most frequent first; `None` if there are none.
/// `spans_nodes` selects the commands whose keys were on several nodes, or else the unsupported
/// commands.
fn listed(ring: &Ring<'_>, spans_nodes: bool) -> Option<String> {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    let all = ring
        .all()
        .filter_map(Node::engine)
        .flat_map(|it| &it.refused);
    for refused in all.filter(|it| it.spans_nodes == spans_nodes) {
        let count = counts.entry(&refused.command).or_default();
        *count = count.saturating_add(refused.count);
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let named = counts.iter().take(NAMED);
    let mut named: Vec<String> = named
        .map(|(name, count)| format!("{name} ({count})"))
        .collect();
    if counts.len() > NAMED {
        named.push(format!("and {} more commands", counts.len() - NAMED));
    }
    (!named.is_empty()).then(|| named.join(", "))
}

/// The condition `RequestsAccepted`; `None` while no engine reports a recent refusal.
pub(super) fn condition(ring: &Ring<'_>) -> Option<ConditionValue> {
    let spanning = listed(ring, true).map(|commands| {
        format!(
            "the ring has refused requests that need keys of several nodes: {commands}; give that \
             application one of the databases 1 to 15, in which a request may use any keys, or give \
             its keys a common hash tag"
        )
    });
    let unsupported = listed(ring, false).map(|commands| {
        format!(
            "the ring has refused requests that it does not support: {commands}; the error that the \
             client got says what to do"
        )
    });
    match (spanning, unsupported) {
        (Some(one), Some(other)) => Some(no(
            reason::KEYS_ON_SEVERAL_NODES,
            format!("{one}. Also, {other}"),
        )),
        (Some(message), None) => Some(no(reason::KEYS_ON_SEVERAL_NODES, message)),
        (None, message) => Some(no(reason::UNSUPPORTED_COMMANDS, message?)),
    }
}

#[cfg(test)]
mod tests {
    use dynomite_api::crd::{ConditionType, condition};
    use dynomite_protocol::refusals::RefusedRequests;

    use crate::fake_cluster::FakeCluster;
    use crate::observed::Seen;

    #[test]
    fn the_status_adds_up_the_refusals_of_all_nodes_while_they_last() {
        let mut world = FakeCluster::settled(2, 2);
        let mut status_with = |refusals: &[(&str, bool, u64)]| {
            for seen in world.observed.reports.values_mut() {
                let Seen::Known(node) = seen else {
                    panic!("it was heard");
                };
                let refused = |&(command, spans_nodes, count): &(&str, _, _)| RefusedRequests {
                    command: command.to_owned(),
                    spans_nodes,
                    count,
                };
                node.engine.as_mut().expect("it runs").refused =
                    refusals.iter().map(refused).collect();
            }
            let plan = world.plan();
            world.publish(&plan);
            let all = &world
                .resource
                .status
                .as_ref()
                .expect("published")
                .conditions;
            let ready = condition(all, ConditionType::Ready).expect("it is there");
            assert_eq!(ready.status, "True");
            let found = condition(all, ConditionType::RequestsAccepted);
            found.map(|it| format!("{} {}: {}", it.status, it.reason, it.message))
        };
        let all = [("EVAL", true, 2), ("RENAME", true, 5), ("SAVE", false, 1)];
        let said = status_with(&all).expect("a condition");
        for words in [
            "False KeysOnSeveralNodes",
            "RENAME (20), EVAL (8); give that application one of the databases 1 to 15",
            "does not support: SAVE (4)",
        ] {
            assert!(said.contains(words), "{said}");
        }
        let said = status_with(&all[2..]).expect("a condition");
        assert!(said.starts_with("False UnsupportedCommands"), "{said}");
        assert_eq!(status_with(&[]), None);
    }
}
