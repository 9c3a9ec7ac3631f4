//! Lints and renders the Helm charts, without a cluster.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::stage::Stage;
use crate::{crds, manifests, process, workspace};

/// A chart's subdirectory with Helm values files. The chart is rendered once with each file, and
/// once with its defaults.
const CASES: &str = "ci";
/// The longest name that every kind of Kubernetes object accepts. Helm does not check this limit.
const NAME_MAX: usize = 63;

/// Settings that rendered objects need in order to work on other Kubernetes platforms. Each pair
/// has a line that identifies an object, and a text that this object must contain.
const PLATFORMS: [(&str, &str); 4] = [
    ("kind: ServiceMonitor", "honorLabels: true"),
    ("kind: PodMonitor", "honorLabels: true"),
    ("kind: NetworkPolicy", "port: 5353"),
    (
        "  name: dynomiteclusters.dynomite.io",
        "servicebinding.io/provisioned-service",
    ),
];

pub(crate) fn all() -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(workspace::root().join("charts")) else {
        return Vec::new();
    };
    let mut charts: Vec<_> = entries
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.join("Chart.yaml").is_file())
        .collect();
    charts.sort();
    charts
}

/// Lints each chart and renders it with its defaults and every file in its `ci` directory.
pub(crate) fn check(helm: &Path, charts: &[PathBuf], stage: &Stage) -> Result<()> {
    ensure!(!charts.is_empty(), "there is no chart");
    for chart in charts {
        process::run(
            Command::new(helm).args(["lint", "--strict"]).arg(chart),
            stage,
        )?;
        let mut cases = vec![None];
        if let Ok(entries) = std::fs::read_dir(chart.join(CASES)) {
            cases.extend(entries.filter_map(|entry| Some(Some(entry.ok()?.path()))));
        }
        for values in cases {
            let mut command = Command::new(helm);
            command.args(["template", "check"]).arg(chart);
            if let Some(values) = &values {
                command.arg("--values").arg(values);
            }
            let rendered = process::read(&mut command)
                .with_context(|| format!("{} with {values:?}", chart.display()))?;
            ensure!(
                rendered.contains("kind:"),
                "{} renders nothing",
                chart.display()
            );
            let names = rendered.split("---\n").filter_map(crds::name);
            let long: Vec<&str> = names.filter(|name| name.len() > NAME_MAX).collect();
            ensure!(long.is_empty(), "names too long with {values:?}: {long:?}");
            for document in rendered.split("---\n") {
                check_platforms(document).with_context(|| format!("with {values:?}"))?;
            }
        }
    }
    let present = std::fs::read_to_string(manifests::path()).unwrap_or_default();
    ensure!(
        present == manifests::generate(helm)?,
        "deploy/operator.yaml is not up to date: run `cargo xtask manifests`"
    );
    Ok(())
}

fn check_platforms(document: &str) -> Result<()> {
    let count = |wanted: &str| document.lines().filter(|line| *line == wanted).count();
    for (mark, text) in PLATFORMS {
        ensure!(
            count(mark) == 0 || document.contains(text),
            "the object with `{mark}` lacks `{text}`"
        );
    }
    // Reject a second `labels` key, because Helm does not notice it, and the second set of labels
    // would replace the first.
    ensure!(
        count("  labels:") <= 1,
        "{:?} has two lists of labels",
        crds::name(document)
    );
    Ok(())
}
