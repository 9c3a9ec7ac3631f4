//! The driver: feeds events to the lifecycle and carries out its effects.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{DesiredMark, NodeDesired, NodePhase, NodeReport};
use dynomite_lifecycle::{
    Beginning, CopyRefusal, DataSight, Event, Lifecycle, NodeEffect, Order, OrderId, ProcessName,
    Provided, Record, StoreObservation, WhichData, accept, keep_access, room_for_copy,
};
use jiff::Timestamp;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::access_files::AccessFiles;
use super::disk::DiskError;
use super::donor_task::{self, DonorOrder, PeerAccess};
use super::engine_task::{self, EngineOrder};
use super::store_task::{self, StoreOrder};
use super::tasks::{Inbox, Pace, answer};
use super::{disk, kept_aside};
use crate::compare::Comparer;
use crate::launch;
use crate::secure::Credentials;
use crate::shared::{Input, Refused, SaveResult, SidecarView, Site};
use crate::snapshot::SnapshotService;
use crate::store::sockets;
use crate::tunnel::{self, Gate};

/// Capacity of the queues between the driver and its tasks. Only one order is active at a time; the
/// rest is room for abandoned orders.
const QUEUE: usize = 16;
/// Documents and records that may wait for the disk.
const RECORD_QUEUE: usize = 64;
/// The polling timeout until the node has a desired document.
const FIRST_TIMEOUT: Duration = Duration::from_secs(1);
/// The view is published at least this often, so that its time shows whether the driver is alive.
const SHOW_AT_LEAST: Duration = Duration::from_secs(1);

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

/// The reply channel to the sender of a desired document.
type DesiredReply = oneshot::Sender<Result<NodeReport, Refused>>;

/// A request to the task that writes to disk.
enum WriteRequest {
    /// Save the document, then reply with the node's report.
    Desired(Box<NodeDesired>, DesiredReply),
    Save(Box<Record>),
    Record(OrderId, Box<Record>),
    /// Reply whether the last record was saved.
    LastSave(oneshot::Sender<SaveResult>),
}

/// Services that run beside the driver.
#[derive(Clone, Debug)]
pub(super) struct Services {
    /// Snapshots and restores.
    pub(super) snapshots: Arc<SnapshotService>,
    /// Comparisons with the other replicas.
    pub(super) comparer: Arc<Comparer>,
    /// The node's certificates.
    pub(super) credentials: Credentials,
}

impl Services {
    fn add_to(&self, report: &mut NodeReport, desired: Option<&NodeDesired>) {
        self.snapshots.add_to(report);
        self.comparer.add_to(report, desired);
    }
}

/// Runs the lifecycle of one node.
pub(super) struct Driver {
    site: Arc<Site>,
    clock: Clock,
    life: Lifecycle,
    received_inputs: mpsc::Receiver<Input>,
    events: mpsc::Receiver<Event>,
    store_launcher: launch::LauncherClient,
    engine_launcher: launch::LauncherClient,
    store_orders: mpsc::Sender<(OrderId, StoreOrder)>,
    engine_orders: mpsc::Sender<(OrderId, EngineOrder)>,
    donor_orders: mpsc::Sender<(OrderId, DonorOrder)>,
    gate: Arc<Gate>,
    services: Services,
    /// The state of a restore's staged data and rollback file, as last sent to the lifecycle.
    data: (DataSight, DataSight),
    writings: mpsc::Sender<WriteRequest>,
    pace: watch::Sender<Pace>,
    view: watch::Sender<SidecarView>,
    desired: Option<Arc<NodeDesired>>,
    mark: Option<DesiredMark>,
    access_files: AccessFiles,
    phase: (NodePhase, Timestamp),
    operator_heard_at: Option<Instant>,
    ended: bool,
}

