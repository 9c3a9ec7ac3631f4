//! Compares the migration of a key range to other nodes, as in a rescale, with a plain `REPLICAOF`.
//! All processes run on this machine.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::value_parser;
use dynomite_rig::{
    BusyCollections, Dir, Groups, Load, NEW, OLD, Reply, Store, eventually, fill_range, tag_of,
    usage, wait_for_range,
};

use crate::machine::circumstances;
use crate::samples::{Percentiles, median};
use crate::{Common, programs};

const RACKS: usize = 3;
/// How long clients write before the migration starts. This gives the baseline for their latency.
const MOVE_DELAY: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub struct RescaleOptions {
    /// The amount of data in the range that moves, in MiB.
    #[arg(long, default_value_t = 1024)]
    mebibytes: usize,
    /// The size of each value, in bytes.
    #[arg(long, default_value_t = 10_240, value_parser = value_parser!(u32).range(1..))]
    value_bytes: u32,
    /// The clients' writes per second. Half of them go to the range that moves.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(2..))]
    writes: u32,
    /// The bandwidth limit in MiB per second. Each round migrates the keys twice: first without a
    /// limit, and then with this limit.
    #[arg(long, default_value_t = 64)]
    limit: u64,
    /// Thousands of elements in each large collection.
    #[arg(long, default_value_t = 1000)]
    thousands: u32,
}

/// The results of one key migration. `bare` (the time of a plain `REPLICAOF`) and `moved` (the time
/// of the migration) are in seconds. The other times are in milliseconds.
struct MoveFigures {
    bare: f64,
    moved: f64,
    hold: f64,
    slowest: f64,
    p99_before: f64,
    p99_during: f64,
    mebibytes: f64,
}

pub fn run(options: &RescaleOptions, common: &Common) -> Result<()> {
    let RescaleOptions {
        mebibytes,
        value_bytes,
        writes,
        limit,
        thousands,
    } = options;
    let (engine, store) = (programs::engine(common)?, programs::redis()?);
    let start = || Groups::start(&engine, &store, RACKS);
    let round =
        |_| [None, Some(limit << 20)].map(|rate| move_range(start(), &store, options, rate));
    let rounds: Vec<_> = (0..common.rounds_or(3)).map(round).collect();
    let collections = move_collections(start(), *thousands);

    let of = |at: usize, figure: fn(&MoveFigures) -> f64| {
        median(rounds.iter().map(|it| figure(&it[at])))
    };
    let describe = |at| {
        format!(
            "- Moving {mebibytes} MiB takes {:.1} s. A plain `REPLICAOF` to three replicas takes {:.1} s.\n\
             - The slowest write to a key that is being moved takes {:.1} ms.\n\
             - The p99 latency of other writes goes from {:.1} to {:.1} ms during the move.\n",
            of(at, |it| it.moved),
            of(at, |it| it.bare),
            of(at, |it| it.slowest),
            of(at, |it| it.p99_before),
            of(at, |it| it.p99_during),
        )
    };
    println!(
        "\n{}\nMedians of {} rounds, with values of {value_bytes} bytes and {writes} writes a second.\n\
         Requests for the range are blocked for {:.1} ms, and an engine grows by {:.1} MiB.\n{collections}\n\
         At {limit} MiB/s:\n{}\nWithout a limit:",
        circumstances(),
        rounds.len(),
        of(0, |it| it.hold),
        of(0, |it| it.mebibytes),
        describe(1)
    );
    common.page().publish("rescale", &describe(0))
}

fn move_range(
    mut groups: Groups,
    store: &Path,
    options: &RescaleOptions,
    rate: Option<u64>,
) -> MoveFigures {
    let bytes = options.value_bytes as usize;
    let (keys, nodes) = ((options.mebibytes << 20) / bytes, groups.addresses(OLD));
    let start_loads =
        || [OLD, NEW].map(|it| Load::with_prefix(&nodes, options.writes / 2, &tag_of(it)));
    let finish = |loads: [Load; 2]| loads.map(|it| Percentiles::of(it.finish()));
    let bare = replicate(store, keys, bytes).as_secs_f64();

    fill_range(groups.client(OLD), keys, bytes);
    let loads = start_loads();
    thread::sleep(MOVE_DELAY);
    let [before, _] = finish(loads);
    let resident = engine_mebibytes(&groups, "VmRSS");

    groups.set_rate(rate);
    let (loads, start) = (start_loads(), Instant::now());
    groups.begin(&[OLD, NEW]);
    groups.hand_over();
    let moved = start.elapsed().as_secs_f64();
    let [others, range] = finish(loads);
    wait_for_range(&groups, keys);
    MoveFigures {
        bare,
        moved,
        hold: longest_hold(&groups),
        slowest: range.max,
        p99_before: before.p99,
        p99_during: others.p99,
        mebibytes: growth(&groups, &resident),
    }
}

