//! Tests the commands that change a ring: what they write, when they refuse, and what they wait
//! for.

use serde_json::{Value, json};

use crate::server::{Objects, RING, Server, lead_from, nodes, object};

fn ring(objects: &mut Objects) -> &mut Value {
    objects.get_mut(RING).unwrap()
}

fn replace_pods(objects: &mut Objects) {
    nodes(ring(objects)).for_each(|node| node["podUid"] = json!("new"));
}

fn annotation(server: &Server, path: &str, key: &str) -> Value {
    server.get(path)["metadata"]["annotations"][key].take()
}

#[test]
fn nothing_is_given_up_without_consent() {
    let server = Server::healthy();
    server.put(
        "dynomitebackups/first",
        &json!({"metadata": {"name": "first"}, "spec": {"cluster": "ring"},
        "status": {"phase": "Completed", "keys": 77}}),
    );
    for (words, stake) in [
        ("restore first", "replaced by the 77 keys"),
        (
            "replace ring-dc1-a-0",
            "Ready replicas: ring-dc1-b-0, ring-dc1-c-0",
        ),
        ("hibernate", "no client is served"),
    ] {
        assert!(server.expect(words, 1, stake).contains("add --yes"));
    }
    assert!(server.writes().is_empty());
}

#[test]
fn a_failed_backup_or_restore_fails_the_command() {
    let server = Server::healthy();
    server.after_write(|objects| {
        for object in objects
            .values_mut()
            .filter(|it| it["spec"]["cluster"] == "ring")
        {
            object["status"] = json!({"phase": "Failed", "message": "no bucket"});
        }
    });
    server.expect("backup --name first", 1, "has failed: no bucket");
    server.expect("backups", 0, "first   Failed");
    server.expect("restore first --yes", 1, "is not complete");
    server.put(
        "dynomitebackups/first",
        &json!({"status": {"phase": "Completed"}}),
    );
    server.expect("restore first --yes", 1, "ended as Failed: no bucket");
}

#[test]
fn a_node_names_its_ring() {
    let server = Server::healthy();
    let other = object("ring.json").to_string().replace("ring", "other");
    server.put("dynomiteclusters/other", &other.parse().unwrap());
    server.expect("replace ring-dc1-a-0", 1, "Ready replicas: ring-dc1-b-0");
    server.expect("logs --node other-dc1-a-0", 0, "a log of other-dc1-a-0");
    server.expect("replace third-0", 1, "no ring of namespace shop has a node");
}

#[test]
fn a_good_restore_shows_no_unknown_count_and_no_error() {
    fn level(objects: &mut Objects, since: jiff::Timestamp) {
        for restore in objects
            .values_mut()
            .filter(|it| it["kind"] == "DynomiteRestore")
        {
            restore["status"] =
                json!({"phase": "Leveling", "message": "-ERR", "waitingSince": since});
        }
    }
    let server = Server::healthy();
    server.put(RING, &json!({"spec": {"store": {"kind": "kvrocks"}}}));
    let backup =
        json!({"metadata": {}, "spec": {"cluster": "ring"}, "status": {"phase": "Completed"}});
    server.put("dynomitebackups/first", &backup);
    server.expect("replace ring-dc1-a-0", 1, "deleted with its keys");
    let restore = "restore first --yes --timeout 0s";
    server.after_write(|objects| level(objects, jiff::Timestamp::now()));
    let said = server.expect(restore, 1, "all keys are replaced by the keys of");
    assert!(
        said.contains("replicas copy") && !said.contains("-ERR"),
        "{said}"
    );
    server.after_write(|objects| level(objects, jiff::Timestamp::UNIX_EPOCH));
    server.expect(restore, 1, "-ERR");
}

#[test]
fn restart_waits_for_new_pods() {
    let server = Server::healthy();
    server.expect("restart --timeout 0s", 1, "stays requested");
    assert!(annotation(&server, RING, "kubectl.kubernetes.io/restartedAt").is_string());
    server.after_write(replace_pods);
    server.expect("restart --timeout 1m", 0, "All 6 nodes have restarted");
}

