//! Tests when a ring gets databases 1 to 15, and that they stay on the same token.

use dynomite_api::contract::{NodeReport, StoreKind};
use dynomite_api::crd::{self, ConditionType, Headline, NodeHints};
use serde_json::{from_value, json};

use super::*;
use crate::fake_cluster::{Engines, FakeCluster, resource, targets};
use crate::observed::Seen;
use crate::plan::StepName;
use crate::wait::Wait;

/// The tokens of a ring with two nodes in each rack.
const FIRST: u32 = 1_383_429_731;
const SECOND: u32 = 3_530_913_378;

fn able(mut world: FakeCluster) -> FakeCluster {
    world.knows_databases = true;
    world.tick();
    world
}

fn serving(racks: usize, nodes: u32) -> FakeCluster {
    let mut world = able(FakeCluster::new(resource(racks, nodes)));
    world.settle();
    world
}

/// The token that each node was told holds databases 1 to 15, without duplicates.
fn named(world: &FakeCluster) -> Vec<Option<u32>> {
    let pods = world.observed.pods.keys();
    let documents = pods.filter_map(|it| world.lives.get(it)?.desired.as_ref());
    let mut groups: Vec<_> = documents
        .map(|it| Some(it.desired_order()?.first_group?.0))
        .collect();
    groups.dedup();
    groups
}

#[track_caller]
fn assert_keeps(world: &mut FakeCluster, group: u32, passes: usize) {
    for _ in 0..passes {
        world.pass();
        assert!(named(world).iter().all(|it| *it == Some(group)));
    }
    assert_eq!(named(world), [Some(group)]);
}

#[track_caller]
fn assert_reaches(world: &mut FakeCluster, group: Option<u32>, words: &str) {
    for _ in 0..4 {
        world.pass();
    }
    let status = world.resource.status.as_ref().expect("a status");
    let said = crd::condition(&status.conditions, ConditionType::Databases).expect("a condition");
    assert!(said.message.contains(words), "{said:?}");
    assert_eq!(said.status == "True", group.is_some());
    assert_eq!(named(world), [group]);
}

fn report_of<'w>(world: &'w mut FakeCluster, node: &str) -> &'w mut NodeReport {
    match world.observed.reports.get_mut(node) {
        Some(Seen::Known(report)) => report,
        _ => panic!("{node} is silent"),
    }
}

fn downgrade_sidecar(world: &mut FakeCluster) {
    let features = &mut report_of(world, "ring-b-0").features;
    features.retain(|it| it != DesiredLog::FEATURE_DATABASES);
}

#[test]
fn a_new_ring_names_ordinal_0_in_its_first_documents() {
    let mut world = able(FakeCluster::new(resource(3, 2)));
    for rack in &mut world.resource.spec.racks {
        rack.tokens = Some(vec![Token(9), Token(4)]);
    }
    world.blocked.push("ring-c-1".to_owned());
    assert_keeps(&mut world, 9, 10);
    assert_reaches(&mut world, Some(9), "node 0 of each rack");
}

#[test]
fn an_existing_ring_waits_until_every_node_is_known_to_be_able() {
    let mut world = FakeCluster::settled(3, 1);
    assert_reaches(&mut world, None, "does not support databases");
    world.mute.push("ring-c-0".to_owned());
    let mut world = able(world);
    assert_reaches(&mut world, None, "node ring-c-0 answers");
    world.mute.clear();
    world.tick();
    downgrade_sidecar(&mut world);
    world.pass();
    assert_eq!(named(&world), [None]);
    assert_reaches(&mut world, Some(FIRST), "0 to 15");
}

#[test]
fn an_earlier_sidecar_gets_no_group_and_withdraws_none() {
    let mut world = serving(3, 1);
    downgrade_sidecar(&mut world);
    world.pass();
    assert_eq!(named(&world), [Some(FIRST), None, Some(FIRST)]);
    downgrade_sidecar(&mut world);
    assert!(targets(&world.plan(), StepName::Configure).is_empty());
}

#[test]
fn the_record_or_the_documents_keep_the_group_through_a_total_restart() {
    for keeps_record in [true, false] {
        let mut world = serving(3, 1);
        world.mute.push("ring-c-0".to_owned());
        for node in ["ring-a-0", "ring-b-0", "ring-c-0"] {
            world.kill(node);
        }
        if keeps_record {
            world.resource.status = None;
            world.lives.clear();
        } else {
            world.observed.config_maps.clear();
        }
        assert_keeps(&mut world, FIRST, 4);
    }
}

#[test]
fn a_ring_keeps_its_databases_with_more_racks_and_with_one_rack() {
    let mut world = serving(2, 1);
    for racks in [3, 1] {
        world.edit(|spec| spec.racks = resource(racks, 1).spec.racks);
        assert_keeps(&mut world, FIRST, 40);
        assert_eq!(world.observed.pods.len(), racks);
    }
}

