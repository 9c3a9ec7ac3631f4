//! `/info` and `/peers`.

use dynomite_engine::{LinkId, LinkReport, Now, Report};
use dynomite_protocol::access::AccessFacts;
use dynomite_protocol::received::Received;
use serde_json::{Map, Value, json};

use crate::admin::routes::pretty;
use crate::admin::topology::unreached;

/// The text that `-D` prints.
pub(crate) const DESCRIPTIONS: &str = "\
client_connections            clients connected now
client_eof                    clients that closed their connection
client_err                    clients that lost their connection or sent invalid RESP
client_read_requests          reads that clients sent
client_write_requests         writes that clients sent
client_dropped_requests       requests refused because too many were in flight
client_in_flight              requests of clients without an answer now
client_non_quorum_r_responses reads that found no quorum
client_non_quorum_w_responses writes that found no quorum
dnode_client_connections      peers connected to this node now
dnode_client_eof              peers that closed their connection
dnode_client_err              peers that lost their connection or sent invalid messages
peer_connections              peers this node is connected to now
peer_requests                 messages sent to peers
peer_responses                answers that came from peers
peer_timedout_requests        messages to peers that were not answered in time
peer_mismatch_requests        answers of peers in the wrong order
remote_peer_dropped_requests  writes for other datacenters that found no peer
remote_peer_failover_requests writes for other datacenters sent to another rack than the usual one
forward_error                 messages to peers that were not connected
fragments                     parts into which requests with many keys were cut
read_failover_requests        reads sent to another rack than the local rack
missed_writes                 per link: writes that the node is not known to have executed
held_writes                   writes held back by WRITES_ONLY now
held_writes_expired           held writes that were refused in the end
received                      by coordinator: the last number of its writes, and those that are missing here
quorum_racks                  the racks that count for a quorum; all when the list is empty
order                         one order of writes: this replica's role, leader and position
access                        the access file in force, why a newer one is refused, and the peers without TLS
unreached                     nodes of other datacenters that get nothing, and why
forwarding                    by datacenter: writes of this incarnation that it has missed, or may have missed
missing_writes                numbered writes that did not reach this node
late_writes                   numbered writes refused because they came too late: given up, or overtaken by a later one
";

/// Resident memory in kilobytes, 0 where the system does not say.
pub(super) fn resident_kilobytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))
        .and_then(|rest| rest.split_whitespace().next()?.parse().ok())
        .unwrap_or(0)
}

fn host_name() -> String {
    std::fs::read_to_string("/proc/sys/kernel/hostname")
        .map(|name| name.trim().to_owned())
        .unwrap_or_default()
}

#[derive(Default)]
struct Sum {
    connected: u64,
    disconnects: u64,
    requests: u64,
    request_bytes: u64,
    responses: u64,
    response_bytes: u64,
    timeouts: u64,
    mismatches: u64,
    in_flight: usize,
    unsent: usize,
}

fn sum<'a>(links: impl Iterator<Item = &'a LinkReport>) -> Sum {
    links.fold(Sum::default(), |mut sum, link| {
        sum.connected += u64::from(link.connected);
        sum.disconnects += link.counters.disconnects;
        sum.requests += link.counters.requests;
        sum.request_bytes += link.counters.request_bytes;
        sum.responses += link.counters.responses;
        sum.response_bytes += link.counters.response_bytes;
        sum.timeouts += link.counters.timeouts;
        sum.mismatches += link.counters.mismatches;
        sum.in_flight += link.in_flight;
        sum.unsent += link.unsent_bytes;
        sum
    })
}

/// The JSON of `/info`: every field of Netflix's engine (0 where it has no meaning here), then our
/// own fields.
pub(super) fn render(
    report: &Report<'_>,
    received: Option<&Received>,
    access: &AccessFacts,
    now: Now,
    pool: &str,
) -> String {
    let mut top = health_fields(report, received, access, now);
    let mut put = |name: &str, value: Value| {
        top.insert(name.to_owned(), value);
    };
    put("service", json!("dynomite"));
    put("source", json!(host_name()));
    put("timestamp", json!(now.unix_millis / 1000));
    put("rack", json!(report.settings.rack));
    put("dc", json!(report.settings.datacenter));
    for (name, histogram) in [
        ("latency", report.latency),
        ("payload_size", report.payload),
    ] {
        put(&format!("{name}_max"), json!(histogram.max()));
        put(&format!("{name}_999th"), json!(histogram.quantile(999)));
        put(&format!("{name}_99th"), json!(histogram.quantile(990)));
        put(&format!("{name}_95th"), json!(histogram.quantile(950)));
        put(&format!("{name}_mean"), json!(histogram.mean()));
    }
    for name in NOT_MEASURED {
        put(name, json!(0));
    }
    put("dyn_memory", json!(resident_kilobytes()));
    put("missing_writes", json!(report.missing_writes));
    put("topology_known", json!(report.topology_known));
    put("in_flight", json!(report.in_flight));
    put("in_flight_bytes", json!(report.in_flight_bytes));
    put("held_writes", json!(report.held_writes));
    put(
        "held_writes_expired",
        json!(report.counters.held_writes_expired),
    );
    put("seeds_applied", json!(report.counters.seeds_applied));
    put("token", json!(report.settings.token.0));
    put("peers", peers_value(report));
    put(pool, pool_value(report));
    pretty(&Value::Object(top))
}

