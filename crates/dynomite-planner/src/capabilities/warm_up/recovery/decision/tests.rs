//! Tests the recovery after all replicas were down: which replica serves, how long it waits, and
//! what the messages say.

use dynomite_api::contract::{
    Account, AppliedPosition, Bound, Claim, CompareReport, CompareRound, CompareTally,
    FINDING_FILES_SPOILT, FINDING_STORE_CRASHING, Merge, ProofKind, Received, Source,
};
use dynomite_api::crd::{Afterwards, StorageMedium};
use dynomite_protocol::order::{LogIndex, Term};

use super::*;
use crate::fake_cluster::{FakeCluster, resource};
use crate::observed::{KubernetesNode, Seen};
use crate::plan::Planned;

const NODES: [&str; 3] = ["ring-a-0", "ring-b-0", "ring-c-0"];
const WEEK: i64 = 7 * 86_400;

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).expect("in range")
}

/// Reconciles `passes` times, and returns the messages of the Events about recovery.
fn events(world: &mut FakeCluster, passes: usize) -> Vec<String> {
    let mut heard = Vec::new();
    for _ in 0..passes {
        for planned in world.pass().actions {
            if let Action::Event {
                reason: "FreshestServes" | "BeganEmpty",
                message,
                ..
            } = planned.action
            {
                heard.push(message);
            }
        }
    }
    heard
}

/// The nodes that were allowed to serve the data from their own files.
fn accepted(world: &FakeCluster) -> Vec<&str> {
    let lives = world.lives.iter();
    let accepted = lives.filter(|(_, life)| life.proof == Some(ProofKind::AcceptedLocal));
    accepted.map(|(name, _)| name.as_str()).collect()
}

/// A ring after a complete outage. `lives` gives, for each node, the time until which it served and
/// its number of keys.
fn off(lives: [(i64, u64); 3]) -> FakeCluster {
    let mut world = FakeCluster::settled(3, 1);
    for (node, (until, keys)) in NODES.iter().zip(lives) {
        world.kill(node);
        let life = world.lives.get_mut(*node).expect("it lived");
        (life.keys, life.served_until) = (keys, Some(at(until)));
    }
    world
}

/// A ring after a complete outage, in which each node has recorded which writes it has. `lives`
/// gives, for each node, the time until which it served, the number of its last write, and whether
/// it shut down cleanly.
fn noted(lives: [(i64, u64, bool); 3]) -> FakeCluster {
    let mut world = off(lives.map(|(until, ..)| (until, 5)));
    for (node, (until, last, complete)) in NODES.iter().zip(lives) {
        let source = Source {
            last,
            ..Source::default()
        };
        let received: Received = [("x".to_owned(), source)].into_iter().collect();
        world.lives.get_mut(*node).expect("it lived").account = Some(Account {
            since: Some(at(0)),
            at: at(until),
            complete,
            written: None,
            keys: 5,
            received: Some(received),
        });
    }
    world
}

fn reasons(world: &FakeCluster) -> Vec<&'static str> {
    world.reasons()
}

fn stalled(world: &FakeCluster) -> String {
    let stalled = world.waits().into_iter().find(Wait::stalls);
    stalled.expect("it stalls").message()
}

#[test]
fn the_node_with_all_writes_serves_whatever_clock_and_keys_say() {
    for (lives, expected, text) in [
        // All nodes shut down cleanly. Node c has every write, although node b stopped later.
        (
            [(50, 7, true), (60, 8, true), (59, 9, true)],
            "ring-c-0",
            "ring-c-0 shut down cleanly with every write of the token, the last at 1970-01-01T00:00:59Z",
        ),
        // One node shut down cleanly, and the others were killed later.
        (
            [(50, 7, true), (62, 9, false), (61, 8, false)],
            "ring-b-0",
            "ring-b-0 has every write that the other nodes noted; its data reaches until 1970-01-01T00:01:02Z",
        ),
    ] {
        let mut world = noted(lives);
        let heard = events(&mut world, 4);
        assert_eq!(accepted(&world), [expected], "{:?}", reasons(&world));
        let [message] = heard.as_slice() else {
            panic!("one Event: {heard:?}");
        };
        assert!(message.contains(text), "{message}");
        world.settle();
        assert_eq!(accepted(&world), [expected], "the others copy it");
    }
}

