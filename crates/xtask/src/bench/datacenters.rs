//! Two datacenters against a ring without a remote datacenter: real engines and stores, on loopback.

use anyhow::{Context as _, Result};
use clap::{Args, value_parser};
use serde::Deserialize;

use super::measurement::Measurement;
use super::{load, median, replace_section};
use crate::stage::Stages;
use crate::{image, workspace};

/// The length of each load. Engines hang up after 5 s of silence, so catching up includes a reconnect.
const LOAD_SECONDS: u32 = 8;
/// The same for local writes, which have more loads.
const LOCAL_LOAD_SECONDS: u32 = 1;

#[derive(Args)]
pub(crate) struct DatacentersBenchOptions {
    /// Writes a second.
    #[arg(long, default_value_t = 5000, value_parser = value_parser!(u32).range(2..))]
    rate: u32,
    /// The time of a message between the datacenters, in one direction.
    #[arg(long, default_value_t = 50)]
    delay_ms: u32,
    /// Number of rounds; medians are reported.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Uses the development build, which builds sooner and runs slower. The page is not written.
    #[arg(long)]
    quick: bool,
}

/// Milliseconds.
#[derive(Deserialize)]
struct Percentiles {
    p50: f64,
    p99: f64,
    max: f64,
}

#[derive(Deserialize)]
struct WriteFigures {
    #[serde(flatten)]
    latency: Percentiles,
    /// Microseconds of the measured ring's engines and stores per write.
    processor: f64,
}

#[derive(Deserialize)]
struct DatacentersRound {
    alone: WriteFigures,
    home: WriteFigures,
    elsewhere: WriteFigures,
    lag: Percentiles,
    /// Writes per second.
    catch_up: f64,
    switchover: Percentiles,
}

/// Each pair is for a ring without a remote datacenter, and for local writes.
#[derive(Deserialize)]
struct LocalFigures {
    turns: Vec<[WriteFigures; 2]>,
    /// Writes per second.
    burst: [f64; 2],
}

/// The figures are for `SET`, `INCR` and `EXPIRE`.
#[derive(Deserialize)]
struct LocalRound {
    linked: [LocalFigures; 3],
    cut: [LocalFigures; 3],
    /// Milliseconds.
    equal_after: f64,
}

/// Measures, prints, and writes the page.
pub(super) fn run(options: &DatacentersBenchOptions) -> Result<()> {
    let mut stages = Stages::new();
    let stores = image::stores(&mut stages)?;
    let store = stores.first().context("no store can be had here")?;
    let mut measurement = Measurement {
        test: "measured_datacenters::",
        variable: "DYNOMITE_BENCH_DATACENTERS",
        is_optimised: !options.quick,
    };
    let mut wanted = serde_json::json!({
        "rate": options.rate,
        "delay_ms": options.delay_ms,
        "load_ms": LOAD_SECONDS * 1000,
        "rounds": options.rounds,
    });

    let rounds: Vec<DatacentersRound> = measurement.run(store, &wanted, &mut stages)?;
    measurement.test = "local_writes::measured::";
    wanted["load_ms"] = (LOCAL_LOAD_SECONDS * 1000).into();
    let mut tables = Vec::new();
    // At the full rate, writes mostly wait for a processor.
    for rate in [options.rate.div_ceil(5), options.rate] {
        wanted["rate"] = rate.into();
        let table = local_table(&measurement.run(store, &wanted, &mut stages)?);
        tables.push(format!("At {rate} writes a second:\n\n{table}"));
    }
    let local = tables.join("\n");
    let section = format!(
        "Medians of {} rounds, at {} writes a second and with {} ms each way. {} processors; programs that \
         ran or waited in the last minute: {}.\n\n{}",
        rounds.len(),
        options.rate,
        options.delay_ms,
        std::thread::available_parallelism().map_or(1, usize::from),
        load(),
        table(options.rate, &rounds)
    );
    println!("\n{section}\n{local}");
    if options.quick {
        return Ok(());
    }
    let page = workspace::root().join("docs/reference/performance.md");
    replace_section(&page, "datacenters", &section)?;
    replace_section(&page, "local-writes", &local)
}

fn table(rate: u32, rounds: &[DatacentersRound]) -> String {
    let row = |name: &str, of: fn(&DatacentersRound) -> &WriteFigures| {
        format!(
            "| {name} | {:.2} | {:.1} | {:.0} |\n",
            median(rounds, |it| of(it).latency.p50),
            median(rounds, |it| of(it).latency.p99),
            median(rounds, |it| of(it).processor)
        )
    };
    let catch_up = median(rounds, |it| it.catch_up);
    [
        "| a write | p50, ms | p99, ms | µs of the home's processors |\n|---|---|---|---|\n".to_owned(),
        row("without a remote datacenter", |it| &it.alone),
        row("at the home", |it| &it.home),
        row("in the following datacenter", |it| &it.elsewhere),
        format!(
            "\n- The lag is {:.0} ms at the median, and {:.0} ms at the 99th percentile.\n",
            median(rounds, |it| it.lag.p50),
            median(rounds, |it| it.lag.p99)
        ),
        format!(
            "- After {LOAD_SECONDS} s away, a datacenter catches up at {catch_up:.0} writes a second, {:.1} times the load.\n",
            catch_up / f64::from(rate)
        ),
        format!(
            "- During a switchover and back, the slowest write takes {:.0} ms.\n",
            median(rounds, |it| it.switchover.max)
        ),
    ]
    .concat()
}

fn local_table(rounds: &[LocalRound]) -> String {
    let mut lines = vec![
        "| a write | p50, ms | ratio of the p50 | p99, ms | µs of its ring's processors | thousand writes a second in a burst |\n|---|---|---|---|---|---|\n".to_owned(),
    ];
    for (index, command) in ["SET", "INCR", "EXPIRE"].into_iter().enumerate() {
        let row = |name: &str, of: fn(&LocalRound) -> &[LocalFigures; 3]| {
            let turns: Vec<_> = rounds.iter().flat_map(|it| &of(it)[index].turns).collect();
            let cell = |digits: usize, figure: fn(&WriteFigures) -> f64| {
                let [alone, local] = [0, 1].map(|ring| median(&turns, |it| figure(&it[ring])));
                format!("{alone:.digits$} / {local:.digits$}")
            };
            let [alone, local] =
                [0, 1].map(|ring| median(rounds, |it| of(it)[index].burst[ring]) / 1e3);
            format!(
                "| `{command}`{name} | {} | {:.2} | {} | {} | {alone:.0} / {local:.0} |\n",
                cell(2, |it| it.latency.p50),
                median(&turns, |[alone, local]| local.latency.p50
                    / alone.latency.p50),
                cell(1, |it| it.latency.p99),
                cell(0, |it| it.processor)
            )
        };
        lines.extend([
            row("", |it| &it.linked),
            row(" in a partition", |it| &it.cut),
        ]);
    }
    lines.push(format!(
        "\nA key that both sides write is equal {:.0} ms after the writes stop, in the slowest round.\n",
        rounds.iter().map(|it| it.equal_after).fold(0.0, f64::max)
    ));
    lines.concat()
}
