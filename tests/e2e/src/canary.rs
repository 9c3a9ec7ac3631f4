//! Looks for secrets where they must never be.

use std::fs;

use anyhow::{Result, ensure};

use crate::{TestCluster, harm, operator};

/// The label that the operator's pods and the nodes have.
const LABEL: &str = "app.kubernetes.io/name";

/// Checks that none of these texts is in a readable object of the namespace, or in a log,
/// environment or command line of the operator or a node.
pub fn check(cluster: &TestCluster, namespace: &str, canaries: &[&str]) -> Result<()> {
    let look = |place: &str, text: &str| {
        ensure!(!text.is_empty(), "nothing was read of {place}");
        let found = canaries.iter().find(|canary| text.contains(**canary));
        ensure!(found.is_none(), "{place}: {found:?}");
        Ok(())
    };
    let kinds = "dyn,dynb,dynr,events,pods,configmaps,statefulsets";
    look(
        kinds,
        &cluster.kubectl(&["get", kinds, "-n", namespace, "-o", "yaml"])?,
    )?;
    for namespace in [namespace, operator::NAMESPACE] {
        let logs = [
            "logs",
            "-n",
            namespace,
            "-l",
            LABEL,
            "--all-containers",
            "--tail=-1",
        ];
        let logs = cluster.kubectl(&[&logs[..], &["--max-log-requests=40"]].concat())?;
        look(&format!("the logs of {namespace}"), &logs)?;
        look(
            &format!("the processes of {namespace}"),
            &processes(cluster, namespace)?,
        )?;
    }
    Ok(())
}

/// The environments and command lines of pods' processes.
fn processes(cluster: &TestCluster, namespace: &str) -> Result<String> {
    let pods = cluster.json(&["get", "pods", "-n", namespace, "-l", LABEL])?;
    let mut all = Vec::new();
    for pod in pods["items"].as_array().into_iter().flatten() {
        for pid in harm::all_processes(pod["metadata"]["uid"].as_str().unwrap_or_default())? {
            for file in ["environ", "cmdline"] {
                // A process may end while it is looked at.
                all.extend(fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default());
            }
        }
    }
    Ok(String::from_utf8_lossy(&all).into_owned())
}