#[test]
fn a_ring_with_one_database_says_what_it_needs() {
    let mut world = able(FakeCluster::of_kind(StoreKind::Kvrocks, 3));
    world.settle();
    assert_reaches(&mut world, None, "Kvrocks");

    let mut world = serving(1, 1);
    assert_reaches(&mut world, None, "order to One");
    world.edit(|spec| spec.consistency.order = Some(WriteOrder::One));
    assert_reaches(&mut world, Some(FIRST), "0 to 15");
    world.edit(|spec| spec.consistency.order = Some(WriteOrder::Classical));
    assert_reaches(&mut world, None, "order to One. Their keys stay");
    let store = report_of(&mut world, "ring-a-0").store.as_mut();
    store.expect("it answers").other_keys = 7000;
    world.publish(&world.plan());
    let headline = Headline::of(world.resource.status.as_ref(), &NodeHints::default());
    assert_eq!(headline.reason, "KeysHidden");
    assert!(headline.message.starts_with("7000 keys") && headline.message.ends_with("to One"));
    world.edit(|spec| spec.consistency.order = None);
    assert_reaches(&mut world, None, "when one order has begun");
    for life in world.lives.values_mut() {
        life.order.role = OrderRole::Waiting;
    }
    assert_reaches(&mut world, Some(FIRST), "0 to 15");
    let remotes = json!([{"name": "far", "seeds": ["h:1:r:far:1"]}]);
    world.edit(|spec| spec.remote_datacenters = from_value(remotes).expect("a datacenter"));
    assert_reaches(&mut world, None, "need a home");
}

#[test]
fn a_home_waits_for_the_other_datacenter_only_once() {
    let mut world = FakeCluster::settled(3, 1);
    world.name_home("dc1", 1, false);
    let mut world = able(world);
    assert_reaches(&mut world, None, "datacenter far");
    (world.far().knows_databases, world.far().is_away) = (true, true);
    assert_reaches(&mut world, None, "datacenter far");
    world.far().is_away = false;
    assert_reaches(&mut world, Some(FIRST), "0 to 15");
    world.far().is_away = true;
    assert_keeps(&mut world, FIRST, 3);

    world.far().is_away = false;
    world.name_home("far", 2, false);
    world.far().epoch.number = 2;
    world.far().epoch.home = DatacenterId::of("far");
    assert_keeps(&mut world, FIRST, 6);
}

#[test]
fn a_following_ring_takes_the_homes_group_and_keeps_it_alone() {
    let mut world = serving(3, 2);
    world.follow_far();
    assert_reaches(&mut world, None, "the home reports that it has them");
    world.settle();
    world.far().first_group = Some(dynomite_protocol::token::Token(SECOND));
    assert_reaches(&mut world, Some(SECOND), "node 1 of each rack");

    (world.far().first_group, world.far().is_away) = (None, true);
    assert_keeps(&mut world, SECOND, 3);
    world.name_home("dc1", 2, true);
    assert_keeps(&mut world, SECOND, 3);
    world.engines = Some(Engines::default());
    world.edit(|spec| {
        spec.remote_datacenters.clear();
        spec.nodes_per_rack = 1;
    });
    assert_keeps(&mut world, SECOND, 3);
    let said: Vec<_> = world.waits().iter().map(Wait::message).collect();
    assert!(said.concat().contains("nodesPerRack to 2 or"), "{said:?}");
}

#[test]
fn the_first_group_is_never_vacant_while_it_changes_its_range() {
    let mut world = able(FakeCluster::new(resource(2, 2)));
    let resize = |world: &mut FakeCluster, tokens: &[u32]| {
        world.edit(|spec| {
            spec.nodes_per_rack = tokens.len().try_into().expect("few");
            for rack in &mut spec.racks {
                rack.tokens = Some(tokens.iter().map(|it| Token(it << 28)).collect());
            }
        });
    };
    world.engines = Some(Engines::default());
    resize(&mut world, &[2, 8, 1]);
    world.settle();
    resize(&mut world, &[9, 0]);
    let (first, mut had_no_range) = (Token(2 << 28), false);
    for _ in 0..60 {
        assert_keeps(&mut world, first.0, 1);
        world.in_pass(|pass| {
            had_no_range |= pass.ring.rescale.token_of(first).is_none();
            assert!(!pass.ring.rescale.is_vacant(first));
        });
    }
    assert_eq!((had_no_range, world.observed.pods.len()), (true, 4));
}

#[test]
fn keys_in_further_databases_hold_back_an_unknown_engine() {
    for other_keys in [0, 1] {
        let mut world = serving(3, 1);
        world.stores.other_keys = other_keys;
        world.tick();
        world.edit(|spec| spec.dynomite.image = Some("engine:0".to_owned()));
        let waits = world.waits();
        let is_held = waits.iter().any(|it| it.message().contains("1 to 15"));
        assert_eq!(is_held, other_keys > 0);
    }
}

#[test]
fn the_status_of_a_ring_with_search_names_only_database_0() {
    let mut world = serving(3, 1);
    "8.8.0".clone_into(&mut world.stores.version);
    let modules = from_value(json!([{"name": "Search"}])).expect("modules");
    world.edit(|spec| spec.store.modules = modules);
    world.settle();
    let status = world.resource.status.as_ref().expect("a status");
    let said = crd::condition(&status.conditions, ConditionType::Databases).expect("a condition");
    assert_eq!((&*said.status, &*said.reason), ("False", "OneDatabase"));
}
