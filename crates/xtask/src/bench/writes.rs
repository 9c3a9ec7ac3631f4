//! Quorum writes against a primary with two replicas and `WAIT 1`, on loopback.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::value_parser;
use serde::{Deserialize, Serialize};

use super::engine::named_or_built;
use super::measurement::Measurement;
use super::order::build_earlier;
use super::{bars, load, median, replace_section};
use crate::image::{self, Name};
use crate::stage::Stages;
use crate::workspace;

const MEASUREMENT: Measurement = Measurement {
    test: "measured_writes::",
    variable: "DYNOMITE_BENCH_WRITES",
    is_optimised: false,
};

const PRIMARY: &str = "primary";
const RING: &str = "ring";
const EARLIER: &str = "earlier";

/// Writes per second while latency is measured.
const STEADY_RATE: u32 = 2000;
/// The same between far racks. The writes overlap, and the relays still leave the processors free.
const FAR_RATE: u32 = 500;

const WORKLOADS: [RatedWorkload; 6] = [
    RatedWorkload::new("SET", 1, 1, 100, Some(0.6)),
    RatedWorkload::new("SET", 48, 1, 100, Some(1.2)),
    RatedWorkload::new("SET", 48, 16, 100, Some(1.0)),
    RatedWorkload::new("SET", 48, 1, 4096, Some(1.0)),
    RatedWorkload::new("SET", 48, 16, 4096, Some(0.8)),
    RatedWorkload::new("GET", 48, 1, 100, None),
];

/// The arguments of `cargo xtask bench writes`.
#[derive(clap::Args)]
pub(crate) struct WritesBenchOptions {
    /// A `dynomite` that is already built; without it, the release engine is built.
    #[arg(long, value_name = "PATH")]
    engine: Option<PathBuf>,
    /// Adds the ring of an earlier commit, which must have leaders and TLS.
    #[arg(long, value_name = "COMMIT")]
    from: Option<String>,
    /// The length of one turn, milliseconds. A round takes about 40 times as long.
    #[arg(long, default_value_t = 250, value_parser = value_parser!(u32).range(10..=60_000))]
    millis: u32,
    /// Number of rounds; medians are reported.
    #[arg(long, default_value_t = 15, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
}

#[derive(Serialize)]
struct RatedWorkload {
    command: &'static str,
    connections: u32,
    pipeline: u32,
    bytes: u32,
    /// For the ratio of the ring's rate to the primary's rate.
    goal: Option<f64>,
}

impl RatedWorkload {
    const fn new(
        command: &'static str,
        connections: u32,
        pipeline: u32,
        bytes: u32,
        goal: Option<f64>,
    ) -> Self {
        Self {
            command,
            connections,
            pipeline,
            bytes,
            goal,
        }
    }
}

/// One workload on one candidate.
#[derive(Deserialize)]
struct TurnFigures {
    candidate: String,
    /// An index into [`WORKLOADS`].
    row: usize,
    /// Requests per second.
    rate: f64,
    /// Microseconds of a processor per request, in all servers.
    processor: f64,
    /// The stores' part of `processor`.
    stores: f64,
    /// The client's share of a processor.
    client: f64,
}

/// Milliseconds.
#[derive(Deserialize)]
struct WriteLatency {
    p50: f64,
    p99: f64,
    p999: f64,
}

/// The keys of the maps are candidates.
#[derive(Deserialize)]
struct WriteFigures {
    turns: Vec<TurnFigures>,
    /// Shares of a processor.
    idle: BTreeMap<String, f64>,
    plain: BTreeMap<String, WriteLatency>,
    secured: BTreeMap<String, WriteLatency>,
    far: BTreeMap<String, WriteLatency>,
}

/// Measures, prints, and writes the page.
pub(super) fn run(options: &WritesBenchOptions) -> Result<()> {
    let mut stages = Stages::new();
    let engine = named_or_built(options.engine.as_deref(), &mut stages)?;
    let redis = image::server(Name::Redis, "redis-server", &mut stages)?
        .context("redis-server cannot be had on this machine")?;
    let from = options.from.as_deref();
    let build = |from| stages.run("build the earlier engine", |it| build_earlier(from, it));
    let wanted = serde_json::json!({
        "engine": engine,
        "earlier": from.map(build).transpose()?,
        "workloads": WORKLOADS,
        "steady_rate": STEADY_RATE,
        "far_rate": FAR_RATE,
        "millis": options.millis,
        "rounds": options.rounds,
    });

    let figures: WriteFigures = MEASUREMENT.run(&redis, &wanted, &mut stages)?.remove(0);
    let far = format!("1 ms between racks, {FAR_RATE} writes a second");
    let parts = [
        format!(
            "{} processors for all servers and the client; programs that ran or waited in the last \
             minute: {}.\nMedians of {} rounds, in thousand requests per second / µs of a \
             processor per request.{}",
            std::thread::available_parallelism().map_or(1, usize::from),
            load(),
            options.rounds,
            from.map_or_else(String::new, |it| format!(" \"Earlier\" is `{it}`.")),
        ),
        figures.throughput_table(from.is_some()),
        figures.remarks(),
        latency_table(&format!("{STEADY_RATE} writes a second"), figures.steady()),
        "![Percentiles of the latency of a write](../images/writes.svg)".to_owned(),
        latency_table(&far, &figures.far),
    ];
    let section = parts.join("\n\n") + "\n";
    println!("\n{section}");
    let docs = workspace::root().join("docs");
    fs::write(docs.join("images/writes.svg"), figures.picture())?;
    replace_section(&docs.join("reference/performance.md"), "writes", &section)
}

