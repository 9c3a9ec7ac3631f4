//! Simulates a pod around a real `Lifecycle`: the store, the engine, the launchers that start them,
//! and a ring that keeps getting writes.
//!
//! The simulation knows all writes, and which of them the node's store has. So a test can check the
//! true state instead of what the node reports.
#![expect(
    clippy::struct_excessive_bools,
    reason = "each test has switches of its own"
)]

mod commands;
mod processes;
mod replication;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::contract::{
    ClusterRef, DesiredWriteOrder, Donor, EngineSettings, EngineState, Grant, HealthSettings, Hold,
    HoldStore, NodeDesired, NodeIdentity, NodePhase, NodeReport, OrderPosition, Peer,
    ReadWriteConsistency, Received, StoreRole, StoreSettings,
};
use dynomite_lifecycle::{
    Beginning, Command, CommandId, Event, Lifecycle, NodeEffect, Outline, ProcessCall, ProcessName,
    Record, StoreObservation,
};
use jiff::Timestamp;

/// The page of the manual that explains each problem that a node can report.
const PAGE: &str = include_str!("../../../../../docs/runbooks/index.md");
/// The pod's UID.
pub const POD: &str = "pod-1";
/// The length of one simulation step, in milliseconds.
pub const STEP_MS: i64 = 50;
/// The steps until the rest of the ring has applied a write. This node gets or refuses the write at
/// once.
const DONOR_DELAY: u64 = 4;
/// Steps by which a replica is behind its donor.
const REPLICA_LAG: usize = 3;
/// The steps that a full sync takes.
const COPY_DURATION_STEPS: u64 = 5;
/// Bytes of the replication stream for one write.
const WRITE_BYTES: u64 = 100;
/// The steps until the coordinator (the node that sends the writes) has told this node its latest
/// sequence number.
const POSITION_DELAY: u64 = 2;
/// The name of the one node that receives all client writes and forwards them.
pub const COORDINATOR: &str = "c";
/// The steps until an engine that gives writes no sequence numbers has connected to its store. Such
/// an engine tries once a second, and buffers no writes before it is connected.
const CONNECT_DELAY_STEPS: u64 = 20;
/// Steps after which an engine drops its buffered writes (its `timeout`, 5 s).
const HOLD_TIMEOUT_STEPS: u64 = 100;

/// One run of the store process.
pub struct Store {
    pub run_id: String,
    pub has: BTreeSet<u64>,
    pub role: StoreRole,
    /// While the store is a replica: the step at which its full sync is complete.
    copied_at: Option<u64>,
    offset: u64,
    history: String,
    pub loading: bool,
    pub complaint: Option<String>,
    /// The step at which the rewrite of its append-only file is complete.
    pub durable_at: Option<u64>,
}

/// One run of the engine process.
pub struct Engine {
    pub incarnation: String,
    pub state: EngineState,
    held: Vec<(u64, u64)>,
    requests: u64,
    /// The step since which the engine buffers writes, and the first write from which that buffer
    /// has no gap.
    capture: Option<(u64, Option<u64>)>,
    /// The sequence numbers of the received writes. Empty until the engine has adopted a donor's
    /// numbers.
    pub received: Received,
}

/// The rest of the ring, of which the donor is a part.
pub struct Ring {
    pub reachable: bool,
    /// The error that the donor's store returns for writes.
    pub refuses: Option<String>,
    /// When the operator last chose unproven data as the token's data, according to the donor.
    pub accepted: Option<Timestamp>,
    /// Donors that are no longer proven.
    pub unproven: Vec<String>,
    pub run: u64,
    /// How far the replication offset that the donor reports is ahead of the stream that it has
    /// sent.
    pub unsent: u64,
    /// The donor's position in its token's log.
    pub position: Option<OrderPosition>,
    /// What the donors report.
    pub reports: Vec<NodeReport>,
    pub writes: bool,
    applied: Vec<u64>,
    base: usize,
    coming: VecDeque<(u64, u64)>,
    next: u64,
    /// The total number of applied writes at each of the last steps, oldest first.
    lengths: VecDeque<usize>,
}

