//! Measures the operator's cost for many rings. `dynomite-rings` simulates their pods at
//! a real API server.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::cluster::{self, ComponentAction, RunningCluster};
use crate::stage::{Stage, Stages};
use crate::{image, process, suite, workspace};

const NAMESPACE: &str = "bench-rings";
/// `dynomite-rings` replaces these components, which would see pods that no kubelet
/// runs.
const PLAYED: [&str; 2] = ["kube-controller-manager", "kube-scheduler"];
/// The proxies would waste processor time on the rules of thousands of unused Services.
const PROXIES: [&str; 3] = ["node1-kube-proxy", "node2-kube-proxy", "node3-kube-proxy"];
/// A dedicated cluster: removing it is faster than deleting its rings.
const CLUSTER: &str = "bench-rings";

#[derive(Clone, Copy, Deserialize)]
struct RingsRound {
    rush: f64,
    resident: f64,
    peak: f64,
    processor: f64,
    passes: f64,
    known: f64,
    helped: f64,
}

/// The arguments of the benchmark with many rings.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Arguments {
    /// How many rings an operator looks after; 0 measures none.
    #[arg(long, default_value_t = 1000)]
    rings: usize,
    /// Measures only the rings, and no warm-up.
    #[arg(long)]
    pub(super) only_rings: bool,
    /// Leaves out the rings whose pods find no room.
    #[arg(long)]
    only_serving: bool,
    /// The operator's binary; by default the binary built for the image.
    #[arg(long, value_name = "PATH")]
    operator: Option<PathBuf>,
}

/// Measures serving rings and rings with unschedulable pods; returns the section of the page.
pub(crate) fn run(
    arguments: &Arguments,
    options: &cluster::ClusterOptions,
) -> Result<Option<String>> {
    if arguments.rings == 0 {
        return Ok(None);
    }
    let mut options = options.for_tests();
    options.name = Some(CLUSTER.to_owned());
    let mut stages = Stages::new();
    let player = stages.run("build dynomite-rings", |stage| {
        suite::build_program("dynomite-rings", stage)
    })?;
    let operator = match &arguments.operator {
        Some(operator) => operator.clone(),
        None => operator(&mut stages)?,
    };
    let cluster = cluster::ensure_up(&options, &mut stages)?;
    let rounds = stages.run("rings without room, then serving", |stage| {
        prepare(&cluster, stage)?;
        play(&cluster, &player, &operator, arguments, stage)
    });
    stages.run("cluster down", |stage| suite::down(&options, stage))?;
    Ok(Some(table(arguments.rings, &rounds?)))
}

/// The operator's program as it is in the images.
fn operator(stages: &mut Stages) -> Result<PathBuf> {
    image::build(&image::Arguments::default(), stages)?;
    Ok(image::BuildDirectories::of_checkout().binary("dynomite-operator"))
}

/// Creates the namespace and the definitions, and stops the components that would
/// interfere.
fn prepare(cluster: &RunningCluster, stage: &Stage) -> Result<()> {
    let definitions = workspace::root().join("crds");
    process::run(
        cluster
            .kubectl()
            .args(["apply", "--server-side", "--force-conflicts", "-f"])
            .arg(definitions),
        stage,
    )?;
    process::run(
        cluster.kubectl().args(["create", "namespace", NAMESPACE]),
        stage,
    )?;
    // Pods need this account, which the controller manager creates.
    let account = [
        "wait",
        "--for=create",
        "serviceaccount/default",
        "--timeout=60s",
        "--namespace",
        NAMESPACE,
    ];
    process::run(cluster.kubectl().args(account), stage)?;
    PLAYED
        .iter()
        .chain(&PROXIES)
        .try_for_each(|component| cluster.component(component, ComponentAction::Stop))
}

fn play(
    cluster: &RunningCluster,
    player: &Path,
    operator: &Path,
    arguments: &Arguments,
    stage: &Stage,
) -> Result<Vec<RingsRound>> {
    // In the network of the cluster the sidecars' port is free.
    let mut command = cluster.command(player)?;
    command.args([
        "--rings",
        &arguments.rings.to_string(),
        "--namespace",
        NAMESPACE,
    ]);
    command.args(arguments.only_serving.then_some("--only-serving"));
    command.arg("--operator").arg(operator);
    let printed = process::run(&mut command, stage)?;
    let line = printed.lines().rfind(|line| line.starts_with('['));
    serde_json::from_str(line.unwrap_or_default()).context("dynomite-rings prints its rounds")
}

fn table(rings: usize, rounds: &[RingsRound]) -> String {
    let head = match rounds {
        [_] => "rings serve |\n|---|---|",
        _ => "pods find no room | rings serve |\n|---|---|---|",
    };
    let mut text = format!("| {rings} rings of six nodes | {head}\n");
    let mut row = |what: &str, unit: &str, figure: fn(&RingsRound) -> f64| {
        let cells = rounds.iter().map(|it| format!("{:.1} {unit}", figure(it)));
        // Writing to memory does not fail.
        let _ = writeln!(
            text,
            "| {what} | {} |",
            cells.collect::<Vec<_>>().join(" | ")
        );
    };
    row(
        "peak memory while all rings get there at once",
        "MiB",
        |of| of.rush,
    );
    row("after a restart: a new ring has its racks", "s", |of| {
        of.helped
    });
    row("after a restart: every status is checked", "s", |of| {
        of.known
    });
    row("after a restart: peak memory", "MiB", |of| of.peak);
    row("at rest: resident memory", "MiB", |of| of.resident);
    row("at rest: processor", "%", |of| of.processor * 100.0);
    row("at rest: rings checked", "a second", |of| of.passes);
    text
}
