//! Supervises the store or the engine, and restarts it with exponential backoff. The first restart
//! comes at once. The process is started and stopped by its *launcher*, the parent process in its
//! container.
//!
//! ```text
//!                 LauncherUp{running}
//!       +---------------------------------------+
//!       |      LauncherUp               start   v         Started
//!   NoLauncher ------------> Down{at} -------> Starting ---------> Up
//!       ^                      ^  ^               | Exited          | stop
//!       | LauncherGone         |  +---------------+                 v
//!   (any state)                +---------------------------- Up, Stopping
//!                                         Exited
//! ```

use std::time::Duration;

use dynomite_api::contract::ProcessFacts;
use dynomite_protocol::backoff::doubled;
use jiff::Timestamp;

use crate::effect::{NodeEffect, Why};
use crate::event::{
    CLEAN_EXIT, Container, MEMORY_EXHAUSTED, MEMORY_SUSPECTED, ProcessEvent, ProcessName,
};
use crate::reason;
use crate::time::{after, elapsed};

/// The backoff before the second restart in a row. The first restart is immediate.
const FIRST_RESTART_BACKOFF: Duration = Duration::from_millis(100);
const MAX_RESTART_BACKOFF: Duration = Duration::from_secs(10);
/// A process that has run for this long counts as recovered, so its next restart needs no backoff.
const HEALTHY_UPTIME_THRESHOLD: Duration = Duration::from_mins(1);
/// If the launcher (the parent process) has not confirmed a start after this time, the sidecar asks
/// again.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// How long after the end of the grace period the sidecar asks again for a process to be stopped.
const STOP_MARGIN: Duration = Duration::from_secs(5);

/// This many exits in a row count as a crash loop.
const CRASHING: u32 = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
enum ProcessState {
    NoLauncher,
    Down {
        restart_at: Timestamp,
    },
    Starting {
        since: Timestamp,
    },
    Up {
        incarnation: String,
        since: Timestamp,
    },
    Stopping {
        since: Timestamp,
        grace: Duration,
    },
}

/// The state of the store or the engine, as its launcher (its parent process) reports it.
#[derive(Clone, Debug)]
pub(crate) struct Process {
    name: ProcessName,
    state: ProcessState,
    /// How many times in a row the process has exited without a minute of uptime in between.
    ends: u32,
    starts: u64,
    last_exit: String,
    last_run: LastRun,
    /// An unexpected kill that has not been reported yet.
    kill: Option<Why>,
}

/// What the sidecar knows about how the most recently started process exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LastRun {
    NoExitSeen,
    /// The sidecar told the process to stop, and it has exited without an error.
    StoppedCleanly,
    /// The process has exited in another way, or no process has started yet.
    Other,
}

/// What has happened to the store or the engine, according to a message from its launcher (its
/// parent process).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessChange {
    Nothing,
    /// The process has started. [`Process::incarnation`] identifies this run of it.
    Started,
    /// The process has exited, or its launcher has connected and reported that it is not running.
    Ended,
    /// The container got SIGTERM.
    Terminating,
}

impl Process {
    pub(crate) fn new(name: ProcessName) -> Self {
        Self {
            name,
            state: ProcessState::NoLauncher,
            ends: 0,
            starts: 0,
            last_exit: String::new(),
            last_run: LastRun::Other,
            kill: None,
        }
    }

    pub(crate) fn handle(&mut self, now: Timestamp, event: ProcessEvent) -> ProcessChange {
        match event {
            ProcessEvent::LauncherUp { running } => {
                if running {
                    self.state = ProcessState::Starting { since: now };
                    ProcessChange::Nothing
                } else {
                    if self.last_run == LastRun::NoExitSeen {
                        // The container has restarted without reporting an exit. Suspect an OOM
                        // kill, because with cgroup v2 the kernel kills all processes of the
                        // container together.
                        self.note_exit(format!("killed with its container; {MEMORY_SUSPECTED}"));
                    }
                    self.state = ProcessState::Down { restart_at: now };
                    ProcessChange::Ended
                }
            }
            ProcessEvent::Started {
                incarnation,
                starts,
                ..
            } => {
                self.starts = starts;
                self.last_run = LastRun::NoExitSeen;
                let same = self.incarnation() == Some(incarnation.as_str());
                if same || matches!(self.state, ProcessState::Stopping { .. }) {
                    return ProcessChange::Nothing;
                }
                self.state = ProcessState::Up {
                    incarnation,
                    since: now,
                };
                ProcessChange::Started
            }
            ProcessEvent::Exited { how } => self.ended(now, how),
            ProcessEvent::Terminating => ProcessChange::Terminating,
            ProcessEvent::LauncherGone => {
                self.state = ProcessState::NoLauncher;
                ProcessChange::Nothing
            }
        }
    }

