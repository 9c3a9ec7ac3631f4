//! Parses `spec.remoteDatacenters`. The nodes of another datacenter are given either as seeds (a
//! list of addresses), or by a `describe` URL that returns them.

use std::str::FromStr;

use dynomite_api::contract::Peer;
use dynomite_api::crd::{DynomiteClusterSpec, DynomiteClusterStatus};

use super::cluster::{Violation, push};

/// The path of a `describe` URL must end in this, so that a spec cannot make the operator request
/// arbitrary URLs.
const PATH_END: &str = "/admin/cluster_describe";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remote {
    pub name: String,
    pub url: DescribeUrl,
    /// The datacenter's last known nodes, from the status.
    pub last: Vec<Peer>,
}

/// The URL at which a datacenter lists its nodes. It must be plain HTTP, and its path must end in
/// `/admin/cluster_describe`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeUrl {
    /// A DNS name, or an IP address without brackets.
    pub host: String,
    pub port: u16,
    /// The path, including its leading `/`.
    pub path: String,
}

impl FromStr for DescribeUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let rest = text
            .strip_prefix("http://")
            .ok_or("it must begin with http://")?;
        let (authority, _) = rest.split_once('/').ok_or("it has no path")?;
        let path = &rest[authority.len()..];
        let plain = |b: u8| b.is_ascii_alphanumeric() || b"/._~-".contains(&b);
        if !path.ends_with(PATH_END) || !path.bytes().all(plain) {
            return Err("its path must end in /admin/cluster_describe");
        }
        let (host, port) = host_and_port(authority, 80)?;
        Ok(Self {
            host: host.to_owned(),
            port,
            path: path.to_owned(),
        })
    }
}

/// Reads `host`, `host:port` or `[address]:port`.
pub(crate) fn host_and_port(
    authority: &str,
    default_port: u16,
) -> Result<(&str, u16), &'static str> {
    let (host, port) = match authority.strip_prefix('[') {
        Some(rest) => {
            let (host, port) = rest.split_once(']').ok_or("its host is not an address")?;
            host.parse::<std::net::Ipv6Addr>()
                .map_err(|_| "its host is not an address")?;
            let port = if port.is_empty() {
                None
            } else {
                Some(port.strip_prefix(':').ok_or("its port is not a number")?)
            };
            (host, port)
        }
        None => match authority.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (authority, None),
        },
    };
    if !host.contains(':') && !is_host(host) {
        return Err("its host is neither a name nor an address");
    }
    let port = port.map_or(Ok(default_port), str::parse);
    let port = port.ok().filter(|port| *port > 0);
    Ok((
        host,
        port.ok_or("its port is not a number from 1 to 65535")?,
    ))
}

/// The remote datacenters that have a `describe` URL, at which they list their nodes. For each
/// invalid URL, calls `wrong` with the datacenter's index and the error.
pub(crate) fn remotes(
    spec: &DynomiteClusterSpec,
    status: Option<&DynomiteClusterStatus>,
    mut wrong: impl FnMut(usize, &'static str),
) -> Vec<Remote> {
    let mut remotes = Vec::new();
    for (i, remote) in spec.remote_datacenters.iter().enumerate() {
        let Some(url) = &remote.describe else {
            continue;
        };
        match url.parse() {
            Ok(url) => remotes.push(Remote {
                last: last_known(status, &remote.name),
                name: remote.name.clone(),
                url,
            }),
            Err(why) => wrong(i, why),
        }
    }
    remotes
}

/// The nodes of a datacenter as the status lists them.
pub(crate) fn last_known(status: Option<&DynomiteClusterStatus>, datacenter: &str) -> Vec<Peer> {
    let known = status.iter().flat_map(|status| &status.remote_datacenters);
    let nodes = known
        .filter(|remote| remote.name == datacenter)
        .flat_map(|remote| &remote.nodes);
    nodes
        .map(|node| Peer {
            host: node.host.clone(),
            address: node.address.clone(),
            port: node.port,
            datacenter: datacenter.to_owned(),
            rack: node.rack.clone(),
            token: node.token,
        })
        .collect()
}

pub(crate) fn is_plain(b: u8) -> bool {
    b.is_ascii_alphanumeric() || b"._-".contains(&b)
}

/// Whether a text looks like a DNS name or an IPv4 address.
pub(crate) fn is_host(text: &str) -> bool {
    !text.is_empty() && text.len() <= 253 && text.bytes().all(|b| is_plain(b) && b != b'_')
}

/// Parses the seeds (node addresses) of all remote datacenters. A malformed seed is reported in
/// `left_out`, the list of ignored fields. Entries in that list are fatal only for a ring that has
/// never served.
pub(crate) fn seeds(
    spec: &DynomiteClusterSpec,
    found: &mut Vec<Violation>,
    left_out: &mut Vec<Violation>,
) -> Vec<Peer> {
    let mut peers = Vec::new();
    for (i, remote) in spec.remote_datacenters.iter().enumerate() {
        if remote.name == spec.datacenter {
            push(
                found,
                format!("spec.remoteDatacenters[{i}].name"),
                "is this cluster's own datacenter: give each datacenter a name of its own",
            );
        }
        let is_only_linked =
            remote.link_secret.is_some() && spec.home.is_some() && remote.seeds.is_empty();
        if remote.describe.is_none() == remote.seeds.is_empty() && !is_only_linked {
            push(
                found,
                format!("spec.remoteDatacenters[{i}]"),
                "needs seeds or describe, one of the two: its nodes, or the URL at which it describes itself; with a home it needs a linkSecret",
            );
        }
        for (j, seed) in remote.seeds.iter().enumerate() {
            match parse_seed(seed).filter(|peer| peer.datacenter == remote.name) {
                Some(peer) => peers.push(peer),
                None => push(
                    left_out,
                    format!("spec.remoteDatacenters[{i}].seeds[{j}]"),
                    // Do not quote the seed in the message, because its host may contain
                    // credentials.
                    format!(
                        "is not host:port:rack:{}:token with a plain host, and a port and a token in range",
                        remote.name
                    ),
                ),
            }
        }
    }
    peers
}

/// Reads `host:port:rack:datacenter:token`; the host may hold colons (IPv6).
pub(crate) fn parse_seed(seed: &str) -> Option<Peer> {
    let mut parts = seed.rsplitn(5, ':');
    let token = parts.next()?.parse().ok()?;
    let datacenter = parts.next()?.to_owned();
    let rack = parts.next()?.to_owned();
    let port: u16 = parts.next()?.parse().ok()?;
    let host = parts.next()?.trim_start_matches('[').trim_end_matches(']');
    let complete = ![host, &rack, &datacenter]
        .iter()
        .any(|part| part.is_empty());
    let address: Option<std::net::IpAddr> = host.parse().ok();
    (complete && port > 0 && !host.contains('@')).then(|| Peer {
        host: host.to_owned(),
        address: address.map(|a| a.to_string()),
        port,
        datacenter,
        rack,
        token,
    })
}
