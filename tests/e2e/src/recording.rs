//! Saves samples of the JSON and text that a running ring produces, such as its resources and its
//! nodes' status reports. Later releases use the samples to test that they can still read these
//! formats.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use dynomite_api::contract::{PATH_REPORT, PORT_ENGINE_ADMIN, PORT_PLAIN, PREFIX_ADMIN};

use crate::mutual_tls::{Person, read_page};
use crate::{ObjectStorage, TestCluster, TestRing, small_disk};

/// The Kubernetes objects to save, each as file name, kind and object name.
const OBJECTS: [(&str, &str, &str); 4] = [
    ("cluster.json", "dyn", "ring"),
    ("backup.json", "dynb", "first"),
    ("restore.json", "dynr", "recorded"),
    ("token-record.json", "configmap", "ring-tokens"),
];
/// The nodes whose responses are saved, each as file name prefix and pod name.
const NODES: [(&str, &str); 2] = [("restored", "ring-dc1-a-0"), ("copied", "ring-dc1-b-0")];
/// The responses to save from the sidecar's port without TLS, each as file name and HTTP route.
const PLAIN_ROUTES: [(&str, &str); 3] = [
    ("plain-seeds.txt", "get_seeds"),
    ("plain-cluster-describe.json", "cluster_describe"),
    ("plain-info.json", "info"),
];
/// The responses to save from the engine's admin port, each as file name and HTTP route.
const ENGINE_ROUTES: [(&str, &str); 2] =
    [("engine-info.json", "/info"), ("engine-cut.json", "/cut")];

/// Writes each object and response into `folder`, unchanged. None of them contains a key.
pub fn save(
    cluster: &TestCluster,
    ring: &TestRing<'_>,
    storage: &ObjectStorage<'_>,
    folder: &Path,
) -> Result<()> {
    fs::create_dir_all(folder)?;
    let write = |file: &str, text: String| fs::write(folder.join(file), text);
    for (file, kind, name) in OBJECTS {
        let get = ["get", kind, name, "-n", ring.namespace(), "-o", "json"];
        write(file, cluster.kubectl(&get)?)?;
    }
    let keys = storage.keys("")?;
    let manifest = keys.iter().find(|key| key.ends_with("manifest.json"));
    let manifest = manifest.with_context(|| format!("no manifest among {keys:?}"))?;
    write("manifest.json", storage.read(manifest)?)?;

    let peer = Person::with(cluster, ring, "node-tls")?;
    let uids = ring.pod_uids()?;
    for (prefix, pod) in NODES {
        let saved = small_disk::root(&uids[pod])?.join("data/.dynomite");
        for file in ["desired.json", "record.json"] {
            let text = fs::read_to_string(saved.join(file))?;
            write(&format!("{prefix}-{file}"), text)?;
        }
        let report = peer.read(pod, PATH_REPORT)?;
        write(&format!("{prefix}-report.json"), report)?;
    }
    let page = |port, path: &str| read_page(cluster, ring, NODES[0].1, port, path);
    for (file, route) in PLAIN_ROUTES {
        write(file, page(PORT_PLAIN, &format!("{PREFIX_ADMIN}{route}"))?)?;
    }
    for (file, path) in ENGINE_ROUTES {
        write(file, page(PORT_ENGINE_ADMIN, path)?)?;
    }
    Ok(())
}
