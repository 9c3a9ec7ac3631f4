//! Tests backups and restores of rings with another kind of store than Redis.

use dynomite_api::contract::{CallRequest, StoreKind, StoreMake};
use dynomite_api::crd::DynomiteBackupStatus;

use super::*;
use crate::capabilities::backup::{new_backup, status_of};

fn of_kind(kind: StoreKind) -> DynomiteCluster {
    let mut resource = resource(3, 1);
    resource.spec.store.kind = kind;
    resource
}

pub(super) fn back_up(world: &mut FakeCluster) -> DynomiteBackupStatus {
    let mut backup = new_backup(&world.cluster(), "today");
    backup.metadata.uid = Some("today-uid".to_owned());
    world.observed.backups.insert("today".to_owned(), backup);
    for _ in 0..100 {
        world.pass();
        let status = status_of(&world.observed.backups["today"]);
        if status.phase.is_some_and(BackupPhase::is_final) {
            return status;
        }
    }
    panic!("the backup does not end");
}

fn assert_refused(world: &mut FakeCluster, why: &str) {
    let phases = until(world, RestorePhase::Failed);
    assert!(!phases.contains(&RestorePhase::Staging), "{phases:?}");
    assert!(message(world).contains(why), "{}", message(world));
}

#[test]
fn kvrocks_restores_only_its_own_kind_of_backup_and_only_unchanged() {
    let mut world = asked_of(of_kind(StoreKind::Kvrocks));
    world.stores.make = Some(StoreMake::Kvrocks);
    world.stores.version = "2.14.0".to_owned();
    assert_refused(
        &mut world,
        "DoesNotFit: the data comes from a store of kind redis",
    );
    let status = back_up(&mut world);
    assert_eq!(
        (status.phase, status.keys),
        (Some(BackupPhase::Completed), None)
    );

    ask(&mut world, &json!({"backup": "today"}));
    world
        .observed
        .restores
        .get_mut(NAME)
        .unwrap()
        .spec
        .remove_expiry = true;
    assert_refused(&mut world, "restore without removeExpiry");

    ask(&mut world, &json!({"backup": "today"}));
    until(&mut world, RestorePhase::Completed);
    assert!(world.lives.values().all(|life| life.data == "new"));
    let status = world.observed.restores[NAME].status.clone().unwrap();
    assert_eq!((status.keys, status.tokens[0].keys), (None, None));
}

#[test]
fn memcached_refuses_backups_and_restores_with_the_reason() {
    let why = "because memcached takes no snapshots";
    let mut world = FakeCluster::new(of_kind(StoreKind::Memcached));
    world.settle();
    let status = back_up(&mut world);
    assert_eq!(status.phase, Some(BackupPhase::Failed));
    assert!(status.message.contains(why), "{status:?}");
    ask(&mut world, &json!({"latest": true}));
    assert_refused(&mut world, why);
    world.call("ring-a-0", CallRequest::Backup { name: None });
    assert!(
        world.answers()[0]
            .as_ref()
            .is_err_and(|it| it.contains(why))
    );
    world.settle();
    assert!(
        world.observed.backups["today"]
            .metadata
            .finalizers
            .iter()
            .all(Vec::is_empty)
    );
}
