//! Tests that nodes can be added, change their address and be removed while the ring runs.

use std::time::Duration;

use super::world::{World, ring};

fn seeds(world: &World) -> Vec<dynomite_protocol::seeds::Seed> {
    world.nodes.iter().map(|node| node.seed.clone()).collect()
}

const SETTLE_DURATION: Duration = Duration::from_secs(3);

#[test]
fn a_node_that_knows_no_peers_yet_acknowledges_nothing() {
    let all = seeds(&ring(2, 1));
    let mut world = World::with_seeds(&all, |settings| settings.seeds = None);
    let answer = world.once(0, "SET k v");
    assert!(
        answer.starts_with("-ERR Dynomite: Dynomite's current state"),
        "{answer}"
    );
    assert_eq!(world.once(0, "PING"), "+PONG\r\n");
    world.set_seeds(0, &all);
    world.pass(SETTLE_DURATION);
    assert_eq!(world.once(0, "SET k v"), "+OK\r\n");
    assert_eq!(world.holders("k"), [0, 1]);
}

#[test]
fn a_rack_is_added_and_removed_again() {
    let all = seeds(&ring(3, 1));
    let mut world = World::with_seeds(&all, |settings| {
        let known = settings.seeds.take().unwrap_or_default();
        settings.seeds = Some(known.into_iter().filter(|seed| seed.rack != "r2").collect());
    });
    world.once(0, "SET a v");
    assert_eq!(world.holders("a"), [0, 1]);
    for node in 0..2 {
        world.set_seeds(node, &all);
    }
    world.pass(SETTLE_DURATION);
    world.once(0, "SET b v");
    assert_eq!(world.holders("b"), [0, 1, 2]);
    for node in 0..2 {
        world.set_seeds(node, &all[..2]);
    }
    world.once(0, "SET c v");
    assert_eq!(world.holders("c"), [0, 1]);
    let report = world.nodes[0].engine.report();
    assert_eq!(report.links.len(), 2, "the store and one peer");
    assert_eq!(report.datacenters[0].racks.len(), 2);
}

#[test]
fn a_node_that_moved_is_found_at_its_new_address_and_others_keep_their_connections() {
    let mut world = ring(3, 1);
    let mut all = seeds(&world);
    world.kill(2);
    all[2].host = "elsewhere".to_owned();
    world.nodes[2].seed.host = "elsewhere".to_owned();
    world.start(2);
    for node in 0..2 {
        world.set_seeds(node, &all);
    }
    world.pass(SETTLE_DURATION);
    assert_eq!(world.once(0, "SET k v"), "+OK\r\n");
    assert_eq!(world.holders("k"), [0, 1, 2]);
    assert_eq!(
        world.nodes[0].engine.report().links[1].counters.disconnects,
        0
    );
}

#[test]
fn a_node_of_another_ring_gets_nothing_though_it_has_the_address_and_the_token() {
    let all = seeds(&ring(2, 1));
    for (ours, theirs, is_peer) in [
        (Some("a/ring"), Some("a/ring"), true),
        (Some("a/ring"), Some("b/ring"), false),
        (Some("a/ring"), None, true),
        (None, Some("b/ring"), true),
        (None, None, true),
    ] {
        let mut world = World::with_seeds(&all, |settings| {
            let name = if settings.rack == "r0" { ours } else { theirs };
            settings.ring = name.map(str::to_owned);
        });
        assert_eq!(world.once(0, "SET k v"), "+OK\r\n");
        world.pass(SETTLE_DURATION);
        world.stop_store(0);
        let read = world.once(0, "GET k");
        let connected = world.nodes[0].engine.report().links[1].connected;
        let holders = world.holders("k");
        let seen = (read.as_str(), connected, holders.len());
        let expected = if is_peer {
            ("$1\r\nv\r\n", true, 2)
        } else {
            ("-ERR Storage: Datastore refused connection\r\n", false, 1)
        };
        assert_eq!(seen, expected, "{ours:?} {theirs:?}");
    }
}

#[test]
fn the_same_list_again_changes_nothing() {
    let mut world = ring(2, 2);
    let all = seeds(&world);
    let before = world.nodes[0].engine.report().counters.seeds_applied;
    let client = world.connect(0);
    world.set_seeds(0, &all.iter().rev().cloned().collect::<Vec<_>>());
    assert_eq!(
        world.nodes[0].engine.report().counters.seeds_applied,
        before
    );
    assert_eq!(world.ask(client, "SET k v"), "+OK\r\n");
}

#[test]
fn requests_to_a_node_that_is_removed_are_answered() {
    let mut world = ring(1, 2);
    let all = seeds(&world);
    world.nodes[1].frozen = true;
    let client = world.connect(0);
    for number in 0..10 {
        world.send(client, format!("SET k{number} v\r\n").as_bytes());
    }
    world.run();
    world.set_seeds(0, &all[..1]);
    let answers = world.received(client);
    assert_eq!(answers.matches("\r\n").count(), 10, "{answers}");
    assert!(answers.contains("-ERR Peer: Peer Node refused connection"));
    assert_eq!(world.ask(client, "SET k1 v"), "+OK\r\n");
}

#[test]
fn two_rings_keep_their_keys_apart_when_their_nodes_swap_addresses() {
    // Nodes 0 and 1 are one ring, 2 and 3 another. All four have the same token.
    let all = seeds(&ring(4, 1));
    let mut world = World::with_seeds(&all, |settings| {
        let ring = usize::from(settings.rack.as_str() >= "r2");
        settings.ring = Some(format!("db/ring-{ring}"));
        settings.seeds = Some(all[2 * ring..][..2].to_vec());
    });
    for (node, address_of) in [(1, 3), (3, 1)] {
        world.kill(node);
        world.nodes[node]
            .seed
            .host
            .clone_from(&all[address_of].host);
        world.start(node);
    }
    for round in 0..40 {
        for node in [0, 2] {
            let key = format!("stale-{node}-{round}");
            assert_eq!(world.once(node, &format!("SET {key} v")), "+OK\r\n");
            assert_eq!(world.holders(&key), [node]);
        }
        world.pass(SETTLE_DURATION / 20);
    }
    let moved = seeds(&world);
    for node in [0, 2] {
        world.set_seeds(node, &moved[node..][..2]);
        world.pass(SETTLE_DURATION);
        assert_eq!(world.once(node, &format!("SET new-{node} v")), "+OK\r\n");
        assert_eq!(world.holders(&format!("new-{node}")), [node, node + 1]);
    }
}
