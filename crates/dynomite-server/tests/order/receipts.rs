//! Tests followers that acknowledge a write as soon as they receive it, before their stores have
//! executed it.

use std::time::Instant;

use dynomite_rig::{Connection, NodeProcess, Reply, Shape, SidecarRing, eventually, stores};
use rustix::process::{Signal, kill_process};

use crate::PROGRAM;
use crate::order::restarts::{resume, wait_for_file};
use crate::order::start_ring_with;

/// Sends a series of writes that cannot fail. After such a series, a follower acknowledges log
/// entries as soon as it receives them, before its store has executed them.
fn write_a_run(client: &mut Connection) {
    for _ in 0..24 {
        client.expect("SET k old", "+OK");
    }
}

#[test]
fn direct_reads_see_each_answered_write_and_no_store_rejects_a_listed_effect() {
    for program in stores::each() {
        let ring = start_ring_with(&program, Shape::THREE_AT_QUORUM);
        ring.set_level("dc_one");
        let follower = ring.racks_without(ring.leader())[0];
        let (mut writer, mut reader) = (ring.client(follower), ring.client(follower));
        ring.store(follower)
            .expect("CONFIG SET replica-read-only no", "+OK");
        for (write, read, expected) in [
            ("SET a 1", "STRLEN a", ":1"),
            ("SET a 12 XX", "STRLEN a", ":2"),
            ("SET a 123 EX 900", "STRLEN a", ":3"),
            ("PERSIST a", "TTL a", ":-1"),
            ("PEXPIRE a 900000", "EXISTS a", ":1"),
            ("SET a 1 KEEPTTL", "STRLEN a", ":1"),
            ("DEL a", "DBSIZE", ":1"),
            ("SETNX a 1; UNLINK a", "EXISTS a", ":0"),
            ("MSET a 1 b 2", "DBSIZE", ":3"),
        ] {
            // Give the key a different type at the follower than at the leader.
            ring.store(follower)
                .ask_text("DEL a; RPUSH a x; EXPIRE a 500");
            write_a_run(&mut writer);
            assert!(!writer.ask_text(write).starts_with('-'), "{write}");
            reader.expect(read, expected);
        }
        ring.wait_until_equal();
        assert_eq!(ring.facts(follower).rejections, None);
        let early = ring
            .node(follower)
            .metric("order_confirmed_on_receipt_total");
        assert!(early > Some(0), "{early:?}");
    }
}

#[test]
fn a_store_that_syncs_each_write_has_it_before_the_answer() {
    let Some(program) = stores::first() else {
        return;
    };
    let ring = start_ring_with(&program, Shape::THREE_AT_QUORUM.on_volumes());
    ring.configure_stores("appendfsync", "always");
    let follower = ring.racks_without(ring.leader())[0];
    let (mut client, mut store) = (ring.client(follower), ring.store(follower));
    // Retry, because the engine needs up to a second to notice the new `appendfsync` setting.
    eventually("the follower answers only after its store", || {
        (0..100).all(|it| {
            let value = it.to_string();
            client.ask(&["SET", "k", &value]);
            store.ask(&["GET", "k"]) == Reply::of(&value)
        })
    });
}

#[test]
fn a_write_survives_the_store_that_never_executed_it() {
    let Some(program) = stores::first() else {
        return;
    };
    let mut ring = start_ring_with(&program, Shape::THREE_AT_QUORUM.on_volumes());
    let follower = ring.racks_without(ring.leader())[0];
    let (mut client, store) = (ring.client(follower), ring.store_pid(follower));
    eventually("the hard state is saved", || ring.facts(follower).resumable);
    // Require a fast answer, to show that this follower has answered itself. After a failover to
    // another rack, the answer would take a second.
    eventually("the follower answers beside its frozen store", || {
        kill_process(store, Signal::CONT).unwrap();
        ring.wait_until_in_sync();
        write_a_run(&mut client);
        wait_for_file(&ring, follower);
        kill_process(store, Signal::STOP).unwrap();
        let start = Instant::now();
        client.ask(&["SET", "k", "new"]) == Reply::of("OK") && start.elapsed().as_millis() < 500
    });
    kill_process(store, Signal::KILL).unwrap();
    eventually("the follower no longer counts", || {
        !ring.facts(follower).admitted
    });
    assert_eq!(client.ask(&["GET", "k"]), Reply::of("new"));
    ring.restart(follower, &program, |_| ());
    assert_eq!(resume(&ring, follower), Ok(()));
    assert_eq!(ring.store(follower).ask(&["GET", "k"]), Reply::of("new"));
}

#[test]
fn the_leaders_files_win_after_a_crash_of_all_replicas() {
    let Some(programs) = stores::first().and_then(|it| SidecarRing::programs(PROGRAM, it)) else {
        return;
    };
    let mut ring = SidecarRing::start(programs, 1, |it| it.engine.timeout_ms = 1000);
    let mut written = 0;
    eventually("only the leader's store has an answered write", || {
        ring.wait_until("a node leads, and all serve", |ring| {
            ring.nodes().all(|it| ring.serving(it).is_some())
                && ring.nodes().any(|it| ring.leads(it))
        });
        let (leader, followers): (Vec<_>, Vec<_>) = ring.nodes().partition(|it| ring.leads(*it));
        let stores: Vec<_> = followers
            .iter()
            .map(|it| ring.pid(*it, NodeProcess::Store))
            .collect();
        let mut client = ring.client(leader[0]);
        let mut write = || {
            written += 1;
            client.ask_text(&format!("SET k {written}")) == "+OK"
        };
        let before = ring.serving(leader[0]).unwrap().position.unwrap().last;
        let has_saved = |node| ring.saved_position(node).is_some_and(|it| it.last > before);
        eventually("each node has saved a position among these writes", || {
            write() && ring.nodes().all(has_saved)
        });
        let signal = |signal| {
            stores
                .iter()
                .try_for_each(|it| kill_process(*it, signal))
                .unwrap();
        };
        signal(Signal::STOP);
        let is_answered = write();
        if is_answered {
            kill_process(ring.pid(leader[0], NodeProcess::Engine), Signal::KILL).unwrap();
        }
        signal(if is_answered {
            Signal::KILL
        } else {
            Signal::CONT
        });
        is_answered
    });
    ring.wait_until("each store serves the last write", |ring| {
        ring.nodes().all(|node| {
            let store = ring.serving(node).and_then(|_| ring.try_store(node));
            store.and_then(|mut it| it.try_ask_text("GET k").ok()) == Some(format!("\"{written}\""))
        })
    });
}
