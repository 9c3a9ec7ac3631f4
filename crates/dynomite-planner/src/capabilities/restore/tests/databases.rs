//! Tests which shard a restore loads databases 1 to 15 into.

use dynomite_api::annotations::{ANNOTATION_BACKUP, ANNOTATION_FIRST_GROUP};
use dynomite_api::contract::DesiredLog;
use dynomite_api::contract::RestoredDatabases::{self, All, Others, Zero};
use kube::ResourceExt;

use super::*;
use crate::capabilities::rescale::tests::with_an_emptied_group;
use crate::fake_cluster::Engines;
use crate::observed::Seen;
use crate::reason;

/// A ring, and a backup whose last snapshot has only keys of database 3.
fn ring(knows_databases: bool) -> FakeCluster {
    let mut world = asked(2, 3);
    world.observed.restores.clear();
    world.engines = knows_databases.then(Engines::default);
    world.pass();
    world.settle();
    let mut backup: serde_json::Value = serde_json::from_str(&manifest(&world)).expect("JSON");
    let keys = &mut backup["snapshots"][2]["keys"];
    *keys = json!({"3": keys["0"]});
    lay(&mut world, DIRECTORY, backup.to_string());
    world
}

/// Restores the backup. Returns the message after the phase Checking, and the databases that each
/// ordinal loads.
fn restore(world: &mut FakeCluster) -> (String, Vec<Option<RestoredDatabases>>) {
    ask(world, &json!({"backup": "monday"}));
    until(world, RestorePhase::Staging);
    let note = message(world);
    until(world, RestorePhase::Holding);
    let shares = files::orders(world).iter().map(|it| it.databases).collect();
    until(world, RestorePhase::Completed);
    assert!(world.lives.values().all(|it| it.data == "new"));
    (note, shares)
}

#[test]
fn the_first_group_gets_the_other_databases_and_an_earlier_ring_restores_as_before() {
    let (note, shares) = restore(&mut ring(true));
    assert_eq!(shares, [All, Zero, Zero].map(Some));
    assert!(!note.contains("clients cannot reach"), "{note}");
    let (note, shares) = restore(&mut ring(false));
    assert_eq!(shares, [None; 3]);
    assert!(note.contains("9 keys are outside of database 0"), "{note}");
}

#[test]
fn a_first_group_without_a_range_is_restored_and_no_backup_leaves_it_out() {
    let mut world = with_an_emptied_group(ring(true));
    let emptied = world.lives["ring-a-2"]
        .desired
        .as_ref()
        .expect("a document")
        .node
        .token;
    let record = world
        .observed
        .config_maps
        .get_mut("ring-tokens")
        .expect("a record");
    record
        .annotations_mut()
        .insert(ANNOTATION_FIRST_GROUP.to_owned(), emptied.to_string());
    assert_eq!(restore(&mut world).1, [Zero, Zero, Others].map(Some));
    world.observed.backups.clear();
    world
        .resource
        .annotations_mut()
        .insert(ANNOTATION_BACKUP.to_owned(), "now".to_owned());
    for _ in 0..10 {
        world.pass();
    }
    let mut all = world
        .observed
        .backups
        .values()
        .filter_map(|it| it.status.as_ref());
    assert!(
        all.any(|it| it.reason == reason::RESCALING && it.message.contains("databases 1 to 15"))
    );
}

#[test]
fn a_sidecar_that_is_downgraded_after_the_check_loads_nothing() {
    let mut world = ring(true);
    ask(&mut world, &json!({"backup": "monday"}));
    until(&mut world, RestorePhase::Staging);
    for _ in 0..4 {
        if let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-a-0") {
            report
                .features
                .retain(|it| it != DesiredLog::FEATURE_DATABASES);
        }
        world.pass();
    }
    assert_eq!(phase(&world), RestorePhase::Failed);
    assert!(message(&world).contains("too old for databases"));
    assert!(world.lives.values().all(|it| it.data == "old"));
}
