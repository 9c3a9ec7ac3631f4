//! Installs the operator and the example ring, and removes them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cluster::{self, ClusterOrigin, RunningCluster};
use crate::stage::{Stage, Stages};
use crate::{image, process, workspace};

/// The operator's namespace, and the name of its Helm release. The guides use the same names.
pub(super) const OPERATOR_NAMESPACE: &str = "dynomite-system";
pub(super) const RELEASE: &str = "dynomite-operator";

pub(super) const NAMESPACE: &str = "demo";

/// The path of the example ring's YAML file, and the ring's name in that file.
const EXAMPLE: &str = "deploy/examples/three-zones.yaml";
pub(super) const RING: &str = "ring";

const OPERATOR_READY_TIMEOUT: &str = "120s";

pub(super) fn install_operator(
    cluster: &RunningCluster,
    image: Option<&str>,
    stages: &mut Stages,
) -> Result<()> {
    let helm = cluster::helm(stages)
        .inspect_err(|error| {
            println!(
                "    Helm is unavailable ({error:#}), so the demo installs the plain manifests"
            );
        })
        .ok();
    stages.run("operator", |stage| {
        for namespace in [OPERATOR_NAMESPACE, NAMESPACE] {
            ensure_namespace(cluster, namespace, stage)?;
        }
        match helm {
            Some(helm) => by_helm(cluster, &helm, image, stage),
            None => by_manifests(cluster, stage),
        }
    })
}

/// Whether the `DynomiteCluster` CRD is installed in the cluster.
pub(crate) fn exists(cluster: &RunningCluster) -> Result<bool> {
    let get = [
        "get",
        "crd/dynomiteclusters.dynomite.io",
        "--ignore-not-found",
    ];
    Ok(!process::read(cluster.kubectl().args(get))?.is_empty())
}

/// Removes the rings of the demo and the guides with their data, then the operator and the CRDs.
pub(crate) fn remove(cluster: &RunningCluster, helm: &Path, stage: &Stage) -> Result<()> {
    if !exists(cluster)? {
        return Ok(());
    }
    let delete = |what: &[&str]| {
        let mut kubectl = cluster.kubectl();
        kubectl
            .current_dir(workspace::root())
            .args(["delete", "--timeout=3m"]);
        process::run(kubectl.args(what), stage).map(drop)
    };
    // Delete the rings first, because the operator must be running to finish their deletion.
    for namespace in ["default", NAMESPACE] {
        delete(&["dyn", "--all", "--namespace", namespace])?;
        let ours = "--selector=app.kubernetes.io/name=dynomite";
        delete(&["pvc,configmap,secret", ours, "--namespace", namespace])?;
    }
    let mut uninstall = Command::new(helm);
    uninstall.env("KUBECONFIG", &cluster.kubeconfig);
    uninstall.args(["uninstall", RELEASE, "--wait"]);
    process::run(uninstall.args(["--namespace", OPERATOR_NAMESPACE]), stage)?;
    delete(&["--filename", "crds"])
}

/// Creates a namespace that enforces the `restricted` Pod Security level.
fn ensure_namespace(cluster: &RunningCluster, name: &str, stage: &Stage) -> Result<()> {
    let mut get = cluster.kubectl();
    if !process::capture(get.args(["get", "namespace", name]), stage)?.success {
        let mut create = cluster.kubectl();
        process::run(create.args(["create", "namespace", name]), stage)?;
    }
    let mut label = cluster.kubectl();
    label.args(["label", "--overwrite", "namespace", name]);
    label.arg("pod-security.kubernetes.io/enforce=restricted");
    process::run(&mut label, stage).map(drop)
}

