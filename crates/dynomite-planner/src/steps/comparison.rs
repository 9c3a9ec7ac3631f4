//! Tells the replicas of one token at a time to start and stop comparing their keys, and reports
//! keys that differ.
//!
//! The instruction to compare is part of the configuration that the operator sends to a sidecar
//! (the desired document). It is left out of that document's digest, because it does not affect the
//! node's lifecycle.

use dynomite_api::contract::CompareOrder;

use super::node_documents;
use crate::capabilities::repair::schedule;
use crate::capabilities::warm_up::recovery;
use crate::plan::{Action, Pass, Step};
use crate::reason;
use crate::ring::Node;
use crate::wait::Notice;

pub(crate) fn order_and_report(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    let next = pass.compared;
    step.wake_all(next.due);
    // Include the nodes of removed racks, because their data is needed too if no replica has all
    // writes.
    for node in pass.ring.all() {
        let Some(said) = node.comparison() else {
            continue;
        };
        let ordered = said.ordered;
        let wanted = order(pass, node).map(|order| order.round);
        let begins = wanted.is_some() && pass.is_moving();
        if ordered != wanted && !begins {
            assign(pass, node, &mut step);
            tell(node, ordered, &mut step);
        }
    }
    for node in &pass.ring.nodes {
        found(pass, node, &mut step);
    }
    step
}

/// The instruction for a node to merge or to compare its keys with those of its replicas; `None` if
/// it should do neither.
pub(crate) fn order(pass: &Pass<'_>, node: &Node<'_>) -> Option<CompareOrder> {
    recovery::merge_order(pass, node)
        .or_else(|| schedule::order(pass.cluster, pass.ring, pass.compared, node))
}

/// Sends a node its configuration if only the instruction to compare keys has changed. If more has
/// changed, the module `node_documents` sends the instruction along with the other changes.
fn assign(pass: &Pass<'_>, node: &Node<'_>, step: &mut Step) {
    if let Some((desired, address)) = node_documents::if_up_to_date(pass, node) {
        let why = "its replicas are to be compared, or have been";
        step.assign(address, desired, why);
    }
}

/// Emits an Event if the key comparison that has just ended has repaired any keys.
fn tell(node: &Node<'_>, ordered: Option<u64>, step: &mut Step) {
    let last = schedule::ended(node).filter(|last| Some(last.round) == ordered);
    let Some(found) = last
        .map(|last| last.found)
        .filter(|found| found.repaired > 0)
    else {
        return;
    };
    let message = format!(
        "{} of {} keys of token {} differed between its replicas, as when two writers race or a store has a fault: {} values were replaced by the value of the leader that wrote the key, or else of most replicas",
        found.different, found.compared, node.token, found.repaired
    );
    let event = Action::warning(reason::KEYS_REPAIRED, message);
    step.act(event, "replicas differed");
}

