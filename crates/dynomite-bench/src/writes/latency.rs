//! Measures the write latency of the README's example ring at a steady rate, with and without
//! network latency between racks.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use dynomite_rig::{Connection, Shape};

use super::servers::{Servers, Settings};
use super::{KVROCKS, RING, WritesBench};
use crate::candidate::{Candidate, PRIMARY, RACK_LATENCY, WAITING_PRIMARY, rotated};
use crate::page::table;
use crate::samples::Percentiles;
use crate::uniform_load::{CONNECTIONS, Protocol, WAIT};

const FAR_RING: &str = "ring, 2 ms round trip between racks";

/// Writes per second while latency is measured.
const STEADY_RATE: u32 = 2000;
/// Writes per second when the racks have network latency between them. The rate is high enough that
/// writes overlap. It is low enough that the TCP proxies which add the latency do not saturate the
/// CPUs.
const FAR_RATE: u32 = 500;

/// The latency percentiles of each benchmarked setup, by its name.
type Latencies = BTreeMap<&'static str, Percentiles>;

pub(super) fn run(bench: &WritesBench<'_>) -> Result<()> {
    let settings = Settings::of_readme();
    let (near, far) = (near(bench, &settings), far(bench, &settings));
    let near_row = |name| Some((name, STEADY_RATE, *near.get(name)?));
    let rows = [RING, PRIMARY, WAITING_PRIMARY, KVROCKS]
        .into_iter()
        .filter_map(near_row);
    let rows = rows.chain([(FAR_RING, FAR_RATE, far[RING])]);
    bench.page.publish("latency", &latency_table("", rows))?;
    if bench.engines.len() > 1 {
        let rows = bench.engines.iter().filter_map(|it| near_row(it.name));
        println!("{}", latency_table("near racks", rows));
    }
    let rows = far.iter().map(|(name, it)| (*name, FAR_RATE, *it));
    println!("{}", latency_table("far racks", rows));
    Ok(())
}

fn latency_table(
    title: &str,
    latencies: impl Iterator<Item = (&'static str, u32, Percentiles)>,
) -> String {
    let rows = latencies.map(|(name, rate, it)| {
        format!(
            "{name} | {rate} | {:.1} | {:.1} | {:.1}",
            it.p50, it.p99, it.p999
        )
    });
    table(
        &format!("{title} | writes a second | p50, ms | p99, ms | p99.9, ms"),
        rows,
    )
}

/// Measures without added latency. Each measurement is three times as long as usual, because the
/// 99.9th percentile needs many writes.
fn near(bench: &WritesBench<'_>, settings: &Settings) -> Latencies {
    let servers = Servers::start(bench, settings);
    servers.check_primary(1, |primary| {
        let writes = write_through_pool(primary, 1000, Duration::from_millis(100)).len();
        assert_eq!(writes, 100);
        writes
    });
    let write = |it: &Candidate| write_through_pool(it, STEADY_RATE, 3 * bench.turn);
    latencies(bench.rounds, || servers.candidates(), write)
}

fn far(bench: &WritesBench<'_>, settings: &Settings) -> Latencies {
    let shape = Shape::THREE_AT_QUORUM.delayed(RACK_LATENCY);
    let rings: Vec<_> = bench
        .engines
        .iter()
        .map(|it| (it.name, settings.ring(it, shape)))
        .collect();
    let (own, classical) = (
        &rings[0].1,
        settings.ring(&bench.engines[0], shape.classical()),
    );
    let candidates = || {
        let followers = rings
            .iter()
            .map(|(name, ring)| Candidate::at_follower(name, ring));
        let all = followers.chain([
            Candidate::at_rack("classical ring", &classical, 0),
            Candidate::at_rack("ring, at the leader", own, own.leader()),
        ]);
        all.map(|it| it.requiring(settings.credentials())).collect()
    };
    latencies(bench.rounds, candidates, |it| {
        write_through_pool(it, FAR_RATE, bench.turn)
    })
}

/// Runs `write` on each setup in every round, and returns each setup's latency percentiles over all
/// rounds.
fn latencies(
    rounds: u32,
    candidates: impl Fn() -> Vec<Candidate>,
    write: impl Fn(&Candidate) -> Vec<Duration>,
) -> Latencies {
    // Write once without measuring, because the first writes page in code and allocate memory.
    for candidate in candidates() {
        write(&candidate);
    }
    let mut times = BTreeMap::<_, Vec<_>>::new();
    for round in 0..rounds {
        for it in rotated(candidates(), round) {
            times.entry(it.name).or_default().extend(write(&it));
        }
    }
    times
        .into_iter()
        .map(|(name, times)| (name, Percentiles::of(times)))
        .collect()
}

/// Writes at a fixed rate, and returns the latency of each write, counted from its scheduled time.
/// The writes go round robin over many connections, because `WAIT` blocks its connection.
fn write_through_pool(candidate: &Candidate, rate: u32, time: Duration) -> Vec<Duration> {
    /// The delay before the first write, in which all threads can start.
    const START_DELAY: Duration = Duration::from_millis(30);
    let (protocol, interval) = (candidate.protocol, Duration::from_secs(1) / rate);
    let mut clients: Vec<_> = (0..CONNECTIONS).map(|_| candidate.client()).collect();
    let (start, waits) = (
        Instant::now() + START_DELAY,
        protocol == Protocol::RedisWithWait,
    );
    let write_share = |client: &mut Connection, first: u32| {
        let counts = (first..).step_by(CONNECTIONS as usize);
        let latencies = counts.take_while(|it| interval * *it < time).map(|count| {
            let request =
                protocol.exchange("SET", count % 1000, 100).0 + if waits { WAIT } else { "" };
            let due = start + interval * count;
            thread::sleep(due.saturating_duration_since(Instant::now()));
            client.write(request).unwrap();
            let answers = client.answers(1 + usize::from(waits));
            assert!(
                matches!(&*answers, "+OK" | "+OK; :1" | "+OK; :2"),
                "{answers}"
            );
            due.elapsed()
        });
        latencies.collect::<Vec<_>>()
    };
    thread::scope(|scope| {
        let spawn = |(client, first)| scope.spawn(move || write_share(client, first));
        let threads: Vec<_> = clients.iter_mut().zip(0..).map(spawn).collect();
        threads
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    })
}
