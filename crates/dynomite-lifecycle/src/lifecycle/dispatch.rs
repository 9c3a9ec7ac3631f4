//! Routes each event to the component that handles it. Each handler returns the state change that
//! the component asks for.

use std::time::Duration;

use super::Lifecycle;
use crate::context::Context;
use crate::effect::Command;
use crate::event::{
    CommandId, EngineObservation, Event, ProcessEvent, ProcessName, StoreObservation, WhichData,
};
use crate::health::{
    BusyEngine, SlowRequest, observe_engine, observe_store, report_killed_sidecar,
};
use crate::hold::handle_rest_call;
use crate::process::ProcessChange;
use crate::proof::{Next, OpeningCause, cache_not_emptied, handle_files_found};
use crate::reason;
use crate::state::State;
use crate::warm_up::{FillStep, Outcome, WarmUp, fills_by_key};

impl Lifecycle {
    pub(super) fn dispatch(&mut self, event: Event) -> Option<Next> {
        let cx = &mut self.cx;
        match event {
            Event::Desired(desired) => {
                let before = cx.desired.replace(desired)?;
                self.settings.handle_desired(cx, &before);
                self.prover.handle_desired(cx, &before);
                self.files.handle_desired(cx, &before);
            }
            Event::Process(name, event) => return self.handle_process(name, event),
            Event::Store(observation) => self.handle_store(observation),
            Event::Engine(observation) => self.handle_engine(observation, None),
            Event::BusyEngine(observation, used) => self.handle_engine(observation, Some(used)),
            Event::Shortage(container, what) => self.shortages.observe(cx.now, container, what),
            Event::SidecarOutOfMemory => report_killed_sidecar(cx),
            Event::Rendered(outcome) => self.settings.handle_rendered(cx, outcome),
            Event::DonorRefused { donor, why } => {
                self.search.handle_refusal(cx, &donor, &why);
                if let State::Loading(load) = &self.state
                    && load.has_source(&donor)
                {
                    return Some(self.restore.handle_failure(cx, load, &why));
                }
                return self.pass_to_warm_up(|it, cx| it.handle_refusal(cx, &donor, why));
            }
            Event::NoRoomForCopy(why) => {
                return self.pass_to_warm_up(|_, _| Outcome::Fail(reason::COPY_NOT_TAKEN, why));
            }
            Event::Data(WhichData::Staged, staged) => self.restore.handle_staged(staged),
            Event::Data(WhichData::Previous, previous) => {
                if let State::Loading(load) = &mut self.state {
                    return self.restore.handle_previous(cx, load, previous);
                }
            }
            Event::ProcessCall { call, by } => handle_rest_call(cx, call, by),
            Event::FilesFound(at) if self.state.proof().is_none() => handle_files_found(cx, at),
            Event::FilesChecked(unmended) => self.files.handle_check(unmended),
            Event::Flaw(flaw) => cx.volume.handle_flaw(flaw, self.state.proof().is_some()),
            Event::ModulesSearched { sought, found } => {
                self.files.modules().handle_search(sought, found);
            }
            Event::VolumeUsed(used) => cx.volume.handle_use(used),
            Event::VolumeWritten(outcome) => cx.volume.handle_write(outcome),
            Event::NotReadySeen => self.readiness.handle_failed_probe(),
            Event::Terminate => self.shut_down(true),

            // Answers to commands that a component has issued in parallel to the outbox's single
            // command in flight, and tracks itself.
            Event::Done(id) if self.rescale.awaits(id) => self.rescale.handle_saved(),
            Event::Failed(id, why) if self.rescale.awaits(id) => {
                self.rescale.handle_not_saved(cx, &why);
            }
            Event::Donor(id, donor) if self.search.finish_request(id) => {
                self.search.handle_donor(cx, &donor);
            }
            Event::Failed(id, why) if self.search.finish_request(id) => {
                self.search.skip_donor(cx, &why);
            }
            Event::Filling(id, at) if self.state.awaits_fill(id) => {
                return self
                    .pass_to_warm_up(|it, cx| it.handle_fill(cx, FillStep::Running(id, at)));
            }
            Event::Done(id) if self.state.awaits_fill(id) => {
                return self.pass_to_warm_up(|it, cx| it.handle_fill(cx, FillStep::Complete));
            }
            Event::Failed(id, why) if self.state.awaits_fill(id) => {
                return self.pass_to_warm_up(|_, _| Outcome::Fail(reason::DONOR_UNAVAILABLE, why));
            }

            // Answers to the outbox's single command in flight. An answer is ignored if the node
            // has stopped waiting for it.
            Event::Done(id) => return self.handle_done(id),
            Event::Failed(id, why) => return self.handle_failure(id, why),
            Event::Donor(id, donor) => {
                cx.finish_command(id)?;
                if let State::WarmUp(attempt) = &mut self.state {
                    let outcome = attempt.handle_donor(cx, &self.prover, &self.files, &donor);
                    return self.pass_to_warm_up(|_, _| outcome);
                }
            }
            Event::Cut(id, cut) => {
                cx.finish_command(id)?;
                return self.pass_to_warm_up(|it, _| it.handle_cut(cut));
            }
            Event::Introduced(id, unaware) => {
                cx.finish_command(id)?;
                return self.pass_to_warm_up(|it, cx| it.handle_peers(cx, unaware));
            }
            Event::Provided(id, provided) => {
                cx.finish_command(id)?;
                if let State::Loading(load) = &mut self.state {
                    load.handle_provided(provided);
                }
            }
            Event::NoRoomToKeep(id, why) => {
                if cx.finish_command(id)? == Command::KeepFiles {
                    self.files.handle_no_room(cx, &why);
                }
            }
            Event::SettingRefused(id, fault, why) => {
                if let Command::StoreSetting { name, value } = cx.finish_command(id)? {
                    self.settings.handle_refusal(cx, &name, &value, fault, &why);
                }
            }
            Event::Filling(..) | Event::FilesFound(_) | Event::Tick => {}
        }
        None
    }

