//! Tests backups and restores while an upgrade of the store waits for a maintenance window.

use super::store_kinds::back_up;
use super::*;

fn run(world: &mut FakeCluster) {
    for _ in 0..20 {
        world.pass();
    }
}

/// A ring of Valkey 8.1 whose last rack already runs 9.1, because its pod was replaced.
fn mixed() -> FakeCluster {
    let mut world = asked(3, 1);
    world.observed.restores.clear();
    world.close_window();
    world.ask_for_valkey("9.1");
    run(&mut world);
    world.kill("ring-c-0");
    run(&mut world);
    world
}

#[test]
fn a_backup_comes_from_the_older_store_beside_a_replaced_pod_and_a_new_rack() {
    let mut world = mixed();
    world.edit(|spec| spec.racks = resource(4, 1).spec.racks);
    run(&mut world);
    assert_eq!(world.observed.pods.len(), 4);
    let status = back_up(&mut world);
    assert_eq!(status.tokens[0].node, "ring-b-0");
    ask(&mut world, &json!({"backup": "today"}));
    until(&mut world, RestorePhase::Completed);
}

#[test]
fn a_backup_of_the_newer_store_waits_for_the_roll_but_not_for_ever() {
    let mut world = mixed();
    let text = manifest(&world).replace("REDIS0009", "VALKEY080");
    lay(&mut world, DIRECTORY, text);
    ask(&mut world, &json!({"backup": "monday"}));
    run(&mut world);
    let said = message(&world);
    assert!(
        said.starts_with("RingMoving: waits for the pending roll"),
        "{said}"
    );
    assert!(said.contains("kubectl dynomite maintenance ring"), "{said}");

    let mut forgotten = world.clone();
    forgotten.now += jiff::SignedDuration::from_mins(31);
    until(&mut forgotten, RestorePhase::Failed);
    assert!(message(&forgotten).contains("pending roll"));

    world.open_window();
    until(&mut world, RestorePhase::Completed);
}
