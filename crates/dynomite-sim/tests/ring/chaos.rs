//! Tests rings with random faults under a load at `DC_QUORUM`. Mutation tests disable each rule of
//! the replication protocol, to show that the rule is needed.
//!
//! `DYNOMITE_SIM_SEED=7` runs one seed, and `DYNOMITE_SIM_SEED=7..20` runs several.
//! `DYNOMITE_TEST_TRACE=1` prints what happens, and `DYNOMITE_TEST_LONG=1` runs more seeds.

use std::time::Duration;

use dynomite_engine::{Engine, Protection, RunState};
use dynomite_order::Protection as Rule;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::order::{DesiredOrder, OrderRole};
use dynomite_sim::history::{Checker, Mix, check, judge, judge_dc_one};
use dynomite_sim::mutation::Without;
use dynomite_sim::random::Random;
use dynomite_sim::ring::{Freeze, SEVERAL_DATABASES};
use dynomite_sim::time::ms;
use test_tier::seeds;

use crate::audit::Audit;
use crate::load::Load;
use crate::testbed::{Plan, Testbed};

const SEEDS: u64 = 200;
/// Seeds below this number get the usual number of faults. Most higher seeds get three times as
/// many.
const SHORT_SEEDS: u64 = 1000;
const FAULTS: usize = 4;

struct Chaos {
    world: Testbed,
    load: Load,
    /// Whether a fault keeps some node from reaching another node.
    has_silent_node: bool,
}

impl Chaos {
    fn new(seed: u64, without: Option<Protection>) -> Self {
        Self::at(Consistency::DcQuorum, &[0], seed, without)
    }

    fn at(
        level: Consistency,
        databases: &'static [u8],
        seed: u64,
        without: Option<Protection>,
    ) -> Self {
        let mut random = Random::new(!seed);
        let racks = random.choose(&[2, 3, 3, 3, 3, 3, 3, 5]);
        let plan = Plan {
            seed,
            level,
            databases,
            lasting: seed % 3 == 2,
            without: without.map_or(Without::Nothing, Without::Engine),
            tokens: if racks < 5 && random.one_in(8) { 2 } else { 1 },
            delay: ms(random.choose(&[1, 4, 15, 40])),
            skew: Duration::from_mins(random.choose(&[0, 0, 0, 10])),
            ..Plan::racks(racks)
        };
        let mut world = if random.one_in(4) {
            // Isolate one node from the start, so that it misses the first election.
            let mut world = Testbed::starting(plan);
            let node = random.choose(&world.all().collect::<Vec<_>>());
            world.isolate(node);
            world
        } else {
            Testbed::new(plan)
        };
        let mut load = Load::new(&mut world);
        if level == Consistency::DcOne {
            load.add_sequences();
        }
        Self {
            world,
            load,
            has_silent_node: false,
        }
    }

    /// Lets the load run for a random time between two limits, in milliseconds.
    fn pass(&mut self, least: u64, most: u64) {
        let time = ms(least) + self.world.random.millis(most - least);
        self.load.run(&mut self.world, time);
    }

    /// A random node, with a bias towards leaders.
    fn victim(&mut self) -> usize {
        let world = &mut self.world;
        let nodes: Vec<usize> = world.all().collect();
        let node = world.random.choose(&nodes);
        let leader = world.leader(node).filter(|_| world.random.one_in(2));
        leader.unwrap_or(node)
    }

    fn other_replica(&mut self, node: usize) -> usize {
        let others = self.world.replicas(node).filter(|it| *it != node);
        self.world.random.choose(&others.collect::<Vec<_>>())
    }

    /// Whether this node may crash and lose its state, because a majority of the token's replicas
    /// would still have theirs.
    fn may_forget(&self, node: usize) -> bool {
        let world = &self.world;
        let remembers = |it: &usize| {
            *it != node
                && world.state(*it) == Some(RunState::Normal)
                && world.facts(*it).admitted
                && world.keeps_data(*it)
        };
        world.replicas(node).filter(remembers).count() > world.plan.racks / 2
    }

    /// Brings a node back: thaws it, takes it out of standby, or restarts it.
    fn revive(&mut self, node: usize) {
        let world = &mut self.world;
        world.thaw(node);
        match world.state(node) {
            None => world.restart(node),
            Some(RunState::Standby) if world.keeps_data(node) => {
                world.set_state(node, RunState::Normal);
            }
            Some(_) => {}
        }
    }

