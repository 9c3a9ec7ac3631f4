//! Keeps the ring map the same in linked datacenters. The ring map says which replica group (the
//! replicas of one token) owns which key range. A ring publishes its map in the entry `tokens` of
//! its *link Secret*, which the other datacenters copy in order to connect to it.
//!
//! The entry lists the IDs of the replica groups. A group's range normally ends at the hash that
//! equals its ID. Any other range is written as `id:end`. An operator of an older release then sees
//! a token list that differs from its own, and refuses the link.

use dynomite_api::Token;
use dynomite_api::contract::DatacenterId;
use dynomite_protocol::ring_map::{Owner, Owners};
use dynomite_protocol::store::Ability;

use super::attachment::Attachment;
use super::lag::DatacenterLag;
use crate::observed::Observed;
use crate::observed::sources::link_entry;
use crate::ring::Ring;
use crate::ring::rescale::Groups;
use crate::spec::Cluster;

pub(crate) const ENTRY: &str = "tokens";
/// The entry's value during a rescale, so that no other ring adopts a map that is about to change.
pub(crate) const MOVING: &str = "moving";

/// The ring map that this ring publishes to other datacenters, as the text of that entry. A ring
/// that is still adopting its home's map already publishes the home's map.
pub(crate) fn published(ring: &Ring<'_>) -> String {
    let Some(owners) = intended(ring).filter(|_| !moves_keys(ring)) else {
        return MOVING.to_owned();
    };
    let mut owners = owners.list().to_vec();
    owners.sort_unstable_by_key(|it| it.group);
    let word = |Owner { token, group }| {
        if token == group {
            group.0.to_string()
        } else {
            format!("{}:{}", group.0, token.0)
        }
    };
    owners.into_iter().map(word).collect::<Vec<_>>().join(",")
}

fn parse(text: &str) -> Option<Owners> {
    let number = |it: &str| it.parse().ok().map(dynomite_protocol::token::Token);
    let owners = text.split(',').map(|word| {
        let (id, end) = word.split_once(':').unwrap_or((word, word));
        Some(Owner {
            token: number(end)?,
            group: number(id)?,
        })
    });
    owners.collect::<Option<Vec<_>>>()?.try_into().ok()
}

fn intended(ring: &Ring<'_>) -> Option<Owners> {
    match ring.rescale.record() {
        Some(record) => Some(record.goal().unwrap_or(record.owners()).clone()),
        None => Groups::first(&ring.tokens.by_ordinal).first_owners(),
    }
}

/// Whether the ring is rescaling by moving keys itself, as opposed to adopting the result from its
/// home. It has no connections to other datacenters during that time.
pub(crate) fn moves_keys(ring: &Ring<'_>) -> bool {
    let has_moves = ring
        .rescale
        .progress()
        .is_some_and(|it| it.moves_done + it.moves_left > 0);
    ring.rescale.moving().is_some() || has_moves && !ring.home.is_followed()
}

/// The ring map (which token owns which keys) that another datacenter has published, read from the
/// local copy of its link Secret.
pub(super) fn of_link(cluster: &Cluster, observed: &Observed, id: DatacenterId) -> Option<Owners> {
    let (datacenter, name) = cluster
        .link_sources()
        .find(|(it, _)| DatacenterId::of(it) == id)?;
    let copy = observed.access.as_ref()?.get(&name).ok()??;
    parse(link_entry(copy, ENTRY)).filter(|_| link_entry(copy, "datacenter") == datacenter)
}

/// The home's ring map (which token owns which keys), if it differs from this ring's map and this
/// ring can adopt it.
///
/// A ring that already has the home's data adopts only a larger map that keeps all its present
/// tokens. So an outdated copy of the home's map cannot shrink the ring again.
pub(crate) fn offered<'r>(cluster: &Cluster, ring: &'r Ring<'_>) -> Option<&'r Owners> {
    let (owners, ids) = (ring.home.owners.as_ref()?, &ring.tokens.by_ordinal);
    let (own, size, kept) = (
        intended(ring)?,
        owners.list().len(),
        shared_groups(ids, owners),
    );
    let grows = kept == ids.len() && size > own.list().len();
    let is_possible = cluster.store.kind.has(Ability::Resharding)
        && (grows || ring.home.awaits_first_copy && kept > 0);
    let is_attached = ring.home.attachment == Attachment::Attached;
    (is_attached && is_possible && *owners != own && size == cluster.tokens.len()).then_some(owners)
}

/// How many of the replica groups `ids`, counted from ordinal 0, also own a key range in `owners`.
/// Only these groups can keep their pods, because a `StatefulSet` can remove only its last pods.
pub(crate) fn shared_groups(ids: &[Token], owners: &Owners) -> usize {
    ids.iter().take_while(|id| has_range(owners, **id)).count()
}

fn has_range(owners: &Owners, id: Token) -> bool {
    owners.list().iter().any(|it| it.group.0 == id.0)
}

/// Whether a follower ring is adopting the home's ring map (which token owns which keys). Also true
/// if the ConfigMap with the tokens was lost and rebuilt, so that the operator cannot tell.
pub(crate) fn is_joining(ring: &Ring<'_>) -> bool {
    ring.home.is_followed() && ring.rescale.record().is_some_and(|it| it.change.is_some())
}

/// Whether every token of a follower ring has caught up with the home's log, and so has the keys
/// that the home's rescale has moved to it.
pub(crate) fn has_caught_up(cluster: &Cluster, ring: &Ring<'_>) -> bool {
    let home = cluster.remote_name(ring.home.epoch.home);
    !is_joining(ring) && home.is_some_and(|it| DatacenterLag::in_ring(it, ring).keeps_up())
}

/// Whether the replica group `id` exists in the home's ring map, but not in this ring's old map. An
/// engine that still uses the old map then sends it no requests.
pub(crate) fn is_new_group(ring: &Ring<'_>, id: Token) -> bool {
    let change = ring.rescale.record().and_then(|it| it.change.as_ref());
    change.is_some_and(|it| {
        !has_range(&it.start, id) && it.goal.as_ref().is_some_and(|goal| has_range(goal, id))
    })
}
