//! `cargo xtask demo`: starts a ring, breaks it under load, and counts the lost writes.
//!
//! - `count`, with `client`, `sample_data` and `load`: writes keys, and checks that none is lost
//! - `installation`, `ring_status`, `faults`: installs a ring on a cluster, kills a store, and
//!   powers off a zone
//! - `local_ring`: does the same without a cluster

mod client;
mod count;
mod faults;
pub(crate) mod installation;
mod load;
pub(crate) mod local_ring;
mod ring_status;
mod sample_data;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use crate::cluster::{self, ClusterOrigin, RunningCluster};
use crate::image::{self, Name};
use crate::plugin;
use crate::stage::{Stages, say};
use client::{Client, PASSWORD};
use count::{Count, Subject};
use installation::{NAMESPACE, OPERATOR_NAMESPACE, RELEASE, RING};
use load::Load;
use ring_status::Ring;

const KEYS: u32 = 10_000;

/// The arguments of `cargo xtask demo`.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// How many keys are loaded before the faults.
    #[arg(long, default_value_t = KEYS)]
    keys: u32,
    /// Uses a local ring instead of a Kubernetes cluster. This is the default on a machine that
    /// cannot run a cluster.
    #[arg(long, conflicts_with_all = ["image", "context", "kubeconfig"])]
    local: bool,
    /// Uses this image from a registry instead of building and loading one; needed with
    /// --context and --kubeconfig.
    #[arg(long, value_name = "REFERENCE")]
    image: Option<String>,
    #[command(flatten)]
    cluster: cluster::ClusterOptions,
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    if arguments.local {
        return local_ring::run(arguments.keys);
    }
    if let Err(obstacle) = check_prerequisites(arguments) {
        if arguments.image.is_some() || arguments.cluster.is_chosen() {
            return Err(obstacle);
        }
        say("This machine cannot run a cluster, so the demo uses a local ring without Kubernetes.");
        say(&format!("For a cluster: {obstacle:#}.\n"));
        return local_ring::run(arguments.keys);
    }
    let stages = &mut Stages::new();
    let image = arguments.image.as_deref();
    if image.is_none() {
        let images = image::Arguments {
            names: vec![Name::Ours, Name::Valkey8],
            quick: true,
            ..image::Arguments::default()
        };
        image::build(&images, stages)?;
    }
    plugin::build(stages)?;
    let cluster = cluster::ensure_up(&arguments.cluster, stages)?;
    if image.is_none() {
        cluster::load(&cluster, &archives(), stages)?;
    }
    let count = show(&cluster, image, arguments.keys, stages)?;
    println!("\n{}", farewell(&cluster, &arguments.cluster));
    count.conclude()
}

/// Runs the demo as a test, on a running cluster that has the images.
pub(crate) fn rehearse(cluster: &RunningCluster, stages: &mut Stages) -> Result<()> {
    show(cluster, None, KEYS, stages)?.conclude()
}

/// The paths of the container image archives that the example ring needs.
pub(crate) fn archives() -> [PathBuf; 2] {
    ["dynomite-operator", "valkey8"].map(image::archive)
}

/// Checks up front for problems that would otherwise show only after minutes of compiling.
fn check_prerequisites(arguments: &Arguments) -> Result<()> {
    ensure!(
        arguments.image.is_some() || !arguments.cluster.is_existing(),
        "images cannot be loaded into an existing cluster: build the image with `cargo xtask \
         images ours`, push it to a registry that the cluster can pull from, and pass it with --image"
    );
    cluster::check_prerequisites(&arguments.cluster)?;
    if arguments.image.is_none() {
        image::check_prerequisites().context("this machine cannot build the demo's images: build the operator's image with `docker build`, push it, and pass it with --image")?;
    }
    Ok(())
}

fn show(
    cluster: &RunningCluster,
    image: Option<&str>,
    keys: u32,
    stages: &mut Stages,
) -> Result<Count> {
    installation::install_operator(cluster, image, stages)?;
    let ring = stages.run("ring", |stage| {
        installation::apply_example(cluster, stage)?;
        Ring::default().follow(cluster, "become ready", Ring::is_whole, stage)
    })?;
    Count::take(&mut ClusterRing { cluster, ring }, keys, stages)
}

struct ClusterRing<'a> {
    cluster: &'a RunningCluster,
    ring: Ring,
}

impl Subject for ClusterRing<'_> {
    fn racks(&self) -> Vec<String> {
        self.ring.racks()
    }

    fn connect(&self, rack: &str) -> Result<Client> {
        Client::connect(self.cluster, self.ring.first_of(rack)?)
    }

    fn harm(&mut self, racks: &[String], load: &Load, stages: &mut Stages) -> Result<()> {
        self.ring = faults::inject(self.cluster, &self.ring, racks, load, stages)?;
        Ok(())
    }

    fn view(&self) -> Result<String> {
        ring_status::view(self.cluster)
    }
}

/// The closing message, which shows how to use the ring and how to remove it.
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
  export KUBECTL_PATH={kubectl}
  {plugin} --namespace {NAMESPACE} status   # or ui, top, cli, --help
  {kubectl} --namespace {NAMESPACE} get secret {RING}-app -o '{PASSWORD}'
  {kubectl} --namespace {NAMESPACE} exec -it {RING}-dc1-a-0 -c store -- redis-cli -h {RING} -p {port} --tls --cacert {ca} --askpass
From this machine, with any Redis client on port {port}, and password and ca.crt of the Secret {RING}-app:
  {kubectl} --namespace {NAMESPACE} port-forward service/{RING} {port}:{port}
Remove everything:
  {remove}",
        kubeconfig = cluster.kubeconfig.display(),
        plugin = plugin::program().display(),
        port = client::PORT,
        ca = client::CA_IN_POD,
    )
}
