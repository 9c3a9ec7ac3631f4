//! Tests three linked datacenters of real replicas under random faults, planned switchovers of the
//! home, and forced promotions.

use std::collections::VecDeque;

use dynomite_protocol::home::{DesiredHome, HomeFacts, HomeRole};

use super::judge::{Judge, Violation, require};
use super::world::{FAILOVER_DURATION_ROUNDS, Fault, World};
use super::{chosen, is_long, seeds};
use crate::{CallerId, Message, Output, Protection};

const NAMES: [&str; 3] = ["east", "west", "south"];

/// The index of a datacenter, and the index of a replica in it.
type Place = (usize, usize);

#[derive(Debug, Clone, Copy)]
enum Trouble {
    Local(usize, Fault),
    /// Holds back all messages between one datacenter and the others, until those connections time
    /// out.
    Partition(usize),
    /// One replica loses its connections to other datacenters, and the messages in flight on them.
    Unplug(Place),
    Mend,
    /// A planned switchover that makes this datacenter the home. Each replica gets the new settings
    /// at a different time.
    Switch(usize),
    Force(usize),
}

#[derive(Clone)]
struct Channel {
    id: CallerId,
    /// The two ends of this connection between datacenters. Each has the replica, the number of its
    /// process start, and the messages in flight to it.
    ends: [(Place, u64, VecDeque<Message>); 2],
    is_up: bool,
}

#[derive(Clone)]
struct Globe {
    sides: Vec<World>,
    judge: Judge,
    channels: Vec<Channel>,
    partitioned: Vec<usize>,
    unplugged: Vec<Place>,
    desired_values: VecDeque<(Place, DesiredHome)>,
    /// The datacenter that was last asked to be the home, and the home's epoch (generation number)
    /// in that request.
    home: (usize, u16),
    forced: [bool; 3],
    round: u64,
    copies: u32,
}

impl Globe {
    /// Creates three independent rings, and then configures the first ring as the home of all
    /// three.
    fn new(racks: [usize; 3], has_volumes: bool, without: Option<Protection>) -> Self {
        let mut globe = Self::without_home(racks, has_volumes, without);
        globe.name_first_home(&globe.places());
        globe.recover().unwrap();
        (globe.judge, globe.copies) = (globe.judge.next(), 0);
        globe
    }

    fn without_home(racks: [usize; 3], has_volumes: bool, without: Option<Protection>) -> Self {
        let sides = NAMES
            .into_iter()
            .zip(racks)
            .zip(0..)
            .map(|((name, size), index)| {
                World::of_datacenter(name, 1000 * index, size, has_volumes, without)
            });
        let mut globe = Self {
            sides: sides.collect(),
            judge: Judge::default(),
            channels: Vec::new(),
            partitioned: Vec::new(),
            unplugged: Vec::new(),
            desired_values: VecDeque::new(),
            home: (0, 1),
            forced: [false; 3],
            round: 0,
            copies: 0,
        };
        for a in globe.places() {
            for b in globe.places().into_iter().filter(|b| b.0 > a.0) {
                let id = CallerId(100 + globe.channels.len() as u64);
                globe.channels.push(Channel {
                    id,
                    ends: [a, b].map(|it| (it, 0, VecDeque::new())),
                    is_up: false,
                });
            }
        }
        globe.judge.allow_forks();
        globe
    }

    fn name_first_home(&mut self, places: &[Place]) {
        for &(side, index) in places {
            self.sides[side].name_home(index, DesiredHome::new(NAMES[0], 1, false));
        }
    }

    fn places(&self) -> Vec<Place> {
        (0..3)
            .flat_map(|side| (0..self.sides[side].size()).map(move |index| (side, index)))
            .collect()
    }

    fn facts(&self, (side, index): Place) -> HomeFacts {
        self.sides[side].facts(index).home.unwrap()
    }

    fn troubles(&self, forces: bool) -> Vec<Trouble> {
        let mut troubles: Vec<_> = self
            .places()
            .into_iter()
            .flat_map(|it| [Trouble::Unplug(it); 3])
            .collect();
        for (side, world) in self.sides.iter().enumerate() {
            let faults = world.faults_with_stops().into_iter();
            troubles.extend(faults.map(|it| Trouble::Local(side, it)));
            troubles.extend([Trouble::Partition(side), Trouble::Mend].repeat(5));
            troubles.extend([Trouble::Switch(side); 16]);
            troubles.extend([Trouble::Force(side)].repeat(8 * usize::from(forces)));
        }
        troubles
    }

