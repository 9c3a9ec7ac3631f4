//! Detects a hung sidecar, for the supervisor process that restarts it. A hung sidecar must be told
//! from a slow sidecar, although both miss their heartbeat.
//!
//! | the unresponsive sidecar | counts as hung |
//! |---|---|
//! | sleeps, or is stopped | after [`MISSED_CHECKS_THRESHOLD`] checks, and twice as many after each kill |
//! | waits for a disk, or is starting | after [`MAX_MISSED_CHECKS`] checks |
//! | runs, or waits for a CPU | after it has used [`CPU_TIME_THRESHOLD`] of CPU time |
//!
//! The limits count checks instead of elapsed time. If the whole machine freezes, the checks stop
//! along with the heartbeats, so the sidecar is not blamed.

use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use dynomite_protocol::store::main_thread::{ThreadSample, process_stat_path};
use tokio::sync::oneshot;

use super::thread_stat::stat_field;

/// Time from a heartbeat request to the first check for the reply. That check also sends the next
/// request.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between further checks while a heartbeat is overdue.
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How many heartbeat checks a sleeping sidecar may miss before it counts as hung. These checks
/// plus a restart take less time than a probe's timeout.
pub(super) const MISSED_CHECKS_THRESHOLD: u32 = 8;
pub(super) const MAX_MISSED_CHECKS: u32 = 300;
/// Each kill of a hung sidecar doubles the number of checks that the next sidecar may miss. That
/// number is reset after this many heartbeats, which take a minute.
const STEADY_BEATS: u32 = 300;
/// A sidecar that uses this much CPU time without a heartbeat counts as being in an endless loop.
/// No normal step of a sidecar needs this much.
const CPU_TIME_THRESHOLD: Duration = Duration::from_secs(3);

/// What the sidecar's process is doing while it misses its heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Activity {
    /// Running, or waiting for a CPU. Holds the CPU time that the sidecar has used since it
    /// started.
    Runnable(Duration),
    AwaitsDisk,
    Idle,
}

impl Activity {
    /// Reads the activity of a process from `/proc`. Looks at all threads, because the main thread
    /// may be waiting for a lock that a CPU-starved thread holds.
    fn of(pid: i32) -> Option<Self> {
        let mut activity = Self::Idle;
        for thread in fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten() {
            let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            match stat_field(&stat, 0) {
                Some("R") => {
                    let all = ThreadSample::parse(&fs::read(process_stat_path(pid)).ok()?)?;
                    return Some(Self::Runnable(all.processor_time()));
                }
                Some("D") => activity = Self::AwaitsDisk,
                // Treat a stopped thread as a stopped process, because a stop signal applies to all
                // threads. Another thread may still be waiting for the disk.
                Some("T") => return Some(Self::Idle),
                _ => {}
            }
        }
        Some(activity)
    }
}

/// What the checks since the last heartbeat have found.
#[derive(Default)]
struct Silence {
    idle: u32,
    awaiting_disk: u32,
    first_processor_time: Option<Duration>,
}

/// Monitors the heartbeat of one sidecar process.
pub(super) struct Heartbeat {
    allowed_misses: u32,
    beats: u32,
    silence: Silence,
}

impl Heartbeat {
    pub(super) fn new(allowed_misses: u32) -> Self {
        Self {
            allowed_misses,
            beats: 0,
            silence: Silence::default(),
        }
    }

    /// Starts a thread that checks the sidecar's heartbeat. If the sidecar hangs, the returned
    /// receiver gets the number of checks that the restarted sidecar may miss. A sleeping thread is
    /// used because it wakes half as often as a timer of the async runtime.
    pub(super) fn watch(
        mut self,
        mut stream: UnixStream,
        pid: i32,
    ) -> io::Result<oneshot::Receiver<u32>> {
        let (report, hung) = oneshot::channel();
        std::thread::Builder::new().spawn(move || {
            while !report.is_closed() {
                let mut beats = [0; MAX_MISSED_CHECKS as usize];
                let has_beaten = stream.read(&mut beats).is_ok_and(|read| read > 0);
                if has_beaten {
                    self.beat();
                } else if self.miss(Activity::of(pid).unwrap_or(Activity::Idle)) {
                    break;
                }
                // Request the next heartbeat only after the check. The request wakes the sidecar,
                // which would then look runnable. Ignore a full socket, because the sidecar then
                // has enough requests to read.
                let _ = stream.write(&[0]);
                std::thread::sleep(if has_beaten {
                    HEARTBEAT_INTERVAL
                } else {
                    RECHECK_INTERVAL
                });
            }
            // Ignore an error, which only means that the sidecar has already exited.
            let _ = report.send(self.next_allowed_misses());
        })?;
        Ok(hung)
    }

