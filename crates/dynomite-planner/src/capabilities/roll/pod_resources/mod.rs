//! Applies changes of CPU and memory to pods. A pod is resized in place if nothing else differs
//! from its template.
//!
//! ```text
//! template differs in resources only --trial--> Resize --> kubelet works --> Same
//!                                        |         |             |
//!                         refused: the   |         | the API     | Infeasible, or not done
//!                         pod stays  <---+         | refuses     | after a while
//!                                                  +-> Replace <-+
//! ```
//!
//! The trial is a dry run that creates a pod from the template, to learn which resources a new pod
//! would get.
//!
//! Namespace defaults, admission policies and administrators change a pod's resources too. So the
//! template is compared with the resources that the operator last gave the pod, not with the pod's
//! actual resources.

mod kubelet_progress;
mod memory;
mod namespace_defaults;

use std::collections::BTreeMap;

use dynomite_api::annotations::ANNOTATION_RESOURCES;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Container, PodSpec, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;

use super::restart_is_asked;
use super::successor_check::{self, Successor};
use crate::helpers::quantity;
use crate::objects::resizable;
use crate::observed::pod_status::{annotation, same_shape};
use crate::observed::{ByContainer, Resources};
use crate::plan::{Pass, Step};
use crate::reason;
use crate::ring::Node;
use crate::wait::{Notice, Wait};
use memory::{give, lacks_memory};

pub(crate) use memory::{keeps_stateful_sets, store_settings};

/// The label in which the `StatefulSet` controller writes a pod's revision.
pub(crate) const REVISION: &str = "controller-revision-hash";

/// How a pod compares with its rack's template.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Fit {
    Same,
    /// The pod can be resized in place to these resources. The string is a digest of the template's
    /// resources.
    Resize(Resources, String),
    /// The kubelet is resizing the pod. Holds the deadline and a message.
    Underway(Option<Timestamp>, String),
    /// The pod must be replaced, for this reason.
    Replace(String),
}

/// Resizes at most one pod at a time, so that a mistake hits only one node.
pub(crate) fn resize(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    if pass.is_moving() {
        return step;
    }
    let mut next = Vec::new();
    for node in &pass.ring.nodes {
        if lacks_memory(pass.cluster, pass.ring, node).is_some() {
            // Leave the size of the data out of the message, because it changes with every write.
            let message = format!(
                "node {} keeps the memory it has: its data takes more than the {} MiB that spec.store would leave it, with which it and its replicas would refuse every write. Give the stores more, delete keys, or set a maxmemory-policy that evicts them",
                node.name,
                pass.cluster.store.max_memory_bytes >> 20
            );
            step.wait(Notice::waits(reason::MEMORY_IN_USE, message).about(&node.name));
        }
        match fit(pass, node) {
            Fit::Underway(until, message) => {
                step.wake_all(until);
                step.wait(Wait::Resizing {
                    node: node.name.clone(),
                    message,
                });
            }
            Fit::Resize(resources, said) => next.push((node, resources, said)),
            Fit::Same | Fit::Replace(_) => {}
        }
    }
    if !step.waits.is_empty() {
        return step;
    }
    // If a rack's resize is refused, try the other racks: their zones may have more free resources.
    let mut refused: Vec<&str> = Vec::new();
    for (node, resources, said) in next {
        let rack = node.rack.name.as_str();
        if refused.contains(&rack) {
            continue;
        }
        let has = Resources::of(node.pod_spec()).only(&resources);
        let changes = !holds_all(&resources, &has) || !names_all(&resources, &has);
        if changes && !successor_check::comes(pass, node, false, &mut step) {
            if step.actions.is_empty() {
                refused.push(rack);
                continue;
            }
            return step;
        }
        give(pass, node, resources, said, &mut step);
        return step;
    }
    step
}

/// The revision that pods should have, once the controller has seen the newest spec.
pub(crate) fn revision(set: &StatefulSet) -> Option<&str> {
    let status = set.status.as_ref()?;
    let current = status.observed_generation >= set.metadata.generation;
    status.update_revision.as_deref().filter(|_| current)
}

