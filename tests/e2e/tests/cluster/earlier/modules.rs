//! Tests that a ring with a Redis module is upgraded and rolled back. Modules need release 0.5 or
//! later.

use anyhow::{Result, ensure};
use dynomite_e2e::{Namespace, Operator, TestCluster, TestRing, data, holds, wait_for};
use serde_json::json;

use super::{COMPLETION_TIMEOUT, PODS, World, approve, runs_earlier_image};
use crate::order::{manifest, under_load, wait_whole};

impl World<'_> {
    /// Writes the document `name`. Then checks that every store has the documents `all`.
    fn adds_document(&self, name: &str, all: &[&str]) -> Result<()> {
        wait_whole(self.cluster, &self.ring, PODS)?;
        let request = format!("JSON.SET {name} $ {name}-value\n");
        let answer = data::ask_engine(self.cluster, &self.ring, "ring-a-0", &request)?;
        ensure!(answer.trim() == "OK", "{name}: {answer}");
        for pod in self.ring.pod_uids()?.keys() {
            for key in all {
                wait_for(&format!("{key} at {pod}"), COMPLETION_TIMEOUT, || {
                    let value = self.ring.redis_cli(pod, &["JSON.GET", key])?;
                    Ok(holds(value == format!("{key}-value"), value))
                })?;
            }
        }
        Ok(())
    }
}

#[test]
fn both_releases_keep_the_values_of_a_module() -> Result<()> {
    let cluster = TestCluster::from_env()?;
    Operator::earlier(&cluster)?;
    let namespace = Namespace::create(&cluster, "e2e-earlier-modules")?;
    let mut manifest = manifest(&["a", "b", "c"], "DC_QUORUM", "One");
    manifest["spec"]["store"]["image"] = json!("localhost/valkey:dev");
    manifest["spec"]["store"]["modules"] = json!([{"name": "JSON", "path": "/opt/test-module.so"}]);
    let world = World {
        cluster: &cluster,
        ring: TestRing::manifest(&cluster, &namespace, &manifest.to_string())?,
    };
    let ring = &world.ring;
    ring.wait_ready()?;
    world.adds_document("first", &["first"])?;

    println!("the upgrade");
    under_load(ring, "upgraded", || {
        Operator::ensure(&cluster)?;
        ring.wait_status(&["UpgradeAwaitsApproval"], COMPLETION_TIMEOUT)?;
        approve(ring, "DYNOMITE_E2E_OPERATOR_IMAGE")
    })?;
    world.adds_document("second", &["first", "second"])?;

    println!("back to the earlier release");
    under_load(ring, "back", || {
        Operator::earlier(&cluster)?;
        approve(ring, "DYNOMITE_E2E_EARLIER_IMAGE")
    })?;
    runs_earlier_image(ring)?;
    world.adds_document("third", &["first", "second", "third"])?;

    namespace.delete(COMPLETION_TIMEOUT)?;
    Operator::ensure(&cluster).map(drop)
}