pub struct World {
    pub step: u64,
    pub life: Lifecycle,
    pub desired: NodeDesired,
    pub record: Record,
    pub store: Option<Store>,
    pub engine: Option<Engine>,
    pub store_launcher: bool,
    pub engine_launcher: bool,
    pub exposed: bool,
    /// Since which step the engine could have connected to the store.
    exposed_at: Option<u64>,
    pub ring: Ring,
    /// The content of the store's files, which it loads at its next start; `None` without
    /// persistence.
    pub files: Option<BTreeSet<u64>>,
    pub store_slow: bool,
    /// What a health check sees while the store executes a slow request.
    pub occupied: Option<StoreObservation>,
    pub script_has_written: bool,
    pub engine_slow: bool,
    /// The CPU time that a busy engine uses in each step.
    pub engine_uses: Option<Duration>,
    /// The store keeps saving its data after SIGTERM.
    pub store_saves: bool,
    pub ping_fails: bool,
    /// The store starts as a replica of its engine.
    pub is_fed: bool,
    pub order_facts: Option<dynomite_api::contract::OrderFacts>,
    /// The donor answers queries, but nothing arrives over the replication link.
    pub link_stands: bool,
    /// The engine answers, but ignores commands to change its state.
    pub engine_deaf: bool,
    pub disk_full: bool,
    /// The step of the store's last snapshot.
    saved_at: Option<u64>,
    pub moves_fail: bool,
    pub settings_time_out: bool,
    /// The store cannot load its files.
    pub files_spoilt: bool,
    /// The number of keys in databases 1 to 15. The key count that the donor reports at the
    /// cut-over omits them.
    pub other_keys: u64,
    /// The store has keys in the engine's databases.
    pub has_engine_keys: bool,
    /// The additional settings in the store's configuration file.
    pub file: BTreeMap<String, String>,
    /// The files that were kept aside because they may hold writes that the donor does not have.
    pub kept: Option<BTreeSet<u64>>,
    /// The sets of files that were moved aside because the store could not load them.
    pub set_aside: Vec<BTreeSet<u64>>,
    /// The engine is Netflix's, which reports no ID for its current run.
    pub foreign: bool,
    /// Whether the engines give each write a sequence number, as ours do.
    pub numbered: bool,
    /// Whether the donor's engine gives each write a sequence number.
    pub donor_numbers: bool,
    /// The node that sends the writes has no connection to this node.
    pub cut_off: bool,
    /// The engine has lost some of its buffered writes.
    pub capture_void: bool,
    /// The nodes that do not know this node's address.
    pub unaware: Vec<String>,
    /// The offset, in bytes, up to which the donor's stream is forwarded.
    limit: Option<u64>,
    /// The content of the backup that is downloaded and ready to load.
    pub staged: Option<BTreeSet<u64>>,
    /// The name of a restore, and the node's earlier data that was saved for a rollback of it.
    pub previous: Option<(String, BTreeSet<u64>)>,
    /// The replication ID and the data that the sidecar serves to the store, acting as its primary.
    pub given: Option<(String, BTreeSet<u64>)>,
    /// The sidecar serves only the first half of the data in `given`.
    pub given_cut: bool,
    /// The store has no space for a copy, and keeps requesting it.
    pub no_room: bool,
    /// The running key-by-key copy, and the step at which it began.
    pub fill: Option<(CommandId, u64)>,
    pub fill_steps: u64,
    /// How many copies were begun.
    pub copies: u64,
    /// The store cannot rewrite its append-only file.
    pub log_fails: bool,
    pub append_file: Option<dynomite_lifecycle::AppendFile>,
    /// Writes that were applied twice.
    pub twice: Vec<u64>,
    pub probing: bool,
    /// No client writes to the ring, although it serves.
    pub no_clients: bool,
    pub exited: bool,
    /// Whether the test has changed the store or the engine without the node's knowledge since its
    /// last health check.
    pub meddled: bool,
    /// Whether `meddled` was ever set.
    pub was_meddled: bool,
    /// The lifecycle's effects as text, so that tests can search and print them.
    pub log: Vec<String>,
    incarnations: u64,
    commands: VecDeque<(CommandId, Command)>,
}

