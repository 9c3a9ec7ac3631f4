//! Tests that a ring can switch to `durability: Disk` while it serves, and that it recovers by
//! itself after all pods are killed.
//!
//! Killing a process keeps the page cache, so this test covers the switch and the recovery, but not
//! the fsyncs.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_api::crd::ConditionType;
use dynomite_e2e::data::in_sync;
use dynomite_e2e::{Load, TestRing, harm, holds, prepare, wait_for};
use serde_json::json;

use crate::order::{manifest, under_load, wait_whole};

const WAIT_TIMEOUT: Duration = Duration::from_mins(2);
const RACKS: [&str; 3] = ["a", "b", "c"];

pub(crate) fn wait_durable(ring: &TestRing<'_>) -> Result<()> {
    wait_for("the ring to be durable", WAIT_TIMEOUT, || {
        let durable = ring.condition(ConditionType::Durable.name())?;
        Ok(holds(durable.0 == "True", format!("{durable:?}")))
    })
    .with_context(|| ring.describe())
}

fn wait_new_keys(ring: &TestRing<'_>) -> Result<()> {
    let mut first = None;
    wait_for("the load to write new keys", WAIT_TIMEOUT, || {
        let keys: u64 = ring.redis_cli("ring-a-0", &["DBSIZE"])?.parse()?;
        Ok(holds(keys >= *first.get_or_insert(keys) + 50, keys))
    })
    .with_context(|| ring.describe())
}

#[test]
fn a_ring_switches_to_disk_and_keeps_every_write_when_all_pods_are_killed() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-durability")?;
    let mut manifest = manifest(&RACKS, "DC_QUORUM", "One");
    // Use quorum reads. A `DC_ONE` read at a follower that is still catching up would make the last
    // writes look lost.
    manifest["spec"]["consistency"]["read"] = json!("DC_QUORUM");
    let ring = TestRing::manifest(&cluster, &namespace, &manifest.to_string())?;
    ring.wait_ready()?;
    wait_whole(&cluster, &ring, RACKS.len())?;
    let (pods, restarts) = (ring.pod_uids()?, ring.restarts()?);

    let load = Load::new_keys(&ring, "kept", 2)?;
    wait_new_keys(&ring)?;
    under_load(&ring, "switch", || {
        ring.patch(&json!({"spec": {"consistency": {"durability": "Disk"}}}))?;
        wait_durable(&ring)?;
        wait_whole(&cluster, &ring, RACKS.len())?;
        wait_new_keys(&ring)
    })?;
    assert_eq!(ring.pod_uids()?, pods, "no pod was replaced");
    assert_eq!(ring.restarts()?, restarts, "no container was restarted");

    // Send SIGKILL first, because even a forced deletion begins with SIGTERM, on which a node would
    // stop cleanly.
    harm::signal_all(pods.values(), "KILL")?;
    namespace.kubectl(&["delete", "pod", "--all", "--force", "--grace-period=0"])?;
    ring.wait_replaced(&pods, WAIT_TIMEOUT)?;
    wait_whole(&cluster, &ring, RACKS.len())?;
    wait_durable(&ring)?;
    wait_new_keys(&ring)?;

    let wrote = load.stop()?;
    ensure!(wrote.right > 0 && wrote.lost == 0, "{wrote:?}");
    in_sync(&ring)?;
    let asked = ring.events("Stalled")?;
    ensure!(asked.is_empty(), "a person was asked: {asked:?}");
    Ok(())
}
