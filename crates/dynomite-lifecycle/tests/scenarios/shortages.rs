//! Tests a node that is short of CPU or memory.

use std::time::Duration;

use dynomite_lifecycle::{
    Container, Event, KILLED_BY, MEMORY_EXHAUSTED, ProcessName, Shortage, reason,
};

use crate::world::{World, desired};
use crate::{copies, found, ordered, remedied};

fn serving() -> World {
    let mut world = World::new(desired());
    world.until_ready();
    world.no_clients = true;
    world
}

/// Lets time pass, with one health check in each second.
fn pass_seconds(world: &mut World, seconds: u64) {
    for _ in 0..seconds {
        world.step += 19;
        world.steps(1);
    }
}

fn suffer(world: &mut World, shortage: Shortage, seconds: u64) {
    for _ in 0..seconds / 5 {
        world.send(Event::Shortage(Container::Sidecar, shortage));
        pass_seconds(world, 5);
    }
}

#[test]
fn a_busy_engine_stays_ready_for_a_while_and_only_an_endless_loop_is_restarted() {
    for (milliseconds, restarts) in [(10, 0), (1000, 1)] {
        let mut world = serving();
        world.engine_slow = true;
        world.engine_uses = Some(Duration::from_millis(milliseconds));
        pass_seconds(&mut world, 9);
        assert!(world.life.is_ready());
        pass_seconds(&mut world, 5);
        assert_eq!(world.outline().reason, reason::ENGINE_UNRESPONSIVE);
        pass_seconds(&mut world, 90);
        assert_eq!(ordered(&world, "dynomite is restarted"), restarts);
        (world.engine_slow, world.engine_uses) = (false, None);
        world.until_ready();
        assert_eq!(copies(&world), 1 + restarts);
    }
}

#[test]
fn a_busy_machine_is_a_finding_only_while_the_node_is_not_ready() {
    let mut world = serving();
    suffer(&mut world, Shortage::Contended, 120);
    assert_eq!(world.outline().findings, []);
    world.store_slow = true;
    suffer(&mut world, Shortage::Contended, 5);
    assert!(found(&world, reason::SHORT_OF_PROCESSOR).is_some());
    world.store_slow = false;
    world.until_ready();
    world.steps(1);
    assert_eq!(world.outline().findings, []);
}

#[test]
fn a_severe_shortage_that_lasts_is_one_steady_finding_with_its_remedy() {
    for (shortage, reason, remedy) in [
        (
            Shortage::Throttled,
            reason::SHORT_OF_PROCESSOR,
            "limits.cpu",
        ),
        (
            Shortage::Starved,
            reason::SHORT_OF_PROCESSOR,
            "requests.cpu",
        ),
        (Shortage::Memory, reason::SHORT_OF_MEMORY, "the memory in"),
    ] {
        let mut world = serving();
        suffer(&mut world, shortage, 25);
        assert_eq!(world.outline().findings, []);
        suffer(&mut world, shortage, 15);
        let (message, _) = found(&world, reason).expect("it is found");
        assert!(message.contains(remedy), "{message}");
        let findings = world.outline().findings;
        pass_seconds(&mut world, 5);
        suffer(&mut world, shortage, 10);
        assert_eq!(world.outline().findings, findings);
        pass_seconds(&mut world, 15);
        assert_eq!(world.outline().findings, []);
    }
}

#[test]
fn the_first_kill_is_reported_with_the_limit_to_raise() {
    let check = |reason: &str, field: &str, kill: fn(&mut World)| {
        let mut world = serving();
        kill(&mut world);
        world.launchers_come();
        world.until_ready();
        assert_eq!(remedied(&world), [reason]);
        let message = &world.outline().remedies[0].message;
        let advice = format!("raise spec.{field}.limits.memory");
        assert!(
            message.contains("was killed") && message.ends_with(&advice),
            "{message}"
        );
        assert_eq!(ordered(&world, "ended ()"), 0);
    };
    check(reason::OUT_OF_MEMORY, "store.resources", |world| {
        world.exit(
            ProcessName::Store,
            format!("{KILLED_BY} 9; {MEMORY_EXHAUSTED}"),
        );
    });
    check(reason::PROCESS_KILLED, "store.resources", |world| {
        world.container_goes(ProcessName::Store);
    });
    check(reason::PROCESS_KILLED, "dynomite.resources", |world| {
        world.container_goes(ProcessName::Engine);
    });
    check(reason::OUT_OF_MEMORY, "pod.sidecarResources", |world| {
        world.send(Event::SidecarOutOfMemory);
    });
}

#[test]
fn a_lost_connection_to_a_launcher_is_no_kill() {
    let mut world = serving();
    world.launcher_goes(ProcessName::Store);
    world.launchers_come();
    world.until_ready();
    assert_eq!(world.outline().remedies, []);
}
