//! Measures two rolling restarts of three racks with volumes, under load. In the first, the nodes
//! load their own files and fetch only the missed writes. In the second, they copy all data from a
//! replica.

use std::fs;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::harm::{self, ENGINE};
use dynomite_e2e::restart::Restart;
use dynomite_e2e::{Load, Namespace, TestCluster, TestRing, wait_for};
use jiff::Timestamp;
use serde_json::json;

use super::{COPY_TIMEOUT, fill, three_zones};
use crate::page::{cells, table};

/// The number of writing clients. Each pauses for 20 ms after a write, so together they make about
/// 1,000 writes a second.
const WRITERS: &str = "25";

/// The cost of one rolling restart.
#[derive(Debug, Default)]
struct Roll {
    seconds: f64,
    writes: u32,
    failed: u64,
    /// The total bytes that the new pods had received over the network when they became ready.
    received_bytes: u64,
    copies: u32,
    /// The longest time from the moment a store had loaded its data until its node was ready, in
    /// seconds.
    ready_after_load: f64,
}

/// Measures a rolling restart with leaders, and then one in leaderless mode, where every restarted
/// node copies all data. Returns the results as a table.
pub fn measure(cluster: &TestCluster, mebibytes: u64) -> Result<String> {
    let namespace = Namespace::create(cluster, "bench-roll")?;
    let store = json!({
        "resources": {"requests": {"memory": "64Mi"}, "limits": {"memory": format!("{}Mi", mebibytes * 3)}},
        // Turn compression off, because the test values are mostly spaces and would shrink far more
        // than real values.
        "settings": {"rdbcompression": "no"},
    });
    let mut manifest = three_zones(1, &store);
    manifest["spec"]["compare"] = json!({"enabled": false});
    let ring = TestRing::manifest(cluster, &namespace, &manifest.to_string())?;
    ring.wait_ready()?;
    fill(&ring.rack_targets()?[0], mebibytes)?;
    let rolls = [
        roll(cluster, &ring, "One")?,
        roll(cluster, &ring, "Classical")?,
    ];
    namespace.delete(COPY_TIMEOUT)?;

    let row = |name: &str, cell: &dyn Fn(&Roll) -> String| {
        format!("{name} | {}", cells(rolls.iter().map(cell)))
    };
    // Print the times in a separate table, because they depend more on the machine and on
    // Kubernetes than on the ring.
    let times = [
        row("from a loaded store to a ready node, at most", &|it| {
            format!("{:.1} s", it.ready_after_load)
        }),
        row("the whole roll", &|it| format!("{:.0} s", it.seconds)),
        row("writes a second", &|it| {
            format!("{:.0}", f64::from(it.writes) / it.seconds)
        }),
    ];
    println!("\n{}", table(" | nodes resume | nodes copy", times));
    let rows = [
        row("received by the new pods until they serve", &|it| {
            let (size, share) = (
                it.received_bytes >> 20,
                it.received_bytes * 1000 / (3 * (mebibytes << 20)),
            );
            format!("{size} MiB, {}.{} % of the data", share / 10, share % 10)
        }),
        row("copies, each with a fork of its donor", &|it| {
            it.copies.to_string()
        }),
        row("writes that failed in all racks", &|it| {
            it.failed.to_string()
        }),
    ];
    Ok(table(
        &format!("three nodes of {mebibytes} MiB | nodes resume | nodes copy"),
        rows,
    ))
}

fn roll(cluster: &TestCluster, ring: &TestRing, order: &str) -> Result<Roll> {
    ring.patch(&json!({"spec": {"consistency": {"order": order}}}))?;
    ring.wait_settled(3, COPY_TIMEOUT)?;
    let targets = ring.rack_targets()?.join(",");
    let load = format!(
        "hammer --targets {targets} --prefix {order} --writers {WRITERS} --retries 2 --seconds 900"
    );
    let load = Load::start(&load.split(' ').collect::<Vec<_>>())?;
    let (begin, since) = (Instant::now(), Timestamp::now());
    let mut old = ring.pod_uids()?;
    ring.patch(
        &json!({"metadata": {"annotations": {"kubectl.kubernetes.io/restartedAt": since}}}),
    )?;
    let mut roll = Roll::default();
    while !old.is_empty() {
        let (pod, uid) = wait_for("the next pod", COPY_TIMEOUT, || {
            let new = ring
                .pod_uids()?
                .into_iter()
                .find(|(pod, uid)| old.get(pod).is_some_and(|it| it != uid));
            Ok(new.ok_or_else(|| "no pod is new".to_owned()))
        })?;
        ring.wait_endpoint(&pod, true, COPY_TIMEOUT)?;
        let restart = Restart::after(cluster, ring, &pod, since, COPY_TIMEOUT)?;
        roll.received_bytes += received_bytes(&uid)?;
        roll.copies += u32::from(!restart.has_resumed);
        roll.ready_after_load = restart
            .ready
            .duration_since(restart.loaded)
            .as_secs_f64()
            .max(roll.ready_after_load);
        old.remove(&pod);
    }
    let (seconds, tally) = (begin.elapsed().as_secs_f64(), load.stop()?);
    ensure!(tally.lost == 0, "{tally:?}");
    let roll = Roll {
        seconds,
        writes: tally.acknowledged.try_into()?,
        failed: tally.failed,
        ..roll
    };
    eprintln!("{order}: {roll:?}");
    Ok(roll)
}

/// The bytes that a pod has received, from the kernel's counter for its network interface.
fn received_bytes(pod_uid: &str) -> Result<u64> {
    let pid = harm::processes(pod_uid, ENGINE)?
        .pop()
        .context("the pod has no engine")?;
    let table = fs::read_to_string(format!("/proc/{pid}/net/dev"))?;
    let bytes = table
        .split_once("eth0:")
        .and_then(|(_, row)| row.split_whitespace().next());
    Ok(bytes.context("the pod has no eth0")?.parse()?)
}
