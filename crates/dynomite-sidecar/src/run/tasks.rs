//! Defines the polling timer and the command queue that the sidecar's tasks for the store, the
//! engine and the donor use.

use std::time::Duration;

use dynomite_lifecycle::CommandId;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::rhythm;
use crate::store::Ping;

pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(4);

/// How often a task polls, and how long it waits for an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pace {
    pub(super) interval: Duration,
    /// Timeout for one answer.
    pub(super) timeout: Duration,
    /// The `PING` to send to the engine's client port, if that port is checked too.
    pub(super) client_port: Option<Ping>,
}

/// The commands and the polling timer of one task.
#[derive(Debug)]
pub(super) struct Inbox<T> {
    commands: mpsc::Receiver<(CommandId, T)>,
    pace: watch::Receiver<Pace>,
    next: Instant,
}

#[derive(Debug)]
pub(super) enum TaskAction<T> {
    /// Carry out a command, then poll at once.
    Command(CommandId, T),
    Look(Pace),
    End,
}

impl<T> Inbox<T> {
    pub(super) fn new(
        commands: mpsc::Receiver<(CommandId, T)>,
        pace: watch::Receiver<Pace>,
    ) -> Self {
        let next = Instant::now();
        Self {
            commands,
            pace,
            next,
        }
    }

    pub(super) async fn turn(&mut self) -> TaskAction<T> {
        loop {
            let interval = self.pace.borrow_and_update().interval;
            // Move the next poll forward if the interval has become shorter.
            self.next = self.next.min(rhythm::next(interval));
            tokio::select! {
                biased;
                command = self.commands.recv() => {
                    self.next = Instant::now();
                    return command.map_or(TaskAction::End, |(id, command)| TaskAction::Command(id, command));
                }
                () = tokio::time::sleep_until(self.next) => {
                    self.next = rhythm::next(interval);
                    return TaskAction::Look(*self.pace.borrow());
                }
                changed = self.pace.changed() => if changed.is_err() {
                    return TaskAction::End;
                },
            }
        }
    }
}
