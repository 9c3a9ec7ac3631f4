//! Tests the stored format of the provenance, and its size limit. The tests of restores and of homes
//! cover its effects.

use dynomite_api::crd::DynomiteRestore;
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::restores::{RESTORES_MAX, repeated_by};
use super::*;
use crate::fake_cluster::FakeCluster;

const FORMAT_1: &str = include_str!("format-1.json");

fn with_text(text: &str) -> FakeCluster {
    let mut world = FakeCluster::settled(1, 1);
    let record = world.observed.config_maps.get_mut("ring-tokens");
    let data = record.and_then(|it| it.data.as_mut()).expect("a record");
    data.insert(PROVENANCE_KEY.to_owned(), text.to_owned());
    world
}

fn request(name: &str) -> DynomiteRestore {
    serde_json::from_value(json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
        "metadata": {"name": name, "uid": "new-uid"},
        "spec": {"cluster": "ring", "from": {"backup": "monday"}},
    }))
    .expect("a restore")
}

fn has_run(world: &FakeCluster, name: &str) -> bool {
    repeated_by(&world.cluster(), &world.observed, &request(name)).is_some()
}

#[test]
fn format_1_is_read_and_written() {
    let world = with_text(FORMAT_1);
    assert!(has_run(&world, "back-to-monday"));
    assert_eq!(world.reasons(), ["HomeMissing"]);
    let written = text(&world.cluster(), &world.observed);
    assert_eq!(written, Ok(Some(FORMAT_1.trim_end().to_owned())));
}

#[test]
fn an_unreadable_provenance_is_neither_ignored_nor_overwritten() {
    for text in ["{", r#"{"format":2,"uid":"cluster-uid"}"#] {
        let world = with_text(text);
        assert_eq!(world.reasons(), ["TokenRecordUnreadable"], "{text}");
        assert_eq!(world.plan().actions, [], "{text}");
    }
}

#[test]
fn a_full_list_forgets_generated_names_first_and_then_the_oldest() {
    let mut world = FakeCluster::settled(1, 1);
    let mut at = Timestamp::UNIX_EPOCH;
    let mut complete = |world: &mut FakeCluster, names: Vec<String>| {
        for name in names {
            at += SignedDuration::from_mins(1);
            let mut restore = request(&name);
            restore.metadata.uid = Some(format!("uid-{name}"));
            let status =
                json!({"phase": "Completed", "clusterUid": "cluster-uid", "startedAt": at});
            restore.status = serde_json::from_value(status).expect("a status");
            world.observed.restores.insert(name, restore);
        }
        world.settle();
        world.observed.restores.clear();
    };
    complete(&mut world, vec!["from-git".to_owned()]);
    let generated = |year| format!("ring-{}0101-120000", 2026 + year);
    complete(&mut world, (0..RESTORES_MAX).map(generated).collect());
    assert!(has_run(&world, "from-git") && has_run(&world, &generated(1)));
    assert!(!has_run(&world, &generated(0)));
    let chosen = (0..RESTORES_MAX).map(|it| format!("chosen-{it}"));
    complete(&mut world, chosen.collect());
    assert!(has_run(&world, "chosen-0") && !has_run(&world, "from-git"));
}
