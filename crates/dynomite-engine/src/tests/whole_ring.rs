//! Tests commands that cover the whole ring, such as `KEYS` and `SCAN`, and commands that follow a
//! refused command.

use std::collections::BTreeSet;

use super::world::{World, ring, token};
use crate::Settings;
use crate::limits::{MAX_SUSPECT_TIMEOUT, TICK};

#[test]
fn commands_after_a_refused_multi_are_not_executed() {
    let mut world = ring(2, 1);
    let client = world.connect(0);
    for (words, answer) in [
        ("SET a 1", "+OK"),
        ("MULTI", "-ERR Dynomite: MULTI needs one order"),
        ("SET a 2", "-ERR Dynomite: not executed, because the MULTI"),
        ("GET a", "-ERR Dynomite: not executed"),
        ("EXEC", "-EXECABORT"),
        ("GET a", "$1\r\n1"),
        ("MULTI", "-ERR"),
        ("INCR a", "-ERR"),
        ("DISCARD", "+OK"),
        ("INCR a", ":2"),
        ("MULTI", "-ERR"),
        ("RESET", "+RESET"),
        ("INCR a", ":3"),
    ] {
        let got = world.ask(client, words);
        assert!(got.starts_with(answer), "{words}: {got}");
    }
}

#[test]
fn another_database_gets_nothing() {
    let mut world = ring(1, 2);
    let client = world.connect(0);
    for (words, answer) in [
        ("SELECT 1", "-ERR DB index is out of range"),
        ("SET a 1", "-ERR Dynomite: not executed, because the SELECT"),
        ("KEYS *", "-ERR Dynomite: not executed"),
        ("PING", "+PONG"),
        ("SELECT 0", "+OK"),
        ("COPY a b DB 1", "-ERR DB index is out of range"),
        ("EXISTS a", ":0"),
        ("SET a 1", "+OK"),
    ] {
        let got = world.ask(client, words);
        assert!(got.starts_with(answer), "{words}: {got}");
    }
}

/// Extracts from an answer the key names that [`fill`] has written.
fn keys(answer: &str) -> BTreeSet<String> {
    let lines = answer.split("\r\n").filter(|line| line.starts_with("key:"));
    lines.map(str::to_owned).collect()
}

fn fill(world: &mut World, count: usize) -> BTreeSet<String> {
    let all: BTreeSet<String> = (0..count).map(|number| format!("key:{number}")).collect();
    for key in &all {
        assert_eq!(world.once(0, &format!("SET {key} v")), "+OK\r\n");
    }
    all
}

#[test]
fn questions_about_all_keys_are_answered_for_the_whole_ring() {
    let mut world = ring(2, 3);
    let all = fill(&mut world, 60);
    for node in 0..6 {
        assert_eq!(keys(&world.once(node, "KEYS *")), all);
        assert_eq!(world.once(node, "DBSIZE"), ":60\r\n");
    }
    // Another rack answers for a node that is down.
    world.kill(1);
    assert_eq!(keys(&world.once(0, "KEYS *")), all);
    // `RANDOMKEY` must find the ring's only key, although two of the three stores are empty.
    let mut world = ring(1, 3);
    fill(&mut world, 1);
    for _ in 0..5 {
        assert_eq!(world.once(0, "RANDOMKEY"), "$5\r\nkey:0\r\n");
    }
}

/// Parses an answer to `SCAN` into its cursor and its keys.
fn page(answer: &str) -> (String, BTreeSet<String>) {
    let cursor = answer.split("\r\n").nth(2).unwrap_or_default();
    (cursor.to_owned(), keys(answer))
}

#[test]
fn a_scan_goes_on_at_any_node_and_finds_every_key() {
    let mut world = ring(2, 3);
    let all = fill(&mut world, 60);
    for command in ["SCAN", "HSCAN key:1"] {
        let (mut cursor, mut found, mut pages) = ("0".to_owned(), BTreeSet::new(), 0);
        loop {
            let node = pages % 6;
            let (next, some) = page(&world.once(node, &format!("{command} {cursor} COUNT 4")));
            found.extend(some);
            pages += 1;
            assert!(next.parse::<u64>().unwrap() < 1 << 53 && pages < 100);
            cursor = next;
            if cursor == "0" {
                break;
            }
        }
        if command == "SCAN" {
            assert_eq!(found, all);
        }
        assert!(pages > 10, "{pages} pages");
    }
}

#[test]
fn a_cursor_of_another_ring_is_refused() {
    let mut world = ring(1, 3);
    fill(&mut world, 60);
    let (cursor, _) = page(&world.once(0, "SCAN 0 COUNT 4"));
    let other = ring(1, 2).once(0, &format!("SCAN {cursor}"));
    assert!(
        other.starts_with("-ERR Dynomite: The nodes of the ring have changed"),
        "{other}"
    );
    assert_eq!(world.once(0, "SCAN x"), "-ERR invalid cursor\r\n");
}

#[test]
fn a_scan_of_a_node_that_is_away_is_told_to_begin_again() {
    let mut world = ring(2, 1);
    let all = fill(&mut world, 8);
    let (cursor, _) = page(&world.once(0, "SCAN 0 COUNT 4"));
    world.kill(0);
    let refused = world.once(1, &format!("SCAN {cursor}"));
    assert!(
        refused.ends_with("begin again with cursor 0\r\n"),
        "{refused}"
    );
    let (_, first) = page(&world.once(1, "SCAN 0 COUNT 4"));
    assert!(!first.is_empty() && first.is_subset(&all));
}

