//! Tests that the operator does not delete a healthy pod if its replacement would fail to start.
//! Also tests that the operator keeps the fields that other tools write into the ring's objects.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::{Namespace, TestCluster, TestRing, holds, prepare, wait_for};
use serde_json::{Value, json};

/// The time limit for the operator to notice and report a change.
const REPORT_TIMEOUT: Duration = Duration::from_mins(1);
/// The time limit for replacing or resizing one pod.
const CHANGE_TIMEOUT: Duration = Duration::from_mins(3);
/// The only pod of the test's ring. Deleting it takes the whole ring down.
const POD: &str = "ring-dc1-a-0";

/// A ring of one rack and one node. Its store has a limit and no request.
fn manifest() -> String {
    json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
        "metadata": {"name": "ring"},
        "spec": {
            "datacenter": "dc1", "nodesPerRack": 1,
            "racks": [{"name": "dc1-a", "zone": "zone-a"}],
            "storage": {"size": "1Gi"},
            "store": {"resources": {"limits": {"memory": "160Mi"}}},
        },
    })
    .to_string()
}

struct World {
    cluster: TestCluster,
    namespace: Namespace,
}

impl World {
    fn new(name: &str) -> Result<Self> {
        let (cluster, namespace) = prepare(name)?;
        Ok(Self { cluster, namespace })
    }

    fn ring(&self) -> Result<TestRing<'_>> {
        let ring = TestRing::manifest(&self.cluster, &self.namespace, &manifest())?;
        ring.wait_settled(1, CHANGE_TIMEOUT)?;
        Ok(ring)
    }

    fn kubectl(&self, args: &[&str]) -> Result<String> {
        self.namespace.kubectl(args)
    }

    fn read(&self, path: &str) -> Result<Value> {
        let namespace = &self.namespace.name;
        self.cluster
            .read(&format!("/api/v1/namespaces/{namespace}/{path}"))
    }

    fn apply(&self, object: &Value) -> Result<()> {
        self.cluster
            .apply(&self.namespace.name, &object.to_string())?;
        if object["kind"] == "ResourceQuota" {
            let name = object["metadata"]["name"].as_str().context("a name")?;
            self.namespace.wait_quota(name)?;
        }
        Ok(())
    }

    /// Waits until an Event with this reason contains these texts.
    fn wait_event(&self, reason: &str, words: &[&str]) -> Result<()> {
        wait_for(&format!("an Event {reason}"), REPORT_TIMEOUT, || {
            let said = self
                .read(&format!("events?fieldSelector=reason%3D{reason}"))?
                .to_string();
            let told = words.iter().all(|word| said.contains(word));
            Ok(if told { Ok(()) } else { Err(said) })
        })
    }
}

/// Waits until `status.plan` of the ring contains these texts.
fn wait_told(ring: &TestRing<'_>, words: &[&str]) -> Result<()> {
    wait_for(
        &format!("the ring to say {words:?}"),
        REPORT_TIMEOUT,
        || {
            let plan = ring.get()?["status"]["plan"].to_string();
            let told = words.iter().all(|word| plan.contains(word));
            Ok(if told { Ok(()) } else { Err(plan) })
        },
    )
    .map_err(|error| error.context(ring.describe()))
}

/// Waits until the ring's only pod has been replaced.
fn wait_replaced(ring: &TestRing<'_>, before: &BTreeMap<String, String>, what: &str) -> Result<()> {
    wait_for(what, CHANGE_TIMEOUT, || {
        let now = ring.pod_uids()?;
        Ok(holds(now != *before && now.len() == 1, format!("{now:?}")))
    })
    .map_err(|error| error.context(ring.describe()))
}

/// A user's mistake to test. `there` is an object to create first, if any. `change` is the faulty
/// change of the spec, and `words` are texts that the operator's message must contain.
struct Slip {
    there: Option<Value>,
    change: Value,
    words: &'static [&'static str],
}

