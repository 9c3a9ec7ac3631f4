//! A replay against a bare store that gets the same commands.

use std::thread;
use std::time::{Duration, Instant};

use dynomite_rig::{Archive, Dir, Programs, Scratch, Store};
use jiff::Timestamp;

use super::commands::Commands;
use super::{peak_mebibytes, start_ring};
use crate::page::table;
use crate::samples::median;
use crate::uniform_load::Workload;

/// The table for a log of so many writes, and for ten times that log.
pub fn measure(programs: &Programs, writes: u32, rounds: u32) -> String {
    let mut ring = start_ring(programs);
    let archive = Archive::start(&mut ring, 1);
    let (bases, _) = archive.back_up(&mut ring);
    let commands = Commands::new(Workload::new("SET", 100, 16));
    // Like `redis-cli --pipe`, these pipelines never let the store wait.
    let in_bulk = Commands::new(Workload::new("SET", 100, 500).over(4));
    let (mut rows, mut total) = (Vec::new(), 0);
    for more in [writes, 9 * writes] {
        total += commands.send(|| ring.client(0), |sent| sent >= more);
        let time = Timestamp::now();
        Archive::wait_for(&mut ring, time);
        let round = |_| {
            let scratch = Scratch::start(programs);
            let (rate, of_store) = with_peak_of_store(&scratch, || {
                rate_of(|| {
                    archive.derive(&ring, &scratch, &bases[0], time);
                    total
                })
            });
            let dir = Dir::fresh();
            let store = Store::start(&programs.store, &dir, "bare");
            let bare = rate_of(|| in_bulk.send(|| store.client(), |sent| sent >= total));
            [rate, bare, peak_mebibytes(scratch.sidecar()), of_store]
        };
        let samples: Vec<_> = (0..rounds).map(round).collect();
        let [rate, bare, sidecar, store] =
            std::array::from_fn(|at| median(samples.iter().map(|it| it[at])));
        rows.push(format!(
            "{total} | {rate:.0} / {bare:.0} | {:.2} | {sidecar:.0} / {store:.0}",
            rate / bare
        ));
    }
    table(
        "writes in the log | thousand a second, replay / bare store | ratio | peak MiB, sidecar / store",
        rows,
    )
}

/// Thousand writes a second. The work returns its number of writes.
fn rate_of(work: impl FnOnce() -> u32) -> f64 {
    let began = Instant::now();
    f64::from(work()) / began.elapsed().as_secs_f64() / 1e3
}

/// The store ends with the replay, so its memory must be read meanwhile.
fn with_peak_of_store(scratch: &Scratch, replay: impl FnOnce() -> f64 + Send) -> (f64, f64) {
    thread::scope(|scope| {
        let (replay, mut peak) = (scope.spawn(replay), 0.0);
        while !replay.is_finished() {
            peak = scratch.store().map_or(0.0, peak_mebibytes).max(peak);
            thread::sleep(Duration::from_millis(20));
        }
        (replay.join().unwrap(), peak)
    })
}