    fn beat(&mut self) {
        self.silence = Silence::default();
        self.beats = self.beats.saturating_add(1);
        if self.beats >= STEADY_BEATS {
            self.allowed_misses = MISSED_CHECKS_THRESHOLD;
        }
    }

    /// Counts a check that found no heartbeat, and returns whether the sidecar is hung.
    fn miss(&mut self, activity: Activity) -> bool {
        let silence = &mut self.silence;
        match activity {
            Activity::Runnable(used) => {
                used >= *silence.first_processor_time.get_or_insert(used) + CPU_TIME_THRESHOLD
            }
            Activity::AwaitsDisk => {
                silence.awaiting_disk += 1;
                silence.awaiting_disk >= MAX_MISSED_CHECKS
            }
            Activity::Idle => {
                silence.idle += 1;
                let limit = if self.beats == 0 {
                    MAX_MISSED_CHECKS
                } else {
                    self.allowed_misses
                };
                silence.idle >= limit
            }
        }
    }

    fn next_allowed_misses(&self) -> u32 {
        (2 * self.allowed_misses).min(MAX_MISSED_CHECKS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates an hour without heartbeats. Returns the number of the first check that finds the
    /// sidecar hung, if any.
    fn hung_at(heartbeat: &mut Heartbeat, activity: impl Fn(u32) -> Activity) -> Option<u32> {
        (1..36_000).find(|check| heartbeat.miss(activity(*check)))
    }

    #[test]
    fn a_starved_sidecar_is_spared_and_a_hung_sidecar_is_not() {
        let mut heartbeat = Heartbeat::new(MISSED_CHECKS_THRESHOLD);
        let starting = hung_at(&mut heartbeat, |_| Activity::Idle);
        assert_eq!(starting, Some(MAX_MISSED_CHECKS));
        let mut after_beat = |activity: fn(u32) -> Activity| {
            heartbeat.beat();
            hung_at(&mut heartbeat, activity)
        };
        assert_eq!(
            after_beat(|_| Activity::Idle),
            Some(MISSED_CHECKS_THRESHOLD)
        );
        assert_eq!(
            after_beat(|_| Activity::AwaitsDisk),
            Some(MAX_MISSED_CHECKS)
        );
        assert_eq!(
            after_beat(|check| Activity::Runnable(RECHECK_INTERVAL * check)),
            Some(31)
        );
        assert_eq!(
            after_beat(|_| Activity::Runnable(Duration::from_hours(1))),
            None
        );
    }

    #[test]
    fn patience_grows_with_each_kill_until_a_sidecar_is_steady() {
        let mut heartbeat = Heartbeat::new(MISSED_CHECKS_THRESHOLD);
        for expected in [8, 16, 32, 64, 128, 256, 300, 300] {
            heartbeat.beat();
            assert_eq!(hung_at(&mut heartbeat, |_| Activity::Idle), Some(expected));
            heartbeat = Heartbeat::new(heartbeat.next_allowed_misses());
        }
        for _ in 0..STEADY_BEATS {
            heartbeat.beat();
        }
        assert_eq!(
            hung_at(&mut heartbeat, |_| Activity::Idle),
            Some(MISSED_CHECKS_THRESHOLD)
        );
    }

    #[test]
    fn a_process_is_runnable_if_any_of_its_threads_is() {
        let pid = i32::try_from(std::process::id()).unwrap();
        let seen = std::thread::spawn(move || Activity::of(pid))
            .join()
            .unwrap();
        assert!(matches!(seen, Some(Activity::Runnable(_))), "{seen:?}");
    }
}
