//! Tests TLS for clients and for peers, and client certificates that replace passwords.

use std::collections::BTreeSet;

use dynomite_api::contract::StoreKind;

use super::*;
use crate::spec::SourceKind;

#[test]
fn peers_must_speak_tls_only_once_all_do() {
    let mut world = FakeCluster::open_ring();
    world.ask_for(&json!({"tls": {"clients": "disabled", "peers": "required"}}));
    for _ in 0..8 {
        if let Some(Seen::Known(report)) = world.observed.reports.get_mut(NODE) {
            let facts = report.engine.as_mut().unwrap().access.as_mut().unwrap();
            facts.clear_peers = vec!["far:8101".to_owned()];
        }
        world.pass();
    }
    assert!(
        !world
            .node_access()
            .iter()
            .any(|node| node.peer_tls_required)
    );
    assert!(
        world
            .said(ConditionType::Reconciling)
            .starts_with("True PeersInClear")
    );
    assert!(
        world
            .said(ConditionType::Closed)
            .ends_with("these links have no TLS: ring-a-0 to far:8101")
    );
    world.finish();
    assert!(
        world
            .node_access()
            .iter()
            .all(|node| node.peer_tls_required)
    );
}

#[test]
fn netflixs_engine_gets_its_key_and_is_asked_for_nothing_else() {
    let mut world = FakeCluster::open_ring();
    world.put_secret("shared", &[("dynomite.pem", "a PRIVATE KEY-----")]);
    world.ask_for(&json!({"tls": {"clients": "disabled", "peers": "optional", "netflix": {"keySecret": "shared"}}}));
    world.settle();
    let keys = world
        .node_access()
        .into_iter()
        .filter_map(|node| node.netflix);
    assert_eq!(
        keys.filter(|it| it.key == "a PRIVATE KEY-----".into())
            .count(),
        3
    );
    if let Some(Seen::Known(report)) = world.observed.reports.get_mut(NODE) {
        report.engine.as_mut().unwrap().access = None;
    }
    assert!(world.reasons().is_empty());
}

#[test]
fn an_issued_certificate_has_every_name_and_is_renewed() {
    let mut world = FakeCluster::closed_ring(
        &json!({"tls": {"hostNames": ["cache.example.com", "2001:DB8:0::7"]}}),
    );
    let name = SourceName::secret("ring-server-tls");
    let names = |world: &FakeCluster| -> BTreeSet<String> {
        world
            .source(&name)
            .unwrap()
            .certificate
            .clone()
            .unwrap()
            .unwrap()
            .names
    };
    let wanted = "ring ring.data ring.data.svc ring.data.svc.cluster.local ring-b.data.svc.cluster.local \
        *.ring-nodes.data.svc.cluster.local cache.example.com 2001:db8::7 localhost";
    assert!(wanted.split(' ').all(|it| names(&world).contains(it)));
    let (before, application) = (world.node_access(), world.application());
    world.now += jiff::SignedDuration::from_hours(24 * 250);
    world.finish();
    assert_ne!(world.node_access(), before);
    assert_eq!(world.application(), application);
}

#[test]
fn cert_manager_is_asked_and_awaited() {
    let mut world = FakeCluster::open_ring();
    world.ask_for(&json!({"tls": {"issuerRef": {"name": "company"}, "hostNames": ["192.0.2.7"]}}));
    world.finish();
    let name = SourceName::new(SourceKind::Certificate, "ring-issued-tls");
    let spec = &world.source(&name).unwrap().spec;
    assert_eq!(
        spec["issuerRef"],
        json!({"name": "company", "kind": "Issuer", "group": "cert-manager.io"})
    );
    assert_eq!(
        (&spec["secretName"], &spec["ipAddresses"]),
        (&json!("ring-issued-tls"), &json!(["192.0.2.7"]))
    );
    assert_eq!(world.reasons(), ["CertificatePending"]);
    assert!(world.plan().waits_for_sources());
    world.put_certificate("ring-issued-tls", "company");
    world.finish();
    assert_eq!(world.binding("ca.crt").unwrap(), "company");
    world.ask_for(&json!({"tls": {}}));
    world.finish();
    assert_eq!(world.source(&name), None);
}

#[test]
fn the_password_stays_until_the_client_certificates_that_replace_it_can_be_checked() {
    let mut world = FakeCluster::closed_ring(&closed());
    let stranger = Application {
        password: None,
        ..world.application()
    };
    let certificates = json!({"caSecret": "clients", "required": true});
    world.ask_for(&json!({"tls": {"clientCertificates": certificates}}));
    for _ in 0..4 * OVERLAP_PASSES {
        world.pass();
        assert!(world.refuses(&stranger));
    }
    assert!(world.reasons().contains(&"AccessInvalid"));
    world.put_certificate("clients", "theirs");
    for _ in 0..4 * OVERLAP_PASSES {
        world.pass();
        let needs_certificate = |node: &NodeAccess| {
            let tls = node.clients.as_ref();
            tls.is_some_and(|tls| tls.certificate_required)
        };
        let is_closed = |node| needs_certificate(node) || !stranger.connects_to(node);
        assert!(world.node_access().iter().all(is_closed));
    }
    assert_eq!(world.binding("password"), None);
}

#[test]
fn the_password_stays_during_the_move_from_clear_text_to_client_certificates() {
    let mut world = FakeCluster::closed_ring(&json!({"access": closed()["access"]}));
    world.put_certificate("clients", "theirs");
    let certificates = json!({"caSecret": "clients", "required": true});
    world.ask_for(&json!({"tls": {"clientCertificates": certificates}}));
    for _ in 0..6 * OVERLAP_PASSES {
        world.pass();
        assert!(world.refuses(&Application::default()));
    }
    assert_eq!(world.binding("password"), None);
}

#[test]
fn a_ring_without_passwords_is_closed_by_client_certificates() {
    let mut world = FakeCluster::of_kind(StoreKind::Memcached, 3).with_access();
    let closed = |world: &FakeCluster| {
        let conditions = &world.resource.status.as_ref().unwrap().conditions;
        condition(conditions, ConditionType::Closed)
            .unwrap()
            .message
            .clone()
    };
    world.ask_for(&json!({"tls": {}}));
    world.settle();
    assert!(closed(&world).starts_with("clients need no certificate"));
    world.put_certificate("clients", "theirs");
    let certificates = json!({"caSecret": "clients", "required": true});
    world.ask_for(&json!({"access": {}, "tls": {"clientCertificates": certificates}}));
    world.settle();
    assert!(closed(&world).starts_with("clients need a certificate and TLS"));
    assert_eq!(world.binding("password"), None);
    assert_eq!(
        world.binding("uri").unwrap(),
        "memcached://ring.data.svc.cluster.local:8102"
    );
}
