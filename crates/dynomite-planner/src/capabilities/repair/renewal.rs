//! Renews nodes that missed writes, one rack at a time. A *renewal* is a full resync: the node
//! discards its proof of complete data, and copies a replica. The operator requests it with the
//! field `distrust` in the node's configuration (its desired document).
//!
//! ```text
//! behind, and may be spared -> distrust in its document -> out of the endpoints -> copies -> in sync
//! ```
//!
//! If no replica of a token has all writes, copying any one of them would lose writes for good. So
//! the replicas' keys are compared and repaired first.
//!
//! The module `node_documents` sends that configuration and writes the Event. This module reports
//! what the ring is waiting for.

use dynomite_api::Token;
use dynomite_api::contract::{Distrust, NodeReport, OrderFacts};

use crate::capabilities::warm_up::queue::is_to_copy;
use crate::plan::{Action, Pass, Step};
use crate::ring::missed_writes::Behind;
use crate::ring::{Node, write_order};
use crate::wait::{LeaveRefusal, Notice, Wait, Weight};
use crate::{reason, safety};

/// Reports the nodes that are behind or partitioned off. Also records lost writes, except those
/// that a full resync discards.
pub(crate) fn renew(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    for node in &pass.ring.nodes {
        if let Some(behind) = pass.ring.sync.behind(&node.name) {
            step.wait(wait_for_copy(node, behind, verdict(pass, node).err()));
        } else if let Some(other) = pass.ring.sync.cut_off_from(&node.name)
            // Do not blame the network while the node repairs writes that its store has rejected.
            // That is reported separately.
            && !node.rejections().is_some_and(|it| it.repairing)
        {
            step.wait(wait_for_contact(pass, node, other));
        }
    }
    step.wait_all(
        pass.ring
            .sync
            .tokens()
            .find_map(|it| wait_for_donor(pass, it)),
    );
    let nodes = pass.ring.all();
    let ending = nodes.filter_map(|it| safety::ending(pass.cluster, pass.ring, it));
    let tokens = pass.ring.sync.tokens();
    let outnumbered = tokens.filter_map(|it| safety::outnumbered(pass.cluster, pass.ring, it));
    step.give_up(pass, ending.chain(outnumbered).collect());
    if let Some(round) = pass.compared.round.as_ref().filter(|it| it.gaps.is_some()) {
        let mut given_up = safety::outvoted(pass.cluster, pass.ring, round.token);
        given_up.extend(safety::undecided(pass.ring, round.token));
        step.give_up_by_comparison(pass, round, given_up);
    }
    step
}

fn wait_for_copy(node: &Node<'_>, behind: &Behind, refusal: Option<LeaveRefusal>) -> Wait {
    if !behind.is_routine() && !behind.outvoted {
        let (weight, when) = match refusal {
            None => (
                Weight::Waits,
                "it leaves the endpoints and copies a replica".to_owned(),
            ),
            Some(refusal) => {
                let weight = match refusal {
                    LeaveRefusal::StoreTooOld { .. } | LeaveRefusal::CannotCompare => {
                        Weight::AsksPerson
                    }
                    _ => Weight::Waits,
                };
                (
                    weight,
                    format!("it will copy a replica, but not yet: {refusal}"),
                )
            }
        };
        let message = format!("{}: {when}", behind.describe(&node.name));
        return Notice::new(weight, reason::NODE_BEHIND, message)
            .about(&node.name)
            .into();
    }
    let when = refusal.map_or_else(String::new, |refusal| format!("; not yet: {refusal}"));
    // Report this routine case without naming the node as faulty, so that no alert fires. Every
    // ring with data passes through it when it switches to leader-based replication. If the ring is
    // behind its home datacenter, the condition `DatacentersLevel` reports that.
    Notice::waits(reason::NODE_BEHIND, behind.describe(&node.name) + &when).into()
}

