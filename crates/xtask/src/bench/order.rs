//! One order against the classical mode: the release binary and real stores, on loopback.

use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;

use super::{load, median, replace_section};
use crate::stage::{Stage, Stages};
use crate::{image, process, workspace};

/// Selects the test with the measurement.
const TEST: [&str; 7] = [
    "test",
    "--release",
    "-p",
    "dynomite-server",
    "--test",
    "order",
    "measured::",
];

/// One run of `redis-benchmark`.
#[derive(Deserialize)]
struct LoadFigures {
    name: String,
    ordered: bool,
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
pub(super) fn run(requests: u32, rounds: usize) -> Result<()> {
    let mut stages = Stages::new();
    let stores = image::stores(&mut stages)?;
    let store = stores.first().context("no store can be had here")?;
    let wanted = serde_json::json!({
        "benchmark": benchmark_beside(store)?,
        "requests": requests,
        "rounds": rounds,
    });
    stages.run("build", |stage| {
        process::run(process::cargo().args(TEST).arg("--no-run"), stage)
    })?;
    let rounds = stages.run("measure", |stage| measure(store, &wanted, stage))?;
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let section = format!(
        "{processors} processors for engines, stores and clients; programs that ran or waited in \
         the last minute: {}.\n{}",
        load(),
        table(&rounds)
    );
    println!("\n{section}");
    let page = workspace::root().join("docs/performance.md");
    replace_section(&page, "order", &section)
}

/// Writes a script that runs the `redis-benchmark` of the store's image. `store` is the script that
/// runs the server with that image's libraries.
fn benchmark_beside(store: &Path) -> Result<PathBuf> {
    const SERVER: &str = "/redis-server'";
    let text = fs::read_to_string(store).with_context(|| store.display().to_string())?;
    ensure!(text.contains(SERVER), "{} is not Redis", store.display());
    let script = store.with_file_name("redis-benchmark");
    fs::write(&script, text.replace(SERVER, "/redis-benchmark'"))?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    Ok(script)
}

fn measure(store: &Path, wanted: &serde_json::Value, stage: &Stage) -> Result<Vec<OrderRound>> {
    let printed = process::run(
        process::cargo()
            .args(TEST)
            .args(["--", "--nocapture"])
            .env("DYNOMITE_STORES", store)
            .env("DYNOMITE_BENCH_ORDER", wanted.to_string()),
        stage,
    )?;
    let lines = printed
        .lines()
        .filter_map(|line| line.strip_prefix("measured "));
    let rounds: Vec<OrderRound> = lines.map(serde_json::from_str).collect::<Result<_, _>>()?;
    ensure!(!rounds.is_empty(), "nothing was measured: {printed}");
    Ok(rounds)
}

fn table(rounds: &[OrderRound]) -> String {
    let mut text = format!(
        "Medians of {} rounds; each cell is classical / ordered.\n\n\
         | | requests per second | ratio | µs of a processor per request | p50, ms | p99, ms |\n\
         |---|---|---|---|---|---|\n",
        rounds.len()
    );
    let all = || rounds.iter().flat_map(|round| &round.loads);
    for LoadFigures { name, .. } in rounds[0].loads.iter().filter(|it| it.ordered) {
        let both = |figure: fn(&LoadFigures) -> f64| {
            [false, true].map(|ordered| {
                let runs = all().filter(|it| it.name == *name && it.ordered == ordered);
                median(&runs.collect::<Vec<_>>(), |run| figure(run))
            })
        };
        let cell = |figure, digits: usize| {
            let [classical, ordered] = both(figure);
            format!("{classical:.digits$} / {ordered:.digits$}")
        };
        let [classical, ordered] = both(|it| it.rate);
        // Writing to memory does not fail.
        let _ = writeln!(
            text,
            "| {name} | {classical:.0} / {ordered:.0} | {:.2} | {} | {} | {} |",
            ordered / classical,
            cell(|it| it.processor, 1),
            cell(|it| it.p50, 2),
            cell(|it| it.p99, 2),
        );
    }
    let failover = median(rounds, |round| round.failover);
    format!("{text}\nA write waits {failover:.2} s when its leader is killed; goal 1 s.\n")
}
