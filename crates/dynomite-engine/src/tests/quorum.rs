//! Tests that a quorum needs answers from more than half of the racks, for any number of racks.

use std::time::Duration;

use dynomite_protocol::consistency::Consistency::{DcQuorum, DcSafeQuorum};

use super::world::{TIMEOUT, World, ring};
use crate::limits::MAX_SUSPECT_TIMEOUT;

#[test]
fn a_minority_of_dead_racks_does_not_matter_and_a_majority_does() {
    for (racks, dead) in [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2), (7, 3)] {
        for level in [DcQuorum, DcSafeQuorum] {
            let mut world = ring(racks, 1);
            world.set_consistency(level);
            assert_eq!(world.once(0, "SET k v"), "+OK\r\n");
            for victim in 0..dead {
                world.kill(victim + 1);
            }
            assert_eq!(
                world.once(0, "SET k w"),
                "+OK\r\n",
                "{racks} racks, {dead} dead"
            );
            assert_eq!(world.once(0, "GET k"), "$1\r\nw\r\n");
            let refuses = |world: &World| world.nodes[0].engine.order_facts().refuses_quorum;
            assert!(!refuses(&world));
            if racks > 1 {
                world.kill(dead + 1);
                assert!(refuses(&world));
                let answer = world.once(0, "SET k x");
                assert_eq!(
                    answer, "-ERR Peer: Peer Node is not connected\r\n",
                    "{racks} racks"
                );
            }
        }
    }
}

#[test]
fn the_value_of_the_majority_wins() {
    let mut world = ring(3, 1);
    world.once(0, "SET k v");
    world.nodes[0]
        .store
        .data
        .insert(b"k".to_vec(), b"stale".to_vec());
    world.set_consistency(DcQuorum);
    for node in 0..3 {
        assert_eq!(world.once(node, "GET k"), "$1\r\nv\r\n");
    }
}

#[test]
fn without_a_majority_the_own_rack_answers_unless_safety_was_asked_for() {
    let mut world = ring(3, 1);
    for (node, value) in ["a", "b", "c"].iter().enumerate() {
        world.nodes[node]
            .store
            .data
            .insert(b"k".to_vec(), value.as_bytes().to_vec());
    }
    world.set_consistency(DcQuorum);
    assert_eq!(world.once(1, "GET k"), "$1\r\nb\r\n");
    world.set_consistency(DcSafeQuorum);
    assert_eq!(
        world.once(1, "GET k"),
        "-ERR Dynomite: Failed to achieve Quorum\r\n"
    );
    assert_eq!(
        world.nodes[1]
            .engine
            .report()
            .counters
            .client_non_quorum_r_responses,
        1
    );
}

#[test]
fn every_key_of_a_list_has_its_own_majority() {
    let mut world = ring(3, 1);
    world.once(0, "MSET a 1 b 2 c 3");
    for (node, key) in ["a", "b", "c"].iter().enumerate() {
        world.nodes[node]
            .store
            .data
            .insert(key.as_bytes().to_vec(), b"stale".to_vec());
    }
    for level in [DcQuorum, DcSafeQuorum] {
        world.set_consistency(level);
        assert_eq!(
            world.once(1, "MGET a b c"),
            "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n"
        );
    }
    world.nodes[1]
        .store
        .data
        .insert(b"a".to_vec(), b"other".to_vec());
    let answer = world.once(1, "MGET a b c");
    assert_eq!(answer, "-ERR Dynomite: Failed to achieve Quorum\r\n");
    world.set_consistency(DcQuorum);
    let answer = world.once(1, "MGET a b c");
    assert_eq!(answer, "*3\r\n$5\r\nother\r\n$1\r\n2\r\n$1\r\n3\r\n");
}

#[test]
fn one_set_in_two_orders_is_one_set() {
    let mut world = ring(3, 1);
    for node in &mut world.nodes[..3] {
        node.store.data.insert(b"s".to_vec(), b"abc".to_vec());
    }
    world.nodes[1].store.reversed = true;
    world.nodes[2]
        .store
        .data
        .insert(b"s".to_vec(), b"abx".to_vec());
    world.set_consistency(DcSafeQuorum);
    assert_eq!(
        world.once(0, "SMEMBERS s"),
        "*3\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n"
    );
}

