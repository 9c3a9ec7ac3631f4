//! Tests that no acknowledged write is lost because of large values, a full store, or a change of
//! the replication mode.

use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use dynomite_rig::{Connection, REPLICA_BUFFER, Reply, Ring, Shape, StopOnDrop, alone, eventually};
use rustix::process::Signal;

use crate::order::start_ring;

/// Clients at all nodes each set a value at the same moment. Every store must get every value.
fn set_at_once(ring: &Ring, clients: usize, bytes: usize) {
    let racks = ring.racks();
    let key = |client: usize| format!("{bytes}:{client}");
    let value = |client: usize| format!("{client:08}").repeat(bytes / 8);
    let start = Barrier::new(clients);
    let connect = |client| (client, ring.client(racks[client % racks.len()]));
    let connections: Vec<_> = (0..clients).map(connect).collect();
    thread::scope(|scope| {
        for (client, mut connection) in connections {
            let (key, value, start) = (key(client), value(client), &start);
            scope.spawn(move || {
                start.wait();
                assert_eq!(connection.ask(&["SET", &key, &value]), Reply::of("OK"));
                let read = connection.ask(&["GET", &key]);
                assert!(read == Reply::Text(value), "{key} is not read back");
            });
        }
    });
    ring.wait_until_in_sync();
    for rack in racks {
        let mut store = ring.store(rack);
        for client in 0..clients {
            let key = key(client);
            let stored = store.ask(&["GET", &key]);
            assert!(stored == Reply::Text(value(client)), "{rack} lacks {key}");
        }
    }
}

#[test]
fn many_clients_with_large_values_lose_nothing() {
    let _alone = alone();
    let Some(ring) = start_ring(Shape::TWO_AT_ONE) else {
        return;
    };
    set_at_once(&ring, 1000, 1 << 10);
    set_at_once(&ring, 100, 1 << 20);
}

#[test]
fn a_value_above_the_stores_buffer_for_replicas_reaches_every_rack() {
    let _alone = alone();
    let Some(ring) = start_ring(Shape::TWO_AT_ONE) else {
        return;
    };
    set_at_once(&ring, 2, REPLICA_BUFFER * 3 / 2);
    set_at_once(&ring, 1, 64_000_000);
}

#[test]
fn many_reads_of_a_large_value_need_no_copy_and_bounded_memory() {
    const CLIENTS: usize = 600;
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let value = Reply::Text("x".repeat(1 << 20));
    let leader = ring.leader();
    assert_eq!(
        ring.client(leader).ask(&["SET", "large", &value.text()]),
        Reply::of("OK")
    );
    let mut clients: Vec<Connection> = (0..CLIENTS).map(|it| ring.client(it % 3)).collect();
    // Suspend the leader, so that it receives all requests at once.
    ring.node(leader).signal(Signal::STOP);
    for client in &mut clients {
        client.send(&[&["GET", "large"]]).unwrap();
    }
    ring.node(leader).signal(Signal::CONT);
    thread::scope(|scope| {
        for mut client in clients {
            let value = &value;
            scope.spawn(move || assert!(client.reply().unwrap() == *value, "a wrong answer"));
        }
    });
    ring.wait_until_in_sync();
    let peak = ring.peak_mebibytes();
    println!("peak: {peak} MiB");
    assert!(peak < CLIENTS / 2, "an engine had {peak} MiB");
}

/// Tests that a follower catches up on a minute of missed writes without a full copy. The time that
/// this takes depends on the machine, so it is only printed. The simulation tests check that time.
#[test]
fn a_follower_gets_a_minute_of_missed_writes_without_a_copy() {
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM.relayed()) else {
        return;
    };
    let leader = ring.leader();
    let away = ring.racks_without(leader)[0];
    ring.isolate(away);
    let (mut client, value) = (ring.client(leader), "x".repeat(512));
    let keys: Vec<String> = (0..60_000).map(|key| format!("key:{key}")).collect();
    for batch in keys.chunks(200) {
        let sets: Vec<_> = batch.iter().map(|key| ["SET", key, &value]).collect();
        let sets: Vec<&[&str]> = sets.iter().map(|set| &set[..]).collect();
        assert_eq!(client.pipeline(&sets).unwrap(), vec![Reply::of("OK"); 200]);
    }
    assert_eq!(ring.store(away).ask(&["DBSIZE"]), Reply::Number(0));
    let start = std::time::Instant::now();
    ring.mend();
    ring.wait_until_in_sync();
    println!("level after {:?}", start.elapsed());
    assert_eq!(ring.store(away).ask(&["DBSIZE"]), Reply::Number(60_000));
    ring.wait_until_equal();
}

