//! One order against the classical mode and an earlier release: release binaries and real stores, on loopback.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;

use super::engine::named_or_built;
use super::measurement::Measurement;
use super::{load, median, replace_section};
use crate::stage::{Stage, Stages};
use crate::{filesystem, image, process, suite, workspace};

const MEASUREMENT: Measurement = Measurement {
    test: "measured::a_client_counts_on",
    variable: "DYNOMITE_BENCH_ORDER",
    is_optimised: false,
};

const MODES: [&str; 3] = ["earlier", "classical", "ordered"];

/// One run of `redis-benchmark`.
#[derive(Deserialize)]
struct LoadFigures {
    name: String,
    /// One of [`MODES`].
    mode: String,
    /// Whether messages between racks were delayed.
    far: bool,
    /// Requests per second.
    rate: f64,
    /// Microseconds of a processor per request.
    processor: f64,
    /// Milliseconds.
    p50: f64,
    /// Milliseconds.
    p99: f64,
}

#[derive(Deserialize)]
struct OrderRound {
    loads: Vec<LoadFigures>,
    /// Seconds.
    failover: f64,
}

/// Measures, prints, and writes the page.
pub(super) fn run(engine: Option<&Path>, from: &str, requests: u32, rounds: usize) -> Result<()> {
    let mut stages = Stages::new();
    let stores = image::stores(&mut stages)?;
    let store = stores.first().context("no store can be had here")?;
    let earlier = stages.run("build the earlier engine", |stage| {
        build_earlier(from, stage)
    })?;
    let wanted = serde_json::json!({
        "engine": named_or_built(engine, &mut stages)?,
        "earlier": earlier,
        "earlier_has_order": !from.starts_with(suite::FIRST_RELEASE),
        "benchmark": benchmark_beside(store)?,
        "requests": requests,
        "rounds": rounds,
    });

    let rounds: Vec<OrderRound> = MEASUREMENT.run(store, &wanted, &mut stages)?;
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let section = format!(
        "{processors} processors for engines, stores and clients; programs that ran or waited in \
         the last minute: {}.\n{}",
        load(),
        table(from, &rounds)
    );
    println!("\n{section}");
    let page = workspace::root().join("docs/reference/performance.md");
    // The page has the slower case only.
    let rows = section.split_inclusive('\n');
    let rows = rows.filter(|row| !row.contains(", all nodes |"));
    replace_section(&page, "order", &rows.collect::<String>())
}

/// Builds the engine of an earlier commit, and returns its path.
pub(super) fn build_earlier(commit: &str, stage: &Stage) -> Result<PathBuf> {
    let checkout = image::check_out(commit, stage)?;
    let engine = checkout.with_extension("dynomite");
    if !engine.is_file() {
        // In a shared folder, Cargo would take the crates of one commit for those of the other.
        let target = checkout.join("target");
        let mut build = process::cargo();
        build
            .current_dir(&checkout)
            .env("CARGO_TARGET_DIR", &target);
        process::run(
            build.args(["build", "--release", "-p", "dynomite-server"]),
            stage,
        )?;
        fs::copy(target.join("release/dynomite"), &engine)?;
    }
    Ok(engine)
}

/// Writes a script that runs the `redis-benchmark` of the store's image. `store` is the script that
/// runs the server with that image's libraries.
pub(super) fn benchmark_beside(store: &Path) -> Result<PathBuf> {
    const SERVER: &str = "/redis-server'";
    let text = filesystem::read_text(store)?;
    ensure!(text.contains(SERVER), "{} is not Redis", store.display());
    let script = store.with_file_name("redis-benchmark");
    filesystem::write_script(&script, &text.replace(SERVER, "/redis-benchmark'"))?;
    Ok(script)
}

fn table(from: &str, rounds: &[OrderRound]) -> String {
    let mut rates = format!(
        "Medians of {} rounds. Each cell is `{from}` / classical / one order.\n\n\
         | | thousand requests per second | one order to `{from}` | µs of a processor per request |\n\
         |---|---|---|---|\n",
        rounds.len()
    );
    let mut latencies =
        "| with 1 ms between racks | p50, ms | p99, ms |\n|---|---|---|\n".to_owned();
    for load in rounds[0].loads.iter().filter(|it| it.mode == MODES[0]) {
        let medians = |figure: fn(&LoadFigures) -> f64| {
            MODES.map(|mode| {
                let all = rounds.iter().flat_map(|round| &round.loads);
                let runs = all
                    .filter(|it| (&it.name, it.far) == (&load.name, load.far) && it.mode == mode);
                median(&runs.collect::<Vec<_>>(), |run| figure(run))
            })
        };
        let cell = |figure| medians(figure).map(|it| format!("{it:.1}")).join(" / ");
        let [earlier, _, ordered] = medians(|it| it.rate);
        let (name, ratio) = (&load.name, ordered / earlier);
        // Writing to memory does not fail.
        let _ = if load.far {
            writeln!(
                latencies,
                "| {name} | {} | {} |",
                cell(|it| it.p50),
                cell(|it| it.p99)
            )
        } else {
            let (rate, processor) = (cell(|it| it.rate / 1000.0), cell(|it| it.processor));
            writeln!(rates, "| {name} | {rate} | {ratio:.2} | {processor} |")
        };
    }
    let failover = median(rounds, |round| round.failover);
    format!("{rates}\n{latencies}\nA write waits {failover:.3} s when its leader is killed.\n")
}
