//! Tests that rings of 0.6 get the safe defaults by the upgrade guide without harm to their clients,
//! and that they and a new ring can go back.

use std::fs;

use anyhow::{Result, ensure};
use dynomite_e2e::{Load, Namespace, Operator, TestCluster, TestRing, holds, wait_for};
use serde_json::{Value, json};

use super::{
    COMPLETION_TIMEOUT, PODS, apply_printed_patch, approve, prepare_downgrade, runs_earlier_image,
};
use crate::durability::wait_durable;

fn manifest(name: &str, mut spec: Value) -> String {
    spec["nodesPerRack"] = json!(1);
    spec["racks"] =
        json!(["a", "b", "c"].map(|it| json!({"name": it, "zone": format!("zone-{it}")})));
    json!({"apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster", "metadata": {"name": name}, "spec": spec}).to_string()
}

/// Runs `work` under clients that never read the ring's Secret again, and that get no error reply.
fn under_load(rings: &[&TestRing<'_>], work: impl FnOnce() -> Result<()>) -> Result<()> {
    let mut loads = Vec::new();
    for ring in rings {
        let path = format!("{}/{}-app.json", env!("CARGO_TARGET_TMPDIR"), ring.name);
        let secret = ring.secret(&format!("{}-app", ring.name))?;
        fs::write(&path, json!(secret).to_string())?;
        let arguments = ["follow", &path, "upgrade", "--reconnects"];
        loads.push((
            &ring.name,
            Load::start_program("dynomite-caller", &arguments)?,
        ));
    }
    work()?;
    for (name, load) in loads {
        let tally = load.stop()?;
        println!("{name}: {tally:?}");
        ensure!(
            tally.failed == 0 && tally.acknowledged > 200,
            "{name}: {tally:?}"
        );
    }
    Ok(())
}

/// Waits for these settings: the levels, the durability, the password, and TLS for clients and peers.
fn wait_settings(ring: &TestRing<'_>, expected: &str) -> Result<()> {
    wait_for(
        &format!("{} to have {expected}", ring.name),
        COMPLETION_TIMEOUT,
        || {
            let ring = ring.get()?;
            let reported = &ring["status"]["effective"];
            let levels = if reported.is_null() {
                &ring["spec"]["consistency"]
            } else {
                reported
            };
            let access = &ring["status"]["access"];
            let values = [
                &levels["read"],
                &levels["write"],
                &levels["durability"],
                &access["passwordRequired"],
                &access["clientTls"],
                &access["peerTls"],
            ];
            let found = values.map(Value::to_string).join(" ").replace('"', "");
            Ok(holds(found == expected, found))
        },
    )
}

const OPEN: &str = "DC_QUORUM DC_QUORUM Disk false disabled required";
const CLOSED: &str = "DC_QUORUM DC_QUORUM Disk true required required";

#[test]
fn rings_get_the_safe_defaults_under_load_and_go_back() -> Result<()> {
    let cluster = TestCluster::from_env()?;
    Operator::earlier(&cluster)?;
    let namespace = Namespace::create(&cluster, "e2e-earlier-defaults")?;
    let create = |name, spec| TestRing::as_written(&cluster, &namespace, &manifest(name, spec));
    let open = create("open", json!({}))?;
    // The ring in the README of 0.6.
    let readme = create(
        "readme",
        json!({
            "consistency": {"read": "DC_QUORUM", "write": "DC_QUORUM"}, "access": {}, "tls": {},
            "store": {"image": "docker.io/valkey/valkey:8.1", "resources": {"limits": {"memory": "256Mi"}}},
        }),
    )?;
    for ring in [&open, &readme] {
        ring.wait_ready()?;
        ring.wait_settled(PODS, COMPLETION_TIMEOUT)?;
    }

    under_load(&[&open, &readme], || {
        let pods = [open.pod_uids()?, readme.pod_uids()?];
        Operator::ensure(&cluster)?;
        open.wait_status(
            &["UpgradeAwaitsApproval", "peers need TLS"],
            COMPLETION_TIMEOUT,
        )?;
        readme.wait_status(
            &["UpgradeAwaitsApproval", "becomes Disk"],
            COMPLETION_TIMEOUT,
        )?;
        wait_settings(&open, "DC_ONE DC_ONE Memory null null null")?;
        wait_settings(&readme, "DC_QUORUM DC_QUORUM Memory true required required")?;
        ensure!([open.pod_uids()?, readme.pod_uids()?] == pods);

        for ring in [&open, &readme] {
            approve(ring, "DYNOMITE_E2E_OPERATOR_IMAGE")?;
        }
        wait_settings(&open, "DC_ONE DC_ONE Memory false disabled required")?;
        for (ring, settings) in [(&open, OPEN), (&readme, CLOSED)] {
            apply_printed_patch(ring, "")?;
            wait_settings(ring, settings)?;
            wait_durable(ring)?;
        }
        Ok(())
    })?;

    let new = create("new", json!({}))?;
    new.wait_ready()?;
    new.wait_settled(PODS, COMPLETION_TIMEOUT)?;
    let rings = [&open, &readme, &new];
    under_load(&rings, || {
        rings.into_iter().try_for_each(prepare_downgrade)?;
        Operator::earlier(&cluster)?;
        for (ring, settings) in rings.into_iter().zip([OPEN, CLOSED, CLOSED]) {
            approve(ring, "DYNOMITE_E2E_EARLIER_IMAGE")?;
            runs_earlier_image(ring)?;
            wait_settings(ring, settings)?;
            wait_durable(ring)?;
            let losses = &ring.get()?["status"]["lostWrites"];
            ensure!(losses.is_null(), "{}: {losses}", ring.name);
        }
        Ok(())
    })?;
    namespace.delete(COMPLETION_TIMEOUT)?;
    Operator::ensure(&cluster).map(drop)
}
