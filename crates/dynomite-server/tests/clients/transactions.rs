//! Tests transactions with several clients, several nodes, and a leader that dies.

use std::sync::atomic::{AtomicUsize, Ordering};

use dynomite_rig::{Connection, eventually, strings};
use rustix::process::Signal;

use crate::clients::grid::{BOTH_KINDS, Grid};

#[test]
fn keys_of_several_nodes_are_refused_and_nothing_is_executed() {
    for grid in Grid::each(&[(1, 2)]) {
        let [here, there] = &grid.tags()[..] else {
            panic!("two nodes have two tags");
        };
        let mut client = grid.client(0);
        let crosses = "several nodes; give them a common hash tag, as in {tag}:key";
        for (refused, why) in [
            (format!("INCR {there}"), crosses),
            ("NOSUCH".to_owned(), "unknown command"),
            ("SHUTDOWN".to_owned(), "is refused"),
            ("FLUSHALL".to_owned(), "not supported inside MULTI"),
            ("DBSIZE".to_owned(), "not supported inside MULTI"),
            ("INFO keyspace".to_owned(), "not supported inside MULTI"),
            ("SELECT 1".to_owned(), "one database"),
            (format!("EVALSHA {} 1 {here}", "0".repeat(40)), "NOSCRIPT"),
        ] {
            client.expect(&format!("MULTI; INCR {here}"), "+OK; +QUEUED");
            client.expect_error(&refused, why);
            client.expect(&format!("INCR {here}"), "+QUEUED");
            client.expect_error("EXEC", "EXECABORT");
        }
        client.expect(&format!("WATCH {there}; MULTI"), "+OK; +OK");
        client.expect_error(&format!("INCR {here}"), crosses);
        client.expect_error("EXEC", "EXECABORT");
        client.expect_error(&format!("WATCH {here} {there}"), crosses);
        client.expect(&format!("MULTI; INCR {here}"), "+OK; +QUEUED");
        client.expect_error("EXEC", "the WATCH before it was refused");
        client.expect("DBSIZE", ":0");

        let (refused, watch) = (format!("WATCH {here} {there}"), format!("WATCH {here}"));
        client.expect_error(&refused, crosses);
        client.expect(&format!("{watch}; MULTI; EXEC"), "+OK; +OK; *[]");
        client.expect_error(&format!("{refused}; {watch}"), "send UNWATCH first");
        client.expect(&format!("UNWATCH; {watch}"), "+OK; +OK");
        client.expect_error(&refused, crosses);
        client.expect_error(&watch, "send UNWATCH first");
    }
}

#[test]
fn a_watch_notices_other_nodes_and_expiry_and_frees_its_connection() {
    for grid in Grid::each(&BOTH_KINDS) {
        let (mut one, mut other) = (grid.client(0), grid.client(1));
        for key in grid.tags() {
            let increment = format!("MULTI; INCR {key}; EXEC");
            one.expect(&format!("SET {key} 1; WATCH {key}"), "+OK; +OK");
            other.expect(&format!("INCR {key}; DECR {key}"), ":2; :1");
            one.expect(&increment, "+OK; +QUEUED; *-1");
            let watch = format!("SET {key} 1 PX 300; WATCH {key}; EXISTS {key}");
            eventually("the key is watched before it expires", || {
                one.ask_text(&format!("UNWATCH; {watch}")).ends_with(":1")
            });
            eventually("the key expires", || {
                other.ask_text(&format!("EXISTS {key}")) == ":0"
            });
            one.expect(&increment, "+OK; +QUEUED; *-1");
        }
        let connections = || -> usize {
            let count = |node| grid.store(node).info("connected_clients").parse::<usize>();
            grid.all().map(|node| count(node).unwrap()).sum()
        };
        let before = connections();
        for _ in 0..80 {
            one.expect("GET x; WATCH k; UNWATCH", "$-1; +OK; +OK");
        }
        eventually("no watch stays", || connections() < before + 5);
        let mut clients: Vec<_> = (0..80).map(|node| grid.client(node)).collect();
        for client in &mut clients {
            client.expect("WATCH k", "+OK");
        }
        assert!(connections() > before + 70);
        drop(clients);
        eventually("few connections stay", || connections() < before + 40);
    }
}

/// Adds 1 to two keys by reading and writing them, until a transaction succeeds.
fn add_one(client: &mut Connection) {
    loop {
        let read = client.ask_text("WATCH {t}a; GET {t}a");
        assert!(read.starts_with("+OK; \""), "{read}");
        let next = strings(&read)[0].parse::<usize>().unwrap() + 1;
        let answer = client.ask_text(&format!("MULTI; SET {{t}}a {next}; INCR {{t}}b; EXEC"));
        if !answer.ends_with("*-1") {
            return assert_eq!(answer, format!("+OK; +QUEUED; +QUEUED; *[+OK :{next}]"));
        }
    }
}

/// Lets clients at these nodes increment the same keys concurrently, some with `WATCH` and some
/// without. Calls `fault` half-way through.
fn race(grid: &Grid, nodes: &[usize], fault: impl FnOnce()) {
    const ROUNDS: usize = 40;
    let mut first = grid.client(nodes[0]);
    first.expect("MSET {t}a 0 {t}b 0", "+OK");
    let done = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for index in 0..6 {
            let (mut client, done) = (grid.client(nodes[index % nodes.len()]), &done);
            scope.spawn(move || {
                for _ in 0..ROUNDS {
                    if index < 4 {
                        add_one(&mut client);
                    } else {
                        let answer = client.ask_text("MULTI; INCR {t}a; INCR {t}b; EXEC");
                        let pair = answer.split_once("*[").unwrap().1.trim_end_matches(']');
                        assert!(pair.split_once(' ').is_some_and(|(a, b)| a == b), "{pair}");
                    }
                    done.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        eventually("the race has begun", || {
            done.load(Ordering::Relaxed) > ROUNDS
        });
        fault();
    });
    first.expect("MGET {t}a {t}b", "*[\"240\" \"240\"]");
}

#[test]
fn racing_transactions_lose_no_update() {
    for grid in Grid::each(&BOTH_KINDS) {
        race(&grid, &grid.all().collect::<Vec<_>>(), || {});
        grid.wait_until_equal();
    }
}

#[test]
fn transactions_are_executed_once_when_the_leader_hands_over_or_dies() {
    for grid in Grid::each(&[(3, 1)]) {
        let others = |leader| grid.all().filter(|it| *it != leader).collect::<Vec<_>>();
        let first = grid.leader();
        race(&grid, &others(first), || {
            grid.node(first).get("/state/standby").unwrap();
        });
        eventually("another node leads", || grid.leader() != first);
        grid.node(first).get("/state/normal").unwrap();
        grid.wait_until_equal();
        let second = grid.leader();
        race(&grid, &others(second), || {
            grid.node(second).signal(Signal::KILL);
        });
    }
}
