//! Quorum writes against a primary with two replicas and `WAIT 1`, on loopback.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::value_parser;
use dynomite_rig::{Connection, Engine, Ring, Shape};

use crate::candidate::{BETWEEN_RACKS, Candidate, Cost, PRIMARY, rotated};
use crate::credentials::Credentials;
use crate::machine::circumstances;
use crate::page::{cells, table};
use crate::samples::{Percentiles, Samples};
use crate::uniform_load::{CONNECTIONS, Protocol, UniformLoad, WAIT, Workload};
use crate::{Common, programs};

const RING: &str = "ring";
const EARLIER: &str = "earlier";

/// Writes per second while latency is measured.
const STEADY_RATE: u32 = 2000;
/// The same between far racks. The writes overlap, and the relays still leave the processors free.
const FAR_RATE: u32 = 500;

/// Each load has a goal for the ratio of the ring's rate to the primary's rate.
const WORKLOADS: [(Workload, &str); 6] = [
    (Workload::new("SET", 100, 1).over(1), "0.6"),
    (Workload::new("SET", 100, 1), "1.2"),
    (Workload::new("SET", 100, 16), "1.0"),
    (Workload::new("SET", 4096, 1), "1.0"),
    (Workload::new("SET", 4096, 16), "0.8"),
    (Workload::new("GET", 100, 1), ""),
];

#[derive(clap::Args)]
pub struct WritesOptions {
    /// Adds the ring of an earlier commit, which must have leaders and TLS.
    #[arg(long, value_name = "COMMIT")]
    from: Option<String>,
    /// The length of one turn, milliseconds. A round takes about 40 times as long.
    #[arg(long, default_value_t = 250, value_parser = value_parser!(u64).range(10..=60_000))]
    millis: u64,
}

/// The percentiles of each candidate.
type Latencies = Vec<(String, Percentiles)>;

pub fn run(options: &WritesOptions, common: &Common) -> Result<()> {
    let mut engines = vec![(RING, programs::engine(common)?)];
    let mut remark = String::new();
    if let Some(commit) = &options.from {
        engines.push((EARLIER, programs::earlier_engine(commit)?));
        remark = format!(" \"Earlier\" is `{commit}`.");
    }
    let bench = WritesBench {
        store: programs::redis()?,
        engines,
        rounds: common.rounds_or(15),
        turn: Duration::from_millis(options.millis),
    };
    bench.check_baseline();
    let plain = bench.start(None);
    let (idle, mut steady) = (bench.idle(&plain()), bench.steady(None, &plain));
    let throughput = bench.throughput(&plain);
    drop(plain);
    let credentials = Credentials::new();
    let secured = bench.steady(Some(&credentials), bench.start(Some(&credentials)));
    steady.extend(
        secured
            .into_iter()
            .map(|(name, it)| (name + ", secured", it)),
    );
    let far = bench.far();

    let bars = |label: &'static str, figure: fn(&Percentiles) -> f64| {
        steady
            .iter()
            .map(move |(name, it)| (format!("{name}: {label}"), figure(it)))
    };
    let bars = bars("p50", |it| it.p50)
        .chain(bars("p99", |it| it.p99))
        .chain(bars("p99.9", |it| it.p999));
    let (page, description) = (common.page(), "Percentiles of the latency of a write");
    let section = format!(
        "{}\nMedians of {} rounds, in thousand requests per second / µs of a processor per request.{remark}\n\n\
         {throughput}- Without clients, all servers use this share of a processor: {idle}. The ring's goal is 1 %.\n\n\
         {}\n{}\n{}",
        circumstances(),
        bench.rounds,
        latency_table(&format!("{STEADY_RATE} writes a second"), &steady),
        page.bars("writes.svg", description, "ms", &bars.collect::<Vec<_>>())?,
        latency_table(
            &format!("1 ms between racks, {FAR_RATE} writes a second"),
            &far
        ),
    );
    page.publish("writes", &section)
}

fn latency_table(title: &str, latencies: &Latencies) -> String {
    let rows = latencies
        .iter()
        .map(|(name, it)| format!("{name} | {:.2} | {:.2} | {:.2}", it.p50, it.p99, it.p999));
    table(&format!("{title} | p50, ms | p99, ms | p99.9, ms"), rows)
}

struct WritesBench {
    store: PathBuf,
    /// This checkout's engine comes first.
    engines: Vec<(&'static str, Engine)>,
    rounds: u32,
    turn: Duration,
}

impl WritesBench {
    /// The comparison is fair only if the baseline waits once for each pipeline of writes.
    fn check_baseline(&self) {
        let primary = Candidate::primary(&self.store, None);
        primary.client().expect("CONFIG RESETSTAT", "+OK");
        let mut load = UniformLoad::connect(&primary, Workload::new("SET", 512, 16));
        let pipelined = load.run(Duration::from_millis(20)).requests;
        let latencies = write_through_pool(&primary, None, 1000, Duration::from_millis(100));
        assert_eq!(latencies.len(), 100);
        let counted = primary.client().ask_text("INFO commandstats");
        for (command, calls) in [("set", pipelined + 100), ("wait", pipelined / 16 + 100)] {
            let line = format!("cmdstat_{command}:calls={calls},");
            assert!(counted.contains(&line), "no {line} in {counted}");
        }
    }