#[test]
fn without_accounts_the_node_that_served_last_serves() {
    // Node c was down for a week, during which keys were deleted. Nodes a and b stopped at about
    // the same time, so their numbers of keys decide.
    let mut world = off([(WEEK, 5), (WEEK - 60, 6), (0, 9)]);
    let heard = events(&mut world, 4);
    assert_eq!(accepted(&world), ["ring-b-0"]);
    let text = "ring-b-0 took the last write, at 1970-01-07T23:59:00Z (found by time";
    assert!(heard[0].contains(text), "{heard:?}");
}

#[test]
fn a_clock_that_is_wrong_makes_no_data_fresher() {
    // Node a served four minutes longer than node c. It must rank first even if one of the two
    // recorded the time with a clock that is off by five minutes.
    for (node, off_by) in [("ring-a-0", -300), ("ring-c-0", 300)] {
        let mut world = off([(WEEK, 5), (0, 6), (WEEK - 240, 9)]);
        for _ in 0..2 {
            world.tick();
        }
        let Some(Seen::Known(report)) = world.observed.reports.get_mut(node) else {
            panic!("it was heard");
        };
        report.at += SignedDuration::from_secs(off_by);
        let until = report.proof.served_until.as_mut();
        *until.expect("it served") += SignedDuration::from_secs(off_by);
        let plan = world.plan();
        let mut actions = plan.actions.iter().map(|planned| &planned.action);
        let told = actions.find_map(|action| match action {
            Action::Event { message, .. } => Some(message.clone()),
            _ => None,
        });
        let text = "ring-a-0 took the last write, at 1970-01-08T00:00:00Z";
        assert!(
            told.as_ref().is_some_and(|told| told.contains(text)),
            "{told:?}"
        );
    }
}

#[test]
fn a_store_that_has_lost_what_it_served_is_named_and_does_not_serve() {
    let mut world = off([(WEEK, 0), (600, 6), (60, 9)]);
    let heard = events(&mut world, 4);
    assert_eq!(accepted(&world), ["ring-b-0"]);
    assert!(
        heard[0].contains("have empty stores now: ring-a-0"),
        "{heard:?}"
    );
}

#[test]
fn the_question_names_the_true_moment_and_the_backup_that_exists() {
    let mut world = off([(600, 5), (660, 6), (900, 9)]);
    let until = world.lives["ring-b-0"].served_until.expect("it has served");
    let stores = serde_json::json!({"stores": [{"name": "main", "s3": {"bucket": "backups"}}]});
    world.edit(|spec| {
        (spec.recovery.wait_seconds, spec.recovery.afterwards) = (90, Some(Afterwards::Ask));
        spec.backup = serde_json::from_value(stores).expect("stores");
    });
    let backup = serde_json::json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
        "metadata": {"name": "monday", "namespace": "data", "uid": "backup-uid"},
        "spec": {"cluster": "ring"},
        "status": {"phase": "Completed", "store": "main", "clusterUid": "cluster-uid",
                   "completedAt": "2026-01-01T00:05:40Z"},
    });
    let backup = serde_json::from_value(backup).expect("a backup");
    world.observed.backups.insert("monday".to_owned(), backup);
    world.blocked.push("ring-c-0".to_owned());
    events(&mut world, 24);
    let message = stalled(&world);
    for words in [
        &format!("ring-b-0 served last, until {until}"),
        "completed backup, monday",
    ] {
        assert!(message.contains(words), "{words}: {message}");
    }
}

