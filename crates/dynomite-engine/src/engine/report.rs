//! Reports the engine's state and counters to the admin port.

use std::time::Duration;

use dynomite_order::Bottleneck;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::database::QualifiedKey;
use dynomite_protocol::order::OrderFacts;
use dynomite_protocol::received::Received;
use dynomite_protocol::refusals::RefusedRequests;
use dynomite_protocol::topology::Datacenter;

use super::Engine;
use crate::interface::{
    CommandKind, Counters, Histogram, LinkId, NotCaptured, NotCounted, Now, RunState, Settings,
    StoreTraffic,
};
use crate::link::{LinkReport, LinkStatistics};
use crate::replicate::View;

#[derive(Debug)]
pub struct Report<'a> {
    pub settings: &'a Settings,
    pub state: RunState,
    pub read_consistency: Consistency,
    pub write_consistency: Consistency,
    /// The racks that count for a quorum; empty means all.
    pub quorum_racks: &'a [String],
    pub order: OrderFacts,
    /// Why this replica counts as slow, if it does. `slow_handovers` counts how often it has
    /// transferred its leadership because it was slow.
    pub bottleneck: Option<Bottleneck>,
    pub slow_handovers: u64,
    /// The number of log entries that this replica has acknowledged as soon as they arrived, before
    /// its store had executed them.
    pub confirmed_on_receipt: u64,
    /// The number of quorum reads that this replica has answered from its own store while it was a
    /// follower.
    pub rack_reads: u64,

    pub timeout_factor: u32,
    pub clients: usize,
    pub peer_sessions: usize,
    pub client_in_flight: usize,
    /// Unanswered requests of clients and peers.
    pub in_flight: usize,
    pub in_flight_bytes: usize,
    pub held_writes: usize,
    /// Whether the engine knows its peers, from its configuration file or from the service that
    /// lists them (the seeds provider).
    pub topology_known: bool,
    /// The connections to the store and to the peers.
    pub links: Vec<LinkReport>,
    pub link_statistics: &'a LinkStatistics,
    /// Statistics of the traffic between a leader and its own store. They are separate because that
    /// traffic does not use the ordinary store connection.
    pub leader_traffic: StoreTraffic,
    pub datacenters: &'a [Datacenter<LinkId>],
    /// The number of writes from other nodes that never arrived here. Each node numbers the writes
    /// that it sends, so a gap shows a missing write. Only the gaps that are still remembered
    /// count.
    pub missing_writes: u64,
    /// The number of nodes whose numbered writes this node tracks, including itself.
    pub sources: usize,
    /// How often a connection to the store was closed because an answer was missing, was surplus,
    /// or did not match its request.
    pub store_out_of_step: u64,
    pub refused: Vec<RefusedRequests>,
    /// Counters since the start.
    pub counters: &'a Counters,
    /// Latency of requests in microseconds.
    pub latency: &'a Histogram,
    pub latency_by_kind: [(CommandKind, &'a Histogram); CommandKind::ALL.len()],
    /// Size of requests in bytes.
    pub payload: &'a Histogram,
}

impl Engine {
    /// The current state, for `/info` and metrics.
    pub fn report(&self) -> Report<'_> {
        let order = self.replication.order();
        Report {
            settings: &self.settings,
            state: self.state(),
            read_consistency: self.settings.read_consistency,
            write_consistency: self.settings.write_consistency,
            quorum_racks: order.settled_racks(&self.ring),
            order: self.order_facts(),
            bottleneck: order.bottleneck(),
            slow_handovers: order.slow_handovers(),
            confirmed_on_receipt: order.confirmed_on_receipt(),
            rack_reads: order.rack_reads(),

            timeout_factor: self.timeout_factor,
            clients: self.sessions.clients(),
            peer_sessions: self.sessions.peers().count(),
            client_in_flight: self.jobs.of_clients(),
            in_flight: self.jobs.count(),
            in_flight_bytes: self.jobs.bytes(),
            held_writes: self.replication.classical().held_writes(),
            topology_known: self.ring.is_known(),
            links: self
                .links
                .iter()
                .map(|(id, link)| link.report(id))
                .collect(),
            link_statistics: self.links.statistics(),
            leader_traffic: order.store().traffic(),
            datacenters: self.ring.topology().datacenters(),
            missing_writes: self.replication.missing_writes(),
            sources: self.replication.classical().sources(),
            store_out_of_step: self.links.store_faults() + order.store().faults(),
            refused: self.features.refused_requests(),
            counters: &self.counters,
            latency: self.jobs.latency(),
            latency_by_kind: CommandKind::ALL.map(|kind| (kind, self.jobs.latency_of(kind))),
            payload: &self.payload,
        }
    }

    pub fn state(&self) -> RunState {
        self.replication.state()
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    pub fn order_facts(&self) -> OrderFacts {
        let term = self.replication.order().leading_term();
        let rescale = self.rescale.facts(term, self.features.separable().clone());
        OrderFacts {
            rescale: Some(Box::new(rescale)),
            ..self.replication.order_facts(self.view())
        }
    }

    /// Returns which writes this node has received, by the sequence numbers that their senders gave
    /// them. Fails if some engine does not number its writes.
    pub fn received(&self, now: Now) -> Result<Received, NotCounted> {
        self.replication.received(now, self.view())
    }

    /// Checks that a warm-up loses no write. `donor` lists the writes that are in the donor's copy.
    /// The writes that this node has buffered must follow them without a gap.
    pub fn check_capture(&self, now: Now, donor: &Received) -> Result<(), NotCaptured> {
        self.replication.check_capture(now, self.view(), donor)
    }

    /// Whether the store and every peer of the datacenter have each answered or failed at least
    /// once. Until then the IO loop lets clients wait, because a new engine would refuse requests
    /// that it can answer a moment later.
    pub fn has_met_its_peers(&self) -> bool {
        self.ring.is_known() && self.links.have_all_been_tried()
    }

    /// Whether an answer from the store has been outstanding for a while. Only then must the IO
    /// loop check whether the store process is still using CPU time, and report that with
    /// [`note_store_works`](Self::note_store_works).
    pub fn awaits_store(&self) -> bool {
        self.links.awaits_store()
    }

    /// Whether this node's store has written the key since the node became the leader. `None` if
    /// the node is not the leader, or if the store has written too many keys to tell.
    pub fn has_written(&self, key: &QualifiedKey) -> Option<bool> {
        self.replication.order().store().has_written(key)
    }

    pub fn is_drained(&self) -> bool {
        self.sessions.is_empty() && !self.replication.holds_copies()
    }

    fn view(&self) -> View<'_> {
        View {
            settings: &self.settings,
            catalog: &self.catalog,
            ring: &self.ring,
            links: &self.links,
            sessions: &self.sessions,
        }
    }
}
