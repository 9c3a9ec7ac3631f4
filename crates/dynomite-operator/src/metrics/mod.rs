//! Exports the metrics at `/metrics`, which describe the operator's work and each cluster's state.
//!
//! The operator's own metrics are in a registry. A cluster's samples are replaced as a whole after
//! each reconcile, so a series disappears when its metric has no value any more.

mod datacenters;
mod figure;
mod order;
mod status;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use dynomite_api::crd::DynomiteClusterStatus;
use dynomite_api::exposition;
use dynomite_planner::Observed;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry, Unit};

use self::figure::{Figure, Sample, float, samples};
use self::order::{Elections, Replica};
use crate::cluster_key::ClusterKey;
use crate::locks::lock;

type Labels<const COUNT: usize> = [(&'static str, String); COUNT];

pub struct Metrics {
    registry: Registry,
    reconciles: Family<Labels<1>, Counter>,
    duration: Histogram,
    api_errors: Family<Labels<2>, Counter>,
    watch_errors: Family<Labels<1>, Counter>,
    unreadable: Family<Labels<1>, Gauge>,
    writes: Family<Labels<1>, Counter>,
    leader: Gauge,
    waiting: Gauge,
    /// The metrics of each cluster. `None` while another operator leads, because this operator's
    /// values would go stale.
    clusters: Mutex<Option<BTreeMap<ClusterKey, ClusterMetrics>>>,
}

#[derive(Default)]
struct ClusterMetrics {
    of_status: Vec<Sample>,
    /// Samples that come from the nodes' reports, because their values change too often to be in
    /// the status.
    of_reports: Vec<Sample>,
    elections: Elections,
    /// The total time spent in the cluster's reconciles, split into waiting for nodes and
    /// everything else.
    spent: BTreeMap<&'static str, Duration>,
}

const OF_PART: &[Figure<Duration>] = &[(
    "reconcile_seconds_total",
    "Time spent in reconciles, by part: waiting for the nodes' answers, and all else",
    |it| float(it.as_secs_f64()),
)];

fn add<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("dynomite_operator");
        let own = &mut registry;
        // From 1 ms to 16 s.
        let duration = Histogram::new(exponential_buckets(0.001, 2.0, 15));
        let help = "How long one reconcile took";
        own.register_with_unit("reconcile_duration", help, Unit::Seconds, duration.clone());
        Self {
            reconciles: add(own, "reconciles", "Reconciles by outcome"),
            duration,
            api_errors: add(
                own,
                "errors",
                "Calls that failed, by step of the reconcile and reason",
            ),
            watch_errors: add(
                own,
                "watch_errors",
                "Watches that failed and were retried, by kind",
            ),
            unreadable: add(
                own,
                "unreadable_objects",
                "Objects that cannot be decoded, which stops the reconciles of their ring; the log names them",
            ),
            writes: add(own, "actions", "Actions carried out, by step of the plan"),
            leader: add(own, "leader", "1 while this operator leads"),
            waiting: add(
                own,
                "queue",
                "Clusters that are due for a reconcile and wait in the queue",
            ),
            clusters: Mutex::new(Some(BTreeMap::new())),
            registry,
        }
    }
}

impl Metrics {
    pub fn reconciled(&self, outcome: &str, took: Duration) {
        let labels = [("outcome", outcome.to_owned())];
        self.reconciles.get_or_create(&labels).inc();
        self.duration.observe(took.as_secs_f64());
    }

    pub fn call_failed(&self, step: &str, reason: &str) {
        let labels = [("step", step.to_owned()), ("reason", reason.to_owned())];
        self.api_errors.get_or_create(&labels).inc();
    }

    pub fn watch_failed(&self, kind: String) {
        self.watch_errors.get_or_create(&[("kind", kind)]).inc();
    }

    /// Sets how many objects of each kind cannot be decoded.
    pub fn unreadable(&self, counts: Vec<(String, usize)>) {
        for (kind, count) in counts {
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            self.unreadable.get_or_create(&[("kind", kind)]).set(count);
        }
    }

    pub fn acted(&self, step: &str) {
        let labels = [("step", step.to_owned())];
        self.writes.get_or_create(&labels).inc();
    }

    pub fn queued(&self, waiting: usize) {
        self.waiting.set(i64::try_from(waiting).unwrap_or(i64::MAX));
    }

    /// Sets whether this operator leads. Only the leader exports the metrics of clusters.
    pub fn leads(&self, leads: bool) {
        self.leader.set(i64::from(leads));
        let mut clusters = lock(&self.clusters);
        *clusters = leads.then(|| clusters.take().unwrap_or_default());
    }

    fn update(&self, key: &ClusterKey, change: impl FnOnce(&mut ClusterMetrics)) {
        if let Some(clusters) = &mut *lock(&self.clusters) {
            change(clusters.entry(key.clone()).or_default());
        }
    }

    /// Records the duration of a reconcile, and how much of it was spent waiting for the nodes'
    /// answers.
    pub fn spent(&self, key: &ClusterKey, took: Duration, asking: Duration) {
        self.update(key, |it| {
            *it.spent.entry("own").or_default() += took.saturating_sub(asking);
            *it.spent.entry("nodes").or_default() += asking;
        });
    }

    pub fn cluster(&self, key: &ClusterKey, status: &DynomiteClusterStatus) {
        self.update(key, |it| it.of_status = status::of_status(status));
    }

    /// Exports elections and lag, which change too often for the status.
    pub fn order(&self, key: &ClusterKey, status: &DynomiteClusterStatus, observed: &Observed) {
        let of_home = datacenters::Reported::new(status, observed).samples(status);
        self.reports(key, &order::replicas(status, observed), of_home);
    }

    fn reports(&self, key: &ClusterKey, replicas: &[Replica], of_home: Vec<Sample>) {
        self.update(key, |it| {
            it.of_reports = of_home;
            it.of_reports.extend(it.elections.samples(replicas));
        });
    }

    pub fn forget(&self, key: &ClusterKey) {
        if let Some(clusters) = &mut *lock(&self.clusters) {
            clusters.remove(key);
        }
    }

    pub fn text(&self) -> Result<String, std::fmt::Error> {
        let mut own = String::new();
        encode(&mut own, &self.registry)?;
        let mut page = figure::Page::default();
        for (key, cluster) in lock(&self.clusters).iter().flatten() {
            page.add(key, cluster.of_status.iter().chain(&cluster.of_reports))?;
            for (part, time) in &cluster.spent {
                page.add(key, &samples(OF_PART, Some(("part", part)), time))?;
            }
        }
        Ok(exposition::classic(&own) + &page.into_text())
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
        // A reconcile that finishes after the loss of leadership must not bring the ring's metrics
        // back.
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