#[test]
fn a_missing_node_is_waited_for_as_long_as_the_spec_says() {
    for (afterwards, broken) in [
        (Afterwards::Serve, None),
        (Afterwards::Ask, None),
        (Afterwards::Serve, Some(FINDING_STORE_CRASHING)),
        (Afterwards::Ask, Some(FINDING_FILES_SPOILT)),
    ] {
        let mut world = off([(600, 5), (660, 6), (900, 9)]);
        world.edit(|spec| {
            (spec.recovery.wait_seconds, spec.recovery.afterwards) = (90, Some(afterwards));
        });
        match broken {
            Some(why) => drop(world.broken.insert("ring-c-0".to_owned(), why)),
            None => world.blocked.push("ring-c-0".to_owned()),
        }
        assert_eq!(events(&mut world, 4), [""; 0]);
        assert!(
            !reasons(&world).contains(&"ReplicaMissing"),
            "it may only be slow"
        );
        assert_eq!(events(&mut world, 6), [""; 0]);
        let waits = world.waits();
        let told = waits.iter().find(|wait| wait.reason() == "ReplicaMissing");
        let told = told.expect("people hear for whom it waits").message();
        assert!(
            told.contains("ring-c-0 may have the freshest data"),
            "{told}"
        );
        assert!(!waits.iter().any(Wait::stalls), "nobody is asked");
        let heard = events(&mut world, 14);
        if afterwards == Afterwards::Serve {
            assert_eq!(accepted(&world), ["ring-b-0"]);
            assert!(
                heard[0].contains("not waited for any longer: ring-c-0"),
                "{heard:?}"
            );
            continue;
        }
        assert_eq!(accepted(&world), [""; 0]);
        let message = stalled(&world);
        assert!(message.contains("fresher data: ring-c-0;"), "{message}");
        assert!(message.contains("accept-loss="), "{message}");
        assert!(!message.contains("backup"), "there is none: {message}");
        // The missing node comes back, so no administrator has to decide.
        (world.blocked, world.broken) = (Vec::new(), std::collections::BTreeMap::new());
        world.observed.pods.remove("ring-c-0");
        world.settle();
        assert_eq!(accepted(&world), ["ring-c-0"]);
    }
}

#[test]
fn a_missing_node_is_not_waited_for_long_where_a_majority_has_every_write() {
    let mut world = noted([(50, 7, true), (60, 8, true), (59, 9, true)]);
    world.blocked.push("ring-c-0".to_owned());
    assert_eq!(events(&mut world, 4), [""; 0]);
    assert_eq!(events(&mut world, 8).len(), 1);
    assert_eq!(accepted(&world), ["ring-b-0"]);
    // At DC_ONE, the missing replica alone may have acknowledged writes, so the token waits for it.
    let mut world = noted([(50, 7, true), (60, 8, true), (59, 9, true)]);
    let one = dynomite_api::contract::ConsistencyLevel::DcOne;
    world.edit(|spec| spec.consistency.write = Some(one));
    world.blocked.push("ring-c-0".to_owned());
    assert_eq!(events(&mut world, 12), [""; 0]);
}

#[test]
fn a_node_that_leaves_is_compared_only_when_its_successor_tells_its_last_write() {
    let mut world = noted([(50, 7, true), (60, 8, true), (59, 9, true)]);
    for _ in 0..2 {
        world.tick();
    }
    let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-c-0") else {
        panic!("it was heard");
    };
    report.phase = NodePhase::Draining;
    let permits = |world: &FakeCluster| {
        let plan = world.plan();
        let mut actions = plan.actions.iter().map(|planned| &planned.action);
        actions.any(
            |action| matches!(action, Action::Assign { desired, .. } if desired.grant.is_some()),
        )
    };
    assert!(!permits(&world), "it may have taken more meanwhile");
    world.tick();
    assert!(permits(&world));
}

