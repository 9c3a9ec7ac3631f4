//! Tests that blocked clients (`BLPOP` and the like) are woken promptly at any node.
//!
//! The engine also retries a blocked command periodically, but the clients here time out before
//! that. So they are served only if the replica that holds their key's wait queue wakes them.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use dynomite_rig::{Connection, Ring, eventually, stores, strings};
use rustix::process::Signal;

use crate::clients::grid::{BOTH_KINDS, Grid};

/// How quickly a blocked client must be woken. A client that waits longer may have been served by
/// the engine's periodic retry instead.
pub const WAKE_UP_TIMEOUT: Duration = Duration::from_secs(4);

/// How often the stores have executed a command.
pub fn calls(grid: &Grid, command: &str) -> usize {
    grid.all().map(|node| calls_at(grid, node, command)).sum()
}

pub fn calls_at(ring: &Ring, node: usize, command: &str) -> usize {
    let stats = ring.store(node).ask(&["INFO", "commandstats"]).text();
    let rest = stats.split_once(&format!("cmdstat_{command}:calls="));
    let count = rest.and_then(|(_, it)| it.split(',').next()?.parse().ok());
    count.unwrap_or(0)
}

/// Sends a blocking command, and returns once the client is in the key's wait queue. To detect
/// that, it waits until a store has executed `question`, the command with which the engine checks
/// the key.
pub fn blocked(grid: &Grid, node: usize, request: &str, question: &str) -> Connection {
    let before = calls(grid, question);
    let mut client = grid.client(node);
    client.send_text(request);
    eventually("the client stands in line", || {
        calls(grid, question) > before
    });
    client
}

#[test]
fn every_kind_of_wait_ends_with_a_write_through_another_node() {
    const SCRIPT: &str = "EVAL return~redis.call('RPUSH',ARGV[1],'v') 1 @other @l";
    for (program, shape) in stores::each()
        .iter()
        .flat_map(|it| BOTH_KINDS.map(|shape| (it, shape)))
    {
        let grid = Grid::start(program, shape);
        grid.client(0)
            .expect("XGROUP CREATE {t}g g $ MKSTREAM", "+OK");
        let entry = |key| format!("*[*[\"@{key}\" *[*[\"5-1\" *[\"f\" \"v\"]]]]]");
        for (node, (request, question, write, answer)) in [
            ("BLPOP @none @l 4", "llen", "RPUSH @l v", "*[\"@l\" \"v\"]"),
            ("BRPOP @l 4", "llen", SCRIPT, "*[\"@l\" \"v\"]"),
            (
                "BLMOVE @l @m LEFT LEFT 4",
                "llen",
                "MULTI; RPUSH @l v; EXEC",
                "\"v\"",
            ),
            ("BLPOP @l 4", "llen", "RENAME @m @l", "*[\"@l\" \"v\"]"),
            (
                "BZPOPMIN @z 4",
                "zcard",
                "ZADD @z 2 m",
                "*[\"@z\" \"m\" \"2\"]",
            ),
            (
                "XREAD BLOCK 4000 STREAMS @x $",
                "exists",
                "XADD @x 5-1 f v",
                &entry("x"),
            ),
            (
                "XREADGROUP GROUP g c BLOCK 4000 STREAMS @g >",
                "exists",
                "XADD @g 5-1 f v",
                &entry("g"),
            ),
        ]
        .into_iter()
        .enumerate()
        {
            let [request, write, answer] =
                [request, write, answer].map(|it| it.replace('@', "{t}"));
            let mut client = blocked(&grid, node, &request, question);
            grid.client(node + 1).ask_text(&write);
            assert_eq!(client.answer(), answer, "{request}");
        }
        grid.wait_until_equal();
    }
}

#[test]
fn the_oldest_client_of_any_node_is_served_first_unless_it_has_left() {
    for grid in Grid::each(&BOTH_KINDS) {
        let wait = |node| blocked(&grid, node, "BLPOP q 0", "llen");
        let mut clients: Vec<Connection> = [1, 0, 2, 1, 0].into_iter().map(wait).collect();
        clients.remove(2).leave();
        let mut writer = grid.client(0);
        for (job, client) in clients.iter_mut().enumerate() {
            writer.expect(&format!("RPUSH q {job}"), ":1");
            assert_eq!(client.answer(), format!("*[\"q\" \"{job}\"]"));
        }
        writer.expect("RPUSH q stays; LLEN q", ":1; :1");
    }
}

#[test]
fn every_reader_gets_an_entry_and_each_consumer_of_a_group_gets_another() {
    for grid in Grid::each(&BOTH_KINDS) {
        let mut writer = grid.client(0);
        writer.expect("XGROUP CREATE x g $ MKSTREAM", "+OK");
        let three = |request| [0, 1, 2].map(|node| blocked(&grid, node, request, "exists"));
        let readers = three("XREAD COUNT 1 BLOCK 4000 STREAMS x 0");
        let consumers = three("XREADGROUP GROUP g c COUNT 1 BLOCK 4000 STREAMS x >");
        writer.ask_text("MULTI; XADD x 1-1 f v; XADD x 2-1 f v; XADD x 3-1 f v; EXEC");
        let id = |mut client: Connection| strings(&client.answer()).remove(1);
        assert_eq!(readers.map(id), ["1-1"; 3]);
        let mut ids = consumers.map(id);
        ids.sort();
        assert_eq!(ids, ["1-1", "2-1", "3-1"]);
        grid.wait_until_equal();
        for node in grid.all() {
            let pending = grid.client(node).ask_text("XPENDING x g");
            assert!(pending.starts_with("*[:3 \"1-1\" \"3-1\""), "{pending}");
        }
    }
}

