//! Tests rings that are linked to a home datacenter, from their first copy of the home to a
//! failover.

mod growth;
mod local_writes;
mod recreated;
mod stores;
mod takeover;

use dynomite_api::contract::{
    DatacenterId, Epoch, Grant, HomeFacts, HomeRole, NodeDesired, NodeReport, Persistence,
    RemoteLag,
};
use dynomite_api::crd::{ConditionType, HomeStatus, condition};
use serde_json::json;

use crate::fake_cluster::{FakeCluster, resource};
use crate::observed::Seen;
use crate::plan::Action;
use crate::spec::Cluster;

const NODES: [&str; 3] = ["ring-a-0", "ring-b-0", "ring-c-0"];

fn epoch(number: u16, home: &str) -> Epoch {
    Epoch {
        number,
        home: DatacenterId::of(home),
    }
}

/// Reconciles twenty times, and returns the desired states that the operator has sent to the nodes.
fn run(world: &mut FakeCluster) -> Vec<NodeDesired> {
    let actions = (0..20).flat_map(|_| world.pass().actions);
    actions
        .filter_map(|planned| match planned.action {
            Action::Assign { desired, .. } => Some(*desired),
            _ => None,
        })
        .collect()
}

fn grants(world: &mut FakeCluster) -> Vec<Grant> {
    run(world).into_iter().filter_map(|it| it.grant).collect()
}

fn follower(racks: usize, nodes: u32) -> FakeCluster {
    let mut world = FakeCluster::new(resource(racks, nodes));
    world.follow_far();
    world.settle();
    world
}

fn home(racks: usize, nodes: u32) -> FakeCluster {
    let mut world = FakeCluster::new(resource(racks, nodes));
    world.name_home("dc1", 1, false);
    world.settle();
    world
}

fn status(world: &FakeCluster) -> HomeStatus {
    world
        .resource
        .status
        .clone()
        .and_then(|it| it.home)
        .expect("a home is in force")
}

fn said(world: &FakeCluster, of: ConditionType) -> &str {
    let status = world.resource.status.as_ref().expect("it was published");
    &condition(&status.conditions, of).expect("it is set").reason
}

fn facts<'w>(world: &'w mut FakeCluster, node: &str) -> &'w mut HomeFacts {
    world.order_of(node).home.as_mut().expect("it has a home")
}

fn says(world: &FakeCluster, text: &str) -> bool {
    world.waits().iter().any(|it| it.message().contains(text))
}

fn all_have(world: &FakeCluster, data: &str) -> bool {
    world.lives.values().all(|it| it.data == data)
}

#[test]
fn one_replica_of_each_token_copies_the_home_and_the_ring_is_ready_afterwards() {
    for racks in [1, 3] {
        let mut world = FakeCluster::new(resource(racks, 2));
        world.follow_far();
        world.far().is_away = true;
        for document in run(&mut world) {
            assert!(document.grant.is_none() && !document.serve);
            assert!(document.peers.iter().all(|it| it.datacenter == "dc1"));
            assert!(document.desired_order().is_some_and(|it| it.home.is_some()));
        }
        assert_eq!(said(&world, ConditionType::Ready), "AwaitingHome");
        world.far().is_away = false;
        world.settle();
        assert_eq!(world.far().copied_by, ["ring-a-0", "ring-a-1"]);
        assert!(all_have(&world, "of far"));
        assert_eq!(said(&world, ConditionType::Ready), "AllNodesReady");
        assert_eq!(said(&world, ConditionType::ReplicasLevel), "Level");
        assert_eq!(
            said(&world, ConditionType::DatacentersLevel),
            "InStepWithHome"
        );
    }
}

#[test]
fn replicas_that_all_need_a_copy_fetch_it_once() {
    for racks in [1, 2, 3] {
        let mut world = follower(racks, 1);
        world.far().data = "restored".to_owned();
        assert_eq!(grants(&mut world), []);
        assert_eq!(world.far().copied_by.len(), 2);
        assert!(all_have(&world, "restored"));
    }
}