#[test]
fn a_ring_in_memory_begins_empty_at_once() {
    for racks in [1, 3] {
        let mut resource = resource(racks, 2);
        resource.spec.storage.medium = StorageMedium::None;
        let mut world = FakeCluster::new(resource);
        world.settle();
        for name in world.lives.keys().cloned().collect::<Vec<_>>() {
            world.kill(&name);
        }
        let heard = events(&mut world, 5);
        assert!(
            heard.iter().all(|message| message.contains("starts empty")),
            "{heard:?}"
        );
        assert_eq!(heard.len(), 1, "{heard:?}");
        assert_eq!(
            accepted(&world).len(),
            2,
            "one of each token: {:?}",
            reasons(&world)
        );
        world.settle();
    }
}

#[test]
fn volumes_that_are_all_empty_are_called_empty() {
    let mut world = FakeCluster::settled(3, 1);
    for node in NODES {
        world.kill(node);
        let life = world.lives.get_mut(node).expect("it lived");
        (life.keys, life.before) = (0, false);
    }
    assert_eq!(events(&mut world, 6), [""; 0]);
    let message = stalled(&world);
    assert!(
        message.contains("every volume that was found is empty"),
        "{message}"
    );
    assert!(message.contains("To start empty"), "{message}");
    assert!(
        !message.contains("backup") && !message.contains("most"),
        "{message}"
    );
    let plan = world.plan();
    world.accept_proposals(&plan);
    world.settle();
}

#[test]
fn a_ring_that_was_copied_without_its_data_begins_with_the_backup_of_its_spec() {
    for (is_copy, is_empty) in [(true, true), (true, false), (false, true)] {
        let mut world = FakeCluster::settled(3, 1);
        for node in NODES {
            world.kill(node);
            let life = world.lives.get_mut(node).expect("it lived");
            life.before = !is_empty;
        }
        let request = serde_json::json!({"restoreFrom": {"from": {"backup": "b1"}}});
        let request = serde_json::from_value(request).expect("a request");
        world.edit(|spec| spec.bootstrap = Some(request));
        if is_copy {
            world.observed.stateful_sets.clear();
            world.observed.services.clear();
            world.observed.pod_disruption_budgets.clear();
            world.resource.status = None;
            world.resource.metadata.uid = Some("copy".to_owned());
        }
        let mut begun = 0;
        for _ in 0..8 {
            let plan = world.plan();
            world.publish(&plan);
            let makes = |planned: &&Planned| matches!(planned.action, Action::MakeRestore(_));
            begun += plan.actions.iter().filter(makes).count();
            // Carry out all actions except creating the restore.
            for planned in plan.actions {
                if !matches!(planned.action, Action::MakeRestore(_)) {
                    world.act(&planned.action);
                }
            }
            world.tick();
        }
        assert_eq!(begun > 0, is_copy && is_empty, "{:?}", reasons(&world));
    }
}

#[test]
fn no_store_starts() {
    let mut world = off([(60, 5), (60, 5), (60, 5)]);
    for node in NODES {
        world.broken.insert(node.to_owned(), FINDING_FILES_SPOILT);
    }
    events(&mut world, 6);
    let message = stalled(&world);
    let expected = "no store of it starts: ring-a-0, ring-b-0, ring-c-0;";
    assert!(message.contains(expected), "{message}");
}

