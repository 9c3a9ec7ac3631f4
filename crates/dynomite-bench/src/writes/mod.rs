//! Measures the cost of a quorum write. The baselines are a primary with two replicas, with and
//! without `WAIT 1`, and older engines.
//!
//! - `requests`, `capacity`, `latency`, `failover`, `widths`: the parts
//! - `servers`: starts the rings and the primary
//! - `comparison`: the table of all engines

mod capacity;
mod comparison;
pub mod failover;
mod latency;
mod requests;
mod servers;
mod widths;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::builder::PossibleValuesParser;
use clap::{ValueEnum, value_parser};
use dynomite_rig::Engine;
use workshop::image::Name;

use crate::candidate::{PRIMARY, WAITING_PRIMARY};
use crate::machine::circumstances;
use crate::page::Page;
use crate::{Common, programs};
use servers::Settings;

const RING: &str = "ring";
const KVROCKS: &str = "ring of Kvrocks";
const BASELINES: [&str; 2] = [PRIMARY, WAITING_PRIMARY];

/// How long a ring must be without requests before it counts as idle. It finishes its startup work
/// in that time.
const IDLE_DELAY: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Throughput and memory without persistence, TLS or a password.
    Bare,
    /// Throughput and memory with persistence, TLS and a password, as in the README's example ring.
    Requests,
    /// The CPU time of the busiest process and the traffic between racks, with clients in all
    /// racks.
    Capacity,
    /// The latency of the README's example ring at a steady rate.
    Latency,
    /// How long a write waits after its leader is frozen or killed.
    Failover,
    /// The CPU time of a write in rings with different numbers of nodes.
    Wide,
    /// The CPU time and memory of idle rings with different numbers of nodes.
    Idle,
}

#[derive(clap::Args)]
pub struct WritesOptions {
    /// Also measures another engine: an older commit, a prebuilt `dynomite` binary, or a script
    /// that ends with `exec dynomite`. That engine must support leaders and TLS. The option can be
    /// repeated.
    #[arg(long, value_name = "COMMIT|PATH")]
    from: Vec<String>,
    /// Runs only these parts. Skips Kvrocks, unless you also pass `--publish`.
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    only: Vec<Part>,
    /// Updates performance.md even with `--from` or `--only`. That page never shows older engines.
    #[arg(long, conflicts_with_all = ["loads", "nodes", "redis", "databases"])]
    publish: bool,
    /// Runs only these loads in the parts `bare` and `requests`. Does not update performance.md.
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(requests::LOADS.map(|it| it.id)))]
    loads: Vec<String>,
    /// The numbers of nodes for the parts `wide` and `idle`, instead of 3,12,48. Does not update
    /// performance.md.
    #[arg(long, value_delimiter = ',', value_parser = widths::parse)]
    nodes: Vec<u32>,
    /// Uses Debian's Redis instead of Valkey 8, for both the ring and the primary. Does not update
    /// performance.md.
    #[arg(long)]
    redis: bool,
    /// Also measures the ring's throughput with all clients in database 1, and with half of the
    /// clients in database 1. Does not update performance.md.
    #[arg(long)]
    databases: bool,
    /// The length of one measurement, in milliseconds. A round of all parts takes about 150 times
    /// as long.
    #[arg(long, default_value_t = 150, value_parser = value_parser!(u64).range(10..=60_000))]
    millis: u64,
}

impl WritesOptions {
    fn has(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }

    fn writes_page(&self) -> bool {
        let is_whole = self.only.is_empty() && self.loads.is_empty() && self.nodes.is_empty();
        self.publish || is_whole && self.from.is_empty() && !self.redis && !self.databases
    }
}

/// One combination of engine and store that is benchmarked as a ring, with its name in the result
/// tables.
#[derive(Clone)]
struct Contender {
    name: &'static str,
    engine: Engine,
    store: PathBuf,
}

struct WritesBench<'a> {
    options: &'a WritesOptions,
    /// The current engine, followed by the older engines of `--from`.
    engines: Vec<Contender>,
    kvrocks: Option<Contender>,
    rounds: u32,
    turn: Duration,
    page: Page,
}

pub fn run(options: &WritesOptions, common: &Common) -> Result<()> {
    let engines = engines(options, common)?;
    let has_kvrocks = options.only.is_empty() || options.publish;
    let kvrocks = has_kvrocks.then(|| programs::store(Name::Kvrocks, "kvrocks"));
    let bench = &WritesBench {
        options,
        kvrocks: kvrocks.transpose()?.map(|store| Contender {
            name: KVROCKS,
            engine: engines[0].engine.clone(),
            store,
        }),
        engines,
        rounds: common.rounds_or(7),
        turn: Duration::from_millis(options.millis),
        page: common.page().unless(!options.writes_page()),
    };
    let began = Instant::now();
    for &part in Part::value_variants().iter().filter(|it| options.has(**it)) {
        println!("\n## {part:?}, after {} s", began.elapsed().as_secs());
        match part {
            Part::Bare => requests::run(bench, &Settings::Bare)?,
            Part::Requests => requests::run(bench, &Settings::of_readme())?,
            Part::Capacity => capacity::run(bench)?,
            Part::Latency => latency::run(bench)?,
            Part::Failover => failover::run(bench)?,
            Part::Wide => widths::run_writes(bench),
            Part::Idle => widths::run_idle(bench),
        }
    }
    println!(
        "{} Medians of {} rounds, in {} s.",
        circumstances(),
        bench.rounds,
        began.elapsed().as_secs()
    );
    Ok(())
}

fn engines(options: &WritesOptions, common: &Common) -> Result<Vec<Contender>> {
    let store = if options.redis {
        programs::redis()?
    } else {
        programs::default_store()?
    };
    let contender = |name, engine| Contender {
        name,
        engine,
        store: store.clone(),
    };
    let mut engines = vec![contender(RING, programs::engine(common)?)];
    for from in &options.from {
        let is_free =
            |name: &str| !BASELINES.contains(&name) && engines.iter().all(|it| it.name != name);
        let file = Path::new(from).file_name().and_then(|it| it.to_str());
        let name = file.filter(|it| is_free(it)).unwrap_or(from);
        ensure!(
            is_free(name),
            "two candidates have the name {name}: give `--from` another path"
        );
        engines.push(contender(
            name.to_owned().leak(),
            programs::earlier_engine(from)?,
        ));
    }
    Ok(engines)
}
