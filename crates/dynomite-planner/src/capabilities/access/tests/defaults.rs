//! Tests that absent fields close a new ring, and keep what a ring that has served has.

use dynomite_api::contract::StoreKind;
use dynomite_api::crd::{RemoteDatacenter, ResolvedAccess};

use super::*;

fn new_ring(fields: &Value) -> FakeCluster {
    let mut world = FakeCluster::new(resource(3, 1)).with_access();
    world.apply(fields);
    world
}

impl FakeCluster {
    /// Deletes the ring, and creates it again over its volumes without `access` and `tls`.
    fn again(&self) -> Self {
        let mut next = new_ring(&json!({}));
        next.resource.metadata.uid = Some("cluster-uid-2".to_owned());
        next.observed.claims = self.observed.claims.clone();
        next.observed.config_maps = self.observed.config_maps.clone();
        for name in ["password", "users", "certificate"] {
            let name = SourceName::secret(name);
            next.put_source(&name, self.source(&name).cloned());
        }
        next
    }

    /// Gives the token record the content that release 0.6 wrote.
    fn forget_access(&mut self) {
        let record = self.observed.config_maps.get_mut("ring-tokens").unwrap();
        record.data.as_mut().unwrap().remove(ResolvedAccess::KEY);
    }

    fn require_peer_tls(&self) -> Vec<bool> {
        let nodes = self.node_access();
        nodes.iter().map(|it| it.peer_tls_required).collect()
    }

    /// Runs passes, and checks after each that no node would let a stranger in.
    fn stays_closed(&mut self) {
        for _ in 0..20 + 2 * OVERLAP_PASSES {
            self.pass();
            assert!(self.refuses(&Application::default()));
            assert!(!self.require_peer_tls().contains(&false));
        }
        assert_eq!(self.node_access().len(), 3);
    }
}

#[test]
fn a_new_ring_is_closed_from_its_first_configuration() {
    let mut world = new_ring(&json!({}));
    world.stays_closed();
    assert!(world.admits(&world.application()));
    assert!(world.said(ConditionType::Closed).starts_with("True"));
    assert!(world.plan().actions.is_empty());
}

#[test]
fn a_closed_ring_keeps_its_own_secrets_when_the_fields_go_and_when_it_is_made_again() {
    let mut world = with_own_secrets();
    let application = world.application();
    world.apply(&json!({}));
    for world in [&mut world.again(), &mut world] {
        world.stays_closed();
        assert_eq!(world.application(), application);
        let nodes = world.node_access();
        assert!(nodes.iter().all(|it| logs_in(it, "shop", Some("canary-2"))));
    }
}

#[test]
fn an_open_ring_keeps_its_clients_and_closes_its_peer_port() {
    let mut world = FakeCluster::open_ring();
    let (mut again, mut of_0_6) = (world.again(), world.clone());
    of_0_6.forget_access();
    for world in [&mut world, &mut again, &mut of_0_6] {
        world.apply(&json!({}));
        world.finish();
        assert_eq!(world.application(), Application::default());
        assert_eq!(world.require_peer_tls(), [true; 3]);
        let why = &world.cluster().effective.why;
        assert!(why.contains("still need no password"), "{why}");
    }
    world.apply(&json!({"tls": {"peers": "optional"}}));
    world.finish();
    assert_eq!(world.application(), Application::default());
    assert_eq!(world.require_peer_tls(), [false; 3]);
}

#[test]
fn a_ring_of_0_6_with_only_a_password_keeps_its_clients() {
    let mut world = FakeCluster::closed_ring(&json!({"access": {}}));
    let application = world.application();
    world.forget_access();
    world.apply(&json!({"access": {}}));
    world.finish();
    assert!(application.password.is_some() && application.authorities.is_none());
    assert_eq!(world.application(), application);
    assert_eq!(world.require_peer_tls(), [true; 3]);
}

#[test]
fn fields_that_go_before_the_overlap_ends_lock_nobody_out() {
    let mut world = FakeCluster::open_ring();
    world.ask_for(&closed());
    while world.application() == Application::default() {
        world.pass();
    }
    world.apply(&json!({}));
    for _ in 0..30 {
        world.pass();
        assert!(world.admits(&Application::default()));
    }
}

#[test]
fn fields_that_go_while_a_ring_opens_do_not_bring_tls_back() {
    let mut world = FakeCluster::closed_ring(&closed());
    world.ask_for(&open());
    while world.application() != Application::default() {
        world.pass();
    }
    world.apply(&json!({}));
    world.finish();
    assert_eq!(world.application(), Application::default());
}

#[test]
fn the_wait_for_tls_between_peers_holds_nothing_up() {
    let mut world = FakeCluster::open_ring();
    world.apply(&json!({}));
    world.edit(|spec| {
        spec.remote_datacenters = vec![RemoteDatacenter {
            name: "dc2".to_owned(),
            seeds: vec!["192.0.2.1:8101:a:dc2:1383429731".to_owned()],
            describe: None,
            link_secret: None,
            accept_missed_writes: false,
        }];
    });
    let mut again = world.again();
    again.resource.spec = world.resource.spec.clone();
    for world in [&mut world, &mut again] {
        for _ in 0..30 {
            world.pass();
            assert!(!world.require_peer_tls().contains(&true));
        }
        let mut waits = world.waits().into_iter();
        assert!(waits.any(|it| it.reason() == "PeersInClear" && it.informs()));
    }
}

#[test]
fn a_ring_whose_earlier_access_is_unknown_waits_for_its_spec() {
    let mut world = FakeCluster::closed_ring(&closed());
    world.forget_access();
    let mut world = world.again();
    for _ in 0..20 {
        world.pass();
    }
    assert!(world.observed.pods.is_empty());
    let stalled = world.said(ConditionType::Stalled);
    assert!(stalled.starts_with("True AccessUndecided"), "{stalled}");
    world.apply(&closed());
    world.stays_closed();
}

#[test]
fn a_ring_without_the_old_volumes_is_new() {
    let mut world = FakeCluster::open_ring().again();
    world.observed.claims.clear();
    world.stays_closed();
}

#[test]
fn a_new_ring_of_memcached_needs_certificates_or_says_that_it_is_open() {
    let certificates = json!({"tls": {"clientCertificates": {"caSecret": "clients"}}});
    let mut world = FakeCluster::of_kind(StoreKind::Memcached, 3).with_access();
    world.put_certificate("clients", "their ca");
    world.apply(&json!({}));
    for _ in 0..10 {
        world.pass();
    }
    assert!(world.node_access().is_empty());
    assert!(world.reasons().contains(&"AccessUndecided"));
    for fields in [certificates, json!({"tls": {}}), json!({})] {
        world.apply(&fields);
        world.stays_closed();
        let mut clients = world.node_access().into_iter().map(|it| it.clients);
        assert!(clients.all(|it| it.unwrap().certificate_required));
    }
}