#[test]
fn a_second_node_is_permitted_only_when_the_first_has_given_its_permission_back() {
    let mut world = noted([(50, 7, true), (60, 8, true), (59, 9, true)]);
    // Node c gets the permission to serve, but its store is not ready to use it.
    world.slow.push("ring-c-0".to_owned());
    events(&mut world, 3);
    let holds = |world: &FakeCluster| -> Vec<String> {
        let lives = world.lives.iter();
        let holds =
            lives.filter(|(_, life)| life.desired.as_ref().is_some_and(|d| d.grant.is_some()));
        holds.map(|(name, _)| name.clone()).collect()
    };
    assert_eq!(holds(&world), ["ring-c-0"]);
    let account = world.lives["ring-c-0"].account.clone().expect("it noted");
    world.lives.get_mut("ring-a-0").expect("it lives").account = Some(Account {
        received: None,
        at: at(900),
        ..account
    });
    events(&mut world, 3);
    assert_eq!(holds(&world), ["ring-c-0"], "it may use it at any moment");
    // Its store does not come up. The permission is withdrawn, and only then given to another node.
    world
        .broken
        .insert("ring-c-0".to_owned(), FINDING_STORE_CRASHING);
    for _ in 0..100 {
        events(&mut world, 1);
        assert!(holds(&world).len() <= 1);
    }
    assert_eq!(accepted(&world), ["ring-a-0"]);
}

#[test]
fn where_each_node_lacks_writes_the_freshest_merges_before_it_serves() {
    for (ends, words) in [(true, "took 4 keys"), (false, "did not end within")] {
        let mut world = noted([(60, 9, true); 3]);
        for (node, lasts) in NODES.iter().zip([[5, 9, 9], [9, 8, 9], [9, 9, 5]]) {
            let life = world.lives.get_mut(*node).expect("it lived");
            let source = |last| Source {
                last,
                ..Source::default()
            };
            let sources = NODES.map(str::to_owned).into_iter().zip(lasts.map(source));
            life.account.as_mut().expect("noted").received = Some(sources.collect());
            life.compare = Some(CompareReport {
                can_merge: true,
                ..CompareReport::default()
            });
        }
        assert_eq!(events(&mut world, 5), [""; 0]);
        assert!(reasons(&world).contains(&"MergingReplicas"));
        let order = |node| world.lives[node].desired.clone()?.compare;
        let [_, order, _] = NODES.map(|node| order(node).expect("every node takes part"));
        assert_eq!(order.replicas[0].name, "ring-b-0");
        assert_eq!(order.merge, Some(Merge { deciding: 2 }));
        let leader = world.lives.get_mut(&order.leader).expect("it lives");
        leader.compare.as_mut().expect("it can merge").merge = Some(CompareRound {
            round: order.round,
            basis: order.basis,
            started_at: world.now,
            finished_at: ends.then_some(world.now),
            broken: None,
            found: CompareTally {
                repaired: 4,
                ..CompareTally::default()
            },
        });
        if !ends {
            let mut world = world.clone();
            world.edit(|spec| spec.recovery.afterwards = None);
            assert_eq!(events(&mut world, 63), [""; 0], "no timer by default");
            assert!(reasons(&world).contains(&"MergingReplicas"));
        }
        let heard = events(&mut world, if ends { 3 } else { 63 });
        assert_eq!(accepted(&world), ["ring-b-0"]);
        assert!(heard[0].contains(words), "{heard:?}");
    }
}

const IN_ORDER: [(i64, u64, bool); 3] = [(50, 7, true), (60, 8, true), (59, 9, true)];

#[test]
fn racks_that_left_the_spec_come_back_with_their_data() {
    let mut world = noted(IN_ORDER);
    world.edit(|spec| spec.racks.iter_mut().for_each(|rack| rack.name.push('2')));
    events(&mut world, 5);
    assert_eq!(accepted(&world), ["ring-c-0"], "{:?}", reasons(&world));
}

#[test]
fn a_replica_that_lost_its_volume_does_not_shorten_the_wait() {
    let mut world = noted(IN_ORDER);
    let life = world.lives.get_mut("ring-b-0").expect("it lived");
    (life.keys, life.before, life.account, life.served_until) = (0, false, None, None);
    let claim = world
        .observed
        .claims
        .get_mut("data-ring-c-0")
        .expect("a claim");
    claim.spec.get_or_insert_default().volume_name = Some("volume".to_owned());
    world.blocked.push("ring-c-0".to_owned());
    assert_eq!(events(&mut world, 20), [""; 0]);
}