    fn strike(&mut self) {
        let node = self.victim();
        let other = self.other_replica(node);
        let may_forget = self.may_forget(node);
        let world = &mut self.world;
        let fault = world.random.below(16);
        self.has_silent_node |= matches!(fault, 0..=4 | 6 | 10..=12);
        match fault {
            0 | 1 => world.isolate(node),
            2 => world.separate(node, other),
            3 => world.block(node, other),
            4 => {
                let is_mute = world.random.one_in(2);
                for other in world.all().filter(|it| *it != node) {
                    let (from, to) = if is_mute {
                        (node, other)
                    } else {
                        (other, node)
                    };
                    world.block(from, to);
                }
            }
            5 => {
                world.break_connections(node, other);
                if world.random.one_in(2) {
                    world.break_connections(other, node);
                }
            }
            6 => world.freeze(node),
            7 => world.freeze_store(node),
            8 if may_forget => world.kill(node),
            9 if may_forget
                && world.keeps_data(node)
                && world.nodes[node].freeze() != Freeze::Pod =>
            {
                // Record a failure, because the node's sidecar treats the unexpected standby as a
                // failure of the engine, and replaces the node's data.
                world.note_failure(node);
                world.set_state(node, RunState::Standby);
            }
            10 => self.restart_beside_a_stale_replica(node, other),
            11 | 12 => self.return_during_an_election(node),
            13 if may_forget && world.keeps_data(node) => {
                world.break_connections(node, node);
                // Wait until the engine has noticed that its connection to its store is broken.
                // Until then, `may_forget` would wrongly count this node as having kept its state.
                self.heal();
                self.pass(400, 500);
            }
            14 if may_forget && world.nodes[node].freeze() != Freeze::Pod => self.terminate(node),
            _ => {
                let delay = ms(world.random.choose(&[100, 300, 800]));
                world.say(format!("n{node} > n{other} takes {delay:?}"));
                world.network.slow.insert((node, other), delay);
            }
        }
    }

    /// The engine gets `SIGTERM`, and is killed after a short time in which it may hand over its
    /// leadership.
    fn terminate(&mut self, node: usize) {
        self.world.say(format!("n{node} drains"));
        self.world.with_engine(node, Engine::handle_drain);
        self.pass(0, 200);
        self.world.kill(node);
    }

    /// One replica falls behind. Another replica restarts, and can reach only the stale replica.
    fn restart_beside_a_stale_replica(&mut self, node: usize, stale: usize) {
        self.world.isolate(stale);
        self.pass(100, 400);
        let restarts = self.other_replica(node);
        if self.may_forget(restarts) {
            self.world.kill(restarts);
        }
        self.world.heal_network();
        self.world.isolate(node);
        self.revive(restarts);
        self.pass(1000, 2000);
    }

    /// A node is cut off for about as long as the other replicas need to elect a new leader. When
    /// it returns, it cannot reach that leader.
    fn return_during_an_election(&mut self, node: usize) {
        self.world.isolate(node);
        self.pass(450, 900);
        self.world.heal_network();
        let other = self.other_replica(node);
        let next = self.world.leader(node).filter(|it| *it != node);
        if self.world.random.one_in(2) {
            self.world.isolate(next.unwrap_or(other));
            self.pass(600, 1200);
        } else {
            self.world.separate(node, next.unwrap_or(other));
        }
    }

    fn heal(&mut self) {
        self.has_silent_node = false;
        self.world.heal_network();
        for node in self.world.all() {
            self.revive(node);
        }
    }

    /// Injects random faults under load, and then heals the ring.
    fn play(&mut self) {
        // If the nodes keep their files, wait a second first. A sidecar needs one health check to
        // learn that its node may later resume from those files.
        let least = if self.world.plan.lasting { 1000 } else { 50 };
        self.pass(least, least + 150);
        let is_short = self.world.plan.seed % (10 * SHORT_SEEDS) < SHORT_SEEDS;
        for _ in 0..if is_short { FAULTS } else { 3 * FAULTS } {
            self.strike();
            let longest = self.world.random.choose(&[30, 300, 900, 1800]);
            self.pass(0, longest);
            if !self.world.random.one_in(3) {
                self.heal();
                self.pass(0, 500);
            }
        }
        self.heal();
    }

