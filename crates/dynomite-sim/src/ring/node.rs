//! Holds the state of one simulated node: its volume, its clock, and the processes of its pod.

use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::contract::{Proof, ProofKind};
use dynomite_engine::{Engine, RunState};
use dynomite_lifecycle::{Lifecycle, Outline, ProcessName};
use dynomite_protocol::order::OrderFacts;
use dynomite_protocol::rescale::{DesiredRescale, RescaleFacts};
use serde::{Deserialize, Serialize};

use super::launcher::Launcher;
use super::server::Server;
use super::sidecar::Sidecar;
use super::slowdown::Slowdown;
use super::volume::Disk;
use crate::store::{Keys, Store, StoreFiles};

/// Which processes of a node are frozen. Their clocks keep running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Freeze {
    #[default]
    Nothing,
    /// The store does not answer, but uses CPU time.
    BusyStore,
    Store,
    Pod,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Node {
    pub name: String,
    /// The index of the node's datacenter.
    pub(crate) datacenter: usize,
    pub disk: Disk,
    /// The offset of the machine's clock, in milliseconds.
    pub clock_ms: i64,
    /// The pod's UID; empty without a pod.
    pub uid: String,
    pub(crate) address: String,
    pub(crate) has_newer_image: bool,
    /// Whether the sidecar and the engine report like an older release, which supports only
    /// database 0.
    pub(crate) is_earlier_release: bool,
    /// The time at which the pod began to terminate.
    pub(crate) terminating: Option<Duration>,
    /// Whether the sidecar has exited, which it does after the other containers.
    pub exited: bool,
    /// Whether the pod was deleted by an administrator, and not by the operator.
    pub(crate) is_deleted_by_person: bool,
    /// Whether the volume claim is deleted, so that the files are lost with the pod.
    pub(crate) loses_volume: bool,
    /// When the engine last reported that it has diverged, which means that it cannot follow the
    /// log of another leader.
    pub(super) apart_at: Option<Duration>,
    /// Since when a network link to or from the node is blocked.
    pub(super) cut_at: Option<Duration>,
    /// The id of the data that the store had when the node's replication log began, and the time at
    /// which that id last changed.
    pub(super) log_base: (Option<u64>, Duration),
    /// The start and the end of the last period in which the node led without a majority. It starts
    /// with the node's partition, if there was one.
    pub(super) led_alone: Option<(Duration, Duration)>,
    /// When the node's last partition or freeze began.
    pub(super) parted_at: Option<Duration>,
    /// The last time at which the node was cut off.
    pub(super) cut_until: Duration,
    pub(super) freeze: Freeze,
    pub(super) slowdown: Option<Slowdown>,
    pub(super) sidecar: Option<Box<Sidecar>>,
    /// When a sidecar that is down comes back.
    pub(super) sidecar_at: Duration,
    /// The state of the store's container and of the engine's container.
    pub(super) launchers: [Launcher; 2],
    pub(super) server: Option<Box<Server>>,
    pub(super) store: Option<Store>,
    /// The `run_id` of the store whose socket is at the path to which the engine connects.
    pub(super) socket: Option<String>,
    /// The time at which the store has finished loading its files.
    pub(super) loaded_at: Duration,
    /// The time at which the data of the last full copy is in the store's files.
    pub(crate) durable_at: Duration,
}

impl Node {
    pub(super) fn new(name: String) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// Whether the node's rack was dropped from the quorum.
    pub(crate) fn is_removed(&self) -> bool {
        let desired = self.disk.desired.as_ref();
        desired.is_some_and(|it| {
            !it.quorum_racks.is_empty() && !it.quorum_racks.contains(&it.node.rack)
        })
    }

    pub fn has_pod(&self) -> bool {
        !self.uid.is_empty()
    }

    pub fn freeze(&self) -> Freeze {
        self.freeze
    }

    pub fn engine(&self) -> Option<&Engine> {
        Some(&self.server.as_ref()?.engine)
    }

    pub(super) fn engine_mut(&mut self) -> Option<&mut Engine> {
        Some(&mut self.server.as_mut()?.engine)
    }

    pub fn facts(&self) -> OrderFacts {
        self.engine().map_or_default(Engine::order_facts)
    }

    pub fn rescale_facts(&self) -> RescaleFacts {
        self.facts().rescale.map_or_default(|it| *it)
    }

    /// The operator's instructions for a rescale, as the node has saved them.
    pub fn desired_rescale(&self) -> Option<&DesiredRescale> {
        self.disk.record.rescale.as_ref()
    }

    /// The sidecar's state machine; `None` while the sidecar is down.
    pub fn life(&self) -> Option<&Lifecycle> {
        Some(&self.sidecar.as_ref()?.life)
    }

