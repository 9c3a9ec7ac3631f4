//! Tests that the status describes rings correctly in many states.

use dynomite_api::contract::{
    ConsistencyLevel, FINDING_STORE_CANNOT_SAVE, FINDING_STORE_FULL, Finding, Remedy,
    WarmUpProgress,
};
use dynomite_api::crd::condition;

use super::nodes::percent;
use super::*;
use crate::fake_cluster::{FakeCluster, resource};
use crate::observed::{KubernetesNode, Seen};

fn published(world: &mut FakeCluster) -> DynomiteClusterStatus {
    let plan = world.plan();
    world.publish(&plan);
    world.resource.status.clone().expect("it was published")
}

fn says(status: &DynomiteClusterStatus, of: ConditionType) -> (String, String) {
    let found = condition(&status.conditions, of).expect("it is set");
    (found.status.clone(), found.reason.clone())
}

fn pair(status: &str, reason: &str) -> (String, String) {
    (status.to_owned(), reason.to_owned())
}

#[test]
fn a_settled_ring_is_ready_and_says_so_once() {
    let mut world = FakeCluster::settled(3, 2);
    let first = published(&mut world);
    assert_eq!(first.phase, Some(ClusterPhase::Ready));
    assert_eq!(
        (first.nodes.as_str(), first.racks_ready.as_str()),
        ("6/6", "3/3")
    );
    for (of, expected) in [
        (ConditionType::Ready, pair("True", "AllNodesReady")),
        (ConditionType::Reconciling, pair("False", "Settled")),
        (ConditionType::Stalled, pair("False", "NotStalled")),
        (ConditionType::Available, pair("True", "EveryTokenServed")),
        (
            ConditionType::TokensAssigned,
            pair("True", "TokensAssigned"),
        ),
        (ConditionType::Paused, pair("False", "NotPaused")),
    ] {
        assert_eq!(says(&first, of), expected);
    }
    assert!(
        first
            .tokens
            .iter()
            .all(|t| (t.ready, t.required, t.headroom) == (3, 2, 1))
    );
    assert!(first.plan.is_empty());
    world.now = world
        .now
        .checked_add(jiff::SignedDuration::from_hours(1))
        .expect("in range");
    assert_eq!(published(&mut world), first);
}

#[test]
fn a_new_ring_is_provisioning_and_not_yet_available() {
    let mut world = FakeCluster::new(resource(3, 1));
    let status = published(&mut world);
    assert_eq!(status.phase, Some(ClusterPhase::Provisioning));
    assert_eq!(
        says(&status, ConditionType::Available),
        pair("False", "NeverServed")
    );
    assert_eq!(says(&status, ConditionType::Ready).0, "False");
    assert_eq!(
        says(&status, ConditionType::TokensAssigned),
        pair("False", "NotRecorded")
    );
}

#[test]
fn a_lost_node_degrades_and_a_lost_quorum_is_said() {
    let mut world = FakeCluster::settled(3, 1);
    world.kill("ring-a-0");
    let status = published(&mut world);
    assert_eq!(status.phase, Some(ClusterPhase::Degraded));
    assert_eq!(says(&status, ConditionType::Available).0, "True");
    assert_eq!(status.tokens[0].headroom, 0);
    // The status keeps the node's last address, under which its peers keep it in the ring.
    assert!(!status.racks[0].nodes[0].addresses.is_empty());
    world.kill("ring-b-0");
    let status = published(&mut world);
    assert_eq!(status.phase, Some(ClusterPhase::Unavailable));
    assert_eq!(
        says(&status, ConditionType::Available),
        pair("False", "TooFewReplicas")
    );
    assert_eq!(status.tokens[0].headroom, -1);
}

#[test]
fn a_roll_is_updating_until_its_last_pod_serves() {
    let mut world = FakeCluster::settled(3, 1);
    world.edit(|spec| spec.store.image.push_str("-other"));
    let before = world.uids();
    let mut phases = Vec::new();
    for _ in 0..100 {
        world.pass();
        phases.extend(world.resource.status.as_ref().and_then(|it| it.phase));
    }
    phases.dedup();
    assert!(world.uids().iter().all(|uid| !before.contains(uid)));
    assert_eq!(phases, [ClusterPhase::Updating, ClusterPhase::Ready]);
}

#[test]
fn a_node_that_fails_as_an_update_ends_degrades_the_ring() {
    let mut world = FakeCluster::settled(3, 1);
    world.crash_store("ring-a-0");
    world.tick();
    let status = world.resource.status.as_mut().expect("it was published");
    status.phase = Some(ClusterPhase::Updating);
    assert_eq!(published(&mut world).phase, Some(ClusterPhase::Degraded));
}

