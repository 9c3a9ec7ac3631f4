//! The IO loop, called the *driver*. It feeds socket events to `Engine`, a state machine that does
//! no IO, and carries out that state machine's outputs.
//!
//! ```text
//!   listeners ──┐                              ┌─▶ write to sockets
//!   sockets ────┼─▶ Engine::handle_* ─▶ poll ──┼─▶ connect, disconnect, close
//!   background ─┤                              └─▶ pause, resume reading
//!   tick ───────┘
//! ```
//!
//! A *turn* is one iteration of the loop. It reads each ready socket once and then writes, so that
//! all pending bytes of a connection are sent in one write. The module `threads` runs the turns.

mod admission;
mod cipher;
mod connection;
mod connections;
mod dialer;
mod links;
mod listeners;
mod processor_meter;
mod sleepers;
mod store_activity;
mod store_limits;
mod threads;
mod ticks;
mod transfer;

use std::collections::HashMap;
use std::io;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use dynomite_engine::{Conn, CutId, Engine, LinkId, Now, Output, SessionId};
use dynomite_protocol::config::{Config, SeedProvider};
use dynomite_protocol::store::lifted_limits::ClientLimits;
use mio::{Events, Poll, Token, Waker};
use tokio::runtime::Handle;
use tokio::sync::mpsc::Receiver;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use crate::access_file::{Access, AccessSource};
use crate::admin::{self, AdminAnswer, Reply};
use crate::background::Polls;
use crate::clock::Clock;
use crate::driver_event::{ClearLinkTo, DriverEvent, EventSender};
use crate::environment::{log_dir, settings};
use crate::limits::{ACCEPTS_PER_TURN, DRAIN_TIMEOUT, MAX_EVENTS, MEET_PEERS_TIMEOUT};
use crate::listener::{self, Listener};
use crate::netflix_cipher::NetflixCipher;
use crate::open_file_limit::ClientRoom;
use crate::thread_count::ThreadCount;
use crate::tls_handshake::Port;
use crate::volume::Volume;
use crate::{background, seeds_provider};
use admission::{Doors, PEER_NEEDS_TLS};
use connection::{Connection, Party};
use connections::{ConnectionKey, Connections};
use links::Links;
use listeners::{CALLERS, Listeners};
use processor_meter::ProcessorMeter;
use store_activity::StoreActivity;
use transfer::{Reading, Writing};

/// The mio token with which the background thread wakes the IO loop. It is the first number after
/// the listeners' mio tokens.
const BACKGROUND: Token = Token(CALLERS.len());

/// Serves until SIGTERM or SIGINT arrives, and then finishes the open requests.
pub(crate) fn run(
    config: &Config,
    threads: ThreadCount,
    access: Access,
    source: AccessSource,
) -> anyhow::Result<()> {
    let poll = Poll::new()?;
    let (events, incoming) = EventSender::new(Waker::new(poll.registry(), BACKGROUND)?);
    let background = background::start()?;
    background::watch_signals(&background, &events)?;
    let clock = Clock::new();
    let mut driver = Driver {
        engine: Engine::new(settings(config, clock)?),
        client_room: ClientRoom::new(config.max_client_connections),
        clock,
        pool_name: config.pool_name.clone(),
        background: background.clone(),
        polls: Polls::default(),
        events: events.clone(),
        incoming,
        listeners: Listeners::new(poll.registry().try_clone()?),
        waiting_clients: None,
        connections: Connections::new(poll.registry().try_clone()?),
        doors: Doors::new(config.backlog),
        links: Links::new(config),
        cipher: NetflixCipher::new(config)?,
        store_activity: StoreActivity::new(config.server.clone()),
        processor_meter: ProcessorMeter::new(Instant::now(), None),
        cuts: HashMap::new(),
        volume: None,
        stop_by: None,
    };
    let peers = listener::bind(&config.dyn_listen, config.backlog)?;
    driver.listeners.open(Party::At(Port::Peers), peers)?;
    driver.waiting_clients = Some(listener::bind(&config.listen, config.backlog)?);
    let stats = listener::bind(&config.stats_listen, config.backlog)?;
    // Open the files on the volume only after binding the ports. A second engine that is started by
    // mistake then fails before it touches those files.
    driver.open_volume()?;
    // Apply the users and TLS rules before the IO loop runs. No connection is accepted until then,
    // so the rules apply to all connections.
    driver.apply_access(access)?;
    background.spawn(admin::serve(stats, events.clone()));
    background.spawn(source.watch(driver.polls.clone(), events.clone()));
    if driver.engine.lifts_store_limits() {
        let (store, polls) = (config.server.clone(), driver.polls.clone());
        background.spawn(store_limits::watch(store, polls, events.clone()));
    }
    if config.seed_provider == SeedProvider::Florida {
        let provider = seeds_provider::Florida::from_env();
        background.spawn(seeds_provider::poll(provider, config.gos_interval, events));
    }
    tracing::info!(
        listen = %config.listen, peers = %config.dyn_listen, admin = %config.stats_listen,
        store = %config.server, datacenter = %config.datacenter, rack = %config.rack,
        token = %config.token, "dynomite {}", env!("CARGO_PKG_VERSION")
    );
    Ok(threads::serve(driver, poll, threads)?)
}

