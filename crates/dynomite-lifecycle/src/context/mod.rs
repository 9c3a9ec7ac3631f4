//! Bundles the lowest-level components of the lifecycle into one `Context`, which all higher
//! components may use. The context also answers queries that involve several components.

mod hold_request;

use std::time::Duration;

use dynomite_api::contract::{EngineState, HomeFacts, NodeDesired, OrderFacts, StoredPosition};
use jiff::Timestamp;

use crate::desired::Desired;
use crate::effect::{Addressee, Command};
use crate::event::{AppendFile, CommandId, EngineInfo, ProcessName, StoreInfo};
use crate::outbox::Outbox;
use crate::process::{Observed, Process};
use crate::recorder::Recorder;
use crate::volume::DataVolume;

/// The lowest-level components of the lifecycle, bundled so that they can be passed as one
/// argument. The context has no state of its own, and does not know the node's `State`.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    /// The time of the event that is being handled. Code that runs between events must not use this
    /// field, and gets the time as an argument.
    pub now: Timestamp,
    pub desired: Desired,
    pub record: Recorder,
    pub volume: DataVolume,
    pub store_process: Process,
    pub engine_process: Process,
    pub store: Observed<StoreInfo>,
    pub engine: Observed<EngineInfo>,
    pub outbox: Outbox,
}

impl Context {
    /// Asks the sidecar to carry out a command. Does nothing if another command is still waiting
    /// for its answer.
    pub(crate) fn command(&mut self, command: Command) {
        self.outbox.command(self.now, command);
    }

    /// Logs normal progress of the node.
    pub(crate) fn inform(&mut self, reason: &'static str, message: String) {
        self.outbox.note(false, reason, message);
    }

    /// Logs a warning for administrators.
    pub(crate) fn warn(&mut self, reason: &'static str, message: String) {
        self.outbox.note(true, reason, message);
    }

    /// Handles the answer to command `id`. Returns that command, or `None` if the node is not
    /// waiting for it.
    pub(crate) fn finish_command(&mut self, id: CommandId) -> Option<Command> {
        let command = self.outbox.finish(id)?;
        match command.addressee() {
            Addressee::Store => self.store.outdate(),
            Addressee::Engine => self.engine.outdate(),
            // Wait for a new report from the engine. Its last report may describe a store
            // connection that has closed since.
            Addressee::Files if command == Command::Expose => self.engine.outdate(),
            Addressee::Files | Addressee::Donor | Addressee::Tunnel => {}
        }
        Some(command)
    }

    /// Puts the engine on standby, so that it neither reads nor writes data that has no proof.
    pub(crate) fn command_standby(&mut self) {
        let state = self.engine_state();
        if self.engine_process.is_up() && state.is_some_and(|state| state != EngineState::Standby) {
            self.command(Command::EngineState(EngineState::Standby));
        }
    }

    /// Whether the engine has lost track of which log entries its store has applied. The engine
    /// then has no log position until it has been put on standby.
    pub(crate) fn has_engine_lost_store(&self) -> bool {
        let order = self.engine.fresh().and_then(|it| it.facts.order.as_ref());
        order.is_some_and(|order| {
            let has_rejected = order.rejections.as_ref().is_some_and(|it| it.awaits_copy);
            order.has_lost_log() && !has_rejected
        })
    }

    /// Stops a process. Returns whether it has exited.
    pub(crate) fn stop(&mut self, name: ProcessName, grace: Duration) -> bool {
        let process = match name {
            ProcessName::Store => &mut self.store_process,
            ProcessName::Engine => &mut self.engine_process,
        };
        let Some(effects) = process.bring_down(self.now, grace) else {
            return true;
        };
        self.outbox.extend(effects);
        false
    }

    /// The engine's run state, if a health check has seen it since the last command to the engine.
    pub(crate) fn engine_state(&self) -> Option<EngineState> {
        self.engine.fresh().map(|info| info.facts.state)
    }

    pub(crate) fn stands_by(&self) -> bool {
        self.engine_state() == Some(EngineState::Standby) || !self.engine_process.is_up()
    }

    /// Whether this node's engine tracks the sequence numbers of the writes that it receives.
    pub(crate) fn numbers_writes(&self) -> bool {
        let engine = self.engine.last();
        engine.is_some_and(|info| info.facts.received.is_some())
    }

    pub(crate) fn append_file(&self) -> Option<&AppendFile> {
        self.store.last()?.append_file.as_ref()
    }

    /// How many free bytes a rewrite of the append-only file needs; `None` unless the volume has
    /// fewer.
    pub(crate) fn lack_for_rewrite(&self) -> Option<u64> {
        let file = self.append_file().filter(|it| !it.is_rewriting)?;
        self.volume.lack_for_rewrite(file)
    }

    pub(crate) fn order_facts(&self) -> Option<&OrderFacts> {
        self.engine.last()?.facts.order.as_ref()
    }

    /// The log position that is saved in the store's files, as far as the engine's saved Raft state
    /// confirms that it belongs to this node's data.
    pub(crate) fn applied_position(&self) -> StoredPosition {
        if !self.desired.get().is_some_and(NodeDesired::keeps_position) {
            return StoredPosition::Absent;
        }
        match (
            self.store.last().map(|it| &it.applied_position),
            self.engine.last(),
        ) {
            (Some(StoredPosition::Absent), _) => StoredPosition::Absent,
            (Some(StoredPosition::Found(found)), Some(_)) => {
                // A position with a `claim` was written under `durability: Disk`. Trust it only
                // while the ring still has that setting, because no other ring keeps the position
                // correct in every role of the store.
                let is_kept = match found.claim {
                    Some(_) => self.desired.recovers_from_disk(),
                    None => self.record.resumable,
                };
                let data_id = self.order_facts().and_then(|it| it.data_id);
                data_id
                    .and_then(|it| found.seen_from(it))
                    .filter(|_| is_kept)
                    .into()
            }
            _ => StoredPosition::Unread,
        }
    }

    pub(crate) fn home_facts(&self) -> Option<&HomeFacts> {
        self.order_facts()?.home.as_ref()
    }

    /// Whether the engine gets its writes from another datacenter, which is the home.
    pub(crate) fn follows_home(&self) -> bool {
        self.home_facts().is_some_and(HomeFacts::follows)
    }

    /// Whether the engine has yet to report which datacenter is the home. The node must know that
    /// before it decides where to get its data.
    pub(crate) fn awaits_home_facts(&self) -> bool {
        self.desired.get().is_some_and(|it| it.log.home.is_some()) && self.home_facts().is_none()
    }
}
