//! Tests restores with a crash at every step: the operator crashes after each of its actions, or a
//! node crashes after each reconcile.

use super::trouble::load_again;
use super::*;

/// More reconciles than any restore needs, whatever crashes meanwhile.
const PASSES: usize = 150;

/// The rings to test, each as its number of racks and whether loading the backup fails. The first
/// has a replica that copies the restored data. The second must roll back to its saved data.
const RINGS: [(usize, bool); 2] = [(2, false), (1, true)];

fn ring(racks: usize, fails: bool) -> FakeCluster {
    let mut world = asked(racks, 1);
    if fails {
        world.storage.failing_loads.insert("ring-a-0".to_owned());
    }
    world
}

/// Runs the restore to its end, where all nodes must have the same data. A simulated administrator
/// makes each decision that the restore asks for.
fn to_the_end(world: &mut FakeCluster, what: &str) -> RestorePhase {
    for _ in 0..PASSES {
        let plan = world.pass();
        check(world, &plan);
        if phase(world).is_final() {
            break;
        }
        if message(world).starts_with("DataLost") {
            load_again(world);
        }
    }
    let end = phase(world);
    assert!(end.is_final(), "{what}: {end:?} {}", message(world));
    world.settle();
    let completed = end == RestorePhase::Completed;
    let expected = if completed { "new" } else { "old" };
    assert_eq!(data(world), only(expected), "{what}: {}", message(world));
    let proven = |life: &Life| life.proof.is_some();
    assert!(world.lives.values().all(proven), "{what}");
    end
}

#[test]
fn an_operator_that_ends_after_any_action_of_a_restore_is_followed_by_one_that_ends_it_the_same() {
    for (racks, fails) in RINGS {
        let expected = if fails {
            RestorePhase::RolledBack
        } else {
            RestorePhase::Completed
        };
        let mut actions = 0;
        let mut world = ring(racks, fails);
        while !phase(&world).is_final() {
            let plan = world.plan();
            for planned in &plan.actions {
                let mut other = world.clone();
                // The operator restarts, and loses its in-memory state.
                other.observed.bucket_tasks.clear();
                other.tick();
                let what = format!("{racks} racks, fails: {fails}, after {actions} actions");
                assert_eq!(to_the_end(&mut other, &what), expected, "{what}");
                world.act(&planned.action);
                actions += 1;
            }
            world.publish(&plan);
            world.tick();
            check(&world, &plan);
        }
        assert!(actions > 10, "{actions} actions are no restore");
    }
}

#[derive(Clone, Copy, Debug)]
enum Ends {
    Pod,
    Store,
    Sidecar,
}

#[test]
fn a_node_that_ends_at_any_step_of_a_restore_leaves_one_data() {
    for (racks, fails) in RINGS {
        // Kill the node that loads. The tests in `random.rs` kill other nodes too.
        let victim = "ring-a-0";
        let mut world = ring(racks, fails);
        for passes in 0..PASSES {
            if phase(&world).is_final() {
                break;
            }
            for ends in [Ends::Pod, Ends::Store, Ends::Sidecar] {
                let mut world = world.clone();
                match ends {
                    Ends::Pod => world.kill(victim),
                    Ends::Store => world.crash_store(victim),
                    Ends::Sidecar => {
                        world.starting.push(victim.to_owned());
                        world.tick();
                        let plan = world.pass();
                        check(&world, &plan);
                        world.starting.clear();
                    }
                }
                let what = format!("{racks} racks, its {ends:?} after {passes}");
                to_the_end(&mut world, &what);
            }
            world.pass();
        }
    }
}
