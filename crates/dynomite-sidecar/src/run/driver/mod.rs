//! Implements the *driver*, the sidecar's main loop. It feeds events to the node's state machine
//! (the *lifecycle*), starts the background tasks, and publishes the node's report to the HTTP
//! servers. [`effects`] carries out what the state machine decides, and [`paces`] sets how often
//! the tasks poll.
//!
//! The node applies a new configuration (desired document) at once, whether or not it can be saved.

mod effects;
mod paces;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{DesiredMark, NodeDesired, NodePhase, NodeReport};
use dynomite_lifecycle::{
    Beginning, CommandId, CopyRefusal, DataObservation, Event, Lifecycle, ProcessName,
    StoreObservation, WhichData, accept, keep_access, room_for_copy,
};
use jiff::Timestamp;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use self::paces::Paces;
use super::access_file::AccessFiles;
use super::disk::{self, DiskError};
use super::disk_task::{self, WriteRequest};
use super::donor_task::{self, DonorCommand, PeerAccess};
use super::engine_task::{self, EngineCommand};
use super::start_task::{self, LaunchRequest};
use super::tasks::Inbox;
use super::unreadable_record::load_record;
use super::{store_task, volume_task};
use crate::certificates::Certificates;
use crate::comparison::Comparer;
use crate::copy_stream::Gate;
use crate::driver_channels::{Input, RefusedDesired, ReplicationAsk, SidecarView};
use crate::run::disk_task::{DesiredReply, reply};
use crate::site::{Site, sockets_dir};
use crate::snapshot::SnapshotService;
use crate::store::{self, Store, StoreCommand, sockets};
use crate::{launch, memory_limit, rhythm};

/// Capacity of the queues between the main loop and its tasks. Only one command is active at a
/// time. The rest of the capacity is for commands that the node's state machine has abandoned.
const QUEUE: usize = 16;
/// How many saves of the node's configuration or state may queue for the disk.
const RECORD_QUEUE: usize = 64;

/// The main loop publishes the node's state at least this often, so that the state's timestamp
/// shows whether the loop is alive.
const MAX_PUBLISH_INTERVAL: Duration = Duration::from_secs(1);

/// A monotonic clock: the wall time at startup plus the elapsed time.
#[derive(Clone, Copy, Debug)]
struct Clock {
    base: Timestamp,
    started: Instant,
}

impl Clock {
    fn new() -> Self {
        Self {
            base: Timestamp::now(),
            started: Instant::now(),
        }
    }

    fn now(&self) -> Timestamp {
        let passed = self.started.elapsed();
        self.base.saturating_add(passed).unwrap_or(Timestamp::MAX)
    }
}

/// The services that run beside the sidecar's main loop.
#[derive(Clone, Debug)]
pub(super) struct Services {
    pub(super) snapshots: Arc<SnapshotService>,
    pub(super) comparer: Arc<Comparer>,
    pub(super) credentials: Certificates,
}

pub(super) struct Driver {
    site: Arc<Site>,
    clock: Clock,
    life: Lifecycle,
    received_inputs: mpsc::Receiver<Input>,
    events: mpsc::Receiver<Event>,
    store_launches: mpsc::Sender<LaunchRequest>,
    engine_launcher: launch::LauncherClient,
    store_commands: mpsc::Sender<(CommandId, StoreCommand)>,
    engine_commands: mpsc::Sender<(CommandId, EngineCommand)>,
    donor_commands: mpsc::Sender<(CommandId, DonorCommand)>,
    gate: Arc<Gate>,
    services: Services,
    /// The state of a restore's two data sets, as last reported to the node's state machine. The
    /// first is the downloaded backup, and the second is the node's previous data, saved for a
    /// rollback.
    data: (DataObservation, DataObservation),
    disk_requests: mpsc::Sender<WriteRequest>,
    paces: Paces,
    view: watch::Sender<SidecarView>,
    desired: Option<Arc<NodeDesired>>,
    mark: Option<DesiredMark>,
    access_files: AccessFiles,
    phase: (NodePhase, Timestamp),
    operator_heard_at: Option<Instant>,
    /// Set while the sidecar fails to cut the engine off from the store, which it does by moving
    /// the store's socket to a private path. Holds the error. The move is retried on every tick.
    not_withdrawn: Option<String>,
    ended: bool,
}

