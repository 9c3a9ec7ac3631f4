//! Compares the store versions and modules of linked datacenters. A follower with an older store
//! may not understand its leader's commands. Within a ring, the oldest store therefore leads. But
//! the home leads the other datacenters whatever its version is, so the operator must warn of a
//! mismatch.

use dynomite_api::contract::{DatacenterId, HomeRole};
use dynomite_api::crd::HomeStatus;
use dynomite_protocol::store::{Modules, Release};

use super::status;
use crate::reason;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;
use crate::wait::Notice;

/// A datacenter and the release of its store.
type Side<'a> = (&'a str, Release);

/// Why the other datacenters' stores might be unable to replicate this ring, if this follower ring
/// became the home.
pub(super) fn promotion_risk(cluster: &Cluster, ring: &Ring<'_>) -> Option<String> {
    let newest = ring.releases().max_by_key(|it| it.rank());
    let newest = newest.filter(|_| status::role(cluster, ring) != HomeRole::Home)?;
    as_home(cluster, ring, newest).or_else(|| missing_abroad(cluster, ring, ring.modules.set()))
}

/// Why this ring's store is too old for its home.
pub(super) fn too_old(cluster: &Cluster, ring: &Ring<'_>) -> Option<String> {
    as_follower(cluster, ring, ring.oldest_store()?).or_else(|| missing_here(cluster, ring))
}

/// A warning if a follower datacenter's store cannot replicate the current home, or the home that
/// the spec asks for.
pub(crate) fn warning(cluster: &Cluster, ring: &Ring<'_>) -> Option<Notice> {
    ring.home.desired?;
    let message = match status::role(cluster, ring) {
        HomeRole::Home => as_home(cluster, ring, ring.oldest_store()?)
            .or_else(|| missing_abroad(cluster, ring, ring.modules.set())),
        HomeRole::TakingOver => promotion_risk(cluster, ring),
        HomeRole::Following | HomeRole::HandingOver => too_old(cluster, ring),
    };
    Some(Notice::informs(reason::STORES_DIFFER, message?))
}

/// Describes the incompatibility with another datacenter that changing this ring's store to the
/// release `next` would cause, if any.
pub(crate) fn risk_of_change(cluster: &Cluster, ring: &Ring<'_>, next: Release) -> Option<String> {
    ring.home.desired?;
    if ring.home.is_followed() {
        as_follower(cluster, ring, next).filter(|_| ring.releases().all(|it| !next.can_follow(it)))
    } else {
        as_home(cluster, ring, next).filter(|_| ring.releases().all(|it| !it.can_follow(next)))
    }
}

/// Describes the incompatibility with another datacenter that the Redis modules of new pods would
/// cause, if any. A module must be added to follower datacenters before the home, and removed from
/// them after the home.
pub(crate) fn risk_of_modules(cluster: &Cluster, ring: &Ring<'_>) -> Option<String> {
    ring.home.desired?;
    let (next, mut present) = (ring.modules.set(), ring.all().filter_map(Node::modules));
    if ring.home.is_followed() {
        return missing_here(cluster, ring)
            .filter(|_| present.any(|it| !it.without(next).is_empty()));
    }
    let added = present.fold(next, Modules::without);
    let is_unheard = |name: &&str| modules_in(ring, name).is_none();
    match cluster
        .remote_names()
        .find(is_unheard)
        .zip(added.iter().next())
    {
        Some((name, module)) => Some(format!(
            "nothing shows that datacenter {name} has the module {module}: wait until it is linked"
        )),
        None => missing_abroad(cluster, ring, added),
    }
}

fn missing_abroad(cluster: &Cluster, ring: &Ring<'_>, own: Modules) -> Option<String> {
    let home = &cluster.spec.datacenter;
    cluster
        .remote_names()
        .find_map(|name| missing_module((home, own), (name, modules_in(ring, name)?)))
}

fn missing_here(cluster: &Cluster, ring: &Ring<'_>) -> Option<String> {
    let home = cluster.remote_name(*ring.home.following.values().next()?)?;
    missing_module(
        (home, modules_in(ring, home)?),
        (&cluster.spec.datacenter, ring.modules.set()),
    )
}

/// The Redis modules that the stores of all tokens have in the datacenter `name`.
fn modules_in(ring: &Ring<'_>, name: &str) -> Option<Modules> {
    let stores = ring
        .all()
        .filter_map(|it| it.store_in(DatacenterId::of(name)));
    stores.map(|(_, modules)| modules).reduce(Modules::among)
}

fn missing_module(
    (home, leads): (&str, Modules),
    (follower, follows): (&str, Modules),
) -> Option<String> {
    let module = leads.without(follows).iter().next()?;
    Some(format!(
        "{}: with {home} as the home, datacenter {follower} stops serving when a client uses the module {module}. Add it to spec.store.modules of {follower}",
        HomeStatus::STORE_RISK
    ))
}

fn as_home(cluster: &Cluster, ring: &Ring<'_>, own: Release) -> Option<String> {
    let mut others = cluster.remote_names().filter_map(|it| remote(ring, it));
    others.find_map(|other| risk((&cluster.spec.datacenter, own), other))
}

fn as_follower(cluster: &Cluster, ring: &Ring<'_>, own: Release) -> Option<String> {
    let home = cluster.remote_name(*ring.home.following.values().next()?)?;
    risk(remote(ring, home)?, (&cluster.spec.datacenter, own))
}

fn remote<'a>(ring: &Ring<'_>, name: &'a str) -> Option<Side<'a>> {
    let id = DatacenterId::of(name);
    let releases = ring.all().filter_map(|node| node.release_in(id));
    Some((name, releases.min_by_key(|it| it.rank())?))
}

fn risk((home, leads): Side<'_>, (follower, follows): Side<'_>) -> Option<String> {
    let copies = match follows.reads(leads) {
        Ok(()) => "",
        Err(_) => ", and it cannot copy the home's data",
    };
    (!follows.can_follow(leads)).then(|| {
        format!(
            "{}: with {home} as the home on {leads}, datacenter {follower} on {follows} may stop serving when a client uses a newer command{copies}. Give {follower} the same release with its spec.store.image",
            HomeStatus::STORE_RISK
        )
    })
}
