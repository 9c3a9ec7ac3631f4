//! `cargo xtask bench`: builds `dynomite-bench`, and runs it with the cluster or the object storage that
//! the named benchmark needs.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::cluster::{self, ClusterOptions, ComponentAction, RunningCluster};
use crate::stage::{Stage, Stages};
use crate::storage_services::{self, ACCESS_KEY, SECRET_KEY};
use crate::{image, process, suite, workspace};

const PROGRAM: &str = "dynomite-bench";
/// The name of the cluster that `bench rings` creates for itself, and of its namespace. Removing a
/// whole cluster afterwards is faster than deleting its rings.
const RINGS: &str = "bench-rings";
/// The Kubernetes components that `bench rings` stops. The benchmark simulates the controller
/// manager and the scheduler, because the real ones would act on pods that no kubelet runs. The
/// kube-proxies would waste CPU time on the rules of thousands of unused Services.
const STOPPED: [&str; 5] = [
    "kube-controller-manager",
    "kube-scheduler",
    "node1-kube-proxy",
    "node2-kube-proxy",
    "node3-kube-proxy",
];

/// The arguments of `cargo xtask bench`. Cluster options come before the benchmark's name.
#[derive(clap::Args)]
pub(crate) struct BenchArguments {
    #[command(flatten)]
    cluster: ClusterOptions,
    /// The benchmark's name, and its options.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<String>,
}

pub(crate) fn run(BenchArguments { cluster, words }: &BenchArguments) -> Result<()> {
    let has = |option: &str| words.iter().any(|it| it.starts_with(option));
    let mut stages = Stages::new();
    let program = stages.run("build", |stage| suite::build_program(PROGRAM, stage))?;
    let finish = |command: &mut Command| {
        ensure!(
            command.args(words).status()?.success(),
            "no benchmark has finished"
        );
        Ok(())
    };
    let name = words.iter().find(|it| !it.starts_with('-'));
    match name
        .filter(|_| !has("--help") && !has("-h"))
        .map(String::as_str)
    {
        Some("operator" | "idle") => {
            println!(
                "{}",
                suite::program(cluster, has("--quick"), PROGRAM, words)?
            );
            Ok(())
        }
        Some("rings") => {
            if !has("--operator") {
                image::build(&image::Arguments::default(), &mut stages)?;
            }
            let mut options = cluster.for_tests();
            options.name = Some(RINGS.to_owned());
            let cluster = cluster::ensure_up(&options, &mut stages)?;
            let prepared = stages.run("prepare", |stage| prepare_for_rings(&cluster, stage));
            // Run inside the cluster's network namespace, where nothing else listens on the
            // sidecars' port.
            let measured = prepared.and_then(|()| finish(&mut cluster.command(&program)?));
            stages.run("cluster down", |stage| suite::down(&options, stage))?;
            measured
        }
        Some("snapshot") => {
            let service = stages.run("start SeaweedFS", storage_services::seaweedfs)?;
            finish(
                Command::new(&program)
                    .envs(service.environment.clone())
                    .env("DYNOMITE_SERVICE_ACCESS_KEY", ACCESS_KEY)
                    .env("DYNOMITE_SERVICE_SECRET_KEY", SECRET_KEY),
            )
        }
        _ => finish(&mut Command::new(&program)),
    }
}

fn prepare_for_rings(cluster: &RunningCluster, stage: &Stage) -> Result<()> {
    let mut apply = cluster.kubectl();
    apply.args(["apply", "--server-side", "--force-conflicts", "-f"]);
    process::run(apply.arg(workspace::root().join("crds")), stage)?;
    for line in [
        format!("create namespace {RINGS}"),
        // Wait for the default ServiceAccount, because pods need it and the controller manager,
        // which creates it, is stopped next.
        format!("wait --for=create serviceaccount/default --timeout=60s --namespace {RINGS}"),
    ] {
        process::run(cluster.kubectl().args(line.split(' ')), stage)?;
    }
    let stop = |component| cluster.component(component, ComponentAction::Stop);
    STOPPED.into_iter().try_for_each(stop)
}
