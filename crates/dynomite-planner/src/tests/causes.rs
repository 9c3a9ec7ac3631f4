//! Tests that status messages give the real cause of a problem, or say that the cause is unknown.

use dynomite_api::contract::{FINDING_WRITES_MISSED, Finding};
use dynomite_api::crd::{DynomiteClusterStatus, NodeStatus};
use jiff::SignedDuration;
use serde_json::{Value, json};

use super::platforms::{POD, message, pod, typed};
use crate::capabilities::hibernation;
use crate::fake_cluster::FakeCluster;
use crate::observed::{KubernetesNode, Seen};
use crate::ring::missed_writes::Behind;
use crate::status::{self, Outcome};

/// The status in the first moment of a fault, before any grace period for hiding short faults has
/// ended.
fn first_status(world: &FakeCluster) -> DynomiteClusterStatus {
    let (plan, mut outcome) = (world.plan(), Outcome::default());
    let (seen, previous) = (&world.observed, world.resource.status.as_ref());
    outcome
        .grace_periods
        .get_or_insert_default()
        .note(seen, &plan, world.now);
    status::status(&world.cluster(), seen, &plan, previous, &outcome, world.now)
}

fn node(world: &FakeCluster) -> NodeStatus {
    first_status(world).racks.remove(0).nodes.remove(0)
}

fn findings(world: &FakeCluster) -> Vec<String> {
    node(world)
        .findings
        .into_iter()
        .map(|it| it.reason)
        .collect()
}

/// A ring with an unreachable pod that has this pod status, on the Kubernetes node `node3`.
fn with_pod_status(status: Value) -> FakeCluster {
    let mut world = FakeCluster::settled(3, 1);
    let reports = &mut world.observed.reports;
    reports.remove(POD);
    if status["podIP"].is_string() {
        reports.insert(POD.to_owned(), Seen::Unknown("timeout".to_owned()));
    }
    pod(&mut world).status = typed(status);
    pod(&mut world).spec.get_or_insert_default().node_name = Some("node3".to_owned());
    world
}

#[test]
fn a_machine_that_is_off_is_named_also_after_its_pod_is_evicted() {
    let off = KubernetesNode {
        not_ready: true,
        not_ready_since: "2026-01-01T00:00:00Z".parse().ok(),
        ..KubernetesNode::default()
    };
    for (hosts, words) in [
        (
            Seen::Known([("node3".to_owned(), off)].into()),
            "Kubernetes node node3 is NotReady since 2026-01-01T00:00:00Z",
        ),
        (
            Seen::Known([].into()),
            "Kubernetes node node3 no longer exists",
        ),
        (
            Seen::Unknown("forbidden".to_owned()),
            "Kubernetes node node3 is probably down",
        ),
    ] {
        let conditions = json!([{"type": "ContainersReady", "status": "True"}]);
        let mut world = with_pod_status(json!({"podIP": "192.0.2.1", "conditions": conditions}));
        world.observed.kubernetes_nodes = hosts;
        for deleted in [None, Some(world.now)] {
            pod(&mut world).metadata.deletion_timestamp = typed(json!(deleted));
            let all = json!(first_status(&world)).to_string();
            assert!(node(&world).message.starts_with(words), "{all}");
            assert!(message(&world, "MachineDown").contains(words));
            assert!(
                !all.contains("does not serve yet") && !all.contains("starting"),
                "{all}"
            );
        }
        world.edit(|spec| spec.hibernated = true);
        let step = world.in_pass(hibernation::hibernate);
        assert!(step.waits[0].message().contains(words), "{:?}", step.waits);
    }
}

