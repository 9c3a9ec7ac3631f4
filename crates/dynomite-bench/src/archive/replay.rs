//! Compares how fast archived writes are replayed with how fast a plain Redis server executes the
//! same commands.

use std::thread;
use std::time::{Duration, Instant};

use dynomite_rig::{Archive, Dir, Programs, Scratch, Store};
use jiff::Timestamp;

use super::commands::Commands;
use super::{peak_mebibytes, start_ring};
use crate::page::table;
use crate::samples::median;
use crate::uniform_load::Workload;

/// Returns a table with two rows: for a log of `writes` writes, and for a log ten times as long.
pub fn measure(programs: &Programs, writes: u32, rounds: u32) -> String {
    let mut ring = start_ring(programs);
    let archive = Archive::start(&mut ring, 1);
    let (bases, _) = archive.back_up(&mut ring);
    let commands = Commands::new(Workload::new("SET", 100, 16));
    // Send the plain store very deep pipelines, like `redis-cli --pipe`, so that it is never idle.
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

/// Runs `work`, which returns its number of writes, and returns the rate in thousands of writes a
/// second.
fn rate_of(work: impl FnOnce() -> u32) -> f64 {
    let began = Instant::now();
    f64::from(work()) / began.elapsed().as_secs_f64() / 1e3
}

/// Returns the result of `replay` and the peak memory of the store. The store exits when the replay
/// ends, so its memory is polled during the replay.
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