    fn note_exit(&mut self, how: String) {
        let is_ordered = matches!(self.state, ProcessState::Stopping { .. });
        self.last_run = if is_ordered && how == CLEAN_EXIT {
            LastRun::StoppedCleanly
        } else {
            LastRun::Other
        };
        let reason = if how.ends_with(MEMORY_EXHAUSTED) {
            reason::OUT_OF_MEMORY
        } else if how.ends_with(MEMORY_SUSPECTED) {
            reason::PROCESS_KILLED
        } else {
            self.last_exit = how;
            return;
        };
        self.last_exit = with_memory_advice(self.name.container(), &how);
        self.kill = Some((
            reason,
            format!("{} was {}", self.name.name(), self.last_exit),
        ));
    }

    fn ended(&mut self, now: Timestamp, how: String) -> ProcessChange {
        let part = self.name.name();
        self.note_exit(how);
        if !matches!(self.state, ProcessState::Stopping { .. }) {
            // Point to the container's log. The exit description has only a few words from that
            // log, because a log may quote users' data.
            self.last_exit.extend(["; see the log of container ", part]);
        }
        let restart_at = match &self.state {
            // Restart without a backoff, because the sidecar itself has stopped the process.
            ProcessState::Stopping { .. } => now,
            ProcessState::Up { since, .. } if elapsed(now, *since) >= HEALTHY_UPTIME_THRESHOLD => {
                self.ends = 1;
                now
            }
            _ => {
                self.ends = self.ends.saturating_add(1);
                after(now, restart_backoff(self.ends))
            }
        };
        self.state = ProcessState::Down { restart_at };
        ProcessChange::Ended
    }

    pub(crate) fn keep_up(&mut self, now: Timestamp) -> Vec<NodeEffect> {
        let due = match &self.state {
            ProcessState::Down { restart_at } => *restart_at <= now,
            ProcessState::Starting { since } => elapsed(now, *since) >= START_TIMEOUT,
            ProcessState::NoLauncher | ProcessState::Up { .. } | ProcessState::Stopping { .. } => {
                false
            }
        };
        if !due {
            return Vec::new();
        }
        self.state = ProcessState::Starting { since: now };
        vec![NodeEffect::Start(self.name)]
    }

    /// Returns the actions that stop the process; `None` once it has exited.
    pub(crate) fn bring_down(
        &mut self,
        now: Timestamp,
        grace: Duration,
    ) -> Option<Vec<NodeEffect>> {
        let ordered = match &self.state {
            ProcessState::NoLauncher | ProcessState::Down { .. } => return None,
            ProcessState::Stopping { since, grace } => {
                elapsed(now, *since) < grace.saturating_add(STOP_MARGIN)
            }
            ProcessState::Starting { .. } | ProcessState::Up { .. } => false,
        };
        if ordered {
            return Some(Vec::new());
        }
        self.state = ProcessState::Stopping { since: now, grace };
        Some(vec![NodeEffect::Stop {
            process: self.name,
            grace,
        }])
    }

    /// Resets the restart backoff, because the cause of the exits may be gone.
    pub(crate) fn reset_backoff(&mut self, now: Timestamp) {
        self.ends = 0;
        if let ProcessState::Down { restart_at } = &mut self.state {
            *restart_at = now;
        }
    }

