//! Tests that quorum writes keep working while racks are added, fail to start, are replaced and are
//! removed. No write may wait for a rack that does not have the data.

use std::time::Duration;

use anyhow::{Context as _, Result};
use dynomite_e2e::ring::READY_TIMEOUT;
use dynomite_e2e::{Load, Namespace, Tally, TestCluster, TestRing, holds, prepare, wait_for};
use serde_json::{Value, json};

/// The time limit for exchanging or adding racks.
const CHANGE_TIMEOUT: Duration = Duration::from_mins(4);

fn ring<'a>(
    cluster: &'a TestCluster,
    namespace: &'a Namespace,
    racks: &[&str],
) -> Result<TestRing<'a>> {
    let text = json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
        "metadata": {"name": "ring"},
        "spec": {
            "datacenter": "dc1", "nodesPerRack": 1, "racks": named(racks),
            "consistency": level(racks.len()),
            "store": {"resources": {"requests": {"cpu": "20m", "memory": "32Mi"}}},
            "storage": {"size": "1Gi"},
        },
    });
    let ring = TestRing::manifest(cluster, namespace, &text.to_string())?;
    ring.wait_ready()?;
    Ok(ring)
}

fn named(racks: &[&str]) -> Vec<Value> {
    racks.iter().map(|name| json!({ "name": name })).collect()
}

fn level(racks: usize) -> Value {
    let level = if racks < 3 { "DC_ONE" } else { "DC_QUORUM" };
    json!({ "read": level, "write": level })
}

/// Starts a client that writes through a Service, and retries each failed write up to `retries`
/// times.
fn write(cluster: &TestCluster, ring: &TestRing, service: &str, retries: &str) -> Result<Load> {
    let address = ["-o", "jsonpath={.spec.clusterIP}"];
    let get = ["get", "service", service, "-n", ring.namespace()];
    let address = cluster.kubectl(&[&get[..], &address].concat())?;
    let target = format!("{address}:8102");
    Load::wait_routed(&target)?;
    Load::writing(
        ring,
        &target,
        service,
        &["--retries", retries, "--seconds", "600"],
    )
}

fn assert_whole(tally: &Tally) {
    assert!(tally.acknowledged > 0, "nothing was written");
    assert_eq!((tally.failed, tally.lost), (0, 0), "{:?}", tally.examples);
}

#[test]
fn racks_that_cannot_start_yet_fail_no_write() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-quorum")?;
    let ring = ring(&cluster, &namespace, &["a", "b", "c"])?;
    let writer = write(&cluster, &ring, "ring-a", "0")?;
    let mut racks = named(&["a", "b", "c"]);
    racks.extend(["d", "e", "f"].map(|name| json!({"name": name, "zone": "nowhere"})));
    ring.patch(&json!({"spec": {"racks": racks}}))?;
    ring.wait_unready("ZoneWithoutNodes", "nowhere", READY_TIMEOUT)?;
    let pods = ring.pods()?.len();
    assert_eq!(pods, 6, "the engines know of all of them");
    // Delete one pod. The ring must stay available, because its three working racks tolerate the
    // loss of one.
    cluster.kubectl(&["delete", "pod", "ring-c-0", "-n", ring.namespace()])?;
    ring.wait_endpoint("ring-c-0", true, READY_TIMEOUT)?;
    let available = ring.condition("Available")?;
    assert_eq!(available.0, "True", "{available:?}");
    ring.patch(&json!({"spec": {"racks": named(&["a", "b", "c"])}}))?;
    ring.wait_settled(3, CHANGE_TIMEOUT)?;
    assert_whole(&writer.stop()?);
    namespace.delete(Duration::from_mins(2))
}

#[test]
fn racks_are_added_and_exchanged_without_a_failed_write() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-racks")?;
    let ring = ring(&cluster, &namespace, &["a"])?;
    let writer = write(&cluster, &ring, "ring-a", "0")?;
    let racks = ["a", "b", "c"];
    ring.patch(&json!({"spec": {"racks": named(&racks), "consistency": level(3)}}))?;
    ring.wait_settled(3, CHANGE_TIMEOUT)?;
    counted(&cluster, &ring, &racks)?;
    assert_whole(&writer.stop()?);

    // Let the client retry failed writes, because its connections close when the old racks' pods
    // are removed.
    let writer = write(&cluster, &ring, "ring", "2")?;
    let racks = ["x", "y", "z"];
    ring.patch(&json!({"spec": {"racks": named(&racks)}}))?;
    ring.wait_settled(3, CHANGE_TIMEOUT)?;
    counted(&cluster, &ring, &racks)?;
    assert_whole(&writer.stop()?);
    namespace.delete(Duration::from_mins(2))
}

/// Waits until the engine of every rack counts exactly these racks towards its quorum.
fn counted(cluster: &TestCluster, ring: &TestRing, racks: &[&str]) -> Result<()> {
    for rack in racks {
        let pod = format!("ring-{rack}-0");
        wait_for("the racks to count", CHANGE_TIMEOUT, || {
            let path = format!(
                "/api/v1/namespaces/{}/pods/{pod}:8080/proxy/REST/v1/admin/info",
                ring.namespace()
            );
            let report = cluster.read(&path)?;
            let used = &report["engine"]["quorumRacks"];
            Ok(holds(*used == json!(racks), format!("{pod}: {used}")))
        })
        .with_context(|| ring.describe())?;
    }
    Ok(())
}
