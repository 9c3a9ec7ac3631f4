//! Adds and removes links to match the list of peers.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_protocol::config::Endpoint;
use dynomite_protocol::seeds::Seed;
use dynomite_protocol::token::Token;
use dynomite_protocol::topology::Member;

use super::Links;
use super::codec::Codec;
use super::connection::{Link, LinkState};
use crate::interface::{Attempt, LinkId, Now, Output, Settings};

/// A node's datacenter, rack and token. They identify the node even if its address changes.
type RingPosition = (String, String, Token);

fn place(seed: &Seed) -> RingPosition {
    (seed.datacenter.clone(), seed.rack.clone(), seed.token)
}

impl Links {
    /// Replaces the list of peers. Returns them as members of the ring, and whether any link has changed.
    pub(crate) fn apply_seeds(
        &mut self,
        now: Now,
        settings: &Settings,
        seeds: &[Seed],
    ) -> (Vec<Member<LinkId>>, bool) {
        let own = (
            settings.datacenter.clone(),
            settings.rack.clone(),
            settings.token,
        );
        let known: BTreeMap<RingPosition, LinkId> = self
            .iter()
            .filter_map(|(id, link)| Some((place(link.peer()?), id)))
            .collect();
        let mut gone: BTreeSet<LinkId> = known.values().copied().collect();
        let (mut members, mut has_added) = (Vec::new(), false);
        for seed in seeds.iter().filter(|seed| place(seed) != own) {
            let old = known.get(&place(seed)).copied();
            let unmoved = old.filter(|id| self.get(*id).and_then(Link::peer) == Some(seed));
            let node = unmoved.unwrap_or_else(|| {
                has_added = true;
                tracing::info!(peer = %seed, replaced = old.is_some(), "peer added");
                self.add_peer(now, settings, seed.clone())
            });
            gone.remove(&node);
            members.push(Member {
                datacenter: seed.datacenter.clone(),
                rack: seed.rack.clone(),
                token: seed.token,
                node,
            });
        }
        for id in &gone {
            self.remove_peer(now, *id);
        }
        self.choose_watched(&settings.rack);
        (members, has_added || !gone.is_empty())
    }

    /// Whether the store and every peer of the datacenter have each answered or failed at least
    /// once.
    pub(crate) fn have_all_been_tried(&self) -> bool {
        self.iter().all(|(_, link)| {
            let has_failed =
                link.attempt != Attempt(0) && (link.attempt != Attempt(1) || link.is_down());
            !link.same_dc || link.takes_requests() || has_failed
        })
    }

    fn add_peer(&mut self, now: Now, settings: &Settings, seed: Seed) -> LinkId {
        let id = LinkId(u32::try_from(self.by_id.len()).unwrap_or(u32::MAX));
        let endpoint = Endpoint::Tcp(seed.host.clone(), seed.port);
        let same_dc = seed.datacenter == settings.datacenter;
        let mut link = Link::new(endpoint, Some(seed), same_dc);
        link.codec = Codec::for_peer(settings);
        link.state = LinkState::Down {
            retry_at: now.since_start,
        };
        link.away_since = Some(now.since_start);
        self.by_id.push(Some(link));
        id
    }

    fn remove_peer(&mut self, now: Now, id: LinkId) {
        let Some(link) = self.get(id) else { return };
        if let Some(peer) = &link.peer {
            tracing::info!(%peer, "peer removed");
        }
        if !link.is_down() {
            let attempt = link.attempt;
            self.outputs
                .push_back(Output::Disconnect { link: id, attempt });
            self.fail(now, id);
        }
        if let Some(link) = self.by_id.get_mut(id.0 as usize).and_then(Option::take) {
            self.statistics.of(&link).removed += link.counters;
        }
    }
}
