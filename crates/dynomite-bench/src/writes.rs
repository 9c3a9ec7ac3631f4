//! Quorum requests to a ring like README's, against a primary with two replicas and `WAIT 1`, on loopback.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::value_parser;
use dynomite_rig::{Connection, Engine, Ring, Shape};
use workshop::image::Name;

use crate::candidate::{BETWEEN_RACKS, Candidate, Cost, PRIMARY, rotated};
use crate::credentials::Credentials;
use crate::machine::circumstances;
use crate::page::{Page, cells, table};
use crate::samples::{Percentiles, Samples};
use crate::uniform_load::{CONNECTIONS, Protocol, UniformLoad, WAIT, Workload};
use crate::{Common, programs};

const RING: &str = "ring";
const KVROCKS: &str = "ring of Kvrocks";
const EARLIER: &str = "earlier";
const DATABASE_1: &str = "ring, database 1";
const TWO_DATABASES: &str = "ring, databases 0 and 1";
const FAR_RING: &str = "ring, 2 ms round trip between racks";
/// The order of the candidates in tables and pictures.
const ORDER: [&str; 6] = [RING, PRIMARY, KVROCKS, EARLIER, DATABASE_1, TWO_DATABASES];

/// Writes per second while latency is measured.
const STEADY_RATE: u32 = 2000;
/// The same between far racks. The writes overlap, and the relays still leave the processors free.
const FAR_RATE: u32 = 500;

const WORKLOADS: [(&str, Workload); 6] = [
    ("SET, one client", Workload::new("SET", 100, 1).over(1)),
    ("SET", Workload::new("SET", 100, 1)),
    ("SET, pipelined", Workload::new("SET", 100, 16)),
    ("SET 4 KiB", Workload::new("SET", 4096, 1)),
    ("SET 4 KiB, pipelined", Workload::new("SET", 4096, 16)),
    ("GET", Workload::new("GET", 100, 1)),
];

#[derive(clap::Args)]
pub struct WritesOptions {
    /// Adds the ring of an earlier commit, or of a `dynomite` that is already built. That engine must
    /// have leaders and TLS. The page stays as it is.
    #[arg(long, value_name = "COMMIT|PATH")]
    from: Option<String>,
    /// Leaves out files, TLS, the password and Kvrocks. The page stays as it is.
    #[arg(long)]
    bare: bool,
    /// Takes Debian's Redis instead of Valkey 8, for ring and primary. The page stays as it is.
    #[arg(long)]
    redis: bool,
    /// Adds the ring's throughput with all clients in database 1, and with every other client there. The
    /// page stays as it is.
    #[arg(long)]
    databases: bool,
    /// The length of one turn, milliseconds. A round takes about 40 times as long.
    #[arg(long, default_value_t = 250, value_parser = value_parser!(u64).range(10..=60_000))]
    millis: u64,
}

/// The percentiles of each candidate.
type Latencies = BTreeMap<&'static str, Percentiles>;

pub fn run(options: &WritesOptions, common: &Common) -> Result<()> {
    let store = if options.redis {
        programs::redis()?
    } else {
        programs::default_store()?
    };
    let engine = programs::engine(common)?;
    let mut rings = vec![(RING, engine.clone(), store.clone())];
    if let Some(commit) = &options.from {
        rings.push((EARLIER, programs::earlier_engine(commit)?, store));
    }
    if !options.bare {
        rings.push((KVROCKS, engine, programs::store(Name::Kvrocks, "kvrocks")?));
    }
    let bench = WritesBench {
        rings,
        credentials: (!options.bare).then(|| Rc::new(Credentials::new())),
        rounds: common.rounds_or(15),
        turn: Duration::from_millis(options.millis),
    };
    bench.check_baseline();
    let candidates = bench.start();
    let (idle, steady) = (bench.idle(&candidates()), bench.steady(&candidates));
    let costs = bench.throughput(move || {
        let mut all = candidates();
        if options.databases {
            all.push(all[0].in_databases(DATABASE_1, &[1]));
            all.push(all[0].in_databases(TWO_DATABASES, &[0, 1]));
        }
        all
    });
    let far = bench.far();
    println!(
        "\n{}\nMedians of {} rounds. Without clients, the servers use this share of a processor: {idle}.\n\n{}\n{}",
        circumstances(),
        bench.rounds,
        details(&costs),
        latency_table(far.iter().map(|(name, it)| (*name, FAR_RATE, *it)))
    );
    let is_other = options.bare || options.redis || options.databases || options.from.is_some();
    let page = common.page().unless(is_other);
    publish_throughput(page, &costs)?;
    let near = ORDER
        .into_iter()
        .filter_map(|name| Some((name, STEADY_RATE, *steady.get(name)?)));
    let rows = near.chain([(FAR_RING, FAR_RATE, far[FAR_RING])]);
    page.publish("latency", &latency_table(rows))
}

