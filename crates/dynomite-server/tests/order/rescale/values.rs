//! Tests that a key migration transfers every value intact, whatever its type and size, and however
//! clients change it meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use dynomite_rig::{Connection, NEW, OLD, Reply, eventually, stores};

use super::content::{assert_same, calls, content, keys};
use super::{ask, ask_all, dice, repeat, start_groups};
use crate::is_long;
use crate::order::repertoire::{REPERTOIRES, play, prepare};

/// With this many elements and [`padding`], a key is so large that a rescale migrates it in pieces.
pub const LARGE: usize = 3000;
pub const LATER: &str = "9000000000000";
pub const LIBRARY: &str = "FUNCTION LOAD REPLACE #!lua\tname=l\n\
    redis.register_function('f',function()return\t1\tend)";

fn padding() -> String {
    "-".repeat(500)
}

/// Creates a key of each type, with this prefix and `count` elements.
pub fn fill(client: &mut Connection, prefix: &str, count: usize) {
    let adds = "APPEND @string #~; RPUSH @list #~; RPUSH @queue #~; HSET @hash # ~; SADD @set #~; \
        ZADD @ranks #.1 #~; XADD @stream 1-# field ~";
    let adds = adds.replace('@', prefix).replace('~', &padding());
    repeat(client, count, &adds);
    // Give the stream awkward consumer groups: some pending entries are trimmed or deleted, and one
    // consumer has no pending entries.
    let rest = format!(
        "XGROUP CREATE @stream first 0; XGROUP CREATE @stream second 0; \
         XGROUP CREATE @stream idle $; XGROUP CREATECONSUMER @stream idle nobody; \
         XREADGROUP GROUP first ann COUNT {} STREAMS @stream >; \
         XREADGROUP GROUP second bob COUNT 9 STREAMS @stream >; XCLAIM @stream first cy 0 1-6; \
         XACK @stream first 1-4; XTRIM @stream MINID 1-3; XDEL @stream 1-7 1-{count}; \
         ZADD @ranks inf top -inf bottom; HPEXPIREAT @hash {LATER} FIELDS 2 1 2; \
         PEXPIREAT @string {LATER}; PEXPIREAT @list {LATER}; PEXPIREAT @hash {LATER}",
        count / 2
    );
    ask(client, &rest.replace('@', prefix));
}

#[test]
fn all_types_and_libraries_move_with_each_store() {
    for program in stores::each() {
        let mut groups = start_groups(&program, 1);
        let mut client = groups.client(OLD);
        fill(&mut client, "small-", 20);
        fill(&mut client, "large-", LARGE);
        repeat(&mut client, 700, "SET key# #");
        ask(&mut client, "SET empty ; PFADD visitors a b");
        let has_functions = ask(&mut client, LIBRARY) == Reply::of("l");
        let (mut source, mut target) = (groups.store(OLD), groups.store(NEW));

        groups.begin(&[NEW]);
        groups.wait_until_copied();
        let counters = "XINFO GROUPS large-stream";
        assert_eq!(ask(&mut source, counters), ask(&mut target, counters));
        ask(&mut client, &LIBRARY.replace('1', "2"));
        ask(
            &mut client,
            "DEL key1; RENAME key2 key3; SPOP large-set 5; PERSIST large-list; \
             XADD large-stream MAXLEN ~ 2000 LIMIT 300 * limit 1; \
             XTRIM large-stream MINID ~ 1-900 LIMIT 300",
        );
        groups.hand_over();
        assert_same(&mut source, &mut target);
        assert_eq!(calls(&mut source, "dump"), 6, "only the small collections");
        assert_eq!(
            calls(&mut source, "copy"),
            0,
            "a quiet key needs no snapshot"
        );
        if has_functions {
            assert_eq!(ask(&mut client, "FCALL f 1 key"), Reply::Number(2));
        }
        for key in ["small-string", "small-list", "large-hash"] {
            let left = |store: &mut Connection| store.ask(&["TTL", key]).text().parse::<u64>();
            assert!(
                left(&mut source)
                    .unwrap()
                    .abs_diff(left(&mut target).unwrap())
                    < 60
            );
        }
        groups.sweep();
        assert_eq!(keys(&mut source), [""; 0]);
        assert_eq!(keys(&mut target), keys(&mut client));
    }
}

