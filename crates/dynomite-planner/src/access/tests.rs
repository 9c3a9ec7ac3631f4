//! Rings that close, rotate and open, seen by applications that follow the Secret.

mod lost_facts;
mod lost_rights;

use std::collections::BTreeSet;

use dynomite_api::contract::{NodeAccess, StoreKind};
use dynomite_api::crd::{ConditionType, condition};
use dynomite_protocol::acl::{parse_users, password_hash};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::record::AccessRecord;
use super::ring_access::RECORD_ENTRY;
use super::{SourceKind, SourceName, SourceObject};
use crate::fake_cluster::{FakeCluster, resource, targets};
use crate::observed::Seen;
use crate::plan::StepName;

/// The overlap of these rings, in passes of the world.
const OVERLAP_PASSES: usize = 4;
const NODE: &str = "ring-a-0";

/// An application, with what it has read from the Secret.
#[derive(Clone, Debug, Default, PartialEq)]
struct Application {
    password: Option<String>,
    authorities: Option<String>,
}

impl Application {
    fn connects_to(&self, node: &NodeAccess) -> bool {
        let is_trusted = match (&self.authorities, &node.clients) {
            (Some(trusted), Some(tls)) => {
                trusted.contains(tls.certificate.split(' ').next().unwrap())
            }
            (Some(_), None) => false,
            (None, tls) => !tls.as_ref().is_some_and(|tls| tls.required),
        };
        is_trusted && logs_in(node, "default", self.password.as_deref())
    }
}

fn logs_in(node: &NodeAccess, name: &str, password: Option<&str>) -> bool {
    let users = parse_users(node.users.reveal()).expect("an engine reads the users");
    match (users.iter().find(|user| user.name == name), password) {
        (None, _) => name == "default",
        (Some(_), None) => node.allow_anonymous,
        (Some(user), Some(password)) => {
            user.is_on() && user.passwords.contains(&password_hash(password.as_bytes()))
        }
    }
}

fn secret(entries: &[(&str, &str)]) -> SourceObject {
    let entries = entries
        .iter()
        .map(|(key, text)| ((*key).to_owned(), (*text).into()));
    SourceObject {
        entries: entries.collect(),
        ..SourceObject::default()
    }
}

fn closed() -> Value {
    json!({"access": {"overlapSeconds": 5 * OVERLAP_PASSES}, "tls": {}})
}

impl FakeCluster {
    fn open_ring() -> Self {
        let mut world = Self::new(resource(3, 1)).with_access();
        world.settle();
        world
    }

    fn closed_ring(fields: &Value) -> Self {
        let mut world = Self::new(resource(3, 1)).with_access();
        world.ask_for(fields);
        world.settle();
        world
    }

    fn ask_for(&mut self, fields: &Value) {
        self.edit(|spec| {
            let field = |name: &str| fields[name].clone();
            spec.access = serde_json::from_value(field("access")).unwrap();
            spec.tls = serde_json::from_value(field("tls")).unwrap();
            spec.network_policy = serde_json::from_value(field("networkPolicy")).unwrap();
        });
    }

    fn put_secret(&mut self, name: &str, entries: &[(&str, &str)]) {
        self.put_source(&SourceName::secret(name), Some(secret(entries)));
    }

    fn put_certificate(&mut self, name: &str, ca: &str) {
        let certificate = self.certificate(ca, ["*.data.svc.cluster.local".to_owned()].into());
        self.put_source(&SourceName::secret(name), Some(certificate));
    }

    fn binding(&self, key: &str) -> Option<String> {
        let secret = self.source(&SourceName::secret("ring-app"))?;
        Some(secret.entries.get(key)?.reveal().to_owned())
    }

    fn application(&self) -> Application {
        Application {
            password: self.binding("password"),
            authorities: self.binding("ca.crt"),
        }
    }

    fn node_access(&self) -> Vec<NodeAccess> {
        let documents = self.lives.values().filter_map(|life| life.desired.as_ref());
        documents
            .map(|it| it.access.clone().unwrap_or_default())
            .collect()
    }

    fn admits(&self, application: &Application) -> bool {
        self.node_access()
            .iter()
            .all(|node| application.connects_to(node))
    }

    fn refuses(&self, application: &Application) -> bool {
        !self
            .node_access()
            .iter()
            .any(|node| application.connects_to(node))
    }

