//! `cargo xtask demo`: starts a ring, breaks it under load, and counts the lost writes.
//!
//! - `installation`: the operator and the ring; `ring_status`: what the ring reports
//! - `client`, `sample_data`, `load`: the writes, and their check
//! - `faults`: a killed store and a zone without power

mod client;
mod faults;
pub(crate) mod installation;
mod load;
mod ring_status;
mod sample_data;

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use crate::cluster::{self, ClusterOrigin, RunningCluster};
use crate::image::{self, Name};
use crate::plugin;
use crate::stage::{Stages, say};
use client::{Client, PASSWORD};
use installation::{NAMESPACE, OPERATOR_NAMESPACE, RELEASE, RING};
use load::Load;
use ring_status::Ring;
use sample_data::SampleData;

const KEYS: u32 = 10_000;

/// The arguments of `cargo xtask demo`.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// How many keys are loaded before the faults.
    #[arg(long, default_value_t = KEYS)]
    keys: u32,
    /// Uses this image from a registry instead of building and loading one; needed with
    /// --context and --kubeconfig.
    #[arg(long, value_name = "REFERENCE")]
    image: Option<String>,
    #[command(flatten)]
    cluster: cluster::ClusterOptions,
}

/// What became of the ring and of the writes.
struct Report {
    /// The plugin's view of the healed ring.
    view: String,
    loaded: u32,
    writes: load::Writes,
    /// The acknowledged writes that at least one rack lacks.
    lost: usize,
}

impl Report {
    /// Prints the counts, and fails if a write was lost.
    fn conclude(&self) -> Result<()> {
        let under_faults = self.writes.acknowledged.len();
        say(&format!(
            "During the faults, {under_faults} writes were acknowledged and {} got an error. The longest pause was {:.1} s.",
            self.writes.failed,
            self.writes.longest_pause.as_secs_f64()
        ));
        say(&format!(
            "{} writes acknowledged, {} lost",
            self.loaded as usize + under_faults,
            self.lost
        ));
        ensure!(
            self.lost == 0,
            "the ring lost acknowledged writes: please report this as a bug"
        );
        Ok(())
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    check_prerequisites(arguments)?;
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
    let report = show(&cluster, image, arguments.keys, stages)?;
    println!("\n{}", farewell(&cluster, &arguments.cluster));
    println!("\n{}\n", report.view);
    report.conclude()
}

/// Runs the demo as a test, on a running cluster that has the images.
pub(crate) fn rehearse(cluster: &RunningCluster, stages: &mut Stages) -> Result<()> {
    show(cluster, None, KEYS, stages)?.conclude()
}

/// The images of the example ring.
pub(crate) fn archives() -> [PathBuf; 2] {
    ["dynomite-operator", "valkey8"].map(image::archive)
}

/// Fails at once for what would otherwise fail after minutes of compiling.
fn check_prerequisites(arguments: &Arguments) -> Result<()> {
    ensure!(
        arguments.image.is_some() || !arguments.cluster.is_existing(),
        "images cannot be loaded into a cluster that we did not make: build one by `cargo xtask \
         images ours`, push it to a registry that the cluster can pull from, and name it by --image"
    );
    cluster::check_prerequisites(&arguments.cluster)?;
    if arguments.image.is_none() {
        image::check_prerequisites().context("this machine cannot build the demo's images: build ours by `docker build`, push it, and name it by --image")?;
    }
    Ok(())
}

fn show(
    cluster: &RunningCluster,
    image: Option<&str>,
    keys: u32,
    stages: &mut Stages,
) -> Result<Report> {
    installation::install_operator(cluster, image, stages)?;
    let ring = stages.run("ring", |stage| {
        installation::apply_example(cluster, stage)?;
        Ring::default().follow(cluster, "become ready", Ring::is_whole, stage)
    })?;
    let racks = ring.racks();
    // The client runs in the first rack, so the faults strike the other racks.
    let (home, others) = racks.split_first().context("the ring has no rack")?;
    let data = SampleData::new();
    let mut client = Client::connect(cluster, ring.first_of(home)?)?;
    let mut written: Vec<u32> = (0..keys).collect();
    stages.run(&format!("load {keys} keys"), |_| {
        data.fill(&mut client, &written)
    })?;

    let load = Load::start(client, data, keys);
    let healed = faults::inject(cluster, &ring, others, &load, stages);
    let writes = load.stop()?;
    let ring = healed?;

    written.extend(&writes.acknowledged);
    let mut lost = BTreeSet::new();
    for rack in &racks {
        lost.extend(stages.run(&format!("read every key in {rack}"), |_| {
            data.missing(
                &mut Client::connect(cluster, ring.first_of(rack)?)?,
                &written,
            )
        })?);
    }
    Ok(Report {
        view: ring_status::view(cluster)?,
        loaded: keys,
        writes,
        lost: lost.len(),
    })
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