#[test]
fn a_rack_that_never_had_a_volume_is_not_waited_for() {
    let mut world = off([(60, 5), (600, 5), (0, 0)]);
    world.blocked.push("ring-c-0".to_owned());
    let claim = world
        .observed
        .claims
        .get_mut("data-ring-c-0")
        .expect("a claim");
    claim.status.get_or_insert_default().phase = Some("Pending".to_owned());
    events(&mut world, 4);
    assert_eq!(accepted(&world), ["ring-b-0"]);
}

#[test]
fn the_wait_for_a_pod_with_an_address_and_no_image_is_limited() {
    let mut world = noted(IN_ORDER);
    world.blocked.push("ring-c-0".to_owned());
    world.mute.push("ring-c-0".to_owned());
    world.tick();
    let pod = world.observed.pods.get_mut("ring-c-0").expect("a pod");
    pod.status.get_or_insert_default().pod_ip = Some("10.0.0.99".to_owned());
    events(&mut world, 12);
    assert_eq!(accepted(&world), ["ring-b-0"]);
}

fn in_memory(racks: usize) -> FakeCluster {
    let mut resource = resource(racks, 1);
    resource.spec.storage.medium = StorageMedium::None;
    let mut world = FakeCluster::new(resource);
    world.settle();
    world
}

/// Makes node c unreachable. It keeps its pod and its address, but is not ready and does not
/// answer.
fn silence_c(world: &mut FakeCluster, spec_and_status: &serde_json::Value) {
    world.kill("ring-c-0");
    world.mute.push("ring-c-0".to_owned());
    world.tick();
    let pod = world.observed.pods.get_mut("ring-c-0").expect("a pod");
    let patch = serde_json::from_value(spec_and_status.clone()).expect("a pod");
    k8s_openapi::DeepMerge::merge_from(pod, patch);
}

fn hosts(not_ready: bool) -> Seen<std::collections::BTreeMap<String, KubernetesNode>> {
    let host = KubernetesNode {
        not_ready,
        ..KubernetesNode::default()
    };
    Seen::Known([("host".to_owned(), host)].into())
}

#[test]
fn a_machine_that_stays_off_is_waited_for_as_long_as_the_spec_says() {
    let on = |host| serde_json::json!({"spec": {"containers": [], "nodeName": host}});
    let marked = serde_json::json!({"status": {"conditions": [{"type": "ContainersReady", "status": "True"}]}});
    for persistent in [true, false] {
        for (pod, hosts, is_off) in [
            (on("host"), hosts(true), true),
            (marked.clone(), Seen::Unknown("forbidden".to_owned()), true),
            (on("host"), hosts(false), false),
        ] {
            let mut world = if persistent {
                off([(600, 5), (660, 6), (900, 9)])
            } else {
                let mut world = in_memory(3);
                world.kill("ring-a-0");
                world.kill("ring-b-0");
                world
            };
            world.edit(|spec| spec.recovery.wait_seconds = 90);
            world.observed.kubernetes_nodes = hosts;
            silence_c(&mut world, &pod);
            assert_eq!(events(&mut world, 10), [""; 0]);
            assert_eq!(reasons(&world).contains(&"ReplicaMissing"), is_off, "{pod}");
            let heard = events(&mut world, 14).concat();
            assert_eq!(accepted(&world).len(), usize::from(is_off), "{pod}");
            assert_eq!(heard.contains("any longer: ring-c-0"), is_off, "{heard}");
        }
    }
}

