//! Carries out the effects that the node's state machine (the lifecycle) requests. Passes slow
//! commands on to the sidecar's background tasks.

use std::io;

use dynomite_api::contract::{NodeDesired, StoreKind};
use dynomite_lifecycle::{
    Command, CommandId, Event, NodeEffect, NotRendered, ProcessEvent, ProcessName, Provided,
    WhichData,
};

use super::Driver;
use crate::copy_stream::fresh_history;
use crate::run::disk::{self, DiskError};
use crate::run::disk_task::WriteRequest;
use crate::run::donor_task::DonorCommand;
use crate::run::engine_task::EngineCommand;
use crate::run::kept_files;
use crate::run::start_task::LaunchRequest;
use crate::run::unloadable_files::set_aside;
use crate::store::{StoreCommand, answer, sockets};

impl Driver {
    /// Carries out one effect that the node's state machine has requested. Returns an event if the
    /// result is known at once.
    pub(super) fn carry_out(&mut self, effect: NodeEffect) -> Option<Event> {
        match effect {
            NodeEffect::Render => {
                let desired = self.desired.as_deref()?;
                let store = self.life.startable(&desired.store);
                let startable = NodeDesired {
                    store,
                    ..desired.clone()
                };
                // Write the engine's file of users and keys first, because an engine that started
                // without it would accept any client.
                let rendered = self
                    .write_access()
                    .and_then(|()| disk::render(&self.site, &startable));
                let outcome = rendered.map_err(|error| NotRendered(error.to_string()));
                return Some(Event::Rendered(outcome));
            }
            NodeEffect::Start(ProcessName::Store) => return self.start_store(),
            NodeEffect::Start(ProcessName::Engine) => self.engine_launcher.start(),
            NodeEffect::Stop { process, grace } => match process {
                ProcessName::Store => self.ask_store_launcher(LaunchRequest::Stop(grace)),
                ProcessName::Engine => self.engine_launcher.stop(grace),
            },
            NodeEffect::Withdraw => self.withdraw(),
            NodeEffect::OpenStream => self.gate.open(),
            NodeEffect::EndProviding => self.gate.plays(None),
            NodeEffect::Save(record) => {
                if self
                    .disk_requests
                    .try_send(WriteRequest::Save(record))
                    .is_err()
                {
                    tracing::warn!("the disk is too slow to save the node's record");
                }
            }
            NodeEffect::Command(id, command) => return self.pass_on(id, command),
            NodeEffect::Note(note) => {
                let reason = note.reason;
                if note.warning {
                    tracing::warn!(reason, "{}", note.message);
                } else {
                    tracing::info!(reason, "{}", note.message);
                }
            }
            NodeEffect::Exit => self.ended = true,
        }
        None
    }

    pub(super) fn withdraw(&mut self) {
        let failure = sockets::withdraw(&self.site).err();
        let why =
            failure.map(|error| format!("cannot take the store's socket from the engine: {error}"));
        if let (Some(why), None) = (&why, &self.not_withdrawn) {
            tracing::error!(why, "the store stays exposed until a retry succeeds");
        }
        self.not_withdrawn = why;
    }

    fn start_store(&self) -> Option<Event> {
        let outlived = self.life.has_outlived_files();
        match disk::before_store_starts(&self.site, self.store(), outlived) {
            Ok(written) => {
                self.ask_store_launcher(LaunchRequest::Start(self.desired.clone()?));
                written.map(Event::FilesFound)
            }
            Err(error) => {
                let how = format!("cannot start: {error}");
                Some(Event::Process(
                    ProcessName::Store,
                    ProcessEvent::Exited { how },
                ))
            }
        }
    }

