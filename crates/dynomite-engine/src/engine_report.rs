//! The engine's state and counters, as the admin port reads them.

use std::time::Duration;

use dynomite_protocol::config::Endpoint;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::order::OrderFacts;
use dynomite_protocol::seeds::Seed;
use dynomite_protocol::topology::Datacenter;

use crate::counters::{Counters, Histogram};
use crate::engine::{Engine, Settings};
use crate::link::LinkCounters;
use crate::output::LinkId;
use crate::run_state::RunState;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkReport {
    pub id: LinkId,
    /// The peer; `None` for the store.
    pub peer: Option<Seed>,
    pub endpoint: Endpoint,
    /// Whether the connection accepts requests.
    pub connected: bool,
    /// Whether the other side answers and reports that it serves.
    pub serving: bool,
    /// Since when the link has accepted no requests, by the engine's clock; `None` while it does.
    pub away_since: Option<Duration>,
    /// Why the last connection ended or failed; empty if unknown.
    pub trouble: String,
    pub in_flight: usize,
    pub unsent_bytes: usize,
    /// Counters since the start.
    pub counters: LinkCounters,
}

#[derive(Debug)]
pub struct Report<'a> {
    pub settings: &'a Settings,
    pub state: RunState,
    pub read_consistency: Consistency,
    pub write_consistency: Consistency,
    /// The racks that count for a quorum; empty means all.
    pub quorum_racks: &'a [String],
    pub order: OrderFacts,
    pub timeout_factor: u32,
    pub clients: usize,
    pub peer_sessions: usize,
    pub client_in_flight: usize,
    /// Unanswered requests of clients and peers.
    pub in_flight: usize,
    pub in_flight_bytes: usize,
    pub held_writes: usize,
    /// Whether the ring is known, from the file or from a seeds provider.
    pub topology_known: bool,
    /// Store and peers.
    pub links: Vec<LinkReport>,
    pub datacenters: &'a [Datacenter<LinkId>],
    /// Numbered writes that did not arrive here, as far as they are remembered.
    pub missing_writes: u64,
    /// Coordinators that this node tracks writes for, including itself.
    pub sources: usize,
    /// Counters since the start.
    pub counters: &'a Counters,
    /// Latency of requests in microseconds.
    pub latency: &'a Histogram,
    /// Size of requests in bytes.
    pub payload: &'a Histogram,
}

impl Engine {
    /// The current state, for `/info` and metrics.
    pub fn report(&self) -> Report<'_> {
        let links = self
            .link_ids()
            .filter_map(|id| self.link_report(id))
            .collect();
        Report {
            settings: &self.settings,
            state: self.state,
            read_consistency: self.read_level,
            write_consistency: self.write_level,
            quorum_racks: if self.replica.has_settled_racks() {
                &self.quorum_racks
            } else {
                &self.switch.former_racks
            },
            order: self.order_facts(),
            timeout_factor: self.timeout_factor,
            clients: self.clients,
            peer_sessions: self
                .sessions
                .values()
                .filter(|it| it.peer().is_some())
                .count(),
            client_in_flight: self.client_jobs,
            in_flight: self.jobs.len(),
            in_flight_bytes: self.job_bytes,
            held_writes: self.held.len(),
            topology_known: self.topology_known,
            links,
            datacenters: self.topology.datacenters(),
            missing_writes: self.missing_writes(),
            sources: self.numbers.sources(),
            counters: &self.counters,
            latency: &self.latency,
            payload: &self.payload,
        }
    }

    fn link_report(&self, id: LinkId) -> Option<LinkReport> {
        let link = self.link(id)?;
        Some(LinkReport {
            id,
            peer: link.peer.clone(),
            endpoint: link.endpoint.clone(),
            connected: link.takes_requests(),
            serving: link.is_trusted(),
            away_since: link.away_since,
            trouble: link.trouble.clone(),
            in_flight: link.in_flight.len(),
            unsent_bytes: link.out.unsent,
            counters: link.counters,
        })
    }

    pub fn reset_histograms(&mut self) {
        (self.latency, self.payload) = Default::default();
    }
}
