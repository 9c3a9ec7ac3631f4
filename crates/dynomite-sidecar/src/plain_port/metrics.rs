//! Renders the node's Prometheus metrics.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};

use dynomite_api::contract::{EngineState, NodePhase, ProofKind};
use dynomite_api::exposition;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use tokio::time::Instant;

use crate::driver_channels::SidecarView;
use crate::tunnel::Traffic;

type Labels = Vec<(&'static str, String)>;

const PHASES: [NodePhase; 8] = [
    NodePhase::Starting,
    NodePhase::Restoring,
    NodePhase::WarmingUp,
    NodePhase::CatchingUp,
    NodePhase::Serving,
    NodePhase::Held,
    NodePhase::Draining,
    NodePhase::Failed,
];

const STATES: [EngineState; 5] = [
    EngineState::Standby,
    EngineState::WritesOnly,
    EngineState::Resuming,
    EngineState::Normal,
    EngineState::Other,
];

/// Renders the current metrics. A metric whose value is unknown gets no sample, because zero would
/// be wrong.
pub(super) fn text(view: &SidecarView, traffic: &Traffic, now: Instant) -> String {
    let mut page = Page(Registry::with_prefix("dynomite"));
    page.node(view, now);
    page.processes(view);
    page.store(view);
    page.engine(view);
    page.copies(view, traffic);
    page.comparison(view);
    let mut text = String::new();
    if encode(&mut text, &page.0).is_err() {
        // Writing to a string cannot fail. If it does anyway, mark the page as incomplete.
        let _ = writeln!(text, "# incomplete");
    }
    exposition::classic(&text)
}

struct Page(Registry);

impl Page {
    fn gauge(&mut self, name: &str, help: &str, value: u64) {
        let gauge = Gauge::<u64, AtomicU64>::default();
        gauge.set(value);
        self.0.register(name, help, gauge);
    }

    fn bytes(&mut self, name: &str, help: &str, value: u64) {
        let gauge = Gauge::<u64, AtomicU64>::default();
        gauge.set(value);
        self.0.register_with_unit(name, help, Unit::Bytes, gauge);
    }

    fn seconds(&mut self, name: &str, help: &str, value: u64) {
        let gauge = Gauge::<u64, AtomicU64>::default();
        gauge.set(value);
        self.0.register_with_unit(name, help, Unit::Seconds, gauge);
    }

    fn family(&mut self, name: &str, help: &str, samples: impl IntoIterator<Item = (Labels, u64)>) {
        let family = Family::<Labels, Gauge<u64, AtomicU64>>::default();
        for (labels, value) in samples {
            family.get_or_create(&labels).set(value);
        }
        self.0.register(name, help, family);
    }

    fn node(&mut self, view: &SidecarView, now: Instant) {
        let report = &view.report;
        if let Some(desired) = &view.desired {
            let node = &desired.node;
            let labels = vec![
                ("cluster", desired.cluster.name.clone()),
                ("ring", desired.cluster.name.clone()),
                ("node", report.node.clone()),
                ("datacenter", node.datacenter.clone()),
                ("rack", node.rack.clone()),
                ("token", node.token.to_string()),
                ("version", report.version.clone()),
            ];
            self.family("node_info", "The node's identity", [(labels, 1)]);
            let help = "Version of the configuration that the node holds";
            self.gauge("node_desired_generation", help, desired.generation);
            if let Some(group) = desired.log.first_group {
                let help =
                    "The token of the nodes that hold databases 1 to 15; absent without them";
                self.gauge("node_databases_token", help, group.0.into());
            }
        }
        let help = "Whether the node may get client traffic";
        self.gauge("node_ready", help, view.ready.into());
        let help = "Whether the node's data is known to be complete";
        let proven = report.proof.kind != ProofKind::Unproven;
        self.gauge("node_proven", help, proven.into());
        let phases = PHASES.map(|phase| {
            let labels = vec![("phase", format!("{phase:?}"))];
            (labels, u64::from(report.phase == phase))
        });
        self.family("node_phase", "The node's phase", phases);
        let help = "Settings that wait for a restart of their process";
        let waiting = report.restart_required.len() as u64;
        self.gauge("node_restart_required_settings", help, waiting);
        let help = "Automatic fixes tried for each current finding of the node";
        let findings = report.findings.iter().map(|finding| {
            let labels = vec![("reason", finding.reason.clone())];
            (labels, u64::from(finding.remedies))
        });
        self.family("node_finding_remedies", help, findings);
        // If the operator has never called, count from the sidecar's start. Otherwise nothing would
        // show an operator that stays down after a power cut has restarted all nodes.
        let heard = view.operator_heard_at.unwrap_or(view.started_at);
        let silence = now.saturating_duration_since(heard).as_secs();
        self.seconds(
            "operator_silence",
            "Time since the operator last contacted the node",
            silence,
        );
    }

    fn comparison(&mut self, view: &SidecarView) {
        let Some(compare) = &view.report.compare else {
            return;
        };
        let repaired = Counter::<u64>::default();
        repaired.inc_by(compare.repaired_here);
        let help =
            "Keys of the node's store that were replaced because most replicas had another value";
        self.0.register("compare_keys_repaired", help, repaired);
        let Some(last) = &compare.last else {
            return;
        };
        let found = &last.found;
        let keys = [
            ("compared", found.compared),
            ("skipped", found.skipped),
            ("different", found.different),
            ("left", found.left),
        ];
        let keys = keys.map(|(what, count)| (vec![("found", what.to_owned())], count));
        let help =
            "Keys of the comparison that this node led last: compared, skipped, different or left";
        self.family("compare_last_keys", help, keys);
        if let (Some(at), None) = (last.finished_at, &last.broken) {
            let at = u64::try_from(at.as_second()).unwrap_or_default();
            let help = "When the last comparison finished, Unix time";
            self.seconds("compare_last_finished", help, at);
            let help = "When the last comparison finished";
            self.seconds("compare_last_finished_timestamp", help, at);
        }
    }

    fn processes(&mut self, view: &SidecarView) {
        let report = &view.report;
        let processes = [
            ("store", &report.store_process),
            ("engine", &report.engine_process),
        ];
        let labelled = |name: &str| vec![("process", name.to_owned())];
        let running = processes.map(|(name, facts)| (labelled(name), facts.running.into()));
        self.family("process_running", "Whether the process runs", running);
        let starts = Family::<Labels, Counter>::default();
        for (name, facts) in processes {
            starts.get_or_create(&labelled(name)).inc_by(facts.starts);
        }
        let help = "How often the process was started in this pod";
        self.0.register("process_starts", help, starts);
    }

    fn store(&mut self, view: &SidecarView) {
        let Some(store) = &view.report.store else {
            return;
        };
        self.gauge("store_keys", "Keys of all databases", store.keys);
        let help = "Whether the store still loads its files";
        self.gauge("store_loading", help, store.loading.into());
        let help = "Memory the store uses";
        self.bytes("store_memory_used", help, store.used_memory_bytes);
        let help = "Memory the store may use; 0 is unlimited";
        self.bytes("store_memory_limit", help, store.max_memory_bytes);
        let help = "The store's replication offset";
        self.bytes("store_replication_offset", help, store.replication_offset);
        let help = "Whether the store reported a problem at its last health check";
        let complains = store.complaint.is_some();
        self.gauge("store_complaining", help, complains.into());
    }

    fn engine(&mut self, view: &SidecarView) {
        let Some(engine) = &view.report.engine else {
            return;
        };
        let states = STATES.map(|state| {
            let labels = vec![("state", format!("{state:?}"))];
            (labels, u64::from(engine.state == state))
        });
        self.family("engine_state", "The engine's state", states);
        let help = "Time since the engine started";
        self.seconds("engine_uptime", help, engine.uptime_seconds);
        if let Some(peers) = engine.peers_connected {
            let help = "Peers the engine is connected to";
            self.gauge("engine_peers_connected", help, peers.into());
        }
    }

    fn copies(&mut self, view: &SidecarView, traffic: &Traffic) {
        if let Some(progress) = &view.report.warm_up {
            let help = "The number of the current warm-up attempt";
            self.gauge("warm_up_attempt", help, progress.attempt.into());
            let help = "How much of the first copy has arrived";
            self.bytes("warm_up_copied", help, progress.bytes_done);
            if let Some(lag) = progress.lag_bytes {
                let help = "Replication stream still to apply";
                self.bytes("warm_up_lag", help, lag);
            }
        }
        let ways = [
            (
                "replication_received",
                "Copied from donors",
                &traffic.received,
            ),
            ("replication_sent", "Copied to peers", &traffic.sent),
        ];
        for (name, help, count) in ways {
            let counter = Counter::<u64>::default();
            counter.inc_by(count.load(Ordering::Relaxed));
            self.0.register_with_unit(name, help, Unit::Bytes, counter);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use dynomite_api::contract::{
        CompareReport, CompareRound, CompareTally, Finding, WarmUpProgress, WarmUpStage,
    };
    use jiff::Timestamp;

    use super::*;
    use crate::fixture;

    fn samples(view: &SidecarView, now: Instant) -> Vec<String> {
        let text = text(view, &Traffic::default(), now);
        assert!(text.ends_with('\n') && !text.contains("# EOF"), "{text}");
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        lines.map(str::to_owned).collect()
    }

    /// A node state in which every metric has a value.
    fn full_view(now: Instant) -> SidecarView {
        let mut view = fixture::view();
        let desired = std::sync::Arc::make_mut(view.desired.as_mut().unwrap());
        desired.log.first_group = Some(dynomite_protocol::token::Token(7));
        view.operator_heard_at = Some(now);
        view.report.findings = vec![Finding {
            reason: "StoreHangs".to_owned(),
            message: String::new(),
            since: Timestamp::UNIX_EPOCH,
            remedies: 2,
        }];
        view.report.warm_up = Some(WarmUpProgress {
            donor: "ring-dc1-b-0".to_owned(),
            stage: WarmUpStage::Following,
            started_at: Timestamp::UNIX_EPOCH,
            attempt: 2,
            bytes_done: 5,
            bytes_total: None,
            bytes_total_estimated: false,
            bytes_per_second: None,
            seconds_left: None,
            lag_bytes: Some(9),
        });
        view.report.engine.as_mut().unwrap().peers_connected = Some(2);
        view.report.compare = Some(CompareReport {
            last: Some(CompareRound {
                round: 1,
                basis: String::new(),
                started_at: Timestamp::UNIX_EPOCH,
                finished_at: Some(Timestamp::UNIX_EPOCH),
                broken: None,
                found: CompareTally::default(),
            }),
            ..CompareReport::default()
        });
        view
    }

    #[test]
    fn sidecar_metrics_are_documented() {
        let now = Instant::now();
        dynomite_rig::metrics_page::check(
            "Sidecar",
            &text(&full_view(now), &Traffic::default(), now),
        );
    }

    #[test]
    fn facts_have_names_and_units() {
        let now = Instant::now();
        let samples = samples(&full_view(now), now + Duration::from_secs(4));
        for want in [
            "dynomite_node_ready 1",
            "dynomite_node_proven 1",
            "dynomite_node_phase{phase=\"Serving\"} 1",
            "dynomite_node_phase{phase=\"Failed\"} 0",
            "dynomite_node_desired_generation 1",
            "dynomite_operator_silence_seconds 4",
            "dynomite_process_running{process=\"store\"} 1",
            "dynomite_process_starts_total{process=\"engine\"} 1",
            "dynomite_store_keys 42",
            "dynomite_node_databases_token 7",
            "dynomite_store_memory_used_bytes 1048576",
            "dynomite_engine_state{state=\"Normal\"} 1",
            "dynomite_engine_uptime_seconds 7",
            "dynomite_node_finding_remedies{reason=\"StoreHangs\"} 2",
            "dynomite_warm_up_attempt 2",
            "dynomite_warm_up_lag_bytes 9",
            "dynomite_replication_sent_bytes_total 0",
        ] {
            assert!(
                samples.iter().any(|line| line == want),
                "{want}: {samples:#?}"
            );
        }
        let info = samples.iter().find(|line| line.contains("node_info"));
        assert!(info.unwrap().contains("token=\"1383429731\""), "{info:?}");
    }

    #[test]
    fn the_silence_of_an_operator_that_was_never_heard_counts_from_the_start() {
        let view = fixture::view();
        let samples = samples(&view, view.started_at + Duration::from_secs(9));
        assert!(
            samples
                .iter()
                .any(|it| it == "dynomite_operator_silence_seconds 9")
        );
    }

    #[test]
    fn an_unknown_fact_is_not_zero() {
        let mut view = fixture::view();
        view.report.store = None;
        view.report.engine = None;
        view.desired = None;
        let samples = samples(&view, Instant::now());
        for absent in ["store_keys", "engine_state", "warm_up", "node_info"] {
            assert!(
                !samples.iter().any(|line| line.contains(absent)),
                "{absent}"
            );
        }
    }
}