#[test]
fn the_last_replica_is_replaced_only_by_force() {
    let mut ring = object("ring.json");
    nodes(&mut ring)
        .skip(1)
        .for_each(|node| node["ready"] = json!(false));
    let uid = nodes(&mut ring).next().unwrap()["podUid"]
        .as_str()
        .unwrap()
        .to_owned();
    let server = Server::with(ring);
    server.expect("replace ring-dc1-a-0 --yes", 1, "may be the only copy");
    assert!(server.writes().is_empty());
    server.after_write(replace_pods);
    server.expect(
        "replace ring-dc1-a-0 --yes --force --timeout 1m",
        0,
        "MAY BE LOST",
    );
    assert_eq!(
        annotation(&server, "pods/ring-dc1-a-0", "dynomite.io/replace"),
        format!("{uid},force")
    );
}

#[test]
fn switchover_waits_for_the_leaders_that_the_nodes_report() {
    let server = Server::healthy();
    let racks = || annotation(&server, RING, "dynomite.io/no-leaders-in");
    server.expect("switchover --from dc1-a --timeout 0s", 1, "0 of 2 tokens");
    server.after_write(|objects| lead_from(objects, "dc1-c"));
    server.expect("switchover --from dc1-a,dc1-b", 0, "No leader is in");
    assert_eq!(racks(), "dc1-a,dc1-b");
    server.expect("switchover --clear", 0, "every rack");
    assert!(racks().is_null());
}

#[test]
fn maintenance_opens_and_closes_a_window() {
    let server = Server::healthy();
    let end = || annotation(&server, RING, "dynomite.io/maintenance-until");
    server.put(
        RING,
        &json!({"spec": {"maintenanceWindows": [{"cron": "@weekly", "durationMinutes": 1}]},
        "status": {"plan": [{"step": "roll", "reason": "OutsideWindow", "message": "m"}]}}),
    );
    server.expect("restart --timeout 0s", 0, "deferred");
    server.expect("maintenance --for 150m", 0, "may roll until");
    let time: jiff::Timestamp = serde_json::from_value(end()).unwrap();
    assert_eq!(time.duration_since(jiff::Timestamp::now()).as_hours(), 2);
    server.expect("restart --timeout 0s", 1, "stays requested");
    server.expect("maintenance --for 0s", 0, "again");
    assert!(end().is_null());
}

#[test]
fn a_paused_or_hibernated_ring_takes_no_request_until_it_resumes() {
    let server = Server::healthy();
    for (words, state) in [
        ("pause", "is paused"),
        ("hibernate --yes --no-wait", "is hibernated"),
    ] {
        server.expect(words, 0, "");
        server.expect("restart --no-wait", 1, state);
        server.expect("resume --timeout 1m", 0, "again");
        server.expect("restart --no-wait", 0, "Requested");
    }
}

#[test]
fn hibernation_needs_persistence_and_a_definition_with_the_field() {
    let server = Server::healthy();
    server.after_write(|objects| {
        json_patch::merge(ring(objects), &json!({"spec": {"hibernated": null}}));
    });
    server.expect("hibernate --yes", 1, "this operator cannot hibernate rings");
    server.put(RING, &json!({"spec": {"store": {"persistence": "none"}}}));
    server.expect("hibernate --yes", 1, "would lose all its data");
    assert_eq!(server.writes().len(), 1);
}

/// A mock API server with a ring whose status says that it follows the home dc2. Its spec is stale,
/// and still names dc1 as the home.
fn follower(is_reachable: bool) -> Server {
    let server = Server::healthy();
    server.put(RING, &json!({
        "spec": {
            "home": {"datacenter": "dc1", "epoch": 2, "forceEpoch": 2},
            "remoteDatacenters": [{"name": "dc2", "linkSecret": "far"}],
        },
        "status": {"home": {
            "datacenter": "dc2", "epoch": 3, "role": "Following",
            "lastWriteAt": (!is_reachable).then_some("2026-01-01T10:00:00Z"),
            "remotes": [{"name": "dc2", "reachable": is_reachable, "lagSeconds": 9, "lagWrites": 40}],
        }},
    }));
    server
}

