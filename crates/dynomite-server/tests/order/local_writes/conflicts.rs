//! Tests how conflicts are resolved when both datacenters write the same key during a partition.

use std::time::Duration;

use dynomite_rig::{Connection, Shape, eventually};

use super::{clients, settle, start_with, stores, wait_for_all};
use crate::order::following::ask;

/// A test case for a write conflict. It has the requests that set up the key `@` before the
/// partition, the earlier write, the later write, a read, and the read's expected answer.
type Conflict = [&'static str; 5];

/// The conflicts that have the same result, whichever datacenter writes first.
#[rustfmt::skip]
const SYMMETRIC: &[Conflict] = &[
    ["SET @ 1", "INCRBY @ 10", "DECRBY @ 3", "GET @", "8"],
    ["DEL @", "HINCRBY @ a 1", "HINCRBY @ a 2", "HGET @ a", "3"],
    ["HSET @ a 0", "HSET @ b 1", "HSET @ c 2; HDEL @ a", "HMGET @ a b c", "nil 1 2"],
    ["SADD @ 1", "SADD @ 2", "SREM @ 1; SADD @ 3", "SMEMBERS @", "2 3"],
    ["DEL @", "ZADD @ 1 a", "ZADD @ 2 b", "ZRANGE @ 0 -1", "a b"],
    ["RPUSH @ b", "LPUSH @ a", "RPUSH @ c", "LRANGE @ 0 -1", "a b c"],
    ["DEL @", "PFADD @ a", "PFADD @ b", "PFCOUNT @", "2"],
    ["DEL @", "SETBIT @ 1 1", "SETBIT @ 9 1", "BITCOUNT @", "2"],
    ["SET @ 1", "SET @ early", "SET @ late", "GET @", "late"],
    ["SET @ 1", "SET @ early", "DEL @", "GET @", "nil"],
    ["SET @ 1", "DEL @", "SET @ late", "GET @", "late"],
    ["SET @ 1", "INCR @", "SET @ 7", "GET @", "7"],
    ["HSET @ a 1", "HSET @ b 2", "DEL @", "EXISTS @", "0"],
    ["SET @ 1", "MSET @ early @2 early", "SET @ late", "MGET @ @2", "late early"],
    // One datacenter deletes or writes a session, while the other extends the session's TTL.
    ["SET @ 1 EX 900", "DEL @", "EXPIRE @ 2000", "EXISTS @", "0"],
    ["SET @ 1 EX 900", "EXPIRE @ 2000", "DEL @", "EXISTS @", "0"],
    ["SET @ 1 EX 900", "SET @ new EX 900", "EXPIRE @ 2000", "GET @", "new"],
    ["SET @ 1 EX 900", "EXPIREAT @ 4000000001", "EXPIREAT @ 4000000002", "EXPIRETIME @", "4000000002"],
    ["SET @ 1 EX 900", "EXPIREAT @ 4000000002", "EXPIREAT @ 4000000001", "EXPIRETIME @", "4000000002"],
    // The TTL `BRIEF` expires during the partition.
    ["SET @ 1 PX BRIEF", "EXPIRE @ 900", "GET @", "GET @", "1"],
    ["SET @ 1 PX BRIEF", "PERSIST @", "GET @", "TTL @", "-1"],
    ["HSET @ a 1; PEXPIRE @ BRIEF", "HINCRBY @ a 1; EXPIRE @ 900", "HLEN @", "HGET @ a", "2"],
    ["SET @ 1 PX BRIEF", "DEL @", "EXPIRE @ 900", "EXISTS @", "0"],
    ["SET @ 1 PX BRIEF", "EXPIRE @ 900", "DEL @", "EXISTS @", "0"],
    ["SET @ 1 PX BRIEF", "EXPIRE @ 0", "EXPIRE @ 900", "EXISTS @", "0"],
    ["SET @ 1 PX BRIEF", "INCR @", "INCR @; EXPIRE @ 900", "GET @", "3"],
    ["HSET @ a 1 b 2; PEXPIRE @ BRIEF", "EXPIRE @ 900", "HDEL @ b", "HMGET @ a b", "1 nil"],
    ["HSET @ a 1; PEXPIRE @ BRIEF", "EXPIRE @ 900", "HDEL @ a", "EXISTS @", "0"],
    // A rate limiter's counter expires during the partition.
    ["SET @ 1 PX BRIEF", "INCR @", "INCR @", "EXISTS @", "0"],
    ["DEL @", "INCR @; PEXPIRE @ 100", "GET @", "EXISTS @", "0"],
];

#[rustfmt::skip]
const HOME_IS_LATER: &[Conflict] = &[
    ["SET @ 1", "SET @ 7", "INCR @", "GET @", "2"],
    ["HSET @ a 1", "DEL @", "HSET @ b 2", "HMGET @ a b", "1 2"],
    ["DEL @", "HSET @ a early", "HSET @ a late", "HGET @ a", "early"],
    ["DEL @", "SADD @ a", "RPUSH @ b", "TYPE @", "list"],
    ["SET @ 1 PX BRIEF", "SET @ 7 KEEPTTL; INCR @", "EXPIRE @ 900", "GET @", "8"],
    ["SET @ 5 PX BRIEF", "EXPIRE @ 900", "INCRBYFLOAT @ 1.5", "GET @", "6.5"],
    ["SET @ 1", "SET @ early", "SET @ late KEEPTTL", "GET @", "late"],
    ["RPUSH @ a b c d; PEXPIRE @ BRIEF", "EXPIRE @ 900", "LMOVE @ @2 LEFT LEFT; LPOP @; RPOPLPUSH @ @2", "LRANGE @ 0 -1", "c"],
    ["SADD @ 1 2; SADD @2 3; PEXPIRE @ BRIEF", "EXPIRE @ 900", "SMOVE @ @2 1; SMOVE @2 @ 3", "SMEMBERS @", "2 3"],
];

#[rustfmt::skip]
const HOME_IS_EARLIER: &[Conflict] = &[
    ["SET @ 1", "SET @ 7", "INCR @", "GET @", "8"],
    ["HSET @ a 1", "DEL @", "HSET @ b 2", "HMGET @ a b", "nil 2"],
    ["DEL @", "HSET @ a early", "HSET @ a late", "HGET @ a", "late"],
    ["DEL @", "SADD @ a", "RPUSH @ b", "TYPE @", "set"],
    ["SET @ 1 PX BRIEF", "PERSIST @", "SET @ 7 KEEPTTL", "TTL @", "-1"],
];

/// A TTL in milliseconds that expires during the partition. It is still long enough for a busy
/// machine to send all writes first.
const BRIEF: &str = "4000";

/// How long to wait so that the next write counts as later than the previous write. Their times are
/// compared in milliseconds.
const LATER_WRITE_DELAY: Duration = Duration::from_millis(3);

pub(super) fn ask_later(client: &mut Connection, requests: &str) -> String {
    std::thread::sleep(LATER_WRITE_DELAY);
    ask(client, requests)
}

/// All test cases for conflicts, each on its own key. Each comes with the index of the client that
/// writes first.
fn conflicts() -> Vec<(usize, [String; 5])> {
    let tables = [
        (0, SYMMETRIC),
        (1, SYMMETRIC),
        (0, HOME_IS_LATER),
        (1, HOME_IS_EARLIER),
    ];
    let rows = tables
        .into_iter()
        .flat_map(|(first, rows)| rows.iter().map(move |row| (first, row)));
    let mut all = Vec::new();
    for (number, (first, row)) in rows.enumerate() {
        all.push((
            first,
            row.map(|it| {
                it.replace('@', &format!("{number}:"))
                    .replace("BRIEF", BRIEF)
            }),
        ));
    }
    all
}

#[test]
fn each_conflict_ends_as_the_manual_says() {
    // Run alone, and send the writes in only a few pipelines, because all writes must be done
    // before the TTL `BRIEF` expires.
    let _alone = dynomite_rig::alone();
    let conflicts = conflicts();
    for program in stores() {
        let both = start_with(&program, Shape::THREE_AT_QUORUM.on_volumes());
        let mut sides = clients(&both);
        let before: Vec<_> = conflicts.iter().map(|(_, row)| &*row[0]).collect();
        sides[1].ask_text(&before.join("; "));
        ask(
            &mut sides[1],
            &format!("SET session 1 PX {BRIEF}; SET window 5 PX {BRIEF}"),
        );
        both.wait_until_equal();
        both.cut();
        for first in [0, 1] {
            let column = |at: usize| {
                let rows = conflicts.iter().filter(|it| it.0 == first);
                rows.map(|it| &*it.1[at]).collect::<Vec<_>>().join("; ")
            };
            sides[first].ask_text(&column(1));
            std::thread::sleep(LATER_WRITE_DELAY);
            sides[1 - first].ask_text(&column(2));
        }
        assert_eq!(ask(&mut sides[0], "EXPIRE session 900; INCR window"), "6");
        eventually("the brief keys have expired", || {
            sides.iter_mut().all(|it| ask(it, "EXISTS window") == "0")
        });
        assert_eq!(
            ask(
                &mut both.following.client(1),
                "INCR window; INCR session; MGET session window"
            ),
            "2 1"
        );
        settle(&both);
        for side in &mut sides {
            let answered = conflicts
                .iter()
                .map(|(first, row)| (first, row, ask(side, &row[3])));
            let wrong: Vec<_> = answered
                .filter(|(_, row, answer)| row[4] != *answer)
                .collect();
            assert!(wrong.is_empty(), "{wrong:?}");
            assert_eq!(ask(side, "MGET session window"), "2 1");
        }
        wait_for_all(
            &both.following,
            "the overwritten writes are counted",
            |it| it.overwritten > 0,
        );
    }
}
