//! Collects the actions (*effects*) that the current event asks of the sidecar, and tracks the
//! command that waits for its answer.
//!
//! One command is in flight at a time, and it ends with an answer or a timeout. Another command
//! that is issued meanwhile is dropped, and its sender issues it again on a later event.

use std::time::Duration;

use dynomite_api::contract::Remedy;
use jiff::Timestamp;

use crate::effect::{Addressee, Command, NodeEffect, Note};
use crate::event::CommandId;
use crate::time::elapsed;

/// A command counts as failed if it has no answer after this time. The sidecar's own timeouts are
/// shorter.
pub(crate) const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

const REMEDIES_REPORTED: usize = 4;

#[derive(Clone, Debug)]
struct InFlight {
    id: CommandId,
    command: Command,
    since: Timestamp,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    effects: Vec<NodeEffect>,
    in_flight: Option<InFlight>,
    last_id: u64,
    /// Whether the store's socket may be at the path that the engine connects to.
    is_exposed: bool,
    /// Whether the store has been emptied, and the engine has had no access to it since.
    is_emptied: bool,
    /// Whether the sidecar may have paused the donor's replication stream to the store.
    is_stream_paused: bool,
    /// The latest automatic fixes, the newest last.
    remedies: Vec<Remedy>,
}

impl Outbox {
    pub(crate) fn new(is_exposed: bool) -> Self {
        Self {
            is_exposed,
            ..Self::default()
        }
    }

    pub(crate) fn push(&mut self, effect: NodeEffect) {
        self.effects.push(effect);
    }

    pub(crate) fn extend(&mut self, effects: Vec<NodeEffect>) {
        self.effects.extend(effects);
    }

    pub(crate) fn take_effects(&mut self) -> Vec<NodeEffect> {
        std::mem::take(&mut self.effects)
    }

    /// Issues a command, unless another command is in flight.
    pub(crate) fn command(&mut self, since: Timestamp, command: Command) {
        if self.is_busy() {
            return;
        }
        if command == Command::Expose {
            // Assume that the engine can reach the store's socket even before the command is
            // answered. Then any failure moves the socket away again.
            self.is_exposed = true;
            self.is_emptied = false;
        }
        self.is_stream_paused |= command == Command::PauseStream;
        let id = self.issue(command.clone());
        self.in_flight = Some(InFlight { id, command, since });
    }

    /// Issues a command even while another command is in flight. The caller tracks the answer.
    pub(crate) fn issue(&mut self, command: Command) -> CommandId {
        self.last_id += 1;
        let id = CommandId(self.last_id);
        self.push(NodeEffect::Command(id, command));
        id
    }

    /// Completes and returns the command in flight, if its ID is `id`.
    pub(crate) fn finish(&mut self, id: CommandId) -> Option<Command> {
        Some(self.in_flight.take_if(|it| it.id == id)?.command)
    }

    pub(crate) fn timed_out(&self, now: Timestamp) -> Option<CommandId> {
        let in_flight = self.in_flight.as_ref()?;
        (elapsed(now, in_flight.since) >= COMMAND_TIMEOUT).then_some(in_flight.id)
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.in_flight.is_some()
    }

    pub(crate) fn is_in_flight(&self, command: &Command) -> bool {
        self.in_flight
            .as_ref()
            .is_some_and(|it| it.command == *command)
    }

    /// Whether no command to this component is waiting for its answer.
    pub(crate) fn is_settled(&self, addressee: Addressee) -> bool {
        let in_flight = self.in_flight.as_ref();
        in_flight.is_none_or(|it| it.command.addressee() != addressee)
    }

    /// Stops waiting for the command in flight. A late answer is ignored.
    pub(crate) fn abandon(&mut self) {
        self.in_flight = None;
    }

    pub(crate) fn is_exposed(&self) -> bool {
        self.is_exposed
    }

    /// Fences the store, by moving its socket away from the path that the engine connects to.
    pub(crate) fn withdraw(&mut self) {
        if std::mem::take(&mut self.is_exposed) {
            self.push(NodeEffect::Withdraw);
        }
    }

    pub(crate) fn is_emptied(&self) -> bool {
        self.is_emptied
    }

    pub(crate) fn handle_emptied(&mut self) {
        self.is_emptied = true;
    }

    pub(crate) fn open_stream(&mut self) {
        if std::mem::take(&mut self.is_stream_paused) {
            self.push(NodeEffect::OpenStream);
        }
    }

    pub(crate) fn note(&mut self, warning: bool, reason: &'static str, message: String) {
        self.effects.push(NodeEffect::Note(Note {
            warning,
            reason,
            message,
        }));
    }

    /// Records an automatic fix, which the operator reports to administrators.
    pub(crate) fn remedied(&mut self, now: Timestamp, reason: &'static str, message: String) {
        if self.remedies.len() >= REMEDIES_REPORTED {
            self.remedies.remove(0);
        }
        self.remedies.push(Remedy {
            reason: reason.to_owned(),
            message: message.clone(),
            at: now,
        });
        self.note(true, reason, message);
    }

    pub(crate) fn remedies(&self) -> &[Remedy] {
        &self.remedies
    }
}
