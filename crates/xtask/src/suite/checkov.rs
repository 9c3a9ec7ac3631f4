//! Runs the security scanner checkov on the rendered chart and the manifests. A check may fail only
//! if the manual justifies the failure.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::stage::{Stage, Stages};
use crate::{cluster, filesystem, process, workspace};

const VERSION: &str = "3.4.20";
/// The page that has a table row, with a justification, for each check that is allowed to fail.
const PAGE: &str = "docs/reference/hardening.md";
/// The names of the Helm values files with which the chart is checked, in addition to its defaults.
const VALUES: [&str; 2] = ["everything", "namespaced"];

/// Runs checkov. Fails if a failed check has no justification in `PAGE`, or if `PAGE` justifies a
/// check that passes.
pub(crate) fn check(stages: &mut Stages) -> Result<()> {
    let helm = cluster::helm(stages)?;
    stages.run("checkov", |stage| {
        let directory = workspace::target().join("checkov");
        render(&helm, &directory)?;
        let mut checkov = Command::new(install(stage)?);
        checkov
            .args(["-m", "checkov.main", "--framework", "kubernetes"])
            .args(["--soft-fail", "--output", "json", "--directory"])
            .arg(&directory)
            // Without these two settings, checkov contacts its vendor's service and the package
            // index.
            .arg("--skip-download")
            .env("CKV_SKIP_PACKAGE_UPDATE_CHECK", "true");
        let report: Value = serde_json::from_str(&process::read(&mut checkov)?)?;
        let summary = &report["summary"];
        ensure!(
            summary["parsing_errors"] == 0 && summary["passed"].as_u64() > Some(0),
            "checkov could not read {}: {summary}",
            directory.display()
        );
        let (passed, failed) = (&summary["passed"], &summary["failed"]);
        stage.note(&format!("{passed} checks passed, {failed} failed"));
        let page = fs::read_to_string(workspace::root().join(PAGE)).context(PAGE)?;
        let findings = compare(&report, &page);
        ensure!(findings.is_empty(), "{}", findings.join("\n"));
        Ok(())
    })
}

/// Writes all manifests into `directory`.
fn render(helm: &Path, directory: &Path) -> Result<()> {
    filesystem::empty_directory(directory)?;
    let deploy = workspace::root().join("deploy");
    process::read(Command::new("cp").arg("-R").arg(deploy).arg(directory))?;
    let chart = workspace::root().join("charts/dynomite-operator");
    for values in VALUES.map(Some).into_iter().chain([None]) {
        // Render each values file into its own namespace, because checkov relates objects across
        // files. Otherwise a policy from one rendering would count for a pod from another.
        let name = values.unwrap_or("defaults");
        let mut template = Command::new(helm);
        template
            .args(["template", name, "--namespace", name])
            .arg(&chart);
        if let Some(values) = values {
            template
                .arg("--values")
                .arg(chart.join(format!("ci/{values}-values.yaml")));
        }
        let file = directory.join(format!("chart-{name}.yaml"));
        fs::write(file, process::read(&mut template)?)?;
    }
    Ok(())
}

/// Installs checkov into a cached virtual environment, and returns that environment's Python.
fn install(stage: &Stage) -> Result<PathBuf> {
    let environment = workspace::cache().join(format!("tools/checkov-{VERSION}"));
    let (python, complete) = (environment.join("bin/python"), environment.join("complete"));
    let _lock = workspace::lock("checkov.lock", stage)?;
    if !complete.is_file() {
        stage.note("installing checkov into the cache");
        let mut create = Command::new("python3");
        process::run(create.args(["-m", "venv"]).arg(&environment), stage)?;
        let mut pip = Command::new(&python);
        pip.args(["-m", "pip", "install", "--quiet", "--no-compile"]);
        process::run(pip.arg(format!("checkov=={VERSION}")), stage)?;
        fs::write(complete, "")?;
    }
    Ok(python)
}

/// Compares checkov's failed checks with those that the manual's `page` justifies, and returns a
/// message for each mismatch. The page has table rows like ``| `CKV_K8S_11` | ...``.
fn compare(report: &Value, page: &str) -> Vec<String> {
    let explained: BTreeSet<&str> = page
        .lines()
        .filter_map(|row| row.strip_prefix("| `")?.split('`').next())
        .filter(|id| id.starts_with("CKV"))
        .collect();
    let checks = report["results"]["failed_checks"].as_array();
    let failed: BTreeMap<&str, &Value> = checks
        .into_iter()
        .flatten()
        .map(|check| (check["check_id"].as_str().unwrap_or_default(), check))
        .collect();
    let unexplained = failed.iter().filter(|(id, _)| !explained.contains(*id));
    let unexplained = unexplained.map(|(id, check)| {
        let (name, object) = (&check["check_name"], &check["resource"]);
        format!("{id} {name} fails for {object}: correct it, or give the reason in {PAGE}")
    });
    let stale = explained.iter().filter(|id| !failed.contains_key(*id));
    let stale = stale.map(|id| format!("{id} no longer fails: remove its row from {PAGE}"));
    unexplained.chain(stale).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_without_a_reason_and_a_reason_without_a_failure_are_found() {
        let failed = [1, 2].map(|id| serde_json::json!({"check_id": format!("CKV_K8S_{id}")}));
        let report = serde_json::json!({"results": {"failed_checks": failed}});
        let findings = compare(&report, "| `CKV_K8S_2` | why |\n| `CKV_K8S_11` | why |\n");
        assert_eq!(findings.len(), 2, "{findings:?}");
        assert!(findings[0].starts_with("CKV_K8S_1 "));
        assert!(findings[1].starts_with("CKV_K8S_11 no longer fails"));
    }
}
