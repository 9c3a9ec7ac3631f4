//! Tests what clients see of each kind of command in a follower datacenter that acknowledges writes
//! itself (*local writes*).

use dynomite_rig::{Connection, Datacenters, Reply, Shape};

use super::{
    assert_everywhere, clients, settle, start, start_with, stores, wait_until_overlays_are_gone,
};
use crate::is_long;
use crate::order::databases;
use crate::order::following::{all_get, ask, blocked, next, subscribers};

/// Requests that give the key `@` its initial value, before a test case.
const VALUES: [&str; 7] = [
    "DEL @",
    "SET @ 5 EX 5000",
    "SET @ text",
    "RPUSH @ x; EXPIRE @ 5000",
    "HSET @ a 1 z 2",
    "SADD @ 1 9",
    "ZADD @ 5 a 6 z",
];

/// The test cases, each a pipeline on the key `@`. Their expiry times differ by 1000 s or more, so
/// that even a rounded TTL distinguishes them.
const CASES: &[&str] = &[
    "SET @ a; GET @; STRLEN @",
    "set @ a keepttl",
    "SET @ a EX 1000",
    "SET @ a PX 2000000; SET @ b KEEPTTL",
    "SET @ a EXAT 4000000000; EXPIRETIME @",
    "SET @ a PXAT 1; EXISTS @; INCR @",
    "SET @ a EX 0; SET @ a PX x; SETEX @ x a; EXPIRE @ 1 NX XX",
    "SETEX @ 1000 a; PSETEX @2 2000000 b",
    "MSET @ a @2 b @ c; MGET @ @2 @3",
    "DEL @ @2 @; TYPE @",
    "SET @2 a; UNLINK @ @2; RPUSH @ a",
    "EXPIRE @ 1000 NX; EXPIRE @ 3000 GT",
    "PEXPIRE @ 9000000 XX; EXPIRE @ 7000 LT",
    "EXPIREAT @ 4000000000; PEXPIREAT @ 4000000000123; PEXPIRETIME @",
    "EXPIRE @ -1; EXISTS @",
    "SET @ 25; EXPIRE @ 0; INCR @; PEXPIRE @ 0 NX; GETEX @ EX 1000",
    "PEXPIREAT @ 1; SADD @ 4",
    "PERSIST @; PERSIST @",
    "GETEX @; GETEX @ EX 1000",
    "GETEX @ PERSIST",
    "GETEX @ PXAT 1; GET @",
    "INCR @; INCRBY @ 9; DECR @; DECRBY @ 3; INCRBY @ x; INCRBY @ 9223372036854775807",
    "LPUSH @ a b; RPUSH @ c; LRANGE @ 0 -1",
    "HSET @ a 2 b 3; HMSET @ c 4; HINCRBY @ a 5; HDEL @ b y; HMGET @ a b c z",
    "EXPIRE @ 1000; HDEL @ a z; EXISTS @; HSET @ b 1",
    "SADD @ 1 2 3; SREM @ 3 9; SMEMBERS @; SADD @2 2; SINTER @ @2",
    "SREM @ 1 9; EXISTS @",
    "ZADD @ 1 a 2 b; ZADD @ GT CH 0 a 3 b; ZADD @ LT 4 z; ZREM @ a; ZRANGE @ 0 -1 WITHSCORES",
    "PFADD @ a b; PFADD @ a; PFADD @2",
    "SETBIT @ 20 1; SETBIT @ 20 0; SETBIT @ 3 1; BITCOUNT @",
];

#[test]
fn each_local_command_answers_and_acts_as_in_a_bare_store() {
    let shapes = [Shape::THREE_AT_QUORUM.on_volumes(), Shape::ONE_NODE];
    for program in stores() {
        for shape in &shapes[..if is_long() { 2 } else { 1 }] {
            let both = start_with(&program, *shape);
            let bare = both.home.bare_store(&program, "bare");
            for is_cut in [true, false] {
                compare(&both, &mut bare.client(), is_cut);
            }
        }
    }
}