/// The wait of a token whose ready replicas have all lost their logs, while a replica that may
/// still have its log is not ready.
fn wait_for_donor(pass: &Pass<'_>, token: Token) -> Option<Notice> {
    let (ready, missing): (Vec<_>, Vec<_>) = pass.ring.holders(token).partition(|it| it.ready());
    let is_lost =
        |it: &&Node<'_>| !it.follows_home() && it.order().is_some_and(OrderFacts::has_lost_log);
    if ready.is_empty() || !ready.iter().all(is_lost) {
        return None;
    }
    let missing = missing.iter().find(|it| !is_lost(it))?;
    let end = if pass.cluster.gives_up_by_timer() {
        "After spec.recovery.waitSeconds they continue with their own data"
    } else {
        "The wait has no timeout"
    };
    let message = format!(
        "token {token}: all ready replicas need a copy, and wait for node {}, which may have the correct data. {end}. Bring that node back",
        missing.name
    );
    Some(Notice::waits(reason::REPLICA_MISSING, message))
}

fn wait_for_contact(pass: &Pass<'_>, node: &Node<'_>, other: &str) -> Wait {
    let sync = &pass.ring.sync;
    if !sync.is_ordered(&node.name) {
        return Wait::CutOff {
            node: node.name.clone(),
            coordinator: other.to_owned(),
        };
    }
    let what = sync.describe_cut_off(&node.name, other);
    let message = format!(
        "{what}: if this lasts, check the network between the two, and that both get enough CPU time"
    );
    Notice::informs(reason::NODE_CUT_OFF, message)
        .about(&node.name)
        .into()
}

/// The instruction for a node to discard its proof and copy a replica, if the node is behind and
/// may be taken out now. Nodes of removed racks never get it, because the remaining nodes would
/// have to wait for them.
pub(crate) fn distrust(pass: &Pass<'_>, node: &Node<'_>, report: &NodeReport) -> Option<Distrust> {
    if pass.ring.is_leaving(node) {
        return None;
    }
    let behind = pass.ring.sync.behind(&node.name)?;
    // Start no full resync while leader-based replication is being switched off. The node would
    // discard log entries that it has acknowledged, and might never get them back.
    if behind.other_base && !write_order::is_wanted(pass.cluster, pass.ring) {
        return None;
    }
    verdict(pass, node).ok()?;
    let is_counted = !pass.ring.sync.is_ordered(&node.name) && behind.lacks > 0;
    // After a crash, a node knows only approximately which writes it has. The safety check then
    // ignores that list, but the node itself still compares it with its donor's. So count the
    // writes that the node may drop from the lists as reported.
    let drops = if node.is_approximate() {
        let reference = pass.ring.all().find(|it| it.name == behind.reference);
        let theirs = reference.and_then(|it| it.engine()?.received.as_ref());
        let own = node.engine().and_then(|it| it.received.as_ref());
        theirs.zip(own).map(|(theirs, own)| theirs.lacks(own))
    } else {
        Some(behind.drops)
    };
    Some(Distrust {
        pod_uid: node.pod_uid().to_owned(),
        proof_since: report.proof.since?,
        drops: drops.filter(|_| is_counted),
        why: if behind.is_routine() || behind.outvoted || behind.rejection.is_some() {
            behind.describe(&node.name)
        } else {
            format!("node {} has writes that this node missed", behind.reference)
        },
    })
}

