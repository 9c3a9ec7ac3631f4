//! Tests that a revoked permission either stops working, or that the status lists the users that
//! still have it.

use super::*;
use crate::ring::tokens;
use crate::spec::Cluster;
use crate::status::invalid_status;
use crate::wait::Wait;

const SHOP: &str = "user shop on >canary-shop ~shop:* +@all\n";
const TILL: &str = "user till on >canary-till ~till:* +@all\n";
const AUDIT: &str = "user audit on >canary-audit %R~* +@read\n";
const MISSPELT: &str = "user audit on >canary-audit %R~* +@raed\n";
const RECORD: &str = "ring-access-record";

impl FakeCluster {
    /// A ring with two ACL files. The Secret `one` has the users `shop` and `till`, and the Secret
    /// `two` has `audit`.
    fn with_two_files() -> Self {
        let mut world = Self::new(resource(3, 1)).with_access();
        world.put_file("one", &[SHOP, TILL].concat());
        world.put_file("two", AUDIT);
        world.name_files(&["one", "two"]);
        world.settle();
        world
    }

    fn put_file(&mut self, name: &str, text: &str) {
        self.put_secret(name, &[("users.acl", text)]);
    }

    fn name_files(&mut self, names: &[&str]) {
        let mut fields = closed();
        fields["access"]["users"] = names.iter().map(|it| json!({"secret": it})).collect();
        self.ask_for(&fields);
    }

    /// Runs a few reconciles, but stops before old passwords expire. Checks that no plan or status
    /// quotes a password.
    fn follow(&mut self) {
        for _ in 1..OVERLAP_PASSES {
            let plan = self.pass();
            let shown = format!("{plan:?} {:?}", self.resource);
            assert!(!shown.contains("canary"), "{shown}");
        }
    }

    fn accepts(&self, name: &str, password: &str) -> bool {
        let nodes = self.node_access();
        nodes.iter().any(|it| logs_in(it, name, Some(password)))
    }

    /// The users of the two ACL files that can still log in on some node.
    fn logins(&self) -> Vec<&'static str> {
        let all = ["audit", "shop", "till"].into_iter();
        all.filter(|name| self.accepts(name, &format!("canary-{name}")))
            .collect()
    }

    #[track_caller]
    fn assert_named(&self, users: &str) {
        let closed = self.said(ConditionType::Closed);
        let end = format!("earlier permissions: {users}");
        assert!(
            closed.starts_with("False") && closed.ends_with(&end),
            "{closed}"
        );
    }

    #[track_caller]
    fn assert_closed(&self) {
        let closed = self.said(ConditionType::Closed);
        assert!(closed.starts_with("True"), "{closed}");
    }

    fn record(&self) -> Value {
        let secret = self.source(&SourceName::secret(RECORD)).unwrap();
        serde_json::from_str(secret.entries[RECORD_ENTRY].reveal()).unwrap()
    }

    fn put_record(&mut self, text: &str) {
        let name = SourceName::secret(RECORD);
        let mut secret = self.source(&name).cloned().unwrap();
        secret.entries.insert(RECORD_ENTRY.to_owned(), text.into());
        self.put_source(&name, Some(secret));
    }

    /// Rewrites the stored access settings in an older format, by keeping only the fields that the
    /// sample `record-1.json` has.
    fn age_record(&mut self) {
        let sample: Value = serde_json::from_str(include_str!("../record-1.json")).unwrap();
        let reduce = |value: &mut Value, sample: &Value| {
            let fields = value.as_object_mut().unwrap();
            fields.retain(|key, _| sample.get(key).is_some());
        };
        let mut record = self.record();
        reduce(&mut record, &sample);
        reduce(&mut record["goal"], &sample["goal"]);
        for user in record["goal"]["users"]
            .as_object_mut()
            .unwrap()
            .values_mut()
        {
            reduce(user, &sample["goal"]["users"]["shop"]);
        }
        record["format"] = json!(1);
        self.put_record(&record.to_string());
    }
}

fn many_users(prefix: &str, count: usize, rules: &str) -> String {
    let lines = (0..count).map(|it| format!("user {prefix}{it} {rules}\n"));
    lines.collect::<Vec<_>>().concat()
}

