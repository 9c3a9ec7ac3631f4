//! Tests restores between rings with and without a hash tag.

use super::*;

/// A new ring that is bootstrapped from a backup with this hash tag.
fn beginning_with(tag: Option<&str>) -> FakeCluster {
    let text = asked(3, 2).storage.objects[&format!("{DIRECTORY}manifest.json")].clone();
    let mut manifest: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    manifest["ring"]["hashTag"] = json!(tag);
    let mut resource = resource(3, 2);
    let stores = json!({"stores": [{"name": "main", "s3": {"bucket": "backups"}}]});
    resource.spec.backup = serde_json::from_value(stores).expect("stores");
    let from = json!({"restoreFrom": {"from": {"latest": true}}});
    resource.spec.bootstrap = serde_json::from_value(from).expect("a source");
    let mut world = FakeCluster::new(resource);
    lay(&mut world, DIRECTORY, manifest.to_string());
    world
}

#[test]
fn a_ring_that_begins_with_a_backup_serves_only_with_its_tag() {
    for tag in [Some("{}"), Some("<>"), None] {
        let mut world = beginning_with(tag);
        for _ in 0..60 {
            world.pass();
            for life in world.lives.values().filter(|life| life.proof.is_some()) {
                let started = life.started_with.as_ref().expect("its engine runs");
                assert_eq!(started.get("hash_tag").map(String::as_str), tag);
            }
        }
        assert_eq!(data(&world), only("new"), "{tag:?}");
        let status = world.resource.status.expect("a status");
        assert_eq!(status.hash_tag.as_deref(), tag);
    }
}

#[test]
fn a_node_that_never_takes_the_tag_is_named_and_ends_the_restore() {
    let mut world = beginning_with(Some("{}"));
    world.deaf.push("ring-c-1".to_owned());
    let status_after = |world: &mut FakeCluster, passes| {
        for _ in 0..passes {
            world.pass();
        }
        let status = world.observed.restores["ring-bootstrap"].status.clone();
        status.expect("a status")
    };
    let status = status_after(&mut world, 40);
    assert_eq!(status.reason, "TakingHashTag");
    assert!(status.message.contains("ring-c-1"), "{}", status.message);
    world.now += jiff::SignedDuration::from_hours(24);
    assert_eq!(
        status_after(&mut world, 3).phase,
        Some(RestorePhase::Failed)
    );
}

#[test]
fn a_new_ring_places_the_keys_of_a_backup_without_a_tag_again() {
    let mut world = asked(3, 2);
    let key = format!("{DIRECTORY}manifest.json");
    let mut manifest: serde_json::Value =
        serde_json::from_str(&world.storage.objects[&key]).expect("JSON");
    manifest["ring"]["hashTag"] = json!(null);
    world.storage.objects.insert(key, manifest.to_string());
    until(&mut world, RestorePhase::Holding);
    let documents = world.lives.values().filter_map(|it| it.desired.as_ref());
    let orders: Vec<_> = documents.filter_map(|it| it.restore.as_ref()).collect();
    assert_eq!(orders.len(), 2);
    for order in orders {
        let untagged = order.parts.iter().filter(|part| part.untagged);
        assert!(untagged.count() == 2 && order.keep.is_some());
    }
    until(&mut world, RestorePhase::Completed);
}
