//! Measures the throughput, CPU time and memory of a ring of three racks.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;

use super::servers::{Servers, Settings, mebibytes};
use super::{BASELINES, KVROCKS, RING, WritesBench};
use crate::candidate::{Cost, PRIMARY, WAITING_PRIMARY, rotated};
use crate::page::{Page, cells, ratio, table};
use crate::samples::Samples;
use crate::uniform_load::{SET_THEN_GET, UniformLoad, Workload};

const DATABASE_1: &str = "ring, database 1";
const TWO_DATABASES: &str = "ring, databases 0 and 1";
/// The order of the benchmarked setups in tables and charts.
const ORDER: [&str; 6] = [
    RING,
    PRIMARY,
    WAITING_PRIMARY,
    KVROCKS,
    DATABASE_1,
    TWO_DATABASES,
];

#[derive(Clone, Copy)]
pub(super) struct Load {
    /// The name on the command line.
    pub(super) id: &'static str,
    label: &'static str,
    workload: Workload,
    read_level: &'static str,
}

impl Load {
    const fn new(id: &'static str, label: &'static str, workload: Workload) -> Self {
        Self {
            id,
            label,
            workload,
            read_level: "dc_quorum",
        }
    }

    const fn reading_at_one(mut self) -> Self {
        self.read_level = "dc_one";
        self
    }
}

const SET: Workload = Workload::new("SET", 100, 1);
const GET: Workload = Workload::new("GET", 100, 1);
const PAIR: Workload = Workload::new(SET_THEN_GET, 100, 1);

pub(super) const LOADS: [Load; 12] = [
    Load::new("lone", "SET, one client", SET.over(1)),
    Load::new("set", "SET", SET),
    Load::new("piped", "SET, pipelined", Workload::new("SET", 100, 16)),
    Load::new("large", "SET 4 KiB", Workload::new("SET", 4096, 1)),
    Load::new(
        "large-piped",
        "SET 4 KiB, pipelined",
        Workload::new("SET", 4096, 16),
    ),
    Load::new("incr", "INCR", Workload::new("INCR", 0, 1)),
    Load::new("get", "GET", GET),
    Load::new("get-one", "GET at DC_ONE", GET).reading_at_one(),
    Load::new("lone-get", "GET, one client", GET.over(1)),
    Load::new("pair", "SET, then GET", PAIR),
    Load::new("pair-one", "SET, then GET at DC_ONE", PAIR).reading_at_one(),
    Load::new(
        "lone-pair-one",
        "SET, then GET at DC_ONE, one client",
        PAIR.over(1),
    )
    .reading_at_one(),
];
/// The chart shows only this many loads, counted from the first.
const PICTURED: usize = 7;

const MEMORY: [&str; 3] = ["at the start", "at the peak", "after the loads"];

pub(super) fn run(bench: &WritesBench<'_>, settings: &Settings) -> Result<()> {
    let (mut loads, chosen) = (LOADS.to_vec(), &bench.options.loads);
    loads.retain(|load| chosen.is_empty() || chosen.iter().any(|it| it == load.id));
    let servers = Servers::start(bench, settings);
    servers.check_primary(16, |primary| {
        let mut load = UniformLoad::connect(primary, Workload::new("SET", 512, 16));
        load.run(Duration::from_millis(20)).requests as usize
    });
    let mut memory = Samples::new();
    let mut note_memory = |row, field| {
        for (name, ring) in &servers.rings {
            memory.add(row, name, mebibytes(ring, field));
        }
    };
    note_memory(0, "VmRSS");
    let costs = measure(bench, &servers, &loads);
    note_memory(1, "VmHWM");
    note_memory(2, "VmRSS");

    let labels: Vec<_> = loads.iter().map(|it| it.label).collect();
    let [first, peak] = [0, 1].map(|row| memory.median(row, RING, |it| *it).unwrap());
    let figures = format!(
        "{}\nThe largest engine uses {first:.0} MiB of memory at the start, and {peak:.0} MiB at its peak.\n",
        rates(&labels, &costs)
    );
    match settings {
        Settings::Bare => println!("\n{figures}"),
        Settings::Readme(_) => {
            let picture = picture(bench.page, &labels, &costs)?;
            bench
                .page
                .publish("requests", &format!("{picture}\n{figures}"))?;
        }
    }
    println!("{}", details(&labels, &costs));
    bench.compare("thousand requests a second", &labels, &costs, |it| it.rate);
    bench.compare(
        "µs of CPU time per request",
        &labels,
        &costs,
        Cost::of_servers,
    );
    bench.compare("MiB of the largest engine", &MEMORY, &memory, |it| *it);
    Ok(())
}

