//! Tests restarts of the sidecar, the engine and the launchers (each container's main process), and
//! changes that are made without the sidecar's knowledge.

use dynomite_api::contract::{EngineState, ProofKind, StoreRole, WarmUpStage};
use dynomite_lifecycle::{ProcessName, reason};

use crate::world::{World, bootstrap, desired, one_rack};
use crate::{copies, kind, ordered};

#[test]
fn an_engine_that_is_killed_has_missed_writes() {
    let mut world = World::new(desired());
    world.until_ready();
    world.kill(ProcessName::Engine);
    assert!(!world.life.is_ready());
    assert_eq!(kind(&world), ProofKind::Unproven);
    assert!(!world.exposed, "the next engine begins NORMAL");
    world.until_ready();
    assert_eq!(kind(&world), ProofKind::WarmUp);
}

#[test]
fn in_one_rack_an_engine_that_is_killed_has_missed_nothing() {
    let mut world = World::unborn({
        let mut desired = one_rack();
        desired.grant = Some(bootstrap());
        desired
    });
    world.until_ready();
    world.ring.writes = false;
    world.kill(ProcessName::Engine);
    assert!(!world.life.is_ready());
    world.until_ready();
    assert_eq!(kind(&world), ProofKind::Bootstrap);
    let engine = world
        .engine
        .as_ref()
        .map(|engine| engine.incarnation.clone());
    let recorded = world
        .record
        .proof
        .as_ref()
        .map(|proof| proof.engine.clone());
    assert_eq!(recorded, engine, "so that a new sidecar knows it too");
}

#[test]
fn a_new_sidecar_finds_everything_as_it_was() {
    let mut world = World::new(desired());
    world.until_ready();
    let log = world.log.len();
    world.sidecar_restarts();
    assert!(!world.life.is_ready());
    world.until_ready();
    assert_eq!(kind(&world), ProofKind::WarmUp);
    for line in &world.log[log..] {
        assert!(
            !line.contains("EngineState") && !line.contains("Withdraw") && !line.contains("Start("),
            "a restart of the sidecar must not be felt: {line}"
        );
    }
}

#[test]
fn a_new_sidecar_after_an_engine_that_was_killed_trusts_nothing() {
    let mut world = World::new(desired());
    world.until_ready();
    world.engine = None;
    world.sidecar_restarts();
    assert!(!world.exposed);
    world.steps(3);
    assert_eq!(kind(&world), ProofKind::Unproven);
    world.until_ready();
}

#[test]
fn a_new_sidecar_after_a_store_that_was_killed_trusts_nothing() {
    let mut world = World::new(desired());
    world.until_ready();
    world.store = None;
    world.sidecar_restarts();
    world.until("a copy", |world| {
        assert_eq!(kind(world), ProofKind::Unproven);
        assert!(!world.exposed);
        world.outline().warm_up.is_some()
    });
    world.until_ready();
    assert!(world.is_whole());
}

#[test]
fn a_new_sidecar_continues_a_complete_copy_and_restarts_a_partial_one() {
    // Each case gives the stage of the copy, whether the donor has restarted by then, and how many
    // times the store must be told to copy.
    for (stage, changed, expected) in [
        (WarmUpStage::Copying, false, 2),
        (WarmUpStage::Following, false, 1),
        (WarmUpStage::Cutting, false, 1),
        (WarmUpStage::Following, true, 2),
    ] {
        let mut world = World::new(desired());
        world.until("the stage", |world| {
            world
                .outline()
                .warm_up
                .is_some_and(|copy| copy.stage == stage)
        });
        if changed {
            world.donor_restarts();
        }
        world.sidecar_restarts();
        assert_eq!(kind(&world), ProofKind::Unproven);
        world.until_ready();
        let role = world.store.as_ref().map(|store| store.role);
        assert_eq!(role, Some(StoreRole::Primary));
        assert_eq!(copies(&world), expected, "{stage:?} {changed}");
    }
}

#[test]
fn an_outside_change_of_store_or_engine_breaks_the_proof() {
    let mut world = World::new(desired());
    world.until_ready();
    world.meddled = true;
    if let Some(engine) = &mut world.engine {
        engine.state = EngineState::Standby;
    }
    world.steps(1);
    assert!(!world.life.is_ready());
    assert_eq!(kind(&world), ProofKind::Unproven);
    world.until_ready();
    if let Some(store) = &mut world.store {
        store.role = StoreRole::Replica;
    }
    world.meddled = true;
    world.steps(1);
    assert!(!world.life.is_ready());
    world.until_ready();
}

#[test]
fn a_launcher_that_comes_back_with_the_same_process_costs_no_proof() {
    for name in [ProcessName::Store, ProcessName::Engine] {
        let mut world = World::new(desired());
        world.until_ready();
        world.launcher_goes(name);
        assert!(!world.life.is_ready());
        assert_eq!(world.outline().reason, reason::LAUNCHER_MISSING);
        world.launchers_come();
        world.until_ready();
        let attempts = world.log.iter().filter(|line| line.contains("CopyDonor"));
        assert_eq!(attempts.count(), 1, "{name:?}");
    }
}

#[test]
fn a_container_that_is_replaced_costs_the_proof() {
    for name in [ProcessName::Store, ProcessName::Engine] {
        let mut world = World::new(desired());
        world.until_ready();
        world.container_goes(name);
        assert!(!world.life.is_ready());
        world.launchers_come();
        world.steps(2);
        assert_eq!(kind(&world), ProofKind::Unproven, "{name:?}");
        world.until_ready();
    }
}

#[test]
fn the_volume_knows_until_which_minute_its_data_served() {
    let mut world = World::new(desired());
    world.until_ready();
    assert_eq!(world.outline().proof.served_until, None, "it serves now");
    // Stop the clients, because the node record is saved more often while writes arrive.
    world.no_clients = true;
    world.steps(40);
    let before = ordered(&world, "Save(");
    world.steps(5 * 60 * 20);
    let saved = ordered(&world, "Save(") - before;
    assert!((4..=6).contains(&saved), "written once a minute: {saved}");
    world.desire(|desired| desired.donors.clear());
    world.kill(ProcessName::Store);
    let killed = world.now();
    let age = |world: &World| {
        let until = world.outline().proof.served_until.expect("it served");
        killed.duration_since(until).as_secs()
    };
    assert!((0..60).contains(&age(&world)));
    // Whatever happens meanwhile, `served_until` stays unchanged until the data serves again.
    world.steps(3 * 60 * 20);
    world.sidecar_restarts();
    world.steps(20);
    assert!((0..60).contains(&age(&world)));
}
