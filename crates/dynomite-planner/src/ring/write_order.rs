//! Decides whether a ring uses leader-based replication (*one order*) or leaderless (*classical*)
//! replication, and reports the result in the condition `OneOrder`.
//!
//! The operator only sends the desired mode to the nodes. The engines coordinate the switch among
//! themselves.

use dynomite_api::contract::{DesiredLog, DesiredWriteOrder, OrderFacts, OrderRole, Received};
use dynomite_api::crd::WriteOrder;
use dynomite_protocol::received::SOURCE_IN_FLIGHT_WINDOW;
use dynomite_protocol::store::Ability;
use dynomite_protocol::token::Token;

use super::{Feature, Node, Ring, durability};
use crate::helpers::quantity;
use crate::observed::pod_status::may_run;
use crate::reason;
use crate::spec::Cluster;

/// The default size of a node's replication backlog is the volume's size divided by this number, up
/// to `BACKLOG_LIMIT`.
const BACKLOG_SHARE: u64 = 20;
const BACKLOG_LIMIT: u64 = 1 << 30;

enum Unwanted<'a> {
    Classical,
    SingleRack,
    /// The engine or the sidecar of this node does not support leader-based replication.
    Unaware(&'a str),
    /// This node has missed writes in leaderless replication. If it became the first leader, all
    /// replicas would take its data and lose those writes.
    Behind(&'a str),
    /// This node may still have the log of an earlier period with leaders, and would win the first
    /// election with old data.
    MayRemember(&'a str),
}

fn unwanted<'r>(cluster: &Cluster, ring: &'r Ring<'_>) -> Option<Unwanted<'r>> {
    if ring.home.desired().is_some() || !cluster.store.kind.has(Ability::ClassicalRing) {
        return None;
    }
    // Turn leaders on during a rescale whatever the spec says, because a rescale moves and deletes
    // keys through the replicated log.
    let needs_log = ring.rescale.is_changing();
    if cluster.spec.consistency.order == Some(WriteOrder::Classical) && !needs_log {
        return Some(Unwanted::Classical);
    }
    if needs_no_leader(cluster, ring) && !needs_log {
        return Some(Unwanted::SingleRack);
    }
    if let Some(unaware) = ring.node_without(Feature::OneOrder) {
        return Some(Unwanted::Unaware(&unaware.name));
    }
    let has_begun = |node: &Node<'_>| node.order().is_some();
    let is_classical = |node: &Node<'_>| {
        let held = node.document();
        node.has_proof()
            && held.is_some_and(|held| held.order == Some(DesiredWriteOrder::Classical))
    };
    let is_unheard = |node: &Node<'_>| node.report.is_err() && node.pod.is_some_and(may_run);
    if ring.all().any(is_classical)
        && let Some(node) = ring.all().find(|node| is_unheard(node) || has_begun(node))
    {
        return Some(Unwanted::MayRemember(&node.name));
    }
    let node = lacking_node(ring).filter(|_| !ring.all().any(has_begun))?;
    Some(Unwanted::Behind(node))
}

/// Finds a node that may have missed writes in classical (leaderless) replication.
fn lacking_node<'r>(ring: &'r Ring<'_>) -> Option<&'r str> {
    let sync = &ring.sync;
    let lacking = sync.all_behind().map(|(node, _)| node.as_str());
    let lacking = lacking.chain(sync.all_cut_off().map(|(node, _)| node.as_str()));
    // Include nodes that only may have missed writes. The engines cannot guard against this case
    // themselves, because an engine cannot detect that it missed the last writes of a peer that has
    // stopped.
    let lacking = lacking.chain(sync.in_doubt().map(|(node, _)| node));
    let early = ring.nodes.iter().filter(|it| has_left_early(ring, it));
    let unnoticed = early.chain(ring.all().filter(|it| lacks_files(ring, it)));
    let mut lacking = lacking.chain(unnoticed.map(|it| it.name.as_str()));
    lacking.next()
}

fn received<'n>(node: &'n Node<'_>) -> Option<&'n Received> {
    let received = node.engine()?.received.as_ref();
    received.filter(|_| node.has_proof())
}

/// Whether a node has missed writes that a restarted replica has in its files, in leaderless
/// replication. That replica would lose those writes if the ring switched to leaders now.
fn lacks_files(ring: &Ring<'_>, node: &Node<'_>) -> bool {
    let accounts = (ring.peers_of(node)).filter_map(|it| it.heard()?.received_in_files());
    let mut classical = accounts.filter(|it| it.position.is_none());
    received(node).is_some_and(|own| classical.any(|it| own.lacks(it) > 0))
}

/// Whether a node has just switched back to leaderless replication without the last entries of the
/// replicated log. This needs its own check, because the node is reported as behind only seconds
/// later.
fn has_left_early(ring: &Ring<'_>, node: &Node<'_>) -> bool {
    let mut others = ring.peers_of(node).filter(|it| !ring.is_leaving(it));
    let lacks = |own: &Received| {
        let age = |it| own.lacks_end_of_order(received(it)?);
        others.any(|it| age(it).is_some_and(|it| it < SOURCE_IN_FLIGHT_WINDOW.as_secs()))
    };
    received(node).is_some_and(lacks)
}

/// Whether each token has one replica, and no feature needs a replication log.
pub(super) fn needs_no_leader(cluster: &Cluster, ring: &Ring<'_>) -> bool {
    cluster.racks.len() < 2
        && cluster.spec.consistency.order.is_none()
        && cluster.spec.home.is_none()
        && ring.leaving.is_empty()
        && cluster.spec.store.modules.is_empty()
        && declared_backlog(cluster).unwrap_or(0) == 0
        && ring.databases.chosen_group().is_none()
}

pub(crate) fn desired(cluster: &Cluster, ring: &Ring<'_>) -> DesiredWriteOrder {
    if !is_wanted(cluster, ring) {
        return DesiredWriteOrder::Classical;
    }
    let recovery = &cluster.spec.recovery;
    DesiredWriteOrder::One {
        wait_seconds: cluster.gives_up_by_timer().then_some(recovery.wait_seconds),
    }
}

/// The bytes of `spec.storage.backlogSize`.
pub(crate) fn declared_backlog(cluster: &Cluster) -> Option<u64> {
    quantity::bytes(&cluster.storage.backlog_size.as_ref()?.0)
}

pub(crate) fn desired_log(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> DesiredLog {
    let volume = quantity::bytes(&cluster.storage.size.0).filter(|_| cluster.persistent());
    let default = volume.map(|bytes| (bytes / BACKLOG_SHARE).min(BACKLOG_LIMIT));
    DesiredLog {
        backlog_bytes: declared_backlog(cluster).or(default),
        yields: cluster.no_leaders_in.contains(&node.rack.name),
        home: ring
            .home
            .desired_for(cluster, ring.rescale.is_vacant(node.token)),
        local_writes: ring.home.journal_bytes(),
        is_durable: durability::is_wanted(cluster, ring),
        first_group: ring.databases.first_group().map(|it| Token(it.0)),
    }
}

pub(crate) fn is_wanted(cluster: &Cluster, ring: &Ring<'_>) -> bool {
    unwanted(cluster, ring).is_none()
}

/// Whether a node's store executes the writes of its token.
pub(crate) fn leads(node: &Node<'_>) -> bool {
    facts(node).is_some_and(|it| it.role == OrderRole::Leader)
}

pub(crate) fn facts<'n>(node: &'n Node<'_>) -> Option<&'n OrderFacts> {
    node.engine()?.order.as_ref()
}

/// Status, reason and message of the condition `OneOrder`, which says whether each token has a
/// leader. Returns `None` to leave the condition unchanged if the ring has served, but no serving
/// engine reports now.
pub(crate) fn condition(
    cluster: &Cluster,
    ring: &Ring<'_>,
) -> Option<(bool, &'static str, String)> {
    let (reason, message) = match unwanted(cluster, ring) {
        None => return progress(ring),
        Some(Unwanted::Classical) => (
            reason::CLASSICAL,
            match cluster.store.kind.require(Ability::OneOrder) {
                Ok(()) => "each node distributes its own writes; set spec.consistency.order to One for locks, counters and queues across racks".to_owned(),
                Err(missing) => format!("each node distributes its own writes: {missing}"),
            },
        ),
        Some(Unwanted::SingleRack) => (
            reason::SINGLE_RACK,
            "each token has one replica, which needs no leader to order its writes".to_owned(),
        ),
        Some(Unwanted::Behind(node)) => (
            reason::BEGINNING,
            format!("one order begins when node {node} has the writes of its replicas"),
        ),
        Some(Unwanted::MayRemember(node)) => (
            reason::BEGINNING,
            format!("one order begins when node {node} reports that it has no earlier order"),
        ),
        Some(Unwanted::Unaware(node)) => (
            reason::ENGINE_UNAWARE,
            format!("the engine or the sidecar of node {node} does not support one order: run the sidecar and engine of the operator's image on every node"),
        ),
    };
    Some((false, reason, message))
}

/// The condition `OneOrder` of a ring that should use leader-based replication. The message does
/// not name the leaders, because they change.
fn progress(ring: &Ring<'_>) -> Option<(bool, &'static str, String)> {
    let serving: Vec<(&String, &OrderFacts)> = ring
        .all()
        .filter(|node| node.proven())
        .filter_map(|node| Some((&node.name, facts(node)?)))
        .collect();
    if let Some((node, facts)) = serving.iter().find(|(_, it)| !it.obstacle.is_empty()) {
        let message = format!("node {node} cannot begin one order: {}", facts.obstacle);
        return Some((false, reason::OBSTACLE, message));
    }
    if serving.is_empty() && ring.served_since.is_some() {
        return None;
    }
    if serving.is_empty()
        || serving
            .iter()
            .any(|(_, it)| it.role == OrderRole::Classical)
    {
        let message = "one order begins when every engine of the datacenter has been asked for it";
        return Some((false, reason::BEGINNING, message.to_owned()));
    }
    let message = "the writes of each token go through one leader";
    Some((true, reason::ORDERED, message.to_owned()))
}

#[cfg(test)]
mod tests {
    use dynomite_api::annotations::ANNOTATION_NO_LEADERS_IN;
    use dynomite_api::contract::{NodeReport, Source};
    use dynomite_api::crd::{Afterwards, ClusterPhase, ConditionType};
    use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

    use super::*;
    use crate::fake_cluster::{FakeCluster, resource};
    use crate::observed::Seen;
    use crate::wait::Wait;

    const ONE: DesiredWriteOrder = DesiredWriteOrder::One {
        wait_seconds: Some(300),
    };

    fn asked(racks: usize) -> FakeCluster {
        let mut world = FakeCluster::settled(racks, 1);
        world.edit(|spec| spec.consistency.order = Some(WriteOrder::One));
        world.settle();
        world
    }

    fn logs(world: &FakeCluster) -> Vec<(Option<u64>, bool)> {
        let documents = world.lives.values().flat_map(|life| &life.desired);
        documents
            .map(|it| (it.log.backlog_bytes, it.log.yields))
            .collect()
    }

    #[test]
    fn a_single_rack_gets_a_log_with_a_declared_backlog() {
        let mut world = FakeCluster::settled(1, 1);
        for (size, bytes, order) in [
            ("0", 0, DesiredWriteOrder::Classical),
            ("2Gi", 2 << 30, ONE),
        ] {
            world.edit(|spec| spec.storage.backlog_size = Some(Quantity(size.to_owned())));
            world.settle();
            assert_eq!(
                (held(&world), logs(&world)),
                (vec![order], vec![(Some(bytes), false)])
            );
        }
    }

    #[test]
    fn an_annotation_keeps_racks_free_of_leaders_and_a_wrong_name_is_told() {
        let mut world = asked(3);
        for (value, yields, words) in [
            ("a, c", [true, false, true], ""),
            ("b,x", [false, true, false], "\"x\", which is not a rack"),
            ("a,b,c", [true; 3], "every rack"),
            ("", [false; 3], ""),
        ] {
            world.resource.metadata.annotations =
                Some([(ANNOTATION_NO_LEADERS_IN.to_owned(), value.to_owned())].into());
            for _ in 0..3 {
                world.pass();
            }
            assert_eq!(logs(&world), yields.map(|it| (Some(512 << 20), it)));
            let said: String = world
                .waits()
                .iter()
                .filter(|it| it.reason() == reason::ANNOTATION_IGNORED)
                .map(Wait::message)
                .collect();
            assert!(
                said.contains(words) && said.is_empty() == words.is_empty(),
                "{said}"
            );
        }
    }

    fn held(world: &FakeCluster) -> Vec<DesiredWriteOrder> {
        let documents = world.lives.values().flat_map(|life| &life.desired);
        documents.map(|desired| desired.order).collect()
    }

    fn said(world: &FakeCluster) -> (bool, &'static str, String) {
        let cluster = world.cluster();
        condition(&cluster, &Ring::new(&cluster, &world.observed)).expect("it is known")
    }

    fn change(world: &mut FakeCluster, node: &str, change: impl FnOnce(&mut OrderFacts)) {
        change(&mut world.lives.get_mut(node).expect("it lives").order);
        world.tick();
    }

    #[test]
    fn the_desired_order_follows_the_spec_and_replaces_no_pod() {
        let mut world = FakeCluster::settled(3, 1);
        let pods = world.uids();
        assert_eq!(held(&world), [ONE; 3]);
        world.edit(|spec| spec.consistency.order = Some(WriteOrder::Classical));
        world.settle();
        assert_eq!(held(&world), [DesiredWriteOrder::Classical; 3]);
        assert_eq!(said(&world).1, "Classical");
        world.edit(|spec| spec.consistency.order = Some(WriteOrder::One));
        world.settle();
        assert_eq!(held(&world), [ONE; 3]);
        world.edit(|spec| spec.recovery.afterwards = Some(Afterwards::Ask));
        world.settle();
        assert_eq!(
            held(&world),
            [DesiredWriteOrder::One { wait_seconds: None }; 3]
        );
        assert_eq!(world.uids(), pods);
    }

    #[test]
    fn a_new_ring_has_the_order_in_its_first_documents() {
        let mut world = FakeCluster::new(resource(3, 1));
        for _ in 0..20 {
            world.pass();
            assert!(!held(&world).contains(&DesiredWriteOrder::Classical));
        }
        assert_eq!(held(&world), [ONE; 3]);
    }

    #[test]
    fn the_order_does_not_begin_while_a_node_is_behind() {
        let mut world = FakeCluster::settled(3, 1);
        world.edit(|spec| spec.consistency.order = Some(WriteOrder::Classical));
        world.settle();
        for (name, life) in &mut world.lives {
            let source = Source {
                last: 20,
                missing: (name == "ring-a-0").then_some((4, 7)).into_iter().collect(),
                closed_seconds: None,
            };
            life.received = Some([("of-a-client".to_owned(), source)].into_iter().collect());
        }
        world.edit(|spec| spec.consistency.order = Some(WriteOrder::One));
        world.tick();
        let cluster = world.cluster();
        let desired = desired(&cluster, &Ring::new(&cluster, &world.observed));
        assert_eq!(desired, DesiredWriteOrder::Classical);
        world.settle();
        assert_eq!(held(&world), [ONE; 3]);
    }

    #[test]
    fn no_order_begins_beside_a_node_that_missed_the_end_of_the_last_order() {
        let mut world = FakeCluster::settled(3, 1);
        change(&mut world, "ring-c-0", |it| it.role = OrderRole::Leader);
        world.mute.push("ring-c-0".to_owned());
        world.tick();
        for order in [WriteOrder::Classical, WriteOrder::One] {
            world.edit(|spec| spec.consistency.order = Some(order));
            (0..5).for_each(|_| drop(world.pass()));
            assert_eq!(held(&world)[..2], [DesiredWriteOrder::Classical; 2]);
        }
        world.mute.clear();
        (0..5).for_each(|_| drop(world.pass()));
        assert_eq!(held(&world), [DesiredWriteOrder::Classical; 3]);
        assert!(said(&world).2.contains("ring-c-0"), "{:?}", said(&world));
        change(&mut world, "ring-c-0", |it| it.role = OrderRole::Classical);
        world.settle();
        assert_eq!(held(&world), [ONE; 3]);
    }

    #[test]
    fn one_rack_has_an_order_only_if_its_spec_asks_for_it() {
        assert_eq!(held(&asked(1)), [ONE]);
        let world = FakeCluster::settled(1, 1);
        assert_eq!(held(&world), [DesiredWriteOrder::Classical]);
        assert_eq!(said(&world).1, "SingleRack");
    }

    #[test]
    fn an_unaware_node_withdraws_the_order_from_the_other_nodes() {
        let forgets: [fn(&mut NodeReport); 2] = [
            |report| report.desired.as_mut().expect("a document").order = None,
            |report| report.engine.as_mut().expect("it runs").order = None,
        ];
        for forget in forgets {
            let mut world = asked(3);
            let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-b-0") else {
                panic!("it was heard");
            };
            forget(report);
            let (_, reason, message) = said(&world);
            assert_eq!(reason, "EngineUnaware");
            assert!(message.contains("ring-b-0"), "{message}");
            for planned in &world.plan().actions {
                world.act(&planned.action);
            }
            let held = held(&world);
            assert_eq!([held[0], held[2]], [DesiredWriteOrder::Classical; 2]);
        }
    }

    #[test]
    fn the_condition_follows_the_engines_and_leaves_the_ring_ready() {
        let mut world = asked(3);
        assert_eq!(said(&world).1, "Beginning");
        change(&mut world, "ring-b-0", |it| {
            it.obstacle = "the store is too old".to_owned();
        });
        let plan = world.plan();
        world.publish(&plan);
        let status = world.resource.status.clone().expect("it was published");
        assert_eq!(status.phase, Some(ClusterPhase::Ready));
        let found = dynomite_api::crd::condition(&status.conditions, ConditionType::OneOrder);
        let found = found.expect("it is set");
        assert_eq!((&*found.status, &*found.reason), ("False", "Obstacle"));
        assert!(found.message.ends_with("the store is too old"), "{found:?}");
        for life in world.lives.values_mut() {
            life.order.obstacle.clear();
            life.order.role = OrderRole::Waiting;
        }
        world.tick();
        let (status, reason, _) = said(&world);
        assert_eq!((status, reason), (true, "Ordered"));
    }

    #[test]
    fn clocks_and_conflicts_only_inform() {
        let mut world = asked(3);
        change(&mut world, "ring-a-0", |it| it.clock_ahead_ms = -120_000);
        change(&mut world, "ring-c-0", |it| it.conflicts = 4);
        assert_eq!(world.reasons(), ["ClockDiffers", "WritesConflicted"]);
        let waits = world.waits();
        assert!(waits[0].informs() && waits[1].informs());
        assert!(
            waits[0]
                .message()
                .contains("ring-a-0 is more than a second behind")
        );
        assert!(waits[1].message().contains("4 keys"));
    }
}
