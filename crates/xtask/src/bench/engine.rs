//! The engine against nutcracker, a bare store and Netflix's engine, on loopback.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use clap::value_parser;
use serde::Deserialize;

use super::measurement::Measurement;
use super::order::benchmark_beside;
use super::{bars, load, median, replace_section};
use crate::stage::{Stage, Stages};
use crate::{image, process, workspace};

const MEASUREMENT: Measurement = Measurement {
    test: "side_by_side::",
    variable: "DYNOMITE_BENCH_ENGINE",
    is_optimised: false,
};

const NETFLIX_VARIABLE: &str = "DYNOMITE_C";

// The names of the candidates in the test's output.
pub(super) const BARE: &str = "bare";
pub(super) const NUTCRACKER: &str = "nutcracker";
const NETFLIX: &str = "netflix";
pub(super) const ONE_NODE: &str = "one node";
pub(super) const THREE_RACKS: &str = "three racks";

/// The size of the values in the summary, the picture, and the tables of threads and TLS.
const TYPICAL_BYTES: u32 = 512;

/// The arguments of `cargo xtask bench engine`.
#[derive(clap::Args)]
pub(crate) struct EngineBenchOptions {
    /// A `dynomite` that is already built; without it, the release engine is built.
    #[arg(long, value_name = "PATH")]
    engine: Option<PathBuf>,
    /// Requests of one measurement without pipelining; up to six times as many with it.
    #[arg(long, default_value_t = 15_000, value_parser = value_parser!(u32).range(500..=100_000_000))]
    requests: u32,
    /// Idle clients for the measurement of memory.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=10_000))]
    clients: u32,
    /// Number of rounds; medians are reported.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Free processors without which threads are not measured. Two are for the engine.
    #[arg(long, default_value_t = 4)]
    free_processors: u32,
}

#[derive(Deserialize, PartialEq)]
struct Workload {
    command: String,
    bytes: u32,
    pipeline: u32,
}

impl Workload {
    fn typical(pipeline: u32) -> Self {
        Self {
            command: "GET".to_owned(),
            bytes: TYPICAL_BYTES,
            pipeline,
        }
    }

    fn name(&self) -> String {
        format!("`{}`, {} B, P={}", self.command, self.bytes, self.pipeline)
    }
}

/// One run of `redis-benchmark`.
#[derive(Deserialize)]
struct CandidateFigures {
    candidate: String,
    #[serde(flatten)]
    workload: Workload,
    /// Requests per second.
    rate: f64,
    /// Microseconds of a processor per request, in the proxies only.
    processor: f64,
    /// The same in the store and the client.
    store_and_client: f64,
}

#[derive(Deserialize)]
struct ThreadFigures {
    pipeline: u32,
    /// Requests per second of a node with one processor, and with two.
    rates: [f64; 2],
}

#[derive(Deserialize)]
struct EngineRound {
    loads: Vec<CandidateFigures>,
    /// Resident KiB without clients, and with the idle clients.
    idle_engine: [f64; 2],
    idle_nutcracker: [f64; 2],
    tls: Vec<TlsFigures>,
    threads: Vec<ThreadFigures>,
}

#[derive(Deserialize)]
struct TlsFigures {
    candidate: String,
    /// Microseconds of a processor per `GET`, and per `SET`.
    clear: [f64; 2],
    tls: [f64; 2],
    /// KiB for each idle client.
    idle: Option<f64>,
}

/// Measures, prints, and writes the page.
pub(super) fn run(options: &EngineBenchOptions) -> Result<()> {
    let netflix = env::var_os(NETFLIX_VARIABLE).filter(|path| !path.is_empty());
    let netflix = netflix.map(|path| existing(path.as_ref(), NETFLIX_VARIABLE));
    let netflix = netflix.transpose()?;
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let processors = f64::from(u32::try_from(processors)?);
    // Before the builds, which would count as load.
    let free = (processors - load().parse().unwrap_or(0.0))
        .max(0.0)
        .round();
    let mut stages = Stages::new();
    let engine = named_or_built(options.engine.as_deref(), &mut stages)?;
    let stores = image::stores(&mut stages)?;
    let store = stores.first().context("no store can be had here")?;
    let (nutcracker, libyaml) = stages.run("nutcracker", unpack_nutcracker)?;
    let wanted = serde_json::json!({
        "benchmark": benchmark_beside(store)?,
        "engine": engine,
        "nutcracker": nutcracker,
        "libyaml": libyaml,
        "netflix": netflix,
        "requests": options.requests,
        "clients": options.clients,
        "rounds": options.rounds,
        "threads": free >= f64::from(options.free_processors),
    });

    let rounds: Vec<EngineRound> = MEASUREMENT.run(store, &wanted, &mut stages)?;
    let mut proxies = vec![NUTCRACKER, ONE_NODE, THREE_RACKS];
    let mut remark = String::new();
    if netflix.is_some() {
        proxies.insert(1, NETFLIX);
    } else {
        remark = format!(" Netflix's engine is left out: `{NETFLIX_VARIABLE}` is not set.");
    }
    let threads = threads(&rounds).unwrap_or_else(|| {
        let needed = options.free_processors;
        format!("Threads are not measured: that needs {needed} free processors.\n")
    });
    let text = format!(
        "{processors} processors for proxies, stores and clients; programs that ran or waited in \
         the last minute: {}.\nMedians of {} rounds.{remark}\n\n{}\n{threads}\n{}\n{}\n{}\n{}",
        load(),
        rounds.len(),
        summary(&rounds, processors),
        rates(&rounds, &proxies),
        processor_times(&rounds, &proxies),
        memory(&rounds, options.clients),
        tls(&rounds),
    );
    println!("\n{text}");
    let docs = workspace::root().join("docs");
    fs::write(docs.join("images/engine.svg"), picture(&rounds, &proxies))?;
    let section = format!(
        "{text}\nProcessor time per `GET` of {TYPICAL_BYTES} B:\n\n\
         ![Microseconds of a processor per GET, for each proxy](../images/engine.svg)\n"
    );
    replace_section(&docs.join("reference/performance.md"), "engine", &section)
}

