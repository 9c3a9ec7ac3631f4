//! Replaces outdated pods in a rolling restart (a *roll*): one at a time, rack by rack, and only
//! when the ring can spare the pod.
//!
//! A pod is outdated if its template has changed, a restart was requested, or it runs with older
//! settings. The annotation `dynomite.io/skip-checks` exempts one generation of the spec from the
//! checks that precede a roll.

pub(crate) mod eviction;
pub(crate) mod image_check;
pub(crate) mod image_name;
mod module_check;
pub(crate) mod pod_resources;
pub(crate) mod successor_check;
pub(crate) mod window;

use dynomite_api::annotations::ANNOTATION_RESTARTED_AT;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use crate::observed::pod_status::{annotation, same_shape};
use crate::plan::{Action, Pass, Step, delete_seen};
use crate::ring::Node;
use crate::spec::{Cluster, ObjectKind, settings};
use crate::turns::racks;
use crate::wait::{LeaveRefusal, Wait};
use crate::{reason, safety};
use eviction::{budgets_allow_attempt, evict_or_delete};
use pod_resources::{Fit, revision};

/// Replaces at most one outdated pod per reconcile.
///
/// Outdated pods that are broken are deleted first and at once: they serve no clients, and the
/// StatefulSet never replaces them.
pub(crate) fn roll(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    if pass.is_moving() || pass.is_resizing() {
        return step;
    }
    let mut outdated = Vec::new();
    for node in &pass.ring.nodes {
        let Some(set) = node.set else { continue };
        if revision(set).is_none() {
            let name = set.name_any();
            step.wait_once(Wait::RevisionPending { name });
        } else if let Some(why) =
            is_outdated(pass, node).filter(|_| !safety::is_exempt_from_roll(pass.cluster, node))
        {
            outdated.push((node, why));
        }
    }
    if let Some((broken, why)) = outdated
        .iter()
        .find(|(node, _)| safety::may_delete_at_once(pass.cluster, pass.ring, node))
    {
        replace(&mut step, broken, &format!("{why}, and does not run"));
        return step;
    }
    // While a rescale migrates a key range, replace only pods that are not ready, because
    // restarting a leader would abort the migration. The other pods are replaced before the next
    // range is migrated.
    if pass.underway.moves_range() {
        outdated.retain(|(node, _)| !node.ready());
    }
    window::defer(pass, &mut outdated, &mut step);
    // First comes a store that is too old to follow its leader, because it blocks all other pods.
    // Then come pods that are down already, whose restart costs nothing. The rest go rack by rack.
    outdated.sort_by_cached_key(|(node, _)| {
        let is_urgent = safety::awaits_upgrade(pass.cluster, pass.ring, node);
        let goes = is_urgent && safety::may_roll(pass.cluster, pass.ring, node, pass.now).is_ok();
        (!goes, node.ready(), !is_urgent)
    });
    // If a rack's replacement pod is refused, try the other racks. The cause, such as a wrong zone,
    // may affect only that rack.
    let mut refused: Vec<&str> = Vec::new();
    for (node, why) in &outdated {
        if refused.contains(&node.rack.name.as_str()) {
            continue;
        }
        let may_leave = safety::may_roll(pass.cluster, pass.ring, node, pass.now);
        // Check the replacement pod also before asking an administrator to delete a pod: that
        // advice is harmful if no new pod can be created.
        let decided = matches!(may_leave, Ok(_) | Err(LeaveRefusal::WouldLoseData));
        if decided && !successor_check::comes(pass, node, false, &mut step) {
            if step.actions.is_empty() {
                refused.push(&node.rack.name);
                continue;
            }
            return step;
        }
        match may_leave {
            Ok(given_up) => evict(pass, &mut step, node, why, given_up),
            Err(refusal) => step.wait(Wait::MayNotLeave {
                node: node.name.clone(),
                refusal,
            }),
        }
        return step;
    }
    step
}

/// Deletes a pod that serves no clients.
fn replace(step: &mut Step, node: &Node<'_>, why: &str) {
    let pod = node.pod.map(|pod| &pod.metadata);
    if let Some(action) = pod.and_then(|pod| delete_seen(ObjectKind::Pod, pod, true)) {
        step.act(action, why);
        tell(step, node, why);
    }
}

/// Evicts a pod that may be serving. An eviction respects the `PodDisruptionBudgets`, so a drain
/// cannot take down another replica at the same moment.
fn evict(
    pass: &Pass<'_>,
    step: &mut Step,
    node: &Node<'_>,
    why: &str,
    given_up: Vec<safety::GivenUp>,
) {
    if budgets_allow_attempt(pass, step, node) {
        step.act(evict_or_delete(node), why);
        tell(step, node, why);
        step.give_up(pass, given_up);
    }
}

