//! Measures the overhead of archiving writes in a ring with real sidecars, and how fast the archive
//! is replayed.

mod commands;
mod replay;

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::value_parser;
use dynomite_rig::{Archive, Connection, Dir, NodeProcess, Programs, SidecarRing, usage};
use jiff::Timestamp;
use rustix::process::Pid;

use crate::candidate::rotated;
use crate::machine::circumstances;
use crate::page::table;
use crate::samples::Samples;
use crate::uniform_load::Workload;
use crate::{Common, programs};
use commands::Commands;

const WITH: &str = "with";
const WITHOUT: &str = "without";
const LOADS: [Workload; 3] = [
    Workload::new("SET", 100, 1),
    Workload::new("SET", 100, 16),
    Workload::new("SET", 4096, 1),
];
/// The interval between two requests for the sidecars' reports. Frequent requests would add to the
/// CPU time that is measured.
const REPORT_INTERVAL: Duration = Duration::from_millis(400);
/// How many bytes of recent writes each node keeps. This is the default for a volume of 10 GiB.
const BACKLOG_BYTES: u64 = 512 << 20;

/// The directory that stands in for object storage. It is in memory, because a real bucket would
/// not compete with the stores for their disk.
const BUCKETS: &str = "/dev/shm";

#[derive(clap::Args)]
pub struct ArchiveOptions {
    /// Seconds between two uploads, which is also the length of one measurement. The default is 10,
    /// or 1 with --quick.
    #[arg(long, value_parser = value_parser!(u32).range(1..=60))]
    interval: Option<u32>,
    /// The number of writes in the shorter of the two logs that are replayed. The default is
    /// 300000, or 20000 with --quick.
    #[arg(long, value_parser = value_parser!(u32).range(1..=2_000_000))]
    writes: Option<u32>,
}

struct Sample {
    /// Thousand writes a second.
    rate: f64,
    /// Microseconds of CPU time per write, summed over all processes of the ring.
    time: f64,
    /// The percentage of that CPU time that the sidecars use.
    share: f64,
    /// The highest peak memory of any sidecar, in MiB.
    memory: f64,
    lag: f64,
    gaps: usize,
}

pub fn run(options: &ArchiveOptions, common: &Common) -> Result<()> {
    let programs = programs::of_node(common)?;
    let (interval, writes, rounds) = if common.quick {
        (1, 20_000, 1)
    } else {
        (10, 300_000, 3)
    };
    let (interval, rounds) = (
        options.interval.unwrap_or(interval),
        common.rounds_or(rounds),
    );
    let (mut samples, mut rows) = (Samples::new(), Vec::new());
    for (row, load) in LOADS.into_iter().enumerate() {
        let commands = Commands::new(load);
        for name in (0..rounds).flat_map(|round| rotated(vec![WITH, WITHOUT], round)) {
            let sample = measure(&programs, &commands, interval, name == WITH);
            println!(
                "{load}, {name} the archive: {:.1} thousand a second",
                sample.rate
            );
            samples.add(row, name, sample);
        }
        let medians = |figure: fn(&Sample) -> f64| {
            [WITH, WITHOUT].map(|it| samples.median(row, it, figure).unwrap())
        };
        let cell = |figure| medians(figure).map(|it| format!("{it:.1}")).join(" / ");
        let (rates, memory) = (medians(|it| it.rate), medians(|it| it.memory));
        rows.push(format!(
            "{load} | {} | {:.2} | {} | {} | {:.0} | {:.1} | {}",
            cell(|it| it.rate),
            rates[0] / rates[1],
            cell(|it| it.time),
            cell(|it| it.share),
            memory[0] - memory[1],
            samples.of_row(row).map(|it| it.lag).fold(0.0, f64::max),
            samples.of_row(row).map(|it| it.gaps).sum::<usize>(),
        ));
    }
    let head = "with / without the archive | thousand writes a second | ratio | µs of CPU time per write | \
        % of that in sidecars | extra peak MiB in a sidecar | highest lag, s | gaps";
    let section = format!(
        "{}\n{} Medians of {rounds} rounds.\n",
        table(head, rows),
        circumstances()
    );
    let replays = replay::measure(&programs, options.writes.unwrap_or(writes), rounds);
    println!("\n{section}\n{replays}");
    Ok(())
}

