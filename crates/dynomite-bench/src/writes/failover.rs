//! Measures how long a write waits when its leader fails.

use std::thread;
use std::time::Instant;

use anyhow::Result;
use dynomite_rig::{Connection, Ring, Shape};
use rustix::process::Signal;

use super::servers::Settings;
use super::{Contender, IDLE_DELAY, RING, WritesBench};
use crate::candidate::Candidate;
use crate::page::table;
use crate::samples::Samples;

#[derive(Clone, Copy)]
struct Fault {
    label: &'static str,
    signal: Signal,
    follows_write: bool,
}

/// The failures that are measured. A frozen engine keeps its connections open, so its peers detect
/// that failure only by a timeout.
const FAULTS: [Fault; 3] = [
    Fault {
        label: "frozen after a write",
        signal: Signal::STOP,
        follows_write: true,
    },
    Fault {
        label: "frozen in an idle ring",
        signal: Signal::STOP,
        follows_write: false,
    },
    Fault {
        label: "killed after a write",
        signal: Signal::KILL,
        follows_write: true,
    },
];

/// The most rounds of this measurement. It has fewer rounds than the others, because each failover
/// needs a new ring.
const MOST_ROUNDS: u32 = 3;

pub(super) fn run(bench: &WritesBench<'_>) -> Result<()> {
    let (settings, mut pauses) = (Settings::of_readme(), Samples::new());
    for (row, fault) in FAULTS.into_iter().enumerate() {
        let start = |it: &Contender| {
            let ring = settings.ring(it, Shape::THREE_AT_QUORUM);
            let follower = Candidate::at_follower(it.name, &ring).requiring(settings.credentials());
            (it.name, ring, follower.client())
        };
        let contenders = (0..bench.rounds.min(MOST_ROUNDS)).flat_map(|_| &bench.engines);
        let rings: Vec<_> = contenders.map(start).collect();
        if !fault.follows_write {
            thread::sleep(IDLE_DELAY);
        }
        for (name, ring, mut follower) in rings {
            if fault.follows_write {
                follower.expect("SET before 1", "+OK");
            }
            pauses.add(
                row,
                name,
                measure_failover(&ring, follower, fault.signal) * 1e3,
            );
        }
    }
    let labels = FAULTS.map(|it| it.label);
    let rows = labels.iter().enumerate().map(|(row, label)| {
        format!(
            "{label} | {:.0}",
            pauses.median(row, RING, |it| *it).unwrap()
        )
    });
    bench.page.publish(
        "failover",
        &table(
            "failure of the leader's engine | latency of the next write, ms",
            rows,
        ),
    )?;
    bench.compare("ms of the next write", &labels, &pauses, |it| *it);
    Ok(())
}

/// Sends the signal to the leader's engine, and returns how many seconds the next write at a
/// follower takes.
pub fn measure_failover(ring: &Ring, mut follower: Connection, signal: Signal) -> f64 {
    let leader = ring.leader();
    let start = Instant::now();
    ring.end(leader, signal);
    follower.expect("INCR failover", ":1");
    start.elapsed().as_secs_f64()
}