    /// Passes, after each of which every application within the overlap must connect.
    fn serve(&mut self, passes: usize, applications: &mut Vec<Application>) {
        for _ in 0..passes {
            self.pass();
            applications.push(self.application());
            for application in applications.iter().rev().take(OVERLAP_PASSES - 1) {
                assert!(self.admits(application), "{application:?} fails");
            }
        }
    }

    fn finish(&mut self) {
        self.serve(20 + 2 * OVERLAP_PASSES, &mut vec![self.application()]);
    }

    fn said(&self, of: ConditionType) -> String {
        let found = condition(&self.resource.status.as_ref().unwrap().conditions, of).unwrap();
        format!("{} {}: {}", found.status, found.reason, found.message)
    }
}

#[test]
fn an_open_ring_gets_a_secret_and_says_that_it_is_open() {
    let world = FakeCluster::open_ring();
    assert_eq!(
        world.binding("uri").unwrap(),
        "redis://ring.data.svc.cluster.local:8102"
    );
    assert_eq!(world.application(), Application::default());
    let status = world.resource.status.as_ref().unwrap();
    assert_eq!(
        (
            status.binding.as_ref().unwrap().name.as_str(),
            &status.access
        ),
        ("ring-app", &None)
    );
    assert!(
        world
            .said(ConditionType::Closed)
            .starts_with("False Open: clients need no password")
    );
    assert!(
        world
            .lives
            .values()
            .all(|life| life.desired.as_ref().unwrap().access.is_none())
    );
    assert_eq!(world.cluster().access_sources().len(), 3);
}

#[test]
fn a_foreign_secret_of_that_name_is_left_alone_and_does_not_stop_an_open_ring() {
    let mut world = FakeCluster::new(resource(3, 1)).with_access();
    world.put_secret("ring-app", &[("uri", "theirs")]);
    world.settle();
    assert_eq!(world.binding("uri").unwrap(), "theirs");
    assert!(world.said(ConditionType::Ready).starts_with("True"));
    assert_eq!(world.resource.status.unwrap().binding, None);
}

#[test]
fn an_open_ring_is_ready_although_its_secret_cannot_be_written() {
    let mut world = FakeCluster::open_ring();
    world.put_source(&SourceName::secret("ring-app"), None);
    let plan = world.plan();
    assert_eq!(targets(&plan, StepName::Bind), ["Secret ring-app"]);
    world.publish(&plan);
    assert!(world.said(ConditionType::Ready).starts_with("True"));
}

#[test]
fn foreign_secrets_are_not_used_and_the_overlap_begins_when_applications_are_told() {
    let mut world = FakeCluster::open_ring();
    world.put_secret("ring-app", &[]);
    world.put_certificate("ring-server-tls", "theirs");
    world.ask_for(&closed());
    world.finish();
    assert!(
        world
            .node_access()
            .iter()
            .all(|node| node.clients.is_none())
    );
    world.put_source(&SourceName::secret("ring-app"), None);
    world.serve(OVERLAP_PASSES, &mut vec![Application::default()]);
    assert!(world.application().password.is_some());
}

#[test]
fn a_new_ring_is_never_open() {
    let mut world = FakeCluster::new(resource(3, 1)).with_access();
    world.ask_for(&json!({"access": {"passwordSecret": "mine"}, "tls": {}}));
    for pass in 0..20 {
        if pass == 8 {
            let stalled = world.said(ConditionType::Stalled);
            assert_eq!(
                stalled,
                "True AccessInvalid: spec.access.passwordSecret: Secret mine does not exist: create it"
            );
            world.put_secret("mine", &[("password", "p@ss/word ü\n")]);
        }
        world.pass();
        assert!(world.refuses(&Application::default()));
        assert!(
            world
                .node_access()
                .iter()
                .all(|node| node.peer_tls_required)
        );
    }
    let uri = "rediss://default:p%40ss%2Fword%20%C3%BC@ring.data.svc.cluster.local:8102";
    assert_eq!(world.binding("uri").unwrap(), uri);
    assert!(world.node_access().len() == 3 && world.admits(&world.application()));
    assert!(world.said(ConditionType::Closed).starts_with("True"));
}

