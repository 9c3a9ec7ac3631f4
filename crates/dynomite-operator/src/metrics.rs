//! The metrics at `/metrics`: the operator's work and each cluster's state.

mod archive;
mod datacenters;
mod order;
mod rescale;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use dynomite_api::crd::{ConditionType, DynomiteClusterStatus, NodeStatus, condition};
use dynomite_api::exposition;
use dynomite_planner::Observed;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry, Unit};

use self::archive::ArchiveMetrics;
use self::datacenters::DatacenterMetrics;
use self::order::OrderMetrics;
use self::rescale::RescaleMetrics;
use crate::reconcile::context::lock;
use crate::watch::cache::ClusterKey;

pub struct Metrics {
    registry: Registry,
    reconciles: Family<Outcome, Counter>,
    duration: Histogram,
    api_errors: Family<ApiError, Counter>,
    watch_errors: Family<Watch, Counter>,
    unreadable: Family<Watch, Gauge>,
    writes: Family<Write, Counter>,
    leader: Gauge,
    waiting: Gauge,
    ready: Family<ClusterLabels, Gauge>,
    available: Family<ClusterLabels, Gauge>,
    nodes: Family<ClusterLabels, Gauge>,
    nodes_ready: Family<ClusterLabels, Gauge>,
    headroom: Family<ClusterLabels, Gauge>,
    warming_up: Family<ClusterLabels, Gauge>,
    behind: Family<ClusterLabels, Gauge>,
    remote_missed_writes: Family<ClusterLabels, Gauge>,
    lost_writes: Family<ClusterLabels, Gauge>,
    lost_at: Family<ClusterLabels, Gauge>,
    remotes_known: Family<ClusterLabels, Gauge>,
    backup_healthy: Family<ClusterLabels, Gauge>,
    backup_completed: Family<ClusterLabels, Gauge>,
    backup_verified: Family<ClusterLabels, Gauge>,
    backup_completed_at: Family<ClusterLabels, Gauge>,
    backup_verified_at: Family<ClusterLabels, Gauge>,
    hibernated: Family<ClusterLabels, Gauge>,
    archive: ArchiveMetrics,
    order: OrderMetrics,
    rescale: RescaleMetrics,
    datacenters: DatacenterMetrics,
    findings: Family<FindingLabels, Gauge>,
    copied: Family<NodeLabels, Gauge<f64, AtomicU64>>,
    lag: Family<NodeLabels, Gauge>,
    shown: Mutex<Shown>,
    spent: Family<Spent, Counter<f64, AtomicU64>>,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Outcome {
    outcome: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ApiError {
    step: &'static str,
    reason: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Watch {
    kind: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Write {
    step: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ClusterLabels {
    namespace: String,
    cluster: String,
    /// The same name again, because Thanos and Grafana Cloud overwrite the label `cluster`.
    ring: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct FindingLabels {
    namespace: String,
    cluster: String,
    ring: String,
    reason: String,
}

/// The labels of a node.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct NodeLabels {
    namespace: String,
    cluster: String,
    ring: String,
    node: String,
}

#[derive(Default)]
struct Shown {
    /// Whether another operator leads. Only the leader exports cluster metrics.
    follows: bool,
    /// The temporary series of each cluster.
    passing: BTreeMap<ClusterKey, Passing>,
}

/// The series of a cluster that exist only during a finding or a warm-up.
#[derive(Default)]
struct Passing {
    findings: Vec<FindingLabels>,
    copies: Vec<NodeLabels>,
}

/// The limit on finding reasons for each cluster: sidecars choose the reasons, so their
/// number is unbounded.
const FINDINGS_MAX: usize = 32;
/// The finding of a node that has missed writes.
const BEHIND: &str = "NodeBehind";

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Spent {
    namespace: String,
    cluster: String,
    ring: String,
    part: &'static str,
}

/// The time of a reconcile for its own work and API calls.
const PART_OWN: &str = "own";
/// The time of a reconcile spent waiting for the nodes' answers.
const PART_NODES: &str = "nodes";

fn add<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

fn add_in<M: Metric + Clone + Default>(
    registry: &mut Registry,
    name: &str,
    unit: Unit,
    help: &str,
) -> M {
    let metric = M::default();
    registry.register_with_unit(name, help, unit, metric.clone());
    metric
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("dynomite");
        let own = registry.sub_registry_with_prefix("operator");
        let reconciles = add(own, "reconciles", "Reconciles by outcome");
        // From 1 ms to 16 s.
        let duration = Histogram::new(exponential_buckets(0.001, 2.0, 15));
        let help = "How long one reconcile took";
        own.register_with_unit("reconcile_duration", help, Unit::Seconds, duration.clone());
        let help = "Calls that failed, by step of the reconcile and reason";
        let api_errors = add(own, "errors", help);
        let help = "Watches that had to be tried again, by kind";
        let watch_errors = add(own, "watch_errors", help);
        let help = "Objects that cannot be read and so freeze their ring; the log names them";
        let unreadable = add(own, "unreadable_objects", help);
        let writes = add(own, "actions", "Actions carried out, by step of the plan");
        let leader = add(own, "leader", "1 while this operator leads");
        let waiting = add(own, "queue", "Clusters that wait to be looked at");

        let ring = registry.sub_registry_with_prefix("cluster");
        Self {
            reconciles,
            duration,
            api_errors,
            watch_errors,
            unreadable,
            writes,
            leader,
            waiting,
            ready: add(ring, "ready", "1 while every node is ready"),
            available: add(
                ring,
                "available",
                "1 while every token can be served at the configured consistency; a node that \
                 only the operator cannot reach counts as available",
            ),
            nodes: add(ring, "nodes", "Nodes the ring should have"),
            nodes_ready: add(ring, "nodes_ready", "Nodes that serve"),
            headroom: add(
                ring,
                "token_headroom",
                "Replicas that the scarcest token may still lose; negative when too many are lost",
            ),
            warming_up: add(
                ring,
                "nodes_warming_up",
                "Nodes that copy the data of a replica",
            ),
            behind: add(
                ring,
                "nodes_behind",
                "Nodes that have missed writes which a replica has",
            ),
            remote_missed_writes: add(
                ring,
                "remote_missed_writes",
                "Writes that remote datacenters have missed or may have missed; it never falls",
            ),
            lost_writes: add(
                ring,
                "lost_writes",
                "Acknowledged writes that are lost or may be lost, where their number is known; it never falls",
            ),
            lost_at: add(
                ring,
                "last_loss_timestamp_seconds",
                "When acknowledged writes were last lost, or may have been; 0 if never",
            ),
            remotes_known: add(
                ring,
                "remotes_known",
                "Whether every remote datacenter with a describe URL answers there",
            ),
            backup_healthy: add(
                ring,
                "backup_healthy",
                "Whether the backup that ended last is good",
            ),
            backup_completed: add(
                ring,
                "backup_last_completed_seconds",
                "When the last backup was completed, Unix time; 0 before the first",
            ),
            backup_verified: add(
                ring,
                "backup_last_verified_seconds",
                "When a backup last passed its verification, Unix time; 0 before the first",
            ),
            backup_completed_at: add(
                ring,
                "backup_last_completed_timestamp_seconds",
                "When the last backup was completed",
            ),
            backup_verified_at: add(
                ring,
                "backup_last_verified_timestamp_seconds",
                "When a backup last passed its verification",
            ),
            hibernated: add(
                ring,
                "hibernated",
                "1 while the ring stops or has stopped for spec.hibernated",
            ),
            archive: ArchiveMetrics::new(ring),
            order: OrderMetrics::new(ring),
            rescale: RescaleMetrics::new(ring),
            datacenters: DatacenterMetrics::new(ring),
            findings: add(ring, "findings", "Nodes with a problem, by its reason"),
            copied: add(
                ring,
                "warm_up_progress_ratio",
                "How much of its first copy a node has, while it copies",
            ),
            lag: add_in(
                ring,
                "warm_up_lag",
                Unit::Bytes,
                "The writes that a copying node has yet to apply",
            ),
            spent: add_in(
                ring,
                "reconcile",
                Unit::Seconds,
                "Time spent in reconciles, by part: waiting for the nodes' answers, and all else",
            ),
            shown: Mutex::default(),
            registry,
        }
    }
}

impl Metrics {
    pub fn reconciled(&self, outcome: &'static str, took: Duration) {
        self.reconciles.get_or_create(&Outcome { outcome }).inc();
        self.duration.observe(took.as_secs_f64());
    }

    /// Adds what a pass over a cluster took, and how much of it was waiting for
    /// the answers of its nodes.
    pub fn spent(&self, key: &ClusterKey, took: Duration, asking: Duration) {
        if lock(&self.shown).follows {
            return;
        }
        for (part, time) in [
            (PART_OWN, took.saturating_sub(asking)),
            (PART_NODES, asking),
        ] {
            self.spent
                .get_or_create(&Spent::of(key, part))
                .inc_by(time.as_secs_f64());
        }
    }

    pub fn call_failed(&self, step: &'static str, reason: &str) {
        let reason = reason.to_owned();
        self.api_errors
            .get_or_create(&ApiError { step, reason })
            .inc();
    }

    pub fn watch_failed(&self, kind: String) {
        self.watch_errors.get_or_create(&Watch { kind }).inc();
    }

    /// Says how many objects of each kind cannot be read.
    pub fn unreadable(&self, counts: Vec<(String, usize)>) {
        for (kind, count) in counts {
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            self.unreadable.get_or_create(&Watch { kind }).set(count);
        }
    }

    pub fn acted(&self, step: &'static str) {
        self.writes.get_or_create(&Write { step }).inc();
    }

    /// Sets whether this operator leads. A follower drops all cluster metrics, which
    /// would go stale.
    pub fn leads(&self, leads: bool) {
        self.leader.set(i64::from(leads));
        let mut shown = lock(&self.shown);
        shown.follows = !leads;
        if leads {
            return;
        }
        shown.passing.clear();
        for family in self.of_clusters() {
            family.clear();
        }
        self.findings.clear();
        self.copied.clear();
        self.lag.clear();
        self.spent.clear();
        self.order.clear();
        self.rescale.clear();
        self.datacenters.clear();
    }

    /// The families with one series for each cluster.
    fn of_clusters(&self) -> [&Family<ClusterLabels, Gauge>; 21] {
        [
            &self.ready,
            &self.available,
            &self.nodes,
            &self.nodes_ready,
            &self.headroom,
            &self.warming_up,
            &self.behind,
            &self.remote_missed_writes,
            &self.lost_writes,
            &self.lost_at,
            &self.remotes_known,
            &self.backup_healthy,
            &self.backup_completed,
            &self.backup_verified,
            &self.backup_completed_at,
            &self.backup_verified_at,
            &self.hibernated,
            &self.archive.healthy,
            &self.archive.window_open,
            &self.archive.until,
            &self.archive.replayed,
        ]
    }

    pub fn queued(&self, waiting: usize) {
        self.waiting.set(i64::try_from(waiting).unwrap_or(i64::MAX));
    }

    pub fn cluster(&self, key: &ClusterKey, status: &DynomiteClusterStatus) {
        let mut shown = lock(&self.shown);
        if shown.follows {
            return;
        }
        let labels = ClusterLabels::of(key);
        let is = |of| condition(&status.conditions, of).is_some_and(|c| c.status == "True");
        // An unknown state must not raise an alert; the finding `NodeUnknown` reports
        // it.
        let may_be = |of| condition(&status.conditions, of).is_some_and(|c| c.status != "False");
        let set = |family: &Family<ClusterLabels, Gauge>, value: i64| {
            family.get_or_create(&labels).set(value);
        };
        set(&self.hibernated, i64::from(status.hibernates()));
        set(&self.ready, i64::from(is(ConditionType::Ready)));
        set(&self.available, i64::from(may_be(ConditionType::Available)));
        let nodes = || status.racks.iter().flat_map(|rack| &rack.nodes);
        let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
        set(&self.nodes, count(nodes().count()));
        set(
            &self.nodes_ready,
            count(nodes().filter(|node| node.ready).count()),
        );
        // A new or an emptied group serves no keys, so its missing replicas must not page anybody.
        let owners = status.tokens.iter().filter(|it| {
            status.ranges.is_empty() || status.ranges.iter().any(|range| range.token == it.token)
        });
        if let Some(least) = owners.map(|token| token.headroom).min() {
            set(&self.headroom, i64::from(least));
        }
        let copies = nodes().filter(|node| node.warm_up.is_some()).count();
        set(&self.warming_up, count(copies));
        let is_behind = |node: &&NodeStatus| node.findings.iter().any(|f| f.reason == BEHIND);
        set(&self.behind, count(nodes().filter(is_behind).count()));
        let writes = status.lost_writes.as_ref().map_or(0, |it| it.writes);
        set(&self.lost_writes, i64::try_from(writes).unwrap_or(i64::MAX));
        let newest = status.losses().last();
        set(&self.lost_at, newest.map_or(0, |it| it.at.0.as_second()));
        let missed = status.missed_writes.iter().map(|it| it.writes);
        set(
            &self.remote_missed_writes,
            missed.fold(0, i64::saturating_add_unsigned),
        );
        if condition(&status.conditions, ConditionType::RemotesKnown).is_some() {
            set(
                &self.remotes_known,
                i64::from(is(ConditionType::RemotesKnown)),
            );
        } else {
            self.remotes_known.remove(&labels);
        }
        if let Some(backup) = &status.backup {
            let last = backup.last_completed_at.as_ref();
            set(
                &self.backup_healthy,
                i64::from(may_be(ConditionType::BackupHealthy)),
            );
            set(
                &self.backup_completed,
                last.map_or(0, |at| at.0.as_second()),
            );
            let proven = backup.last_verified_at.as_ref();
            set(
                &self.backup_verified,
                proven.map_or(0, |at| at.0.as_second()),
            );
        } else {
            self.backup_healthy.remove(&labels);
            self.backup_completed.remove(&labels);
            self.backup_verified.remove(&labels);
        }
        let backup = status.backup.as_ref();
        for (family, time) in [
            (
                &self.backup_completed_at,
                backup.and_then(|it| it.last_completed_at.as_ref()),
            ),
            (
                &self.backup_verified_at,
                backup.and_then(|it| it.last_verified_at.as_ref()),
            ),
        ] {
            if let Some(time) = time {
                set(family, time.0.as_second());
            } else {
                family.remove(&labels);
            }
        }
        self.archive.update(&labels, status);
        self.rescale.update(&labels, status.rescale.as_ref());
        self.show_passing(&mut shown.passing, key, status);
    }

    /// Exports elections and lag, which change too often for the status.
    pub fn order(&self, key: &ClusterKey, status: &DynomiteClusterStatus, observed: &Observed) {
        let shown = lock(&self.shown);
        if !shown.follows {
            self.order.update(key, &order::replicas(status, observed));
            self.datacenters
                .update(key, status, &datacenters::Reported::new(status, observed));
        }
    }

    /// Exports a cluster's current findings and warm-ups, and removes those that have
    /// ended.
    fn show_passing(
        &self,
        passing: &mut BTreeMap<ClusterKey, Passing>,
        key: &ClusterKey,
        status: &DynomiteClusterStatus,
    ) {
        let before = passing.remove(key).unwrap_or_default();
        let mut now = Passing::default();
        let mut reasons: BTreeMap<&str, i64> = BTreeMap::new();
        for node in status.racks.iter().flat_map(|rack| &rack.nodes) {
            for finding in &node.findings {
                *reasons.entry(&finding.reason).or_default() += 1;
            }
            let Some(copy) = &node.warm_up else { continue };
            let labels = NodeLabels {
                namespace: key.namespace.clone(),
                cluster: key.name.clone(),
                ring: key.name.clone(),
                node: node.name.clone(),
            };
            let share = f64::from(copy.percent.unwrap_or(0)) / 100.0;
            self.copied.get_or_create(&labels).set(share);
            let lag = copy.lag_bytes.and_then(|lag| i64::try_from(lag).ok());
            self.lag.get_or_create(&labels).set(lag.unwrap_or(0));
            now.copies.push(labels);
        }
        for (reason, nodes) in reasons.into_iter().take(FINDINGS_MAX) {
            let labels = FindingLabels {
                namespace: key.namespace.clone(),
                cluster: key.name.clone(),
                ring: key.name.clone(),
                reason: reason.to_owned(),
            };
            self.findings.get_or_create(&labels).set(nodes);
            now.findings.push(labels);
        }
        self.hide(&before, &now);
        if !(now.copies.is_empty() && now.findings.is_empty()) {
            passing.insert(key.clone(), now);
        }
    }

    fn hide(&self, before: &Passing, now: &Passing) {
        for labels in before.findings.iter().filter(|l| !now.findings.contains(l)) {
            self.findings.remove(labels);
        }
        for labels in before.copies.iter().filter(|l| !now.copies.contains(l)) {
            self.copied.remove(labels);
            self.lag.remove(labels);
        }
    }

    pub fn forget(&self, key: &ClusterKey) {
        self.order.forget(key);
        self.datacenters.forget(key);
        let labels = ClusterLabels::of(key);
        self.rescale.forget(&labels);
        for family in self.of_clusters() {
            family.remove(&labels);
        }
        let mut shown = lock(&self.shown);
        self.show_passing(&mut shown.passing, key, &DynomiteClusterStatus::default());
        for part in [PART_OWN, PART_NODES] {
            self.spent.remove(&Spent::of(key, part));
        }
    }

    pub fn text(&self) -> Result<String, std::fmt::Error> {
        let mut text = String::new();
        encode(&mut text, &self.registry)?;
        Ok(exposition::classic(&text))
    }
}

impl ClusterLabels {
    fn of(key: &ClusterKey) -> Self {
        Self {
            namespace: key.namespace.clone(),
            cluster: key.name.clone(),
            ring: key.name.clone(),
        }
    }
}

impl Spent {
    fn of(key: &ClusterKey, part: &'static str) -> Self {
        Self {
            namespace: key.namespace.clone(),
            cluster: key.name.clone(),
            ring: key.name.clone(),
            part,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring() -> ClusterKey {
        ClusterKey {
            namespace: "db".into(),
            name: "ring".into(),
        }
    }

    #[test]
    fn operator_metrics_are_documented() {
        let status = serde_json::json!({
            "conditions": [{
                "type": "LogArchived", "status": "True", "reason": "r", "message": "m",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            }, {
                "type": "LogReplayed", "status": "True", "reason": "r", "message": "m",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            }, {
                "type": "RemotesKnown", "status": "True", "reason": "r", "message": "m",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            }],
            "backup": {
                "lastCompletedAt": "2026-01-01T00:00:00Z", "lastVerifiedAt": "2026-01-01T00:00:00Z",
                "windows": [{"from": "2026-01-01T00:00:00Z", "until": "2026-01-01T00:00:00Z"}],
            },
            "tokens": [{"token": 1, "ready": 0, "required": 1, "headroom": -1}],
            "racks": [{"name": "a", "nodes": [{
                "name": "ring-a-0", "token": 1, "ready": false,
                "warmUp": {"donor": "ring-b-0", "stage": "Copying", "attempt": 1},
                "findings": [{"reason": "NodeBehind", "message": "m"}],
            }]}],
        });
        let metrics = Metrics::default();
        metrics.cluster(&ring(), &serde_json::from_value(status).expect("a status"));
        metrics.reconciled("ok", Duration::ZERO);
        metrics.spent(&ring(), Duration::ZERO, Duration::ZERO);
        metrics.call_failed("apply", "Forbidden");
        metrics.watch_failed("Pod".to_owned());
        metrics.unreadable(vec![("Pod".to_owned(), 1)]);
        metrics.acted("roll");
        metrics.order.update(&ring(), &order::tests::pair(1));
        datacenters::tests::show(&metrics, &ring());
        dynomite_rig::metrics_page::check("Operator", &metrics.text().expect("text"));
    }

    #[test]
    fn a_cluster_that_is_gone_leaves_no_line_behind() {
        let metrics = Metrics::default();
        let key = ring();
        metrics.cluster(&key, &DynomiteClusterStatus::default());
        metrics.reconciled("ok", Duration::from_millis(3));
        metrics.spent(&key, Duration::from_millis(750), Duration::from_millis(250));
        let text = metrics.text().expect("text");
        assert!(
            text.contains(r#"dynomite_cluster_ready{namespace="db",cluster="ring",ring="ring"} 0"#)
        );
        assert!(text.contains(r#"dynomite_operator_reconciles_total{outcome="ok"} 1"#));
        let of_ring = r#"namespace="db",cluster="ring",ring="ring""#;
        for (part, seconds) in [("own", "0.5"), ("nodes", "0.25")] {
            let line = format!(
                r#"dynomite_cluster_reconcile_seconds_total{{{of_ring},part="{part}"}} {seconds}"#
            );
            assert!(text.contains(&line), "{text}");
        }
        metrics.forget(&key);
        assert!(!metrics.text().expect("text").contains("ring"));
    }

    #[test]
    fn an_operator_that_leads_no_more_shows_no_cluster() {
        let metrics = Metrics::default();
        let key = ring();
        let status: DynomiteClusterStatus = serde_json::from_value(serde_json::json!({
            "racks": [{"name": "a", "nodes": [{
                "name": "ring-a-0", "token": 1, "ready": false,
                "warmUp": {"donor": "ring-b-0", "stage": "Copying", "attempt": 1},
                "findings": [{"reason": "NodeBehind", "message": "m"}],
            }]}],
        }))
        .expect("a status");
        let show = || {
            metrics.cluster(&key, &status);
            metrics.spent(&key, Duration::from_millis(3), Duration::ZERO);
            metrics.text().expect("text")
        };
        metrics.leads(true);
        assert!(show().contains("ring-a-0"));
        metrics.leads(false);
        let text = metrics.text().expect("text");
        assert!(!text.contains("ring"), "{text}");
        // A pass that was under way ends a moment later.
        assert!(!show().contains("ring"));
        metrics.leads(true);
        assert!(show().contains("ring-a-0"));
    }

    #[test]
    fn findings_and_warm_ups_are_exported_while_they_last() {
        let metrics = Metrics::default();
        let key = ring();
        let status: DynomiteClusterStatus = serde_json::from_value(serde_json::json!({
            "racks": [{"name": "a", "nodes": [{
                "name": "ring-a-0", "token": 1, "ready": false,
                "warmUp": {"donor": "ring-b-0", "stage": "Copying", "attempt": 1,
                    "percent": 25, "lagBytes": 7},
                "findings": [{"reason": "NodeBehind", "message": "m"}],
            }]}],
        }))
        .expect("a status");
        metrics.cluster(&key, &status);
        let text = metrics.text().expect("text");
        let of_node = r#"{namespace="db",cluster="ring",ring="ring",node="ring-a-0"}"#;
        for line in [
            format!("dynomite_cluster_warm_up_progress_ratio{of_node} 0.25"),
            format!("dynomite_cluster_warm_up_lag_bytes{of_node} 7"),
            r#"dynomite_cluster_findings{namespace="db",cluster="ring",ring="ring",reason="NodeBehind"} 1"#
                .to_owned(),
            r#"dynomite_cluster_nodes_behind{namespace="db",cluster="ring",ring="ring"} 1"#.to_owned(),
        ] {
            assert!(text.contains(&line), "{line}\n{text}");
        }
        metrics.cluster(&key, &DynomiteClusterStatus::default());
        let text = metrics.text().expect("text");
        assert!(!text.contains("ring-a-0") && !text.contains("reason=\"NodeBehind\""));
    }

    #[test]
    fn a_change_of_size_is_exported_until_it_ends() {
        let metrics = Metrics::default();
        let mut changing = DynomiteClusterStatus::default();
        changing.rescale.get_or_insert_default().percent = 25;
        for (status, value) in [
            (changing, "0.25"),
            (DynomiteClusterStatus::default(), "0.0"),
        ] {
            metrics.cluster(&ring(), &status);
            let line = format!(
                r#"rescale_progress_ratio{{namespace="db",cluster="ring",ring="ring"}} {value}"#
            );
            assert!(metrics.text().expect("text").contains(&line), "{line}");
        }
    }

    #[test]
    fn backups_are_shown_by_the_time_of_the_last_good_one() {
        let metrics = Metrics::default();
        let status: DynomiteClusterStatus = serde_json::from_value(serde_json::json!({
            "conditions": [{
                "type": "BackupHealthy", "status": "True", "reason": "r", "message": "m",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            }],
            "backup": {
                "lastCompletedAt": "1970-01-01T00:01:00Z",
                "lastVerifiedAt": "1970-01-01T00:00:07Z",
            },
        }))
        .expect("a status");
        metrics.cluster(&ring(), &status);
        let text = metrics.text().expect("text");
        for (name, value) in [
            ("healthy", 1),
            ("last_completed_seconds", 60),
            ("last_verified_seconds", 7),
        ] {
            let line = format!(
                r#"dynomite_cluster_backup_{name}{{namespace="db",cluster="ring",ring="ring"}} {value}"#
            );
            assert!(text.contains(&line), "{line}\n{text}");
        }
        metrics.cluster(&ring(), &DynomiteClusterStatus::default());
        let text = metrics.text().expect("text");
        assert!(!text.contains("dynomite_cluster_backup_healthy{"), "{text}");
    }
}
