//! The event loop: feeds socket events to the engine and carries out its outputs.
//!
//! ```text
//!   listeners ─┐                                      ┌─▶ write to sockets
//!   readers ───┼─▶ events ─▶ Engine::handle_* ─▶ poll ┼─▶ connect, disconnect, close
//!   admin ─────┤   (bounded)                          └─▶ pause, resume reading
//!   seeds, tick┘
//! ```
//!
//! Everything runs on one thread. Events are handled in batches, so that all bytes ready for one
//! connection leave in one write.

mod connection;
mod dial;

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::rc::Rc;

use dynomite_engine::limits::TICK;
use dynomite_engine::{
    Attempt, Conn, CutId, Engine, LinkId, Output, RunState, SessionId, SessionKind, Settings,
};
use dynomite_protocol::config::{Config, Endpoint, SeedProvider};
use dynomite_protocol::dnode::is_ring;
use dynomite_protocol::limits::MAX_RING;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::admin::{self, AdminAnswer, Reply};
use crate::clock::Clock;
use crate::event::DriverEvent;
use crate::limits::{CONNECT_TIMEOUT, DRAIN, EVENTS_PER_TURN, MAX_EVENTS};
use crate::listen;
use crate::open_files;
use crate::seeds_provider;
use crate::socket::Socket;
use connection::Connection;

/// Serves until SIGTERM or SIGINT, then until open requests are answered.
pub(crate) async fn run(config: &Config) -> anyhow::Result<()> {
    let (events, incoming) = mpsc::channel(MAX_EVENTS);
    let mut listeners = Vec::new();
    let peer: fn(String) -> SessionKind = |_| SessionKind::Peer;
    for (endpoint, kind) in [
        (&config.dyn_listen, peer),
        (&config.listen, SessionKind::Client),
    ] {
        let listener = listen::bind(endpoint, config.backlog).await?;
        listeners
            .push(tokio::task::spawn_local(listener.serve(kind, events.clone())).abort_handle());
    }
    let stats = listen::bind(&config.stats_listen, config.backlog).await?;
    tokio::task::spawn_local(admin::serve(stats, events.clone()));
    if config.seed_provider == SeedProvider::Florida {
        let provider = seeds_provider::Florida::from_env();
        let interval = config.gos_interval;
        tokio::task::spawn_local(seeds_provider::poll(provider, interval, events.clone()));
    }
    let clock = Clock::new();
    let mut settings = Settings::from_config(config, incarnation(clock));
    if let Some(address) = advertised_address() {
        settings.host = address;
    }
    if let Some(state) = start_state()? {
        settings.start_state = state;
    }
    settings.ring = ring()?;
    settings.max_clients = open_files::make_room_for(settings.max_clients);
    tracing::info!(
        listen = %config.listen, peers = %config.dyn_listen, admin = %config.stats_listen,
        store = %config.server, datacenter = %config.datacenter, rack = %config.rack,
        token = %config.token, "dynomite {}", env!("CARGO_PKG_VERSION")
    );
    let mut driver = Driver {
        engine: Engine::new(settings),
        clock,
        pool_name: config.pool_name.clone(),
        events,
        connections: HashMap::new(),
        touched: HashSet::new(),
        connecting: HashMap::new(),
        cuts: HashMap::new(),
    };
    driver.serve(incoming, listeners).await
}

/// The address to show for this node, by the variables of Netflix's engine.
fn advertised_address() -> Option<String> {
    let names = ["EC2_PUBLIC_IPV4", "EC2_LOCAL_IPV4"];
    names
        .iter()
        .filter_map(|name| std::env::var(name).ok())
        .find(|value| !value.is_empty())
}

/// The start state. It comes from a variable because the same file must work for Netflix's engine,
/// which rejects unknown keys.
fn start_state() -> anyhow::Result<Option<RunState>> {
    match std::env::var("DYNOMITE_START_STATE").as_deref() {
        Ok("standby") => Ok(Some(RunState::Standby)),
        Ok("normal") => Ok(Some(RunState::Normal)),
        Ok(other) => anyhow::bail!("DYNOMITE_START_STATE is normal or standby, not `{other}`"),
        Err(_) => Ok(None),
    }
}

/// The name of the ring; a variable for the same reason as the start state.
fn ring() -> anyhow::Result<Option<String>> {
    let given = std::env::var("DYNOMITE_RING").ok();
    let given = given.filter(|name| !name.is_empty());
    if let Some(name) = given.as_ref().filter(|name| !is_ring(name)) {
        anyhow::bail!(
            "DYNOMITE_RING is a name without blanks of at most {MAX_RING} bytes, not `{name}`"
        );
    }
    Ok(given)
}

