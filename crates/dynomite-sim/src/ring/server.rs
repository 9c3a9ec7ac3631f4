//! Simulates the server process around an engine: its configuration, its polling of the sidecar for
//! the list of peers, its admin port and its shutdown.

use std::time::Duration;

use dynomite_api::contract::{
    ConsistencyLevel, EngineFacts, EngineState, NodeDesired, Persistence, Received,
};
use dynomite_engine::limits::MAX_POSTPONED_TICK_AGE;
use dynomite_engine::{
    Backlog, Committed, Engine, Greeting, LinkId, Now, RunState, Settings, VolumeJob,
};
use dynomite_lifecycle::{Command, EngineInfo, PingAnswer, ProcessName};
use dynomite_protocol::config::Config;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::order::DesiredOrder;
use dynomite_protocol::rescale::{DesiredRescale, RescaleTask};
use dynomite_protocol::resp::write;
use dynomite_protocol::seeds::Seed;
use dynomite_protocol::store::Module;
use dynomite_protocol::token::Token;
use serde_json::json;

use super::Ring;
use crate::mutation::Without;
use crate::store::FEED_PORT;
use crate::time::{ms, unix_millis};

/// How often an engine asks its sidecar for its seeds (the list of peers).
const SEEDS_INTERVAL: Duration = ms(1000);
/// How often an engine asks its sidecar for its seeds during a rescale.
const SEEDS_INTERVAL_WITH_TASK: Duration = ms(250);
/// For this long after its last contact with the operator, a sidecar prefers the peer addresses
/// from the operator to those from DNS.
const OPERATOR_ADDRESS_TTL: Duration = ms(30_000);
/// How long a terminating pod may wait in vain for a replica to merge its unreplicated writes.
/// After this time, the checks blame the network, and allow the loss of those writes.
const MERGE_TIMEOUT: Duration = ms(29_000);

const STATES: [(EngineState, RunState); 4] = [
    (EngineState::Standby, RunState::Standby),
    (EngineState::WritesOnly, RunState::WritesOnly),
    (EngineState::Resuming, RunState::Resuming),
    (EngineState::Normal, RunState::Normal),
];

pub(super) struct Server {
    pub(super) engine: Engine,
    pub(super) incarnation: String,
    pub(super) backlog: Backlog,
    pub(super) volume_jobs: Vec<VolumeJob>,
    /// Whether the engine was told that its volume has IO errors.
    pub(super) knows_failure: bool,
    pub(super) started: Duration,
    seeds_at: Duration,
    /// If the engine was idle and has postponed a timer tick, the time at which that tick was due.
    postponed_tick: Option<Duration>,
    provided: Option<Provided>,
    /// After `SIGTERM`: the deadline at which the engine exits even with open requests.
    stop_by: Option<Duration>,
}

/// What a sidecar returns when its engine asks for the list of peers.
#[derive(Clone, PartialEq)]
struct Provided {
    seeds: Vec<Seed>,
    quorum_racks: Vec<String>,
    order: Option<DesiredOrder>,
    rescale: Option<DesiredRescale>,
}

/// The details of a warm-up's cutover, at which a node stops copying its donor and applies live
/// writes.
pub struct Commit {
    /// What happened to the live writes that the engine had buffered during the copy.
    pub held: Committed,
    /// Which writes the donor's copy contained.
    pub donor: Received,
    /// Which writes the node had afterwards: those in the copy, and the buffered writes.
    pub own: Received,
}

impl Server {
    pub(super) fn drains(&self) -> bool {
        self.stop_by.is_some()
    }
}

/// The `dynomite.yml` of a node, as the real parser reads it.
fn config(desired: &NodeDesired, address: &str) -> Config {
    let mut pool = json!({
        "datacenter": desired.node.datacenter,
        "rack": desired.node.rack,
        "tokens": desired.node.token.to_string(),
        "listen": format!("{address}:8102"),
        "dyn_listen": format!("{address}:8101"),
        "servers": ["/store:1"],
        "dyn_seed_provider": "florida_provider",
        "read_consistency": desired.consistency.read.name(),
        "write_consistency": desired.consistency.write.name(),
        "timeout": desired.engine.timeout_ms,
    });
    for (name, value) in &desired.engine.settings {
        pool[name] = json!(value);
    }
    let text = json!({"dyn_o_mite": pool}).to_string();
    text.parse()
        .expect("the engine accepts the settings of the document")
}

fn level(level: ConsistencyLevel) -> Consistency {
    level.name().parse().expect("the engine knows every level")
}

