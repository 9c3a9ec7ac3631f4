//! Measures each kind of store with and without the engine, and memcached also behind nutcracker,
//! on loopback.

use std::time::Duration;

use anyhow::Result;
use clap::value_parser;
use dynomite_rig::Shape;
use dynomite_rig::stores::is_memcached;
use workshop::image::Name;

use crate::candidate::{BARE, Candidate, Cost, NUTCRACKER, ONE_NODE, THREE_RACKS};
use crate::machine::circumstances;
use crate::page::{cells, ratio, table};
use crate::samples::Samples;
use crate::uniform_load::{UniformLoad, Workload};
use crate::{Common, programs};

const LOADS: [(&str, u32); 4] = [("SET", 1), ("SET", 16), ("GET", 1), ("GET", 16)];
const BYTES: usize = 512;

#[derive(clap::Args)]
pub struct StoresOptions {
    /// The length of one measurement, in milliseconds. A round has 36 measurements.
    #[arg(long, default_value_t = 500, value_parser = value_parser!(u64).range(10..=60_000))]
    millis: u64,
}

pub fn run(options: &StoresOptions, common: &Common) -> Result<()> {
    let (engine, nutcracker) = (programs::engine(common)?, programs::nutcracker()?);
    let mut kinds = [
        ("Redis", programs::redis()?),
        ("Kvrocks", programs::store(Name::Kvrocks, "kvrocks")?),
        ("memcached", programs::store(Name::Memcached, "memcached")?),
    ]
    .map(|(kind, store)| (kind, store, Samples::new()));
    check_counting(&Candidate::bare(&kinds[0].1));
    let (rounds, time) = (common.rounds_or(5), Duration::from_millis(options.millis));
    for _ in 0..rounds {
        for (_, store, samples) in &mut kinds {
            // Run each load on all setups before the next load starts, so that noise affects all
            // setups equally.
            let mut run = |candidates: &[Candidate], commands: &[&str]| {
                let loads = LOADS.into_iter().enumerate();
                for (row, (command, pipeline)) in loads.filter(|(_, it)| commands.contains(&it.0)) {
                    let load = Workload::new(command, BYTES, pipeline);
                    for it in candidates {
                        samples.add(
                            row,
                            it.name,
                            UniformLoad::measure(it, load, time / 10, time),
                        );
                    }
                }
            };
            let ring = |name, shape| Candidate::ring(name, &engine, store, shape);
            let mut candidates = vec![Candidate::bare(store), ring(ONE_NODE, Shape::ONE_NODE)];
            if is_memcached(store) {
                candidates.push(Candidate::nutcracker(&nutcracker, store));
                candidates.push(ring(THREE_RACKS, Shape::THREE_AT_ONE));
            }
            run(&candidates, &["SET", "GET"]);
            // Stop the other setups first, so that only one ring with leaders runs at a time.
            // Measure only `GET`, because `bench writes` covers a quorum `SET`.
            drop(candidates);
            if !is_memcached(store) {
                run(&[ring(THREE_RACKS, Shape::THREE_AT_QUORUM)], &["GET"]);
            }
        }
    }

    let rows = kinds.iter().flat_map(|(kind, _, samples)| {
        LOADS
            .iter()
            .enumerate()
            .map(move |(row, (command, pipeline))| {
                let time = |name| samples.median(row, name, Cost::of_front);
                let cell = |name| {
                    Some(format!(
                        "{:.1} / {:.1}",
                        samples.median(row, name, |it| it.rate)?,
                        time(name)?
                    ))
                };
                let figures = [BARE, NUTCRACKER, ONE_NODE, THREE_RACKS]
                    .map(|it| cell(it).unwrap_or_default());
                let ratio = ratio(time(ONE_NODE), time(NUTCRACKER));
                format!(
                    "{kind} | `{command}`, P={pipeline} | {} | {ratio}",
                    cells(figures)
                )
            })
    });
    let head = "store | load | bare | nutcracker | one node | three racks | CPU time, one node / nutcracker";
    let section = format!(
        "{}\nMedians of {rounds} rounds. Each cell is thousand requests per second / µs of CPU time per request.\n\n{}",
        circumstances(),
        table(head, rows)
    );
    println!("\n{section}");
    Ok(())
}

/// Checks that the load generator counts exactly the requests that the store has served.
fn check_counting(bare: &Candidate) {
    let run =
        |command, time| UniformLoad::connect(bare, Workload::new(command, BYTES, 16)).run(time);
    run("SET", Duration::ZERO);
    let requests = run("GET", Duration::from_millis(20)).requests;
    assert_eq!(bare.client().info("keyspace_hits"), requests.to_string());
}
