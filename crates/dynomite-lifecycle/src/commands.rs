//! Commands: one is in flight at a time, and each ends with an answer or a timeout.

use std::time::Duration;

use jiff::Timestamp;

use crate::effect::{Addressee, Command, NodeEffect};
use crate::event::CommandId;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::time::elapsed;

/// A command without an answer after this time has failed. The sidecar's own timeouts are shorter.
pub(crate) const COMMAND_LIMIT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
struct InFlight {
    id: CommandId,
    command: Command,
    since: Timestamp,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Commands {
    in_flight: Option<InFlight>,
    last_id: u64,
}

impl Commands {
    pub(crate) fn is_busy(&self) -> bool {
        self.in_flight.is_some()
    }

    pub(crate) fn is_in_flight(&self, command: &Command) -> bool {
        self.in_flight
            .as_ref()
            .is_some_and(|it| it.command == *command)
    }

    /// Whether no command to this addressee is in flight.
    pub(crate) fn is_settled(&self, addressee: Addressee) -> bool {
        let in_flight = self.in_flight.as_ref();
        in_flight.is_none_or(|it| it.command.addressee() != addressee)
    }

    /// Stops waiting for the command in flight. A late answer is ignored.
    pub(crate) fn abandon(&mut self) {
        self.in_flight = None;
    }
}

impl Lifecycle {
    /// Gives a command, unless another command is in flight.
    pub(crate) fn command(&mut self, now: Timestamp, command: Command) {
        if self.commands.is_busy() {
            return;
        }
        if command == Command::Expose {
            // The socket counts as exposed from now on, so a failure always withdraws it.
            self.exposed = true;
            self.warm_ups.set_emptied(false);
        }
        if command == Command::PauseStream {
            self.warm_ups.stream_held = true;
        }
        let id = self.issue(command.clone());
        self.commands.in_flight = Some(InFlight {
            id,
            command,
            since: now,
        });
    }

    /// Gives a command even while another command is in flight. The caller tracks the answer.
    pub(crate) fn issue(&mut self, command: Command) -> CommandId {
        self.commands.last_id += 1;
        let id = CommandId(self.commands.last_id);
        self.effects.push(NodeEffect::Command(id, command));
        id
    }

    /// Ends and returns the command in flight, if `id` names it.
    pub(crate) fn answered(&mut self, id: CommandId) -> Option<Command> {
        let flying = self.commands.in_flight.take_if(|flying| flying.id == id)?;
        match flying.command.addressee() {
            Addressee::Store => self.store.outdate(),
            Addressee::Engine => self.engine.outdate(),
            Addressee::Files | Addressee::Donor | Addressee::Tunnel => {}
        }
        Some(flying.command)
    }

    pub(crate) fn expire_command(&mut self, now: Timestamp) {
        let Some(flying) = &self.commands.in_flight else {
            return;
        };
        if elapsed(now, flying.since) < COMMAND_LIMIT {
            return;
        }
        let id = flying.id;
        if let Some(command) = self.answered(id) {
            let why = format!("no answer within {} s", COMMAND_LIMIT.as_secs());
            self.failed(now, &command, why);
        }
    }

    pub(crate) fn done(&mut self, now: Timestamp, command: &Command) {
        match command {
            Command::Record(record) => {
                self.grants_recorded(record);
                self.recorded();
                self.load_command_done(now, command);
            }
            Command::Consistency(set) => self.settings.consistency = Some(*set),
            Command::Timeout(set) => self.timeout_taken(*set),
            Command::StoreSetting { name, value } => self.setting_taken(name, value),
            Command::CopyDonor | Command::Detach | Command::FollowFeed => {
                self.warm_up_command_done(now, command);
                self.load_command_done(now, command);
            }
            Command::SavePrevious { .. } => self.load_command_done(now, command),
            Command::PauseStream | Command::CheckCapture(_) | Command::LetThrough { .. } => {
                self.cut_command_done(now, command);
            }
            Command::CommitCapture(_) if self.fills_by_key() => self.begin_fill(now),
            Command::CommitCapture(_) => self.committed(),
            Command::EmptyStore => self.warm_ups.set_emptied(true),
            Command::Resume => self.warm_up_command_done(now, command),
            Command::KillScript => self.script_killed(now),
            Command::SetAside => self.files_set_aside(now),
            Command::KeepFiles => self.files_kept(now),
            Command::Expose
            | Command::EngineState(_)
            | Command::SaveStore
            | Command::ReadDonor
            | Command::ReadCut
            | Command::Provide { .. }
            | Command::Fill { .. }
            | Command::AskPeers => {}
        }
    }

    pub(crate) fn failed(&mut self, now: Timestamp, command: &Command, why: String) {
        match command {
            Command::KillScript => self.slow_request.kill_failed(&why),
            Command::SaveStore => self.rescale.snapshot_refused(),
            // A failed command for the engine's state does not end a load: it is repeated.
            _ if !matches!(command, Command::EngineState(_))
                && self.load_command_failed(now, &why) => {}
            Command::Record(_) => self.record_failed(now, &why),
            Command::Expose => self.exposed_failed(now, &why),
            Command::EmptyStore => self.cache_not_emptied(now, &why),
            Command::SetAside => self.files_not_set_aside(now, &why),
            Command::KeepFiles => self.files_not_moved(now, &why),
            Command::StoreSetting { name, .. } => self.setting_unanswered(now, name, &why),
            Command::CopyDonor
            | Command::Detach
            | Command::FollowFeed
            | Command::Fill { .. }
            | Command::ReadDonor => {
                self.warm_up_command_failed(now, command, &why);
            }
            Command::AskPeers
            | Command::PauseStream
            | Command::ReadCut
            | Command::CheckCapture(_)
            | Command::LetThrough { .. } => self.cut_command_failed(now, command, &why),
            Command::CommitCapture(_) => self.commit_failed(now, &why),
            // Both commands belong to a load. The first arm has handled a load that is still running.
            Command::SavePrevious { .. } | Command::Provide { .. } => {}
            // These commands are repeated until the engine has the wanted value.
            Command::EngineState(_)
            | Command::Consistency(_)
            | Command::Timeout(_)
            | Command::Resume => {
                self.note(false, reason::ENGINE_UNRESPONSIVE, why);
            }
        }
    }
}
