//! Tests what a ring with absent fields sends to its nodes and to Kubernetes, and that a ring of 0.6
//! changes only with its approval.

use dynomite_api::annotations::{ANNOTATION_IMAGES, ANNOTATION_UPDATE_IMAGES};
use dynomite_api::contract::{ConsistencyLevel, DesiredWriteOrder, NodeDesired};
use dynomite_api::crd::{ConsistencySpec, Durability, DynomiteCluster};
use kube::ResourceExt;
use serde_json::{Value, from_value, json};

use crate::fake_cluster::{FakeCluster, at_one, resource};
use crate::observed::Seen;

/// A ring with only racks and `nodesPerRack`, and these fields.
fn smallest(racks: usize, fields: &Value) -> DynomiteCluster {
    let mut spec = fields.clone();
    let names = ["a", "b", "c"].map(|name| json!({"name": name}));
    (spec["racks"], spec["nodesPerRack"]) = (json!(names[..racks]), json!(1));
    let mut ring = resource(racks, 1);
    ring.spec = from_value(spec).expect("a spec");
    ring
}

fn settled(ring: DynomiteCluster) -> FakeCluster {
    let mut world = FakeCluster::new(ring).with_access();
    world.settle();
    world
}

fn document(world: &FakeCluster) -> &NodeDesired {
    world.lives["ring-a-0"]
        .desired
        .as_ref()
        .expect("a document")
}

/// Whether nodes whose engines support `Disk` are told to use it.
fn is_durable(world: &FakeCluster) -> bool {
    let mut world = world.clone();
    for life in world.lives.values_mut() {
        life.order.data_id = Some(1);
    }
    world.tick();
    world.pass();
    document(&world).log.is_durable
}

fn syncs(world: &FakeCluster) -> bool {
    let settings = &document(world).store.settings;
    settings.get("appendfsync").is_some_and(|it| it == "always")
}

fn ports(world: &FakeCluster, service: &str) -> Vec<i32> {
    let spec = world.observed.services[service].spec.iter();
    let ports = spec.flat_map(|it| it.ports.iter().flatten());
    ports.map(|it| it.port).collect()
}

fn prefers_zones(world: &FakeCluster) -> bool {
    let pod = json!(world.observed.pods["ring-a-0"].spec);
    pod["affinity"]
        .to_string()
        .contains("topology.kubernetes.io/zone")
}

#[test]
fn the_smallest_ring_is_durable_at_quorum_and_never_gives_up() {
    let world = settled(smallest(3, &json!({})));
    let desired = document(&world);
    let levels = [desired.consistency.read, desired.consistency.write];
    assert_eq!(levels, [ConsistencyLevel::DcQuorum; 2]);
    assert_eq!(desired.order, DesiredWriteOrder::One { wait_seconds: None });
    assert!(is_durable(&world) && syncs(&world) && prefers_zones(&world));
    let status = world.resource.status.as_ref().expect("a status");
    assert_eq!(status.effective, Some(world.cluster().effective));
    assert!(!prefers_zones(&FakeCluster::settled(3, 1)), "it has zones");
}

#[test]
fn a_chosen_eviction_policy_wins_and_its_removal_brings_disk_back() {
    let settings = json!({"store": {"settings": {"maxmemory-policy": "allkeys-lru"}}});
    let mut world = settled(smallest(3, &settings));
    let desired = document(&world);
    assert_eq!(desired.store.settings["maxmemory-policy"], "allkeys-lru");
    assert_eq!(desired.order, DesiredWriteOrder::One { wait_seconds: None });
    assert!(!is_durable(&world) && !syncs(&world));
    assert_eq!(world.reasons(), [""; 0]);
    world.edit(|spec| spec.store.settings = from_value(json!({})).expect("settings"));
    world.settle();
    assert!(is_durable(&world) && syncs(&world));
}

#[test]
fn one_rack_syncs_and_is_not_durable() {
    let world = settled(smallest(1, &json!({})));
    assert!(syncs(&world) && !is_durable(&world));
}

#[test]
fn two_racks_without_levels_are_still_healed() {
    let mut world = settled(smallest(2, &json!({})));
    assert_eq!(document(&world).consistency.write, ConsistencyLevel::DcOne);
    world.kill("ring-a-0");
    world.settle();
    assert_eq!(world.resource.status.expect("a status").nodes, "2/2");
}

