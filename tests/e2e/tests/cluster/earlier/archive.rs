//! Tests the upgrade and the rollback of a ring with `durability: Disk` and a write archive for
//! point-in-time recovery. Both features need release 0.4 or later.

use anyhow::{Result, ensure};
use dynomite_e2e::data::{self, DataDigest};
use dynomite_e2e::{
    Load, Namespace, ObjectStorage, Operator, TestCluster, TestRing, harm, holds, wait_for,
};
use jiff::Timestamp;
use serde_json::json;

use super::{
    COMPLETION_TIMEOUT, PODS, World, approve, manifest, no_write_is_lost, renewed,
    runs_earlier_image,
};
use crate::durability::wait_durable;
use crate::snapshots::point_in_time::wait_for_window;

/// A point in time to restore to, and the digest of the ring's data at that time.
type Moment = (Timestamp, DataDigest);

impl World<'_> {
    /// Records the current time and data. Then writes further keys, which a restore to that time
    /// must remove.
    fn moment(&self, later: &str) -> Result<Moment> {
        let (held, now) = (self.held()?, Timestamp::now());
        self.fill(later)?;
        Ok((now, held))
    }

    fn goes_back_to(&self, name: &str, (time, held): Moment) -> Result<()> {
        let begun = Timestamp::now();
        let spec = json!({"cluster": "ring", "from": {"time": time.to_string()}});
        self.completes("DynomiteRestore", name, &spec)?;
        ensure!(self.held()? == held, "{name} brought something else");
        wait_for_window(&self.ring, begun)
    }

    /// Kills all processes of the ring under load, and checks that the ring recovers. The
    /// replacement pods run the same image.
    fn outlives_a_crash(&self, name: &str) -> Result<()> {
        let (pods, load) = (self.ring.pod_uids()?, Load::new_keys(&self.ring, name, 2)?);
        let line = format!("EXISTS {name}:1:250\n");
        wait_for("the load to write", COMPLETION_TIMEOUT, || {
            let count = data::ask_engine(self.cluster, &self.ring, "ring-dc1-a-0", &line)?;
            Ok(holds(count.trim() == "1", count))
        })?;
        harm::signal_all(pods.values(), "KILL")?;
        let (own, namespace) = ("app.kubernetes.io/instance=ring", self.ring.namespace());
        self.cluster
            .kubectl(&["delete", "pod", "-l", own, "-n", namespace, "--now"])?;
        renewed(&self.ring, &pods)?;
        wait_durable(&self.ring)?;
        no_write_is_lost(load)
    }
}

#[test]
fn both_releases_replay_one_log_and_keep_every_write_on_disk() -> Result<()> {
    let cluster = TestCluster::from_env()?;
    Operator::earlier(&cluster)?;
    let namespace = Namespace::create(&cluster, "e2e-earlier-archive")?;
    let _storage = ObjectStorage::start(&cluster, &namespace)?;
    let mut manifest = manifest()?;
    manifest["spec"]["consistency"] =
        json!({"read": "DC_QUORUM", "write": "DC_QUORUM", "durability": "Disk"});
    manifest["spec"]["backup"]["log"] = json!({"intervalSeconds": 2});
    let world = World {
        cluster: &cluster,
        ring: TestRing::manifest(&cluster, &namespace, &manifest.to_string())?,
    };
    let ring = &world.ring;
    ring.wait_ready()?;
    wait_durable(ring)?;
    wait_for_window(ring, Timestamp::MIN)?;
    world.fill("first")?;
    let before_upgrade = world.moment("second")?;

    println!("the upgrade");
    let load = Load::new_keys(ring, "upgraded", 2)?;
    Operator::ensure(&cluster)?;
    ring.wait_status(&["UpgradeAwaitsApproval"], COMPLETION_TIMEOUT)?;
    ring.wait_settled(PODS, COMPLETION_TIMEOUT)?;
    approve(ring, "DYNOMITE_E2E_OPERATOR_IMAGE")?;
    wait_durable(ring)?;
    no_write_is_lost(load)?;
    let after_upgrade = world.moment("third")?;
    world.outlives_a_crash("crashed")?;
    world.goes_back_to("log-of-both", after_upgrade)?;
    world.goes_back_to("earlier-log", before_upgrade)?;
    world.fill("fourth")?;

    println!("back to the earlier release");
    let load = Load::new_keys(ring, "back", 2)?;
    Operator::earlier(&cluster)?;
    approve(ring, "DYNOMITE_E2E_EARLIER_IMAGE")?;
    runs_earlier_image(ring)?;
    wait_durable(ring)?;
    no_write_is_lost(load)?;
    let after_return = world.moment("fifth")?;
    world.goes_back_to("later-base", after_return)?;

    namespace.delete(COMPLETION_TIMEOUT)?;
    Operator::ensure(&cluster).map(drop)
}
