//! Lists the scripted test scenarios, and configures, runs and reports them.

mod changes;
mod databases;
mod datacenters;
mod durability;
mod incidents;
mod network_faults;
mod node_faults;
mod rescale;
mod splits;
mod total_outage;

use std::fmt;

use dynomite_api::contract::OrderRole;

pub(crate) use self::changes::set_zone;
pub use self::datacenters::seeds_of_local_trouble;
pub use self::durability::seeds_of_durable_trouble;
use crate::mutation::Without;
use crate::random::Random;
use crate::world::{World, WorldConfig};

/// The time within which a cluster without faults must settle, in milliseconds.
pub(crate) const SETTLE_TIMEOUT_MS: u64 = 240_000;

/// A scripted sequence of events that a ring must survive. A variant's discriminant is mixed into
/// its random seeds, so the discriminants must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// The ring is created, sometimes with a rack that cannot be scheduled.
    Provision,
    /// The run is repeated once for each action of the operator, and the operator dies after that
    /// action.
    CrashAfterEveryAction,
    /// The operator's view of some kinds of objects is stale, as after dropped watch events.
    DroppedEvent = 3,
    /// The operator sees an old state of all objects.
    StaleObservation,
    /// A change of settings causes a rolling restart, without any fault. Every token must stay
    /// available.
    CalmRoll = 7,
    /// The stores of all replicas of a token are killed at once.
    AllReplicasLost,
    /// All pods are deleted, at once or one after the other, and shut down gracefully.
    AllDeleted,
    /// One node shuts down gracefully, and the other nodes are killed later.
    OneEndsFirst,
    /// All machines lose power, so their files revert to the last sync.
    PowerCut,
    /// Kubernetes nodes and volumes are lost permanently, or an administrator declares them lost.
    LostForGood = 13,
    /// The operator is down for a long time while processes die.
    OperatorAway = 16,
    /// The operator takes the whole ring out of service, as for a restore. Processes die, and then
    /// the ring must serve again.
    HeldRing,
    /// An administrator stops a process of a node, and starts it again after other events.
    StoppedByHand,
    /// The clocks of the operator and of nodes jump by an hour, while processes die.
    ClockJumps = 20,
    /// The volumes of a token's nodes fill up one after the other.
    VolumesFill = 22,
    /// A replica restarts while another replica is down.
    SecondRestart,
    /// The ring switches between leaders and the classical (leaderless) mode, and back.
    OrderSwitch = 25,
    /// A removed rack comes back with its old volumes.
    RackReturns,
    /// All racks are removed except a rack that is cut off.
    SilentRack,
    /// Two datacenters join a ring with data.
    DatacenterJoins,
    /// Rings with different data are linked, and one of them becomes the home.
    HomeIsNamed,
    /// Three datacenters suffer partitions, killed leaders, rolling restarts, deleted pods and
    /// corrupt files.
    DatacenterFaults,
    /// The home moves to another datacenter and back, under load.
    Switchover,
    /// Like `Switchover`, with a fault each time that the home moves.
    TroubledSwitchover,
    /// The home is lost, another datacenter is promoted, and the old home returns.
    ForcedPromotion,
    /// Two datacenters are promoted at once.
    TwoHomes,
    /// The home loses all its data.
    EmptiedHome,
    /// The ring grows and shrinks, and no request fails.
    Rescale,
    /// The operator, a sidecar, an engine or a store crashes at every step of a rescale.
    RescaleCrashes,
    /// Two faults at once hit a rescale.
    RescaleTroubles,
    /// The replicas of one token, or the whole ring, lose power during a rescale.
    RescalePowerCut,
    /// The operator rescales the ring while its view of the objects is stale.
    RescaleStaleReads,
    /// An administrator pauses a rescale, or asks for another size half-way.
    RescaleSecondThoughts,
    /// A rescale is interrupted by the replacement of a node, a restart of all pods, or the
    /// deletion of the ConfigMap that records the tokens.
    RescaleOtherWork,
    /// Three datacenters write the same keys and acknowledge those writes locally, while three
    /// faults happen one after another.
    LocalWrites,
    /// Like `LocalWrites`, with the default rings and a single fault, which the seed selects.
    LocalTrouble,
    /// A follower ring detaches from the home, and the home is rescaled. Then the detached ring and
    /// a new ring join the home.
    LinkedGrowth,
    /// Two or three operations overlap, with a slow node or unequal clocks.
    Overlap,
    /// A ring with `durability: Disk` loses power at each step of elections, restarts and
    /// recoveries, and often loses a volume too.
    DurablePowerCut,
    /// A fault leaves the last writes of a ring with `durability: Disk` on only one volume. The
    /// seed selects the fault.
    DurableTrouble,
    /// Only the leader's volume survives a power cut, and an administrator follows the manual.
    DurableLoneLeader,
    /// Reruns another scenario, which the seed selects, with the same key names in several
    /// databases.
    Databases,
    /// A ring with keys only in database 3 restarts all its pods, grows, shrinks and loses power.
    OnlyDatabase3,
    /// A ring of an older release begins to support databases 1 to 15 when its last pod is
    /// upgraded.
    DatabasesAfterUpgrade,
    /// A ring at `DC_ONE` has rolling restarts or is scaled to zero, while packets are lost and
    /// racks are cut off.
    RoughRoll,
    /// A backup or a restore overlaps another operation, while operators and a node crash.
    BackupOverlap,
    /// Two to five racks are partitioned in random ways, and a pod may restart before the racks are
    /// in sync again.
    Splits,
}

