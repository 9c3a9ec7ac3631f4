//! `cargo xtask bench`: measures side by side, and writes the results into the
//! documentation.

mod datacenters;
mod engine;
mod idle;
mod measurement;
mod order;
mod rescale;
mod rings;
mod roll;
mod snapshot;
mod stores;
mod writes;

use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Subcommand;
use serde::Deserialize;

use crate::{cluster, filesystem, suite, workspace};

/// The benchmarks.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// Two datacenters against a ring without a remote datacenter: latency, processor time, lag,
    /// catching up, and the pause of a switchover.
    Datacenters(datacenters::DatacentersBenchOptions),
    /// The engine against nutcracker, a bare store, and Netflix's engine if `DYNOMITE_C` names it:
    /// processor time, throughput, and memory with idle clients.
    Engine(engine::EngineBenchOptions),
    /// Warm-ups against a bare `REPLICAOF`, how soon a dead node leaves the endpoints, and what a
    /// roll, an idle ring and many rings cost.
    Operator {
        /// Data of one token, MiB.
        #[arg(long, default_value_t = 1024)]
        mebibytes: u64,
        /// Number of rounds; medians are reported.
        #[arg(long, default_value_t = 3)]
        rounds: usize,
        /// Uses the development image, which builds sooner and runs slower. Only the roll's table is written.
        #[arg(long)]
        quick: bool,
        /// Measures only the idle ring.
        #[arg(long, conflicts_with = "only_rings")]
        only_idle: bool,
        #[command(flatten)]
        rings: rings::Arguments,
        #[command(flatten)]
        cluster: cluster::ClusterOptions,
    },
    /// One order against the classical mode and an earlier release: rates, processor time, latency,
    /// and a leader's failover.
    Order {
        /// A `dynomite` that is already built; without it, the release engine is built.
        #[arg(long, value_name = "PATH")]
        engine: Option<PathBuf>,
        /// The earlier commit. It runs with a leader too, except for the first release, which has none.
        #[arg(long, value_name = "COMMIT", default_value = suite::FIRST_RELEASE)]
        from: String,
        /// Requests of one measurement without pipelining; four times as many with it.
        #[arg(long, default_value_t = 30_000)]
        requests: u32,
        /// Number of rounds; medians are reported.
        #[arg(long, default_value_t = 3)]
        rounds: usize,
    },
    /// The move of a range against a bare `REPLICAOF`: its time, its pause, the latency of other
    /// writes, and the memory of the engines.
    Rescale(rescale::RescaleBenchOptions),
    /// Snapshots and their loading against `redis-cli --rdb`, a plain upload, and a start from a file.
    Snapshot {
        /// Data of the store, MiB.
        #[arg(long, default_value_t = 1024)]
        mebibytes: u64,
        /// Number of rounds; medians are reported.
        #[arg(long, default_value_t = 3)]
        rounds: usize,
        /// The sidecar's own tests, built for release already; else they are built.
        #[arg(long, value_name = "PATH")]
        program: Option<PathBuf>,
    },
    /// Each kind of store against its bare store, and memcached against nutcracker: throughput and
    /// processor time.
    Stores(stores::StoresBenchOptions),
    /// Quorum writes against a primary with two replicas and `WAIT 1`: throughput, processor time,
    /// and latency.
    Writes(writes::WritesBenchOptions),
}

/// One round of `dynomite-bench`; times in seconds, memory in MiB.
#[derive(Clone, Copy, Deserialize)]
struct WarmUpRound {
    withdrawn: f64,
    copied: f64,
    back: f64,
    bare: f64,
    resident: f64,
}

/// Measures, prints, and writes the page.
pub(crate) fn run(command: &Command) -> Result<()> {
    match command {
        Command::Datacenters(options) => datacenters::run(options),
        Command::Engine(options) => engine::run(options),
        Command::Operator {
            mebibytes,
            rounds,
            quick,
            only_idle,
            rings,
            cluster,
        } => {
            if *only_idle {
                return idle::run(*quick, cluster);
            }
            if !rings.only_rings {
                idle::run(*quick, cluster)?;
                operator(*mebibytes, *rounds, *quick, cluster)?;
            }
            let Some(table) = rings::run(rings, cluster)? else {
                return Ok(());
            };
            println!("\n{table}");
            let page = workspace::root().join("docs/reference/performance.md");
            replace_section(&page, "rings", &table)
        }
        Command::Order {
            engine,
            from,
            requests,
            rounds,
        } => order::run(engine.as_deref(), from, *requests, *rounds),
        Command::Rescale(options) => rescale::run(options),
        Command::Snapshot {
            mebibytes,
            rounds,
            program,
        } => snapshot::run(*mebibytes, *rounds, program.as_deref()),
        Command::Stores(options) => stores::run(options),
        Command::Writes(options) => writes::run(options),
    }
}