/// Whether a node that is behind may start its full resync now. Racks take turns in the order of
/// their names, among those that can be spared. At most `maxParallel` nodes resync at once.
fn verdict(pass: &Pass<'_>, node: &Node<'_>) -> Result<(), LeaveRefusal> {
    may_renew(pass, node)?;
    let place = |node: &Node<'_>| (node.rack.name.clone(), node.ordinal);
    let goes_first = |other: &Node<'_>| {
        place(other) < place(node)
            && pass.ring.sync.behind(&other.name).is_some()
            && may_renew(pass, other).is_ok()
    };
    let refused = |other: &Node<'_>| {
        Err(LeaveRefusal::OtherBehind {
            other: other.name.clone(),
        })
    };
    let (beside, elsewhere): (Vec<&Node<'_>>, Vec<&Node<'_>>) = pass
        .ring
        .nodes
        .iter()
        .filter(|other| other.name != node.name)
        .partition(|other| other.rack.name == node.rack.name);
    // Let a rack whose resync has begun finish first. If delayed instructions have started resyncs
    // in two racks, the first rack by name continues.
    let has_order = node.is_to_renew();
    let rivals = |other: &&Node<'_>| match (has_order, other.is_to_renew()) {
        (true, false) => false,
        (false, true) => true,
        _ => goes_first(other),
    };
    if let Some(other) = elsewhere.into_iter().find(rivals) {
        return refused(other);
    }
    // Wait for a free slot within `maxParallel`. A node that discarded its proof and then had to
    // queue for its copy would serve no clients meanwhile.
    let copies = |other: &Node<'_>| {
        other.warming_up() || other.is_to_renew() || is_to_copy(pass.ring, other)
    };
    let mut before = beside.iter().filter(|it| copies(it) || goes_first(it));
    let last_place = pass.cluster.max_parallel.saturating_sub(1);
    before
        .nth(last_place)
        .map_or(Ok(()), |other| refused(other))
}

fn may_renew(pass: &Pass<'_>, node: &Node<'_>) -> safety::Verdict {
    safety::may_renew(pass.cluster, pass.ring, node, pass.now)
}

