//! Provisions local volumes: each `PersistentVolume` is a directory on the node that the scheduler
//! chose.
//!
//! The volumes have the type `local`, because a `hostPath` volume would not get the pod's fsGroup.
//! Like a real local disk, a volume is lost with its node.
//!
//! Requests to the API server go through curl, because an HTTP client library would have to be
//! compiled before any xtask command could run on a fresh machine.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::control_plane::VOLUMES;
use super::locations::{API_PORT, Layout, Node};
use crate::filesystem;

/// The provisioner name that a `StorageClass` sets to get its volumes from here.
const PROVISIONER: &str = "dynomite.io/local-volumes";
/// The annotation that identifies our volumes. Kubernetes expects every provisioner to set it.
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// The delay before a failed operation is retried or a watch is restarted.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// Watches claims and volumes for as long as the cluster runs.
pub(super) fn run(layout: &Layout) -> Result<()> {
    let (sender, changes) = mpsc::channel();
    for objects in ["persistentvolumeclaims", "persistentvolumes"] {
        let (api, sender) = (Api::new(layout), sender.clone());
        thread::spawn(move || api.watch(objects, &sender));
    }
    let api = Api::new(layout);
    let mut failed: BTreeMap<String, (Value, Instant)> = BTreeMap::new();
    loop {
        let mut due: Vec<Value> = match changes.recv_timeout(RETRY_BACKOFF) {
            Ok(object) => vec![object],
            Err(RecvTimeoutError::Timeout) => Vec::new(),
            Err(RecvTimeoutError::Disconnected) => bail!("both watches ended"),
        };
        let again = failed
            .values()
            .filter(|(_, at)| at.elapsed() >= RETRY_BACKOFF);
        due.extend(again.map(|(object, _)| object.clone()));
        for object in due {
            let uid = text(&object, "/metadata/uid").to_owned();
            match handle(&api, layout, &object) {
                Ok(()) => drop(failed.remove(&uid)),
                Err(error) => {
                    eprintln!("{}: {error:#}", text(&object, "/metadata/name"));
                    failed.insert(uid, (object, Instant::now()));
                }
            }
        }
    }
}

fn handle(api: &Api, layout: &Layout, object: &Value) -> Result<()> {
    match text(object, "/kind") {
        "PersistentVolume" => release(api, layout, object),
        _ if text(object, "/status/phase") == "Bound" => grow(api, object),
        _ => provision(api, layout, object),
    }
}

/// Creates a claim's volume once its pod is scheduled.
fn provision(api: &Api, layout: &Layout, claim: &Value) -> Result<()> {
    let node = annotation(claim, SELECTED_NODE);
    let class = text(claim, "/spec/storageClassName");
    let is_bound = !text(claim, "/spec/volumeName").is_empty();
    if node.is_empty() || class.is_empty() || is_bound || is_leaving(claim) {
        return Ok(());
    }
    let path = format!("/apis/storage.k8s.io/v1/storageclasses/{class}");
    let Some(class) = api.ask("GET", &path, None)? else {
        return Ok(());
    };
    if text(&class, "/provisioner") != PROVISIONER {
        return Ok(());
    }
    // Derive the volume's name from the claim's UID, so that a retry finds the volume that the
    // first attempt created.
    let name = format!("local-{}", text(claim, "/metadata/uid"));
    let directory = directory(layout, node, &name)?;
    fs::create_dir_all(&directory)?;
    // Make the directory world-writable, like a new disk in most clouds, so that a pod without
    // fsGroup can write too.
    fs::set_permissions(&directory, Permissions::from_mode(0o777))?;
    let volume = volume(claim, &class, &name, node, &directory);
    api.ask("POST", "/api/v1/persistentvolumes", Some(&volume))
        .map(drop)
}

