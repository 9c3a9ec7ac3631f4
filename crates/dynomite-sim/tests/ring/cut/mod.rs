//! Tests warm-ups in the classical (leaderless) mode, with real engines and sidecar state machines
//! under random faults. In this mode, each write has a number, so that replicas can tell which
//! writes they are missing. The *cutover* from a donor's copy to live writes must lose and repeat
//! no write.
//!
//! These conditions are checked at the end, when all faults are healed and the ring is idle:
//!
//! * two replicas have the same data if, by their write numbers, neither is missing a write of the other;
//! * replicas with the same data report no missing writes (unless a store's outcome was in doubt);
//! * nothing was appended twice to any list or string;
//! * after a cutover, there is no gap between the copy and the writes that were buffered meanwhile.
//!
//! A separate test disables the engine's safeguards one at a time, to show that each is needed.

mod load;

use std::collections::BTreeSet;
use std::time::Duration;

use dynomite_engine::Protection::{CopiedNumbers, Coverage, Given, LateNumbers, LostWrites};
use dynomite_engine::RunState;
use dynomite_lifecycle::ProcessName;
use dynomite_protocol::consistency::Consistency;
use dynomite_sim::mutation::Without;
use dynomite_sim::random::Random;
use dynomite_sim::ring::{Commit, Node};
use dynomite_sim::store::{Keys, Value};
use dynomite_sim::time::ms;
use test_tier::seeds;

use self::load::{Client, Troubles, heal};
use crate::testbed::{Plan, Testbed};

/// The number of nodes in a rack. The test examines the token of each rack's node 0.
const PER_RACK: usize = 2;
const NODES: usize = 3 * PER_RACK;

/// The interval at which clients write and faults are injected.
const STEP_INTERVAL: Duration = Duration::from_millis(5);
/// How long clients write while faults are injected.
const FAULT_DURATION: Duration = Duration::from_millis(700);
/// The longest time for a write that waits for no node, if the network is fast.
const MAX_UNBLOCKED_LATENCY: Duration = Duration::from_millis(20);
/// The time until every node has noticed that another node is down, or until a node has reconnected
/// to its store.
const DETECTION_DELAY: Duration = Duration::from_millis(350);
/// The timeout for the warm-up to finish and the ring to become idle.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

/// The parameters of a run.
#[derive(Debug, Clone, Copy, Default)]
struct Setup {
    /// The node to warm up.
    newcomer: Option<usize>,
    /// The node to warm up a second time, after it has served.
    again: Option<usize>,
    /// The faults to inject; `None` picks them at random.
    troubles: Option<Troubles>,
    /// The safeguard that a mutation test disables in this run.
    without: Without,
    /// Whether the run measures latencies. Writes then need a quorum, and every message takes a
    /// millisecond. So a slow write must have waited for some node.
    is_timed: bool,
}

/// The result of one run.
#[derive(Debug, Default)]
struct Run {
    wrong: Vec<String>,
    applied: usize,
    dropped: usize,
    attempts: usize,
    lacking: u64,
}

/// One run of a ring, from its start to the final checks.
struct Life {
    world: Testbed,
    /// The nodes that were warmed up, in order. The last is the node that the test currently
    /// examines.
    newcomers: Vec<usize>,
    /// The time at which the node to warm up starts; `None` once it has started.
    starts_at: Option<Duration>,
    /// The requests that were sent while a node was buffering live writes for the end of its
    /// warm-up.
    during_holds: Vec<usize>,
    hold: Duration,
    longest_hold: Duration,
    clients: Vec<Client>,
    troubles: Troubles,
    overwrites: bool,
}