fn slips() -> Vec<Slip> {
    let memory = |resources: Value| json!({"store": {"resources": resources}});
    let range = |limits: Value| {
        Some(
            json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "slip"},
            "spec": {"limits": [limits]}}),
        )
    };
    let quota = |hard: Value| {
        Some(
            json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "slip"},
            "spec": {"hard": hard}}),
        )
    };
    let slip = |there, change, words| Slip {
        there,
        change,
        words,
    };
    vec![
        slip(
            range(json!({"type": "Container", "max": {"memory": "1Gi"}})),
            memory(json!({"limits": {"memory": "2Gi"}})),
            &["maximum memory usage", "spec.store.resources.limits.memory"],
        ),
        slip(
            range(json!({"type": "Container", "default": {"memory": "100Mi"}})),
            memory(json!({"limits": null, "requests": {"memory": "128Mi"}})),
            &["memory limit of 100Mi", "Set spec.store.resources.limits"],
        ),
        slip(
            quota(json!({"requests.memory": "1Gi", "pods": "1"})),
            memory(json!({"limits": {"memory": "2Gi"}})),
            &["ResourceQuota slip allows requests.memory of 1Gi"],
        ),
        slip(
            None,
            json!({"pod": {"priorityClassName": "no-such"}}),
            &["no-such", "spec.pod.priorityClassName"],
        ),
        slip(
            None,
            json!({"racks": [{"name": "dc1-a", "zone": "zone-aa"}]}),
            &[
                "zone zone-aa has no Kubernetes nodes",
                "zones with nodes: zone-a",
            ],
        ),
        slip(
            None,
            json!({"racks": [{"name": "dc1-a", "zone": "zone-b"}]}),
            &["its volume can be used only where it is"],
        ),
        slip(
            None,
            memory(json!({"requests": {"memory": "4Ti"}, "limits": {"memory": "4Ti"}})),
            &["no Kubernetes node", "Ask for less memory"],
        ),
        slip(
            None,
            json!({"backup": {"stores": [{"name": "nas", "local": {"claimName": "no-such"}}]}}),
            &["volume claim no-such does not exist"],
        ),
        slip(
            Some(
                json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "slip"},
                "spec": {"storageClassName": "no-such", "accessModes": ["ReadWriteMany"],
                    "resources": {"requests": {"storage": "1Gi"}}}}),
            ),
            json!({"backup": {"stores": [{"name": "nas", "local": {"claimName": "slip"}}]}}),
            &["volume claim slip gets no volume", "no-such"],
        ),
    ]
}

#[test]
fn a_healthy_pod_stays_while_no_other_can_come() -> Result<()> {
    let world = World::new("e2e-successors")?;
    let ring = world.ring()?;
    let mut before = ring.pod_uids()?;
    let declared = ring.get()?["spec"].clone();
    for slip in slips() {
        println!("{}", slip.change);
        if let Some(there) = &slip.there {
            world.apply(there)?;
        }
        ring.patch(&json!({"spec": slip.change}))?;
        wait_told(&ring, slip.words)?;
        assert_eq!(ring.pod_uids()?, before, "{}", slip.change);
        assert_eq!(ring.endpoints("ring")?, [POD], "{}", slip.change);
        if slip.change["pod"].is_object() {
            // Delete the pod, as a drain would. It must come back without the rejected change.
            world.kubectl(&["delete", "pod", POD])?;
            wait_replaced(&ring, &before, "the deleted pod to come back")?;
            ring.wait_endpoint(POD, true, CHANGE_TIMEOUT)?;
            wait_told(&ring, slip.words)?;
            before = ring.pod_uids()?;
        }
        if let Some(there) = &slip.there {
            let kind = there["kind"].as_str().context("a kind")?;
            world.kubectl(&["delete", kind, "slip"])?;
        }
        // Revert the faulty change. The ring must become healthy again, with the same pod.
        let back = json!([{"op": "replace", "path": "/spec", "value": declared}]).to_string();
        world.kubectl(&["patch", "dyn", "ring", "--type=json", "-p", &back])?;
        ring.wait_settled(1, CHANGE_TIMEOUT)?;
        assert_eq!(ring.pod_uids()?, before, "{}", slip.change);
    }
    // A quota that allows only the existing pod must not block a change, because the new pod
    // replaces the old one.
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "full"},
        "spec": {"hard": {"pods": "1"}}});
    world.apply(&quota)?;
    ring.patch(&json!({"spec": {"pod": {"labels": {"example.com/team": "blue"}}}}))?;
    wait_replaced(&ring, &before, "another pod")?;
    world.kubectl(&["delete", "quota", "full"])?;
    ring.wait_settled(1, CHANGE_TIMEOUT)
}