fn tell(step: &mut Step, node: &Node<'_>, why: &str) {
    let message = format!("pod {} is replaced: {why}", node.name);
    step.act(Action::normal(reason::POD_REPLACED, message), why);
}

/// Why a pod must be replaced, if it must.
fn is_outdated(pass: &Pass<'_>, node: &Node<'_>) -> Option<String> {
    node.pod.filter(|_| !node.terminating())?;
    match pod_resources::fit(pass, node) {
        Fit::Replace(why) => Some(why),
        _ if node.set.is_some_and(racks::is_waking) => None,
        _ if runs_older_settings(pass.cluster, node) => {
            Some("it runs with older settings".to_owned())
        }
        Fit::Same | Fit::Resize(..) | Fit::Underway(..) => None,
    }
}

/// Whether a pod of the newest revision runs with older settings. That happens if it started from
/// an outdated configuration that was saved on its volume.
fn runs_older_settings(cluster: &Cluster, node: &Node<'_>) -> bool {
    node.heard().is_some_and(|report| {
        // Trust the report only while both processes run. For a stopped process, it describes the
        // last run, in a previous pod.
        let runs = report.store_process.running && report.engine_process.running;
        runs && settings::restart_is_decided(cluster, &report.restart_required)
    })
}

/// Whether somebody has requested a restart with `kubectl rollout restart` since the pod was
/// created.
pub(crate) fn restart_is_asked(set: &StatefulSet, pod: &Pod) -> bool {
    let of_template = set.spec.as_ref().and_then(|s| s.template.metadata.as_ref());
    let at = |metadata| annotation(metadata, ANNOTATION_RESTARTED_AT);
    match (at(of_template), at(Some(&pod.metadata))) {
        (Some(asked), Some(made)) => {
            let times = (asked.parse::<Timestamp>(), made.parse::<Timestamp>());
            matches!(times, (Ok(asked), Ok(made)) if asked > made)
        }
        (asked, _) => asked.is_some() && same_shape(set, pod),
    }
}

#[cfg(test)]
mod tests {
    use dynomite_api::annotations::ANNOTATION_SHAPE;
    use dynomite_api::contract::{FINDING_SETTING_REFUSED, Finding, NodePhase};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::pod_resources::REVISION;
    use super::*;
    use crate::fake_cluster::{FakeCluster, resource, targets};
    use crate::observed::Seen;
    use crate::plan::StepName;

    fn change(world: &mut FakeCluster) {
        world.edit(|spec| {
            let setting = ("max_msgs".to_owned(), "300000".to_owned());
            spec.dynomite.settings.extend([setting]);
        });
    }

    #[test]
    fn one_pod_at_a_time_and_each_comes_back_first() {
        let mut world = FakeCluster::settled(3, 2);
        let before = world.uids();
        change(&mut world);
        let mut order = Vec::new();
        for _ in 0..60 {
            let plan = world.pass();
            for target in targets(&plan, StepName::Roll) {
                if target.starts_with("Pod") {
                    order.push(target);
                    let down = world
                        .observed
                        .pods
                        .keys()
                        .filter(|pod| world.lives[*pod].proof.is_none());
                    assert_eq!(down.count(), 1);
                }
            }
        }
        assert_eq!(
            order,
            [
                "Pod ring-a-0",
                "Pod ring-a-1",
                "Pod ring-b-0",
                "Pod ring-b-1",
                "Pod ring-c-0",
                "Pod ring-c-1"
            ]
        );
        assert!(world.uids().iter().all(|uid| !before.contains(uid)));
        assert!(world.plan().actions.is_empty());
    }