impl Driver {
    /// Restores the node's state machine from the saved state, and starts the tasks for the store,
    /// the engine, the donor and the disk.
    pub(super) fn new(
        site: Arc<Site>,
        received_inputs: mpsc::Receiver<Input>,
        inputs: &mpsc::Sender<Input>,
        reach: PeerAccess,
        services: Services,
    ) -> Self {
        let clock = Clock::new();
        let desired = disk::load_desired(&site);
        let life = Lifecycle::new(Beginning {
            pod_uid: site.pod_uid.clone(),
            desired: desired.clone(),
            record: load_record(&site, clock.now()),
            exposed: sockets::is_exposed(&site),
        });
        let launcher = |name: ProcessName| {
            launch::LauncherClient::spawn(name, site.launcher_socket(name), inputs.clone())
        };
        let (store_launches, requests) = mpsc::channel(QUEUE);
        let of_store = launcher(ProcessName::Store);
        let (to_driver, events) = mpsc::channel(QUEUE);
        tokio::spawn(start_task::attend(
            Arc::clone(&site),
            of_store,
            requests,
            to_driver.clone(),
        ));
        let paces = Paces::new(&life);
        let desired = desired.map(Arc::new);
        let view = watch::Sender::new(SidecarView::empty(&site));
        let (store_commands, commands) = mpsc::channel(QUEUE);
        tokio::spawn(store_task::attend(
            Arc::clone(&site),
            Arc::clone(&reach.gate),
            view.subscribe(),
            Inbox::new(commands, paces.of_store()),
            to_driver.clone(),
        ));
        let (engine_commands, commands) = mpsc::channel(QUEUE);
        tokio::spawn(engine_task::attend(
            Arc::clone(&site),
            Inbox::new(commands, paces.of_engine()),
            to_driver.clone(),
        ));
        let writes = Arc::<volume_task::Writes>::default();
        let (disk_requests, to_write) = mpsc::channel(RECORD_QUEUE);
        let shown = view.subscribe();
        tokio::spawn(disk_task::attend(
            Arc::clone(&site),
            shown,
            to_write,
            Arc::clone(&writes),
            to_driver.clone(),
        ));
        tokio::spawn(volume_task::keep_up(
            Arc::clone(&site),
            view.subscribe(),
            Arc::clone(&writes),
        ));
        tokio::spawn(volume_task::attend(
            Arc::clone(&site),
            view.subscribe(),
            writes,
            to_driver.clone(),
        ));
        tokio::spawn(super::module_task::attend(
            Arc::clone(&site),
            view.subscribe(),
            to_driver.clone(),
        ));
        let sockets = sockets_dir(&site.run_dir);
        tokio::spawn(launch::shortage::attend(sockets, to_driver.clone()));
        let gate = Arc::clone(&reach.gate);
        let (donor_commands, commands) = mpsc::channel(QUEUE);
        let shown = view.subscribe();
        tokio::spawn(donor_task::attend(
            Arc::clone(&site),
            reach,
            shown,
            commands,
            to_driver,
        ));
        let mut driver = Self {
            phase: (life.outline(clock.now()).phase, clock.now()),
            mark: desired.as_deref().map(DesiredMark::of),
            store_launches,
            engine_launcher: launcher(ProcessName::Engine),
            site,
            clock,
            life,
            received_inputs,
            events,
            store_commands,
            engine_commands,
            donor_commands,
            gate,
            services,
            data: (DataObservation::Missing, DataObservation::Missing),
            disk_requests,
            paces,
            view,
            desired,
            access_files: AccessFiles::default(),
            operator_heard_at: None,
            not_withdrawn: None,
            ended: false,
        };
        driver.show();
        driver
    }

    pub(super) fn view(&self) -> watch::Receiver<SidecarView> {
        self.view.subscribe()
    }

