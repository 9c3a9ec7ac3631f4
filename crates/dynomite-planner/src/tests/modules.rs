//! Tests adding Redis modules to a ring and removing them.

use dynomite_api::contract::{ModuleUse, NodeReport};
use dynomite_protocol::store::{Module, Modules, Release};
use kube::ResourceExt;
use serde_json::{Value, from_value, json};

use crate::fake_cluster::FakeCluster;
use crate::observed::Seen;
use crate::observed::pod_status::module_files;
use crate::plan::Action;
use crate::reason::{MODULE_KEPT, MODULE_REFUSED, RESCALE_UNSUPPORTED, STORE_IMAGE_REFUSED};
use crate::spec::{Cluster, ObjectKind};

/// A made-up module name. It simulates a module that logs so much that its name is cut off the
/// container's termination message.
const TALKATIVE: &str = "talkative";

fn json_module() -> Modules {
    [Module::Json].into_iter().collect()
}

fn name_modules(world: &mut FakeCluster, names: &[&str]) {
    let modules: Vec<Value> = names.iter().map(|it| json!({"name": it})).collect();
    world.edit(|spec| spec.store.modules = from_value(modules.into()).expect("modules"));
}

fn pods_with_modules(world: &FakeCluster) -> usize {
    let specs = world
        .observed
        .pods
        .values()
        .filter_map(|it| it.spec.as_ref());
    specs.filter(|it| module_files(it).next().is_some()).count()
}

fn rolls(world: &FakeCluster) -> bool {
    let mut actions = world.plan().actions.into_iter();
    actions.any(|it| matches!(it.action, Action::Apply(it) if it.kind() == ObjectKind::StatefulSet))
}

/// Simulates the result of the pod that checks images before a rollout. The pod reports `store` as
/// the store's release. Only its container `container` loads a module, which reports itself as
/// `name`.
fn check(world: &mut FakeCluster, store: &str, container: &str, name: &str) {
    world.observed.image_checks = Some([].into());
    let made = world
        .plan()
        .actions
        .into_iter()
        .find_map(|it| match it.action {
            Action::MakeScratch(pod) => Some(*pod),
            _ => None,
        });
    let mut pod = made.expect("the image is tried");
    let ends = pod.spec.iter().flat_map(|it| &it.containers).map(|it| {
        let message = match it.name.as_str() {
            "store" => format!("1:C * {store}, bits=64"),
            own if own == container && name == TALKATIVE => "1:M * <json> ...\n".repeat(90),
            own if own == container => format!("1:M * Module '{name}' loaded from /file.so"),
            _ => "1:M # Can't load module from /file.so: server aborting".to_owned(),
        };
        json!({"name": it.name, "state": {"terminated": {"message": message}}})
    });
    pod.status =
        from_value(json!({"containerStatuses": ends.collect::<Vec<_>>()})).expect("a status");
    world.observed.image_checks = Some([(pod.name_any(), pod)].into());
}

fn ring_of(version: &str, names: &[&str]) -> FakeCluster {
    let mut world = FakeCluster::settled(3, 1);
    version.clone_into(&mut world.stores.version);
    name_modules(&mut world, names);
    world.settle();
    world
}

fn report(world: &mut FakeCluster, nodes: &[&str], needed: Modules, unused: Modules) {
    for node in nodes {
        world.lives.get_mut(*node).expect("a node").module_use = ModuleUse { needed, unused };
    }
    world.tick();
}

#[test]
fn a_module_reaches_the_pods_only_if_the_image_has_it() {
    for (container, name, goes) in [
        ("json-0", "ReJSON", true),
        ("json-1", "json", true),
        ("json-1", TALKATIVE, true),
        ("json-1", "bf", false),
        ("", "", false),
    ] {
        let mut world = ring_of("8.1.1", &[]);
        name_modules(&mut world, &["JSON"]);
        check(&mut world, "Valkey version=8.1.1", container, name);
        assert_eq!(rolls(&world), goes, "{container} {name}");
        assert_eq!(
            world
                .says(MODULE_REFUSED)
                .contains("loads no module JSON from"),
            !goes
        );
    }
}

#[test]
fn a_module_waits_for_the_upgrade_of_earlier_nodes() {
    let mut world = ring_of("8.1.1", &[]);
    name_modules(&mut world, &["JSON"]);
    check(&mut world, "Valkey version=8.1.1", "json-1", "json");
    if let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-b-0") {
        report.features.clear();
    }
    assert!(!rolls(&world));
    assert!(
        world
            .says(MODULE_REFUSED)
            .contains("node ring-b-0 is too old")
    );
}

#[test]
fn a_store_must_suit_the_modules() {
    for (before, store, words) in [
        (
            &["Bloom"][..],
            "Redis version=8.8.0",
            "cannot read the Bloom filters",
        ),
        (
            &[],
            "Valkey version=8.1.0",
            "add to spec.store.modules after that roll",
        ),
    ] {
        let mut world = ring_of("8.1.1", before);
        name_modules(&mut world, &["Bloom"]);
        world.edit(|spec| spec.store.image = "store:2".to_owned());
        check(&mut world, store, "bloom-0", "bf");
        assert!(!rolls(&world));
        assert!(
            world.says(STORE_IMAGE_REFUSED).contains(words),
            "{:?}",
            world.waits()
        );
    }
}

