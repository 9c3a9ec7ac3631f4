//! Compares two linked datacenters with a ring that has no remote datacenter. All processes run on
//! the loopback interface.

mod local_writes;

use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::value_parser;
use dynomite_rig::{CLOCK, Connection, Datacenters, Engine, Load, Ring, Shape, Writes, eventually};
use rustix::process::Pid;

use crate::page::table;
use crate::samples::{Percentiles, median};
use crate::{Common, machine, programs};

const LAG_INTERVAL: Duration = Duration::from_millis(5);

#[derive(clap::Args)]
pub struct DatacentersOptions {
    /// Writes a second.
    #[arg(long, default_value_t = 5000, value_parser = value_parser!(u32).range(10..))]
    rate: u32,
    /// The one-way network latency between the datacenters, in milliseconds.
    #[arg(long, default_value_t = 50)]
    delay_ms: u64,
    /// The length of each load in seconds; the loads for local writes take an eighth of that. It is
    /// also the length of the network partition. Engines close a connection that is unresponsive
    /// for 5 s, so the default makes the time to catch up include a reconnect.
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
}

struct DatacentersBench {
    engine: Engine,
    store: PathBuf,
    delay: Duration,
    rounds: u32,
    /// The CPUs that are reserved for the ring that is measured.
    reserved: Vec<usize>,
}

struct WriteFigures {
    latency: Percentiles,
    /// Microseconds of CPU time per write, in the engines and stores of the measured ring.
    processor: f64,
}

struct Round {
    /// The results for writes to three rings: one without a remote datacenter, the home, and the
    /// datacenter that follows the home.
    writes: [WriteFigures; 3],
    lag: Percentiles,
    /// The writes per second at which the follower datacenter catches up after a network
    /// partition.
    catch_up: f64,
    switchover: Percentiles,
}

pub fn run(
    &DatacentersOptions {
        rate,
        delay_ms,
        seconds,
    }: &DatacentersOptions,
    common: &Common,
) -> Result<()> {
    let (mut reserved, time) = (machine::processors(), Duration::from_secs(seconds));
    ensure!(reserved.len() >= 2, "this benchmark needs two CPUs");
    let others = reserved.split_off(reserved.len() / 2);
    let bench = DatacentersBench {
        engine: programs::engine(common)?,
        store: programs::default_store()?,
        delay: Duration::from_millis(delay_ms),
        rounds: common.rounds_or(3),
        reserved,
    };
    // Run everything else on the other CPUs, so that the measured ring does not compete with the
    // other datacenter.
    machine::stay_on(&others);
    let rounds: Vec<_> = (0..bench.rounds).map(|_| bench.round(rate, time)).collect();
    // Also measure at a fifth of the rate, because at the full rate the latency is mostly time
    // spent waiting for a CPU.
    let local = [rate.div_ceil(5), rate].map(|rate| local_writes::measure(&bench, rate, time / 8));
    machine::stay_on(&[bench.reserved, others].concat());

    let of = |figure: &dyn Fn(&Round) -> f64| median(rounds.iter().map(figure));
    let names = [
        "in a ring without other regions",
        "at the home",
        "in a follower region",
    ];
    let rows = names.iter().enumerate().map(|(at, name)| {
        let (p50, p99) = (
            of(&|it| it.writes[at].latency.p50),
            of(&|it| it.writes[at].latency.p99),
        );
        format!("{name} | {p50:.1} | {p99:.1}")
    });
    let [home, alone] = [1, 0].map(|at| of(&|it| it.writes[at].processor));
    println!(
        "\n{}\nA write takes {home:.0} µs of CPU time at the home, and {alone:.0} µs without other regions.\n\n{}\n{}",
        machine::circumstances(),
        local[0].details,
        local[1].details
    );
    let section = format!(
        "{}\n\
         - A follower region is {:.0} ms behind the home at the median, and {:.0} ms at the 99th percentile.\n\
         - After {seconds} s of network partition, it catches up at {:.0} thousand writes a second.\n\
         - During a switchover of the home to the other region and back, the slowest write takes {:.0} ms.\n",
        table(
            &format!(
                "{rate} writes a second, {delay_ms} ms between regions each way | p50, ms | p99, ms"
            ),
            rows
        ),
        of(&|it| it.lag.p50),
        of(&|it| it.lag.p99),
        of(&|it| it.catch_up) / 1e3,
        of(&|it| it.switchover.max)
    );
    println!("\n{}", local[0].summary);
    common.page().publish("datacenters", &section)
}