pub const SCENARIOS: &[(&str, Scenario)] = &[
    ("provision", Scenario::Provision),
    ("crash_after_every_action", Scenario::CrashAfterEveryAction),
    ("dropped_event", Scenario::DroppedEvent),
    ("stale_observation", Scenario::StaleObservation),
    ("calm_roll", Scenario::CalmRoll),
    ("all_replicas_lost", Scenario::AllReplicasLost),
    ("all_deleted", Scenario::AllDeleted),
    ("one_ends_first", Scenario::OneEndsFirst),
    ("power_cut", Scenario::PowerCut),
    ("lost_for_good", Scenario::LostForGood),
    ("operator_away", Scenario::OperatorAway),
    ("held_ring", Scenario::HeldRing),
    ("stopped_by_hand", Scenario::StoppedByHand),
    ("clock_jumps", Scenario::ClockJumps),
    ("volumes_fill", Scenario::VolumesFill),
    ("second_restart", Scenario::SecondRestart),
    ("order_switch", Scenario::OrderSwitch),
    ("rack_returns", Scenario::RackReturns),
    ("silent_rack", Scenario::SilentRack),
    ("datacenter_joins", Scenario::DatacenterJoins),
    ("home_is_named", Scenario::HomeIsNamed),
    ("datacenter_faults", Scenario::DatacenterFaults),
    ("switchover", Scenario::Switchover),
    ("troubled_switchover", Scenario::TroubledSwitchover),
    ("forced_promotion", Scenario::ForcedPromotion),
    ("two_homes", Scenario::TwoHomes),
    ("emptied_home", Scenario::EmptiedHome),
    ("rescale", Scenario::Rescale),
    ("rescale_crashes", Scenario::RescaleCrashes),
    ("rescale_troubles", Scenario::RescaleTroubles),
    ("rescale_power_cut", Scenario::RescalePowerCut),
    ("rescale_stale_reads", Scenario::RescaleStaleReads),
    ("rescale_second_thoughts", Scenario::RescaleSecondThoughts),
    ("rescale_other_work", Scenario::RescaleOtherWork),
    ("local_writes", Scenario::LocalWrites),
    ("local_trouble", Scenario::LocalTrouble),
    ("linked_growth", Scenario::LinkedGrowth),
    ("overlap", Scenario::Overlap),
    ("durable_power_cut", Scenario::DurablePowerCut),
    ("durable_trouble", Scenario::DurableTrouble),
    ("durable_lone_leader", Scenario::DurableLoneLeader),
    ("databases", Scenario::Databases),
    ("only_database_3", Scenario::OnlyDatabase3),
    ("databases_after_upgrade", Scenario::DatabasesAfterUpgrade),
    ("rough_roll", Scenario::RoughRoll),
    ("backup_overlap", Scenario::BackupOverlap),
    ("splits", Scenario::Splits),
];

