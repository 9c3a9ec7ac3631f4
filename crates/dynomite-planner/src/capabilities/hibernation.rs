//! Stops all pods of a ring for `spec.hibernated`, and starts them again.
//!
//! All racks are scaled to zero together. Each node finishes its requests, saves its data and
//! records its last write. At the next start, the module `recovery` lets the freshest replica of
//! each token serve. The rest of the reconcile is skipped while the ring is stopped, because it
//! would mistake the missing pods for a failure.
//!
//! When the ring starts again, a rack keeps its old pod template until its nodes have proven their
//! data. Nodes that start together are all `Failed` for a while, because none can copy from
//! another. With a new template, a roll would replace all these failed pods without any check.

use dynomite_api::annotations::ANNOTATION_STOPPED;
use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;

use crate::observed::is_ours;
use crate::plan::{Object, Pass, Plan, Step};
use crate::ring::Node;
use crate::safety::{Change, GivenUp};
use crate::spec::ObjectKind;
use crate::turns::racks::{STOPPED, WAKING, is_stopped, is_waking};
use crate::wait::{Notice, Wait};
use crate::{objects, reason, safety};

pub(crate) fn hibernate(pass: &Pass<'_>) -> Step {
    let sets = pass.observed.stateful_sets.values();
    let sets: Vec<&StatefulSet> = sets
        .filter(|set| is_ours(pass.cluster, ObjectKind::StatefulSet, &set.metadata))
        .filter(|set| set.metadata.deletion_timestamp.is_none())
        .collect();
    if pass.cluster.spec.hibernated {
        stop(pass, &sets)
    } else {
        start(pass, &sets)
    }
}

/// Finds the entry in the plan's `waits` which reports that the ring is stopping or has stopped for
/// hibernation.
pub(crate) fn wait(plan: &Plan) -> Option<&Wait> {
    let mut waits = plan.waits.iter().map(|waiting| &waiting.wait);
    waits.find(|wait| matches!(wait.reason(), reason::HIBERNATING | reason::HIBERNATED))
}

fn stop(pass: &Pass<'_>, sets: &[&StatefulSet]) -> Step {
    let mut step = Step::default();
    // Skip the safety checks once one rack has stopped. The other racks must then stop too,
    // whatever their nodes report.
    let has_begun = sets.iter().any(|set| is_stopped(set));
    if !has_begun {
        match may_stop(pass) {
            Ok(given_up) => step.give_up(pass, given_up),
            Err(notice) => {
                step.wait(notice);
                return step;
            }
        }
    }
    for set in sets {
        if !is_stopped(set) || set.spec.as_ref().and_then(|spec| spec.replicas) != Some(0) {
            step.apply(scaled(pass, set, 0), "spec.hibernated is true");
        }
    }
    let has_pods = pass.ring.all().any(|node| node.pod.is_some());
    let stuck = pass.ring.all().find_map(|node| {
        Some((
            &node.name,
            node.silence.as_ref().filter(|_| node.host_is_down)?,
        ))
    });
    step.wait(if let Some((name, cause)) = stuck {
        Notice::waits(reason::HIBERNATING, format!("pod {name} cannot stop: {}", cause.message))
    } else if has_pods || !step.actions.is_empty() {
        Notice::waits(reason::HIBERNATING, "the nodes save their data and stop, because spec.hibernated is true")
    } else {
        Notice::waits(reason::HIBERNATED, "all pods have stopped, and the volumes keep the data: set spec.hibernated to false to start the ring")
    });
    step.stop = true;
    step
}

/// Scales the stopped racks up again. This includes a rack that was removed from the spec
/// meanwhile, because it may have the newest writes.
fn start(pass: &Pass<'_>, sets: &[&StatefulSet]) -> Step {
    let mut step = Step::default();
    for set in sets.iter().filter(|set| is_stopped(set)) {
        step.apply(
            scaled(pass, set, pass.ring.tokens.by_ordinal.len()),
            "spec.hibernated is false",
        );
        step.stop = true;
    }
    step
}