impl DatacentersBench {
    fn single(&self) -> Ring {
        let ring = Ring::start(
            &self.engine,
            &self.store,
            Shape::THREE_AT_QUORUM.on_volumes(),
        );
        self.reserve_for(&ring);
        ring
    }

    fn both(&self, journal_bytes: Option<u64>) -> Datacenters {
        let shape = Shape::THREE_AT_QUORUM
            .on_volumes()
            .writing_locally(journal_bytes);
        let both = Datacenters::start(&self.engine, &self.store, shape, self.delay);
        if journal_bytes.is_some() {
            local_writes::wait_for_all(&both.following, "local writes are on", |it| it.is_on);
        }
        both
    }

    fn reserve_for(&self, ring: &Ring) {
        for process in processes(ring) {
            machine::move_to(&self.reserved, process);
        }
    }

    fn round(&self, rate: u32, time: Duration) -> Round {
        let sets = |ring: &Ring, busy: &Ring| {
            measure(ring, busy, rate, Writes::Sets, |_| thread::sleep(time))
        };
        let single = self.single();
        let alone = sets(&single, &single);
        drop(single);

        let mut both = self.both(None);
        self.reserve_for(&both.home);
        let mut lag = Percentiles::default();
        let home = measure(&both.home, &both.home, rate, Writes::Sets, |start| {
            lag = lags(both.following.store(0), start, time);
        });
        let writes = [alone, home, sets(&both.following, &both.home)];

        both.cut();
        let catch_up = sets(&both.home, &both.home).latency.count / seconds_to_catch_up(&both);
        both.wait_until_settled();

        let loads =
            [&both.home, &both.following].map(|ring| Load::of(ring, rate / 2, Writes::Sets));
        for _ in 0..2 {
            both.switch_over();
            thread::sleep(time / 8);
        }
        let switchover = Percentiles::of(loads.into_iter().flat_map(Load::finish).collect());
        both.wait_until_equal();
        Round {
            writes,
            lag,
            catch_up,
            switchover,
        }
    }
}

fn processes(ring: &Ring) -> Vec<Pid> {
    ring.members()
        .iter()
        .flat_map(|it| [it.node.pid(), it.store.pid()])
        .collect()
}

/// Writes to `ring` while `meanwhile` runs, and measures the CPU time of the ring `busy`.
/// `meanwhile` gets the start time of the load.
fn measure(
    ring: &Ring,
    busy: &Ring,
    rate: u32,
    writes: Writes,
    meanwhile: impl FnOnce(Instant),
) -> WriteFigures {
    let before = machine::seconds(&processes(busy));
    let load = Load::of(ring, rate, writes);
    meanwhile(load.started());
    let latency = Percentiles::of(load.finish());
    let processor = (machine::seconds(&processes(busy)) - before) * 1e6 / latency.count;
    WriteFigures { latency, processor }
}

/// Samples the age of the newest write that a store has.
fn lags(mut store: Connection, start: Instant, time: Duration) -> Percentiles {
    let mut ages = Vec::new();
    while ages.is_empty() || start.elapsed() < time {
        thread::sleep(LAG_INTERVAL);
        let written = store.ask(&["GET", CLOCK]).text().parse().unwrap_or(0);
        ages.push(
            start
                .elapsed()
                .saturating_sub(Duration::from_micros(written)),
        );
    }
    Percentiles::of(ages)
}

fn seconds_to_catch_up(both: &Datacenters) -> f64 {
    let last = both.home.client(0).ask(&["INCR", "last"]).text();
    let start = Instant::now();
    both.mend();
    eventually("every store has the last write", || {
        let stored = both.following.ask_stores(&["GET", "last"]);
        stored.iter().all(|it| it.text() == last)
    });
    start.elapsed().as_secs_f64()
}