    /// Starts a ring for each engine. The engines ask for their seeds as seldom as in pods.
    fn rings(&self, shape: Shape) -> impl Iterator<Item = (&'static str, Rc<Ring>)> {
        let shape = shape.polling_every(Duration::from_secs(1));
        let engines = self.engines.iter();
        engines.map(move |(name, engine)| (*name, Rc::new(Ring::start(engine, &self.store, shape))))
    }

    /// Starts the rings and a primary. The result looks for the followers at each call, because a starved
    /// leader is replaced.
    fn start(&self, credentials: Option<&Credentials>) -> impl Fn() -> Vec<Candidate> + use<> {
        let shape = Shape::THREE_AT_QUORUM;
        let rings: Vec<_> = self
            .rings(credentials.map_or(shape, |_| shape.on_volumes()))
            .collect();
        for (_, ring) in &rings {
            credentials.inspect(|it| it.require_at(ring));
        }
        let primary = Candidate::primary(&self.store, credentials);
        move || {
            let rings = rings
                .iter()
                .map(|(name, ring)| Candidate::at_follower(name, ring));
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

    /// Returns the table, and the line about the client.
    fn throughput(&self, candidates: impl Fn() -> Vec<Candidate>) -> String {
        let mut samples = Samples::new();
        for round in 0..self.rounds {
            for (row, (workload, _)) in WORKLOADS.into_iter().enumerate() {
                for it in rotated(candidates(), round) {
                    samples.add(
                        row,
                        it.name,
                        UniformLoad::measure(&it, workload, self.turn / 5, self.turn),
                    );
                }
            }
        }
        let rows = WORKLOADS.iter().enumerate().map(|(row, (load, goal))| {
            let rate = |name| samples.median(row, name, |it| it.rate);
            let cell = |name| {
                Some(format!(
                    "{:.1} / {:.1}",
                    rate(name)?,
                    samples.median(row, name, Cost::of_servers)?
                ))
            };
            let own = format!(
                "{load} | {} | {} | {} | {:.2} | {goal} | {:.1}",
                load.connections,
                cell(PRIMARY)?,
                cell(RING)?,
                rate(RING)? / rate(PRIMARY)?,
                samples.median(row, RING, |it| it.stores)?
            );
            Some(cells([own].into_iter().chain(cell(EARLIER))))
        });
        let head = "load | connections | primary with `WAIT 1` | ring | ratio | goal | µs in the ring's stores";
        let head = head.to_owned()
            + if self.engines.len() > 1 {
                " | earlier"
            } else {
                ""
            };
        let [set, get] = ["SET", "GET"].map(|command| {
            let rows = (0..WORKLOADS.len()).filter(|row| WORKLOADS[*row].0.command == command);
            let percents = rows
                .flat_map(|row| samples.of_row(row))
                .map(|it| it.client * it.rate / 10.0);
            percents.fold(0.0, f64::max)
        });
        format!(
            "{}\n- The client uses at most {set:.0} % of a processor for `SET`, and {get:.0} % for `GET`.\n",
            table(&head, rows.flatten())
        )
    }

    /// Its turns are longer, because the 99.9th percentile needs many writes.
    fn steady(
        &self,
        credentials: Option<&Credentials>,
        candidates: impl Fn() -> Vec<Candidate>,
    ) -> Latencies {
        self.latencies(candidates, |it| {
            write_through_pool(it, credentials, STEADY_RATE, 3 * self.turn)
        })
    }

    fn far(&self) -> Latencies {
        let shape = Shape::THREE_AT_QUORUM.delayed(BETWEEN_RACKS);
        let rings: Vec<_> = self.rings(shape).collect();
        let ((_, ring), (_, classical)) =
            (&rings[0], self.rings(shape.classical()).next().unwrap());
        let candidates = || {
            let leader = ring.leader();
            let followers = ring.racks_without(leader);
            let own = [
                Candidate::at_rack("classical ring", &classical, 0),
                Candidate::at_rack("ring, at the leader", ring, leader),
                Candidate::at_rack("ring, at follower 1", ring, followers[0]),
                Candidate::at_rack("ring, at follower 2", ring, followers[1]),
            ];
            let earlier = rings[1..]
                .iter()
                .map(|(name, it)| Candidate::at_follower(name, it));
            own.into_iter().chain(earlier).collect()
        };
        self.latencies(candidates, |it| {
            write_through_pool(it, None, FAR_RATE, self.turn)
        })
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
            .map(|(name, times)| (name.to_owned(), Percentiles::of(times)))
            .collect()
    }
}

/// Writes at a fixed rate over many connections in turn, because `WAIT` blocks its connection.
/// Returns the latency of each write, from the time at which it was due.
fn write_through_pool(
    candidate: &Candidate,
    credentials: Option<&Credentials>,
    rate: u32,
    time: Duration,
) -> Vec<Duration> {
    /// The time for starting the threads.
    const LEAD: Duration = Duration::from_millis(30);
    let (protocol, interval) = (candidate.protocol, Duration::from_secs(1) / rate);
    let mut clients: Vec<_> = (0..CONNECTIONS)
        .map(|_| candidate.client_with(credentials))
        .collect();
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
