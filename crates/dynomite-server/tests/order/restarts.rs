//! Tests that a restarted follower catches up from its own files without a full copy, wherever
//! those files are truncated. It runs with each real store.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use dynomite_protocol::order::{POSITION_KEY, Resumption};
use dynomite_rig::{Reply, Ring, Shape, alone, eventually, stores};
use rustix::process::Signal;

use crate::order::{start_ring, start_ring_with};

/// Sends writes whose result shows whether any of them was applied twice or missed. Some are
/// transactions.
fn write(ring: &Ring, rack: usize, rounds: usize) {
    let mut client = ring.client(rack);
    let script = "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[1])";
    for _ in 0..rounds {
        let requests: [&[&str]; 7] = [
            &["INCR", "n"],
            &["MULTI"],
            &["RPUSH", "l", "a"],
            &["RPUSH", "l", "b"],
            &["EXEC"],
            &["EVAL", script, "1", "twice"],
            &["APPEND", "text", "*1\r\n$5\r\nMULTI\r\n"],
        ];
        let replies = client.pipeline(&requests).unwrap();
        assert!(
            !replies.iter().any(|it| matches!(it, Reply::Error(_))),
            "{replies:?}"
        );
    }
}

/// Tells a restarted node to catch up from its own files, as its sidecar would. Then waits until
/// all replicas are equal.
pub fn resume(ring: &Ring, rack: usize) -> Result<(), String> {
    resume_alone(ring, rack)?;
    ring.leader();
    ring.wait_until_in_sync();
    ring.wait_until_equal();
    Ok(())
}

/// Like `resume`, but without waiting for the other racks.
pub fn resume_alone(ring: &Ring, rack: usize) -> Result<(), String> {
    eventually("the engine resumes", || {
        let resumption = ring.facts(rack).resumption;
        if resumption.is_none() {
            ring.node(rack).post("/resume", "");
        }
        !matches!(resumption, None | Some(Resumption::Running { .. }))
    });
    if let Some(Resumption::Refused { why }) = ring.facts(rack).resumption {
        return Err(why);
    }
    ring.node(rack).get("/state/normal").unwrap();
    Ok(())
}

/// Waits until a store's append-only file has all executed writes. While a slow disk syncs, a store keeps
/// new writes in its memory for up to two seconds.
pub fn wait_for_file(ring: &Ring, rack: usize) {
    let mut store = ring.store(rack);
    eventually("the store has written its file", || {
        store.info("aof_buffer_length") == "0"
    });
}

/// The file to which a store appends.
fn open_file(store: &Path) -> PathBuf {
    let files = fs::read_dir(store.join("appendonlydir"))
        .into_iter()
        .flatten()
        .flatten();
    let open = files
        .map(|it| it.path())
        .filter(|it| it.to_string_lossy().contains(".incr."));
    open.max().unwrap_or_else(|| store.join("appendonly.aof"))
}

fn tear(store: &Path, lost: u64) {
    let file = File::options().write(true).open(open_file(store)).unwrap();
    file.set_len(file.metadata().unwrap().len() - lost).unwrap();
}

#[test]
fn a_follower_resumes_wherever_its_append_only_file_ends() {
    for program in stores::each() {
        let mut ring = start_ring_with(&program, Shape::THREE_AT_QUORUM.on_volumes());
        for lost in [0, 5, 100, 333, 2001] {
            let leader = ring.leader();
            let rack = ring.racks_without(leader)[0];
            assert_eq!(ring.client(leader).ask(&["FLUSHALL"]), Reply::of("OK"));
            write(&ring, rack, 50);
            eventually("the hard state is saved", || ring.facts(rack).resumable);
            wait_for_file(&ring, rack);
            ring.restart(rack, &program, |store| tear(store, lost));
            write(&ring, leader, 10);
            assert_eq!(
                resume(&ring, rack),
                Ok(()),
                "{} without {lost} bytes",
                program.display()
            );
            // Make the store rewrite its append-only file, which still ends with the start of the
            // torn transaction. A sidecar would truncate that file, but this test has no sidecar.
            let mut store = ring.store(rack);
            store.ask(&["BGREWRITEAOF"]);
            eventually("the file is new", || {
                store.info("aof_rewrite_in_progress") == "0"
            });
        }
        assert_eq!(ring.client(0).ask(&["DBSIZE"]).text(), "4");
        let leader = ring.leader();
        write(&ring, leader, 1);
        wait_for_file(&ring, leader);
        ring.restart(leader, &program, |_| ());
        assert!(resume(&ring, leader).is_err_and(|why| why.contains("no position")));
    }
}

