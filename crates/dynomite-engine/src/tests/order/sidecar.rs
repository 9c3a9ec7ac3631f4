//! A sidecar that gives its node a copy after a restart, or when the engine asks for a copy.
//!
//! ```text
//!   Idle ─▶ Seeking ─▶ Copied ─▶ Capturing ─▶ Asked ─▶ Answered ─▶ Detached ─▶ Committed ─▶ Idle
//!              ▲                                          │            │
//!              └──────── donor lost, cut refused ─────────┴────────────┘
//! ```

use std::time::Duration;

use super::ms;
use super::network::Part;
use super::store::Store;
use super::world::World;
use crate::{Cut, CutId, CutRefused, Engine, RunState};

/// How often in a row a replica is seen `apart` before it is given a copy.
const LOOKS_APART: u32 = 10;

#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    Seeking,
    Copied,
    Capturing,
    Asked(CutId, Duration),
    Answered(Box<Cut>),
    Detached(Box<Cut>),
    Committed,
}

#[derive(Default)]
pub(super) struct Sidecar {
    phase: Phase,
    /// The donor, and the generation of its store.
    donor: (usize, u64),
    /// The snapshot that the store is loading.
    copy: Option<Store>,
    looks_apart: u32,
}

impl Sidecar {
    pub(super) fn warm_up(&mut self) {
        self.phase = Phase::Seeking;
    }

    pub(super) fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::Idle)
    }
}

impl World {
    /// Takes one step, and returns the pause before the next step.
    pub(super) fn step_sidecar(&mut self, node: usize) -> Duration {
        if self.nodes[node].engine.is_some() && !self.is_frozen(node, Part::Store) {
            let phase = std::mem::take(&mut self.nodes[node].sidecar.phase);
            self.nodes[node].sidecar.phase = self.next_phase(node, phase);
        }
        match self.nodes[node].sidecar.phase {
            Phase::Idle => ms(200),
            Phase::Seeking | Phase::Copied => ms(20) + self.random.millis(150),
            _ => ms(1) + self.random.millis(20),
        }
    }

    fn next_phase(&mut self, node: usize, phase: Phase) -> Phase {
        let (donor, generation) = self.nodes[node].sidecar.donor;
        let has_donor =
            self.can_give(donor, node) && self.nodes[donor].store_generation == generation;
        match phase {
            Phase::Idle if self.facts(node).needs_copy || self.must_yield(node) => Phase::Seeking,
            Phase::Idle => Phase::Idle,
            Phase::Seeking => self.begin_copy(node),
            Phase::Detached(cut) => {
                let commit = |engine: &mut Engine, now| engine.handle_commit(now, &cut.received);
                match self.with_engine(node, commit) {
                    Some(Ok(_)) => Phase::Committed,
                    _ => Phase::Seeking,
                }
            }
            Phase::Committed => {
                self.set_state(node, RunState::Normal);
                Phase::Idle
            }
            _ if !has_donor => Phase::Seeking,
            Phase::Copied => {
                self.set_state(node, RunState::WritesOnly);
                Phase::Capturing
            }
            Phase::Capturing => self.ask_for_cut(node, donor),
            Phase::Asked(_, until) if self.now > until => Phase::Seeking,
            Phase::Asked(..) => phase,
            Phase::Answered(cut) => self.end_copy(node, donor, cut),
        }
    }

    /// As the operator does: of two sides that stay apart, the side with fewer committed entries is
    /// given a copy.
    fn must_yield(&mut self, node: usize) -> bool {
        let is_behind =
            self.facts(node).apart && self.replicas(node).any(|it| self.outranks(it, node));
        let looks = &mut self.nodes[node].sidecar.looks_apart;
        *looks = if is_behind { *looks + 1 } else { 0 };
        self.copies_when_apart && *looks > LOOKS_APART
    }

    fn outranks(&self, a: usize, b: usize) -> bool {
        let rank = |node| {
            self.facts(node)
                .position
                .map(|it| (it.committed, it.elected))
        };
        rank(a) > rank(b)
    }

    fn can_give(&self, donor: usize, node: usize) -> bool {
        donor != node
            && self.state(donor) == Some(RunState::Normal)
            && self.are_connected(donor, node)
            && !self.is_frozen(donor, Part::Store)
    }

    /// Takes any replica that serves, also a replica that is behind or has a tail.
    fn begin_copy(&mut self, node: usize) -> Phase {
        self.set_state(node, RunState::Standby);
        let fits = |donor: &usize| self.can_give(*donor, node) && !self.facts(*donor).needs_copy;
        let donors: Vec<usize> = self.replicas(node).filter(fits).collect();
        if donors.is_empty() {
            return Phase::Seeking;
        }
        let donor = self.random.pick(&donors);
        self.trace(format_args!("n{node} copies n{donor}"));
        self.copies += 1;
        let mut hidden = Store::new(self.random.below(u64::MAX));
        hidden.is_exposed = false;
        self.replace_store(node, hidden);
        let copy = self.nodes[donor]
            .store
            .snapshot(self.random.below(u64::MAX));
        self.nodes[node].sidecar.copy = Some(copy);
        self.nodes[node].sidecar.donor = (donor, self.nodes[donor].store_generation);
        Phase::Copied
    }

    fn ask_for_cut(&mut self, node: usize, donor: usize) -> Phase {
        // The store's answer takes time, so the cut cannot arrive before the phase is set.
        match self.with_engine(donor, Engine::handle_cut) {
            Some(Ok(id)) => Phase::Asked(id, self.now + ms(1000)),
            refusal => {
                self.trace(format_args!("n{node} gets no cut: {refusal:?}"));
                Phase::Seeking
            }
        }
    }

    /// Passes a donor's cut to the sidecar that has asked for it.
    pub(super) fn hand_cut(&mut self, donor: usize, id: CutId, cut: Result<Box<Cut>, CutRefused>) {
        self.trace(format_args!("n{donor} cuts: {cut:?}"));
        let mut sidecars = self.nodes.iter_mut().map(|node| &mut node.sidecar);
        let waits = |it: &&mut Sidecar| {
            it.donor.0 == donor && matches!(it.phase, Phase::Asked(asked, _) if asked == id)
        };
        if let Some(sidecar) = sidecars.find(waits) {
            sidecar.phase = cut.map_or(Phase::Seeking, Phase::Answered);
        }
    }

    fn end_copy(&mut self, node: usize, donor: usize, cut: Box<Cut>) -> Phase {
        let check = self.with_engine(node, |engine, _| engine.check_capture(&cut.received));
        if check != Some(Ok(())) {
            self.trace(format_args!("n{node} cannot use the cut: {check:?}"));
            let gives_up = self.random.one_in(8);
            return if gives_up {
                Phase::Seeking
            } else {
                Phase::Capturing
            };
        }
        let mut copy = self.nodes[node].sidecar.copy.take().expect("a snapshot");
        copy.catch_up(
            &self.nodes[donor].store,
            usize::try_from(cut.offset).unwrap(),
        );
        assert_eq!(copy.keys.len() as u64, cut.keys, "the copy is whole");
        copy.is_exposed = true;
        self.replace_store(node, copy);
        if cut.received.position.is_some() {
            self.with_store(node, Store::follow_feed);
        }
        Phase::Detached(cut)
    }
}
