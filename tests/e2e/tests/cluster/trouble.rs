//! Tests that a ring reaches the same final state whatever faults hit the operator. The operator is
//! killed after each write, or its requests fail, or two operators have stale views.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_api::annotations::ANNOTATION_SHAPE;
use dynomite_e2e::cluster::variable;
use dynomite_e2e::load::sibling;
use dynomite_e2e::trouble::Trouble;
use dynomite_e2e::{Load, Namespace, Operator, TestCluster, TestRing, holds, wait_for};
use serde_json::{Value, json};

/// The time limit for a ring to become Ready, or to finish a rolling restart, in spite of the
/// faults.
const COMPLETION_TIMEOUT: Duration = Duration::from_mins(5);

/// A small ring that has every kind of child object.
const RING: &str = r"
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata: {name: troubled}
spec:
  nodesPerRack: 1
  racks: [{name: dc1-a, zone: zone-a}, {name: dc1-b, zone: zone-b}, {name: dc1-c, zone: zone-c}]
  storage: {size: 1Gi}
";

/// Starts an operator of this build for one namespace, behind the proxy that injects faults.
fn troubled_operator(cluster: &TestCluster, namespace: &str, kind: &str) -> Result<Load> {
    let endpoints = cluster.json(&["get", "endpointslices", "kubernetes", "-n", "default"])?;
    let address = endpoints["endpoints"][0]["addresses"][0].as_str();
    let port = endpoints["ports"][0]["port"].as_u64();
    let server = format!(
        "https://{}:{}",
        address.context("the API server has an address")?,
        port.context("the API server has a port")?
    );
    let operator = sibling("dynomite-operator")?;
    let kubeconfig = cluster.kubeconfig().display().to_string();
    Load::start_program(
        "troubled-operator",
        &[
            "--trouble",
            kind,
            "--server",
            &server,
            "--kubectl",
            &variable("DYNOMITE_E2E_KUBECTL")?,
            "--kubeconfig",
            &kubeconfig,
            "--operator",
            &operator.display().to_string(),
            "--image",
            &variable("DYNOMITE_E2E_OPERATOR_IMAGE")?,
            "--namespace",
            namespace,
        ],
    )
}

/// A ring's objects, without the fields that differ between rings.
fn objects(ring: &TestRing, cluster: &TestCluster) -> Result<BTreeMap<String, Value>> {
    const KINDS: &str =
        "statefulsets,services,poddisruptionbudgets,configmaps,secrets,persistentvolumeclaims";
    let list = cluster.json(&["get", KINDS, "-n", ring.namespace()])?;
    let mut found = BTreeMap::new();
    for object in list["items"].as_array().cloned().unwrap_or_default() {
        let kind = object["kind"].as_str().unwrap_or_default();
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        if name == "kube-root-ca.crt" {
            continue;
        }
        let what = match kind {
            "StatefulSet" => {
                let mut spec = object["spec"].clone();
                let annotations = &mut spec["template"]["metadata"]["annotations"];
                // Remove the template's digest, which differs between rings because the template
                // includes the ring's identity.
                if let Some(annotations) = annotations.as_object_mut() {
                    annotations.remove(ANNOTATION_SHAPE);
                }
                let own = format!("{}/", ring.namespace());
                serde_json::from_str(&spec.to_string().replace(&own, ""))?
            }
            "PodDisruptionBudget" => object["spec"].clone(),
            "Service" => json!({
                "selector": object["spec"]["selector"],
                "ports": object["spec"]["ports"],
                "distribution": object["spec"]["trafficDistribution"],
            }),
            "ConfigMap" => {
                let uid = ring.get()?["metadata"]["uid"].to_string();
                json!(
                    object["data"]
                        .to_string()
                        .replace(uid.trim_matches('"'), "")
                )
            }
            // Secrets and volume claims differ between rings, so compare only their labels.
            _ => object["metadata"]["labels"].clone(),
        };
        found.insert(format!("{kind} {name}"), what);
    }
    Ok(found)
}

/// The UIDs of a ring's volume claims.
fn volumes(ring: &TestRing, cluster: &TestCluster) -> Result<Vec<Value>> {
    let list = cluster.json(&["get", "persistentvolumeclaims", "-n", ring.namespace()])?;
    let claims = list["items"].as_array().cloned().unwrap_or_default();
    let uid = |claim: Value| claim["metadata"]["uid"].clone();
    Ok(claims.into_iter().map(uid).collect())
}

