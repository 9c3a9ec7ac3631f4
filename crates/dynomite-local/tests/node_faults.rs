//! Tests what a node does by itself after a restart, a removed setting and a crash of its store.
//! The rings have real sidecars, engines and stores, and no operator.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use dynomite_api::contract::NodeDesired;
use dynomite_rig::{NodeProcess, SidecarRing, eventually, stores, strings};
use rustix::process::{Signal, kill_process};

const PROGRAM: &str = env!("CARGO_BIN_EXE_dynomite-local");

fn ring(
    store: PathBuf,
    nodes_per_rack: u8,
    change: impl Fn(&mut NodeDesired),
) -> Option<SidecarRing> {
    let programs = SidecarRing::programs(PROGRAM, store)?;
    Some(SidecarRing::start(programs, nodes_per_rack, change))
}

/// Increments four counters through each node, and expects each to be incremented exactly once.
fn count_everywhere(ring: &SidecarRing, count: &mut u32) {
    for node in ring.nodes() {
        *count += 1;
        let answers = format!(":{count}; :{count}; :{count}; :{count}");
        let mut client = ring.client(node);
        client.expect("INCR a; INCR b; INCR c; INCR d", &answers);
    }
}

#[test]
fn a_durable_ring_that_serves_again_answers_at_once() {
    // Use a long request timeout, so that a wait for it cannot hide behind a slow start.
    const TIMEOUT: Duration = Duration::from_mins(1);
    let durable = |desired: &mut NodeDesired| {
        desired.log.is_durable = true;
        desired.engine.timeout_ms = TIMEOUT.as_millis().try_into().unwrap();
    };
    // With two tokens, half of the requests are submitted to another node's replica.
    for (store, nodes_per_rack) in [(stores::first(), 2), (stores::kvrocks(), 1)] {
        let Some(mut ring) = store.and_then(|it| ring(it, nodes_per_rack, durable)) else {
            continue;
        };
        let (all, mut count) = (Vec::from_iter(ring.nodes()), 0);
        for is_clean in [true, false] {
            ring.wait_until("all replicas count on disk", |ring| {
                let counts = |node| ring.serving(node).is_some_and(|it| it.counts_on_disk);
                ring.nodes().all(counts)
            });
            count_everywhere(&ring, &mut count);
            if is_clean {
                for node in ring.nodes() {
                    ring.stop(node);
                }
            } else {
                ring.switch(&all, false);
            }
            ring.wait_until("no node answers", |ring| {
                ring.nodes().all(|node| ring.report(node).is_none())
            });
            let begun = Instant::now();
            ring.switch(&all, true);
            ring.wait_until_all_serve();
            count_everywhere(&ring, &mut count);
            assert!(begun.elapsed() < TIMEOUT, "clean stop: {is_clean}");
        }
    }
}

fn settings_of(ring: &SidecarRing, node: usize) -> BTreeMap<String, String> {
    let words = strings(&ring.store(node).ask_text("CONFIG GET *"));
    // Leave out what depends on the node and its role. Only a leader lifts the buffer limit of replicas.
    let is_own = |name: &str| name.ends_with("of") || name == "dir" || name == "unixsocket";
    let for_clients = |value: &str| value.split(" slave ").next().unwrap().to_owned();
    let pairs = words.chunks(2).filter(|it| !is_own(&it[0]));
    pairs
        .map(|it| (it[0].clone(), for_clients(&it[1])))
        .collect()
}

#[test]
fn removed_settings_return_to_their_defaults() {
    let given = [
        ("maxmemory-policy", "allkeys-lru"),
        ("maxclients", "50"),
        ("timeout", "500"),
        ("notify-keyspace-events", "KEA"),
        ("client-output-buffer-limit", "normal 9mb 0 0"),
        ("lazyfree-lazy-user-flush", "yes"),
    ];
    let with_settings = |desired: &mut NodeDesired| {
        let given = given.map(|(name, value)| (name.to_owned(), value.to_owned()));
        desired.store.settings = given.into();
    };
    let Some(mut ring) = stores::first().and_then(|it| ring(it, 1, with_settings)) else {
        return;
    };
    assert_eq!(settings_of(&ring, 0)["maxmemory-policy"], "allkeys-lru");
    ring.kill(0, NodeProcess::Sidecar);
    for node in ring.nodes() {
        ring.change(node, |desired| {
            desired.store.settings.clear();
            desired.log.is_durable = true;
        });
    }
    ring.wait_until("the ring is durable", |ring| {
        let counts = |node| ring.serving(node).is_some_and(|it| it.counts_on_disk);
        ring.nodes().all(counts)
    });
    for node in ring.nodes() {
        assert_eq!(settings_of(&ring, node)["maxmemory-policy"], "noeviction");
        // The default of this setting differs between releases, so the operator must restart the node.
        let pending = &ring.report(node).unwrap().restart_required;
        assert!(pending.contains(&"store.lazyfree-lazy-user-flush".to_owned()));
    }
    ring.stop(2);
    ring.switch(&[2], true);
    ring.wait_until_all_serve();
    assert!(ring.report(2).unwrap().restart_required.is_empty());
    ring.wait_until("only settings that await a restart differ", |ring| {
        let (running, restarted) = (settings_of(ring, 0), settings_of(ring, 2));
        let pending = &ring.report(0).unwrap().restart_required;
        let mut different = running.iter().filter(|(name, it)| restarted[*name] != **it);
        different.all(|(name, _)| pending.contains(&format!("store.{name}")))
    });
}

#[test]
fn a_crash_of_a_store_leaves_no_data_in_its_log() {
    let others = [stores::kvrocks(), stores::memcached()];
    for store in stores::each_release()
        .into_iter()
        .chain(others.into_iter().flatten())
    {
        let is_redis = !stores::is_kvrocks(&store) && !stores::is_memcached(&store);
        let is_memcached = stores::is_memcached(&store);
        let Some(ring) = ring(store, 1, |_| ()) else {
            return;
        };
        let mut client = ring.store(0);
        if is_memcached {
            client.write("set canary 0 0 6\r\ncanary\r\n").unwrap();
            client.line().unwrap();
        } else if is_redis {
            // Crash the store inside a request, because a crash report quotes the current request.
            client.send_text("EVAL while~true~do~end 0 canary");
            eventually("the script runs", || {
                ring.store(0).ask_text("GET a").contains("BUSY")
            });
        } else {
            ring.client(0).expect("SET canary canary", "+OK");
        }
        let crashed = ring.pid(0, NodeProcess::Store);
        kill_process(crashed, Signal::SEGV).unwrap();
        eventually("the store is started again", || {
            ring.pid(0, NodeProcess::Store) != crashed
        });
        let log = store_log(&ring);
        assert!(!log.contains("canary"), "{log}");
    }
}

#[test]
fn a_failed_assertion_of_a_store_leaves_no_request_in_its_log() {
    // Only this release allows `DEBUG` without a setting that a ring refuses.
    let Some(ring) = stores::release("6.2").and_then(|it| ring(it, 1, |_| ())) else {
        return;
    };
    ring.store(0).send_text("DEBUG ASSERT canary\ncanary");
    eventually("the assertion is logged", || {
        store_log(&ring).contains("is not true")
    });
    let log = store_log(&ring);
    assert!(!log.contains("canary"), "{log}");
}

fn store_log(ring: &SidecarRing) -> String {
    let log = fs::read(ring.node(0).path().join(NodeProcess::Store.log())).unwrap();
    String::from_utf8_lossy(&log).into_owned()
}
