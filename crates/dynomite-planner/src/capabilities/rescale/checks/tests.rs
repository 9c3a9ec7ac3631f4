//! Tests that each refusal of a rescale says what to do, leaves the ring as it is, and clears once
//! that advice is followed.

use dynomite_api::annotations::ANNOTATION_SKIP_CHECKS;
use dynomite_api::contract::NodeReport;
use dynomite_api::crd::{ConditionType, RescaleStatus, condition};
use kube::ResourceExt;
use serde_json::{from_value, json};

use super::*;
use crate::fake_cluster::{Engines, FakeCluster, resource};
use crate::observed::{Seen, TrialVerdict};
use crate::plan::StepName;

fn scaled(from: u32, to: u32) -> FakeCluster {
    let mut world = FakeCluster::new(resource(3, from));
    world.engines = Some(Engines::default());
    world.settle();
    world.edit(|spec| spec.nodes_per_rack = to);
    world
}

fn edit_reports(world: &mut FakeCluster, edit: impl Fn(&mut NodeReport)) {
    for report in world.observed.reports.values_mut() {
        if let Seen::Known(report) = report {
            edit(report);
        }
    }
}

fn begins(world: &FakeCluster) -> bool {
    world
        .plan()
        .actions
        .iter()
        .any(|it| it.step == StepName::Rescale && matches!(it.action, Action::Apply(_)))
}

#[track_caller]
fn assert_refused(world: &mut FakeCluster, expected: &str, words: &[&str]) {
    assert!(!begins(world));
    world.publish(&world.plan());
    let status = world.resource.status.as_ref().expect("a status");
    let RescaleStatus {
        reason,
        message,
        from,
        ..
    } = status.rescale.as_ref().expect("a change");
    assert_eq!(
        (reason.as_str(), status.nodes_per_rack),
        (expected, Some(*from)),
        "{message}"
    );
    assert!(words.iter().all(|it| message.contains(it)), "{message}");
    assert_eq!(holds(world, ConditionType::Stalled), Some(true));
    assert_eq!(holds(world, ConditionType::Rescaled), Some(false));
}

#[test]
fn a_ring_with_a_refused_size_is_available_but_not_ready() {
    let mut world = scaled(1, 2);
    assert_refused(&mut world, "KeysWouldSeparate", &[]);
    assert_eq!(holds(&world, ConditionType::Available), Some(true));
    assert_eq!(holds(&world, ConditionType::Ready), Some(false));
    world.edit(|spec| spec.nodes_per_rack = 1);
    world.settle();
    assert_eq!(holds(&world, ConditionType::Ready), Some(true));
}

fn holds(world: &FakeCluster, of: ConditionType) -> Option<bool> {
    Some(condition(&world.resource.status.as_ref()?.conditions, of)?.status == "True")
}

fn name_home(world: &mut FakeCluster) {
    world.edit(|spec| spec.home = from_value(json!({"datacenter": "dc1"})).expect("a home"));
}

#[test]
fn a_ring_that_cannot_move_keys_is_told_another_way() {
    type Change = fn(&mut FakeCluster);
    let table: [(Change, [&str; 2]); 4] = [
        (
            |world| world.edit(|spec| spec.consistency.order = Some(WriteOrder::Classical)),
            ["classical", "backup"],
        ),
        (
            |world| world.name_home("dc1", 1, false),
            ["has a home", "--with"],
        ),
        (
            |world| {
                edit_reports(world, |it| {
                    it.engine.as_mut().expect("an engine").order = None;
                });
            },
            ["Netflix", "backup"],
        ),
        (
            |world| edit_reports(world, |it| it.features.clear()),
            ["sidecar", "Upgrade"],
        ),
    ];
    for (change, words) in table {
        let mut world = scaled(2, 3);
        assert!(begins(&world));
        change(&mut world);
        assert_refused(&mut world, "RescaleUnsupported", &words);
    }
}

#[test]
fn leaving_one_node_needs_consent() {
    let mut world = scaled(1, 2);
    assert_refused(
        &mut world,
        "KeysWouldSeparate",
        &["start is 0", "allowSeparateKeys"],
    );
    edit_reports(&mut world, |report| {
        let facts = report
            .engine
            .as_mut()
            .and_then(|it| it.order.as_mut()?.rescale.as_mut());
        // Simulate an engine of an older release, which includes key names in its example request.
        facts.expect("facts").separable =
            from_value(json!({"count": 1234, "example": "RENAME a b"})).expect("a count");
    });
    assert_refused(
        &mut world,
        "KeysWouldSeparate",
        &[
            "at least 3000",
            "was RENAME, and `kubectl dynomite obstacles ring",
        ],
    );
    world.edit(|spec| spec.rescale.get_or_insert_default().allow_separate_keys = true);
    assert!(begins(&world));
}

#[test]
fn the_data_must_fit_into_fewer_nodes() {
    let filled = |to, used_mib: u64, max_mib: u64| {
        let mut world = scaled(2, to);
        edit_reports(&mut world, |report| {
            let store = report.store.as_mut().expect("a store");
            (store.used_memory_bytes, store.max_memory_bytes) = (used_mib << 20, max_mib << 20);
        });
        world
    };
    assert!(begins(&filled(1, 440, 1000)));
    assert!(begins(&filled(3, 2000, 1000)), "an overfull ring may grow");
    assert_refused(
        &mut filled(1, 3000, 0),
        "SizeDoesNotFit",
        &["6000Mi", "13Gi", "has 10Gi"],
    );
    let mut world = filled(1, 460, 1000);
    assert_refused(
        &mut world,
        "SizeDoesNotFit",
        &["920Mi", "1000Mi", "limits.memory to 1600Mi"],
    );
    let generation = world.cluster().generation.to_string();
    world
        .resource
        .annotations_mut()
        .insert(ANNOTATION_SKIP_CHECKS.to_owned(), generation);
    assert!(begins(&world));
}

