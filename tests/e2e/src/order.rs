//! Inspects a ring with leader-based replication ("one order"): whether all replicas take part in
//! the replication, and which replicas are leaders.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::{TestCluster, TestRing, wait_for};

/// Waits until leader-based replication is fully healthy, so that a test may safely fail the next
/// replica. The condition `OneOrder` must be true. Every replica must vote, be in sync, and have
/// started from the same data as its leader.
pub fn wait_ordered(cluster: &TestCluster, ring: &TestRing<'_>, limit: Duration) -> Result<()> {
    wait_for("all replicas to be in one order", limit, || {
        let condition = ring.condition("OneOrder")?;
        if condition.0 != "True" {
            return Ok(Err(format!("OneOrder is {condition:?}")));
        }
        let mut bases = BTreeMap::new();
        for (pod, token) in ring.tokens()? {
            let facts = facts(cluster, ring, &pod)?;
            let position = &facts["position"];
            let base = bases.entry(token).or_insert(position["base"].as_u64());
            let is_equal = *base == position["base"].as_u64() && position["level"] == true;
            if !(is_equal && facts["admitted"] == true && facts["majority"] == true) {
                return Ok(Err(format!("{pod} reports {facts}")));
            }
        }
        Ok(Ok(()))
    })
    .with_context(|| ring.describe())
}

/// The part of a node's status report that describes its engine's leader-based replication.
pub fn facts(cluster: &TestCluster, ring: &TestRing<'_>, pod: &str) -> Result<Value> {
    Ok(report(cluster, ring, pod)?["engine"]["order"].take())
}

/// Fetches the status report that a node's sidecar serves at `/REST/v1/admin/info`.
pub fn report(cluster: &TestCluster, ring: &TestRing<'_>, pod: &str) -> Result<Value> {
    cluster.read(&format!(
        "/api/v1/namespaces/{}/pods/{pod}:8080/proxy/REST/v1/admin/info",
        ring.namespace()
    ))
}

/// Waits until `count` stores have the Redis role `master`, and returns their pods. These are the
/// leaders, because with leader-based replication only a leader's store has that role.
pub fn wait_primaries(ring: &TestRing<'_>, count: usize, limit: Duration) -> Result<Vec<String>> {
    wait_for(&format!("{count} stores to be primaries"), limit, || {
        let mut primaries = Vec::new();
        for pod in ring.pod_uids()?.into_keys() {
            if ring.redis_cli(&pod, &["ROLE"])?.starts_with("master") {
                primaries.push(pod);
            }
        }
        Ok(if primaries.len() == count {
            Ok(primaries)
        } else {
            Err(format!("the primaries are {primaries:?}"))
        })
    })
}