#[test]
fn a_sort_by_keys_of_other_nodes_is_refused() {
    let mut world = ring(1, 2);
    for words in ["SORT ids BY w_*", "SORT_RO ids GET # GET name_*"] {
        let answer = world.once(0, words);
        assert!(answer.starts_with("-ERR Dynomite: BY and GET"), "{answer}");
    }
    for words in ["SORT ids BY nosort GET #", "SORT ids LIMIT 0 5"] {
        let answer = world.once(0, words);
        assert!(!answer.contains("BY and GET"), "{answer}");
    }
    let mut seeds: Vec<_> = world.nodes.iter().map(|node| node.seed.clone()).collect();
    seeds[1].rack = "with-another-token".to_owned();
    for mut world in [ring(2, 1), World::with_seeds(&seeds, |_| {})] {
        assert!(!world.once(0, "SORT ids BY w_*").contains("BY and GET"));
    }
}

#[test]
fn info_does_not_wait_for_a_silent_node() {
    let mut world = ring(1, 2);
    let client = world.connect(0);
    world.nodes[1].frozen = true;
    assert_eq!(world.ask(client, "INFO"), "");
    world.pass(MAX_SUSPECT_TIMEOUT + TICK);
    // This error shows that `INFO` has reached the simulated store, which does not support it.
    assert_eq!(world.received(client), "-ERR unknown command\r\n");
    assert_eq!(
        world.nodes[0]
            .engine
            .report()
            .counters
            .peer_timedout_requests,
        0
    );
}

#[test]
fn a_flush_reaches_every_token_or_no_store() {
    let allowing = |racks, nodes, allows: &dyn Fn(&Settings) -> bool| {
        let world = ring(racks, nodes);
        let seeds: Vec<_> = world.nodes.iter().map(|node| node.seed.clone()).collect();
        World::with_seeds(&seeds, |settings| settings.allow_flush = allows(settings))
    };
    let flushed = |world: &World| {
        let asked = world.nodes.iter().flat_map(|node| &node.store.log);
        asked.filter(|line| *line == "FLUSHDB").count()
    };
    let mut without_node = allowing(1, 2, &|_| true);
    without_node.kill(1);
    without_node.pass(TICK);
    for (mut world, why) in [
        (
            ring(1, 2),
            "add 0 to allow_flushdb in spec.dynomite.settings",
        ),
        (allowing(2, 1, &|_| true), "spec.consistency.order"),
        (
            allowing(1, 2, &|it| it.token == token(0, 2)),
            "until it has allow_flush too",
        ),
        (without_node, "no replica in service"),
    ] {
        let answer = world.once(0, "FLUSHDB");
        assert!(answer.contains(why), "{answer}");
        assert_eq!(flushed(&world), 0, "{why}");
    }
    let mut world = allowing(1, 3, &|_| true);
    world.once(0, "FLUSHDB");
    assert_eq!(flushed(&world), 3);
}

#[test]
fn an_only_replica_that_was_full_can_be_flushed() {
    let seeds = [ring(1, 1).nodes[0].seed.clone()];
    let mut world = World::with_seeds(&seeds, |settings| settings.allow_flush = true);
    world.nodes[0].store.refuses_with = Some("OOM no room");
    assert_eq!(world.once(0, "SET a 1"), "-OOM no room\r\n");
    world.pass(2 * TICK);
    world.once(0, "FLUSHALL");
    assert_eq!(world.nodes[0].store.log.last().unwrap(), "FLUSHALL");
}

#[test]
fn the_list_of_clients_names_a_silent_node_and_omits_a_dead_node() {
    let mut world = ring(3, 1);
    let clients: Vec<usize> = (0..60).map(|index| world.connect(index % 3)).collect();
    for client in &clients {
        world.send(*client, b"CLIENT LIST\r\nCLIENT LIST\r\n");
    }
    world.pass(super::world::TIMEOUT / 2);
    for client in &clients {
        assert_eq!(world.received(*client).matches(" addr=").count(), 120);
    }
    world.nodes[2].frozen = true;
    assert_eq!(world.ask(clients[0], "CLIENT LIST"), "");
    world.pass(super::world::TIMEOUT);
    let answer = world.received(clients[0]);
    assert!(
        answer.contains("no answer from the node at dc1-r2-0"),
        "{answer}"
    );
    world.kill(2);
    assert_eq!(
        world
            .ask(clients[0], "CLIENT LIST")
            .matches(" addr=")
            .count(),
        40
    );
}

#[test]
fn info_shows_the_same_replication_at_a_leader_and_a_follower() {
    let [leader, follower] = [
        "role:master\r\nconnected_slaves:1\r\nslave0:port=0\r\nmaster_replid:a\r\nmaster_repl_offset:7",
        "role:slave\r\nmaster_port:1\r\nconnected_slaves:0\r\nmaster_replid:b\r\nmaster_repl_offset:9",
    ]
    .map(|fields| {
        let info = format!("# Stats\r\na:1\r\n\r\n# Replication\r\n{fields}\r\n\r\n# CPU\r\nb:2\r\n");
        let mut world = ring(1, 1);
        world.nodes[0].store.answers_with = Some(format!("${}\r\n{info}\r\n", info.len()).into());
        world.once(0, "INFO")
    });
    assert_eq!(leader, follower);
    assert!(leader.contains("a:1\r\n\r\n# Replication\r\nrole:master\r\nconnected_slaves:0\r\n"));
    assert!(leader.ends_with(":0\r\n\r\n# CPU\r\nb:2\r\n\r\n"));
}
