//! Tests that a node is restarted, evicted or sent to copy a replica only if enough voting replicas
//! remain. Ready pods alone are not enough.

use dynomite_api::contract::{ConsistencyLevel, OrderFacts, OrderPosition, OrderRole, StoreMake};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::fake_cluster::{FakeCluster, targets};
use crate::observed::Seen;
use crate::plan::{Action, StepName};
use crate::wait::{LeaveRefusal, Wait};
use crate::{objects, safety};

const A: &str = "ring-a-0";
const B: &str = "ring-b-0";
const C: &str = "ring-c-0";
const NEW_IMAGE: &str = "redis:8.8";

/// What a healthy node's engine reports about replication while the leader is in rack a.
fn sound(node: &str) -> OrderFacts {
    OrderFacts {
        role: if node.starts_with("ring-a") {
            OrderRole::Leader
        } else {
            OrderRole::Follower
        },
        leader: "a".to_owned(),
        majority: true,
        admitted: true,
        position: Some(OrderPosition {
            in_sync: true,
            ..OrderPosition::default()
        }),
        ..OrderFacts::default()
    }
}

impl FakeCluster {
    /// A fully reconciled ring that writes at `DC_QUORUM`. The leaders of all its tokens are in
    /// rack a.
    pub(crate) fn in_one_order(racks: usize, nodes: u32) -> Self {
        let mut world = Self::settled(racks, nodes);
        world.edit(|spec| spec.consistency.write = Some(ConsistencyLevel::DcQuorum));
        for (name, life) in &mut world.lives {
            life.order = sound(name);
        }
        world.tick();
        world.settle();
        world
    }

    pub(crate) fn order_of(&mut self, node: &str) -> &mut OrderFacts {
        &mut self.lives.get_mut(node).expect("it lives").order
    }
}

#[test]
fn no_node_leaves_a_token_without_a_leader() {
    let mut world = FakeCluster::in_one_order(3, 1);
    for node in [A, B, C] {
        let facts = world.order_of(node);
        (facts.role, facts.majority, facts.admitted) = (OrderRole::Waiting, false, node == A);
    }
    world.tick();
    let verdict = world
        .in_pass(|it| safety::may_leave(it.cluster, it.ring, &it.ring.nodes[0], it.now).map(drop));
    assert_eq!(
        verdict,
        Err(LeaveRefusal::NoHeadroom {
            ready: 0,
            required: 2
        })
    );
}

/// The nodes that the next reconcile tells to copy a replica.
fn renewed(world: &FakeCluster) -> Vec<String> {
    let actions = world.plan().actions.into_iter();
    let told = actions.filter_map(|planned| match planned.action {
        Action::Assign { node, desired, .. } => desired.distrust.map(|_| node),
        _ => None,
    });
    told.collect()
}

#[test]
fn the_last_voting_follower_is_renewed_after_a_replica_without_a_vote() {
    let mut world = FakeCluster::in_one_order(3, 1);
    world.order_of(B).position.get_or_insert_default().base = 7;
    world.order_of(C).needs_copy = true;
    world.tick();
    assert_eq!(renewed(&world), [C]);
}

#[test]
fn a_drain_takes_no_voter_while_a_ready_replica_has_no_vote() {
    let changes: [fn(&mut OrderFacts); 2] = [|it| it.needs_copy = true, |it| it.admitted = false];
    for change in changes {
        let mut world = FakeCluster::in_one_order(3, 2);
        change(world.order_of(B));
        world.tick();
        let budgets = world.in_pass(|it| objects::disruption_budgets(it.cluster, it.ring, 0));
        let least: Vec<_> = budgets
            .into_iter()
            .filter_map(|it| it.spec?.min_available)
            .collect();
        assert_eq!(least, [IntOrString::Int(3), IntOrString::Int(2)]);
    }
}

