//! Tests that an expensive request harms at most its own client. To check that, another client at
//! each node keeps incrementing a counter.

use std::env;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use dynomite_rig::{
    Connection, REPLICA_BUFFER, Reply, Ring, Shape, StopOnDrop, alone, digest, eventually, stores,
    usage,
};
use rustix::process::Signal;

use crate::is_long;
use crate::order::repertoire::{self, REPERTOIRES};
use crate::order::{start_ring, start_ring_with};

/// How long the clients that increment counters wait between increments, so that they leave the
/// CPUs to the expensive requests.
const INCREMENT_INTERVAL: Duration = Duration::from_millis(5);

/// Runs `work` while a client at each of these racks increments a counter, which must never fail.
/// Returns the longest latency of those clients.
pub fn beside_counters(ring: &Ring, racks: &[usize], work: impl FnOnce()) -> Duration {
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let start = |rack: &usize| {
            let (mut client, key, stop) = (ring.client(*rack), format!("count:{rack}"), &stop);
            let mut count: i64 = client.ask(&["INCR", &key]).text().parse().unwrap();
            scope.spawn(move || {
                let mut longest = Duration::ZERO;
                loop {
                    let (start, is_last) = (Instant::now(), stop.load(Ordering::Relaxed));
                    count += 1;
                    assert_eq!(client.ask(&["INCR", &key]), Reply::Number(count), "{key}");
                    longest = longest.max(start.elapsed());
                    if is_last {
                        return longest;
                    }
                    thread::sleep(INCREMENT_INTERVAL);
                }
            })
        };
        let guard = StopOnDrop(&stop);
        let counters: Vec<_> = racks.iter().map(start).collect();
        work();
        drop(guard);
        counters
            .into_iter()
            .map(|it| it.join().unwrap())
            .max()
            .unwrap()
    })
}

/// Runs `work` while other clients increment counters. Asserts that afterwards no replica needs a
/// full copy, and the stores are equal.
fn harmlessly(ring: &Ring, what: &str, work: impl FnOnce()) {
    harmlessly_by(ring, what, digest::of_store, work);
}

/// Like `harmlessly`, with another function for a store's digest.
fn harmlessly_by(
    ring: &Ring,
    what: &str,
    digest: fn(&mut Connection) -> String,
    work: impl FnOnce(),
) {
    let start = Instant::now();
    let longest = beside_counters(ring, &ring.racks(), work);
    println!(
        "{what}: {:.2?}, others waited {longest:.2?}",
        start.elapsed()
    );
    ring.wait_until_in_sync();
    ring.wait_until_equal_by(&[], digest);
}

/// A digest of a store without its large key `original`. Digesting that key would take longer than
/// most test cases, and no case writes to it.
fn without_original(store: &mut Connection) -> String {
    let mut keys = store.ask(&["KEYS", "*"]).texts();
    keys.retain(|it| it != "original");
    keys.sort();
    format!("{keys:?} {:?}", digest::of_keys(store, &keys))
}

/// How many stores have logged this command as slow since the last call. Only a request from the
/// store's own engine counts, not a replicated command.
fn slow_executions(ring: &Ring, name: &str) -> usize {
    let logs = ring.ask_stores(&["SLOWLOG", "GET", "1000"]);
    ring.ask_stores(&["SLOWLOG", "RESET"]);
    let is_meant = |it: &[Reply]| it[3].list()[0].text() == name && it[4].text().contains(".sock");
    let has_it = |log: &&Reply| log.list().iter().map(Reply::list).any(is_meant);
    logs.iter().filter(has_it).count()
}

fn set_timeout(ring: &Ring, millis: u64) {
    for rack in ring.racks() {
        ring.node(rack).set_timeout(Duration::from_millis(millis));
    }
}

