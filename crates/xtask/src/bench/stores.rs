//! Each kind of store behind the engine and bare, and memcached also behind nutcracker, on loopback.

use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::value_parser;
use serde::Deserialize;

use super::engine::{BARE, NUTCRACKER, ONE_NODE, THREE_RACKS, named_or_built, unpack_nutcracker};
use super::measurement::Measurement;
use super::{load, median, replace_section};
use crate::image::{self, Name};
use crate::stage::Stages;
use crate::workspace;

const MEASUREMENT: Measurement = Measurement {
    test: "measured_stores::",
    variable: "DYNOMITE_BENCH_STORES",
    is_optimised: false,
};

/// The arguments of `cargo xtask bench stores`.
#[derive(clap::Args)]
pub(crate) struct StoresBenchOptions {
    /// A `dynomite` that is already built; without it, the release engine is built.
    #[arg(long, value_name = "PATH")]
    engine: Option<PathBuf>,
    /// The length of one measurement, milliseconds. A round has 40 of them.
    #[arg(long, default_value_t = 500, value_parser = value_parser!(u32).range(10..=60_000))]
    millis: u32,
    /// Number of rounds; medians are reported.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
}

/// One load on one candidate.
#[derive(Deserialize)]
struct StoreFigures {
    kind: String,
    candidate: String,
    workload: String,
    /// Requests per second.
    rate: f64,
    /// Microseconds of a processor per request, in the proxies or the bare store.
    processor: f64,
}

/// Measures, prints, and writes the page.
pub(super) fn run(options: &StoresBenchOptions) -> Result<()> {
    let mut stages = Stages::new();
    let engine = named_or_built(options.engine.as_deref(), &mut stages)?;
    let (nutcracker, libyaml) = stages.run("nutcracker", unpack_nutcracker)?;
    let mut server = |name, program| {
        image::server(name, program, &mut stages)?
            .with_context(|| format!("{program} cannot be had on this machine"))
    };
    let redis = server(Name::Redis, "redis-server")?;
    let wanted = serde_json::json!({
        "engine": engine,
        "kvrocks": server(Name::Kvrocks, "kvrocks")?,
        "memcached": server(Name::Memcached, "memcached")?,
        "nutcracker": nutcracker,
        "libyaml": libyaml,
        "millis": options.millis,
        "rounds": options.rounds,
    });

    let runs = MEASUREMENT.run(&redis, &wanted, &mut stages)?;
    let section = format!(
        "{} processors for proxies, stores and the client; programs that ran or waited in the last \
         minute: {}.\nMedians of {} rounds. Each cell is thousand requests per second / µs of a \
         processor per request.\n\n{}",
        std::thread::available_parallelism().map_or(1, usize::from),
        load(),
        options.rounds,
        table(&runs),
    );
    println!("\n{section}");
    let page = workspace::root().join("docs/reference/performance.md");
    replace_section(&page, "stores", &section)
}

fn table(runs: &[StoreFigures]) -> String {
    let mut text = "| store | load | bare | nutcracker | one node | three racks | \
                    processor time of one node to nutcracker's |\n|---|---|---|---|---|---|---|\n"
        .to_owned();
    let mut rows = Vec::new();
    for row in runs.iter().map(|it| (&it.kind, &it.workload)) {
        if !rows.contains(&row) {
            rows.push(row);
        }
    }
    for (kind, workload) in rows {
        let medians = |candidate: &str| {
            let is_meant = |it: &&StoreFigures| {
                (&it.kind, &it.workload, &*it.candidate) == (kind, workload, candidate)
            };
            let own: Vec<_> = runs.iter().filter(is_meant).collect();
            (!own.is_empty()).then(|| {
                (
                    median(&own, |it| it.rate) / 1e3,
                    median(&own, |it| it.processor),
                )
            })
        };
        let cell = |(rate, time)| format!("{rate:.1} / {time:.1}");
        let cells = [BARE, NUTCRACKER, ONE_NODE, THREE_RACKS]
            .map(|it| medians(it).map(cell).unwrap_or_default());
        let both = medians(ONE_NODE).zip(medians(NUTCRACKER));
        let ratio = both.map_or_else(String::new, |(ours, theirs)| {
            format!("{:.2}", ours.1 / theirs.1)
        });
        // Writing to memory does not fail.
        let _ = writeln!(
            text,
            "| {kind} | {workload} | {} | {ratio} |",
            cells.join(" | ")
        );
    }
    text
}
