//! Links the rings of several datacenters. Each ring publishes its address and CA in a *link
//! Secret*, which an administrator copies to the other rings.
//!
//! ```text
//! ring far:  `gateway` ──▶ Secret far-link ──(an admin copies it)──┐
//! this ring: desired documents ◀── the record ◀── `secret` checks ◀┘
//! ```
//!
//! In the diagram, desired documents are the nodes' configuration. The record is a Secret that
//! keeps the last valid link to each datacenter. So a lost or damaged copy of a link Secret does
//! not disconnect the datacenters.

mod gateway;
mod secret;

use dynomite_api::contract::{DatacenterId, DatacenterLink, DesiredLog, Donor, NodeReport};
use serde_json::json;

use super::writes::write;
use crate::observed::sources::link_entry;
use crate::observed::{AccessSources, name_taken};
use crate::plan::{Content, Pass, Step};
use crate::reason;
use crate::ring::home::data::copies_home;
use crate::ring::home::notices::link_error;
use crate::ring::home::{attachment, placement};
use crate::ring::{Node, home};
use crate::spec::SourceName;
use crate::wait::{Notice, Weight};

/// The key of the entry in which a Secret records the last valid links. The number in the key is
/// the version of the format.
const RECORD_ENTRY: &str = "links-1.json";

/// The current link (address and CA) to each other datacenter. It comes from the copy of that
/// datacenter's link Secret. If the copy is invalid, the last valid link is used.
pub(crate) fn in_force(pass: &Pass<'_>) -> Vec<DatacenterLink> {
    let Some(sources) = &pass.observed.access else {
        return Vec::new();
    };
    let link = |(datacenter, name)| {
        let offered = offered(pass, sources, datacenter, &name).ok();
        // Do not reuse the last valid link during a rescale. It was checked against the old ring
        // map (which token owns which keys), and the rescale changes that map.
        let is_outdated = placement::moves_keys(pass.ring)
            || placement::is_joining(pass.ring) && !is_home(pass, datacenter);
        offered.or_else(|| recorded(pass, sources, datacenter).filter(|_| !is_outdated))
    };
    pass.cluster.link_sources().filter_map(link).collect()
}

fn is_home(pass: &Pass<'_>, datacenter: &str) -> bool {
    let mut tokens = pass.ring.tokens.by_ordinal.iter();
    tokens.any(|it| pass.ring.home.followed_by(*it) == Some(DatacenterId::of(datacenter)))
}

pub(crate) fn for_node(
    pass: &Pass<'_>,
    node: &Node<'_>,
    report: &NodeReport,
) -> Vec<DatacenterLink> {
    if report.has_feature(DesiredLog::FEATURE_HOME) && attachment::has_links(pass.ring, node.token)
    {
        in_force(pass)
    } else {
        Vec::new()
    }
}

/// Whether the links to other datacenters are known, so that the nodes' configuration can be built.
/// While the Secret with the last valid links is unreadable, the configuration might omit a working
/// link.
pub(crate) fn are_known(pass: &Pass<'_>) -> bool {
    let sources = pass
        .observed
        .access
        .as_ref()
        .filter(|_| pass.cluster.has_gateway());
    sources.is_none_or(|sources| sources.get(&record_name(pass)).is_ok())
}

fn record_name(pass: &Pass<'_>) -> SourceName {
    SourceName::secret(pass.cluster.link_record())
}

fn recorded(pass: &Pass<'_>, sources: &AccessSources, datacenter: &str) -> Option<DatacenterLink> {
    let record = sources
        .get(&record_name(pass))
        .ok()?
        .filter(|it| it.is_ours(pass.cluster))?;
    let links: Vec<DatacenterLink> =
        serde_json::from_str(record.entries.get(RECORD_ENTRY)?.reveal()).ok()?;
    links.into_iter().find(|link| link.datacenter == datacenter)
}

fn offered(
    pass: &Pass<'_>,
    sources: &AccessSources,
    datacenter: &str,
    name: &SourceName,
) -> Result<DatacenterLink, Notice> {
    let missing = || {
        format!(
            "{name} does not exist: copy the link Secret of datacenter {datacenter} to that name, or use `kubectl dynomite join`"
        )
    };
    let copy = sources.get(name).and_then(|copy| copy.ok_or_else(missing));
    let copy = copy.map_err(|why| Notice::waits(reason::LINK_PENDING, why))?;
    if let Some(notice) = awaited_map(pass, datacenter, link_entry(copy, placement::ENTRY)) {
        return Err(notice);
    }
    let link = secret::read(pass, datacenter, copy).map_err(|why| {
        let message =
            format!("{name} is refused as the link to datacenter {datacenter}, because {why}");
        Notice::asks_person(reason::LINK_REFUSED, message)
    })?;
    let before = recorded(pass, sources, datacenter);
    before
        .and_then(|before| home::data::risk_of_link(pass.cluster, pass.ring, &before, &link))
        .map_or(Ok(link), Err)
}

