//! Gives a node that is lost for good a new pod and, if needed, a fresh volume, as soon as that
//! loses no data.
//!
//! ```text
//! Kubernetes node gone or out of service -> the pod goes at once
//! volume lost, or bound to such a node   -> the claim goes, then the pod
//! the annotation dynomite.io/replace     -> the same
//! ```
//!
//! On a dead machine that Kubernetes still lists, a deleted pod never finishes terminating. With
//! the annotation, such a pod is force-deleted once its grace period has passed and it is
//! unreachable.
//!
//! The volume claim is deleted before the pod. Kubernetes keeps the claim until its pod is gone, so
//! a restarted operator finds a terminating claim and continues the replacement. The `StatefulSet`
//! recreates both.

mod causes;
pub(crate) mod dead_container;

use dynomite_api::annotations::ANNOTATION_REPLACE;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::capabilities::roll::{eviction, successor_check};
use crate::plan::{Action, Pass, Step, delete_seen};
use crate::reason;
use crate::ring::Node;
use crate::safety::{self, Cause};
use crate::spec::ObjectKind;
use crate::wait::{LeaveRefusal, Notice, Wait};
use causes::{HOST_GRACE_PERIOD, ask_about_silence, cause, command, lost_host, replica_may_return};

impl Cause {
    fn words(&self) -> String {
        match self {
            Self::Asked { .. } => format!("{ANNOTATION_REPLACE} asks for it"),
            Self::HostGone { host } => format!("Kubernetes node {host} is gone"),
            Self::VolumeLost { how } => how.clone(),
            Self::ClaimGone => "its volume claim was deleted".to_owned(),
        }
    }
}

/// Replaces at most one node per reconcile. Nodes of removed racks are not replaced, but the
/// operator still asks an administrator about them if they stay unreachable.
pub(crate) fn replace(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    let mut acted = pass.is_moving();
    for node in &pass.ring.nodes {
        let Some(cause) = cause(pass, node) else {
            ask_about_silence(pass, node, &mut step);
            continue;
        };
        let cause_of = |peer: &Node<'_>| causes::cause(pass, peer);
        match safety::may_replace(pass.cluster, pass.ring, node, &cause, cause_of, pass.now) {
            Ok(_) if acted => {}
            Ok(_)
                if goes_for_another(node, &cause)
                    && !successor_and_budgets_allow(pass, node, &cause, &mut step) =>
            {
                acted = true;
            }
            Ok(given_up) => {
                acted = act(pass, node, &cause, &mut step);
                if acted {
                    step.give_up(pass, given_up);
                }
            }
            Err(refusal) => step.wait(wait_for(pass, node, &cause, refusal)),
        }
    }
    for node in &pass.ring.leaving {
        ask_about_silence(pass, node, &mut step);
    }
    step
}

fn wait_for(pass: &Pass<'_>, node: &Node<'_>, cause: &Cause, refusal: LeaveRefusal) -> Wait {
    let (name, why) = (&node.name, cause.words());
    if let Some(reason) = heals(pass, &refusal) {
        let message = format!(
            "node {name} gets a new pod ({why}) automatically, as soon as its replicas are ready: {refusal}"
        );
        return Notice::waits(reason, message).into();
    }
    Wait::MayNotReplace {
        node: name.clone(),
        why,
        command: needs_force(pass, node, &refusal).then(|| command(pass, node, true)),
        refusal,
    }
}

/// Whether the safety check will refuse this replacement for ever, so that only a forced
/// replacement helps.
fn needs_force(pass: &Pass<'_>, node: &Node<'_>, refusal: &LeaveRefusal) -> bool {
    let is_given_up = |node: &Node<'_>| {
        !node.ready() && matches!(cause(pass, node), Some(Cause::Asked { forced: false }))
    };
    match refusal {
        LeaveRefusal::OnlyCopy => !replica_may_return(pass, node),
        // Offer force if two replicas are both down and both annotated for replacement, because
        // they would wait for each other for ever.
        LeaveRefusal::OtherNodeDown { other, .. } => {
            is_given_up(node) && pass.ring.node(other).is_some_and(is_given_up)
        }
        _ => false,
    }
}

/// Whether this replacement takes down a pod that still serves, and is not forced.
fn goes_for_another(node: &Node<'_>, cause: &Cause) -> bool {
    node.ready() && !matches!(cause, Cause::Asked { forced: true })
}