#[test]
fn a_ring_closes_rotates_and_opens_without_a_failure_or_a_restart() {
    let mut world = FakeCluster::open_ring();
    let pods = world.uids();
    world.ask_for(&closed());
    world.finish();
    assert!(world.refuses(&Application::default()));
    assert!(world.said(ConditionType::Closed).starts_with("True"));

    let first = world.application();
    world.put_source(&SourceName::secret("ring-password"), None);
    if let Seen::Known(Some(ca)) = &mut world.observed.ca_secret {
        ca.ca_digest = "second".to_owned();
    }
    let ca = world.observed.ca_secret.known().cloned().flatten().unwrap();
    for leaf in [
        &mut world.observed.node_secret,
        &mut world.observed.admin_secret,
    ] {
        if let Seen::Known(Some(leaf)) = leaf {
            leaf.ca_digest.clone_from(&ca.ca_digest);
        }
    }
    world.finish();
    let second = world.application();
    assert_eq!(second.authorities.as_deref(), Some("second"));
    let with_old_password = Application {
        password: first.password,
        ..second.clone()
    };
    let with_old_ca = Application {
        authorities: first.authorities,
        ..second
    };
    assert!(world.refuses(&with_old_password) && world.refuses(&with_old_ca));

    world.ask_for(&json!({}));
    world.finish();
    assert!(
        world
            .node_access()
            .iter()
            .all(|node| *node == NodeAccess::default())
    );
    assert_eq!(world.resource.status.as_ref().unwrap().access, None);
    assert_eq!(world.uids(), pods);
    assert!(world.plan().actions.is_empty());
}

#[test]
fn applications_learn_nothing_that_a_serving_node_does_not_accept() {
    let mut world = FakeCluster::open_ring();
    world.deaf.push(NODE.to_owned());
    world.ask_for(&closed());
    world.finish();
    assert_eq!(world.application(), Application::default());
    assert!(world.reasons().contains(&"AccessChanging"));
    assert!(
        !world
            .node_access()
            .iter()
            .any(|node| node.peer_tls_required)
    );
    world.deaf.clear();
    world.finish();
    assert!(world.refuses(&Application::default()));
}

#[test]
fn a_node_that_cannot_follow_is_named_and_gets_no_endless_documents() {
    type Age = fn(&mut dynomite_api::contract::NodeReport);
    let ages: [(Age, &str); 2] = [
        (
            |report| report.desired.as_mut().unwrap().access = None,
            "of an earlier operator",
        ),
        (
            |report| report.engine.as_mut().unwrap().access = None,
            "spec.dynomite.image",
        ),
    ];
    for (age, remedy) in ages {
        let mut world = FakeCluster::open_ring();
        world.ask_for(&closed());
        for _ in 0..12 {
            world.pass();
            if let Some(Seen::Known(report)) = world.observed.reports.get_mut(NODE) {
                report
                    .engine
                    .as_mut()
                    .unwrap()
                    .access
                    .as_mut()
                    .unwrap()
                    .id
                    .clear();
                age(report);
            }
        }
        assert!(world.said(ConditionType::Stalled).contains(remedy));
        assert!(world.said(ConditionType::Closed).starts_with("False"));
        assert_eq!(world.application(), Application::default());
        assert!(world.plan().actions.is_empty());
    }
}