#[test]
fn netflixs_engine_means_memory_even_while_it_restarts() {
    let mut world = settled(smallest(3, &json!({"dynomite": {"image": "mine:1"}})));
    assert!(world.cluster().is_durable(), "the image has our engine");
    let reports = &mut world.observed.reports;
    if let Some(Seen::Known(report)) = reports.get_mut("ring-a-0") {
        report.engine.as_mut().expect("an engine").order = None;
    }
    assert!(!world.cluster().is_durable());
    world.publish(&world.plan());
    world.observed.reports.remove("ring-a-0");
    assert!(!world.cluster().is_durable());
    world.tick();
    assert!(world.cluster().is_durable(), "all run our engine again");
}

#[test]
fn a_closed_ring_publishes_only_the_port_for_clients() {
    for (fields, expected) in [
        (json!({"service": {"type": "LoadBalancer"}}), &[8102][..]),
        (json!({"service": {"type": "NodePort"}}), &[8102]),
        (json!({}), &[8102, 8080]),
        (
            json!({"service": {"type": "LoadBalancer"}, "access": {"passwordRequired": false}}),
            &[8102, 8080],
        ),
    ] {
        let world = settled(smallest(3, &fields));
        assert_eq!(ports(&world, "ring"), expected, "{fields}");
        assert_eq!(ports(&world, "ring-a"), [8102, 8080]);
    }
}

/// A ring with a password whose pods are of 0.6, under a newer operator.
fn of_0_6(consistency: ConsistencySpec) -> FakeCluster {
    let mut world = settled(smallest(
        3,
        &json!({
            "consistency": {"durability": "Memory"}, "recovery": {"afterwards": "Serve"},
            "access": {}, "tls": {"clients": "disabled", "peers": "optional"},
            "service": {"type": "LoadBalancer"},
        }),
    ));
    for set in world.observed.stateful_sets.values_mut() {
        let images = set
            .annotations_mut()
            .get_mut(ANNOTATION_IMAGES)
            .expect("images");
        *images = images.replace(r#","safeDefaults":true"#, "");
    }
    world.edit(|spec| (spec.consistency, spec.tls) = (consistency, None));
    world.defaults.sidecar_image = "operator:2".to_owned();
    world.defaults.engine_image = "operator:2".to_owned();
    world.settle();
    world
}

fn approve(world: &mut FakeCluster) {
    let annotations = world.resource.annotations_mut();
    annotations.insert(ANNOTATION_UPDATE_IMAGES.to_owned(), "operator:2".to_owned());
    world.settle();
}

#[test]
fn a_ring_of_0_6_changes_only_with_the_approval_that_names_the_changes() {
    let mut world = of_0_6(ConsistencySpec::default());
    let changes = |world: &FakeCluster| {
        let access = document(world).access.as_ref().expect("a password");
        [
            is_durable(world),
            syncs(world),
            access.peer_tls_required,
            ports(world, "ring") == [8102],
            prefers_zones(world),
        ]
    };
    assert_eq!(changes(&world), [false; 5]);
    let request = world.waits()[0].message();
    for words in [
        "becomes Disk",
        "peers need TLS",
        "port 8080",
        "different zones",
        "=operator:2",
    ] {
        assert!(request.contains(words), "{request}");
    }
    approve(&mut world);
    assert_eq!(changes(&world), [true; 5]);

    // A later operator keeps them while it waits for its own approval.
    world.defaults.sidecar_image = "operator:3".to_owned();
    for set in world.observed.stateful_sets.values_mut() {
        set.annotations_mut().remove(ANNOTATION_IMAGES);
    }
    world.settle();
    assert_eq!(changes(&world), [true; 5]);
    assert!(!world.waits()[0].message().contains("new defaults"));
}

#[test]
fn stored_levels_of_0_6_stay_after_the_approval() {
    let mut world = of_0_6(at_one());
    assert!(!world.waits()[0].message().contains("Disk"));
    approve(&mut world);
    assert_eq!(document(&world).consistency.write, ConsistencyLevel::DcOne);
    assert_eq!(world.cluster().effective.durability, Durability::Memory);
}
