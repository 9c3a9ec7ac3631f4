//! Tests that a ring reports and survives unavailable volumes and full disks, and that it recovers
//! without manual work on pods.

use std::time::Duration;

use anyhow::{Result, ensure};
use dynomite_e2e::harm::{self, STORE};
use dynomite_e2e::small_disk::{self, SmallDisks};
use dynomite_e2e::{Load, Namespace, Operator, TestCluster, TestRing, holds, prepare, wait_for};
use serde_json::{Value, json};

const KEYS: &str = "500";
/// The time limit for a problem to be reported or to end.
const REPORT_TIMEOUT: Duration = Duration::from_mins(1);
/// The time limit for a ring to recover.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(2);

/// The manifest of a ring with one node in each rack, and volumes of the `StorageClass` `class`.
fn manifest(name: &str, racks: usize, class: &str) -> String {
    let racks: Vec<Value> = ["a", "b", "c"][..racks]
        .iter()
        .map(|zone| json!({"name": format!("dc1-{zone}"), "zone": format!("zone-{zone}")}))
        .collect();
    json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
        "metadata": {"name": name},
        "spec": {
            "nodesPerRack": 1, "racks": racks,
            "consistency": {"write": if racks.len() > 2 { "DC_QUORUM" } else { "DC_ONE" }},
            "store": {"resources": {"limits": {"memory": "256Mi"}, "requests": {"memory": "64Mi"}}},
            "storage": {"size": "1Gi", "className": class},
        },
    })
    .to_string()
}

/// Creates a copy of the cluster's own `StorageClass` under another name.
fn make_class(cluster: &TestCluster, name: &str) -> Result<()> {
    let mut class = cluster.json(&["get", "storageclass", "local"])?;
    class["metadata"] = json!({"name": name});
    cluster.apply("default", &class.to_string())
}

fn delete_class(cluster: &TestCluster, name: &str) -> Result<()> {
    let args = ["delete", "storageclass", name, "--ignore-not-found"];
    cluster.kubectl(&args).map(drop)
}

#[test]
fn volume_that_cannot_be_bound_is_told_and_heals_when_it_can() -> Result<()> {
    const CLASS: &str = "e2e-late";
    let (cluster, namespace) = prepare("e2e-unbound")?;
    delete_class(&cluster, CLASS)?;
    let ring = TestRing::manifest(&cluster, &namespace, &manifest("late", 2, CLASS))?;
    ring.wait_unready("VolumeNotBound", CLASS, REPORT_TIMEOUT)?;
    make_class(&cluster, CLASS)?;
    ring.wait_settled(2, RECOVERY_TIMEOUT)?;
    let targets = ring.rack_targets()?;
    let filled = Load::run(&["fill", "--target", &targets[0], "--keys", KEYS])?;
    assert_eq!(filled.acknowledged.to_string(), KEYS);

    // Delete the `StorageClass` and then one rack's volume, so that the volume cannot be
    // provisioned again for a while. The other rack must keep serving.
    delete_class(&cluster, CLASS)?;
    let claim = "data-late-dc1-b-0";
    let gone = [
        "delete",
        "pvc",
        claim,
        "-n",
        &namespace.name,
        "--wait=false",
    ];
    cluster.kubectl(&gone)?;
    ring.wait_unready("VolumeNotBound", claim, REPORT_TIMEOUT)?;
    assert_eq!(ring.condition("Available")?.0, "True");
    Load::verify(&targets[0], KEYS)?;
    make_class(&cluster, CLASS)?;
    ring.wait_settled(2, RECOVERY_TIMEOUT)?;
    for target in &targets {
        Load::verify(target, KEYS)?;
    }
    namespace.delete(RECOVERY_TIMEOUT)?;
    delete_class(&cluster, CLASS)
}

/// The reasons of a node's findings (its current problems) in the ring's status.
fn findings(ring: &TestRing, node: &str) -> Result<Vec<String>> {
    let ring = ring.get()?;
    let racks = ring["status"]["racks"].as_array().into_iter().flatten();
    let mut nodes = racks.flat_map(|rack| rack["nodes"].as_array().into_iter().flatten());
    let found = nodes.find(|found| found["name"] == node);
    let list = found.and_then(|found| found["findings"].as_array());
    Ok(list
        .into_iter()
        .flatten()
        .filter_map(|finding| finding["reason"].as_str().map(str::to_owned))
        .collect())
}

#[test]
fn full_disk_is_told_costs_no_write_and_heals_with_room() -> Result<()> {
    const CLASS: &str = "e2e-small";
    // Only long runs need this test, because the chaos test also covers full disks.
    let cluster = TestCluster::from_env()?;
    Operator::ensure(&cluster)?;
    let disks = SmallDisks::make(&cluster, CLASS, 1, 48)?;
    let namespace = Namespace::create(&cluster, "e2e-full")?;
    let ring = TestRing::manifest(&cluster, &namespace, &manifest("full", 3, CLASS))?;
    ring.wait_settled(3, RECOVERY_TIMEOUT)?;
    let targets = ring.rack_targets()?;
    Load::run(&["fill", "--target", &targets[0], "--keys", KEYS])?;
    let all = targets.join(",");
    let writer = Load::hammer(&ring, &all, "full")?;
    let victim = "full-dc1-b-0";
    let uids = ring.pod_uids()?;
    wait_for("the full disk to be told", REPORT_TIMEOUT, || {
        small_disk::fill(&uids[victim])?;
        let found = findings(&ring, victim)?;
        let told = ["StoreCannotSave", "VolumeNearlyFull"]
            .iter()
            .all(|wanted| found.iter().any(|reason| reason == wanted));
        Ok(holds(told, format!("{found:?}")))
    })
    .map_err(|error| error.context(ring.describe()))?;
    small_disk::free(&uids[victim])?;
    ring.wait_settled(3, RECOVERY_TIMEOUT)?;

    // Use up all inodes, although the disk has free space, and restart the store. The node then
    // cannot write its proof, the file that marks its data as complete.
    small_disk::fill_inodes(&uids[victim])?;
    harm::kill(&uids[victim], STORE)?;
    ring.wait_endpoint(victim, false, REPORT_TIMEOUT)?;
    ring.wait_unready("NodeFailed", victim, REPORT_TIMEOUT)?;
    small_disk::free_inodes(&uids[victim])?;
    ring.wait_settled(3, RECOVERY_TIMEOUT)?;
    let wrote = writer.stop()?;
    assert_eq!((wrote.failed, wrote.lost), (0, 0), "{:?}", wrote.examples);
    wait_for("the replicas to be in sync", RECOVERY_TIMEOUT, || {
        let mut counts = Vec::new();
        for pod in uids.keys() {
            counts.push(ring.redis_cli(pod, &["dbsize"])?);
        }
        let level = ring.condition("ReplicasLevel")?;
        // Also accept the reason `NotNumbered`. Netflix's engine gives writes no sequence numbers,
        // so only the stores' contents show whether its replicas are in sync.
        let told = level.0 == "True" || level.1 == "NotNumbered";
        let same = counts.iter().all(|count| count == &counts[0]);
        Ok(holds(same && told, format!("{counts:?}, {level:?}")))
    })?;
    for target in &targets {
        let read = Load::run(&["verify", "--target", target, "--keys", KEYS])?;
        ensure!(read.wrong == 0, "through {target}: {:?}", read.examples);
    }
    namespace.delete(RECOVERY_TIMEOUT)?;
    drop(disks);
    Ok(())
}