    fn inject(&mut self, trouble: Trouble) {
        match trouble {
            Trouble::Local(side, fault) => self.sides[side].inject(fault),
            Trouble::Partition(side) => self.partitioned.push(side),
            Trouble::Unplug(place) => self.unplugged.push(place),
            Trouble::Mend => (self.partitioned, self.unplugged) = (Vec::new(), Vec::new()),
            Trouble::Switch(side) | Trouble::Force(side) => {
                // Keep the force flag of a datacenter once it is set, because a forced promotion
                // gets stuck if the flag is withdrawn half-way.
                self.forced[side] |= matches!(trouble, Trouble::Force(_));
                let is_forced = self.forced[side];
                if is_forced {
                    self.judge.allow_forks();
                }
                self.home = (side, self.home.1 + 1);
                let desired = DesiredHome::new(NAMES[side], self.home.1, is_forced).unwrap();
                self.desired_values
                    .extend((0..self.sides[side].size()).map(|index| ((side, index), desired)));
            }
        }
    }

    fn load(&mut self, side: usize) {
        self.sides[side].judged_by(&mut self.judge, World::load);
    }

    fn run(&mut self, rounds: u32) -> Result<(), Violation> {
        for _ in 0..rounds {
            self.round += 1;
            if let Some(((side, index), desired)) = self.desired_values.pop_front() {
                self.sides[side].name_home(index, Some(desired));
            }
            (0..self.channels.len()).for_each(|at| self.carry(at));
            for side in 0..3 {
                self.sides[side].judged_by(&mut self.judge, |world| world.run(1))?;
                for output in self.sides[side].take_remote_outputs() {
                    self.send(side, output);
                }
            }
            if self.round.is_multiple_of(16) {
                self.places()
                    .into_iter()
                    .for_each(|it| self.copy_home_if_needed(it));
            }
        }
        Ok(())
    }

    fn send(&mut self, from: usize, output: Output) {
        let (Output::Relay(id, _) | Output::HangUp(id)) = output else {
            return;
        };
        let Some(channel) = self.channels.iter_mut().find(|it| it.id == id && it.is_up) else {
            return;
        };
        let (_, incarnation, messages) =
            &mut channel.ends[usize::from(channel.ends[0].0.0 == from)];
        match output {
            Output::Relay(_, message) => messages.push_back(message),
            _ => *incarnation = 0,
        }
    }

    /// Simulates the sidecars and the network for one connection between two datacenters.
    fn carry(&mut self, at: usize) {
        let Channel { id, ends, is_up } = &mut self.channels[at];
        let is_plugged = ends.iter().all(|it| !self.unplugged.contains(&it.0));
        let flows = ends.iter().all(|it| !self.partitioned.contains(&it.0.0));
        let is_intact = ends
            .iter()
            .all(|((side, index), start, _)| self.sides[*side].replica(*index).id() == *start);
        let was_up = *is_up;
        *is_up = is_plugged && if was_up { is_intact } else { flows };
        id.0 += 100 * u64::from(*is_up && !was_up);
        let names = [ends[1].0.0, ends[0].0.0].map(|it| NAMES[it]);
        for (((side, index), start, messages), name) in ends.iter_mut().zip(names) {
            let runs = flows && !self.sides[*side].is_frozen(*index);
            let replica = self.sides[*side].replica(*index);
            match (was_up, *is_up) {
                (false, true) => {
                    (*start, *messages) = (replica.id(), VecDeque::new());
                    replica.open_channel(*id, name);
                }
                (true, false) => replica.close_channel(*id),
                (true, true) if runs => {
                    for message in messages.drain(..) {
                        replica.note_bytes(*id);
                        replica.receive(*id, message);
                    }
                }
                _ => {}
            }
        }
    }

    fn copy_home_if_needed(&mut self, place @ (side, index): Place) {
        if !self.sides[side].needs_copy(index) || !self.facts(place).follows() {
            return;
        }
        let is_home = |it: &Place| {
            !self.facts(*it).follows() && self.facts(*it).epoch >= self.facts(place).epoch
        };
        let mut donors = self.places().into_iter().filter(is_home);
        if let Some(copy) = donors.find_map(|(side, index)| self.sides[side].copy_of(index)) {
            self.sides[side].load_copy(index, copy);
            self.copies += 1;
        }
    }

    fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<(), Violation> {
        let limit = self.round + u64::from(15 * FAILOVER_DURATION_ROUNDS);
        while !is_done(self) {
            require(self.round < limit, Violation::NoRecovery)?;
            self.run(4)?;
        }
        Ok(())
    }