/// Why the link to another datacenter has to wait for a rescale, if it does. `theirs` is the ring
/// map (which token owns which keys) that the other ring has published.
fn awaited_map(pass: &Pass<'_>, datacenter: &str, theirs: &str) -> Option<Notice> {
    let ring = pass.ring;
    let (weight, until) = if placement::moves_keys(ring) || theirs == placement::MOVING {
        (
            Weight::Waits,
            "the rescale has ended, and the link Secrets are copied again",
        )
    } else if is_home(pass, datacenter) {
        placement::offered(pass.cluster, ring)?;
        (Weight::Waits, "this ring adopts that datacenter's ring map")
    } else if ring.home.is_followed() && theirs != placement::published(ring) {
        // Report this only as information, because two datacenters that both follow the home
        // exchange no writes. After the home has grown, they adopt its ring map one after the
        // other, so their maps differ for a while.
        (
            Weight::Informs,
            "both rings have the home's ring map, and their link Secrets are copied again",
        )
    } else {
        return None;
    };
    let message = format!("the link to datacenter {datacenter} opens when {until}");
    Some(Notice::new(weight, reason::LINK_PENDING, message))
}

/// Publishes the Secret that other datacenters need to connect to this ring. Also saves the valid
/// links to those datacenters, and reports problems with the links.
pub(super) fn keep(pass: &Pass<'_>, sources: &AccessSources, step: &mut Step) {
    if !pass.cluster.has_gateway() {
        return gateway::remove(pass, step);
    }
    gateway::publish(pass, sources, step);
    let record = [(RECORD_ENTRY, json!(in_force(pass)).to_string())];
    write_secret(pass, sources, &record_name(pass), record, step);
    for (datacenter, name) in pass.cluster.link_sources() {
        if let Err(mut notice) = offered(pass, sources, datacenter, &name) {
            if recorded(pass, sources, datacenter).is_some()
                && notice.reason != reason::DATA_WOULD_BE_REPLACED
            {
                notice.weight = Weight::Informs;
                notice
                    .message
                    .push_str(". The last valid link stays in use");
            }
            step.wait(notice);
        }
        if let Some(error) = link_error(pass.ring, datacenter) {
            step.wait(Notice::informs(reason::LINK_DOWN, error));
        }
    }
}

fn write_secret(
    pass: &Pass<'_>,
    sources: &AccessSources,
    name: &SourceName,
    entries: impl IntoIterator<Item = (&'static str, String)>,
    step: &mut Step,
) {
    let cluster = pass.cluster;
    match sources.get(name) {
        Ok(Some(seen)) if !seen.is_ours(cluster) => {
            step.wait(name_taken(cluster, name, seen, Weight::AsksPerson));
        }
        Ok(seen) => {
            let entries = entries
                .into_iter()
                .map(|(key, text)| (key.to_owned(), text.into()));
            let content = Content::Entries {
                kind: "Opaque",
                entries: entries.collect(),
            };
            write(cluster, step, (name, seen), content, "a link has changed");
        }
        Err(why) => step.wait(Notice::waits(reason::ACCESS_UNKNOWN, why)),
    }
}

/// The donors in the home datacenter that `node` may copy from. Only one node of each token may
/// copy from the home, so the list is empty for the other nodes.
pub(crate) fn remote_donors(pass: &Pass<'_>, node: &Node<'_>) -> Vec<Donor> {
    let home = pass.ring.home.followed_by(node.token);
    let home = home.and_then(|id| pass.cluster.remote_name(id));
    let Some(home) = home.filter(|_| copies_home(pass.ring, node)) else {
        return Vec::new();
    };
    let link = in_force(pass).into_iter().find(|it| it.datacenter == home);
    // Offer one donor even if there is no link to the home, so that the node tries to copy, fails,
    // and reports the missing link.
    let racks = link.map_or(1, |it| it.replicas);
    // Each token starts with a different rack of the home, to spread the load.
    (0..racks)
        .map(|turn| Donor::in_datacenter(home, (node.ordinal + turn) % racks))
        .collect()
}

#[cfg(test)]
mod tests;
