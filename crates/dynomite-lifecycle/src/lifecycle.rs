//! The state machine: it takes in one event, then advances the state as far as it can.

use std::time::Duration;

use dynomite_api::contract::{Donor, EngineState, NodeDesired};
use jiff::Timestamp;

use crate::commands::Commands;
use crate::effect::{Command, NodeEffect, Note};
use crate::event::{EngineSight, Event, ProcessEvent, ProcessName, StoreSight};
use crate::health::checks::Watched;
use crate::health::findings::Findings;
use crate::health::findings::VolumeUse;
use crate::health::readiness::Withdrawal;
use crate::health::slow_request::SlowRequest;
use crate::health::wait_log::WaitLog;
use crate::process::{Process, ProcessChange};
use crate::proof::account::Accounting;
use crate::reason;
use crate::record::{ProofRecord, Record};
use crate::rescale::Rescale;
use crate::restore::Restore;
use crate::settings::AppliedSettings;
use crate::state::{Failure, State};
use crate::store_files::StoreFiles;
use crate::time::after;
use crate::warm_up::WarmUps;
use crate::warm_up::fill::FillStep;

/// The most state changes in one call. More would mean a loop.
const STEPS_LIMIT: usize = 16;

#[derive(Clone, Debug)]
pub struct Beginning {
    /// The pod's UID; empty outside Kubernetes.
    pub pod_uid: String,
    pub desired: Option<NodeDesired>,
    pub record: Record,
    /// Whether the store's socket is at the path that the engine connects to.
    pub exposed: bool,
}

/// The life of one node. The crate's page shows its states.
#[derive(Clone, Debug)]
pub struct Lifecycle {
    pub(crate) pod_uid: String,
    pub(crate) desired: Option<Box<NodeDesired>>,
    pub(crate) state: State,
    pub(crate) record: Record,
    pub(crate) failure: Option<Failure>,

    // The processes, and the last observations of them.
    pub(crate) store_process: Process,
    pub(crate) engine_process: Process,
    pub(crate) store: Watched<StoreSight>,
    pub(crate) engine: Watched<EngineSight>,
    pub(crate) exposed: bool,

    // One group for each capability. Its module defines the type.
    pub(crate) settings: AppliedSettings,
    pub(crate) accounting: Accounting,
    pub(crate) warm_ups: WarmUps,
    pub(crate) restore: Restore,
    pub(crate) rescale: Rescale,
    pub(crate) files: StoreFiles,
    pub(crate) volume: VolumeUse,
    pub(crate) wait_log: WaitLog,
    pub(crate) slow_request: SlowRequest,
    pub(crate) findings: Findings,
    pub(crate) withdrawal: Withdrawal,

    // The output.
    pub(crate) commands: Commands,
    pub(crate) effects: Vec<NodeEffect>,
}

impl Lifecycle {
    /// Creates the machine. The first effects come with the first event.
    pub fn new(beginning: Beginning) -> Self {
        Self {
            pod_uid: beginning.pod_uid,
            desired: beginning.desired.map(Box::new),
            state: State::Unproven,
            store_process: Process::new(ProcessName::Store),
            engine_process: Process::new(ProcessName::Engine),
            store: Watched::new(),
            engine: Watched::new(),
            rescale: Rescale::new(beginning.record.rescale.clone()),
            record: beginning.record,
            exposed: beginning.exposed,
            failure: None,
            settings: AppliedSettings::default(),
            accounting: Accounting::default(),
            warm_ups: WarmUps::default(),
            restore: Restore::default(),
            files: StoreFiles::default(),
            volume: VolumeUse::default(),
            wait_log: WaitLog::default(),
            slow_request: SlowRequest::default(),
            findings: Findings::default(),
            withdrawal: Withdrawal::default(),
            commands: Commands::default(),
            effects: Vec::new(),
        }
    }

    pub fn handle(&mut self, now: Timestamp, event: Event) -> Vec<NodeEffect> {
        self.absorb(now, event);
        self.expire_command(now);
        self.save_wish(now);
        for _ in 0..STEPS_LIMIT {
            match self.step(now) {
                Some(next) => self.enter(next),
                None => break,
            }
        }
        self.end_unkillable_script(now);
        self.save_copy(now);
        self.note_findings(now);
        self.log_wait(now);
        self.note_service(now);
        self.note_account(now);
        self.note_resumable();
        self.note_unproven(now);
        self.note_reason_to_keep(now);
        self.keep_processes(now);
        self.end_search();
        self.note_readiness(now);
        std::mem::take(&mut self.effects)
    }