struct Driver {
    engine: Engine,
    client_room: ClientRoom,
    clock: Clock,
    pool_name: String,
    background: Handle,
    polls: Polls,
    events: EventSender,
    incoming: Receiver<DriverEvent>,
    listeners: Listeners,
    /// The listener for clients, while it is bound but not yet accepting. The IO loop starts
    /// accepting once the engine has connected to its peers.
    waiting_clients: Option<Listener>,
    connections: Connections,
    doors: Doors,
    links: Links,
    /// The peer encryption of Netflix's Dynomite. `None` unless `secure_server_option` is set.
    cipher: Option<NetflixCipher>,
    store_activity: StoreActivity,
    processor_meter: ProcessorMeter,
    cuts: HashMap<CutId, oneshot::Sender<AdminAnswer>>,
    volume: Option<Volume>,
    /// After SIGTERM: the deadline for finishing open requests.
    stop_by: Option<Instant>,
}

impl Driver {
    fn open_volume(&mut self) -> io::Result<()> {
        if let Some(dir) = log_dir() {
            let (background, events) = (self.background.clone(), self.events.clone());
            let report = move |event| background.block_on(events.send(DriverEvent::Volume(event)));
            let (volume, hard_state) = Volume::open(dir, report)?;
            self.engine.open_volume(hard_state);
            self.volume = Some(volume);
        }
        Ok(())
    }

    fn tick(&mut self, now: Instant) {
        if self.engine.awaits_store() && self.store_activity.has_worked(now) {
            self.engine.note_store_works(self.clock.now());
        }
        if let Some(used) = self.processor_meter.read(now, &self.store_activity) {
            self.engine.set_processor_use(used);
        }
        self.engine.handle_tick(self.clock.now());
        self.polls.set_idle(self.engine.is_idle());
        self.listeners.retry();
        self.connections.end_lingering(now);
        self.end_forbidden(now);
        self.try_tls(now);
    }

    /// The time until the engine must send the messages that it is holding back in order to batch
    /// them.
    fn deferral(&self) -> Option<Duration> {
        Some(
            self.engine
                .deferred_until()?
                .saturating_sub(self.clock.now().since_start),
        )
    }

    fn send_deferred(&mut self) {
        if self.engine.deferred_until().is_some() {
            self.engine.send_deferred(self.clock.now());
        }
    }

    /// Records the readiness events of a poll, handles the background thread's events, and accepts
    /// new connections.
    fn take_in(&mut self, ready: &Events) {
        for event in ready {
            if event.token() == BACKGROUND {
                // Handle a bounded number of events. No event is lost, because every event that is
                // sent meanwhile wakes the loop again.
                for _ in 0..MAX_EVENTS {
                    let Ok(event) = self.incoming.try_recv() else {
                        break;
                    };
                    self.handle(event);
                }
            } else if !self.listeners.note(event.token()) {
                self.connections.note(event);
            }
        }
        for callers in CALLERS {
            for _ in 0..ACCEPTS_PER_TURN {
                let Some((socket, address)) = self.listeners.accept(callers) else {
                    break;
                };
                self.admit(socket, address, callers);
            }
        }
    }