/// A random id for this run of the process.
fn incarnation(clock: Clock) -> String {
    let random = RandomState::new().hash_one((std::process::id(), clock.now().unix_millis));
    format!("{random:016x}")
}

/// Ignores the signals that control the log of Netflix's engine; by default they would end or stop
/// the process. 21 and 22 are SIGTTIN and SIGTTOU.
fn ignore_signals() -> anyhow::Result<()> {
    let user = [
        SignalKind::hangup(),
        SignalKind::user_defined1(),
        SignalKind::user_defined2(),
    ];
    let terminal = [21, 22].map(SignalKind::from_raw);
    for kind in user.into_iter().chain(terminal) {
        let mut stream = signal(kind)?;
        tokio::task::spawn_local(async move {
            while stream.recv().await.is_some() {
                tracing::info!("signal {} is ignored", kind.as_raw_value());
            }
        });
    }
    Ok(())
}

struct Driver {
    engine: Engine,
    clock: Clock,
    pool_name: String,
    events: Sender<DriverEvent>,
    connections: HashMap<Conn, Connection>,
    /// Connections with something new to write.
    touched: HashSet<Conn>,
    connecting: HashMap<LinkId, AbortHandle>,
    /// Admin requests that wait for a cut.
    cuts: HashMap<CutId, oneshot::Sender<AdminAnswer>>,
}

impl Driver {
    async fn serve(
        &mut self,
        mut incoming: Receiver<DriverEvent>,
        listeners: Vec<AbortHandle>,
    ) -> anyhow::Result<()> {
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        ignore_signals()?;
        loop {
            tokio::select! {
                Some(event) = incoming.recv() => self.handle(event),
                _ = tick.tick() => self.engine.handle_tick(self.clock.now()),
                _ = terminate.recv() => break,
                _ = interrupt.recv() => break,
            }
            self.turn(&mut incoming);
        }
        tracing::info!("stopping: open requests are finished first");
        listeners.iter().for_each(AbortHandle::abort);
        self.engine.handle_drain(self.clock.now());
        self.turn(&mut incoming);
        let drained = timeout(DRAIN, async {
            while !self.engine.is_drained() {
                tokio::select! {
                    Some(event) = incoming.recv() => self.handle(event),
                    _ = tick.tick() => self.engine.handle_tick(self.clock.now()),
                }
                self.turn(&mut incoming);
            }
        });
        if drained.await.is_err() {
            tracing::warn!("stopped with requests still open");
        }
        Ok(())
    }

    /// Handles a batch of queued events, then carries out the engine's outputs.
    fn turn(&mut self, incoming: &mut Receiver<DriverEvent>) {
        for _ in 0..EVENTS_PER_TURN {
            let Ok(event) = incoming.try_recv() else {
                break;
            };
            self.handle(event);
        }
        loop {
            while let Some(output) = self.engine.poll_output() {
                self.perform(output);
            }
            if self.touched.is_empty() {
                return;
            }
            for to in std::mem::take(&mut self.touched) {
                self.flush(to);
            }
        }
    }

    fn handle(&mut self, event: DriverEvent) {
        let now = self.clock.now();
        match event {
            DriverEvent::Accepted(socket, kind) => match self.engine.handle_accept(kind) {
                Ok(id) => self.add_session(id, Rc::new(socket)),
                Err(error) => {
                    tracing::debug!(%error, "a connection is refused");
                    socket.say("-ERR max number of clients reached\r\n");
                }
            },
            DriverEvent::SessionBytes(id, bytes) => {
                self.engine.handle_session_bytes(now, id, bytes);
            }
            DriverEvent::SessionEof(id) => self.engine.handle_session_eof(now, id),
            DriverEvent::SessionClosed(id) => self.forget_session(id),
            DriverEvent::StoreUp(attempt, socket, answer) => {
                self.engine.handle_store_greeting(&answer);
                self.add_link(LinkId::STORE, attempt, socket);
            }
            DriverEvent::LinkUp(id, attempt, socket) => self.add_link(id, attempt, socket),
            DriverEvent::LinkBytes(id, attempt, bytes) => {
                self.engine.handle_link_bytes(now, id, attempt, bytes);
            }
            DriverEvent::LinkDown(id, attempt, why) => {
                if let Some(why) = why {
                    self.engine.note_link_trouble(id, &why);
                }
                self.connections.remove(&Conn::Link(id, attempt));
                self.engine.handle_link_down(now, id, attempt);
            }
            DriverEvent::Writable(to) => {
                if let Some(connection) = self.connections.get_mut(&to) {
                    connection.waiting = false;
                    self.touched.insert(to);
                }
            }
            DriverEvent::Seeds(known) => {
                self.engine.set_quorum_racks(known.quorum_racks);
                // Before the peers, so that no write is distributed in a ring with one order.
                self.engine.set_order(now, known.order, known.feed);
                self.engine.handle_seeds(now, known.seeds);
            }
            DriverEvent::Admin(asked, reply) => {
                match admin::answer(&mut self.engine, now, &self.pool_name, &asked) {
                    // The admin client may have disconnected.
                    Reply::Now(answer) => drop(reply.send(answer)),
                    Reply::WhenCut(id) => drop(self.cuts.insert(id, reply)),
                }
            }
        }
    }