/// Tests that no command on a large key harms the ring. `DYNOMITE_TEST_SEED` chooses the sizes, the
/// nodes, and which cases run outside the long test tier.
#[test]
fn no_command_on_a_large_key_harms_the_ring() {
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let mut state: usize = env::var(test_tier::SEED).map_or(1, |it| it.parse().unwrap());
    let mut below = |end: usize| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 33) % end
    };
    if is_long() {
        set_timeout(&ring, 5000);
    }
    ring.configure_stores("slowlog-log-slower-than", "1000");
    let mut seen = 0;
    for repertoire in &REPERTOIRES {
        let size = 100_000 * if is_long() { 1 + below(10) } else { 1 };
        // Set `maxmemory` so that the keys of a case fit, and little more.
        ring.client(0).ask(&["DEL", "original"]).text();
        ring.configure_stores("maxmemory", &((16 << 20) + 400 * size).to_string());
        harmlessly_by(&ring, &format!("{size} elements"), without_original, || {
            repertoire.fill(&mut ring.client(0), size);
        });
        for (at, case) in repertoire.cases().enumerate() {
            if !is_long() && at > 0 && below(12) > 0 {
                continue;
            }
            let mut client = ring.client(below(3));
            harmlessly_by(&ring, case, without_original, || {
                repertoire::prepare(&mut client);
                ring.ask_stores(&["SLOWLOG", "RESET"]);
                for request in case.split(", ") {
                    repertoire::play(&mut client, request, size);
                    let name = request.split(' ').next().unwrap();
                    let executions = slow_executions(&ring, name);
                    // Allow these two commands to run on several stores. The clients with the
                    // counters send `INCR` too, and the engine sends `SCRIPT` to every store.
                    let is_shared = ["INCR", "SCRIPT"].contains(&name);
                    assert!(
                        executions <= 1 || is_shared,
                        "{request} ran on {executions} stores"
                    );
                    seen += executions;
                }
            });
        }
        // Compare the large key `original` between the stores only once, after all its test cases.
        ring.client(0).ask(&["DEL", "a", "b"]).text();
        ring.wait_until_in_sync();
        ring.wait_until_equal();
    }
    assert!(seen > 0, "the slow logs show no request");
    // Check that the shared list of test cases lacks only these write commands, which are tested
    // below. They are missing there because rings of several nodes use that list too, and there no
    // key can leave database 0.
    let missing = repertoire::missing_writes(&mut ring.client(0));
    assert_eq!(missing, ["flushall", "flushdb", "move"]);
    harmlessly(&ring, "MOVE", || {
        ring.client(1).expect("MOVE original 1", ":1");
    });
    // Test the flushes without the clients that increment counters, because a flush deletes the
    // counters too.
    for flush in ["flushall", "flushdb"] {
        REPERTOIRES[3].fill(&mut ring.client(1), 100_000);
        assert_eq!(ring.client(2).ask(&[flush]), Reply::of("OK"));
        ring.wait_until_in_sync();
        assert_eq!(ring.ask_stores(&["DBSIZE"]), vec![Reply::Number(0); 3]);
    }
}

#[test]
fn every_store_delivers_a_backlog_with_effects_above_its_buffer_for_replicas() {
    const FILL: &str = "for i = 1, 20000 do redis.call('XADD', KEYS[1], '*', 'f', 'v') end";
    let _alone = alone();
    for program in stores::each() {
        let ring = start_ring_with(&program, Shape::THREE_AT_QUORUM);
        let mut client = ring.client(ring.racks_without(ring.leader())[0]);
        for _ in 0..6 {
            assert_eq!(client.ask(&["EVAL", FILL, "1", "jobs"]), Reply::Nil);
        }
        assert_eq!(
            client.ask(&["XGROUP", "CREATE", "jobs", "g", "0"]),
            Reply::of("OK")
        );
        harmlessly(&ring, "XREADGROUP", || {
            let read = client.ask(&["XREADGROUP", "GROUP", "g", "w", "STREAMS", "jobs", ">"]);
            assert_eq!(read.list()[0].list()[1].list().len(), 120_000);
        });
        for rack in ring.racks() {
            let peak = usage::kibibytes(ring.store_pid(rack), "VmHWM") / 1024;
            println!("peak of a store: {peak} MiB");
            assert!(peak < 75, "{}: {peak} MiB", program.display());
        }
        // The digest does not cover consumer groups, so compare them here.
        let pending = ring.ask_stores(&["XPENDING", "jobs", "g"]);
        assert_eq!(pending, vec![pending[0].clone(); 3]);
        assert_eq!(pending[0].list()[0], Reply::Number(120_000));
        let groups = ring.ask_stores(&["XINFO", "GROUPS", "jobs"]);
        assert!(
            groups
                .iter()
                .all(|it| it.list()[0].list()[7] == pending[0].list()[2])
        );
    }
}

#[test]
fn a_backlog_that_is_read_in_pieces_has_the_answer_of_a_bare_store() {
    const REQUESTS: &str = "EVAL for\ti=1,13192\tdo\tredis.call('XADD','a',i,'f',i)end 1 a; \
        XADD b 1 f v; XREADGROUP GROUP g w STREAMS a >; XGROUP CREATE a g 0; XGROUP CREATE b g 0; \
        XREADGROUP GROUP g w COUNT 5000 STREAMS b a > >; \
        XADD b 2 f v; XREADGROUP GROUP g x COUNT 0 STREAMS a b > >; XREADGROUP GROUP g w STREAMS a >; \
        XREADGROUP GROUP g w STREAMS a 0; XPENDING a g; XINFO GROUPS a";
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let requests: Vec<Vec<&str>> = REQUESTS
        .split("; ")
        .map(|it| it.split(' ').collect())
        .collect();
    let requests: Vec<&[&str]> = requests.iter().map(Vec::as_slice).collect();
    let expected = ring
        .bare_store(&stores::first().unwrap(), "bare")
        .client()
        .pipeline(&requests)
        .unwrap();
    let answers = ring.client(1).pipeline(&requests).unwrap();
    for ((answer, expected), request) in answers.iter().zip(&expected).zip(requests) {
        assert!(answer == expected, "{request:?}");
    }
}