/// Makes a node report that its store refuses writes.
fn refuses(world: &mut FakeCluster, node: &str, reason: &str) {
    let Some(Seen::Known(report)) = world.observed.reports.get_mut(node) else {
        panic!("it was heard");
    };
    report.findings.push(Finding {
        reason: reason.to_owned(),
        message: "it refuses writes".to_owned(),
        since: report.at,
        remedies: 0,
    });
}

#[test]
fn a_token_that_takes_no_writes_is_not_available() {
    let (a, b, c) = ("ring-a-0", "ring-b-0", "ring-c-0");
    let (full, unsaved) = (FINDING_STORE_FULL, FINDING_STORE_CANNOT_SAVE);
    for (level, down, refusing, expected) in [
        (ConsistencyLevel::DcQuorum, None, vec![(a, full)], None),
        (
            ConsistencyLevel::DcQuorum,
            None,
            vec![(a, full), (b, unsaved)],
            Some("ring-a-0, ring-b-0"),
        ),
        (
            ConsistencyLevel::DcQuorum,
            Some(c),
            vec![(b, unsaved)],
            Some("ring-b-0"),
        ),
        (
            ConsistencyLevel::DcOne,
            None,
            vec![(a, full), (b, full)],
            None,
        ),
        (
            ConsistencyLevel::DcOne,
            None,
            vec![(a, full), (b, full), (c, full)],
            Some("ring-a-0, ring-b-0, ring-c-0"),
        ),
    ] {
        let mut world = FakeCluster::settled(3, 1);
        world.edit(|spec| spec.consistency.write = Some(level));
        if let Some(down) = down {
            world.kill(down);
        }
        for (node, reason) in &refusing {
            refuses(&mut world, node, reason);
        }
        let made = published(&mut world);
        let said = says(&made, ConditionType::Available);
        let told = condition(&made.conditions, ConditionType::Available);
        let message = &told.expect("it is set").message;
        let Some(names) = expected else {
            assert_eq!(said, pair("True", "EveryTokenServed"), "{refusing:?}");
            continue;
        };
        assert_eq!(said, pair("False", "WritesRefused"), "{refusing:?}");
        assert!(message.contains(&format!("of {names} refuse")), "{message}");
        assert_eq!(made.phase, Some(ClusterPhase::Unavailable));
    }
}

#[test]
fn in_one_order_only_the_leaders_store_can_refuse_writes() {
    for (full, expected) in [
        (&["ring-a-0"][..], pair("False", "WritesRefused")),
        (&["ring-b-0", "ring-c-0"], pair("True", "EveryTokenServed")),
    ] {
        let mut world = FakeCluster::settled(3, 1);
        world.edit(|spec| spec.consistency.write = Some(ConsistencyLevel::DcQuorum));
        let leader = world.lives.get_mut("ring-a-0").expect("it lives");
        leader.order.role = dynomite_api::contract::OrderRole::Leader;
        world.tick();
        for node in full {
            refuses(&mut world, node, FINDING_STORE_FULL);
        }
        assert_eq!(
            says(&published(&mut world), ConditionType::Available),
            expected
        );
    }
}

#[test]
fn conditions_are_unknown_while_nodes_are_silent() {
    let mut world = FakeCluster::settled(3, 1);
    world.mute = vec!["ring-a-0".to_owned(), "ring-b-0".to_owned()];
    world.tick();
    let status = published(&mut world);
    assert_eq!(
        says(&status, ConditionType::Ready),
        pair("Unknown", "NodeUnknown")
    );
    assert_eq!(
        says(&status, ConditionType::Available),
        pair("Unknown", "NodeUnknown")
    );
}

#[test]
fn a_blocked_rack_says_why_and_what_to_do() {
    let mut world = FakeCluster::settled(3, 1);
    world.kill("ring-b-0");
    world.tick();
    let node = KubernetesNode {
        zone: Some("zone-a".to_owned()),
        schedulable: true,
        ..KubernetesNode::default()
    };
    world.observed.kubernetes_nodes = Seen::Known([("n1".to_owned(), node)].into());
    let pod = world
        .observed
        .pods
        .get_mut("ring-b-0")
        .expect("it is there");
    let status = pod.status.as_mut().expect("a status");
    status.pod_ip = None;
    status.conditions = Some(vec![k8s_openapi::api::core::v1::PodCondition {
        type_: "PodScheduled".to_owned(),
        status: "False".to_owned(),
        reason: Some("Unschedulable".to_owned()),
        message: Some("0/1 nodes are available".to_owned()),
        ..k8s_openapi::api::core::v1::PodCondition::default()
    }]);
    let status = published(&mut world);
    assert_eq!(
        says(&status, ConditionType::Ready),
        pair("False", "ZoneWithoutNodes")
    );
    assert!(status.racks[1].message.contains("zone zone-b has no nodes"));
    assert_eq!(status.racks[0].message, "");
    assert_eq!(says(&status, ConditionType::Available).0, "True");
}

