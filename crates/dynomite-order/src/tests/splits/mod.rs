//! Tests which writes at `DC_ONE` survive when a network partition (a *split*) heals.
//!
//! The clients choose their keys so that it is known which keys can conflict. So the check needs no
//! knowledge of the logs:
//!
//! | keys | written by | after the heal |
//! |---|---|---|
//! | two of each replica | its own client, at any time | exactly what the clients were told |
//! | two of each side | all clients of that side, and by the others once the whole side has returned | the same |
//! | the contested key | all clients | each write at most once, and a record counts each lost write |

mod ring;
mod store;

use std::collections::BTreeSet;

use test_tier::seeds;

use self::ring::{FAILOVER_DURATION_ROUNDS, Link, Ring};
use self::store::{Action, Streams, VERBS, Verb};
use crate::{Protection, identify};

const CONTESTED: u8 = 0;

fn keys_of_replica(index: usize) -> [u8; 2] {
    [10, 20].map(|it| it + u8::try_from(index).unwrap())
}

fn keys_of_side(side: usize) -> [u8; 2] {
    [30, 40].map(|it| it + u8::try_from(side).unwrap())
}

/// Heals the network, and compares the stores and the recorded losses with the answers that the
/// clients got. If a further split interrupts the merging of the sides' writes, the merging is
/// repeated. So a lost write may be counted up to `heals` times.
fn judge(mut ring: Ring, heals: usize) -> Result<(), String> {
    ring.heal();
    if (1..ring.size()).any(|it| ring.streams(it) != ring.streams(0)) {
        return Err("the stores differ".to_owned());
    }
    let (mut told, mut removed, mut failed) = (BTreeSet::new(), BTreeSet::new(), 0);
    for write in ring.writes() {
        match write.told() {
            None if write.keys == [CONTESTED] => failed += 1,
            None => return Err(format!("{write:?} has failed without a conflict")),
            Some(changes) => {
                for it in changes {
                    let is_insert = it.action == Action::Insert;
                    let set = if is_insert { &mut told } else { &mut removed };
                    set.insert((it.key, it.id, it.item));
                }
            }
        }
    }
    let (told, found) = (&told - &removed, elements(ring.streams(0)));
    let recorded = ring.recorded_writes();
    // Exempt the keys of a write that was in flight both at a split and at the heal. Both sides may
    // have executed it and written on top of it, and one result is then discarded. See "With a
    // leader" in `docs/reference/recovery.md`.
    let forked = ring
        .writes()
        .iter()
        .filter(|it| it.changes > 1 && recorded > 0);
    let forked: BTreeSet<_> = forked.flat_map(|it| &it.keys).collect();
    let mut differences = told.symmetric_difference(&found);
    if let Some(element) = differences.find(|it| it.0 != CONTESTED && !forked.contains(&it.0)) {
        let fault = if told.contains(element) {
            "lost"
        } else {
            "never told"
        };
        return Err(format!("key, id and item {element:?} was {fault}"));
    }
    let items = found.iter().filter(|it| it.0 == CONTESTED).map(|it| it.2);
    if items.clone().count() != items.collect::<BTreeSet<_>>().len() {
        return Err("a write has taken effect twice".to_owned());
    }
    let lost = told.difference(&found).count();
    let unrecorded = || format!("{lost} lost, {failed} failed, and {recorded} recorded");
    let least = told
        .difference(&found)
        .filter(|it| it.0 == CONTESTED)
        .count();
    let contested = ring.writes().iter().filter(|it| it.keys == [CONTESTED]);
    let most = heals * (lost + failed) + (heals - 1) * contested.count();
    (least..=most)
        .contains(&recorded)
        .then_some(())
        .ok_or_else(unrecorded)
}

fn elements(streams: &Streams) -> BTreeSet<(u8, u32, u32)> {
    let all = streams.iter();
    all.flat_map(|(key, stream)| stream.iter().map(|(id, item)| (*key, *id, *item)))
        .collect()
}

/// A random scenario in which the network splits and the replicas later reconnect.
struct Scene {
    ring: Ring,
    seed: u64,
    draws: u64,
    /// For each replica, the side of the split that it is on. The next field gives the side whose
    /// keys its client writes.
    sides: Vec<usize>,
    homes: Vec<Option<usize>>,
    has_contest: bool,
}