    pub fn desired(&self) -> Option<&NodeDesired> {
        self.desired.as_deref()
    }

    fn absorb(&mut self, now: Timestamp, event: Event) {
        match event {
            Event::Desired(desired) => self.take_desired(now, desired),
            Event::Process(name, event) => self.take_process_event(now, name, event),
            Event::Store(observation) => self.saw_store(now, observation),
            Event::Engine(observation) => self.saw_engine(now, observation),
            Event::Done(id) if self.rescale.awaits(id) => self.rescale.wish_saved(),
            Event::Failed(id, why) if self.rescale.awaits(id) => self.wish_not_saved(now, &why),
            Event::Filling(id, seen) => self.fill_advanced(now, id, FillStep::Running(id, seen)),
            Event::Done(id) if self.awaits_fill(id) => {
                self.fill_advanced(now, id, FillStep::Complete);
            }
            Event::Failed(id, why) if self.awaits_fill(id) => {
                self.give_up_donor(now, reason::DONOR_UNAVAILABLE, &why);
            }
            Event::Done(id) => {
                if let Some(command) = self.answered(id) {
                    self.done(now, &command);
                }
            }
            Event::Donor(id, sight) => {
                if self.answers_search(id) {
                    self.sought_donor_read(now, &sight);
                } else if self.answered(id).is_some() {
                    self.read_donor(now, &sight);
                }
            }
            Event::Cut(id, sight) => {
                if self.answered(id).is_some() {
                    self.cut_read(now, sight);
                }
            }
            Event::Introduced(id, unaware) => {
                if self.answered(id).is_some() {
                    self.introduced(now, unaware);
                }
            }
            Event::Failed(id, why) => {
                if self.answers_search(id) {
                    self.donor_declined(now, &why);
                } else if let Some(command) = self.answered(id) {
                    self.failed(now, &command, why);
                }
            }
            Event::NoRoomToKeep(id, why) => {
                if self.answered(id) == Some(Command::KeepFiles) {
                    self.no_room_to_keep(&why);
                }
            }
            Event::SettingRefused(id, fault, why) => {
                if let Some(Command::StoreSetting { name, value }) = self.answered(id) {
                    self.setting_refused(&name, &value, fault, &why);
                }
            }
            Event::Rendered(outcome) => self.rendered(outcome),
            Event::DonorRefused { donor, why } => {
                self.donor_refused(now, &donor, &why);
                self.sought_donor_refused(now, &donor, &why);
                self.source_failed(now, &donor, &why);
            }
            Event::NoRoomForCopy(why) => self.give_up_donor(now, reason::COPY_NOT_TAKEN, &why),
            Event::Data(which, sight) => self.saw_data(now, which, sight),
            Event::Provided(id, provided) => {
                if self.answered(id).is_some() {
                    self.provided(provided);
                }
            }
            Event::ProcessCall { call, by } => self.take_rest_call(now, call, by),
            Event::FilesFound(written) => self.files_found(written),
            Event::VolumeUsed { percent } => self.volume.measured(percent),
            Event::NotReadySeen => self.withdrawal.seen(),
            Event::Terminate => self.begin_drain(now, true),
            Event::Tick => {}
        }
    }

    fn take_desired(&mut self, now: Timestamp, desired: Box<NodeDesired>) {
        let before = self.desired.replace(desired);
        self.settings.render_asked = false;
        if let Some(before) = before {
            self.retry_with_new_settings(now, &before);
            self.retry_with_new_donors(now, &before);
        }
    }