fn start_ring(programs: &Programs) -> SidecarRing {
    SidecarRing::start(programs.clone(), 1, |it| {
        it.log.backlog_bytes = Some(BACKLOG_BYTES);
        // Use a long timeout, so that the health check does not mistake a store under full load for
        // a hung store.
        it.health.timeout_ms = 5000;
    })
}

/// Measures one load, with or without archiving. It starts a new ring, because the peak memory of a
/// reused process would include earlier measurements.
fn measure(programs: &Programs, commands: &Commands, interval: u32, archives: bool) -> Sample {
    let mut ring = start_ring(programs);
    let archive =
        archives.then(|| Archive::start_in(Dir::fresh_in(Path::new(BUCKETS)), &mut ring, interval));
    let follower = ring.nodes().find(|it| !ring.leads(*it)).unwrap();
    let address = ring.node(follower).site().clients();
    let [sidecars, stores, engines] =
        NodeProcess::ALL.map(|process| [0, 1, 2].map(|it| ring.pid(it, process)));
    let used = |all: &[Pid]| {
        all.iter()
            .copied()
            .map(usage::processor_seconds_ever)
            .sum::<f64>()
    };
    let servers = [stores, engines].concat();
    let before = (used(&sidecars), used(&servers));
    let write_for = |time: Duration| {
        let began = Instant::now();
        let writes = f64::from(commands.send(
            || Connection::to(address).unwrap(),
            |_| began.elapsed() >= time,
        ));
        (writes, writes / began.elapsed().as_secs_f64() / 1e3)
    };
    let mut lag = 0.0;
    let mut note_lag = |ring: &SidecarRing| {
        let until = Archive::end(ring, 0)?.until;
        lag = Timestamp::now()
            .duration_since(until)
            .as_secs_f64()
            .max(lag);
        Some(until)
    };
    let time = Duration::from_secs(interval.into());
    let [(first_writes, _), (writes, rate)] = thread::scope(|scope| {
        // Run a short load first, only to warm the processes up. Measure the rate of the second
        // load, which spans one full upload interval.
        let load = scope.spawn(|| [time / 5, time].map(write_for));
        ring.wait_until("the load ends", |ring| {
            note_lag(ring);
            thread::sleep(REPORT_INTERVAL);
            load.is_finished()
        });
        load.join().unwrap()
    });
    let (end, of_servers) = (Timestamp::now(), used(&servers) - before.1);
    // Wait for the pending uploads before reading the sidecars' CPU time, because they are part of
    // the load's cost.
    ring.wait_until("all writes are archived", |ring| {
        let is_archived = !archives || note_lag(ring) >= Some(end);
        thread::sleep(REPORT_INTERVAL);
        is_archived
    });
    let of_sidecars = used(&sidecars) - before.0;
    let sample = Sample {
        rate,
        time: (of_servers + of_sidecars) * 1e6 / (first_writes + writes),
        share: of_sidecars * 100.0 / (of_servers + of_sidecars),
        memory: sidecars.map(peak_mebibytes).into_iter().fold(0.0, f64::max),
        lag,
        gaps: archive.as_ref().map_or(0, |it| it.heads().len() - 1),
    };
    // Stop the ring first, because a running sidecar would write to the bucket while the bucket is
    // removed.
    drop(ring);
    sample
}

/// The peak resident memory of a process, including the pages of its code. Returns 0 if the process
/// has exited.
fn peak_mebibytes(process: Pid) -> f64 {
    let peak = usage::try_kibibytes(process, "VmHWM").unwrap_or(0);
    f64::from(u32::try_from(peak).unwrap()) / 1024.0
}
