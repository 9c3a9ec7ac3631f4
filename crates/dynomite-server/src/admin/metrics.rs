//! Renders the engine's statistics for Prometheus, at `/metrics`.
//!
//! The sidecar serves these metrics together with its own, so every name begins with
//! `dynomite_engine_`. Values are in seconds and bytes. Labels contain no addresses, which change
//! with every pod, so the number of label values is bounded by the ring's size.
//!
//! The text is written by hand, because `prometheus-client` cannot write a summary.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::ops::RangeInclusive;
use std::time::Duration;

use dynomite_engine::{Bottleneck, LinkReport, Now, Report};
use dynomite_protocol::order::{OrderFacts, OrderRole};

use crate::access_file::AccessReport;
use crate::admin::info::resident_kilobytes;

/// For each state of the engine: its label value in the metrics, which matches the sidecar's
/// metrics, and its name inside the engine.
const STATES: [(&str, &str); 4] = [
    ("Standby", "STANDBY"),
    ("WritesOnly", "WRITES_ONLY"),
    ("Resuming", "RESUMING"),
    ("Normal", "NORMAL"),
];

/// The upper bounds of the latency buckets, as powers of two in microseconds: from 64 µs to 8 s.
const BUCKET_POWERS: RangeInclusive<u32> = 6..=23;

struct Page(String);