fn answers(client: &mut Connection, requests: &str) -> Vec<Reply> {
    let requests: Vec<Vec<&str>> = requests
        .split("; ")
        .map(|it| it.split(' ').collect())
        .collect();
    client
        .pipeline(&requests.iter().map(Vec::as_slice).collect::<Vec<_>>())
        .unwrap()
}

/// The key's TTL, rounded to 1000 s.
fn lifetime(client: &mut Connection, key: &str) -> i64 {
    let seconds: i64 = client.ask(&["TTL", key]).text().parse().unwrap();
    if seconds < 0 {
        seconds
    } else {
        (seconds.min(100_000) + 500) / 1000
    }
}

fn compare(both: &Datacenters, bare: &mut Connection, is_cut: bool) {
    let mut racks: Vec<_> = both
        .following
        .racks()
        .into_iter()
        .map(|it| both.following.client(it))
        .collect();
    let pairs = CASES
        .iter()
        .flat_map(|case| VALUES.map(|value| (value, *case)));
    // Outside the long test tier, try each case with only one or two of the initial values.
    let cases: Vec<_> = pairs
        .step_by(if is_long() { 1 } else { 5 })
        .enumerate()
        .map(|(number, (value, case))| {
            ["@", value, case].map(|it| it.replace('@', &format!("{is_cut}:{number}:")))
        })
        .collect();
    let values: Vec<_> = cases.iter().map(|[_, value, _]| value.as_str()).collect();
    for client in [&mut both.home.client(0), &mut *bare] {
        answers(client, &format!("FLUSHALL; {}", values.join("; ")));
    }
    settle(both);
    if is_cut {
        both.cut();
    }
    for [key, value, case] in &cases {
        assert_eq!(
            answers(&mut racks[0], case),
            answers(bare, case),
            "{value}; {case}"
        );
        // Switch to the next rack, because each rack must build its own view of the writes that the
        // home has not confirmed yet.
        racks.rotate_left(1);
        assert_eq!(
            lifetime(&mut racks[0], key),
            lifetime(bare, key),
            "{value}; {case}"
        );
    }
    settle(both);
    let home = &mut both.home.store(0);
    for [key, value, case] in &cases {
        let state = |store: &mut Connection| {
            (
                ask(store, &format!("DEBUG DIGEST-VALUE {key} {key}2")),
                lifetime(store, key),
            )
        };
        assert_eq!(state(home), state(bare), "{value}; {case}");
    }
    assert_everywhere(both, "DBSIZE", &ask(bare, "DBSIZE"));
}

#[test]
fn the_other_commands_stay_correct_and_name_the_home_in_a_partition() {
    let Some(both) = start() else { return };
    events_and_counts_show_only_the_data(&both);
    decisions_see_earlier_local_writes(&both);
    a_flush_takes_only_earlier_writes(&both);
    let [here, _] = &mut clients(&both);
    both.cut();
    assert_eq!(ask(here, "RPUSH jobs a; PFADD seen a"), "1");
    for requests in [
        "SET lock 1 NX",
        "LPOP jobs",
        "BLPOP jobs 0",
        "EVAL return(1) 1 jobs",
        "MULTI; INCR n; EXEC",
        "WATCH jobs",
        "SELECT 2; SET jobs 1",
    ] {
        let error = ask(here, requests);
        assert!(error.contains("home datacenter dc1"), "{requests}: {error}");
    }
    assert_eq!(ask(here, "SELECT 0; UNWATCH; RPUSH jobs b"), "2");
    // Write to the same key names in other databases, which must not count as conflicts.
    let elsewhere = "SELECT 2; SET jobs 1; FLUSHDB; SELECT 1; SET seen 1; DEL seen jobs";
    databases::write(both.home.client(0), elsewhere);
    settle(&both);
    assert_eq!(ask(here, "SELECT 2; INCR jobs"), "1");
    assert_eq!(
        ask(
            &mut both.home.store(both.home.leader()),
            "SELECT 17; GET jobs"
        ),
        "1"
    );
    assert_everywhere(&both, "LRANGE jobs 0 -1", "a b");
    assert_everywhere(&both, "PFCOUNT seen", "1");
    wait_until_overlays_are_gone(&both);
}