#[test]
fn writes_of_other_tools_are_kept() -> Result<()> {
    let world = World::new("e2e-others")?;
    // Create a `LimitRange`, so that Kubernetes adds default resources to every container in the
    // namespace that does not set its own.
    world.apply(&json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "defaults"},
        "spec": {"limits": [{"type": "Container",
            "default": {"cpu": "1", "memory": "300Mi"}, "defaultRequest": {"cpu": "20m", "memory": "40Mi"}}]}}))?;
    let ring = world.ring()?;
    let before = ring.pod_uids()?;
    world.kubectl(&[
        "debug",
        POD,
        "--image=busybox",
        "--container=debugger",
        "--profile=restricted",
    ])?;
    for amount in ["200Mi", "180Mi"] {
        ring.patch(&json!({"spec": {"store": {"resources": {"limits": {"memory": amount}}}}}))?;
        wait_for("the pod to have the memory", CHANGE_TIMEOUT, || {
            let pod = world.read(&format!("pods/{POD}"))?;
            let has = &pod["spec"]["containers"][0]["resources"];
            let is_set = has["limits"]["memory"] == amount && has["requests"]["memory"] == amount;
            Ok(holds(is_set, has))
        })
        .map_err(|error| error.context(ring.describe()))?;
        ring.wait_settled(1, CHANGE_TIMEOUT)?;
        assert_eq!(ring.pod_uids()?, before, "in place, to {amount}");
    }
    world.kubectl(&["scale", "statefulset", "ring-dc1-a", "--replicas=2"])?;
    world.wait_event(
        "ChangeTakenBack",
        &["spec.nodesPerRack", "data-ring-dc1-a-1"],
    )?;
    world.kubectl(&["set", "image", "statefulset/ring-dc1-a", "store=valkey:9"])?;
    world.wait_event("ChangeTakenBack", &["valkey:9", "spec.store.image"])?;
    ring.wait_settled(1, CHANGE_TIMEOUT)?;
    assert_eq!(ring.pod_uids()?, before, "manual edits change no pod");
    world.kubectl(&["rollout", "restart", "statefulset/ring-dc1-a"])?;
    wait_replaced(&ring, &before, "the restart that was asked for")?;
    ring.wait_settled(1, CHANGE_TIMEOUT)
}

#[test]
fn a_size_that_was_mistyped_is_taken_back_and_a_local_store_reaches_the_pods() -> Result<()> {
    let world = World::new("e2e-taken-back")?;
    let ring = world.ring()?;
    world.apply(
        &json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "disk"},
        "spec": {"hard": {"requests.storage": "10Gi"}}}),
    )?;
    let size = |size: &str| ring.patch(&json!({"spec": {"storage": {"size": size}}}));
    size("1000Ti")?;
    wait_told(&ring, &["exceeded quota"])?;
    size("1Gi")?;
    ring.wait_settled(1, CHANGE_TIMEOUT)?;
    ensure!(size("1Mi").is_err(), "a volume never shrinks");
    let before = ring.pod_uids()?;
    world.apply(
        &json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "bk"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}),
    )?;
    ring.patch(
        &json!({"spec": {"backup": {"stores": [{"name": "l", "local": {"claimName": "bk"}}]}}}),
    )?;
    wait_for("the pod to have the volume", CHANGE_TIMEOUT, || {
        let volumes = world.read(&format!("pods/{POD}"))?["spec"]["volumes"].to_string();
        let now = ring.pod_uids()?;
        Ok(holds(volumes.contains("\"bk\"") && now != before, volumes))
    })
    .map_err(|error| error.context(ring.describe()))?;
    ring.wait_settled(1, CHANGE_TIMEOUT)
}
