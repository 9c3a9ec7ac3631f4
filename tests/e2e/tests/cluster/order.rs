//! Tests leader-based replication ("one order"): switching it on and off under load, and failures
//! of the leader.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::chaos::RaceHistory;
use dynomite_e2e::data::{fill, in_sync};
use dynomite_e2e::harm::{self, ENGINE};
use dynomite_e2e::order::{wait_ordered, wait_primaries};
use dynomite_e2e::storage::{BUCKET, ENDPOINT, SECRET};
use dynomite_e2e::{Load, ObjectStorage, TestCluster, TestRing, prepare, wait_for};
use serde_json::{Value, json};

/// The time limit for the ring to recover from a change or a fault.
const SETTLE_TIMEOUT: Duration = Duration::from_mins(2);
/// The time limit for an election. It allows for a test machine that runs two Kubernetes clusters
/// at once.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// How many numbered keys each call of `fill` writes, in addition to its fixed sample keys.
const KEYS: usize = 200;

/// A ring with one node in each rack. It reads at `DC_ONE`, so that a read shows the data of one
/// rack.
pub(crate) fn manifest(racks: &[&str], write: &str, order: &str) -> Value {
    let racks: Vec<Value> = racks.iter().map(|name| json!({ "name": name })).collect();
    json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
        "metadata": {"name": "ring"},
        "spec": {
            "datacenter": "dc1", "nodesPerRack": 1, "racks": racks,
            "consistency": {"read": "DC_ONE", "write": write, "order": order},
            // Turn the background comparison of replicas off, because it would repair a difference
            // before the test could see it.
            "compare": {"enabled": false},
            "store": {"resources": {"requests": {"cpu": "20m", "memory": "32Mi"}}},
            "storage": {"size": "1Gi"},
        },
    })
}

pub(crate) fn wait_whole(cluster: &TestCluster, ring: &TestRing, pods: usize) -> Result<()> {
    wait_ordered(cluster, ring, SETTLE_TIMEOUT)?;
    ring.wait_settled(pods, SETTLE_TIMEOUT)
}

fn leader(ring: &TestRing) -> Result<String> {
    let mut primaries = wait_primaries(ring, 1, SETTLE_TIMEOUT)?;
    primaries.pop().context("a token has a leader")
}

/// The time of a node's last change of state.
fn since(ring: &TestRing, pod: &str) -> Result<Value> {
    let ring = ring.get()?;
    let racks = ring["status"]["racks"].as_array().into_iter().flatten();
    let mut nodes = racks.map(|rack| &rack["nodes"][0]);
    let node = nodes.find(|node| node["name"] == pod);
    Ok(node.context("the status lists the node")?["since"].clone())
}

/// Writes new keys through all racks while `change` runs. Each write must succeed within three
/// attempts, and none may be lost.
pub(crate) fn under_load(
    ring: &TestRing,
    prefix: &str,
    change: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let (targets, keys) = (ring.rack_targets()?.join(","), u64::MAX.to_string());
    let more = ["--writers", "3", "--retries", "2", "--keys", &keys];
    let load = Load::writing(ring, &targets, prefix, &more)?;
    change()?;
    let tally = load.stop()?;
    ensure!(
        tally.acknowledged > 0 && (tally.failed, tally.lost) == (0, 0),
        "{prefix}: {tally:?}"
    );
    Ok(())
}

