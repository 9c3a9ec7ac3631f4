//! Creates and deletes a test cluster with the tool kind (Kubernetes in Docker), on machines that
//! have Docker.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::stage::Stages;
use crate::{process, workspace};

/// Whether kind is installed and a Docker engine answers.
pub(super) fn usable() -> bool {
    let version = ["info", "--format", "{{.ServerVersion}}"];
    process::find("kind").is_some()
        && process::succeeds(Command::new("docker").args(version)).unwrap_or(false)
}

/// Creates the cluster unless it exists, and returns whether anything was done.
pub(super) fn up(name: &str, stages: &mut Stages) -> Result<bool> {
    let file = kubeconfig(name);
    if let Some(directory) = file.parent() {
        fs::create_dir_all(directory)?;
    }
    if exists(name)? {
        // Another checkout may have created the cluster, so fetch its kubeconfig.
        let text = process::read(&mut kind(&["get", "kubeconfig", "--name", name]))?;
        fs::write(&file, text)?;
        return Ok(false);
    }
    let configuration = workspace::root().join("kind-config.yaml");
    stages.run("creating a cluster with kind", |stage| {
        stage.note("one control plane and three workers in three zones");
        let mut command = kind(&["create", "cluster", "--name", name, "--wait", "180s"]);
        command
            .arg("--config")
            .arg(configuration)
            .arg("--kubeconfig")
            .arg(&file);
        process::read(&mut command).map(drop)
    })?;
    Ok(true)
}

/// Deletes the cluster, and returns whether there was one.
pub(super) fn down(name: &str) -> Result<bool> {
    let found = exists(name)?;
    if found {
        process::read(&mut kind(&["delete", "cluster", "--name", name]))?;
    }
    let file = kubeconfig(name);
    if file.exists() {
        fs::remove_file(file)?;
    }
    Ok(found)
}

pub(super) fn exists(name: &str) -> Result<bool> {
    ensure!(
        usable(),
        "kind needs the program kind (https://kind.sigs.k8s.io) and a Docker engine that answers"
    );
    let clusters = process::read(&mut kind(&["get", "clusters"]))?;
    Ok(clusters.lines().any(|line| line == name))
}

/// The path of the cluster's kubeconfig. It is a separate file, so that the user's own kubeconfig
/// stays unchanged.
pub(super) fn kubeconfig(name: &str) -> PathBuf {
    let kind = workspace::cache().join("kind");
    kind.join(format!("{name}.kubeconfig"))
}

/// Loads the images of an archive into all nodes.
pub(super) fn load(name: &str, archive: &Path) -> Result<()> {
    process::read(kind(&["load", "image-archive", "--name", name]).arg(archive)).map(drop)
}

fn kind(arguments: &[&str]) -> Command {
    let mut command = Command::new("kind");
    command.args(arguments);
    command
}
