//! Decides when a launcher (the supervisor process of a container) starts and stops its program.
//! This state machine does no IO.
//!
//! ```text
//!               Start                     Stop, or the hold is over
//!  +---------+ ------> +---------+ SIGTERM --------> +----------+
//!  | Holding |         | Running |                   | Stopping | grace over: SIGKILL
//!  +---------+ <------ +---------+                   +----------+
//!    |     ^    Exited                                 | Exited
//!    |     +-------------------------------------------+
//!    | terminating
//!    v
//!   Exit
//! ```
//!
//! SIGTERM to the launcher (`Terminate`) sets *terminating*. The launcher then starts nothing, and
//! keeps its program running until the sidecar sends `Stop`. The diagram calls this wait the
//! *hold*. The hold also ends when no sidecar has been connected for [`ORPHAN_TIMEOUT`], or when
//! the container's grace period is over.

use std::time::Duration;

use super::messages::{Command, Message, Running, Status};

/// After SIGTERM, how long the launcher waits for a disconnected sidecar before it stops the
/// program itself. It is longer than a crashed sidecar needs to restart, and far shorter than a
/// pod's grace period.
pub(super) const ORPHAN_TIMEOUT: Duration = Duration::from_secs(5);

/// The minimum time between SIGTERM and SIGKILL when the launcher stops a program without a command
/// from the sidecar.
pub(super) const MIN_KILL_DELAY: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Command(Command),
    Connected,
    Disconnected,
    /// The program was started, as [`Effect::Spawn`] asked. `incarnation` is unique to this run.
    Spawned {
        pid: i32,
        incarnation: String,
    },
    SpawnFailed {
        why: String,
    },
    /// The program has exited. `how` is a human-readable description.
    Exited {
        how: String,
    },
    /// The launcher (this supervisor process) has received SIGTERM.
    Terminate,
    Tick,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Start the program and report [`Event::Spawned`] or [`Event::SpawnFailed`].
    Spawn,
    /// Send SIGTERM to the program.
    Term {
        pid: i32,
    },
    /// Send SIGKILL to the program and all its child processes.
    Kill {
        pid: i32,
    },
    /// Send to every connected sidecar.
    Push(Message),
    /// Send to the sidecar that gave the command.
    Reply(Message),
    Exit,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Holding,
    Running(Running),
    Stopping {
        running: Running,
        kill_at: Option<Duration>,
    },
}

/// The state of one launcher, the process that supervises a container's program. Times are
/// durations since an arbitrary moment.
#[derive(Clone, Debug)]
pub(super) struct Machine {
    grace: Duration,
    state: State,
    starts: u64,
    last_exit: String,
    sidecars: usize,
    /// When the last sidecar disconnected, or else when the launcher started.
    alone_since: Duration,
    terminating_since: Option<Duration>,
}

impl Machine {
    /// Creates a launcher whose program is not running. `starts` counts the program's earlier
    /// starts in this pod. After SIGTERM, the launcher waits at most `grace` for the sidecar's stop
    /// command.
    pub(super) fn new(now: Duration, grace: Duration, starts: u64, last_exit: String) -> Self {
        Self {
            grace,
            state: State::Holding,
            starts,
            last_exit,
            sidecars: 0,
            alone_since: now,
            terminating_since: None,
        }
    }

    pub(super) fn status(&self) -> Status {
        Status {
            running: self.running().cloned(),
            starts: self.starts,
            last_exit: self.last_exit.clone(),
            terminating: self.terminating_since.is_some(),
        }
    }

    fn running(&self) -> Option<&Running> {
        match &self.state {
            State::Holding => None,
            State::Running(running) | State::Stopping { running, .. } => Some(running),
        }
    }

    /// When [`Event::Tick`] is due, if a timer is running.
    pub(super) fn deadline(&self) -> Option<Duration> {
        match &self.state {
            State::Holding => None,
            State::Running(_) => self.hold_ends(),
            State::Stopping { kill_at, .. } => *kill_at,
        }
    }

    fn hold_ends(&self) -> Option<Duration> {
        let since = self.terminating_since?;
        let grace_ends = since + self.grace;
        if self.sidecars > 0 {
            return Some(grace_ends);
        }
        Some(grace_ends.min(self.alone_since.max(since) + ORPHAN_TIMEOUT))
    }