/// Whether `theirs` has every request and limit of `ours`, with the same amount.
fn holds_all(ours: &Resources, theirs: &Resources) -> bool {
    let holds = |ours: &ResourceRequirements, theirs: &ResourceRequirements| {
        amounts(ours).all(|(list, name, amount)| {
            let other = list_of(theirs, list).and_then(|l| l.get(name));
            other.is_some_and(|other| quantity::parse(&other.0) == quantity::parse(&amount.0))
        })
    };
    let all = |ours: &ByContainer, theirs: &ByContainer| {
        ours.iter()
            .all(|(name, ours)| given(theirs, name).is_some_and(|theirs| holds(ours, theirs)))
    };
    all(&ours.init, &theirs.init) && all(&ours.main, &theirs.main)
}

/// Whether `ours` sets every request and limit that `theirs` sets.
fn names_all(ours: &Resources, theirs: &Resources) -> bool {
    let names = |ours: Option<&ResourceRequirements>, theirs: &ResourceRequirements| {
        amounts(theirs).all(|(list, name, _)| {
            let ours = ours.and_then(|ours| list_of(ours, list));
            ours.is_some_and(|ours| ours.contains_key(name))
        })
    };
    let all = |ours: &ByContainer, theirs: &ByContainer| {
        let mut theirs = theirs.iter();
        theirs.all(|(name, theirs)| names(given(ours, name), theirs))
    };
    all(&ours.init, &theirs.init) && all(&ours.main, &theirs.main)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum List {
    Requests,
    Limits,
}

fn list_of(of: &ResourceRequirements, list: List) -> Option<&BTreeMap<String, Quantity>> {
    match list {
        List::Requests => of.requests.as_ref(),
        List::Limits => of.limits.as_ref(),
    }
}

fn given<'a>(list: &'a ByContainer, container: &str) -> Option<&'a ResourceRequirements> {
    let found = list.iter().find(|(name, _)| name == container)?;
    Some(&found.1)
}

fn amounts(of: &ResourceRequirements) -> impl Iterator<Item = (List, &String, &Quantity)> {
    [List::Requests, List::Limits]
        .into_iter()
        .flat_map(move |list| {
            let amounts = list_of(of, list).into_iter().flatten();
            amounts.map(move |(name, amount)| (list, name, amount))
        })
}

impl Resources {
    /// These resources, limited to the containers that `ours` has. That leaves out containers which
    /// somebody else has injected.
    fn only(&self, ours: &Self) -> Self {
        let only = |all: &ByContainer, ours: &ByContainer| {
            let is_ours = |(name, _): &&(String, ResourceRequirements)| given(ours, name).is_some();
            all.iter().filter(is_ours).cloned().collect()
        };
        Self {
            init: only(&self.init, &ours.init),
            main: only(&self.main, &ours.main),
        }
    }

    pub fn of(spec: Option<&PodSpec>) -> Self {
        let of = |list: &[Container]| {
            let given = list.iter().filter_map(|c| {
                let resources = resizable(c.resources.as_ref()?);
                amounts(&resources).next()?;
                Some((c.name.clone(), resources))
            });
            given.collect()
        };
        let init = spec.and_then(|s| s.init_containers.as_deref());
        Self {
            init: init.map_or_default(of),
            main: spec.map_or_default(|s| of(&s.containers)),
        }
    }
}