#[test]
fn a_library_from_the_time_of_one_node_gets_its_guard() {
    const LIBRARY: &str = "FUNCTION LOAD #!lua\tname=l\n\
        redis.register_function('f',function()return\tredis.call('INCR','other')end)";
    for program in stores::each() {
        let mut groups = start_groups(&program, 1);
        assert_eq!(ask(&mut groups.client(OLD), "INCR other"), Reply::Number(1));
        // Load the function library directly into the store, so that it stays unmodified. The
        // engines already know of two tokens, so they would add their check of keys to the library.
        if ask(&mut groups.store(OLD), LIBRARY) != Reply::of("l") {
            continue;
        }
        assert_eq!(
            ask(&mut groups.client(OLD), "FCALL f 1 key"),
            Reply::Number(2)
        );
        groups.begin(&[OLD, NEW]);
        groups.wait_until_copied();
        groups.hand_over();
        for group in [OLD, NEW] {
            let answer = format!("{:?}", groups.store(group).ask(&["FCALL", "f", "1", "key"]));
            assert!(answer.contains("undeclared key"), "{answer}");
        }
    }
}

/// The writes with which a client edits the keys during a migration. `#` is the number of an
/// element, `%` an increasing number, and `~` the padding.
const EDITS: &str = "APPEND string %; SETRANGE string #00 %; SETBIT string # 1; \
    RPUSH list % %; LPUSH list %; LPOP list; RPOP list 2; LSET list 7 %; LREM list 1 #~; \
    LINSERT list AFTER #~ %; LMOVE list list LEFT RIGHT; RPOPLPUSH list queue; \
    LMOVE list queue LEFT RIGHT; RPUSH list % %; LPUSH queue %; RPUSH queue %; LPOP queue; \
    LTRIM queue 0 -2; HSET hash # %; HDEL hash #; HINCRBY hash count 1; \
    HPEXPIREAT hash 9000000000123 FIELDS 1 #; HPERSIST hash FIELDS 1 #; PERSIST hash; \
    PEXPIREAT hash 9000000000456; SADD set %; SREM set #~; ZINCRBY ranks 0.1 #~; \
    ZADD ranks # a% -% b% # c% # d% # e%; ZPOPMIN ranks 2; ZPOPMAX ranks; \
    ZREMRANGEBYRANK ranks 300 300; ZREMRANGEBYSCORE ranks # #.5; XADD stream 2-% n %; \
    XREADGROUP GROUP first ann COUNT 1 STREAMS stream >; XACK stream first 1-#; \
    INCR counter; SET key# %; DEL key#";

