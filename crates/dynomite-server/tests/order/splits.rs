//! Tests that when a network partition at `DC_ONE` heals, every write without a conflict is kept.

use std::time::Duration;

use dynomite_rig::{Reply, Ring, Shape, TOKEN, eventually, stores};

use crate::order::{start_ring, start_ring_with};

/// Heals the partition, and waits until all replicas have the same log and the same data.
fn heal(ring: &Ring) {
    ring.mend();
    ring.leader();
    ring.wait_until_in_sync();
    ring.wait_until_equal();
}

fn assert_no_loss_is_recorded(ring: &Ring) {
    for rack in ring.racks() {
        let facts = ring.facts(rack);
        assert_eq!((facts.conflicts, facts.losses), (0, Some(Vec::new())));
    }
}

/// Tests that a stream keeps its entries when an `XADD` is executed on both sides of a partition.
/// The first request is delayed on its way to the leader, so the follower executes it alone. The
/// leader executes it after the partition, with a higher stream id than all of the follower's
/// entries.
#[test]
fn a_stream_keeps_its_entries_when_the_leader_executes_the_first_request_late() {
    let Some(ring) = start_ring(Shape::THREE_AT_ONE.relayed()) else {
        return;
    };
    let leader = ring.leader();
    let follower = ring.racks_without(leader)[0];
    let mut client = ring.client(follower);
    client.expect("SET other 1", "+OK");
    ring.wait_until_in_sync();

    // Delay the traffic instead of blocking it. After a block, the test proxy would deliver all
    // bytes at once, and the leader would then drop the request without executing it.
    ring.delay(follower, Duration::from_millis(2500));
    let add = |number: u8| client.ask(&["XADD", "k", "*", "n", &number.to_string()]);
    let told: Vec<String> = (0..=20).map(add).map(|id| id.text()).collect();
    ring.delay(follower, Duration::ZERO);
    eventually("the leader has executed the request", || {
        ring.store(leader).ask(&["EXISTS", "k"]).text() == "1"
    });
    heal(&ring);

    for entries in ring.ask_stores(&["XRANGE", "k", "-", "+"]) {
        let ids = entries.list().iter().map(|entry| entry.list()[0].text());
        assert_eq!(ids.collect::<Vec<_>>(), told);
    }
    assert_no_loss_is_recorded(&ring);
}

#[test]
fn a_list_keeps_the_elements_that_two_racks_of_a_minority_have_pushed_in_turn() {
    let Some(ring) = start_ring(Shape::new(5, &[TOKEN]).relayed()) else {
        return;
    };
    let deposed = ring.leader();
    let mut majority = ring.racks_without(deposed);
    let minority = [deposed, majority.remove(0)];
    ring.wait_until_in_sync();
    for rack in minority {
        for other in &majority {
            ring.cut(rack, *other);
        }
    }
    ring.leader_among(&majority);

    let mut clients = minority.map(|rack| ring.client(rack));
    let elements: Vec<String> = (1..=20).map(|number| number.to_string()).collect();
    for (index, element) in elements.iter().enumerate() {
        let length = clients[index % 2].ask(&["RPUSH", "list", element]);
        assert_eq!(length.text(), *element);
    }
    heal(&ring);

    for list in ring.ask_stores(&["LRANGE", "list", "0", "-1"]) {
        assert_eq!(list.texts(), elements);
    }
    assert_no_loss_is_recorded(&ring);
}

/// Requests that have a different effect each time they are executed.
const UNREPEATABLE: [&[&str]; 4] = [
    &["XADD", "stream", "*", "n", "1"],
    &["SPOP", "set", "20"],
    &["EVAL", SCORE_BY_CLOCK, "1", "scores"],
    &["RPUSH", "new", "1"],
];
const SCORE_BY_CLOCK: &str = "local now = redis.call('TIME') \
    redis.call('ZADD', KEYS[1], now[1] .. now[2], 'last', now[2], now[2]) return now[2]";

fn values(ring: &Ring, rack: usize) -> Vec<Reply> {
    let mut store = ring.store(rack);
    let reads: [&[&str]; 6] = [
        &["XRANGE", "stream", "-", "+"],
        &["XLEN", "stream"],
        &["SCARD", "set"],
        &["ZRANGE", "scores", "0", "-1", "WITHSCORES"],
        &["ZCARD", "scores"],
        &["LRANGE", "new", "0", "-1"],
    ];
    let mut values = Vec::from(reads.map(|it| store.ask(it)));
    values.extend((0..50).map(|it| store.ask(&["SISMEMBER", "set", &it.to_string()])));
    values
}

#[test]
fn a_pipeline_that_both_sides_execute_keeps_the_results_that_its_client_was_told() {
    for program in stores::each().into_iter().chain(stores::kvrocks()) {
        let ring = start_ring_with(&program, Shape::THREE_AT_ONE.relayed());
        let leader = ring.leader();
        let follower = ring.racks_without(leader)[0];
        let mut client = ring.client(follower);
        for member in 0..50 {
            client.ask(&["SADD", "set", &member.to_string()]);
        }
        client.pipeline(&UNREPEATABLE[..1]).unwrap();
        client.expect("ZADD scores 1 last", ":1");
        ring.wait_until_in_sync();

        ring.delay(follower, Duration::from_millis(2500));
        for _ in 0..2 {
            let answers = client.pipeline(&UNREPEATABLE).unwrap();
            let has_failed = answers.iter().any(|it| matches!(it, Reply::Error(_)));
            assert!(!has_failed, "{answers:?}");
        }
        let told = values(&ring, follower);
        ring.delay(follower, Duration::ZERO);
        eventually("the leader has executed the requests", || {
            ring.store(leader).ask(&["EXISTS", "new"]).text() == "1"
        });
        heal(&ring);

        for rack in ring.racks() {
            assert_eq!(values(&ring, rack), told, "{}", program.display());
        }
        assert_no_loss_is_recorded(&ring);
    }
}
