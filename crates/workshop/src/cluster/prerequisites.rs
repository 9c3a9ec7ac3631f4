//! Checks that this machine can run a Kubernetes cluster in Linux namespaces (the embedded
//! cluster), which needs root and cgroups. Installs the missing Debian packages.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::cgroups::Hierarchies;
use crate::process;
use crate::stage::Stages;
use crate::tools::{self, NeededProgram, need};

const NEEDS: &[NeededProgram] = &[
    need("containerd", "containerd", "runs the nodes' containers"),
    need("ctr", "containerd", "loads images into the nodes"),
    need("runc", "runc", "starts one container"),
    need("catatonit", "catatonit", "holds a pod's namespaces"),
    need("curl", "curl", "creates volumes through the API server"),
    need("nft", "nftables", "kube-proxy routes Services with it"),
    need("ip", "iproute2", "creates the nodes' network"),
    need("nsenter", "util-linux", "enters a node's network"),
    need("unshare", "util-linux", "creates the cluster's namespaces"),
    need("mount", "mount", "kubelet mounts volumes with it"),
];

/// The directories in which to look for the CNI plugins. The plugins are not on the `PATH`, and
/// their directory differs between distributions.
const PLUGIN_DIRECTORIES: [&str; 4] = [
    "/usr/lib/cni",
    "/opt/cni/bin",
    "/usr/libexec/cni",
    "/usr/lib/cni-plugins",
];
const PLUGINS: [&str; 3] = ["ptp", "host-local", "loopback"];
const PLUGIN_PACKAGE: NeededProgram = need(
    "ptp",
    "containernetworking-plugins",
    "gives pods their network",
);

/// Fails if this machine cannot run the embedded cluster. Changes nothing.
pub(super) fn check() -> Result<()> {
    ensure!(
        cfg!(target_os = "linux") && rustix::process::geteuid().is_root(),
        "the embedded cluster needs Linux and root, for its namespaces and mounts; run this as \
         root, or install Docker and kind, or select an existing cluster with --context"
    );
    Hierarchies::find()?;
    if process::find("unshare").is_some() {
        process::read(Command::new("unshare").args(["--mount", "--net", "true"])).context(
            "the embedded cluster must create namespaces: a container needs --privileged for that",
        )?;
    }
    tools::check_installable(&missing())
}

fn missing() -> Vec<NeededProgram> {
    let mut missing = NeededProgram::missing(NEEDS);
    if plugin_directory().is_none() {
        missing.push(PLUGIN_PACKAGE);
    }
    missing
}

/// Installs the missing packages, or fails with a message that lists them and explains how to get
/// them.
pub(super) fn ensure_installed(stages: &mut Stages) -> Result<()> {
    let missing = missing();
    if missing.is_empty() {
        return Ok(());
    }
    stages.run("install Debian packages", |stage| {
        tools::install(&missing, stage)?;
        ensure!(
            plugin_directory().is_some(),
            "after installing, the network plugins {} are in none of {}",
            PLUGINS.join(", "),
            PLUGIN_DIRECTORIES.join(", ")
        );
        tools::ensure(NEEDS, stage)
    })
}

/// Installs a program that only one command needs, if it is missing.
pub(super) fn ensure_program(program: NeededProgram, stages: &mut Stages) -> Result<()> {
    if NeededProgram::missing(&[program]).is_empty() {
        return Ok(());
    }
    stages.run("install Debian packages", |stage| {
        tools::ensure(&[program], stage)
    })
}

/// The directory with all network plugins that the nodes use.
pub(super) fn plugin_directory() -> Option<PathBuf> {
    let has_all = |directory: &PathBuf| {
        let mut plugins = PLUGINS.iter();
        plugins.all(|plugin| directory.join(plugin).is_file())
    };
    PLUGIN_DIRECTORIES.iter().map(PathBuf::from).find(has_all)
}
