//! Tests Kvrocks with leader-based replication: its write batches, restoring the keys of a deposed
//! leader, and compactions.

use dynomite_rig::{Connection, Reply, Ring, Shape, digest, eventually, stores};
use rustix::process::Signal;

use crate::order::race::Race;
use crate::order::restarts::resume;
use crate::order::start_ring_with;

/// A write to a key of each type. `#` stands for a number, and `@` for the beginning of the key.
const WRITES: &str = "INCRBY @n #; HSET @h # #; RPUSH @l #; SADD @s #; ZADD @z # #; SETBIT @b # 1; PFADD @p #; \
    XADD @x * # #; JSON.SET @j $ #; XGROUP CREATE @x g# 0; XREADGROUP GROUP g# c STREAMS @x >";

#[track_caller]
fn run(client: &mut Connection, requests: &str) -> Vec<Reply> {
    let ask = |request: &str| {
        let reply = client.ask(&request.split(' ').collect::<Vec<_>>());
        assert!(!matches!(reply, Reply::Error(_)), "{request}: {reply:?}");
        reply
    };
    requests.split("; ").map(ask).collect()
}

fn write_each_type(ring: &Ring, rack: usize, prefix: &str, number: u32) {
    run(
        &mut ring.client(rack),
        &WRITES
            .replace('@', prefix)
            .replace('#', &number.to_string()),
    );
}

fn start(shape: Shape) -> Option<Ring> {
    Some(start_ring_with(&stores::kvrocks()?, shape))
}

fn settle(ring: &Ring) {
    ring.leader();
    ring.wait_until_in_sync();
    ring.wait_until_equal();
}

/// Compacts a Kvrocks store twice. The first compaction drops the metadata of expired keys, and the
/// second drops their elements.
fn compact(store: &mut Connection) {
    for _ in 0..2 {
        run(store, "COMPACT");
        eventually("the compaction has ended", || {
            store.info("is_compacting") == "no"
        });
    }
}

fn wait_for_compactions(ring: &Ring, rack: usize, are_held: &str) {
    eventually("the store has the setting for its lag", || {
        run(
            &mut ring.store(rack),
            "CONFIG GET rocksdb.disable_auto_compactions",
        )[0]
        .texts()[1]
            == are_held
    });
}

/// Waits until a key's TTL is below `millis`.
fn wait_for_lifetime(store: &mut Connection, key: &str, millis: i64) {
    eventually(
        "the key has aged",
        || matches!(store.ask(&["PTTL", key]), Reply::Number(left) if left < millis),
    );
}