impl Page {
    fn family(&mut self, name: &str, kind: &str, help: &str, samples: &[(String, impl Display)]) {
        let out = &mut self.0;
        // Ignore the result, because writing to a `String` cannot fail.
        let _ = writeln!(
            out,
            "# HELP dynomite_engine_{name} {help}\n# TYPE dynomite_engine_{name} {kind}"
        );
        for (labels, value) in samples {
            let _ = writeln!(out, "dynomite_engine_{name}{labels} {value}");
        }
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "gauge", help, &[(String::new(), value)]);
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.family(name, "counter", help, &[(String::new(), value)]);
    }

    fn by_access(&mut self, name: &str, help: &str, reads: u64, writes: u64) {
        let label = |access: &str| format!("{{access=\"{access}\"}}");
        let samples = [(label("read"), reads), (label("write"), writes)];
        self.family(name, "counter", help, &samples);
    }

    fn clients(&mut self, report: &Report<'_>) {
        let counters = report.counters;
        self.gauge("clients", "Connected clients.", report.clients);
        self.gauge(
            "client_requests_in_flight",
            "Requests of clients without an answer.",
            report.client_in_flight,
        );
        self.by_access(
            "client_requests_total",
            "Requests of clients.",
            counters.client_read_requests,
            counters.client_write_requests,
        );
        self.by_access(
            "no_quorum_total",
            "Requests that found no quorum.",
            counters.client_non_quorum_r_responses,
            counters.client_non_quorum_w_responses,
        );
        self.counter(
            "client_requests_dropped_total",
            "Requests refused because too many were in flight.",
            counters.client_dropped_requests,
        );
        let refused = [
            ("wrong_password", counters.refused_logins),
            ("not_authenticated", counters.refused_anonymous),
            ("not_permitted", counters.refused_permissions),
        ];
        self.family(
            "client_requests_denied_total",
            "counter",
            "Denied requests, by reason: wrong_password, not_authenticated or not_permitted.",
            &refused.map(|(reason, count)| (format!("{{reason=\"{reason}\"}}"), count)),
        );
        let limits = [
            ("several_nodes", counters.refused_for_several_nodes),
            ("unsupported", counters.refused_as_unsupported),
        ];
        self.family(
            "client_requests_refused_total",
            "counter",
            "Refused requests that a single server would accept, by reason: several_nodes or unsupported.",
            &limits.map(|(reason, count)| (format!("{{reason=\"{reason}\"}}"), count)),
        );
        self.counter(
            "read_failovers_total",
            "Reads that failed over to another rack.",
            counters.read_failover_requests,
        );
        self.counter(
            "fragments_total",
            "Fragments into which multi-key requests were split.",
            counters.fragments,
        );
        let seconds = |micros| Duration::from_micros(micros).as_secs_f64();
        let latency = report.latency;
        let quantiles = [(500, "0.5"), (950, "0.95"), (990, "0.99"), (999, "0.999")];
        let mut samples: Vec<(String, f64)> = quantiles
            .iter()
            .map(|(per_mille, name)| {
                let value = seconds(latency.quantile(*per_mille));
                (format!("{{quantile=\"{name}\"}}"), value)
            })
            .collect();
        samples.push(("_sum".to_owned(), seconds(latency.sum())));
        self.family(
            "request_duration_seconds",
            "summary",
            "Time from request to answer. The quantiles count from the engine's start.",
            &samples,
        );
        let count = latency.count();
        let _ = writeln!(
            self.0,
            "dynomite_engine_request_duration_seconds_count {count}"
        );
    }

    fn latency(&mut self, report: &Report<'_>) {
        let seconds = |micros| Duration::from_micros(micros).as_secs_f64().to_string();
        let mut samples = Vec::new();
        for (kind, histogram) in report.latency_by_kind {
            let kind = format!("kind=\"{}\"", kind.name());
            let limits = BUCKET_POWERS.map(|power| 1 << power);
            let buckets = limits.map(|limit| (seconds(limit), histogram.count_below(limit)));
            for (limit, count) in buckets.chain([("+Inf".to_owned(), histogram.count())]) {
                samples.push((
                    format!("_bucket{{{kind},le=\"{limit}\"}}"),
                    count.to_string(),
                ));
            }
            samples.push((format!("_sum{{{kind}}}"), seconds(histogram.sum())));
            samples.push((format!("_count{{{kind}}}"), histogram.count().to_string()));
        }
        self.family(
            "command_duration_seconds",
            "histogram",
            "Time from request to answer, by kind: read, write, script or transaction.",
            &samples,
        );
    }

    /// Adds the metrics of writes that carry sequence numbers from their coordinator, the node that
    /// received the client's request. The coordinator is not a label, because its cardinality would
    /// be unbounded.
    fn writes(&mut self, report: &Report<'_>) {
        self.gauge(
            "held_writes",
            "Writes held back by WRITES_ONLY.",
            report.held_writes,
        );
        self.gauge(
            "missing_writes",
            "Numbered writes that did not reach this node.",
            report.missing_writes,
        );
        self.counter(
            "late_writes_total",
            "Numbered writes refused because they arrived too late: already recorded as missing, or overtaken by a later write.",
            report.counters.late_writes,
        );
        self.gauge(
            "coordinators",
            "Coordinators that this node tracks writes for, including those disconnected for less than a day.",
            report.sources,
        );
    }

    fn access(&mut self, access: &AccessReport) {
        let mut open = Vec::new();
        for (with, counts) in [
            ("clients", &access.clients),
            ("incoming_peers", &access.incoming_peers),
            ("outgoing_peers", &access.outgoing_peers),
        ] {
            for (transport, count) in [("tls", counts.tls), ("clear", counts.clear)] {
                let labels = format!("{{with=\"{with}\",transport=\"{transport}\"}}");
                open.push((labels, count));
            }
        }
        self.family("connections", "gauge", "Open connections.", &open);
        let label = |with: &str| format!("{{with=\"{with}\"}}");
        let both = |clients, peers| [(label("clients"), clients), (label("peers"), peers)];
        let refusals = access.refusals;
        self.family(
            "tls_handshakes_failed_total",
            "counter",
            "TLS handshakes that failed or took too long.",
            &both(refusals.client_handshakes, refusals.peer_handshakes),
        );
        self.family(
            "clear_connections_refused_total",
            "counter",
            "Connections refused because TLS is required.",
            &both(refusals.clear_clients, refusals.clear_peers),
        );
        let expiries = access.expiries.iter();
        let expiries = expiries.filter_map(|(with, time)| Some((label(with), (*time)?)));
        self.family(
            "certificate_expiry_timestamp_seconds",
            "gauge",
            "When this engine's certificate expires.",
            &expiries.collect::<Vec<_>>(),
        );
        self.gauge(
            "access_file_refused",
            "Whether the newest access file is refused.",
            u8::from(access.facts.refused.is_some()),
        );
    }

    fn order(&mut self, facts: &OrderFacts) {
        let leads = facts.role == OrderRole::Leader;
        self.gauge(
            "order_leader",
            "Whether this replica leads its token.",
            u8::from(leads),
        );
        self.gauge(
            "order_voting",
            "Whether this replica is part of a majority.",
            u8::from(facts.majority && facts.admitted),
        );
        let position = facts.position.unwrap_or_default();
        self.gauge(
            "order_term",
            "The election number of the current term. It grows with each election.",
            position.elected.term.election(),
        );
        self.gauge(
            "order_last_entry",
            "The last entry that the store has executed. A follower's lag is its leader's value \
             minus its own.",
            position.last.0,
        );
        let rejections = facts.rejections.clone().unwrap_or_default();
        let remedies = [("keys", rejections.repaired), ("copy", rejections.copied)];
        self.family(
            "order_rejections_total",
            "counter",
            "Times that the store rejected writes of its leader. The label `remedy` is the kind of repair: `keys` or `copy`.",
            &remedies.map(|(remedy, count)| (format!("{{remedy=\"{remedy}\"}}"), count)),
        );
        self.counter(
            "order_repaired_keys_total",
            "Keys that got the leader's values after a rejection.",
            rejections.keys,
        );
    }

    fn slowness(&mut self, report: &Report<'_>) {
        let sample = |part: Bottleneck| {
            (
                format!("{{cause=\"{}\"}}", part.name()),
                u8::from(report.bottleneck == Some(part)),
            )
        };
        self.family(
            "order_slow",
            "gauge",
            "Whether this replica counts as slow. The cause is `engine`, `store` or `network`.",
            &Bottleneck::ALL.map(sample),
        );
        self.counter(
            "order_slow_handovers_total",
            "Times that this replica stepped down as leader because it was slow.",
            report.slow_handovers,
        );
        self.counter(
            "order_confirmed_on_receipt_total",
            "Entries that this replica confirmed before its store had executed them.",
            report.confirmed_on_receipt,
        );
        self.counter(
            "order_rack_reads_total",
            "Follower reads: quorum reads that this follower answered from its own store.",
            report.rack_reads,
        );
    }

    /// Adds the metrics of the connections (links) to the store and to each peer. After a peer's
    /// address changes, that peer briefly has two links with the same labels, so their values are
    /// summed.
    fn links(&mut self, report: &Report<'_>) {
        type LinkValue = fn(&LinkReport) -> u64;
        let families: [(&str, &str, &str, LinkValue); 6] = [
            (
                "link_connected",
                "gauge",
                "Connections to the store, or to a peer.",
                |link| u64::from(link.connected),
            ),
            (
                "link_serving",
                "gauge",
                "Whether the other side serves.",
                |link| u64::from(link.serving),
            ),
            (
                "link_requests_in_flight",
                "gauge",
                "Messages without an answer.",
                |link| link.in_flight as u64,
            ),
            ("link_requests_total", "counter", "Messages sent.", |link| {
                link.counters.requests
            }),
            (
                "link_missed_writes_total",
                "counter",
                "Writes not known to be executed.",
                |link| link.counters.missed_writes,
            ),
            (
                "link_timeouts_total",
                "counter",
                "Messages not answered in time.",
                |link| link.counters.timeouts,
            ),
        ];
        for (name, kind, help, value) in families {
            let mut samples: BTreeMap<String, u64> = BTreeMap::new();
            for link in &report.links {
                *samples.entry(labels(link)).or_default() += value(link);
            }
            let samples: Vec<_> = samples.into_iter().collect();
            self.family(name, kind, help, &samples);
        }
    }
}

fn labels(link: &LinkReport) -> String {
    match &link.peer {
        None => "{link=\"store\"}".to_owned(),
        Some(peer) => format!(
            "{{link=\"peer\",datacenter=\"{}\",rack=\"{}\",token=\"{}\"}}",
            peer.datacenter, peer.rack, peer.token
        ),
    }
}

pub(super) fn render(report: &Report<'_>, access: &AccessReport, now: Now) -> String {
    let mut page = Page(String::new());
    let uptime = now.since_start.as_secs();
    page.gauge("uptime_seconds", "Time since the engine started.", uptime);
    page.gauge(
        "memory_resident_bytes",
        "Resident memory.",
        resident_kilobytes() * 1024,
    );
    let states = STATES.map(|(label, name)| {
        let here = u64::from(report.state.name() == name);
        (format!("{{state=\"{label}\"}}"), here)
    });
    page.family("state", "gauge", "The engine's state.", &states);
    page.clients(report);
    page.latency(report);
    page.writes(report);
    page.order(&report.order);
    page.slowness(report);
    page.links(report);
    page.counter(
        "store_out_of_step_total",
        "Connections to the store that were closed because a reply was missing, unexpected or did not match its request.",
        report.store_out_of_step,
    );
    page.access(access);
    page.0
}