    pub(super) fn handle(&mut self, now: Duration, event: Event) -> Vec<Effect> {
        match event {
            Event::Command(Command::Start) => self.start(),
            Event::Command(Command::Stop { grace_ms }) => {
                self.stop(now + Duration::from_millis(grace_ms))
            }
            Event::Command(Command::Status) => {
                vec![Effect::Reply(Message::Status(self.status()))]
            }
            Event::Connected => {
                self.sidecars += 1;
                vec![Effect::Reply(Message::Status(self.status()))]
            }
            Event::Disconnected => {
                self.sidecars = self.sidecars.saturating_sub(1);
                self.alone_since = now;
                Vec::new()
            }
            Event::Spawned { pid, incarnation } => self.spawned(pid, incarnation),
            Event::SpawnFailed { why } => self.ended(why),
            Event::Exited { how } => self.ended(how),
            Event::Terminate => self.terminate(now),
            Event::Tick => self.tick(now),
        }
    }

    fn start(&mut self) -> Vec<Effect> {
        let refused = |why: &str| vec![Effect::Reply(Message::Refused { why: why.into() })];
        if self.terminating_since.is_some() {
            return refused("the container is terminating, so nothing is started");
        }
        match self.state {
            State::Holding => vec![Effect::Spawn],
            State::Running(_) => vec![Effect::Reply(Message::Status(self.status()))],
            State::Stopping { .. } => {
                refused("the program is stopping; start it when it has exited")
            }
        }
    }

    fn stop(&mut self, kill_at: Duration) -> Vec<Effect> {
        match &mut self.state {
            State::Holding => vec![Effect::Reply(Message::Status(self.status()))],
            State::Running(running) => {
                let running = running.clone();
                let pid = running.pid;
                self.state = State::Stopping {
                    running,
                    kill_at: Some(kill_at),
                };
                vec![Effect::Term { pid }]
            }
            State::Stopping { kill_at: held, .. } => {
                // A second stop may shorten the grace period, but never extend it.
                *held = held.map(|at| at.min(kill_at));
                Vec::new()
            }
        }
    }

    fn spawned(&mut self, pid: i32, incarnation: String) -> Vec<Effect> {
        self.starts += 1;
        let message = Message::Started {
            pid,
            incarnation: incarnation.clone(),
            starts: self.starts,
        };
        self.state = State::Running(Running { pid, incarnation });
        vec![Effect::Push(message)]
    }

    fn ended(&mut self, how: String) -> Vec<Effect> {
        self.last_exit.clone_from(&how);
        self.state = State::Holding;
        let mut effects = vec![Effect::Push(Message::Exited { how })];
        if self.terminating_since.is_some() {
            effects.push(Effect::Exit);
        }
        effects
    }

    fn terminate(&mut self, now: Duration) -> Vec<Effect> {
        if self.terminating_since.is_some() {
            return Vec::new();
        }
        self.terminating_since = Some(now);
        let mut effects = vec![Effect::Push(Message::Terminating)];
        if self.state == State::Holding {
            effects.push(Effect::Exit);
        }
        effects
    }