fn measure(bench: &WritesBench<'_>, servers: &Servers, loads: &[Load]) -> Samples<Cost> {
    let (mut costs, mut pools) = (Samples::new(), BTreeMap::new());
    for round in 0..bench.rounds {
        for (row, load) in loads.iter().enumerate() {
            servers.set_read_level(load.read_level);
            let mut all = servers.candidates();
            if bench.options.databases {
                all.push(all[0].in_databases(DATABASE_1, &[1]));
                all.push(all[0].in_databases(TWO_DATABASES, &[0, 1]));
            }
            for it in rotated(all, round) {
                let pool = pools
                    .entry((it.name, it.address, load.read_level))
                    .or_default();
                let cost = UniformLoad::measure_until_applied(&it, load.workload, bench.turn, pool);
                costs.add(row, it.name, cost);
            }
        }
    }
    costs
}

/// The names of the setups that have been measured, without the older engines.
fn names(costs: &Samples<Cost>) -> Vec<&'static str> {
    let has_run = |name: &&'static str| costs.median(0, name, |it| it.rate).is_some();
    ORDER.into_iter().filter(has_run).collect()
}

fn rates(labels: &[&str], costs: &Samples<Cost>) -> String {
    let names = names(costs);
    let lines = labels.iter().enumerate().map(|(row, label)| {
        let rate = |name| costs.median(row, name, |it| it.rate);
        let figures = names.iter().filter_map(|name| {
            let time = costs.median(row, name, Cost::of_servers)?;
            Some(format!("{:.1} ({time:.0} µs)", rate(name)?))
        });
        let ratios = BASELINES.map(|it| ratio(rate(RING), rate(it)));
        format!("{label} | {} | {}", cells(figures), cells(ratios))
    });
    let head = format!(
        "thousand requests a second (CPU time per request) | {} | {}",
        names.join(" | "),
        cells(BASELINES.map(|it| format!("{RING} / {it}")))
    );
    table(&head, lines)
}

fn picture(page: Page, labels: &[&str], costs: &Samples<Cost>) -> Result<String> {
    let names = names(costs);
    let rows = labels
        .iter()
        .take(PICTURED)
        .enumerate()
        .map(|(row, label)| {
            let rates = names
                .iter()
                .filter_map(|name| costs.median(row, name, |it| it.rate));
            ((*label).to_owned(), rates.collect())
        });
    let description = "Throughput of each load, in thousands of requests a second";
    page.grouped_bars(
        "requests.svg",
        description,
        "k",
        &names,
        &rows.collect::<Vec<_>>(),
    )
}

/// A table with the CPU time of the ring's stores and the CPU usage of the client. The client's
/// usage shows whether the client was the bottleneck.
fn details(labels: &[&str], costs: &Samples<Cost>) -> String {
    let rows = labels.iter().enumerate().map(|(row, label)| {
        let stores = costs.median(row, RING, |it| it.stores).unwrap_or_default();
        let client = costs.of_row(row).map(|it| it.client * it.rate / 10.0);
        format!("{label} | {stores:.1} | {:.0}", client.fold(0.0, f64::max))
    });
    table(
        "load | µs in the ring's stores | the client's highest CPU usage, %",
        rows,
    )
}