#[test]
fn a_follower_recovers_its_own_files_only_when_it_is_forced() {
    for racks in [1, 3] {
        let mut world = follower(racks, 1);
        world.far().is_away = true;
        for node in &NODES[..racks] {
            world.lives.get_mut(*node).expect("it lives").served_until = Some(world.now);
            world.kill(node);
        }
        assert_eq!(grants(&mut world), []);
        world.name_home("dc1", 2, false);
        assert_eq!(grants(&mut world), []);
        world.name_home("dc1", 2, true);
        world.settle();
        assert_eq!(
            (status(&world).role, status(&world).epoch),
            (HomeRole::Home, 2)
        );
        assert!(all_have(&world, "of far"));
    }
}

#[test]
fn a_new_ring_that_names_itself_does_not_begin_beside_data() {
    for (number, is_forced, is_away, reason) in [
        (1, false, true, "AwaitingDatacenter"),
        (1, false, false, "HomeEmpty"),
        (2, true, false, "HomeEmpty"),
        (2, false, true, "AwaitingHome"),
    ] {
        let mut world = FakeCluster::new(resource(3, 1));
        world.name_home("dc1", number, is_forced);
        world.far().epoch = epoch(number, "dc1");
        world.far().is_away = is_away;
        world.accept_loss("of-an-earlier-ring");
        assert_eq!(grants(&mut world), []);
        assert_eq!(said(&world, ConditionType::Ready), reason);
        let mut waits = world.plan().waits.into_iter();
        let offers_loss = waits.any(|it| it.wait.message().contains("accept-loss"));
        assert_eq!(offers_loss, reason == "HomeEmpty");
        world.accept_loss("cluster-uid");
        assert_eq!(grants(&mut world).is_empty(), reason == "AwaitingHome");
    }
}

#[test]
fn a_home_that_lost_its_memory_waits_and_then_copies_the_promoted_side() {
    let mut world = FakeCluster::new(resource(3, 1));
    world.edit(|spec| spec.store.persistence = Some(Persistence::None));
    world.name_home("dc1", 1, false);
    world.settle();
    for node in NODES {
        world.kill(node);
    }
    assert_eq!(grants(&mut world), []);
    assert_eq!(said(&world, ConditionType::Stalled), "HomeEmpty");
    world.far().epoch = epoch(2, "far");
    world.settle();
    assert!(all_have(&world, "of far"));
    assert_eq!(world.reasons(), ["HomeSpecStale"]);

    // Make the home unreachable and delete all pods. Only the status then shows that `spec.home` is
    // outdated, and still no node may start empty.
    world.far().is_away = true;
    for node in NODES {
        world.kill(node);
    }
    assert_eq!(grants(&mut world), []);
    assert_eq!(
        said(&world, ConditionType::DatacentersLevel),
        "AwaitingHome"
    );
}

#[test]
fn only_a_follower_with_keys_needs_consent() {
    for (named, keys, asks) in [("far", 9, true), ("far", 0, false), ("dc1", 9, false)] {
        let mut world = FakeCluster::settled(3, 1);
        let pods = world.uids();
        world.lives.values_mut().for_each(|it| it.keys = keys);
        world.name_home(named, 1, false);
        world.far().epoch = epoch(1, named);
        assert_eq!(run(&mut world).iter().all(|it| it.log.home.is_none()), asks);
        assert_eq!(
            said(&world, ConditionType::Stalled) == "DataWouldBeReplaced",
            asks
        );
        world.accept_loss("cluster-uid");
        run(&mut world);
        assert_eq!(world.waits(), []);
        assert_eq!(all_have(&world, "of far"), named == "far");
        assert_eq!(world.uids(), pods);
    }
}

