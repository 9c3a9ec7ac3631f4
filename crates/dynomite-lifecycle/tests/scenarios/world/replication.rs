//! Simulates the ring's writes, and how they reach this node's store.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::{CutPoint, EngineState, Received, StoreRole};
use dynomite_lifecycle::{CommandId, CutObservation, Event, FillProgress};

use super::{
    CONNECT_DELAY_STEPS, COORDINATOR, COPY_DURATION_STEPS, DONOR_DELAY, HOLD_TIMEOUT_STEPS,
    POSITION_DELAY, REPLICA_LAG, WRITE_BYTES, World,
};

impl World {
    /// A client writes. This node's engine gets the write now, and the other nodes apply it later.
    pub(super) fn ring_writes(&mut self) {
        if self.life.is_ready() {
            self.ring.writes = !self.no_clients;
        }
        if self.ring.writes {
            let write = self.ring.next;
            self.ring.next += 1;
            self.ring.coming.push_back((self.step + DONOR_DELAY, write));
            let reaches = self.exposed;
            let connected = |at| self.numbered || self.step - at >= CONNECT_DELAY_STEPS;
            let holds = !self.cut_off && self.exposed_at.is_some_and(connected);
            if let Some(engine) = &mut self.engine {
                engine.requests += 1;
                match engine.state {
                    EngineState::WritesOnly if holds => {
                        engine.held.push((self.step, write));
                        if let Some((_, first)) = &mut engine.capture {
                            first.get_or_insert(write);
                        }
                    }
                    EngineState::Resuming | EngineState::Normal if reaches => {
                        engine.received.source_mut(COORDINATOR).arrived(write);
                        if let Some(store) = &mut self.store
                            && store.role == StoreRole::Primary
                            && !store.has.insert(write)
                        {
                            self.twice.push(write);
                        }
                    }
                    _ => {}
                }
            }
        }
        while let Some((due, write)) = self.ring.coming.front().copied() {
            if due > self.step {
                break;
            }
            self.ring.coming.pop_front();
            self.ring.applied.push(write);
        }
    }

    pub(super) fn donor_offset(&self) -> u64 {
        self.offset_of(self.ring.applied.len()) + self.ring.unsent
    }

    pub(super) fn offset_of(&self, length: usize) -> u64 {
        length.saturating_sub(self.ring.base) as u64 * WRITE_BYTES
    }

    pub(super) fn donor_history(&self) -> String {
        format!("history-{}", self.ring.run)
    }

    pub(super) fn replicate(&mut self) {
        self.ring.lengths.push_back(self.ring.applied.len());
        if self.ring.lengths.len() > REPLICA_LAG {
            self.ring.lengths.pop_front();
        }
        let mut length = self.ring.lengths.front().copied().unwrap_or_default();
        while self
            .limit
            .is_some_and(|limit| self.offset_of(length) > limit)
        {
            length -= 1;
        }
        if let Some((history, has)) = self.given.clone() {
            self.load_given(history, has);
            return;
        }
        let (step, offset, history) = (self.step, self.offset_of(length), self.donor_history());
        let reachable = self.ring.reachable && self.life.donor().is_some();
        let Some(store) = &mut self.store else { return };
        if store.role != StoreRole::Replica {
            return;
        }
        if !reachable {
            store.copied_at = None;
            return;
        }
        if store.copied_at.is_none() {
            self.copies += 1;
        }
        let copied_at = *store.copied_at.get_or_insert(step + COPY_DURATION_STEPS);
        if self.no_room {
            store.copied_at = Some(copied_at).filter(|at| *at > step);
            return;
        }
        store.durable_at.get_or_insert(copied_at);
        if copied_at <= step && !self.link_stands {
            store.has = self.ring.applied[..length].iter().copied().collect();
            store.offset = offset;
            store.history = history;
        }
    }