/// Tests that blocked stream consumers are woken by changes that the store does not report. The
/// answer must come quickly, because a client that is not woken also gets it from a last retry at
/// its timeout.
#[test]
fn changes_that_a_store_does_not_report_wake_consumers_too() {
    let Some(program) = stores::release("8.8") else {
        return;
    };
    for shape in BOTH_KINDS {
        let grid = Grid::start(&program, shape);
        let mut other = grid.client(0);
        let pending = "DEL x; XGROUP CREATE x g 0 MKSTREAM; XADD x 1-1 f v; XREADGROUP GROUP g dead STREAMS x >";
        for (claim, write, answer, at_least) in [
            ("CLAIM 300 ", "PING", "\"1-1\"", 300),
            ("CLAIM 100000 ", "XNACK x g FAIL IDS 1 1-1", "\"1-1\"", 0),
            ("", "XGROUP DESTROY x g", "-NOGROUP", 0),
            (
                "",
                "EVAL return~redis.call('XGROUP','DESTROY',KEYS[1],'g') 1 x",
                "-NOGROUP",
                0,
            ),
        ] {
            let start = Instant::now();
            other.ask_text(pending);
            let attempts = calls(&grid, "xreadgroup");
            let request = format!("XREADGROUP GROUP g c BLOCK 0 {claim}STREAMS x >");
            let mut consumer = blocked(&grid, 1, &request, "exists");
            // Wait for the second `XREADGROUP`, because the engine retries the command once after
            // the client has joined the stream's wait queue.
            eventually("the consumer waits", || {
                calls(&grid, "xreadgroup") >= attempts + 2
            });
            other.ask_text(write);
            let (got, waited) = (consumer.answer(), start.elapsed());
            assert!(got.contains(answer), "{request}: {got}");
            assert!(
                (Duration::from_millis(at_least)..WAKE_UP_TIMEOUT).contains(&waited),
                "{request}: {waited:?}"
            );
        }
    }
}

#[test]
fn a_keeper_that_follows_wakes_its_clients() {
    for grid in Grid::each(&[(3, 1)]) {
        grid.node(0).get("/state/standby").unwrap();
        eventually("another node leads", || grid.leader() != 0);
        grid.node(0).get("/state/normal").unwrap();
        let mut client = grid.client(2);
        eventually("the first rack is the keeper", || {
            client.expect("BLPOP q 0.05", "*-1");
            let stats = grid.store(0).ask(&["INFO", "commandstats"]).text();
            stats.contains("cmdstat_llen")
        });
        let mut client = blocked(&grid, 2, "BZPOPMIN z 4", "zcard");
        grid.client(1).expect("ZADD z 1 m", ":1");
        assert_eq!(client.answer(), "*[\"z\" \"m\" \"1\"]");
        assert_eq!(grid.store(0).info("role"), "slave");
    }
}

#[test]
fn workers_empty_the_queue_of_a_full_store() {
    for grid in Grid::each(&[(1, 1)]) {
        let mut client = grid.client(0);
        client.expect("RPUSH q job", ":1");
        grid.store(0).ask(&["CONFIG", "SET", "maxmemory", "1"]);
        client.expect("MULTI; RPUSH q more", "+OK; +QUEUED");
        client.expect_error("EXEC", "OOM");
        client.expect("BLPOP q 0", "*[\"q\" \"job\"]");
    }
}

#[test]
fn each_job_is_done_once_although_the_leader_and_keeper_dies() {
    const JOBS: usize = 300;
    for grid in Grid::each(&[(3, 1)]) {
        let leader = grid.leader();
        let done = Mutex::new(Vec::new());
        std::thread::scope(|scope| {
            for worker in 0..6 {
                let (mut client, done) = (grid.client(leader + 1 + worker % 2), &done);
                scope.spawn(move || {
                    loop {
                        let answer = client.ask_text("BRPOP q 0");
                        assert!(answer.starts_with("*[\"q\""), "{answer}");
                        let Ok(job) = strings(&answer)[1].parse::<usize>() else {
                            return;
                        };
                        done.lock().unwrap().push(job);
                    }
                });
            }
            let mut writer = grid.client(leader + 1);
            for job in 0..JOBS {
                assert!(writer.ask_text(&format!("LPUSH q {job}")).starts_with(':'));
                if job == JOBS / 2 {
                    grid.node(leader).signal(Signal::KILL);
                }
            }
            writer.ask_text("LPUSH q end end end end end end");
        });
        let done = done.into_inner().unwrap();
        assert_eq!(done.len(), JOBS);
        assert_eq!(BTreeSet::from_iter(done), (0..JOBS).collect());
    }
}

#[test]
fn clients_that_are_woken_together_keep_their_order_and_are_counted() {
    for grid in Grid::each(&[(1, 1)]) {
        let mut other = grid.client(0);
        let mut clients: Vec<_> = (0..5).map(|_| grid.client(0)).collect();
        let last = clients[4].ask_text("CLIENT ID").split_off(1);
        for (earlier, client) in clients.iter_mut().enumerate() {
            client.send_text("BLPOP q 0");
            let line = format!("blocked_clients:{}\r\n", earlier + 1);
            eventually("INFO counts the client", || {
                other.ask_text("INFO clients").contains(&line)
            });
        }
        other.expect("RPUSH q 0 1 2 3", ":4");
        for (place, client) in clients[..4].iter_mut().enumerate() {
            assert_eq!(client.answer(), format!("*[\"q\" \"{place}\"]"));
        }
        other.expect(
            &format!("SET q text; CLIENT UNBLOCK {last} ERROR"),
            "+OK; :1",
        );
        assert!(clients[4].answer().starts_with("-UNBLOCKED"));
    }
}
