//! The context bundles the lowest-level components, which all higher ones may use. It also answers
//! queries that span several of them.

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

/// The lowest-level components, as one argument. The context has no state of its own, and does not
/// know the node's `State`.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    /// The time of the current event. Queries between events pass the time as an argument.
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
    /// Issues a command, unless another command is in flight.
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

    /// Completes and returns the command in flight, if its ID is `id`.
    pub(crate) fn finish_command(&mut self, id: CommandId) -> Option<Command> {
        let command = self.outbox.finish(id)?;
        match command.addressee() {
            Addressee::Store => self.store.outdate(),
            Addressee::Engine => self.engine.outdate(),
            // The engine's last report may describe a store connection that has closed since.
            Addressee::Files if command == Command::Expose => self.engine.outdate(),
            Addressee::Files | Addressee::Donor | Addressee::Tunnel => {}
        }
        Some(command)
    }

    /// Puts the engine on standby, so that it does not touch unproven data.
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
            order.needs_copy && order.position.is_none() && !has_rejected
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

    /// The engine's state, if it was observed after the last command to the engine.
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

    /// The free bytes that a rewrite of the append-only file needs, if the volume has fewer.
    pub(crate) fn lack_for_rewrite(&self) -> Option<u64> {
        let file = self.append_file().filter(|it| !it.is_rewriting)?;
        self.volume.lack_for_rewrite(file)
    }

    pub(crate) fn order_facts(&self) -> Option<&OrderFacts> {
        self.engine.last()?.facts.order.as_ref()
    }

    /// The log position that the store's files record, if this node's saved election state confirms
    /// it.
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
                // Only a ring with `durability: Disk` keeps the recorded position correct in every
                // role of the store.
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

    /// Whether the engine gets its writes from another datacenter.
    pub(crate) fn follows_home(&self) -> bool {
        self.home_facts().is_some_and(HomeFacts::follows)
    }

    /// Whether the engine has not yet reported which datacenter is the home. That decides how the
    /// node may get its data.
    pub(crate) fn awaits_home_facts(&self) -> bool {
        self.desired.get().is_some_and(|it| it.log.home.is_some()) && self.home_facts().is_none()
    }
}