    /// The store copies the data that the sidecar serves to it, and rewrites its append-only file.
    pub(super) fn load_given(&mut self, history: String, has: BTreeSet<u64>) {
        let (step, cut) = (self.step, self.given_cut);
        let Some(store) = &mut self.store else { return };
        if store.role != StoreRole::Replica || cut {
            return;
        }
        if store.copied_at.is_none() {
            self.copies += 1;
        }
        let copied_at = *store.copied_at.get_or_insert(step + COPY_DURATION_STEPS);
        if self.no_room {
            store.copied_at = Some(copied_at).filter(|at| *at > step);
            return;
        }
        if copied_at <= step && store.history != history {
            (store.has, store.history, store.offset) = (has, history, 0);
            let never = self.log_fails.then_some(u64::MAX);
            store.durable_at = never.or(Some(step + COPY_DURATION_STEPS));
        }
        if let (Some(files), Some(at)) = (&mut self.files, store.durable_at)
            && at <= step
        {
            files.clone_from(&store.has);
        }
    }

    pub(super) fn empty_store(&mut self) {
        if let Some(store) = &mut self.store {
            store.has.clear();
        }
    }

    pub(super) fn begin_fill(&mut self, id: CommandId) -> Event {
        self.empty_store();
        self.fill = Some((id, self.step));
        Event::Filling(id, FillProgress::default())
    }

    pub(super) fn advance_fill(&mut self) {
        let Some((id, began)) = self.fill.take() else {
            return;
        };
        let event = match &mut self.store {
            Some(_) if self.ring.reachable && self.step - began < self.fill_steps => {
                self.fill = Some((id, began));
                let progress = FillProgress {
                    bytes_done: self.step - began,
                    bytes_total: Some(self.fill_steps),
                    lost_percent: None,
                };
                Event::Filling(id, progress)
            }
            Some(store) if self.ring.reachable => {
                store.has.extend(&self.ring.applied);
                Event::Done(id)
            }
            _ => Event::Failed(id, "the connection was closed".to_owned()),
        };
        self.send(event);
    }

    pub(super) fn engine_flushes(&mut self) {
        let (step, exposed) = (self.step, self.exposed);
        let Some(engine) = &mut self.engine else {
            return;
        };
        match &mut engine.capture {
            _ if engine.state != EngineState::WritesOnly => engine.capture = None,
            // Start buffering anew, because writes may have been lost while the connection to their
            // sender was broken.
            Some((since, first)) if self.cut_off => (*since, *first) = (step, None),
            Some((since, first)) if step - *since >= POSITION_DELAY => {
                first.get_or_insert(self.ring.next);
            }
            _ => {}
        }
        engine
            .held
            .retain(|(since, _)| step - since < HOLD_TIMEOUT_STEPS);
        if !matches!(engine.state, EngineState::Resuming | EngineState::Normal) || !exposed {
            return;
        }
        if let Some(store) = &mut self.store
            && store.role == StoreRole::Primary
        {
            for (_, write) in engine.held.drain(..) {
                engine.received.source_mut(COORDINATOR).arrived(write);
                if !store.has.insert(write) {
                    self.twice.push(write);
                }
            }
        }
    }

    /// The donor's state at the cut-over to live writes: the data of its store, and the writes that
    /// its engine had passed to that store.
    pub(super) fn donor_cut(&self) -> CutObservation {
        if !self.donor_numbers {
            let why = "its engine does not number its writes".to_owned();
            return CutObservation::Unnumbered { why };
        }
        let mut received = Received::default();
        let last = self.ring.applied.last().copied().unwrap_or_default();
        for number in 1..=last {
            received.source_mut(COORDINATOR).arrived(number);
        }
        received.position = self.ring.position;
        CutObservation::Cut(Box::new(CutPoint {
            replication_id: self.donor_history(),
            offset: self.donor_offset(),
            keys: self.ring.applied.len() as u64,
            received,
        }))
    }

    pub(super) fn covers(&self, received: &Received) -> Result<(), String> {
        let engine = self.engine.as_ref().ok_or("no engine")?;
        if engine.state != EngineState::WritesOnly || self.capture_void {
            return Err("nothing is captured".to_owned());
        }
        let first = engine.capture.and_then(|(_, first)| first);
        let first: BTreeMap<String, u64> = first
            .map(|first| (COORDINATOR.to_owned(), first))
            .into_iter()
            .collect();
        received
            .is_followed_by(&first)
            .map_err(|name| format!("{name} is not covered"))
    }
}