/// Each way in which the Secret `two` can be unusable, and what the message says about it.
fn faults() -> Vec<(Seen<Option<SourceObject>>, &'static str)> {
    let file = |text: &str| Seen::Known(Some(secret(&[("users.acl", text)])));
    vec![
        (file(MISSPELT), "line 1, word 6"),
        (file("usr audit on >canary-audit"), "line 1, word 1"),
        (file("canary-audit"), "line 1, word 1"),
        (file("user >canary-audit ~* +@raed"), "line 1, word 4"),
        (file("user default on nopass"), "has the user default"),
        (file(&"#".repeat(70_000)), "at most 64 KiB"),
        (file(&many_users("u", 700, "on >p")), "at most 64 KiB"),
        (file(&many_users("u", 1023, "off")), "1023 users"),
        (
            file(&format!("user audit{}", " ()".repeat(1022))),
            "too many rules",
        ),
        (Seen::Known(Some(secret(&[]))), "has no entry users.acl"),
        (Seen::Known(None), "does not exist"),
        (Seen::Unknown("forbidden".to_owned()), "cannot be read"),
    ]
}

#[test]
fn a_user_goes_or_changes_while_another_file_is_unusable() {
    let good = FakeCluster::with_two_files();
    for (fault, said) in faults() {
        let mut world = good.clone();
        let sources = world.observed.access.as_mut().unwrap();
        sources.objects.insert(SourceName::secret("two"), fault);
        world.put_file("one", &SHOP.replace("+@all", "+get"));
        world.follow();
        assert_eq!(world.logins(), ["audit", "shop"], "{said}");
        let has_lost = |it: &NodeAccess| it.users.reveal().contains("-@all +get");
        assert!(world.node_access().iter().all(has_lost));
        world.assert_named("audit");
        let stalled = world.said(ConditionType::Stalled);
        assert!(
            stalled.starts_with("True AccessInvalid: spec.access.users[1]: Secret two")
                && stalled.contains(said)
                && stalled.ends_with("earlier permissions: audit"),
            "{stalled}"
        );

        world.name_files(&["two"]);
        world.follow();
        if said != "1023 users" {
            assert_eq!(world.logins(), ["audit"], "{said}");
        }
        world.put_file("two", "");
        world.follow();
        assert_eq!(world.logins(), [""; 0]);
        world.assert_closed();
    }
}

#[test]
fn a_password_that_has_slipped_into_the_name_locks_nobody_out() {
    for line in [
        "user >canary-audit on +@read",
        "user audit>canary-audit on +@read",
    ] {
        let mut world = FakeCluster::with_two_files();
        world.put_file("two", line);
        world.follow();
        assert_eq!(world.logins(), ["audit", "shop", "till"]);
        world.assert_named("audit");
    }
}

#[test]
fn the_users_of_a_deleted_secret_are_named_with_the_way_to_remove_them() {
    let mut world = FakeCluster::with_two_files();
    world.put_file("one", &many_users("u", 9, "on >p"));
    world.name_files(&["one"]);
    world.settle();
    world.put_source(&SourceName::secret("one"), None);
    world.follow();
    assert_eq!(
        world.said(ConditionType::Stalled),
        "True AccessInvalid: spec.access.users[0]: Secret one does not exist: create it. \
         To remove the file's users, take it out of spec.access.users. \
         Until then, these users still log in with their earlier permissions: u0, u1, u2, u3, u4, u5, u6, u7, u8"
    );
    world.name_files(&[]);
    world.follow();
    assert!(!world.accepts("u0", "p"));
    world.assert_closed();
}

#[test]
fn a_user_that_moves_is_never_locked_out() {
    let mut world = FakeCluster::with_two_files();
    let all = world.logins();
    // The user `till` moves into a file that has a typo.
    world.put_file("one", SHOP);
    world.put_file("two", &[MISSPELT, TILL].concat());
    world.follow();
    assert_eq!(world.logins(), all);
    world.assert_named("audit, till");
    world.put_file("two", &[AUDIT, TILL].concat());
    world.follow();
    world.assert_closed();

    // The user's file is renamed in the spec, with a typo in the new name.
    world.name_files(&["one", "tow"]);
    world.follow();
    assert_eq!(world.logins(), all);
    world.assert_named("audit, till");

    // From then on, the user belongs to the file that it has moved to.
    world.name_files(&["one", "two"]);
    world.put_file("one", "broken\n# user till");
    world.put_file("two", AUDIT);
    world.follow();
    assert_eq!(world.logins(), ["audit", "shop"]);
}

#[test]
fn a_user_in_two_files_holds_up_no_other_user() {
    let mut world = FakeCluster::with_two_files();
    let nameless = "user >canary-new on nopass\n";
    world.put_file("one", &[SHOP, nameless].concat());
    world.put_file(
        "two",
        &["user shop on >other ~* +@all\n", nameless].concat(),
    );
    world.follow();
    assert_eq!(world.logins(), ["shop"]);
    assert!(!world.accepts("shop", "other"));
    world.assert_named("shop");
    let stalled = world.said(ConditionType::Stalled);
    assert!(stalled.contains("in an earlier file too"), "{stalled}");
}

