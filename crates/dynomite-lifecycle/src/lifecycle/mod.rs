//! Runs the node's lifecycle as a level-triggered reconciler. It owns the lifecycle's components,
//! and sets the order in which they get an event.

mod dispatch;
mod transitions;

use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::contract::ModuleUse;
use dynomite_api::contract::{Donor, NodeDesired, StoreSettings};
use dynomite_protocol::rescale::DesiredRescale;
use jiff::Timestamp;

use crate::context::Context;
use crate::copy_refusal::CopyRefusal;
use crate::desired::Desired;
use crate::donor_search::DonorSearch;
use crate::effect::NodeEffect;
use crate::event::{Event, ProcessName};
use crate::health::{
    BusyEngine, Findings, Outline, Readiness, Shortages, SlowRequest, View, WaitLog,
    check_interval, restart_failed_store,
};
use crate::hold::keep_down;
use crate::outbox::{COMMAND_TIMEOUT, Outbox};
use crate::process::{Observed, Process};
use crate::proof::Prover;
use crate::record::Record;
use crate::recorder::Recorder;
use crate::rescale::Rescale;
use crate::restore::Restore;
use crate::settings::Settings;
use crate::state::State;
use crate::store_files::StoreFiles;
use crate::volume::DataVolume;
use crate::warm_up::{Renewal, WarmUp, WarmUps, track_resumable};

/// The most state changes that one event may cause. More would indicate an endless loop.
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

/// The lifecycle of one node. The crate's documentation shows its states.
#[derive(Clone, Debug)]
pub struct Lifecycle {
    cx: Context,
    state: State,
    settings: Settings,
    prover: Prover,
    search: DonorSearch,
    files: StoreFiles,
    warm_ups: WarmUps,
    renewal: Renewal,
    restore: Restore,
    rescale: Rescale,
    slow_request: SlowRequest,
    busy_engine: BusyEngine,
    shortages: Shortages,
    findings: Findings,
    readiness: Readiness,
    wait_log: WaitLog,
}

impl Lifecycle {
    /// Creates the state machine. The first effects come with the first event.
    pub fn new(beginning: Beginning) -> Self {
        Self {
            rescale: Rescale::new(beginning.record.rescale.clone()),
            cx: Context {
                now: Timestamp::UNIX_EPOCH,
                desired: Desired::new(beginning.pod_uid, beginning.desired.map(Box::new)),
                record: Recorder::new(beginning.record),
                volume: DataVolume::default(),
                store_process: Process::new(ProcessName::Store),
                engine_process: Process::new(ProcessName::Engine),
                store: Observed::new(),
                engine: Observed::new(),
                outbox: Outbox::new(beginning.exposed),
            },
            state: State::Unproven,
            settings: Settings::default(),
            prover: Prover::default(),
            search: DonorSearch::default(),
            files: StoreFiles::default(),
            warm_ups: WarmUps::default(),
            renewal: Renewal::default(),
            restore: Restore::default(),
            slow_request: SlowRequest::default(),
            busy_engine: BusyEngine::default(),
            shortages: Shortages::default(),
            findings: Findings::default(),
            readiness: Readiness::default(),
            wait_log: WaitLog::default(),
        }
    }

    /// Handles one event, and returns the effects in the order in which they must be carried out.
    pub fn handle(&mut self, now: Timestamp, event: Event) -> Vec<NodeEffect> {
        self.cx.now = now;
        let next = self.dispatch(event);
        self.apply(next);
        if let Some(id) = self.cx.outbox.timed_out(now) {
            let why = format!("no answer within {} s", COMMAND_TIMEOUT.as_secs());
            let next = self.handle_failure(id, why);
            self.apply(next);
        }
        self.rescale.save_map(&mut self.cx);
        // Run the state transitions before `upkeep`, so that their commands have priority. Only one
        // command can be in flight.
        for _ in 0..STEPS_LIMIT {
            let next = self.step();
            if !self.apply(next) {
                break;
            }
        }
        self.upkeep();
        self.supervise();
        // End an unneeded donor search only now, after every component has had the chance to poll
        // it.
        self.search.end_event();
        // Decide readiness last, so that it reflects any process that this event has stopped.
        self.readiness.track_left_out(&self.cx);
        let result = self.view().check_ready(now);
        self.readiness.update(&mut self.cx, result);
        self.cx.outbox.take_effects()
    }

    /// Does the work that does not change the node's state. It applies automatic fixes, tracks
    /// problems, and updates the node record on disk.
    fn upkeep(&mut self) {
        let (cx, state, search) = (&mut self.cx, &self.state, &mut self.search);
        self.slow_request.end_unkillable(cx, state, search);
        restart_failed_store(cx);
        if let State::Open(proof) = state {
            self.rescale.save_copy(cx, proof);
        }
        // Rewrite the store's files only if the data has a proof. A rewrite clears the mark that
        // the files were damaged, which would hide that unproven data may be missing writes.
        if state.is_open() || state.is_held_in_sync() {
            self.files.rewrite(cx);
        }
        let symptoms = self.view().symptoms();
        self.findings
            .update(&mut self.cx, &mut self.search, symptoms);
        let wait = self.view().wait_why();
        let cx = &mut self.cx;
        self.wait_log.update(cx, wait);
        if let State::Open(proof) = state {
            cx.record.track_service(&mut cx.outbox, cx.now);
            self.prover.track_writes(cx, proof);
            track_resumable(cx);
        } else if let Some(proof) = state.accounted_proof() {
            self.prover.track_writes(cx, proof);
        }
        let is_proven = state.proof().is_some();
        self.prover.track_unproven(cx.now, is_proven);
        let is_stuck = self.findings.is_store_stuck(cx.now);
        self.files.track_reason_to_keep(cx, is_proven, is_stuck);
    }