    pub fn is_primary(&self) -> bool {
        self.store.as_ref().is_some_and(Store::is_primary)
    }

    pub(crate) fn syncs(&self) -> bool {
        self.store.as_ref().is_some_and(|it| it.syncs)
    }

    /// The keys of the store; empty while the store is down.
    pub fn keys(&self) -> &Keys {
        static NONE: Keys = Keys::new();
        self.store.as_ref().map_or(&NONE, |store| &store.data.keys)
    }

    /// The files that the store would find after a crash at this time.
    pub fn files(&self, now: Duration) -> StoreFiles {
        match &self.store {
            Some(store) if now >= self.durable_at => store.files(),
            _ => self.disk.files.clone(),
        }
    }

    /// The id of this run of a process, which changes with each restart. `None` while the process
    /// is down.
    pub(crate) fn incarnation(&self, name: ProcessName) -> Option<&str> {
        Some(match name {
            ProcessName::Store => &self.store.as_ref()?.run_id,
            ProcessName::Engine => &self.server.as_ref()?.incarnation,
        })
    }

    pub(crate) fn runs(&self, name: ProcessName) -> bool {
        self.incarnation(name).is_some()
    }

    /// Whether the engine can connect to the store. A socket that is left from an earlier run of
    /// the store refuses connections.
    pub(super) fn is_exposed(&self) -> bool {
        self.socket.is_some() && self.socket.as_deref() == self.incarnation(ProcessName::Store)
    }

    /// Whether the engine may answer reads from this store.
    pub(crate) fn reads(&self) -> bool {
        self.is_exposed() && self.engine().map(Engine::state) == Some(RunState::Normal)
    }

    /// The token that the operator has assigned to the node.
    pub(crate) fn token(&self) -> Option<Token> {
        Some(self.disk.desired.as_ref()?.node.token)
    }

    /// Whether the operator has told the node to serve clients.
    pub(crate) fn has_serve_order(&self) -> bool {
        self.disk.desired.as_ref().is_some_and(|it| it.serve)
    }

    pub fn is_ready(&self) -> bool {
        self.life().is_some_and(Lifecycle::is_ready)
    }

    /// The part of the node's status report that the sidecar's state machine provides.
    pub fn outline(&self) -> Option<&Outline> {
        Some(&self.sidecar.as_ref()?.outline)
    }

    pub fn proof(&self) -> Option<&Proof> {
        Some(&self.outline()?.proof)
    }

    pub(crate) fn is_proven(&self) -> bool {
        self.proof()
            .is_some_and(|it| it.kind != ProofKind::Unproven)
    }

    /// Whether the ring relies on the store's data. That stays true while the sidecar is down.
    pub(crate) fn holds_data(&self) -> bool {
        self.store.is_some() && self.server.is_some() && (self.reads() || self.is_proven())
    }

    /// Whether the operator has told the node to discard its current proof, and so to warm up
    /// again.
    pub fn is_distrusted(&self) -> bool {
        let desired = self.disk.desired.as_ref();
        let distrust = desired.and_then(|desired| desired.distrust.as_ref());
        let since = self.proof().and_then(|proof| proof.since);
        distrust.is_some_and(|distrust| Some(distrust.proof_since) == since)
    }

    /// The engine's state and its replication role, as text for the log of the run.
    pub fn role(&self) -> String {
        let facts = self.facts();
        let flags = [
            (facts.majority, " majority"),
            (!facts.admitted, " not-admitted"),
            (facts.needs_copy, " needs-copy"),
            (facts.apart, " apart"),
            (self.is_primary(), " primary"),
        ];
        let flags: String = flags.iter().filter(|it| it.0).map(|it| it.1).collect();
        let state = self.engine().map_or("down", |it| it.state().name());
        let home = facts
            .home
            .map(|it| format!(" {:?} in epoch {}", it.role, it.epoch.number));
        let home = home.unwrap_or_default();
        let rescale = facts.rescale.and_then(|it| {
            let holds = it.holding_ms.map_or("", |_| " holds");
            let failure = it.failure.map_or_default(|it| format!(" {it:?}"));
            Some(format!(" map {:?}{holds}{failure}", it.map?.rank()))
        });
        let rescale = rescale.unwrap_or_default();
        format!(
            "{state} {:?} {}{flags}{home}{rescale} {}",
            facts.role, facts.leader, facts.obstacle
        )
    }

    /// The node's name and [`Self::role`], with its position in the log.
    pub fn describe(&self) -> String {
        let position = self.facts().position.map(|it| {
            let (term, leader) = (it.term.election(), it.term.leader % 1000);
            format!(
                "at {term}.{leader}:{} committed {}",
                it.last.0, it.committed.0
            )
        });
        format!(
            "{} {}{}",
            self.name,
            self.role(),
            position.unwrap_or_default()
        )
    }
}
