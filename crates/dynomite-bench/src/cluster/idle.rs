//! Measures the CPU time that each program of a ring uses without clients.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use dynomite_e2e::{Namespace, Operator, TestCluster, TestRing, harm};
use serde_json::json;

use super::three_zones;
use crate::page::Page;

/// The delay before the measurement, in which the ring finishes starting up.
const SETTLE_DELAY: Duration = Duration::from_secs(30);
const MEASUREMENT_DURATION: Duration = Duration::from_mins(1);

pub fn run(page: Page) -> Result<()> {
    let cluster = &TestCluster::from_env()?;
    let operator = Operator::ensure(cluster)?;
    let namespace = Namespace::create(cluster, "bench-idle")?;
    let manifest = three_zones(2, &json!({"resources": {"limits": {"memory": "256Mi"}}}));
    let ring = TestRing::manifest(cluster, &namespace, &manifest.to_string())?;
    ring.wait_ready()?;
    thread::sleep(SETTLE_DELAY);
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
    thread::sleep(MEASUREMENT_DURATION);
    let mut parts = Vec::new();
    for (program, before, since, pids) in programs {
        let time = spent(&pids)?.saturating_sub(before);
        parts.push((program, time.div_duration_f64(since.elapsed())));
    }
    namespace.delete(Duration::from_mins(2))?;
    let all = parts.iter().map(|(_, part)| part * 100.0).sum::<f64>();
    let each = parts
        .iter()
        .map(|(program, part)| format!("{program} {:.1} %", part * 100.0));
    let each = each.collect::<Vec<_>>().join(", ");
    let text = format!("Six nodes and the operator use {all:.0} % of one CPU: {each}.\n");
    page.publish("idle-ring", &text)
}

fn spent(pids: &[u32]) -> Result<Duration> {
    pids.iter().map(|pid| harm::processor_time(*pid)).sum()
}
