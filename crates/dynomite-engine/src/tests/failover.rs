//! Tests that another node answers and no request hangs when nodes die, freeze or are partitioned.

use std::time::Duration;

use dynomite_protocol::consistency::Consistency;

use super::world::{TIMEOUT, World, ring};
use crate::RunState;
use crate::limits::{
    MAX_PEER_BACKOFF, MAX_SUSPECT_TIMEOUT, MIN_PEER_BACKOFF, STALE_READ_BYPASS_DURATION, TICK,
};

const TIMING_MARGIN: Duration = Duration::from_millis(200);

fn written(world: &mut World) {
    for number in 0..20 {
        assert_eq!(world.once(0, &format!("SET k{number} v")), "+OK\r\n");
    }
}

fn all_readable(world: &mut World, node: usize) {
    for number in 0..20 {
        assert_eq!(
            world.once(node, &format!("GET k{number}")),
            "$1\r\nv\r\n",
            "k{number}"
        );
    }
}

#[test]
fn reads_go_to_another_rack_when_the_owner_is_dead() {
    let mut world = ring(3, 2);
    written(&mut world);
    world.kill(1);
    all_readable(&mut world, 0);
}

#[test]
fn reads_go_to_another_rack_when_the_own_store_is_gone() {
    let mut world = ring(2, 2);
    written(&mut world);
    world.stop_store(0);
    all_readable(&mut world, 0);
    all_readable(&mut world, 1);
}

#[test]
fn reads_go_to_another_rack_when_a_store_loads_or_wants_a_password() {
    for refusal in [
        "LOADING Redis is loading",
        "NOAUTH Authentication required.",
        "MASTERDOWN x",
    ] {
        let mut world = ring(2, 1);
        written(&mut world);
        world.nodes[0].store.refuses_with = Some(refusal);
        all_readable(&mut world, 0);
        all_readable(&mut world, 1);
    }
}

#[test]
fn a_write_that_a_store_has_no_room_for_is_not_a_success() {
    let mut world = ring(2, 1);
    world.nodes[0].store.refuses_with = Some("OOM command not allowed");
    assert_eq!(world.once(0, "SET k v"), "-OOM command not allowed\r\n");
    assert_eq!(
        world.nodes[0].engine.report().links[0]
            .counters
            .missed_writes,
        1
    );
}

#[test]
fn a_read_in_flight_to_a_node_that_dies_is_answered_by_another() {
    let mut world = ring(2, 2);
    written(&mut world);
    world.nodes[1].frozen = true;
    let client = world.connect(0);
    for number in 0..20 {
        world.send(client, format!("GET k{number}\r\n").as_bytes());
    }
    world.run();
    world.kill(1);
    assert_eq!(world.received(client), "$1\r\nv\r\n".repeat(20));
}

#[test]
fn a_frozen_node_delays_reads_once_and_then_no_more() {
    let mut world = ring(2, 2);
    written(&mut world);
    world.nodes[1].frozen = true;
    let client = world.connect(0);
    for number in 0..20 {
        world.send(client, format!("GET k{number}\r\n").as_bytes());
    }
    world.pass(MAX_SUSPECT_TIMEOUT + TIMING_MARGIN);
    assert_eq!(world.received(client), "$1\r\nv\r\n".repeat(20));
    all_readable(&mut world, 0);
    world.nodes[1].frozen = false;
    world.pass(MAX_SUSPECT_TIMEOUT * 2);
    assert!(
        world.nodes[0]
            .engine
            .report()
            .links
            .iter()
            .all(|link| link.serving)
    );
}

#[test]
fn a_write_is_acknowledged_by_another_rack_when_the_own_one_cannot() {
    let mut world = ring(2, 1);
    world.stop_store(0);
    assert_eq!(world.once(0, "SET k v"), "+OK\r\n");
    assert_eq!(world.holders("k"), [1]);
    assert_eq!(
        world.nodes[0].engine.report().links[0]
            .counters
            .missed_writes,
        1
    );
    world.stop_store(1);
    let answer = world.once(0, "SET k w");
    assert_eq!(answer, "-ERR Storage: Datastore refused connection\r\n");
}