    fn take_process_event(&mut self, now: Timestamp, name: ProcessName, event: ProcessEvent) {
        let change = match name {
            ProcessName::Store => self.store_process.absorb(now, event),
            ProcessName::Engine => self.engine_process.absorb(now, event),
        };
        match (name, change) {
            (_, ProcessChange::Nothing) => {}
            (_, ProcessChange::Attached) => self.launcher_is_back(),
            (ProcessName::Store, ProcessChange::AttachedIdle) => {
                self.launcher_is_back();
                self.store_ended(now);
            }
            (ProcessName::Engine, ProcessChange::AttachedIdle) => {
                self.launcher_is_back();
                self.engine_ended(now);
            }
            (_, ProcessChange::Terminating) => self.begin_drain(now, false),
            (ProcessName::Store, ProcessChange::Started) => self.store_started(now),
            (ProcessName::Engine, ProcessChange::Started) => self.engine_started(),
            (ProcessName::Store, ProcessChange::Ended) => self.store_ended(now),
            (ProcessName::Engine, ProcessChange::Ended) => self.engine_ended(now),
        }
    }

    /// The next state; `None` when the state stays.
    fn step(&mut self, now: Timestamp) -> Option<State> {
        match &self.state {
            State::Unproven => self.decide(now),
            State::WarmUp(_) => self.warm_up(now),
            State::Opening { .. } => self.open(now),
            State::Open { .. } => self.stay_open(now),
            State::Held { .. } => self.held(now),
            State::Loading(_) => self.load(now),
            State::Draining(_) => self.drain(now),
            State::Recording { .. } | State::Stopped { .. } => None,
        }
    }

    fn enter(&mut self, next: State) {
        if let State::Open { .. } = next {
            self.failure = None;
            self.warm_ups.reset_failures();
        }
        self.state = next;
    }

    /// The data counts as unproven from now on.
    pub(crate) fn unprove(&mut self, now: Timestamp, reason: &'static str, message: String) {
        self.end_account();
        self.withdraw();
        self.open_stream();
        self.warm_ups.end_renewal();
        self.commands.abandon();
        if self.record.proof.take().is_some() {
            self.save();
        }
        self.note(true, reason, message.clone());
        self.failure = Some(Failure {
            reason,
            message,
            retry_at: now,
        });
        self.state = State::Unproven;
    }

    /// Like [`unprove`](Self::unprove), with a pause before the next attempt.
    pub(crate) fn unprove_for(
        &mut self,
        now: Timestamp,
        pause: Duration,
        reason: &'static str,
        message: String,
    ) {
        self.unprove(now, reason, message);
        if let Some(failure) = &mut self.failure {
            failure.retry_at = after(now, pause);
        }
    }

    pub(crate) fn withdraw(&mut self) {
        if self.exposed {
            self.exposed = false;
            self.effects.push(NodeEffect::Withdraw);
        }
    }

    pub(crate) fn save(&mut self) {
        self.effects
            .push(NodeEffect::Save(Box::new(self.record.clone())));
    }

    pub(crate) fn note(&mut self, warning: bool, reason: &'static str, message: String) {
        self.effects.push(NodeEffect::Note(Note {
            warning,
            reason,
            message,
        }));
    }

    /// The donors in the desired document, the best first.
    pub(crate) fn donors(&self) -> &[Donor] {
        self.desired().map_or(&[], |desired| &desired.donors)
    }

    /// The engine's state, if it was observed after the last command to the engine.
    pub(crate) fn engine_state(&self) -> Option<EngineState> {
        self.engine.fresh().map(|sight| sight.facts.state)
    }

    /// Whether the pause after the last failure still lasts.
    pub(crate) fn pauses(&self, now: Timestamp) -> bool {
        self.failure.as_ref().is_some_and(|it| now < it.retry_at)
    }

    /// The proof, in the states that have one on disk.
    pub(crate) fn proof(&self) -> Option<&ProofRecord> {
        match &self.state {
            State::Opening { proof, .. } | State::Open { proof } | State::Held { proof, .. } => {
                Some(proof)
            }
            State::Loading(load) => load.had.as_deref(),
            _ => None,
        }
    }

    /// The donor that the tunnel may connect to.
    pub fn donor(&self) -> Option<&Donor> {
        match &self.state {
            State::WarmUp(warm_up) => Some(&warm_up.donor),
            _ => self.sought_donor(),
        }
    }

    /// Puts the engine on standby, so that it does not touch unproven data.
    pub(crate) fn command_standby(&mut self, now: Timestamp) {
        let state = self.engine_state();
        if self.engine_process.is_up() && state.is_some_and(|state| state != EngineState::Standby) {
            self.command(now, Command::EngineState(EngineState::Standby));
        }
    }
}