#[test]
fn a_node_is_told_of_a_majority_only_if_there_is_a_majority() {
    for (cut_off, expected) in [(&[C][..], &[C][..]), (&[A, B, C], &[])] {
        let mut world = FakeCluster::in_one_order(3, 1);
        for node in cut_off {
            let facts = world.order_of(node);
            (facts.role, facts.majority, facts.refuses_quorum) = (OrderRole::Leader, false, true);
        }
        world.tick();
        world.pass();
        let documents = world
            .lives
            .values()
            .filter_map(|life| life.desired.as_ref());
        let told: Vec<_> = documents
            .filter(|it| it.majority_elsewhere)
            .map(|it| it.node.name.as_str())
            .collect();
        assert_eq!(told, expected);
    }
}

fn set_release(world: &mut FakeCluster, node: &str, version: &str) {
    if let Some(Seen::Known(report)) = world.observed.reports.get_mut(node)
        && let Some(store) = &mut report.store
    {
        (store.make, store.version) = (Some(StoreMake::Redis), version.to_owned());
    }
}

/// Runs a rolling upgrade to a newer store. Once rack a leads with the new store, the old stores in
/// `rejecting` reject a replicated write, and `trouble` injects a further fault. Returns the pods
/// in the order in which they were replaced.
fn roll_of_the_store(rejecting: &[&str], trouble: fn(&mut FakeCluster)) -> Vec<String> {
    let mut world = FakeCluster::in_one_order(3, 1);
    let old = world.uids();
    world.edit(|spec| spec.store.image = NEW_IMAGE.to_owned());
    let mut replaced = Vec::new();
    for _ in 0..40 {
        let is_old = |world: &FakeCluster, node: &str| old.contains(&world.pod_uid(node));
        let has_begun = !is_old(&world, A);
        let out: Vec<_> = rejecting
            .iter()
            .filter(|it| has_begun && is_old(&world, it))
            .collect();
        for node in [A, B, C] {
            let facts = world.order_of(node);
            *facts = OrderFacts {
                majority: out.len() < 2,
                ..sound(node)
            };
            if out.contains(&&node) {
                (facts.role, facts.majority) = (OrderRole::Waiting, false);
                (facts.needs_copy, facts.cannot_repeat, facts.position) = (true, true, None);
            }
        }
        if has_begun {
            trouble(&mut world);
        }
        world.tick();
        for node in [A, B, C] {
            let version = if is_old(&world, node) {
                "7.2.4"
            } else {
                "8.8.0"
            };
            set_release(&mut world, node, version);
        }
        assert_eq!(renewed(&world), [""; 0]);
        let pods = targets(&world.pass(), StepName::Roll);
        replaced.extend(
            pods.iter()
                .filter_map(|it| Some(it.strip_prefix("Pod ")?.to_owned())),
        );
    }
    replaced
}

#[test]
fn a_store_that_cannot_repeat_an_effect_is_upgraded_next_and_not_copied() {
    assert_eq!(roll_of_the_store(&[C], |_| ()), [A, C, B]);
}

#[test]
fn a_roll_of_the_store_goes_on_without_a_majority() {
    assert_eq!(roll_of_the_store(&[B, C], |_| ()), [A, B, C]);
}

#[test]
fn no_store_is_upgraded_that_may_have_more_than_its_leader() {
    let is_ahead = |world: &mut FakeCluster| {
        world
            .order_of(B)
            .position
            .get_or_insert_default()
            .elected
            .number
            .0 = 9;
    };
    assert_eq!(roll_of_the_store(&[B, C], is_ahead), [A]);
    assert_eq!(
        roll_of_the_store(&[B, C], |it| it.mute = vec![C.to_owned()]),
        [A]
    );
}

#[test]
fn without_a_newer_image_an_old_store_copies_an_old_store_or_asks_a_person() {
    for (version, copies) in [("7.2.4", true), ("8.8.0", false)] {
        let mut world = FakeCluster::in_one_order(3, 1);
        let facts = world.order_of(C);
        (facts.needs_copy, facts.cannot_repeat) = (true, true);
        world.tick();
        for (node, version) in [(A, "8.8.0"), (B, version), (C, "7.2.4")] {
            set_release(&mut world, node, version);
        }
        assert_eq!(renewed(&world) == [C], copies);
        let asks = |wait: &Wait| wait.stalls() && wait.message().contains("spec.store.image");
        assert_eq!(world.waits().iter().any(asks), !copies);
    }
}