#[test]
fn a_write_over_a_frozen_owner_is_acknowledged_by_another_rack_in_time() {
    let mut world = ring(2, 2);
    world.nodes[1].frozen = true;
    let client = world.connect(0);
    for number in 0..20 {
        world.send(client, format!("SET k{number} v\r\n").as_bytes());
    }
    world.pass(MAX_SUSPECT_TIMEOUT + TIMING_MARGIN);
    assert_eq!(world.received(client), "+OK\r\n".repeat(20));
}

#[test]
fn with_nobody_left_the_error_is_that_of_the_own_rack_and_comes_in_time() {
    let mut world = ring(1, 2);
    world.nodes[1].frozen = true;
    let client = world.connect(0);
    for number in 0..20 {
        world.send(client, format!("GET k{number}\r\n").as_bytes());
    }
    world.pass(TIMEOUT + TIMING_MARGIN);
    let answers = world.received(client);
    let refused = answers
        .matches("-ERR Peer: Peer Node refused connection\r\n")
        .count();
    assert_eq!(
        refused + answers.matches("$-1\r\n").count(),
        20,
        "{answers}"
    );
    assert!(refused > 0);
    world.kill(1);
    let lost: Vec<String> = (0..20)
        .map(|number| world.once(0, &format!("GET k{number}")))
        .collect();
    assert!(lost.contains(&"-ERR Peer: Peer Node is not connected\r\n".to_owned()));
}

#[test]
fn a_request_that_times_out_does_not_disturb_those_behind_it() {
    let mut world = ring(1, 1);
    world.once(0, "SET k v");
    let client = world.connect(0);
    world.nodes[0].store_is_up = true;
    world.cut = vec![(0, 0)];
    world.send(client, b"GET k\r\n");
    world.pass(TIMEOUT + TIMING_MARGIN);
    assert_eq!(
        world.received(client),
        "-ERR Storage: Datastore refused connection\r\n"
    );
    world.cut.clear();
    assert_eq!(world.ask(client, "SET k w"), "+OK\r\n");
    assert_eq!(world.ask(client, "GET k"), "$1\r\nw\r\n");
}

#[test]
fn a_node_that_comes_back_is_used_again_and_its_missed_writes_are_known() {
    let mut world = ring(2, 1);
    world.kill(1);
    assert_eq!(world.once(0, "SET k v"), "+OK\r\n");
    let missed = |world: &World| {
        world.nodes[0].engine.report().links[1]
            .counters
            .missed_writes
    };
    assert_eq!(missed(&world), 1);
    world.start(1);
    world.pass(Duration::from_secs(3));
    assert_eq!(world.once(0, "SET k2 v"), "+OK\r\n");
    assert_eq!(world.holders("k2"), [0, 1]);
    assert_eq!(missed(&world), 1);
}

#[test]
fn a_node_that_starts_late_is_dialled_at_once_and_misses_no_write() {
    let mut world = ring(3, 1);
    world.kill(2);
    // Wait until the other nodes have reached their longest reconnect backoff.
    world.pass(2 * MAX_PEER_BACKOFF);
    world.start(2);
    world.pass(MIN_PEER_BACKOFF);
    world.once(0, "SET k v");
    assert_eq!(world.holders("k"), [0, 1, 2]);
}

#[test]
fn all_links_reconnect_after_a_partition() {
    let mut world = ring(3, 1);
    world.cut = vec![(0, 1), (0, 2)];
    world.pass(TIMEOUT * 4);
    assert_eq!(world.once(1, "SET k v"), "+OK\r\n");
    assert_eq!(world.holders("k"), [1, 2]);
    world.cut.clear();
    world.pass(TIMEOUT * 2);
    for node in &world.nodes {
        assert!(node.engine.report().links.iter().all(|link| link.serving));
    }
    assert_eq!(world.once(0, "SET k2 v"), "+OK\r\n");
    assert_eq!(world.holders("k2"), [0, 1, 2]);
}