    /// Injects faults while the ring switches between leaders and the classical (leaderless) mode,
    /// and then heals the ring.
    fn play_with_switches(&mut self) -> Result<Audit, String> {
        let mut audit = Audit::new(&self.world);
        for _ in 0..FAULTS {
            self.strike();
            self.pass(0, 300);
            audit.look(&self.world);
            let is_on = self.world.random.one_in(2);
            self.world.plan.desired = is_on.then_some(DesiredOrder::default());
            audit.note_switch(&self.world, self.has_silent_node)?;
            self.world.say(format!("the order is wanted: {is_on}"));
            for node in self.world.all() {
                self.world.tell_desired(node);
                self.pass(0, 100);
                audit.look(&self.world);
            }
            self.pass(0, 1500);
            audit.look(&self.world);
            if self.world.random.one_in(2) {
                self.heal();
            }
        }
        self.heal();
        Ok(audit)
    }

    fn run_with_switches(&mut self) -> Result<(), String> {
        let audit = self.play_with_switches()?;
        if audit.was_always_ordered() {
            self.recover()?;
            return self.judge();
        }
        let world = &mut self.world;
        let is_classical = |world: &Testbed, node| {
            world.facts(node).role == OrderRole::Classical
                && world.state(node) == Some(RunState::Normal)
                && world.nodes[node].is_primary()
        };
        // Allow 40 s. After missed writes, the engines wait 30 s for an operator, and this ring has
        // no operator.
        let is_done = world.reaches(ms(40_000), |world| match world.plan.desired {
            Some(_) => world.is_in_sync(),
            None => world.all().all(|node| is_classical(world, node)),
        });
        check(is_done, || "the switch does not end".to_owned())?;
        self.await_replies()?;
        // Wait briefly, because a write of the leaderless mode may still be on its way to the last
        // replica.
        let world = &mut self.world;
        world.reaches(ms(2000), |it| audit.judge_owed_writes(it).is_ok());
        audit.judge_owed_writes(world)?;
        if world.plan.desired.is_some() {
            self.copy_leaders()?;
        }
        audit.judge_repeated_writes(&self.world)
    }

    /// Does the operator's part of a switch to leaders: each follower that has started with
    /// different data copies its leader.
    fn copy_leaders(&mut self) -> Result<(), String> {
        let world = &mut self.world;
        let base = |world: &Testbed, node| world.facts(node).position.map(|it| it.base);
        // Visit each node twice, because a copy may change the leader, and the node then needs a
        // second copy.
        for node in world.all().chain(world.all()) {
            world.reaches(ms(10_000), Testbed::is_in_sync);
            if let Some(leader) = world.leader(node)
                && base(world, node) != base(world, leader)
            {
                world.distrust_for(node, leader);
                let has_copied = world.reaches(ms(10_000), Testbed::is_in_sync);
                check(has_copied, || format!("n{node} does not copy its leader"))?;
            }
        }
        let is_equal = world.reaches(ms(2000), |it| it.difference().is_none());
        check(is_equal, || "the stores differ".to_owned())
    }

    fn await_replies(&mut self) -> Result<(), String> {
        let world = &mut self.world;
        let is_answered = |it: &Testbed| it.operations.iter().all(|it| it.reply.is_some());
        check(world.reaches(ms(10_000), is_answered), || {
            let open = world.operations.iter().find(|it| it.reply.is_none());
            format!("no reply: {open:?}")
        })
    }

    /// Waits until every request has a reply, and every replica follows a leader again.
    fn recover(&mut self) -> Result<(), String> {
        self.await_replies()?;
        let world = &mut self.world;
        check(world.reaches(ms(10_000), Testbed::is_in_sync), || {
            "the ring does not recover".to_owned()
        })?;
        self.load.read_all(world)
    }

    /// Checks the replies and the data.
    fn judge(&mut self) -> Result<(), String> {
        let world = &mut self.world;
        let is_equal = world.reaches(ms(2000), |it| it.difference().is_none());
        match world.plan.level {
            Consistency::DcOne => judge_dc_one(world)?,
            _ => judge(world)?,
        }
        check(is_equal, || "the stores differ".to_owned())?;
        check(world.complaints.is_empty(), || world.complaints.join("; "))
    }

    fn run(&mut self) -> Result<(), String> {
        self.play();
        self.recover()?;
        self.judge()
    }
}

