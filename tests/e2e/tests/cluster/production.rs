//! Tests the production example, while a log shipper container is added to its pods, crashes, and
//! is fixed.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::cluster::variable;
use dynomite_e2e::storage::{BUCKET, ENDPOINT, SECRET};
use dynomite_e2e::{Namespace, ObjectStorage, TestRing, data, holds, prepare, wait_for};
use serde_json::{Value, json};

const WAIT_TIMEOUT: Duration = Duration::from_mins(4);

/// The production example, with this cluster's bucket and smaller resources.
fn manifest() -> Result<String> {
    let path = variable("DYNOMITE_E2E_ROOT")? + "/deploy/examples/production.yaml";
    let mut ring: Value = serde_yaml::from_str(&fs::read_to_string(path)?)?;
    let spec = &mut ring["spec"];
    spec["store"]["resources"] = json!({"limits": {"memory": "256Mi"}});
    spec["dynomite"]["resources"] = json!({});
    spec["storage"]["size"] = json!("2Gi");
    let store = &mut spec["backup"]["stores"][0];
    store["credentialsSecret"] = json!(SECRET);
    store["s3"] = json!({"bucket": BUCKET, "endpoint": ENDPOINT, "pathStyle": true});
    Ok(ring.to_string())
}

/// A patch that adds a fake log shipper container. The test images have no shell, so the container
/// runs a Redis server instead. That server crashes if its configuration file is missing.
fn shipper(arguments: &[&str]) -> Result<Value> {
    let command = [
        &["redis-server"],
        arguments,
        &["--port", "2020", "--save", ""],
    ]
    .concat();
    Ok(json!({"spec": {"pod": {
        "containers": [{
            "name": "shipper", "image": variable("DYNOMITE_E2E_STORE_IMAGE")?, "command": command,
            "ports": [{"containerPort": 2020}], "resources": {"requests": {"cpu": "0.01"}},
            "volumeMounts": [{"name": "settings", "mountPath": "/settings"}],
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        }],
        "volumes": [{"name": "settings", "configMap": {"name": "shipper"}}],
        "volumeMounts": [{"name": "settings", "mountPath": "/settings", "readOnly": true}],
        "env": [{"name": "TZ", "value": "UTC"}],
        "securityContext": {"supplementalGroups": [4000]},
        "containerSecurityContext": {"runAsNonRoot": true, "privileged": false},
    }}}))
}

fn configure_shipper(namespace: &Namespace, text: &str) -> Result<()> {
    let patch = json!({"data": {"conf": text}}).to_string();
    namespace
        .kubectl(&["patch", "configmap", "shipper", "-p", &patch])
        .map(drop)
}

fn roll(ring: &TestRing<'_>, patch: &Value) -> Result<()> {
    let before = ring.pod_uids()?;
    ring.patch(patch)?;
    ring.wait_replaced(&before, WAIT_TIMEOUT)?;
    ring.wait_settled(3, WAIT_TIMEOUT)
}

#[test]
fn a_ring_with_a_shipper_rolls_backs_up_restores_and_outlasts_its_crashes() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-production")?;
    ObjectStorage::start(&cluster, &namespace)?;
    namespace.kubectl(&["create", "configmap", "shipper", "--from-literal=conf="])?;
    let ring = TestRing::as_written(&cluster, &namespace, &manifest()?)?;
    ring.wait_ready()?;
    let pod = ring.pod_uids()?.into_keys().next().context("a pod")?;
    let ask = |text: &str| {
        anyhow::Ok(
            data::ask_engine(&cluster, &ring, &pod, text)?
                .trim()
                .to_owned(),
        )
    };
    ask("SET k saved\n")?;
    roll(&ring, &shipper(&["/settings/conf"])?)?;

    let carry_out = |kind: &str, spec: Value, condition: &str| {
        let object = json!({"apiVersion": "dynomite.io/v1alpha1", "kind": kind, "metadata": {"name": "one"}, "spec": spec});
        cluster.apply(&namespace.name, &object.to_string())?;
        let (name, condition) = (format!("{kind}/one"), format!("--for={condition}"));
        let waited = namespace.kubectl(&["wait", &name, &condition, "--timeout=2m"]);
        waited.with_context(|| namespace.kubectl(&["describe", &name]).unwrap_or_default())
    };
    carry_out(
        "DynomiteBackup",
        json!({"cluster": ring.name, "verify": true}),
        "condition=Verified",
    )?;
    ask("SET k later\n")?;
    let restore = json!({"cluster": ring.name, "from": {"backup": "one"}});
    carry_out(
        "DynomiteRestore",
        restore,
        "jsonpath={.status.phase}=Completed",
    )?;
    ring.wait_settled(3, WAIT_TIMEOUT)?;
    ensure!(ask("GET k\n")? == "saved");

    let pods = ring.pod_uids()?;
    configure_shipper(&namespace, "nonsense")?;
    wait_for("all shippers to crash in a loop", WAIT_TIMEOUT, || {
        for pod in pods.keys() {
            let end = ["redis-cli", "-p", "2020", "SHUTDOWN"];
            // Ignore errors, because a log shipper that has already crashed refuses the connection.
            let _ = namespace.kubectl(&[&["exec", pod, "-c", "store", "--"], &end[..]].concat());
        }
        let racks = ring.get()?["status"]["racks"].take();
        let mut nodes = racks
            .as_array()
            .into_iter()
            .flatten()
            .map(|it| &it["nodes"][0]["message"]);
        let is_named = nodes.all(|it| it.to_string().contains("container shipper keeps crashing"));
        Ok(holds(is_named, racks))
    })?;
    ensure!(
        ask("INCR n\n")? == "1",
        "the replicas still have their quorum"
    );
    ensure!(ring.pod_uids()? == pods, "{}", ring.describe());
    roll(&ring, &shipper(&[])?)?;
    ensure!(ask("GET n\n")? == "1");
    namespace.delete(WAIT_TIMEOUT)
}
