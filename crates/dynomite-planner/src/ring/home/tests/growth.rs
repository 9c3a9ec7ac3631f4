//! Tests how linked rings grow: a ring detaches from its home, and later adopts the home's new ring
//! map (which token owns which keys).

use super::local_writes::{report, wanted, writing};
use super::*;
use crate::fake_cluster::Engines;
use crate::observed::SourceObject;
use crate::spec::SourceName;

/// The ring maps that a home publishes in its link Secret: with two nodes in each rack, and after
/// it has grown to three.
const TWO: &str = "1383429731,3530913378";
const THREE: &str = "1383429731,3530913378:2815085496,4246741261";

/// Gives the ring a copy of the link Secret of the remote datacenter `far`, with `tokens` as that
/// datacenter's ring map.
fn offer(world: &mut FakeCluster, tokens: &str) {
    let entries = [
        ("address", "far.example:443"),
        ("datacenter", "far"),
        ("format", "1"),
        ("hash", "murmur"),
        ("hashTag", "{}"),
        ("racks", "3"),
        ("serverName", "far"),
        ("tokens", tokens),
    ];
    let copy = SourceObject {
        entries: entries
            .map(|(key, text)| (key.to_owned(), text.into()))
            .into(),
        authorities: vec!["far CA".to_owned()],
        ..SourceObject::default()
    };
    world.put_source(&SourceName::secret("far-link"), Some(copy));
}

fn published(world: &FakeCluster) -> String {
    let secret = world.source(&SourceName::secret("ring-link"));
    secret.expect("a Secret").entries["tokens"]
        .reveal()
        .to_owned()
}

fn join(world: &mut FakeCluster, tokens: &str) {
    world.follow_far();
    world.far().needs_link = true;
    offer(world, tokens);
    world.edit(|spec| spec.nodes_per_rack = tokens.split(',').count().try_into().expect("few"));
}

fn ring(nodes: u32) -> FakeCluster {
    FakeCluster::new(resource(1, nodes)).with_access()
}

fn joined() -> FakeCluster {
    let mut world = ring(2);
    join(&mut world, TWO);
    world.settle();
    world
}

fn linked_nodes(world: &FakeCluster) -> Vec<&str> {
    let linked = world
        .lives
        .iter()
        .filter(|(_, life)| life.desired.iter().any(|it| !it.links.is_empty()));
    linked.map(|(name, _)| name.as_str()).collect()
}

fn ends(world: &FakeCluster) -> Vec<u32> {
    let ranges = world.resource.status.iter().flat_map(|it| &it.ranges);
    ranges.map(|it| it.end.0).collect()
}

#[track_caller]
fn assert_follows_grown_home(world: &mut FakeCluster) {
    world.settle();
    assert_eq!(ends(world), [1_383_429_731, 2_815_085_496, 4_246_741_261]);
    assert_eq!(
        (published(world).as_str(), linked_nodes(world).len()),
        (THREE, 3)
    );
    assert!(all_have(world, "of far"));
    assert_eq!(
        said(world, ConditionType::DatacentersLevel),
        "InStepWithHome"
    );
}

#[test]
fn a_new_region_takes_the_map_of_a_rescaled_home() {
    for (nodes, has_served) in [(3, false), (3, true), (1, true)] {
        let mut world = ring(nodes);
        if has_served {
            world.settle();
            world.lives.values_mut().for_each(|it| it.keys = 0);
        }
        join(&mut world, THREE);
        assert_follows_grown_home(&mut world);
    }
}

#[test]
fn a_volume_with_keys_is_deleted_only_with_a_further_consent() {
    let mut world = ring(3);
    world.settle();
    world.lives.values_mut().for_each(|it| it.keys = 9);
    join(&mut world, THREE);
    run(&mut world);
    assert!(says(&world, "volumes are deleted with all their keys"));
    assert_eq!((world.wiped, world.observed.pods.len()), (0, 3));
    world.accept_loss("erase-own-keys-cluster-uid");
    assert_follows_grown_home(&mut world);
}