fn found(pass: &Pass<'_>, node: &Node<'_>, step: &mut Step) {
    if !pass.cluster.spec.compare.enabled {
        return;
    }
    let keys = schedule::differing_keys(node);
    let name = &node.name;
    if keys > 0 {
        let message = if pass.cluster.spec.compare.repair {
            format!(
                "{keys} keys of node {name} or its replicas still differ, because they were being written, a store refused the value, the right value is unknown, or only a copy repairs them: the next comparison tries again, and the node's log says why"
            )
        } else {
            format!(
                "{keys} keys of node {name} and its replicas differ: set spec.compare.repair to true, and the next comparison makes them equal"
            )
        };
        step.wait(Notice::informs(reason::REPLICAS_DIFFER, message).about(name));
    }
    if let Some(why) = schedule::failed(node) {
        let message = format!(
            "node {name} could not be compared with its replicas: {why}; it is tried again"
        );
        step.wait(Notice::informs(reason::NOT_COMPARED, message).about(name));
    }
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{CompareReport, CompareTally};
    use jiff::SignedDuration;

    use super::*;
    use crate::fake_cluster::FakeCluster;
    use crate::plan::Plan;

    fn world(racks: usize, nodes: u32) -> FakeCluster {
        let mut world = FakeCluster::settled(racks, nodes);
        world.resource.spec.compare.enabled = true;
        for life in world.lives.values_mut() {
            life.compare = Some(CompareReport::default());
        }
        world.tick();
        world
    }

    fn later(world: &mut FakeCluster, seconds: i64) {
        let passed = SignedDuration::from_secs(seconds);
        world.now = world.now.checked_add(passed).expect("in range");
        world.tick();
    }

    /// The nodes to which a plan sends a configuration, each with the number of the key comparison
    /// that it is told to run.
    fn told(plan: &Plan) -> Vec<(String, Option<u64>)> {
        let assigned = plan.actions.iter().filter_map(|p| match &p.action {
            Action::Assign { node, desired, .. } => Some((
                node.clone(),
                desired.compare.as_ref().map(|order| order.round),
            )),
            _ => None,
        });
        assigned.collect()
    }

    fn of(names: &[&str], round: Option<u64>) -> Vec<(String, Option<u64>)> {
        names
            .iter()
            .map(|name| ((*name).to_owned(), round))
            .collect()
    }

    /// Makes the leader report that its key comparison has ended with the result `found`.
    fn finish(world: &mut FakeCluster, leader: &str, found: CompareTally) {
        world.ends_comparison(leader, found, None);
    }

    const FIRST: [&str; 3] = ["ring-a-0", "ring-b-0", "ring-c-0"];
    const SECOND: [&str; 3] = ["ring-a-1", "ring-b-1", "ring-c-1"];

    fn tally(different: u64, repaired: u64, left: u64) -> CompareTally {
        CompareTally {
            compared: 100,
            different,
            repaired,
            left,
            ..CompareTally::default()
        }
    }

    #[test]
    fn tokens_are_compared_one_after_the_other_and_then_again_and_again() {
        let mut world = world(3, 2);
        assert!(told(&world.plan()).is_empty(), "it has just begun");
        assert!(world.plan().wake_at.is_some());
        later(&mut world, 61);
        let (uids, before) = (world.uids(), world.plan());
        assert_eq!(told(&before), of(&FIRST, Some(1)));
        world.pass();
        assert!(world.plan().actions.is_empty(), "it is under way");
        assert!(world.reasons().is_empty(), "and nothing is amiss");
        finish(&mut world, "ring-a-0", tally(0, 0, 0));
        let mut both = of(&FIRST, None);
        both.extend(of(&SECOND, Some(1)));
        both.sort();
        let mut is = told(&world.pass());
        is.sort();
        assert_eq!(is, both);
        finish(&mut world, "ring-a-1", tally(0, 0, 0));
        assert_eq!(told(&world.pass()), of(&SECOND, None));
        let plan = world.pass();
        assert!(plan.actions.is_empty() && plan.waits.is_empty());
        later(&mut world, 3600);
        assert_eq!(told(&world.plan()), of(&FIRST, Some(2)));
        assert_eq!(world.uids(), uids, "no pod was touched");
        world.edit(|spec| spec.compare.enabled = false);
        assert!(told(&world.pass()).iter().all(|(_, round)| round.is_none()));
    }

    #[test]
    fn repaired_keys_give_one_event_and_keys_that_still_differ_a_finding() {
        let mut world = world(3, 1);
        later(&mut world, 61);
        world.pass();
        finish(&mut world, "ring-a-0", tally(5, 3, 2));
        let plan = world.pass();
        let events = |plan: &Plan| -> Vec<String> {
            let all = plan.actions.iter().filter_map(|p| match &p.action {
                Action::Event {
                    reason, message, ..
                } => Some(format!("{reason} {message}")),
                _ => None,
            });
            all.collect()
        };
        assert_eq!(events(&plan).len(), 1);
        assert!(events(&plan)[0].starts_with("KeysRepaired 5 of 100"));
        assert_eq!(world.reasons(), ["ReplicasDiffer"]);
        assert!(events(&world.pass()).is_empty(), "once");
        let status = world.resource.status.clone().expect("it has one");
        let findings = &status.racks[0].nodes[0].findings;
        assert_eq!(findings[0].reason, "ReplicasDiffer");
        let level = status
            .conditions
            .iter()
            .find(|c| c.type_ == "ReplicasLevel");
        assert_eq!(
            level.map(|c| (c.status.as_str(), c.reason.as_str())),
            Some(("False", "ReplicasDiffer"))
        );
        // The comparison has repaired only some of the differing keys, so expect another comparison
        // soon.
        later(&mut world, 61);
        assert_eq!(told(&world.pass()), of(&FIRST, Some(2)));
        assert_eq!(world.reasons(), ["ReplicasDiffer"], "until it has ended");
        finish(&mut world, "ring-a-0", tally(0, 0, 0));
        world.settle();
        assert!(world.reasons().is_empty());
    }

    #[test]
    fn the_status_counts_skipped_keys_by_their_cause() {
        let mut world = world(3, 1);
        later(&mut world, 61);
        world.pass();
        let found = CompareTally {
            skipped: 5,
            changing: 2,
            unreadable: 3,
            ..tally(0, 0, 0)
        };
        finish(&mut world, "ring-a-0", found);
        world.settle();
        let conditions = world.resource.status.expect("it has one").conditions;
        let level = conditions.iter().find(|it| it.type_ == "ReplicasLevel");
        let message = &level.expect("it is set").message;
        assert!(
            message.contains("skipped 5 of 100 keys (2 being written; 3 with"),
            "{message}"
        );
    }

    #[test]
    fn everything_else_goes_first() {
        let mut world = world(3, 1);
        later(&mut world, 61);
        world.pass();
        world.kill("ring-b-0");
        world.pass();
        world.pass();
        let ordered = world.lives.iter().filter(|(name, life)| {
            let desired = life.desired.as_ref().filter(|_| *name != "ring-b-0");
            desired.is_some_and(|desired| desired.compare.is_some())
        });
        assert_eq!(ordered.count(), 0, "it was withdrawn");
        world.settle();
        let life = world.lives.get_mut("ring-b-0").expect("it lives");
        life.compare = Some(CompareReport::default());
        world.tick();
        assert_eq!(
            told(&world.plan()),
            [],
            "the new incarnation is to be calm first"
        );
        later(&mut world, 61);
        assert_eq!(told(&world.plan()).len(), 3);
    }

    #[test]
    fn nodes_that_know_no_comparison_are_not_told_of_it() {
        let mut world = world(3, 1);
        world.lives.get_mut("ring-b-0").expect("it lives").compare = None;
        world.tick();
        later(&mut world, 7200);
        assert!(told(&world.plan()).is_empty());
    }

    #[test]
    fn a_restarted_operator_continues_the_current_round() {
        let mut world = world(2, 1);
        later(&mut world, 61);
        let plan = world.plan();
        // Deliver the instruction to only one of the two nodes. The next reconcile must send it to
        // the other.
        world.act(&plan.actions[0].action);
        world.tick();
        assert_eq!(told(&world.pass()), of(&["ring-b-0"], Some(1)));
        later(&mut world, 7200);
        assert!(world.plan().actions.is_empty());
    }
}