#[test]
fn writes_of_a_partition_that_a_full_leader_refuses_are_counted() {
    let Some(ring) = start_ring(Shape::TWO_AT_ONE.relayed()) else {
        return;
    };
    let leader = ring.leader();
    ring.isolate(leader);
    for key in ["one", "two"] {
        assert_eq!(
            ring.client(1 - leader).ask(&["SET", key, "v"]),
            Reply::of("OK")
        );
    }
    let full = ring.store(leader).ask(&["CONFIG", "SET", "maxmemory", "1"]);
    assert_eq!(full, Reply::of("OK"));
    ring.mend();
    ring.wait_until_in_sync();
    ring.wait_until_equal();
    assert_eq!(ring.store(leader).ask(&["DBSIZE"]), Reply::Number(0));
    assert_eq!(ring.facts(leader).conflicts, 2);
}

#[test]
fn a_full_store_refuses_a_write_for_all_racks_or_for_none() {
    for shape in [Shape::TWO_AT_ONE, Shape::THREE_AT_QUORUM] {
        let Some(ring) = start_ring(shape) else {
            return;
        };
        let racks = ring.racks();
        let limit = |full: &[usize], bytes| {
            for rack in full {
                let reply = ring
                    .store(*rack)
                    .ask(&["CONFIG", "SET", "maxmemory", bytes]);
                assert_eq!(reply, Reply::of("OK"));
            }
        };
        let mut count = 0;
        // Increments through every node, and returns how many increments were refused.
        let mut increment = || {
            let mut refused = 0;
            for rack in racks.repeat(5) {
                match ring.client(rack).ask(&["INCR", "number"]) {
                    Reply::Error(error) if error.starts_with("OOM") => refused += 1,
                    reply => {
                        count += 1;
                        assert_eq!(reply, Reply::Number(count));
                    }
                }
            }
            ring.wait_until_in_sync();
            ring.wait_until_equal();
            assert_eq!(
                ring.store(0).ask(&["GET", "number"]).text(),
                count.to_string()
            );
            refused
        };
        assert_eq!(increment(), 0);
        for full in racks.chunks(1).chain([&racks[..]]) {
            limit(full, "1");
            let refused = increment();
            if full == racks {
                assert_eq!(refused, racks.len() * 5);
            }
            limit(full, "0");
            assert_eq!(increment(), 0, "there is room again");
        }
    }
}

/// Increments a key until `stop` is set, and checks each result. No other client writes that key,
/// so the results are exact even in a leaderless ring.
fn count_up(mut client: Connection, key: &str, count: &AtomicUsize, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        for reply in client.pipeline(&[&["INCR", key][..]; 4]).unwrap() {
            let next = count.fetch_add(1, Ordering::Relaxed) + 1;
            assert_eq!(reply.text(), next.to_string(), "{key}");
        }
    }
}

#[test]
fn the_order_is_turned_on_and_off_under_load() {
    for shape in [Shape::TWO_AT_ONE, Shape::THREE_AT_QUORUM] {
        let Some(ring) = start_ring(shape.classical()) else {
            return;
        };
        let writer = |rack| (rack, format!("count:{rack}"), AtomicUsize::new(0));
        let writers: Vec<_> = ring.racks().into_iter().map(writer).collect();
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            let stop = StopOnDrop(&stop);
            let mut threads = Vec::new();
            for (rack, key, count) in &writers {
                let (client, stop) = (ring.client(*rack), stop.0);
                threads.push(scope.spawn(move || count_up(client, key, count, stop)));
            }
            let wait_for_writes = || {
                for ((.., count), thread) in writers.iter().zip(&threads) {
                    let enough = count.load(Ordering::Relaxed) + 100;
                    eventually("the client goes on", || {
                        assert!(!thread.is_finished(), "a client has failed");
                        count.load(Ordering::Relaxed) >= enough
                    });
                }
            };
            wait_for_writes();
            for ordered in [true, false, true] {
                ring.set_order(ordered);
                wait_for_writes();
            }
        });
        ring.wait_until_in_sync();
        for (_, key, count) in &writers {
            let count = Reply::Text(count.load(Ordering::Relaxed).to_string());
            let stored = ring.ask_stores(&["GET", key]);
            assert_eq!(stored, vec![count; writers.len()], "{key}");
        }
    }
}