impl Scene {
    fn draw(&mut self, count: usize) -> usize {
        self.draws += 1;
        usize::try_from(identify(&[self.seed, self.draws]) % count as u64).unwrap()
    }

    fn choose<T: Copy>(&mut self, among: &[T]) -> T {
        among[self.draw(among.len())]
    }

    /// Runs the ring under random writes. With `writes_sides`, clients also write the keys that
    /// belong to their side of the split.
    fn load(&mut self, rounds: u32, writes_sides: bool) {
        for _ in 0..rounds {
            for _ in 0..self.choose(&[0, 0, 0, 1, 1, 2, 6]) {
                let (index, verb) = (self.draw(self.ring.size()), self.choose(&VERBS));
                let keys = match (self.draw(5), self.homes[index]) {
                    (0, _) if self.has_contest => {
                        self.ring.write(index, Verb::Add, &[CONTESTED]);
                        continue;
                    }
                    (1 | 2, Some(side)) if writes_sides => keys_of_side(side),
                    _ => keys_of_replica(index),
                };
                let keys = self.choose(&[&keys[..1], &keys[..1], &keys[1..], &keys]);
                self.ring.write(index, verb, keys);
            }
            self.ring.run(1);
        }
    }

    /// Splits the network. Some links stall shortly before the others, so that entries and requests
    /// are in flight.
    fn cut(&mut self, writes_sides: bool) {
        for _ in 0..self.draw(4) {
            let (from, to) = (self.draw(self.ring.size()), self.draw(self.ring.size()));
            self.ring.stall(from, to);
            self.load(2, writes_sides);
        }
        let across = self.choose(&[Link::Stalled, Link::Broken]);
        self.ring.split(&self.sides, across);
    }

    /// Waits for all answers before a replica changes sides. Otherwise a write in flight could
    /// reach both sides, and cause a conflict on a key that only one side should write.
    fn finish_writes_of_sides(&mut self) {
        let writes = |ring: &Ring| ring.writes().iter().all(|it| it.answer.is_some());
        self.ring.run_until(writes);
        self.load(6, false);
    }

    fn play(ring: Ring, seed: u64) -> Result<(), String> {
        let size = ring.size();
        let mut scene = Self {
            ring,
            seed,
            draws: 0,
            sides: Vec::new(),
            homes: Vec::new(),
            has_contest: seed.is_multiple_of(3),
        };
        let count = scene.choose(&[2, 2, 3]);
        scene.sides = (0..size).map(|_| scene.draw(count)).collect();
        scene.homes = scene.sides.iter().copied().map(Some).collect();
        scene.load(6, true);
        scene.cut(true);
        scene.load(FAILOVER_DURATION_ROUNDS, true);
        let mut heals = 1 + scene.draw(size + 1);
        for _ in 1..heals {
            scene.finish_writes_of_sides();
            scene.move_replica();
        }
        scene.finish_writes_of_sides();
        if scene.draw(2) == 0 {
            // Open the links slowly first, so that the leaders execute requests that were sent
            // before the split.
            scene.ring.split(&scene.sides, Link::Slow);
            scene.load(4, false);
        }
        scene.ring.split(&vec![0; size], Link::Open);
        if scene.draw(2) == 0 {
            // Split the network again while the sides are still merging their writes.
            heals += 1;
            let rounds = scene.choose(&[2, 3, 4, 5, 6, 7, 8, 9, 10, 12]);
            scene.load(rounds, false);
            scene.sides = (0..size).map(|_| scene.draw(2)).collect();
            scene.cut(false);
            let rounds = scene.choose(&[10, 30, 45, FAILOVER_DURATION_ROUNDS]);
            scene.load(rounds, false);
            scene.ring.split(&vec![0; size], Link::Open);
        }
        scene.load(20, false);
        judge(scene.ring, heals)
    }

    /// Moves one replica to another side of the split. If it was the last replica of its side, its
    /// new side takes over the old side's keys.
    fn move_replica(&mut self) {
        let size = self.ring.size();
        let (index, other) = (self.draw(size), self.draw(size));
        let (from, to) = (self.sides[index], self.sides[other]);
        if from == to {
            return;
        }
        self.sides[index] = to;
        if self.sides.contains(&from) {
            self.homes[index] = None;
        }
        let across = self.choose(&[Link::Stalled, Link::Broken]);
        self.ring.split(&self.sides, across);
        self.load(FAILOVER_DURATION_ROUNDS, false);
        if self.homes[index].is_some() {
            self.homes[other] = self.homes[index];
        }
        self.load(10, true);
    }
}

