//! Causes real failures, and checks the first line that the plugin's `status` prints for each.

use anyhow::{Context as _, Result};
use dynomite_e2e::cluster::variable;
use dynomite_e2e::small_disk::{self, SmallDisks};
use dynomite_e2e::{Namespace, Operator, TestCluster, TestRing, harm};
use serde_json::{Value, json};

use super::programs::{Plugin, artifact, text};

const PLUGIN: Plugin<'_> = Plugin("e2e-troubles");

fn manifest(racks: &[&str]) -> Result<Value> {
    let level = if racks.len() < 3 {
        "DC_ONE"
    } else {
        "DC_QUORUM"
    };
    let racks: Vec<_> = racks
        .iter()
        .map(|it| json!({"name": it, "zone": format!("zone-{it}")}))
        .collect();
    Ok(json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster", "metadata": {"name": "ring"},
        "spec": {
            "nodesPerRack": 1, "racks": racks, "consistency": {"write": level},
            "store": {"image": variable("DYNOMITE_E2E_STORE_IMAGE")?},
            "storage": {"size": "32Mi", "className": PLUGIN.0},
        },
    }))
}

/// Waits until the first line of `kubectl dynomite status` contains `cause`. Also saves the ring's
/// status as a sample for the plugin's unit tests.
fn expect(ring: &TestRing<'_>, trouble: &str, cause: &str) -> Result<()> {
    std::fs::write(
        artifact(&format!("{trouble}.txt"))?,
        PLUGIN.wait_first_line("status", cause)?,
    )?;
    Ok(std::fs::write(
        artifact(&format!("{trouble}.json"))?,
        format!("{:#}\n", ring.get()?["status"]),
    )?)
}

#[test]
fn the_first_line_names_the_cause_of_five_troubles() -> Result<()> {
    let cluster = TestCluster::from_env()?;
    let operator = Operator::ensure(&cluster)?;
    let _disks = SmallDisks::make(&cluster, PLUGIN.0, 1, 48)?;
    let namespace = Namespace::create(&cluster, PLUGIN.0)?;

    namespace.kubectl(&[
        "create",
        "quota",
        "none",
        "--hard=count/networkpolicies.networking.k8s.io=0",
    ])?;
    let mut guarded = manifest(&["a", "b", "c"])?;
    guarded["spec"]["networkPolicy"] = json!({"enabled": true});
    let ring = TestRing::manifest(&cluster, &namespace, &guarded.to_string())?;
    expect(&ring, "policy-refused", "quota")?;
    namespace.kubectl(&["delete", "quota", "none"])?;
    ring.wait_ready()?;

    let operators = operator.pods()?;
    let mut pods = ring.pods()?;
    pods.retain(|pod| pod["spec"]["nodeName"] != operators[0]["spec"]["nodeName"]);
    let [lost, other] = pods
        .first_chunk()
        .context("two pods away from the operator")?;
    let machine = text(&lost["spec"]["nodeName"]);
    harm::cluster(&["node", machine, "stop"])?;
    let seen = expect(
        &ring,
        "machine-off",
        &format!("Kubernetes node {machine} is NotReady"),
    )
    .and_then(|()| {
        // Delete the second node's ballot file (Raft's hard state), so that it cannot know how it
        // has voted.
        std::fs::remove_file(
            small_disk::root(text(&other["metadata"]["uid"]))?.join("data/log/ballot"),
        )?;
        harm::signal_all([text(&other["metadata"]["uid"]).to_owned()].iter(), "KILL")?;
        expect(&ring, "second-node-restarted", "may not vote")
    });
    harm::cluster(&["node", machine, "start"])?;
    seen?;
    ring.wait_ready()?;

    for uid in ring.pod_uids()?.values() {
        small_disk::fill(uid)?;
    }
    namespace.kubectl(&["delete", "pod", "ring-a-0"])?;
    expect(&ring, "volumes-full", "raise spec.storage.size")?;

    namespace.kubectl(&["delete", "dyn/ring", "--cascade=foreground"])?;
    namespace.kubectl(&[
        "patch",
        "configmap/ring-tokens",
        "-p",
        r#"{"data":{"last-served.json":"{"}}"#,
    ])?;
    let ring = TestRing::manifest(&cluster, &namespace, &manifest(&["a"])?.to_string())?;
    expect(&ring, "record-damaged", "last-served.json")?;
    namespace.delete(super::WAIT_TIMEOUT)
}
