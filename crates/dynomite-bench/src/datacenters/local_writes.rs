//! Measures *local writes*, which a datacenter other than the home acknowledges itself and sends to
//! the home later. The baseline is a ring that has no remote datacenter.

use std::thread;
use std::time::{Duration, Instant};

use dynomite_protocol::home::LocalWriteFacts;
use dynomite_rig::{Datacenters, Load, Ring, Writes, burst, eventually};

use super::{DatacentersBench, WriteFigures};
use crate::page::table;
use crate::samples::median;

const KINDS: [(&str, Writes); 3] = [
    ("SET", Writes::Sets),
    ("INCR", Writes::Increments { keys: 1000 }),
    ("EXPIRE", Writes::Extensions),
];
const TURNS: usize = 3;
/// How many bytes of local writes may wait to reach the home. It is large enough for the whole
/// network partition, at any write rate.
const JOURNAL_BYTES: u64 = 1 << 30;

/// The measurements of one kind of write. In each pair, the first value is for a ring without a
/// remote datacenter, and the second is for local writes.
#[derive(Default)]
struct Row {
    turns: Vec<[WriteFigures; 2]>,
    /// The writes per second in each burst.
    bursts: Vec<[f64; 2]>,
}

/// The result tables for one write rate.
pub struct Tables {
    pub summary: String,
    pub details: String,
}

pub fn measure(bench: &DatacentersBench, rate: u32, time: Duration) -> Tables {
    let (mut rows, mut equal_after) = (<[[Row; 2]; 3]>::default(), Duration::ZERO);
    for _ in 0..bench.rounds {
        let (single, both) = (bench.single(), bench.both(Some(JOURNAL_BYTES)));
        bench.reserve_for(&both.following);
        equal_after = equal_after.max(time_until_equal(&both, rate, time));
        let deliver = || wait_for_all(&both.following, "no write is pending", |it| it.pending == 0);
        // Measure the two rings alternately, because a machine's speed changes within seconds. Call
        // `rest` after each load to wait for its pending work, so that this work does not slow down
        // the next load.
        let mut each_kind = |column: usize, rest: &dyn Fn()| {
            for ((_, writes), row) in KINDS.into_iter().zip(&mut rows) {
                let rings = [&single, &both.following];
                for _ in 0..TURNS {
                    let steady =
                        |ring| super::measure(ring, ring, rate, writes, |_| thread::sleep(time));
                    row[column].turns.push(rings.map(steady));
                    rest();
                }
                row[column]
                    .bursts
                    .push(rings.map(|it| burst(it, writes, rate)));
                rest();
            }
        };
        each_kind(0, &deliver);
        both.cut();
        each_kind(1, &|| ());
        both.mend();
        deliver();
        both.wait_until_equal();
    }
    let lines = KINDS
        .iter()
        .zip(&rows)
        .flat_map(|((command, _), [linked, cut])| {
            [
                format!("`{command}` | {}", linked.cells()),
                format!("`{command}` in a partition | {}", cut.cells()),
            ]
        });
    let head = "a write | p50, ms | ratio of the p50 | p99, ms | µs of CPU time in its ring | thousand writes a second in a burst";
    let details = format!(
        "At {rate} writes a second, without other regions / with local writes:\n\n{}\n\
         A key that both sides write is equal {} ms after the writes stop, in the slowest round.\n",
        table(head, lines),
        equal_after.as_millis()
    );
    let lines = KINDS
        .iter()
        .zip(&rows)
        .map(|((command, _), [linked, cut])| {
            let [alone, local] = linked.medians(|it| it.latency.p50);
            let [_, cut] = cut.medians(|it| it.latency.p50);
            format!("`{command}` | {alone:.1} | {local:.1} | {cut:.1}")
        });
    let head = format!(
        "p50 in ms at {rate} writes a second | without other regions | local write | local write in a partition"
    );
    Tables {
        summary: table(&head, lines),
        details,
    }
}

impl Row {
    fn medians(&self, figure: fn(&WriteFigures) -> f64) -> [f64; 2] {
        [0, 1].map(|ring| median(self.turns.iter().map(|it| figure(&it[ring]))))
    }

    fn cells(&self) -> String {
        let cell = |digits: usize, figure: fn(&WriteFigures) -> f64| {
            let [alone, local] = self.medians(figure);
            format!("{alone:.digits$} / {local:.digits$}")
        };
        let [alone, local] = [0, 1].map(|ring| median(self.bursts.iter().map(|it| it[ring])) / 1e3);
        let ratio = median(
            self.turns
                .iter()
                .map(|[alone, local]| local.latency.p50 / alone.latency.p50),
        );
        let (p50, p99) = (cell(2, |it| it.latency.p50), cell(1, |it| it.latency.p99));
        format!(
            "{p50} | {ratio:.2} | {p99} | {} | {alone:.0} / {local:.0}",
            cell(0, |it| it.processor)
        )
    }
}

pub fn wait_for_all(ring: &Ring, what: &str, holds: impl Fn(LocalWriteFacts) -> bool) {
    let facts = |rack| ring.facts(rack).home?.local_writes;
    eventually(what, || {
        ring.racks()
            .into_iter()
            .all(|rack| facts(rack).is_some_and(&holds))
    });
}

fn time_until_equal(both: &Datacenters, rate: u32, time: Duration) -> Duration {
    let (rings, writes) = (
        [&both.home, &both.following],
        Writes::Increments { keys: 1 },
    );
    let loads = rings.map(|it| Load::of(it, rate / 2, writes));
    thread::sleep(time);
    let stop = Instant::now();
    let count: usize = loads.map(|it| it.finish().len()).iter().sum();
    eventually("every store has counted each increment once", || {
        let mut counts = rings
            .iter()
            .flat_map(|it| it.ask_stores(&["GET", &writes.key(0)]));
        counts.all(|it| it.text() == count.to_string())
    });
    stop.elapsed()
}
