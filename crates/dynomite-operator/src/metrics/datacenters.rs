//! The home, the lag of other datacenters, and local writes. Figures that the status rounds come from the nodes' reports.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;

use dynomite_api::contract::HomeRole;
use dynomite_api::crd::{ConditionType, DynomiteClusterStatus, LocalWritesStatus, condition};
use dynomite_planner::{DatacenterLag, Observed, local_write_figures};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{ClusterLabels, add};
use crate::reconcile::context::lock;
use crate::watch::cache::ClusterKey;

/// The name and the help text of a gauge, and how to read it. A gauge without a value has no sample.
type Figure<T> = (&'static str, &'static str, fn(&T) -> Option<f64>);
type Gauges<L> = Family<L, Gauge<f64, AtomicU64>>;

const OF_RING: [Figure<DynomiteClusterStatus>; 4] = [
    (
        "home",
        "1 in the home, 0 in a ring that follows or switches over",
        |it| Some((it.home.as_ref()?.role == HomeRole::Home).into()),
    ),
    (
        "home_epoch",
        "The epoch of the home that is in force",
        |it| Some(it.home.as_ref()?.epoch.into()),
    ),
    (
        "datacenters_level",
        "0 while the condition DatacentersLevel is false",
        |it| {
            Some(
                (condition(&it.conditions, ConditionType::DatacentersLevel)?.status != "False")
                    .into(),
            )
        },
    ),
    (
        "undelivered_writes",
        "Writes of this ring that forced promotions have left behind",
        |it| Some(float(it.home.as_ref()?.undelivered_writes)),
    ),
];

const OF_REMOTE: [Figure<DatacenterLag>; 5] = [
    (
        "remote_reachable",
        "1 while every token hears the other datacenter",
        |it| Some(it.is_reachable.into()),
    ),
    (
        "remote_lag_seconds",
        "The age of the oldest write that the following side may lack",
        |it| Some(float(it.lag?.millis) / 1000.0),
    ),
    (
        "remote_lag_writes",
        "Writes that the following side is known to lack",
        |it| Some(float(it.lag?.writes)),
    ),
    (
        "remote_backlog_ratio",
        "At the home: the share of the fullest backlog that the other datacenter lacks",
        |it| Some(float(it.lag?.backlog_percent?) / 100.0),
    ),
    (
        "remote_overflow_seconds",
        "At the home: the time until a datacenter that is away will need a copy",
        |it| it.lag?.overflow_seconds.map(float),
    ),
];

const OF_LOCAL_WRITES: [Figure<LocalWritesStatus>; 6] = [
    (
        "local_writes_pending",
        "Local writes that the home has not confirmed",
        |it| Some(float(it.pending)),
    ),
    (
        "local_writes_oldest_seconds",
        "The age of the oldest pending local write",
        |it| Some(float(it.oldest_seconds)),
    ),
    (
        "local_writes_waiting_keys",
        "Keys with pending local writes, which wait for the home's value",
        |it| Some(float(it.waiting_keys)),
    ),
    (
        "local_writes_journal_ratio",
        "The share of the fullest journal that pending local writes take",
        |it| Some(float(it.journal_percent) / 100.0),
    ),
    (
        "local_writes_overwritten",
        "Local writes that lost against another datacenter or that the home rejected, since the engines started",
        |it| Some(float(it.overwritten)),
    ),
    (
        "local_writes_refused",
        "Writes that a full journal has refused, since the engines started",
        |it| Some(float(it.refused)),
    ),
];

