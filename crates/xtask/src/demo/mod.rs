//! `cargo xtask demo`: from nothing to a ring that serves, with a proof that it does.

mod ring_status;
mod sample_data;

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::cluster::{self, ClusterOrigin, RunningCluster};
use crate::image::{self, Name};
use crate::stage::{Stage, Stages};
use crate::{process, workspace};
use ring_status::Ring;
use sample_data::Client;

/// Where the operator is installed, and the name of its release.
const OPERATOR_NAMESPACE: &str = "dynomite-system";
const RELEASE: &str = "dynomite-operator";

const NAMESPACE: &str = "demo";

/// The ring, and its name there.
const EXAMPLE: &str = "deploy/examples/three-zones.yaml";
const RING: &str = "ring";

/// Makes kubectl print the password in the Secret for applications.
const PASSWORD: &str = "go-template={{.data.password | base64decode}}";
/// How long operator and ring may take: the ring is promised in a minute once images are there.
const OPERATOR_READY_WITHIN: &str = "120s";
const RING_READY_WITHIN: Duration = Duration::from_mins(5);

/// How often the ring's status is read while waiting.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The arguments of `cargo xtask demo`.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// How many keys are written and read back.
    #[arg(long, default_value_t = 10_000)]
    keys: u32,
    /// Uses this image from a registry instead of building and loading one; needed with
    /// --context and --kubeconfig.
    #[arg(long, value_name = "REFERENCE")]
    image: Option<String>,
    #[command(flatten)]
    cluster: cluster::ClusterOptions,
}

/// Brings everything up, writes and reads, prints the ring.
pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let mut stages = Stages::new();
    let result = show(arguments, &mut stages);
    println!();
    stages.summary();
    let (cluster, ring) = result?;
    println!("\n{}", ring.table());
    println!("{}", farewell(&cluster, &arguments.cluster));
    Ok(())
}

fn show(arguments: &Arguments, stages: &mut Stages) -> Result<(RunningCluster, Ring)> {
    ensure!(
        arguments.image.is_some() || !arguments.cluster.is_existing(),
        "images cannot be loaded into a cluster that we did not make: build one by `cargo xtask \
         images ours`, push it to a registry that the cluster can pull from, and name it by --image"
    );
    if arguments.image.is_none() {
        let images = image::Arguments {
            names: vec![Name::Ours, Name::Valkey8],
            quick: true,
            ..image::Arguments::default()
        };
        image::build(&images, stages)?;
    }
    let cluster = cluster::ensure_up(&arguments.cluster, stages)?;
    if arguments.image.is_none() {
        let archives = ["dynomite-operator", "valkey8"].map(image::archive);
        cluster::load(&cluster, &archives, stages)?;
    }
    let ring = on(&cluster, arguments.image.as_deref(), arguments.keys, stages)?;
    Ok((cluster, ring))
}

/// Runs the demo as a test, on a running cluster that has the images, and cleans up
/// afterwards.
pub(crate) fn rehearse(cluster: &RunningCluster, stages: &mut Stages) -> Result<()> {
    const KEYS: u32 = 1000;
    let shown = on(cluster, None, KEYS, stages).map(drop);
    let helm = cluster::helm(stages)?;
    let removed = stages.run("remove ring and operator", |stage| {
        let kubectl = |args: &[&str]| process::run(cluster.kubectl().args(args), stage).map(drop);
        // The operator has to be there while the ring goes.
        kubectl(&["--namespace", NAMESPACE, "delete", "dyn", "--all"])?;
        let mut uninstall = Command::new(&helm);
        uninstall.env("KUBECONFIG", &cluster.kubeconfig);
        uninstall.args(["uninstall", RELEASE, "--wait"]);
        process::run(uninstall.args(["--namespace", OPERATOR_NAMESPACE]), stage)?;
        kubectl(&["delete", "namespace", NAMESPACE, "--wait=false"])
    });
    shown.and(removed)
}

fn on(
    cluster: &RunningCluster,
    image: Option<&str>,
    keys: u32,
    stages: &mut Stages,
) -> Result<Ring> {
    let helm = cluster::helm(stages)
        .inspect_err(|error| println!("    no helm ({error:#}): plain manifests instead"))
        .ok();
    stages.run("operator", |stage| {
        for namespace in [OPERATOR_NAMESPACE, NAMESPACE] {
            ensure_namespace(cluster, namespace, stage)?;
        }
        match helm {
            Some(helm) => by_helm(cluster, &helm, image, stage),
            None => by_manifests(cluster, stage),
        }
    })?;
    let ring = stages.run("ring", |stage| {
        apply_example(cluster, stage)?;
        wait_until_ready(cluster, stage)
    })?;
    exercise(cluster, &ring, keys, stages)?;
    Ok(ring)
}