    /// Carries out the engine's pending outputs. Bytes to send are only queued here, and are
    /// written to the sockets later.
    fn carry_out(&mut self) {
        while let Some(output) = self.engine.poll_output() {
            self.perform(output);
        }
    }

    fn handle(&mut self, event: DriverEvent) {
        let now = self.clock.now();
        match event {
            DriverEvent::Handshake(id, port, end) => self.end_handshake(id, port, end),
            DriverEvent::StoreLimits(limits) => self.enforce(limits),
            DriverEvent::StoreUnfit(attempt, why) => self.reject_store(attempt, why),
            DriverEvent::StoreUp(attempt, socket, greeting, limits) => {
                if let Some(limits) = limits {
                    self.enforce(limits);
                }
                if let Err(why) = self.engine.handle_store_greeting(&greeting) {
                    return self.reject_store(attempt, why);
                }
                self.add_clear_link(LinkId::STORE, attempt, socket, ClearLinkTo::Store);
                self.store_activity.find_process(&self.background);
            }
            DriverEvent::ClearLinkUp(id, attempt, socket, to) => {
                self.add_clear_link(id, attempt, socket, to);
            }
            DriverEvent::SecuredLinkUp(id, attempt, secured) => {
                let link = Connection::secured(secured, Party::Dialled, Conn::Link(id, attempt));
                self.add_link(id, attempt, link);
            }
            DriverEvent::LinkFailed(id, attempt, why) => self.fail_link(id, attempt, why),
            DriverEvent::TlsTried(id, attempt, works) => self.note_tls_tried(id, attempt, works),
            DriverEvent::Feed(listener) => {
                if let Err(error) = self.listeners.open(Party::Store, listener) {
                    tracing::warn!(%error, "cannot listen for the store's feed");
                }
            }
            DriverEvent::Seeds(known) => {
                self.engine.set_quorum_racks(known.quorum_racks);
                // Set the replication mode before the list of peers. Otherwise a ring with leaders
                // could briefly send each write to all replicas, as a leaderless ring does.
                self.engine.set_order(now, known.order, known.feed);
                self.engine.set_rescale(now, known.rescale.map(|it| *it));
                self.engine.handle_seeds(now, &known.seeds);
            }
            DriverEvent::Volume(event) => self.engine.handle_volume(now, event),
            DriverEvent::Access(access) => self.change_access(access),
            DriverEvent::Admin(asked, reply) => {
                let access = self.access_report();
                match admin::answer(&mut self.engine, now, &self.pool_name, &access, &asked) {
                    // Ignore a failure to send, because the admin client may have disconnected.
                    Reply::Now(answer) => drop(reply.send(answer)),
                    Reply::WhenCut(id) => drop(self.cuts.insert(id, reply)),
                }
            }
            DriverEvent::Stop if self.stop_by.is_some() => {}
            DriverEvent::Stop => self.begin_stop(now),
        }
    }

    fn enforce(&mut self, mut limits: ClientLimits) {
        limits.max_clients = limits.max_clients.map(|it| self.client_room.fit(it));
        self.engine.set_client_limits(limits);
    }