#[test]
fn the_first_group_needs_room_for_its_databases_beside_its_new_range() {
    let mut world = scaled(3, 2);
    // The first shard takes over a key range from another shard. 700 of its 800 MiB are in
    // databases that cannot move.
    world.edit(|spec| {
        for rack in &mut spec.racks {
            rack.tokens = from_value(json!([667_601_848, 2_815_085_496_u32])).expect("tokens");
        }
    });
    let mut fill = |other_keys| {
        edit_reports(&mut world, |report| {
            let store = report.store.as_mut().expect("a store");
            (store.keys, store.other_keys) = if report.node.ends_with("-0") {
                (800, other_keys)
            } else {
                (300, 0)
            };
            (store.used_memory_bytes, store.max_memory_bytes) = (store.keys << 20, 1000 << 20);
        });
        begins(&world)
    };
    assert!(fill(0) && !fill(700));
    assert_refused(&mut world, "SizeDoesNotFit", &["1100Mi"]);
}

#[test]
fn refused_pods_are_tried_again() {
    let mut world = scaled(2, 4);
    world.observed.replies.trials.get_or_insert_default();
    world.judge = |_| TrialVerdict::Refused {
        why: "no room".to_owned(),
        remedy: "Add a node".to_owned(),
    };
    let tried = world
        .pass()
        .actions
        .into_iter()
        .find_map(|it| match it.action {
            Action::TryGrowth(growth) => Some((growth.pods.len(), growth.ordinals, growth.claims)),
            _ => None,
        });
    assert_eq!(tried, Some((3, 2..4, 6)));
    assert_refused(
        &mut world,
        "SizeDoesNotFit",
        &["no room. Add a node", "skip-checks"],
    );
    world.judge = |_| TrialVerdict::Comes(None);
    world.now += DRY_RUN_TTL;
    world.pass();
    assert!(begins(&world));
}

#[test]
fn a_refused_size_stops_neither_repairs_nor_rolls() {
    let mut world = scaled(1, 2);
    assert_eq!(holds(&world, ConditionType::Rescaled), None);
    let before = world.uids();
    world.crash_store("ring-b-0");
    world.edit(|spec| spec.pod.termination_grace_period_seconds += 1);
    for _ in 0..80 {
        world.pass();
    }
    assert!(world.uids().iter().all(|it| !before.contains(it)));
    assert_eq!(
        world.resource.status.as_ref().expect("a status").nodes,
        "3/3"
    );
    assert_refused(&mut world, "KeysWouldSeparate", &[]);
    world.edit(|spec| spec.nodes_per_rack = 1);
    world.settle();
    assert_eq!(holds(&world, ConditionType::Rescaled), Some(true));
}

#[test]
fn the_status_follows_an_accepted_change_and_a_home_waits_for_its_end() {
    let mut world = scaled(2, 3);
    let mut moves = Vec::new();
    world.pass();
    name_home(&mut world);
    assert!(world.reasons().contains(&reason::HOME_HELD_BACK));
    for _ in 0..200 {
        world.pass();
        assert_eq!(holds(&world, ConditionType::Available), Some(true));
        let Some(change) = &world.resource.status.as_ref().expect("a status").rescale else {
            break;
        };
        let sixths =
            |it: dynomite_api::crd::MoveStatus| it.end.0.wrapping_sub(it.after.0) / 715_000_000;
        moves.extend(
            change
                .moving
                .map(|it| (change.moves_left, it.target, sixths(it))),
        );
    }
    moves.dedup();
    assert_eq!(moves, [(2, 2, 1), (1, 2, 1)]);
    let status = world.resource.status.as_ref().expect("a status");
    assert_eq!((status.ranges.len(), status.nodes_per_rack), (3, Some(3)));
    assert_eq!(holds(&world, ConditionType::Rescaled), Some(true));
    assert!(world.in_pass(|pass| pass.ring.home.desired().is_some()));
}

#[test]
fn an_annotation_runs_the_checks_of_a_size_and_changes_nothing() {
    let mut world = scaled(1, 1);
    let key = dynomite_api::annotations::ANNOTATION_CHECK_SIZE.to_owned();
    world.resource.annotations_mut().insert(key, "2".to_owned());
    for reason in ["KeysWouldSeparate", "SizeFits"] {
        (0..5).for_each(|_| drop(world.pass()));
        let status = world.resource.status.as_ref().expect("a status");
        let told = status.plan.iter().find(|it| it.reason == reason);
        assert!(
            told.is_some_and(|it| it.message.contains("nodesPerRack 2 ")),
            "{:?}",
            status.plan
        );
        assert_eq!(holds(&world, ConditionType::Stalled), Some(false));
        assert!(!begins(&world));
        world.edit(|spec| {
            spec.rescale = from_value(json!({"allowSeparateKeys": true})).expect("a field");
        });
    }
}