#[test]
fn a_ring_detaches_once_every_node_has_delivered_its_writes() {
    let mut world = writing(joined());
    report(&mut world, 3, 100);
    world.edit(|spec| spec.home.as_mut().expect("a home").detached = true);
    run(&mut world);
    assert_eq!(
        (linked_nodes(&world).len(), wanted(&world, NODES[0])),
        (2, None)
    );
    assert_eq!(said(&world, ConditionType::DatacentersLevel), "Detaching");
    world.mute.push("ring-a-1".to_owned());
    report(&mut world, 0, 0);
    run(&mut world);
    assert_eq!(linked_nodes(&world).len(), 2);
    world.mute.clear();
    run(&mut world);
    assert!(linked_nodes(&world).is_empty() && !says(&world, "--force"));
    assert_eq!(said(&world, ConditionType::Available), "Detached");
    assert_eq!(said(&world, ConditionType::DatacentersLevel), "Detached");
    assert!(!status(&world).remotes[0].reachable);
    let mut documents = world.lives.values().flat_map(|it| &it.desired);
    assert!(documents.all(|it| it.desired_order().is_some_and(|it| it.is_unlinked)));
}

#[test]
fn no_backup_begins_until_the_moved_keys_have_arrived() {
    let holds_backups = |world: &FakeCluster| world.in_pass(|it| it.underway.changes_owners());
    let mut world = joined();
    world.far().lag.millis = 60_000;
    join(&mut world, THREE);
    run(&mut world);
    run(&mut world);
    assert_eq!((ends(&world).len(), linked_nodes(&world).len()), (3, 3));
    assert!(holds_backups(&world));
    world.far().lag.millis = 0;
    run(&mut world);
    assert_follows_grown_home(&mut world);
    assert!(!holds_backups(&world));
}

#[test]
fn earlier_groups_keep_their_keys_until_the_new_group_has_copied() {
    let mut world = joined();
    let pods = world.uids();
    world.far().is_away = true;
    join(&mut world, THREE);
    for loses_record in [false, true] {
        world.observed.config_maps.retain(|_, _| !loses_record);
        run(&mut world);
        assert_eq!(
            (linked_nodes(&world), ends(&world).len()),
            (vec!["ring-a-2"], 2)
        );
    }
    world.far().is_away = false;
    assert_follows_grown_home(&mut world);
    assert_eq!(world.uids()[..2], pods);
    world.observed.config_maps.clear();
    assert_follows_grown_home(&mut world);

    // A GitOps tool applies an outdated Secret and spec.
    join(&mut world, TWO);
    run(&mut world);
    assert_eq!(published(&world), THREE);
    assert!(world.reasons().contains(&"RescaleUnsupported"));
}

#[test]
fn writes_that_missed_the_change_of_size_are_lost_only_with_consent() {
    let mut world = writing(joined());
    report(&mut world, 3, 9000);
    join(&mut world, THREE);
    run(&mut world);
    assert!(says(&world, "loses the writes") && linked_nodes(&world).is_empty());
    world.accept_loss(&format!(
        "pending-writes-{}-cluster-uid",
        world.cluster().generation
    ));
    run(&mut world);
    assert_eq!(linked_nodes(&world).len(), 3);
}

#[test]
fn a_home_grows_alone_and_links_only_afterwards_and_by_its_new_map() {
    let mut world = FakeCluster::new(resource(2, 2)).with_access();
    world.engines = Some(Engines::default());
    world.settle();
    world.name_home("dc1", 1, false);
    offer(&mut world, TWO);
    world.settle();
    assert_eq!(linked_nodes(&world).len(), 4);
    let remotes = std::mem::take(&mut world.resource.spec.remote_datacenters);
    world.edit(|spec| spec.nodes_per_rack = 3);
    // The first reconcile records that the home is alone, and the second begins the rescale.
    world.pass();
    world.pass();
    world.edit(|spec| spec.remote_datacenters = remotes);
    world.pass();
    assert!(says(&world, "opens when the rescale has ended"));
    assert_eq!(published(&world), "moving");
    for _ in 0..3 {
        assert!(run(&mut world).iter().all(|it| it.links.is_empty()));
    }
    assert_eq!(said(&world, ConditionType::Stalled), "LinkRefused");
    let tokens = published(&world);
    offer(&mut world, &tokens);
    world.settle();
    assert_eq!(linked_nodes(&world).len(), 6);
}

#[test]
fn a_datacenter_without_its_link_secret_is_not_reached() {
    // The Secret with the other datacenter's address is missing. A ring that was linked before
    // still reaches that datacenter, because it keeps the last valid settings.
    for (was_linked, reason) in [(false, "DatacenterUnreachable"), (true, "Reached")] {
        let mut world = ring(2);
        join(&mut world, TWO);
        if was_linked {
            world.settle();
        }
        world.put_source(&SourceName::secret("far-link"), None);
        run(&mut world);
        assert_eq!(said(&world, ConditionType::RemotesKnown), reason);
    }
}