    pub(crate) fn incarnation(&self) -> Option<&str> {
        match &self.state {
            ProcessState::Up { incarnation, .. } => Some(incarnation),
            _ => None,
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.incarnation().is_some()
    }

    /// Whether the state of the process is known, because its launcher (its parent process) is
    /// connected.
    pub(crate) fn is_known(&self) -> bool {
        self.state != ProcessState::NoLauncher
    }

    /// Whether the launcher has reported that the process does not run.
    pub(crate) fn is_down(&self) -> bool {
        matches!(self.state, ProcessState::Down { .. })
    }

    /// Whether the sidecar is waiting for the event `Started`.
    pub(crate) fn is_starting(&self) -> bool {
        matches!(self.state, ProcessState::Starting { .. })
    }

    pub(crate) fn is_crashing(&self) -> bool {
        self.ends >= CRASHING
    }

    /// Whether the process has exited successfully after the sidecar told it to stop.
    pub(crate) fn has_stopped_cleanly(&self) -> bool {
        self.last_run == LastRun::StoppedCleanly
    }

    /// The reason and message to report if the process was killed unexpectedly. Each kill is
    /// returned once.
    pub(crate) fn take_kill(&mut self) -> Option<Why> {
        self.kill.take()
    }

    pub(crate) fn last_exit(&self) -> &str {
        &self.last_exit
    }

    /// Why the process does not run: a reason and a message.
    pub(crate) fn why_down(&self) -> (&'static str, String) {
        let name = self.name.name();
        if !self.is_known() {
            let message = format!("container {name} is not up yet");
            return (reason::LAUNCHER_MISSING, message);
        }
        if self.ends > 0 && !self.is_up() {
            let message = format!(
                "{name} exited {} times in a row, last: {}",
                self.ends, self.last_exit
            );
            return (reason::PROCESS_CRASHING, message);
        }
        let message = format!("{name} is starting");
        (reason::PROCESS_STARTING, message)
    }

    pub(crate) fn facts(&self) -> ProcessFacts {
        ProcessFacts {
            running: self.is_up(),
            starts: self.starts,
            last_exit: self.last_exit.clone(),
        }
    }
}

/// The exit description of a killed process, with the advice to raise its memory limit.
pub(crate) fn with_memory_advice(container: Container, how: &str) -> String {
    format!("{how}: raise {}.limits.memory", container.resources())
}

/// The backoff before the restart that follows `ends` exits in a row.
fn restart_backoff(ends: u32) -> Duration {
    match ends {
        0 | 1 => Duration::ZERO,
        more => doubled(FIRST_RESTART_BACKOFF, more - 2, MAX_RESTART_BACKOFF),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: i64) -> Timestamp {
        Timestamp::from_millisecond(1_000_000 + ms).expect("in range")
    }

    fn started(incarnation: &str) -> ProcessEvent {
        ProcessEvent::Started {
            pid: 7,
            incarnation: incarnation.to_owned(),
            starts: 1,
        }
    }

    fn exited() -> ProcessEvent {
        ProcessEvent::Exited {
            how: "signal 9".to_owned(),
        }
    }

    #[test]
    fn a_kill_for_memory_names_the_field_to_raise() {
        for (name, field) in [
            (ProcessName::Store, "spec.store.resources.limits.memory"),
            (ProcessName::Engine, "spec.dynomite.resources.limits.memory"),
        ] {
            for how in [MEMORY_SUSPECTED, "exit status 1"] {
                let mut process = Process::new(name);
                process.handle(at(0), started("one"));
                process.handle(at(1), ProcessEvent::Exited { how: how.into() });
                let (_, message) = process.why_down();
                assert_eq!(
                    message.contains(field),
                    how == MEMORY_SUSPECTED,
                    "{message}"
                );
            }
        }
    }

    #[test]
    fn the_pause_grows_from_nothing_to_its_limit() {
        let got: Vec<u128> = (1..=12)
            .map(|ends| restart_backoff(ends).as_millis())
            .collect();
        assert_eq!(
            got,
            [
                0, 100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000, 10_000, 10_000
            ]
        );
    }

    #[test]
    fn the_first_restart_is_immediate_and_a_healthy_minute_resets_the_pause() {
        let mut process = Process::new(ProcessName::Store);
        process.handle(at(0), ProcessEvent::LauncherUp { running: false });
        assert_eq!(process.keep_up(at(0)).len(), 1);
        assert_eq!(process.handle(at(1), started("a")), ProcessChange::Started);
        assert_eq!(process.handle(at(2), exited()), ProcessChange::Ended);
        assert_eq!(process.keep_up(at(2)).len(), 1, "at once");
        process.handle(at(3), started("b"));
        process.handle(at(4), exited());
        assert!(process.keep_up(at(5)).is_empty(), "the second waits");
        assert_eq!(process.keep_up(at(104)).len(), 1);
        process.handle(at(105), started("c"));
        process.handle(at(105 + 60_000), exited());
        assert_eq!(process.keep_up(at(105 + 60_000)).len(), 1);
    }

    #[test]
    fn a_running_process_is_adopted_and_not_started() {
        let mut process = Process::new(ProcessName::Engine);
        process.handle(at(0), ProcessEvent::LauncherUp { running: true });
        process.handle(at(0), started("a"));
        assert!(process.keep_up(at(1)).is_empty());
        process.handle(at(2), ProcessEvent::LauncherGone);
        assert!(!process.is_known());
        process.handle(at(3), ProcessEvent::LauncherUp { running: true });
        assert_eq!(process.handle(at(3), started("a")), ProcessChange::Started);
        assert_eq!(process.incarnation(), Some("a"));
    }

    #[test]
    fn an_ordered_end_is_no_failure() {
        let mut process = Process::new(ProcessName::Engine);
        process.handle(at(0), ProcessEvent::LauncherUp { running: false });
        process.handle(at(0), started("a"));
        let grace = Duration::from_secs(5);
        assert_eq!(process.bring_down(at(1), grace).map(|e| e.len()), Some(1));
        assert_eq!(process.bring_down(at(2), grace).map(|e| e.len()), Some(0));
        process.handle(at(3), exited());
        assert_eq!(process.bring_down(at(3), grace), None);
        assert_eq!(process.ends, 0);
    }
}