#[test]
fn an_error_of_the_stores_is_shown_as_it_is() {
    let mut world = ring(3, 1);
    world.once(0, "SET k text");
    world.set_consistency(DcQuorum);
    let answer = world.once(0, "INCR k");
    assert_eq!(answer, "-ERR value is not an integer or out of range\r\n");
}

#[test]
fn a_frozen_minority_is_not_waited_for_and_a_frozen_majority_only_until_the_timeout() {
    let mut world = ring(3, 1);
    world.set_consistency(DcQuorum);
    world.nodes[1].frozen = true;
    assert_eq!(world.once(0, "SET k v"), "+OK\r\n");
    world.nodes[2].frozen = true;
    let client = world.connect(0);
    world.send(client, b"GET k\r\n");
    world.pass(MAX_SUSPECT_TIMEOUT);
    assert_eq!(world.received(client), "");
    world.pass(TIMEOUT);
    assert_eq!(
        world.received(client),
        "-ERR Peer: Peer Node refused connection\r\n"
    );
}

#[test]
fn a_client_can_choose_its_own_level() {
    let mut world = ring(2, 1);
    world.kill(1);
    let client = world.connect(0);
    let both = b"dyno_config:conn_consistency dc_quorum\r\nSET k v\r\n";
    world.send(client, both);
    world.pass(Duration::from_millis(100));
    assert_eq!(
        world.received(client),
        "+OK\r\n-ERR Peer: Peer Node is not connected\r\n"
    );
    assert_eq!(
        world.once(0, "SET k v"),
        "+OK\r\n",
        "other clients keep theirs"
    );
    let answer = world.ask(client, "dyno_config:conn_consistency most");
    assert!(
        answer.starts_with("-ERR Dynomite: unknown consistency"),
        "{answer}"
    );
}

#[test]
fn racks_that_do_not_count_get_every_write_and_nobody_waits_for_them() {
    let mut world = ring(6, 1);
    world.set_consistency(DcQuorum);
    for node in &mut world.nodes[3..6] {
        node.frozen = true;
    }
    let client = world.connect(0);
    world.send(client, b"SET k v\r\n");
    world.run();
    assert_eq!(world.received(client), "", "four of six are needed");
    world.set_quorum_racks(&["r0", "r1", "r2"]);
    assert_eq!(world.once(0, "SET a v"), "+OK\r\n");
    assert_eq!(world.once(0, "GET a"), "$1\r\nv\r\n");
    for node in &mut world.nodes[3..6] {
        node.frozen = false;
    }
    world.run();
    assert_eq!(world.holders("a"), [0, 1, 2, 3, 4, 5]);
    // Clients of a rack that does not count for the quorum are served by the racks that do count.
    assert_eq!(world.once(5, "SET b v"), "+OK\r\n");
    assert_eq!(world.once(5, "GET b"), "$1\r\nv\r\n");
    world.kill(1);
    assert_eq!(world.once(5, "SET b w"), "+OK\r\n");
    world.kill(2);
    let refused = world.once(5, "SET b x");
    assert!(refused.starts_with("-ERR Peer"), "one of three: {refused}");
}

#[test]
fn racks_that_do_not_count_cannot_form_a_quorum() {
    for level in [DcQuorum, DcSafeQuorum] {
        let mut world = ring(5, 1);
        world.set_consistency(level);
        world.set_quorum_racks(&["r0", "r1", "r2"]);
        world.once(0, "SET k new");
        for node in &mut world.nodes[3..5] {
            let data = &mut node.store.data;
            data.insert(b"k".to_vec(), b"old".to_vec());
        }
        world.kill(0);
        assert_eq!(world.once(4, "GET k"), "$3\r\nnew\r\n");
    }
}

#[test]
fn a_rack_on_the_list_that_the_ring_does_not_have_counts_as_down() {
    let mut world = ring(3, 1);
    world.set_consistency(DcQuorum);
    world.set_quorum_racks(&["r0", "r1", "gone", "lost"]);
    let refused = world.once(0, "SET k v");
    assert!(refused.starts_with("-ERR"), "two of four: {refused}");
    world.set_quorum_racks(&["r0", "r1", "gone"]);
    assert_eq!(world.once(0, "SET k v"), "+OK\r\n");
    world.set_quorum_racks(&[]);
    world.kill(1);
    assert_eq!(world.once(0, "SET k v"), "+OK\r\n", "all count again");
}
