//! Simulates the StatefulSet controller, the scheduler and the kubelets for the pods of
//! rings.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::{StreamExt, stream};
use http::{Method, Request};
use kube::Client;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::sidecars::Nodes;

/// The `controller-revision-hash` of all simulated pods.
const REVISION: &str = "played";
/// The limit on concurrent calls to the API server.
const AT_ONCE: usize = 16;

/// Simulates the pods of one namespace.
pub(crate) struct Player {
    client: Client,
    namespace: String,
    nodes: Nodes,
    unplaced: bool,
    addresses: AtomicU32,
}

impl Player {
    pub(crate) async fn new(namespace: &str, nodes: Nodes) -> Result<Self> {
        Ok(Self {
            client: Client::try_default().await?,
            namespace: namespace.to_owned(),
            nodes,
            unplaced: true,
            addresses: AtomicU32::new(0),
        })
    }

    /// Makes pods schedulable. Until this call, every pod stays `Pending`.
    pub(crate) fn make_room(&mut self) {
        self.unplaced = false;
    }

    async fn call(&self, method: Method, path: &str, body: Option<Value>) -> Result<Value> {
        let kind = if method == Method::PATCH {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        let body = body.map_or_else(Vec::new, |body| body.to_string().into_bytes());
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", kind)
            .body(body)?;
        self.client
            .request(request)
            .await
            .with_context(|| path.to_owned())
    }

    fn path(&self, group: &str, plural: &str) -> String {
        format!("/{group}/namespaces/{}/{plural}", self.namespace)
    }

    async fn list(&self, group: &str, plural: &str) -> Result<Vec<Value>> {
        let path = format!("{}?resourceVersion=0", self.path(group, plural));
        let mut list = self.call(Method::GET, &path, None).await?;
        Ok(match list["items"].take() {
            Value::Array(items) => items,
            _ => Vec::new(),
        })
    }

    /// Creates this number of rings.
    pub(crate) async fn make_rings(&self, rings: usize) -> Result<()> {
        let names = (0..rings).map(|ring| format!("r{ring}"));
        let made = stream::iter(names).map(|name| async move { self.make_ring(&name).await });
        let mut made = made.buffer_unordered(AT_ONCE);
        while let Some(ring) = made.next().await {
            ring?;
        }
        Ok(())
    }

    /// Creates a ring of three racks with two nodes each.
    pub(crate) async fn make_ring(&self, name: &str) -> Result<()> {
        let ring = json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
            "metadata": {"name": name},
            "spec": {
                "nodesPerRack": 2, "racks": [{"name": "a"}, {"name": "b"}, {"name": "c"}],
                "consistency": {"read": "DC_QUORUM", "write": "DC_QUORUM"},
                "storage": {"medium": "None"},
                // The fake sidecars enforce no access settings.
                "access": {"passwordRequired": false},
                "tls": {"clients": "disabled", "peers": "optional"},
            },
        });
        let path = self.path(CLUSTERS, "dynomiteclusters");
        self.call(Method::POST, &path, Some(ring)).await.map(drop)
    }

    /// Whether the operator has created the `StatefulSet` of every rack of a ring.
    pub(crate) async fn has_racks(&self, ring: &str) -> Result<bool> {
        let path = self.path("apis/apps/v1", "statefulsets");
        let path =
            format!("{path}?labelSelector=app.kubernetes.io%2Finstance%3D{ring}&resourceVersion=0");
        let list = self.call(Method::GET, &path, None).await?;
        Ok(list["items"]
            .as_array()
            .is_some_and(|racks| racks.len() == 3))
    }

    /// Simulates pods until every ring is `Ready`, or `Provisioning` while pods are unschedulable.
    pub(crate) async fn play_until_settled(&self, within: Duration) -> Result<()> {
        let begun = Instant::now();
        loop {
            let sets = self.list("apis/apps/v1", "statefulsets").await?;
            let pods = self.list("api/v1", "pods").await?;
            let pods: BTreeMap<&str, &Value> = pods
                .iter()
                .filter_map(|pod| Some((pod["metadata"]["name"].as_str()?, pod)))
                .collect();
            let work = sets.iter().map(|set| self.play(set, &pods));
            let mut work = stream::iter(work).buffer_unordered(AT_ONCE);
            let mut acted = false;
            while let Some(one) = work.next().await {
                acted |= one?;
            }
            let rings = self.list(CLUSTERS, "dynomiteclusters").await?;
            let wanted = if self.unplaced {
                "Provisioning"
            } else {
                "Ready"
            };
            let open = rings
                .iter()
                .filter(|ring| ring["status"]["phase"] != wanted)
                .count();
            if !acted && open == 0 && sets.len() == 3 * rings.len() {
                return Ok(());
            }
            eprintln!("{} rings, {open} of them not {wanted} yet", rings.len());
            ensure!(begun.elapsed() < within, "{open} rings do not come up");
            // Poll slowly, because the list calls above put more load on the API server than the
            // operator does.
            sleep(Duration::from_millis(1000 + 10 * rings.len() as u64)).await;
        }
    }

    /// Advances the pods of a `StatefulSet` by one step. Returns whether anything changed.
    async fn play(&self, set: &Value, pods: &BTreeMap<&str, &Value>) -> Result<bool> {
        let meta = &set["metadata"];
        let (name, ring) = (
            text(&meta["name"]),
            text(&meta["labels"]["app.kubernetes.io/instance"]),
        );
        let replicas = set["spec"]["replicas"].as_u64().unwrap_or(1);
        let mut acted = false;
        for ordinal in 0..replicas {
            let pod = format!("{name}-{ordinal}");
            acted |= match pods.get(pod.as_str()) {
                None => self.make_pod(set, &pod, ordinal).await?,
                Some(pod) => self.run_pod(ring, pod).await?,
            };
        }
        let status = json!({
            "observedGeneration": meta["generation"], "replicas": replicas,
            "updatedReplicas": replicas, "currentReplicas": replicas,
            "currentRevision": REVISION, "updateRevision": REVISION,
        });
        let held = &set["status"];
        let same = |(key, value): (&String, &Value)| held[key] == *value;
        if status
            .as_object()
            .is_some_and(|status| status.iter().all(same))
        {
            return Ok(acted);
        }
        let path = format!(
            "{}/{name}/status",
            self.path("apis/apps/v1", "statefulsets")
        );
        self.call(Method::PATCH, &path, Some(json!({"status": status})))
            .await?;
        Ok(true)
    }

    async fn make_pod(&self, set: &Value, name: &str, ordinal: u64) -> Result<bool> {
        let mut meta = set["spec"]["template"]["metadata"].clone();
        meta["name"] = json!(name);
        meta["labels"]["apps.kubernetes.io/pod-index"] = json!(ordinal.to_string());
        meta["labels"]["statefulset.kubernetes.io/pod-name"] = json!(name);
        meta["labels"]["controller-revision-hash"] = json!(REVISION);
        meta["ownerReferences"] = json!([{
            "apiVersion": "apps/v1", "kind": "StatefulSet", "controller": true,
            "name": set["metadata"]["name"], "uid": set["metadata"]["uid"],
        }]);
        let spec = &set["spec"]["template"]["spec"];
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec});
        let path = self.path("api/v1", "pods");
        self.call(Method::POST, &path, Some(pod))
            .await
            .map(|_| true)
    }

    /// Assigns an IP address to a pod, and marks the pod ready once its node serves.
    async fn run_pod(&self, ring: &str, pod: &Value) -> Result<bool> {
        let (name, uid) = (
            text(&pod["metadata"]["name"]),
            text(&pod["metadata"]["uid"]),
        );
        let conditions = pod["status"]["conditions"].as_array();
        let says = |kind: &str, status: &str| {
            let mut conditions = conditions.into_iter().flatten();
            conditions.any(|c| c["type"] == kind && c["status"] == status)
        };
        let status = if self.unplaced {
            if says("PodScheduled", "False") {
                return Ok(false);
            }
            json!({"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False",
                "reason": "Unschedulable", "message": "0/3 nodes are available: 3 Insufficient memory."}]})
        } else if let Ok(address) = text(&pod["status"]["podIP"]).parse::<IpAddr>() {
            if says("Ready", "True") || !self.nodes.serves(address) {
                return Ok(false);
            }
            running(address, true)
        } else {
            if !self.nodes.is_certified(ring) {
                let path = format!("{}/{ring}-node-tls", self.path("api/v1", "secrets"));
                let secret = self.call(Method::GET, &path, None).await?;
                let entry = |key: &str| STANDARD.decode(text(&secret["data"][key]));
                self.nodes
                    .certify(ring, &entry("tls.crt")?, &entry("tls.key")?)?;
            }
            let path = format!("{}/{name}/binding", self.path("api/v1", "pods"));
            let binding = json!({"metadata": {"name": name}, "target": {"name": "played"}});
            self.call(Method::POST, &path, Some(binding)).await?;
            let number = self.addresses.fetch_add(1, Ordering::Relaxed) + 2;
            let address = IpAddr::V4(Ipv4Addr::from(
                u32::from(Ipv4Addr::new(127, 1, 0, 0)) + number,
            ));
            self.nodes.add(address, name, uid);
            running(address, false)
        };
        let path = format!("{}/{name}/status", self.path("api/v1", "pods"));
        self.call(Method::PATCH, &path, Some(json!({"status": status})))
            .await?;
        Ok(true)
    }
}

/// The API path for the group and version of this project's custom resources.
const CLUSTERS: &str = "apis/dynomite.io/v1alpha1";

/// The status of a pod with running containers.
fn running(address: IpAddr, ready: bool) -> Value {
    let is = |yes: bool| if yes { "True" } else { "False" };
    let conditions = [
        ("PodScheduled", true),
        ("Initialized", true),
        ("ContainersReady", ready),
        ("Ready", ready),
    ];
    let conditions = conditions.map(|(kind, yes)| json!({"type": kind, "status": is(yes)}));
    json!({"phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "conditions": conditions})
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
