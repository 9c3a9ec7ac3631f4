use dynomite_api::contract::DatacenterId;
use serde_json::Value;

use super::*;
use crate::fake_cluster::{FakeCluster, resource};
use crate::helpers::digest;
use crate::observed::{Seen, SourceObject};

/// The entries of a link Secret in format 1, as a ring with the default tokens and hash function
/// publishes them.
const SAMPLE: [(&str, &str); 9] = [
    ("address", "ring-gateway.data.svc.cluster.local:8443"),
    ("ca.crt", "a CA"),
    ("datacenter", "dc1"),
    ("format", "1"),
    ("hash", "murmur"),
    ("hashTag", "{}"),
    ("racks", "3"),
    ("serverName", "gateway.ring-nodes.data.svc.cluster.local"),
    ("tokens", "1383429731"),
];

fn run(world: &mut FakeCluster) {
    for _ in 0..6 {
        world.pass();
    }
}

fn set(world: &mut FakeCluster, field: &str, value: Value) {
    let mut spec = json!(world.resource.spec);
    spec[field] = value;
    world.edit(|old| *old = serde_json::from_value(spec).expect("a spec"));
}

fn settled() -> FakeCluster {
    let mut world = FakeCluster::new(resource(3, 1)).with_access();
    world.settle();
    world
}

/// Links the ring to a datacenter whose Secret is `SAMPLE` with these `changes`.
fn link(world: &mut FakeCluster, datacenter: &str, changes: &[(&str, &str)]) {
    let entries = [&SAMPLE[..], &[("datacenter", datacenter)], changes].concat();
    let copy = SourceObject {
        entries: entries
            .into_iter()
            .map(|(key, text)| (key.to_owned(), text.into()))
            .collect(),
        authorities: vec!["far CA".to_owned()],
        ..SourceObject::default()
    };
    world.put_source(&SourceName::secret("far-link"), Some(copy));
    set(world, "home", json!({"datacenter": "dc1"}));
    set(
        world,
        "remoteDatacenters",
        json!([{"name": datacenter, "linkSecret": "far-link"}]),
    );
    run(world);
}

fn entry<'a>(world: &'a FakeCluster, secret: &str, key: &str) -> Option<&'a str> {
    Some(
        world
            .source(&SourceName::secret(secret))?
            .entries
            .get(key)?
            .reveal(),
    )
}

fn told(world: &FakeCluster) -> Vec<DatacenterLink> {
    world.lives["ring-a-0"]
        .desired
        .clone()
        .expect("a document")
        .links
}

fn message(world: &FakeCluster, reason: &str) -> String {
    world
        .waits()
        .iter()
        .find(|it| it.reason() == reason)
        .expect(reason)
        .message()
}

#[test]
fn a_gateway_publishes_its_ring_and_restarts_no_pod() {
    let mut world = settled();
    let pods = world.uids();
    set(&mut world, "gateway", json!({}));
    world.settle();
    let published = world
        .source(&SourceName::secret("ring-link"))
        .expect("a Secret");
    let entries = published
        .entries
        .iter()
        .map(|(key, text)| (key.as_str(), text.reveal()));
    assert_eq!(entries.collect::<Vec<_>>(), SAMPLE);
    let service = json!(world.observed.services["ring-gateway"]);
    assert_eq!(service["spec"]["publishNotReadyAddresses"], true);

    set(&mut world, "gateway", Value::Null);
    world.settle();
    assert!(!world.observed.services.contains_key("ring-gateway"));
    assert_eq!(world.uids(), pods);
}

#[test]
fn the_secret_follows_the_address_and_the_ca() {
    let mut world = settled();
    set(&mut world, "gateway", json!({"type": "LoadBalancer"}));
    run(&mut world);
    assert!(message(&world, "LinkPending").contains("no load balancer"));
    assert_eq!(entry(&world, "ring-link", "address"), None);
    let status = json!({"loadBalancer": {"ingress": [{"ip": "2001:db8::7"}]}});
    let service = world.observed.services.get_mut("ring-gateway");
    service.expect("a Service").status = serde_json::from_value(status).expect("a status");
    world.settle();
    assert_eq!(
        entry(&world, "ring-link", "address"),
        Some("[2001:db8::7]:8443")
    );

    set(
        &mut world,
        "gateway",
        json!({"address": "near.example:443"}),
    );
    if let Seen::Known(Some(ca)) = &mut world.observed.ca_secret {
        ca.authorities = "two CAs".to_owned();
        ca.ca_renewal = Some(world.now + jiff::SignedDuration::from_hours(24));
    }
    run(&mut world);
    assert_eq!(
        entry(&world, "ring-link", "address"),
        Some("near.example:443")
    );
    assert_eq!(entry(&world, "ring-link", "ca.crt"), Some("two CAs"));
    assert!(message(&world, "LinkCaDue").contains("Secret ring-link"));
}

