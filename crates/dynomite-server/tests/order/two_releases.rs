//! Tests that keys can be transferred from a newer store release to an older one. That happens in a
//! rescale, and when a deposed leader gets the new leader's values.

use std::time::{Duration, Instant};

use dynomite_protocol::rescale::FailureCause;
use dynomite_rig::{Connection, Groups, NEW, OLD, Reply, Ring, Shape, eventually, stores};

use super::rescale::ask;
use super::rescale::content::{calls, field_expiries, keys};
use super::rescale::failures::{assert_fails, assert_only_the_command_names};
use super::rescale::values::{LARGE, LATER, LIBRARY, fill};
use crate::{engine, is_long};

const NEWER_AND_OLDER: [[&str; 2]; 3] = [["9.1", "8.1"], ["8.8", "7.2"], ["8.8", "6.2"]];

/// Creates keys of all types and encodings, without TTLs on hash fields. Returns all keys.
pub fn fill_all(client: &mut Connection, sizes: &[usize]) -> Vec<String> {
    for size in sizes {
        fill(client, &format!("{size}-"), *size);
        ask(client, &format!("HPERSIST {size}-hash FIELDS 2 1 2"));
    }
    let packed = "SET number -70000; SET empty ; SADD numbers 1 -40000 5000000000; SADD words a 7; \
        HSET pairs a -1 007 4096; ZADD scores 0.1 a -inf b 1e300 c 3 4; PFADD visitors a b; \
        RPUSH mixed -4096 8388607 -9223372036854775808; RPUSH long a ~ b; \
        XGROUP CREATE unused g 5-5 MKSTREAM";
    // Use an element of 16,378 bytes, because releases encode the length of such a listpack entry
    // differently.
    ask(client, &packed.replace('~', &"x".repeat(16_378)));
    keys(client)
}

/// The part of a value that every release shows in the same way.
pub fn view(store: &mut Connection, key: &str) -> Vec<Reply> {
    let sorted = |found: Reply, width: usize| {
        let mut rows: Vec<_> = found.list().chunks(width).collect();
        rows.sort_by_key(|it| it[0].text());
        rows.concat()
    };
    match store.ask(&["TYPE", key]).text().as_str() {
        "hash" => sorted(store.ask(&["HGETALL", key]), 2),
        "set" => sorted(store.ask(&["SMEMBERS", key]), 1),
        "list" => vec![store.ask(&["LRANGE", key, "0", "-1"])],
        "zset" => {
            let words = store.ask(&["ZRANGE", key, "0", "-1", "WITHSCORES"]).texts();
            let exact = |it: &[String]| Reply::of(&format!("{} {:?}", it[0], it[1].parse::<f64>()));
            words.chunks(2).map(exact).collect()
        }
        "stream" => {
            let last_id = store.ask(&["XINFO", "STREAM", key]).list()[7].clone();
            vec![
                last_id,
                store.ask(&["XRANGE", key, "-", "+"]),
                Reply::List(groups_of(store, key)),
            ]
        }
        _ => vec![store.ask(&["GET", key])],
    }
}

fn groups_of(store: &mut Connection, key: &str) -> Vec<Reply> {
    let mut found = Vec::new();
    for group in store.ask(&["XINFO", "GROUPS", key]).list() {
        let name = group.list()[1].text();
        found.extend_from_slice(&group.list()[..8]);
        for consumer in store.ask(&["XINFO", "CONSUMERS", key, &name]).list() {
            found.extend_from_slice(&consumer.list()[..4]);
        }
        for pending in store
            .ask(&["XPENDING", key, &name, "-", "+", "99999"])
            .list()
        {
            found.extend([0, 1, 3].map(|at| pending.list()[at].clone()));
        }
    }
    found
}

#[track_caller]
pub fn assert_alike(expected: &mut Connection, found: &mut Connection) {
    for key in keys(expected).iter().filter(|it| !it.starts_with('\0')) {
        assert!(view(expected, key) == view(found, key), "{key} differs");
        let [one, other] = [&mut *expected, &mut *found]
            .map(|it| it.ask(&["TTL", key]).text().parse::<i64>().unwrap());
        assert!(one.abs_diff(other) < 60, "{key}: {one} and {other}");
    }
}

