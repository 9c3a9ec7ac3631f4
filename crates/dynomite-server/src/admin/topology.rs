//! Reports the topology as this node sees it: `/cluster_describe`, and the unreachable nodes of
//! other datacenters.

use dynomite_engine::{LinkId, Now, Report};
use dynomite_protocol::token::Token;
use dynomite_protocol::topology::Rack;
use serde_json::{Value, json};

use crate::admin::routes::pretty;
use crate::limits::{MAX_UNREACHED, UNREACHABLE_THRESHOLD};

/// The address that this node reports as its own. It comes from the environment variables that
/// Netflix's Dynomite reads.
pub(crate) fn advertised_address() -> Option<String> {
    let names = ["EC2_PUBLIC_IPV4", "EC2_LOCAL_IPV4"];
    names
        .iter()
        .filter_map(|name| std::env::var(name).ok())
        .find(|value| !value.is_empty())
}

/// Renders the JSON of `/cluster_describe`, in the format of Netflix's Dynomite.
pub(super) fn describe(report: &Report<'_>) -> String {
    let server = |&(Token(token), id): &(Token, LinkId)| {
        let peer = report.links.iter().find(|link| link.id == id);
        let peer = peer.and_then(|link| link.peer.as_ref());
        let (host, port) = match peer {
            Some(peer) => (peer.host.as_str(), peer.port),
            None => (report.settings.host.as_str(), report.settings.port),
        };
        json!({"name": host, "host": host, "port": port, "token": token})
    };
    let map = report.order.rescale.as_ref().and_then(|it| it.map.as_ref());
    let rack = |rack: &Rack<LinkId>, is_local: bool| {
        let nodes = map.filter(|_| is_local).map_or_else(
            || rack.nodes.clone(),
            |map| {
                let owners = map.owners.list().iter();
                owners.map(|it| (it.token, rack.owner(it.group))).collect()
            },
        );
        let servers: Value = nodes.iter().map(server).collect();
        json!({"name": rack.name, "servers": servers})
    };
    let datacenters = report.datacenters.iter().map(|datacenter| {
        let is_local = datacenter.name == report.settings.datacenter;
        let racks: Value = datacenter
            .racks
            .iter()
            .map(|it| rack(it, is_local))
            .collect();
        json!({"name": datacenter.name, "racks": racks})
    });
    pretty(&json!({"dcs": datacenters.collect::<Value>()}))
}

/// Nodes of other datacenters that have been unreachable for a while, and why.
pub(super) fn unreached(report: &Report<'_>, now: Now) -> Value {
    let peers = report.links.iter().filter_map(|link| {
        let peer = link.peer.as_ref()?;
        let away = now.since_start.saturating_sub(link.away_since?);
        let elsewhere = peer.datacenter != report.settings.datacenter;
        let why = if link.trouble.is_empty() {
            "it does not answer"
        } else {
            &link.trouble
        };
        (elsewhere && away >= UNREACHABLE_THRESHOLD).then(|| {
            json!({
                "datacenter": peer.datacenter,
                "rack": peer.rack,
                "token": peer.token.0,
                "why": why,
            })
        })
    });
    Value::Array(peers.take(MAX_UNREACHED).collect())
}