/// Why a rack that is waking from hibernation must not get the changed pod template of `wanted`
/// yet.
pub(crate) fn delays_template(pass: &Pass<'_>, rack: &str, wanted: &StatefulSet) -> Option<Notice> {
    let nodes = || pass.ring.of_rack(rack);
    let set = nodes().find_map(|node| node.set)?;
    let is_edited = is_waking(set) && objects::changes_template(set, wanted);
    // Let a crashing node get the new template at once, because the edit may be the fix. That does
    // not apply to a pod that Kubernetes cannot start, for example for lack of machines, because
    // that often clears by itself.
    let crashes = |node: &Node<'_>| node.cannot_serve() && node.blocker.is_none();
    if !is_edited || nodes().any(crashes) || pass.cluster.skips_checks() {
        return None;
    }
    // If the rack has grown, ignore its new nodes, because they get their pods only together with
    // the new template.
    let pods = usize::try_from(set.spec.as_ref()?.replicas?).ok()?;
    let node =
        nodes().find(|node| node.ordinal < pods && !node.proven() && !node.waits_for_gate())?;
    let message = format!(
        "rack {rack} gets the changed pods when node {} has started. If it cannot start without the change: {}",
        node.name,
        pass.cluster.skip_checks_command()
    );
    Some(Notice::waits(reason::CHECKING_CHANGE, message))
}

fn may_stop(pass: &Pass<'_>) -> Result<Vec<GivenUp>, Notice> {
    obstacle(pass).map_or(Ok(()), Err)?;
    let verdict = safety::may_give_up_any(pass.cluster, pass.ring, Change::Hibernation, pass.now);
    verdict.map_err(|refusal| {
        let message = format!("the ring does not hibernate yet: {refusal}");
        Notice::waits(reason::HIBERNATION_WAITS, message)
    })
}

/// Why the ring must not stop yet. A node that is down does not block hibernation: its volume stays
/// as it is.
fn obstacle(pass: &Pass<'_>) -> Option<Notice> {
    let (cluster, observed) = (pass.cluster, pass.observed);
    if !cluster.persistent() {
        let message =
            "a ring without persistence would lose all its data: set spec.hibernated to false";
        return Some(Notice::asks_person(reason::HIBERNATION_WAITS, message));
    }
    let goal = if let Some(restore) = pass.underway.restore() {
        format!("DynomiteRestore {} has ended", restore.name_any())
    } else if let Some(backup) = pass.underway.backup() {
        format!("DynomiteBackup {} has ended", backup.name_any())
    } else if observed.scratch.is_some() {
        "the verification of a backup has ended".to_owned()
    } else {
        pass.ring.all().find_map(|node| {
            let name = &node.name;
            if node.pod.is_some() && node.set.is_none() {
                Some(format!("node {name} has its StatefulSet again"))
            } else if safety::survives_restart(cluster, node).is_err() {
                Some(format!(
                    "node {name} has restarted with the new store.persistence"
                ))
            } else if node.proven() && node.has_unreliable_files() {
                Some(format!(
                    "node {name} has intact files again: its findings say what it needs"
                ))
            } else {
                let is_unsaved = node.proven() && !node.heard()?.proof.before;
                is_unsaved.then(|| format!("node {name} has saved the data that it copied"))
            }
        })?
    };
    Some(Notice::waits(
        reason::HIBERNATION_WAITS,
        format!("the ring hibernates when {goal}"),
    ))
}

/// A copy of the `StatefulSet` that is scaled to `pods`. Its pod template is unchanged, so that a
/// change of the spec never reaches all pods at once and unchecked.
fn scaled(pass: &Pass<'_>, set: &StatefulSet, pods: usize) -> Object {
    let mut annotations = set.annotations().clone();
    let mark = if pods == 0 { STOPPED } else { WAKING };
    annotations.insert(ANNOTATION_STOPPED.to_owned(), mark.to_owned());
    Object::StatefulSet(objects::seal(StatefulSet {
        metadata: ObjectMeta {
            uid: set.uid(),
            labels: set.metadata.labels.clone(),
            annotations: Some(annotations),
            ..objects::owned(pass.cluster, set.name_any(), None)
        },
        spec: set.spec.clone().map(|spec| StatefulSetSpec {
            replicas: i32::try_from(pods).ok(),
            ..spec
        }),
        status: None,
    }))
}

#[cfg(test)]
mod tests {
    use dynomite_api::annotations::ANNOTATION_SKIP_CHECKS;
    use dynomite_api::contract::{Account, FINDING_STORE_CRASHING, NodePhase, Persistence, Source};
    use dynomite_api::crd::{ClusterPhase, ConditionType, condition};
    use serde_json::json;

    use super::*;
    use crate::fake_cluster::{FakeCluster, targets};
    use crate::observed::Seen;
    use crate::plan::StepName;
    use crate::turns::racks::mark;

    fn phase(world: &FakeCluster) -> Option<ClusterPhase> {
        world.resource.status.as_ref()?.phase
    }