#[test]
fn a_password_that_was_refused_gets_no_overlap() {
    let good = FakeCluster::with_two_files();
    for steps in [
        &["user audit off >canary-audit"][..],
        &["user audit off >other"],
        &["user audit on >other", "user audit off >other"],
        &["user audit on >other", ""],
        &["user audit on >other", "user audit on resetpass"],
        &["user audit on >other", "user audit on nopass"],
        &["user audit on >canary-audit reset"],
    ] {
        let mut world = good.clone();
        world.edit(|spec| spec.access.as_mut().unwrap().overlap_seconds = 9000);
        for text in steps.iter().chain(&["user audit on >new"]) {
            world.put_file("two", text);
            world.follow();
        }
        assert!(world.accepts("audit", "new"), "{steps:?}");
        assert!(!world.accepts("audit", "canary-audit"), "{steps:?}");
        assert!(!world.accepts("audit", "other"), "{steps:?}");
    }
}

#[test]
fn an_overlap_names_its_users() {
    let mut world = FakeCluster::with_two_files();
    world.put_file("two", "user audit on >new");
    world.follow();
    let said = |it: &Wait| it.message().ends_with("earlier password: audit");
    assert!(world.waits().iter().any(said), "{:?}", world.waits());
}

#[test]
fn a_broken_credential_keeps_only_itself() {
    let mut good = FakeCluster::with_two_files();
    good.put_secret("password", &[("password", "first")]);
    good.put_secret("token", &[("token", "first")]);
    for name in ["server", "clients", "east", "west"] {
        good.put_certificate(name, name);
    }
    let users = json!([{"secret": "one"}, {"secret": "two"}]);
    good.ask_for(&json!({
        "access": {"passwordSecret": "password", "metricsTokenSecret": "token", "users": users, "overlapSeconds": 0},
        "tls": {"certificateSecret": "server", "clientCertificates": {"caSecret": "clients"}, "peerCaSecrets": ["east", "west"]},
    }));
    good.settle();
    for name in ["password", "token", "server", "clients", "east", "two"] {
        let mut world = good.clone();
        world.put_file("one", SHOP);
        world.put_secret("password", &[("password", "second")]);
        world.put_certificate("clients", "others");
        world.edit(|spec| spec.tls.as_mut().unwrap().peer_ca_secrets.truncate(1));
        world.put_secret(name, &[]);
        for _ in 0..4 {
            world.follow();
        }
        assert_eq!(world.logins(), ["audit", "shop"], "{name}");
        assert_eq!(world.accepts("default", "first"), name == "password");
        for node in world.node_access() {
            assert_eq!(node.peer_authorities, "east", "{name}");
            assert_eq!(
                node.clients.unwrap().trusted == "clients",
                name == "clients"
            );
        }
        // The condition `Closed` must stay true if only the server certificate has a problem,
        // because that certificate grants no permissions.
        let closed = world.said(ConditionType::Closed);
        let expected = match name {
            "server" => "True",
            _ => "False RightsOutdated",
        };
        assert!(closed.starts_with(expected), "{name}: {closed}");
    }
}

#[test]
fn a_ring_that_is_left_alone_names_the_users_that_keep_their_rights() {
    type Switch = fn(&mut FakeCluster, bool);
    let pause: Switch = |world, is_on| world.edit(|spec| spec.paused = is_on);
    let damage_tokens: Switch = |world, is_on| {
        let record = world.observed.config_maps.get_mut("ring-tokens").unwrap();
        let text = record.data.as_mut().unwrap().get_mut(tokens::RECORD_KEY);
        let text = text.unwrap();
        *text = if is_on {
            format!("!{text}")
        } else {
            text[1..].to_owned()
        };
    };
    for switch in [pause, damage_tokens] {
        let mut world = FakeCluster::with_two_files();
        switch(&mut world, true);
        world.follow();
        world.assert_closed();
        world.put_file("one", SHOP);
        world.follow();
        world.assert_named("till");
        switch(&mut world, false);
        world.follow();
        assert_eq!(world.logins(), ["audit", "shop"]);
        world.assert_closed();
    }
}

#[test]
fn an_overlap_that_a_pause_prolongs_is_named() {
    let mut world = FakeCluster::with_two_files();
    world.put_file("two", "user audit on >new");
    world.follow();
    world.edit(|spec| spec.paused = true);
    world.follow();
    assert!(world.accepts("audit", "canary-audit"));
    world.assert_named("audit");
}

