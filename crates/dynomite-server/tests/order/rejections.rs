//! Tests what happens when a follower's store rejects a command that its leader has replicated.

use std::time::Duration;

use dynomite_protocol::order::Rejections;
use dynomite_rig::{Connection, Reply, Ring, Shape, alone, eventually, stores};

use crate::order::heavy::beside_counters;
use crate::order::restarts::{resume, wait_for_file};
use crate::order::{databases, start_datacenters, start_ring, start_ring_with};

/// Turns `key` into a string directly in these stores, bypassing replication, so that they reject a
/// push to it.
fn spoil(ring: &Ring, racks: &[usize], key: &str) {
    for rack in racks {
        let requests = format!("CONFIG SET replica-read-only no; SET {key} wrong");
        ring.store(*rack).ask_text(&requests);
    }
}

fn rejections(ring: &Ring, rack: usize) -> Rejections {
    *ring.facts(rack).rejections.unwrap_or_default()
}

/// Waits until a rack's store has rejected a replicated command. It polls the store's TCP port,
/// because the test has blocked the proxy in front of the store's socket. Meanwhile the store still
/// gets log entries, but its engine does not learn of the rejection.
fn wait_for_rejection(ring: &Ring, rack: usize) {
    let mut store = Connection::to(ring.members()[rack].store.address()).unwrap();
    eventually("the store rejects the push", || {
        store.info("unexpected_error_replies") != "0"
    });
}

#[test]
fn a_rejected_effect_costs_only_its_keys() {
    for program in stores::each() {
        let mut ring = start_ring_with(&program, Shape::THREE_AT_QUORUM.on_volumes());
        let leader = ring.leader();
        let followers = ring.racks_without(leader);
        beside_counters(&ring, &ring.racks(), || {
            for round in 0..20 {
                let (key, rack) = (format!("list:{round}"), followers[round % 2]);
                spoil(&ring, &followers, &key);
                assert_eq!(
                    ring.client(rack).ask(&["RPUSH", &key, "x"]),
                    Reply::Number(1)
                );
                // The follower's store must already have the right value, because a store that has
                // rejected a write does not acknowledge it until the key is repaired.
                assert_eq!(ring.store(rack).ask(&["LINDEX", &key, "0"]), Reply::of("x"));
            }
        });
        for rack in &followers {
            databases::write(ring.store(*rack), "SELECT 16; SET list wrong");
        }
        databases::write(
            ring.client(leader),
            "SELECT 1; MULTI; RPUSH list x; MOVE list 2; EXEC",
        );
        ring.wait_until_in_sync();
        ring.wait_until_equal();
        let rack = *followers
            .iter()
            .max_by_key(|it| rejections(&ring, **it).repaired)
            .unwrap();
        let found = rejections(&ring, rack);
        assert!(found.repaired >= 10 && found.copied == 0, "{found:?}");
        assert!(found.commands.iter().any(|it| it == "RPUSH"), "{found:?}");

        // Check that a store whose keys were repaired can restart from its own files, without a
        // full copy.
        eventually("the hard state is saved", || ring.facts(rack).resumable);
        ring.client(rack).ask(&["INCR", "n"]);
        wait_for_file(&ring, rack);
        ring.restart(rack, &program, |_| ());
        assert_eq!(resume(&ring, rack), Ok(()), "{}", program.display());
    }
}

#[test]
fn an_effect_without_its_key_delays_a_large_ring_by_less_than_a_second() {
    let _alone = alone();
    let Some(program) = stores::release("9.1") else {
        return;
    };
    let ring = Ring::start(
        &crate::engine().without_corrections(),
        &program,
        Shape::THREE_AT_QUORUM,
    );
    // Put 1 GiB in each store, in small pieces, so that the store does not seem stuck.
    for piece in 0..128 {
        ring.ask_stores(&["DEBUG", "POPULATE", "2098", &format!("p{piece}"), "4000"]);
    }
    let leader = ring.leader();
    assert!(
        ring.store(leader)
            .info("used_memory")
            .parse::<u64>()
            .unwrap()
            > 1 << 30
    );
    let longest = beside_counters(&ring, &ring.racks(), || {
        let script = "return~redis.call('HSETEX',KEYS[1],'EX',900,'FIELDS',1,'h',3)";
        let mut client = ring.client(leader);
        client.ask_text("HSETEX xx EX 900 FIELDS 1 f 1");
        client.ask_text("MULTI; HSETEX xx EX 900 FIELDS 1 g 2; SET other 1; EXEC");
        client.ask_text(&format!("EVAL {script} 1 xx"));
    });
    println!("other keys waited {longest:.2?}");
    assert!(longest < Duration::from_secs(1), "{longest:?}");
    ring.wait_until_in_sync();
    let read = |rack| {
        ring.store(rack)
            .ask_text("HMGET xx f g h; HPEXPIRETIME xx FIELDS 3 f g h; GET other; DBSIZE")
    };
    assert_eq!(ring.store(leader).ask(&["HLEN", "xx"]), Reply::Number(3));
    let mut repairs = 0;
    for rack in ring.racks_without(leader) {
        assert_eq!(read(rack), read(leader));
        repairs += rejections(&ring, rack).repaired;
    }
    assert!(repairs >= 3, "{repairs}");
}