/// A setting that no store knows.
pub const TYPO: &str = "maxmemory-polcy";

/// Whether the store rejects this line of its configuration.
fn is_bad(name: &str, value: &str) -> bool {
    let numeric = ["hz", "databases"].contains(&name);
    name == TYPO || (numeric && value.parse::<u32>().is_err())
}

/// The configuration of a node in a ring of three racks. The node has two donors, and is told to
/// serve.
pub fn desired() -> NodeDesired {
    let token = Token(7);
    let peer = |name: &str, rack: &str, token| Peer {
        host: format!("{name}.nodes"),
        address: None,
        port: 8101,
        datacenter: "dc1".to_owned(),
        rack: rack.to_owned(),
        token,
    };
    let donor = |name: &str| Donor {
        name: name.to_owned(),
        host: format!("{name}.nodes"),
        address: None,
        port: 8443,
        remote: None,
    };
    NodeDesired {
        cluster: ClusterRef {
            namespace: "default".to_owned(),
            name: "ring".to_owned(),
            uid: "cluster-1".to_owned(),
            created: Some(Timestamp::UNIX_EPOCH),
        },
        cluster_generation: 1,
        generation: 1,
        node: NodeIdentity {
            name: "ring-dc1-a-0".to_owned(),
            pod_uid: POD.to_owned(),
            datacenter: "dc1".to_owned(),
            rack: "dc1-a".to_owned(),
            token,
            host: "ring-dc1-a-0.nodes".to_owned(),
        },
        peers: vec![
            peer("b", "dc1-b", token),
            peer("c", "dc1-c", token),
            peer("d", "dc1-b", Token(9)),
        ],
        donors: vec![donor("b"), donor("c")],
        grant: None,
        copy_not_before: None,
        snapshot: None,
        restore: None,
        compare: None,
        distrust: None,
        hold: None,
        serve: true,
        majority_elsewhere: false,
        rescale: None,
        save_copy: None,
        leaving_modules: dynomite_protocol::store::Modules::NONE,
        archive: None,
        links: Vec::new(),
        consistency: ReadWriteConsistency::default(),
        quorum_racks: Vec::new(),
        history: dynomite_api::contract::RingHistory::default(),
        order: DesiredWriteOrder::Classical,
        log: dynomite_api::contract::DesiredLog::default(),
        access: None,
        engine: EngineSettings {
            timeout_ms: 5000,
            ..EngineSettings::default()
        },
        store: StoreSettings::default(),
        health: HealthSettings::default(),
    }
}

/// Like [`desired`], but in a ring of one rack, where no other node has the data.
pub fn one_rack() -> NodeDesired {
    NodeDesired {
        peers: Vec::new(),
        donors: Vec::new(),
        ..desired()
    }
}

/// The permission to start empty.
pub fn bootstrap() -> Grant {
    Grant::Bootstrap {
        pod_uid: POD.to_owned(),
    }
}

/// The permission to keep what the store has.
pub fn accept_local() -> Grant {
    Grant::AcceptLocal {
        pod_uid: POD.to_owned(),
    }
}

fn life(desired: Option<NodeDesired>, record: Record, exposed: bool) -> Lifecycle {
    Lifecycle::new(Beginning {
        pod_uid: POD.to_owned(),
        desired,
        record,
        exposed,
    })
}

impl Ring {
    /// Sets the ring's whole data.
    pub fn applied_is(&mut self, writes: &BTreeSet<u64>) {
        self.applied = writes.iter().copied().collect();
        self.coming.clear();
        self.next = self.applied.last().map_or(1, |last| last + 1);
    }
}

