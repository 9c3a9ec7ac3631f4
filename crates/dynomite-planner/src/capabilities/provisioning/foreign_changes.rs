//! Applies a Kubernetes object, and handles fields that users or other controllers change too.
//!
//! ```text
//! the wanted object has changed                 -> it is applied
//! somebody has changed a field of the operator  -> it is applied again, and an Event says what to change instead
//! the field is changed back, at once or always  -> it is left to the other party, with one Event
//! ```

use std::collections::BTreeMap;

use dynomite_api::annotations::{ANNOTATION_APPLIED_HASH, ANNOTATION_RESTARTED_AT};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use serde::Serialize;

use super::drift::{self, FieldDifference};
use crate::observed::CONTEST_LOST;
use crate::observed::ownership::obstacle;
use crate::plan::{Action, Object, Pass, Step, warn_once};
use crate::reason;
use crate::spec::{Cluster, ObjectKind};
use crate::wait::Wait;

/// Applies an object, unless the existing object already matches or belongs to somebody else.
pub(crate) fn ensure<T: Serialize + Resource>(
    pass: &Pass<'_>,
    step: &mut Step,
    wanted: T,
    all_seen: &BTreeMap<String, T>,
    object: fn(T) -> Object,
) {
    let Some(seen) = all_seen.get(&wanted.name_any()) else {
        step.apply(object(wanted), "it is missing");
        return;
    };
    let object = object(wanted);
    if let Some(wait) = obstacle(pass.cluster, object.kind(), seen.meta()) {
        step.wait(wait);
    } else if seen.meta().deletion_timestamp.is_some() {
        step.wait(Wait::PreviousOwner {
            kind: object.kind(),
            name: object.name().to_owned(),
        });
    } else {
        repair(pass, step, object, seen);
    }
}

fn repair<T: Serialize + Resource>(pass: &Pass<'_>, step: &mut Step, object: Object, seen: &T) {
    let target = format!("{} {}", object.kind().name(), object.name());
    let contested = pass.observed.replies.contested.get(&target);
    let lost = |d: &FieldDifference| {
        let contest = contested.and_then(|fields| fields.get(&d.field));
        contest.is_some_and(|contest| contest.times >= CONTEST_LOST)
    };
    let (left, mut ours): (Vec<_>, Vec<_>) = drift::differences(&object, seen)
        .into_iter()
        .partition(lost);
    let said = hash(object.metadata()) == hash(seen.meta());
    if said {
        // Do not revert the annotation of `kubectl rollout restart`, because the operator honours
        // it.
        ours.retain(|d| !d.field.ends_with(ANNOTATION_RESTARTED_AT));
    }
    if ours.is_empty() {
        for d in left {
            let message = format!(
                "{target}: something in this Kubernetes cluster, such as a policy or another controller, sets {} to {:?} again and again, and the operator wants {:?}: it is left as it is. {}",
                d.field,
                d.seen,
                d.ours,
                advice_for(pass.cluster, &object, &d)
            );
            warn_once(pass, step, reason::FIELD_LEFT_TO_OTHERS, message);
        }
        return;
    }
    if !said {
        step.apply(object, "it differs from what it should be");
        return;
    }
    let changes: Vec<String> = ours
        .iter()
        .map(|d| format!("{} from {:?} to {:?}", d.field, d.ours, d.seen))
        .collect();
    let advice = advice_for(pass.cluster, &object, &ours[0]);
    let message = format!(
        "{target}: somebody changed {}, which is reverted. {advice}",
        changes.join(", ")
    );
    let why = "somebody else has changed it";
    step.apply(object, why);
    step.act(Action::warning(reason::CHANGE_TAKEN_BACK, message), why);
}

fn hash(metadata: &ObjectMeta) -> Option<&String> {
    metadata.annotations.as_ref()?.get(ANNOTATION_APPLIED_HASH)
}

/// Advice for somebody who has edited one of the operator's objects by hand: what to change
/// instead.
fn advice_for(cluster: &Cluster, object: &Object, difference: &FieldDifference) -> String {
    let (name, namespace) = (&cluster.id.name, &cluster.id.namespace);
    let field = difference.field.as_str();
    if object.kind() == ObjectKind::Service && object.name() == name {
        return format!(
            "Type, labels, annotations and address families are set in spec.service: kubectl edit dyn {name} --namespace {namespace}. For other ports or pods, create a Service of your own"
        );
    }
    if object.kind() != ObjectKind::StatefulSet {
        return format!(
            "For settings that the DynomiteCluster lacks, create an object of your own: \
             {} belongs to ring {name}",
            object.name()
        );
    }
    if field == "spec.replicas" {
        return format!(
            "The number of nodes is spec.nodesPerRack, and keys must move when it changes: kubectl scale dyn {name} --namespace {namespace} --replicas=N{}",
            surplus_claims(cluster, object, difference)
        );
    }
    let container = [("[store]", "store"), ("[dynomite]", "dynomite")]
        .into_iter()
        .find(|(element, _)| field.contains(element));
    let wanted = match container {
        Some((_, part)) if field.rsplit('.').next() == Some("image") => {
            format!("spec.{part}.image")
        }
        Some((_, part)) if field.contains(".resources") => format!("spec.{part}.resources"),
        _ if field.contains("[sidecar].resources") => "spec.pod.sidecarResources".to_owned(),
        _ => "the corresponding field".to_owned(),
    };
    format!(
        "To change it, change {wanted} of the DynomiteCluster: kubectl edit dyn {name} --namespace {namespace}"
    )
}