#[test]
fn peers_must_speak_tls_only_once_all_do() {
    let mut world = FakeCluster::open_ring();
    world.ask_for(&json!({"tls": {"clients": "disabled"}}));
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

fn with_own_secrets() -> FakeCluster {
    let mut world = FakeCluster::new(resource(3, 1)).with_access();
    world.put_secret("password", &[("password", "canary-1")]);
    world.put_secret(
        "users",
        &[("users.acl", "user shop on >canary-2 ~shop:* +@all")],
    );
    world.put_certificate("certificate", "ca");
    world.ask_for(&json!({
        "access": {"passwordSecret": "password", "users": [{"secret": "users"}], "overlapSeconds": 5 * OVERLAP_PASSES},
        "tls": {"certificateSecret": "certificate"},
    }));
    world.settle();
    world
}

#[test]
fn bad_input_names_its_field_and_changes_nothing_even_for_a_new_pod() {
    let good = with_own_secrets();
    let spoilt = |change: fn(&mut SourceObject)| {
        let mut certificate = good.source(&SourceName::secret("certificate")).cloned();
        certificate.iter_mut().for_each(change);
        certificate
    };
    let users = |text| Some(secret(&[("users.acl", text)]));
    let long = format!("user a on >canary-3 ~{}", "k".repeat(70_000));
    for (name, object, said) in [
        (
            "password",
            None,
            "spec.access.passwordSecret: Secret password does not exist",
        ),
        (
            "password",
            Some(secret(&[("pass", "canary-3")])),
            "has no entry password",
        ),
        (
            "password",
            Some(secret(&[("password", "\n")])),
            "must be one line",
        ),
        (
            "password",
            Some(secret(&[("password", "canary-3\nuser x on nopass")])),
            "must be one line",
        ),
        (
            "users",
            users("\nuser shop on >canary-3 +nothing"),
            "spec.access.users[0]: Secret users: users.acl, line 2",
        ),
        (
            "users",
            users("user default on nopass +@all"),
            "has the user default",
        ),
        ("users", users(&long), "at most 64 KiB"),
        (
            "certificate",
            spoilt(|it| it.certificate = Some(Err("another key".to_owned()))),
            "spec.tls.certificateSecret: Secret certificate: another key",
        ),
        (
            "certificate",
            spoilt(|it| it.authorities.clear()),
            "ca.crt holds no certificate",
        ),
        (
            "certificate",
            spoilt(|it| {
                let facts = it.certificate.as_mut().unwrap().as_mut().unwrap();
                facts.not_after = facts.not_before;
            }),
            "tls.crt expired",
        ),
    ] {
        let mut world = good.clone();
        world.put_source(&SourceName::secret(name), object);
        world.kill(NODE);
        world.lives.remove(NODE);
        for _ in 0..6 {
            let plan = world.pass();
            assert!(!format!("{plan:?} {:?}", world.resource).contains("canary"));
        }
        let stalled = world.said(ConditionType::Stalled);
        assert!(
            stalled.starts_with("True AccessInvalid") && stalled.contains(said),
            "{stalled}"
        );
        assert_eq!(world.node_access(), good.node_access());
        assert_eq!(world.application(), good.application());
    }
}

#[test]
fn a_further_user_keeps_a_changed_password_for_the_overlap_and_goes_at_once() {
    let mut world = with_own_secrets();
    let all = |world: &FakeCluster, password| {
        world
            .node_access()
            .iter()
            .all(|node| logs_in(node, "shop", Some(password)))
    };
    world.put_secret(
        "users",
        &[("users.acl", "user shop on >later ~shop:* +@all")],
    );
    world.serve(2, &mut Vec::new());
    assert!(all(&world, "canary-2") && all(&world, "later"));
    let mut removed = world.clone();
    world.finish();
    assert!(!all(&world, "canary-2") && all(&world, "later"));
    removed.put_secret("users", &[("users.acl", "")]);
    removed.serve(2, &mut Vec::new());
    assert!(!all(&removed, "canary-2") && !all(&removed, "later"));
}

#[test]
fn an_overlap_of_zero_ends_a_running_overlap() {
    let mut world = FakeCluster::closed_ring(&json!({"access": {"overlapSeconds": 9000}}));
    let first = world.application();
    world.put_secret("ring-password", &[("password", "later")]);
    world.finish();
    assert!(world.admits(&first) && world.reasons() == ["AccessOverlap"]);
    world.ask_for(&json!({"access": {"overlapSeconds": 0}}));
    world.settle();
    assert!(world.refuses(&first));
}

#[test]
fn a_lost_or_damaged_record_opens_nothing() {
    let name = SourceName::secret("ring-access-record");
    for is_lost in [true, false] {
        let mut world = FakeCluster::closed_ring(&closed());
        let application = world.application();
        let mut record = world.source(&name).cloned().filter(|_| !is_lost);
        if let Some(record) = &mut record {
            record.entries.clear();
        }
        world.put_source(&name, record);
        // An earlier operator has written the status meanwhile.
        world.resource.status.as_mut().unwrap().access = None;
        world.kill(NODE);
        world.lives.remove(NODE);
        for _ in 0..10 {
            world.pass();
            assert!(world.refuses(&Application::default()) && world.admits(&application));
        }
        assert_eq!(world.reasons().contains(&"AccessUnknown"), !is_lost);
    }
}

#[test]
fn records_of_all_formats_open() {
    let samples = [include_str!("record-1.json"), include_str!("record-2.json")];
    let records = samples.map(|text| AccessRecord::parse(text).expect("it opens"));
    for record in &records {
        let node = record.for_nodes();
        assert!(
            logs_in(&node, "default", Some("first")) && logs_in(&node, "default", Some("second"))
        );
        assert!(logs_in(&node, "shop", Some("third")) && !logs_in(&node, "default", None));
        assert!(node.peer_tls_required && node.clients.unwrap().required);
        assert!(record.text().reveal().starts_with(r#"{"format":2,"#));
    }
    let as_json = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    assert_eq!(as_json(records[1].text().reveal()), as_json(samples[1]));
    let later = samples[1].replace(r#""format": 2"#, r#""format": 3"#);
    assert!(
        AccessRecord::parse(&later)
            .unwrap_err()
            .contains("later operator")
    );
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
fn the_policy_lets_in_only_whom_the_spec_names() {
    let shop = json!([{"podSelector": {"matchLabels": {"app": "shop"}}}]);
    let mut world = FakeCluster::closed_ring(&json!({"networkPolicy": {"clientsFrom": shop}}));
    let name = world.cluster().policy_source();
    let doors = |world: &FakeCluster| -> Vec<(Value, Vec<u64>)> {
        let rules = world.source(&name).unwrap().spec["ingress"]
            .as_array()
            .unwrap();
        let ports = |rule: &Value| {
            rule["ports"]
                .as_array()
                .unwrap()
                .iter()
                .filter_map(|it| it["port"].as_u64())
                .collect()
        };
        rules
            .iter()
            .map(|rule| (rule["from"].clone(), ports(rule)))
            .collect()
    };
    let ring = json!([{"podSelector": {"matchLabels": {"app.kubernetes.io/name": "dynomite", "app.kubernetes.io/instance": "ring"}}}]);
    let operator = json!([{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "operators"}}}]);
    let own = [(ring, vec![8101, 8443]), (operator, vec![8443, 8080])];
    assert_eq!(
        doors(&world),
        [&own[..], &[(shop, vec![8102, 8080])]].concat()
    );

    // In a policy, an empty list would let in everybody.
    world.ask_for(&json!({"networkPolicy": {"clientsFrom": [], "egress": []}}));
    world.settle();
    assert_eq!(doors(&world), own);
    let mut policy = world.source(&name).cloned().unwrap();
    assert_eq!(policy.spec["policyTypes"], json!(["Ingress", "Egress"]));

    policy.spec["ingress"][0]
        .as_object_mut()
        .unwrap()
        .remove("from");
    world.put_source(&name, Some(policy.clone()));
    assert_eq!(
        targets(&world.pass(), StepName::Access),
        ["NetworkPolicy ring-nodes"]
    );
    assert_eq!(doors(&world), own);

    world.ask_for(&json!({"networkPolicy": {"enabled": false}}));
    world.settle();
    assert_eq!(world.source(&name), None);
    world.put_source(&name, Some(SourceObject::default()));
    assert!(
        world.plan().actions.is_empty(),
        "a foreign policy is deleted"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn no_order_of_changes_fails_an_application(
        changes in prop::collection::vec((0..7_u8, 0..3_usize, 1..7_usize), 1..10),
    ) {
        let mut world = FakeCluster::open_ring();
        world.put_secret("password", &[("password", "0")]);
        world.put_certificate("certificate", "ca0");
        let overlap = 5 * OVERLAP_PASSES;
        let (mut fields, mut applications) = (json!({}), vec![world.application()]);
        for (change, value, passes) in changes {
            match change {
                0 => fields["access"] = Value::Null,
                1 => fields["access"] = json!({"passwordSecret": "password", "overlapSeconds": overlap}),
                2 => fields["tls"] = Value::Null,
                3 => {
                    let clients = ["disabled", "optional", "required"][value];
                    fields["tls"] = json!({"certificateSecret": "certificate", "clients": clients});
                }
                4 => world.put_secret("password", &[("password", &value.to_string())]),
                5 => world.put_certificate("certificate", &format!("ca{value}")),
                _ => world.deaf = vec![NODE.to_owned(); value % 2],
            }
            world.ask_for(&fields);
            world.serve(passes, &mut applications);
        }
        world.deaf.clear();
        fields["access"] = json!({"passwordSecret": "password", "overlapSeconds": overlap});
        fields["tls"] = json!({"certificateSecret": "certificate"});
        world.ask_for(&fields);
        world.serve(12 + 2 * OVERLAP_PASSES, &mut applications);
        let last = world.application();
        prop_assert!(world.plan().waits.is_empty() && world.said(ConditionType::Closed).starts_with("True"));
        for earlier in applications.iter().filter(|it| it.password != last.password) {
            prop_assert!(world.refuses(earlier));
        }
    }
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