impl Life {
    fn new(seed: u64, setup: &Setup) -> Self {
        let mut random = Random::new(!seed);
        let (level, delay, slow_ways) = if setup.is_timed {
            (Consistency::DcQuorum, 1, 0)
        } else {
            (
                Consistency::DcOne,
                random.choose(&[1, 4, 15]),
                random.below(4),
            )
        };
        let mut world = Testbed::new(Plan {
            seed,
            level,
            tokens: PER_RACK,
            desired: None,
            delay: ms(delay),
            timeout: ms(600),
            without: setup.without,
            ..Plan::racks(3)
        });
        world.pace.command = random.choose(&[2, 10, 40]);
        let slow = ms(random.choose(&[40, 120, 250]));
        let mut nodes: Vec<usize> = world.all().collect();
        for _ in 0..slow_ways {
            random.shuffle(&mut nodes);
            world.network.slow.insert((nodes[0], nodes[1]), slow);
        }
        let now = world.now;
        let any = Troubles::any(&mut world.random, setup.newcomer);
        let troubles = setup.troubles.unwrap_or(any);
        let clients = (0..NODES)
            .map(|node| {
                let at = now + Duration::from_millis(60);
                let until = match world.random.below(3) {
                    0 => now + world.random.millis(700),
                    _ => now + SETTLE_TIMEOUT,
                };
                Client::new(world.client(node), at, until)
            })
            .collect();
        let overwrites = world.random.one_in(2);
        let mut life = Self {
            world,
            newcomers: Vec::new(),
            starts_at: None,
            during_holds: Vec::new(),
            hold: Duration::ZERO,
            longest_hold: Duration::ZERO,
            clients,
            troubles,
            overwrites,
        };
        if let Some(node) = setup.newcomer {
            life.world.kill(node);
            life.starts_at = Some(now + random.millis(300));
            life.newcomers.push(node);
        }
        life
    }

    fn is_warm(&self) -> bool {
        self.newcomers
            .last()
            .is_none_or(|node| self.world.keeps_data(*node))
    }

    fn step(&mut self, writes: bool, strikes: bool) {
        let world = &mut self.world;
        let first = world.operations.len();
        if writes {
            for client in &mut self.clients {
                client.poll(world, 25, self.overwrites);
            }
        }
        let newcomer = self.newcomers.last().copied();
        if newcomer.and_then(|node| world.state(node)) == Some(RunState::WritesOnly) {
            self.during_holds.extend(first..world.operations.len());
            self.hold += STEP_INTERVAL;
            self.longest_hold = self.longest_hold.max(self.hold);
        } else {
            self.hold = Duration::ZERO;
        }
        if strikes && world.random.one_in(6) {
            self.troubles.strike(world, newcomer);
        }
        if let Some((_, node)) = self.starts_at.take_if(|at| *at <= world.now).zip(newcomer) {
            world.restart(node);
        }
        world.run(STEP_INTERVAL);
    }

    fn is_at_rest(&self) -> bool {
        let engines = self.world.nodes.iter().filter_map(Node::engine);
        let alive = engines.clone().count();
        engines.clone().all(|engine| {
            let report = engine.report();
            let connected = report.links.iter().filter(|link| link.connected).count();
            // Allow one message in flight, because a probe may be sent at any time.
            let answered = report.links.iter().all(|link| link.in_flight <= 1);
            report.in_flight == 0 && report.held_writes == 0 && connected == alive && answered
        })
    }

    fn run(&mut self, again: Option<usize>) {
        self.suffer();
        // Warm up a node that has already served. Unlike a new node, it is known to its peers, and
        // it remembers which writes it has received.
        let lives = |node: &usize| self.world.nodes[*node].has_pod();
        if let Some(node) = again.filter(lives) {
            // Do not let the fault that kills a donor hit this node, which is now the one warming
            // up.
            self.troubles.donor = self.troubles.donor.filter(|donor| *donor != node);
            self.world.kill_process(node, ProcessName::Store);
            self.newcomers.push(node);
            self.suffer();
        }
        self.rest();
    }

    /// Lets clients write while faults are injected, until the node that warms up serves.
    fn suffer(&mut self) {
        let begin = self.world.now;
        while self.world.now < begin + FAULT_DURATION {
            // Stop the faults once the warm-up has ended. Other tests cover later faults.
            let strikes = self.newcomers.is_empty() || !self.is_warm();
            self.step(true, strikes);
        }
        heal(&mut self.world);
        while !self.is_warm() && self.world.now < begin + SETTLE_TIMEOUT {
            self.step(true, false);
        }
        for _ in 0..10 {
            self.step(true, false);
        }
    }

    fn rest(&mut self) {
        let mut rests = 0;
        let begin = self.world.now;
        while self.world.now < begin + SETTLE_TIMEOUT {
            for _ in 0..40 {
                self.step(false, false);
            }
            // Require several idle steps in a row, longer than any network delay. The one message
            // that an idle link may have in flight could also be a write.
            rests = if self.is_at_rest() { rests + 1 } else { 0 };
            if rests > 2 {
                return;
            }
        }
    }