#[expect(clippy::cast_precision_loss, reason = "Prometheus keeps floats")]
fn float(count: u64) -> f64 {
    count as f64
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct RemoteLabels {
    namespace: String,
    cluster: String,
    ring: String,
    remote: String,
}

/// The exact figures from the nodes' reports.
#[derive(Default)]
pub(super) struct Reported {
    /// The lag of each linked datacenter, by its name.
    lags: BTreeMap<String, DatacenterLag>,
    local_writes: Option<LocalWritesStatus>,
}

impl Reported {
    pub(super) fn new(status: &DynomiteClusterStatus, observed: &Observed) -> Self {
        let Some(home) = &status.home else {
            return Self::default();
        };
        let nodes = status.racks.iter().flat_map(|rack| &rack.nodes);
        let engines = nodes.filter_map(|node| {
            Some((
                node.token,
                observed.reports.get(&node.name)?.known()?.engine.as_ref()?,
            ))
        });
        let lags = home.remotes.iter().map(|it| {
            (
                it.name.clone(),
                DatacenterLag::of(&it.name, engines.clone()),
            )
        });
        let is_heard = engines.clone().next().is_some();
        let local_writes = home.local_writes.as_ref().filter(|_| is_heard);
        Self {
            lags: lags.collect(),
            local_writes: local_writes.map(|it| local_write_figures(engines, it.journal_bytes)),
        }
    }
}

pub(super) struct DatacenterMetrics {
    of_ring: [Gauges<ClusterLabels>; OF_RING.len()],
    of_remote: [Gauges<RemoteLabels>; OF_REMOTE.len()],
    of_local_writes: [Gauges<ClusterLabels>; OF_LOCAL_WRITES.len()],
    /// The remote datacenters that have samples.
    shown: Mutex<BTreeMap<ClusterKey, Vec<String>>>,
}

impl DatacenterMetrics {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            of_ring: OF_RING.map(|(name, help, _)| add(registry, name, help)),
            of_remote: OF_REMOTE.map(|(name, help, _)| add(registry, name, help)),
            of_local_writes: OF_LOCAL_WRITES.map(|(name, help, _)| add(registry, name, help)),
            shown: Mutex::default(),
        }
    }

    pub(super) fn update(
        &self,
        key: &ClusterKey,
        status: &DynomiteClusterStatus,
        reported: &Reported,
    ) {
        let Reported { lags, local_writes } = reported;
        for (gauges, (.., read)) in self.of_local_writes.iter().zip(OF_LOCAL_WRITES) {
            set(
                gauges,
                &ClusterLabels::of(key),
                local_writes.as_ref().and_then(read),
            );
        }
        for (gauges, (.., read)) in self.of_ring.iter().zip(OF_RING) {
            set(gauges, &ClusterLabels::of(key), read(status));
        }
        let before = lock(&self.shown).insert(key.clone(), lags.keys().cloned().collect());
        for remote in before.iter().flatten().chain(lags.keys()) {
            let labels = RemoteLabels {
                namespace: key.namespace.clone(),
                cluster: key.name.clone(),
                ring: key.name.clone(),
                remote: remote.clone(),
            };
            for (gauges, (.., read)) in self.of_remote.iter().zip(OF_REMOTE) {
                set(gauges, &labels, lags.get(remote).and_then(read));
            }
        }
    }

    pub(super) fn forget(&self, key: &ClusterKey) {
        self.update(key, &DynomiteClusterStatus::default(), &Reported::default());
        lock(&self.shown).remove(key);
    }

    pub(super) fn clear(&self) {
        lock(&self.shown).clear();
        self.of_ring.iter().for_each(Family::clear);
        self.of_remote.iter().for_each(Family::clear);
        self.of_local_writes.iter().for_each(Family::clear);
    }
}

fn set<L: Clone + std::hash::Hash + Eq>(gauges: &Gauges<L>, labels: &L, value: Option<f64>) {
    if let Some(value) = value {
        gauges.get_or_create(labels).set(value);
    } else {
        gauges.remove(labels);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use dynomite_api::contract::RemoteLag;

    use super::*;
    use crate::metrics::Metrics;

    /// Shows a home whose follower is away.
    pub(in crate::metrics) fn show(metrics: &Metrics, key: &ClusterKey) {
        let status = serde_json::json!({
            "home": {"datacenter": "dc1", "epoch": 1, "role": "Home"},
            "conditions": [{
                "type": "DatacentersLevel", "status": "False", "reason": "r", "message": "m",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            }],
        });
        let lag = Some(RemoteLag {
            writes: 7,
            millis: 1500,
            backlog_percent: Some(25),
            overflow_seconds: Some(60),
        });
        let lags = [(
            "dc2".to_owned(),
            DatacenterLag {
                is_reachable: false,
                lag,
            },
        )];
        metrics.datacenters.update(
            key,
            &serde_json::from_value(status).expect("a status"),
            &Reported {
                lags: lags.into(),
                local_writes: Some(LocalWritesStatus {
                    journal_percent: 80,
                    ..LocalWritesStatus::default()
                }),
            },
        );
    }

    #[test]
    fn the_lag_is_exact_and_goes_with_its_ring() {
        let metrics = Metrics::default();
        let key = ClusterKey {
            namespace: "n".to_owned(),
            name: "c".to_owned(),
        };
        let has = |text: &str| metrics.text().expect("text").contains(text);
        show(&metrics, &key);
        assert!(has(
            r#"lag_seconds{namespace="n",cluster="c",ring="c",remote="dc2"} 1.5"#
        ));
        assert!(has(
            r#"backlog_ratio{namespace="n",cluster="c",ring="c",remote="dc2"} 0.25"#
        ));
        assert!(has(
            r#"journal_ratio{namespace="n",cluster="c",ring="c"} 0.8"#
        ));
        metrics.forget(&key);
        assert!(!has("cluster="));
    }
}
