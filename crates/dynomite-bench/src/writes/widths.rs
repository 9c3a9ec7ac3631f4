//! Measures the cost of a write, and the cost of idling, in rings of different *widths* (numbers of
//! nodes). The rings have three racks, and no TLS or persistence.

use std::rc::Rc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use dynomite_rig::{Ring, Shape};

use super::servers::{Settings, mebibytes};
use super::{Contender, IDLE_DELAY, RING, WritesBench};
use crate::candidate::{Candidate, Cost, rotated};
use crate::page::{cells, table};
use crate::samples::Samples;
use crate::uniform_load::{CONNECTIONS, UniformLoad, Workload};

const RACKS: u32 = 3;
const WIDTHS: [u32; 3] = [3, 12, 48];
/// Rings with more nodes than this run one at a time, because even an idle ring of that size uses
/// much of the CPUs.
const WIDEST_SIDE_BY_SIDE: u32 = 12;
const LOADS: [(&str, Workload); 2] = [
    ("SET", Workload::new("SET", 100, 1)),
    ("SET, pipelined", Workload::new("SET", 100, 16)),
];
/// Most periodic work of an engine repeats within this time, so a measurement of an idle ring lasts
/// a multiple of it.
const PERIODIC_WORK_INTERVAL: Duration = Duration::from_secs(1);

/// Parses a number of nodes from the command line. It cannot exceed the number of clients, because
/// each node needs a client.
pub(super) fn parse(text: &str) -> Result<u32> {
    let nodes: u32 = text.parse()?;
    ensure!(
        nodes.is_multiple_of(RACKS) && (RACKS..=CONNECTIONS).contains(&nodes),
        "use a multiple of {RACKS}, from {RACKS} to {CONNECTIONS}"
    );
    Ok(nodes)
}

pub(super) fn run_writes(bench: &WritesBench<'_>) {
    let mut costs = LOADS.map(|_| Samples::new());
    let labels = for_each_width(bench, |row, rings| {
        for round in 0..bench.rounds {
            for ((_, load), costs) in LOADS.into_iter().zip(&mut costs) {
                for (it, _) in rotated(rings.to_vec(), round) {
                    // Measure for twice as long, so that the final wait for all stores stays a
                    // small part of the measurement.
                    let (turn, pool) = (2 * bench.turn, &mut Vec::new());
                    let cost = UniformLoad::measure_until_applied(&it, load, turn, pool);
                    costs.add(row, it.name, cost);
                }
            }
        }
    });
    let rows = labels.iter().enumerate().map(|(row, label)| {
        let times = costs
            .iter()
            .filter_map(|it| it.median(row, RING, Cost::of_servers));
        format!("{label} | {}", cells(times.map(|it| format!("{it:.0}"))))
    });
    let head = format!(
        "µs of CPU time per write | {}",
        LOADS.map(|it| it.0).join(" | ")
    );
    println!("\n{}", table(&head, rows));
    for ((load, _), costs) in LOADS.iter().zip(&costs) {
        bench.compare(
            &format!("{load}: µs of CPU time"),
            &labels,
            costs,
            Cost::of_servers,
        );
        bench.compare(
            &format!("{load}: thousand a second"),
            &labels,
            costs,
            |it| it.rate,
        );
    }
}

const IDLE_FIGURES: [&str; 4] = [
    "all engines and stores, % of one CPU",
    "one engine, %",
    "one store, %",
    "the largest engine, MiB",
];

pub(super) fn run_idle(bench: &WritesBench<'_>) {
    let mut samples = Samples::new();
    let labels = for_each_width(bench, |row, rings| {
        thread::sleep(IDLE_DELAY);
        let began = Instant::now();
        let before: Vec<_> = rings.iter().map(|(it, _)| it.seconds()).collect();
        // Take one long sample, because a median of short samples would hide infrequent work.
        thread::sleep(PERIODIC_WORK_INTERVAL * bench.rounds.div_ceil(2));
        let percent = 100.0 / began.elapsed().as_secs_f64();
        for ((it, ring), before) in rings.iter().zip(before) {
            let (after, nodes) = (it.seconds(), f64::from(widths(bench)[row]));
            let [engines, stores] = [0, 1].map(|at| (after[at] - before[at]) * percent);
            let figures = [
                engines + stores,
                engines / nodes,
                stores / nodes,
                mebibytes(ring, "VmRSS"),
            ];
            samples.add(row, it.name, figures);
        }
    });
    let figure = |row, at: usize| samples.median(row, RING, |it| it[at]).unwrap();
    let rows = labels.iter().enumerate().map(|(row, label)| {
        let [ring, engine, store, memory] = std::array::from_fn(|at| figure(row, at));
        let growth = engine / figure(0, 1);
        format!("{label} | {ring:.1} | {engine:.2} | {store:.2} | {memory:.0} | {growth:.2}")
    });
    let head = format!(
        "without clients | {} | an engine's CPU time relative to {}",
        IDLE_FIGURES.join(" | "),
        labels[0]
    );
    println!("\n{}", table(&head, rows));
    for (at, title) in IDLE_FIGURES.iter().enumerate() {
        bench.compare(title, &labels, &samples, |it| it[at]);
    }
}

fn widths<'a>(bench: &WritesBench<'a>) -> &'a [u32] {
    match bench.options.nodes.as_slice() {
        [] => &WIDTHS,
        chosen => chosen,
    }
}

/// For each number of nodes, calls `measure` with the index of its table row and the rings that run
/// at the same time. Returns the labels of the rows.
fn for_each_width(
    bench: &WritesBench<'_>,
    mut measure: impl FnMut(usize, &[(Candidate, Rc<Ring>)]),
) -> Vec<String> {
    for (row, &nodes) in widths(bench).iter().enumerate() {
        let together = if nodes <= WIDEST_SIDE_BY_SIDE {
            bench.engines.len()
        } else {
            1
        };
        for engines in bench.engines.chunks(together) {
            let rings: Vec<_> = engines.iter().map(|it| start(it, nodes)).collect();
            measure(row, &rings);
        }
    }
    widths(bench)
        .iter()
        .map(|it| format!("{it} nodes"))
        .collect()
}

fn start(contender: &Contender, nodes: u32) -> (Candidate, Rc<Ring>) {
    let count = nodes / RACKS;
    let tokens: Vec<_> = (1..=count).map(|it| u32::MAX / count * it - 1).collect();
    let ring = Settings::Bare.ring(contender, Shape::new(RACKS as usize, tokens.leak()));
    ring.set_level("dc_quorum");
    ring.spread_leaders();
    ring.wait_until_serving();
    (Candidate::at_all_nodes(contender.name, &ring), ring)
}