#[test]
fn an_old_or_silent_node_holds_a_home_back_but_never_withdraws_it() {
    let oddities: [fn(&mut NodeReport); 3] = [
        |it| it.features.clear(),
        |it| it.engine.as_mut().expect("it runs").order = None,
        |it| it.pod_uid.clear(),
    ];
    for oddity in oddities {
        for has_begun in [false, true] {
            let mut world = if has_begun {
                home(3, 1)
            } else {
                FakeCluster::settled(3, 1)
            };
            world.name_home("dc1", 1, false);
            world.tick();
            let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-b-0") else {
                panic!("it was heard");
            };
            oddity(report);
            assert!(has_begun || world.reasons().contains(&"HomeHeldBack"));
            world.pass();
            let desired = world.lives["ring-a-0"]
                .desired
                .as_ref()
                .and_then(NodeDesired::desired_order);
            assert_eq!(desired.is_some_and(|it| it.home.is_some()), has_begun);
        }
    }
}

#[test]
fn a_home_is_refused_without_links_or_one_order() {
    let seeds = json!([{"name": "far", "seeds": ["h:8101:r:far:1"]}]);
    for (field, value, words) in [
        ("remoteDatacenters", seeds, "linkSecret"),
        ("consistency", json!({"order": "Classical"}), "one order"),
        ("home", json!({"datacenter": "fra"}), "unknown datacenter"),
    ] {
        let mut world = FakeCluster::new(resource(3, 1));
        world.name_home("dc1", 1, false);
        let mut spec = json!(world.resource.spec);
        spec[field] = value;
        world.resource.spec = serde_json::from_value(spec).expect("a spec");
        let why = Cluster::new(&world.resource, &world.defaults).expect_err("it is refused");
        assert!(why.to_string().contains(words), "{why}");
    }
}

#[test]
fn a_follower_without_its_home_says_so_and_still_rolls() {
    let mut world = follower(3, 1);
    facts(&mut world, "ring-b-0").last_write_at = 7_500;
    run(&mut world);
    assert_eq!(status(&world).last_write_at, None);
    world.far().is_away = true;
    assert!(run(&mut world).iter().all(|it| !it.majority_elsewhere));
    assert_eq!(said(&world, ConditionType::Available), "HomeUnreachable");
    let pods = world.uids();
    world.edit(|spec| spec.store.image = "docker.io/valkey/valkey:9.1".to_owned());
    world.settle();
    assert!(world.uids().iter().all(|it| !pods.contains(it)));
    assert_eq!(
        status(&world).last_write_at.map(|it| it.0.as_second()),
        Some(7)
    );
}

#[test]
fn a_switchover_shows_its_progress_and_copies_nothing() {
    let mut world = follower(3, 2);
    world.name_home("dc1", 2, false);
    for (ordinal, role) in [(0, HomeRole::TakingOver), (1, HomeRole::Home)] {
        assert_eq!(grants(&mut world), []);
        assert_eq!(said(&world, ConditionType::Ready), "SwitchingOver");
        for rack in ["a", "b", "c"] {
            facts(&mut world, &format!("ring-{rack}-{ordinal}")).epoch = epoch(2, "dc1");
        }
        assert!(run(&mut world).iter().all(|it| it.distrust.is_none()));
        assert_eq!(
            (status(&world).role, status(&world).tokens_at_home),
            (role, ordinal + 1)
        );
    }
    assert_eq!(world.waits(), []);
}

#[test]
fn two_first_homes_wait_for_a_person() {
    let mut world = home(3, 1);
    world.far().epoch = epoch(1, "far");
    assert_eq!(run(&mut world), []);
    assert_eq!(said(&world, ConditionType::Stalled), "TwoHomes");
    world.name_home("dc1", 2, true);
    assert!(!world.reasons().contains(&"TwoHomes"));
}

