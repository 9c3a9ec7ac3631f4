//! Finds the nodes of remote datacenters. The operator asks each datacenter's `describe` URL for
//! its nodes. This module parses the answers, and keeps the last known nodes.
//!
//! An answer is the JSON of the REST call `cluster_describe`, which both our sidecars and Netflix's
//! sidecar (Dynomite-manager) serve. The answer is untrusted. So no message quotes it, only plain
//! addresses and names are accepted, and one unreadable node invalidates the whole answer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use dynomite_api::Token;
use dynomite_api::contract::{PORT_PEER, Peer, is_unreachable};
use dynomite_api::crd::{RemoteDatacenterStatus, RemoteNodeStatus};
use serde_json::Value;

use super::{Node, Ring};
use crate::observed::Observed;
use crate::reason;
use crate::spec::Cluster;
use crate::spec::datacenters::{Remote, is_host, is_plain};
use crate::wait::{Notice, Wait};

/// How many nodes a remote datacenter may list. The same limit applies to the peer addresses
/// (seeds) in the spec.
pub const REMOTE_NODES_MAX: usize = 512;

/// The nodes of all remote datacenters. `None` while some datacenter has not been queried yet and
/// has no known nodes, because an incomplete list would stop the replication to it.
pub(crate) fn peers(cluster: &Cluster, observed: &Observed) -> Option<Vec<Peer>> {
    let mut peers = cluster.remote_peers.clone();
    for remote in &cluster.remotes {
        peers.extend(nodes(remote, observed)?.iter().cloned());
    }
    Some(peers)
}

pub(crate) fn are_unknown(cluster: &Cluster, observed: &Observed) -> bool {
    let mut remotes = cluster.remotes.iter();
    remotes.any(|remote| nodes(remote, observed).is_none())
}

/// The nodes of a remote datacenter, from its last valid answer or else from the status.
fn nodes<'a>(remote: &'a Remote, observed: &'a Observed) -> Option<&'a [Peer]> {
    let described = observed.described.get(&remote.name);
    match described.and_then(|described| described.nodes.as_ref()) {
        Some(nodes) => Some(nodes),
        None if described.is_none() && remote.last.is_empty() => None,
        None => Some(&remote.last),
    }
}

/// A status message for each remote datacenter that does not answer the request for its nodes, or
/// has not been asked yet.
pub(crate) fn waits<'a>(
    cluster: &'a Cluster,
    observed: &'a Observed,
) -> impl Iterator<Item = Wait> + 'a {
    cluster.remotes.iter().filter_map(|remote| {
        let known = nodes(remote, observed);
        let why = match observed.described.get(&remote.name) {
            Some(described) => described.trouble.clone()?,
            None if known.is_none() => "it has not been queried yet".to_owned(),
            None => return None,
        };
        let effect = match known.map_or(0, <[Peer]>::len) {
            0 => " and none of its nodes is known, so nothing is sent there:".to_owned(),
            known => format!(": its {known} nodes stay as they were last known;"),
        };
        let message = format!(
            "datacenter {} does not describe itself ({why}){effect} check spec.remoteDatacenters[].describe",
            remote.name
        );
        Some(Notice::informs(reason::REMOTE_UNANSWERED, message).into())
    })
}

/// Whether every node reports that it reaches all remote nodes.
pub(crate) fn are_reached(cluster: &Cluster, ring: &Ring<'_>) -> bool {
    let reaches = |node: &Node<'_>| {
        let engine = node.engine();
        // Trust an empty `unreached` only if the engine reports `store_connected`, because older
        // engines report neither field.
        engine.is_some_and(|engine| engine.store_connected.is_some() && engine.unreached.is_empty())
    };
    !cluster.spec.remote_datacenters.is_empty() && ring.nodes.iter().all(reaches)
}

/// Names the remote nodes that this ring's engines cannot reach.
pub(crate) fn unreached(cluster: &Cluster, observed: &Observed, ring: &Ring<'_>) -> Option<Notice> {
    let engines = ring.nodes.iter().filter_map(Node::engine);
    let mut away: BTreeMap<(&str, &str, Token), &str> = BTreeMap::new();
    for peer in engines.flat_map(|engine| &engine.unreached) {
        let place = (&*peer.datacenter, &*peer.rack, peer.token);
        away.entry(place).or_insert(&peer.why);
    }
    let known = peers(cluster, observed).unwrap_or_default();
    let mut named: Vec<String> = Vec::new();
    for ((datacenter, rack, token), why) in &away {
        let place = |peer: &&Peer| {
            (&*peer.datacenter, &*peer.rack, peer.token) == (*datacenter, *rack, *token)
        };
        // Skip a rack that was removed from the spec. The engines will soon stop reporting it.
        if let Some(peer) = known.iter().find(place) {
            named.push(format!(
                "{}:{} of datacenter {datacenter} ({why})",
                peer.host, peer.port
            ));
        }
    }
    (!named.is_empty()).then(|| {
        let message = format!(
            "nothing is sent to {}: check spec.remoteDatacenters and the network between the \
             datacenters; what is written meanwhile is not sent again",
            named.join(", ")
        );
        Notice::informs(reason::REMOTE_UNREACHED, message)
    })
}