    #[test]
    fn nobody_is_rolled_into_a_setting_that_a_store_refuses() {
        let mut world = about_to_roll();
        let image = world.resource.spec.store.image.clone();
        for (of, rolls) in [(image.as_str(), false), ("another", true)] {
            let pod = world
                .observed
                .pods
                .get_mut("ring-c-0")
                .expect("it is there");
            let spec = pod.spec.as_mut().expect("it has one");
            let store = spec.containers.iter_mut().find(|c| c.name == "store");
            store.expect("it has a store").image = Some(of.to_owned());
            let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-c-0") else {
                panic!("it was heard");
            };
            report.findings = vec![Finding {
                reason: FINDING_SETTING_REFUSED.to_owned(),
                message: "store.settings hz is left out".to_owned(),
                since: world.now,
                remedies: 0,
            }];
            let plan = world.plan();
            assert_eq!(
                plan.actions.iter().any(|p| p.action.disrupts()),
                rolls,
                "{of}"
            );
            let told = world.waits();
            let told = told.iter().filter(|w| w.reason() == "SettingRefused");
            let told: Vec<String> = told.map(Wait::message).collect();
            assert!(told[0].contains("hz is left out"), "{told:?}");
            assert_eq!(told.len(), if rolls { 1 } else { 2 }, "{told:?}");
        }
    }

    #[test]
    fn a_live_setting_restarts_nothing() {
        let mut world = FakeCluster::settled(3, 2);
        let before = world.uids();
        world.edit(|spec| {
            spec.store
                .settings
                .insert("maxmemory-policy".to_owned(), "allkeys-lru".to_owned());
            spec.consistency.read = Some(dynomite_api::contract::ConsistencyLevel::DcOne);
        });
        world.settle();
        assert_eq!(world.uids(), before);
        assert!(world.lives.values().all(|life| {
            let desired = life.desired.as_ref().expect("it has one");
            desired.store.settings.contains_key("maxmemory-policy")
        }));
    }

    #[test]
    fn an_upgrade_of_the_operator_restarts_nothing_until_a_person_says_so() {
        let mut world = FakeCluster::settled(3, 1);
        let before = world.uids();
        world.defaults.sidecar_image = "operator:2".to_owned();
        world.defaults.engine_image = "operator:2".to_owned();
        world.defaults.image_pull_policy = Some("Always".to_owned());
        let plan = world.plan();
        assert!(plan.actions.is_empty(), "{:?}", plan.actions);
        assert_eq!(world.reasons(), ["UpgradeAwaitsApproval"]);
        assert!(world.waits()[0].message().contains("=operator:2"));
        let mark = (
            dynomite_api::annotations::ANNOTATION_UPDATE_IMAGES.to_owned(),
            "operator:2".to_owned(),
        );
        world.resource.metadata.annotations = Some([mark].into());
        world.settle();
        assert!(world.uids().iter().all(|uid| !before.contains(uid)));
    }

    /// Pretends that every rack was created by another release of the operator, with other
    /// templates.
    fn made_by_another_operator(world: &mut FakeCluster) {
        for set in world.observed.stateful_sets.values_mut() {
            let annotations = set.metadata.annotations.get_or_insert_default();
            let made = &annotations[dynomite_api::annotations::ANNOTATION_TEMPLATE];
            let mut made: serde_json::Value = serde_json::from_str(made).expect("JSON");
            made["template"] = "another".into();
            made["program"] = "another".into();
            let key = dynomite_api::annotations::ANNOTATION_TEMPLATE.to_owned();
            annotations.insert(key, made.to_string());
            *set.metadata.generation.get_or_insert(1) += 1;
            let spec = set.spec.as_mut().expect("it has one");
            let metadata = spec.template.metadata.as_mut().expect("it has one");
            let shape = (ANNOTATION_SHAPE.to_owned(), "another".to_owned());
            metadata.annotations.get_or_insert_default().extend([shape]);
        }
        world.tick();
        for pod in world.observed.pods.values_mut() {
            let shape = (ANNOTATION_SHAPE.to_owned(), "another".to_owned());
            let annotations = pod.metadata.annotations.get_or_insert_default();
            annotations.extend([shape]);
            let label = pod.metadata.labels.as_mut().expect("it has labels");
            let rack = label[dynomite_api::annotations::LABEL_RACK].clone();
            let set = &world.observed.stateful_sets[&format!("ring-{rack}")];
            let status = set.status.clone().expect("it has one");
            let revision = status.update_revision.expect("it has one");
            label.insert(REVISION.to_owned(), revision);
        }
    }

    #[test]
    fn a_template_that_only_the_operator_has_changed_waits_for_approval() {
        let mut world = FakeCluster::settled(3, 1);
        made_by_another_operator(&mut world);
        let before = world.uids();
        world.settle();
        assert_eq!(world.uids(), before);
        assert_eq!(world.reasons(), ["UpgradeAwaitsApproval"]);
        // Manual edits of other fields are still repaired.
        let set = world.observed.stateful_sets.get_mut("ring-b");
        set.and_then(|set| set.spec.as_mut())
            .expect("a spec")
            .replicas = Some(0);
        let plan = world.plan();
        let repaired = targets(&plan, StepName::Provision);
        assert_eq!(repaired, ["StatefulSet ring-b", "Event ChangeTakenBack"]);
        world.settle();
        let approved = world.defaults.sidecar_image.clone();
        let key = dynomite_api::annotations::ANNOTATION_UPDATE_IMAGES.to_owned();
        world.resource.metadata.annotations = Some([(key, approved)].into());
        world.settle();
        assert!(world.uids().iter().all(|uid| !before.contains(uid)));
        assert!(world.reasons().is_empty());
    }

    #[test]
    fn a_change_of_the_spec_takes_a_waiting_template_along() {
        let mut world = FakeCluster::settled(3, 1);
        made_by_another_operator(&mut world);
        let before = world.uids();
        change(&mut world);
        world.settle();
        assert!(world.uids().iter().all(|uid| !before.contains(uid)));
        assert!(world.reasons().is_empty());
    }

    #[test]
    fn another_kind_of_file_rolls_where_a_replica_has_the_data() {
        let other = Some(dynomite_api::contract::Persistence::Rdb);
        let mut world = FakeCluster::settled(3, 1);
        let before = world.uids();
        world.edit(|spec| spec.store.persistence = other);
        world.settle();
        assert!(world.uids().iter().all(|uid| !before.contains(uid)));
        let mut world = FakeCluster::settled(1, 2);
        let before = world.uids();
        world.edit(|spec| spec.store.persistence = other);
        for _ in 0..10 {
            world.pass();
        }
        assert_eq!(world.uids(), before);
        assert!(world.waits().iter().any(Wait::stalls));
        assert_eq!(world.reasons(), ["WouldLoseData"]);
    }

    /// A ring whose spec was just changed so that every pod must be replaced.
    fn about_to_roll() -> FakeCluster {
        let mut world = FakeCluster::settled(3, 1);
        change(&mut world);
        let plan = world.plan();
        for planned in &plan.actions {
            world.act(&planned.action);
        }
        world.tick();
        world
    }

    #[test]
    fn nothing_leaves_while_another_leaves() {
        let mut world = about_to_roll();
        let pod = world
            .observed
            .pods
            .get_mut("ring-c-0")
            .expect("it is there");
        pod.metadata.deletion_timestamp = Some(Time(world.now));
        let plan = world.plan();
        assert!(!plan.actions.iter().any(|p| p.action.disrupts()));
        assert!(world.reasons().contains(&"OtherNodeDown"));
    }

    #[test]
    fn a_node_that_was_told_to_stay_out_keeps_its_pod_and_the_others_theirs() {
        let mut world = about_to_roll();
        let report = world.observed.reports.get_mut("ring-c-0");
        let Some(Seen::Known(report)) = report else {
            panic!("it was heard");
        };
        report.phase = NodePhase::Held;
        report.ready = false;
        report.message = "stopped by REST call stop of dynomite-admin".to_owned();
        let plan = world.plan();
        assert!(!plan.actions.iter().any(|p| p.action.disrupts()));
        let reasons: Vec<&str> = plan.waits.iter().map(|w| w.wait.reason()).collect();
        assert!(reasons.contains(&"OtherNodeDown"), "{reasons:?}");
        let held = plan.waits.iter().find(|w| w.wait.reason() == "NodeHeld");
        let message = held.expect("it is told").wait.message();
        assert!(message.contains("dynomite-admin"), "{message}");
    }

    #[test]
    fn only_the_unknown_node_itself_may_leave() {
        let mut world = about_to_roll();
        world.mute.push("ring-c-0".to_owned());
        world.tick();
        let gone = targets(&world.plan(), StepName::Roll);
        assert_eq!(gone, ["Pod ring-c-0", "Event PodReplaced"]);
        world.mute.push("ring-b-0".to_owned());
        world.tick();
        assert!(targets(&world.plan(), StepName::Roll).is_empty());
        assert!(world.reasons().contains(&"OtherNodeDown"));
    }

    #[test]
    fn a_pod_is_deleted_only_as_it_was_seen() {
        let world = about_to_roll();
        let plan = world.plan();
        let deletion = plan.actions.iter().find(|p| p.action.disrupts());
        let expected = Action::Evict {
            name: "ring-a-0".to_owned(),
            uid: world.pod_uid("ring-a-0"),
            resource_version: world.observed.pods["ring-a-0"]
                .metadata
                .resource_version
                .clone(),
        };
        assert_eq!(deletion.map(|p| &p.action), Some(&expected));
    }

    #[test]
    fn reverting_a_change_that_cannot_run_heals_the_ring() {
        let mut world = FakeCluster::settled(3, 1);
        let others = |world: &FakeCluster| ["ring-b-0", "ring-c-0"].map(|pod| world.pod_uid(pod));
        let before = others(&world);
        world.edit(|spec| spec.store.image = "nowhere".to_owned());
        world.blocked = vec!["ring-a-0".to_owned()];
        for _ in 0..10 {
            world.pass();
        }
        assert!(world.reasons().contains(&"ImageNotPulled"));
        assert_eq!(others(&world), before, "one pod is lost to it at most");
        world.edit(|spec| spec.store.image = "docker.io/valkey/valkey:8.1".to_owned());
        world.blocked.clear();
        // A pod that does not run is replaced even while another replica is unreachable.
        world.mute.push("ring-c-0".to_owned());
        world.pass();
        let gone = targets(&world.pass(), StepName::Roll);
        assert_eq!(gone, ["Pod ring-a-0", "Event PodReplaced"]);
        world.mute.clear();
        world.settle();
        assert_eq!(others(&world), before);
    }

    #[test]
    fn a_new_ring_that_cannot_run_heals_by_a_revert_too() {
        let mut world = FakeCluster::new(resource(3, 1));
        world.edit(|spec| spec.store.image = "nowhere".to_owned());
        world.blocked = ["a", "b", "c"]
            .iter()
            .map(|r| format!("ring-{r}-0"))
            .collect();
        for _ in 0..5 {
            world.pass();
        }
        world.edit(|spec| spec.store.image = "docker.io/valkey/valkey:8.1".to_owned());
        world.blocked.clear();
        world.settle();
    }

    #[test]
    fn memory_without_a_replica_is_not_thrown_away() {
        let mut resource = resource(1, 1);
        resource.spec.storage.medium = dynomite_api::crd::StorageMedium::None;
        let mut world = FakeCluster::new(resource);
        world.settle();
        change(&mut world);
        for _ in 0..5 {
            world.pass();
        }
        assert_eq!(world.reasons(), ["WouldLoseData"]);
    }

    #[test]
    fn unproven_data_in_memory_is_served_and_copied_before_a_roll() {
        let mut resource = resource(3, 1);
        resource.spec.storage.medium = dynomite_api::crd::StorageMedium::None;
        let mut world = FakeCluster::new(resource);
        world.settle();
        for name in ["ring-a-0", "ring-b-0", "ring-c-0"] {
            // Every engine has restarted, so no node has a proof, and this unproven data is the
            // only data.
            let life = world.lives.get_mut(name).expect("it lives");
            (life.proof, life.keys) = (None, 7);
        }
        world.tick();
        change(&mut world);
        let before = world.uids();
        let is_proven = (0..10).any(|_| {
            world.pass();
            world.lives.values().all(|life| life.proof.is_some())
        });
        assert!(is_proven, "{:?}", world.reasons());
        assert_eq!(world.uids(), before);
        assert!(world.lives.values().all(|life| life.keys == 7));
    }

    #[test]
    fn a_new_pod_that_came_up_with_older_settings_is_replaced() {
        for (name, runs, goes) in [
            ("dynomite.max_msgs", true, true),
            ("store.databases", true, true),
            // The first of these settings was removed from the spec, and the second is in it.
            ("store.maxmemory-samples", true, true),
            ("store.hz", true, false),
            ("dynomite.max_msgs", false, false),
        ] {
            let mut world = FakeCluster::settled(3, 1);
            world.edit(|spec| spec.store.settings.insert("hz".to_owned(), "20".to_owned()));
            world.settle();
            let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-b-0") else {
                panic!("it was heard");
            };
            report.restart_required = vec![name.to_owned()];
            report.store_process.running = true;
            report.engine_process.running = runs;
            let asks = world
                .waits()
                .iter()
                .any(|it| it.message().contains("restartedAt"));
            assert_eq!(asks, name == "store.hz", "{name}");
            let gone = targets(&world.plan(), StepName::Roll);
            assert_eq!(
                gone.contains(&"Pod ring-b-0".to_owned()),
                goes,
                "{name} {runs}"
            );
        }
    }

    #[test]
    fn a_controller_that_lags_is_waited_for() {
        let mut world = FakeCluster::settled(3, 1);
        let set = world
            .observed
            .stateful_sets
            .get_mut("ring-a")
            .expect("it is there");
        set.metadata.generation = Some(9);
        assert_eq!(world.reasons(), ["RevisionPending"]);
    }
}