    fn perform(&mut self, output: Output) {
        match output {
            Output::Send { to, bytes } => {
                if let Some((key, connection)) = self.connection(to) {
                    match connection.push(bytes) {
                        Ok(()) => self.connections.queue_write(key),
                        Err(error) => self.cipher_failed(to, &error),
                    }
                }
            }
            Output::PauseRead(id) => self.pause(id, true),
            Output::ResumeRead(id) => self.pause(id, false),
            Output::Close(id) => match self.connection(Conn::Session(id)) {
                Some((key, connection)) => {
                    connection.is_closing = true;
                    self.connections.queue_write(key);
                }
                None => self.end(Conn::Session(id)),
            },
            Output::Abort(id) => self.end(Conn::Session(id)),
            Output::Connect {
                link,
                attempt,
                endpoint,
            } => self.connect(link, attempt, endpoint),
            Output::Cut { id, outcome } => {
                if let Some(reply) = self.cuts.remove(&id) {
                    let answer = match outcome {
                        Ok(cut) => admin::cut_json(&cut),
                        Err(why) => admin::refused(&why),
                    };
                    // Ignore a failure to send, because the admin client may have disconnected.
                    let _ = reply.send(answer);
                }
            }
            Output::Volume(job) => {
                if let Some(volume) = &mut self.volume {
                    volume.give(job);
                }
            }
            Output::Disconnect { link, attempt } => self.forget(Conn::Link(link, attempt)),
        }
    }

    /// Runs a task on the background thread; its result comes back as an event.
    fn in_background(
        &self,
        task: impl Future<Output = DriverEvent> + Send + 'static,
    ) -> AbortHandle {
        let events = self.events.clone();
        let task = async move { events.send(task.await).await };
        self.background.spawn(task).abort_handle()
    }

    fn connection(&mut self, owner: Conn) -> Option<(ConnectionKey, &mut Connection)> {
        let key = self.connections.find(owner)?;
        Some((key, self.connections.get_mut(key)?))
    }

    /// Adds a connection to the loop. If that fails, tells the engine that the connection is
    /// closed.
    fn add(&mut self, connection: Connection) -> Option<ConnectionKey> {
        let owner = connection.owner?;
        let added = self.connections.add(connection).inspect_err(|error| {
            tracing::warn!(%error, "cannot watch a new connection");
            self.end(owner);
        });
        added.ok()
    }

    fn pause(&mut self, id: SessionId, is_paused: bool) {
        if let Some((key, connection)) = self.connection(Conn::Session(id)) {
            connection.is_paused = is_paused;
            self.connections.queue_read(key);
        }
    }

    fn end_read(&mut self, key: ConnectionKey, reading: Reading) {
        let is_first = reading.is_first;
        let (Some(read), Some(connection)) = (
            self.connections.end_read(key, reading),
            self.connections.get_mut(key),
        ) else {
            return;
        };
        let Some(owner) = connection.owner else {
            // Discard the input, because the engine has closed this connection. It stays open only
            // so that the other side still gets the last bytes.
            if !read.is_ok_and(|arrival| !arrival.is_last) {
                self.connections.remove(key);
            }
            return;
        };
        let party = connection.party;
        let arrival = match read {
            Ok(arrival) => arrival,
            Err(error) => return self.broken(owner, &error),
        };
        let bytes = if is_first && !arrival.bytes.is_empty() {
            self.take_first_bytes(key, owner, party, arrival.bytes)
        } else {
            Some(arrival.bytes)
        };
        // Read the clock only after reading the bytes, because the leader's lease must be checked
        // against a time at which the request had already arrived.
        let bytes = bytes.filter(|bytes| !bytes.is_empty());
        let bytes = match bytes.map(|bytes| self.decipher(key, bytes)).transpose() {
            Ok(bytes) => bytes,
            Err(error) => return self.cipher_failed(owner, &error),
        };
        let now = self.clock.now();
        match (owner, bytes) {
            (Conn::Session(id), Some(bytes)) => self.engine.handle_session_bytes(now, id, bytes),
            (Conn::Link(id, attempt), Some(bytes)) => {
                self.engine.handle_link_bytes(now, id, attempt, bytes);
            }
            (_, None) => {}
        }
        match owner {
            _ if !arrival.is_last => {}
            Conn::Session(id) => self.engine.handle_session_eof(now, id),
            Conn::Link(..) => self.end(owner),
        }
    }