impl Scenario {
    /// The scenario's name, as the option `--scenario` accepts it.
    pub fn name(self) -> &'static str {
        let found = SCENARIOS.iter().find(|(_, scenario)| *scenario == self);
        found.map_or("", |(name, _)| name)
    }

    /// Whether this seed runs with `durability: Disk`. The scenarios about durability always do.
    /// Other scenarios that allow it do so with every eighth seed.
    fn is_durable(self, seed: u64) -> bool {
        match self {
            Self::DurablePowerCut | Self::DurableTrouble | Self::DurableLoneLeader => true,
            Self::CalmRoll
            | Self::AllReplicasLost
            | Self::AllDeleted
            | Self::OneEndsFirst
            | Self::PowerCut
            | Self::LostForGood
            | Self::HeldRing
            | Self::StoppedByHand
            | Self::ClockJumps
            | Self::SecondRestart
            | Self::DatacenterJoins
            | Self::DatacenterFaults
            | Self::Switchover
            | Self::TroubledSwitchover
            | Self::ForcedPromotion
            | Self::Rescale
            | Self::RescaleTroubles
            | Self::RescalePowerCut => seed % 8 == 7,
            _ => false,
        }
    }

    /// Whether a seed runs at `DC_QUORUM`, and not at `DC_ONE`.
    pub fn is_quorum(self, seed: u64) -> bool {
        if self == Self::Databases {
            let (scenario, seed) = databases::replayed(seed);
            scenario.is_quorum(seed)
        } else if datacenters::play_of(self).is_some() {
            datacenters::configs_of(&[0], self, seed, Without::Nothing)[0].quorum
        } else {
            config_of(self, seed, Without::Nothing).quorum
        }
    }

    pub fn by_name(name: &str) -> Option<Self> {
        let found = SCENARIOS.iter().find(|(known, _)| *known == name);
        found.map(|(_, scenario)| *scenario)
    }
}

#[derive(Clone, Debug)]
pub struct FinishedRun {
    /// The lines that describe what happened during the run.
    pub log: Vec<String>,
    /// The simulated duration of the run, in milliseconds.
    pub took_ms: u64,
    /// Three counts of writes: all writes, those that the ring was allowed to lose, and those that
    /// never reached all replicas.
    pub writes: (usize, usize, usize),
    /// The final state of the cluster as text, for comparing two runs.
    pub end: String,
    /// The number of actions of the operator.
    pub actions: usize,
}

/// A run that violated an invariant.
#[derive(Clone, Debug)]
pub struct FailedRun {
    pub scenario: &'static str,
    pub seed: u64,
    /// The message of the check that has failed.
    pub what: String,
    /// The lines that describe what happened during the run.
    pub log: Vec<String>,
}

/// `{}` shows the last lines of the run's log, and `{:#}` shows the whole log.
impl fmt::Display for FailedRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const LAST: usize = 120;
        let shown = if f.alternate() { usize::MAX } else { LAST };
        let begin = self.log.len().saturating_sub(shown);
        for line in &self.log[begin..] {
            writeln!(f, "{line}")?;
        }
        writeln!(
            f,
            "{} with seed {}: {}",
            self.scenario, self.seed, self.what
        )?;
        write!(
            f,
            "again: cargo run -p dynomite-sim -- --scenario {} --seed {}",
            self.scenario, self.seed
        )
    }
}

impl std::error::Error for FailedRun {}

