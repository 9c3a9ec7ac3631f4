//! Tests that locks, counters and queues are correct across racks, with and without failures.

use std::thread;

use dynomite_rig::{Reply, Shape};
use rustix::process::Signal;

use crate::order::race::Race;
use crate::order::start_ring;

#[test]
fn races_are_fair_while_nothing_fails() {
    for shape in [
        Shape::TWO_AT_ONE,
        Shape::THREE_AT_ONE,
        Shape::THREE_AT_QUORUM,
    ] {
        let Some(ring) = start_ring(shape) else {
            return;
        };
        for clients in [2, 3, 8] {
            let name = format!("{clients}-clients");
            Race::new(&ring, &name, &ring.racks(), clients).assert_fair(&[], &[]);
        }
    }
}

/// Tests that the racing clients do get wrong answers in a leaderless ring. That shows that the
/// checks of the other tests can fail.
#[test]
fn the_same_races_have_faults_in_a_classical_ring() {
    let Some(ring) = start_ring(Shape::TWO_AT_ONE.classical()) else {
        return;
    };
    let outcome = Race::new(&ring, "classical", &ring.racks(), 8).run();
    println!("faults: {:?}", outcome.faults);
    assert!(!outcome.faults.is_empty());
}

/// Tests that the racing clients get no wrong answers if they all use one store. That shows that
/// the checks have no false positives.
#[test]
fn the_same_races_have_no_fault_in_one_store() {
    let Some(ring) = start_ring(Shape::TWO_AT_ONE.classical()) else {
        return;
    };
    let outcome = Race::new(&ring, "single", &[0], 8).run();
    assert_eq!(outcome.faults, [].into());
    assert_eq!(outcome.errors, [].into());
}

#[test]
fn races_are_fair_with_a_rack_down() {
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let follower = ring.racks_without(ring.leader())[0];
    let kill = || ring.kill(follower);
    Race::new(&ring, "going", &ring.racks(), 6).assert_fair(&[&kill], &[follower]);
    Race::new(&ring, "gone", &ring.racks(), 2).assert_fair(&[], &[]);
}

#[test]
fn races_are_fair_when_the_leader_is_killed() {
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let leader = ring.leader();
    let kill = || ring.kill(leader);
    Race::new(&ring, "killed", &ring.racks(), 8).assert_fair(&[&kill], &[leader]);
}

#[test]
fn races_are_fair_when_the_leader_shuts_down() {
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let leader = ring.leader();
    let shut_down = || ring.end(leader, Signal::TERM);
    Race::new(&ring, "ended", &ring.racks(), 6).assert_fair(&[&shut_down], &[leader]);
}

#[test]
fn races_are_fair_when_the_leader_is_stopped_and_continued() {
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let leader = ring.leader();
    let stop = || {
        ring.node(leader).signal(Signal::STOP);
        ring.leader_among(&ring.racks_without(leader));
    };
    let resume = || ring.node(leader).signal(Signal::CONT);
    Race::new(&ring, "stopped", &ring.racks(), 8).assert_fair(&[&stop, &resume], &[leader]);
}

#[test]
fn races_are_fair_when_racks_are_cut_apart() {
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM.relayed()) else {
        return;
    };
    let mend = || ring.mend();

    let leader = ring.leader();
    let isolate = || {
        ring.isolate(leader);
        ring.leader_among(&ring.racks_without(leader));
    };
    Race::new(&ring, "isolated", &ring.racks(), 6).assert_fair(&[&isolate, &mend], &[leader]);

    // Partition the leader from one follower only, so that the third rack still reaches both.
    let leader = ring.leader();
    let follower = ring.racks_without(leader)[0];
    let cut = || ring.cut(leader, follower);
    Race::new(&ring, "apart", &ring.racks(), 6).assert_fair(&[&cut, &mend], &[leader, follower]);
}

#[test]
fn races_are_fair_and_locks_last_with_clocks_ten_minutes_apart() {
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM.skewed(600)) else {
        return;
    };
    let clock = |rack| {
        ring.store(rack).ask(&["TIME"]).texts()[0]
            .parse::<i64>()
            .unwrap()
    };
    assert!(-clock(0) + clock(2) >= 1200, "the clocks do not differ");
    let locks: Vec<String> = ring
        .racks()
        .iter()
        .map(|rack| format!("lock:{rack}"))
        .collect();
    let take = |rack, lock: &str| {
        ring.client(rack)
            .ask(&["SET", lock, "v", "NX", "EX", "300"])
    };
    for (rack, lock) in locks.iter().enumerate() {
        assert_eq!(take(rack, lock), Reply::of("OK"));
    }
    let leader = ring.leader();
    let kill = || ring.kill(leader);
    Race::new(&ring, "skewed", &ring.racks(), 8).assert_fair(&[&kill], &[leader]);
    for (rack, lock) in ring
        .racks()
        .into_iter()
        .cycle()
        .zip(locks.iter().cycle())
        .take(6)
    {
        assert_eq!(take(rack, lock), Reply::Nil, "{lock} at {rack}");
        let left: u32 = ring.store(rack).ask(&["TTL", lock]).text().parse().unwrap();
        assert!((150..=301).contains(&left), "{lock} at {rack}: {left} s");
    }
}

#[test]
fn ten_thousand_races_of_plain_sets_leave_no_difference() {
    const KEYS: usize = 10_000;
    const BATCH: usize = 50;
    let Some(ring) = start_ring(Shape::TWO_AT_ONE) else {
        return;
    };
    let keys: Vec<String> = (0..KEYS).map(|key| format!("key:{key}")).collect();
    let mut clients = [(ring.client(0), "zero"), (ring.client(1), "one")];
    for batch in keys.chunks(BATCH) {
        thread::scope(|scope| {
            for (client, value) in &mut clients {
                scope.spawn(move || {
                    let sets: Vec<_> = batch.iter().map(|key| ["SET", key, value]).collect();
                    let sets: Vec<&[&str]> = sets.iter().map(|set| &set[..]).collect();
                    assert_eq!(
                        client.pipeline(&sets).unwrap(),
                        vec![Reply::of("OK"); BATCH]
                    );
                });
            }
        });
    }
    ring.wait_until_in_sync();
    ring.wait_until_equal();
    assert_eq!(ring.store(1).ask(&["DBSIZE"]).text(), KEYS.to_string());
}
