//! Checks with a dry run (a *trial*) that a node's next pod (its *successor*) can be created,
//! before the present pod is deleted. Reports any obstacle.
//!
//! ```text
//! static checks (image names, amounts, zones without nodes) --refuse--> the pod stays
//! Action::TrySuccessor -> Replies::trials: Comes       -> the pod goes
//!                                          Refused     -> the pod stays, and it is tried again later
//!                                          NotPossible -> the pod goes, and one Event says so
//! ```
//!
//! A changed template is checked the same way before it reaches the `StatefulSet`. Otherwise a
//! drain could evict a pod that the `StatefulSet` cannot recreate.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Container, Pod};

use super::image_name;
use crate::helpers::{digest, quantity};
use crate::observed::trial::zone_without_nodes;
use crate::observed::{Resources, Trial, TrialVerdict};
use crate::plan::{Action, Pass, Step, warn_once};
use crate::ring::Node;
use crate::spec::DeclaredRack;
use crate::turns::replacements;
use crate::wait::Notice;
use crate::{objects, reason};

/// How long a successful dry run of a new pod stays valid. It expires because other pods may use up
/// the free resources meanwhile.
const DRY_RUN_TTL: SignedDuration = SignedDuration::from_secs(60);
/// The shortest and the longest backoff before the dry run of a refused pod is repeated.
const REFUSAL_BACKOFF: (SignedDuration, SignedDuration) = (
    SignedDuration::from_secs(10),
    SignedDuration::from_secs(120),
);

/// The result of the dry run of a node's next pod.
pub(crate) enum Successor<'a> {
    /// The pod can be created. Holds its resources, if the API server returned them.
    Comes(Option<&'a Resources>),
    /// There was no dry run yet, or its result has expired.
    Untried,
    Refused,
}

pub(crate) fn last_result<'a>(pass: &'a Pass<'_>, node: &Node<'_>) -> Successor<'a> {
    if pass.observed.replies.trials.is_none() {
        return Successor::Comes(None);
    }
    let Some(pod) = pod(node, false) else {
        return Successor::Comes(None);
    };
    match trial(pass, node, &pod).map(|trial| (&trial.verdict, fresh(trial, pass.now))) {
        Some((TrialVerdict::Refused { .. }, _)) => Successor::Refused,
        Some((TrialVerdict::Comes(resources), true)) => Successor::Comes(resources.as_ref()),
        Some((TrialVerdict::NotPossible(_), true)) => Successor::Comes(None),
        None | Some((_, false)) => Successor::Untried,
    }
}

/// Whether a node's next pod can be created. If that is unknown, adds a dry run to `step`. If the
/// pod was refused, adds the obstacle to `step`.
pub(crate) fn comes(pass: &Pass<'_>, node: &Node<'_>, fresh_volume: bool, step: &mut Step) -> bool {
    // Start no dry run while the rack's changed pod template is being checked. Only one result is
    // remembered for each node, so this dry run would overwrite the result of that check.
    !pass.earlier.held_racks.contains(&node.rack.name)
        && pod(node, fresh_volume).is_none_or(|pod| passes_trial(pass, node, pod, "", step))
}