impl WriteFigures {
    fn median(&self, row: usize, candidate: &str, figure: fn(&TurnFigures) -> f64) -> f64 {
        let is_meant = |it: &&TurnFigures| it.row == row && it.candidate == candidate;
        let own: Vec<_> = self.turns.iter().filter(is_meant).collect();
        median(&own, |it| figure(it))
    }

    fn throughput_table(&self, has_earlier: bool) -> String {
        let mut head = vec![
            "load",
            "connections",
            "primary with `WAIT 1`",
            RING,
            "ratio",
            "goal",
            "µs in the ring's stores",
        ];
        head.extend(has_earlier.then_some(EARLIER));
        let rows = WORKLOADS.iter().enumerate().map(|(row, load)| {
            let rate = |candidate| self.median(row, candidate, |it| it.rate) / 1e3;
            let time = |candidate| self.median(row, candidate, |it| it.processor);
            let cell = |candidate| format!("{:.1} / {:.1}", rate(candidate), time(candidate));
            let mut cells = vec![
                format!("`{}`, {} B, P={}", load.command, load.bytes, load.pipeline),
                load.connections.to_string(),
                cell(PRIMARY),
                cell(RING),
                format!("{:.2}", rate(RING) / rate(PRIMARY)),
                load.goal.map_or_else(String::new, |it| format!("{it:.1}")),
                format!("{:.1}", self.median(row, RING, |it| it.stores)),
            ];
            cells.extend(has_earlier.then(|| cell(EARLIER)));
            cells.join(" | ")
        });
        table(&head, rows)
    }

    fn remarks(&self) -> String {
        let client = |command| {
            let turns = self
                .turns
                .iter()
                .filter(|it| WORKLOADS[it.row].command == command);
            turns.map(|it| it.client * 100.0).fold(0.0, f64::max)
        };
        let idle = self
            .idle
            .iter()
            .map(|(name, share)| format!("{name} {:.2} %", share * 100.0));
        format!(
            "- The client uses at most {:.0} % of a processor for `SET`, and {:.0} % for `GET`.\n\
             - Without clients, all servers use this share of a processor: {}. The ring's goal is 1 %.",
            client("SET"),
            client("GET"),
            idle.collect::<Vec<_>>().join(", ")
        )
    }

    fn steady(&self) -> impl Iterator<Item = (String, &WriteLatency)> {
        let plain = self.plain.iter().map(|(name, it)| (name.clone(), it));
        let secured = self.secured.iter();
        plain.chain(secured.map(|(name, it)| (format!("{name}, secured"), it)))
    }

    fn picture(&self) -> String {
        let group = |label: &'static str, figure: fn(&WriteLatency) -> f64| {
            self.steady()
                .map(move |(name, it)| (format!("{name}: {label}"), figure(it)))
        };
        let values: Vec<_> = group("p50", |it| it.p50)
            .chain(group("p99", |it| it.p99))
            .chain(group("p99.9", |it| it.p999))
            .collect();
        let values: Vec<_> = values.iter().map(|(name, time)| (&**name, *time)).collect();
        bars("ms", &values)
    }
}

fn latency_table<'a>(
    title: &str,
    rows: impl IntoIterator<Item = (impl std::fmt::Display, &'a WriteLatency)>,
) -> String {
    let rows = rows
        .into_iter()
        .map(|(name, it)| format!("{name} | {:.2} | {:.2} | {:.2}", it.p50, it.p99, it.p999));
    table(&[title, "p50, ms", "p99, ms", "p99.9, ms"], rows)
}

fn table(head: &[&str], rows: impl Iterator<Item = String>) -> String {
    let mut lines = vec![
        format!("| {} |", head.join(" | ")),
        "|---".repeat(head.len()) + "|",
    ];
    lines.extend(rows.map(|row| format!("| {row} |")));
    lines.join("\n")
}