    fn judge(&self) -> Run {
        let mut run = Run::default();
        let world = &self.world;
        if !self.is_at_rest() {
            run.wrong.push("the ring does not come to rest".to_owned());
        }
        run.attempts = world.copies;
        for commit in &world.commits {
            run.applied += commit.held.applied;
            run.dropped += commit.held.dropped;
            run.wrong.extend(gaps(commit));
        }
        if !self.is_warm() {
            run.wrong.push("the newcomer never serves".to_owned());
        }
        let serves = |node: &usize| {
            let engine = world.nodes[*node].engine();
            node.is_multiple_of(PER_RACK)
                && engine.is_some_and(|engine| engine.state() == RunState::Normal)
        };
        let nodes: Vec<usize> = (0..NODES).filter(serves).collect();
        for &a in &nodes {
            for doubled in doubled(world.keys(a)) {
                run.wrong.push(format!("node {a} has {doubled} twice"));
            }
            for &b in nodes.iter().filter(|&&b| b > a) {
                self.compare(a, b, &mut run);
            }
        }
        run
    }

    fn compare(&self, a: usize, b: usize, run: &mut Run) {
        let received = |node: usize| {
            let engine = self.world.nodes[node].engine().expect("it serves");
            engine
                .received(self.world.clock(node))
                .expect("all are ours")
        };
        let data = |node: usize| self.world.keys(node);
        let (of_a, of_b) = (received(a), received(b));
        let lacks = of_a.lacks(&of_b) + of_b.lacks(&of_a);
        run.lacking += lacks;
        let same = data(a) == data(b);
        if lacks == 0 && !same {
            run.wrong.push(format!(
                "{a} and {b} differ, and nobody knows:\n{of_a:?}\n{of_b:?}\n{:?}",
                difference(data(a), data(b))
            ));
        }
        // Equal replicas must report no missing write. Skip this check if a store may have left a
        // write unanswered, or a write may have been overwritten, because such a write can rightly
        // be reported as missing.
        let traces = !self.troubles.stores && !self.overwrites;
        if lacks > 0 && same && traces {
            run.wrong.push(format!(
                "{a} and {b} are the same, and {lacks} are said to be lacking:\n{of_a:?}\n{of_b:?}"
            ));
        }
    }
}

/// The keys whose values differ between two nodes.
fn difference<'a>(a: &'a Keys, b: &'a Keys) -> BTreeSet<&'a String> {
    a.keys()
        .chain(b.keys())
        .filter(|key| a.get(*key) != b.get(*key))
        .collect()
}

/// The elements that were appended twice to a list or a string.
fn doubled(keys: &Keys) -> impl Iterator<Item = &str> {
    keys.values().flat_map(|item| {
        let elements: Vec<&str> = match &item.value {
            Value::Text(text) => text.split_inclusive(';').collect(),
            other => other.elements(),
        };
        let mut seen = BTreeSet::new();
        elements.into_iter().filter(move |it| !seen.insert(*it))
    })
}

/// Describes any gap between the writes in the copy and the writes that were buffered during the
/// copy.
fn gaps(commit: &Commit) -> impl Iterator<Item = String> {
    commit.donor.sources().iter().filter_map(|(name, theirs)| {
        let (gaps, last) = (&commit.own.sources()[name].missing, theirs.last);
        let has_gap = theirs.closed_seconds.is_none() && gaps.iter().any(|gap| gap.1 > last);
        has_gap.then(|| format!("{name}: {gaps:?} after a cut at {last}"))
    })
}

fn live(seed: u64, setup: &Setup) -> Run {
    let mut life = Life::new(seed, setup);
    life.run(setup.again);
    life.judge()
}

const NEWCOMER: usize = PER_RACK;

#[test]
fn a_newcomer_ends_in_sync_with_its_donor_or_says_what_it_lacks() {
    let (mut applied, mut dropped, mut attempts) = (0, 0, 0);
    let mut count = 0;
    for seed in seeds(0..30) {
        count += 1;
        let setup = Setup {
            newcomer: Some(NEWCOMER),
            again: [None, Some(NEWCOMER), Some(2 * PER_RACK)][usize::try_from(seed % 3).unwrap()],
            ..Setup::default()
        };
        let run = live(seed, &setup);
        assert!(
            run.wrong.is_empty(),
            "seed {seed}: {}",
            run.wrong.join("\n")
        );
        applied += run.applied;
        dropped += run.dropped;
        attempts += run.attempts;
    }
    println!(
        "{count} warm-ups: {applied} held writes applied, {dropped} dropped, {attempts} copies"
    );
    assert!(applied > 0 && dropped > 0, "the schedules bring both");
}