fn volume(claim: &Value, class: &Value, name: &str, node: &str, directory: &Path) -> Value {
    let metadata = &claim["metadata"];
    let policy = class.get("reclaimPolicy").cloned();
    let here = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name, "annotations": {PROVISIONED_BY: PROVISIONER}},
        "spec": {
            "capacity": {"storage": claim["spec"]["resources"]["requests"]["storage"]},
            "accessModes": claim["spec"]["accessModes"],
            "persistentVolumeReclaimPolicy": policy.unwrap_or_else(|| json!("Delete")),
            "storageClassName": class["metadata"]["name"],
            "volumeMode": claim["spec"]["volumeMode"],
            "local": {"path": directory},
            "claimRef": {
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "namespace": metadata["namespace"],
                "name": metadata["name"],
                "uid": metadata["uid"],
            },
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
        },
    })
}

/// Expands a claim's volume. A directory has no size limit, so only the capacity in the volume and
/// the claim needs updating.
fn grow(api: &Api, claim: &Value) -> Result<()> {
    let wanted = &claim["spec"]["resources"]["requests"]["storage"];
    // Compare the sizes as text. That is safe, because the API server normalises quantities.
    if claim["status"]["capacity"]["storage"] == *wanted {
        return Ok(());
    }
    let volume = format!(
        "/api/v1/persistentvolumes/{}",
        text(claim, "/spec/volumeName")
    );
    let ours = api.ask("GET", &volume, None)?;
    if ours.is_none_or(|volume| annotation(&volume, PROVISIONED_BY) != PROVISIONER) {
        return Ok(());
    }
    let capacity = json!({"capacity": {"storage": wanted}});
    api.ask("PATCH", &volume, Some(&json!({"spec": capacity})))?;
    let mut status = capacity;
    status["conditions"] = Value::Null;
    let claim = format!(
        "/api/v1/namespaces/{}/persistentvolumeclaims/{}/status",
        text(claim, "/metadata/namespace"),
        text(claim, "/metadata/name")
    );
    api.ask("PATCH", &claim, Some(&json!({"status": status})))
        .map(drop)
}

/// Deletes a released volume, with its directory.
fn release(api: &Api, layout: &Layout, volume: &Value) -> Result<()> {
    let path = text(volume, "/spec/local/path");
    if annotation(volume, PROVISIONED_BY) != PROVISIONER
        || path.is_empty()
        || text(volume, "/status/phase") != "Released"
        || text(volume, "/spec/persistentVolumeReclaimPolicy") != "Delete"
    {
        return Ok(());
    }
    let name = text(volume, "/metadata/name");
    let node = "/spec/nodeAffinity/required/nodeSelectorTerms/0/matchExpressions/0/values/0";
    // Anybody may have edited the volume's path, so delete only a directory that `provision` would
    // have created.
    ensure!(
        Path::new(path) == directory(layout, text(volume, node), name)?,
        "{path} is not a directory that was made for this volume"
    );
    filesystem::remove_directory(Path::new(path))?;
    let seen = json!({"preconditions": {"uid": text(volume, "/metadata/uid")}});
    let volume = format!("/api/v1/persistentvolumes/{name}");
    api.ask("DELETE", &volume, Some(&seen)).map(drop)
}

fn directory(layout: &Layout, node: &str, volume: &str) -> Result<PathBuf> {
    ensure!(!volume.contains('/'), "{volume} is no name of a volume");
    Ok(layout.node(Node::named(node)?).join("volumes").join(volume))
}

fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or("")
}

fn annotation<'a>(object: &'a Value, name: &str) -> &'a str {
    object["metadata"]["annotations"][name]
        .as_str()
        .unwrap_or("")
}

fn is_leaving(object: &Value) -> bool {
    !text(object, "/metadata/deletionTimestamp").is_empty()
}

/// A client of the API server, which runs curl with the volume provisioner's certificate.
struct Api {
    pki: PathBuf,
}

impl Api {
    fn new(layout: &Layout) -> Self {
        Self { pki: layout.pki() }
    }

    fn curl(&self, path: &str) -> Command {
        let file = |name: &str| self.pki.join(name);
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--cacert"])
            .arg(file("ca.crt"))
            .arg("--cert")
            .arg(file(&format!("{VOLUMES}.crt")))
            .arg("--key")
            .arg(file(&format!("{VOLUMES}.key")))
            .arg(format!("https://127.0.0.1:{API_PORT}{path}"));
        curl
    }