    fn hibernate(world: &mut FakeCluster) {
        world.edit(|spec| spec.hibernated = true);
        world.pass();
        assert_eq!(phase(world), Some(ClusterPhase::Hibernating));
        for pod in world.observed.pods.clone().keys() {
            world.kill(pod);
        }
        assert_eq!(world.pass().actions, []);
        assert_eq!(phase(world), Some(ClusterPhase::Hibernated));
        assert!(world.observed.pods.is_empty());
    }

    #[test]
    fn a_ring_comes_back_with_its_data_and_needs_no_person() {
        for (racks, nodes) in [(1, 1), (2, 1), (3, 2)] {
            let mut world = FakeCluster::settled(racks, nodes);
            // Each node records its last write as it stops. The last rack stops last, so it has
            // more writes.
            let last_rack = &world.resource.spec.racks[racks - 1].name;
            for (name, life) in &mut world.lives {
                life.keys = if name.starts_with(&format!("ring-{last_rack}")) {
                    7
                } else {
                    6
                };
                let writes = Source {
                    last: life.keys,
                    ..Source::default()
                };
                life.served_until = Some(world.now);
                life.account = Some(Account {
                    since: Some(life.since),
                    at: world.now,
                    complete: true,
                    written: None,
                    keys: life.keys,
                    received: Some([("x".to_owned(), writes)].into_iter().collect()),
                });
            }
            let claims = world.observed.claims.clone();
            hibernate(&mut world);
            let status = world.resource.status.clone().expect("a status");
            for of in [
                ConditionType::Ready,
                ConditionType::Available,
                ConditionType::Reconciling,
            ] {
                let found = condition(&status.conditions, of).expect("a condition");
                assert_eq!(
                    (&*found.status, &*found.reason),
                    ("False", reason::HIBERNATED)
                );
            }
            world.now += jiff::SignedDuration::from_hours(24 * 30);
            world.edit(|spec| spec.hibernated = false);
            world.settle();
            assert_eq!(phase(&world), Some(ClusterPhase::Ready));
            assert!(world.lives.values().all(|life| life.keys == 7));
            assert_eq!(world.observed.claims, claims);
        }
    }

    #[test]
    fn the_ring_starts_as_it_stopped_whatever_was_edited_meanwhile() {
        let mut world = FakeCluster::settled(4, 1);
        let pods = |world: &FakeCluster| -> Vec<_> {
            world
                .observed
                .pods
                .values()
                .map(|pod| pod.spec.clone())
                .collect()
        };
        let before = pods(&world);
        hibernate(&mut world);
        world.edit(|spec| {
            spec.store.image = "untried:1.0".to_owned();
            spec.racks.pop();
            spec.hibernated = false;
        });
        world.pass();
        assert_eq!(pods(&world), before);
    }

    /// A ring whose spec was edited during its hibernation, and that is starting again. Its nodes
    /// have no proof yet.
    fn edited_and_waking() -> FakeCluster {
        let mut world = FakeCluster::settled(3, 1);
        world.slow = world.observed.pods.keys().cloned().collect();
        hibernate(&mut world);
        world.edit(|spec| {
            spec.pod.priority_class_name = Some("edited".to_owned());
            spec.hibernated = false;
        });
        world.pass();
        world
    }

    /// Simulates nodes that start together: their warm-ups fail until the operator chooses the
    /// freshest replica.
    fn fail_to_copy(world: &mut FakeCluster, outdated_settings: &[String]) {
        for _ in 0..8 {
            for report in world.observed.reports.values_mut() {
                if let Seen::Known(report) = report {
                    report.phase = NodePhase::Failed;
                    report.restart_required = outdated_settings.to_vec();
                    report.store_process.running = report.store.is_some();
                    report.engine_process.running = true;
                }
            }
            world.pass();
        }
    }

    fn edited_pods(world: &FakeCluster) -> usize {
        let specs = world.observed.pods.values().flat_map(|pod| &pod.spec);
        specs.filter(|it| it.priority_class_name.is_some()).count()
    }

    #[test]
    fn an_edit_waits_for_the_start_and_then_rolls_pod_by_pod() {
        let mut world = edited_and_waking();
        let woken = world.uids();
        fail_to_copy(&mut world, &["dynomite.timeout".to_owned()]);
        assert_eq!(world.uids(), woken);
        world.slow.clear();
        for _ in 0..40 {
            let plan = world.pass();
            world.accept_proposals(&plan);
            let proven = world.lives.values().filter(|it| it.proof.is_some());
            assert!(edited_pods(&world) == 0 || proven.count() >= 2);
        }
        assert_eq!(
            (edited_pods(&world), phase(&world)),
            (3, Some(ClusterPhase::Ready))
        );
        assert!(
            world
                .observed
                .stateful_sets
                .values()
                .all(|set| mark(set).is_none())
        );
    }