#[test]
fn a_node_in_a_cut_off_zone_serves_from_its_own_rack() {
    let mut world = ring(3, 1);
    written(&mut world);
    world.cut = vec![(0, 1), (0, 2)];
    let client = world.connect(0);
    world.send(client, b"GET k1\r\nSET k1 w\r\nGET k1\r\n");
    world.run();
    assert_eq!(world.received(client), "$1\r\nv\r\n+OK\r\n$1\r\nw\r\n");
}

#[test]
fn a_key_that_the_own_store_lacks_is_read_from_another_rack_while_one_can_answer() {
    let mut world = ring(3, 1);
    world.once(1, "SET k old");
    world.nodes[0].store.refuses_with = Some("OOM command not allowed");
    world.once(1, "SET k new");
    world.nodes[0].store.refuses_with = None;
    world.pass(TICK);
    assert_eq!(world.once(0, "GET k"), "$3\r\nnew\r\n");
    world.kill(1);
    world.kill(2);
    assert_eq!(
        world.once(0, "GET k"),
        "$3\r\nold\r\n",
        "better than nothing"
    );
}

#[test]
fn no_node_reads_from_a_stale_store_however_long_its_copy_waits() {
    let mut world = ring(3, 2);
    world.once(4, "SET k old");
    let holders = world.holders("k");
    for &node in &holders[..2] {
        world.nodes[node].store.refuses_with = Some("OOM command not allowed");
    }
    world.once(4, "SET k new");
    for node in &mut world.nodes {
        node.store.refuses_with = None;
    }
    for _ in 0..3 {
        world.pass(STALE_READ_BYPASS_DURATION / 2);
        for node in 0..6 {
            assert_eq!(world.once(node, "GET k"), "$3\r\nnew\r\n", "node {node}");
        }
    }
}

#[test]
fn a_write_that_all_stores_lack_leaves_reads_in_their_rack() {
    let mut world = ring(3, 1);
    for refusal in [Some("OOM command not allowed"), None] {
        for node in &mut world.nodes {
            node.store.refuses_with = refusal;
        }
        world.once(1, "SET k v");
    }
    world.pass(STALE_READ_BYPASS_DURATION + TIMING_MARGIN);
    assert_eq!(world.once(0, "GET k"), "$1\r\nv\r\n");
    assert_eq!(
        world.nodes[0]
            .engine
            .report()
            .counters
            .read_failover_requests,
        0
    );
}

#[test]
fn another_replica_answers_info_while_the_own_store_is_away() {
    // The simulated store supports only `INFO server`. So this error shows that a plain `INFO` has
    // reached a store.
    const OF_A_STORE: &str = "-ERR unknown command\r\n";
    let mut world = ring(2, 2);
    world.stop_store(0);
    assert_eq!(world.once(0, "INFO"), OF_A_STORE);
    world.set_state(1, RunState::Standby);
    assert_eq!(world.once(1, "INFO server"), "$10\r\nrun_id:1\r\n\r\n");
    world.stop_store(2);
    assert_eq!(
        world.once(0, "INFO"),
        "-ERR Storage: Datastore refused connection\r\n"
    );
}

#[test]
fn a_restarted_engine_has_met_its_ring_once_it_can_answer_without_its_store() {
    let mut world = ring(3, 1);
    world.set_consistency(Consistency::DcQuorum);
    written(&mut world);
    world.stop_store(0);
    world.kill(0);
    world.start(0);
    assert!(!world.nodes[0].engine.has_met_its_peers());
    world.pass(2 * TICK);
    assert!(world.nodes[0].engine.has_met_its_peers());
    all_readable(&mut world, 0);

    world.kill(0);
    world.kill(1);
    world.start(0);
    world.pass(2 * TICK);
    let engine = &world.nodes[0].engine;
    assert!(engine.has_met_its_peers(), "it waits for a dead peer");
}