/// Whether a rack's `StatefulSet` may get the pod template of `wanted`. If not, adds the reason to
/// `step`.
pub(crate) fn accepts_template(
    pass: &Pass<'_>,
    rack: &DeclaredRack,
    wanted: &StatefulSet,
    step: &mut Step,
) -> bool {
    let ring = pass.ring;
    let nodes = || ring.of_rack(&rack.name);
    let existing = nodes().find_map(|node| node.set);
    let Some(existing) = existing.filter(|set| objects::changes_template(set, wanted)) else {
        return true;
    };
    // Do not apply a template from which an invalid entry of `spec.pod` was left out. Add no
    // message, because the invalid entry is already reported elsewhere.
    if pass.cluster.extension.lacks_entries() {
        return false;
    }
    // Skip the check if a bad template can do no harm: either the rack holds no data, or the old
    // template cannot create a pod either.
    let is_unused =
        ring.served_since.is_none() || nodes().all(|node| ring.counted.is_dispensable(node));
    let is_off = existing.spec.as_ref().and_then(|spec| spec.replicas) == Some(0);
    let makes_no_pod = nodes().all(|node| node.pod.is_none() && (is_off || node.blocker.is_some()));
    if is_unused || makes_no_pod || pass.cluster.skips_checks() {
        return true;
    }
    let mut wanted = wanted.clone();
    wanted.metadata.uid.clone_from(&existing.metadata.uid);
    // The dry run needs an existing pod to replace. Prefer a node that is to get a fresh volume,
    // because that node may move to another zone.
    let running = nodes().filter(|node| node.pod.is_some() && !node.terminating());
    let waits = step.waits.len();
    let accepts = match running.min_by_key(|node| !replacements::is_requested(node)) {
        Some(node) => {
            let advice = format!(
                ". New pods of the rack do not get the change either, unless you force it: {}",
                pass.cluster.skip_checks_command()
            );
            let pod = objects::successor(&wanted, node, replacements::is_requested(node));
            pod.is_none_or(|pod| passes_trial(pass, node, pod, &advice, step))
        }
        None => pass.observed.replies.trials.is_none(),
    };
    if !accepts && step.waits.len() == waits {
        let message = format!(
            "the changed pod template of rack {} is checked with a dry run before its StatefulSet gets it",
            rack.name
        );
        step.wait(Notice::waits(reason::CHECKING_CHANGE, message));
    }
    accepts
}

/// Whether `pod` passes the static checks and the dry run, and so can replace the node's pod.
/// `advice` is appended to the message if `pod` is refused.
fn passes_trial(pass: &Pass<'_>, node: &Node<'_>, pod: Pod, advice: &str, step: &mut Step) -> bool {
    if let Some((why, remedy)) = fault(pass, node, &pod) {
        stays(node, &why, &format!("{remedy}{advice}"), step);
        return false;
    }
    if pass.observed.replies.trials.is_none() {
        return true;
    }
    let last = trial(pass, node, &pod);
    match last.map(|trial| &trial.verdict) {
        Some(TrialVerdict::Refused { why, remedy }) => {
            stays(node, why, &format!("{remedy}{advice}"), step);
        }
        Some(TrialVerdict::NotPossible(why)) if last.is_some_and(|last| fresh(last, pass.now)) => {
            let message = format!("pods are replaced without a dry run of the new pod: {why}");
            warn_once(pass, step, reason::SUCCESSOR_NOT_TRIED, message);
            return true;
        }
        Some(TrialVerdict::Comes(_)) if last.is_some_and(|last| fresh(last, pass.now)) => {
            return true;
        }
        _ => {}
    }
    if let Some(again) = last.and_then(again).filter(|again| *again > pass.now) {
        step.wake(again);
        return false;
    }
    let action = Action::TrySuccessor {
        node: node.name.clone(),
        uid: node.pod_uid().to_owned(),
        pod: Box::new(pod),
    };
    step.act(
        action,
        "its pod is replaced only if the new pod can be created",
    );
    false
}

fn pod(node: &Node<'_>, fresh_volume: bool) -> Option<Pod> {
    objects::successor(node.set?, node, fresh_volume)
}

fn trial<'a>(pass: &'a Pass<'_>, node: &Node<'_>, pod: &Pod) -> Option<&'a Trial> {
    let trials = pass.observed.replies.trials.as_ref()?;
    let last = trials.get(&node.name)?;
    let same = last.pod_uid == node.pod_uid() && last.tried == digest(pod);
    same.then_some(last)
}

fn fresh(trial: &Trial, now: Timestamp) -> bool {
    now.duration_since(trial.at) < DRY_RUN_TTL
}

/// When the dry run of a refused pod is repeated. The backoff grows with the time for which the pod
/// has been refused.
fn again(trial: &Trial) -> Option<Timestamp> {
    let since = trial.refused_since?;
    let backoff = trial
        .at
        .duration_since(since)
        .clamp(REFUSAL_BACKOFF.0, REFUSAL_BACKOFF.1);
    trial.at.checked_add(backoff).ok()
}

fn stays(node: &Node<'_>, why: &str, remedy: &str, step: &mut Step) {
    let message = format!(
        "node {} keeps its pod, because the new pod cannot be created or started: {why}. {remedy}",
        node.name
    );
    step.wait(Notice::waits(reason::SUCCESSOR_REFUSED, message));
}