#[test]
fn followers_go_on_with_every_acknowledged_value_if_the_leader_dies_before_the_repair() {
    for program in stores::each() {
        let shape = Shape::THREE_AT_QUORUM.on_volumes().with_store_relays();
        let ring = start_ring_with(&program, shape);
        ring.client(0).expect("SET text kept; SET n 5", "+OK; +OK");
        ring.set_level("dc_one");
        ring.wait_until_in_sync();
        let leader = ring.leader();
        let followers = ring.racks_without(leader);
        // Delete the key only in the leader's store, so that only that store accepts the push.
        ring.store(leader).expect(
            "EVAL redis.set_repl(redis.REPL_NONE)~return~redis.call('DEL','text') 0",
            ":1",
        );
        for rack in &followers {
            ring.store_relay(*rack).cut();
        }
        ring.client(leader)
            .ask_text("MULTI; INCR n; RPUSH text x; EXEC");
        for rack in &followers {
            wait_for_rejection(&ring, *rack);
        }
        ring.kill(leader);
        for rack in &followers {
            ring.store_relay(*rack).mend();
        }
        eventually("both have salvaged their values", || {
            followers
                .iter()
                .all(|it| rejections(&ring, *it).repaired == 1)
        });
        ring.leader();
        ring.set_level("dc_quorum");
        let mut client = ring.client(followers[0]);
        assert_eq!(client.ask(&["GET", "text"]), Reply::of("kept"));
        assert_eq!(client.ask(&["INCR", "n"]), Reply::Number(7));
        ring.wait_until_in_sync();
        ring.wait_until_equal();
    }
}

#[test]
fn another_datacenter_gets_the_values_through_the_log() {
    let Some(program) = stores::first() else {
        return;
    };
    let both = start_datacenters(&program, Shape::THREE_AT_QUORUM, Duration::from_millis(20));
    let followers = both.home.racks_without(both.home.leader());
    for (key, at_home) in [("everywhere", &followers[..]), ("abroad", &[])] {
        spoil(&both.home, at_home, key);
        spoil(&both.following, &both.following.racks(), key);
        beside_counters(&both.home, &both.home.racks(), || {
            assert_eq!(
                both.following.client(0).ask(&["RPUSH", key, "x"]),
                Reply::Number(1)
            );
        });
        both.wait_until_settled();
        both.wait_until_equal();
    }
}

#[test]
fn a_store_that_waits_for_its_repair_serves_only_other_keys_and_does_not_resume() {
    let Some(program) = stores::first() else {
        return;
    };
    let shape = Shape::THREE_AT_QUORUM.on_volumes().with_store_relays();
    let mut both = start_datacenters(&program, shape, Duration::ZERO);
    let ring = &both.following;
    ring.client(0).ask(&["SET", "other", "1"]);
    spoil(ring, &[0], "list");
    ring.store_relay(0).cut();
    both.home.client(0).ask(&["RPUSH", "list", "x"]);
    wait_for_rejection(ring, 0);
    for rack in ring.racks_without(0) {
        eventually("the other rack has the list", || {
            ring.store(rack).ask_text("LLEN list") == ":1"
        });
    }
    both.cut();
    ring.store_relay(0).mend();
    eventually("the engine learns of the rejection", || {
        rejections(ring, 0).repairing
    });

    ring.set_level("dc_one");
    let mut client = ring.client(0);
    assert_eq!(client.ask(&["TYPE", "list"]), Reply::of("list"));
    assert_eq!(client.ask(&["GET", "other"]), Reply::of("1"));
    assert!(!ring.facts(0).position.unwrap().in_sync);

    eventually("the hard state is saved", || {
        ring.facts(0).data_id == Some(0)
    });
    both.following.restart(0, &program, |_| ());
    let refusal = resume(&both.following, 0).unwrap_err();
    assert!(refusal.contains("rejected a write"), "{refusal}");
}

#[test]
fn a_store_is_copied_if_the_keys_around_a_rejected_effect_are_unknown() {
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let leader = ring.leader();
    spoil(&ring, &ring.racks_without(leader), "list");
    // Also write to an internal database of the store, which no client can reach. The followers
    // must then need a full copy, instead of a repair of single keys.
    databases::write(
        ring.store(leader),
        "MULTI; RPUSH list x; SELECT 2; SET a 1; EXEC",
    );
    for rack in ring.racks_without(leader) {
        eventually("the follower leaves", || ring.facts(rack).needs_copy);
        assert!(rejections(&ring, rack).awaits_copy && !ring.facts(rack).cannot_repeat);
    }
}
