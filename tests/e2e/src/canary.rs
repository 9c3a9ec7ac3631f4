//! Checks that no keys, values or passwords leak. Tests mark such data with a prefix. This module
//! searches for the prefix in all places that can be read without the ring's credentials.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::cluster::run;
use crate::{TestCluster, harm, operator};

/// Tests put this prefix on a key, a value or a password that must not show up in logs, statuses or
/// similar places.
pub const MARK: &str = "canary-";

/// The label that both the operator's pods and the rings' pods have.
const LABEL: &str = "app.kubernetes.io/name";
/// The kinds of objects that a user with the `view` role can read.
const KINDS: &str = "dyn,dynb,dynr,events,pods,configmaps,statefulsets,services";
const STORE_LOG: &str = "the store's log of";
/// The HTTP paths on the pods' port 8080 (the port without TLS) whose responses are searched for
/// leaks.
const ROUTES: [&str; 10] = [
    "/startupz",
    "/readyz",
    "/livez",
    "/metrics",
    "/REST/v1/admin/cluster_describe",
    "/REST/v1/admin/status",
    "/REST/v1/admin/version",
    "/REST/v1/admin/consistency",
    "/REST/v1/admin/hashtag",
    "/REST/v1/admin/info",
];

/// Checks that neither [`MARK`] nor one of the `secrets` has leaked. It searches the namespace's
/// readable objects and the output of `kubectl dynomite report`. For the operator and each node, it
/// also searches the responses on port 8080, the logs, the environment variables and the command
/// lines.
pub fn check(cluster: &TestCluster, namespace: &str, secrets: &[&str]) -> Result<()> {
    let mut places = vec![(KINDS.to_owned(), objects(cluster, namespace)?)];
    for namespace in [namespace, operator::NAMESPACE] {
        let pods = cluster.json(&["get", "pods", "-n", namespace, "-l", LABEL])?;
        let pods = pods["items"].as_array().context("a list has items")?;
        let running = pods.iter().filter(|it| it["status"]["phase"] == "Running");
        for pod in running.filter(|it| it["metadata"]["deletionTimestamp"].is_null()) {
            places.extend(places_of_pod(cluster, namespace, pod)?);
        }
    }
    let rings = cluster.kubectl(&[
        "get",
        "dyn",
        "-n",
        namespace,
        "-o=jsonpath={..metadata.name}",
    ])?;
    for ring in rings.split_whitespace() {
        places.push((
            format!("the report on {ring}"),
            report(cluster, namespace, ring)?,
        ));
    }
    for (place, text) in places {
        ensure!(!text.is_empty(), "nothing was read of {place}");
        // In the store's log, check only the lines of our launcher, the process that starts the
        // store. The store's own lines are allowed to quote data.
        let is_open =
            |line: &str| !place.starts_with(STORE_LOG) || line.contains("dynomite_sidecar");
        let line = text
            .lines()
            .find(|line| line.contains(MARK) && is_open(line));
        ensure!(line.is_none(), "{place} shows marked data: {line:?}");
        for canary in secrets {
            let line = text.lines().find(|line| line.contains(canary));
            ensure!(line.is_none(), "{place} shows {canary}: {line:?}");
        }
    }
    Ok(())
}

/// Returns the namespace's objects as text. For a `DynomiteCluster`, only the status is included,
/// because the user wrote the rest.
fn objects(cluster: &TestCluster, namespace: &str) -> Result<String> {
    let mut all = cluster.json(&["get", KINDS, "-n", namespace])?;
    for object in all["items"].as_array_mut().into_iter().flatten() {
        if object["kind"] == "DynomiteCluster" {
            *object = object["status"].take();
        }
    }
    Ok(serde_json::to_string_pretty(&all)?)
}

fn places_of_pod(
    cluster: &TestCluster,
    namespace: &str,
    pod: &Value,
) -> Result<Vec<(String, String)>> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let name = text(&pod["metadata"]["name"]);
    let (mut logs, mut places) = (String::new(), Vec::new());
    let containers = ["initContainers", "containers"].map(|it| pod["spec"][it].as_array());
    for container in containers.into_iter().flatten().flatten() {
        let container = text(&container["name"]);
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/log?container={container}");
        let log = cluster.kubectl(&["get", "--raw", &path])?;
        if container == "store" {
            places.push((format!("{STORE_LOG} {name}"), log));
        } else {
            logs += &log;
        }
    }
    let mut answers = String::new();
    let routes = if namespace == operator::NAMESPACE {
        &ROUTES[1..4]
    } else {
        &ROUTES
    };
    for route in routes {
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}:8080/proxy{route}");
        // kubectl prints the body of a rejected request or a failed probe on standard error, so
        // search both outputs.
        let said = cluster.try_kubectl(&["get", "--raw", &path], None)?;
        answers.extend([said.stdout, said.stderr]);
    }
    let processes = processes(&text(&pod["metadata"]["uid"]))?;
    places.extend([
        (format!("a log of {name}"), logs),
        (format!("port 8080 of {name}"), answers),
        (format!("a process of {name}"), processes),
    ]);
    Ok(places)
}

/// The environments and command lines of a pod's processes.
fn processes(pod_uid: &str) -> Result<String> {
    let mut all = Vec::new();
    for pid in harm::all_processes(pod_uid)? {
        for file in ["environ", "cmdline"] {
            // Ignore read errors, because a process may exit while it is being read.
            all.extend(fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default());
        }
    }
    Ok(String::from_utf8_lossy(&all).into_owned())
}

/// Runs `kubectl dynomite report`, and returns the contents of the archive that it writes.
fn report(cluster: &TestCluster, namespace: &str, ring: &str) -> Result<String> {
    let archive = std::env::temp_dir().join(format!("report-{namespace}-{}", std::process::id()));
    let mut plugin = cluster.plugin(namespace)?;
    plugin.args(["report", ring, "--file"]).arg(&archive);
    let said = run(plugin, None)?;
    ensure!(said.success, "{}", said.stderr);
    let mut tar = Command::new("tar");
    tar.arg("-xzOf").arg(&archive);
    let content = run(tar, None)?.stdout;
    fs::remove_file(archive)?;
    Ok(content)
}
