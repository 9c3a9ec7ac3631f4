//! Compares the engine with nutcracker (twemproxy), a plain Redis server and Netflix's engine. All
//! processes run on this machine.

mod memory;
mod threads;
mod tls;

use std::path::PathBuf;

use anyhow::Result;
use clap::value_parser;
use dynomite_rig::{Engine, Shape};

use crate::candidate::{
    BARE, Candidate, Cost, NETFLIX, NUTCRACKER, ONE_NODE, THREE_RACKS, rotated,
};
use crate::page::{cells, ratio, table};
use crate::programs::{self, Nutcracker};
use crate::redis_benchmark::RedisBenchmark;
use crate::samples::Samples;
use crate::uniform_load::Workload;
use crate::{Common, machine};

/// The value size that is used for the summary, the chart, and the tables about threads and TLS.
const TYPICAL_BYTES: usize = 512;
/// The number of keys in a load. It is small, so that writing all keys before a `GET` load takes no
/// time.
const KEYS: u32 = 1000;

#[derive(clap::Args)]
pub struct EngineOptions {
    /// The path of Netflix's engine. Without this option, that engine is not measured.
    #[arg(long, env = "DYNOMITE_C", value_name = "PATH", value_parser = programs::existing)]
    netflix: Option<PathBuf>,
    /// The number of requests in a measurement without pipelining. Pipelined measurements send up
    /// to six times as many.
    #[arg(long, default_value_t = 15_000, value_parser = value_parser!(u32).range(500..=10_000_000))]
    requests: u32,
    /// The number of idle clients that are connected while memory is measured.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=10_000))]
    clients: u32,
    /// The number of idle CPUs that are needed to measure how the engine scales to two threads.
    /// With fewer, that measurement is skipped. The engine gets two of these CPUs.
    #[arg(long, default_value_t = 4)]
    free_processors: u32,
}

struct EngineBench<'a> {
    options: &'a EngineOptions,
    rounds: u32,
    engine: Engine,
    store: PathBuf,
    nutcracker: Nutcracker,
    benchmark: RedisBenchmark,
}

pub fn run(options: &EngineOptions, common: &Common) -> Result<()> {
    let (store, needed) = (programs::redis()?, options.free_processors);
    // Count the idle CPUs before the engine is built, because the build raises the load average.
    let free = (f64::from(machine::processor_count()) - machine::load())
        .max(0.0)
        .round();
    let bench = EngineBench {
        options,
        rounds: common.rounds_or(3),
        engine: programs::engine(common)?,
        nutcracker: programs::nutcracker()?,
        benchmark: RedisBenchmark::beside(&store, KEYS)?,
        store,
    };
    memory::allow_open_files(options.clients)?;
    let samples = bench.loads();
    let threads = if free >= f64::from(needed) {
        threads::measure(&bench)
    } else {
        format!("Threads are not measured: that needs {needed} idle CPUs.\n")
    };
    let mut proxies = vec![NUTCRACKER, NETFLIX, ONE_NODE, THREE_RACKS];
    let mut remark = "";
    if options.netflix.is_none() {
        proxies.remove(1);
        remark = " Netflix's engine is left out: `DYNOMITE_C` is not set.";
    }
    let mut bars = Vec::new();
    for pipeline in [1, 16] {
        let time = |proxy| typical(&samples, pipeline, proxy, |it| it.proxies);
        bars.extend(
            proxies
                .iter()
                .map(|it| (format!("{it}, P={pipeline}"), time(it))),
        );
    }
    let (page, all) = (common.page(), [&[BARE], &*proxies].concat());
    let parts = [
        summary(&samples),
        threads,
        comparison(
            &samples,
            "thousand requests per second",
            &all,
            &[NUTCRACKER, BARE],
            |it| it.rate,
        ),
        comparison(
            &samples,
            "µs of CPU time per request",
            &proxies,
            &[NUTCRACKER],
            |it| it.proxies,
        ),
        memory::measure(&bench),
        tls::measure(&bench),
    ];
    let (circumstances, rounds) = (machine::circumstances(), bench.rounds);
    println!(
        "\n{circumstances}\nMedians of {rounds} rounds.{remark}\n\n{}",
        parts.join("\n")
    );
    let description = "Microseconds of CPU time per GET, for each proxy";
    page.publish(
        "engine",
        &page.bars("engine.svg", description, "µs", &bars)?,
    )
}

