//! Defines the states of a node. Each state holds the component that is active in it.

use jiff::Timestamp;

use crate::context::Context;
use crate::drain::Drain;
use crate::event::CommandId;
use crate::hold::Hold;
use crate::proof::Opening;
use crate::record::{LoadStage, ProofRecord};
use crate::restore::Load;
use crate::warm_up::WarmUp;

/// The node's state. A state without a [`ProofRecord`] cannot serve.
#[derive(Clone, Debug)]
pub(crate) enum State {
    /// The node has no valid proof.
    Unproven,
    WarmUp(Box<WarmUp>),
    /// The proof is being written to disk.
    Recording(Opening),
    /// The data is proven, and the sidecar is bringing the engine to its serving state, NORMAL.
    Opening(Opening),
    /// The data is proven and the engine has reached NORMAL. A renewal (a resync after missed
    /// writes) may take the engine out of NORMAL again.
    Open(ProofRecord),
    /// The data is proven, and the node is told to stay out of service.
    Held(Hold),
    /// A backup is being loaded. The old proof stays valid until the load begins to change the
    /// data.
    Loading(Box<Load>),
    /// The node is shutting down, or has shut down.
    Draining(Box<Drain>),
}

impl State {
    /// The proof, in the states that have one on disk.
    pub(crate) fn proof(&self) -> Option<&ProofRecord> {
        match self {
            Self::Opening(opening) => Some(opening.proof()),
            Self::Open(proof) => Some(proof),
            Self::Held(hold) => Some(hold.proof()),
            Self::Loading(load) => load.proof(),
            _ => None,
        }
    }

    /// The proof, but only in the states in which the node keeps a checkpoint of its store's writes
    /// (the *account*). It does so while it serves, is kept out of service, or drains its clients.
    pub(crate) fn accounted_proof(&self) -> Option<&ProofRecord> {
        match self {
            Self::Open(_) | Self::Held(_) => self.proof(),
            Self::Draining(drain) => drain.proof(),
            _ => None,
        }
    }

    /// The proof, but only if the engine's sequence numbers describe the store's data. They may not
    /// yet do so while a node of a leaderless ring returns to service with its own data.
    pub(crate) fn numbered_proof(&self) -> Option<&ProofRecord> {
        let is_rejoining = matches!(self, Self::Opening(it) if it.is_rejoin());
        self.proof().filter(|_| !is_rejoining)
    }

    /// When the proof on disk was created, if it is for this pod and the sidecar does not know yet
    /// whether it is still valid.
    pub(crate) fn remembered_since(&self, cx: &Context) -> Option<Timestamp> {
        let proof = cx.record.proof.as_ref();
        let proof = proof.filter(|proof| proof.pod_uid == cx.desired.pod_uid())?;
        self.proof().is_none().then_some(proof.since)
    }

    pub(crate) fn warm_up(&self) -> Option<&WarmUp> {
        match self {
            Self::WarmUp(attempt) => Some(attempt),
            _ => None,
        }
    }

    pub(crate) fn awaits_fill(&self, id: CommandId) -> bool {
        self.warm_up().is_some_and(|it| it.awaits_fill(id))
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(self, Self::Open(_))
    }

    pub(crate) fn is_draining(&self) -> bool {
        matches!(self, Self::Draining(_))
    }

    /// Whether the node is held out of service, but has every write that its replicas have.
    pub(crate) fn is_held_in_sync(&self) -> bool {
        matches!(self, Self::Held(hold) if hold.is_in_sync())
    }

    /// Whether the store has every write of the node, and keeps getting the new ones.
    pub(crate) fn donates(&self) -> bool {
        let lingers = matches!(self, Self::Draining(drain) if drain.lingers());
        self.is_open() || self.is_held_in_sync() || lingers
    }

    pub(crate) fn loads_copy(&self) -> bool {
        matches!(self, Self::WarmUp(_) | Self::Loading(_))
    }

    /// Whether the store, and whether the engine, must stay stopped because the node was asked to
    /// stay out of service.
    pub(crate) fn halted(&self, cx: &Context) -> (bool, bool) {
        let out = match self {
            Self::Unproven => true,
            Self::Held(hold) => hold.is_at_rest(),
            _ => false,
        };
        let Some(request) = cx.hold_request().filter(|_| out) else {
            return (false, false);
        };
        (!request.store_runs, !request.engine_runs)
    }

    /// Whether the node has no proof at all, not even one on disk that a restarted sidecar has yet
    /// to check.
    pub(crate) fn has_no_proof_to_lose(&self, cx: &Context) -> bool {
        self.proof().is_none() && self.remembered_since(cx).is_none()
    }

    /// Whether a restart of the store would lose nothing, because its memory holds nothing of value
    /// beyond its files. The data must have no proof. In addition, the store must never have
    /// served, or hold only part of a backup, or have no replicas. An unproven store without
    /// replicas has accepted no write since its start.
    pub(crate) fn store_has_nothing(&self, cx: &Context) -> bool {
        let load = cx.record.load.as_ref();
        let half = load.is_some_and(|load| !matches!(load.stage, LoadStage::Done { .. }));
        let never_served = cx.record.served_until.is_none();
        let replaceable = never_served || !cx.desired.has_replicas() || (half && !cx.record.before);
        self.has_no_proof_to_lose(cx) && replaceable
    }
}