fn start_groups(series: [&str; 2]) -> Option<Groups> {
    let [source, target] = stores::pair(series)?;
    Some(Groups::start_mixed(&engine(), [&source, &target], 1))
}

fn has_functions(store: &mut Connection) -> bool {
    !store.info("redis_version").starts_with("6.")
}

#[test]
fn a_range_moves_to_an_older_store() {
    for mut groups in NEWER_AND_OLDER.into_iter().filter_map(start_groups) {
        let (mut client, mut source, mut target) =
            (groups.client(OLD), groups.store(OLD), groups.store(NEW));
        fill_all(&mut client, &[20, 200, LARGE]);
        if has_functions(&mut target) {
            ask(&mut client, LIBRARY);
        }
        groups.begin(&[NEW]);
        groups.wait_until_copied();
        let edits = "XADD @ MAXLEN ~ 2500 * f 1; XREADGROUP GROUP second dan COUNT 3 STREAMS @ >; \
            XGROUP CREATE @ late 0 ENTRIESREAD 0";
        ask(&mut client, &edits.replace('@', &format!("{LARGE}-stream")));
        groups.hand_over();
        assert_alike(&mut source, &mut target);
        if has_functions(&mut target) {
            assert_eq!(ask(&mut client, "FCALL f 1 key"), Reply::Number(1));
            let counters = "XINFO GROUPS 20-stream";
            assert_eq!(ask(&mut source, counters), ask(&mut target, counters));
        }
    }
}

#[test]
fn lifetimes_of_fields_move_between_redis_and_valkey() {
    for mut groups in [["8.8", "9.1"], ["9.1", "8.8"]]
        .into_iter()
        .filter_map(start_groups)
    {
        let (mut client, mut source, mut target) =
            (groups.client(OLD), groups.store(OLD), groups.store(NEW));
        fill(&mut client, "", 20);
        ask(
            &mut client,
            "HSET packed a 1 b 2 c 3; HEXPIRE packed 900 FIELDS 1 b; HEXPIRE packed 800 FIELDS 1 c; HEXPIRE hash 700 FIELDS 1 5",
        );
        groups.begin(&[NEW]);
        groups.hand_over();
        assert_alike(&mut source, &mut target);
        for key in ["hash", "packed"] {
            assert_eq!(
                field_expiries(&mut source, key),
                field_expiries(&mut target, key)
            );
        }
    }
}

#[test]
fn a_move_names_what_the_older_store_lacks() {
    let small = "HSET canary f 1; HEXPIRE canary 900 FIELDS 1 f";
    let large = format!("HSET canary g {}; {small}", "x".repeat(2 << 20));
    let released = "XADD canary 1-1 f 1; XGROUP CREATE canary g 0; \
        XREADGROUP GROUP g c STREAMS canary >; XNACK canary g FAIL IDS 1 1-1";
    let ambiguous = format!("XADD canary * f {}", "x".repeat(16_378));
    let cases: [&[_]; 3] = [
        &[
            (small, "TTLs of hash fields"),
            (&large, "TTLs of hash fields"),
            (&ambiguous, "16378 bytes"),
        ],
        &[
            ("ARSET canary 0 x", "type"),
            ("XADD canary IDMP p 1 * f 1", "idempotent"),
            (released, "XNACK"),
        ],
        &[(LIBRARY, "function libraries")],
    ];
    for (series, cases) in NEWER_AND_OLDER.into_iter().zip(cases) {
        let Some(mut groups) = start_groups(series) else {
            continue;
        };
        let mut client = groups.client(OLD);
        for (requests, lack) in cases {
            ask(&mut client, requests);
            groups.begin(&[NEW]);
            assert_fails(&mut groups, FailureCause::UnmovableKey, lack);
            if requests.contains("canary") {
                assert_only_the_command_names(&groups, "canary");
            }
            ask(&mut client, "DEL canary; FUNCTION FLUSH");
        }
        groups.begin(&[NEW]);
        groups.hand_over();
    }
}

