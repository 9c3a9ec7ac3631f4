//! Tests that the status stays ready while the operator briefly cannot reach the nodes.

use dynomite_api::contract::{Finding, NodePhase, StoredPosition, Unproven};
use dynomite_api::crd::{ClusterPhase, ConditionType, condition};

use super::*;
use crate::fake_cluster::FakeCluster;
use crate::status::{Outcome, status};

/// How long a ring may need to heal without help.
const SELF_HEALING_DURATION: SignedDuration = SignedDuration::from_secs(15);

/// A simulated operator, which remembers its grace periods between reconciles.
#[derive(Default)]
struct Operator {
    grace_periods: GracePeriods,
}

impl Operator {
    /// Runs one reconcile: makes a plan, publishes the status, and carries out the plan. Returns
    /// the status.
    fn pass(&mut self, world: &mut FakeCluster) -> DynomiteClusterStatus {
        let plan = world.plan();
        self.grace_periods.note(&world.observed, &plan, world.now);
        let outcome = Outcome {
            grace_periods: Some(self.grace_periods.clone()),
            ..Outcome::default()
        };
        let (cluster, previous) = (world.cluster(), world.resource.status.take());
        let (seen, now) = (&world.observed, world.now);
        let made = status(&cluster, seen, &plan, previous.as_ref(), &outcome, now);
        world.resource.status = Some(made.clone());
        for planned in &plan.actions {
            world.act(&planned.action);
        }
        world.tick();
        made
    }
}

fn later(world: &mut FakeCluster, seconds: i64) {
    world.now += SignedDuration::from_secs(seconds);
    world.tick();
}

fn available(status: &DynomiteClusterStatus) -> (&str, &str) {
    let found = condition(&status.conditions, ConditionType::Available).expect("it is set");
    (&found.status, &found.message)
}

#[test]
fn a_brief_silence_leaves_the_ring_and_its_nodes_ready() {
    let (mut world, mut operator) = (FakeCluster::settled(3, 1), Operator::default());
    let calm = operator.pass(&mut world);
    assert_eq!(calm.phase, Some(ClusterPhase::Ready));
    // Make all nodes unreachable, as when they all wait for the kubelet to deliver their new
    // certificates.
    world.mute = ["a", "b", "c"].map(|rack| format!("ring-{rack}-0")).into();
    world.tick();
    let begun = world.now;
    while world.now < begun + SignedDuration::from_secs(115) {
        let made = operator.pass(&mut world);
        assert_eq!(
            (made.phase, &made.racks, &made.plan),
            (calm.phase, &calm.racks, &calm.plan)
        );
        assert!(operator.grace_periods.next(world.now).is_some());
    }
    later(&mut world, 10);
    let lasting = operator.pass(&mut world);
    assert_eq!(available(&lasting).0, "Unknown");
    assert_eq!(lasting.racks[0].nodes[0].findings[0].reason, "NodeUnknown");
    // A restarted operator keeps that status.
    let mut successor = Operator::default();
    assert_eq!(available(&successor.pass(&mut world)).0, "Unknown");
    world.mute.clear();
    world.tick();
    assert_eq!(operator.pass(&mut world).phase, Some(ClusterPhase::Ready));
}

#[test]
fn a_ring_that_is_applied_again_over_its_own_pods_is_not_called_lost() {
    let (mut world, mut operator) = (FakeCluster::settled(3, 1), Operator::default());
    // Simulate `kubectl delete dyn ring --cascade=orphan`, followed by `kubectl apply`.
    world.resource.metadata.uid = Some("another-uid".to_owned());
    world.resource.status = None;
    let seen = &mut world.observed;
    for set in seen.stateful_sets.values_mut() {
        set.metadata.owner_references = None;
    }
    for service in seen.services.values_mut() {
        service.metadata.owner_references = None;
    }
    for budget in seen.pod_disruption_budgets.values_mut() {
        budget.metadata.owner_references = None;
    }
    for secret in [
        &mut seen.ca_secret,
        &mut seen.node_secret,
        &mut seen.admin_secret,
    ] {
        if let Seen::Known(Some(facts)) = secret {
            facts.owner_uid = None;
        }
    }
    for pass in 0..6 {
        let status = operator.pass(&mut world);
        let (is, message) = available(&status);
        assert_eq!(
            (is, status.nodes.as_str()),
            ("True", "3/3"),
            "{pass}: {message}"
        );
    }
}

#[test]
fn racks_that_are_all_renamed_serve_until_the_new_ones_do() {
    let (mut world, mut operator) = (FakeCluster::settled(3, 1), Operator::default());
    world.edit(|spec| {
        for rack in &mut spec.racks {
            rack.name = format!("new-{}", rack.name);
        }
    });
    for pass in 0..40 {
        let status = operator.pass(&mut world);
        let (is, message) = available(&status);
        assert_eq!(is, "True", "{pass}: {message}");
        assert!(status.tokens[0].headroom >= 0, "{pass}");
    }
    assert!(world.observed.pods.keys().all(|pod| pod.contains("new-")));
}