#[test]
fn a_user_that_was_removed_during_hibernation_goes_when_the_ring_starts() {
    let mut world = FakeCluster::with_two_files();
    world.edit(|spec| spec.hibernated = true);
    world.follow();
    world.put_file("one", SHOP);
    world.follow();
    world.assert_closed();
    world.edit(|spec| spec.hibernated = false);
    for _ in 0..20 {
        world.pass();
        if world.accepts("till", "canary-till") && !world.uids().is_empty() {
            assert!(world.said(ConditionType::Available).starts_with("False"));
        }
    }
    assert_eq!(world.logins(), ["audit", "shop"]);
}

#[test]
fn an_invalid_spec_does_not_count_as_closed() {
    let mut world = FakeCluster::with_two_files();
    world.resource.spec.racks.clear();
    let violations = Cluster::new(&world.resource, &world.defaults).unwrap_err();
    world.resource.status = Some(invalid_status(&world.resource, &violations, world.now));
    let closed = world.said(ConditionType::Closed);
    assert!(
        closed.starts_with("Unknown InvalidSpec") && closed.contains("every user keeps"),
        "{closed}"
    );
}

#[test]
fn a_node_without_the_change_is_named_with_the_users() {
    for is_silent in [false, true] {
        let mut world = FakeCluster::with_two_files();
        let nodes = if is_silent {
            &mut world.mute
        } else {
            &mut world.deaf
        };
        nodes.push(NODE.to_owned());
        world.follow();
        world.assert_closed();
        world.put_file("one", SHOP);
        world.follow();
        assert!(world.accepts("till", "canary-till"));
        world.assert_named("till");
        assert!(world.said(ConditionType::Closed).contains(NODE));
        (world.mute, world.deaf) = (Vec::new(), Vec::new());
        world.follow();
        assert_eq!(world.logins(), ["audit", "shop"]);
        world.assert_closed();

        // The node has confirmed the change, so the condition `Closed` must stay true when the node
        // becomes unreachable again.
        world.mute.push(NODE.to_owned());
        world.follow();
        world.assert_closed();
    }
}

#[test]
fn a_record_of_format_1_learns_the_files_without_a_change_for_the_nodes() {
    let mut world = FakeCluster::with_two_files();
    let (record, nodes) = (world.record(), world.node_access());
    world.age_record();
    for _ in 0..3 {
        world.pass();
        world.assert_closed();
    }
    assert_eq!((world.record(), world.node_access()), (record, nodes));
    assert_eq!(world.record()["format"], 2);
}

#[test]
fn a_user_of_an_unknown_file_stays_and_is_named_while_any_file_is_unusable() {
    let good = FakeCluster::with_two_files();
    for (fault, said) in faults() {
        let mut world = good.clone();
        world.age_record();
        let sources = world.observed.access.as_mut().unwrap();
        sources.objects.insert(SourceName::secret("two"), fault);
        world.put_file("one", SHOP);
        world.follow();
        assert_eq!(world.logins(), ["audit", "shop", "till"], "{said}");
        world.assert_named("audit, till");

        // By now the operator has recorded which ACL file defines this user.
        world.put_file("one", &many_users("v", 1, "off"));
        world.follow();
        assert_eq!(world.logins(), ["audit", "till"], "{said}");
        world.put_file("two", AUDIT);
        world.follow();
        assert_eq!(world.logins(), ["audit"]);
    }
}

#[test]
fn without_a_usable_record_nobody_is_locked_out_and_the_status_says_so() {
    let mut world = FakeCluster::with_two_files();
    let all = world.logins();
    world.put_record("{\"format\": 2, \"salt\": \"canary");
    world.put_file("one", SHOP);
    world.put_file("two", MISSPELT);
    for _ in ["damaged", "deleted"] {
        world.follow();
        assert_eq!(world.logins(), all);
        let closed = world.said(ConditionType::Closed);
        assert!(
            closed.starts_with("Unknown") && closed.contains("every user keeps"),
            "{closed}"
        );
        world.put_source(&SourceName::secret(RECORD), None);
    }
    world.put_file("two", AUDIT);
    world.follow();
    assert_eq!(world.logins(), ["audit", "shop"]);
}

#[test]
fn earlier_engines_get_other_rules_in_place_of_those_for_databases() {
    let mut world = FakeCluster::with_two_files();
    world.put_file(
        "two",
        "user audit on >canary-audit ~* db=0 +@all (~a db=1 +get)",
    );
    for rules in [
        "+@all -move (resetchannels -@all +get -@keyspace -@read -@write)",
        "db=0 +@all (~a resetchannels db=1 -@all +get)",
    ] {
        world.follow();
        let record = world.record().to_string();
        assert!(record.contains(rules), "{record}");
        world.knows_databases = true;
    }
}