/// The part of `/info` that the sidecar reads, up to a hundred times a second.
pub(super) fn render_health(
    report: &Report<'_>,
    received: Option<&Received>,
    access: &AccessFacts,
    now: Now,
    pool: &str,
) -> String {
    let mut top = health_fields(report, received, access, now);
    let requests = json!({
        "client_read_requests": report.counters.client_read_requests,
        "client_write_requests": report.counters.client_write_requests,
    });
    top.insert(pool.to_owned(), requests);
    Value::Object(top).to_string()
}

fn health_fields(
    report: &Report<'_>,
    received: Option<&Received>,
    access: &AccessFacts,
    now: Now,
) -> Map<String, Value> {
    let mut top = Map::new();
    let mut put = |name: &str, value: Value| {
        top.insert(name.to_owned(), value);
    };
    put("version", json!(env!("CARGO_PKG_VERSION")));
    put("uptime", json!(now.since_start.as_secs()));
    put("incarnation", json!(report.settings.incarnation));
    put("received", json!(received));
    put("state", json!(report.state.name()));
    put("quorum_racks", json!(report.quorum_racks));
    put("order", json!(report.order));
    put("access", json!(access));
    put("client_in_flight", json!(report.client_in_flight));
    let peers = sum(report.links.iter().filter(|link| link.peer.is_some()));
    put("peers_connected", json!(peers.connected));
    put("unreached", unreached(report, now));
    put(
        "forwarding",
        json!({"incarnation": report.settings.incarnation, "missed": report.counters.missed_by_datacenter}),
    );
    put(
        "store_connected",
        json!(store(report).is_some_and(|store| store.connected)),
    );
    top
}

const NOT_MEASURED: &[&str] = &[
    "average_cross_region_rtt",
    "99_cross_region_rtt",
    "average_cross_zone_latency",
    "99_cross_zone_latency",
    "average_server_latency",
    "99_server_latency",
    "average_cross_region_queue_wait",
    "99_cross_region_queue_wait",
    "average_cross_zone_queue_wait",
    "99_cross_zone_queue_wait",
    "average_server_queue_wait",
    "99_server_queue_wait",
    "client_out_queue_99",
    "server_in_queue_99",
    "server_out_queue_99",
    "dnode_client_out_queue_99",
    "peer_in_queue_99",
    "peer_out_queue_99",
    "remote_peer_out_queue_99",
    "remote_peer_in_queue_99",
    "alloc_msgs",
    "free_msgs",
    "alloc_mbufs",
    "free_mbufs",
];

