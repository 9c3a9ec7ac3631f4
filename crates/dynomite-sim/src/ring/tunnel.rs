//! Simulates the *tunnel*, the connection between two sidecars in a warm-up. It carries the donor's
//! snapshot, its replication stream, and its *cuts*. A cut is an offset in that stream at which the
//! node can stop copying and switch to live writes.

use std::time::Duration;

use bytes::BytesMut;
use dynomite_api::contract::{CutPoint, NodeReport, Persistence};
use dynomite_engine::{Cut, CutId, CutRefused};
use dynomite_lifecycle::{
    CommandId, CutObservation, DonorObservation, Event, Lifecycle, ReplicaLink,
};

use super::Ring;
use super::network::Part;
use super::sidecar::Task;
use crate::mutation::Without;
use crate::store::{Snapshot, Store};
use crate::time::{ms, shown};

const NO_STREAM: &str = "no stream comes from the donor";

#[derive(Default)]
pub(super) struct Tunnel {
    /// The donor at the other end of the stream.
    donor: Option<usize>,
    /// The snapshot on its way, and its time of arrival.
    snapshot: Option<(Snapshot, Duration)>,
    /// The data of a restore, which the tunnel serves in place of a donor.
    provided: Option<Snapshot>,
    /// While the stream is paused, the replication offset beyond which no bytes pass.
    limit: Option<usize>,
    /// The number of full copies that have begun.
    copies: u64,
    /// A pending request for a cut: the index of the donor, the cut's id, and the sidecar's command
    /// that waits for the answer.
    cut: Option<(usize, CutId, CommandId)>,
}

impl Tunnel {
    pub(super) fn open(&mut self) {
        self.limit = None;
    }

    pub(super) fn provide(&mut self, data: Option<Snapshot>) {
        self.provided = data;
    }

    pub(super) fn link(&self) -> ReplicaLink {
        ReplicaLink {
            up: self.donor.is_some() && self.snapshot.is_none(),
            copying: self.snapshot.is_some(),
            copies: self.copies,
            ..ReplicaLink::default()
        }
    }
}

impl Ring {
    /// The index of the donor that a node has chosen. Fails unless that donor is reachable and
    /// agrees to be copied. If `streaming` is that donor, the copy is already running, and may
    /// continue for as long as the donor has its proof.
    fn reach_donor(&self, node: usize, streaming: Option<usize>) -> Result<usize, String> {
        let life = self.nodes[node].life();
        let chosen = life.and_then(|it| it.donor().zip(it.desired()));
        let (donor, desired) = chosen.ok_or("there is no donor")?;
        let gone = || format!("{} cannot be reached", donor.name);
        let answers =
            |it: &usize| self.are_connected(node, *it) && !self.is_frozen(*it, Part::Store);
        let found = self
            .find_donor(node, donor)
            .filter(answers)
            .ok_or_else(gone)?;
        let sidecar = self.nodes[found].sidecar.as_ref().ok_or_else(gone)?;
        if streaming != Some(found) || !sidecar.life.donates() {
            let clock = shown(self.now, sidecar.clock_ms);
            let allowed = if donor.remote.is_some() {
                sidecar
                    .life
                    .may_be_copied_remotely(clock, desired.node.token)
            } else {
                sidecar
                    .life
                    .may_be_copied(clock, &desired.cluster.uid, desired.node.token)
            };
            allowed.map_err(|why| why.to_string())?;
        }
        Ok(found)
    }

    pub(super) fn read_donor(&mut self, node: usize) -> Result<DonorObservation, String> {
        if self.is_lost() {
            return Err("the donor gives no answer in time".to_owned());
        }
        let donor = &self.nodes[self.reach_donor(node, None)?];
        let store = donor.store.as_ref().ok_or("the donor's store is gone")?;
        Ok(DonorObservation {
            accepted: donor.proof().and_then(|it| it.accepted),
            order: donor
                .outline()
                .and_then(|it| it.engine.as_ref()?.order.clone())
                .map(Box::new)
                .filter(|_| self.without != Without::DonorPosition),
            reports: self.donor_reports(node),
            ..store.donor_sight()
        })
    }

