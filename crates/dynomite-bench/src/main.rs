//! Runs the benchmarks. Each compares the project with a baseline, and most write a section of
//! `docs/reference/performance.md`. `cargo xtask bench` builds and starts this program.
//!
//! - `writes`, `durability`, `power_cut`, `order`, `protocols`, `search`, `slow_leader`, `engine`, `stores`, `datacenters`, `rescale`, `snapshot`, `archive`: benchmarks on loopback
//! - `cluster`: benchmarks on Kubernetes
//! - `programs`: builds and fetches binaries; `candidate`, `credentials`: starts the setups to compare
//! - `uniform_load`, `redis_benchmark`: the clients; `applied`: waits for the replicas
//! - `machine`: the CPUs; `samples`, `page`: the results
//!
//! The program has no tests, so that a test run need not compile it. It panics when a request
//! fails, like the test helpers in `dynomite-rig` that it uses.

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

/// Runs a benchmark against its baseline, and writes the results to docs/reference/performance.md.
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
    /// Uses the development build, which compiles faster and runs slower. Does not update
    /// performance.md.
    #[arg(long, global = true)]
    quick: bool,
    /// Number of rounds, of which the medians are reported. The default is 7 for `writes`, 5 for
    /// `stores` and `durability`, and otherwise 3.
    #[arg(long, global = true, value_parser = value_parser!(u32).range(1..))]
    rounds: Option<u32>,
    /// The path of a prebuilt `dynomite` binary, for the rings that run on loopback.
    #[arg(long, global = true, value_name = "PATH", value_parser = programs::existing)]
    engine: Option<PathBuf>,
    /// The path of a prebuilt `dynomite-sidecar` binary, for `archive` and `power-cut`.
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
    /// Compares quorum writes with a primary that has two replicas, with and without `WAIT 1`:
    /// throughput, CPU time, memory and latency. Also measures a failover, and rings of 12 and 48
    /// nodes.
    Writes(writes::WritesOptions),
    /// Compares the write throughput of a ring with `durability: Disk`, a primary with `WAITAOF`,
    /// and etcd: on this machine's disk, and on a simulated disk whose fsync takes 2 ms.
    Durability(durability::DurabilityOptions),
    /// Measures how long writes fail after a power cut of a ring with `durability: Disk`, and how
    /// long loading the files takes.
    PowerCut(power_cut::PowerCutOptions),
    /// Compares the mode with leaders against the leaderless mode and an older release: throughput,
    /// CPU time and latency. Also measures a failover.
    Order(order::OrderOptions),
    /// Compares this engine with an older release: CPU time in RESP2 and RESP3, and write latency
    /// during vector searches.
    Protocols(protocols::ProtocolsOptions),
    /// Compares a ring with a plain Redis server: the throughput of a small query of the Search
    /// module, and write latency during those queries.
    Search(search::SearchOptions),
    /// Makes a leader's engine, store, disk or network twenty times slower, and measures how soon
    /// clients in other racks regain half of their throughput. Also counts the elections of a
    /// healthy ring under a saturating load.
    SlowLeader(slow_leader::SlowLeaderOptions),
    /// Compares the engine with nutcracker (twemproxy), a plain Redis server and Netflix's engine:
    /// CPU time, throughput, and memory with idle clients.
    Engine(engine::EngineOptions),
    /// Compares each kind of store with and without the engine, and memcached also behind
    /// nutcracker: throughput and CPU time.
    Stores(stores::StoresOptions),
    /// Compares two linked datacenters with a ring that has no remote datacenter: latency, CPU
    /// time, replication lag, catch-up speed, and how long a switchover delays writes.
    Datacenters(datacenters::DatacentersOptions),
    /// Compares the migration of a key range (resharding) with a plain `REPLICAOF`: its duration,
    /// how long it blocks the range, the latency of other writes, and the memory of the engines.
    Rescale(rescale::RescaleOptions),
    /// Compares backups and restores with `redis-cli --rdb`, a plain upload, and a store that
    /// starts from an RDB file.
    Snapshot(snapshot::SnapshotOptions),
    /// Compares writes with and without archiving for point-in-time recovery: throughput, CPU time,
    /// memory and archive lag. Also compares a replay of the archive with a plain Redis server.
    Archive(archive::ArchiveOptions),
    /// On Kubernetes: compares warm-ups with a plain `REPLICAOF`. Also measures how soon a dead
    /// node leaves the Service's endpoints, and the cost of a rolling restart.
    Operator(cluster::warm_up::OperatorOptions),
    /// On Kubernetes: measures the CPU time of a ring without clients.
    Idle,
    /// On Kubernetes: measures the operator's CPU time and memory with many rings.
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