/// Records the writes that a node's full resync discards, and emits an Event about the resync. Call
/// this directly after planning the node's new configuration, because an Event is tied to the
/// action before it.
pub(crate) fn tell(pass: &Pass<'_>, node: &Node<'_>, step: &mut Step) {
    step.give_up_by_order(pass, node, may_renew(pass, node).unwrap_or_default());
    let behind = pass.ring.sync.behind(&node.name);
    let Some(behind) = behind.filter(|_| node.ready()) else {
        return;
    };
    if behind.is_routine() {
        let message = behind.describe(&node.name);
        let event = Action::normal(reason::NODE_RENEWED, message);
        step.act(event, "its data does not fit the log of its token");
        return;
    }
    if behind.rejection.is_some() {
        let event = Action::warning(reason::NODE_RENEWED, behind.describe(&node.name));
        step.act(event, "its store has rejected a write");
        return;
    }
    let (name, reference) = (&node.name, &behind.reference);
    let why = match behind.lacks {
        0 if behind.outvoted => "has keys that differ from its replicas".to_owned(),
        0 => "was missing when its token began to serve other data".to_owned(),
        lacks => format!("missed at least {lacks} writes that its replicas have"),
    };
    let message = format!("node {name} {why}: it copies node {reference} before it serves again");
    let event = Action::warning(reason::NODE_RENEWED, message);
    step.act(event, "it has missed writes");
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{CompareReport, CompareTally, ProofKind, Source};
    use dynomite_api::crd::LossReason;
    use jiff::SignedDuration;
    use proptest::prelude::*;

    use super::*;
    use crate::fake_cluster::FakeCluster;
    use crate::observed::Seen;
    use crate::plan::{Plan, StepName};

    /// A ring in a steady state, in which each node has received all writes from one sender, except
    /// the ranges of write numbers in `missing`.
    fn world(racks: usize, nodes: u32, missing: &[(&str, (u64, u64))]) -> FakeCluster {
        let mut world = FakeCluster::settled(racks, nodes);
        for (name, life) in &mut world.lives {
            let gap = missing.iter().find(|(node, _)| node == name);
            let source = Source {
                last: 20,
                missing: gap.map(|(_, gap)| *gap).into_iter().collect(),
                closed_seconds: None,
            };
            life.received = Some([("of-a-client".to_owned(), source)].into_iter().collect());
        }
        world.tick();
        world
    }

    /// The nodes that a plan tells to discard their proof and copy a replica.
    fn distrusted(plan: &Plan) -> Vec<String> {
        let assigned = plan.actions.iter().filter_map(|p| match &p.action {
            Action::Assign { node, desired, .. } => desired.distrust.as_ref().map(|_| node.clone()),
            _ => None,
        });
        assigned.collect()
    }

    #[test]
    fn a_node_that_is_behind_copies_and_is_in_sync() {
        let mut world = world(3, 2, &[("ring-b-0", (4, 7))]);
        let before = world.uids();
        let plan = world.plan();
        assert_eq!(distrusted(&plan), ["ring-b-0"]);
        assert_eq!(told(&plan)[..2], ["node ring-b-0", "Event NodeRenewed"]);
        world.settle();
        let life = &world.lives["ring-b-0"];
        assert_eq!(life.proof, Some(ProofKind::WarmUp));
        assert_eq!(life.received, world.lives["ring-a-0"].received);
        assert_eq!(world.uids(), before, "no pod is replaced");
        assert!(life.desired.as_ref().is_some_and(|d| d.distrust.is_none()));
    }

    /// The action that tells a node to discard its proof, and all later actions of the same step.
    fn told(plan: &Plan) -> Vec<String> {
        let actions = plan
            .actions
            .iter()
            .filter(|p| p.step == StepName::Configure);
        let told = actions.skip_while(|p| !p.action.disrupts());
        told.map(|p| p.action.target()).collect()
    }

    #[test]
    fn a_node_keeps_its_turn_until_it_drops_the_renewal_order() {
        // The node of rack b has been told to resync and is looking for a donor. Then the node of
        // rack a falls behind.
        let mut world = world(3, 1, &[("ring-a-0", (1, 2)), ("ring-b-0", (3, 4))]);
        world.edit(|spec| spec.consistency = crate::fake_cluster::at_one());
        world.misses_writes("ring-b-0");
        assert_eq!(distrusted(&world.plan()), ["ring-b-0"]);
        world.tick();
        assert_eq!(distrusted(&world.plan()), ["ring-a-0"]);
    }

    #[test]
    fn one_at_a_time_in_the_datacenter() {
        let behind = [
            ("ring-a-1", (1, 2)),
            ("ring-b-0", (3, 4)),
            ("ring-c-1", (5, 6)),
        ];
        let mut world = world(3, 2, &behind);
        let mut order = Vec::new();
        for _ in 0..40 {
            let plan = world.pass();
            order.extend(distrusted(&plan));
            let out = world.lives.values().filter(|life| life.proof.is_none());
            assert!(out.count() <= 1);
        }
        assert_eq!(order, ["ring-a-1", "ring-b-0", "ring-c-1"]);
        assert!(world.plan().actions.is_empty() && world.plan().waits.is_empty());
    }

    #[test]
    fn a_rack_that_was_cut_off_copies_together_as_far_as_copies_are_allowed() {
        let behind = [
            ("ring-a-0", (1, 2)),
            ("ring-a-1", (1, 2)),
            ("ring-a-2", (1, 2)),
            ("ring-b-1", (3, 4)),
        ];
        for (limit, together) in [(4, 3), (2, 2), (1, 1)] {
            let mut world = world(3, 3, &behind);
            world.edit(|spec| spec.warm_up.max_parallel = limit);
            let (mut order, mut most) = (Vec::new(), 0);
            for _ in 0..60 {
                let plan = world.pass();
                order.extend(distrusted(&plan));
                let out = |rack: &str| {
                    let names = (0..3).map(|ordinal| format!("ring-{rack}-{ordinal}"));
                    names
                        .filter(|name| world.lives[name].proof.is_none())
                        .count()
                };
                assert!(out("a") == 0 || out("b") == 0, "one rack at a time");
                most = most.max(out("a"));
            }
            assert_eq!(most, together);
            assert_eq!(order, ["ring-a-0", "ring-a-1", "ring-a-2", "ring-b-1"]);
            assert!(world.plan().waits.is_empty(), "{:?}", world.reasons());
        }
    }

    #[test]
    fn one_of_a_token_at_a_time_although_its_copies_fail() {
        let behind = [("ring-a-0", (1, 2)), ("ring-b-0", (3, 4))];
        let mut world = world(3, 1, &behind);
        world.edit(|spec| spec.consistency = crate::fake_cluster::at_one());
        world.failing.push("ring-a-0".to_owned());
        for round in 0..40 {
            if round == 20 {
                world.failing.clear();
            }
            world.pass();
            let out = world.lives.values().filter(|life| life.proof.is_none());
            assert!(out.count() <= 1);
        }
        assert!(world.plan().waits.is_empty(), "{:?}", world.reasons());
    }

    #[test]
    fn nobody_is_renewed_that_cannot_be_spared() {
        let mut world = world(3, 1, &[("ring-b-0", (4, 7))]);
        let unknown = Seen::Unknown("it does not answer".to_owned());
        world
            .observed
            .reports
            .insert("ring-c-0".to_owned(), unknown);
        assert!(distrusted(&world.plan()).is_empty());
        let waits = world.waits();
        let held = waits.iter().find(|wait| wait.reason() == "NodeBehind");
        let message = held.expect("it is told").message();
        assert!(message.contains("not yet"), "{message}");
    }

    #[test]
    fn a_replica_without_a_pod_is_awaited_unless_its_pod_cannot_come() {
        let mut world = world(3, 1, &[("ring-b-0", (4, 7))]);
        world.edit(|spec| spec.consistency = crate::fake_cluster::at_one());
        world.observed.pods.remove("ring-c-0");
        assert!(distrusted(&world.plan()).is_empty());
        let warnings = &mut world.observed.warnings;
        warnings.insert("ring-c".to_owned(), "exceeded quota".to_owned());
        assert_eq!(distrusted(&world.plan()), ["ring-b-0"]);
    }

    #[test]
    fn a_stopped_node_of_another_token_does_not_block_a_renewal() {
        let mut world = world(3, 2, &[("ring-b-0", (4, 7))]);
        world.kill("ring-c-1");
        world.slow.push("ring-c-1".to_owned());
        assert_eq!(distrusted(&world.plan()), ["ring-b-0"]);
    }

    #[test]
    fn nobody_leaves_while_a_partition_lasts() {
        let mut world = world(3, 1, &[("ring-b-0", (4, 7))]);
        assert_eq!(distrusted(&world.plan()), ["ring-b-0"]);
        // The writes that clients send through rack a reach rack b, but not rack c.
        let incarnation = format!("{}-engine", world.pod_uid("ring-a-0"));
        for (name, last, closed_seconds) in [("ring-b-0", 9, None), ("ring-c-0", 2, Some(8))] {
            let life = world.lives.get_mut(name).expect("it lives");
            let received = life.received.as_mut().expect("it numbers");
            let source = received.source_mut(&incarnation);
            (source.last, source.closed_seconds) = (last, closed_seconds);
        }
        world.tick();
        world.edit(|spec| {
            let setting = ("max_msgs".to_owned(), "300000".to_owned());
            spec.dynomite.settings.extend([setting]);
        });
        for _ in 0..3 {
            let plan = world.pass();
            assert!(!plan.actions.iter().any(|p| p.action.disrupts()));
        }
        let reasons = world.reasons();
        assert!(reasons.contains(&"NodeCutOff"), "{reasons:?}");
        assert!(reasons.contains(&"NodeBehind"), "{reasons:?}");
    }

    #[test]
    fn nothing_is_rolled_while_a_node_is_behind() {
        let mut world = world(3, 1, &[("ring-b-0", (4, 7))]);
        world.edit(|spec| {
            let setting = ("max_msgs".to_owned(), "300000".to_owned());
            spec.dynomite.settings.extend([setting]);
        });
        let plan = world.pass();
        assert_eq!(distrusted(&plan), ["ring-b-0"]);
        let disruptions = plan.actions.iter().filter(|p| p.action.disrupts());
        assert_eq!(disruptions.count(), 1);
    }

    #[test]
    fn an_event_reports_writes_that_a_renewal_drops() {
        let mut world = world(
            3,
            1,
            &[
                ("ring-a-0", (1, 1)),
                ("ring-b-0", (2, 2)),
                ("ring-c-0", (2, 2)),
            ],
        );
        assert_eq!(told(&world.plan())[1], "Event NodeRenewed");
        world.settle();
        assert_eq!(world.losses(), [(LossReason::WritesDropped, 1)]);
        let level = world.lives.values().map(|life| life.received.clone());
        let level: Vec<_> = level.collect();
        assert!(level.windows(2).all(|pair| pair[0] == pair[1]));
    }

    /// A ring in which each node misses a write that the two others have. The nodes compare their
    /// keys when they are told to.
    fn scattered() -> FakeCluster {
        let gaps = [
            ("ring-a-0", (1, 1)),
            ("ring-b-0", (2, 2)),
            ("ring-c-0", (3, 3)),
        ];
        let mut world = world(3, 1, &gaps);
        for life in world.lives.values_mut() {
            life.compare = Some(CompareReport::default());
        }
        world.tick();
        world
    }

    /// How many nodes are told to compare their keys.
    fn comparing(world: &FakeCluster) -> usize {
        let desired = world
            .lives
            .values()
            .filter_map(|life| life.desired.as_ref());
        desired.filter(|desired| desired.compare.is_some()).count()
    }

    /// Reconciles until all nodes are in sync. Returns the nodes that were told to resync, and
    /// whether lost writes were reported.
    fn renewed(world: &mut FakeCluster) -> (Vec<String>, bool) {
        let (mut order, mut dropped) = (Vec::new(), false);
        for _ in 0..20 {
            let plan = world.pass();
            order.extend(distrusted(&plan));
            dropped |= !plan.losses.is_empty();
        }
        let received = world.lives.values().map(|life| life.received.clone());
        let received: Vec<_> = received.collect();
        assert!(received.windows(2).all(|pair| pair[0] == pair[1]));
        (order, dropped)
    }

    #[test]
    fn scattered_writes_are_compared_before_any_replica_is_renewed() {
        let mut world = scattered();
        for _ in 0..5 {
            assert!(distrusted(&world.pass()).is_empty());
            assert_eq!(comparing(&world), 3);
        }
        let waits = world.waits();
        let held = waits.iter().find(|wait| wait.reason() == "NodeBehind");
        let message = held.expect("it is told").message();
        assert!(message.contains("compared first"), "{message}");
        world.ends_comparison("ring-a-0", CompareTally::default(), None);
        let (order, dropped) = renewed(&mut world);
        assert_eq!(order, ["ring-b-0", "ring-c-0"]);
        assert!(!dropped, "the keys are in sync");
    }

    #[test]
    fn a_comparison_that_began_before_the_last_miss_does_not_count() {
        let mut world = scattered();
        world.pass();
        let life = world.lives.get_mut("ring-a-0").expect("it lives");
        let received = life.received.as_mut().expect("it numbers");
        received.source_mut("of-a-client").lost(9);
        world.ends_comparison("ring-a-0", CompareTally::default(), None);
        assert!(distrusted(&world.pass()).is_empty());
        assert_eq!(comparing(&world), 3);
        world.ends_comparison("ring-a-0", CompareTally::default(), None);
        assert_eq!(
            renewed(&mut world),
            (vec!["ring-a-0".to_owned(), "ring-c-0".to_owned()], false)
        );
    }

    #[test]
    fn where_keys_are_not_repaired_a_replica_is_copied_at_once() {
        for (enabled, repair) in [(false, true), (true, false)] {
            let mut world = scattered();
            world.edit(|spec| (spec.compare.enabled, spec.compare.repair) = (enabled, repair));
            assert_eq!(distrusted(&world.plan()), ["ring-b-0"]);
            assert!(renewed(&mut world).1, "what is lost is told");
        }
    }

    #[test]
    fn comparisons_that_come_to_nothing_hold_nobody_up_for_ever() {
        let mut world = scattered();
        let mut rounds = 0;
        while rounds < 100 && distrusted(&world.plan()).is_empty() {
            world.pass();
            if comparing(&world) == 3 {
                let found = CompareTally::default();
                world.ends_comparison("ring-a-0", found, Some("ReplicaAway"));
                rounds += 1;
            }
            world.now += SignedDuration::from_secs(60);
        }
        assert_eq!(rounds, 6);
        assert!(renewed(&mut world).1, "what is lost is told");
    }

    #[test]
    fn a_withdrawn_comparison_is_repeated_soon_and_is_no_failed_attempt() {
        let mut world = scattered();
        for _ in 0..10 {
            assert!(distrusted(&world.pass()).is_empty());
            assert_eq!(comparing(&world), 3);
            world.ends_comparison("ring-a-0", CompareTally::default(), Some("Withdrawn"));
        }
    }

    #[test]
    fn a_replica_that_falls_silent_while_keys_are_compared_is_waited_for() {
        let mut world = scattered();
        world.pass();
        assert_eq!(comparing(&world), 3);
        world.mute.push("ring-c-0".to_owned());
        world.tick();
        for _ in 0..5 {
            assert!(distrusted(&world.pass()).is_empty());
        }
        assert_eq!(comparing(&world), 1, "only who cannot be told");
        world.mute.clear();
        world.tick();
        world.pass();
        assert_eq!(comparing(&world), 3);
        world.ends_comparison("ring-a-0", CompareTally::default(), None);
        assert_eq!(renewed(&mut world).0, ["ring-b-0", "ring-c-0"]);
    }

    #[test]
    fn no_attempt_to_compare_is_lost_on_a_store_that_refuses_writes() {
        let mut world = scattered();
        world.full.push("ring-c-0".to_owned());
        world.tick();
        for _ in 0..3 {
            assert!(distrusted(&world.pass()).is_empty());
            assert_eq!(comparing(&world), 0);
        }
        world.full.clear();
        world.tick();
        world.pass();
        assert_eq!(comparing(&world), 3);
    }

    #[test]
    fn a_full_store_copies_nothing_and_is_not_copied() {
        let mut world = world(3, 1, &[("ring-b-0", (4, 7))]);
        for full in ["ring-b-0", "ring-a-0"] {
            world.full = vec![full.to_owned()];
            world.tick();
            for _ in 0..3 {
                assert!(distrusted(&world.pass()).is_empty(), "{full}");
            }
            let waits = world.waits();
            let held = waits.iter().find(|wait| wait.reason() == "NodeBehind");
            let message = held.expect("it is told").message();
            assert!(message.contains(&format!("{full} is full")), "{message}");
        }
        world.full.clear();
        world.tick();
        assert_eq!(distrusted(&world.plan()), ["ring-b-0"]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

        #[test]
        fn every_ring_ends_in_sync_and_no_token_loses_two(
            missing in prop::collection::vec((0..6_usize, 1_u64..18, 0_u64..3), 0..6),
            muted in prop::option::of(0..6_usize),
            failing in 0..6_usize,
            quorum in any::<bool>(),
        ) {
            let names = ["ring-a-0", "ring-b-0", "ring-c-0", "ring-a-1", "ring-b-1", "ring-c-1"];
            let gaps: Vec<_> = missing
                .iter()
                .map(|(node, first, more)| (names[*node], (*first, first + more)))
                .collect();
            let mut world = world(3, 2, &gaps);
            world.mute.extend(muted.map(|node| names[node].to_owned()));
            world.failing.extend(gaps.get(failing).map(|(node, _)| (*node).to_owned()));
            if !quorum {
                world.edit(|spec| spec.consistency = crate::fake_cluster::at_one());
            }
            for round in 0..60 {
                if round == 8 {
                    world.mute.clear();
                }
                if round == 20 {
                    world.failing.clear();
                }
                let plan = world.pass();
                if round > 20 && plan.waits.is_empty() && plan.actions.is_empty() {
                    break;
                }
                for token in ["-0", "-1"] {
                    let of_token = world.lives.iter().filter(|(name, _)| name.ends_with(token));
                    let out = of_token.filter(|(_, life)| life.proof.is_none()).count();
                    prop_assert!(out <= 1);
                }
            }
            prop_assert!(world.plan().waits.is_empty(), "{:?}", world.reasons());
            for token in ["-0", "-1"] {
                let of_token = world.lives.iter().filter(|(name, _)| name.ends_with(token));
                let received: Vec<_> = of_token.map(|(_, life)| life.received.clone()).collect();
                prop_assert!(received.windows(2).all(|pair| pair[0] == pair[1]));
            }
        }
    }
}