#[test]
fn paused_changes_nothing_and_is_seen() {
    let mut world = FakeCluster::settled(3, 1);
    world.edit(|spec| spec.paused = true);
    world.observed.services.remove("ring");
    assert!(world.plan().actions.is_empty());
    let status = published(&mut world);
    assert_eq!(status.phase, Some(ClusterPhase::Paused));
    assert_eq!(says(&status, ConditionType::Paused), pair("True", "Paused"));
    assert_eq!(says(&status, ConditionType::Ready), pair("True", "Paused"));
}

#[test]
fn a_failed_action_is_told() {
    let mut world = FakeCluster::settled(3, 1);
    world.observed.services.remove("ring");
    let plan = world.plan();
    let outcome = Outcome {
        failures: vec![Failure {
            step: StepName::Provision,
            target: plan.actions[0].action.target(),
            reason: "Forbidden".to_owned(),
            message: "services is forbidden".to_owned(),
        }],
        grace_periods: None,
    };
    let cluster = world.cluster();
    let made = status(&cluster, &world.observed, &plan, None, &outcome, world.now);
    assert_eq!(
        says(&made, ConditionType::Reconciling),
        pair("True", "Forbidden")
    );
    assert_eq!(made.plan[0].message, "Service ring: services is forbidden");
}

#[test]
fn an_invalid_spec_stalls_and_keeps_what_was_known() {
    let mut world = FakeCluster::settled(3, 1);
    world.edit(|spec| spec.racks[1].name = "a".to_owned());
    let violations = Cluster::new(&world.resource, &world.defaults).expect_err("it is invalid");
    let status = invalid_status(&world.resource, &violations, world.now);
    assert_eq!(
        says(&status, ConditionType::Stalled),
        pair("True", "InvalidSpec")
    );
    assert_eq!(says(&status, ConditionType::Available).0, "Unknown");
    assert_eq!(
        (status.observed_generation, status.nodes.as_str()),
        (Some(2), "3/3")
    );
}

#[test]
fn a_warm_up_tells_how_far_it_is_and_how_long_it_takes() {
    let copy = |stage: &str, done: u64, total: Option<u64>| -> WarmUpProgress {
        serde_json::from_value(serde_json::json!({
            "donor": "ring-b-0", "stage": stage, "startedAt": "2026-01-01T00:00:00Z",
            "attempt": 1, "bytesDone": done, "bytesTotal": total,
        }))
        .expect("a progress")
    };
    for (stage, done, total, expected) in [
        ("Connecting", 0, None, None),
        ("Copying", 5, None, None),
        ("Copying", 5, Some(20), Some(25)),
        // More bytes were copied than the estimated total, so the progress stops at 99 %.
        ("Copying", 30, Some(20), Some(99)),
        ("Copying", 0, Some(0), None),
        ("Following", 30, Some(20), Some(100)),
    ] {
        assert_eq!(
            percent(&copy(stage, done, total)),
            expected,
            "{stage} {done}"
        );
    }
}

#[test]
fn donor_percent_rate_and_time_of_a_copy_stand_with_the_node() {
    let mut world = FakeCluster::settled(3, 1);
    let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-c-0") else {
        panic!("it was heard");
    };
    let copy = serde_json::json!({
        "donor": "ring-a-0", "stage": "Copying", "startedAt": "2026-01-01T00:00:00Z",
        "attempt": 2, "bytesDone": 250, "bytesTotal": 1000,
        "bytesPerSecond": 50, "secondsLeft": 15, "lagBytes": 7,
    });
    report.warm_up = Some(serde_json::from_value(copy).expect("a progress"));
    let made = published(&mut world);
    let told = serde_json::to_value(&made.racks[2].nodes[0].warm_up).expect("JSON");
    let expected = serde_json::json!({
        "donor": "ring-a-0", "stage": "Copying", "attempt": 2, "percent": 25,
        "bytesPerSecond": 50, "secondsLeft": 15, "lagBytes": 7,
    });
    assert_eq!(told, expected);
}

#[test]
fn the_first_kill_of_a_container_for_memory_is_named() {
    let mut world = FakeCluster::settled(3, 1);
    for (reason, count) in [("Error", 0), ("OOMKilled", 1)] {
        let end = serde_json::json!({"reason": reason, "finishedAt": world.now});
        let statuses = serde_json::json!([{"name": "sidecar", "lastState": {"terminated": end}}]);
        let pod = world.observed.pods.get_mut("ring-c-0").expect("a pod");
        pod.status.get_or_insert_default().init_container_statuses =
            serde_json::from_value(statuses).expect("statuses");
        let remedies = &published(&mut world).racks[2].nodes[0].remedies;
        assert_eq!(remedies.len(), count);
        let advice = "raise limits.memory in spec.pod.sidecarResources";
        assert!(remedies.iter().all(|it| it.message.ends_with(advice)));
    }
}

