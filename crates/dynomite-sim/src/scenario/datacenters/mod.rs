//! Configures and runs the scenarios with three datacenters, and checks their final state.

mod faults;
mod growth;
mod joining;
mod local_writes;
mod overlap;
mod promotion;
mod switchover;

pub use self::local_writes::seeds_of_local_trouble;
use super::{FailedRun, FinishedRun, Scenario, conclude};
use crate::federation::Federation;
use crate::history::check;
use crate::mutation::Without;
use crate::random::Random;
use crate::world::WorldConfig;

/// On average, the clients of a datacenter write once in this many steps.
const WRITE_EVERY: u64 = 6;

type Configs = [WorldConfig; 3];
type Play = fn(&mut Federation, Configs) -> Result<(), String>;

/// The configurations of the three datacenters for a seed. Seed 1 gives the defaults. Seeds 2 to 4
/// together cover each variation once, such as a ring without volumes.
fn configs(databases: &'static [u8], seed: u64, without: Without) -> Configs {
    let usual = WorldConfig {
        nodes: if seed % 5 == 3 { 2 } else { 1 },
        persistent: seed % 3 != 2,
        quorum: seed % 7 != 4,
        starts_normal: Random::new(seed).one_in(2),
        write_every: WRITE_EVERY,
        databases,
        misses_writes: true,
        without,
        ..WorldConfig::default()
    };
    let mut third = usual.clone();
    if seed % 4 == 2 {
        third.racks = 1;
    }
    [usual.clone(), usual, third]
}

/// The function that plays a scenario with several datacenters. `None` for a scenario of a single
/// datacenter.
pub(super) fn play_of(scenario: Scenario) -> Option<Play> {
    Some(match scenario {
        Scenario::DatacenterJoins => joining::join,
        Scenario::HomeIsNamed => joining::naming,
        Scenario::DatacenterFaults => faults::faults,
        Scenario::Switchover => switchover::calm,
        Scenario::TroubledSwitchover => switchover::troubled,
        Scenario::ForcedPromotion => promotion::promotion,
        Scenario::TwoHomes => promotion::two_homes,
        Scenario::EmptiedHome => promotion::emptied_home,
        Scenario::LocalWrites => local_writes::many_troubles,
        Scenario::LocalTrouble => local_writes::one_trouble,
        Scenario::LinkedGrowth => growth::growth,
        Scenario::Overlap => overlap::overlap,
        Scenario::BackupOverlap => overlap::with_backups,
        _ => return None,
    })
}

pub(super) fn configs_of(
    databases: &'static [u8],
    scenario: Scenario,
    seed: u64,
    without: Without,
) -> Configs {
    let mut configs = configs(
        databases,
        if scenario == Scenario::LocalTrouble {
            1
        } else {
            seed
        },
        without,
    );
    match scenario {
        Scenario::LinkedGrowth => growth::configure(seed, &mut configs),
        Scenario::Overlap | Scenario::BackupOverlap => overlap::configure(&mut configs),
        _ => {}
    }
    if scenario.is_durable(seed) {
        configs.iter_mut().for_each(WorldConfig::make_durable);
    }
    configs
}

/// Runs a scenario with several datacenters, and checks its final state. Returns `None` for a
/// scenario of a single datacenter.
pub(super) fn run(
    databases: &'static [u8],
    scenario: Scenario,
    seed: u64,
    without: Without,
) -> Option<Result<FinishedRun, Box<FailedRun>>> {
    let play = play_of(scenario)?;
    let configs = configs_of(databases, scenario, seed, without);
    let mut federation = Federation::new(seed, scenario as u64, &configs[0], configs.len());
    let went = play(&mut federation, configs)
        .and_then(|()| federation.ends_equal())
        .and_then(|()| federation.judge_local_writes());
    federation.at(federation.home(), |world| {
        let went = went.and_then(|()| world.check_history(seed));
        Some(conclude(scenario, seed, world, went))
    })
}

impl Federation {
    /// Creates and links all rings at once, and runs until they accept writes.
    fn begin(&mut self, configs: Configs) -> Result<(), String> {
        for config in configs {
            self.add(config);
        }
        self.link();
        self.settle()?;
        self.steps(2000)
    }

    pub(crate) fn set_load(&mut self, write_every: u64) {
        for datacenter in self.all() {
            self.config(datacenter).write_every = write_every;
        }
    }

    /// A random datacenter other than the home.
    fn any_side(&mut self) -> usize {
        (self.home() + self.random.choose(&[1, 2])) % self.all().len()
    }

    /// Checks that every datacenter serves every request, and that all stores end with the same,
    /// complete data.
    pub(crate) fn ends_equal(&mut self) -> Result<(), String> {
        self.settle()?;
        let first = self.ring.operations.len();
        self.set_load(2);
        self.steps(2000)?;
        self.set_load(0);
        self.steps(3000)?;
        let failed = self.ring.operations[first..]
            .iter()
            .find(|it| !it.is_served());
        check(failed.is_none(), || {
            format!("settled datacenters fail a request: {failed:?}")
        })?;
        self.check_in_sync()
    }

    pub(crate) fn check_in_sync(&mut self) -> Result<(), String> {
        self.all()
            .try_for_each(|datacenter| self.at(datacenter, |world| world.check_in_sync()))
    }
}