    /// The status reports of the donors that a node can reach. Only a ring that runs without
    /// leaders needs them.
    fn donor_reports(&self, node: usize) -> Vec<NodeReport> {
        let life = self.nodes[node].life();
        let desired = life.and_then(Lifecycle::desired);
        let asks = self.without != Without::DonorWrites;
        // Include the chosen donor even if the operator has removed it from the node's list of
        // donors since the warm-up began.
        let chosen = life.and_then(Lifecycle::donor);
        let donor = chosen.and_then(|it| self.find_donor(node, it));
        let lacks_log = donor.is_some_and(|it| self.nodes[it].facts().position.is_none());
        let desired = desired.filter(|it| asks && (it.order.is_classical() || lacks_log));
        let unlisted = desired.and_then(|it| chosen.filter(|own| !it.donors.contains(own)));
        let donors = desired.into_iter().flat_map(|it| &it.donors);
        donors
            .chain(unlisted)
            .filter_map(|donor| self.find_donor(node, donor))
            .filter(|donor| self.are_connected(node, *donor))
            .filter_map(|donor| self.current_report(donor))
            .collect()
    }

    /// A node's status report. If the node has a proof, the report says which writes the node has
    /// received up to this moment.
    fn current_report(&self, node: usize) -> Option<NodeReport> {
        let (pod, mut report) = (&self.nodes[node], self.own_report(node)?);
        let answers = pod.life()?.donates() && !self.is_frozen(node, Part::Engine);
        if let (Some(facts), Some(engine), true) = (&mut report.engine, pod.engine(), answers) {
            facts.received = engine.received(self.clock(node)).ok();
        }
        Some(report)
    }

    pub(super) fn close_stream(&mut self, node: usize) {
        if let Some(sidecar) = self.sidecar(node) {
            (sidecar.tunnel.donor, sidecar.tunnel.snapshot) = (None, None);
        }
    }

    /// If a node's store is replicating from a donor, forwards the donor's next data to that store.
    pub(super) fn relay(&mut self, node: usize) {
        if !self.nodes[node]
            .store
            .as_ref()
            .is_some_and(Store::follows_tunnel)
        {
            return self.close_stream(node);
        }
        if self
            .sidecar(node)
            .is_some_and(|it| it.tunnel.provided.is_some())
        {
            self.serve_provided(node);
            return;
        }
        let streaming = self.sidecar(node).and_then(|it| it.tunnel.donor);
        match self.reach_donor(node, streaming) {
            Ok(_) if self.is_frozen(node, Part::Store) => {}
            Ok(donor) => {
                if streaming.is_some_and(|it| it != donor) || self.transfer(donor, node).is_none() {
                    self.close_stream(node);
                }
            }
            Err(why) => {
                self.close_stream(node);
                if let Some(donor) = self.nodes[node].life().and_then(|it| it.donor()) {
                    let donor = donor.name.clone();
                    self.tell(node, Event::DonorRefused { donor, why });
                }
            }
        }
    }

    fn serve_provided(&mut self, node: usize) -> Option<()> {
        let (now, arrives) = (
            self.now,
            self.now + ms(20) + self.random.millis(self.pace.copy),
        );
        let tunnel = &mut self.sidecar(node)?.tunnel;
        if tunnel.donor.replace(node).is_none() {
            tunnel.snapshot = Some((tunnel.provided.clone()?, arrives));
            tunnel.copies += 1;
        }
        let (snapshot, _) = tunnel.snapshot.take_if(|it| it.1 <= now)?;
        self.load_snapshot(node, snapshot);
        Some(())
    }