/// The workloads, one for each table row, each with a factor for its number of requests. The factor
/// makes a pipelined load last about as long as a load without pipelining.
fn workloads() -> impl Iterator<Item = (usize, (Workload, u32))> {
    let of_command = |command| {
        [(64, 6), (TYPICAL_BYTES, 6), (4096, 2)]
            .into_iter()
            .flat_map(move |(bytes, factor)| {
                [(1, 1), (16, factor)]
                    .map(|(pipeline, factor)| (Workload::new(command, bytes, pipeline), factor))
            })
    };
    ["GET", "SET"].into_iter().flat_map(of_command).enumerate()
}

impl EngineBench<'_> {
    fn ring(&self, name: &'static str, shape: Shape) -> Candidate {
        Candidate::ring(name, &self.engine, &self.store, shape)
    }

    fn nutcracker(&self) -> Candidate {
        Candidate::nutcracker(&self.nutcracker, &self.store)
    }

    fn loads(&self) -> Samples<Cost> {
        let mut samples = Samples::new();
        // Run each load on all setups before the next load starts, so that noise affects all setups
        // equally.
        let mut run = |candidates: &[Candidate], commands: &[&str], requests: u32| {
            for (row, (load, factor)) in
                workloads().filter(|(_, it)| commands.contains(&it.0.command))
            {
                for it in candidates {
                    self.benchmark.fill(it, load.bytes);
                    samples.add(
                        row,
                        it.name,
                        it.cost_of(|| self.benchmark.run(it.address, load, requests * factor)),
                    );
                }
            }
        };
        for round in 0..self.rounds {
            let mut candidates = vec![
                Candidate::bare(&self.store),
                self.nutcracker(),
                self.ring(ONE_NODE, Shape::ONE_NODE),
            ];
            candidates.extend(
                self.options
                    .netflix
                    .iter()
                    .map(|it| Candidate::netflix(it, &self.store)),
            );
            run(
                &rotated(candidates, round),
                &["GET", "SET"],
                self.options.requests,
            );
            // Run the ring of three racks alone and with fewer requests, because it is several
            // times slower. Measure only `GET`, because `bench writes` covers its `SET`.
            run(
                &[self.ring(THREE_RACKS, Shape::THREE_AT_QUORUM)],
                &["GET"],
                self.options.requests / 2,
            );
        }
        samples
    }
}

/// The median of one metric for a `GET` of a value of [`TYPICAL_BYTES`].
fn typical(
    samples: &Samples<Cost>,
    pipeline: u32,
    candidate: &'static str,
    figure: fn(&Cost) -> f64,
) -> f64 {
    let load = Workload::new("GET", TYPICAL_BYTES, pipeline);
    let (row, _) = workloads().find(|(_, it)| it.0 == load).unwrap();
    samples.median(row, candidate, figure).unwrap()
}

fn summary(samples: &Samples<Cost>) -> String {
    let row = |what: &str, pipeline, baseline, figure| {
        let [ours, theirs] = [ONE_NODE, baseline].map(|it| typical(samples, pipeline, it, figure));
        format!(
            "{}: {what} | {:.2}",
            Workload::new("GET", TYPICAL_BYTES, pipeline),
            ours / theirs
        )
    };
    let all_three = typical(samples, 16, ONE_NODE, |it| it.of_servers() + it.client);
    let most = f64::from(machine::processor_count()) * 1e3
        / all_three
        / typical(samples, 16, BARE, |it| it.rate);
    let rows = [
        row("CPU time, relative to nutcracker", 1, NUTCRACKER, |it| {
            it.proxies
        }),
        row("CPU time, relative to nutcracker", 16, NUTCRACKER, |it| {
            it.proxies
        }),
        row("throughput, relative to the bare store", 16, BARE, |it| {
            it.rate
        }),
        format!(
            "the same if engine, store and client ({all_three:.1} µs a request together) kept all CPUs busy | {most:.2}"
        ),
    ];
    table("one node | measured", rows)
}

/// Returns a table with a row for each workload. A row has the result of each setup, and then the
/// ratio of the one-node ring to each baseline.
fn comparison(
    samples: &Samples<Cost>,
    title: &str,
    candidates: &[&'static str],
    baselines: &[&'static str],
    figure: fn(&Cost) -> f64,
) -> String {
    let rows = workloads().map(|(row, (load, _))| {
        let of = |candidate| samples.median(row, candidate, figure);
        let values = candidates
            .iter()
            .map(|it| of(it).map_or(String::new(), |it| format!("{it:.1}")));
        let ratios = baselines.iter().map(|it| ratio(of(ONE_NODE), of(it)));
        format!("{load} | {}", cells(values.chain(ratios)))
    });
    let ratios = cells(baselines.iter().map(|it| format!("one node to {it}")));
    table(
        &format!("{title} | {} | {ratios}", candidates.join(" | ")),
        rows,
    )
}
