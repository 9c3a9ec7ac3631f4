//! Builds this ring's link Secret, which tells other datacenters how to connect, and validates the
//! link Secrets of other rings.
//!
//! No error message quotes an entry. A spec can refer to any Secret of its namespace, so a quote
//! could leak an unrelated Secret.

use dynomite_api::contract::{DatacenterId, DatacenterLink, PORT_SECURE, is_unreachable};

use crate::observed::SourceObject;
use crate::observed::sources::link_entry;
use crate::plan::Pass;
use crate::ring::{hash_tag, home};
use crate::spec::Cluster;
use crate::spec::datacenters::{host_and_port, is_host};

const FORMAT: &str = "1";
/// The most racks that the CRD's schema allows in a ring.
const RACKS_MAX: usize = 16;

pub(super) fn entries(
    pass: &Pass<'_>,
    address: String,
    authorities: &str,
) -> Vec<(&'static str, String)> {
    let cluster = pass.cluster;
    let mut entries = vec![
        ("format", FORMAT.to_owned()),
        ("datacenter", cluster.spec.datacenter.clone()),
        ("address", address),
        ("serverName", cluster.host("gateway")),
        ("ca.crt", authorities.to_owned()),
        ("racks", cluster.racks.len().to_string()),
    ];
    entries.extend(placement(pass).map(|(key, text, _)| (key, text)));
    // Leave out empty entries, because some tools that copy Secrets drop or refuse them.
    entries.retain(|(_, text)| !text.is_empty());
    entries
}

/// The Secret's entries that decide which node owns a key. They must be equal in linked rings, so
/// each comes with advice on how to fix a difference.
fn placement(pass: &Pass<'_>) -> [(&'static str, String, &'static str); 3] {
    [
        (
            home::placement::ENTRY,
            home::placement::published(pass.ring),
            "with the home's nodesPerRack and racks[].tokens. If the home has only grown, keep the follower ring, and run `kubectl dynomite join` again",
        ),
        (
            "hash",
            hash_tag::hash(pass.cluster).to_owned(),
            "with the home's dynomite.settings.hash",
        ),
        (
            "hashTag",
            pass.ring.tokens.hash_tag.clone().unwrap_or_default(),
            "after the home's link Secret is in place, so that it takes the home's hash tag",
        ),
    ]
}

/// Parses the address of a datacenter's gateway, and rejects an IP address that leads to no other
/// machine. For a host name, the sidecars make that check when they resolve it.
pub(super) fn address(text: &str, default_port: u16) -> Result<(String, u16), &'static str> {
    let (host, port) = host_and_port(text, default_port)?;
    if host.parse().is_ok_and(|address| is_unreachable(&address)) {
        return Err("it leads to no other machine");
    }
    Ok((host.to_owned(), port))
}

/// Reads how to connect to `datacenter` from the local copy of its link Secret. An error says why
/// the copy is rejected and what to do.
pub(super) fn read(
    pass: &Pass<'_>,
    datacenter: &str,
    copy: &SourceObject,
) -> Result<DatacenterLink, String> {
    let damaged = |key: &str| {
        format!(
            "its entry {key} is missing or invalid: copy the other ring's Secret <cluster>-link again"
        )
    };
    if link_entry(copy, "format") != FORMAT {
        return Err(damaged("format"));
    }
    if link_entry(copy, "datacenter") != datacenter {
        return Err("it belongs to another datacenter: the name in spec.remoteDatacenters must be the other ring's spec.datacenter".to_owned());
    }
    if let Some(other) = namesake(pass.cluster, datacenter) {
        return Err(format!(
            "the names {datacenter} and {other} have the same hash, so engines would confuse them: create one of the rings with another spec.datacenter"
        ));
    }
    if let Some((key, _, remedy)) = placement(pass)
        .iter()
        .find(|(key, own, _)| link_entry(copy, key) != own)
    {
        return Err(format!(
            "the rings differ in their {key}, and would place keys on different nodes: create the follower ring {remedy}"
        ));
    }
    let (host, port) = address(link_entry(copy, "address"), PORT_SECURE).map_err(|why| format!("its address is invalid ({why}): correct spec.gateway.address of the other ring, and copy its Secret again"))?;
    let server_name = Some(link_entry(copy, "serverName")).filter(|name| is_host(name));
    let authorities = Some(copy.authorities.concat()).filter(|pem| !pem.is_empty());
    let racks = link_entry(copy, "racks")
        .parse()
        .ok()
        .filter(|racks| (1..=RACKS_MAX).contains(racks));
    Ok(DatacenterLink {
        datacenter: datacenter.to_owned(),
        host,
        port,
        server_name: server_name.ok_or_else(|| damaged("serverName"))?.to_owned(),
        authorities: authorities.ok_or_else(|| damaged("ca.crt"))?,
        replicas: racks.ok_or_else(|| damaged("racks"))?,
    })
}

/// Finds another datacenter in the spec whose name hashes to the same id as `datacenter`.
fn namesake<'a>(cluster: &'a Cluster, datacenter: &str) -> Option<&'a str> {
    let mut names = cluster
        .link_sources()
        .map(|(name, _)| name)
        .chain([cluster.spec.datacenter.as_str()]);
    names.find(|name| *name != datacenter && DatacenterId::of(name) == DatacenterId::of(datacenter))
}