#[test]
fn a_ring_takes_up_one_order_survives_its_leaders_and_goes_back() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-order")?;
    let classical = manifest(&["a", "b", "c"], "DC_QUORUM", "Classical");
    let ring = TestRing::manifest(&cluster, &namespace, &classical.to_string())?;
    ring.wait_ready()?;
    fill(&cluster, &ring, "ring-a-0", "old", KEYS)?;

    let uids = ring.pod_uids()?;
    under_load(&ring, "on", || {
        ring.patch(&json!({"spec": {"consistency": {"order": "One"}}}))?;
        wait_whole(&cluster, &ring, 3)
    })?;
    assert_eq!(ring.pod_uids()?, uids, "the switch replaces no pod");

    let targets = ring.rack_targets()?.join(",");
    let race = Load::start_program("dynomite-history", &["race", "--targets", &targets])?;
    let (pod, mut deleted) = (leader(&ring)?, uids);
    deleted.retain(|name, _| *name == pod);
    namespace.kubectl(&["delete", "pod", &pod])?;
    ring.wait_replaced(&deleted, SETTLE_TIMEOUT)?;
    wait_whole(&cluster, &ring, 3)?;
    let (pod, uids) = (leader(&ring)?, ring.pod_uids()?);
    let before = since(&ring, &pod)?;
    harm::kill(&uids[&pod], ENGINE)?;
    // Wait until the operator notices the crash, because until then the status still shows a
    // healthy ring.
    wait_for("the engine's end to be noticed", SETTLE_TIMEOUT, || {
        Ok(if since(&ring, &pod)? == before {
            Err(format!("{pod} is unchanged since {before}"))
        } else {
            Ok(())
        })
    })?;
    wait_whole(&cluster, &ring, 3)?;
    let history: RaceHistory = serde_json::from_slice(&race.end()?)?;
    history.judge()?;
    let stall = history.longest_stall();
    assert!(stall < ELECTION_TIMEOUT, "no rack answered for {stall:?}");
    let data = in_sync(&ring)?;

    namespace.kubectl(&["delete", "pod", "ring-a-0", "ring-b-0", "ring-c-0"])?;
    ring.wait_replaced(&uids, SETTLE_TIMEOUT)?;
    wait_whole(&cluster, &ring, 3)?;
    assert_eq!(in_sync(&ring)?, data, "the ring returns with all its data");

    under_load(&ring, "off", || {
        ring.patch(&json!({"spec": {"consistency": {"order": "Classical"}}}))?;
        wait_primaries(&ring, 3, SETTLE_TIMEOUT)?;
        ring.wait_settled(3, SETTLE_TIMEOUT)
    })?;
    assert_ne!(ring.condition("OneOrder")?.0, "True");
    assert!(in_sync(&ring)?[0].keys > data[0].keys);
    namespace.delete(Duration::from_mins(2))
}

#[test]
fn a_new_ring_in_one_order_is_rolled_and_restored() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-order-new")?;
    ObjectStorage::start(&cluster, &namespace)?;
    let mut ordered = manifest(&["a", "b"], "DC_ONE", "One");
    ordered["spec"]["backup"] = json!({"stores": [{
        "name": "main",
        "s3": {"bucket": BUCKET, "endpoint": ENDPOINT, "pathStyle": true},
        "credentialsSecret": SECRET,
    }]});
    let ring = TestRing::manifest(&cluster, &namespace, &ordered.to_string())?;
    ring.wait_ready()?;
    wait_whole(&cluster, &ring, 2)?;
    fill(&cluster, &ring, "ring-a-0", "saved", KEYS)?;

    let uids = ring.pod_uids()?;
    under_load(&ring, "rolled", || {
        ring.patch(&json!({"spec": {"dynomite": {"settings": {"mbuf_size": "16896"}}}}))?;
        ring.wait_replaced(&uids, 2 * SETTLE_TIMEOUT)?;
        wait_whole(&cluster, &ring, 2)
    })?;
    let saved = in_sync(&ring)?;

    complete(
        &cluster,
        &ring,
        "DynomiteBackup",
        &json!({"cluster": "ring"}),
    )?;
    fill(&cluster, &ring, "ring-b-0", "later", KEYS)?;
    assert_ne!(in_sync(&ring)?, saved);
    let restore = json!({"cluster": "ring", "from": {"backup": "saved"}});
    complete(&cluster, &ring, "DynomiteRestore", &restore)?;
    wait_whole(&cluster, &ring, 2)?;
    assert_eq!(in_sync(&ring)?, saved);
    under_load(&ring, "restored", || {
        fill(&cluster, &ring, "ring-b-0", "restored", KEYS)
    })?;
    assert!(in_sync(&ring)?[0].keys > saved[0].keys);
    namespace.delete(Duration::from_mins(2))
}

/// Creates a backup or a restore with the name `saved`, and waits until it is completed.
pub(crate) fn complete(
    cluster: &TestCluster,
    ring: &TestRing,
    kind: &str,
    spec: &Value,
) -> Result<()> {
    let object = json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": kind,
        "metadata": {"name": "saved"}, "spec": spec,
    });
    let namespace = ring.namespace();
    cluster.apply(namespace, &object.to_string())?;
    let limit = format!("--timeout={}s", SETTLE_TIMEOUT.as_secs());
    let finished = "--for=condition=Finished";
    let wait = ["wait", finished, &limit, kind, "saved", "-n", namespace];
    let waited = cluster.try_kubectl(&wait, None)?;
    let object = cluster.json(&["get", kind, "saved", "-n", namespace])?;
    let status = &object["status"];
    ensure!(
        status["phase"] == "Completed",
        "{kind}: {status}\n{}",
        waited.stderr
    );
    Ok(())
}
