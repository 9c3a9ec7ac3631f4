//! Exports metrics about linked datacenters: which one is the home, how far the others lag, and the
//! writes that they have accepted locally. Values that the status rounds are taken from the nodes'
//! reports instead.

use std::collections::BTreeMap;

use dynomite_api::contract::HomeRole;
use dynomite_api::crd::{ConditionType, DynomiteClusterStatus, LocalWritesStatus};
use dynomite_planner::{DatacenterLag, Observed, local_write_figures};

use super::figure::{Figure, Sample, float, samples, scaled};
use super::status::may_be;

#[rustfmt::skip]
const OF_RING: &[Figure<DynomiteClusterStatus>] = &[
    ("home", "1 in the home, 0 in a ring that follows or switches over",
        |it| float(it.home.as_ref()?.role == HomeRole::Home)),
    ("home_epoch", "The epoch of the home that is in force",
        |it| float(it.home.as_ref()?.epoch)),
    ("datacenters_level", "0 while the datacenters are out of sync (the condition DatacentersLevel is false)",
        |it| float(may_be(it, ConditionType::DatacentersLevel)?)),
    ("undelivered_writes", "Writes of this ring that had not reached a datacenter when it was promoted by force",
        |it| scaled(it.home.as_ref()?.undelivered_writes, 1)),
];

#[rustfmt::skip]
const OF_REMOTE: &[Figure<DatacenterLag>] = &[
    ("remote_reachable", "1 while every token can reach the other datacenter",
        |it| float(it.is_reachable)),
    ("remote_lag_seconds", "The age of the oldest write that the follower datacenter may be missing",
        |it| scaled(it.lag?.millis, 1000)),
    ("remote_lag_writes", "Writes that the follower datacenter is known to be missing",
        |it| scaled(it.lag?.writes, 1)),
    ("remote_backlog_ratio", "At the home: the share of the fullest backlog that the other datacenter has not received",
        |it| scaled(it.lag?.backlog_percent?, 100)),
    ("remote_overflow_seconds", "At the home: the time until an unreachable datacenter will need a full copy",
        |it| scaled(it.lag?.overflow_seconds?, 1)),
];

#[rustfmt::skip]
const OF_LOCAL_WRITES: &[Figure<LocalWritesStatus>] = &[
    ("local_writes_pending", "Local writes that the home has not confirmed",
        |it| scaled(it.pending, 1)),
    ("local_writes_oldest_seconds", "The age of the oldest pending local write",
        |it| scaled(it.oldest_seconds, 1)),
    ("local_writes_waiting_keys", "Keys with pending local writes, which wait for the home's value",
        |it| scaled(it.waiting_keys, 1)),
    ("local_writes_journal_ratio", "The share of the fullest journal that pending local writes fill",
        |it| scaled(it.journal_percent, 100)),
    ("local_writes_overwritten", "Local writes that lost a conflict with another datacenter or that the home rejected, since the engines started",
        |it| scaled(it.overwritten, 1)),
    ("local_writes_refused", "Writes that a full journal has refused, since the engines started",
        |it| scaled(it.refused, 1)),
];

/// The unrounded values of these metrics, taken from the nodes' reports.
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

    pub(super) fn samples(&self, status: &DynomiteClusterStatus) -> Vec<Sample> {
        let mut all = samples(OF_RING, None, status);
        for (remote, lag) in &self.lags {
            all.extend(samples(OF_REMOTE, Some(("remote", remote)), lag));
        }
        if let Some(local_writes) = &self.local_writes {
            all.extend(samples(OF_LOCAL_WRITES, None, local_writes));
        }
        all
    }
}

#[cfg(test)]
pub(super) mod tests {
    use dynomite_api::contract::RemoteLag;

    use super::*;
    use crate::cluster_key::ClusterKey;
    use crate::metrics::{Metrics, order};

    /// Exports the metrics of a home datacenter that cannot reach the other datacenter.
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
        let reported = Reported {
            lags: lags.into(),
            local_writes: Some(LocalWritesStatus {
                journal_percent: 80,
                ..LocalWritesStatus::default()
            }),
        };
        let status = serde_json::from_value(status).expect("a status");
        metrics.reports(key, &order::tests::pair(1), reported.samples(&status));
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
