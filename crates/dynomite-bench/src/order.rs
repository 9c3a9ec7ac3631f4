//! Compares the mode with leaders against the leaderless (classical) mode and an older release. All
//! processes run on this machine.

use std::rc::Rc;

use anyhow::Result;
use dynomite_rig::{Ring, Shape};
use rustix::process::Signal;

use crate::candidate::{Candidate, Cost, RACK_LATENCY};
use crate::machine::circumstances;
use crate::page::table;
use crate::redis_benchmark::RedisBenchmark;
use crate::samples::{Samples, median};
use crate::uniform_load::Workload;
use crate::writes::failover;
use crate::{Common, programs};

/// The commit of the first release, which has only the leaderless mode.
const FIRST_RELEASE: &str = "d68b99e";
const MODES: [&str; 3] = ["earlier", "classical", "ordered"];
/// The commands to measure at each consistency level. `SET` at `DC_QUORUM` is missing because
/// `bench writes` measures it.
const LEVELS: [(&str, &[&str]); 2] = [
    ("DC_ONE", &["SET", "GET", "INCR"]),
    ("DC_QUORUM", &["GET", "INCR"]),
];

#[derive(clap::Args)]
pub struct OrderOptions {
    /// The older commit to compare with. Its ring has leaders too, unless it is the first release,
    /// which has only the leaderless mode.
    #[arg(long, value_name = "COMMIT", default_value = FIRST_RELEASE)]
    from: String,
    /// The number of requests in a measurement without pipelining. Pipelined measurements send four
    /// times as many.
    #[arg(long, default_value_t = 30_000)]
    requests: u32,
}

struct Row {
    level: &'static str,
    is_far: bool,
    load: Workload,
    requests: u32,
}

fn rows(requests: u32) -> Vec<Row> {
    let mut rows = Vec::new();
    for (level, commands) in LEVELS {
        for command in commands {
            let load = |pipeline| Workload::new(command, 100, pipeline);
            // Use only three clients when the racks have network latency between them. That row
            // measures latency, so the clients must not saturate the CPUs.
            let kinds = [
                (false, load(1), requests),
                (false, load(16), requests * 4),
                (true, load(1).over(3), requests / 30),
            ];
            rows.extend(kinds.map(|(is_far, load, requests)| Row {
                level,
                is_far,
                load,
                requests,
            }));
        }
    }
    rows
}

pub fn run(OrderOptions { from, requests }: &OrderOptions, common: &Common) -> Result<()> {
    let (engine, earlier) = (programs::engine(common)?, programs::earlier_engine(from)?);
    let store = programs::redis()?;
    let benchmark = RedisBenchmark::beside(&store, 100_000)?;
    let modes = [
        (&earlier, !from.starts_with(FIRST_RELEASE)),
        (&engine, false),
        (&engine, true),
    ];
    let (rows, rounds) = (rows(*requests), common.rounds_or(3));
    let (mut samples, mut failovers) = (Samples::new(), Vec::new());
    for _ in 0..rounds {
        for (level, is_far) in LEVELS.iter().flat_map(|it| [(it.0, false), (it.0, true)]) {
            for (mode, (engine, has_order)) in MODES.into_iter().zip(modes) {
                let shape = Shape::THREE_AT_QUORUM.on_volumes();
                let shape = if has_order { shape } else { shape.classical() };
                let shape = if is_far {
                    shape.delayed(RACK_LATENCY)
                } else {
                    shape
                };
                let ring = Rc::new(Ring::start(engine, &store, shape));
                // Turn off the stores' AOF, because its cost would hide the cost of the engines'
                // replicated log.
                ring.configure_stores("appendonly", "no");
                ring.set_level(&level.to_lowercase());
                let node = if has_order {
                    Candidate::at_follower(mode, &ring)
                } else {
                    Candidate::at_rack(mode, &ring, 0)
                };
                if !is_far {
                    // Write the keys first, so that `GET` finds values. With the default number of
                    // requests, these random writes cover 95 % of the keys.
                    benchmark.run(node.address, Workload::new("SET", 100, 16), requests * 10);
                }
                let own = rows.iter().enumerate();
                for (at, row) in own.filter(|(_, it)| (it.level, it.is_far) == (level, is_far)) {
                    let mut latencies = [0.0; 2];
                    let cost = node.cost_of(|| {
                        let served;
                        (served, latencies) =
                            benchmark.run_with_latencies(node.address, row.load, row.requests);
                        served
                    });
                    samples.add(at, mode, (cost, latencies));
                }
            }
        }
        let ring = Ring::start(&engine, &store, Shape::THREE_AT_QUORUM);
        let mut follower = ring.client(ring.racks_without(ring.leader())[0]);
        follower.expect("SET before 1", "+OK");
        failovers.push(failover::measure_failover(&ring, follower, Signal::KILL));
    }

    let (mut rates, mut latencies) = (Vec::new(), Vec::new());
    for (
        at,
        Row {
            level,
            is_far,
            load,
            ..
        },
    ) in rows.iter().enumerate()
    {
        let medians = |figure: fn(&(Cost, [f64; 2])) -> f64| {
            MODES.map(|it| samples.median(at, it, figure).unwrap())
        };
        let cell = |figure| medians(figure).map(|it| format!("{it:.1}")).join(" / ");
        let name = format!("`{}`, `{level}`, P={}", load.command, load.pipeline);
        if *is_far {
            latencies.push(format!(
                "{name} | {} | {}",
                cell(|it| it.1[0]),
                cell(|it| it.1[1])
            ));
        } else {
            let [earlier, _, ordered] = medians(|it| it.0.rate);
            let (rate, time) = (cell(|it| it.0.rate), cell(|it| it.0.of_servers()));
            rates.push(format!(
                "{name} | {rate} | {:.2} | {time}",
                ordered / earlier
            ));
        }
    }
    let head = format!(
        " | thousand requests per second | one order to `{from}` | µs of CPU time per request"
    );
    let section = format!(
        "{}\nMedians of {rounds} rounds. Each cell is `{from}` / classical / one order.\n\n{}\n{}\n\
         A write waits {:.3} s when its leader is killed.\n",
        circumstances(),
        table(&head, rates),
        table("with 1 ms between racks | p50, ms | p99, ms", latencies),
        median(failovers)
    );
    println!("\n{section}");
    Ok(())
}