    /// Ends all faults. Then checks that the datacenter that was last configured as the home is the
    /// home, and that each datacenter serves a quorum read.
    fn recover(&mut self) -> Result<(), Violation> {
        self.inject(Trouble::Mend);
        self.sides
            .iter_mut()
            .for_each(|it| it.inject(Fault::MendAll));
        self.run(FAILOVER_DURATION_ROUNDS / 4)?;
        self.run_until(|globe| {
            globe.places().into_iter().all(|place @ (side, index)| {
                let (facts, first) = (globe.sides[side].facts(index), globe.sides[0].facts(0));
                let role = if side == globe.home.0 {
                    HomeRole::Home
                } else {
                    HomeRole::Following
                };
                facts.majority
                    && globe.facts(place).role == role
                    && facts.position.map(|it| it.entry()) == first.position.map(|it| it.entry())
            })
        })?;
        for side in 0..3 {
            let id = self.sides[side].judged_by(&mut self.judge, |it| it.submit(0, false, true));
            self.run_until(|globe| globe.judge.has_succeeded(id))?;
        }
        Ok(())
    }

    fn play(mut self, schedule: &[(Trouble, u32)]) -> Result<(), Violation> {
        for (step, &(trouble, rounds)) in schedule.iter().enumerate() {
            self.inject(trouble);
            self.load(step % 3);
            self.run(rounds / 2)?;
            self.load((step + 1) % 3);
            self.run(rounds.div_ceil(2))?;
        }
        self.recover()
    }
}

fn play_seeds(forces: bool) {
    for (racks, has_volumes) in [([3, 3, 1], true), ([3, 3, 3], false), ([5, 2, 3], true)] {
        let globe = Globe::new(racks, has_volumes, None);
        // Add a seed in which the next home loses its only replica that has read the seal.
        for seed in seeds(0..50).chain([102_032]) {
            let schedule = chosen(&globe.troubles(forces), seed);
            assert_eq!(
                globe.clone().play(&schedule),
                Ok(()),
                "{racks:?}, seed {seed}: {schedule:?}"
            );
        }
    }
}

#[test]
fn requests_stay_linearizable_through_faults_and_switchovers() {
    play_seeds(false);
}

#[test]
fn forced_promotions_end_with_one_home_and_equal_stores() {
    play_seeds(true);
}

/// The new home commits its first entry, but then another datacenter is promoted by force, which
/// voids that entry. The entry is still in the replication backlog when its datacenter becomes the
/// home again.
#[test]
fn a_reader_leaves_a_source_whose_backlog_has_void_entries() -> Result<(), Violation> {
    use Trouble::{Force, Local, Switch};
    Globe::new([3, 3, 1], true, None).play(&[
        (Switch(1), 25),
        (Force(0), 3),
        (Local(2, Fault::Freeze(0)), 25),
        (Switch(1), 48),
    ])
}

/// All replicas of the last home are copies without request ids. A recent copy leads and holds a
/// reader's retry, and then hands over to the oldest copy, whose wait has just ended.
#[test]
fn a_copy_passes_on_no_retry_that_the_next_leader_cannot_recognise() -> Result<(), Violation> {
    use Trouble::{Force, Local, Switch};
    Globe::new([5, 2, 3], true, None).play(&[
        (Switch(2), 3),
        (Force(1), 5),
        (Local(2, Fault::CrashStore(1)), 5),
        (Local(1, Fault::Isolate(1)), 22),
        (Force(2), 80),
        (Switch(2), 2),
    ])
}

#[test]
fn a_switchover_fails_no_request_and_copies_nothing() -> Result<(), Violation> {
    let mut globe = Globe::new([3, 3, 1], true, None);
    for heir in [1, 2, 0] {
        globe.inject(Trouble::Switch(heir));
        for step in 0..8 {
            globe.load(step % 3);
            globe.run(4)?;
        }
        globe.recover()?;
    }
    assert_eq!((globe.judge.open_requests(), globe.copies), (0, 0));
    Ok(())
}