    fn tick(&mut self, now: Duration) -> Vec<Effect> {
        if self.deadline().is_none_or(|at| now < at) {
            return Vec::new();
        }
        match &mut self.state {
            State::Holding => Vec::new(),
            State::Running(_) => {
                // Delay SIGKILL at least until the grace period ends, because a slow store may need
                // all of it to save its data.
                let grace_ends = self.terminating_since.unwrap_or(now) + self.grace;
                self.stop(grace_ends.max(now + MIN_KILL_DELAY))
            }
            State::Stopping { running, kill_at } => {
                // Send SIGKILL only once, since no process survives it.
                *kill_at = None;
                vec![Effect::Kill { pid: running.pid }]
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE_PERIOD: Duration = Duration::from_secs(25);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn stop(seconds: u64) -> Event {
        Event::Command(Command::stop(at(seconds)))
    }

    fn running() -> Machine {
        let mut machine = Machine::new(at(0), GRACE_PERIOD, 0, String::new());
        machine.handle(at(0), Event::Connected);
        assert_eq!(
            machine.handle(at(0), Event::Command(Command::Start)),
            [Effect::Spawn]
        );
        let spawned = Event::Spawned {
            pid: 7,
            incarnation: "a-1".into(),
        };
        machine.handle(at(0), spawned);
        machine
    }

    #[test]
    fn it_boots_holding_and_starts_when_told() {
        let mut machine = Machine::new(at(0), GRACE_PERIOD, 3, "killed".into());
        assert_eq!(machine.status().running, None);
        assert_eq!(machine.deadline(), None);
        assert_eq!(
            machine.handle(at(9), Event::Command(Command::Start)),
            [Effect::Spawn]
        );
        let effects = machine.handle(
            at(9),
            Event::Spawned {
                pid: 7,
                incarnation: "a-4".into(),
            },
        );
        let started = Message::Started {
            pid: 7,
            incarnation: "a-4".into(),
            starts: 4,
        };
        assert_eq!(effects, [Effect::Push(started)]);
        assert!(matches!(
            machine.handle(at(9), Event::Command(Command::Start))[..],
            [Effect::Reply(Message::Status(_))]
        ));
    }

    #[test]
    fn a_stop_terminates_then_kills_once() {
        let mut machine = running();
        assert_eq!(machine.handle(at(1), stop(4)), [Effect::Term { pid: 7 }]);
        assert_eq!(machine.deadline(), Some(at(5)));
        assert_eq!(machine.handle(at(2), stop(1)), []);
        assert_eq!(machine.deadline(), Some(at(3)));
        assert_eq!(machine.handle(at(2), stop(60)), []);
        assert_eq!(
            machine.handle(at(3), Event::Tick),
            [Effect::Kill { pid: 7 }]
        );
        assert_eq!(machine.handle(at(4), Event::Tick), []);
        let exited = Event::Exited {
            how: "killed".into(),
        };
        let push = Effect::Push(Message::Exited {
            how: "killed".into(),
        });
        assert_eq!(machine.handle(at(4), exited), [push]);
        assert_eq!(machine.status().last_exit, "killed");
    }

    #[test]
    fn a_crash_is_reported_and_not_restarted() {
        let mut machine = running();
        let effects = machine.handle(
            at(1),
            Event::Exited {
                how: "exit 1".into(),
            },
        );
        assert_eq!(
            effects,
            [Effect::Push(Message::Exited {
                how: "exit 1".into()
            })]
        );
        assert_eq!(machine.status().running, None);
    }

    #[test]
    fn a_terminating_launcher_holds_until_it_is_told() {
        let mut machine = running();
        assert_eq!(
            machine.handle(at(10), Event::Terminate),
            [Effect::Push(Message::Terminating)]
        );
        assert_eq!(machine.handle(at(30), Event::Tick), []);
        assert_eq!(machine.handle(at(31), stop(3)), [Effect::Term { pid: 7 }]);
        let effects = machine.handle(
            at(32),
            Event::Exited {
                how: "exit 0".into(),
            },
        );
        assert_eq!(effects.last(), Some(&Effect::Exit));
    }

    #[test]
    fn the_hold_ends_by_grace_or_by_absence() {
        // Each case has the events that arrive together with SIGTERM at 10 s. Then come the times,
        // in seconds, at which the program must get SIGTERM and SIGKILL.
        let cases: [(&[Event], u64, u64); 3] = [
            (&[], 35, 45),
            (&[Event::Disconnected], 15, 35),
            (&[Event::Disconnected, Event::Connected], 35, 45),
        ];
        for (events, over, killed) in cases {
            let mut machine = running();
            machine.handle(at(10), Event::Terminate);
            for event in events {
                machine.handle(at(10), event.clone());
            }
            assert_eq!(machine.deadline(), Some(at(over)), "{events:?}");
            assert_eq!(machine.handle(at(over - 1), Event::Tick), [], "{events:?}");
            assert_eq!(
                machine.handle(at(over), Event::Tick),
                [Effect::Term { pid: 7 }],
                "{events:?}"
            );
            assert_eq!(machine.deadline(), Some(at(killed)));
        }
    }

    #[test]
    fn absence_before_the_signal_does_not_count() {
        let mut machine = running();
        machine.handle(at(1), Event::Disconnected);
        machine.handle(at(100), Event::Terminate);
        assert_eq!(machine.deadline(), Some(at(105)));
    }

    #[test]
    fn nothing_is_started_while_terminating() {
        let mut machine = running();
        machine.handle(at(1), Event::Terminate);
        assert!(matches!(
            machine.handle(at(1), Event::Command(Command::Start))[..],
            [Effect::Reply(Message::Refused { .. })]
        ));
    }

    #[test]
    fn a_holding_launcher_ends_at_once() {
        let mut machine = Machine::new(at(0), GRACE_PERIOD, 0, String::new());
        assert_eq!(
            machine.handle(at(1), Event::Terminate),
            [Effect::Push(Message::Terminating), Effect::Exit]
        );
    }

    #[test]
    fn a_program_that_cannot_start_is_an_exit() {
        let mut machine = Machine::new(at(0), GRACE_PERIOD, 0, String::new());
        machine.handle(at(0), Event::Command(Command::Start));
        let effects = machine.handle(
            at(0),
            Event::SpawnFailed {
                why: "absent".into(),
            },
        );
        assert_eq!(
            effects,
            [Effect::Push(Message::Exited {
                how: "absent".into()
            })]
        );
        assert_eq!(machine.status().starts, 0);
    }
}