#[test]
fn races_are_fair_while_leaders_stall_and_die() {
    let Some(ring) = start(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let leader = ring.leader();
    let stop = || {
        ring.node(leader).signal(Signal::STOP);
        ring.leader_among(&ring.racks_without(leader));
    };
    let go_on = || ring.node(leader).signal(Signal::CONT);
    Race::new(&ring, "stopped", &ring.racks(), 8).assert_fair(&[&stop, &go_on], &[leader]);
    let leader = ring.leader();
    Race::new(&ring, "killed", &ring.racks(), 8).assert_fair(&[&|| ring.kill(leader)], &[leader]);
}

#[test]
fn a_deposed_leader_is_repaired_without_a_copy_unless_a_collection_is_large() {
    let Some(ring) = start(Shape::THREE_AT_ONE.relayed()) else {
        return;
    };
    let deposed = ring.leader();
    for prefix in ["both:", "minority:", "deleted:"] {
        write_each_type(&ring, deposed, prefix, 1);
    }
    ring.wait_until_in_sync();
    ring.isolate(deposed);
    for prefix in ["both:", "minority:", "new:"] {
        write_each_type(&ring, deposed, prefix, 2);
    }
    run(
        &mut ring.client(deposed),
        "DEL deleted:h deleted:z deleted:x",
    );
    compact(&mut ring.store(deposed));
    let leader = ring.leader_among(&ring.racks_without(deposed));
    for prefix in ["both:", "deleted:", "new:"] {
        write_each_type(&ring, leader, prefix, 3);
    }
    ring.mend();
    settle(&ring);
    // Write to the keys again, to check that the deposed leader has received the leader's internal
    // Kvrocks version of each key. Replicated writes reach a key only if that version matches.
    for prefix in ["both:", "minority:", "deleted:", "new:"] {
        write_each_type(&ring, leader, prefix, 4);
    }
    settle(&ring);
    let fields = run(
        &mut ring.store(deposed),
        "HKEYS both:h; HKEYS minority:h; HKEYS deleted:h; HKEYS new:h",
    );
    assert_eq!(
        fields
            .iter()
            .map(|it| it.texts().concat())
            .collect::<Vec<_>>(),
        ["134", "124", "134", "34"]
    );
    assert_eq!(digest::contents(&mut ring.store(leader)).len(), 4 * 9);

    let write_on_both_sides = |write: &str| {
        let deposed = ring.leader();
        ring.isolate(deposed);
        run(&mut ring.client(deposed), "SET large 1; DEL large");
        let leader = ring.leader_among(&ring.racks_without(deposed));
        run(&mut ring.client(leader), write);
        ring.mend();
        deposed
    };
    write_on_both_sides("SETRANGE large 9000000 x");
    settle(&ring);

    let deposed = write_on_both_sides(&format!("DEL large; RPUSH large{}", " x".repeat(100_001)));
    eventually("the deposed leader asks for a copy", || {
        ring.facts(deposed).needs_copy
    });
}

#[test]
fn a_store_resumes_from_its_files_unless_it_has_crashed_as_a_leader() {
    let Some(program) = stores::kvrocks() else {
        return;
    };
    let mut ring = start_ring_with(&program, Shape::THREE_AT_QUORUM.on_volumes());
    let rack = ring.leader();
    write_each_type(&ring, rack, "", 1);
    ring.end(rack, Signal::TERM);
    eventually("the engine has handed over and ended", || {
        ring.node(rack).get("/ping").is_none()
    });
    let leader = ring.leader();
    // Write one log entry that is so large that Kvrocks needs several write batches for it.
    let script = "for i = 1, 6 do redis.call('SETRANGE', KEYS[1], 1000000, i) end";
    assert_eq!(
        ring.client(leader).ask(&["EVAL", script, "1", "large"]),
        Reply::Nil
    );
    ring.restart(rack, &program, |_| ());
    assert_eq!(resume(&ring, rack), Ok(()));

    let leader = ring.leader();
    let rack = ring.racks_without(leader)[0];
    run(&mut ring.client(rack), "FLUSHALL");
    write_each_type(&ring, rack, "", 2);
    eventually("the hard state is saved", || ring.facts(rack).resumable);
    ring.restart(rack, &program, |volume| {
        let files = std::fs::read_dir(volume.join("db"))
            .unwrap()
            .map(|it| it.unwrap().path());
        let log = files
            .filter(|it| it.extension().is_some_and(|it| it == "log"))
            .max();
        let log = std::fs::File::options()
            .write(true)
            .open(log.unwrap())
            .unwrap();
        log.set_len(log.metadata().unwrap().len() - 1001).unwrap();
    });
    write_each_type(&ring, leader, "", 3);
    assert_eq!(resume(&ring, rack), Ok(()));

    let leader = ring.leader();
    write_each_type(&ring, leader, "", 4);
    ring.restart(leader, &program, |_| ());
    assert!(resume(&ring, leader).is_err_and(|why| why.contains("no position")));
}

#[test]
fn a_hash_that_was_renewed_meanwhile_keeps_its_fields_or_costs_a_copy() {
    let Some(program) = stores::kvrocks() else {
        return;
    };
    let mut ring = start_ring_with(&program, Shape::THREE_AT_QUORUM.on_volumes());
    for compacts in [false, true] {
        let leader = ring.leader();
        let (rack, mut client) = (ring.racks_without(leader)[0], ring.client(leader));
        wait_for_compactions(&ring, rack, "no");
        eventually("the hard state is saved", || ring.facts(rack).resumable);
        run(
            &mut ring.client(rack),
            "HSET session a 1; PEXPIRE session 4000",
        );
        ring.restart(rack, &program, |_| {
            wait_for_lifetime(&mut client, "session", 2900);
            assert_eq!(run(&mut client, "PERSIST session"), [Reply::Number(1)]);
        });
        let mut store = ring.store(rack);
        wait_for_lifetime(&mut store, "session", 0);
        if compacts {
            compact(&mut store);
        }
        assert_eq!(resume(&ring, rack).is_err(), compacts);
        assert_eq!(
            run(&mut store, "HLEN session; HEXISTS session a"),
            [1, i64::from(!compacts)].map(Reply::Number)
        );
        // The corrupt store must not be accepted as intact on a second attempt either.
        assert_eq!(ring.facts(rack).resumable, !compacts);
    }
}

#[test]
fn a_renewal_from_the_other_side_of_a_partition_brings_back_no_empty_hash() {
    let Some(ring) = start(Shape::THREE_AT_ONE.relayed()) else {
        return;
    };
    let deposed = ring.leader();
    let mut client = ring.client(deposed);
    run(&mut client, "HSET session a 1; PEXPIRE session 4000");
    ring.wait_until_in_sync();
    ring.isolate(deposed);
    wait_for_lifetime(&mut ring.store(deposed), "session", 2900);
    run(&mut client, "PERSIST session");
    let mut store = ring.store(ring.leader_among(&ring.racks_without(deposed)));
    wait_for_lifetime(&mut store, "session", 0);
    compact(&mut store);
    ring.mend();
    settle(&ring);
    assert_eq!(run(&mut client, "EXISTS session"), [Reply::Number(0)]);
}

#[test]
fn lifetimes_are_corrected_for_the_followers_clock_and_a_store_on_standby_does_not_compact() {
    let Some(ring) = start(Shape::TWO_AT_ONE.skewed(100_000)) else {
        return;
    };
    run(
        &mut ring.client(0),
        "SET k v EX 300; HSET h a 1; EXPIRE h 300; HSET h b 2",
    );
    ring.wait_until_in_sync();
    for left in ["k", "h"]
        .map(|key| ring.ask_stores(&["TTL", key]))
        .concat()
    {
        assert!(matches!(left, Reply::Number(270..=302)), "{left:?}");
    }
    wait_for_compactions(&ring, 1, "no");
    ring.node(1).get("/state/standby").unwrap();
    wait_for_compactions(&ring, 1, "yes");
}