/// Looks for a reason why `pod` cannot start that is visible without a dry run. Returns the reason,
/// and how to fix it.
fn fault(pass: &Pass<'_>, node: &Node<'_>, pod: &Pod) -> Option<(String, String)> {
    let spec = pod.spec.as_ref()?;
    for container in &spec.containers {
        let field = match container.name.as_str() {
            "store" => "spec.store",
            "dynomite" => "spec.dynomite",
            _ => continue,
        };
        let name = container.image.as_deref().unwrap_or_default();
        if let Some(why) = image_name::fault(name) {
            let why = format!("image {name:?} cannot be pulled, because {why}");
            return Some((why, format!("Correct {field}.image")));
        }
        if let Some((amount, meant)) = no_memory(container) {
            let why = format!("a memory limit of {amount} is less than any program needs");
            let remedy = format!("Correct {field}.resources.limits.memory: did you mean {meant}?");
            return Some((why, remedy));
        }
    }
    let zone = node.rack.zone.as_ref()?;
    let nodes = pass.observed.kubernetes_nodes.known()?;
    zone_without_nodes(&node.rack.name, zone, nodes)
}

/// If the container's memory limit is too small for any program to start, returns that limit and
/// the value that the user probably meant.
fn no_memory(container: &Container) -> Option<(&str, String)> {
    let amount = quantity::memory_limit(container.resources.as_ref())?;
    // Accept 0, because Kubernetes treats it as no limit.
    let meant = quantity::meant(amount, "Mi").filter(|_| quantity::parse(amount) != Some(0))?;
    Some((amount, meant))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use dynomite_api::crd::DynomiteClusterSpec;
    use k8s_openapi::api::core::v1::{EphemeralContainer, ResourceRequirements};
    use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
    use serde_json::json;

    use super::*;
    use crate::fake_cluster::{FakeCluster, resource};
    use crate::observed::{EvictionRefused, KubernetesNode, Seen};
    use crate::plan;
    use crate::wait::Wait;

    /// A serving ring in a fake cluster that supports dry runs of replacement pods.
    fn tried(racks: usize) -> FakeCluster {
        let mut world = FakeCluster::new(resource(racks, 1));
        world.observed.replies.trials = Some(BTreeMap::new());
        let mut hosts = BTreeMap::new();
        for zone in ["zone-a", "zone-b", "zone-c"] {
            let host = KubernetesNode {
                zone: Some(zone.to_owned()),
                schedulable: true,
                ..KubernetesNode::default()
            };
            hosts.insert(format!("host-of-{zone}"), host);
        }
        world.observed.kubernetes_nodes = Seen::Known(hosts);
        world.settle();
        world
    }

    fn memory(list: &str, amount: &str) -> ResourceRequirements {
        serde_json::from_value(json!({list: {"memory": amount}})).expect("resources")
    }

    fn passes(world: &mut FakeCluster, count: usize) {
        for _ in 0..count {
            world.pass();
        }
    }

    fn refusal(world: &FakeCluster) -> Option<String> {
        let waits = world.waits();
        let refused = waits.iter().find(|w| w.reason() == "SuccessorRefused");
        refused.map(Wait::message)
    }

    #[test]
    fn a_pod_stays_while_its_successor_is_refused_and_goes_when_it_is_not() {
        // With only one rack, the ring would be down if its pod were deleted and could not be
        // recreated.
        let mut world = tried(1);
        let before = world.uids();
        world.judge = |_| TrialVerdict::Refused {
            why: "no PriorityClass with name no-such was found".to_owned(),
            remedy: "Correct spec.pod.priorityClassName".to_owned(),
        };
        world.edit(|spec| spec.pod.priority_class_name = Some("no-such".to_owned()));
        passes(&mut world, 10);
        assert_eq!(world.uids(), before);
        let message = refusal(&world).expect("it is told");
        assert!(message.contains("priorityClassName"), "{message}");
        // Somebody creates the missing `PriorityClass`, and the operator repeats the dry run.
        world.judge = |_| TrialVerdict::Comes(None);
        world.settle();
        assert_ne!(world.uids(), before);
    }

    #[test]
    fn static_faults_are_refused_without_a_dry_run() {
        type Change = fn(&mut DynomiteClusterSpec);
        let table: [(Change, &str); 3] = [
            (
                |spec| spec.racks[0].zone = Some("zone-x".to_owned()),
                "zones with nodes: zone-a, zone-b, zone-c",
            ),
            (
                |spec| spec.store.image = "http://docker.io/valkey/valkey:8".to_owned(),
                "Correct spec.store.image",
            ),
            (
                |spec| spec.store.resources = Some(memory("limits", "512m")),
                "did you mean 512Mi?",
            ),
        ];
        for (change, words) in table {
            let mut world = tried(3);
            let before = world.uids();
            world.judge = |pod| panic!("{:?} is tried", pod.metadata.name);
            world.edit(change);
            passes(&mut world, 10);
            assert_eq!(world.uids(), before);
            let message = refusal(&world).expect("it is told");
            assert!(message.contains(words), "{message}");
        }
    }

    #[test]
    fn one_rack_that_is_refused_keeps_no_change_from_the_others() {
        let mut world = tried(3);
        let before = world.uids();
        world.edit(|spec| {
            spec.racks[0].zone = Some("zone-x".to_owned());
            spec.store.image = "store:2".to_owned();
        });
        passes(&mut world, 40);
        let after = world.uids();
        let stayed = after.iter().filter(|uid| before.contains(uid)).count();
        assert_eq!(stayed, 1);
        assert!(refusal(&world).is_some());
    }

    #[test]
    fn where_nothing_can_be_tried_the_change_goes_on_and_one_event_says_so() {
        let mut world = tried(3);
        let before = world.uids();
        world.judge = |_| TrialVerdict::NotPossible("the operator may not".to_owned());
        world.edit(|spec| spec.store.image = "store:2".to_owned());
        let mut told = 0;
        for _ in 0..60 {
            for planned in world.pass().actions {
                if let Action::Event {
                    reason: "SuccessorNotTried",
                    message,
                    ..
                } = planned.action
                {
                    told += 1;
                    let digest = plan::event_digest("SuccessorNotTried", &message);
                    world.observed.replies.written_events.insert(digest);
                }
            }
        }
        assert!(world.uids().iter().all(|uid| !before.contains(uid)));
        assert_eq!(told, 1);
    }

    #[test]
    fn a_budget_that_refuses_is_waited_for_and_asked_again() {
        let mut world = tried(3);
        world.edit(|spec| spec.store.image = "store:2".to_owned());
        let refused = EvictionRefused {
            pod_uid: world.pod_uid("ring-a-0"),
            at: world.now + SignedDuration::from_secs(30),
            why: "a node is drained".to_owned(),
        };
        let evictions = &mut world.observed.replies.evictions;
        evictions.insert("ring-a-0".to_owned(), refused);
        let before = world.uids();
        passes(&mut world, 5);
        assert_eq!(world.uids(), before);
        assert_eq!(world.reasons(), ["DisruptionBudget"]);
        world.settle();
        assert!(world.uids().iter().all(|uid| !before.contains(uid)));
    }

    /// Adds the defaults of Kubernetes and of a `LimitRange` to a pod.
    fn add_defaults(pod: &mut Pod) {
        let spec = pod.spec.as_mut().expect("a spec");
        let init = spec.init_containers.iter_mut().flatten();
        for container in init.chain(&mut spec.containers) {
            let resources = container.resources.get_or_insert_default();
            let default = || Quantity("300Mi".to_owned());
            let limits = resources.limits.get_or_insert_default();
            let limit = limits.entry("memory".to_owned()).or_insert_with(default);
            let limit = limit.clone();
            let requests = resources.requests.get_or_insert_default();
            requests.entry("memory".to_owned()).or_insert(limit);
        }
    }

    #[test]
    fn defaults_of_others_neither_replace_pods_nor_keep_changes_from_them() {
        for debugged in [false, true] {
            let mut world = tried(1);
            world.edit(|spec| spec.store.resources = Some(memory("limits", "1Gi")));
            world.settle();
            world.judge = |pod| {
                let mut admitted = pod.clone();
                add_defaults(&mut admitted);
                TrialVerdict::Comes(Some(Resources::of(admitted.spec.as_ref())))
            };
            let before = world.uids();
            for pod in world.observed.pods.values_mut() {
                add_defaults(pod);
                if debugged {
                    // Add an ephemeral container, as `kubectl debug` does.
                    let spec = pod.spec.as_mut().expect("a spec");
                    let containers = spec.ephemeral_containers.get_or_insert_default();
                    containers.push(EphemeralContainer::default());
                    pod.metadata.generation = Some(pod.metadata.generation.unwrap_or(1) + 1);
                }
            }
            assert!(world.plan().actions.is_empty(), "{debugged}");
            for amount in ["2Gi", "1Gi", "3Gi"] {
                world.edit(|spec| spec.store.resources = Some(memory("limits", amount)));
                world.settle();
                let pod = &world.observed.pods["ring-a-0"];
                let spec = pod.spec.as_ref().expect("a spec");
                let store = spec.containers[0].resources.clone().expect("some");
                for list in [store.limits, store.requests] {
                    assert_eq!(list.expect("it has one")["memory"].0, amount);
                }
                assert_eq!(world.uids(), before, "{amount}");
            }
        }
    }

    #[test]
    fn a_limit_that_is_taken_away_replaces_the_pod_where_nobody_adds_one() {
        let mut world = tried(3);
        world.edit(|spec| spec.store.resources = Some(memory("limits", "1Gi")));
        world.settle();
        let before = world.uids();
        world.edit(|spec| spec.store.resources = None);
        world.settle();
        assert!(world.uids().iter().all(|uid| !before.contains(uid)));
    }

    fn refused_change() -> FakeCluster {
        let mut world = tried(1);
        world.judge = |pod| match pod
            .spec
            .as_ref()
            .and_then(|s| s.priority_class_name.as_ref())
        {
            Some(_) => TrialVerdict::Refused {
                why: "no such PriorityClass".to_owned(),
                remedy: "Correct it".to_owned(),
            },
            None => TrialVerdict::Comes(None),
        };
        world.edit(|spec| spec.pod.priority_class_name = Some("no-such".to_owned()));
        world
    }

    #[test]
    fn a_rack_that_was_scaled_to_zero_starts_with_a_changed_template() {
        let mut world = tried(1);
        let set = world.observed.stateful_sets.get_mut("ring-a");
        set.expect("a set").spec.get_or_insert_default().replicas = Some(0);
        world.kill("ring-a-0");
        world.edit(|spec| spec.pod.priority_class_name = Some("high".to_owned()));
        passes(&mut world, 8);
        assert!(world.observed.pods.contains_key("ring-a-0"));
    }

    #[test]
    fn a_pod_that_is_deleted_while_its_change_is_refused_comes_back_unchanged() {
        let mut world = refused_change();
        let sets = world.observed.stateful_sets.clone();
        assert!(!world.waits().iter().all(Wait::informs), "not settled yet");
        for _ in 0..2 {
            passes(&mut world, 6);
            assert!(refusal(&world).is_some(), "{:?}", world.reasons());
            world.kill("ring-a-0");
        }
        passes(&mut world, 6);
        assert_eq!(world.observed.stateful_sets, sets);
        assert!(world.lives["ring-a-0"].proof.is_some());
    }

    #[test]
    fn a_refused_change_is_written_on_request_or_when_the_old_template_makes_no_pod() {
        for is_requested in [true, false] {
            let mut world = refused_change();
            passes(&mut world, 3);
            let sets = world.observed.stateful_sets.clone();
            if is_requested {
                let message = refusal(&world).expect("it is told");
                assert!(message.ends_with("dynomite.io/skip-checks=2"), "{message}");
                let skip = ("dynomite.io/skip-checks".to_owned(), "2".to_owned());
                world.resource.metadata.annotations = Some([skip].into());
            } else {
                world.kill("ring-a-0");
                let warning = ("ring-a".to_owned(), "forbidden".to_owned());
                world.observed.warnings.extend([warning]);
            }
            world.pass();
            assert_ne!(
                world.observed.stateful_sets["ring-a"].spec,
                sets["ring-a"].spec
            );
        }
    }

    #[test]
    fn a_refused_change_during_a_roll_is_not_tried_in_every_pass() {
        let mut world = refused_change();
        let class = world.resource.spec.pod.priority_class_name.take();
        world.edit(|spec| spec.store.image = "store:2".to_owned());
        passes(&mut world, 2);
        world.edit(|spec| spec.pod.priority_class_name = class);
        let actions = (0..24).flat_map(|_| world.pass().actions);
        let tries = actions.filter(|p| matches!(p.action, Action::TrySuccessor { .. }));
        assert!(tries.count() < 8);
    }
}