#[test]
fn promote_outbids_the_epoch_in_force_and_waits_for_every_token() {
    Server::healthy().expect("promote", 1, "has no spec.home");
    let server = follower(true);
    let screen = server.expect("status", 0, "dc2 in epoch 3, this ring follows");
    assert!(
        screen.contains("dc2: reached, lag 9 s and 40 writes"),
        "{screen}"
    );
    server.after_write(|objects| {
        ring(objects)["status"]["home"] =
            json!({"datacenter": "dc1", "epoch": 4, "role": "TakingOver"});
    });
    for _ in 0..2 {
        server.expect("promote --timeout 0s", 1, "stays requested");
        assert_eq!(
            server.get(RING)["spec"]["home"],
            json!({"datacenter": "dc1", "epoch": 4})
        );
    }
    server.put(RING, &json!({"status": {"home": {"role": "Home"}}}));
    server.expect("promote --timeout 0s", 0, "the home already");
}

#[test]
fn pending_local_writes_show_in_the_status_and_before_hibernation() {
    let server = follower(false);
    let writes = json!({
        "journalBytes": 64 << 20, "journalPercent": 12, "pending": 900, "oldestSeconds": 30,
        "waitingKeys": 40, "overwritten": 7, "refused": 0,
    });
    server.put(RING, &json!({"status": {"home": {"localWrites": writes}}}));
    server.expect("status", 0, "900 pending for up to 30 s, 40 keys wait");
    server.expect("status", 0, "7 overwritten, 0 refused, journal 12 % of 64");
    server.expect("hibernate ring", 1, "pending local writes");
}

#[test]
fn a_risk_stops_a_switchover_and_is_shown_before_a_forced_promotion() {
    let server = follower(true);
    server.put(
        RING,
        &json!({"status": {"home": {"promotionRisk": "a store is full"}}}),
    );
    server.expect("promote", 1, "because a store is full");
    server.expect("promote --force", 1, "WARNING: a store is full");
    assert!(server.writes().is_empty());
}

#[test]
fn the_promotion_of_a_ring_without_a_quorum_warns() {
    let server = follower(true);
    server.put(RING, &json!({"spec": {"racks": [{"name": "dc1-a"}]}}));
    server.expect("promote --no-wait", 0, "fewer than three racks");
}

#[test]
fn a_newer_store_is_promoted_only_with_consent() {
    let server = follower(true);
    let home = json!({"promotionRisk": "the stores differ: dc2 may stop serving"});
    server.put(RING, &json!({"status": {"home": home}}));
    server.expect("promote", 1, "WARNING: the stores differ");
    assert!(server.writes().is_empty());
    server.expect("promote --yes --no-wait", 0, "dc2 may stop serving");
    assert_eq!(
        server.get(RING)["spec"]["home"],
        json!({"datacenter": "dc1", "epoch": 4})
    );
}

#[test]
fn a_forced_promotion_shows_the_last_write_and_needs_consent() {
    let server = follower(false);
    server.expect("promote", 1, "add --force");
    server.expect("promote --force", 1, "executed at 2026-01-01T10:00:00Z");
    assert!(server.writes().is_empty());
    server.after_write(|objects| {
        ring(objects)["status"]["home"] = json!({"datacenter": "dc1", "epoch": 4, "role": "Home"});
    });
    server.expect(
        "promote --force --yes --timeout 1m",
        0,
        "dc1 is the home, in epoch 4",
    );
    assert_eq!(server.get(RING)["spec"]["home"]["forceEpoch"], 4);
}

#[test]
fn scale_waits_until_the_keys_have_moved() {
    let server = Server::healthy();
    server.put(RING, &json!({"status": {"nodesPerRack": null}}));
    server.expect("scale 3", 1, "upgrade it");
    server.expect("scale 0", 2, "1..=128");
    assert!(server.writes().is_empty());
    let change = json!({"from": 2, "to": 3, "percent": 40, "movesLeft": 2, "reason": "R", "message": "keys move"});
    server.put(
        RING,
        &json!({"status": {"nodesPerRack": 3, "rescale": change}}),
    );
    server.expect("scale 3 --timeout 0s", 1, "stays requested: keys move");
    assert!(server.get(RING)["spec"]["rescale"].is_null());
    server.after_write(|objects| ring(objects)["status"]["rescale"] = Value::Null);
    server.expect(
        "scale 3 --allow-separate-keys --timeout 1m",
        0,
        "nodesPerRack is 3",
    );
    assert_eq!(
        server.get(RING)["spec"]["rescale"]["allowSeparateKeys"],
        true
    );
}
