//! Tests that backup verification and point-in-time recovery work in a namespace whose network
//! policies deny all traffic by default.

use anyhow::{Result, ensure};
use dynomite_e2e::data::ask_engine;
use dynomite_e2e::{
    Namespace, ObjectStorage, Operator, TestCluster, TestRing, harm, holds, wait_for,
};
use jiff::Timestamp;
use serde_json::json;

use crate::plugin::programs::Plugin;
use crate::snapshots::{COMPLETION_TIMEOUT, stores};

const NAMESPACE: &str = "e2e-denied";

#[test]
fn a_ring_verifies_rehearses_and_goes_back_behind_policies() -> Result<()> {
    harm::cluster(&["policies", "on"])?;
    let outcome = go_back();
    harm::cluster(&["policies", "off"])?;
    outcome
}

fn go_back() -> Result<()> {
    let cluster = TestCluster::from_env()?;
    let _operator = Operator::ensure(&cluster)?;
    let namespace = Namespace::create(&cluster, NAMESPACE)?;
    let _storage = ObjectStorage::start(&cluster, &namespace)?;
    let bucket = json!({"to": [{"podSelector": {}}], "ports": [{"port": 8333}]});
    let policy = |name: &str, spec| {
        let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name}, "spec": spec});
        cluster.apply(NAMESPACE, &policy.to_string())
    };
    policy(
        "deny",
        json!({"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}),
    )?;
    policy(
        "bucket",
        json!({"podSelector": {}, "ingress": [{"ports": [{"port": 8333}]}]}),
    )?;

    let racks = ["a", "b", "c"].map(|it| json!({"name": it, "zone": format!("zone-{it}")}));
    let spec = json!({
        "racks": racks, "nodesPerRack": 1, "storage": {"size": "64Mi", "retention": "Delete"},
        "networkPolicy": {"egress": [bucket]},
        "backup": {"stores": stores(), "log": {}, "verify": {}},
    });
    let ring = json!({"apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster", "metadata": {"name": "ring"}, "spec": spec});
    let ring = TestRing::manifest(&cluster, &namespace, &ring.to_string())?;
    wait_for(
        "a verification and a rehearsal",
        2 * COMPLETION_TIMEOUT,
        || {
            let backup = &ring.get()?["status"]["backup"];
            let is_done =
                backup["lastVerifiedAt"].is_string() && backup["lastReplayedAt"].is_string();
            Ok(holds(is_done, backup))
        },
    )?;

    ring.patch(&json!({"spec": {"backup": {"scratchVolume": {}}}}))?;
    let ask = |text| ask_engine(&cluster, &ring, "ring-a-0", text);
    ask("SET key then\n")?;
    let then = Timestamp::now();
    ask("SET key later\n")?;
    let said = Plugin(NAMESPACE).run(&format!("restore --time {then} --yes"))?;
    ring.wait_ready()?;
    ensure!(ask("GET key\n")?.trim() == "then", "{said}");
    Ok(())
}