impl Ring {
    pub(super) fn start_server(&mut self, node: usize) {
        let pod = &mut self.nodes[node];
        let Some(desired) = &pod.disk.desired else {
            return;
        };
        let incarnation = format!("{}-{:x}", pod.name, self.random.below(1 << 32));
        let mut settings =
            Settings::from_config(&config(desired, &pod.address), incarnation.clone());
        if !self.starts_normal {
            settings.start_state = RunState::Standby;
        }
        let mut engine = Engine::new(settings);
        if let Without::Engine(protection) = self.without {
            engine.take_out(protection);
        }
        if self.has_search {
            let greeted = engine.handle_store_greeting(&greeting_with_search());
            greeted.expect("the store is of its kind");
        }
        if let Some(bytes) = self.log_bytes {
            engine.limit_log(bytes);
        }
        if desired.store.persistence != Persistence::None {
            engine.open_volume(pod.disk.hard_state.clone().into());
        }
        pod.server = Some(Box::new(Server {
            engine,
            incarnation,
            backlog: Backlog::open(&pod.disk.backlog),
            volume_jobs: Vec::new(),
            knows_failure: false,
            started: self.now,
            seeds_at: self.now,
            postponed_tick: None,
            provided: None,
            stop_by: None,
        }));
        self.read_seeds(node);
    }

    /// Simulates `SIGTERM` for the engine, which then has the time `grace` to finish its requests.
    pub(super) fn stop_server(&mut self, node: usize, grace: Duration) {
        // Record this shutdown as a failure if the manual allows it to lose writes. See "A pod that
        // leaves" in `docs/reference/recovery.md`.
        let since = self.nodes[node].terminating;
        // No replica merges the writes of a removed rack, so its pod does not wait for that. Only
        // the time that the operator has waited before removing the rack counts.
        let is_removed = self.nodes[node].is_removed();
        let has_waited = |since| {
            since + MERGE_TIMEOUT <= self.now
                && (self.network.loss_percent > 0 || self.has_outlasted_wait(node, since))
        };
        if let Some(since) = since.filter(|it| is_removed && self.has_outlasted_wait(node, *it)) {
            self.note_removal(node, since);
        } else if since.is_some_and(has_waited) {
            self.note_failure(node);
        } else {
            self.note_end_of_proof(node);
        }
        if let Some(server) = self.nodes[node].server.as_mut().filter(|it| !it.drains()) {
            server.stop_by = Some(self.now + grace);
            self.with_engine(node, Engine::handle_drain);
        }
    }

    pub(super) fn tick_server(&mut self, node: usize) {
        let Some(server) = &self.nodes[node].server else {
            return;
        };
        if server
            .stop_by
            .is_some_and(|end| self.now >= end || server.engine.is_drained())
        {
            // Finish the pending writes to the volume first, as the real server does before it
            // exits.
            self.end_volume_jobs(node);
            if let Some(event) = self.exit(node, ProcessName::Engine, "exit status 0") {
                self.tell(node, event);
            }
            return;
        }
        if self.now >= server.seeds_at {
            self.read_seeds(node);
        }
        if let Some(server) = &mut self.nodes[node].server
            && server.postponed_tick.is_none()
            && server.engine.may_postpone_tick()
        {
            server.postponed_tick = Some(self.now);
            return;
        }
        let store_works = self.is_store_runnable(node);
        let used = self.processor_use(node);
        self.with_engine(node, |engine, now| {
            if store_works && engine.awaits_store() {
                engine.note_store_works(now);
            }
            engine.set_processor_use(used);
            engine.handle_tick(now);
        });
    }

    /// The current time as a node's engine sees it: its uptime, and its machine's wall clock.
    pub fn clock(&self, node: usize) -> Now {
        let node = &self.nodes[node];
        let started = node.server.as_ref().map_or(self.now, |it| it.started);
        Now {
            since_start: self.now.saturating_sub(started),
            unix_millis: unix_millis(self.now, node.clock_ms).cast_unsigned(),
        }
    }

    /// Calls `act` on a node's engine if the engine is running, and then performs the IO that the
    /// engine has requested.
    pub fn with_engine<T>(
        &mut self,
        node: usize,
        act: impl FnOnce(&mut Engine, Now) -> T,
    ) -> Option<T> {
        let now = self.clock(node);
        let postponed = self.nodes[node].server.as_mut()?.postponed_tick.take();
        if postponed.is_some_and(|at| self.now < at + MAX_POSTPONED_TICK_AGE) {
            self.nodes[node].engine_mut()?.handle_tick(now);
        }
        let result = act(self.nodes[node].engine_mut()?, now);
        while let Some(output) = self.nodes[node].engine_mut()?.poll_output() {
            self.perform(node, output);
        }
        self.read_engine_log(node);
        if let Err(rule) = self.nodes[node].engine_mut()?.check_invariants() {
            panic!("{rule}: {}", self.nodes[node].describe());
        }
        Some(result)
    }

    /// Makes the engine ask its sidecar for the list of peers, and applies any changes.
    pub fn read_seeds(&mut self, node: usize) {
        let (Some(provided), Some(server)) = (self.provide(node), &mut self.nodes[node].server)
        else {
            return;
        };
        let task = provided.rescale.as_ref().and_then(|it| it.task.as_ref());
        server.seeds_at = self.now + task.map_or(SEEDS_INTERVAL, |_| SEEDS_INTERVAL_WITH_TASK);
        if server.provided.as_ref() == Some(&provided) {
            return;
        }
        server.provided = Some(provided.clone());
        self.with_engine(node, |engine, now| {
            engine.set_quorum_racks(provided.quorum_racks);
            engine.set_order(
                now,
                provided.order,
                Some(("127.0.0.1".to_owned(), FEED_PORT)),
            );
            engine.set_rescale(now, provided.rescale);
            engine.handle_seeds(now, &provided.seeds);
        });
    }

