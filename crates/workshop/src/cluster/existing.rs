//! A cluster that exists and that the user names; never the one that happens to be configured.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{ClusterOptions, ClusterOrigin, RunningCluster, programs};
use crate::stage::Stages;
use crate::{process, workspace};

/// Finds the cluster and asks it for its version.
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
    // One file with only this context: nothing after this can reach another cluster by mistake.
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

/// The user's kubectl, which knows how to sign in; else one of our own.
pub(super) fn kubectl(stages: &mut Stages) -> Result<PathBuf> {
    match process::find("kubectl") {
        Some(kubectl) => Ok(kubectl),
        None => programs::kubectl(programs::KubernetesRelease::default(), stages),
    }
}