/// Runs a scenario with a seed. `without` disables one safeguard of the product.
pub fn run(scenario: Scenario, seed: u64, without: Without) -> Result<FinishedRun, Box<FailedRun>> {
    match scenario {
        Scenario::CrashAfterEveryAction => crash_after_every_action(seed, without),
        Scenario::Databases => databases::replay(seed, without),
        Scenario::OnlyDatabase3 => run_in(&[3], scenario, seed, without),
        _ => run_in(&[0], scenario, seed, without),
    }
}

fn run_in(
    databases: &'static [u8],
    scenario: Scenario,
    seed: u64,
    without: Without,
) -> Result<FinishedRun, Box<FailedRun>> {
    if let Some(outcome) = datacenters::run(databases, scenario, seed, without) {
        return outcome;
    }
    let config = WorldConfig {
        databases,
        ..config_of(scenario, seed, without)
    };
    let mut world = World::new(seed, config);
    world.say(format!("{:?}", world.config));
    let went = play(scenario, seed, &mut world)
        .and_then(|()| ends_in_sync(&mut world))
        .and_then(|()| world.check_history(seed));
    conclude(scenario, seed, &mut world, went)
}

fn conclude(
    scenario: Scenario,
    seed: u64,
    world: &mut World,
    went: Result<(), String>,
) -> Result<FinishedRun, Box<FailedRun>> {
    match went {
        Ok(()) => Ok(FinishedRun {
            end: world.end_state(),
            took_ms: world.now,
            writes: (
                world.application.writes,
                world.oracle.ledger.given_up,
                world.oracle.ledger.unspread(),
            ),
            actions: world.operator.actions,
            log: std::mem::take(&mut world.ring.log),
        }),
        Err(what) => Err(Box::new(FailedRun {
            scenario: scenario.name(),
            seed,
            what: format!("at {} ms: {what}", world.now),
            log: std::mem::take(&mut world.ring.log),
        })),
    }
}

fn config_of(scenario: Scenario, seed: u64, without: Without) -> WorldConfig {
    let mut chance = Random::new(seed ^ ((scenario as u64 + 1) << 32));
    let mut config = WorldConfig {
        persistent: chance.one_in(2),
        // Seeds 1 and 2 run at `DC_QUORUM`, and seeds 3 and 4 at `DC_ONE`. Odd seeds have leaders,
        // and even seeds are leaderless.
        classical: seed.is_multiple_of(2),
        quorum: !matches!(seed % 8, 3 | 4),
        starts_normal: chance.one_in(2),
        nodes: u32::try_from(chance.between(1, 2)).unwrap_or(1),
        without,
        ..WorldConfig::default()
    };
    match scenario {
        Scenario::Provision if chance.one_in(5) => {
            config.racks = 1;
            config.quorum = false;
        }
        Scenario::DroppedEvent | Scenario::StaleObservation => {
            config.stale_ms = 5000;
            config.stale_at_once = scenario == Scenario::StaleObservation;
            // Expect missed writes in a leaderless ring. Unlike the real cache, the simulated view
            // can also go back in time. The operator may then hand out a pod's old address, which
            // cuts that node off like a partition.
            config.misses_writes = config.classical;
        }
        Scenario::CalmRoll | Scenario::OrderSwitch => config.calm = true,
        Scenario::AllReplicasLost => config.nodes = 1,
        // These scenarios are slow, so the low seeds that a normal test run uses get the smaller
        // ring.
        Scenario::CrashAfterEveryAction if seed <= 4 => config.nodes = 1,
        Scenario::OperatorAway if seed <= 2 => config.nodes = 1,
        // With later seeds, keep the operator down for only six minutes, because a simulated idle
        // hour costs as much as twenty other runs.
        Scenario::OperatorAway => config.away_ms = 360_000,
        Scenario::AllDeleted | Scenario::OneEndsFirst | Scenario::PowerCut => {
            config.persistent = true;
            (config.write_every, config.in_order) = (2, scenario == Scenario::AllDeleted);
        }
        Scenario::LostForGood => {
            config.spare = true;
            config.local = config.persistent && chance.one_in(2);
        }
        // Use volumes, because a rack without volumes is dropped from the quorum when it cannot
        // start.
        Scenario::SecondRestart => config.persistent = true,
        Scenario::RackReturns => (config.persistent, config.nodes) = (true, 1),
        Scenario::SilentRack => {
            config.misses_writes = true;
            config.write_every = 2;
        }
        Scenario::RoughRoll => {
            (config.classical, config.quorum, config.misses_writes) = (false, false, true);
            (config.nodes, config.write_every) = (1, 1);
            config.racks = if chance.one_in(4) { 2 } else { 3 };
        }
        Scenario::Splits => splits::configure(&mut chance, &mut config),
        Scenario::VolumesFill => {
            (config.misses_writes, config.quorum, config.calm) = (true, true, true);
        }
        Scenario::Rescale
        | Scenario::RescaleCrashes
        | Scenario::RescaleTroubles
        | Scenario::RescalePowerCut
        | Scenario::RescaleStaleReads
        | Scenario::RescaleSecondThoughts
        | Scenario::RescaleOtherWork => {
            rescale::configure(scenario, seed, &mut chance, &mut config);
        }
        Scenario::DurablePowerCut | Scenario::DurableTrouble | Scenario::DurableLoneLeader => {
            (config.nodes, config.write_every, config.misses_writes) = (1, 2, true);
        }
        Scenario::OnlyDatabase3 | Scenario::DatabasesAfterUpgrade => {
            databases::configure(scenario, &mut config);
        }
        _ => {}
    }
    if scenario.is_durable(seed) {
        config.make_durable();
    }
    config
}