/// The absolute path of a program, because the test runs in another directory.
fn existing(program: &Path, source: &str) -> Result<PathBuf> {
    ensure!(
        program.is_file(),
        "{source} names {}, which is not a file",
        program.display()
    );
    Ok(program.canonicalize()?)
}

pub(super) fn named_or_built(engine: Option<&Path>, stages: &mut Stages) -> Result<PathBuf> {
    match engine {
        Some(engine) => existing(engine, "--engine"),
        None => stages.run("build the engine", build_engine),
    }
}

fn build_engine(stage: &Stage) -> Result<PathBuf> {
    let build = ["build", "--release", "-p", "dynomite-server"];
    process::run(process::cargo().args(build), stage)?;
    Ok(workspace::target().join("release/dynomite"))
}

/// Returns the program and its libyaml, which is unpacked with the package.
pub(super) fn unpack_nutcracker(stage: &Stage) -> Result<(PathBuf, PathBuf)> {
    let unpacked = std::path::absolute(workspace::target().join("images/nutcracker"))?;
    // A whole path, because a plain name is looked up in `usr/bin`.
    let program = unpacked.join("usr/sbin/nutcracker");
    let program = image::debian_program("nutcracker", &program.to_string_lossy(), stage)?;
    let library = format!("usr/lib/{}-linux-gnu/libyaml-0.so.2", env::consts::ARCH);
    let library = unpacked.join(library);
    ensure!(library.is_file(), "{} is missing", library.display());
    Ok((program, library))
}

fn median_of(
    rounds: &[EngineRound],
    candidate: &str,
    workload: &Workload,
    figure: fn(&CandidateFigures) -> f64,
) -> f64 {
    let all = rounds.iter().flat_map(|round| &round.loads);
    let runs = all.filter(|it| it.candidate == candidate && it.workload == *workload);
    median(&runs.collect::<Vec<_>>(), |run| figure(run))
}

fn summary(rounds: &[EngineRound], processors: f64) -> String {
    let row = |what: &str, pipeline, baseline, figure: fn(&CandidateFigures) -> f64| {
        let workload = Workload::typical(pipeline);
        let of = |candidate| median_of(rounds, candidate, &workload, figure);
        let ratio = of(ONE_NODE) / of(baseline);
        format!("| {}: {what} | {ratio:.2} |\n", workload.name())
    };
    let time = "processor time, to nutcracker's";
    let rate = "throughput, to the bare store's";
    let of = |candidate, figure| median_of(rounds, candidate, &Workload::typical(16), figure);
    let all_three = of(ONE_NODE, |it| it.processor + it.store_and_client);
    let most = processors * 1e6 / all_three / of(BARE, |it| it.rate);
    [
        "| one node | measured |\n|---|---|\n".to_owned(),
        row(time, 1, NUTCRACKER, |it| it.processor),
        row(time, 16, NUTCRACKER, |it| it.processor),
        row(rate, 16, BARE, |it| it.rate),
        format!(
            "| the same if engine, store and client ({all_three:.1} µs a request together) kept \
             all processors busy | {most:.2} |\n"
        ),
    ]
    .concat()
}

