//! Renders the JSON for `/info` and `/peers` on the admin port.

use dynomite_engine::{Exchanges, LinkCounters, LinkGroup, LinkId, LinkReport, Now, Report};
use dynomite_protocol::access::AccessFacts;
use dynomite_protocol::received::Received;
use serde_json::{Map, Value, json};

use crate::admin::descriptions::{UNUSED_AT_STORE, UNUSED_AT_TOP, UNUSED_IN_POOL};
use crate::admin::routes::pretty;
use crate::admin::topology::unreached;

/// Resident memory in kilobytes; 0 if the system does not report it.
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
        .map_or_default(|name| name.trim().to_owned())
}

#[derive(Default)]
struct Sum {
    connected: u64,
    in_flight: usize,
    unsent: usize,
    counters: LinkCounters,
}

/// Sums the counters of `links`, the current connections to peers. Each of the `groups` adds the
/// counters of its connections that were removed earlier.
fn sum<'a>(links: impl Iterator<Item = &'a LinkReport>, groups: &[&LinkGroup]) -> Sum {
    let mut sum = Sum::default();
    for group in groups {
        sum.counters += group.removed;
    }
    for link in links {
        sum.connected += u64::from(link.connected);
        sum.in_flight += link.in_flight;
        sum.unsent += link.unsent_bytes;
        sum.counters += link.counters;
    }
    sum
}

/// Renders the JSON of `/info`, which has the fields of Netflix's Dynomite and our own fields.
/// `dynomite -D` lists the fields that are always 0.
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
    let links = report.link_statistics;
    for (latency, queue, group) in [
        ("server_latency", "server", &links.store),
        ("cross_zone_latency", "peer", &links.local),
        ("cross_region_rtt", "remote_peer", &links.remote),
    ] {
        put(&format!("average_{latency}"), json!(group.latency.mean()));
        put(&format!("99_{latency}"), json!(group.latency.quantile(990)));
        put(
            &format!("{queue}_out_queue_99"),
            json!(group.queue.quantile(990)),
        );
    }
    put("alloc_msgs", json!(report.in_flight));
    for name in UNUSED_AT_TOP {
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

/// Renders only the part of `/info` that the sidecar needs. It must be cheap, because the sidecar
/// polls it up to a hundred times a second.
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
    let peers = sum(report.links.iter().filter(|link| link.peer.is_some()), &[]);
    put("peers_connected", json!(peers.connected));
    put("unreached", unreached(report, now));
    put("refused", json!(report.refused));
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

fn pool_value(report: &Report<'_>) -> Value {
    let is_local = |link: &&LinkReport| {
        let peer = link.peer.as_ref();
        peer.is_some_and(|peer| peer.datacenter == report.settings.datacenter)
    };
    let is_remote = |link: &&LinkReport| link.peer.is_some() && !is_local(link);
    let (near, far) = (
        &report.link_statistics.local,
        &report.link_statistics.remote,
    );
    let local = sum(report.links.iter().filter(is_local), &[near]);
    let remote = sum(report.links.iter().filter(is_remote), &[far]);
    let peers = sum(
        report.links.iter().filter(|link| link.peer.is_some()),
        &[near, far],
    );
    let of_peers = report.in_flight.saturating_sub(report.client_in_flight);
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
        ("server_ejects", report.link_statistics.store.ejects),
        ("dnode_client_eof", counters.dnode_client_eof),
        ("dnode_client_err", counters.dnode_client_err),
        ("dnode_client_connections", report.peer_sessions as u64),
        ("dnode_client_out_queue", of_peers as u64),
        ("peer_dropped_requests", counters.forward_error),
        ("peer_timedout_requests", local.counters.timeouts),
        (
            "remote_peer_dropped_requests",
            counters.remote_peer_dropped_requests,
        ),
        ("remote_peer_timedout_requests", remote.counters.timeouts),
        (
            "remote_peer_failover_requests",
            counters.remote_peer_failover_requests,
        ),
        ("peer_eof", peers.counters.disconnects),
        ("peer_err", near.errors + far.errors),
        ("peer_timedout", local.counters.timeouts),
        ("remote_peer_timedout", remote.counters.timeouts),
        ("peer_connections", peers.connected),
        ("peer_forward_error", counters.forward_error),
        ("peer_requests", peers.counters.requests),
        ("peer_request_bytes", peers.counters.request_bytes),
        ("peer_responses", peers.counters.responses),
        ("peer_response_bytes", peers.counters.response_bytes),
        ("peer_ejected_at", near.ejected_at.max(far.ejected_at)),
        ("peer_ejects", near.ejects + far.ejects),
        ("peer_in_queue_bytes", local.unsent as u64),
        ("remote_peer_in_queue_bytes", remote.unsent as u64),
        ("peer_out_queue", local.in_flight as u64),
        ("remote_peer_out_queue", remote.in_flight as u64),
        ("peer_mismatch_requests", peers.counters.mismatches),
        ("forward_error", counters.forward_error),
        ("fragments", counters.fragments),
        ("read_failover_requests", counters.read_failover_requests),
        ("late_writes", counters.late_writes),
    ];
    let mut pool: Map<String, Value> = counted
        .iter()
        .map(|(name, value)| ((*name).to_owned(), json!(value)))
        .chain(zeros(UNUSED_IN_POOL))
        .collect();
    if let Some(store) = store(report) {
        pool.insert(store.endpoint.to_string(), store_value(report, store));
    }
    Value::Object(pool)
}

fn store<'a>(report: &'a Report<'_>) -> Option<&'a LinkReport> {
    report.links.iter().find(|link| link.id == LinkId::STORE)
}

fn zeros(names: &[&str]) -> impl Iterator<Item = (String, Value)> {
    names.iter().map(|name| ((*name).to_owned(), json!(0)))
}

fn store_value(report: &Report<'_>, store: &LinkReport) -> Value {
    let statistics = report.link_statistics;
    let mut value = json!({
        "server_eof": store.counters.disconnects,
        "server_err": statistics.store.errors,
        "server_timedout": report.counters.server_timedout_requests,
        "server_ejected_at": statistics.store.ejected_at,
        "server_dropped_requests": report.counters.server_dropped_requests,
        "server_timedout_requests": report.counters.server_timedout_requests,
        "in_queue_bytes": store.unsent_bytes,
        "out_queue": store.in_flight,
        "connected": store.connected,
        "missed_writes": store.counters.missed_writes,
    });
    let both = [statistics.store_traffic, report.leader_traffic];
    for (kind, parts) in [
        ("read", both.map(|it| it.reads)),
        ("write", both.map(|it| it.writes)),
    ] {
        let total = |of: fn(&Exchanges) -> u64| json!(parts.iter().map(of).sum::<u64>());
        value[format!("{kind}_requests")] = total(|it| it.requests);
        value[format!("{kind}_request_bytes")] = total(|it| it.request_bytes);
        value[format!("{kind}_responses")] = total(|it| it.responses);
        value[format!("{kind}_response_bytes")] = total(|it| it.response_bytes);
    }
    for (name, zero) in zeros(UNUSED_AT_STORE) {
        value[name] = zero;
    }
    value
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
