//! The processor time of a ring without clients, by program.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use dynomite_e2e::{Namespace, Operator, TestCluster, TestRing, harm};
use serde_json::json;

/// The time for the last steps of the ring's start.
const SETTLE: Duration = Duration::from_secs(30);
const MEASURED: Duration = Duration::from_mins(1);

/// Returns each program's part of one processor, summed over its processes.
pub(crate) fn measure(
    cluster: &TestCluster,
    operator: &Operator,
) -> Result<Vec<(&'static str, f64)>> {
    let namespace = Namespace::create(cluster, "bench-idle")?;
    let manifest = json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
        "metadata": {"name": "ring"},
        "spec": {
            "nodesPerRack": 2,
            "racks": (["a", "b", "c"].map(|zone| json!({"name": zone, "zone": format!("zone-{zone}")}))),
            "consistency": {"read": "DC_QUORUM", "write": "DC_QUORUM"},
            "store": {"resources": {"limits": {"memory": "256Mi"}}},
        },
    });
    let ring = TestRing::manifest(cluster, &namespace, &manifest.to_string())?;
    ring.wait_ready()?;
    thread::sleep(SETTLE);
    let mut pod_uids: Vec<String> = ring.pod_uids()?.into_values().collect();
    for pod in operator.pods()? {
        let uid = pod["metadata"]["uid"].as_str().context("a pod has a UID")?;
        pod_uids.push(uid.to_owned());
    }
    let mut programs = Vec::new();
    for (program, names) in [
        ("stores", harm::STORE),
        ("engines", harm::ENGINE),
        ("sidecars and launchers", harm::LAUNCHERS),
        ("operator", harm::OPERATOR),
    ] {
        let pids = pod_uids.iter().map(|pod| harm::processes(pod, names));
        let pids = pids.collect::<Result<Vec<_>>>()?.concat();
        ensure!(!pids.is_empty(), "no process of the {program} runs here");
        programs.push((program, spent(&pids)?, Instant::now(), pids));
    }
    thread::sleep(MEASURED);
    let mut parts = Vec::new();
    for (program, before, since, pids) in programs {
        let time = spent(&pids)?.saturating_sub(before);
        parts.push((program, time.div_duration_f64(since.elapsed())));
    }
    namespace.delete(Duration::from_mins(2))?;
    Ok(parts)
}

fn spent(pids: &[u32]) -> Result<Duration> {
    pids.iter().map(|pid| harm::processor_time(*pid)).sum()
}