    fn provide(&self, node: usize) -> Option<Provided> {
        let sidecar = self.nodes[node].sidecar.as_ref()?;
        let desired = sidecar
            .life
            .desired()
            .filter(|_| sidecar.life.may_serve_seeds())?;
        let is_fresh = sidecar
            .heard_at
            .is_some_and(|at| self.now < at + OPERATOR_ADDRESS_TTL);
        let seeds = desired.peers.iter().map(|peer| {
            let seen = peer.address.as_ref();
            let found = self.resolve(&peer.host).map(|it| &self.nodes[it].address);
            let best = if is_fresh {
                seen.or(found)
            } else {
                found.or(seen)
            };
            Seed {
                host: best.unwrap_or(&peer.host).clone(),
                port: peer.port,
                rack: peer.rack.clone(),
                datacenter: peer.datacenter.clone(),
                token: Token(peer.token.0),
            }
        });
        let mut rescale = sidecar.life.rescale().cloned();
        if let (Without::Sweep, Some(it)) = (self.without, &mut rescale) {
            it.task.take_if(|task| *task == RescaleTask::Sweep);
        }
        Some(Provided {
            seeds: seeds.collect(),
            quorum_racks: desired.quorum_racks.clone(),
            order: desired.desired_order_at(sidecar.life.is_draining()),
            rescale,
        })
    }

    /// Executes a sidecar's command, which a real sidecar would send to the engine's admin port.
    pub(super) fn administer(&mut self, node: usize, command: &Command) -> Result<(), String> {
        let mut commit = None;
        let outcome = self.with_engine(node, |engine, now| {
            match command {
                Command::EngineState(state) => {
                    let known = STATES.iter().find(|it| it.0 == *state);
                    engine.handle_state(now, known.ok_or("there is no such state")?.1);
                }
                Command::Consistency(levels) => {
                    engine.set_read_consistency(level(levels.read));
                    engine.set_write_consistency(level(levels.write));
                }
                Command::Timeout(millis) => engine.set_timeout(ms((*millis).into())),
                Command::Resume => engine
                    .handle_resume(now)
                    .then_some(())
                    .ok_or("it cannot resume now")?,
                Command::CheckCapture(donor) => {
                    engine
                        .check_capture(now, donor)
                        .map_err(|why| why.to_string())?;
                }
                Command::CommitCapture(donor) => {
                    let held = engine
                        .handle_commit(now, donor)
                        .map_err(|why| why.to_string())?;
                    let (donor, own) = (*donor.clone(), engine.received(now).unwrap_or_default());
                    commit = Some(Commit { held, donor, own });
                }
                other => unreachable!("{other:?} is no command to the engine"),
            }
            Ok(())
        });
        self.commits.extend(commit);
        outcome.ok_or("the engine is down")?
    }

    /// The engine's state, as a sidecar reads it from `/info` on the engine's admin port.
    pub(super) fn engine_sight(&self, node: usize, ping: PingAnswer) -> Option<EngineInfo> {
        let (engine, now) = (self.nodes[node].engine()?, self.clock(node));
        let report = engine.report();
        let mut order = report.order;
        if self.without == Without::Drain {
            (order.lone_writes, order.awaits_writes) = (None, false);
        }
        let connected = || report.links.iter().filter(|link| link.connected);
        let peers = connected().filter(|link| link.peer.is_some());
        Some(EngineInfo {
            facts: EngineFacts {
                state: STATES.iter().find(|it| it.1 == report.state)?.0,
                incarnation: report.settings.incarnation.clone(),
                version: String::new(),
                uptime_seconds: now.since_start.as_secs(),
                peers_connected: u32::try_from(peers.count()).ok(),
                received: engine.received(now).ok(),
                quorum_racks: Some(report.quorum_racks.to_vec()),
                store_connected: Some(connected().any(|link| link.id == LinkId::STORE)),
                order: Some(order),
                unreached: Vec::new(),
                forwarding: None,
                refused: Vec::new(),
                access: None,
            },
            ping,
            client_requests: report.counters.client_read_requests
                + report.counters.client_write_requests,
            in_flight: Some(report.client_in_flight as u64),
        })
    }
}

/// The replies that a store with the Search module gives when its engine connects and asks for its
/// commands and settings. The engine knows all other commands of the model store without asking.
fn greeting_with_search() -> Greeting {
    let names = ["getex", "lmpop", "ft.create", "ft.dropindex"];
    let described = names.map(|it| {
        let length = it.len();
        format!("*6\r\n${length}\r\n{it}\r\n:-2\r\n*0\r\n:0\r\n:0\r\n:0\r\n")
    });
    let settings = Module::Search.settings().iter();
    Greeting {
        commands: format!("*{}\r\n{}", names.len(), described.concat()).into(),
        switches: write::strings_reply(settings.flat_map(|it| [it.0, it.1]).collect::<Vec<_>>()),
        ..Greeting::default()
    }
}