fn operator(
    mebibytes: u64,
    rounds: usize,
    quick: bool,
    cluster: &cluster::ClusterOptions,
) -> Result<()> {
    let args = [
        "--mebibytes".to_owned(),
        mebibytes.to_string(),
        "--rounds".to_owned(),
        rounds.to_string(),
    ];
    let printed = suite::program(cluster, quick, "dynomite-bench", &args)?;
    let line = printed.lines().rfind(|line| line.starts_with('['));
    let line = line.unwrap_or_default();
    let (rounds, rolls): (Vec<WarmUpRound>, _) =
        serde_json::from_str(line).context("dynomite-bench prints rounds")?;
    ensure!(!rounds.is_empty(), "nothing was measured");
    let (table, rolls) = (table(mebibytes, &rounds), roll::table(mebibytes, &rolls));
    println!("\n{table}\n{rolls}");
    let picture = bars(
        "s",
        &[
            ("bare REPLICAOF", median(&rounds, |round| round.bare)),
            ("the node's own copy", median(&rounds, |round| round.copied)),
            ("dead to serving again", median(&rounds, |round| round.back)),
        ],
    );
    let root = workspace::root();
    let page = root.join("docs/reference/performance.md");
    if quick {
        return replace_section(
            &page,
            "roll",
            &format!("With the development image (`--quick`).\n\n{rolls}"),
        );
    }
    fs::write(root.join("docs/images/warm-up.svg"), picture)?;
    let section =
        format!("{table}\n![Seconds of a warm-up and of a bare copy](../images/warm-up.svg)\n");
    replace_section(&page, "roll", &rolls)?;
    replace_section(&page, "warm-up", &section)
}

/// How many programs wanted a processor in the last minute, on average.
fn load() -> String {
    let said = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    said.split_whitespace().next().unwrap_or("?").to_owned()
}

fn median<R>(rounds: &[R], of: impl Fn(&R) -> f64) -> f64 {
    let mut values: Vec<f64> = rounds.iter().map(of).collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn table(mebibytes: u64, rounds: &[WarmUpRound]) -> String {
    let of = |f: fn(&WarmUpRound) -> f64| median(rounds, f);
    let (bare, copied, back) = (of(|r| r.bare), of(|r| r.copied), of(|r| r.back));
    let rows = [
        (
            format!("bare `REPLICAOF` of {mebibytes} MiB"),
            format!("{bare:.1} s"),
            String::new(),
        ),
        (
            "copy of the same data by a node that warms up".to_owned(),
            format!("{copied:.1} s"),
            format!("{:.2} of the bare rate", bare / copied),
        ),
        (
            "everything else: noticed, started again, cut over, back in the endpoints".to_owned(),
            format!("{:.1} s", back - copied),
            String::new(),
        ),
        (
            "dead store to out of the endpoints".to_owned(),
            format!("{:.1} s", of(|r| r.withdrawn)),
            String::new(),
        ),
        (
            "the sidecar's resident memory during the copy".to_owned(),
            format!("{:.1} MiB", of(|r| r.resident)),
            String::new(),
        ),
    ];
    rows_of(rounds.len(), &rows)
}

/// A table of results: name, value, remark.
fn rows_of(rounds: usize, rows: &[(String, String, String)]) -> String {
    let mut text = format!("Medians of {rounds} rounds.\n\n| | measured | |\n|---|---|---|\n");
    for (what, value, remark) in rows {
        // Writing to memory does not fail.
        let _ = writeln!(text, "| {what} | {value} | {remark} |");
    }
    text
}

/// Horizontal bars of values in one unit.
fn bars(unit: &str, values: &[(&str, f64)]) -> String {
    const WIDTH: f64 = 640.0;
    const LABELS: f64 = 190.0;
    const ROW: f64 = 34.0;
    let longest = values.iter().map(|(_, value)| *value).fold(0.1, f64::max);
    let mut text = String::new();
    let mut y = 10.0;
    for (name, value) in values {
        let length = value / longest * (WIDTH - LABELS - 85.0);
        // Writing to memory does not fail.
        let _ = writeln!(
            text,
            "<text x=\"{}\" y=\"{}\" text-anchor=\"end\">{name}</text>\
             <rect x=\"{LABELS}\" y=\"{y}\" width=\"{length:.0}\" height=\"20\" rx=\"3\" fill=\"#3b7dd8\"/>\
             <text x=\"{:.0}\" y=\"{}\">{value:.1} {unit}</text>",
            LABELS - 10.0,
            y + 15.0,
            LABELS + length + 8.0,
            y + 15.0,
        );
        y += ROW;
    }
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {y}\" \
         font-family=\"sans-serif\" font-size=\"14\" fill=\"#24292f\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n{text}</svg>\n"
    )
}

/// Puts text between the two comments that mark a section.
fn replace_section(page: &std::path::Path, name: &str, content: &str) -> Result<()> {
    let text = filesystem::read_text(page)?;
    let (begin, end) = (
        format!("<!-- begin {name} -->\n"),
        format!("<!-- end {name} -->"),
    );
    let from = text.find(&begin).map(|at| at + begin.len());
    let to = text.find(&end);
    let (Some(from), Some(to)) = (from, to) else {
        anyhow::bail!("{} has no section {name}", page.display());
    };
    fs::write(page, format!("{}{content}{}", &text[..from], &text[to..]))?;
    Ok(())
}
