//! The ring map that linked rings share, and the entry `tokens` of a link Secret, which carries it.
//!
//! The entry lists the ids of the groups. A range that does not end at its group's id is written as
//! `id:end`, so earlier operators see other tokens, and refuse the link.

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
/// The entry while keys move, so that no ring takes a map that is about to change.
pub(crate) const MOVING: &str = "moving";

/// This ring's entry. A joining ring names the map that it is about to take.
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

/// Whether the ring changes its size by moves of its own. It has no links meanwhile.
pub(crate) fn moves_keys(ring: &Ring<'_>) -> bool {
    let has_moves = ring
        .rescale
        .progress()
        .is_some_and(|it| it.moves_done + it.moves_left > 0);
    ring.rescale.moving().is_some() || has_moves && !ring.home.is_followed()
}

/// The map in the copy of a datacenter's link Secret.
pub(super) fn of_link(cluster: &Cluster, observed: &Observed, id: DatacenterId) -> Option<Owners> {
    let (datacenter, name) = cluster
        .link_sources()
        .find(|(it, _)| DatacenterId::of(it) == id)?;
    let copy = observed.access.as_ref()?.get(&name).ok()??;
    parse(link_entry(copy, ENTRY)).filter(|_| link_entry(copy, "datacenter") == datacenter)
}

/// The home's map, if it is new to this ring and the ring can take it.
///
/// A ring with the home's data only grows. So it keeps all its groups, and a stale Secret cannot take it back.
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

/// How many of the first groups are among these owners. A `StatefulSet` can replace only its last pods.
pub(crate) fn shared_groups(ids: &[Token], owners: &Owners) -> usize {
    ids.iter().take_while(|id| has_range(owners, **id)).count()
}

fn has_range(owners: &Owners, id: Token) -> bool {
    owners.list().iter().any(|it| it.group.0 == id.0)
}

/// Whether a following ring is taking the home's map, or has lost the record that would tell.
pub(crate) fn is_joining(ring: &Ring<'_>) -> bool {
    ring.home.is_followed() && ring.rescale.record().is_some_and(|it| it.change.is_some())
}

/// Whether every group of a following ring has read the home's log, and so the keys that have moved to it.
pub(crate) fn has_caught_up(cluster: &Cluster, ring: &Ring<'_>) -> bool {
    let home = cluster.remote_name(ring.home.epoch.home);
    !is_joining(ring) && home.is_some_and(|it| DatacenterLag::in_ring(it, ring).keeps_up())
}

/// Whether only the home's map has a group, so that no engine sends it requests by the earlier map.
pub(crate) fn is_new_group(ring: &Ring<'_>, id: Token) -> bool {
    let change = ring.rescale.record().and_then(|it| it.change.as_ref());
    change.is_some_and(|it| {
        !has_range(&it.start, id) && it.goal.as_ref().is_some_and(|goal| has_range(goal, id))
    })
}
