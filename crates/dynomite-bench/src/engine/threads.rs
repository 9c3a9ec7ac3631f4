//! Measures the throughput of `GET` at an engine that is pinned to one CPU, and then to two CPUs.
//! The store and the clients get the other CPUs.

use std::thread;
use std::time::Instant;

use dynomite_rig::Shape;

use super::{EngineBench, TYPICAL_BYTES};
use crate::candidate::ONE_NODE;
use crate::machine;
use crate::page::table;
use crate::samples::median;
use crate::uniform_load::Workload;

pub fn measure(bench: &EngineBench) -> String {
    let all = machine::processors();
    let others = if all.len() > 2 { &all[2..] } else { &all[..] };
    // Run several clients, because a single `redis-benchmark` process cannot saturate the engine.
    let clients = u32::try_from(others.len().min(4)).unwrap();
    machine::stay_on(others);
    let node = bench.ring(ONE_NODE, Shape::ONE_NODE);
    bench.benchmark.fill(&node, TYPICAL_BYTES);
    // Make each load last a second or more, because the engine begins to use its second thread only
    // after a timer tick.
    let rows = [(1, 15), (16, 60)].map(|(pipeline, factor)| {
        let load = Workload::new("GET", TYPICAL_BYTES, pipeline);
        let (address, requests) = (node.address, bench.options.requests * factor / clients);
        let rate = |processors: usize| {
            machine::move_to(&all[..processors.min(all.len())], node.proxies[0]);
            let start = Instant::now();
            let served: u32 = thread::scope(|scope| {
                let run = |_| scope.spawn(|| bench.benchmark.run(address, load, requests).requests);
                (0..clients)
                    .map(run)
                    .collect::<Vec<_>>()
                    .into_iter()
                    .map(|it| it.join().unwrap())
                    .sum()
            });
            f64::from(served) / 1e3 / start.elapsed().as_secs_f64()
        };
        let rounds: Vec<_> = (0..bench.rounds).map(|_| [1, 2].map(rate)).collect();
        let [one, two] = [0, 1].map(|at| median(rounds.iter().map(|it| it[at])));
        format!("{load} | {one:.1} | {two:.1} | {:.2}", two / one)
    });
    machine::stay_on(&all);
    table(
        "thousand requests per second | one CPU | two CPUs | ratio",
        rows,
    )
}