/// The candidates that have run.
fn names(costs: &Samples<Cost>) -> Vec<&'static str> {
    let has_run = |name: &&'static str| costs.median(0, name, |it| it.rate).is_some();
    ORDER.into_iter().filter(has_run).collect()
}

fn publish_throughput(page: Page, costs: &Samples<Cost>) -> Result<()> {
    let names = names(costs);
    let rows = |figure: fn(&Cost) -> f64| {
        let of = |row| {
            names
                .iter()
                .filter_map(|name| costs.median(row, name, figure))
                .collect()
        };
        let loads = WORKLOADS.iter().enumerate();
        loads
            .map(|(row, (load, _))| ((*load).to_owned(), of(row)))
            .collect::<Vec<(_, Vec<_>)>>()
    };
    let rates = rows(|it| it.rate);
    let lines = rates
        .iter()
        .zip(rows(Cost::of_servers))
        .map(|((load, rates), (_, times))| {
            let figures = rates
                .iter()
                .zip(times)
                .map(|(rate, time)| format!("{rate:.1} ({time:.0} µs)"));
            format!("{load} | {} | {:.2}", cells(figures), rates[0] / rates[1])
        });
    let head = format!(
        "thousand requests a second (processor time of each) | {} | ring to primary",
        names.join(" | ")
    );
    let description = "Thousand requests a second, for each load";
    let picture = page.grouped_bars("requests.svg", description, "k", &names, &rates)?;
    page.publish("requests", &format!("{picture}\n{}", table(&head, lines)))
}

/// Where the ring spends its time, and whether the client was the limit.
fn details(costs: &Samples<Cost>) -> String {
    let rows = WORKLOADS.iter().enumerate().map(|(row, (load, _))| {
        let stores = costs.median(row, RING, |it| it.stores).unwrap_or_default();
        let client = costs.of_row(row).map(|it| it.client * it.rate / 10.0);
        format!("{load} | {stores:.1} | {:.0}", client.fold(0.0, f64::max))
    });
    table(
        "load | µs in the ring's stores | the client's most % of a processor",
        rows,
    )
}