    fn perform(&mut self, output: Output) {
        match output {
            Output::Send { to, bytes } => {
                if let Some(connection) = self.connections.get_mut(&to) {
                    connection.push(bytes);
                    self.touched.insert(to);
                }
            }
            Output::PauseRead(id) => self.gate(id, false),
            Output::ResumeRead(id) => self.gate(id, true),
            Output::Close(id) => {
                let to = Conn::Session(id);
                if let Some(connection) = self.connections.get_mut(&to) {
                    connection.closing = true;
                    self.touched.insert(to);
                } else {
                    self.forget_session(id);
                }
            }
            Output::Abort(id) => self.forget_session(id),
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
                    // The admin client may have disconnected.
                    let _ = reply.send(answer);
                }
            }
            Output::Disconnect { link, attempt } => {
                if let Some(handle) = self.connecting.remove(&link) {
                    handle.abort();
                }
                self.connections.remove(&Conn::Link(link, attempt));
            }
        }
    }

    fn add_session(&mut self, id: SessionId, socket: Rc<Socket>) {
        let connection = Connection::session(id, socket, self.events.clone());
        self.connections.insert(Conn::Session(id), connection);
    }

    fn add_link(&mut self, id: LinkId, attempt: Attempt, socket: Rc<Socket>) {
        self.connecting.remove(&id);
        if self.engine.handle_link_up(self.clock.now(), id, attempt) {
            let connection = Connection::link(id, attempt, socket, self.events.clone());
            self.connections.insert(Conn::Link(id, attempt), connection);
        }
    }

    fn forget_session(&mut self, id: SessionId) {
        self.connections.remove(&Conn::Session(id));
        self.engine.handle_session_closed(self.clock.now(), id);
    }

    fn gate(&mut self, id: SessionId, open: bool) {
        if let Some(connection) = self.connections.get(&Conn::Session(id)) {
            connection.gate.set(open);
        }
    }

    /// Resolves the name at every attempt, so that a changed address is found, and a name that does
    /// not exist yet does not block the start.
    fn connect(&mut self, link: LinkId, attempt: Attempt, endpoint: Endpoint) {
        let events = self.events.clone();
        let task = async move {
            let event = match timeout(CONNECT_TIMEOUT, dial::dial(link, attempt, &endpoint)).await {
                Ok(Ok(connected)) => connected,
                Ok(Err(error)) => {
                    tracing::debug!(%endpoint, %error, "cannot connect");
                    DriverEvent::LinkDown(link, attempt, Some(error.to_string()))
                }
                Err(_) => {
                    tracing::debug!(%endpoint, "connecting took too long");
                    let why = format!("no answer within {} s", CONNECT_TIMEOUT.as_secs());
                    DriverEvent::LinkDown(link, attempt, Some(why))
                }
            };
            // The driver may have ended.
            let _ = events.send(event).await;
        };
        let handle = tokio::task::spawn_local(task).abort_handle();
        self.connecting.insert(link, handle);
    }

    fn flush(&mut self, to: Conn) {
        let Some(connection) = self.connections.get_mut(&to) else {
            return;
        };
        let written = connection.write(to, &self.events);
        let done = connection.closing && connection.is_empty();
        match written {
            Ok(0) => {}
            Ok(count) => self.engine.handle_sent(self.clock.now(), to, count),
            Err(error) => {
                tracing::debug!(%error, "a connection broke");
                self.broken(to);
                return;
            }
        }
        if done {
            if let Some(connection) = self.connections.remove(&to) {
                connection.linger();
            }
            self.broken(to);
        }
    }

    fn broken(&mut self, to: Conn) {
        match to {
            Conn::Session(id) => self.forget_session(id),
            Conn::Link(id, attempt) => {
                self.connections.remove(&to);
                self.engine.handle_link_down(self.clock.now(), id, attempt);
            }
        }
    }
}
