//! Tests nodes whose state is unknown at the moment when a restore becomes final (commits) or
//! begins to roll back.

use super::trouble::ends;
use super::*;

fn give_up(world: &mut FakeCluster) {
    let restore = world.observed.restores.get_mut(NAME).expect("it is there");
    restore.spec.abort = true;
}

/// The restore is aborted during the load, while the loading node receives no new configuration or
/// is unreachable. So it is unknown which data the node ends up with.
#[test]
fn a_loader_that_may_not_know_that_it_is_to_stop_keeps_the_way_back_open() {
    for silent in [false, true] {
        let mut world = asked(3, 1);
        world.storage.slow_loads.insert("ring-a-0".to_owned());
        until(&mut world, RestorePhase::Loading);
        while world.lives["ring-a-0"].data != "half" {
            world.pass();
        }
        let names = if silent {
            &mut world.mute
        } else {
            &mut world.deaf
        };
        names.push("ring-a-0".to_owned());
        world.tick();
        give_up(&mut world);
        for passes in 0..20 {
            if passes == 10 {
                world.storage.slow_loads.clear();
            }
            world.pass();
            let what = format!("silent: {silent}, after {passes}");
            assert_eq!(phase(&world), RestorePhase::RollingBack, "{what}");
        }
        assert_eq!(world.lives["ring-a-0"].data, "new");
        (world.mute, world.deaf) = (Vec::new(), Vec::new());
        world.tick();
        assert_eq!(ends(&mut world, "told"), RestorePhase::RolledBack);
    }
}

/// The only replica was told to load the backup but has not begun. It still has its old data, and
/// has saved no copy of it.
#[test]
fn a_lone_node_that_was_not_touched_goes_back_to_what_it_never_left() {
    for crashes in [false, true] {
        let mut world = asked(1, 1);
        until(&mut world, RestorePhase::Loading);
        let saves = |world: &FakeCluster| {
            let report = world.lives["ring-a-0"].restore.as_ref();
            report.is_some_and(|report| report.state == RestoreState::Saving)
        };
        while !saves(&world) {
            world.pass();
        }
        if crashes {
            world.crash_store("ring-a-0");
        }
        give_up(&mut world);
        assert_eq!(ends(&mut world, "given up"), RestorePhase::RolledBack);
        assert!(!message(&world).contains("DataLost"), "{}", message(&world));
    }
}

/// The node is told to load the backup just as the restore is aborted, and misses the abort. It
/// still has its old data, but is about to replace it.
#[test]
fn a_lone_node_that_was_not_told_to_stop_has_not_kept_its_data_yet() {
    let mut world = asked(1, 2);
    until(&mut world, RestorePhase::Loading);
    world.kill("ring-a-0");
    world.pass();
    world.deaf.push("ring-a-1".to_owned());
    for _ in 0..6 {
        world.pass();
        assert_eq!(phase(&world), RestorePhase::RollingBack);
    }
    assert_eq!(world.lives["ring-a-1"].data, "new");
    world.deaf.clear();
    assert_eq!(ends(&mut world, "told"), RestorePhase::RolledBack);
    assert_eq!(data(&world), only("old"));
}

/// A node gets a new proof for its old data while other nodes load the backup. Once the restore is
/// final, that proof must not count as new data.
#[test]
fn old_data_that_is_proven_again_while_others_load_is_still_old() {
    for leaves in [false, true] {
        let mut world = asked(3, 1);
        world.storage.slow_loads.insert("ring-a-0".to_owned());
        until(&mut world, RestorePhase::Loading);
        if leaves {
            world.edit(|spec| {
                spec.racks.pop();
                spec.consistency = crate::fake_cluster::at_one();
            });
        }
        for _ in 0..5 {
            let plan = world.pass();
            check(&world, &plan);
        }
        assert_eq!(phase(&world), RestorePhase::Loading);
        let now = world.now;
        let life = world.lives.get_mut("ring-c-0").expect("it lives");
        assert!(life.proof.is_some() && life.data == "old");
        life.since = now;
        world.storage.slow_loads.clear();
        // The old data is neither served nor copied.
        for _ in 0..60 {
            let plan = world.pass();
            check(&world, &plan);
        }
        assert_eq!(phase(&world), RestorePhase::Completed);
        for name in ["ring-a-0", "ring-b-0"] {
            assert_eq!(world.lives[name].data, "new", "leaves: {leaves}");
        }
        let left = world
            .lives
            .get("ring-c-0")
            .filter(|life| life.proof.is_some());
        assert!(
            left.is_none_or(|life| life.data == "new"),
            "leaves: {leaves}"
        );
    }
}

