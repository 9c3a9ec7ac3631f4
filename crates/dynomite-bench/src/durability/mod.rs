//! Measures writes that are acknowledged only once a majority has them on disk. A ring with
//! `durability: Disk` is compared with three baselines: a Redis primary with two replicas, etcd,
//! and the same ring without that setting.

mod disk;
mod etcd;
mod grpc;
mod servers;
mod writer;

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::value_parser;
use dynomite_rig::{Dir, Engine, Ring, Shape, eventually};
use workshop::prebuilt;
use workshop::stage::Stages;

use crate::candidate::{Candidate, rotated};
use crate::machine::circumstances;
use crate::page::{cells, ratio, table};
use crate::samples::Samples;
use crate::uniform_load::CONNECTIONS;
use crate::{Common, programs};
use disk::Disk;
use etcd::Etcd;
use servers::{CHECKED_WRITES, Servers};
use writer::Request;

const DURABLE: &str = "ring with `Disk`";
const WAITAOF: &str = "primary, `WAITAOF 1 1`";
const WAIT: &str = "primary, `WAIT 1`";
const ETCD: &str = "etcd";
const PLAIN: &str = "ring without `Disk`";
const BASELINES: [&str; 4] = [WAITAOF, WAIT, ETCD, PLAIN];

const LOADS: [(&str, u32); 2] = [("one client", 1), ("48 clients", CONNECTIONS)];

#[derive(clap::Args)]
pub struct DurabilityOptions {
    /// The length of one measurement, in milliseconds. A round takes about 25 times as long.
    #[arg(long, default_value_t = 800, value_parser = value_parser!(u64).range(100..=60_000))]
    millis: u64,
}

pub fn run(options: &DurabilityOptions, common: &Common) -> Result<()> {
    let (engine, store) = (
        programs::engine_program(common)?,
        programs::default_store()?,
    );
    let etcd = prebuilt::ETCD.ensure(&mut Stages::new())?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let (rounds, turn) = (common.rounds_or(5), Duration::from_millis(options.millis));
    let mut rows = Vec::new();
    for disk in [Disk::Real, Disk::Imitated(Dir::fresh())] {
        let (candidates, mut rates) = (start(&disk, &engine, &store, &etcd)?, Samples::new());
        for round in 0..rounds {
            for (row, (_, connections)) in LOADS.into_iter().enumerate() {
                for (name, servers, request) in rotated(candidates.iter().collect(), round) {
                    let load = writer::rate(servers.address(), *request, connections, turn);
                    rates.add(row, name, runtime.block_on(load).context(*name)?);
                }
            }
        }
        let description = disk.description();
        for (name, servers, request) in &candidates {
            let check = servers.check(*request, &disk, *name != PLAIN);
            let syncs = runtime.block_on(check).context(*name)?;
            println!(
                "{description}, {name}: at most {syncs} syncs for {CHECKED_WRITES} writes of one client"
            );
        }
        for (row, (load, _)) in LOADS.into_iter().enumerate() {
            rows.push(format!("{description}, {load} | {}", figures(&rates, row)));
        }
    }
    println!("\n{}\nMedians of {rounds} rounds.", circumstances());
    let head = format!(
        "writes a second (in brackets: ring with `Disk` / this column) | {DURABLE} | {}",
        BASELINES.join(" | ")
    );
    common.page().publish("durability", &table(&head, rows))
}

fn figures(rates: &Samples<f64>, row: usize) -> String {
    let rate = |name| rates.median(row, name, |it| *it);
    let baselines = BASELINES.map(|name| {
        format!(
            "{:.0} ({})",
            rate(name).unwrap(),
            ratio(rate(DURABLE), rate(name))
        )
    });
    format!("{:.0} | {}", rate(DURABLE).unwrap(), cells(baselines))
}

fn start(
    disk: &Disk,
    engine: &Path,
    store: &Path,
    etcd: &Path,
) -> Result<[(&'static str, Servers, Request); 5]> {
    let (engine, store) = (Engine::new(disk.launcher(engine)?), disk.launcher(store)?);
    let etcd = Etcd::start(&disk.launcher(&etcd.join("etcd"))?, etcd.join("etcdctl"));
    let shape = Shape::THREE_AT_QUORUM.polling_every(Duration::from_secs(1));
    let [durable, plain] =
        [shape.durable(), shape.on_volumes()].map(|it| Rc::new(Ring::start(&engine, &store, it)));
    eventually("all replicas of the ring are durable", || {
        durable
            .racks()
            .into_iter()
            .all(|it| durable.facts(it).counts_on_disk)
    });
    let primary = || {
        let primary = Candidate::primary(&store, None, "appendonly yes\nappendfsync always");
        // Wait until both replicas fsync, because a new replica first rewrites its AOF and syncs no
        // write until then.
        eventually("both replicas sync a write", || {
            primary
                .client()
                .ask_text("SET ready yes; WAITAOF 1 2 2000")
                .contains(":2")
        });
        Servers::Primary(primary)
    };
    Ok([
        (DURABLE, Servers::Ring(durable), Request::Set),
        (WAITAOF, primary(), Request::SetThenWaitAof),
        (WAIT, primary(), Request::SetWithWait),
        (ETCD, Servers::Etcd(Box::new(etcd)), Request::Put),
        (PLAIN, Servers::Ring(plain), Request::Set),
    ])
}
