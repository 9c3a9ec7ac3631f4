//! Tests a Kvrocks ring that has a password, TLS and more data than memory. It covers faults under
//! load, a backup, and a restore.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::chaos::RaceHistory;
use dynomite_e2e::data::{DataDigest, fill, in_sync_for};
use dynomite_e2e::order::{facts, report, wait_ordered};
use dynomite_e2e::storage::{BUCKET, ENDPOINT, SECRET};
use dynomite_e2e::{
    Load, Namespace, ObjectStorage, Operator, TestCluster, TestRing, harm, wait_for,
};
use serde_json::{Value, json};

use crate::order::complete;

const SETTLE_TIMEOUT: Duration = Duration::from_mins(3);
const MEMORY_MIB: u64 = 128;
const STORE: &[&str] = &["kvrocks"];

fn manifest(name: &str, racks: usize) -> Value {
    let racks: Vec<Value> = ["a", "b", "c"][..racks]
        .iter()
        .map(|name| json!({ "name": name }))
        .collect();
    let write = if racks.len() < 3 {
        "DC_ONE"
    } else {
        "DC_QUORUM"
    };
    json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
        "metadata": {"name": name},
        "spec": {
            "nodesPerRack": 1, "racks": racks, "access": {}, "tls": {},
            // Read at DC_ONE and turn off the repair of differences between replicas, so that the
            // test sees each rack's own data.
            "consistency": {"read": "DC_ONE", "write": write, "durability": null},
            "compare": {"repair": false},
            "store": {"kind": "kvrocks", "resources": {"limits": {"memory": format!("{MEMORY_MIB}Mi")}}},
            "storage": {"size": "4Gi"},
            "backup": {"stores": [{
                "name": "main",
                "s3": {"bucket": BUCKET, "endpoint": ENDPOINT, "pathStyle": true},
                "credentialsSecret": SECRET,
            }]},
        },
    })
}

struct Scene<'a> {
    cluster: &'a TestCluster,
    namespace: &'a Namespace,
    ring: TestRing<'a>,
    mebibytes: u64,
}