#[test]
fn a_lone_replica_does_not_supersede_a_quorum_that_may_be_cut_off() {
    for (level, serves) in [("DC_ONE", true), ("DC_QUORUM", false)] {
        let mut world = off([(600, 5), (660, 6), (900, 9)]);
        world.edit(|spec| {
            spec.recovery.wait_seconds = 0;
            spec.consistency.write = serde_json::from_value(level.into()).expect("a level");
        });
        world.observed.kubernetes_nodes = hosts(true);
        world
            .mute
            .extend(NODES[1..].iter().map(|&node| node.into()));
        world.tick();
        for node in &NODES[1..] {
            let pod = world.observed.pods.get_mut(*node).expect("a pod");
            pod.spec.get_or_insert_default().node_name = Some("host".to_owned());
        }
        events(&mut world, 12);
        assert_eq!(accepted(&world).len(), usize::from(serves), "{level}");
        assert_eq!(reasons(&world).contains(&"NoProvenReplica"), !serves);
    }
}

#[test]
fn a_machine_that_is_off_changes_nothing_while_another_replica_serves() {
    let mut world = in_memory(3);
    world.edit(|spec| spec.recovery.wait_seconds = 0);
    world.observed.kubernetes_nodes = hosts(true);
    let pod = serde_json::json!({"spec": {"containers": [], "nodeName": "host"}});
    silence_c(&mut world, &pod);
    world.kill("ring-a-0");
    assert_eq!(events(&mut world, 12), [""; 0]);
    assert_eq!(world.lives["ring-a-0"].proof, Some(ProofKind::WarmUp));
}

#[test]
fn a_pod_held_in_an_init_container_is_a_missing_replica() {
    let mut world = noted(IN_ORDER);
    let pod = serde_json::json!({"status": {"containerStatuses": [
        {"name": "store", "state": {"waiting": {"reason": "PodInitializing"}}},
    ]}});
    silence_c(&mut world, &pod);
    events(&mut world, 12);
    assert_eq!(accepted(&world), ["ring-b-0"]);
}

#[test]
fn an_unproven_store_that_hangs_is_a_missing_replica() {
    let mut world = noted(IN_ORDER);
    let hangs = dynomite_api::contract::FINDING_STORE_HANGS;
    world.broken.insert("ring-c-0".to_owned(), hangs);
    assert_eq!(events(&mut world, 4), [""; 0]);
    events(&mut world, 8);
    assert_eq!(accepted(&world), ["ring-b-0"]);
}

#[test]
fn a_cache_serves_a_copy_that_lost_its_donor() {
    let mut world = in_memory(2);
    world.kill("ring-a-0");
    world.kill("ring-b-0");
    let life = world.lives.get_mut("ring-b-0").expect("it lived");
    (life.keys, life.before) = (7, false);
    assert_eq!(events(&mut world, 5).len(), 1);
    assert_eq!(accepted(&world), ["ring-b-0"]);
}

