//! Builds the environment variables that tell tests and a child `xtask` process where the cluster,
//! the images and the tools are.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use clap::ValueEnum as _;
use workshop::checker::{self, CHECKER_VARIABLE};
use workshop::tools::{self, need};

use super::Arguments;
use crate::cluster::{self, RunningCluster};
use crate::stage::{Stage, Stages};
use crate::{image, plugin, process, workspace};

pub(super) type Variables = Vec<(&'static str, std::ffi::OsString)>;

/// The environment variables of the cluster tests.
pub(super) fn environment(
    arguments: &Arguments,
    options: &cluster::ClusterOptions,
    cluster: &RunningCluster,
    stages: &mut Stages,
) -> Result<Variables> {
    let engine = match arguments.engine {
        Some(_) => image::OTHER_ENGINE,
        None => image::OURS,
    };
    let store = image::reference("redis").unwrap_or_else(|| "localhost/redis:dev".to_owned());
    let mut environment = vec![
        ("DYNOMITE_E2E_KUBECONFIG", cluster.kubeconfig.clone().into()),
        ("DYNOMITE_E2E_KUBECTL", cluster.kubectl.clone().into()),
        ("DYNOMITE_E2E_HELM", cluster::helm(stages)?.into()),
        ("DYNOMITE_E2E_PLUGIN", plugin::program().into()),
        (CHECKER_VARIABLE, checker::ensure(stages)?.into()),
        ("DYNOMITE_E2E_OPERATOR_IMAGE", image::OURS.into()),
        (
            "DYNOMITE_E2E_OPERATOR_ARCHIVE",
            image::archive("dynomite-operator").into(),
        ),
        ("DYNOMITE_E2E_ENGINE_IMAGE", engine.into()),
        ("DYNOMITE_E2E_STORE_IMAGE", store.into()),
        ("DYNOMITE_E2E_XTASK", workspace::this_program()?.into()),
        ("DYNOMITE_E2E_ROOT", workspace::root().into()),
        (
            "DYNOMITE_E2E_OPERATOR_DIGEST",
            image::digest("dynomite-operator")
                .unwrap_or_default()
                .into(),
        ),
    ];
    environment.extend(same_cluster(options));
    if arguments.jobs.iter().any(|job| job.shard.number.is_some()) {
        environment.extend(further_tools(stages)?);
    }
    // Reduce the CPU use of Go programs, because the tests run kubectl thousands of times.
    environment.extend(process::go_settings().map(|(name, value)| (name, value.into())));
    environment.push((
        "DYNOMITE_E2E_OPERATOR_MARK",
        forget_operator(options)?.into(),
    ));
    let seeds = arguments.tier().into_iter();
    environment.extend(seeds.map(|(name, value)| (name, value.into())));
    if arguments.optimised {
        environment.push(("DYNOMITE_E2E_OPTIMISED", "1".into()));
    }
    if let Some(commit) = &arguments.from {
        let checkout = image::earlier_checkout(commit);
        environment.push(("DYNOMITE_E2E_EARLIER_ROOT", checkout.into()));
        environment.push(("DYNOMITE_E2E_EARLIER_IMAGE", image::EARLIER.into()));
    }
    if let Some(minutes) = arguments.chaos_minutes {
        environment.push(("DYNOMITE_CHAOS_MINUTES", minutes.to_string().into()));
    }
    Ok(environment)
}

/// Fetches promtool, with which tests lint Prometheus metrics and check alerts, and returns its
/// path.
pub(super) fn promtool(stages: &mut Stages) -> Result<PathBuf> {
    stages.run("promtool", |stage| {
        image::debian_program("prometheus", "promtool", stage)
    })
}

/// Fetches the tools that the release check (`--long`) needs and CI does not. Returns the
/// environment variables with their paths.
fn further_tools(stages: &mut Stages) -> Result<Variables> {
    let helm_3 = workshop::prebuilt::HELM_3.ensure(stages)?.join("helm");
    let promtool = promtool(stages)?;
    let browser = [
        need("chromedriver", "chromium-driver", "shows the plugin's page"),
        need("curl", "curl", "asks the browser and Prometheus"),
    ];
    stages.run("browser", |stage| tools::ensure(&browser, stage))?;
    let prometheus = promtool.with_file_name("prometheus");
    Ok(vec![
        ("DYNOMITE_E2E_HELM_3", helm_3.into()),
        ("DYNOMITE_E2E_PROMETHEUS", prometheus.into()),
        ("DYNOMITE_E2E_PROMTOOL", promtool.into()),
    ])
}

/// Makes the next test reinstall the operator, by emptying a marker file. Tests record in that file
/// that the operator is already installed with the usual Helm values. Returns the file's path.
pub(super) fn forget_operator(options: &cluster::ClusterOptions) -> Result<PathBuf> {
    let mark = workspace::target().join(format!("operator-of-{}", options.name()));
    std::fs::write(&mark, "")?;
    Ok(mark)
}

/// The environment variables by which a child `xtask` finds the same cluster.
fn same_cluster(options: &cluster::ClusterOptions) -> Variables {
    let provider = options.provider.and_then(|it| it.to_possible_value());
    let provider = provider.map(|it| (cluster::PROVIDER_VARIABLE, it.get_name().into()));
    let release = options.kubernetes.and_then(|it| it.to_possible_value());
    let release = release.map(|it| (cluster::KUBERNETES_VARIABLE, it.get_name().into()));
    let name = (cluster::NAME_VARIABLE, options.name().into());
    provider.into_iter().chain(release).chain([name]).collect()
}

/// Stops the cluster by running `xtask cluster down`.
pub(crate) fn down(options: &cluster::ClusterOptions, stage: &Stage) -> Result<()> {
    let mut command = Command::new(workspace::this_program()?);
    command
        .args(["cluster", "down"])
        .envs(same_cluster(options));
    process::run(&mut command, stage).map(drop)
}