/// Migrates large lists, hashes, sorted sets and streams while a client edits them. Returns the
/// result as text for printing.
fn move_collections(mut groups: Groups, thousands: u32) -> String {
    let collections = BusyCollections::fill(&groups, thousands);
    let mut stores = [OLD, NEW].map(|it| groups.store(it));
    for store in &mut stores {
        store.expect(
            "CONFIG SET latency-monitor-threshold 1; SLOWLOG RESET",
            "+OK; +OK",
        );
    }
    let resident = engine_mebibytes(&groups, "VmRSS");
    let moved = collections.move_while_edited(&mut groups).as_secs_f64();
    let number = |entry: &Reply, at: usize| entry.list()[at].text().parse::<u64>().unwrap();
    // Look up the slowest command's name in the slow log. It may be missing, because the log has
    // only commands that take 10 ms or more.
    let logs = stores
        .each_mut()
        .map(|it| it.ask(&["SLOWLOG", "GET", "128"]));
    let slowest = logs
        .iter()
        .flat_map(Reply::list)
        .max_by_key(|it| number(it, 2));
    let command = slowest.map_or(String::new(), |it| {
        format!(" (`{}`)", it.list()[3].list()[0].text())
    });
    let events = stores.map(|mut it| it.ask(&["LATENCY", "LATEST"]));
    let blocked = events
        .iter()
        .flat_map(Reply::list)
        .map(|it| number(it, 3))
        .max()
        .unwrap_or(0);
    format!(
        "A list, a hash, a sorted set and a stream of {thousands},000 elements each move in {moved:.1} s, while a \
         client edits them without a pause (one round).\nThe slowest command of a leader's store takes \
         {blocked} ms{command}, the range is blocked for {} ms, and an engine grows by {:.0} MiB.\n",
        longest_hold(&groups),
        growth(&groups, &resident)
    )
}

/// Measures the baseline: a plain Redis primary forks once, and sends its data to one replica for
/// each rack. Returns the time from the fork until all replicas have loaded the data.
fn replicate(program: &Path, keys: usize, bytes: usize) -> Duration {
    let dir = Dir::fresh();
    let store = Store::start(program, &dir, "primary");
    fill_range(store.client(), keys, bytes);
    let mut primary = store.client();
    primary.expect("CONFIG SET repl-diskless-sync-delay 1000", "+OK");
    let replicas: [_; RACKS] =
        std::array::from_fn(|it| Store::start(program, &dir, &format!("replica{it}")));
    // Load the replicas without a disk, for a fair comparison: the stores of the ring write no
    // files either.
    let follow = format!(
        "CONFIG SET repl-diskless-load on-empty-db; REPLICAOF 127.0.0.1 {}",
        store.port
    );
    for replica in &replicas {
        replica.client().expect(&follow, "+OK; +OK");
    }
    eventually("all replicas wait", || {
        primary.info("connected_slaves") == RACKS.to_string()
    });
    primary.expect("CONFIG SET repl-diskless-sync-delay 0", "+OK");
    eventually("the primary forks", || primary.info("total_forks") != "0");
    let start = Instant::now();
    for mut client in replicas.iter().map(Store::client) {
        eventually("the replica has the data", || {
            client.info("master_link_status") == "up"
        });
    }
    start.elapsed()
}

fn longest_hold(groups: &Groups) -> f64 {
    let holds = groups.members().iter().map(|it| it.rescale().last_hold_ms);
    u32::try_from(holds.max().unwrap()).unwrap().into()
}

/// The largest growth of any engine, in MiB: its peak memory minus its memory in `earlier`.
fn growth(groups: &Groups, earlier: &[f64]) -> f64 {
    let peaks = engine_mebibytes(groups, "VmHWM").into_iter().zip(earlier);
    peaks.map(|(peak, it)| peak - it).fold(0.0, f64::max)
}

fn engine_mebibytes(groups: &Groups, field: &str) -> Vec<f64> {
    let sizes = groups
        .members()
        .iter()
        .map(|it| usage::kibibytes(it.node.pid(), field));
    sizes
        .map(|it| f64::from(u32::try_from(it).unwrap()) / 1024.0)
        .collect()
}