/// Whether the replacement pod could be created, and the `PodDisruptionBudgets` allow evicting the
/// current pod.
fn successor_and_budgets_allow(
    pass: &Pass<'_>,
    node: &Node<'_>,
    cause: &Cause,
    step: &mut Step,
) -> bool {
    let fresh = !matches!(cause, Cause::HostGone { .. });
    successor_check::comes(pass, node, fresh, step)
        && eviction::budgets_allow_attempt(pass, step, node)
}

/// If the obstacle to a replacement will clear by itself, returns the reason to show in the status.
/// The message then suggests no command that loses data.
fn heals(pass: &Pass<'_>, refusal: &LeaveRefusal) -> Option<&'static str> {
    match refusal {
        LeaveRefusal::PeerWarmingUp { .. } => Some(reason::PEER_WARMING_UP),
        LeaveRefusal::OtherNodeDown { other, .. } => {
            safety::is_coming(pass.ring.node(other)?).then_some(reason::OTHER_NODE_DOWN)
        }
        _ => None,
    }
}

/// The action that deletes a node's pod. It is a force-delete if no kubelet is left to terminate
/// the pod.
fn pod_goes(pass: &Pass<'_>, node: &Node<'_>, cause: &Cause) -> Option<Action> {
    let pod = node.pod?;
    let asked = matches!(cause, Cause::Asked { .. });
    if lost_host(pass, node).is_some() || (asked && hangs(pass, node)) {
        return Some(Action::DeleteAtOnce {
            name: node.name.clone(),
            uid: node.pod_uid().to_owned(),
        });
    }
    if node.terminating() {
        return None;
    }
    if goes_for_another(node, cause) {
        return Some(eviction::evict_or_delete(node));
    }
    delete_seen(ObjectKind::Pod, &pod.metadata, true)
}

/// Whether a deleted pod should have terminated by now, and its sidecar is unreachable.
fn hangs(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    let metadata = node.pod.map(|pod| &pod.metadata);
    // Count from `deletionTimestamp`, which is the end of the pod's grace period.
    let until = metadata.and_then(|metadata| metadata.deletion_timestamp.as_ref());
    let late = |until: &Time| pass.now.duration_since(until.0) >= HOST_GRACE_PERIOD;
    node.report.is_err() && until.is_some_and(late)
}

/// Deletes the claim and the pod as needed; returns whether anything was deleted.
fn act(pass: &Pass<'_>, node: &Node<'_>, cause: &Cause, step: &mut Step) -> bool {
    let why = cause.words();
    let mut acted = false;
    let fresh = matches!(cause, Cause::Asked { .. } | Cause::VolumeLost { .. });
    if let Some(claim) = node.claim.filter(|_| fresh && pass.cluster.has_volumes())
        && claim.metadata.deletion_timestamp.is_none()
        && let Some(action) = delete_seen(ObjectKind::PersistentVolumeClaim, &claim.metadata, false)
    {
        step.act(action, why.clone());
        acted = true;
    }
    if let Some(action) = pod_goes(pass, node, cause) {
        step.act(action, why.clone());
        acted = true;
    }
    if acted {
        let message = format!(
            "node {} gets a new pod{}: {why}",
            node.name,
            if fresh { " and a fresh volume" } else { "" }
        );
        step.act(Action::warning(reason::NODE_REPLACED, message), why);
    }
    acted
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::causes::UNREACHABLE_THRESHOLD;
    use super::*;
    use crate::fake_cluster::{FakeCluster, resource, targets};
    use crate::observed::{KubernetesNode, Seen, VolumeFacts};
    use crate::plan::{Planned, StepName};

    const FRESH: [&str; 3] = [
        "PersistentVolumeClaim data-ring-a-0",
        "Pod ring-a-0",
        "Event NodeReplaced",
    ];

    /// A ring in a steady state, with each pod on its own Kubernetes node.
    fn placed(racks: usize, memory: bool) -> FakeCluster {
        let mut resource = resource(racks, 1);
        if memory {
            resource.spec.storage.medium = dynomite_api::crd::StorageMedium::None;
        }
        let mut world = FakeCluster::new(resource);
        world.settle();
        let mut nodes = std::collections::BTreeMap::new();
        for (name, pod) in &mut world.observed.pods {
            let host = format!("host-of-{name}");
            pod.spec.get_or_insert_default().node_name = Some(host.clone());
            let long_ago = world.now - SignedDuration::from_hours(1);
            pod.metadata.creation_timestamp = Some(Time(long_ago));
            let label = ("kubernetes.io/hostname".to_owned(), host.clone());
            let node = KubernetesNode {
                schedulable: true,
                host_labels: [label].into(),
                ..KubernetesNode::default()
            };
            nodes.insert(host, node);
        }
        world.observed.kubernetes_nodes = Seen::Known(nodes);
        world
    }

    fn hosts(world: &mut FakeCluster) -> &mut std::collections::BTreeMap<String, KubernetesNode> {
        match &mut world.observed.kubernetes_nodes {
            Seen::Known(nodes) => nodes,
            Seen::Unknown(why) => panic!("{why}"),
        }
    }

    /// Deletes a node's Kubernetes node, and makes its pod unreachable.
    fn lose_host(world: &mut FakeCluster, node: &str) {
        hosts(world).remove(&format!("host-of-{node}"));
        silence(world, node);
    }

    fn silence(world: &mut FakeCluster, node: &str) {
        let unknown = Seen::Unknown("it does not answer".to_owned());
        world.observed.reports.insert(node.to_owned(), unknown);
        let pod = world.observed.pods.get_mut(node).expect("it is there");
        for condition in pod
            .status
            .iter_mut()
            .flat_map(|s| &mut s.conditions)
            .flatten()
        {
            condition.status = "Unknown".to_owned();
            condition.last_transition_time = Some(Time(world.now));
        }
    }

    fn say(world: &mut FakeCluster, node: &str, value: &str) {
        let pod = world.observed.pods.get_mut(node).expect("it is there");
        let mark = (ANNOTATION_REPLACE.to_owned(), value.to_owned());
        pod.metadata
            .annotations
            .get_or_insert_default()
            .extend([mark]);
    }

    fn replaced(world: &FakeCluster) -> Vec<String> {
        targets(&world.plan(), StepName::Replace)
    }

    fn offers_force(world: &FakeCluster) -> bool {
        world
            .waits()
            .iter()
            .any(|it| it.message().contains(",force"))
    }

    fn lose_volume(world: &mut FakeCluster, node: &str) {
        let claim = world.observed.claims.get_mut(&format!("data-{node}"));
        let status = &mut claim.expect("it is there").status;
        status.get_or_insert_default().phase = Some("Lost".to_owned());
    }

    #[test]
    fn only_a_silent_pod_on_a_deleted_kubernetes_node_is_force_deleted() {
        let mut world = placed(3, false);
        hosts(&mut world).remove("host-of-ring-a-0");
        assert!(replaced(&world).is_empty(), "it answers: the watch is late");
        silence(&mut world, "ring-a-0");
        let plan = world.plan();
        assert_eq!(
            targets(&plan, StepName::Replace),
            ["Pod ring-a-0", "Event NodeReplaced"]
        );
        let at_once = |p: &Planned| matches!(p.action, Action::DeleteAtOnce { .. });
        assert!(plan.actions.iter().any(at_once));
        // A pod that was just created may be on a Kubernetes node that the watch does not show yet.
        let pod = world
            .observed
            .pods
            .get_mut("ring-a-0")
            .expect("it is there");
        pod.metadata.creation_timestamp = Some(Time(world.now));
        assert!(replaced(&world).is_empty());
    }

    #[test]
    fn an_out_of_service_taint_counts_as_gone_and_unreadable_nodes_do_not() {
        let mut world = placed(3, false);
        silence(&mut world, "ring-a-0");
        assert!(
            replaced(&world).is_empty(),
            "its node is there: it may come back"
        );
        let host = hosts(&mut world).get_mut("host-of-ring-a-0");
        host.expect("it is there").out_of_service = true;
        assert_eq!(replaced(&world), ["Pod ring-a-0", "Event NodeReplaced"]);
        world.observed.kubernetes_nodes = Seen::Unknown("forbidden".to_owned());
        assert!(replaced(&world).is_empty());
    }

    #[test]
    fn a_volume_on_a_deleted_kubernetes_node_is_recreated_with_its_token() {
        let mut world = placed(3, false);
        lose_host(&mut world, "ring-a-0");
        let token = world.lives["ring-a-0"]
            .desired
            .as_ref()
            .map(|d| d.node.token);
        let facts = VolumeFacts {
            hosts: vec![(
                "kubernetes.io/hostname".to_owned(),
                "host-of-ring-a-0".to_owned(),
            )],
        };
        let volumes = &mut world.observed.volumes;
        volumes.insert("data-ring-a-0".to_owned(), Seen::Known(facts));
        assert_eq!(replaced(&world), FRESH);
        world.pass();
        world.observed.volumes.clear();
        world.settle();
        assert_eq!(world.wiped, 1);
        let life = &world.lives["ring-a-0"];
        assert_eq!(life.desired.as_ref().map(|d| d.node.token), token);
        let claim = &world.observed.claims["data-ring-a-0"];
        let marks = claim.metadata.annotations.as_ref().expect("its token");
        assert_eq!(
            marks.get("dynomite.io/token"),
            token.map(|t| t.to_string()).as_ref()
        );
    }

    #[test]
    fn a_volume_that_can_be_used_elsewhere_is_kept() {
        let mut world = placed(3, false);
        lose_host(&mut world, "ring-a-0");
        let volumes = &mut world.observed.volumes;
        volumes.insert(
            "data-ring-a-0".to_owned(),
            Seen::Known(VolumeFacts::default()),
        );
        assert_eq!(replaced(&world), ["Pod ring-a-0", "Event NodeReplaced"]);
    }

    #[test]
    fn a_lost_volume_is_replaced_once_every_replica_is_whole() {
        let mut world = placed(3, false);
        lose_volume(&mut world, "ring-a-0");
        assert_eq!(replaced(&world), FRESH);
        world.kill("ring-b-0");
        assert!(replaced(&world).is_empty());
        assert!(world.reasons().contains(&"OtherNodeDown"));
        world.tick();
        let waits = world.reasons();
        assert!(
            waits.contains(&"PeerWarmingUp") || waits.contains(&"OtherNodeDown"),
            "{waits:?}"
        );
    }

    #[test]
    fn two_that_are_lost_do_not_wait_for_each_other() {
        let mut world = placed(3, false);
        lose_host(&mut world, "ring-a-0");
        lose_host(&mut world, "ring-b-0");
        lose_volume(&mut world, "ring-a-0");
        lose_volume(&mut world, "ring-b-0");
        assert_eq!(replaced(&world), FRESH);
        world.pass();
        let again = replaced(&world);
        assert!(!again.iter().any(|t| t.contains("ring-b-0")), "{again:?}");
        for _ in 0..20 {
            world.pass();
        }
        assert_eq!(world.wiped, 2);
        world.settle();
    }

    #[test]
    fn the_last_copy_is_replaced_only_with_force() {
        for racks in [1, 3] {
            let mut world = placed(racks, false);
            lose_volume(&mut world, "ring-a-0");
            for other in ["ring-b-0", "ring-c-0"] {
                if world.observed.pods.contains_key(other) {
                    silence(&mut world, other);
                }
            }
            assert_eq!(offers_force(&world), racks == 1, "a replica may return");
            world.now += UNREACHABLE_THRESHOLD;
            assert!(replaced(&world).is_empty());
            let waits = world.waits();
            let stalled = waits.iter().find(|wait| wait.reason() == "OnlyCopy");
            let message = stalled
                .filter(|wait| wait.stalls())
                .expect("it stalls")
                .message();
            let uid = world.pod_uid("ring-a-0");
            assert!(
                message.ends_with(&format!("dynomite.io/replace={uid},force")),
                "{message}"
            );
            say(&mut world, "ring-a-0", &format!("{uid},force"));
            assert_eq!(replaced(&world), FRESH);
        }
    }

    #[test]
    fn the_replace_annotation_is_for_one_pod_and_waits_for_headroom() {
        let mut world = placed(3, false);
        let uid = world.pod_uid("ring-a-0");
        for (request, expected) in [
            ("another", 0),
            (uid.as_str(), 3),
            (&format!("{uid},FORCE"), 0),
        ] {
            say(&mut world, "ring-a-0", request);
            assert_eq!(replaced(&world).len(), expected, "{request}");
        }
        say(&mut world, "ring-a-0", &uid);
        silence(&mut world, "ring-b-0");
        assert!(replaced(&world).is_empty());
        assert!(world.reasons().contains(&"OtherNodeDown"));
    }

    #[test]
    fn force_is_offered_when_two_replacements_wait_for_each_other() {
        let mut world = placed(3, false);
        silence(&mut world, "ring-a-0");
        silence(&mut world, "ring-b-0");
        for (node, expected) in [("ring-a-0", false), ("ring-b-0", true)] {
            let uid = world.pod_uid(node);
            say(&mut world, node, &uid);
            assert_eq!(offers_force(&world), expected, "{node}");
        }
    }

    #[test]
    fn a_claim_that_somebody_deleted_goes_with_its_pod() {
        let mut world = placed(3, false);
        let claim = world.observed.claims.get_mut("data-ring-a-0");
        claim.expect("it is there").metadata.deletion_timestamp = Some(Time(world.now));
        assert_eq!(replaced(&world), ["Pod ring-a-0", "Event NodeReplaced"]);
    }

    #[test]
    fn claims_that_a_prune_has_deleted_are_made_again_and_nobody_is_asked() {
        let mut world = placed(2, false);
        let before = world.uids();
        for claim in world.observed.claims.values_mut() {
            claim.metadata.deletion_timestamp = Some(Time(world.now));
        }
        for _ in 0..40 {
            for wait in world.waits() {
                assert!(!wait.stalls(), "{}", wait.message());
                assert!(!wait.message().contains("force"), "{}", wait.message());
            }
            world.pass();
            // Kubernetes keeps a claim until its pod is gone.
            let pods: Vec<String> = world.observed.pods.keys().cloned().collect();
            let uids = world.uids();
            for (pod, uid) in pods.iter().zip(uids) {
                if !before.contains(&uid) {
                    let claim = world.observed.claims.get_mut(&format!("data-{pod}"));
                    claim.expect("it is there").metadata.deletion_timestamp = None;
                }
            }
        }
        assert!(world.uids().iter().all(|uid| !before.contains(uid)));
    }

    #[test]
    fn memory_that_is_gone_with_its_node_is_copied_again() {
        let mut world = placed(3, true);
        lose_host(&mut world, "ring-a-0");
        assert_eq!(replaced(&world), ["Pod ring-a-0", "Event NodeReplaced"]);
        silence(&mut world, "ring-b-0");
        assert!(replaced(&world).is_empty());
    }

    #[test]
    fn a_person_is_asked_about_a_node_that_stays_silent() {
        let mut world = placed(3, false);
        silence(&mut world, "ring-a-0");
        assert!(!world.reasons().contains(&"NodeSilent"));
        let at = world.plan().wake_at.expect("it looks again");
        assert_eq!(at, world.now + UNREACHABLE_THRESHOLD);
        world.now = at;
        let silent = |wait: &Wait| wait.reason() == "NodeSilent" && wait.stalls();
        assert!(world.waits().iter().any(silent), "{:?}", world.reasons());
    }

    #[test]
    fn a_person_is_asked_about_a_node_of_a_rack_that_leaves_too() {
        let mut world = placed(3, false);
        world.edit(|spec| {
            spec.racks.pop();
            spec.consistency = crate::fake_cluster::at_one();
        });
        silence(&mut world, "ring-c-0");
        world.now += UNREACHABLE_THRESHOLD;
        let waits = world.waits();
        let silent = waits.iter().find(|wait| wait.reason() == "NodeSilent");
        let message = silent.expect("it is told").message();
        let command = "kubectl delete statefulset ring-c --namespace data";
        assert!(message.ends_with(command), "{message}");
    }

    #[test]
    fn an_annotated_pod_on_a_dead_machine_is_force_deleted_when_overdue() {
        for memory in [false, true] {
            let mut world = placed(3, memory);
            silence(&mut world, "ring-a-0");
            let uid = world.pod_uid("ring-a-0");
            let goes = |world: &FakeCluster| -> Vec<Action> {
                let plan = world.plan();
                let actions = plan.actions.into_iter();
                let of_pod = actions.filter(|p| p.action.target() == "Pod ring-a-0");
                of_pod.map(|planned| planned.action).collect()
            };
            assert!(goes(&world).is_empty(), "nobody has said so");
            say(&mut world, "ring-a-0", &uid);
            assert!(
                matches!(goes(&world)[..], [Action::Delete { .. }]),
                "it serves nobody"
            );
            // The kubelet that would terminate the pod is dead.
            let now = world.now;
            let deleted = |world: &mut FakeCluster, ago: i64| {
                let pod = world.observed.pods.get_mut("ring-a-0");
                let until = now - SignedDuration::from_mins(ago);
                pod.expect("it is there").metadata.deletion_timestamp = Some(Time(until));
            };
            deleted(&mut world, 0);
            assert!(goes(&world).is_empty(), "it may be about to end");
            deleted(&mut world, 10);
            assert!(matches!(goes(&world)[..], [Action::DeleteAtOnce { .. }]));
            // A pod is force-deleted only if it has the annotation and is unreachable.
            say(&mut world, "ring-a-0", "another");
            assert!(goes(&world).is_empty());
            say(&mut world, "ring-a-0", &uid);
            world.tick();
            assert!(goes(&world).is_empty(), "it is heard again");
        }
    }
}