/// No replica may ask for a full copy even briefly, because the operator would at once take its
/// node out of the Service.
#[test]
fn no_reader_asks_for_a_copy_at_any_step_of_a_handover_in_the_home() -> Result<(), Violation> {
    let calm = Globe::new([3, 3, 1], true, None);
    let leader = (0..3).find(|it| calm.sides[0].is_leader(*it)).unwrap();
    // Slow down the other stores from each round in turn, because a real store takes some time to
    // become the new leader's primary.
    for slow_from in 0..12 {
        let mut globe = calm.clone();
        globe.inject(Trouble::Local(0, Fault::Stop(leader)));
        for round in 0..FAILOVER_DURATION_ROUNDS {
            for index in calm.sides[0].others(leader) {
                if round == slow_from {
                    globe.inject(Trouble::Local(0, Fault::FreezeStore(index)));
                } else if round == slow_from + 8 {
                    globe.inject(Trouble::Local(0, Fault::Mend(index, leader)));
                }
            }
            globe.run(1)?;
            for (side, index) in globe.places().into_iter().filter(|it| it.0 > 0) {
                assert!(
                    !globe.sides[side].needs_copy(index),
                    "{slow_from}, round {round}"
                );
            }
        }
    }
    Ok(())
}

#[test]
fn rejected_effects_cost_no_datacenter_a_copy() -> Result<(), Violation> {
    let mut globe = Globe::new([3, 3, 1], true, None);
    // The home's leader writes a faulty entry, and then an entry that repairs the key. Other
    // datacenters must get both together, even if they read them from a replication backlog after a
    // partition.
    for trouble in [Trouble::Mend, Trouble::Partition(1)] {
        globe.inject(trouble);
        globe.inject(Trouble::Local(0, Fault::LoseKey));
        globe.load(0);
        globe.run(3 * FAILOVER_DURATION_ROUNDS)?;
        globe.recover()?;
    }
    assert_eq!(globe.sides[0].repairs_and_copies(), (4, 0));
    assert_eq!(globe.sides[1].repairs_and_copies(), (0, 0));

    globe.inject(Trouble::Local(1, Fault::Abort(0)));
    globe.load(1);
    globe.recover()?;
    assert_eq!(globe.sides[1].repairs_and_copies(), (1, 0));
    assert_eq!((globe.judge.open_requests(), globe.copies), (0, 0));
    Ok(())
}

#[test]
fn an_effect_that_is_rejected_at_any_step_of_a_switchover_costs_no_copy() {
    let calm = Globe::new([3, 3, 1], false, None);
    for rounds in 0..12 {
        let mut globe = calm.clone();
        globe.inject(Trouble::Switch(1));
        globe.run(rounds).unwrap();
        globe.inject(Trouble::Local(0, Fault::LoseKey));
        globe.load(0);
        assert_eq!((globe.recover(), globe.copies), (Ok(()), 0), "{rounds}");
    }
    // Also try a schedule in which the next home would hold its election before its stores have
    // rejected the faulty entry.
    let schedule = [
        (Trouble::Local(1, Fault::Stop(2)), 8),
        (Trouble::Switch(1), 2),
        (Trouble::Local(0, Fault::LoseKey), 22),
    ];
    assert_eq!(calm.play(&schedule), Ok(()));
}

#[test]
fn an_heir_whose_slow_stores_reject_the_last_effect_copies_the_former_home() -> Result<(), Violation>
{
    let mut globe = Globe::new([3, 3, 1], false, None);
    globe.inject(Trouble::Local(1, Fault::Stop(2)));
    globe.run(8)?;
    globe.inject(Trouble::Switch(1));
    for index in 0..3 {
        globe.inject(Trouble::Local(1, Fault::Abort(index)));
        globe.inject(Trouble::Local(1, Fault::FreezeStore(index)));
    }
    globe.load(0);
    globe.run(30)?;
    globe.recover()?;
    assert_eq!(globe.copies, 3);
    Ok(())
}

#[test]
fn an_heir_that_copies_the_sealed_home_fails_no_write() -> Result<(), Violation> {
    let mut globe = Globe::new([3, 3, 1], false, None);
    globe.inject(Trouble::Switch(1));
    while (0..3).all(|index| globe.facts((0, index)).role == HomeRole::Home) {
        globe.run(1)?;
    }
    globe.inject(Trouble::Partition(1));
    globe.run(FAILOVER_DURATION_ROUNDS)?;
    for index in 0..3 {
        assert_eq!(globe.facts((1, index)).role, HomeRole::TakingOver);
        let copy = globe.sides[0].copy_of(index).unwrap();
        globe.sides[1].load_copy(index, copy);
    }
    globe.inject(Trouble::Mend);
    globe.run_until(|it| it.facts((1, 0)).role == HomeRole::Home)?;
    let id = globe.sides[1].judged_by(&mut globe.judge, |it| it.submit(0, true, true));
    globe.run_until(|it| it.judge.has_succeeded(id))
}