impl World {
    /// A pod that has the configuration `desired`, and whose store and engine have not started yet.
    /// The ring is already serving, and keeps getting writes.
    pub fn new(desired: NodeDesired) -> Self {
        let mut world = Self {
            step: 0,
            life: life(None, Record::default(), false),
            desired: desired.clone(),
            record: Record::default(),
            store: None,
            engine: None,
            store_launcher: false,
            engine_launcher: false,
            exposed: false,
            exposed_at: None,
            ring: Ring {
                reachable: true,
                unsent: 0,
                position: None,
                reports: Vec::new(),
                refuses: None,
                accepted: None,
                unproven: Vec::new(),
                run: 1,
                writes: true,
                applied: vec![0],
                base: 0,
                coming: VecDeque::new(),
                next: 1,
                lengths: VecDeque::new(),
            },
            files: None,
            store_slow: false,
            occupied: None,
            script_has_written: false,
            engine_slow: false,
            engine_uses: None,
            store_saves: false,
            ping_fails: false,
            order_facts: None,
            is_fed: false,
            link_stands: false,
            engine_deaf: false,
            disk_full: false,
            saved_at: None,
            moves_fail: false,
            settings_time_out: false,
            files_spoilt: false,
            other_keys: 0,
            has_engine_keys: false,
            file: BTreeMap::new(),
            kept: None,
            set_aside: Vec::new(),
            foreign: false,
            numbered: false,
            donor_numbers: true,
            cut_off: false,
            capture_void: false,
            unaware: Vec::new(),
            limit: None,
            staged: None,
            previous: None,
            given: None,
            given_cut: false,
            no_room: false,
            append_file: None,
            copies: 0,
            fill: None,
            fill_steps: 10,
            log_fails: false,
            twice: Vec::new(),
            probing: true,
            no_clients: false,
            exited: false,
            meddled: false,
            was_meddled: false,
            log: Vec::new(),
            incarnations: 0,
            commands: VecDeque::new(),
        };
        world.send(Event::Desired(Box::new(desired)));
        world.launchers_come();
        world
    }

    /// A ring that has never served: no data anywhere.
    pub fn unborn(desired: NodeDesired) -> Self {
        let mut world = Self::new(desired);
        world.ring.applied.clear();
        world.ring.writes = false;
        world
    }

    /// Whether no command is under way.
    pub fn is_idle(&self) -> bool {
        self.commands.is_empty()
    }

    pub fn now(&self) -> Timestamp {
        let ms = i64::try_from(self.step).expect("tests are short") * STEP_MS;
        Timestamp::from_millisecond(1_800_000_000_000 + ms).expect("in range")
    }

    pub fn outline(&self) -> Outline {
        self.life.outline(self.now())
    }

    pub fn phase(&self) -> NodePhase {
        self.outline().phase
    }

