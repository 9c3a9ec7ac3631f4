//! Tests reads that a store runs in background threads, such as vector searches. The `VSIM` of the
//! fake module blocks until the test releases it.

use std::path::Path;
use std::time::{Duration, Instant};

use dynomite_rig::{Connection, Ring, Shape, TestModule, alone, eventually, stores};

use crate::clients::grid::Grid;
use crate::order::start_ring_with;

fn with_searches(check: impl FnOnce(&Path)) {
    if let Some(store) = stores::release("7.2") {
        check(&TestModule::build().within(&store));
    }
}

/// Sends these requests, and waits until the store of `node` has `open` running searches.
fn begin(
    ring: &Ring,
    (coordinator, node): (usize, usize),
    requests: &str,
    open: usize,
) -> Connection {
    let mut client = ring.client(coordinator);
    client.send_text(requests);
    wait_for_searches(ring, node, open);
    client
}

fn wait_for_searches(ring: &Ring, node: usize, open: usize) {
    eventually("the store has the searches", || {
        ring.store(node).info("blocked_clients") == open.to_string()
    });
}

#[test]
fn a_search_holds_up_only_its_own_client() {
    with_searches(|program| {
        for (shape, database) in [((3, 1), 0), ((3, 1), 5), ((1, 1), 0)] {
            let grid = Grid::start(program, shape);
            let node = if shape.0 > 1 { grid.leader() } else { 0 };
            let mut searchers = Vec::new();
            for coordinator in grid.all() {
                let key = format!("k{coordinator}");
                let requests = format!(
                    "SELECT {database}; JSON.SET {key} $ old; VSIM {key}; JSON.SET {key} $ new; JSON.GET {key}"
                );
                searchers.push(begin(
                    &grid,
                    (coordinator, node),
                    &requests,
                    coordinator + 1,
                ));
            }
            for coordinator in grid.all() {
                let mut other = grid.client(coordinator);
                other.expect("SET other 1; INCR other; GET other", "+OK; :2; \"2\"");
            }
            grid.store(node)
                .expect("TEXT.RELEASE", &format!(":{}", searchers.len()));
            for mut searcher in searchers {
                assert_eq!(searcher.answers(5), r#"+OK; +OK; "old"; +OK; "new""#);
            }
        }
    });
}

#[test]
fn a_search_shows_no_write_that_the_ring_gives_up() {
    with_searches(|program| {
        let ring = start_ring_with(program, Shape::THREE_AT_QUORUM.relayed());
        let deposed = ring.leader();
        let mut writer = ring.client(deposed);
        writer.expect("JSON.SET k $ committed", "+OK");
        let mut searcher = begin(&ring, (deposed, deposed), "VSIM k", 1);
        ring.isolate(deposed);
        writer.send_text("JSON.SET k $ uncommitted");
        // Also accept that the write is refused, because a leader that has noticed its isolation
        // executes nothing.
        let mut store = ring.store(deposed);
        eventually("the write is executed or refused", || {
            store.ask_text("JSON.GET k") == "\"uncommitted\"" || !ring.facts(deposed).majority
        });
        store.expect("TEXT.RELEASE", ":1");
        let answer = searcher.answer();
        assert!(answer.starts_with('-'), "{answer}");
    });
}

#[test]
fn the_next_leader_repeats_an_open_search() {
    with_searches(|program| {
        let ring = start_ring_with(program, Shape::THREE_AT_QUORUM);
        let first = ring.leader();
        let others = ring.racks_without(first);
        let mut searcher = begin(&ring, (others[0], first), "JSON.SET k $ old; VSIM k", 1);
        ring.node(first).get("/state/standby").unwrap();
        let next = ring.leader_among(&others);
        wait_for_searches(&ring, next, 1);
        ring.client(next).expect("JSON.SET k $ new", "+OK");
        ring.store(first).ask_text("TEXT.RELEASE");
        ring.store(next).expect("TEXT.RELEASE", ":1");
        assert_eq!(searcher.answers(2), r#"+OK; "new""#);
    });
}

#[test]
fn a_store_keeps_its_lead_while_its_main_thread_waits_for_a_search() {
    let _alone = alone();
    with_searches(|program| {
        let ring = start_ring_with(program, Shape::THREE_AT_QUORUM);
        // Shorten the request timeout, to speed up the failover. A new leader stays leader for one
        // request timeout, even if its store is unresponsive.
        for rack in ring.racks() {
            ring.node(rack).get("/set_timeout/1000").unwrap();
        }
        let leader = ring.leader();
        let mut client = ring.client(ring.racks_without(leader)[0]);
        client.expect("SET n 0", "+OK");
        let term = || ring.facts(ring.leader()).position.unwrap().term;
        let before = term();
        let mut store = ring.store(leader);
        store.send_text("TEXT.AWAIT 4");
        let stalled = Instant::now();
        while stalled.elapsed() < Duration::from_secs(3) {
            client.expect("SET n 1", "+OK");
        }
        assert_eq!(store.answer(), ":4");
        assert_eq!(term(), before);
    });
}