pub(crate) fn statuses(cluster: &Cluster, observed: &Observed) -> Vec<RemoteDatacenterStatus> {
    let node = |peer: &Peer| RemoteNodeStatus {
        host: peer.host.clone(),
        address: peer.address.clone(),
        port: peer.port,
        rack: peer.rack.clone(),
        token: peer.token,
    };
    let one = |remote: &Remote| {
        let described = observed.described.get(&remote.name);
        let known = nodes(remote, observed).unwrap_or_default();
        RemoteDatacenterStatus {
            name: remote.name.clone(),
            message: described
                .and_then(|described| described.trouble.clone())
                .unwrap_or_default(),
            nodes: known.iter().map(node).collect(),
        }
    };
    // List a datacenter with an invalid URL too, with its last known nodes. It is not queried, so
    // the status is the only place that still has them.
    let unasked = cluster.spec.remote_datacenters.iter().filter(|spec| {
        spec.describe.is_some() && cluster.remotes.iter().all(|asked| asked.name != spec.name)
    });
    let unasked = unasked.map(|spec| {
        let peers = cluster.remote_peers.iter();
        RemoteDatacenterStatus {
            name: spec.name.clone(),
            message: "describe is not a valid URL: correct it".to_owned(),
            nodes: peers
                .filter(|peer| peer.datacenter == spec.name)
                .map(node)
                .collect(),
        }
    });
    cluster.remotes.iter().map(one).chain(unasked).collect()
}

/// Parses a remote datacenter's answer to a `describe` request, and returns the nodes of
/// `datacenter`, sorted. Nodes of other datacenters are skipped.
///
/// # Errors
/// Why the answer is invalid. The message never quotes the answer.
pub fn read_description(body: &[u8], datacenter: &str) -> Result<Vec<Peer>, String> {
    let answer: Vec<Value> = serde_json::from_slice(body)
        .map_err(|_| "its answer is not a JSON list of nodes".to_owned())?;
    let mut peers = Vec::new();
    let mut seen = BTreeSet::new();
    for (i, entry) in answer.iter().enumerate() {
        if entry["dc"].as_str() != Some(datacenter) {
            continue;
        }
        let peer = node(entry, datacenter)
            .map_err(|what| format!("entry {} of its answer has no usable {what}", i + 1))?;
        if !seen.insert((peer.rack.clone(), peer.token)) {
            return Err(format!(
                "its answer names a token of one rack twice, in entry {}",
                i + 1
            ));
        }
        peers.push(peer);
        if peers.len() > REMOTE_NODES_MAX {
            return Err(format!(
                "its answer names more than {REMOTE_NODES_MAX} nodes"
            ));
        }
    }
    if peers.is_empty() {
        return Err(format!(
            "its answer names no node of datacenter {datacenter}"
        ));
    }
    peers.sort_by(|a, b| (&a.rack, a.token).cmp(&(&b.rack, b.token)));
    Ok(peers)
}

/// Converts one entry of a remote datacenter's node list to a peer. The error is the name of the
/// field that is invalid.
fn node(entry: &Value, datacenter: &str) -> Result<Peer, &'static str> {
    let text = |field: &str| entry[field].as_str().unwrap_or_default();
    let number = |field: &str| match &entry[field] {
        Value::Number(number) => number.as_u64(),
        Value::String(text) if text.bytes().all(|b| b.is_ascii_digit()) => text.parse().ok(),
        _ => None,
    };
    let token = number("token").and_then(|token| u32::try_from(token).ok());
    let port = match &entry["peer_port"] {
        Value::Null => Some(PORT_PEER),
        _ => number("peer_port").and_then(|port| u16::try_from(port).ok()),
    };
    let rack = text("rack");
    let rack_is_plain = !rack.is_empty() && rack.len() <= 63 && rack.bytes().all(is_plain);
    let said = [text("ip"), text("hostname")];
    let address = said.iter().find_map(|text| text.parse::<IpAddr>().ok());
    if address.as_ref().is_some_and(is_unreachable) {
        return Err("address");
    }
    let named = [text("hostname"), text("ip")];
    let name = named
        .into_iter()
        .find(|text| is_host(text) && text.parse::<IpAddr>().is_err());
    let address = address.map(|address| address.to_string());
    let host = name.map(str::to_owned).or_else(|| address.clone());
    Ok(Peer {
        host: host.ok_or("address")?,
        address,
        port: port.filter(|port| *port > 0).ok_or("peer_port")?,
        datacenter: datacenter.to_owned(),
        rack: if rack_is_plain {
            rack.to_owned()
        } else {
            return Err("rack");
        },
        token: Token(token.ok_or("token")?),
    })
}

#[cfg(test)]
mod tests;
