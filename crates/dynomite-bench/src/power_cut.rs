//! Measures how soon a ring with `durability: Disk` accepts writes again after a power cut of all
//! its nodes.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, Result};
use clap::value_parser;
use dynomite_rig::{Connection, Disk, Reply, SidecarRing, StopOnDrop, Tail};

use crate::machine::circumstances;
use crate::page::table;
use crate::samples::median;
use crate::{Common, programs};

const ALL: [usize; 3] = [0, 1, 2];
const VALUE_BYTES: usize = 1 << 10;
const BATCH: u64 = 512;
const WRITERS: usize = 12;
/// The delay before the power cut, in polls of `wait_until` (a tenth of a second each). It is long
/// enough for an idle store to save the position of its last applied log entry.
const SETTLE_DELAY_POLLS: u32 = 25;

#[derive(clap::Args)]
pub struct PowerCutOptions {
    /// The amount of data on each node, in MiB.
    #[arg(long, default_value_t = 1024, value_parser = value_parser!(u64).range(1..=4096))]
    mebibytes: u64,
}

struct Outage {
    loading: f64,
    after_loading: f64,
    copies: usize,
}

pub fn run(options: &PowerCutOptions, common: &Common) -> Result<()> {
    let ring = SidecarRing::on_disks(programs::of_node(common)?, None, |it| {
        (it.log.is_durable, it.store.max_memory_bytes) = (true, 8 << 30);
    });
    let mut ring = ring.context("the ring cannot start")?;
    fill(&ring, options.mebibytes)?;
    let (rounds, mut rows) = (common.rounds_or(3), Vec::new());
    for (name, writers) in [("no write in flight", 0), ("12 clients write", WRITERS)] {
        let outages: Vec<_> = (0..rounds).map(|_| cut(&mut ring, writers)).collect();
        let of = |figure: fn(&Outage) -> f64| median(outages.iter().map(figure));
        let waits = outages.iter().map(|it| it.after_loading);
        rows.push(format!(
            "{name} | {:.1} | {:.1} | {:.1} | {} of {rounds}",
            of(|it| it.loading),
            of(|it| it.after_loading),
            waits.fold(0.0, f64::max),
            outages.iter().filter(|it| it.copies > 1).count(),
        ));
    }
    println!("\n{}\nMedians of {rounds} rounds.", circumstances());
    let head = "load at the power cut | followers load their files, s | further wait for the first write, s | \
                longest such wait, s | power cuts after which a follower needed a full copy";
    let is_other = options.mebibytes != 1024 || common.engine.is_some();
    common
        .page()
        .unless(is_other)
        .publish("power-cut", &table(head, rows))
}

/// Writes values that no store can compress.
fn fill(ring: &SidecarRing, mebibytes: u64) -> Result<()> {
    let (mut client, mut state) = (ring.client(0), 1_u64);
    let mut byte = move || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        state.to_be_bytes()[0]
    };
    for batch in 0..(mebibytes << 10) / BATCH {
        let set = |key| {
            let value = std::iter::repeat_with(&mut byte)
                .take(VALUE_BYTES)
                .collect();
            [
                b"SET".to_vec(),
                format!("{batch}:{key}").into_bytes(),
                value,
            ]
        };
        client.send_words(&(0..BATCH).map(set).collect::<Vec<_>>())?;
        for _ in 0..BATCH {
            anyhow::ensure!(
                !matches!(client.reply()?, Reply::Error(_)),
                "a write has failed"
            );
        }
    }
    Ok(())
}

fn writes(address: SocketAddr, client: &mut Option<Connection>) -> bool {
    *client = client.take().or_else(|| Connection::to(address).ok());
    let reply = client
        .as_mut()
        .and_then(|it| it.pipeline(&[&["INCR", "n"]]).ok());
    let has_written = matches!(reply.as_deref(), Some([Reply::Number(_)]));
    client.take_if(|_| !has_written);
    has_written
}

fn cut(ring: &mut SidecarRing, writers: usize) -> Outage {
    let is_durable =
        |ring: &SidecarRing, node| ring.serving(node).is_some_and(|it| it.counts_on_disk);
    ring.wait_until("all nodes count", |ring| {
        ALL.iter().all(|it| is_durable(ring, *it))
    });
    let (addresses, stop) = (
        ALL.map(|it| ring.node(it).site().clients()),
        AtomicBool::new(false),
    );
    let mut followers = Vec::new();
    thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        for address in addresses.into_iter().cycle().take(writers) {
            let (stop, mut client) = (&stop, None);
            scope.spawn(
                move || {
                    while !stop.load(Ordering::Relaxed) && writes(address, &mut client) {}
                },
            );
        }
        let mut rounds = 0..SETTLE_DELAY_POLLS;
        ring.wait_until("the ring has settled", |_| rounds.next().is_none());
        followers.extend(ALL.into_iter().filter(|it| !ring.leads(*it)));
        ring.switch(&ALL, false);
    });
    for node in ALL {
        Disk::of(ring.node(node)).lose_power(Tail::Nothing);
    }
    let begun = Instant::now();
    ring.switch(&ALL, true);
    ring.wait_until("the followers have loaded", |ring| {
        let store = |node: &usize| ring.report(*node)?.store.as_ref();
        followers
            .iter()
            .all(|it| store(it).is_some_and(|it| !it.loading))
    });
    let loaded = Instant::now();
    ring.wait_until("a write is acknowledged", |ring| {
        ALL.into_iter()
            .any(|it| ring.serving(it).is_some() && writes(addresses[it], &mut None))
    });
    let after_loading = loaded.elapsed().as_secs_f64();
    ring.wait_until_all_serve();
    let ways = ALL
        .into_iter()
        .filter_map(|it| ring.report(it)?.last_warm_up.as_ref());
    let copies = ways.filter(|it| it.reason == "Copied").count();
    println!("{writers} writers: {after_loading:.1} s after loading, {copies} copies");
    Outage {
        loading: (loaded - begun).as_secs_f64(),
        after_loading,
        copies,
    }
}
