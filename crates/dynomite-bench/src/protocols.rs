//! Measures the cost of RESP3 and of vector searches, compared with an older engine.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use dynomite_rig::{Engine, Ring, Shape, StopOnDrop, stores};
use workshop::stage::Stages;

use crate::candidate::{BARE, Candidate, rotated};
use crate::machine::circumstances;
use crate::page::table;
use crate::redis_benchmark::RedisBenchmark;
use crate::samples::{Samples, median};
use crate::uniform_load::Workload;
use crate::{Common, programs};

const EARLIER: &str = "earlier";
const PRESENT: &str = "present";
const KEYS: u32 = 1000;

/// The commands that are measured. In RESP3, the store itself produces the reply to `HKEYS`. For
/// the other commands, the engine produces the RESP3 reply.
const COMMANDS: [&str; 4] = [
    "SET",
    "GET",
    "HGETALL hash:__rand_int__",
    "HKEYS hash:__rand_int__",
];

const VECTORS: u32 = 20_000;
const DIMENSIONS: u32 = 512;

#[derive(clap::Args)]
pub struct ProtocolsOptions {
    /// The older commit to compare with, or the path of its engine.
    #[arg(long, value_name = "COMMIT")]
    from: String,
    /// The number of requests in a measurement without pipelining. Pipelined measurements send four
    /// times as many.
    #[arg(long, default_value_t = 30_000)]
    requests: u32,
}

pub fn run(ProtocolsOptions { from, requests }: &ProtocolsOptions, common: &Common) -> Result<()> {
    let engines = [
        (EARLIER, programs::earlier_engine(from)?),
        (PRESENT, programs::engine(common)?),
    ];
    let releases = workshop::stores::servers(false, &mut Stages::new())?.releases;
    let store = releases.iter().find(|it| stores::is_release(it, "8.8"));
    let store = store.context("the stores of the tests have Redis 8.8")?;
    let rounds = common.rounds_or(15);
    let costs = request_costs(&engines, store, *requests, rounds)?;
    let mut candidates = rings(&engines, store);
    candidates.push(Candidate::bare(store));
    let latencies = candidates.iter().map(|it| {
        add_vectors(it);
        let [alone, one, eight] = [0, 1, 8].map(|searchers| write_latency(it, searchers));
        format!("{} | {alone:.1} | {one:.1} | {eight:.1}", it.name)
    });
    let latencies = latencies.collect::<Vec<_>>();
    println!(
        "\n{}\nThree racks at quorum, against `{from}` and a {BARE}. Medians of {rounds} rounds.\n\n{}\n{}",
        circumstances(),
        table("µs of CPU per request | earlier | present | ratio", costs),
        table(
            "median INCR, ms | alone | beside one VSIM | beside eight",
            latencies
        ),
    );
    Ok(())
}

fn rings(engines: &[(&'static str, Engine)], store: &Path) -> Vec<Candidate> {
    let start = |&(name, ref engine): &(&'static str, Engine)| {
        let ring = Rc::new(Ring::start(engine, store, Shape::THREE_AT_QUORUM));
        Candidate::at_follower(name, &ring)
    };
    engines.iter().map(start).collect()
}

fn request_costs(
    engines: &[(&'static str, Engine)],
    store: &Path,
    requests: u32,
    rounds: u32,
) -> Result<Vec<String>> {
    let resp2 = RedisBenchmark::beside(store, KEYS)?;
    let resp3 = resp2.with_resp3();
    let mut rows = Vec::new();
    for command in COMMANDS {
        for (protocol, benchmark) in [(2, &resp2), (3, &resp3)] {
            rows.extend([1, 16].map(|it| (protocol, benchmark, Workload::new(command, 100, it))));
        }
    }
    let mut samples = Samples::new();
    for round in 0..rounds {
        let candidates = rotated(rings(engines, store), round);
        for candidate in &candidates {
            resp2.fill(candidate, 100);
            let fill = |key| format!("HSET hash:{key:012} a 1 b 2 c 3 d 4 e 5");
            candidate
                .client()
                .ask_text(&(0..KEYS).map(fill).collect::<Vec<_>>().join("; "));
        }
        for (at, (_, benchmark, load)) in rows.iter().enumerate() {
            let requests = requests * load.pipeline.min(4);
            let mut times = BTreeMap::new();
            for candidate in &candidates {
                let cost = candidate.cost_of(|| benchmark.run(candidate.address, *load, requests));
                times.insert(candidate.name, cost.of_servers());
            }
            samples.add(at, PRESENT, [times[EARLIER], times[PRESENT]]);
        }
    }
    let row = |(at, (protocol, _, load)): (usize, &(u8, _, Workload))| {
        let median = |figure: fn(&[f64; 2]) -> f64| samples.median(at, PRESENT, figure).unwrap();
        let (name, pipeline) = (load.command.split(' ').next().unwrap(), load.pipeline);
        // Compute the ratio within each round before taking the median, because the machine's speed
        // drifts between rounds.
        format!(
            "`{name}`, RESP{protocol}, P={pipeline} | {:.2} | {:.2} | {:.2}",
            median(|it| it[0]),
            median(|it| it[1]),
            median(|it| it[1] / it[0])
        )
    };
    Ok(rows.iter().enumerate().map(row).collect())
}

/// Fills a vector set. The options give it a sparse HNSW graph, which is quick to build. The exact
/// search of the benchmark does not use the graph.
fn add_vectors(candidate: &Candidate) {
    let mut client = candidate.client();
    for element in 0..VECTORS {
        let number = |at: u32| {
            f32::from(
                (element * 31 + at)
                    .wrapping_mul(2_654_435_761)
                    .to_be_bytes()[0],
            )
        };
        let vector: Vec<u8> = (0..DIMENSIONS)
            .flat_map(|at| number(at).to_le_bytes())
            .collect();
        let name = element.to_string();
        let options = ["NOQUANT", "M", "4", "EF", "4"].map(str::as_bytes);
        client.send_bytes(
            &[
                &[b"VADD", &b"v"[..], b"FP32", &vector, name.as_bytes()],
                &options[..],
            ]
            .concat(),
        );
        if element % 100 == 99 {
            assert!(!client.answers(100).contains('-'));
        }
    }
}

/// The median latency of a write in milliseconds, while `searchers` other clients repeat an exact
/// vector search.
fn write_latency(candidate: &Candidate, searchers: usize) -> f64 {
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let _guard = StopOnDrop(&stop);
        for mut client in candidate.clients().take(searchers) {
            let stop = &stop;
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    assert!(client.ask_text("VSIM v ELE 0 TRUTH").starts_with('*'));
                }
            });
        }
        let mut client = candidate.client();
        let measure = |_| {
            thread::sleep(Duration::from_millis(10));
            let start = Instant::now();
            assert!(client.ask_text("INCR count").starts_with(':'));
            start.elapsed().as_secs_f64() * 1e3
        };
        median((0..100).map(measure).collect::<Vec<_>>())
    })
}