    /// Inspects the first bytes of a plaintext connection. Returns the bytes for the engine to
    /// process, or `None` if they start a TLS handshake or the connection is refused.
    fn take_first_bytes(
        &mut self,
        key: ConnectionKey,
        owner: Conn,
        party: Party,
        bytes: BytesMut,
    ) -> Option<BytesMut> {
        match (owner, party) {
            (Conn::Session(id), Party::At(port)) => self.sort_by_first_bytes(key, id, port, bytes),
            (Conn::Link(id, attempt), Party::Dialled) if bytes == PEER_NEEDS_TLS => {
                self.note_peer_needs_tls(id, attempt);
                None
            }
            _ => Some(bytes),
        }
    }

    fn end_write(&mut self, now: Now, key: ConnectionKey, writing: Writing) {
        let is_last = writing.is_last;
        let written = self.connections.end_write(key, writing);
        let Some(owner) = self.connections.get_mut(key).and_then(|it| it.owner) else {
            return;
        };
        match written {
            Ok(0) => {}
            Ok(count) => self.engine.handle_sent(now, owner, count),
            Err(error) => return self.broken(owner, &error),
        }
        let connection = self.connections.get_mut(key);
        if is_last && connection.is_some_and(|it| it.has_written_all()) {
            self.connections.linger(key);
            self.end(owner);
        }
    }

    fn broken(&mut self, owner: Conn, error: &io::Error) {
        let is_garbled = error.kind() == io::ErrorKind::InvalidData;
        match self.connection(owner).map(|(_, connection)| connection) {
            Some(connection) if is_garbled && connection.party != Party::At(Port::Clients) => {
                let peer = connection.socket.remote();
                let why = format!("cannot decrypt a peer's bytes: {error}");
                if matches!(owner, Conn::Session(_)) {
                    self.doors.complain(Port::Peers, &peer, &why);
                } else {
                    tracing::warn!(peer, why, "a link to a peer is closed");
                }
            }
            _ => tracing::debug!(%error, "a connection broke"),
        }
        self.end(owner);
    }

    /// Closes a connection at once, and tells the engine.
    fn end(&mut self, owner: Conn) {
        self.forget(owner);
        let now = self.clock.now();
        match owner {
            Conn::Session(id) => self.engine.handle_session_closed(now, id),
            Conn::Link(id, attempt) => self.engine.handle_link_down(now, id, attempt),
        }
    }

    fn forget(&mut self, owner: Conn) {
        if let Some(key) = self.connections.find(owner) {
            self.connections.remove(key);
        }
        match owner {
            Conn::Session(id) => self.doors.abandon_handshake(id),
            Conn::Link(id, attempt) => self.links.forget(id, attempt),
        }
    }

    /// Whether the process may exit now, after SIGTERM. Acknowledged writes may still be queued for
    /// replicas, so all queued bytes must first have been offered to their sockets.
    fn has_stopped(&self, has_open_work: bool) -> bool {
        let has_offered_all = !has_open_work && self.connections.queued_to_write() == 0;
        match self.stop_by {
            Some(_) if has_offered_all && self.engine.is_drained() => true,
            Some(end) if Instant::now() >= end => {
                tracing::warn!("stopped with requests still open");
                true
            }
            _ => false,
        }
    }

    /// Starts accepting clients once the engine has connected to its peers, or after a timeout. If
    /// it accepted clients earlier, the engine would refuse requests that it can answer a moment
    /// later. Until then, the clients wait in the kernel's listen backlog.
    fn let_clients_in(&mut self) -> io::Result<()> {
        let due = self.waiting_clients.take_if(|_| {
            self.engine.has_met_its_peers() || self.clock.now().since_start >= MEET_PEERS_TIMEOUT
        });
        match due {
            Some(listener) => self.listeners.open(Party::At(Port::Clients), listener),
            None => Ok(()),
        }
    }

    /// Stops accepting clients and peers. The store may still connect, because a leader needs its
    /// store to hand over leadership.
    fn begin_stop(&mut self, now: Now) {
        tracing::info!("stopping: open requests are finished first");
        self.stop_by = Some(Instant::now() + DRAIN_TIMEOUT);
        for callers in CALLERS.into_iter().filter(|it| *it != Party::Store) {
            self.listeners.close(callers);
        }
        self.waiting_clients = None;
        self.engine.handle_drain(now);
    }
}
