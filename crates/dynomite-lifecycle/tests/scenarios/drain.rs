//! Tests the graceful shutdown of a node.

use dynomite_api::contract::{ConsistencyLevel, NodePhase, OrderFacts};
use dynomite_lifecycle::{Event, ProcessEvent, ProcessName};
use dynomite_protocol::order::{Loss, LossCause};

use crate::world::{World, desired};

#[test]
fn a_node_shuts_down_in_order() {
    let mut world = World::new(desired());
    world.until_ready();
    let log = world.log.len();
    world.send(Event::Process(
        ProcessName::Store,
        ProcessEvent::Terminating,
    ));
    world.send(Event::Process(
        ProcessName::Engine,
        ProcessEvent::Terminating,
    ));
    assert!(!world.life.is_ready());
    assert_eq!(world.phase(), NodePhase::Draining);
    assert!(
        world.engine.is_some() && world.exposed,
        "open requests finish"
    );
    world.until("both are gone", |world| {
        world.engine.is_none() && world.store.is_none()
    });
    let order: Vec<&str> = world.log[log..]
        .iter()
        .filter_map(|line| {
            ["Standby", "process: Engine", "Withdraw", "process: Store"]
                .into_iter()
                .find(|word| line.contains(word))
        })
        .collect();
    assert_eq!(
        order,
        ["Standby", "process: Engine", "Withdraw", "process: Store"]
    );
    world.steps(100);
    assert!(world.store.is_none(), "what was stopped stays so");
    assert!(!world.exited);
    world.send(Event::Terminate);
    assert!(world.exited);
}

#[test]
fn it_does_not_wait_for_clients_for_ever() {
    let mut world = World::new(desired());
    world.until_ready();
    world.send(Event::Terminate);
    let began = world.step;
    world.until("it ends", |world| world.exited);
    let took = i64::try_from(world.step - began).expect("short") * crate::world::STEP_MS;
    assert!(took < 8_000, "{took} ms under constant load");
    let mut world = World::new(desired());
    world.until_ready();
    world.ring.writes = false;
    world.send(Event::Terminate);
    let began = world.step;
    world.until("it ends", |world| world.exited);
    let took = i64::try_from(world.step - began).expect("short") * crate::world::STEP_MS;
    assert!(took < 3_000, "{took} ms after the last request");
}

#[test]
fn the_engine_outlasts_a_new_record_of_lost_writes_until_the_operator_can_have_read_it() {
    for (age_ms, is_fresh) in [(0, true), (60_000, false)] {
        let mut document = desired();
        document.consistency.write = ConsistencyLevel::DcOne;
        let mut world = World::new(document);
        world.until_ready();
        world.ring.writes = false;
        let began = world.now().as_millisecond();
        let loss = Loss {
            id: 1,
            cause: LossCause::Conflict,
            rack: "a".to_owned(),
            writes: 7,
            at: (began - age_ms).cast_unsigned(),
        };
        world.order_facts = Some(OrderFacts {
            losses: Some(vec![loss]),
            ..OrderFacts::default()
        });
        world.send(Event::Terminate);
        world.until("the engine ends", |world| world.engine.is_none());
        let took = world.now().as_millisecond() - began;
        assert_eq!(took >= 3000, is_fresh, "{took} ms");
    }
}

#[test]
fn a_sidecar_that_restarts_while_its_pod_leaves_still_waits_for_the_merge() {
    let mut document = desired();
    document.consistency.write = ConsistencyLevel::DcOne;
    let mut world = World::new(document);
    world.until_ready();
    world.order_facts = Some(OrderFacts {
        awaits_writes: true,
        ..OrderFacts::default()
    });
    let terminate = |world: &mut World| {
        for name in [ProcessName::Store, ProcessName::Engine] {
            world.send(Event::Process(name, ProcessEvent::Terminating));
        }
    };
    terminate(&mut world);
    world.steps(20);
    world.sidecar_restarts();
    terminate(&mut world);
    let log = world.log.len();
    world.steps((10_000 / crate::world::STEP_MS).cast_unsigned());
    assert!(world.engine.is_some() && world.exposed);
    assert!(!world.log[log..].iter().any(|it| it.contains("Standby")));
    world.order_facts = Some(OrderFacts::default());
    world.until("both are gone", |world| {
        world.engine.is_none() && world.store.is_none()
    });
}

#[test]
fn a_container_that_ends_alone_takes_the_node_down_and_up_again() {
    let mut world = World::new(desired());
    world.until_ready();
    world.send(Event::Process(
        ProcessName::Store,
        ProcessEvent::Terminating,
    ));
    world.until("both are gone", |world| {
        world.engine.is_none() && world.store.is_none()
    });
    world.launcher_goes(ProcessName::Store);
    world.launchers_come();
    world.until_ready();
}

#[test]
fn a_container_that_is_back_before_the_store_has_saved_is_waited_for() {
    // `pod_ends` says whether the whole pod is terminated after the container has restarted.
    for pod_ends in [false, true] {
        let mut world = World::new(desired());
        world.until_ready();
        world.store_saves = true;
        let ends = |name| Event::Process(name, ProcessEvent::Terminating);
        world.send(ends(ProcessName::Engine));
        world.until("its engine ends", |world| world.engine.is_none());
        world.launcher_goes(ProcessName::Engine);
        world.launchers_come();
        world.steps(100);
        assert_eq!(world.phase(), NodePhase::Draining);
        assert!(world.engine.is_none());
        if pod_ends {
            world.send(ends(ProcessName::Store));
        }
        world.store_saves = false;
        world.kill(ProcessName::Store);
        if pod_ends {
            world.steps(100);
            assert!(world.store.is_none() && world.engine.is_none());
        } else {
            world.until_ready();
        }
    }
}
