//! Tests that a store's limits on clients apply to each client of the engine, and never to the
//! engine's own connections to the store.

use std::time::Instant;

use dynomite_rig::{Connection, Dir, Store, eventually, stores, strings};

use crate::clients::grid::{BOTH_KINDS, Grid};
use crate::start_node;

const BUFFER_LIMIT: &str = "client-output-buffer-limit";
const FULL: &str = "-ERR max number of clients reached";

fn setting(client: &mut Connection, name: &str) -> String {
    strings(&client.ask_text(&format!("CONFIG GET {name}")))
        .pop()
        .unwrap_or_default()
}

/// Sets a limit in all stores, and waits until the engines show it.
fn set(grid: &Grid, name: &str, value: &str) {
    let mut clients: Vec<Connection> = grid.all().map(|it| grid.client(it)).collect();
    for index in grid.all() {
        assert_eq!(
            grid.store(index)
                .ask(&["CONFIG", "SET", name, value])
                .text(),
            "OK"
        );
    }
    eventually("the engines show the limit", || {
        let mut shown = clients
            .iter_mut()
            .map(|it| format!(" {} ", setting(it, name)));
        shown.all(|it| it.contains(&format!(" {value} ")))
    });
}

fn send_value(client: &mut Connection, command: &str, name: &str, bytes: usize) -> String {
    client.send_bytes(&[command.as_bytes(), name.as_bytes(), &vec![b'v'; bytes]]);
    client.answer()
}

/// Runs `steps`, and asserts that no store has meanwhile closed a connection from its engine.
fn without_harm(grid: &Grid, steps: impl FnOnce()) {
    let losses = || -> Vec<usize> {
        let words = ["link disconnected", "closed its connection"];
        let count = |log: String| words.iter().map(|it| log.matches(it).count()).sum();
        grid.all().map(|it| count(grid.node(it).log())).collect()
    };
    let before = losses();
    steps();
    grid.client(0).expect("SET after 1", "+OK");
    grid.wait_until_equal();
    assert_eq!(losses(), before);
}

#[test]
fn a_request_above_a_limit_fails_alone() {
    for grid in Grid::each(&BOTH_KINDS) {
        without_harm(&grid, || {
            let mut client = grid.client(1);
            for (name, limit) in [
                ("client-query-buffer-limit", 2 << 20),
                ("proto-max-bulk-len", 1 << 20),
            ] {
                set(&grid, name, &limit.to_string());
                let answer = send_value(&mut client, "SET", "k", limit + 1);
                assert!(
                    answer.starts_with("-ERR") && answer.contains(name),
                    "{answer}"
                );
                assert_eq!(send_value(&mut client, "SET", "k", limit), "+OK");
            }
            client.expect_error("SETRANGE k 1048576 x", "proto-max-bulk-len");
            client.expect("MULTI; DEL k", "+OK; +QUEUED");
            client.expect_error("SETBIT k 8388608 1", "proto-max-bulk-len");
            client.expect_error("EXEC", "EXECABORT");

            set(&grid, BUFFER_LIMIT, "normal 500000 0 0");
            assert_eq!(client.ask_text("GET k"), "closed");
        });
    }
}

#[test]
fn a_store_evicts_no_connection_of_the_engine() {
    for grid in Grid::each(&BOTH_KINDS) {
        let mut client = grid.client(1);
        // Skip client eviction for Redis 6.2, which does not have it.
        let evicts = !setting(&mut client, "maxmemory-clients").is_empty();
        without_harm(&grid, || {
            assert_eq!(send_value(&mut client, "SET", "k", 10_000), "+OK");
            for index in grid.all().filter(|_| evicts) {
                let limit = ["CONFIG", "SET", "maxmemory-clients", "1mb"];
                assert_eq!(grid.store(index).ask(&limit).text(), "OK");
            }
            let answer = client.ask_text(&format!("MGET{}", " k".repeat(400)));
            assert_eq!(strings(&answer).len(), 400, "{answer:.200}");
            // Wait until the engine has lifted the limit. Until then, a store would evict the
            // test's connection that compares the stores.
            for mut client in grid.all().filter(|_| evicts).map(|it| grid.client(it)) {
                eventually("the store evicts no more", || {
                    setting(&mut client, "maxmemory-clients") == "0"
                });
            }
        });
    }
}

#[test]
fn only_idle_clients_time_out() {
    for grid in Grid::each(&[(3, 1)]) {
        without_harm(&grid, || {
            let [mut subscriber, mut blocked] = [0, 0].map(|it| grid.client(it));
            subscriber.ask_text("SUBSCRIBE c");
            blocked.send_text("BLPOP list 0");
            set(&grid, "timeout", "1");
            let since = Instant::now();
            assert_eq!(grid.client(0).answer(), "closed");
            assert!(since.elapsed().as_secs() >= 1);
            grid.client(0).expect("PUBLISH c m; RPUSH list x", ":1; :1");
            assert_eq!(strings(&subscriber.answer()), ["message", "c", "m"]);
            assert_eq!(strings(&blocked.answer()), ["list", "x"]);
        });
    }
}

#[test]
fn a_slow_subscriber_is_dropped_at_the_limit_that_is_set() {
    for grid in Grid::each(&[(1, 1)]) {
        let [mut subscriber, mut publisher] = [0, 0].map(|it| grid.client(it));
        subscriber.ask_text("SUBSCRIBE c");
        set(&grid, BUFFER_LIMIT, "pubsub 0 0 0");
        for _ in 0..50 {
            assert_eq!(send_value(&mut publisher, "PUBLISH", "c", 1 << 20), ":1");
        }
        set(&grid, BUFFER_LIMIT, "pubsub 0 1000000 1");
        eventually("the soft limit drops the subscriber", || {
            publisher.ask_text("PUBLISH c m") == ":0"
        });
    }
}

#[test]
fn limits_from_the_stores_file_outlive_an_engine_and_change_live() {
    for program in stores::each() {
        let dir = Dir::fresh();
        let limits = "maxclients 2\ntimeout 500\nproto-max-bulk-len 1mb\n\
                      client-query-buffer-limit 2mb\nclient-output-buffer-limit normal 3mb 0 0\n";
        let store = Store::start_with(&program, &dir, "n", 0, limits);
        for is_second in [false, true] {
            let node = start_node(&dir, "n", "r", "");
            node.wait_for_store();
            let mut clients = [0, 1].map(|_| node.client());
            // Use `WATCH`, because each watching client needs its own connection to the store.
            for (requests, answers) in [
                ("WATCH k", "+OK"),
                ("MULTI; GET k; EXEC", "+OK; +QUEUED; *[$-1]"),
            ] {
                for client in &mut clients {
                    client.expect(requests, answers);
                }
            }
            assert_eq!(node.client().answer(), FULL);
            let client = &mut clients[0];
            let names = [
                "maxclients",
                "timeout",
                "proto-max-bulk-len",
                "client-query-buffer-limit",
            ];
            assert_eq!(
                names.map(|it| setting(client, it)),
                ["2", "500", "1048576", "2097152"]
            );
            assert!(setting(client, BUFFER_LIMIT).starts_with("normal 3145728 0 0 slave "));
            if is_second {
                store.client().ask(&["CONFIG", "SET", "maxclients", "3"]);
                eventually("the engine has the new limit", || {
                    client.ask_text("INFO clients").contains("maxclients:3\r")
                });
                let mut third = node.client();
                third.expect("PING", "+PONG");
                assert_eq!(node.client().answer(), FULL);
            }
        }
    }
}