impl Scene<'_> {
    /// Runs `work`, and waits until the ring is fully healthy again. An error includes the logs of
    /// all nodes.
    fn step(&self, what: &str, work: impl FnOnce(&Self) -> Result<()>) -> Result<()> {
        let (ring, start) = (&self.ring, Instant::now());
        let done = work(self).and_then(|()| self.wait_whole());
        println!("{what} took {:.0?}", start.elapsed());
        done.with_context(|| {
            let pods = ring.pod_uids().unwrap_or_default().into_keys();
            format!(
                "{what}\n{}",
                pods.map(|pod| ring.logs(&pod)).collect::<String>()
            )
        })
    }

    fn wait_whole(&self) -> Result<()> {
        wait_ordered(self.cluster, &self.ring, SETTLE_TIMEOUT)?;
        self.ring
            .wait_settled(self.ring.tokens()?.len(), SETTLE_TIMEOUT)
    }

    /// Starts a client that has the ring's password and CA.
    fn client(&self, args: &[&str]) -> Result<Load> {
        let binding = json!(self.ring.secret(&format!("{}-app", self.ring.name))?).to_string();
        Load::start_program(
            "dynomite-history",
            &[args, &["--binding", &binding]].concat(),
        )
    }

    fn fill(&self) -> Result<()> {
        assert_eq!(self.ring.condition("Closed")?.0, "True");
        let target = &self.ring.rack_targets()?[0];
        self.client(&["bulk", target, &self.mebibytes.to_string()])?
            .output()?;
        fill(self.cluster, &self.ring, "ring-a-0", "typed", 100)
    }

    /// Verifies the large test values through every rack, and returns the digests of all other
    /// keys.
    fn data(&self) -> Result<[Vec<DataDigest>; 2]> {
        for target in self.ring.rack_targets()? {
            self.client(&["bulk", &target, &self.mebibytes.to_string(), "--check"])?
                .output()?;
        }
        Ok([
            in_sync_for(&self.ring, "typed:*")?,
            in_sync_for(&self.ring, "race:*")?,
        ])
    }

    /// The name and the UID of the leader's pod.
    fn leader(&self) -> Result<(String, String)> {
        wait_for("a leader", SETTLE_TIMEOUT, || {
            let leads = |pod: &str| {
                facts(self.cluster, &self.ring, pod).is_ok_and(|it| it["role"] == "Leader")
            };
            let found = self
                .ring
                .pod_uids()?
                .into_iter()
                .find(|(pod, _)| leads(pod));
            Ok(found.ok_or_else(|| "no node leads".to_owned()))
        })
    }

    fn kill_leader(&self) -> Result<()> {
        let (_, uid) = self.leader()?;
        harm::kill_and_see_others(&uid, &[STORE, harm::ENGINE].concat(), SETTLE_TIMEOUT)
    }

    fn lose_volume(&self) -> Result<()> {
        let (pod, uid) = self.leader()?;
        let kubectl = |args: &[&str]| self.namespace.kubectl(args);
        let volume = kubectl(&[
            "get",
            "pvc",
            &format!("data-{pod}"),
            "-o=jsonpath={.spec.volumeName}",
        ])?;
        kubectl(&["delete", "pv", &volume, "--wait=false"])?;
        let unprotected = r#"{"metadata":{"finalizers":null}}"#;
        kubectl(&["patch", "pv", &volume, "--type=merge", "-p", unprotected])?;
        let percent = self.received_by_successor(&pod, uid)?;
        ensure!(percent >= 100, "a copy took only {percent} % of the data");
        Ok(())
    }

    fn roll(&self) -> Result<()> {
        let mut pods = self.ring.pod_uids()?;
        self.ring
            .patch(&json!({"spec": {"store": {"settings": {"slowlog-max-len": 77}}}}))?;
        // Measure each new pod's received bytes as soon as the rolling restart reaches it, because
        // the clients' traffic keeps adding to that number.
        while !pods.is_empty() {
            let (pod, uid) = wait_for("the next pod to go", SETTLE_TIMEOUT, || {
                let now = self.ring.pod_uids()?;
                let mut old = pods.clone().into_iter();
                let gone = old.find(|(pod, uid)| now.get(pod) != Some(uid));
                Ok(gone.ok_or_else(|| format!("{pods:?} stay")))
            })?;
            pods.remove(&pod);
            let percent = self.received_by_successor(&pod, uid)?;
            ensure!(percent < 5, "a clean restart took {percent} % of the data");
        }
        let setting = self
            .ring
            .redis_cli("ring-c-0", &["CONFIG", "GET", "slowlog-max-len"])?;
        ensure!(setting.ends_with("77"), "{setting}");
        Ok(())
    }

    /// How many bytes a node's replacement pod has received over the network when it starts to
    /// serve, as a percentage of the data size.
    fn received_by_successor(&self, pod: &str, uid: String) -> Result<u64> {
        self.ring
            .wait_replaced(&[(pod.to_owned(), uid)].into(), SETTLE_TIMEOUT)?;
        self.ring.wait_endpoint(pod, true, SETTLE_TIMEOUT)?;
        let sidecar = harm::sidecar(&self.ring.pod_uids()?[pod])?;
        let devices = fs::read_to_string(format!("/proc/{sidecar}/net/dev"))?;
        let (_, counters) = devices.split_once("eth0:").context("the pod has no eth0")?;
        let bytes: u64 = counters
            .split_whitespace()
            .next()
            .unwrap_or_default()
            .parse()?;
        println!("{pod} has received {} KiB", bytes >> 10);
        Ok(bytes * 100 / (self.mebibytes << 20))
    }

    fn back_up(&self) -> Result<()> {
        complete(
            self.cluster,
            &self.ring,
            "DynomiteBackup",
            &json!({"cluster": "ring", "verify": true}),
        )?;
        let verification = wait_for("the verification", SETTLE_TIMEOUT, || {
            let backup =
                self.cluster
                    .json(&["get", "dynb", "saved", "-n", self.ring.namespace()])?;
            let verified = dynomite_e2e::ring::said(&backup, "Verified");
            let has_ended = ["True", "False"].contains(&verified.0.as_str());
            Ok(has_ended
                .then_some(verified)
                .ok_or_else(|| backup["status"].to_string()))
        })?;
        ensure!(verification.0 == "True", "{verification:?}");
        Ok(())
    }

    fn restore_over_later_writes(&self) -> Result<()> {
        fill(self.cluster, &self.ring, "ring-b-0", "typed:later", 100)?;
        let restore = json!({"cluster": "ring", "from": {"backup": "saved"}});
        complete(self.cluster, &self.ring, "DynomiteRestore", &restore)
    }

    /// Checks that no store has restarted. The ring heals by itself, so a store that ran out of
    /// memory would otherwise go unnoticed.
    fn check_no_store_has_ended(&self) -> Result<()> {
        let uids = self.ring.pod_uids()?;
        for pod in self.ring.tokens()?.keys() {
            let process = &report(self.cluster, &self.ring, pod)?["storeProcess"];
            ensure!(process["starts"] == 1, "{pod}: {process}");
            for pid in harm::processes(&uids[pod], STORE)? {
                let peak = harm::memory_kib(pid, "VmHWM")? >> 10;
                println!("the store of {pod} has used {peak} MiB at most");
            }
        }
        for pod in self.ring.pods()? {
            ensure!(
                !pod["status"].to_string().contains("OOMKilled"),
                "{}",
                pod["status"]
            );
        }
        Ok(())
    }
}