fn pool_value(report: &Report<'_>) -> Value {
    let is_local = |link: &&LinkReport| {
        let peer = link.peer.as_ref();
        peer.is_some_and(|peer| peer.datacenter == report.settings.datacenter)
    };
    let is_remote = |link: &&LinkReport| link.peer.is_some() && !is_local(link);
    let local = sum(report.links.iter().filter(is_local));
    let remote = sum(report.links.iter().filter(is_remote));
    let peers = sum(report.links.iter().filter(|link| link.peer.is_some()));
    let counters = report.counters;
    let counted: &[(&str, u64)] = &[
        ("client_eof", counters.client_eof),
        ("client_err", counters.client_err),
        ("client_connections", report.clients as u64),
        ("client_read_requests", counters.client_read_requests),
        ("client_write_requests", counters.client_write_requests),
        ("client_dropped_requests", counters.client_dropped_requests),
        (
            "client_non_quorum_w_responses",
            counters.client_non_quorum_w_responses,
        ),
        (
            "client_non_quorum_r_responses",
            counters.client_non_quorum_r_responses,
        ),
        ("server_ejects", 0),
        ("dnode_client_eof", counters.dnode_client_eof),
        ("dnode_client_err", counters.dnode_client_err),
        ("dnode_client_connections", report.peer_sessions as u64),
        ("dnode_client_in_queue", 0),
        ("dnode_client_in_queue_bytes", 0),
        ("dnode_client_out_queue", 0),
        ("dnode_client_out_queue_bytes", 0),
        ("peer_dropped_requests", counters.forward_error),
        ("peer_timedout_requests", local.timeouts),
        (
            "remote_peer_dropped_requests",
            counters.remote_peer_dropped_requests,
        ),
        ("remote_peer_timedout_requests", remote.timeouts),
        (
            "remote_peer_failover_requests",
            counters.remote_peer_failover_requests,
        ),
        ("peer_eof", peers.disconnects),
        ("peer_err", 0),
        ("peer_timedout", local.timeouts),
        ("remote_peer_timedout", remote.timeouts),
        ("peer_connections", peers.connected),
        ("peer_forward_error", counters.forward_error),
        ("peer_requests", peers.requests),
        ("peer_request_bytes", peers.request_bytes),
        ("peer_responses", peers.responses),
        ("peer_response_bytes", peers.response_bytes),
        ("peer_ejected_at", 0),
        ("peer_ejects", 0),
        ("peer_in_queue", 0),
        ("remote_peer_in_queue", 0),
        ("peer_in_queue_bytes", local.unsent as u64),
        ("remote_peer_in_queue_bytes", remote.unsent as u64),
        ("peer_out_queue", local.in_flight as u64),
        ("remote_peer_out_queue", remote.in_flight as u64),
        ("peer_out_queue_bytes", 0),
        ("remote_peer_out_queue_bytes", 0),
        ("peer_mismatch_requests", peers.mismatches),
        ("forward_error", counters.forward_error),
        ("fragments", counters.fragments),
        ("stats_count", 0),
        ("read_failover_requests", counters.read_failover_requests),
        ("late_writes", counters.late_writes),
    ];
    let mut pool: Map<String, Value> = counted
        .iter()
        .map(|(name, value)| ((*name).to_owned(), json!(value)))
        .collect();
    if let Some(store) = store(report) {
        pool.insert(store.endpoint.to_string(), store_value(report, store));
    }
    Value::Object(pool)
}

fn store<'a>(report: &'a Report<'_>) -> Option<&'a LinkReport> {
    report.links.iter().find(|link| link.id == LinkId::STORE)
}

fn store_value(report: &Report<'_>, store: &LinkReport) -> Value {
    json!({
        "server_eof": store.counters.disconnects,
        "server_err": 0,
        "server_timedout": report.counters.server_timedout_requests,
        "server_ejected_at": 0,
        "server_dropped_requests": report.counters.server_dropped_requests,
        "server_timedout_requests": report.counters.server_timedout_requests,
        "read_requests": report.counters.store_reads,
        "read_request_bytes": 0,
        "write_requests": report.counters.store_writes,
        "write_request_bytes": store.counters.request_bytes,
        "read_responses": store.counters.responses,
        "read_response_bytes": store.counters.response_bytes,
        "write_responses": 0,
        "write_response_bytes": 0,
        "in_queue": 0,
        "in_queue_bytes": store.unsent_bytes,
        "out_queue": store.in_flight,
        "out_queue_bytes": 0,
        "connected": store.connected,
        "missed_writes": store.counters.missed_writes,
    })
}

fn peers_value(report: &Report<'_>) -> Value {
    let peers = report.links.iter().filter_map(|link| {
        let peer = link.peer.as_ref()?;
        Some(json!({
            "host": peer.host,
            "port": peer.port,
            "rack": peer.rack,
            "dc": peer.datacenter,
            "token": peer.token.0,
            "connected": link.connected,
            "serving": link.serving,
            "in_flight": link.in_flight,
            "missed_writes": link.counters.missed_writes,
            "requests": link.counters.requests,
            "responses": link.counters.responses,
            "timeouts": link.counters.timeouts,
            "disconnects": link.counters.disconnects,
        }))
    });
    Value::Array(peers.collect())
}

pub(super) fn peers(report: &Report<'_>) -> String {
    let store = store(report);
    pretty(&json!({
        "incarnation": report.settings.incarnation,
        "state": report.state.name(),
        "topology_known": report.topology_known,
        "store": {
            "endpoint": store.map(|store| store.endpoint.to_string()),
            "connected": store.is_some_and(|store| store.connected),
            "missed_writes": store.map_or(0, |store| store.counters.missed_writes),
        },
        "peers": peers_value(report),
    }))
}