    /// Sends all objects and their changes to `changes`. Restarts the watch when the API server
    /// closes it.
    fn watch(&self, objects: &str, changes: &Sender<Value>) {
        loop {
            if let Err(error) = self.watch_once(objects, changes) {
                eprintln!("watching {objects}: {error:#}");
            }
            thread::sleep(RETRY_BACKOFF);
        }
    }

    fn watch_once(&self, objects: &str, changes: &Sender<Value>) -> Result<()> {
        // Pass `resourceVersion=0`, so that the watch starts from whatever the API server has
        // cached. Without a version, the server waits for etcd to confirm that the cache is
        // current. etcd 3.4 cannot do that, so the watch would fail until something changes.
        let mut child = self
            .curl(&format!("/api/v1/{objects}?watch=true&resourceVersion=0"))
            .args(["--fail", "--no-buffer"])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .context("starting curl")?;
        let lines = BufReader::new(child.stdout.take().context("curl's output")?).lines();
        for line in lines {
            let event: Value = serde_json::from_str(&line?)?;
            if event["type"] == "ADDED" || event["type"] == "MODIFIED" {
                changes.send(event["object"].clone())?;
            } else if event["type"] == "ERROR" {
                eprintln!("watching {objects}: {}", text(&event, "/object/message"));
            }
        }
        child.wait()?;
        Ok(())
    }

    /// Sends one request. Returns `None` for 404 and 409.
    fn ask(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Option<Value>> {
        let kind = if method == "PATCH" {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        let mut curl = self.curl(path);
        curl.args(["--max-time", "20", "--request", method])
            .args(["--header", &format!("content-type: {kind}")])
            // Append the HTTP status code to the response body, on a line of its own.
            .args(["--write-out", "\n%{http_code}"])
            .stdout(Stdio::piped());
        if body.is_some() {
            curl.args(["--data-binary", "@-"]).stdin(Stdio::piped());
        } else {
            curl.stdin(Stdio::null());
        }
        let mut child = curl.spawn().context("starting curl")?;
        if let (Some(body), Some(mut input)) = (body, child.stdin.take()) {
            input.write_all(&serde_json::to_vec(body)?)?;
        }
        let output = child.wait_with_output()?;
        let said = String::from_utf8_lossy(&output.stdout);
        let (answer, status) = said.rsplit_once('\n').unwrap_or_default();
        match status {
            "200" | "201" | "202" => Ok(Some(serde_json::from_str(answer)?)),
            "404" | "409" => Ok(None),
            _ => bail!("{method} {path}: status {status:?}: {answer}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_belongs_to_its_claim_and_stays_on_its_node() {
        let claim = json!({
            "metadata": {"namespace": "demo", "name": "data-ring-a-0", "uid": "u1"},
            "spec": {
                "accessModes": ["ReadWriteOnce"], "volumeMode": "Filesystem",
                "resources": {"requests": {"storage": "1Gi"}},
            },
        });
        let class = json!({"metadata": {"name": "local"}, "reclaimPolicy": "Retain"});
        let volume = volume(
            &claim,
            &class,
            "local-u1",
            "node2",
            Path::new("/v/local-u1"),
        );
        assert_eq!(volume["spec"]["claimRef"]["uid"], "u1");
        assert_eq!(volume["spec"]["capacity"]["storage"], "1Gi");
        assert_eq!(volume["spec"]["persistentVolumeReclaimPolicy"], "Retain");
        let node = "/spec/nodeAffinity/required/nodeSelectorTerms/0/matchExpressions/0/values/0";
        assert_eq!(text(&volume, node), "node2");
    }

    #[test]
    fn only_directories_of_volumes_are_named() {
        let layout = Layout::new("volumes").unwrap();
        let volume = directory(&layout, "node1", "local-u1").unwrap();
        assert!(volume.starts_with(layout.nodes()) && volume.ends_with("volumes/local-u1"));
        directory(&layout, "../node1", "local-u1").unwrap_err();
        directory(&layout, "node1", "../../etc").unwrap_err();
    }
}