fn events_and_counts_show_only_the_data(both: &Datacenters) {
    let [here, home] = &mut clients(both);
    ask(home, "FLUSHDB");
    settle(both);
    for ring in [&both.home, &both.following] {
        ring.configure_stores("notify-keyspace-events", "EA");
    }
    let mut all = subscribers(both, "PSUBSCRIBE __key*");
    let listener = &mut both.home.client(0);
    let id = ask(listener, "CLIENT ID");
    ask(listener, "SUBSCRIBE __redis__:invalidate");
    assert_eq!(
        ask(home, &format!("CLIENT TRACKING ON REDIRECT {id} BCAST")),
        "OK"
    );
    for key in ["first", "second"] {
        ask(here, &format!("INCR {key}"));
        all_get(
            &mut all,
            &format!("pmessage __key* __keyevent@0__:incrby {key}"),
        );
        let message = std::iter::repeat_with(|| next(listener))
            .find(|it| key == "first" || !it.ends_with("invalidate first"));
        assert_eq!(
            message.unwrap(),
            format!("message __redis__:invalidate {key}")
        );
    }
    settle(both);
    for client in [here, home] {
        let counts = ask(client, "INFO keyspace");
        assert!(
            counts.contains("db0:keys=2,") && counts.lines().count() == 2,
            "{counts}"
        );
    }
}

fn decisions_see_earlier_local_writes(both: &Datacenters) {
    let [here, home] = &mut clients(both);
    assert_eq!(ask(home, "SET lock home NX"), "OK");
    assert_eq!(ask(here, "SET lock here NX"), "nil");
    assert_eq!(ask(here, "DEL lock; SET lock here NX"), "OK");
    assert_eq!(ask(home, "SET lock home NX"), "nil");

    assert_eq!(
        answers(here, "RPUSH l a; LPOP l; RPUSH l b; LPOP l; LLEN l")
            .iter()
            .map(Reply::text)
            .collect::<String>(),
        "1a1b0"
    );
    ask(here, "RPUSH l c");
    assert_eq!(ask(&mut both.following.client(1), "LPOP l"), "c");
    for ring in [&both.home, &both.following] {
        let mut waiting = blocked(ring, "BLPOP l 0");
        ask(here, "RPUSH l d");
        assert_eq!(next(&mut waiting), "l d");
    }

    assert_eq!(
        ask(here, "INCR n; EVAL return(redis.call('INCR',KEYS[1])) 1 n"),
        "2"
    );
    assert_eq!(ask(here, "INCR n; WATCH n; MULTI; INCR n; EXEC"), "4");
    for other in [home, &mut both.following.client(1)] {
        ask(here, "WATCH n");
        ask(other, "INCR n");
        assert_eq!(ask(here, "MULTI; SET n 0; EXEC"), "nil");
    }
    assert_eq!(ask(here, "GET n"), "6");
}

fn a_flush_takes_only_earlier_writes(both: &Datacenters) {
    let [here, home] = &mut clients(both);
    assert_eq!(
        ask(here, "SET old 1; INCR n; FLUSHALL; INCR n; MGET old n"),
        "nil 1"
    );
    settle(both);
    both.cut();
    ask(here, "SET old 1; INCR n");
    super::conflicts::ask_later(home, "FLUSHALL");
    super::conflicts::ask_later(here, "INCR new");
    settle(both);
    assert_everywhere(both, "MGET old n new", "nil nil 1");
}
