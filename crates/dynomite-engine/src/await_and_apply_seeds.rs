//! Serves no keys until the peers are known, and applies each new list of them.

use std::collections::HashMap;

use bytes::Bytes;
use dynomite_protocol::config::{Config, Endpoint, SeedProvider};
use dynomite_protocol::seeds::Seed;
use dynomite_protocol::token::Token;
use dynomite_protocol::topology::{Member, Topology};

use crate::engine::Engine;
use crate::error_text;
use crate::link::{Link, LinkState};
use crate::now::Now;
use crate::output::{Attempt, LinkId, Output};
use crate::quorum_size::Voters;

/// A node's datacenter, rack and token, which outlast its address.
type RingPosition = (String, String, Token);

/// The peers of the file; `None` if it has none, and a provider must name them first.
pub(crate) fn seeds_at_start(config: &Config) -> Option<Vec<Seed>> {
    let must_ask = config.seed_provider == SeedProvider::Florida && config.seeds.is_empty();
    (!must_ask).then(|| config.seeds.clone())
}

fn place(seed: &Seed) -> RingPosition {
    (seed.datacenter.clone(), seed.rack.clone(), seed.token)
}

impl Engine {
    /// Replaces the list of peers. The local node is skipped if listed. A node with a new address
    /// is reconnected, and an unlisted node is removed.
    ///
    /// The list must have passed [`dynomite_protocol::seeds::check_list`].
    pub fn handle_seeds(&mut self, now: Now, seeds: Vec<Seed>) {
        let settings = &self.settings;
        let wanted: Vec<Seed> = seeds
            .into_iter()
            .filter(|seed| {
                seed.datacenter != settings.datacenter
                    || seed.rack != settings.rack
                    || seed.token != settings.token
            })
            .collect();
        let known: HashMap<RingPosition, LinkId> = self
            .link_ids()
            .filter_map(|id| Some((place(self.link(id)?.peer.as_ref()?), id)))
            .collect();
        let mut kept: Vec<LinkId> = Vec::new();
        let mut members = Vec::new();
        let mut changed = !self.topology_known;
        for seed in wanted {
            let old = known.get(&place(&seed)).copied();
            let unmoved =
                old.filter(|id| self.link(*id).and_then(|link| link.peer.as_ref()) == Some(&seed));
            let node = unmoved.unwrap_or_else(|| {
                changed = true;
                tracing::info!(peer = %seed, replaced = old.is_some(), "peer added");
                self.add_peer(now, seed.clone())
            });
            kept.push(node);
            members.push(Member {
                datacenter: seed.datacenter,
                rack: seed.rack,
                token: seed.token,
                node,
            });
        }
        let gone: Vec<LinkId> = known
            .into_values()
            .filter(|id| !kept.contains(id))
            .collect();
        if !changed && gone.is_empty() {
            return;
        }
        self.counters.seeds_applied += 1;
        self.topology = Topology::new(&self.settings.member(), &members);
        self.topology_known = true;
        self.voters = Voters::new(&self.topology, &self.quorum_racks);
        for id in gone {
            self.remove_peer(now, id);
        }
        self.find_replicas();
        self.touch_order(now);
        self.review_switch(now);
        self.settle(now);
    }

    /// Fails with the client's error until the peers are known.
    pub(crate) fn check_topology(&self) -> Result<(), Bytes> {
        let unknown = || error_text::reply(error_text::STATE);
        self.topology_known.then_some(()).ok_or_else(unknown)
    }

    /// Whether the store and every peer of the datacenter have answered or have failed once. Until
    /// then a new engine would refuse requests that it can answer a moment later, so the driver
    /// lets clients wait.
    pub fn has_met_its_peers(&self) -> bool {
        let is_known = |link: &Link| {
            let has_failed = link.attempt != Attempt(0)
                && (link.attempt != Attempt(1) || matches!(link.state, LinkState::Down { .. }));
            !link.same_dc || link.takes_requests() || has_failed
        };
        self.topology_known && self.links.iter().flatten().all(is_known)
    }

    fn add_peer(&mut self, now: Now, seed: Seed) -> LinkId {
        let id = LinkId(u32::try_from(self.links.len()).unwrap_or(u32::MAX));
        let endpoint = Endpoint::Tcp(seed.host.clone(), seed.port);
        let same_dc = seed.datacenter == self.settings.datacenter;
        let mut link = Link::new(endpoint, Some(seed), same_dc);
        link.state = LinkState::Down {
            retry_at: now.since_start,
        };
        link.away_since = Some(now.since_start);
        self.links.push(Some(link));
        id
    }

    fn remove_peer(&mut self, now: Now, id: LinkId) {
        let Some(link) = self.link(id) else { return };
        if let Some(peer) = &link.peer {
            tracing::info!(%peer, "peer removed");
        }
        if !matches!(link.state, LinkState::Down { .. }) {
            let attempt = link.attempt;
            self.outputs
                .push_back(Output::Disconnect { link: id, attempt });
            self.fail_link(now, id);
        }
        if let Some(place) = self.links.get_mut(id.0 as usize) {
            *place = None;
        }
    }
}
