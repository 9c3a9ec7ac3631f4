//! Tests follower reads, which are quorum reads that a follower answers from its own store.

use dynomite_rig::{Connection, Reply, Ring, Shape, eventually, stores};

use crate::order::start_ring_with;

fn in_rack(ring: &Ring, node: usize) -> u64 {
    ring.node(node).metric("order_rack_reads_total").unwrap()
}

/// Waits until a follower answers quorum reads from its own store. Returns that follower, and a
/// client of it.
fn reading_follower(ring: &Ring) -> (usize, Connection) {
    let follower = ring.racks_without(ring.leader())[0];
    let mut client = ring.client(follower);
    client.expect("SET k v", "+OK");
    eventually("the follower reads its own store", || {
        assert_eq!(client.ask(&["GET", "k"]), Reply::of("v"));
        in_rack(ring, follower) > 0
    });
    (follower, client)
}

#[test]
fn only_full_answers_of_plain_reads_come_from_a_followers_store() {
    for program in stores::each() {
        let ring = start_ring_with(&program, Shape::THREE_AT_QUORUM);
        let (follower, mut client) = reading_follower(&ring);
        let mut leader = ring.client(ring.leader());
        client.ask_text("HSET h f v; ZADD z 1 m; SETRANGE large 2000000 x; SELECT 0");
        let has_field_lifetimes = !leader.ask_text("HTTL h FIELDS 1 f").starts_with('-');
        for (request, stays) in [
            ("MGET k k", true),
            ("ZSCORE z m", true),
            ("STRLEN large", true),
            ("HGET h f", !has_field_lifetimes),
            ("GET none", false),
            ("MGET k none", false),
            ("GET h", false),
            ("GET large", true),
            ("TTL k", false),
            ("WATCH k; GET k; UNWATCH", false),
        ] {
            let (before, expected) = (in_rack(&ring, follower), leader.ask_text(request));
            eventually(request, || {
                assert!(client.ask_text(request) == expected, "{request}");
                (in_rack(&ring, follower) > before) == stays
            });
        }
    }
}

#[test]
fn the_leader_counts_the_reads_of_its_followers_for_eviction() {
    let Some(program) = stores::first() else {
        return;
    };
    let ring = start_ring_with(&program, Shape::THREE_AT_QUORUM);
    ring.configure_stores("maxmemory", "64mb");
    ring.configure_stores("maxmemory-policy", "allkeys-lfu");
    ring.configure_stores("lfu-log-factor", "0");
    let (follower, mut client) = reading_follower(&ring);
    let mut store = ring.store(ring.leader());
    let mut frequency = || store.ask_text("OBJECT FREQ k")[1..].parse::<u64>().unwrap();
    // Retry, because the engine needs up to a second to notice the new eviction policy.
    eventually("each read counts once", || {
        client.expect("DEL k; SET k v", ":1; +OK");
        let before = (frequency(), in_rack(&ring, follower));
        (0..100).for_each(|_| assert_eq!(client.ask(&["GET", "k"]), Reply::of("v")));
        frequency() == before.0 + 100 && in_rack(&ring, follower) > before.1
    });
}

#[test]
fn reads_in_all_racks_see_each_acknowledged_write() {
    let Some(program) = stores::first() else {
        return;
    };
    let ring = start_ring_with(&program, Shape::THREE_AT_QUORUM);
    let (follower, _) = reading_follower(&ring);
    let mut clients: Vec<_> = ring.racks().iter().map(|it| ring.client(*it)).collect();
    let before = in_rack(&ring, follower);
    for round in 0..600 {
        let (value, key) = (round.to_string(), format!("k{}", round % 40));
        clients[round % 3].ask(&["SET", &key, &value]);
        for client in &mut clients {
            assert_eq!(client.ask(&["GET", "k"]), Reply::of("v"));
            assert_eq!(client.ask(&["GET", &key]), Reply::of(&value));
        }
    }
    assert!(in_rack(&ring, follower) > before);
}