    /// Sends an event to the lifecycle, and carries out the resulting effects. Commands complete in
    /// the next step.
    pub fn send(&mut self, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            for effect in self.life.handle(self.now(), event) {
                self.log.push(format!("{effect:?}"));
                events.extend(self.carry_out(effect));
            }
            self.check();
        }
    }

    fn carry_out(&mut self, effect: NodeEffect) -> Vec<Event> {
        match effect {
            NodeEffect::Render => {
                let desired = self.life.desired().expect("there is something to render");
                self.file = self.life.startable(&desired.store).settings;
                return vec![Event::Rendered(Ok(()))];
            }
            NodeEffect::Start(name) => return self.start(name),
            NodeEffect::Stop { process, .. } => return self.stop(process),
            NodeEffect::Withdraw => self.exposed = false,
            NodeEffect::OpenStream => self.limit = None,
            NodeEffect::EndProviding => self.given = None,
            NodeEffect::Save(record) => {
                if !self.disk_full {
                    self.record = *record;
                }
            }
            NodeEffect::Command(id, Command::Expose) => {
                if self.store.is_none() {
                    return vec![Event::Failed(id, "no socket".to_owned())];
                }
                self.exposed = true;
                return vec![Event::Done(id)];
            }
            NodeEffect::Command(id, Command::SavePrevious { restore }) => {
                if let Some(store) = &self.store {
                    self.previous = Some((restore, store.has.clone()));
                }
                return vec![Event::Done(id)];
            }
            NodeEffect::Command(id, command) => self.commands.push_back((id, command)),
            NodeEffect::Note(_) => {}
            NodeEffect::Exit => self.exited = true,
        }
        Vec::new()
    }

    /// The sidecar crashes and starts again with what is on disk.
    pub fn sidecar_restarts(&mut self) {
        self.commands.clear();
        self.fill = None;
        self.limit = None;
        self.given = None;
        let desired = Some(self.desired.clone());
        self.life = life(desired, self.record.clone(), self.exposed);
        self.send(Event::Tick);
        for (up, name) in [
            (self.store_launcher, ProcessName::Store),
            (self.engine_launcher, ProcessName::Engine),
        ] {
            if up {
                self.launcher_speaks(name);
            }
        }
    }

    pub fn desire(&mut self, change: impl FnOnce(&mut NodeDesired)) {
        change(&mut self.desired);
        self.desired.generation += 1;
        self.send(Event::Desired(Box::new(self.desired.clone())));
    }

    /// The operator takes the node out of service, with the whole ring or alone. A ring that is out
    /// of service accepts no writes.
    pub fn hold(&mut self, ring: bool, store_runs: bool) {
        self.desire(|desired| {
            desired.hold = Some(Hold {
                why: "restore r1".to_owned(),
                store: if store_runs {
                    HoldStore::Running
                } else {
                    HoldStore::Stopped
                },
                ring,
            });
        });
        self.ring.writes &= !ring;
    }

    /// An administrator makes one of the legacy REST calls.
    pub fn tell(&mut self, call: ProcessCall) {
        let by = "dynomite-admin".to_owned();
        self.send(Event::ProcessCall { call, by });
    }

    /// Shuts the node down gracefully, until its sidecar exits.
    pub fn leaves(&mut self) {
        self.send(Event::Terminate);
        self.until("the sidecar ends", |world| world.exited);
    }

    /// Another pod takes the place of this one, on the same volume.
    pub fn pod_is_replaced(&mut self) {
        self.drop_process(ProcessName::Store);
        self.drop_process(ProcessName::Engine);
        self.exposed = false;
        self.commands.clear();
        "pod-2".clone_into(&mut self.desired.node.pod_uid);
        self.desired.generation += 1;
        self.life = Lifecycle::new(Beginning {
            pod_uid: "pod-2".to_owned(),
            desired: Some(self.desired.clone()),
            record: self.record.clone(),
            exposed: false,
        });
        self.launcher_speaks(ProcessName::Store);
        self.launcher_speaks(ProcessName::Engine);
    }

    /// The donor's store restarts and has all data again, under a new replication ID.
    pub fn donor_restarts(&mut self) {
        self.ring.run += 1;
        self.ring.base = self.ring.applied.len();
        if let Some(store) = &mut self.store
            && store.role == StoreRole::Replica
        {
            store.copied_at = None;
        }
    }

    /// Lets time pass.
    pub fn steps(&mut self, count: u64) {
        for _ in 0..count {
            self.one_step();
        }
    }

    /// Lets time pass until a condition holds. Panics if it never does.
    pub fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        for _ in 0..2400 {
            if holds(self) {
                return;
            }
            self.one_step();
        }
        panic!("never: {what}; now {:#?}", self.outline());
    }

    /// The sequence number of the next write.
    pub fn newest(&self) -> u64 {
        self.ring.next
    }

    pub fn until_ready(&mut self) {
        self.until("ready", |world| world.life.is_ready());
    }

    fn one_step(&mut self) {
        self.step += 1;
        let since = self.exposed_at.unwrap_or(self.step);
        self.exposed_at = self.exposed.then_some(since);
        self.ring_writes();
        self.replicate();
        self.engine_flushes();
        self.advance_fill();
        for (id, order) in std::mem::take(&mut self.commands) {
            let event = self.obey(id, order);
            self.send(event);
        }
        let observation = self.look_at_store();
        self.send(Event::Store(observation));
        let observation = self.look_at_engine();
        self.send(match self.engine_uses {
            Some(used) => Event::BusyEngine(observation, used),
            None => Event::Engine(observation),
        });
        // Keep suspending the invariants only while the store or the engine is slow, because the
        // node cannot have noticed the test's change yet.
        self.meddled &= self.store_slow || self.engine_slow;
        if self.probing && self.step.is_multiple_of(10) && !self.life.is_ready() {
            self.send(Event::NotReadySeen);
        }
        self.send(Event::Tick);
    }

    /// Puts the engine on standby without the node's knowledge. A health check follows before the
    /// next command, because the node cannot see a change that is undone between two checks.
    pub fn meddle_with_engine(&mut self) {
        let idle = self.is_idle();
        if let Some(engine) = self.engine.as_mut().filter(|_| idle) {
            engine.state = EngineState::Standby;
            (self.meddled, self.was_meddled) = (true, true);
            let observation = self.look_at_engine();
            self.send(Event::Engine(observation));
        }
    }

    /// Whether every write is either in the store or buffered in its engine.
    pub fn is_whole(&self) -> bool {
        let Some(store) = &self.store else {
            return false;
        };
        let held: BTreeSet<u64> = self
            .engine
            .iter()
            .flat_map(|engine| engine.held.iter().map(|(_, write)| *write))
            .collect();
        let coming = self.ring.coming.iter().map(|(_, write)| write);
        self.ring
            .applied
            .iter()
            .chain(coming)
            .all(|write| store.has.contains(write) || held.contains(write))
    }

    /// Whether the node's data is good enough to serve. The node may be missing a write only while
    /// a donor is missing writes too, and only if its engine lists that write as missing.
    fn may_serve(&self) -> bool {
        let (Some(store), Some(engine)) = (&self.store, &self.engine) else {
            return self.is_whole();
        };
        let mut source = engine.received.clone().source_mut(COORDINATOR).clone();
        source.given(self.ring.next - 1);
        let is_named = |write: &u64| {
            source
                .missing
                .iter()
                .any(|it| (it.0..=it.1).contains(write))
        };
        let mut lacking = self
            .ring
            .applied
            .iter()
            .filter(|it| !store.has.contains(it));
        self.is_whole() || (!self.ring.reports.is_empty() && lacking.all(is_named))
    }

    /// The invariants, checked after every event.
    fn check(&self) {
        let outline = self.outline();
        let ready = self.life.is_ready();
        if ready && !self.meddled {
            assert!(
                self.may_serve(),
                "ready without all the data: {:#?}",
                self.log
            );
            let normal = self
                .engine
                .as_ref()
                .is_some_and(|engine| engine.state == EngineState::Normal);
            assert!(normal, "ready and not NORMAL: {outline:#?}");
        }
        for finding in &outline.findings {
            let row = format!("`{}`", finding.reason);
            assert!(PAGE.contains(&row), "{row} is not explained to people");
            assert!(!finding.message.is_empty(), "{row} says nothing");
        }
        // A node that is left out (cut off from its replicas) is not ready, but still serves its
        // open connections.
        let serves = ready || outline.reason == dynomite_lifecycle::reason::LEFT_OUT;
        assert_eq!(serves, outline.phase == NodePhase::Serving, "{outline:#?}");
        if !ready {
            assert!(!outline.reason.is_empty(), "no reason: {outline:#?}");
            assert!(!outline.message.is_empty(), "no message: {outline:#?}");
        }
        let readable = self.exposed
            && self.store.is_some()
            && !self.meddled
            && self
                .engine
                .as_ref()
                .is_some_and(|engine| engine.state == EngineState::Normal);
        if readable {
            assert!(
                self.may_serve(),
                "reads what is not whole: {outline:#?} {:#?}",
                self.log
            );
        }
    }
}
