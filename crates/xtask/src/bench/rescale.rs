//! The move of a range against a bare `REPLICAOF`: real engines and stores, on loopback.

use anyhow::{Context as _, Result};
use clap::{Args, value_parser};
use serde::Deserialize;

use super::measurement::Measurement;
use super::{load, median, replace_section};
use crate::stage::Stages;
use crate::{image, workspace};

const SMALL_KEYS: &str = "rescale::measured::no_write_fails";
const LARGE_KEYS: &str = "rescale::measured::busy_collections";
/// The length of the load before a move.
const LOAD_MS: u32 = 5000;

#[derive(Args)]
pub(crate) struct RescaleBenchOptions {
    /// Data of the range, MiB.
    #[arg(long, default_value_t = 1024)]
    mebibytes: u64,
    /// The size of each value.
    #[arg(long, default_value_t = 10_240, value_parser = value_parser!(u64).range(1..))]
    value_bytes: u64,
    /// Clients' writes a second, half of them in the range.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(2..))]
    writes: u32,
    /// MiB a second of the second move in each round. The first move has no limit.
    #[arg(long, default_value_t = 64)]
    limit: u64,
    /// Number of rounds; medians are reported.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Uses the development build, which builds sooner and runs slower. The page is not written.
    #[arg(long)]
    quick: bool,
}

/// `bare` and `moved` are seconds, and the other times milliseconds.
#[derive(Deserialize)]
struct MoveFigures {
    bare: f64,
    moved: f64,
    hold: f64,
    slowest: f64,
    p99_before: f64,
    p99_during: f64,
    kibibytes: f64,
}

#[derive(Deserialize)]
struct LargeKeyFigures {
    moved: f64,
    blocked: u32,
    /// A store names only commands that take 10 ms or more.
    command: Option<String>,
    hold: u32,
    kibibytes: u32,
}

/// Measures, prints, and writes the page.
pub(super) fn run(options: &RescaleBenchOptions) -> Result<()> {
    let mut stages = Stages::new();
    let stores = image::stores(&mut stages)?;
    let store = stores.first().context("no store can be had here")?;
    let measurement = |test, variable| Measurement {
        test,
        variable,
        is_optimised: !options.quick,
    };
    let rates = [None, Some(options.limit << 20)].repeat(options.rounds);
    let wanted = rates.into_iter().map(|rate| {
        serde_json::json!({
            "keys": (options.mebibytes << 20) / options.value_bytes,
            "value_bytes": options.value_bytes,
            "writes": options.writes,
            "load_ms": LOAD_MS,
            "bytes_per_second": rate,
        })
    });
    let wanted = wanted.collect();
    let moves: Vec<MoveFigures> =
        measurement(SMALL_KEYS, "DYNOMITE_BENCH_RESCALE").run(store, &wanted, &mut stages)?;
    let large: Vec<LargeKeyFigures> = measurement(LARGE_KEYS, "DYNOMITE_BENCH_ELEMENTS").run(
        store,
        &1_000_000.into(),
        &mut stages,
    )?;
    let section = format!(
        "Medians of {} rounds, with {} MiB in values of {} bytes, and {} writes a second. \
         {} processors; programs that ran or waited in the last minute: {}.\n\n{}\n{}",
        options.rounds,
        options.mebibytes,
        options.value_bytes,
        options.writes,
        std::thread::available_parallelism().map_or(1, usize::from),
        load(),
        table(options.limit, moves.as_chunks().0),
        sentences(&large[0])
    );
    println!("\n{section}");
    if options.quick {
        return Ok(());
    }
    let page = workspace::root().join("docs/reference/performance.md");
    replace_section(&page, "rescale", &section)
}

fn sentences(large: &LargeKeyFigures) -> String {
    format!(
        "A list, a hash, a sorted set and a stream of a million elements each move in {:.1} s, while \
         a client edits them without a pause (one round).\nThe slowest command of a leader's store \
         takes {} ms{}, the range is held for {} ms, and an engine grows by {} MiB.\n",
        large.moved,
        large.blocked,
        large
            .command
            .as_ref()
            .map(|it| format!(" (`{it}`)"))
            .unwrap_or_default(),
        large.hold,
        large.kibibytes / 1024
    )
}

fn table(limit: u64, rounds: &[[MoveFigures; 2]]) -> String {
    let row = |name: &str, goal: &str, of: fn(&MoveFigures) -> f64| {
        let [free, limited] = [0, 1].map(|at| median(rounds, |it| of(&it[at])));
        format!("| {name} | {free:.1} | {limited:.1} | {goal} |\n")
    };
    [
        format!("| | no limit | at {limit} MiB/s | goal |\n|---|---|---|---|\n"),
        row("bare `REPLICAOF`, s", "", |it| it.bare),
        row("the move, s", "", |it| it.moved),
        row("the move, to `REPLICAOF`", "at most 3", |it| {
            it.moved / it.bare
        }),
        row("the longest hold of the range, ms", "below 200", |it| {
            it.hold
        }),
        row("the slowest write in the range, ms", "below 200", |it| {
            it.slowest
        }),
        row("p99 of other writes before the move, ms", "", |it| {
            it.p99_before
        }),
        row("p99 of other writes during the move, ms", "", |it| {
            it.p99_during
        }),
        row("p99 during the move, to before", "at most 2", |it| {
            it.p99_during / it.p99_before
        }),
        row("the most that an engine grows, MiB", "at most 128", |it| {
            it.kibibytes / 1024.0
        }),
    ]
    .concat()
}
