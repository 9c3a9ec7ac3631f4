//! Estimates the throughput that a ring would have on separate machines, and measures its traffic
//! between racks.
//!
//! In this benchmark all processes share a few CPUs. On separate machines the busiest process would
//! limit the throughput, so the estimate uses the CPU time of that process.

use std::collections::BTreeMap;

use anyhow::Result;

use super::servers::{Servers, Settings};
use super::{BASELINES, RING, WritesBench};
use crate::candidate::{Candidate, Cost, rotated};
use crate::page::{cells, ratio, table};
use crate::samples::Samples;
use crate::uniform_load::{MISS, MOSTLY_GET, UniformLoad, Workload};

const QUORUM: &str = "dc_quorum";

/// Each load with its label and the consistency level of its reads.
const LOADS: [(&str, Workload, &str); 10] = [
    ("GET", Workload::new("GET", 100, 1), QUORUM),
    ("GET, pipelined", Workload::new("GET", 100, 16), QUORUM),
    ("GET 4 KiB", Workload::new("GET", 4096, 1), QUORUM),
    ("GET of a missing key", Workload::new(MISS, 0, 1), QUORUM),
    (
        "nine GETs to one SET",
        Workload::new(MOSTLY_GET, 100, 1),
        QUORUM,
    ),
    ("GET at DC_ONE", Workload::new("GET", 100, 1), "dc_one"),
    (
        "GET at DC_ONE, pipelined",
        Workload::new("GET", 100, 16),
        "dc_one",
    ),
    ("SET", Workload::new("SET", 100, 1), QUORUM),
    ("SET, pipelined", Workload::new("SET", 100, 16), QUORUM),
    ("SET 4 KiB", Workload::new("SET", 4096, 1), QUORUM),
];

pub(super) fn run(bench: &WritesBench<'_>) -> Result<()> {
    let costs = measure(bench, &Servers::start(bench, &Settings::Bare));
    let labels = LOADS.map(|it| it.0);
    let rows = labels.iter().enumerate().map(|(row, label)| {
        let busiest = |name| costs.median(row, name, |it| it.busiest);
        let time = |name| format!("{:.1}", busiest(name).unwrap());
        format!(
            "{label} | {} | {} | {} | {:.0}",
            time(RING),
            cells(BASELINES.map(time)),
            cells(BASELINES.map(|it| ratio(busiest(it), busiest(RING)))),
            costs.median(row, RING, |it| it.bytes).unwrap()
        )
    });
    let head = format!(
        "CPU µs per request in the busiest process | {RING} | {} | {} | bytes between racks per request",
        BASELINES.join(" | "),
        cells(BASELINES.map(|it| format!("throughput, {RING} / {it}")))
    );
    bench.page.publish("capacity", &table(&head, rows))?;
    bench.compare("µs in the busiest process", &labels, &costs, |it| {
        it.busiest
    });
    bench.compare("µs in all processes", &labels, &costs, Cost::of_servers);
    bench.compare("bytes between racks", &labels, &costs, |it| it.bytes);
    Ok(())
}

fn measure(bench: &WritesBench<'_>, servers: &Servers) -> Samples<Cost> {
    let (mut costs, mut pools) = (Samples::new(), BTreeMap::new());
    let rings = servers
        .rings
        .iter()
        .map(|(name, ring)| Candidate::at_all_racks(name, ring));
    let all: Vec<_> = rings.chain(servers.primaries()).collect();
    for round in 0..bench.rounds {
        for (row, (_, load, level)) in LOADS.into_iter().enumerate() {
            servers.set_read_level(level);
            for it in rotated(all.clone(), round) {
                let pool = pools.entry((it.name, level)).or_default();
                let cost = UniformLoad::measure_until_applied(&it, load, bench.turn, pool);
                costs.add(row, it.name, cost);
            }
        }
    }
    costs
}