    fn store(&self) -> &'static dyn Store {
        store::of_node(self.desired.as_deref())
    }

    /// Runs until the node has left the ring.
    pub(super) async fn run(mut self) {
        // First tell the state machine about any known damage in the store's files. If the store
        // kept running while the sidecar restarted, the node must not count as proven before that
        // is known.
        self.handle(Event::Flaw(
            self.store().flaw(&self.site).unwrap_or_default(),
        ));
        let mut next_tick = Instant::now();
        while !self.ended {
            next_tick = next_tick.min(rhythm::next(self.life.interval()));
            tokio::select! {
                input = self.received_inputs.recv() => match input {
                    Some(input) => self.take(input),
                    None => return,
                },
                message = self.events.recv() => match message {
                    Some(mut event) => {
                        self.add_copied(&mut event);
                        self.handle(event);
                    }
                    None => return,
                },
                () = tokio::time::sleep_until(next_tick) => {
                    next_tick = rhythm::next(self.life.interval());
                    self.poll_restore_data();
                    self.refresh_access();
                    if self.not_withdrawn.is_some() {
                        self.withdraw();
                    }
                    self.handle(Event::Tick);
                }
            }
        }
    }

    fn take(&mut self, input: Input) {
        match input {
            Input::Desired(desired, sender) => self.take_desired(desired, sender),
            Input::OperatorHeard => {
                self.operator_heard_at = Some(Instant::now());
                self.show();
            }
            Input::Process(name, event) => {
                tracing::debug!(process = name.name(), ?event, "event from a launcher");
                self.handle(Event::Process(name, event));
            }
            Input::Replication(ask, begun, answer) => {
                let now = self.clock.now();
                let outcome = self.life.may_be_copied(now, &ask.cluster_uid, ask.token);
                // Ignore a failed send, which only means that the peer has disconnected meanwhile.
                let _ = answer.send(self.allow_copy(&ask, begun, outcome));
            }
            Input::RemoteReplication(ask, begun, answer) => {
                let outcome = self
                    .life
                    .may_be_copied_remotely(self.clock.now(), ask.token);
                let _ = answer.send(self.allow_copy(&ask, begun, outcome));
            }
            Input::NoRoomForCopy(why) => self.handle(Event::NoRoomForCopy(why)),
            Input::DonorRefused { donor, why } => self.handle(Event::DonorRefused { donor, why }),
            Input::ProcessCall(call, by, answer) => {
                self.handle(Event::ProcessCall { call, by });
                let full = self.disk_requests.try_send(WriteRequest::LastSave(answer));
                if full.is_err() {
                    tracing::warn!("the disk is too slow to save a start or stop call");
                }
            }
            Input::NotReadySeen => self.handle(Event::NotReadySeen),
            Input::OutOfMemory => self.handle(Event::SidecarOutOfMemory),
            Input::Terminate => self.handle(Event::Terminate),
        }
    }

    /// Decides whether a peer may copy this node, and logs the result. `outcome` is the state
    /// machine's decision, to which this function adds a check for free memory.
    fn allow_copy(
        &self,
        ask: &ReplicationAsk,
        begun: bool,
        mut outcome: Result<(), CopyRefusal>,
    ) -> Result<(), CopyRefusal> {
        if !begun && self.store().forks_for_copy() {
            outcome = outcome.and_then(|()| self.has_room());
        }
        match &outcome {
            Ok(()) => tracing::info!(peer = ask.node, "allowed a peer to copy the store"),
            Err(why) => {
                tracing::info!(peer = ask.node, %why, "refused a peer's copy of the store");
            }
        }
        outcome
    }

    /// Checks that the store has enough memory to fork for a peer's copy.
    fn has_room(&self) -> Result<(), CopyRefusal> {
        let limit = memory_limit::of_store(&self.site);
        let store = self.life.outline(self.clock.now()).store;
        let used = store.map(|store| store.used_memory_bytes);
        if let (Some(limit), Some(used)) = (limit, used) {
            room_for_copy(used, limit)?;
        }
        Ok(())
    }

    fn write_access(&mut self) -> Result<(), DiskError> {
        let Some(desired) = &self.desired else {
            return Ok(());
        };
        let identity = self.services.credentials.identity();
        self.access_files
            .refresh(&self.site, desired, identity, Instant::now())
    }

    /// Rewrites the engine's file of users and keys if needed. After a failure, a running engine
    /// keeps using the previous file, and the operator sees that in the node's report.
    fn refresh_access(&mut self) {
        if let Err(error) = self.write_access() {
            tracing::error!(%error, "cannot give the engine its users and keys");
        }
    }

    /// Passes one event to the node's state machine, and carries out the resulting effects. An
    /// effect may produce further events, which are handled too.
    fn handle(&mut self, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let effects = self.life.handle(self.clock.now(), event);
            for effect in effects {
                events.extend(self.carry_out(effect));
            }
        }
        self.show();
    }

    /// Tells the node's state machine when one of a restore's two data sets changes state. These
    /// are the downloaded (staged) backup, and the previous data that is saved for a rollback.
    fn poll_restore_data(&mut self) {
        let order = self.desired.as_ref().and_then(|it| it.restore.as_ref());
        let direct = order.is_some_and(|order| order.direct);
        let snapshots = &self.services.snapshots;
        let seen = (snapshots.staged(direct), snapshots.previous());
        if seen == self.data {
            return;
        }
        self.data = seen.clone();
        self.handle(Event::Data(WhichData::Staged, seen.0));
        self.handle(Event::Data(WhichData::Previous, seen.1));
    }

    /// Adds the sidecar's own count of the bytes copied from the donor to an observation of the
    /// store. The store counts these bytes only when it loads through a file, not in a diskless
    /// sync.
    fn add_copied(&self, event: &mut Event) {
        if let Event::Store(StoreObservation::Facts(sight)) = event
            && let Some(link) = &mut sight.link
        {
            let copied = self.gate.copied();
            link.bytes_done = link.bytes_done.max(copied.done);
            link.bytes_total = link.bytes_total.or(copied.total);
            link.copies = copied.begun;
        }
    }

    /// Applies a new configuration from the operator at once. It does not wait for the disk,
    /// because a stalled disk must not keep the sidecar from noticing a crash. The sender gets its
    /// reply after the save. If the save fails, the node still applies the configuration. After a
    /// restart, the node then reports the older configuration, and the operator sends the newest
    /// one again.
    fn take_desired(&mut self, mut desired: Box<NodeDesired>, sender: DesiredReply) {
        let held = self.desired.as_deref();
        if let Err(why) = accept(&self.site.pod_uid, held, &desired) {
            let report = self.view.borrow().report.clone();
            reply(sender, Err(RefusedDesired { why, report }));
            return;
        }
        keep_access(held, &mut desired);
        // Queue the save of the configuration first, so that it reaches the disk before any node
        // state that results from it.
        let unkept = match self.disk_requests.try_reserve() {
            Ok(place) => {
                place.send(WriteRequest::Desired(desired.clone(), sender));
                None
            }
            Err(_) => Some(sender),
        };
        self.mark = Some(DesiredMark::of(&desired));
        self.desired = Some(Arc::new((*desired).clone()));
        self.operator_heard_at = Some(Instant::now());
        tracing::info!(
            generation = desired.generation,
            "accepted a desired document"
        );
        self.refresh_access();
        // Check the restore's data again, because the new configuration may request another restore
        // attempt. That invalidates a load straight from the bucket that was prepared for the
        // previous attempt.
        self.poll_restore_data();
        self.handle(Event::Desired(desired));
        if let Some(sender) = unkept {
            tracing::warn!("the disk is too slow to save the desired document");
            reply(sender, Ok(self.view.borrow().report.clone()));
        }
    }

    /// Publishes the node's state and the tasks' polling intervals, if they have changed.
    fn show(&mut self) {
        let view = SidecarView {
            report: self.report(),
            desired: self.desired.clone(),
            started: self.life.is_prepared(),
            ready: self.life.is_ready(),
            live: true,
            donor: self.life.donor().cloned(),
            donates: self.life.donates(),
            serves_seeds: self.life.may_serve_seeds(),
            store_socket: sockets::current(&self.site),
            operator_heard_at: self.operator_heard_at,
            started_at: self.view.borrow().started_at,
        };
        self.paces.update(&self.life, &view.report);
        if self.view.borrow().report.copies != view.report.copies {
            self.gate.forget_copy();
        }
        let is_new = differs(&self.view.borrow(), &view);
        if is_new {
            self.view.send_replace(view);
        }
    }

    fn report(&mut self) -> NodeReport {
        let now = self.clock.now();
        let outline = self.life.outline(now);
        if outline.phase != self.phase.0 {
            tracing::info!(from = ?self.phase.0, to = ?outline.phase, "the node's phase changed");
            self.phase = (outline.phase, now);
        }
        let desired = self.desired.as_deref();
        let node = desired.map_or(&self.site.node, |desired| &desired.node.name);
        let mut report = NodeReport {
            desired: self.mark.clone(),
            phase: outline.phase,
            since: self.phase.1,
            reason: outline.reason.to_owned(),
            message: outline.message,
            ready: self.life.is_ready(),
            proof: outline.proof,
            unproven: outline.unproven,
            awaiting: outline.awaiting,
            store: outline.store,
            engine: outline.engine,
            store_process: outline.store_process,
            engine_process: outline.engine_process,
            warm_up: outline.warm_up,
            copies: self.life.donor().map(|donor| donor.name.clone()),
            restart_required: self.life.restart_required(),
            findings: outline.findings,
            remedies: outline.remedies,
            last_warm_up: outline.last_warm_up,
            rescale: outline.rescale,
            saved_copy: outline.saved_copy,
            module_use: self.life.module_use(),
            restore: outline.restore,
            ..NodeReport::new(node, &self.site.pod_uid, env!("CARGO_PKG_VERSION"), now)
        };
        self.services.snapshots.add_to(&mut report);
        self.services.comparer.add_to(&mut report, desired);
        report
    }
}

/// Whether `view` must be published, because it differs from the last published state `shown`, or
/// because `shown` is too old.
fn differs(shown: &SidecarView, view: &SidecarView) -> bool {
    let age = view.report.at.duration_since(shown.report.at);
    if Duration::try_from(age).is_ok_and(|age| age >= MAX_PUBLISH_INTERVAL) {
        return true;
    }
    let at = shown.report.at;
    let same_report = shown.report
        == NodeReport {
            at,
            ..view.report.clone()
        };
    let address = |view: &SidecarView| view.desired.as_ref().map(Arc::as_ptr);
    !(same_report
        && address(shown) == address(view)
        && shown.started == view.started
        && shown.ready == view.ready
        && shown.donor == view.donor
        && shown.donates == view.donates
        && shown.serves_seeds == view.serves_seeds
        && shown.store_socket == view.store_socket
        && shown.operator_heard_at == view.operator_heard_at)
}