fn play(scenario: Scenario, seed: u64, world: &mut World) -> Result<(), String> {
    match scenario {
        Scenario::Provision => changes::provision(world),
        Scenario::DroppedEvent | Scenario::StaleObservation => network_faults::stale(world),
        Scenario::CalmRoll => changes::calm_roll(world),
        Scenario::AllReplicasLost => total_outage::all_replicas_lost(world),
        Scenario::AllDeleted => total_outage::all_deleted(world),
        Scenario::OneEndsFirst => total_outage::one_ends_first(world),
        Scenario::PowerCut => total_outage::power_cut(world),
        Scenario::LostForGood => node_faults::lost_for_good(world),
        Scenario::OperatorAway => network_faults::operator_away(world),
        Scenario::HeldRing => changes::held_ring(world),
        Scenario::StoppedByHand => changes::stopped_by_hand(world),
        Scenario::RoughRoll => network_faults::rough_roll(world),
        Scenario::Splits => splits::splits(world),
        Scenario::ClockJumps => node_faults::clock_jumps(world),
        Scenario::VolumesFill => node_faults::volumes_fill(world),
        Scenario::SecondRestart => node_faults::second_restart(world),
        Scenario::OrderSwitch => changes::order_switch(world),
        Scenario::RackReturns => changes::rack_returns(world),
        Scenario::SilentRack => changes::silent_rack(world),
        Scenario::Rescale => rescale::calm(world),
        Scenario::RescaleCrashes => rescale::crashes(world, seed),
        Scenario::RescaleTroubles => rescale::troubles(world),
        Scenario::RescalePowerCut => rescale::power_cuts(world),
        Scenario::RescaleStaleReads => rescale::stale_reads(world),
        Scenario::RescaleSecondThoughts => rescale::second_thoughts(world),
        Scenario::RescaleOtherWork => rescale::other_work(world),
        Scenario::DurablePowerCut | Scenario::DurableTrouble | Scenario::DurableLoneLeader => {
            durability::play(scenario, seed, world)
        }
        Scenario::OnlyDatabase3 => databases::only_database_3(world),
        Scenario::DatabasesAfterUpgrade => databases::after_upgrade(world),
        _ => unreachable!("{scenario:?} makes its own worlds"),
    }
}

impl World {
    /// Runs until the cluster has settled. That means that every node is ready, and two reconciles
    /// in a row had nothing to do, waited for nothing, and left the status unchanged.
    pub fn settle(&mut self) -> Result<(), String> {
        self.operator.quiet = 0;
        self.config.stale_ms = 0;
        self.operator.mute.clear();
        self.until("settled", SETTLE_TIMEOUT_MS, Self::has_settled)?;
        self.resume_races();
        Ok(())
    }