#[test]
fn the_remedies_of_a_silent_node_stay_in_the_status() {
    let mut world = FakeCluster::settled(3, 1);
    let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-c-0") else {
        panic!("it was heard");
    };
    report.remedies.push(Remedy {
        reason: "StoreHangs".to_owned(),
        message: "it is restarted".to_owned(),
        at: report.at,
    });
    let of = |status: &DynomiteClusterStatus| status.racks[2].nodes[0].remedies.clone();
    let told = of(&published(&mut world));
    assert_eq!(told.len(), 1);
    let unknown = Seen::Unknown("it does not answer".to_owned());
    world
        .observed
        .reports
        .insert("ring-c-0".to_owned(), unknown);
    assert_eq!(of(&published(&mut world)), told);
    // The list of automatic repairs is empty again, because a new pod or a restarted sidecar starts
    // without one.
    world.tick();
    assert!(of(&published(&mut world)).is_empty());
}

#[test]
fn replicas_are_not_called_in_sync_while_that_is_in_doubt() {
    use dynomite_api::contract::{Received, Source};
    let mut world = FakeCluster::settled(3, 1);
    // One replica has fewer writes from a node that has only just disconnected. The result must be
    // `Unknown`, because that node may reconnect and send the remaining writes.
    for (life, last) in world.lives.values_mut().zip([9, 7, 9]) {
        let source = Source {
            last,
            missing: Vec::new(),
            closed_seconds: Some(3),
        };
        life.received = Some([("gone".to_owned(), source)].into_iter().collect());
    }
    world.tick();
    let level = says(&published(&mut world), ConditionType::ReplicasLevel);
    assert_eq!(level, pair("Unknown", "NodeInDoubt"));
    // The condition is also `Unknown` while a node of a removed rack is unreachable.
    for life in world.lives.values_mut() {
        life.received = Some(Received::default());
    }
    world.mute.push("ring-c-0".to_owned());
    world.tick();
    world.edit(|spec| {
        spec.racks.pop();
        spec.consistency = crate::fake_cluster::at_one();
    });
    let level = says(&published(&mut world), ConditionType::ReplicasLevel);
    assert_eq!(level, pair("Unknown", "NodeUnknown"));
}

#[test]
fn a_nodes_problems_are_in_its_findings() {
    let mut world = FakeCluster::settled(3, 1);
    world.blocked.push("ring-a-0".to_owned());
    world.kill("ring-a-0");
    world.mute.push("ring-b-0".to_owned());
    world.tick();
    let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-c-0") else {
        panic!("it was heard");
    };
    let finding = serde_json::json!({
        "reason": "StoreLoadingLong", "message": "wait", "since": "2026-01-01T00:00:00Z"});
    report.findings = vec![serde_json::from_value(finding).expect("a finding")];
    let made = published(&mut world);
    let of = |rack: usize| {
        let findings = made.racks[rack].nodes[0].findings.iter();
        findings.map(|f| f.reason.as_str()).collect::<Vec<_>>()
    };
    assert_eq!(of(0), ["ImageNotPulled"]);
    assert_eq!(of(1), ["NodeUnknown"]);
    assert_eq!(of(2), ["StoreLoadingLong"]);
}

#[test]
fn replicas_in_sync_speak_of_their_own_datacenter_only() {
    let mut world = FakeCluster::settled(2, 1);
    for life in world.lives.values_mut() {
        life.received = Some(dynomite_api::contract::Received::default());
    }
    world.tick();
    let status = published(&mut world);
    let level = condition(&status.conditions, ConditionType::ReplicasLevel).expect("it is set");
    assert!(level.message.contains("in datacenter dc1"), "{level:?}");
}

#[test]
fn three_racks_at_dc_one_have_a_notice() {
    use dynomite_api::contract::ConsistencyLevel::{DcOne, DcQuorum};

    for (racks, write, is_told) in [(3, DcOne, true), (3, DcQuorum, false), (2, DcOne, false)] {
        let mut world = FakeCluster::settled(racks, 1);
        world.edit(|spec| spec.consistency.write = Some(write));
        world.settle();
        world.pass();
        let status = world.resource.status.as_ref().expect("a status");
        let notice = dynomite_api::crd::condition(&status.conditions, ConditionType::FailoverSafe);
        assert_eq!(notice.is_some(), is_told, "{racks} racks at {write:?}");
        assert_eq!(status.phase, Some(ClusterPhase::Ready));
    }
}