/// Tests that a ring with `mebibytes` of data survives faults and can be restored from a backup.
/// The backup is restored into one new ring for each entry of `new_rings`, which gives that ring's
/// number of racks.
fn survives_and_is_restored(mebibytes: u64, new_rings: &[usize], in_place: bool) -> Result<()> {
    let cluster = &TestCluster::from_env()?;
    let _operator = Operator::ensure(cluster)?;
    let namespace = &Namespace::create(cluster, "e2e-kvrocks")?;
    let apply = |manifest: &Value| {
        let ring = TestRing::manifest(cluster, namespace, &manifest.to_string())?;
        anyhow::Ok(Scene {
            cluster,
            namespace,
            ring,
            mebibytes,
        })
    };
    let scene = apply(&manifest("ring", 3))?;
    ObjectStorage::start(cluster, namespace)?;
    scene.step("the start", |it| it.ring.wait_ready())?;
    scene.step("the filling", Scene::fill)?;
    scene.check_no_store_has_ended()?;

    let race = scene.client(&["race", "--targets", &scene.ring.rack_targets()?.join(",")])?;
    scene.step("a killed leader", Scene::kill_leader)?;
    scene.step("a lost volume", Scene::lose_volume)?;
    scene.step("a roll", Scene::roll)?;
    serde_json::from_slice::<RaceHistory>(&race.end()?)?.judge()?;
    let data = scene.data()?;
    assert!(data.iter().all(|digests| digests[0].keys > 100), "{data:?}");
    scene.step("a verified backup", Scene::back_up)?;
    scene.check_no_store_has_ended()?;

    if in_place {
        scene.step("a restore in place", Scene::restore_over_later_writes)?;
        assert_eq!(scene.data()?, data);
    }
    // Delete the first ring, because two rings at once would take too much CPU from other tests on
    // this machine.
    namespace.kubectl(&["delete", "dyn", "ring", "--timeout=120s"])?;
    for racks in new_rings {
        let mut again = manifest(&format!("again{racks}"), *racks);
        again["spec"]["bootstrap"]["restoreFrom"] =
            json!({"from": {"id": "saved"}, "sourceCluster": {"name": "ring"}});
        // Set the image explicitly, so that the operator tests it before the first pod starts.
        again["spec"]["store"]["image"] = json!("apache/kvrocks:2.14.0");
        let again = apply(&again)?;
        again.step("the restore", |it| it.ring.wait_ready())?;
        assert_eq!(again.data()?, data);
        assert_eq!(again.ring.events("ImagesNotChecked")?, [""; 0]);
    }
    namespace.delete(SETTLE_TIMEOUT)
}

#[test]
fn a_ring_on_disk_survives_faults_and_is_restored() -> Result<()> {
    survives_and_is_restored(MEMORY_MIB / 2, &[3], false)
}

#[test]
fn a_ring_holds_four_times_its_memory() -> Result<()> {
    survives_and_is_restored(4 * MEMORY_MIB, &[3, 1], true)
}