#[test]
fn a_ring_that_does_not_fit_is_refused_with_the_reason() {
    let mut names = (0..1_000_000).map(|number| format!("far{number}"));
    let namesake = names
        .find(|name| DatacenterId::of(name) == DatacenterId::of("dc1"))
        .expect("a name");
    let settled = settled();
    for (datacenter, change, words) in [
        ("dc2", ("tokens", "canary"), "their tokens"),
        ("dc2", ("hash", "canary"), "their hash,"),
        ("dc2", ("hashTag", ""), "their hashTag"),
        ("dc2", ("datacenter", "canary"), "another datacenter"),
        ("dc2", ("format", "2"), "entry format"),
        ("dc2", ("racks", "17"), "entry racks"),
        ("dc2", ("serverName", ""), "entry serverName"),
        ("dc2", ("address", "127.0.0.1:8443"), "no other machine"),
        ("dc2", ("address", "https://canary"), "address is invalid"),
        (&namesake, ("format", "1"), "the same hash"),
    ] {
        let mut world = settled.clone();
        link(&mut world, datacenter, &[change]);
        let message = message(&world, "LinkRefused");
        assert!(
            message.contains(words) && !message.contains("canary"),
            "{message}"
        );
        assert_eq!(told(&world), []);
    }
}

#[test]
fn only_the_spec_ends_a_link() {
    let mut world = settled();
    link(
        &mut world,
        "dc2",
        &[("address", "far.example:443"), ("serverName", "far")],
    );
    let record = r#"[{"authorities":"far CA","datacenter":"dc2","host":"far.example","port":443,"replicas":3,"serverName":"far"}]"#;
    let links: Vec<DatacenterLink> = serde_json::from_str(record).expect("format 1");
    assert_eq!(told(&world), links);

    link(&mut world, "dc2", &[("tokens", "7")]);
    assert!(message(&world, "LinkRefused").contains("stays in use"));
    world.put_source(&SourceName::secret("far-link"), None);
    run(&mut world);
    assert!(message(&world, "LinkPending").contains("stays in use"));
    assert_eq!(told(&world), links);

    let mut blind = world.clone();
    let objects = &mut blind.observed.access.as_mut().expect("sources").objects;
    objects.insert(
        SourceName::secret("ring-link-record"),
        Seen::Unknown("away".to_owned()),
    );
    run(&mut blind);
    assert_eq!(told(&blind), links);

    set(&mut world, "remoteDatacenters", json!([]));
    run(&mut world);
    assert_eq!(told(&world), []);
    assert_eq!(entry(&world, "ring-link-record", RECORD_ENTRY), Some("[]"));
}

#[test]
fn a_new_ring_takes_the_hash_tag_of_its_link() {
    for tag in [None, Some("{}"), Some("<>")] {
        let mut world = FakeCluster::new(resource(3, 1)).with_access();
        link(&mut world, "dc2", &[("hashTag", tag.unwrap_or_default())]);
        assert_eq!(entry(&world, "ring-link", "hashTag"), tag);
        assert_eq!(world.in_pass(in_force).len(), 1);
    }
}

#[test]
fn the_network_policy_admits_a_link() {
    let mut world = settled();
    let far = json!([{"ipBlock": {"cidr": "192.0.2.0/24"}}]);
    set(
        &mut world,
        "networkPolicy",
        json!({"enabled": true, "peersFrom": far, "egress": []}),
    );
    link(&mut world, "dc2", &[("address", "far.example:443")]);
    let policy = &world
        .source(&world.cluster().policy_source())
        .expect("a policy")
        .spec;
    for (rules, party, port) in [("ingress", "from", 8443), ("egress", "to", 443)] {
        let rule = json!({party: far, "ports": [{"port": port, "protocol": "TCP"}]});
        assert!(
            policy[rules].as_array().expect("rules").contains(&rule),
            "{policy}"
        );
    }
}

#[test]
fn a_follower_links_to_a_home_with_a_new_ca_only_after_consent_or_a_promotion() {
    let mut world = settled();
    world.follow_far();
    let home = json!(world.resource.spec.home);
    world.edit(|spec| spec.paused = true);
    link(&mut world, "far", &[]);
    set(&mut world, "home", home);
    world.edit(|spec| spec.paused = false);
    run(&mut world);
    let name = SourceName::secret("far-link");
    let mut copy = world.source(&name).expect("a Secret").clone();
    copy.authorities = vec!["new CA".to_owned()];
    world.put_source(&name, Some(copy));
    run(&mut world);
    assert_eq!(told(&world)[0].authorities, "far CA");

    let mut promoted = world.clone();
    promoted.name_home("dc1", 2, true);
    let consent = digest(&"new CA");
    assert!(message(&world, "DataWouldBeReplaced").contains(&consent));
    world.accept_loss(&consent);
    for world in [&mut world, &mut promoted] {
        run(world);
        assert_eq!(told(world)[0].authorities, "new CA");
    }
}