#[test]
fn a_replica_that_returns_with_an_older_proof_copies_the_accepted_data() {
    for (since, is_renewed) in [(-60, true), (60, false)] {
        let mut world = FakeCluster::settled(3, 1);
        let accepted = world.lives["ring-c-0"].since - SignedDuration::from_secs(since);
        for node in ["ring-a-0", "ring-b-0"] {
            let Some(Seen::Known(report)) = world.observed.reports.get_mut(node) else {
                panic!("it was heard");
            };
            report.proof.accepted = Some(accepted);
        }
        let actions = world.plan().actions.into_iter();
        let renewed = actions.filter_map(|planned| match planned.action {
            Action::Assign { node, desired, .. } => desired.distrust.map(|_| node),
            _ => None,
        });
        let expected = Vec::from_iter(is_renewed.then_some("ring-c-0"));
        assert_eq!(renewed.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_ring_that_is_applied_again_without_a_rack_asks_unless_the_rack_was_retired() {
    for was_retired in [false, true] {
        let mut world = FakeCluster::settled(2, 1);
        world.edit(|spec| spec.racks.truncate(1));
        if was_retired {
            world.settle();
        }
        world.observed.stateful_sets.clear();
        world.observed.services.clear();
        world.observed.pod_disruption_budgets.clear();
        world.kill("ring-a-0");
        world.kill("ring-b-0");
        world.resource.status = None;
        world.resource.metadata.uid = Some("again".to_owned());
        events(&mut world, 8);
        if !was_retired {
            let message = stalled(&world);
            assert!(message.contains("data-ring-b-0"), "{message}");
            let plan = world.plan();
            world.accept_proposals(&plan);
            events(&mut world, 4);
        }
        assert_eq!(accepted(&world), ["ring-a-0"], "{:?}", reasons(&world));
    }
}

/// What a replica has on disk after a power cut. The number in a variant is the last log entry in
/// the replica's files.
#[derive(Clone, Copy, Debug)]
enum Files {
    Follower(u64),
    Flushed(u64),
    Leader,
    HalfCopied,
    Empty,
    Missing,
}

/// A ring after a power cut, whose nodes have the given files. The first node would be the freshest
/// if the log entries in the files were ignored, because it served longest and recorded the most
/// writes.
fn after_power_cut(volumes: [Files; 3], is_durable: bool) -> FakeCluster {
    let mut world = noted([(90, 9, false), (60, 8, false), (50, 7, false)]);
    world.edit(|spec| spec.recovery.wait_seconds = 0);
    if is_durable {
        world.ask_for_disk();
    }
    let applied_position = |number, bound| {
        let mut found = AppliedPosition {
            claim: is_durable.then_some(Claim {
                bound,
                has_all_confirmed: true,
            }),
            ..AppliedPosition::default()
        };
        let end = &mut found.position;
        (end.history, end.last) = (1, LogIndex(number));
        end.term = Term {
            counter: 1,
            leader: 1,
        };
        (end.elected.term, end.elected.number) = (end.term, end.last);
        Some(found)
    };
    for (node, files) in NODES.into_iter().zip(volumes) {
        let life = world.lives.get_mut(node).expect("it lived");
        match files {
            Files::Follower(last) => life.applied_position = applied_position(last, Bound::Exact),
            Files::Flushed(last) => {
                (life.keys, life.applied_position) = (0, applied_position(last, Bound::Exact));
            }
            Files::Leader => life.applied_position = applied_position(1, Bound::Term),
            Files::HalfCopied => life.before = false,
            Files::Empty => *life = crate::fake_cluster::Life::default(),
            Files::Missing => world.blocked.push(node.to_owned()),
        }
        let claim = world.observed.claims.get_mut(&format!("data-{node}"));
        claim
            .expect("a claim")
            .spec
            .get_or_insert_default()
            .volume_name = Some(node.to_owned());
    }
    world
}

#[test]
fn positions_decide_and_no_timer_gives_up_a_durable_write() {
    use Files::{Empty, Flushed, Follower, HalfCopied, Leader, Missing};
    for (volumes, is_durable, serves) in [
        ([Follower(8), Follower(9), Follower(7)], false, true),
        ([Missing, Follower(9), Missing], false, true),
        ([Follower(8), Follower(9), Missing], true, true),
        ([Follower(8), Leader, Missing], true, true),
        ([Follower(8), Flushed(9), Missing], true, true),
        ([HalfCopied, Follower(9), Follower(8)], true, true),
        ([Empty, Follower(9), Follower(8)], true, true),
        ([HalfCopied, Follower(9), Missing], true, false),
        ([Empty, Follower(9), Missing], true, false),
        ([Missing, Leader, Missing], true, false),
    ] {
        let mut world = after_power_cut(volumes, is_durable);
        events(&mut world, 12);
        let expected = Vec::from_iter(serves.then_some("ring-b-0"));
        assert_eq!(accepted(&world), expected, "{volumes:?}");
        assert_eq!(
            reasons(&world).contains(&"NoProvenReplica"),
            !serves,
            "{volumes:?}"
        );
    }
}
