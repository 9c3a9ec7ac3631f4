//! Checks that a slow leader hands over its leadership, and that a healthy leader under full load
//! keeps it.

mod slowdown;

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use dynomite_rig::{Dir, Reply, Ring, Shape, StopOnDrop};

use self::slowdown::Slowdown;
use crate::page::table;
use crate::{Common, programs};

/// The time limit in seconds for clients to regain half of their normal throughput after their
/// leader becomes slow.
const RECOVERY_THRESHOLD_SECONDS: f64 = 15.0;

#[derive(clap::Args)]
pub struct SlowLeaderOptions {
    /// For how many seconds each leader stays slow.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    slow_seconds: u32,
    /// For how many seconds the healthy ring is saturated.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..))]
    load_seconds: u32,
}

pub fn run(options: &SlowLeaderOptions, common: &Common) -> Result<()> {
    let (engine, store) = (programs::engine(common)?, programs::default_store()?);
    let (dir, mut rows, mut is_in_time) = (Dir::fresh(), Vec::new(), true);
    for slowdown in Slowdown::ALL {
        let ring = slowdown.ring(&engine, &store, &dir)?;
        let (row, recovery) = slow_down(&ring, slowdown, options.slow_seconds);
        is_in_time &= recovery.is_some_and(|it| it <= RECOVERY_THRESHOLD_SECONDS);
        rows.push(row);
    }

    let ring = Ring::start(&engine, &store, Shape::THREE_AT_QUORUM.on_volumes());
    // Wait until the first rack leads, because it is the preferred leader and its takeover must not
    // count as an election under load.
    dynomite_rig::eventually("the first rack leads", || ring.leader() == 0);
    let (before, seconds) = (term(&ring), options.load_seconds);
    let rate = under_load(&ring, &ring.racks().repeat(16), 16, |it| it.rate(seconds));
    let elections = term(&ring) - before;

    let head = "the leader's | writes a second before | at worst | at the end | half of the rate after | elections";
    let section = format!(
        "{}\nA healthy ring has {elections} elections while 48 clients saturate it for {seconds} s, \
         with {rate:.0} pipelined writes a second.\n",
        table(head, rows)
    );
    println!("\n{section}");
    ensure!(
        is_in_time,
        "a slow leader has held up its clients for more than {RECOVERY_THRESHOLD_SECONDS} s"
    );
    ensure!(elections == 0, "the load has caused an election");
    Ok(())
}

/// Slows the leader down under load. Returns the row for the result table, and the seconds until
/// the clients in the other racks had regained half of their write rate.
fn slow_down(ring: &Ring, slowdown: Slowdown, seconds: u32) -> (String, Option<f64>) {
    let (leader, before) = (ring.leader(), term(ring));
    let (usual, rates) = under_load(ring, &ring.racks_without(leader).repeat(2), 1, |writes| {
        let (usual, stop, start) = (writes.rate(3), AtomicBool::new(false), Instant::now());
        thread::scope(|scope| {
            let _stop = StopOnDrop(&stop);
            scope.spawn(|| slowdown.apply(ring, leader, &stop));
            let rates = (0..seconds).map(|_| (writes.rate(1), start.elapsed().as_secs_f64()));
            (usual, rates.collect::<Vec<_>>())
        })
    });
    // Require three good seconds in a row, because one good second may be luck.
    let is_good = |three: &&[(f64, f64)]| three.iter().all(|(rate, _)| *rate >= usual / 2.0);
    let recovery = rates.windows(3).find(is_good).map(|it| it[0].1);
    let row = format!(
        "{} | {usual:.0} | {:.0} | {:.0} | {} | {}",
        slowdown.description(),
        rates.iter().map(|it| it.0).fold(usual, f64::min),
        rates[rates.len() - 1].0,
        recovery.map_or("never".to_owned(), |it| format!("{it:.0} s")),
        term(ring) - before
    );
    (row, recovery)
}

fn term(ring: &Ring) -> u64 {
    ring.node(ring.leader()).metric("order_term").unwrap()
}

#[derive(Default)]
struct Acknowledged(AtomicU32);

impl Acknowledged {
    /// Measures the writes per second over the next `seconds` seconds.
    fn rate(&self, seconds: u32) -> f64 {
        let start = Instant::now();
        self.0.store(0, Ordering::Relaxed);
        thread::sleep(Duration::from_secs(seconds.into()));
        f64::from(self.0.load(Ordering::Relaxed)) / start.elapsed().as_secs_f64()
    }
}

/// Runs `measure` while a client at each of these racks writes as fast as it can.
fn under_load<T>(
    ring: &Ring,
    racks: &[usize],
    pipeline: u16,
    measure: impl FnOnce(&Acknowledged) -> T,
) -> T {
    let (writes, stop) = (&Acknowledged::default(), &AtomicBool::new(false));
    thread::scope(|scope| {
        let _stop = StopOnDrop(stop);
        for (number, rack) in racks.iter().enumerate() {
            let mut client = ring.client(*rack);
            scope.spawn(move || {
                let (key, value) = (format!("key:{number}"), "x".repeat(100));
                let request = ["SET", &key, &value];
                let requests = vec![&request[..]; pipeline.into()];
                while !stop.load(Ordering::Relaxed) {
                    for reply in client.pipeline(&requests).unwrap() {
                        assert_eq!(reply, Reply::of("OK"));
                    }
                    writes.0.fetch_add(pipeline.into(), Ordering::Relaxed);
                }
            });
        }
        measure(writes)
    })
}
