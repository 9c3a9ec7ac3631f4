//! The benchmarks. Each measures the project beside a baseline, and most write a section of
//! `docs/reference/performance.md`. `cargo xtask bench` builds and starts this program.
//!
//! - `writes`, `durability`, `power_cut`, `order`, `protocols`, `search`, `slow_leader`, `engine`, `stores`, `datacenters`, `rescale`, `snapshot`, `archive`: benchmarks on loopback
//! - `cluster`: benchmarks on Kubernetes
//! - `programs`: builds and fetches what a benchmark starts; `candidate`, `credentials`: starts it
//! - `uniform_load`, `redis_benchmark`: the clients; `applied`: waits for the replicas
//! - `machine`: the processors; `samples`, `page`: the results
//!
//! The program has no tests, so that a test run need not compile it. Like the rig, it panics when a
//! request fails.

mod applied;
mod archive;
mod candidate;
mod cluster;
mod credentials;
mod datacenters;
mod durability;
mod engine;
mod machine;
mod order;
mod page;
mod power_cut;
mod programs;
mod protocols;
mod redis_benchmark;
mod rescale;
mod samples;
mod search;
mod slow_leader;
mod snapshot;
mod stores;
mod uniform_load;
mod writes;

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, value_parser};

use page::Page;

/// Measures side by side with a baseline, and writes docs/reference/performance.md.
#[derive(Parser)]
#[command(bin_name = "cargo xtask bench")]
struct Arguments {
    #[command(subcommand)]
    benchmark: Benchmark,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
struct Common {
    /// Uses the development build, which builds sooner and runs slower. The page stays as it is.
    #[arg(long, global = true)]
    quick: bool,
    /// Number of rounds, of which the medians are reported. The default is 7 for `writes`, 5 for
    /// `stores` and `durability`, and otherwise 3.
    #[arg(long, global = true, value_parser = value_parser!(u32).range(1..))]
    rounds: Option<u32>,
    /// A `dynomite` that is already built, for the rings on loopback.
    #[arg(long, global = true, value_name = "PATH", value_parser = programs::existing)]
    engine: Option<PathBuf>,
    /// A `dynomite-sidecar` that is already built, for `archive` and `power-cut`.
    #[arg(long, global = true, value_name = "PATH", value_parser = programs::existing)]
    sidecar: Option<PathBuf>,
}

impl Common {
    fn page(&self) -> Page {
        Page::new(!self.quick)
    }

    fn rounds_or(&self, default: u32) -> u32 {
        self.rounds.unwrap_or(default)
    }
}

#[derive(Subcommand)]
enum Benchmark {
    /// Quorum writes against a primary with two replicas and `WAIT 1`: throughput, processor time, memory
    /// and latency. Then a failover, and rings of 12 and 48 nodes.
    Writes(writes::WritesOptions),
    /// A ring with `durability: Disk` against a primary with `WAITAOF` and against etcd: writes a second on
    /// this machine's disk, and with syncs of 2 ms.
    Durability(durability::DurabilityOptions),
    /// A power cut of a ring with `durability: Disk`: how long writes fail, beside the time to load the files.
    PowerCut(power_cut::PowerCutOptions),
    /// One order against the classical mode and an earlier release: rates, processor time, latency, and a
    /// leader's failover.
    Order(order::OrderOptions),
    /// Processor time in RESP2 and RESP3, and the latency of writes beside vector searches, against an earlier
    /// release.
    Protocols(protocols::ProtocolsOptions),
    /// The rate of a small query of the module Search, and the latency of writes beside it, against a bare store.
    Search(search::SearchOptions),
    /// A leader whose engine, store, disk or network is twenty times slower: how soon other racks have half
    /// of their rate again. Then the elections of a healthy ring under a saturating load.
    SlowLeader(slow_leader::SlowLeaderOptions),
    /// The engine against nutcracker, a bare store, and Netflix's engine: processor time, throughput, and
    /// memory with idle clients.
    Engine(engine::EngineOptions),
    /// Each kind of store against its bare store, and memcached against nutcracker: throughput and
    /// processor time.
    Stores(stores::StoresOptions),
    /// Two datacenters against a ring without a remote datacenter: latency, processor time, lag, catching
    /// up, and the pause of a switchover.
    Datacenters(datacenters::DatacentersOptions),
    /// The move of a range against a bare `REPLICAOF`: its time, its pause, the latency of other writes,
    /// and the memory of the engines.
    Rescale(rescale::RescaleOptions),
    /// Snapshots and their loading against `redis-cli --rdb`, a plain upload, and a start from a file.
    Snapshot(snapshot::SnapshotOptions),
    /// Writes with and without the archive of the log: throughput, processor time, memory and lag. Then a
    /// replay against a bare store.
    Archive(archive::ArchiveOptions),
    /// On a cluster: warm-ups against a bare `REPLICAOF`, how soon a dead node leaves the endpoints, and
    /// the cost of a roll.
    Operator(cluster::warm_up::OperatorOptions),
    /// On a cluster: the processor time of a ring without clients.
    Idle,
    /// On a cluster: the operator's cost for many rings.
    Rings(cluster::rings::RingsOptions),
}

fn main() -> anyhow::Result<()> {
    let Arguments { benchmark, common } = &Arguments::parse();
    match benchmark {
        Benchmark::Writes(options) => writes::run(options, common),
        Benchmark::Durability(options) => durability::run(options, common),
        Benchmark::PowerCut(options) => power_cut::run(options, common),
        Benchmark::Order(options) => order::run(options, common),
        Benchmark::Protocols(options) => protocols::run(options, common),
        Benchmark::Search(options) => search::run(options, common),
        Benchmark::SlowLeader(options) => slow_leader::run(options, common),
        Benchmark::Engine(options) => engine::run(options, common),
        Benchmark::Stores(options) => stores::run(options, common),
        Benchmark::Datacenters(options) => datacenters::run(options, common),
        Benchmark::Rescale(options) => rescale::run(options, common),
        Benchmark::Snapshot(options) => snapshot::run(options, common),
        Benchmark::Archive(options) => archive::run(options, common),
        Benchmark::Operator(options) => cluster::warm_up::run(options, common),
        Benchmark::Idle => cluster::idle::run(common.page()),
        Benchmark::Rings(options) => cluster::rings::run(options),
    }
}