/// Makes a namespace in which only pods of the restricted level may run.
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
    helm: &PathBuf,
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
        .args(["--wait", "--timeout", OPERATOR_READY_WITHIN]);
    let (repository, tag) = image
        .unwrap_or(image::OURS)
        .rsplit_once(':')
        .context("--image needs a tag")?;
    command.args([
        "--set",
        &format!("image.repository={repository},image.tag={tag}"),
    ]);
    if let (None, Some(digest)) = (image, image::digest("dynomite-operator")) {
        // The tag of a local image stays when its content changes; only another annotation makes
        // the pod template differ then, so that an operator that already runs is replaced.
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
        .arg(format!("--timeout={OPERATOR_READY_WITHIN}"));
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

fn apply_example(cluster: &RunningCluster, stage: &Stage) -> Result<()> {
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

/// The example with its racks in a cluster's own zones.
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

/// Waits until the ring is Ready, and reports each node that becomes ready.
fn wait_until_ready(cluster: &RunningCluster, stage: &Stage) -> Result<Ring> {
    let begun = Instant::now();
    let mut known = Vec::new();
    loop {
        let ring = Ring::read(cluster, NAMESPACE, RING)?;
        for node in ring.nodes.iter().filter(|node| node.ready) {
            if !known.contains(&node.name) {
                stage.note(&format!(
                    "{} is ready after {:.1} s",
                    node.name,
                    begun.elapsed().as_secs_f64()
                ));
                known.push(node.name.clone());
            }
        }
        stage.progress(known.len() as u64, ring.size as u64);
        if ring.ready {
            return Ok(ring);
        }
        stage.live(&ring.message);
        if begun.elapsed() > RING_READY_WITHIN {
            bail!(
                "the ring is not Ready after {} s: {}\n{}",
                RING_READY_WITHIN.as_secs(),
                ring.message,
                ring.table()
            );
        }
        std::thread::sleep(LOOK_EVERY);
    }
}

/// Writes through the first rack and reads everything through each of the others.
fn exercise(cluster: &RunningCluster, ring: &Ring, keys: u32, stages: &mut Stages) -> Result<()> {
    let get = [
        "--namespace",
        NAMESPACE,
        "get",
        "secret",
        &format!("{RING}-app"),
    ];
    let password = process::read(cluster.kubectl().args(get).args(["--output", PASSWORD]))?;
    let client = |rack: &str| -> Result<Client<'_>> {
        let node = ring
            .nodes
            .iter()
            .find(|node| node.rack == rack)
            .with_context(|| format!("the rack {rack} has no node"))?;
        Ok(Client {
            cluster,
            namespace: NAMESPACE,
            pod: node.name.clone(),
            host: format!("{RING}-{rack}"),
            password: password.trim(),
        })
    };
    let racks = ring.racks();
    let (first, others) = racks.split_first().context("the ring has no rack")?;
    stages.run(&format!("write {keys} keys through {first}"), |stage| {
        client(first)?.write(keys, stage)
    })?;
    for rack in others {
        stages.run(&format!("read {keys} keys through {rack}"), |stage| {
            client(rack)?.read(keys, stage)
        })?;
    }
    Ok(())
}

/// How to go on from here.
fn farewell(cluster: &RunningCluster, options: &cluster::ClusterOptions) -> String {
    let kubectl = cluster.kubectl.display();
    let remove = match (&cluster.origin, &options.name) {
        (ClusterOrigin::Named, _) => format!(
            "{kubectl} delete namespace {NAMESPACE}
  helm uninstall {RELEASE} --namespace {OPERATOR_NAMESPACE}"
        ),
        (_, Some(name)) => format!("cargo xtask cluster --name {name} down"),
        (_, None) => "cargo xtask cluster down".to_owned(),
    };
    format!(
        "Use it:
  export KUBECONFIG={kubeconfig}
  {kubectl} --namespace {NAMESPACE} get dyn
  {kubectl} --namespace {NAMESPACE} describe dyn {RING}
  {kubectl} --namespace {NAMESPACE} get secret {RING}-app -o '{PASSWORD}'
  {kubectl} --namespace {NAMESPACE} exec -it {RING}-dc1-a-0 -c store -- redis-cli -h {RING} -p {port} --tls --cacert {ca} --askpass
From this machine, with any Redis client on port {port}, and password and ca.crt of the Secret {RING}-app:
  {kubectl} --namespace {NAMESPACE} port-forward service/{RING} {port}:{port}
Remove everything:
  {remove}",
        kubeconfig = cluster.kubeconfig.display(),
        port = sample_data::PORT,
        ca = sample_data::CA_IN_POD,
    )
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
