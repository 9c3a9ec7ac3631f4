//! The ring map (which group of replicas owns which key range) that linked rings share, and the
//! entry `tokens` of a link Secret, which carries it.
//!
//! The entry lists the IDs of the groups. A range that does not end at its group's ID is written as
//! `id:end`. Operators of older releases then see a token list that differs from their own, and
//! refuse the link.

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

/// This ring's value for the entry. A ring that is adopting its home's map already publishes that
/// map.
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

/// Whether the ring is rescaling by moving keys itself. It has no links during that time.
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

/// The home's ring map, if it differs from this ring's map and this ring can adopt it.
///
/// A ring that has the home's data adopts only a larger map that keeps all its groups. So a stale
/// link Secret cannot shrink the ring again.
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

/// How many groups, counted from ordinal 0, also have a range in `owners`. Only these can stay,
/// because a `StatefulSet` can remove only its last pods.
pub(crate) fn shared_groups(ids: &[Token], owners: &Owners) -> usize {
    ids.iter().take_while(|id| has_range(owners, **id)).count()
}

fn has_range(owners: &Owners, id: Token) -> bool {
    owners.list().iter().any(|it| it.group.0 == id.0)
}

/// Whether a following ring is adopting the home's map. Also true if its token record was rebuilt,
/// so that this is unknown.
pub(crate) fn is_joining(ring: &Ring<'_>) -> bool {
    ring.home.is_followed() && ring.rescale.record().is_some_and(|it| it.change.is_some())
}

/// Whether every group of a following ring has caught up with the home's log, and so has the keys
/// that were moved to it.
pub(crate) fn has_caught_up(cluster: &Cluster, ring: &Ring<'_>) -> bool {
    let home = cluster.remote_name(ring.home.epoch.home);
    !is_joining(ring) && home.is_some_and(|it| DatacenterLag::in_ring(it, ring).keeps_up())
}

/// Whether a group exists only in the home's map, so that no engine that uses the old map sends it
/// requests.
pub(crate) fn is_new_group(ring: &Ring<'_>, id: Token) -> bool {
    let change = ring.rescale.record().and_then(|it| it.change.as_ref());
    change.is_some_and(|it| {
        !has_range(&it.start, id) && it.goal.as_ref().is_some_and(|goal| has_range(goal, id))
    })
}
