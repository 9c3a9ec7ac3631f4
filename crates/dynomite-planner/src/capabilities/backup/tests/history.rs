//! Tests what the operator tells the nodes about the ring's last backup.

use dynomite_api::contract::{LastRun, RunStatus};

use super::*;

/// The last backup according to the nodes' configuration. Checks that it is the same on all nodes.
fn told(world: &FakeCluster) -> Option<LastRun> {
    let documents = world.lives.values().flat_map(|life| &life.desired);
    let mut all: Vec<_> = documents.map(|it| it.history.backup).collect();
    all.dedup();
    assert_eq!(all.len(), 1, "{all:?}");
    all[0]
}

fn status(world: &FakeCluster) -> Option<RunStatus> {
    told(world).map(|run| run.status)
}

#[test]
fn every_node_learns_each_outcome_and_no_pod_is_replaced() {
    let mut world = with_backups(3, 2);
    let pods = world.uids();
    assert_eq!(told(&world), None);
    ask_for(&mut world, "good");
    world.pass();
    assert_eq!(status(&world), Some(RunStatus::Pending));
    let end = until_ended(&mut world, "good").completed_at;
    world.settle();
    assert_eq!(status(&world), Some(RunStatus::Completed));
    assert_eq!(told(&world).map(|run| Time(run.time)), end);

    world.storage.failing = world.lives.keys().map(|it| (it.clone(), false)).collect();
    ask_for(&mut world, "bad");
    world.pass();
    assert_eq!(status(&world), Some(RunStatus::Pending));
    until_ended(&mut world, "bad");
    world.settle();
    assert_eq!(status(&world), Some(RunStatus::Unsuccessful));
    assert_eq!(world.plan().actions, []);
    assert_eq!(world.uids(), pods);
}

#[test]
fn the_outcome_outlasts_its_object_and_reaches_a_new_pod() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "good");
    until_ended(&mut world, "good");
    world.settle();
    let before = told(&world);
    world.observed.backups.clear();
    world.kill("ring-a-0");
    world.settle();
    assert!(before.is_some() && told(&world) == before);
}

#[test]
fn a_cancelled_backup_does_not_stay_pending() {
    let mut world = with_backups(3, 1);
    world.storage.endless = world.lives.keys().cloned().collect();
    ask_for(&mut world, "endless");
    for _ in 0..5 {
        world.pass();
    }
    assert_eq!(status(&world), Some(RunStatus::Pending));
    world.now += SignedDuration::from_secs(3);
    delete(&mut world, "endless");
    let cancelled = world.observed.backups["endless"]
        .metadata
        .deletion_timestamp
        .clone();
    world.settle();
    assert_eq!(status(&world), Some(RunStatus::Unsuccessful));
    assert_eq!(told(&world).map(|run| Time(run.time)), cancelled);
}

#[test]
fn a_released_sidecar_gets_no_document_for_the_history() {
    let mut world = with_backups(3, 1);
    ask_for(&mut world, "good");
    until_ended(&mut world, "good");
    world.settle();
    for report in world.observed.reports.values_mut() {
        if let Seen::Known(report) = report {
            report.desired.as_mut().expect("a document").history = None;
        }
    }
    assert_eq!(world.plan().actions, []);
}