#[test]
fn undelivered_writes_count_once_for_each_token_and_stay() {
    let mut world = home(3, 2);
    world.far().epoch = epoch(2, "far");
    let counts = [("ring-a-0", 7), ("ring-b-0", 9), ("ring-c-1", 30)];
    for is_reported in [true, false] {
        for (node, writes) in counts {
            facts(&mut world, node).undelivered = is_reported.then_some((epoch(2, "far"), writes));
        }
        run(&mut world);
        assert_eq!(status(&world).undelivered_writes, 39);
    }
    assert!(all_have(&world, "of far"));
}

#[test]
fn load_leaves_the_status_alone_and_a_lasting_lag_shows() {
    let mut world = home(3, 2);
    let mut lag = |millis, writes| {
        world.far().lag = RemoteLag {
            writes,
            millis,
            backlog_percent: Some(writes / 100),
            overflow_seconds: None,
        };
        world.tick();
        world.publish(&world.plan());
        status(&world)
    };
    assert_eq!(lag(40, 200), lag(900, 4500));
    let behind = lag(8000, 5000);
    let figures = &behind.remotes[0];
    assert_eq!(
        (
            figures.lag_seconds,
            figures.lag_writes,
            figures.backlog_percent
        ),
        (Some(8), Some(10_000), Some(50))
    );
    assert_eq!(lag(13_000, 6000), behind);
    assert_eq!(lag(18_000, 7000).remotes[0].lag_seconds, Some(18));
    assert_eq!(lag(40, 200).remotes[0].lag_writes, Some(0));
}

#[test]
fn a_home_of_one_rack_does_not_serve_without_its_stores_files() {
    for (keys, serves) in [(3, true), (0, false)] {
        let mut world = home(1, 1);
        world.kill("ring-a-0");
        let life = world.lives.get_mut("ring-a-0").expect("it lived");
        (life.before, life.keys) = (true, keys);
        assert_eq!(!grants(&mut world).is_empty(), serves);
        assert_eq!(
            world.reasons().contains(&"HomeEmpty"),
            !serves,
            "{:?}",
            world.reasons()
        );
    }
}

#[test]
fn the_status_warns_of_a_promotion_that_would_cut_a_datacenter_off() {
    let mut world = follower(3, 1);
    assert_eq!(status(&world).promotion_risk, None);
    facts(&mut world, NODES[0]).misses_datacenter = true;
    run(&mut world);
    assert!(
        status(&world)
            .promotion_risk
            .is_some_and(|it| it.contains("join"))
    );
}

#[test]
fn no_condition_says_that_a_missing_datacenter_is_reached() {
    let holds = |world: &FakeCluster, of| {
        let status = world.resource.status.as_ref().expect("it was published");
        condition(&status.conditions, of)
            .expect("it is set")
            .status
            .clone()
    };
    let mut world = follower(3, 1);
    assert_eq!(holds(&world, ConditionType::RemotesKnown), "True");
    world.far().is_away = true;
    run(&mut world);
    assert_eq!(holds(&world, ConditionType::RemotesKnown), "False");
    world.far().is_away = false;
    run(&mut world);
    assert_eq!(holds(&world, ConditionType::RemotesKnown), "True");

    // Empty the home's `remoteDatacenters`, as `kubectl dynomite detach` does.
    let mut world = home(3, 1);
    world.edit(|spec| spec.remote_datacenters.clear());
    run(&mut world);
    assert_eq!(holds(&world, ConditionType::DatacentersLevel), "Unknown");
    assert_eq!(said(&world, ConditionType::DatacentersLevel), "NotLinked");
}

#[test]
fn a_former_home_that_is_created_again_reports_no_switchover() {
    let mut world = FakeCluster::new(resource(3, 1));
    world.name_home("dc1", 1, false);
    world.far().is_away = true;
    run(&mut world);
    let status = serde_json::to_string(&world.resource.status).expect("a status");
    assert!(
        status.contains("AwaitingDatacenter") && !status.contains("SwitchingOver"),
        "{status}"
    );
}