#[test]
fn a_healed_split_loses_only_true_conflicts() {
    for (size, count) in [(2, 30), (3, 80), (4, 50), (5, 80)] {
        let ring = Ring::new(size, None);
        // Add seeds in which a later merge loses a value that an earlier merge has restored.
        for seed in seeds(0..count).chain([86_048, 97_530, 105_506]) {
            let verdict = Scene::play(ring.clone(), seed);
            assert_eq!(verdict, Ok(()), "{size} replicas, seed {seed}");
        }
    }
}

/// Cuts off a follower while its request is in flight to the leader. The follower executes that
/// request and 20 more on its own. Only then does the first request reach the leader.
fn request_in_flight(verb: Verb, without: Option<Protection>) -> Ring {
    let mut ring = Ring::new(3, without);
    for _ in 0..7 {
        ring.ask(0, Verb::Push, &[1]);
    }
    ring.run(4);
    ring.stall(2, 0);
    ring.stall(0, 2);
    ring.write(2, verb, &[1]);
    ring.run(2);
    ring.split(&[0, 0, 1], Link::Stalled);
    for _ in 0..20 {
        ring.ask(2, Verb::Add, &[1]);
    }
    let before = ring.streams(0).clone();
    ring.split(&[0, 0, 1], Link::Slow);
    ring.run_until(|it| *it.streams(0) != before);
    ring
}

#[test]
fn a_request_that_the_leader_executes_late_keeps_the_result_that_its_client_was_told() {
    for (verb, count) in [(Verb::Add, 28), (Verb::Push, 28), (Verb::Take, 26)] {
        let mut ring = request_in_flight(verb, None);
        ring.heal();
        assert_eq!(ring.streams(0)[&1].len(), count, "{verb:?}");
        assert_eq!(judge(ring, 1), Ok(()), "{verb:?}");
    }
    let unprotected = request_in_flight(Verb::Add, Some(Protection::SharedRequests));
    assert!(judge(unprotected, 1).is_err());
}

#[test]
fn the_writes_of_a_leader_and_its_follower_stay_in_order_whichever_returns_first() {
    for returned in [[0, 0, 0, 0, 0], [0, 1, 0, 0, 0], [1, 0, 0, 0, 0]] {
        let mut ring = Ring::new(5, None);
        ring.split(&[1, 1, 0, 0, 0], Link::Broken);
        for turn in 0..20 {
            ring.ask(turn % 2, Verb::Push, &[1]);
        }
        ring.run(FAILOVER_DURATION_ROUNDS);
        ring.split(&returned, Link::Broken);
        ring.run(FAILOVER_DURATION_ROUNDS);
        // Either of the two replicas must be able to pass on all writes, because the other may
        // stop.
        assert!(ring.streams(2)[&1].values().copied().eq(0..20));
        assert_eq!(judge(ring, 1), Ok(()));
    }
}

#[test]
fn the_writes_in_a_deposed_leaders_elected_entries_are_awaited() {
    let mut ring = Ring::new(3, None);
    ring.split(&[1, 0, 0], Link::Broken);
    ring.ask(0, Verb::Push, &[1]);
    ring.run(FAILOVER_DURATION_ROUNDS);
    ring.split(&[0; 3], Link::Open);
    while !ring.streams(1).contains_key(&1) {
        assert!(ring.facts(1).awaits_writes);
        ring.run(1);
    }
    ring.heal();
    ring.run(4);
    assert!((0..3).all(|it| !ring.facts(it).awaits_writes));
}

/// A replica must not report that it is in sync before its own writes are merged, because the
/// operator may then stop its node.
#[test]
fn a_replica_that_has_led_alone_is_in_step_only_after_its_merge() {
    for alone in 0..3 {
        let mut ring = Ring::new(3, None);
        ring.split(&[0, 1, 2].map(|it| usize::from(it == alone)), Link::Broken);
        ring.ask(alone, Verb::Push, &[1]);
        ring.run(FAILOVER_DURATION_ROUNDS);
        ring.split(&[0; 3], Link::Open);
        ring.run_until(|it| it.facts(alone).is_in_step());
        assert!(ring.streams((alone + 1) % 3).contains_key(&1), "{alone}");
        assert_eq!(ring.facts(alone).lone_writes, None);
    }
}