/// Advice on deleting the volume claims that may be left after somebody scaled a `StatefulSet` up
/// by hand. Empty if there are none.
fn surplus_claims(cluster: &Cluster, object: &Object, difference: &FieldDifference) -> String {
    let count = |text: &str| text.parse::<usize>().unwrap_or_default();
    let (ours, theirs) = (count(&difference.ours), count(&difference.seen));
    // List at most eight claims.
    let names: Vec<String> = (ours..theirs.min(ours + 8))
        .map(|ordinal| Cluster::claim_name(&Cluster::pod_of_set(object.name(), ordinal)))
        .collect();
    if names.is_empty() || !cluster.has_volumes() {
        return String::new();
    }
    format!(
        ". If you keep the size instead, empty volume claims may stay behind: kubectl delete pvc {} --namespace {}",
        names.join(" "),
        cluster.id.namespace
    )
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::apps::v1::StatefulSet;
    use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

    use super::*;
    use crate::fake_cluster::{FakeCluster, targets};
    use crate::observed::Contest;
    use crate::plan::{self, Planned, StepName};

    fn set(world: &mut FakeCluster) -> &mut StatefulSet {
        let set = world.observed.stateful_sets.get_mut("ring-a");
        set.expect("it is there")
    }

    fn told(world: &FakeCluster) -> Vec<(&'static str, String)> {
        let actions = world.plan().actions.into_iter();
        let event = |planned: Planned| match planned.action {
            Action::Event {
                reason, message, ..
            } => Some((reason, message)),
            _ => None,
        };
        actions.filter_map(event).collect()
    }

    #[test]
    fn a_manual_edit_is_reverted_and_the_event_names_the_right_field() {
        type Hand = fn(&mut StatefulSet);
        let table: [(Hand, &[&str]); 3] = [
            (
                |set| set.spec.as_mut().expect("a spec").replicas = Some(2),
                &["spec.nodesPerRack", "kubectl delete pvc data-ring-a-1"],
            ),
            (
                |set| {
                    let template = &mut set.spec.as_mut().expect("a spec").template;
                    let pod = template.spec.as_mut().expect("a pod");
                    pod.containers[0].image = Some("valkey:9".to_owned());
                },
                &["spec.store.image", "valkey:9"],
            ),
            (
                |set| set.spec.as_mut().expect("a spec").min_ready_seconds = Some(9),
                &["spec.minReadySeconds", "kubectl edit dyn ring"],
            ),
        ];
        for (hand, words) in table {
            let mut world = FakeCluster::settled(3, 1);
            hand(set(&mut world));
            let (reason, message) = told(&world).remove(0);
            assert_eq!(reason, "ChangeTakenBack");
            for word in words {
                assert!(message.contains(word), "{word}: {message}");
            }
            world.settle();
            assert!(told(&world).is_empty());
        }
    }

    /// Simulates an admission policy that always overrides the engine's CPU request.
    fn policy(world: &mut FakeCluster) {
        let template = &mut set(world).spec.as_mut().expect("a spec").template;
        let pod = template.spec.as_mut().expect("a pod");
        let resources = pod.containers[1].resources.as_mut().expect("some");
        let requests = resources.requests.as_mut().expect("some");
        requests.insert("cpu".to_owned(), Quantity("100m".to_owned()));
    }

    #[test]
    fn a_field_that_somebody_else_decides_is_named_once_and_the_rest_goes_on() {
        let mut world = FakeCluster::settled(3, 1);
        policy(&mut world);
        let field = "spec.template.spec.containers[dynomite].resources.requests.cpu";
        for (times, writes) in [(0, 2), (CONTEST_LOST - 1, 2), (CONTEST_LOST, 1)] {
            let at = world.now;
            let fields = [(field.to_owned(), Contest { times, at })].into();
            let contested = &mut world.observed.replies.contested;
            contested.insert("StatefulSet ring-a".to_owned(), fields);
            let plan = world.plan();
            let targets = targets(&plan, StepName::Provision);
            assert_eq!(targets.len(), writes, "{times}: {targets:?}");
        }
        let (reason, message) = told(&world).remove(0);
        assert_eq!(reason, "FieldLeftToOthers");
        assert!(
            message.contains(field) && message.contains("100m"),
            "{message}"
        );
        let digest = plan::event_digest(reason, &message);
        world.observed.replies.written_events.insert(digest);
        assert!(world.plan().actions.is_empty(), "it is told once");
        assert!(world.reasons().is_empty(), "the ring is as declared");
        // Other changes to the spec still reach the pods.
        let before = world.uids();
        world.edit(|spec| spec.store.image = "store:2".to_owned());
        for _ in 0..40 {
            world.pass();
            policy(&mut world);
        }
        assert!(world.uids().iter().all(|uid| !before.contains(uid)));
    }

    #[test]
    fn kubectl_rollout_restart_is_heeded() {
        for asked_before in [false, true] {
            let mut world = FakeCluster::settled(3, 2);
            let key = ANNOTATION_RESTARTED_AT.to_owned();
            if asked_before {
                let mark = (key.clone(), "2026-01-01T00:00:00Z".to_owned());
                world.resource.metadata.annotations = Some([mark].into());
                world.settle();
            }
            let before = world.uids();
            let set = set(&mut world);
            let template = &mut set.spec.as_mut().expect("a spec").template;
            let annotations = template.metadata.as_mut().map(|m| &mut m.annotations);
            let annotations = annotations.expect("metadata").get_or_insert_default();
            annotations.insert(key.clone(), "2026-02-01T00:00:00Z".to_owned());
            set.metadata.generation = set.metadata.generation.map(|generation| generation + 1);
            world.tick();
            world.settle();
            let after = world.uids();
            let stayed = after.iter().filter(|uid| before.contains(uid)).count();
            assert_eq!(stayed, 4, "the pods of one rack are others");
        }
    }
}