    /// Starts store and engine, unless a component needs them to stay down.
    fn supervise(&mut self) {
        let (cx, files) = (&mut self.cx, &mut self.files);
        self.settings.render(cx);
        if !self.settings.is_rendered() || self.state.is_draining() {
            return;
        }
        let (is_store_halted, is_engine_halted) = self.state.halted(cx);
        let is_replaced = self.restore.replaces_files(cx);
        if is_store_halted {
            keep_down(cx, ProcessName::Store);
        } else if !files.keep_aside(cx) && !files.set_aside(cx, &mut self.search, is_replaced) {
            cx.outbox.extend(cx.store_process.keep_up(cx.now));
        }
        if is_engine_halted {
            return keep_down(cx, ProcessName::Engine);
        }
        for start in cx.engine_process.keep_up(cx.now) {
            // Hide the store's socket before the engine starts, because Netflix's engine serves at
            // once. It must not reach the store while it is unknown which writes the node has
            // missed.
            cx.outbox.withdraw();
            cx.outbox.push(start);
        }
    }

    fn view(&self) -> View<'_> {
        View {
            cx: &self.cx,
            state: &self.state,
            settings: &self.settings,
            prover: &self.prover,
            search: &self.search,
            files: &self.files,
            warm_ups: &self.warm_ups,
            renewal: &self.renewal,
            restore: &self.restore,
            slow_request: &self.slow_request,
            busy_engine: &self.busy_engine,
            shortages: &self.shortages,
            findings: &self.findings,
            readiness: &self.readiness,
        }
    }

    /// Whether the node may get client traffic, as `/readyz` says.
    pub fn is_ready(&self) -> bool {
        self.readiness.is_ready()
    }

    /// The node's state at `now`, for its status report.
    pub fn outline(&self, now: Timestamp) -> Outline {
        self.view().outline(now, &self.rescale)
    }

    pub fn module_use(&self) -> ModuleUse {
        self.files.module_use()
    }

    pub fn desired(&self) -> Option<&NodeDesired> {
        self.cx.desired.get()
    }

    /// How soon store and engine should be checked again.
    pub fn interval(&self) -> Duration {
        check_interval(&self.cx, &self.state, &self.prover)
    }

    /// Whether a health check sends `PING` through the engine's client port. It does not before the
    /// state `Opening`, or while the node is leaving service to warm up again, because the engine
    /// would refuse the `PING`. Nor does it during a shutdown, where the `PING` would count as a
    /// client request.
    pub fn asks_client_port(&self) -> bool {
        matches!(self.state, State::Opening(_) | State::Open(_)) && !self.renewal.is_leaving()
    }

    /// Whether the configuration files exist, so that the containers of store and engine may start.
    pub fn is_prepared(&self) -> bool {
        self.settings.is_rendered()
    }

    /// The settings to write to the store's configuration file. A setting that the store has
    /// rejected keeps its earlier value, or is left out.
    pub fn startable(&self, settings: &StoreSettings) -> StoreSettings {
        self.settings.startable(&self.cx, settings)
    }

    /// The names of the changed settings that take effect only when the store or the engine
    /// restarts.
    pub fn restart_required(&self) -> Vec<String> {
        self.settings.restart_required(&self.cx)
    }

    /// Whether the store's files are older than the last proven data. A store that starts now must
    /// not load them.
    pub fn has_outlived_files(&self) -> bool {
        self.cx.record.outlived
    }

    /// The donor to which the sidecar's replication proxy (the tunnel) may connect now.
    pub fn donor(&self) -> Option<&Donor> {
        let copied = self.state.warm_up().map(WarmUp::donor);
        copied.or_else(|| self.search.donor(&self.cx))
    }

    /// Whether a peer may start to copy this node.
    pub fn may_be_copied(
        &self,
        now: Timestamp,
        cluster_uid: &str,
        token: Token,
    ) -> Result<(), CopyRefusal> {
        self.view().may_be_copied(now, cluster_uid, token)
    }

    /// Whether a node of a linked datacenter may start to copy this node.
    pub fn may_be_copied_remotely(&self, now: Timestamp, token: Token) -> Result<(), CopyRefusal> {
        self.view().may_be_copied_remotely(now, token)
    }

    /// Whether a peer may continue a running copy of this node. The copy is aborted if this node
    /// loses its proof. A failed health check does not abort it, because that loses no write.
    pub fn donates(&self) -> bool {
        self.state.donates()
    }

    /// Whether the node is shutting down.
    pub fn is_draining(&self) -> bool {
        matches!(self.state, State::Draining(_))
    }

    /// The ring map (the assignment of keys to tokens) that is saved on disk. The engine and the
    /// status report get only this version.
    pub fn rescale(&self) -> Option<&DesiredRescale> {
        self.rescale.saved()
    }

    /// Whether the engine may be given its seeds (its peers' addresses and tokens). In a rescaled
    /// ring, the node must first have saved a ring map, which assigns keys to tokens. Without a
    /// map, the engine would assign a hash range to each new token among its seeds.
    pub fn may_serve_seeds(&self) -> bool {
        self.rescale().is_some() || self.desired().is_some_and(|it| it.rescale.is_none())
    }
}