#[test]
fn large_keys_move_while_a_client_edits_them() {
    for (index, program) in stores::each().into_iter().enumerate() {
        let mut groups = start_groups(&program, if is_long() { 3 } else { 1 });
        let twin = groups.bare_store(&program, "twin");
        let mut both = [groups.client(NEW), twin.client()];
        for client in &mut both {
            fill(client, "", LARGE);
        }
        let rounds = Arc::new(AtomicUsize::new(0));
        let (running, mut roll) = (Arc::downgrade(&rounds), dice(index as u64));
        let editor = thread::spawn(move || {
            let edits: Vec<_> = EDITS.split("; ").collect();
            while let Some(round) = running
                .upgrade()
                .map(|it| it.fetch_add(1, Ordering::Relaxed))
            {
                let some = (0..16).map(|at| {
                    edits[roll(edits.len())]
                        .replace('#', &(1 + roll(LARGE)).to_string())
                        .replace('%', &(round * 16 + at).to_string())
                        .replace('~', &padding())
                });
                let requests = some.collect::<Vec<_>>().join("; ");
                let [found, expected] = both.each_mut().map(|it| ask_all(it, &requests));
                assert_eq!(found, expected, "{requests}");
            }
        });
        let wait_for_edits = || {
            let goal = rounds.load(Ordering::Relaxed) + 50;
            eventually("the client edits", || {
                rounds.load(Ordering::Relaxed) >= goal || editor.is_finished()
            });
        };
        // Limit the migration's rate, so that a few edits arrive while the first pieces of a key
        // are being read.
        groups.set_rate(Some(1 << 20));
        groups.begin(&[NEW]);
        eventually("a key has a snapshot", || {
            calls(&mut groups.store(OLD), "copy") > 0
        });
        groups.set_rate(None);
        groups.wait_until_copied();
        wait_for_edits();
        groups.hand_over();
        wait_for_edits();
        drop(rounds);
        editor.join().unwrap();
        assert_same(&mut twin.client(), &mut groups.store(NEW));
        assert_eq!(
            calls(&mut groups.store(OLD), "dump"),
            0,
            "no key began again"
        );
    }
}

#[test]
fn the_copy_of_a_large_key_follows_every_write_command() {
    const SIZE: usize = 7000;
    let step = if is_long() { 1 } else { 20 };
    for program in stores::each() {
        let mut groups = start_groups(&program, 1);
        let mut client = groups.client(OLD);
        let mut stores = [OLD, NEW].map(|it| groups.store(it));
        let mut wait_until_same = |after: &str| {
            eventually(&format!("the target has followed {after}"), || {
                let [source, target] = &mut stores;
                ["a", "b"]
                    .iter()
                    .all(|key| content(source, key) == content(target, key))
            });
        };
        groups.begin(&[NEW]);
        for repertoire in &REPERTOIRES {
            repertoire.fill(&mut client, SIZE);
            for case in repertoire.cases().step_by(step) {
                prepare(&mut client);
                wait_until_same("COPY");
                // Set a TTL and wait for it to arrive. This edit makes the key migrate in pieces,
                // and the TTL is sent after the last piece.
                client.ask(&["PEXPIREAT", "a", LATER]);
                wait_until_same("PEXPIREAT");
                for request in case.split(", ") {
                    play(&mut client, request, SIZE);
                    wait_until_same(request);
                }
            }
        }
        groups.hand_over();
        let [source, target] = &mut stores;
        assert_same(source, target);
    }
}

#[test]
fn a_large_key_that_the_target_loses_half_way_begins_again() {
    let Some(program) = stores::first() else {
        return;
    };
    let mut groups = start_groups(&program, 1);
    let (mut client, mut target) = (groups.client(OLD), groups.store(NEW));
    repeat(&mut client, LARGE, &format!("HSET hash # {}", padding()));
    groups.set_rate(Some(10_000));
    groups.begin(&[NEW]);
    eventually("the target loses the first pieces", || {
        target.ask(&["DEL", "hash"]) == Reply::Number(1)
    });
    groups.set_rate(None);
    groups.hand_over();
    assert_same(&mut groups.store(OLD), &mut target);
}

#[test]
fn a_move_keeps_to_its_rate() {
    const RATE: u64 = 4 << 20;
    let Some(program) = stores::first() else {
        return;
    };
    let mut groups = start_groups(&program, 1);
    repeat(
        &mut groups.client(OLD),
        8000,
        &format!("SET key# {}", padding()),
    );
    groups.set_rate(Some(RATE));
    groups.begin(&[NEW]);
    let progress = groups.wait_until_copied().progress.unwrap();
    assert_eq!((progress.total_keys, progress.keys), (8000, 8000));
    // Allow 1 MiB extra, because the migration sends its first data before the rate limit applies.
    let most = progress.elapsed_ms * RATE / 1000 + (1 << 20);
    assert!((3_000_000..most).contains(&progress.bytes), "{progress:?}");
}
