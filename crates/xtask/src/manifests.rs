//! Renders the operator's Helm chart into plain Kubernetes manifests, for people without Helm.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::stage::Stages;
use crate::{cluster, crds, process, workspace};

/// The YAML that precedes the rendered chart. It creates the operator's namespace, as Helm would.
const HEADER: &str = "\
# The operator for all namespaces, without Helm. Generated from
# charts/dynomite-operator; the image has to be yours (`cargo xtask images`).
#
#   kubectl apply --server-side -f crds/ -f deploy/operator.yaml
apiVersion: v1
kind: Namespace
metadata:
  name: dynomite-system
  labels:
    pod-security.kubernetes.io/enforce: restricted
";

/// Lines that apply only to objects that Helm manages, and are therefore removed.
const HELM_ONLY: [&str; 3] = [
    "# Source: ",
    "helm.sh/chart: ",
    "app.kubernetes.io/managed-by: Helm",
];

pub(crate) fn path() -> PathBuf {
    workspace::root().join("deploy/operator.yaml")
}

/// Rewrites the file if it is out of date.
pub(crate) fn run() -> Result<()> {
    let helm = cluster::helm(&mut Stages::new())?;
    crds::update(&path(), &generate(&helm)?)
}

/// The file's text, rendered from the current chart.
pub(crate) fn generate(helm: &Path) -> Result<String> {
    let rendered = process::read(
        Command::new(helm)
            .args(["template", "dynomite-operator"])
            .arg(workspace::root().join("charts/dynomite-operator"))
            .args(["--namespace", "dynomite-system"])
            .args(["--set", "crds.install=false"]),
    )?;
    Ok(format!("{HEADER}{}", plain(&rendered)))
}

/// The rendered manifests without Helm's own lines.
fn plain(rendered: &str) -> String {
    rendered
        .lines()
        .filter(|line| {
            let content = line.trim_start();
            !content.is_empty() && !HELM_ONLY.iter().any(|mark| content.starts_with(mark))
        })
        .fold(String::new(), |text, line| text + line + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_of_helm_are_left_out() {
        let rendered = "---\n# Source: a/b.yaml\nkind: A\nmetadata:\n  labels:\n    helm.sh/chart: a-1\n    app.kubernetes.io/managed-by: Helm\n    x: y\n\n# kept\n";
        assert_eq!(
            plain(rendered),
            "---\nkind: A\nmetadata:\n  labels:\n    x: y\n# kept\n"
        );
    }
}