    /// Begins a full copy, finishes it, or continues the replication stream. Returns `None` if the
    /// stream breaks.
    fn transfer(&mut self, from: usize, to: usize) -> Option<()> {
        let [donor, pod] = self.nodes.get_disjoint_mut([from, to]).ok()?;
        let (source, store) = (donor.store.as_mut()?, pod.store.as_ref()?);
        let tunnel = &mut pod.sidecar.as_mut()?.tunnel;
        if tunnel.donor.replace(from).is_none() && !source.takes_replicas() {
            return None;
        }
        if tunnel.snapshot.is_some() {
            if let Some((snapshot, _)) = tunnel.snapshot.take_if(|it| it.1 <= self.now) {
                self.load_snapshot(to, snapshot);
            }
            return Some(());
        }
        match (store.backlog(source), tunnel.limit) {
            (Some(backlog), limit) if limit.is_none() || store.history() == source.history() => {
                let room = limit.map_or(usize::MAX, |it| it.saturating_sub(store.offset()));
                let overshoot = limit.filter(|_| self.without == Without::Cut && room > 0);
                let length = if overshoot.is_some() {
                    backlog.len()
                } else {
                    backlog.len().min(room)
                };
                let (history, piece) = (
                    source.history().to_owned(),
                    BytesMut::from(&backlog[..length]),
                );
                self.with_store(to, |store| {
                    store.catch_up(history, piece);
                    if let Some(limit) = overshoot {
                        store.understate_offset(limit);
                    }
                });
            }
            (None, None) => {
                let arrives = self.now + ms(20) + self.random.millis(self.pace.copy);
                tunnel.snapshot = Some((source.snapshot(), arrives));
                tunnel.copies += 1;
            }
            _ => return None,
        }
        Some(())
    }

    /// Loads a snapshot into the store's memory. The store's files keep the older data until the
    /// store has rewritten them.
    fn load_snapshot(&mut self, node: usize, snapshot: Snapshot) {
        let pod = &mut self.nodes[node];
        let desired = pod.disk.desired.as_ref();
        if desired.is_some_and(|it| it.store.persistence != Persistence::None) {
            pod.disk.files = pod.files(self.now);
            pod.durable_at = self.now + self.random.millis(self.pace.rewrite);
        }
        self.with_store(node, |store| store.load(snapshot));
    }

    fn stream(&mut self, node: usize) -> Option<(&mut Tunnel, &Store)> {
        let pod = &mut self.nodes[node];
        let tunnel = &mut pod.sidecar.as_mut()?.tunnel;
        tunnel.link().up.then_some((tunnel, pod.store.as_ref()?))
    }

    pub(super) fn pause_stream(&mut self, node: usize) -> Result<(), String> {
        let (tunnel, store) = self.stream(node).ok_or(NO_STREAM)?;
        tunnel.limit = Some(store.offset());
        Ok(())
    }

    pub(super) fn let_through(
        &mut self,
        node: usize,
        history: &str,
        offset: u64,
    ) -> Result<(), String> {
        let (tunnel, store) = self.stream(node).ok_or(NO_STREAM)?;
        if tunnel.limit.is_none() || store.history() != history || store.offset() as u64 > offset {
            return Err("the stream is not paused before the cut".to_owned());
        }
        tunnel.limit = usize::try_from(offset).ok();
        Ok(())
    }

    pub(super) fn ask_for_cut(&mut self, node: usize, command: CommandId) -> Result<(), String> {
        let donor = self.reach_donor(node, None)?;
        let now = self.clock(donor);
        let engine = self.nodes[donor]
            .engine_mut()
            .ok_or("the donor's engine is down")?;
        let id = engine.handle_cut(now).map_err(|why| why.to_string())?;
        if let Some(sidecar) = self.sidecar(node) {
            sidecar.tunnel.cut = Some((donor, id, command));
        }
        // Process the outputs of the donor's engine only now, after the waiting command is
        // recorded. The outputs may already contain the answer to that command.
        self.with_engine(donor, |_, _| ());
        Ok(())
    }

    /// Passes a donor's cut (the replication offset at which a copy can end) to the sidecar that
    /// has asked for it.
    pub(super) fn hand_cut(&mut self, donor: usize, id: CutId, cut: Result<Box<Cut>, CutRefused>) {
        let waiting = self.all().find_map(|node| {
            let asked = &mut self.sidecar(node)?.tunnel.cut;
            Some((node, asked.take_if(|it| (it.0, it.1) == (donor, id))?.2))
        });
        let Some((node, command)) = waiting else {
            return;
        };
        let answer = match cut {
            Ok(cut) => {
                let point = CutPoint {
                    replication_id: cut.replication_id,
                    offset: cut.offset,
                    keys: cut.keys,
                    received: cut.received,
                };
                Event::Cut(command, CutObservation::Cut(Box::new(point)))
            }
            Err(why) => Event::Failed(command, why.to_string()),
        };
        self.begin(node, Task::Answer(Box::new(answer)));
    }
}