#[track_caller]
pub(super) fn expect_none(mut failures: Vec<String>) {
    let count = failures.len();
    failures.truncate(20);
    assert!(count == 0, "{count} failures:\n{}", failures.join("\n\n"));
}

#[test]
fn random_faults_lose_no_acknowledged_write() {
    let mut checker = Checker::from_environment();
    let mut failures = Vec::new();
    let (mut runs, mut sent, mut acknowledged) = (0, 0, 0);
    for seed in seeds(0..SEEDS) {
        let mut chaos = Chaos::new(seed, None);
        let outcome = chaos.run();
        let world = &chaos.world;
        if let Err(fault) = outcome {
            failures.push(format!("seed {seed}: {fault}\n{}", world.report()));
        }
        runs += 1;
        sent += world.operations.len();
        acknowledged += world.sent("").filter(|it| it.is_acknowledged()).count();
        if let Some(checker) = &mut checker {
            checker.add(seed, world);
        }
    }
    failures.extend(checker.iter_mut().flat_map(Checker::check));
    expect_none(failures);
    assert!(
        acknowledged * 2 > sent || runs < 100,
        "{acknowledged} of {sent} requests succeed"
    );
}

#[test]
fn random_faults_at_dc_one_end_in_equal_stores() {
    let failure = |seed| {
        let mut chaos = Chaos::at(Consistency::DcOne, &[0], seed, None);
        // Let diverged nodes make a full copy. A node that has copied a leader without a majority
        // has no log entry in common with another leader, so it can rejoin only by a further copy.
        chaos.world.copies_when_apart = true;
        let fault = chaos.run().err()?;
        Some(format!("seed {seed}: {fault}\n{}", chaos.world.report()))
    };
    // Add seeds that reach two rare cases. In the first, a node is cut off after it has copied a
    // deposed leader's entries. In the second, a node stops after it has missed the first election.
    // In the last, a node accepts writes after it was told to copy.
    let rare = [5560, 4784, 2888, 115_168];
    let seeds = seeds(0..SEEDS).step_by(8).chain(rare);
    expect_none(seeds.filter_map(failure).collect());
}

#[test]
fn random_faults_keep_equal_keys_of_several_databases_apart() {
    let mut checker = Checker::from_environment();
    let mut failures = Vec::new();
    // Add seed 1867, which reaches a rare case. A node reroutes a client's request to another
    // replica, and then gets a late answer from the first replica. In seed 125,007, a leader
    // that is cut off loses its power while it drains.
    for seed in seeds(0..16).chain([1867, 125_007]) {
        let is_quorum = seed % 4 != 3;
        let level = if is_quorum {
            Consistency::DcQuorum
        } else {
            Consistency::DcOne
        };
        let mut chaos = Chaos::at(level, SEVERAL_DATABASES, seed, None);
        chaos.world.copies_when_apart = !is_quorum;
        if let Err(fault) = chaos.run() {
            failures.push(format!("seed {seed}: {fault}\n{}", chaos.world.report()));
        }
        if let Some(checker) = checker.as_mut().filter(|_| is_quorum) {
            checker.add(seed, &chaos.world);
        }
    }
    failures.extend(checker.iter_mut().flat_map(Checker::check));
    expect_none(failures);
}

#[test]
fn random_faults_lose_no_write_that_was_confirmed_on_receipt() {
    let mut checker = Checker::from_environment();
    let mut failures = Vec::new();
    let mut with_receipts = 0;
    for seed in seeds(0..32) {
        let mut chaos = Chaos::new(seed, None);
        chaos.load.set_mix(Mix::infallible());
        chaos.pass(500, 600);
        if let Err(fault) = chaos.run() {
            failures.push(format!("seed {seed}: {fault}\n{}", chaos.world.report()));
        }
        with_receipts += u32::from(chaos.world.confirmed_on_receipt() > 0);
        if let Some(checker) = &mut checker {
            checker.add(seed, &chaos.world);
        }
    }
    failures.extend(checker.iter_mut().flat_map(Checker::check));
    expect_none(failures);

    assert!(with_receipts > 0, "no follower has confirmed on receipt");
}