fn latency_table(latencies: impl Iterator<Item = (&'static str, u32, Percentiles)>) -> String {
    let rows = latencies.map(|(name, rate, it)| {
        format!(
            "{name} | {rate} | {:.1} | {:.1} | {:.1}",
            it.p50, it.p99, it.p999
        )
    });
    table(" | writes a second | p50, ms | p99, ms | p99.9, ms", rows)
}

struct WritesBench {
    /// The name, the engine and the store of each ring. The ring of README comes first.
    rings: Vec<(&'static str, Engine, PathBuf)>,
    /// With them, all stores also write files.
    credentials: Option<Rc<Credentials>>,
    rounds: u32,
    turn: Duration,
}

impl WritesBench {
    /// The comparison is fair only if the baseline waits once for each pipeline of writes.
    fn check_baseline(&self) {
        let primary = self.primary();
        primary.client().expect("CONFIG RESETSTAT", "+OK");
        let mut load = UniformLoad::connect(&primary, Workload::new("SET", 512, 16));
        let pipelined = load.run(Duration::from_millis(20)).requests;
        let latencies = write_through_pool(&primary, 1000, Duration::from_millis(100));
        assert_eq!(latencies.len(), 100);
        let counted = primary.client().ask_text("INFO commandstats");
        for (command, calls) in [("set", pipelined + 100), ("wait", pipelined / 16 + 100)] {
            let line = format!("cmdstat_{command}:calls={calls},");
            assert!(counted.contains(&line), "no {line} in {counted}");
        }
    }

    fn primary(&self) -> Candidate {
        Candidate::primary(&self.rings[0].2, self.credentials.as_ref(), "")
    }

    /// Starts one of the rings. Its engines ask for their seeds as seldom as in pods.
    fn ring(&self, index: usize, shape: Shape) -> Rc<Ring> {
        let (_, engine, store) = &self.rings[index];
        let shape = shape.polling_every(Duration::from_secs(1));
        let Some(credentials) = &self.credentials else {
            return Rc::new(Ring::start(engine, store, shape));
        };
        let ring = Ring::start(engine, store, shape.on_volumes());
        credentials.require_at(&ring);
        Rc::new(ring)
    }

    /// Starts the rings and a primary. The result looks for the followers at each call, because a starved
    /// leader is replaced.
    fn start(&self) -> impl Fn() -> Vec<Candidate> {
        let start = |index: usize| {
            (
                self.rings[index].0,
                self.ring(index, Shape::THREE_AT_QUORUM),
            )
        };
        let rings: Vec<_> = (0..self.rings.len()).map(start).collect();
        let primary = self.primary();
        move || {
            let rings = rings
                .iter()
                .map(|(name, ring)| Candidate::at_follower(name, ring));
            let rings = rings.map(|it| it.requiring(self.credentials.as_ref()));
            rings.chain([primary.clone()]).collect()
        }
    }

    /// The share of a processor that each candidate uses without clients.
    fn idle(&self, candidates: &[Candidate]) -> String {
        let used = |it: &Candidate| it.seconds().iter().sum::<f64>();
        let (before, began) = (
            candidates.iter().map(used).collect::<Vec<_>>(),
            Instant::now(),
        );
        thread::sleep(3 * self.turn * self.rounds);
        let shares = candidates.iter().zip(before).map(|(it, before)| {
            format!(
                "{} {:.2} %",
                it.name,
                (used(it) - before) * 100.0 / began.elapsed().as_secs_f64()
            )
        });
        shares.collect::<Vec<_>>().join(", ")
    }

    fn throughput(&self, candidates: impl Fn() -> Vec<Candidate>) -> Samples<Cost> {
        let mut samples = Samples::new();
        for round in 0..self.rounds {
            for (row, (_, workload)) in WORKLOADS.into_iter().enumerate() {
                for it in rotated(candidates(), round) {
                    let cost = UniformLoad::measure(&it, workload, self.turn / 5, self.turn);
                    samples.add(row, it.name, cost);
                }
            }
        }
        samples
    }

    /// Its turns are longer, because the 99.9th percentile needs many writes.
    fn steady(&self, candidates: impl Fn() -> Vec<Candidate>) -> Latencies {
        self.latencies(candidates, |it| {
            write_through_pool(it, STEADY_RATE, 3 * self.turn)
        })
    }

    fn far(&self) -> Latencies {
        let shape = Shape::THREE_AT_QUORUM.delayed(BETWEEN_RACKS);
        let (ring, classical) = (self.ring(0, shape), self.ring(0, shape.classical()));
        let earlier = self.rings.iter().position(|it| it.0 == EARLIER);
        let earlier = earlier.map(|index| self.ring(index, shape));
        let candidates = || {
            let own = [
                Candidate::at_rack("classical ring", &classical, 0),
                Candidate::at_rack("ring, at the leader", &ring, ring.leader()),
                Candidate::at_follower(FAR_RING, &ring),
            ];
            let earlier = earlier.iter().map(|it| Candidate::at_follower(EARLIER, it));
            let all = own.into_iter().chain(earlier);
            all.map(|it| it.requiring(self.credentials.as_ref()))
                .collect()
        };
        self.latencies(candidates, |it| write_through_pool(it, FAR_RATE, self.turn))
    }

    /// The percentiles cover the writes of all rounds.
    fn latencies(
        &self,
        candidates: impl Fn() -> Vec<Candidate>,
        write: impl Fn(&Candidate) -> Vec<Duration>,
    ) -> Latencies {
        // The first writes load code and take memory.
        for candidate in candidates() {
            write(&candidate);
        }
        let mut times = BTreeMap::<_, Vec<_>>::new();
        for round in 0..self.rounds {
            for it in rotated(candidates(), round) {
                times.entry(it.name).or_default().extend(write(&it));
            }
        }
        times
            .into_iter()
            .map(|(name, times)| (name, Percentiles::of(times)))
            .collect()
    }
}

/// Writes at a fixed rate over many connections in turn, because `WAIT` blocks its connection.
/// Returns the latency of each write, from the time at which it was due.
fn write_through_pool(candidate: &Candidate, rate: u32, time: Duration) -> Vec<Duration> {
    /// The time for starting the threads.
    const LEAD: Duration = Duration::from_millis(30);
    let (protocol, interval) = (candidate.protocol, Duration::from_secs(1) / rate);
    let mut clients: Vec<_> = (0..CONNECTIONS).map(|_| candidate.client()).collect();
    let (start, waits) = (Instant::now() + LEAD, protocol == Protocol::RedisWithWait);
    let write_share = |client: &mut Connection, first: u32| {
        let counts = (first..).step_by(CONNECTIONS as usize);
        let latencies = counts.take_while(|it| interval * *it < time).map(|count| {
            let request =
                protocol.exchange("SET", count % 1000, 100).0 + if waits { WAIT } else { "" };
            let due = start + interval * count;
            thread::sleep(due.saturating_duration_since(Instant::now()));
            client.write(request).unwrap();
            let answers = client.answers(1 + usize::from(waits));
            assert!(
                matches!(&*answers, "+OK" | "+OK; :1" | "+OK; :2"),
                "{answers}"
            );
            due.elapsed()
        });
        latencies.collect::<Vec<_>>()
    };
    thread::scope(|scope| {
        let spawn = |(client, first)| scope.spawn(move || write_share(client, first));
        let threads: Vec<_> = clients.iter_mut().zip(0..).map(spawn).collect();
        threads
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    })
}
