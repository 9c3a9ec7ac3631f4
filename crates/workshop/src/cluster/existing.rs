//! Connects to an existing cluster that the user specifies explicitly. It never falls back to
//! kubectl's current context.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{ClusterOptions, ClusterOrigin, RunningCluster, programs};
use crate::stage::Stages;
use crate::{process, workspace};

/// Finds the cluster, and checks that it is reachable by requesting its version.
pub(super) fn find(options: &ClusterOptions, stages: &mut Stages) -> Result<RunningCluster> {
    let kubectl = kubectl(stages)?;
    let mut view = Command::new(&kubectl);
    view.args(["config", "view", "--minify", "--flatten"]);
    let mut name = String::from("file");
    if let Some(file) = &options.kubeconfig {
        ensure!(file.is_file(), "there is no kubeconfig {}", file.display());
        view.arg("--kubeconfig").arg(file);
    }
    if let Some(context) = &options.context {
        view.arg("--context").arg(context);
        name = context.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    }
    let text = process::read(&mut view)?;
    // Write a kubeconfig with only this context, so that no later command can reach another cluster
    // by mistake.
    let directory = workspace::cache().join("existing");
    fs::create_dir_all(&directory)?;
    let kubeconfig = directory.join(format!("{name}.kubeconfig"));
    fs::write(&kubeconfig, text)?;
    fs::set_permissions(&kubeconfig, fs::Permissions::from_mode(0o600))?;
    let cluster = RunningCluster {
        kubeconfig,
        kubectl,
        origin: ClusterOrigin::Named,
    };
    process::read(cluster.kubectl().args(["version", "--request-timeout=10s"]))
        .context("the named cluster does not answer")?;
    Ok(cluster)
}

/// Returns the user's kubectl, which knows how to authenticate, or our own kubectl if the user has
/// none.
pub(super) fn kubectl(stages: &mut Stages) -> Result<PathBuf> {
    match process::find("kubectl") {
        Some(kubectl) => Ok(kubectl),
        None => programs::kubectl(programs::KubernetesRelease::default(), stages),
    }
}