#[test]
fn a_slow_script_runs_once_and_outlasts_the_timeout() {
    const SCRIPT: &str = "local stop = redis.call('TIME')[1] + 7 \
        while redis.call('TIME')[1] + 0 < stop do end \
        for i = 1, 120000 do redis.call('SET', i, i) end return redis.call('INCR', KEYS[1])";
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    set_timeout(&ring, 5000);
    let mut client = ring.client(ring.racks_without(ring.leader())[0]);
    harmlessly(&ring, "EVAL", || {
        assert_eq!(client.ask(&["EVAL", SCRIPT, "1", "runs"]), Reply::Number(1));
    });
    assert_eq!(slow_executions(&ring, "EVAL"), 1);
}

#[test]
fn a_paused_replica_catches_up_after_answers_and_effects_above_the_size_of_the_log() {
    const SCRIPT: &str = "for i = 1, 80 do redis.call('SET', KEYS[1], ARGV[1]) end";
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let paused = ring.leader();
    let (others, value) = (ring.racks_without(paused), "x".repeat(1 << 20));
    ring.node(paused).signal(Signal::STOP);
    ring.leader_among(&others);
    beside_counters(&ring, &others, || {
        assert_eq!(
            ring.client(others[0])
                .ask(&["EVAL", SCRIPT, "1", "v", &value]),
            Reply::Nil
        );
        for rack in &others {
            let read = ring
                .client(*rack)
                .ask(&[&["MGET"][..], &["v"; 80]].concat());
            assert!(read.list() == vec![Reply::of(&value); 80], "a wrong answer");
        }
    });
    ring.node(paused).signal(Signal::CONT);
    ring.wait_until_in_sync();
    ring.wait_until_equal();
}

/// Tests large answers and large values. It also prints their latencies beside those of a
/// standalone store, but asserts nothing about latency.
#[test]
fn a_large_answer_reaches_only_the_rack_that_asked_and_a_large_value_all_racks() {
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let leader = ring.leader();
    let followers = ring.racks_without(leader);
    let mut client = ring.client(followers[0]);
    let bare = ring.bare_store(&stores::first().unwrap(), "bare");
    let mut compare = |request: &[&str]| {
        let start = Instant::now();
        let expected = bare.client().ask(request);
        let what = format!("{} ({:.2?} at a bare store)", request[0], start.elapsed());
        harmlessly(&ring, &what, || {
            assert!(client.ask(request) == expected, "{what}");
        });
    };
    compare(&["SET", "v", &"x".repeat(100_000)]);
    compare(&[vec!["MGET"], vec!["v"; 2000]].concat());
    let least = ring
        .racks()
        .into_iter()
        .map(|it| ring.peak_mebibytes_of(it))
        .min();
    assert!(least < Some(100), "every engine had {least:?} MiB");
    compare(&["SET", "large", &"x".repeat(50_000_000)]);
}

#[test]
fn a_write_that_the_stores_have_no_memory_to_replicate_is_refused() {
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM.classical()) else {
        return;
    };
    ring.configure_stores("maxmemory", "42mb");
    ring.set_order(true);
    let set = |bytes| ring.client(1).ask(&["SET", "v", &"x".repeat(bytes)]);
    harmlessly(&ring, "SET", || {
        let reply = set(30 << 20);
        assert!(
            matches!(&reply, Reply::Error(it) if it.starts_with("OOM Dynomite")),
            "{reply:?}"
        );
        assert_eq!(set(10 << 20), Reply::of("OK"));
    });
}

#[test]
fn a_copy_that_reads_nothing_is_still_ended_at_the_stores_limit() {
    let Some(ring) = start_ring(Shape::TWO_AT_ONE) else {
        return;
    };
    let leader = ring.leader();
    let (mut client, mut copy) = (ring.client(leader), ring.store(leader));
    let has_replicas = |count| ring.store(leader).info("connected_slaves") == count;
    assert_eq!(client.ask(&["SET", "v", "x"]), Reply::of("OK"));
    copy.send(&[&["SYNC"]]).unwrap();
    eventually("the copy begins", || has_replicas("2"));
    let value = "x".repeat(REPLICA_BUFFER / 8);
    for _ in 0..12 {
        assert_eq!(client.ask(&["SET", "v", &value]), Reply::of("OK"));
    }
    eventually("the copy is ended", || has_replicas("1"));
    ring.wait_until_in_sync();
    ring.set_order(false);
    // Poll for the limit, because the engine may not have restored it yet. The switch of modes
    // waits only for each store to be a primary, which the leader's store already was.
    eventually("every store has its usual limit again", || {
        let limits = ring.ask_stores(&["CONFIG", "GET", "client-output-buffer-limit"]);
        let usual = format!(" {REPLICA_BUFFER} 0 0");
        limits.iter().all(|it| it.texts()[1].contains(&usual))
    });
}
