//! Detects whether a container's program is short of CPU time or memory.
//!
//! Only the launcher (the supervisor process in that container) can see the program and its cgroup.
//! So the launcher writes the result to a file for the sidecar. The CPU wait times come from
//! `/proc`, because cgroup v1 has no pressure statistics.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use dynomite_lifecycle::{Container, Event, Shortage};
use tokio::sync::mpsc;
use tokio::time::{Interval, MissedTickBehavior};

use super::cgroup::CgroupCounters;
use super::messages::encode;
use super::thread_stat::{serving_thread, stat_field};
use crate::rhythm;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// A program with more major page faults per second than this is thrashing.
const FAULTS_PER_SECOND: u64 = 50;
/// Throttling by `memory.high` counts as a shortage only if the program was stalled for more than
/// this fraction (1/4) of the time. A container that merely drops its page cache reaches
/// `memory.high` too, but hardly stalls.
const THROTTLED_SHARE: u32 = 4;
/// The index of the major page faults in a `stat` file, counted from the field after the program's
/// name.
const MAJOR_FAULTS: usize = 9;

#[derive(Clone, Copy, Debug, Default)]
struct Reading {
    /// How long the thread that serves requests was runnable but waiting for a CPU.
    waited: Duration,
    major_faults: u64,
    cgroup: CgroupCounters,
}

impl Reading {
    fn of(pid: i32) -> Option<Self> {
        let stat = serving_thread(pid);
        let schedule = fs::read_to_string(stat.with_file_name("schedstat")).ok()?;
        let stat = fs::read_to_string(stat).ok()?;
        Some(Self {
            waited: Duration::from_nanos(schedule.split(' ').nth(1)?.parse().ok()?),
            major_faults: stat_field(&stat, MAJOR_FAULTS)?.parse().ok()?,
            cgroup: CgroupCounters::read(),
        })
    }

    fn shortage_since(self, earlier: Self, age: Duration) -> Option<Shortage> {
        let growth = |of: fn(Self) -> u64| of(self).saturating_sub(of(earlier));
        let waited = self.waited.saturating_sub(earlier.waited);
        let thrashes = growth(|it| it.major_faults) > FAULTS_PER_SECOND * age.as_secs();
        let stalled = Duration::from_micros(growth(|it| it.cgroup.memory_stall));
        let is_held_back =
            growth(|it| it.cgroup.memory_throttles) > 0 && stalled > age / THROTTLED_SHARE;
        if thrashes || is_held_back || growth(|it| it.cgroup.memory_kills) > 0 {
            Some(Shortage::Memory)
        } else if waited < age / 2 {
            None
        } else if growth(|it| it.cgroup.throttled_periods) > growth(|it| it.cgroup.periods) / 2 {
            Some(Shortage::Throttled)
        } else if waited < age * 9 / 10 {
            Some(Shortage::Contended)
        } else {
            Some(Shortage::Starved)
        }
    }
}

/// Measures whether the program in this container is short of CPU time or memory.
pub(super) struct ShortageMeter {
    file: PathBuf,
    last: Option<(Reading, Instant)>,
    /// The container's count of OOM kills before the program started.
    memory_kills: u64,
}

impl ShortageMeter {
    pub(super) fn new(sockets: &Path, name: &str) -> Self {
        Self {
            file: path(sockets, name),
            last: None,
            memory_kills: CgroupCounters::read().memory_kills,
        }
    }

    /// The timer for [`Self::publish`]. If this process was starved of CPU, the timer does not make
    /// up the missed ticks.
    pub(super) fn timer() -> Interval {
        let mut timer = tokio::time::interval(SAMPLE_INTERVAL);
        timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        timer
    }

    /// Checks whether the program was short of CPU time or memory since the last call. Writes the
    /// result to the file that the sidecar reads.
    pub(super) fn publish(&mut self, pid: Option<i32>) {
        let reading = pid.and_then(Reading::of);
        let last = std::mem::replace(&mut self.last, reading.map(|it| (it, Instant::now())));
        let pair = reading.zip(last);
        let found = pair.and_then(|(now, (earlier, at))| now.shortage_since(earlier, at.elapsed()));
        if found != read(&self.file)
            && let Err(error) = fs::write(&self.file, encode(&found))
        {
            tracing::warn!(%error, "cannot publish the program's CPU or memory shortage");
        }
    }

    /// Call this when the program has exited. Returns whether a process of the container was
    /// OOM-killed while the program ran.
    pub(super) fn end_run(&mut self) -> bool {
        self.last = None;
        let kills = CgroupCounters::read().memory_kills;
        std::mem::replace(&mut self.memory_kills, kills) < kills
    }
}

fn path(sockets: &Path, name: &str) -> PathBuf {
    sockets.join(format!("{name}.shortage"))
}

fn read(file: &Path) -> Option<Shortage> {
    serde_json::from_slice(&fs::read(file).ok()?).ok()?
}

/// Polls the files in which the containers report a shortage of CPU or memory. Forwards each
/// shortage to the sidecar's main loop, until that loop exits.
pub async fn attend(sockets: PathBuf, events: mpsc::Sender<Event>) {
    while !events.is_closed() {
        for container in Container::ALL {
            if let Some(shortage) = read(&path(&sockets, container.name())) {
                // Ignore a failed send. It means that the main loop has exited, and this loop then
                // ends too.
                let _ = events.send(Event::Shortage(container, shortage)).await;
            }
        }
        rhythm::wait(SAMPLE_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_is_named_by_its_cause() {
        for (waited_ms, throttled_periods, major_faults, memory_kills, expected) in [
            (2000, 50, 100, 0, None),
            (3000, 5, 0, 0, Some(Shortage::Contended)),
            (4800, 0, 0, 0, Some(Shortage::Starved)),
            (4800, 45, 0, 0, Some(Shortage::Throttled)),
            (0, 0, 900, 0, Some(Shortage::Memory)),
            (0, 0, 0, 1, Some(Shortage::Memory)),
        ] {
            let reading = Reading {
                waited: Duration::from_millis(waited_ms),
                major_faults,
                cgroup: CgroupCounters {
                    memory_kills,
                    periods: 50,
                    throttled_periods,
                    ..CgroupCounters::default()
                },
            };
            let found = reading.shortage_since(Reading::default(), SAMPLE_INTERVAL);
            assert_eq!(found, expected, "{reading:?}");
        }
    }

    #[test]
    fn a_store_that_memory_high_holds_back_lacks_memory() {
        for (memory_stall, expected) in [(50_000, None), (4_000_000, Some(Shortage::Memory))] {
            let mut reading = Reading::default();
            (reading.cgroup.memory_throttles, reading.cgroup.memory_stall) = (90, memory_stall);
            let found = reading.shortage_since(Reading::default(), SAMPLE_INTERVAL);
            assert_eq!(found, expected);
        }
    }

    #[tokio::test]
    async fn a_shortage_reaches_the_driver_and_the_next_launcher_withdraws_it() {
        let sockets = tempfile::tempdir().unwrap();
        let mut meter = ShortageMeter::new(sockets.path(), "dynomite");
        fs::write(&meter.file, encode(&Some(Shortage::Starved))).unwrap();
        let (sender, mut events) = mpsc::channel(1);
        tokio::spawn(attend(sockets.path().to_owned(), sender));
        let expected = Event::Shortage(Container::Engine, Shortage::Starved);
        assert_eq!(events.recv().await, Some(expected));
        meter.publish(None);
        assert_eq!(read(&meter.file), None);
    }
}