/// A report of a finished load may be stale: the store may have lost the data since.
#[test]
fn a_node_that_says_that_it_has_loaded_and_has_no_proof_keeps_the_ring_from_the_commit() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Loading);
    let loaded = |world: &FakeCluster| {
        let report = world.lives["ring-a-0"].restore.as_ref();
        report.is_some_and(|report| matches!(report.state, RestoreState::Loaded { .. }))
    };
    while !loaded(&world) {
        world.pass();
    }
    let proof = world
        .lives
        .get_mut("ring-a-0")
        .and_then(|life| life.proof.take());
    world.tick();
    for _ in 0..10 {
        world.pass();
        assert_eq!(phase(&world), RestorePhase::Loading);
    }
    assert!(message(&world).contains("ring-a-0"), "{}", message(&world));
    world.lives.get_mut("ring-a-0").expect("it lives").proof = proof;
    assert_eq!(ends(&mut world, "proven"), RestorePhase::Completed);
}

/// A node loses its pod and its downloaded backup during the phase Holding. Another node downloads
/// the backup, and the restore continues instead of rolling back.
#[test]
fn staged_data_that_is_lost_before_the_load_is_staged_again() {
    let mut world = asked(3, 1);
    until(&mut world, RestorePhase::Holding);
    world.kill("ring-a-0");
    assert_eq!(ends(&mut world, "staged again"), RestorePhase::Completed);
}

/// One token has rolled back to its saved data and another has not. The empty replica of the first
/// token must copy that data without waiting for the second token.
#[test]
fn a_node_that_is_back_gives_copies_while_others_are_on_their_way() {
    let mut world = asked(2, 2);
    world.kill("ring-b-0");
    world.slow.push("ring-b-0".to_owned());
    world.storage.slow_loads.insert("ring-a-1".to_owned());
    until(&mut world, RestorePhase::Loading);
    while world.lives["ring-a-0"].data != "new" || world.lives["ring-a-1"].data != "half" {
        world.pass();
    }
    // The node does not receive the instruction to stop.
    world.deaf.push("ring-a-1".to_owned());
    world.slow.clear();
    give_up(&mut world);
    for _ in 0..20 {
        world.pass();
    }
    assert_eq!(phase(&world), RestorePhase::RollingBack);
    assert_eq!(world.lives["ring-a-0"].data, "old");
    let replica = &world.lives["ring-b-0"];
    assert!(replica.proof.is_some() && replica.data == "old");
    world.deaf.clear();
    assert_eq!(ends(&mut world, "told"), RestorePhase::RolledBack);
}

/// A late report about loading the backup must not be mistaken for a report about the rollback.
#[test]
fn a_load_that_fails_permanently_is_rolled_back() {
    let mut world = asked(1, 1);
    while world.lives.values().all(|life| life.data != "half") {
        world.pass();
    }
    let life = world.lives.get_mut("ring-a-0").expect("it lives");
    let report = life.restore.as_mut().expect("it loads");
    report.state = failed("LoadFailed", "the volume is full", false, true);
    world.tick();
    assert_eq!(ends(&mut world, "given up"), RestorePhase::RolledBack);
    let told = message(&world);
    assert!(
        told.starts_with("NotLoaded") && told.contains("the volume is full"),
        "{told}"
    );
}