    #[test]
    fn an_edit_reaches_a_rack_that_crashes_without_it_and_a_person_can_force_it() {
        let mut world = edited_and_waking();
        world
            .broken
            .insert("ring-b-0".to_owned(), FINDING_STORE_CRASHING);
        fail_to_copy(&mut world, &[]);
        assert_eq!(edited_pods(&world), 1);
        let command = world.cluster().skip_checks_command();
        assert!(
            world
                .waits()
                .iter()
                .any(|it| it.message().contains(&command))
        );
        let generation = world.cluster().generation.to_string();
        world
            .resource
            .annotations_mut()
            .insert(ANNOTATION_SKIP_CHECKS.to_owned(), generation);
        fail_to_copy(&mut world, &[]);
        assert_eq!(edited_pods(&world), 3);
    }

    #[test]
    fn an_edit_does_not_wait_for_nodes_that_only_the_edit_brings() {
        let mut world = FakeCluster::settled(3, 2);
        let mut set = world.observed.stateful_sets["ring-a"].clone();
        set.annotations_mut()
            .insert(ANNOTATION_STOPPED.to_owned(), WAKING.to_owned());
        world.edit(|spec| spec.pod.termination_grace_period_seconds += 1);
        let mut edited = world.clone();
        edited.settle();
        let wanted = &edited.observed.stateful_sets["ring-a"];
        world.observed.pods.remove("ring-a-1");
        world.observed.reports.remove("ring-a-1");
        for (replicas, waits) in [(2, true), (1, false)] {
            set.spec.as_mut().expect("a spec").replicas = Some(replicas);
            world
                .observed
                .stateful_sets
                .insert("ring-a".to_owned(), set.clone());
            let delay = world.in_pass(|pass| delays_template(pass, "a", wanted));
            assert_eq!(delay.is_some(), waits, "{replicas} pods");
        }
    }

    #[test]
    fn a_ring_that_is_waking_can_hibernate_again() {
        hibernate(&mut edited_and_waking());
    }

    #[test]
    fn a_stop_that_was_interrupted_goes_on_despite_a_silent_node() {
        let mut world = FakeCluster::settled(3, 1);
        world.mute.push("ring-c-0".to_owned());
        world.tick();
        world.edit(|spec| spec.hibernated = true);
        world.act(&world.plan().actions[0].action);
        assert_eq!(
            targets(&world.plan(), StepName::Hibernate),
            ["StatefulSet ring-b", "StatefulSet ring-c"]
        );
    }

    #[test]
    fn no_pod_stops_while_data_or_work_would_be_lost() {
        type Cause = fn(&mut FakeCluster);
        let table: [(Cause, &str); 5] = [
            (
                |world| world.resource.spec.store.persistence = Some(Persistence::None),
                "lose all its data",
            ),
            (
                |world| world.resource.spec.store.persistence = Some(Persistence::Rdb),
                "new store.persistence",
            ),
            (
                |world| {
                    if let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-b-0") {
                        report.proof.before = false;
                    }
                },
                "ring-b-0 has saved",
            ),
            (
                |world| {
                    let backup = json!({"metadata": {"name": "b"}, "spec": {"cluster": "ring"},
                    "status": {"phase": "Running", "id": "b"}});
                    world.observed.backups.insert(
                        "b".to_owned(),
                        serde_json::from_value(backup).expect("a backup"),
                    );
                },
                "DynomiteBackup b",
            ),
            (
                |world| {
                    let restore = json!({"metadata": {"name": "r"},
                    "spec": {"cluster": "ring", "from": {"latest": true}}});
                    world.observed.restores.insert(
                        "r".to_owned(),
                        serde_json::from_value(restore).expect("a restore"),
                    );
                },
                "DynomiteRestore r",
            ),
        ];
        for (cause, words) in table {
            let mut world = FakeCluster::settled(3, 1);
            cause(&mut world);
            world.edit(|spec| spec.hibernated = true);
            let step = world.in_pass(super::hibernate);
            assert!(step.actions.is_empty() && !step.stop, "{words}");
            assert!(step.waits[0].message().contains(words), "{:?}", step.waits);
        }
    }
}