#[test]
fn a_move_names_the_error_of_a_store_that_refuses_it() {
    let Some(mut groups) = start_groups(["9.1", "8.1"]) else {
        return;
    };
    ask(&mut groups.client(OLD), "HSET h f 1");
    for (group, command) in [(NEW, "restore"), (OLD, "dump")] {
        ask(
            &mut groups.store(group),
            &format!("ACL SETUSER default -{command}"),
        );
        groups.begin(&[NEW]);
        assert_fails(&mut groups, FailureCause::UnmovableKey, "NOPERM");
    }
}

/// Starts a ring with two store releases, given as `[newer, older]`. Rack 0 runs the older release,
/// and is the leader.
fn start_ring(series: [&str; 2]) -> Option<Ring> {
    let [newer, older] = stores::pair(series)?;
    let ring = Ring::start_mixed(
        &engine(),
        &[&older, &newer, &newer],
        Shape::THREE_AT_ONE.relayed(),
    );
    eventually("the older store leads", || ring.leader() == 0);
    Some(ring)
}

#[test]
fn a_deposed_leader_gets_its_keys_from_a_newer_leader() {
    for ring in NEWER_AND_OLDER.into_iter().filter_map(start_ring) {
        let (mut client, mut older) = (ring.client(0), ring.store(0));
        let keys = fill_all(&mut client, &[if is_long() { LARGE } else { 200 }]);
        ring.wait_until_in_sync();
        ring.isolate(0);
        let leader = ring.leader_among(&[1, 2]);
        // Delete each key at the deposed leader, and write to it at the new leader. The new
        // leader's write wins, so the deposed leader must get the whole value back from the newer
        // store.
        for key in &keys {
            ask(&mut client, &format!("DEL {key}"));
            ask(
                &mut ring.client(leader),
                &format!("PEXPIREAT {key} {LATER}1"),
            );
        }
        if has_functions(&mut older) {
            ask(&mut client, &LIBRARY.replace("=l", "=lost"));
            ask(&mut ring.client(leader), LIBRARY);
        }
        ring.mend();
        ring.wait_until_in_sync();
        assert!(calls(&mut older, "restore") >= keys.len());
        assert_alike(&mut ring.store(leader), &mut older);
        if has_functions(&mut older) {
            assert_eq!(
                ask(&mut older, "FUNCTION LIST"),
                ask(&mut ring.store(leader), "FUNCTION LIST")
            );
        }
    }
}

#[test]
fn a_value_in_the_log_reaches_an_older_follower_after_its_lifetimes() {
    for series in [["9.1", "8.8"], ["8.8", "6.2"]] {
        let Some(ring) = start_ring(series) else {
            continue;
        };
        ring.isolate(0);
        let leader = ring.leader_among(&[1, 2]);
        let (mut client, has_lifetimes) = (ring.client(leader), series[1] == "8.8");
        ask(&mut client, "HSET first f 1 g 2");
        if has_lifetimes {
            ask(&mut client, "HEXPIRE first 2 FIELDS 1 f");
        }
        let dump = client.ask_for_bytes("DUMP first");
        client.send_bytes(&[b"restore", b"second", b"2000", &dump]);
        assert_eq!(client.reply().unwrap(), Reply::of("OK"));
        let restored_at = Instant::now();
        if has_lifetimes {
            ask(&mut client, "HEXPIRE second 900 FIELDS 1 f");
        }
        ask(&mut client, "PERSIST second");
        eventually("the first lifetimes have passed", || {
            restored_at.elapsed() > Duration::from_secs(2)
        });
        ring.mend();
        ring.wait_until_in_sync();
        assert_eq!(calls(&mut ring.store(0), "restore"), 1);
        assert_alike(&mut ring.store(leader), &mut ring.store(0));
    }
}

#[test]
fn a_follower_logs_why_it_cannot_take_a_value() {
    let Some(ring) = start_ring(["9.1", "8.1"]) else {
        return;
    };
    ring.isolate(0);
    let mut client = ring.client(ring.leader_among(&[1, 2]));
    ask(&mut ring.client(0), "SET canary 1");
    ask(
        &mut client,
        "HSET canary f 1; HEXPIRE canary 900 FIELDS 1 f",
    );
    ring.mend();
    ring.node(0).wait_for_log("TTLs of hash fields");
    eventually("the older store leaves", || ring.facts(0).cannot_repeat);
    assert!(!ring.node(0).log().contains("canary"));
}