fn by_helm(
    cluster: &RunningCluster,
    helm: &Path,
    image: Option<&str>,
    stage: &Stage,
) -> Result<()> {
    stage.note("helm upgrade --install");
    let mut command = Command::new(helm);
    command
        .env("KUBECONFIG", &cluster.kubeconfig)
        .args(["upgrade", "--install", RELEASE])
        .arg(workspace::root().join("charts/dynomite-operator"))
        .args(["--namespace", OPERATOR_NAMESPACE])
        .args(["--wait", "--timeout", OPERATOR_READY_TIMEOUT]);
    let (repository, tag) = image
        .unwrap_or(image::OURS)
        .rsplit_once(':')
        .context("--image needs a tag")?;
    command.args([
        "--set",
        &format!("image.repository={repository},image.tag={tag}"),
    ]);
    if let (None, Some(digest)) = (image, image::digest("dynomite-operator")) {
        // A rebuilt local image keeps its tag, so the pod template would not change. Put the
        // image's digest into an annotation, so that a running operator is replaced.
        command.args([
            "--set-string",
            &format!("podAnnotations.dynomite\\.io/image={digest}"),
        ]);
    }
    process::run(&mut command, stage).map(drop)
}

fn rolled_out(cluster: &RunningCluster, stage: &Stage) -> Result<()> {
    let mut command = cluster.kubectl();
    command
        .args(["--namespace", OPERATOR_NAMESPACE, "rollout", "status"])
        .arg(format!("deployment/{RELEASE}"))
        .arg(format!("--timeout={OPERATOR_READY_TIMEOUT}"));
    process::run(&mut command, stage).map(drop)
}

fn by_manifests(cluster: &RunningCluster, stage: &Stage) -> Result<()> {
    stage.note("kubectl apply");
    let root = workspace::root();
    let mut command = cluster.kubectl();
    command.args(["apply", "--server-side", "--force-conflicts"]);
    for part in ["crds", "deploy/operator.yaml"] {
        command.arg("--filename").arg(root.join(part));
    }
    process::run(&mut command, stage)?;
    rolled_out(cluster, stage)
}

pub(super) fn apply_example(cluster: &RunningCluster, stage: &Stage) -> Result<()> {
    let mut example = workspace::root().join(EXAMPLE);
    if matches!(cluster.origin, ClusterOrigin::Named) {
        let text = fs::read_to_string(&example)?;
        let text = in_zones(&text, &zones(cluster)?)?;
        example = workspace::target().join("demo.yaml");
        fs::write(&example, text)?;
    }
    stage.note(&format!("kubectl apply -f {}", example.display()));
    let mut command = cluster.kubectl();
    command
        .args(["--namespace", NAMESPACE, "apply", "--filename"])
        .arg(example);
    process::run(&mut command, stage).map(drop)
}

fn zones(cluster: &RunningCluster) -> Result<BTreeSet<String>> {
    let label = r"jsonpath={.items[*].metadata.labels.topology\.kubernetes\.io/zone}";
    let said = process::read(cluster.kubectl().args(["get", "nodes", "-o", label]))?;
    Ok(said.split_whitespace().map(str::to_owned).collect())
}

/// Rewrites the example so that its racks use the zones of this cluster.
fn in_zones(example: &str, zones: &BTreeSet<String>) -> Result<String> {
    const OURS: [&str; 3] = ["zone-a", "zone-b", "zone-c"];
    ensure!(
        zones.len() >= OURS.len(),
        "the demo needs nodes in three zones, and those of this cluster are in {zones:?}: give them \
         the label topology.kubernetes.io/zone, or apply deploy/examples/one-rack.yaml by hand"
    );
    let own = |line: &str| {
        let mut pairs = OURS.iter().zip(zones);
        let found = pairs.find(|(ours, _)| line.trim() == format!("zone: {ours}"));
        found.map_or_else(|| line.to_owned(), |(ours, own)| line.replace(ours, own))
    };
    Ok(example.lines().map(|line| own(line) + "\n").collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn racks_lie_in_the_clusters_own_zones() {
        let example = fs::read_to_string(workspace::root().join(EXAMPLE)).unwrap();
        let zones = ["eu-1a", "eu-1b", "zone-a", "zone-b"].map(str::to_owned);
        let text = in_zones(&example, &zones.clone().into()).unwrap();
        let racks = text
            .lines()
            .filter_map(|line| line.trim().strip_prefix("zone: "));
        assert_eq!(racks.collect::<Vec<_>>(), &zones[..3]);
        let error = in_zones(&example, &zones[..2].iter().cloned().collect()).unwrap_err();
        assert!(error.to_string().contains("three zones"), "{error}");
    }
}