#[test]
fn the_warning_of_a_pod_that_does_not_start_is_shown_and_decides_nothing() {
    const WARNING: &str = "FailedMount: wrong fs type";
    // Also test a pod that has an IP address but no sandbox. After a reboot, the pod's status may
    // keep the earlier address.
    let no_sandbox = json!([{"type": "PodReadyToStartContainers", "status": "False"}]);
    for status in [
        json!({}),
        json!({"podIP": "192.0.2.1", "conditions": no_sandbox}),
    ] {
        let mut world = with_pod_status(status);
        let (actions, uid) = (world.plan().actions, world.pod_uid(POD));
        world.observed.warnings.insert(uid, WARNING.to_owned());
        assert!(node(&world).message.contains(WARNING), "{:?}", node(&world));
        assert!(findings(&world).contains(&"PodNotStarted".to_owned()));
        assert_eq!(world.plan().actions, actions);
    }
}

#[test]
fn the_warning_of_a_claim_without_a_volume_is_shown() {
    const WARNING: &str = "ProvisioningFailed: no disks left";
    let refused = json!({"type": "PodScheduled", "status": "False", "message": "binding volumes"});
    for status in [json!({}), json!({"conditions": [refused]})] {
        let mut world = with_pod_status(status);
        pod(&mut world).spec.get_or_insert_default().node_name = None;
        let claim = world
            .observed
            .claims
            .get_mut("data-ring-a-0")
            .expect("a claim");
        claim.status = None;
        let uid = claim.metadata.uid.clone().expect("a UID");
        world.observed.warnings.insert(uid, WARNING.to_owned());
        assert!(message(&world, "VolumeNotBound").contains(WARNING));
    }
}

#[test]
fn the_cause_in_the_status_of_a_pod_is_shown() {
    let killed = json!({
        "name": "sidecar", "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"reason": "OOMKilled"}},
    });
    for (status, words) in [
        (json!({}), "its pod is starting"),
        (
            json!({"phase": "Failed", "message": "low on memory"}),
            "low on memory",
        ),
        (json!({"initContainerStatuses": [killed]}), "memory limit"),
    ] {
        let said = node(&with_pod_status(status)).message;
        assert!(said.contains(words), "{said}");
    }
}

#[test]
fn a_copy_without_missed_writes_is_no_warning_of_missed_writes() {
    for (other_base, at_first, later) in [
        (true, "", "CopyPending"),
        (false, "WritesMissed", "WritesMissed"),
    ] {
        let mut world = FakeCluster::settled(3, 1);
        let behind = Behind {
            joins: false,
            reference: "ring-b-0".to_owned(),
            lacks: 0,
            drops: 0,
            other_base,
            outvoted: false,
            rejection: None,
        };
        let Some(Seen::Known(report)) = world.observed.reports.get_mut(POD) else {
            panic!("the node has answered");
        };
        report.findings.push(Finding {
            reason: FINDING_WRITES_MISSED.to_owned(),
            message: format!("{}; no donor yet", behind.describe(POD)),
            since: world.now,
            remedies: 0,
        });
        assert_eq!(findings(&world).concat(), at_first);
        world.now += SignedDuration::from_mins(1);
        assert_eq!(findings(&world).concat(), later);
    }
}

#[test]
fn labels_and_annotations_without_an_effect_are_named() {
    let mut world = FakeCluster::settled(3, 1);
    world.edit(|spec| {
        spec.pod.labels = typed(json!({
            "team": "blue", "app.kubernetes.io/instance": "ring", "app.kubernetes.io/name": "cache",
            "dynomite.io/rack": "a", "apps.kubernetes.io/pod-index": "7",
        }));
        spec.pod.annotations =
            typed(json!({"kubectl.kubernetes.io/default-container": "store", "team": "blue"}));
        spec.service = typed(json!({"labels": {"dynomite.io/rack": "a", "team": "blue"}}));
    });
    world.settle();
    let said = message(&world, "MetadataIgnored");
    let fields = [
        "spec.pod.annotations[kubectl.kubernetes.io/default-container]",
        "spec.pod.labels[app.kubernetes.io/name]",
        "spec.pod.labels[apps.kubernetes.io/pod-index]",
        "spec.pod.labels[dynomite.io/rack]",
        "spec.service.labels[dynomite.io/rack]",
    ];
    assert!(
        said.starts_with(&format!("{}:", fields.join(", "))),
        "{said}"
    );
}