/// Creates a ring, applies a change that needs a rolling restart, and returns the ring's final
/// objects.
fn life(cluster: &TestCluster, namespace: &Namespace) -> Result<BTreeMap<String, Value>> {
    let ring = TestRing::manifest(cluster, namespace, RING)?;
    wait_for("the ring to be Ready", COMPLETION_TIMEOUT, || {
        let (status, _, message) = ring.condition("Ready")?;
        Ok(holds(status == "True", message))
    })
    .map_err(|error| error.context(ring.describe()))?;
    let (before, volumes_before) = (ring.pod_uids()?, volumes(&ring, cluster)?);
    ring.patch(&json!({"spec": {"dynomite": {"settings": {"mbuf_size": "32768"}}}}))?;
    wait_for(
        "the change to be rolled through",
        COMPLETION_TIMEOUT,
        || {
            let now = ring.pod_uids()?;
            let old = now
                .iter()
                .filter(|(name, uid)| before.get(*name) == Some(*uid));
            let old = old.count();
            let (ready, _, message) = ring.condition("Ready")?;
            let (reconciling, _, _) = ring.condition("Reconciling")?;
            let done = old == 0 && now.len() == 3 && ready == "True" && reconciling == "False";
            Ok(holds(done, format!("{old} old pods; {message}")))
        },
    )
    .map_err(|error| error.context(ring.describe()))?;
    let rolled = ring.pod_uids()?;
    let objects = objects(&ring, cluster)?;
    ensure!(ring.pod_uids()? == rolled, "pods went on being replaced");
    ensure!(
        volumes(&ring, cluster)? == volumes_before,
        "a volume was recreated"
    );
    Ok(objects)
}

#[test]
fn trouble_with_the_api_server_changes_nothing_in_the_end() -> Result<()> {
    let cluster = TestCluster::from_env()?;
    let operator = Operator::ensure(&cluster)?;
    operator.scale(0)?;
    let outcome = compare(&cluster);
    operator.scale(1)?;
    outcome
}

fn compare(cluster: &TestCluster) -> Result<()> {
    // Run the four cases in parallel, each in its own namespace.
    let [calm, killed, stormed, lagging] = thread::scope(|scope| {
        ["calm", "kill", "storm", "lag"]
            .map(|kind| scope.spawn(move || troubled_life(cluster, kind)))
            .map(|life| life.join().expect("a life does not panic"))
    });
    let (expected, calm) = calm?;
    ensure!(calm.troubled == 0 && calm.lives == 0, "{calm:?}");
    let (killed, stormed, lagging) = (killed?, stormed?, lagging?);
    for (kind, life) in [("kill", &killed), ("storm", &stormed), ("lag", &lagging)] {
        let (ended, trouble) = life;
        for (name, value) in &expected {
            ensure!(
                ended.get(name) == Some(value),
                "{kind}: {name} is {:?}, without trouble {value}",
                ended.get(name)
            );
        }
        ensure!(ended.len() == expected.len(), "{kind}: {:?}", ended.keys());
        ensure!(
            trouble.troubled > 10,
            "there was hardly any trouble: {trouble:?}"
        );
        ensure!(trouble.astray.is_empty(), "{kind}: {trouble:?}");
    }
    let ((_, killed), (_, lagging)) = (killed, lagging);
    ensure!(killed.older_lists > 0, "no older ring was seen: {killed:?}");
    ensure!(
        lagging.older_lists > 0 && lagging.lost_events > 0 && lagging.takeovers == 1,
        "the views did not lag, or nobody took over: {lagging:?}"
    );
    Ok(())
}

fn troubled_life(cluster: &TestCluster, kind: &str) -> Result<(BTreeMap<String, Value>, Trouble)> {
    let namespace = Namespace::create(cluster, &format!("e2e-{kind}"))?;
    let operator = troubled_operator(cluster, &namespace.name, kind)?;
    let ended = life(cluster, &namespace);
    let trouble: Trouble = serde_json::from_slice(&operator.end()?)?;
    println!("{kind}: {trouble:?}");
    let ended = ended.with_context(|| format!("{kind}: {trouble:?}"))?;
    namespace.delete(Duration::from_mins(2))?;
    Ok((ended, trouble))
}