#[test]
fn nodes_that_differ_after_a_partition_know_it() {
    let mut lacking = 0;
    let mut count = 0;
    for seed in seeds(0..30) {
        count += 1;
        let run = live(seed, &Setup::default());
        assert!(
            run.wrong.is_empty(),
            "seed {seed}: {}",
            run.wrong.join("\n")
        );
        lacking += u64::from(run.lacking > 0);
    }
    println!("{count} partitions: {lacking} left a node behind");
    assert!(lacking > count / 10, "the schedules do harm");
}

/// Measures a warm-up's effect on clients. Returns the longest latency of a write that was sent
/// while the new node was buffering live writes, and the longest such period. The replicas in
/// `away` are down.
fn longest_wait(seed: u64, away: &[usize]) -> (Duration, Duration) {
    let setup = Setup {
        newcomer: Some(NEWCOMER),
        troubles: Some(Troubles::NONE),
        is_timed: true,
        ..Setup::default()
    };
    let mut life = Life::new(seed, &setup);
    for node in away {
        life.world.kill(*node);
    }
    life.run(None);
    let run = life.judge();
    assert!(run.wrong.is_empty(), "seed {seed}: {:?}", run.wrong);
    let sent = life
        .during_holds
        .iter()
        .map(|it| &life.world.operations[*it])
        // Ignore the client of the node that warms up. The first writes through a starting engine
        // may reach only one replica. The other replicas then disagree about those keys, so a
        // quorum for them does have to wait for this node.
        .filter(|it| it.client != NEWCOMER || !away.is_empty());
    let waits = sent.map(|it| it.returned.saturating_sub(it.called));
    (waits.max().unwrap_or_default(), life.longest_hold)
}

#[test]
fn clients_wait_for_held_writes_only_where_a_quorum_needs_the_newcomer() {
    let (mut beside, mut within, mut held) = (Duration::ZERO, Duration::ZERO, Duration::ZERO);
    for seed in seeds(0..20) {
        let (wait, _) = longest_wait(seed, &[]);
        beside = beside.max(wait);
        let (wait, longest) = longest_wait(seed, &[2 * PER_RACK]);
        assert!(
            wait <= longest + DETECTION_DELAY,
            "seed {seed}: waited {wait:?} where writes were held for {longest:?}"
        );
        (within, held) = (within.max(wait), held.max(longest));
    }
    println!("the longest wait: {beside:?}; with a replica away {within:?}, held for {held:?}");
    assert!(
        beside <= MAX_UNBLOCKED_LATENCY,
        "the others answer: {beside:?}"
    );
    assert!(
        within > MAX_UNBLOCKED_LATENCY,
        "the schedules make clients wait"
    );
}

/// The first seed that fails, with its first violation.
fn first_wrong(setup: &Setup) -> Option<(u64, String)> {
    (0..400).find_map(|seed| {
        let run = live(seed, setup);
        Some((seed, run.wrong.into_iter().next()?))
    })
}

#[test]
fn each_protection_is_needed() {
    let newcomer = Some(NEWCOMER);
    let quiet = Troubles::NONE;
    let network = Troubles {
        network: true,
        ..quiet
    };
    let congestion = Troubles {
        congestion: true,
        ..quiet
    };
    let stores = Troubles {
        stores: true,
        ..quiet
    };
    for (without, newcomer, troubles) in [
        // The first mutation lets the store keep replicating from its donor after the switch to
        // live writes.
        (Without::Cut, newcomer, quiet),
        (Without::Engine(LateNumbers), newcomer, quiet),
        (Without::Engine(CopiedNumbers), newcomer, quiet),
        (Without::Engine(Coverage), newcomer, network),
        (Without::Engine(Given), None, congestion),
        (Without::Engine(LostWrites), None, stores),
    ] {
        let setup = Setup {
            newcomer,
            again: None,
            troubles: Some(troubles),
            without,
            is_timed: false,
        };
        let found = first_wrong(&setup);
        let (seed, wrong) = found.unwrap_or_else(|| panic!("nothing breaks without {without:?}"));
        let wrong = wrong.lines().next().unwrap_or_default();
        println!("without {without:?}, seed {seed}: {wrong}");
    }
}
