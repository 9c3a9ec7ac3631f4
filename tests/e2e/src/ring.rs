//! Creates a ring for a test, and inspects its pods, its endpoints and its status.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::cluster::{TestCluster, run, variable};
use crate::{Load, Namespace, harm, holds, wait_for};

/// Where a node's store listens for its engine.
const STORE_SOCKET: &str = "/run/dynomite/store.sock";

/// How long a ring may take to become Ready.
pub const READY_TIMEOUT: Duration = Duration::from_mins(2);

/// What the tests add to `three-zones.yaml`: small nodes, and reads that show each rack's own data.
const THREE_ZONES: &str = "  consistency: {read: DC_ONE, write: DC_QUORUM}
  store:
    image: docker.io/valkey/valkey:8.1
    resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {memory: 256Mi}}
  storage: {size: 1Gi}
";

/// Reads a manifest from `deploy/examples`, for [`TestRing::manifest`]. Its clients need no TLS,
/// even if it has TLS for peers.
pub fn open_example(file: &str) -> Result<String> {
    let path = PathBuf::from(variable("DYNOMITE_E2E_ROOT")?)
        .join("deploy/examples")
        .join(file);
    let mut text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    if file == "three-zones.yaml" {
        text += THREE_ZONES;
    }
    Ok(text.replace("  tls:\n", "  tls:\n    clients: disabled\n"))
}

/// Sets each absent safety setting to its cheapest value. The clients of most tests use neither a
/// password nor TLS, and these tests also run against Netflix's engine. A field that is `null` stays
/// absent, and so gets the operator's default.
fn relax(spec: &mut Value) {
    let mut fill = |group: &str, field: &str, value: &str| {
        let is_absent = spec[group].get(field).is_none();
        if is_absent {
            spec[group][field] = json!(value);
        }
        is_absent
    };
    fill("consistency", "read", "DC_ONE");
    fill("consistency", "write", "DC_ONE");
    if fill("consistency", "durability", "Memory") {
        fill("recovery", "afterwards", "Serve");
    }
    for (field, open) in [
        ("access", json!({"passwordRequired": false})),
        ("tls", json!({"clients": "disabled", "peers": "optional"})),
    ] {
        if spec.get(field).is_none() {
            spec[field] = open;
        }
    }
}

/// Whether the installed CRD is of a release that has the values of [`relax`] as its defaults.
fn has_relaxed_defaults(cluster: &TestCluster) -> Result<bool> {
    let definition =
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/dynomiteclusters.dynomite.io";
    let spec = &cluster.read(definition)?["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]
        ["spec"];
    Ok(spec["properties"]["consistency"]["default"]["write"] == "DC_ONE")
}

/// A `DynomiteCluster` in a namespace of a test.
#[derive(Debug)]
pub struct TestRing<'a> {
    cluster: &'a TestCluster,
    namespace: &'a Namespace,
    /// The ring's name.
    pub name: String,
}

impl<'a> TestRing<'a> {
    /// Creates a ring from a file in `deploy/examples`, without passwords and client TLS; see
    /// [`open_example`].
    pub fn example(cluster: &'a TestCluster, namespace: &'a Namespace, file: &str) -> Result<Self> {
        Self::manifest(cluster, namespace, &open_example(file)?)
    }