    fn has_settled(&self) -> bool {
        self.operator.quiet >= 2 && self.all_ready() && !self.has_leaving_pod()
    }

    /// Whether any pod is terminating. The pods of a removed rack get no further writes, and may
    /// wait for a while before they exit.
    pub(crate) fn has_leaving_pod(&self) -> bool {
        self.nodes().any(|it| it.terminating.is_some())
    }

    /// Whether all engines are in the classical (leaderless) mode or, if `classical` is false, in
    /// the mode with leaders.
    fn runs_in_mode(&self, classical: bool) -> bool {
        self.nodes()
            .all(|node| (node.facts().role == OrderRole::Classical) == classical)
    }

    /// Like `settle`, with an administrator who does what the status asks for.
    fn settle_with_a_person(&mut self) -> Result<(), String> {
        self.operator.quiet = 0;
        self.config.stale_ms = 0;
        self.operator.mute.clear();
        let limit = self.now + SETTLE_TIMEOUT_MS;
        while !self.has_settled() {
            if self.now >= limit {
                return Err(format!("does not settle: {}", self.lacks()));
            }
            self.steps(500)?;
            self.accept_proposals();
            self.synchronise_clocks();
        }
        self.resume_races();
        Ok(())
    }
}

fn crash_after_every_action(seed: u64, without: Without) -> Result<FinishedRun, Box<FailedRun>> {
    let scenario = Scenario::CrashAfterEveryAction;
    let attempt = |dies_after: Option<usize>| {
        let mut config = config_of(scenario, seed, without);
        config.write_every = 10;
        let mut world = World::new(seed, config);
        world.operator.dies_after = dies_after;
        let mut went = world.settle();
        if went.is_ok() {
            world.change_settings(300_000);
            went = world.settle();
        }
        conclude(scenario, seed, &mut world, went)
    };
    let whole = attempt(None)?;
    // CI runs seeds 1 to 4. To save time, seeds 1 and 2 crash after the odd actions, and seeds 3
    // and 4 after the even actions.
    let is_own = |k: &usize| seed > 4 || k.is_multiple_of(2) == (seed > 2);
    for k in (1..=whole.actions).filter(is_own) {
        let finished = attempt(Some(k))?;
        if finished.end != whole.end {
            let what = format!(
                "after a crash following action {k} the end state differs:\n{}\ninstead of\n{}",
                finished.end, whole.end
            );
            return Err(Box::new(FailedRun {
                scenario: scenario.name(),
                seed,
                what,
                log: finished.log,
            }));
        }
    }
    Ok(whole)
}

/// Checks that the replicas are equal once writes have stopped, and that they stay in sync when
/// clients write again.
fn ends_in_sync(world: &mut World) -> Result<(), String> {
    world.config.write_every = 0;
    world.settle_with_a_person()?;
    // Wait before comparing the replicas. If a node dies while it forwards writes, its peers notice
    // only some seconds later that they have missed those writes.
    world.steps(8000)?;
    world.settle()?;
    world.check_in_sync()?;
    // The replicas must also stay in sync while clients write.
    let first = world.ring.operations.len();
    world.config.write_every = 2;
    world.steps(2000)?;
    world.config.write_every = 0;
    world.steps(2000)?;
    world.settle()?;
    if let Some(failed) = world.ring.operations[first..]
        .iter()
        .find(|it| !it.is_acknowledged())
    {
        return Err(format!("a settled ring fails a request: {failed:?}"));
    }
    // Expect a single rack to run without a leader, unless it uses several databases. Those need a
    // leader, so a ring that has shrunk to one rack then keeps its leader.
    let needs_no_order = world.config.racks == 1 && !world.config.asks_for_order();
    if !world.runs_in_mode(world.config.classical || needs_no_order) {
        return Err("the engines do not run in the mode of the spec".to_owned());
    }
    world.check_in_sync()
}
