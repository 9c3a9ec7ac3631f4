//! Tests how planned operations affect clients. The operations are a leader handover, a drain, a
//! rolling restart and a rescale. The clients are the job queue arq, and a connection pool that
//! runs short transactions.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::load::Watched;
use dynomite_e2e::order::{wait_ordered, wait_primaries};
use dynomite_e2e::{Load, TestCluster, TestRing, prepare, wait_for};
use serde_json::json;

use crate::applications::{Running, install, manifest};
use crate::plugin::programs::Plugin;

const WAIT_TIMEOUT: Duration = Duration::from_mins(3);

#[test]
fn no_short_transaction_fails_and_arq_drops_no_job_in_long_runs() -> Result<()> {
    if test_tier::only_long().is_none() {
        return Ok(());
    }
    let (cluster, namespace) = prepare("e2e-planned-steps")?;
    let ring = TestRing::manifest(&cluster, &namespace, &manifest(1).to_string())?;
    install("arq")?;
    settle(&cluster, &ring, 3)?;
    let mut arq = Running::start("arq", &ring, 2, &[("PLANNED_STEPS", "1")])?;
    arq.wait_for_line("halfway");
    let plugin = |words| Plugin(&namespace.name).run(words).map(drop);
    let watched = |name: &str, pods, step: &dyn Fn() -> Result<()>| {
        watch(&cluster, &ring, name, pods, step).context(name.to_owned())
    };

    let closed = watched("handover", 3, &|| move_leader(&ring))?;
    ensure!(
        closed.is_empty(),
        "a handover closes connections at {closed:?}"
    );
    // Simulate a drain of the leader's machine by deleting the leader's pod.
    let drain = || {
        let leaders = wait_primaries(&ring, 1, WAIT_TIMEOUT)?;
        let mut pods = ring.pod_uids()?;
        pods.retain(|name, _| leaders.contains(name));
        namespace.kubectl(&["delete", "pod", &leaders[0], "--wait=false"])?;
        ring.wait_replaced(&pods, WAIT_TIMEOUT)
    };
    ensure_gone(&ring, &watched("drain", 3, &drain)?)?;
    // Do not check for closed connections here, because a ring that has grown may close some to
    // balance its clients.
    watched("growth", 6, &|| {
        plugin("scale 2 --allow-separate-keys --timeout 5m")
    })?;
    ensure_gone(
        &ring,
        &watched("roll", 6, &|| plugin("restart --timeout 8m"))?,
    )?;
    ensure_gone(
        &ring,
        &watched("shrinking", 3, &|| plugin("scale 1 --timeout 5m"))?,
    )?;

    arq.resume();
    arq.wait_for_line("finished");
    arq.finish()?;
    let warnings = ring.warnings()?;
    ensure!(warnings.is_empty(), "planned steps warn: {warnings:#?}");
    Ok(())
}

fn settle(cluster: &TestCluster, ring: &TestRing, pods: usize) -> Result<()> {
    ring.wait_settled(pods, WAIT_TIMEOUT)?;
    wait_ordered(cluster, ring, WAIT_TIMEOUT)
}

/// Runs `step` while a busy connection pool uses the ring. For each connection that was closed,
/// returns the address of its pod.
fn watch(
    cluster: &TestCluster,
    ring: &TestRing,
    name: &str,
    pods: usize,
    step: &dyn Fn() -> Result<()>,
) -> Result<Vec<String>> {
    let service = format!("{}.{}.svc.cluster.local:8102", ring.name, ring.namespace());
    let pool = Load::start_program("dynomite-watchers", &[&service])?;
    step()?;
    settle(cluster, ring, pods)?;
    let seen: Watched = serde_json::from_slice(&pool.end()?)?;
    let (committed, closed) = (seen.committed, seen.closed_at.len());
    eprintln!("{name}: {committed} transactions, {closed} connections closed");
    ensure!(committed > 0 && seen.failures.is_empty(), "{seen:?}");
    Ok(seen.closed_at)
}

fn move_leader(ring: &TestRing) -> Result<()> {
    let before = wait_primaries(ring, 1, WAIT_TIMEOUT)?;
    let rack = before[0].split('-').nth(1);
    ring.patch(&json!({"metadata": {"annotations": {"dynomite.io/no-leaders-in": rack}}}))?;
    wait_for("the leader to move", WAIT_TIMEOUT, || {
        let now = wait_primaries(ring, 1, WAIT_TIMEOUT)?;
        Ok((now != before)
            .then_some(())
            .ok_or(format!("{now:?} leads")))
    })?;
    ring.patch(&json!({"metadata": {"annotations": {"dynomite.io/no-leaders-in": null}}}))
}

fn ensure_gone(ring: &TestRing, closed_at: &[String]) -> Result<()> {
    for pod in ring.pod_uids()?.keys() {
        let has_closed = closed_at.contains(&ring.address(pod)?);
        ensure!(!has_closed, "{pod} stays, but has closed a connection");
    }
    Ok(())
}
