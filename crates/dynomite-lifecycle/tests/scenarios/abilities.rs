//! Tests how a node works with a store that does not support all features of Redis.

use dynomite_api::contract::WarmUpStage;
use dynomite_lifecycle::{StoreObservation, reason};
use dynomite_protocol::store::StoreKind;

use crate::world::{World, desired};
use crate::{copies, ordered, remedied};

fn kvrocks() -> World {
    let mut desired = desired();
    desired.store.kind = StoreKind::Kvrocks;
    let mut world = World::new(desired);
    world.numbered = true;
    world
}

#[test]
fn changed_settings_wait_for_a_restart() {
    let mut world = kvrocks();
    world.until_ready();
    assert!(world.life.restart_required().is_empty());
    world.desire(|desired| {
        desired.store.max_memory_bytes += 1;
        desired
            .store
            .settings
            .insert("max-io-mb".to_owned(), "9".to_owned());
    });
    world.steps(20);
    assert_eq!(
        world.life.restart_required(),
        ["store.max-io-mb", "store.maxmemory"]
    );
    assert_eq!(ordered(&world, "StoreSetting {"), 0);
}

#[test]
fn a_request_that_cannot_be_interrupted_costs_a_restart_after_a_minute() {
    let mut world = kvrocks();
    world.until_ready();
    (world.ring.writes, world.script_has_written) = (false, true);
    world.occupied = Some(StoreObservation::Working);
    world.steps(59 * 20);
    assert!(world.life.is_ready());
    world.until("a restart", |world| world.occupied.is_none());
    world.until_ready();
    assert_eq!(remedied(&world), [reason::ENDLESS_SCRIPT]);
}

#[test]
fn a_copy_may_catch_up_for_as_long_as_it_gains_on_its_donor() {
    let mut world = kvrocks();
    (world.ring.writes, world.no_clients) = (false, true);
    for left in (0..60).rev() {
        world.ring.unsent = 10_000 * (left + 1);
        world.steps(20);
        assert_ne!(
            world.outline().warm_up.expect("it copies").stage,
            WarmUpStage::Cutting
        );
    }
    world.ring.unsent = 0;
    world.until_ready();
    assert_eq!(copies(&world), 1);
}

#[test]
fn the_account_ends_when_a_checkpoint_replaces_the_files() {
    let mut world = kvrocks();
    world.until_ready();
    world.until("an account", |world| world.record.account.is_some());
    world.ring.unsent = 1 << 20;
    crate::distrust(&mut world);
    world.until("a second copy", |world| copies(world) == 2);
    assert!(world.record.before && world.record.account.is_some());
    world.until("its stream", |world| {
        world
            .outline()
            .warm_up
            .is_some_and(|it| it.lag_bytes.is_some())
    });
    assert!(!world.record.before && world.record.account.is_none());
}