/// How a node's pod compares with its rack's template. The pod counts as up to date while the
/// `StatefulSet` controller lags, or while the spec has too little memory for the pod's data.
pub(crate) fn fit(pass: &Pass<'_>, node: &Node<'_>) -> Fit {
    let Some((set, pod)) = node.set.zip(node.pod).filter(|_| !node.terminating()) else {
        return Fit::Same;
    };
    if lacks_memory(pass.cluster, pass.ring, node).is_some() {
        return Fit::Same;
    }
    let (Some(revision), Some(label)) = (revision(set), pod.labels().get(REVISION)) else {
        return Fit::Same;
    };
    let older = label != revision;
    if older && restart_is_asked(set, pod) {
        let name = set.metadata.name.as_deref().unwrap_or_default();
        return Fit::Replace(format!("somebody restarts StatefulSet {name}"));
    }
    let is_shaped = same_shape(set, pod);
    let wanted = Resources::of(node.template());
    let digest = wanted.digest();
    let last = annotation(Some(&pod.metadata), ANNOTATION_RESOURCES);
    let was_said = match last {
        Some(last) => *last == digest,
        // The operator has never resized this pod. If it was created from the current template, any
        // difference was made by somebody else.
        None => !older,
    };
    if was_said && (is_shaped || !older) {
        // Wait only for the operator's own resizes.
        return last.map_or(Fit::Same, |_| kubelet_progress::of(node, pod, pass.now));
    }
    if !is_shaped || node.blocker.is_some() || node.address().is_none() {
        return Fit::Replace("it is of an older revision".to_owned());
    }
    let has = Resources::of(pod.spec.as_ref()).only(&wanted);
    let goal = match successor_check::last_result(pass, node) {
        Successor::Comes(Some(admitted)) => admitted.only(&wanted),
        Successor::Comes(None) => namespace_defaults::added_to(&wanted, pod),
        // Ask for a resize anyway. The function `resize` runs the dry run of a new pod first, and
        // reports a refusal.
        Successor::Untried | Successor::Refused => return Fit::Resize(wanted, digest),
    };
    if !names_all(&goal, &has) {
        return Fit::Replace(
            "it has requests or limits that cannot be removed in place".to_owned(),
        );
    }
    let refused = pass.observed.resizes_refused.get(&node.name);
    let same = refused.filter(|r| r.pod_uid == node.pod_uid() && r.resources == goal.digest());
    match same {
        Some(refused) => Fit::Replace(format!("it cannot be resized in place: {}", refused.why)),
        None => Fit::Resize(goal, digest),
    }
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{FINDING_STORE_CRASHING, StoreFacts};
    use jiff::SignedDuration;
    use k8s_openapi::api::core::v1::PodCondition;
    use serde_json::json;

    use super::*;
    use crate::fake_cluster::{FakeCluster, resource, targets};
    use crate::observed::ResizeRefused;
    use crate::observed::pod_status::memory_limit;
    use crate::observed::pod_status::template;
    use crate::plan::{Action, StepName};

    const GIB: u64 = 1 << 30;

    fn limit(world: &mut FakeCluster, memory: &str) {
        let limits = json!({"limits": {"memory": memory}, "requests": {"memory": memory}});
        let limits = serde_json::from_value(limits).expect("resources");
        world.edit(|spec| spec.store.resources = Some(limits));
    }

    /// A ring with a store limit of 1 GiB.
    fn limited() -> FakeCluster {
        let mut world = FakeCluster::new(resource(3, 1));
        limit(&mut world, "1Gi");
        world.settle();
        world
    }

    fn has(world: &FakeCluster, pod: &str) -> Option<u64> {
        memory_limit(&world.observed.pods[pod], "store")
    }

    fn max_memory(world: &FakeCluster, pod: &str) -> u64 {
        let desired = world.lives[pod].desired.as_ref().expect("it has one");
        desired.store.max_memory_bytes
    }

    /// A ring whose spec and `StatefulSet`s have a higher memory limit than its pods.
    fn grown() -> FakeCluster {
        let mut world = limited();
        limit(&mut world, "2Gi");
        let plan = world.plan();
        for planned in &plan.actions {
            world.act(&planned.action);
        }
        world.tick();
        world
    }

    fn condition(world: &mut FakeCluster, kind: &str, reason: &str) {
        let condition = PodCondition {
            type_: kind.to_owned(),
            status: "True".to_owned(),
            reason: Some(reason.to_owned()),
            last_transition_time: Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(
                world.now,
            )),
            ..PodCondition::default()
        };
        let pod = world
            .observed
            .pods
            .get_mut("ring-a-0")
            .expect("it is there");
        let status = pod.status.get_or_insert_default();
        status.conditions.get_or_insert_default().push(condition);
    }

    #[test]
    fn nodes_grow_one_by_one_without_a_restart_and_the_store_follows() {
        let mut world = limited();
        let before = world.uids();
        limit(&mut world, "2Gi");
        let mut order = Vec::new();
        for _ in 0..20 {
            let plan = world.pass();
            let resized = targets(&plan, StepName::Resize);
            assert!(resized.len() <= 2, "{resized:?}");
            order.extend(resized.into_iter().filter(|t| t.starts_with("Pod")));
        }
        assert_eq!(order, ["Pod ring-a-0", "Pod ring-b-0", "Pod ring-c-0"]);
        assert_eq!(world.uids(), before);
        assert_eq!(has(&world, "ring-c-0"), Some(2 * GIB));
        assert_eq!(max_memory(&world, "ring-c-0"), 2 * GIB / 100 * 65);
        assert!(world.plan().actions.is_empty());
        // Lower the limit again.
        limit(&mut world, "1Gi");
        assert_eq!(max_memory(&world, "ring-a-0"), 2 * GIB / 100 * 65);
        world.settle();
        assert_eq!(world.uids(), before);
        assert_eq!(has(&world, "ring-a-0"), Some(GIB));
        assert_eq!(max_memory(&world, "ring-a-0"), GIB / 100 * 65);
    }

    #[test]
    fn no_store_gets_less_memory_than_its_data_takes() {
        let mut world = limited();
        let before = world.uids();
        world.stores = StoreFacts {
            used_memory_bytes: GIB / 2,
            max_memory_bytes: GIB / 100 * 65,
            ..StoreFacts::default()
        };
        world.tick();
        limit(&mut world, "512Mi");
        for _ in 0..20 {
            world.pass();
        }
        assert_eq!(world.uids(), before);
        assert_eq!(max_memory(&world, "ring-a-0"), GIB / 100 * 65);
        assert_eq!(has(&world, "ring-a-0"), Some(GIB));
        assert_eq!(world.reasons(), ["MemoryInUse"; 3]);
        // A store keeps its `maxmemory` while it is down, and a new pod gets the same value.
        world
            .broken
            .insert("ring-b-0".to_owned(), FINDING_STORE_CRASHING);
        world.pass();
        world.pass();
        assert_eq!(max_memory(&world, "ring-b-0"), GIB / 100 * 65);
        world.broken.clear();
        world.kill("ring-b-0");
        for _ in 0..6 {
            world.pass();
        }
        assert_eq!(has(&world, "ring-b-0"), Some(GIB));
        // A store that may evict keys gets the smaller limit.
        world.edit(|spec| {
            let policy = ("maxmemory-policy".to_owned(), "allkeys-lru".to_owned());
            spec.store.settings.extend([policy]);
        });
        world.stores.max_memory_bytes = GIB / 2 / 100 * 65;
        world.settle();
        assert_eq!(max_memory(&world, "ring-a-0"), GIB / 2 / 100 * 65);
        assert_eq!(has(&world, "ring-a-0"), Some(GIB / 2));
    }

    #[test]
    fn the_store_grows_only_when_the_kubelet_has_granted_it() {
        let mut world = grown();
        let pod = world
            .observed
            .pods
            .get_mut("ring-a-0")
            .expect("it is there");
        let enforced = json!([{"name": "store", "image": "", "imageID": "", "ready": true,
            "restartCount": 0, "resources": {"limits": {"memory": "1Gi"}}}]);
        let status = pod.status.get_or_insert_default();
        status.container_statuses = serde_json::from_value(enforced).expect("statuses");
        for _ in 0..12 {
            world.pass();
        }
        assert_eq!(max_memory(&world, "ring-a-0"), GIB / 100 * 65);
        let pod = world.observed.pods.get_mut("ring-a-0");
        pod.expect("it is there")
            .status
            .get_or_insert_default()
            .container_statuses = None;
        world.settle();
        assert_eq!(max_memory(&world, "ring-a-0"), 2 * GIB / 100 * 65);
        assert_eq!(max_memory(&world, "ring-b-0"), 2 * GIB / 100 * 65);
    }

    #[test]
    fn no_store_grows_beyond_its_smallest_replica() {
        let mut world = grown();
        let pod = world.observed.pods.get_mut("ring-c-0");
        let enforced = json!([{"name": "store", "image": "", "imageID": "", "ready": true,
            "restartCount": 0, "resources": {"limits": {"memory": "1Gi"}}}]);
        let status = pod.expect("it is there").status.get_or_insert_default();
        status.container_statuses = serde_json::from_value(enforced).expect("statuses");
        for _ in 0..20 {
            world.pass();
        }
        assert_eq!(has(&world, "ring-a-0"), Some(2 * GIB));
        assert_eq!(max_memory(&world, "ring-a-0"), GIB / 100 * 65);
    }

    #[test]
    fn a_change_of_more_than_resources_rolls() {
        let mut world = limited();
        let before = world.uids();
        limit(&mut world, "2Gi");
        world.edit(|spec| spec.store.image = "store:2".to_owned());
        world.settle();
        assert!(world.uids().iter().all(|uid| !before.contains(uid)));
    }

    #[test]
    fn a_limit_that_is_taken_away_rolls() {
        let mut world = limited();
        let before = world.uids();
        world.edit(|spec| spec.store.resources = None);
        world.settle();
        assert!(world.uids().iter().all(|uid| !before.contains(uid)));
        assert_eq!(max_memory(&world, "ring-a-0"), 0);
    }

    #[test]
    fn resources_that_cannot_be_given_in_place_replace_the_pod() {
        let mut world = grown();
        let plan = world.plan();
        let given = plan.actions.iter().find_map(|p| match &p.action {
            Action::Resize { resources, .. } => Some(resources.digest()),
            _ => None,
        });
        let refused = |resources: &str, uid: &str| ResizeRefused {
            pod_uid: uid.to_owned(),
            resources: resources.to_owned(),
            why: "it is Invalid".to_owned(),
        };
        let (uid, digest) = (world.pod_uid("ring-a-0"), given.expect("it is resized"));
        for (refused, rolls) in [
            (refused(&digest, &uid), true),
            (refused(&digest, "another"), false),
            (refused("others", &uid), false),
        ] {
            let of = [("ring-a-0".to_owned(), refused)];
            world.observed.resizes_refused = of.into();
            // Resize the other nodes first: one change at a time.
            for name in ["ring-b-0", "ring-c-0"] {
                let resources = Resources::of(template(&world.observed.stateful_sets["ring-a"]));
                let pod = world.pod_uid(name);
                let done = has(&world, name) == Some(2 * GIB);
                let action = Action::Resize {
                    pod: name.to_owned(),
                    uid: pod,
                    said: resources.digest(),
                    resources,
                };
                if !done {
                    world.act(&action);
                }
            }
            let gone = targets(&world.plan(), StepName::Roll);
            assert_eq!(gone.contains(&"Pod ring-a-0".to_owned()), rolls, "{gone:?}");
        }
    }

    #[test]
    fn a_kubelet_that_cannot_or_does_not_is_not_waited_for() {
        for (kind, reason, after, waits) in [
            ("PodResizePending", "Deferred", 0, true),
            ("PodResizePending", "Deferred", 299, true),
            ("PodResizePending", "Deferred", 300, false),
            ("PodResizePending", "Infeasible", 0, false),
            ("PodResizeInProgress", "", 0, true),
            ("PodResizeInProgress", "Error", 301, false),
        ] {
            let mut world = grown();
            let plan = world.plan();
            for planned in &plan.actions {
                world.act(&planned.action);
            }
            condition(&mut world, kind, reason);
            world.now += SignedDuration::from_secs(after);
            let plan = world.plan();
            let rolled = targets(&plan, StepName::Roll);
            let reasons = world.reasons();
            assert_eq!(
                reasons.contains(&"Resizing"),
                waits,
                "{kind} {reason} {after}"
            );
            // If the operator does not wait, it either resizes the other pods first or replaces
            // this pod.
            let goes_on = !rolled.is_empty() || !targets(&plan, StepName::Resize).is_empty();
            assert_eq!(goes_on, !waits, "{kind} {reason} {after}: {reasons:?}");
        }
    }

    #[test]
    fn less_memory_is_taken_only_from_a_node_that_could_leave() {
        let mut world = limited();
        limit(&mut world, "512Mi");
        let plan = world.plan();
        for planned in &plan.actions {
            world.act(&planned.action);
        }
        world.mute.push("ring-c-0".to_owned());
        world.tick();
        assert!(targets(&world.plan(), StepName::Resize).is_empty());
        assert!(world.reasons().contains(&"OtherNodeDown"));
        world.mute.clear();
        world.settle();
        assert_eq!(has(&world, "ring-a-0"), Some(GIB / 2));
    }
}