    /// Applies a small ring with one node in each rack.
    pub fn small(
        cluster: &'a TestCluster,
        namespace: &'a Namespace,
        name: &str,
        racks: &[&str],
        medium: &str,
    ) -> Result<Self> {
        let racks: Vec<Value> = racks.iter().map(|rack| json!({"name": rack})).collect();
        let ring = json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
            "metadata": {"name": name},
            "spec": {
                "datacenter": "dc1", "nodesPerRack": 1, "racks": racks,
                "store": {
                    "image": variable("DYNOMITE_E2E_STORE_IMAGE")?,
                    "resources": {"requests": {"cpu": "20m", "memory": "16Mi"}, "limits": {"memory": "64Mi"}},
                },
                "storage": {"medium": medium, "size": "64Mi"},
            },
        });
        Self::manifest(cluster, namespace, &ring.to_string())
    }

    /// Creates or updates a ring by applying the YAML in `text`, with the cheapest value for each
    /// absent safety setting.
    pub fn manifest(
        cluster: &'a TestCluster,
        namespace: &'a Namespace,
        text: &str,
    ) -> Result<Self> {
        let mut document: Value = serde_yaml::from_str(text)?;
        if !has_relaxed_defaults(cluster)? {
            relax(&mut document["spec"]);
        }
        Self::as_written(cluster, namespace, &document.to_string())
    }

    /// Creates or updates a ring by applying the YAML in `text`.
    pub fn as_written(
        cluster: &'a TestCluster,
        namespace: &'a Namespace,
        text: &str,
    ) -> Result<Self> {
        let document: Value = serde_yaml::from_str(text)?;
        let name = document["metadata"]["name"]
            .as_str()
            .context("the manifest has a name")?;
        cluster.apply(&namespace.name, text)?;
        Ok(Self {
            cluster,
            namespace,
            name: name.to_owned(),
        })
    }

    /// The namespace's name.
    pub fn namespace(&self) -> &str {
        &self.namespace.name
    }

    /// The current `DynomiteCluster` resource.
    pub fn get(&self) -> Result<Value> {
        self.cluster.read(&format!(
            "/apis/dynomite.io/v1alpha1/namespaces/{}/dynomiteclusters/{}",
            self.namespace(),
            self.name
        ))
    }

    /// The entries of a Secret in the ring's namespace.
    pub fn secret(&self, name: &str) -> Result<BTreeMap<String, String>> {
        let secret = self.cluster.read(&format!(
            "/api/v1/namespaces/{}/secrets/{name}",
            self.namespace.name
        ))?;
        let entries = secret["data"].as_object().into_iter().flatten();
        entries
            .map(|(key, value)| {
                Ok((
                    key.clone(),
                    String::from_utf8(STANDARD.decode(value.as_str().context("text")?)?)?,
                ))
            })
            .collect()
    }

    /// Applies a JSON merge patch to the resource.
    pub fn patch(&self, patch: &Value) -> Result<()> {
        let patch = patch.to_string();
        let args = [
            "patch",
            "dyn",
            &self.name,
            "-n",
            self.namespace(),
            "--type=merge",
            "-p",
            &patch,
        ];
        self.cluster.kubectl(&args).map(drop)
    }

    /// Waits until the ring is Ready, with `kubectl wait`, as a user would. On a timeout, the error
    /// describes the ring's state.
    pub fn wait_ready(&self) -> Result<()> {
        // Allow twice the usual time: all pods of a ring may be starting, perhaps while a compiler
        // uses the CPUs.
        let limit = format!("--timeout={}s", 2 * READY_TIMEOUT.as_secs());
        let ring = format!("dyn/{}", self.name);
        let args = [
            "wait",
            "--for=condition=Ready",
            &limit,
            &ring,
            "-n",
            self.namespace(),
        ];
        let output = self.cluster.try_kubectl(&args, None)?;
        if output.success {
            return Ok(());
        }
        // Put the key facts into the first line, because the summary of failures shows only that
        // line.
        let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
        bail!(
            "{}: {:?}; the machine's load is {}\n{}",
            output.stderr.trim(),
            self.condition("Ready"),
            load.trim(),
            self.describe()
        )
    }

    /// The messages of the ring's Events that have this reason.
    pub fn events(&self, reason: &str) -> Result<Vec<String>> {
        self.events_of(&self.name, reason)
    }

    fn events_of(&self, object: &str, reason: &str) -> Result<Vec<String>> {
        let events = self.cluster.read(&format!(
            "/api/v1/namespaces/{}/events?fieldSelector=reason%3D{reason},involvedObject.name%3D{object}",
            self.namespace()
        ))?;
        let events = events["items"].as_array().into_iter().flatten();
        Ok(events
            .filter_map(|event| Some(event["message"].as_str()?.to_owned()))
            .collect())
    }

    /// Waits until the status contains all these texts.
    pub fn wait_status(&self, words: &[&str], limit: Duration) -> Result<()> {
        wait_for(&format!("the ring to say {words:?}"), limit, || {
            let status = self.get()?["status"].to_string();
            let is_shown = words.iter().all(|word| status.contains(word));
            Ok(if is_shown { Ok(()) } else { Err(status) })
        })
    }

    /// The ring's Warning Events.
    pub fn warnings(&self) -> Result<Vec<String>> {
        let selector = "--field-selector=type=Warning,involvedObject.kind=DynomiteCluster";
        let columns = "--output=custom-columns=:reason,:message";
        let words = ["get", "events", selector, columns, "--no-headers"];
        let events = self.namespace.kubectl(&words)?;
        Ok(events.lines().map(str::to_owned).collect())
    }

    /// Waits until each of these pods has been replaced by a new pod.
    pub fn wait_replaced(&self, before: &BTreeMap<String, String>, limit: Duration) -> Result<()> {
        wait_for("every pod to be replaced", limit, || {
            let now = self.pod_uids()?;
            let old = before
                .iter()
                .filter(|(pod, uid)| now.get(*pod).is_none_or(|now| now == *uid));
            Ok(match old.count() {
                0 => Ok(()),
                old => Err(format!("{old} pods have no successor")),
            })
        })
        .map_err(|error| error.context(self.describe()))
    }

    /// Describes the ring for a failure message.
    pub fn describe(&self) -> String {
        let mut text = String::new();
        for args in [
            &["describe", "dyn", &self.name, "-n", self.namespace()][..],
            &["get", "pods", "-o", "wide", "-n", self.namespace()][..],
            &[
                "get",
                "events",
                "-n",
                self.namespace(),
                "--sort-by=.lastTimestamp",
            ][..],
        ] {
            let said = self.cluster.kubectl(args);
            text += &said.unwrap_or_else(|error| format!("{error:#}"));
            text.push('\n');
        }
        text
    }

    /// The last log lines of a pod's containers.
    pub fn logs(&self, pod: &str) -> String {
        let namespace = self.namespace();
        let what = ["--all-containers", "--prefix", "--timestamps", "--tail=100"];
        let mut args = vec!["logs", pod, "-n", namespace];
        args.extend(what);
        let said = self.cluster.kubectl(&args);
        said.unwrap_or_else(|error| format!("{error:#}"))
    }

    /// Returns the status, the reason and the message of a condition. The status is `True`, `False`
    /// or `Unknown`, or empty if the condition is absent.
    pub fn condition(&self, kind: &str) -> Result<(String, String, String)> {
        Ok(said(&self.get()?, kind))
    }

    /// Waits until the ring is not Ready, with this reason and a message that contains `word`.
    pub fn wait_unready(&self, reason: &str, word: &str, limit: Duration) -> Result<()> {
        wait_for(&format!("the ring to say {reason}"), limit, || {
            let ready = self.condition("Ready")?;
            let is_shown = ready.0 != "True" && ready.1 == reason && ready.2.contains(word);
            Ok(holds(is_shown, format!("{ready:?}")))
        })
        .map_err(|error| error.context(self.describe()))
    }

    /// Waits until the ring is Ready and has finished reconciling. It must have `pods` pods, and
    /// each must be a ready endpoint of the ring's Service.
    pub fn wait_settled(&self, pods: usize, limit: Duration) -> Result<()> {
        wait_for("the ring to be as declared", limit, || {
            let endpoints = self.endpoints(&self.name)?.len();
            let now = self.pods()?.len();
            let ring = self.get()?;
            let (ready, reconciling) = (said(&ring, "Ready"), said(&ring, "Reconciling"));
            let seen = ring["status"]["observedGeneration"] == ring["metadata"]["generation"];
            let settled = ready.0 == "True" && reconciling.0 == "False" && seen;
            Ok(holds(
                settled && endpoints == pods && now == pods,
                format!("{now} pods, {endpoints} endpoints, {ready:?}, {reconciling:?}"),
            ))
        })
        .map_err(|error| error.context(self.describe()))
    }

    /// Runs redis-cli directly against a node's store, bypassing its engine, and returns the
    /// output.
    pub fn redis_cli(&self, pod: &str, args: &[&str]) -> Result<String> {
        let client = [&["redis-cli", "-s", STORE_SOCKET], args].concat();
        let found = self.pod(pod)?;
        let uid = found["metadata"]["uid"].as_str().context("a UID")?;
        // Prefer `nsenter`. `kubectl exec` takes far more CPU time, and is needed only if the
        // store's process is not visible on this machine.
        let Some(store) = harm::processes(uid, harm::STORE)?.into_iter().min() else {
            let exec = ["exec", pod, "-c", "store", "--"];
            let printed = self.namespace.kubectl(&[&exec[..], &client].concat())?;
            return Ok(printed.trim().to_owned());
        };
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--target", &store.to_string()]);
        command
            .args(client)
            .env("PATH", "/usr/local/bin:/usr/bin:/bin");
        let said = run(command, None)?;
        ensure!(said.success, "redis-cli in {pod}: {}", said.stderr.trim());
        Ok(said.stdout.trim().to_owned())
    }

    fn pod(&self, name: &str) -> Result<Value> {
        let namespace = self.namespace();
        self.cluster
            .read(&format!("/api/v1/namespaces/{namespace}/pods/{name}"))
    }

    /// Explains in one line why a pod is not an endpoint, from the kubelet's failed probes and the
    /// ring's status.
    pub fn why_away(&self, pod: &str) -> Result<String> {
        let probes = self.events_of(pod, "Unhealthy")?;
        let ring = self.get()?;
        let racks = ring["status"]["racks"].as_array().into_iter().flatten();
        let mut nodes = racks.flat_map(|rack| rack["nodes"].as_array().into_iter().flatten());
        let node = nodes
            .find(|node| node["name"] == pod)
            .context("no such node")?;
        let deleted = self
            .pod(pod)
            .map(|mut it| it["metadata"]["deletionTimestamp"].take());
        Ok(format!(
            "{pod} is {} ({}), deleted at {:?}, with the probes {probes:?}",
            node["phase"],
            node["message"],
            deleted.ok()
        ))
    }

    /// Each node's token by node name, from the status.
    pub fn tokens(&self) -> Result<BTreeMap<String, u64>> {
        let ring = self.get()?;
        let racks = ring["status"]["racks"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let nodes = racks
            .iter()
            .flat_map(|rack| rack["nodes"].as_array().cloned().unwrap_or_default());
        Ok(nodes
            .filter_map(|node| Some((node["name"].as_str()?.to_owned(), node["token"].as_u64()?)))
            .collect())
    }

    /// The ring's pods.
    pub fn pods(&self) -> Result<Vec<Value>> {
        let pods = self.cluster.read(&format!(
            "/api/v1/namespaces/{}/pods?labelSelector=app.kubernetes.io%2Finstance%3D{}",
            self.namespace(),
            self.name
        ))?;
        Ok(pods["items"].as_array().cloned().unwrap_or_default())
    }

    /// The UID of each of the ring's pods, by pod name.
    pub fn pod_uids(&self) -> Result<BTreeMap<String, String>> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Ok(self
            .pods()?
            .iter()
            .map(|pod| {
                (
                    text(&pod["metadata"]["name"]),
                    text(&pod["metadata"]["uid"]),
                )
            })
            .collect())
    }

    /// The total number of container restarts of each pod.
    pub fn restarts(&self) -> Result<BTreeMap<String, u64>> {
        let count = |pod: &Value| {
            let lists = ["containerStatuses", "initContainerStatuses"];
            let all = lists
                .iter()
                .filter_map(|list| pod["status"][list].as_array());
            let name = pod["metadata"]["name"].as_str().unwrap_or_default();
            let counts = all.flatten().filter_map(|it| it["restartCount"].as_u64());
            (name.to_owned(), counts.sum())
        };
        Ok(self.pods()?.iter().map(count).collect())
    }

    /// A pod's address.
    pub fn address(&self, pod: &str) -> Result<String> {
        let pod = self.pod(pod)?;
        let address = pod["status"]["podIP"].as_str();
        Ok(address.context("the pod has no address")?.to_owned())
    }

    /// Names of the pods that are ready endpoints of a Service.
    pub fn endpoints(&self, service: &str) -> Result<Vec<String>> {
        let slices = self.cluster.read(&format!(
            "/apis/discovery.k8s.io/v1/namespaces/{}/endpointslices\
             ?labelSelector=kubernetes.io%2Fservice-name%3D{service}",
            self.namespace()
        ))?;
        let slices = slices["items"].as_array().cloned().unwrap_or_default();
        let mut names: Vec<String> = slices
            .iter()
            .flat_map(|slice| slice["endpoints"].as_array().cloned().unwrap_or_default())
            .filter(|endpoint| endpoint["conditions"]["ready"] == true)
            .filter_map(|endpoint| endpoint["targetRef"]["name"].as_str().map(str::to_owned))
            .collect();
        names.sort();
        Ok(names)
    }

    /// Kills a node's store, and waits until the node serves again. It waits for a new store
    /// process first, because the Service's endpoints may still list the node from before the
    /// crash.
    pub fn crash_store(&self, pod: &str) -> Result<()> {
        harm::kill_and_see_others(&self.pod_uids()?[pod], harm::STORE, Duration::from_secs(30))?;
        Load::wait_node_ready(&self.address(pod)?, Duration::from_mins(1))?;
        self.wait_endpoint(pod, true, Duration::from_mins(1))
    }

    /// Waits until a pod is, or is not, a ready endpoint of the ring's Service.
    pub fn wait_endpoint(&self, pod: &str, there: bool, limit: Duration) -> Result<()> {
        let what = format!(
            "{pod} to be {} the endpoints",
            if there { "among" } else { "gone from" }
        );
        wait_for(&what, limit, || {
            let names = self.endpoints(&self.name)?;
            let found = names.iter().any(|name| name == pod);
            Ok(holds(
                found == there,
                format!("endpoints: {}", names.join(" ")),
            ))
        })
        .map_err(|error| error.context(self.describe()))
    }

    /// The addresses of the racks' Services, with the client port. These are IP addresses instead
    /// of names, because the DNS server may be in a zone that a test cuts off.
    pub fn rack_targets(&self) -> Result<Vec<String>> {
        let ring = self.get()?;
        let racks = ring["spec"]["racks"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let mut targets = Vec::new();
        for rack in racks.iter().filter_map(|rack| rack["name"].as_str()) {
            let service = self.cluster.read(&format!(
                "/api/v1/namespaces/{}/services/{}-{rack}",
                self.namespace(),
                self.name
            ))?;
            let address = service["spec"]["clusterIP"].as_str();
            targets.push(crate::cluster::endpoint(
                address.context("a Service's address")?,
                8102,
            ));
        }
        Ok(targets)
    }
}

/// The status, reason and message of a resource's condition.
pub fn said(ring: &Value, kind: &str) -> (String, String, String) {
    let found = ring["status"]["conditions"]
        .as_array()
        .and_then(|list| list.iter().find(|c| c["type"] == kind));
    let text = |field: &str| {
        let value = found.and_then(|c| c[field].as_str());
        value.unwrap_or_default().to_owned()
    };
    (text("status"), text("reason"), text("message"))
}