/// A replica in another datacenter loses its connections to the home before it gets the entry that
/// repairs its damaged key. So it also misses the *seal*, the entry that ends the old home's log.
#[test]
fn a_damaged_reader_recovers_when_its_datacenter_becomes_the_home() -> Result<(), Violation> {
    use Trouble::{Local, Mend, Partition, Switch, Unplug};
    Globe::new([3, 3, 1], false, None).play(&[
        (Partition(1), 2),
        (Local(1, Fault::Abort(2)), 3),
        (Mend, 2),
        (Unplug((1, 2)), 8),
        (Switch(1), 25),
    ])
}

#[test]
fn a_leader_that_was_frozen_in_a_repair_soon_repairs_again() -> Result<(), Violation> {
    use Trouble::{Local, Switch, Unplug};
    Globe::new([3, 3, 1], false, None).play(&[
        (Local(1, Fault::LoseKey), 2),
        (Switch(2), 8),
        (Local(1, Fault::Freeze(0)), 82),
        (Unplug((1, 1)), 3),
        (Local(1, Fault::Abort(2)), 3),
        (Local(2, Fault::Freeze(0)), 130),
        (Local(1, Fault::Abort(2)), 22),
    ])
}

/// In the next home, only one replica has read the old home's final entry, and that replica loses
/// its store. So the other replica must read the entry from the old home.
#[test]
fn a_lagging_heir_does_not_wait_for_a_source_that_has_restarted() -> Result<(), Violation> {
    use Trouble::{Local, Switch, Unplug};
    Globe::new([5, 2, 3], true, None).play(&[
        (Unplug((1, 0)), 3),
        (Switch(1), 25),
        (Local(1, Fault::CrashStore(1)), 8),
        (Local(0, Fault::Stop(0)), 32),
    ])
}

#[test]
fn rejected_effects_lose_no_write_through_faults_and_switchovers() {
    let globe = Globe::new([3, 3, 1], false, None);
    let mut troubles = globe.troubles(false);
    for (side, index) in globe.places() {
        let faults = [Fault::LoseKey, Fault::Abort(index)];
        troubles.extend(faults.map(|it| Trouble::Local(side, it)).repeat(6));
    }
    for seed in seeds(0..50) {
        let schedule = chosen(&troubles, seed);
        assert_eq!(
            globe.clone().play(&schedule),
            Ok(()),
            "seed {seed}: {schedule:?}"
        );
    }
}

#[test]
fn a_switchover_needs_only_a_majority_of_each_side() -> Result<(), Violation> {
    let mut globe = Globe::new([3, 3, 1], false, None);
    globe.inject(Trouble::Local(0, Fault::Freeze(0)));
    globe.inject(Trouble::Local(1, Fault::Freeze(0)));
    globe.inject(Trouble::Switch(1));
    globe.run_until(|it| it.facts((0, 1)).follows() && it.sides[0].facts(1).majority)
}

#[test]
fn a_switchover_waits_while_it_would_cut_a_datacenter_off() -> Result<(), Violation> {
    let mut globe = Globe::new([3, 3, 1], true, None);
    let mut unlinked: Vec<_> = globe
        .channels
        .extract_if(.., |it| it.ends[0].0.0 == 1)
        .collect();
    globe.run(3 * FAILOVER_DURATION_ROUNDS)?;
    globe.inject(Trouble::Switch(1));
    globe.run(FAILOVER_DURATION_ROUNDS)?;
    assert_eq!(globe.facts((0, 0)).role, HomeRole::Home);
    assert!(globe.facts((1, 0)).misses_datacenter);
    for channel in &mut unlinked {
        channel.is_up = false;
    }
    globe.channels.extend(unlinked);
    globe.recover()
}

/// A ring that joins its first home, while one of its replicas has not got the new settings.
fn join_without(late: Place) -> Result<Globe, Violation> {
    let mut globe = Globe::without_home([3, 3, 1], true, None);
    let mut others = globe.places();
    others.retain(|it| *it != late);
    globe.name_first_home(&others);
    globe.run(3 * FAILOVER_DURATION_ROUNDS)?;
    Ok(globe)
}

