//! The parts of the order that depend on how a store replicates, with every store.

use crate::connection::Reply;
use crate::race::Race;
use crate::rig::eventually;
use crate::ring::{Ring, Shape};
use crate::server::programs;

#[test]
fn every_store_leads_follows_and_is_repaired() {
    for program in programs() {
        let ring = Ring::start_with(&program, Shape::THREE_AT_QUORUM.relayed());
        println!("store: {}", program.display());
        clients_see_a_primary_at_every_node(&ring);
        a_key_expires_in_all_racks(&ring);
        a_leader_on_standby_hands_over(&ring);
        a_tail_is_repaired(&ring);
        a_key_expires_in_all_racks(&ring);
        for rack in ring.racks() {
            assert_eq!(ring.store(rack).info("sync_full"), "0", "copies of {rack}");
        }
    }
}

fn clients_see_a_primary_at_every_node(ring: &Ring) {
    let leader = ring.leader();
    for rack in ring.racks_without(leader) {
        eventually("the follower's store is a replica", || {
            ring.store(rack).info("master_link_status") == "up"
        });
    }
    for rack in ring.racks() {
        assert_eq!(ring.client(rack).info("role"), "master", "rack {rack}");
    }
}

fn a_key_expires_in_all_racks(ring: &Ring) {
    let mut client = ring.client(ring.racks_without(ring.leader())[0]);
    assert_eq!(
        client.ask(&["SET", "long", "v", "EX", "1000"]),
        Reply::of("OK")
    );
    ring.wait_until_level();
    ring.wait_until_equal();
    assert_expires_within(ring, "long", 1000);

    // `DBSIZE` counts an expired key until the store deletes it, and it touches no key.
    let before = ring.ask_stores(&["DBSIZE"]);
    let lock = ["SET", "short", "v", "NX", "PX", "100"];
    assert_eq!(client.ask(&lock), Reply::of("OK"));
    ring.wait_until_level();
    eventually("every store has deleted the key", || {
        ring.ask_stores(&["DBSIZE"]) == before
    });
    assert_eq!(client.ask(&["GET", "short"]), Reply::Nil);
}

fn assert_expires_within(ring: &Ring, key: &str, seconds: i64) {
    for left in ring.ask_stores(&["TTL", key]) {
        let left: i64 = left.text().parse().unwrap();
        assert!((seconds / 2..=seconds).contains(&left), "{key}: {left} s");
    }
    // Redis 6.2 lacks this command; its stores all give the same error.
    let moments = ring.ask_stores(&["PEXPIRETIME", key]);
    assert!(moments.iter().all(|it| *it == moments[0]), "{moments:?}");
}

fn a_leader_on_standby_hands_over(ring: &Ring) {
    let leader = ring.leader();
    let others = ring.racks_without(leader);
    let standby = || {
        ring.node(leader).get("/state/standby").unwrap();
        ring.leader_among(&others);
    };
    let back = || {
        ring.node(leader).get("/state/normal").unwrap();
    };
    Race::new(ring, "standby", &others, 4).assert_fair(&[&standby, &back], &[]);
}

/// Both sides of a partition write at `DC_ONE`. The side with the majority wins a conflict.
fn a_tail_is_repaired(ring: &Ring) {
    let deposed = ring.leader();
    ring.set_level("dc_one");
    let write = |rack, requests: &[&[&str]]| {
        for reply in ring.client(rack).pipeline(requests).unwrap() {
            assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
        }
    };
    write(deposed, &[&["MSET", "kept", "old", "deleted", "old"]]);
    ring.wait_until_level();

    ring.isolate(deposed);
    write(
        deposed,
        &[
            &["RPUSH", "both", "minority"],
            &["SET", "minority", "alone", "EX", "1000"],
            &["DEL", "kept"],
            &["DEL", "deleted"],
        ],
    );
    let leader = ring.leader_among(&ring.racks_without(deposed));
    write(
        leader,
        &[
            &["RPUSH", "both", "majority"],
            &["APPEND", "kept", "+new"],
            &["PEXPIRE", "kept", "1000000"],
        ],
    );
    ring.mend();
    ring.leader();
    ring.wait_until_level();
    ring.wait_until_equal();

    let mut store = ring.store(deposed);
    assert_eq!(
        store.ask(&["LRANGE", "both", "0", "-1"]).texts(),
        ["majority"]
    );
    let values = store.ask(&["MGET", "kept", "minority", "deleted"]);
    assert_eq!(values.texts(), ["old+new", "alone", ""]);
    assert_expires_within(ring, "kept", 1000);
    assert_expires_within(ring, "minority", 1000);
    assert_eq!(ring.facts(leader).conflicts, 2);
    ring.set_level("dc_quorum");
}
