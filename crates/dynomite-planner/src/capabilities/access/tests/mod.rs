//! Tests that applications which keep reading the ring's Secret can always connect while passwords
//! and TLS are enabled, rotated and disabled.

mod certificates;
mod defaults;
mod lost_facts;
mod lost_rights;
mod network_policy;
mod open_ring;
mod record;

use dynomite_api::contract::NodeAccess;
use dynomite_api::crd::{ConditionType, condition};
use dynomite_protocol::acl::{parse_users, password_hash};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::fake_cluster::{FakeCluster, resource};
use crate::observed::{Seen, SourceObject};
use crate::ring::access::RECORD_ENTRY;
use crate::spec::SourceName;

/// For how many reconciles of the fake cluster old credentials stay valid.
const OVERLAP_PASSES: usize = 4;
const NODE: &str = "ring-a-0";

/// A simulated application, with the credentials that it has read from the ring's Secret.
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
    json!({"access": {"overlapSeconds": 5 * OVERLAP_PASSES}, "tls": {"clients": "required", "peers": "required"}})
}

fn open() -> Value {
    json!({
        "access": {"passwordRequired": false, "overlapSeconds": 5 * OVERLAP_PASSES},
        "tls": {"clients": "disabled", "peers": "optional"},
    })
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

    /// Sets these fields. `access` and `tls` are open unless `fields` has them.
    fn ask_for(&mut self, fields: &Value) {
        let mut all = open();
        for (name, value) in fields.as_object().unwrap() {
            all[name] = value.clone();
        }
        self.apply(&all);
    }

    /// Sets these fields, and leaves the others absent.
    fn apply(&mut self, fields: &Value) {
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

    /// Runs `passes` reconciles. After each, checks that every application can connect whose
    /// credentials are recent enough to be still valid.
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
            "older than the operator",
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
                0 => fields["access"] = [open()["access"].take(), Value::Null][value % 2].take(),
                1 => fields["access"] = json!({"passwordSecret": "password", "overlapSeconds": overlap}),
                2 => fields["tls"] = [open()["tls"].take(), Value::Null][value % 2].take(),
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
        fields["tls"] = json!({"certificateSecret": "certificate", "clients": "required"});
        world.ask_for(&fields);
        world.serve(12 + 2 * OVERLAP_PASSES, &mut applications);
        let last = world.application();
        prop_assert!(world.plan().waits.is_empty() && world.said(ConditionType::Closed).starts_with("True"));
        for earlier in applications.iter().filter(|it| it.password != last.password) {
            prop_assert!(world.refuses(earlier));
        }
    }
}