    /// Passes an event to the running warm-up, if there is one.
    pub(super) fn pass_to_warm_up(
        &mut self,
        handle: impl FnOnce(&mut WarmUp, &mut Context) -> Outcome,
    ) -> Option<Next> {
        let State::WarmUp(attempt) = &mut self.state else {
            return None;
        };
        let outcome = handle(attempt, &mut self.cx);
        self.warm_ups
            .handle_outcome(&mut self.cx, &mut self.prover, attempt, outcome)
    }

    fn handle_done(&mut self, id: CommandId) -> Option<Next> {
        let cx = &mut self.cx;
        let command = cx.finish_command(id)?;
        match &command {
            Command::Record(record) => cx.record.handle_synced(record),
            Command::EmptyStore => cx.outbox.handle_emptied(),
            Command::KillScript => self.slow_request.handle_killed(cx),
            Command::SetAside => self.files.handle_set_aside(cx),
            Command::KeepFiles => self.files.handle_kept(cx),
            Command::RewriteFiles => self.files.modules().handle_rewrite(),
            _ => self.settings.handle_done(cx, &command),
        }
        match (&mut self.state, &command) {
            (State::Recording(opening), Command::Record(_)) => return Some(opening.recorded(cx)),
            (State::Opening(opening), Command::CommitCapture(_)) if !fills_by_key(cx) => {
                opening.handle_commit();
            }
            (State::Opening(opening), Command::Resume) => opening.handle_resume(),
            (State::Loading(load), _) => load.handle_done(cx.now, &command),
            _ => return self.pass_to_warm_up(|it, cx| it.handle_done(cx, &command)),
        }
        None
    }

    pub(super) fn handle_failure(&mut self, id: CommandId, why: String) -> Option<Next> {
        let cx = &mut self.cx;
        match (cx.finish_command(id)?, &self.state) {
            (Command::KillScript, _) => self.slow_request.kill_failed(&why),
            (Command::RewriteFiles, _) => cx.inform(
                reason::FILES_NOT_WHOLE,
                format!("the store has not begun to rewrite its files: {why}"),
            ),
            (Command::SaveStore, _) => self.rescale.snapshot_refused(),
            // A failed command aborts the load of a backup. The exception is a change of the
            // engine's state, which is retried.
            (command, State::Loading(load)) if !matches!(command, Command::EngineState(_)) => {
                return Some(self.restore.handle_failure(cx, load, &why));
            }
            (Command::Record(_), state) => {
                let message = format!(
                    "the proof could not be written to disk ({why}); check that the data volume has space and free inodes (spec.storage.size)"
                );
                if let State::Recording(_) = state {
                    self.warm_ups.forget_success();
                    return Some(self.prover.handle_not_saved(cx, message));
                }
                cx.warn(reason::RECORD_FAILED, message);
            }
            (Command::Expose, State::Opening(_) | State::WarmUp(_)) => {
                let message =
                    format!("the store's socket could not be opened to the engine: {why}");
                return Some(Next::Unproven(reason::STORE_UNRESPONSIVE, message));
            }
            (Command::Expose, _) => cx.outbox.withdraw(),
            // Drop the proof, because the engine may have lost some of the writes that it buffered
            // at the end of the warm-up.
            (Command::CommitCapture(_), State::Opening(_) | State::WarmUp(_)) => {
                let message = format!("the engine could not take over from the donor: {why}");
                return Some(Next::Unproven(reason::CAPTURE_LOST, message));
            }
            (Command::EmptyStore, State::Unproven) => return Some(cache_not_emptied(&why)),
            (Command::SetAside, _) => self.files.handle_not_set_aside(cx, &why),
            (Command::KeepFiles, _) => self.files.handle_not_kept(cx, &why),
            (Command::StoreSetting { name, .. }, _) => {
                self.settings.handle_unanswered(cx, &name, &why);
            }
            // Only log these failures, because the commands are repeated until the engine has the
            // wanted value.
            (
                Command::EngineState(_)
                | Command::Consistency(_)
                | Command::Timeout(_)
                | Command::Resume,
                _,
            ) => cx.inform(reason::ENGINE_UNRESPONSIVE, why),
            (command, _) => {
                return self.pass_to_warm_up(|it, cx| it.handle_failure(cx, &command, why));
            }
        }
        None
    }

