//! Distinguishes a hung sidecar from a slow sidecar. Both miss their heartbeat.
//!
//! | the unresponsive sidecar | counts as hung |
//! |---|---|
//! | sleeps, or is stopped | after [`PATIENCE`] checks, and twice as many after each kill |
//! | waits for a disk, or is starting | after [`LONGEST_PATIENCE`] checks |
//! | runs, or waits for a CPU | after it has used [`PROCESSOR_LIMIT`] of CPU time |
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
pub(super) const BEAT: Duration = Duration::from_millis(200);
/// Interval between further checks while a heartbeat is overdue.
const RECHECK: Duration = Duration::from_millis(100);

/// How many checks an idle sidecar may miss. These checks plus a restart take less time than a
/// probe's timeout.
pub(super) const PATIENCE: u32 = 8;
pub(super) const LONGEST_PATIENCE: u32 = 300;
/// After this many heartbeats, which take a minute, the limit that earlier kills have raised is
/// reset.
const STEADY_BEATS: u32 = 300;
/// No step of a sidecar needs this much CPU time, so a sidecar that uses it without a heartbeat is
/// in an endless loop.
const PROCESSOR_LIMIT: Duration = Duration::from_secs(3);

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
    /// Looks at all threads, because the main thread may be waiting for a lock that a CPU-starved
    /// thread holds.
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
                // A stop signal applies to all threads, even if one thread is still waiting for the
                // disk.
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

/// The heartbeat of one run of the sidecar.
pub(super) struct Heartbeat {
    patience: u32,
    beats: u32,
    silence: Silence,
}

impl Heartbeat {
    pub(super) fn new(patience: u32) -> Self {
        Self {
            patience,
            beats: 0,
            silence: Silence::default(),
        }
    }

    /// Starts a thread that checks the heartbeat. If the sidecar hangs, the returned receiver gets
    /// the number of checks that the next sidecar may miss. A sleeping thread is used because it
    /// wakes half as often as a timer of the async runtime.
    pub(super) fn watch(
        mut self,
        mut stream: UnixStream,
        pid: i32,
    ) -> io::Result<oneshot::Receiver<u32>> {
        let (report, hung) = oneshot::channel();
        std::thread::Builder::new().spawn(move || {
            while !report.is_closed() {
                let mut beats = [0; LONGEST_PATIENCE as usize];
                let has_beaten = stream.read(&mut beats).is_ok_and(|read| read > 0);
                if has_beaten {
                    self.beat();
                } else if self.miss(Activity::of(pid).unwrap_or(Activity::Idle)) {
                    break;
                }
                // Send the request after the check, because the request wakes the sidecar, which
                // would then look runnable. If the socket is full, the sidecar has enough requests
                // to read.
                let _ = stream.write(&[0]);
                std::thread::sleep(if has_beaten { BEAT } else { RECHECK });
            }
            // The receiver is dropped if the sidecar has already exited.
            let _ = report.send(self.next_patience());
        })?;
        Ok(hung)
    }

    fn beat(&mut self) {
        self.silence = Silence::default();
        self.beats = self.beats.saturating_add(1);
        if self.beats >= STEADY_BEATS {
            self.patience = PATIENCE;
        }
    }

    /// Counts a check that found no heartbeat, and returns whether the sidecar is hung.
    fn miss(&mut self, activity: Activity) -> bool {
        let silence = &mut self.silence;
        match activity {
            Activity::Runnable(used) => {
                used >= *silence.first_processor_time.get_or_insert(used) + PROCESSOR_LIMIT
            }
            Activity::AwaitsDisk => {
                silence.awaiting_disk += 1;
                silence.awaiting_disk >= LONGEST_PATIENCE
            }
            Activity::Idle => {
                silence.idle += 1;
                let limit = if self.beats == 0 {
                    LONGEST_PATIENCE
                } else {
                    self.patience
                };
                silence.idle >= limit
            }
        }
    }

    fn next_patience(&self) -> u32 {
        (2 * self.patience).min(LONGEST_PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of the check that finds the sidecar hung, if one does within an hour without
    /// heartbeats.
    fn hung_at(heartbeat: &mut Heartbeat, activity: impl Fn(u32) -> Activity) -> Option<u32> {
        (1..36_000).find(|check| heartbeat.miss(activity(*check)))
    }

    #[test]
    fn a_starved_sidecar_is_spared_and_a_hung_sidecar_is_not() {
        let mut heartbeat = Heartbeat::new(PATIENCE);
        let starting = hung_at(&mut heartbeat, |_| Activity::Idle);
        assert_eq!(starting, Some(LONGEST_PATIENCE));
        let mut after_beat = |activity: fn(u32) -> Activity| {
            heartbeat.beat();
            hung_at(&mut heartbeat, activity)
        };
        assert_eq!(after_beat(|_| Activity::Idle), Some(PATIENCE));
        assert_eq!(after_beat(|_| Activity::AwaitsDisk), Some(LONGEST_PATIENCE));
        assert_eq!(
            after_beat(|check| Activity::Runnable(RECHECK * check)),
            Some(31)
        );
        assert_eq!(
            after_beat(|_| Activity::Runnable(Duration::from_hours(1))),
            None
        );
    }

    #[test]
    fn patience_grows_with_each_kill_until_a_sidecar_is_steady() {
        let mut heartbeat = Heartbeat::new(PATIENCE);
        for expected in [8, 16, 32, 64, 128, 256, 300, 300] {
            heartbeat.beat();
            assert_eq!(hung_at(&mut heartbeat, |_| Activity::Idle), Some(expected));
            heartbeat = Heartbeat::new(heartbeat.next_patience());
        }
        for _ in 0..STEADY_BEATS {
            heartbeat.beat();
        }
        assert_eq!(hung_at(&mut heartbeat, |_| Activity::Idle), Some(PATIENCE));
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