#[test]
fn random_faults_and_unequal_clocks_make_no_read_of_a_follower_stale() {
    let mut checker = Checker::from_environment();
    let (mut failures, mut in_racks) = (Vec::new(), 0);
    for seed in seeds(1000..1024) {
        let mut chaos = Chaos::new(seed, None);
        // Use small clock offsets, for which the engines do not correct the keys' expiry times.
        for node in chaos.world.all() {
            let offset = chaos.world.random.choose(&[-15, 0, 15, 400]);
            chaos.world.nodes[node].clock_ms += offset;
        }
        chaos.world.plan.skew = chaos.world.plan.skew.max(ms(1));
        if let Err(fault) = chaos.run() {
            failures.push(format!("seed {seed}: {fault}\n{}", chaos.world.report()));
        }
        in_racks += chaos.world.rack_reads();
        if let Some(checker) = &mut checker {
            checker.add(seed, &chaos.world);
        }
    }
    failures.extend(checker.iter_mut().flat_map(Checker::check));
    expect_none(failures);
    assert!(in_racks > 0, "no follower has answered a read");
}

#[test]
fn the_order_begins_and_ends_under_random_faults() {
    let failure = |seed| {
        let mut chaos = Chaos::new(seed, None);
        // Let diverged nodes make a full copy. A replica needs a copy if it misses a switch to the
        // leaderless mode and the switch back.
        chaos.world.copies_when_apart = true;
        let fault = chaos.run_with_switches().err()?;
        Some(format!("seed {seed}: {fault}\n{}", chaos.world.report()))
    };
    // Add seeds that reach two rare cases: the ring becomes leaderless just before a restarted node
    // resumes from its files, and while it does so.
    let found = [1_799_087_063, 1_799_088_791];
    let all = seeds(0..SEEDS).step_by(16).chain(found);
    expect_none(all.filter_map(failure).collect());
}

#[test]
fn a_seed_gives_the_same_run_every_time() {
    let history = |seed| {
        let mut chaos = Chaos::new(seed, None);
        format!("{:?} {:?}", chaos.run(), chaos.world.operations)
    };
    for seed in 0..10 {
        assert!(history(seed) == history(seed), "seed {seed}");
    }
}

/// Asserts that a safeguard of the engine is needed: some seed passes with `protection` and fails
/// without it. The built-in checks must find the failure, and so must the linearizability checker
/// if one is given.
fn expect_needed(protection: Protection, mut checker: Option<Checker>) {
    let mut is_found = false;
    for seed in 0..2 * SHORT_SEEDS {
        let mut chaos = Chaos::new(seed, Some(protection));
        chaos.play();
        // Skip a run in which the ring only stalls, because it has given no wrong answer.
        let Ok(Err(fault)) = chaos.recover().map(|()| chaos.judge()) else {
            continue;
        };
        if Chaos::new(seed, None).run().is_err() {
            continue;
        }
        eprintln!("without {protection:?}, seed {seed}: {fault}");
        is_found = true;
        let Some(checker) = &mut checker else { return };
        checker.add(seed, &chaos.world);
        if !checker.check().is_empty() {
            return;
        }
    }
    assert!(is_found, "no seed fails without {protection:?}");
    panic!("the checker accepts every history without {protection:?}");
}

#[test]
fn the_promise_of_a_vote_is_needed() {
    expect_needed(
        Protection::Order(Rule::Promise),
        Checker::from_environment(),
    );
}

#[test]
fn the_wait_for_a_majority_is_needed() {
    expect_needed(
        Protection::Order(Rule::Majority),
        Checker::from_environment(),
    );
}

#[test]
fn the_comparison_of_positions_in_a_vote_is_needed_in_long_runs() {
    let Some(()) = test_tier::only_long() else {
        return;
    };
    expect_needed(Protection::Order(Rule::Replay), Checker::from_environment());
}

#[test]
fn the_repair_of_a_tail_is_needed() {
    expect_needed(Protection::Order(Rule::Repair), Checker::from_environment());
}

#[test]
fn the_repair_of_a_tail_is_needed_in_other_databases() {
    let run = |seed, without| Chaos::at(Consistency::DcQuorum, &[1, 3], seed, without).run();
    let shows_need = |seed| {
        run(seed, Some(Protection::Order(Rule::Repair))).is_err_and(|it| it == "the stores differ")
            && run(seed, None).is_ok()
    };
    assert!((0..SHORT_SEEDS).any(shows_need));
}

#[test]
fn the_admission_after_a_restart_is_needed() {
    expect_needed(Protection::Order(Rule::Admission), None);
}

#[test]
fn the_detection_of_duplicates_is_needed() {
    expect_needed(Protection::Order(Rule::Duplicates), None);
}