    fn pass_on(&self, id: CommandId, command: Command) -> Option<Event> {
        if let Command::StoreSetting { name, .. } = &command {
            // Do not log the value: it may be a password under a mistyped setting name.
            tracing::debug!(?id, name, "store setting from the lifecycle");
        } else {
            tracing::debug!(?id, ?command, "command from the lifecycle");
        }
        // Refuse two commands while the engine can still reach the store, because moving the
        // store's socket to its private path has failed. `CopyDonor` empties the store, and the
        // engine must not read from an empty store. `Expose` gives the socket to the engine, and
        // the pending retry of the move would undo that.
        if let (Some(why), Command::CopyDonor | Command::Expose) = (&self.not_withdrawn, &command) {
            return Some(Event::Failed(id, why.clone()));
        }
        let now = self.clock.now();
        let store = |command| self.store_commands.try_send((id, command)).is_ok();
        let engine = |command| self.engine_commands.try_send((id, command)).is_ok();
        let donor = |command| self.donor_commands.try_send((id, command)).is_ok();
        let passed = match command {
            Command::Expose => return Some(answer(id, sockets::expose(&self.site))),
            // Run these commands directly in the main loop. They are only quick renames, and must
            // finish before the store can start again.
            Command::SetAside => return Some(answer(id, set_aside(&self.site, now))),
            Command::KeepFiles => {
                return Some(match kept_files::keep(&self.site, now) {
                    Err(full @ DiskError::NoRoom { .. }) => {
                        Event::NoRoomToKeep(id, full.to_string())
                    }
                    outcome => answer(id, outcome),
                });
            }
            Command::Record(record) => self
                .disk_requests
                .try_send(WriteRequest::Record(id, record))
                .is_ok(),
            Command::CopyDonor => store(StoreCommand::CopyDonor),
            Command::KillScript => store(StoreCommand::KillScript),
            Command::SaveStore => store(StoreCommand::Save),
            Command::RewriteFiles => store(StoreCommand::RewriteFiles),
            Command::EmptyStore => store(StoreCommand::Empty),
            Command::Detach => store(StoreCommand::Detach),
            Command::FollowFeed => store(StoreCommand::FollowFeed),
            Command::StoreSetting { name, value } => store(StoreCommand::Setting { name, value }),
            Command::EngineState(state) => engine(EngineCommand::State(state)),
            Command::Consistency(levels) => engine(EngineCommand::Consistency(levels)),
            Command::Timeout(timeout_ms) => engine(EngineCommand::Timeout(timeout_ms)),
            Command::CheckCapture(upto) => engine(EngineCommand::CheckCapture(upto)),
            Command::CommitCapture(upto) => engine(EngineCommand::CommitCapture(upto)),
            Command::Resume => engine(EngineCommand::Resume),
            Command::PauseStream => return Some(answer(id, self.gate.pause())),
            Command::LetThrough { history, offset } => {
                donor(DonorCommand::LetThrough { history, offset })
            }
            Command::Provide { restore, which } => {
                return Some(match self.provide(&restore, which) {
                    Ok(provided) => Event::Provided(id, provided),
                    Err(error) => Event::Failed(id, error.to_string()),
                });
            }
            Command::SavePrevious { restore } => {
                self.services
                    .snapshots
                    .save_previous(self.store_kind(), restore);
                return Some(Event::Done(id));
            }
            Command::ReadDonor => donor(DonorCommand::Read),
            Command::Fill { began } => donor(DonorCommand::Fill { began }),
            Command::ReadCut => donor(DonorCommand::Cut),
            Command::AskPeers => donor(DonorCommand::Peers),
        };
        (!passed).then(|| Event::Failed(id, "too many commands are queued".to_owned()))
    }

    /// Sets up a simulated primary, from which the store can copy the data of a restore.
    fn provide(&self, restore: &str, which: WhichData) -> io::Result<Provided> {
        let now = self.clock.now();
        let history = fresh_history(&format!("{} {restore} {now}", self.site.pod_uid));
        let snapshots = &self.services.snapshots;
        let (primary, bytes) = snapshots.primary(self.store_kind(), restore, which, history)?;
        let history = primary.history().to_owned();
        self.gate.plays(Some(primary));
        Ok(Provided { history, bytes })
    }

    fn store_kind(&self) -> StoreKind {
        self.desired.as_ref().map_or_default(|it| it.store.kind)
    }

    /// Queues a request to start or stop the store. If the queue is full, the request is dropped,
    /// and the node's state machine repeats it later.
    fn ask_store_launcher(&self, request: LaunchRequest) {
        if self.store_launches.try_send(request).is_err() {
            tracing::warn!("the store waits until its files are read: check the data volume");
        }
    }
}