    fn handle_store(&mut self, observation: StoreObservation) {
        let cx = &mut self.cx;
        self.slow_request.observe(cx.now, &observation);
        match observation {
            StoreObservation::Facts(store) => {
                self.files.handle_store(&store);
                self.findings.track_refusals(cx, &store);
                observe_store(cx, *store);
                if let Some(proof) = self.state.accounted_proof() {
                    self.prover.track_files(cx, proof);
                }
            }
            StoreObservation::Working | StoreObservation::RunsScript => {
                self.slow_request.handle_work(cx, &self.state);
            }
            StoreObservation::Slow => cx.store.was_slow(),
            StoreObservation::Unreachable { why } => cx.store.saw_unreachable(why),
        }
    }

    fn handle_engine(&mut self, observation: EngineObservation, used: Option<Duration>) {
        let cx = &mut self.cx;
        self.busy_engine.observe(cx.now, &observation, used);
        let observation = self.rescale.refuse_earlier_engine(observation);
        observe_engine(cx, observation, &self.slow_request, &self.busy_engine);
    }

    fn handle_process(&mut self, name: ProcessName, event: ProcessEvent) -> Option<Next> {
        if let (ProcessEvent::LauncherUp { .. }, State::Draining(drain)) = (&event, &mut self.state)
        {
            let next = drain.handle_launcher();
            self.apply(next);
        }
        let cx = &mut self.cx;
        let process = match name {
            ProcessName::Store => &mut cx.store_process,
            ProcessName::Engine => &mut cx.engine_process,
        };
        let change = process.handle(cx.now, event);
        if let Some((reason, message)) = process.take_kill() {
            cx.outbox.remedied(cx.now, reason, message);
        }
        match (name, change) {
            (_, ProcessChange::Nothing) => {}
            (_, ProcessChange::Terminating) => self.shut_down(false),
            (ProcessName::Store, ProcessChange::Started) => {
                let incarnation = cx.store_process.incarnation()?.to_owned();
                let known = cx.record.store.as_ref();
                if known.is_none_or(|it| it.incarnation != incarnation) {
                    // This is a new store process. Handle the exit of the previous one first,
                    // because it may have gone unnoticed.
                    let next = self.handle_store_exit();
                    self.apply(next);
                    self.settings.handle_store_start(&mut self.cx, incarnation);
                }
            }
            (ProcessName::Engine, ProcessChange::Started) => self.settings.handle_engine_start(cx),
            (ProcessName::Store, ProcessChange::Ended) => return self.handle_store_exit(),
            (ProcessName::Engine, ProcessChange::Ended) => return self.handle_engine_exit(),
        }
        None
    }

    fn handle_store_exit(&mut self) -> Option<Next> {
        let cx = &mut self.cx;
        cx.store.forget();
        self.slow_request = SlowRequest::default();
        self.files.handle_store_exit(cx);
        self.settings.handle_store_exit(cx);
        match &self.state {
            State::Loading(load) => Some(self.restore.handle_store_exit(cx, load)),
            State::Unproven | State::Draining(_) => {
                cx.outbox.withdraw();
                None
            }
            _ => {
                let how = cx.store_process.last_exit();
                let message =
                    format!("the store exited ({how}); the restarted store has missed writes");
                Some(Next::Unproven(reason::STORE_ENDED, message))
            }
        }
    }

    fn handle_engine_exit(&mut self) -> Option<Next> {
        let cx = &mut self.cx;
        cx.engine.forget();
        self.busy_engine = BusyEngine::default();
        self.settings.handle_engine_exit();
        match &self.state {
            State::Opening(_) | State::Open(_) if !cx.desired.has_replicas() => {
                // Keep the proof. Without replicas, no other node can have accepted a write, so the
                // node has missed nothing.
                cx.outbox.withdraw();
                cx.outbox.abandon();
                let proof = self.state.proof()?.clone();
                return Some(Next::Opening(proof, OpeningCause::InSync));
            }
            State::Held(_) if !cx.desired.has_replicas() => cx.outbox.withdraw(),
            State::Recording(_) | State::Opening(_) | State::Open(_) | State::Held(_) => {
                let how = cx.engine_process.last_exit();
                let message = format!("the engine exited ({how}); the node has missed writes");
                return Some(Next::Unproven(reason::ENGINE_ENDED, message));
            }
            State::WarmUp(_) => return self.pass_to_warm_up(|it, _| it.handle_engine_exit()),
            // Only cut the engine off from the store. While a backup is loaded, the writes that the
            // engine had received no longer matter.
            State::Unproven | State::Loading(_) | State::Draining(_) => cx.outbox.withdraw(),
        }
        None
    }
}