#[test]
fn a_pod_that_is_just_starting_is_called_so() {
    let (mut world, mut operator) = (FakeCluster::settled(3, 1), Operator::default());
    world.kill("ring-b-0");
    world.mute.push("ring-b-0".to_owned());
    world.tick();
    let pod = world
        .observed
        .pods
        .get_mut("ring-b-0")
        .expect("it is there");
    for condition in pod
        .status
        .iter_mut()
        .flat_map(|s| &mut s.conditions)
        .flatten()
    {
        condition.status = "False".to_owned();
    }
    let status = operator.pass(&mut world);
    let node = &status.racks[1].nodes[0];
    assert_eq!(node.message, "its containers are starting");
    assert!(node.findings.is_empty(), "{:?}", node.findings);
    let reasons: Vec<&str> = status.plan.iter().map(|p| p.reason.as_str()).collect();
    assert_eq!(reasons, ["NodeStarting"]);
}

#[test]
fn a_retried_copy_is_reported_only_when_the_failure_lasts() {
    let mut world = FakeCluster::settled(3, 1);
    let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-c-0") else {
        panic!("it was heard");
    };
    report.findings.push(Finding {
        reason: "CutNotCovered".to_owned(),
        message: "not all writes have arrived yet".to_owned(),
        since: world.now,
        remedies: 0,
    });
    let plan = world.plan();
    let mut told = |seconds| {
        world.now += SignedDuration::from_secs(seconds);
        world.publish(&plan);
        let status = world.resource.status.as_ref().expect("it is published");
        status.racks[2].nodes[0].findings.len()
    };
    assert_eq!((told(0), told(59), told(1)), (0, 0, 1));
}

#[test]
fn a_command_that_loses_data_is_offered_only_when_waiting_does_not_help() {
    let (mut world, mut operator) = (FakeCluster::settled(3, 1), Operator::default());
    for node in ["ring-a-0", "ring-b-0", "ring-c-0"] {
        world.kill(node);
    }
    let asks = |world: &FakeCluster| {
        let mut waits = world.waits().into_iter();
        waits.any(|wait| matches!(wait, Wait::NoProvenReplica { .. }))
    };
    while !asks(&world) {
        operator.pass(&mut world);
    }
    let begun = world.now;
    while world.now < begun + SignedDuration::from_secs(30) {
        let lasts = world.now >= begun + SELF_HEALING_DURATION;
        let status = operator.pass(&mut world);
        assert_eq!(status.phase == Some(ClusterPhase::Stalled), lasts);
        let text = format!("{:?} {:?}", status.plan, status.conditions);
        assert_eq!(text.contains("kubectl"), lasts, "{text}");
    }
}

/// The status of a ring in which node a has found no donor for `seconds` seconds.
fn without_donor(seconds: i64, reason: &str) -> DynomiteClusterStatus {
    let mut world = FakeCluster::settled(2, 1);
    world.kill("ring-a-0");
    world.tick();
    world.tick();
    let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-a-0") else {
        panic!("the new pod answers");
    };
    report.phase = NodePhase::Failed;
    reason.clone_into(&mut report.reason);
    "copying ring-b-0: its name is not found, or accept the loss of what only they had"
        .clone_into(&mut report.message);
    report.unproven = Some(Unproven {
        since: report.at - SignedDuration::from_secs(seconds),
        permission: None,
        account: None,
        applied_position: StoredPosition::Absent,
        is_flawed: false,
    });
    Operator::default().pass(&mut world)
}

#[test]
fn a_node_has_not_failed_while_its_donors_may_still_be_starting() {
    // The phase must not be `Failed` yet, because that phase causes the Warning Event `NodeFailed`.
    let status = without_donor(59, "DonorUnavailable");
    let node = &status.racks[0].nodes[0];
    assert_eq!(node.phase, Some(NodePhase::Starting));
    assert_eq!(node.message, "it waits for a replica that it can copy");
    let text = serde_json::to_string(&status).expect("serialises");
    assert!(!text.contains("NodeFailed"), "{text}");
    assert!(!text.contains("accept the loss"), "{text}");
}

#[test]
fn a_failed_copy_offers_no_loss_even_if_an_older_sidecar_does() {
    let text = serde_json::to_string(&without_donor(0, "StreamBroken")).expect("serialises");
    assert!(
        text.contains("is not found") && !text.contains("loss"),
        "{text}"
    );
}

#[test]
fn a_lasting_lack_of_donors_and_other_failures_are_reported() {
    for (seconds, reason) in [(60, "DonorUnavailable"), (0, "RecordFailed")] {
        let status = without_donor(seconds, reason);
        let node = &status.racks[0].nodes[0];
        assert_eq!(node.phase, Some(NodePhase::Failed), "{reason}");
        assert_eq!(node.findings[0].reason, "NodeFailed", "{reason}");
        assert!(node.message.contains("is not found"), "{}", node.message);
    }
}