#[test]
fn a_long_absence_with_evictions_is_made_up_from_the_backlog() {
    let _alone = alone();
    let Some(program) = stores::first() else {
        return;
    };
    let mut ring = start_ring_with(&program, Shape::THREE_AT_QUORUM.on_volumes());
    ring.configure_stores("maxmemory-policy", "allkeys-random");
    ring.configure_stores("maxmemory", "64mb");
    let rack = ring.leader();
    write(&ring, rack, 5);
    ring.end(rack, Signal::TERM);
    eventually("the engine has handed over and ended", || {
        ring.node(rack).get("/ping").is_none()
    });
    let leader = ring.leader();
    // Write more than the engine's in-memory log holds. The first value is so large that a follower
    // cannot apply it in a transaction.
    for key in 0..100 {
        let value = "v".repeat(if key == 0 { 6 << 20 } else { 1 << 20 });
        assert_eq!(
            ring.client(leader).ask(&["SET", &key.to_string(), &value]),
            Reply::of("OK")
        );
        ring.wait_for_backlog(leader, key << 20);
    }
    assert_ne!(ring.store(leader).info("evicted_keys"), "0");
    ring.restart(rack, &program, |_| ());
    assert_eq!(resume(&ring, rack), Ok(()));
}

#[test]
fn a_write_above_the_limit_of_the_queue_leaves_no_gap_in_the_backlog() {
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM.on_volumes()) else {
        return;
    };
    let leader = ring.leader();
    let (large, small) = ("v".repeat(30 << 20), "v".repeat(1 << 20));
    let replies = ring.client(leader).pipeline(&[
        &["SET", "a", &large],
        &["SET", "b", &small],
        &["SET", "c", &small],
    ]);
    assert!(replies.unwrap().iter().all(|it| *it == Reply::of("OK")));
    for rack in ring.racks() {
        ring.wait_for_backlog(rack, 32 << 20);
    }
}

#[test]
fn a_key_survives_whose_lifetime_was_extended_while_the_store_was_down() {
    for program in stores::each() {
        let mut ring = start_ring_with(&program, Shape::THREE_AT_QUORUM.on_volumes());
        let leader = ring.leader();
        let (rack, mut client) = (ring.racks_without(leader)[0], ring.client(leader));
        eventually("the hard state is saved", || ring.facts(rack).resumable);
        for key in ["lease", "timer"] {
            ring.client(rack).ask(&["SET", key, "held", "PX", "3000"]);
        }
        // Kill the rack first, so that `PERSIST` is sent before the TTL expires, even if the disk
        // is slow.
        ring.kill(rack);
        assert_eq!(client.ask(&["PERSIST", "lease"]), Reply::Number(1));
        wait_for_file(&ring, rack);
        ring.restart(rack, &program, |_| {
            eventually("the first lifetime is over", || {
                client.ask(&["GET", "timer"]) == Reply::Nil
            });
        });
        assert_eq!(resume(&ring, rack), Ok(()));
        assert_eq!(ring.store(rack).ask(&["GET", "lease"]), Reply::of("held"));
    }
}

#[test]
fn a_client_that_tracks_all_keys_never_hears_of_the_position() {
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM.on_volumes()) else {
        return;
    };
    let rack = ring.racks_without(ring.leader())[0];
    let (mut listener, mut client) = (ring.client(rack), ring.client(rack));
    let id = listener.ask(&["CLIENT", "ID"]).text();
    listener.ask(&["SUBSCRIBE", "__redis__:invalidate"]);
    assert_eq!(
        client.ask(&["CLIENT", "TRACKING", "ON", "REDIRECT", &id, "BCAST"]),
        Reply::of("OK")
    );
    for key in ["first", "second", "third"] {
        client.ask(&["SET", key, "v"]);
        eventually("the key is invalidated", || {
            let message = format!("{:?}", listener.reply().unwrap());
            assert!(!message.contains(POSITION_KEY), "{message}");
            message.contains(key)
        });
    }
}