/// An entry of the home's epoch would make the log look as if it had the home's data.
#[test]
fn a_replica_with_late_settings_is_not_elected_in_the_epoch_of_the_home() -> Result<(), Violation> {
    for late in (0..3).map(|index| (1, index)) {
        let mut globe = join_without(late)?;
        let at = globe.sides[1].facts(late.1).position.unwrap();
        assert!(!at.elected.term.epoch().is_named(), "{late:?}: {at:?}");
        globe.name_first_home(&[late]);
        globe.recover()?;
    }
    Ok(())
}

#[test]
fn a_replica_that_missed_a_cancelled_join_can_still_be_elected() -> Result<(), Violation> {
    for late in 0..3 {
        let mut globe = join_without((1, late))?;
        (0..3).for_each(|index| globe.sides[1].name_home(index, None));
        globe.inject(Trouble::Local(1, Fault::Isolate((late + 1) % 3)));
        globe.run_until(|globe| globe.sides[1].facts(late).majority)?;
    }
    Ok(())
}

#[test]
fn a_deposed_home_counts_the_writes_that_it_did_not_deliver() -> Result<(), Violation> {
    let mut globe = Globe::new([3, 3, 1], true, None);
    globe.load(0);
    globe.recover()?;
    let arrived = globe.facts((0, 0)).last_write_at;
    globe.inject(Trouble::Partition(0));
    globe.load(0);
    globe.run(3 * FAILOVER_DURATION_ROUNDS)?;
    assert_eq!(globe.facts((1, 0)).last_write_at, arrived);
    let lag = globe.facts((0, 0)).remotes[0].lag.unwrap();
    assert_eq!((lag.writes, lag.millis / 1000), (6, 5));
    assert!(lag.overflow_seconds > Some(60));

    globe.inject(Trouble::Force(1));
    globe.run(FAILOVER_DURATION_ROUNDS)?;
    globe.load(1);
    globe.recover()?;
    let facts = globe.facts((0, 0));
    assert_eq!(facts.undelivered, Some((facts.epoch, 6)));
    Ok(())
}

#[test]
fn a_promoted_side_counts_its_writes_when_the_old_home_outbids_it() -> Result<(), Violation> {
    let mut globe = Globe::new([3, 3, 1], true, None);
    globe.inject(Trouble::Partition(0));
    globe.inject(Trouble::Force(1));
    globe.run(3 * FAILOVER_DURATION_ROUNDS)?;
    globe.load(0);
    globe.load(1);
    globe.run(FAILOVER_DURATION_ROUNDS)?;
    globe.inject(Trouble::Force(0));
    globe.run(FAILOVER_DURATION_ROUNDS)?;
    globe.recover()?;
    let facts = globe.facts((1, 0));
    assert_eq!(facts.undelivered, Some((facts.epoch, 6)));
    Ok(())
}

/// Schedules that inject each pair of faults at each step of a switchover of the home.
fn handovers_in_trouble() -> impl Iterator<Item = Vec<(Trouble, u32)>> {
    let pairs = (0..3).flat_map(|index| {
        let lose = |side| Trouble::Local(side, Fault::Isolate(index));
        [
            vec![Trouble::Partition(0), lose(0)],
            vec![Trouble::Unplug((0, index)), lose(0)],
            vec![Trouble::Unplug((1, index)), lose(1)],
            vec![
                Trouble::Unplug((1, (index + 1) % 3)),
                Trouble::Unplug((1, (index + 2) % 3)),
                lose(1),
            ],
        ]
    });
    pairs.flat_map(|troubles| {
        let times = (1..24)
            .step_by(if is_long() { 1 } else { 3 })
            .flat_map(|first| [0, 6, 12, 18].map(|second| (first, second)));
        times.map(move |(first, second)| {
            let mut schedule = vec![(Trouble::Switch(1), first)];
            schedule.extend(troubles.iter().map(|it| (*it, 0)));
            schedule[troubles.len() - 1].1 = second;
            schedule.extend([(Trouble::Partition(2), FAILOVER_DURATION_ROUNDS); 3]);
            schedule
        })
    })
}

#[test]
fn each_protection_of_a_handover_is_needed() {
    for without in [None, Some(Protection::Heir), Some(Protection::Seal)] {
        let mut globe = Globe::new([3, 3, 1], true, without);
        globe.run(FAILOVER_DURATION_ROUNDS).unwrap();
        let mut failures =
            handovers_in_trouble().filter_map(|it| Some((globe.clone().play(&it).err()?, it)));
        let found = failures.find(|it| without.is_none() || it.0 != Violation::NoRecovery);
        assert_eq!(
            found.is_some(),
            without.is_some(),
            "without {without:?}: {found:?}"
        );
    }
}