#[test]
fn a_module_leaves_when_no_node_needs_it() {
    let (json, none) = (json_module(), Modules::NONE);
    let mut world = ring_of("8.1.1", &["JSON"]);
    name_modules(&mut world, &[]);
    report(&mut world, &["ring-a-0", "ring-b-0"], none, json);
    world.settle();
    assert!(
        world
            .says(MODULE_KEPT)
            .contains("until node ring-c-0 has searched")
    );
    assert!(world.lives.values().all(|it| {
        it.desired
            .as_ref()
            .is_some_and(|it| it.leaving_modules == json)
    }));

    report(&mut world, &["ring-c-0"], json, none);
    world.settle();
    assert!(
        world
            .says(MODULE_KEPT)
            .contains("delete the keys of type ReJSON-RL")
    );
    assert_eq!(pods_with_modules(&world), 3);

    report(&mut world, &["ring-c-0"], none, json);
    world.settle();
    assert_eq!(
        (pods_with_modules(&world), world.says(MODULE_KEPT)),
        (0, String::new())
    );
}

#[test]
fn a_key_that_is_written_during_the_roll_brings_the_module_back() {
    let (json, none) = (json_module(), Modules::NONE);
    let mut world = ring_of("8.1.1", &["JSON"]);
    name_modules(&mut world, &[]);
    report(
        &mut world,
        &["ring-a-0", "ring-b-0", "ring-c-0"],
        none,
        json,
    );
    for _ in 0..20 {
        if pods_with_modules(&world) == 3 {
            world.pass();
        }
    }
    assert_eq!(pods_with_modules(&world), 2);
    report(
        &mut world,
        &["ring-a-0", "ring-b-0", "ring-c-0"],
        json,
        none,
    );
    world.settle();
    assert_eq!(pods_with_modules(&world), 3);
}

#[test]
fn the_home_gets_a_module_after_the_datacenters_that_follow_it() {
    let mut world = ring_of("8.1.1", &[]);
    world.name_home("dc1", 1, false);
    world.far().store = Release::parse("Valkey 8.1.1");
    for _ in 0..20 {
        world.pass();
    }
    name_modules(&mut world, &["JSON"]);
    world.observed.image_checks = Some([].into());
    assert!(!rolls(&world));
    assert!(
        world
            .says(MODULE_REFUSED)
            .contains("Add it to spec.store.modules of far"),
        "{:?}",
        world.waits()
    );
    world.far().modules = json_module();
    world.tick();
    check(&mut world, "Valkey version=8.1.1", "json-1", "json");
    assert!(rolls(&world));
}

#[test]
fn a_spec_is_refused_if_its_modules_cannot_work() {
    for (name, consistency, words) in [
        ("Graph", json!({}), "JSON, Bloom, TimeSeries or Search"),
        (
            "JSON",
            json!({"order": "Classical"}),
            "modules need one order",
        ),
    ] {
        let mut world = FakeCluster::settled(3, 1);
        name_modules(&mut world, &[name]);
        world.edit(|spec| spec.consistency = from_value(consistency).expect("a consistency"));
        let refusal = Cluster::new(&world.resource, &world.defaults)
            .map(drop)
            .unwrap_err();
        assert!(format!("{refusal:?}").contains(words), "{refusal:?}");
    }
}

#[test]
fn a_spec_with_search_has_one_node_in_each_rack_and_no_unsafe_setting() {
    for (nodes, setting, words) in [
        (2, "search-timeout", "set nodesPerRack to 1"),
        (1, "Search-On-OOM", "remove them from store.settings"),
        (1, "aof-use-rdb-preamble", "remove them from store.settings"),
    ] {
        let mut world = FakeCluster::settled(3, nodes);
        name_modules(&mut world, &["Search"]);
        world.edit(|spec| spec.store.settings.insert(setting.into(), "no".into()));
        let refusal = Cluster::new(&world.resource, &world.defaults).map(drop);
        assert!(format!("{refusal:?}").contains(words), "{refusal:?}");
    }
}

#[test]
fn search_comes_only_to_redis_8_with_keys_in_database_0_and_new_sidecars() {
    let spoil_nothing: fn(&mut NodeReport) = |_| ();
    for (store, spoil, words) in [
        ("Redis version=8.8.0", spoil_nothing, ""),
        ("Valkey version=9.1.0", spoil_nothing, "needs Redis 8.4"),
        (
            "Redis version=8.8.0",
            |it| it.store.iter_mut().for_each(|it| it.other_keys = 3),
            "ring-b-0 has 3 keys in the others",
        ),
        (
            "Redis version=8.8.0",
            |it| it.features.retain(|it| it != "search"),
            "ring-b-0 is too old",
        ),
    ] {
        let mut world = ring_of("8.1.1", &[]);
        name_modules(&mut world, &["Search"]);
        check(&mut world, store, "search-0", "search");
        if let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-b-0") {
            spoil(report);
        }
        let said = world.says(MODULE_REFUSED) + &world.says(STORE_IMAGE_REFUSED);
        assert!(said.contains(words), "{said}");
        assert_eq!(rolls(&world), words.is_empty(), "{:?}", world.waits());
    }
}

#[test]
fn a_ring_keeps_search_and_its_size_while_it_has_an_index() {
    let mut world = ring_of("8.8.0", &["Search"]);
    name_modules(&mut world, &[]);
    world.edit(|spec| spec.nodes_per_rack = 2);
    let search = [Module::Search].into_iter().collect();
    report(&mut world, &["ring-a-0"], search, Modules::NONE);
    // Reconcile until no action is left, instead of settling the ring. The refused rescale waits
    // for ever, so the ring never settles.
    assert!((0..20).any(|_| world.pass().actions.is_empty()));
    assert!(world.says(MODULE_KEPT).contains("drop the indexes"));
    let refusal = world.says(RESCALE_UNSUPPORTED);
    assert!(refusal.contains("the module Search"), "{:?}", world.waits());
    assert_eq!(world.observed.pods.len(), 3);
}