/// `None` if threads were not measured.
fn threads(rounds: &[EngineRound]) -> Option<String> {
    let row = |(at, first): (usize, &ThreadFigures)| {
        let [one, two] = [0, 1].map(|it| median(rounds, |round| round.threads[at].rates[it]) / 1e3);
        let name = Workload::typical(first.pipeline).name();
        format!("| {name} | {one:.1} | {two:.1} | {:.2} |\n", two / one)
    };
    let rows: String = rounds[0].threads.iter().enumerate().map(row).collect();
    let head = "| thousand requests per second | one processor | two | ratio |";
    (!rows.is_empty()).then(|| format!("{head}\n|---|---|---|---|\n{rows}"))
}

fn rates(rounds: &[EngineRound], proxies: &[&str]) -> String {
    let candidates = [&[BARE], proxies].concat();
    let title = "thousand requests per second";
    table(rounds, title, &candidates, &[NUTCRACKER, BARE], |it| {
        it.rate / 1000.0
    })
}

fn processor_times(rounds: &[EngineRound], proxies: &[&str]) -> String {
    let title = "µs of a processor per request";
    table(rounds, title, proxies, &[NUTCRACKER], |it| it.processor)
}

/// A row for each workload: the figure of each candidate, then the ratio of one node to each baseline.
fn table(
    rounds: &[EngineRound],
    title: &str,
    candidates: &[&str],
    baselines: &[&str],
    figure: fn(&CandidateFigures) -> f64,
) -> String {
    let names = candidates.iter().map(|it| label(it).to_owned());
    let ratios = baselines
        .iter()
        .map(|it| format!("one node to {}", label(it)));
    let head: Vec<String> = names.chain(ratios).collect();
    let rule = "---|".repeat(head.len() + 1);
    let mut text = format!("| {title} | {} |\n|{rule}\n", head.join(" | "));
    for run in rounds[0].loads.iter().filter(|it| it.candidate == ONE_NODE) {
        let of = |candidate: &str| median_of(rounds, candidate, &run.workload, figure);
        let values = candidates.iter().map(|it| format!("{:.1}", of(it)));
        let ratios = baselines
            .iter()
            .map(|it| format!("{:.2}", of(ONE_NODE) / of(it)));
        let cells: Vec<String> = values.chain(ratios).collect();
        // Writing to memory does not fail.
        let _ = writeln!(text, "| {} | {} |", run.workload.name(), cells.join(" | "));
    }
    text
}

fn memory(rounds: &[EngineRound], clients: u32) -> String {
    let row = |name: &str, at: usize| {
        let engine = median(rounds, |round| round.idle_engine[at]) / 1024.0;
        let nutcracker = median(rounds, |round| round.idle_nutcracker[at]) / 1024.0;
        let ratio = engine / nutcracker;
        format!("| {name} | {nutcracker:.1} | {engine:.1} | {ratio:.2} |\n")
    };
    format!(
        "| resident MiB | nutcracker | one node | one node to nutcracker |\n|---|---|---|---|\n{}{}",
        row("no clients", 0),
        row(&format!("{clients} idle clients"), 1)
    )
}

fn tls(rounds: &[EngineRound]) -> String {
    let names: Vec<&str> = rounds[0]
        .tls
        .iter()
        .map(|it| label(&it.candidate))
        .collect();
    let rule = "---|".repeat(names.len() + 1);
    let mut text = format!("| TLS | {} |\n|{rule}\n", names.join(" | "));
    let mut row = |what: &str, cell: &dyn Fn(usize) -> String| {
        let cells: Vec<String> = (0..names.len()).map(cell).collect();
        // Writing to memory does not fail.
        let _ = writeln!(text, "| {what} | {} |", cells.join(" | "));
    };
    for (load, command) in ["GET", "SET"].into_iter().enumerate() {
        let what = format!("`{command}`, {TYPICAL_BYTES} B, P=16: µs of a processor, clear / TLS");
        row(&what, &|at| {
            let clear = median(rounds, |round| round.tls[at].clear[load]);
            let tls = median(rounds, |round| round.tls[at].tls[load]);
            format!("{clear:.2} / {tls:.2}: {:.2}x", tls / clear)
        });
    }
    row("KiB for an idle client", &|at| {
        let each = median(rounds, |round| round.tls[at].idle.unwrap_or_default());
        match rounds[0].tls[at].idle {
            Some(_) => format!("{each:.1}"),
            None => String::new(),
        }
    });
    text
}

fn picture(rounds: &[EngineRound], proxies: &[&str]) -> String {
    let mut values = Vec::new();
    for pipeline in [1, 16] {
        let workload = Workload::typical(pipeline);
        for proxy in proxies {
            let time = median_of(rounds, proxy, &workload, |it| it.processor);
            values.push((format!("{}, P={pipeline}", label(proxy)), time));
        }
    }
    let values: Vec<_> = values.iter().map(|(name, time)| (&**name, *time)).collect();
    bars("µs", &values)
}

fn label(candidate: &str) -> &str {
    match candidate {
        BARE => "bare store",
        NETFLIX => "Netflix's engine",
        other => other,
    }
}
