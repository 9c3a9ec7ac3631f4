//! Tests a ring next to noisy neighbours, which are pods that use all CPUs.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::cluster::variable;
use dynomite_e2e::{Namespace, TestRing, data, harm, holds, prepare, wait_for};
use serde_json::{Value, json};

const PODS: usize = 6;
const WAIT_TIMEOUT: Duration = Duration::from_mins(6);
/// The CPU-burning pods exit by themselves after this time, so that they stop even if the test is
/// killed.
const NEIGHBOUR_RUN_DURATION: Duration = Duration::from_mins(15);

/// The example ring from README.md, but with two nodes in each rack.
fn readme_ring() -> Result<Value> {
    let readme = std::fs::read_to_string(variable("DYNOMITE_E2E_ROOT")? + "/README.md")?;
    let start = readme.find("apiVersion: dynomite.io").context("a ring")?;
    let (manifest, _) = readme[start..].split_once("\nEOF").context("its end")?;
    let mut ring: Value = serde_yaml::from_str(manifest)?;
    ring["spec"]["nodesPerRack"] = json!(2);
    Ok(ring)
}

/// A pod that runs a busy loop for each CPU. It requests more CPU than the ring's pods, so it gets
/// the larger share of CPU time.
fn neighbour(machine: &str) -> Result<Value> {
    let image = variable("DYNOMITE_E2E_STORE_IMAGE")?;
    let busy_loop = |number: usize| {
        json!({
            "name": format!("loop-{number}"), "image": image,
            "command": ["redis-cli", "--intrinsic-latency", NEIGHBOUR_RUN_DURATION.as_secs().to_string()],
            "resources": {"requests": {"cpu": "600m"}},
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        })
    };
    let processors = std::thread::available_parallelism()?.get();
    let loops: Vec<Value> = (0..processors).map(busy_loop).collect();
    Ok(json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": format!("neighbour-{machine}"), "labels": {"app": "neighbour"}},
        "spec": {
            "nodeName": machine, "restartPolicy": "Never", "terminationGracePeriodSeconds": 1,
            "securityContext": {"runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": loops,
        },
    }))
}

fn wait_for_neighbours(namespace: &Namespace) -> Result<()> {
    let wait = [
        "wait",
        "pod",
        "-l=app=neighbour",
        "--for=condition=Ready",
        "--timeout=2m",
    ];
    namespace.kubectl(&wait).map(drop)
}

fn wake(namespace: &Namespace, ring: &TestRing<'_>) -> Result<()> {
    wait_for_neighbours(namespace)?;
    ring.patch(&json!({"spec": {"hibernated": false}}))?;
    ring.wait_settled(PODS, WAIT_TIMEOUT)?;
    for (pod, restarts) in ring.restarts()? {
        ensure!(restarts == 0, "a container of {pod} has restarted");
        let log = namespace.kubectl(&["logs", &pod, "--all-containers"])?;
        let is_kill = |line: &&str| line.contains("killed by") || line.contains("is restarted");
        let kills: Vec<&str> = log.lines().filter(is_kill).collect();
        ensure!(kills.is_empty(), "{pod}: {kills:?}");
    }
    harm::replace_sidecar(&ring.pod_uids()?["ring-dc1-a-1"], "STOP")?;
    ring.wait_settled(PODS, WAIT_TIMEOUT)?;
    // Check that the neighbours have been running throughout the test.
    wait_for_neighbours(namespace)
}

#[test]
fn a_ring_wakes_beside_busy_neighbours_and_only_a_hung_sidecar_is_killed() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-neighbours")?;
    let ring = TestRing::manifest(&cluster, &namespace, &readme_ring()?.to_string())?;
    ring.wait_settled(PODS, WAIT_TIMEOUT)?;
    data::fill(&cluster, &ring, "ring-dc1-a-0", "neighbours", 4000)?;
    let written = data::in_sync(&ring)?;
    ring.patch(&json!({"spec": {"hibernated": true}}))?;
    wait_for("the pods to end", WAIT_TIMEOUT, || {
        let pods = ring.pods()?.len();
        Ok(holds(pods == 0, pods))
    })?;

    for machine in harm::NODES {
        cluster.apply(&namespace.name, &neighbour(machine)?.to_string())?;
    }
    let woken = wake(&namespace, &ring);
    namespace.kubectl(&["delete", "pod", "-l=app=neighbour"])?;
    woken?;
    ensure!(data::in_sync(&ring)? == written, "the data has changed");
    Ok(())
}