impl Driver {
    /// Resumes the lifecycle from the saved state, and starts the tasks for store, engine, donor
    /// and disk.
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
            record: disk::load_record(&site),
            exposed: sockets::is_exposed(&site),
        });
        let launcher = |name: ProcessName| {
            launch::LauncherClient::spawn(name, site.launcher_socket(name), inputs.clone())
        };
        let (to_driver, events) = mpsc::channel(QUEUE);
        let pace = watch::Sender::new(pace_of(&life));
        let (store_orders, orders) = mpsc::channel(QUEUE);
        tokio::spawn(store_task::attend(
            Arc::clone(&site),
            Inbox::new(orders, pace.subscribe()),
            to_driver.clone(),
        ));
        let (engine_orders, orders) = mpsc::channel(QUEUE);
        tokio::spawn(engine_task::attend(
            Arc::clone(&site),
            Inbox::new(orders, pace.subscribe()),
            to_driver.clone(),
        ));
        let now = clock.now();
        let phase = (life.outline(now).phase, now);
        let desired = desired.map(Arc::new);
        let mark = desired.as_deref().map(DesiredMark::of);
        let mut report = make_report(&site, &life, desired.as_deref(), mark.clone(), phase, now);
        services.add_to(&mut report, desired.as_deref());
        let view = watch::Sender::new(SidecarView {
            report,

            desired: desired.clone(),
            started: false,
            ready: false,
            live: true,
            donor: None,
            donates: false,
            store_socket: sockets::current(&site),
            operator_heard_at: None,
        });
        let (writings, to_write) = mpsc::channel(RECORD_QUEUE);
        let shown = view.subscribe();
        tokio::spawn(write(Arc::clone(&site), shown, to_write, to_driver.clone()));
        let gate = Arc::clone(&reach.gate);
        let (donor_orders, orders) = mpsc::channel(QUEUE);
        let shown = view.subscribe();
        tokio::spawn(donor_task::attend(
            Arc::clone(&site),
            reach,
            shown,
            orders,
            to_driver,
        ));
        Self {
            store_launcher: launcher(ProcessName::Store),
            engine_launcher: launcher(ProcessName::Engine),
            site,
            clock,
            life,
            received_inputs,
            events,
            store_orders,
            engine_orders,
            donor_orders,
            gate,
            services,
            data: (DataSight::Missing, DataSight::Missing),
            writings,
            pace,
            view,
            desired,
            mark,
            access_files: AccessFiles::default(),
            phase,
            operator_heard_at: None,
            ended: false,
        }
    }

    /// Subscribes to the view that the driver publishes.
    pub(super) fn view(&self) -> watch::Receiver<SidecarView> {
        self.view.subscribe()
    }

    /// Runs until the node has left the ring.
    pub(super) async fn run(mut self) {
        let mut next_tick = Instant::now();
        while !self.ended {
            next_tick = next_tick.min(Instant::now() + self.life.interval());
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
                                next_tick = Instant::now() + self.life.interval();
                                self.poll_restore_data();
                                self.refresh_access();
                                self.handle(Event::Tick);
                            }
                        }
        }
    }

    fn take(&mut self, input: Input) {
        match input {
            Input::Desired(desired, answer) => self.take_desired(desired, answer),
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
                let mut outcome = self.life.may_be_copied(now, &ask.cluster_uid, ask.token);
                if !begun {
                    outcome = outcome.and_then(|()| self.has_room());
                }
                match &outcome {
                    Ok(()) => tracing::info!(peer = ask.node, "allowed a peer to copy the store"),
                    Err(why) => {
                        tracing::info!(peer = ask.node, %why, "refused a peer's copy of the store");
                    }
                }
                // A peer that has gone away meanwhile needs no answer.
                let _ = answer.send(outcome);
            }
            Input::DonorRefused { donor, why } => self.handle(Event::DonorRefused { donor, why }),
            Input::ProcessCall(word, by, answer) => {
                self.handle(Event::Told { word, by });
                let full = self.writings.try_send(WriteRequest::LastSave(answer));
                if full.is_err() {
                    tracing::warn!("the disk is too slow to save a start or stop call");
                }
            }
            Input::NotReadySeen => self.handle(Event::NotReadySeen),
            Input::Terminate => self.handle(Event::Terminate),
        }
    }

    /// Checks that the store has enough memory to fork for a peer's copy.
    fn has_room(&self) -> Result<(), CopyRefusal> {
        let sockets = self.site.run_dir.join("launch");
        let limit = launch::memory::read(&sockets, ProcessName::Store.name());
        let store = self.life.outline(self.clock.now()).store;
        let used = store.map(|store| store.used_memory_bytes);
        if let (Some(limit), Some(used)) = (limit, used) {
            room_for_copy(used, limit)?;
        }
        Ok(())
    }

    /// Follows a new document at once, because a stalled disk must not hide a crash. The sender
    /// gets its reply after the save. If the save fails, the node still follows the document: after
    /// a restart it reports the older one, and the operator sends the newest again.
    fn take_desired(&mut self, mut desired: Box<NodeDesired>, answer: DesiredReply) {
        let held = self.desired.as_deref();
        if let Err(why) = accept(&self.site.pod_uid, held, &desired) {
            let report = self.view.borrow().report.clone();
            tell(answer, Err(Refused { why, report }));
            return;
        }
        keep_access(held, &mut desired);
        // Queue the document before any record that results from it.
        let unkept = match self.writings.try_reserve() {
            Ok(place) => {
                place.send(WriteRequest::Desired(desired.clone(), answer));
                None
            }
            Err(_) => Some(answer),
        };
        self.mark = Some(DesiredMark::of(&desired));
        self.desired = Some(Arc::new((*desired).clone()));
        self.operator_heard_at = Some(Instant::now());
        tracing::info!(generation = desired.generation, "a new desired document");
        self.refresh_access();
        // A direct load that was prepared for another attempt is no longer valid.
        self.poll_restore_data();
        self.handle(Event::Desired(desired));
        if let Some(answer) = unkept {
            tracing::warn!("the disk is too slow to save the desired document");
            tell(answer, Ok(self.view.borrow().report.clone()));
        }
    }

    fn write_access(&mut self) -> Result<(), DiskError> {
        let Some(desired) = &self.desired else {
            return Ok(());
        };
        let identity = self.services.credentials.identity();
        self.access_files
            .refresh(&self.site, desired, identity, Instant::now())
    }

    /// A running engine keeps its earlier file after a failure, and the operator sees that.
    fn refresh_access(&mut self) {
        if let Err(error) = self.write_access() {
            tracing::error!(%error, "cannot give the engine its users and keys");
        }
    }

    /// Handles one event, and the events that its effects cause immediately.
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

    /// Carries out one effect. Some effects have an immediate result.
    fn carry_out(&mut self, effect: NodeEffect) -> Option<Event> {
        match effect {
            NodeEffect::Render => {
                let desired = self.desired.as_deref()?;
                let store = self.life.startable(&desired.store);
                let startable = NodeDesired {
                    store,
                    ..desired.clone()
                };
                // An engine that started without its access file would be open to all.
                let rendered = self
                    .write_access()
                    .and_then(|()| disk::render(&self.site, &startable));
                return Some(Event::Rendered(rendered.map_err(|error| error.to_string())));
            }
            NodeEffect::Start(name) => {
                let outlived = self.life.has_outlived_files();
                if name == ProcessName::Store && outlived {
                    disk::remove_outlived(&self.site);
                }
                let written = disk::last_written(&self.site);
                let written = written.filter(|_| name == ProcessName::Store && !outlived);
                self.launcher(name).start();
                return written.map(Event::FilesFound);
            }
            NodeEffect::Stop { process, grace } => self.launcher(process).stop(grace),
            NodeEffect::Withdraw => {
                if let Err(error) = sockets::withdraw(&self.site) {
                    tracing::error!(%error, "cannot take the store's socket from the engine");
                }
            }
            NodeEffect::OpenStream => self.gate.open(),
            NodeEffect::EndProviding => self.gate.plays(None),
            NodeEffect::Save(record) => {
                if self.writings.try_send(WriteRequest::Save(record)).is_err() {
                    tracing::warn!("the disk is too slow to save the node's record");
                }
            }
            NodeEffect::Order(id, order) => return self.pass_on(id, order),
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

    fn pass_on(&self, id: OrderId, order: Order) -> Option<Event> {
        tracing::debug!(?id, ?order, "order from the lifecycle");
        let passed = match order {
            Order::Expose => return Some(answer(id, sockets::expose(&self.site))),
            Order::SetAside => {
                // Only quick renames, which must finish before the store can start again.
                return Some(answer(id, disk::set_aside(&self.site, self.clock.now())));
            }
            Order::KeepFiles => {
                // Renames, as above.
                return Some(answer(id, kept_aside::keep(&self.site, self.clock.now())));
            }
            Order::Record(record) => self
                .writings
                .try_send(WriteRequest::Record(id, record))
                .is_ok(),
            Order::CopyDonor => self.order_store(id, StoreOrder::CopyDonor),
            Order::Detach => self.order_store(id, StoreOrder::Detach),
            Order::FollowFeed => self.order_store(id, StoreOrder::FollowFeed),
            Order::StoreSetting { name, value } => {
                self.order_store(id, StoreOrder::Setting { name, value })
            }
            Order::EngineState(state) => self.order_engine(id, EngineOrder::State(state)),
            Order::Consistency(consistency) => {
                self.order_engine(id, EngineOrder::Consistency(consistency))
            }
            Order::Timeout(timeout_ms) => self.order_engine(id, EngineOrder::Timeout(timeout_ms)),
            Order::CheckCapture(received) => {
                self.order_engine(id, EngineOrder::CheckCapture(received))
            }
            Order::CommitCapture(received) => {
                self.order_engine(id, EngineOrder::CommitCapture(received))
            }
            Order::PauseStream => return Some(answer(id, self.gate.pause())),
            Order::LetThrough { history, offset } => {
                self.order_donor(id, DonorOrder::LetThrough { history, offset })
            }
            Order::Provide { restore, which } => {
                return Some(match self.provide(&restore, which) {
                    Ok(provided) => Event::Provided(id, provided),
                    Err(error) => Event::Failed(id, error.to_string()),
                });
            }
            Order::SavePrevious { restore } => {
                self.services.snapshots.save_previous(restore);
                return Some(Event::Done(id));
            }
            Order::ReadDonor => self.order_donor(id, DonorOrder::Read),
            Order::ReadCut => self.order_donor(id, DonorOrder::Cut),
            Order::AskPeers => self.order_donor(id, DonorOrder::Peers),
        };
        (!passed).then(|| Event::Failed(id, "too many orders wait already".to_owned()))
    }

    /// Makes the tunnel serve the data of a restore to the store.
    fn provide(&self, restore: &str, which: WhichData) -> Result<Provided, DiskError> {
        let path = match which {
            WhichData::Staged => self.site.staged(restore),
            WhichData::Previous => self.site.previous(restore),
        };
        let direct = self.services.snapshots.direct(restore);
        let direct = direct.filter(|_| which == WhichData::Staged);
        let (bytes, source): (_, Box<dyn tunnel::Source>) = if let Some(direct) = direct {
            (direct.length(), Box::new(direct))
        } else {
            let facts = std::fs::metadata(&path).map_err(|source| DiskError::Read {
                path: path.clone(),
                source,
            })?;
            (facts.len(), Box::new(tunnel::File(path)))
        };
        let now = self.clock.now();
        let history = tunnel::fresh_history(&format!("{} {restore} {now}", self.site.pod_uid));
        self.gate.plays(Some(Arc::new(tunnel::Play {
            history: history.clone(),
            source,
        })));
        Ok(Provided { history, bytes })
    }

    /// Tells the lifecycle when a restore's staged data or rollback file changes state.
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

    /// The store counts copied bytes only when it loads through a file. The tunnel always counts
    /// them.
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

    fn order_store(&self, id: OrderId, order: StoreOrder) -> bool {
        self.store_orders.try_send((id, order)).is_ok()
    }

    fn order_engine(&self, id: OrderId, order: EngineOrder) -> bool {
        self.engine_orders.try_send((id, order)).is_ok()
    }

    fn order_donor(&self, id: OrderId, order: DonorOrder) -> bool {
        self.donor_orders.try_send((id, order)).is_ok()
    }

    fn launcher(&self, name: ProcessName) -> &launch::LauncherClient {
        match name {
            ProcessName::Store => &self.store_launcher,
            ProcessName::Engine => &self.engine_launcher,
        }
    }

    /// Publishes the view, and sets the polling pace of the tasks.
    fn show(&mut self) {
        let pace = pace_of(&self.life);
        self.pace.send_if_modified(|shown| {
            let differs = *shown != pace;
            *shown = pace;
            differs
        });
        let now = self.clock.now();
        let phase = self.life.outline(now).phase;
        if phase != self.phase.0 {
            tracing::info!(from = ?self.phase.0, to = ?phase, "the node's phase");
            self.phase = (phase, now);
        }
        let desired = self.desired.clone();
        let mut report = make_report(
            &self.site,
            &self.life,
            desired.as_deref(),
            self.mark.clone(),
            self.phase,
            now,
        );
        self.services.add_to(&mut report, desired.as_deref());
        let view = SidecarView {
            report,

            desired,
            started: self.life.is_prepared(),
            ready: self.life.is_ready(),
            live: true,
            donor: self.life.donor().cloned(),
            donates: self.life.donates(),
            store_socket: sockets::current(&self.site),
            operator_heard_at: self.operator_heard_at,
        };
        self.view.send_if_modified(|shown| {
            let differs = differs(shown, &view);
            if differs {
                *shown = view;
            }
            differs
        });
    }
}

fn tell(answer: DesiredReply, outcome: Result<NodeReport, Refused>) {
    if answer.send(outcome).is_err() {
        tracing::debug!("the sender of the desired document did not wait for the answer");
    }
}

/// Writes documents and records in order, off the driver's thread. A slow disk must not keep the
/// node from noticing a crash.
async fn write(
    site: Arc<Site>,
    view: watch::Receiver<SidecarView>,
    mut writings: mpsc::Receiver<WriteRequest>,
    events: mpsc::Sender<Event>,
) {
    let mut last = Ok(());
    let mut next = None;
    loop {
        let writing = match next.take() {
            Some(writing) => Some(writing),
            None => writings.recv().await,
        };
        let Some(writing) = writing else { return };
        let (id, record) = match writing {
            WriteRequest::Desired(desired, answer) => {
                let save = move |site: &Site| disk::save_desired(site, &desired);
                if let Err(why) = saved(&site, save).await {
                    tracing::warn!(%why, "cannot save the desired document");
                }
                tell(answer, Ok(view.borrow().report.clone()));
                continue;
            }
            WriteRequest::LastSave(answer) => {
                // The caller may have gone away.
                let _ = answer.send(last.clone());
                continue;
            }
            WriteRequest::Save(mut record) => {
                // Records arrive every second. A slower disk gets only the newest.
                while next.is_none() {
                    match writings.try_recv() {
                        Ok(WriteRequest::Save(newer)) => record = newer,
                        Ok(other) => next = Some(other),
                        Err(_) => break,
                    }
                }
                (None, record)
            }
            WriteRequest::Record(id, record) => (Some(id), record),
        };
        let report = view.borrow().report.clone();
        let save = move |site: &Site| {
            kept_aside::release(site, &report);
            disk::save_record(site, &record)
        };
        let outcome = saved(&site, save).await;
        last.clone_from(&outcome);
        if let Err(why) = &outcome {
            tracing::warn!(%why, "cannot save the node's record");
        }
        if let Some(id) = id
            && events.send(answer(id, outcome)).await.is_err()
        {
            return;
        }
    }
}

/// Runs a write on a blocking thread.
async fn saved(
    site: &Arc<Site>,
    save: impl FnOnce(&Site) -> io::Result<()> + Send + 'static,
) -> SaveResult {
    let site = Arc::clone(site);
    let written = tokio::task::spawn_blocking(move || save(&site)).await;
    written
        .unwrap_or_else(|error| Err(error.into()))
        .map_err(Arc::new)
}

fn pace_of(life: &Lifecycle) -> Pace {
    let timeout = life.desired().map_or(FIRST_TIMEOUT, |desired| {
        Duration::from_millis(u64::from(desired.health.timeout_ms))
    });
    Pace {
        interval: life.interval(),
        timeout,
        client_port: life.asks_client_port(),
    }
}

fn make_report(
    site: &Site,
    life: &Lifecycle,
    desired: Option<&NodeDesired>,
    mark: Option<DesiredMark>,
    (phase, since): (NodePhase, Timestamp),
    now: Timestamp,
) -> NodeReport {
    let outline = life.outline(now);
    NodeReport {
        node: desired.map_or_else(|| site.node.clone(), |desired| desired.node.name.clone()),
        pod_uid: site.pod_uid.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        at: now,
        desired: mark,
        phase,
        since,
        reason: outline.reason.to_owned(),
        message: outline.message,
        ready: life.is_ready(),
        proof: outline.proof,
        unproven: outline.unproven,
        awaiting: outline.awaiting,
        store: outline.store,
        engine: outline.engine,
        store_process: outline.store_process,
        engine_process: outline.engine_process,
        warm_up: outline.warm_up,
        copies: life.donor().map(|donor| donor.name.clone()),
        restart_required: life.restart_required(),
        findings: outline.findings,
        remedies: outline.remedies,
        snapshot: None,
        restore: outline.restore,
        compare: None,
        credentials: Vec::new(),
        features: NodeReport::current_features(),
        calls: Vec::new(),
    }
}

/// Whether the view has changed, or is due for its periodic update.
fn differs(shown: &SidecarView, view: &SidecarView) -> bool {
    let age = view.report.at.duration_since(shown.report.at);
    if Duration::try_from(age).is_ok_and(|age| age >= SHOW_AT_LEAST) {
        return true;
    }
    let at = shown.report.at;
    let same_report = shown.report
        == NodeReport {
            at,
            ..view.report.clone()
        };
    let same_desired = match (&shown.desired, &view.desired) {
        (Some(shown), Some(desired)) => Arc::ptr_eq(shown, desired),
        (None, None) => true,
        _ => false,
    };
    !(same_report
        && same_desired
        && shown.started == view.started
        && shown.ready == view.ready
        && shown.donor == view.donor
        && shown.donates == view.donates
        && shown.store_socket == view.store_socket
        && shown.operator_heard_at == view.operator_heard_at)
}
