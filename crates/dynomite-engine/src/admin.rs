//! Reports and settings for the admin port.

use std::time::Duration;

use dynomite_protocol::config::Endpoint;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::order::OrderFacts;
use dynomite_protocol::seeds::Seed;
use dynomite_protocol::topology::Datacenter;

use crate::counters::{Counters, Histogram};
use crate::engine::{Engine, Settings};
use crate::link::LinkCounters;
use crate::now::Now;
use crate::output::LinkId;
use crate::run_state::RunState;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("no peer is called `{0}`")]
pub struct UnknownPeer(pub String);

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

    pub fn state(&self) -> RunState {
        self.state
    }

    /// Changes the run state. Writes that were held back leave as soon as the new state and the
    /// store let them; in STANDBY they are refused.
    pub fn handle_state(&mut self, now: Now, state: RunState) {
        if self.state != state {
            tracing::info!(from = %self.state, to = %state, "run state changed");
        }
        self.note_capture(self.state, state);
        self.state = state;
        if state == RunState::Standby {
            self.expire_held(now, Duration::MAX);
        }
        self.release_held(now);
        self.touch_order(now);
        self.review_switch(now);
        self.settle(now);
    }

    /// Sets the default consistency of reads. A client's own choice overrides it.
    pub fn set_read_consistency(&mut self, level: Consistency) {
        self.read_level = level;
    }

    /// Sets the default consistency of writes. A client's own choice overrides it.
    pub fn set_write_consistency(&mut self, level: Consistency) {
        self.write_level = level;
    }

    /// Multiplies the timeout; from 1 to 10, as in Netflix's engine.
    pub fn set_timeout_factor(&mut self, factor: u32) {
        self.timeout_factor = factor.clamp(1, 10);
    }

    /// Changes how long a request may take, before the factor.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.settings.timeout = timeout;
    }

    pub fn reset_histograms(&mut self) {
        (self.latency, self.payload) = Default::default();
    }

    /// Reconnects the peer with this host name, or `all` peers.
    pub fn handle_peer_reset(&mut self, now: Now, name: &str) -> Result<(), UnknownPeer> {
        let chosen: Vec<LinkId> = self
            .link_ids()
            .filter(|id| {
                let peer = self.link(*id).and_then(|link| link.peer.as_ref());
                peer.is_some_and(|peer| name == "all" || peer.host == name)
            })
            .collect();
        if chosen.is_empty() {
            return Err(UnknownPeer(name.chars().take(80).collect()));
        }
        for id in chosen {
            self.drop_link(now, id, "reset through the admin port");
        }
        self.settle(now);
        Ok(())
    }
}
