//! Provides the Kubernetes cluster for tests and demos. It can be an existing cluster that the user
//! specifies, a kind cluster, or the *embedded cluster*, which runs in Linux namespaces on this
//! machine.

mod capture;
mod cgroups;
mod control;
mod control_plane;
mod existing;
mod holder;
mod idle_group;
mod ip_family;
mod kind;
mod kubernetes_node;
mod locations;
mod pki;
mod policies;
mod prerequisites;
mod programs;
mod startup;
mod supervisor;
mod system_images;
mod volume_provisioner;

use std::ffi::OsStr;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command as Process, Stdio};

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, Subcommand, ValueEnum};
use rustix::process::{Pid, Signal, kill_process};

use crate::stage::Stages;
use cgroups::Hierarchies;
use control::Request;
pub use control::{ComponentAction, NodeAction, PolicyEnforcement};
pub use idle_group::IdleGroup;
use ip_family::IpFamily;
use locations::{Layout, NODES, Node};
pub use programs::{KubernetesRelease, helm};

/// Selects a cluster.
#[derive(Args, Clone, Debug, Default)]
pub struct ClusterOptions {
    /// Uses an existing cluster, given by this kubeconfig context.
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// Uses an existing cluster, given by this kubeconfig file. Without this option, --context
    /// refers to kubectl's default kubeconfig.
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// Creates a cluster with this provider. The default is kind if Docker and kind are
    /// installed, else the embedded cluster.
    #[arg(long, global = true, value_enum, env = PROVIDER_VARIABLE)]
    pub provider: Option<ClusterProvider>,
    /// The Kubernetes release that the embedded cluster runs.
    #[arg(long, global = true, value_enum, env = KUBERNETES_VARIABLE)]
    pub kubernetes: Option<KubernetesRelease>,
    /// Gives a new embedded cluster IPv6 addresses only.
    #[arg(long, global = true, env = IPV6_VARIABLE)]
    pub ipv6: bool,
    /// The cluster's name. The default is `dynomite`, or `tests` for tests.
    #[arg(long, global = true, env = NAME_VARIABLE)]
    pub name: Option<String>,
}

/// The environment variable that passes the cluster's name to child programs.
pub const NAME_VARIABLE: &str = "DYNOMITE_CLUSTER";
const IPV6_VARIABLE: &str = "DYNOMITE_IPV6";
pub const PROVIDER_VARIABLE: &str = "DYNOMITE_PROVIDER";
/// The environment variable that selects the embedded cluster's Kubernetes release.
pub const KUBERNETES_VARIABLE: &str = "DYNOMITE_KUBERNETES";

impl ClusterOptions {
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or("dynomite")
    }

    /// The Kubernetes release that the embedded cluster runs.
    fn release(&self) -> KubernetesRelease {
        self.kubernetes.unwrap_or_default()
    }

    fn layout_to_start(&self) -> Result<Layout> {
        let family = if self.ipv6 {
            IpFamily::V6
        } else {
            IpFamily::V4
        };
        Ok(Layout::new(self.name())?.with_family(family))
    }

    /// Whether the user has specified an existing cluster.
    pub fn is_existing(&self) -> bool {
        self.context.is_some() || self.kubeconfig.is_some()
    }

    /// Whether the user has chosen a cluster or a provider explicitly. The caller must then not
    /// fall back to another cluster.
    pub fn is_chosen(&self) -> bool {
        self.is_existing() || self.provider.is_some()
    }

    /// The options for tests. By default, tests get their own embedded cluster (in Linux namespaces
    /// on this machine). Only that kind of cluster can inject node faults, and a separate cluster
    /// does not disturb a running demo.
    #[must_use]
    pub fn for_tests(&self) -> Self {
        let mut options = self.clone();
        if !self.is_existing() {
            options.provider.get_or_insert(ClusterProvider::Embedded);
            options.name.get_or_insert_with(|| "tests".to_owned());
        }
        options
    }
}

/// The tool that creates the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClusterProvider {
    /// A real Kubernetes cluster that runs in Linux namespaces on this machine, under one parent
    /// process.
    Embedded,
    /// Kubernetes in Docker.
    Kind,
}

/// The arguments of `cargo xtask cluster`.
#[derive(Args)]
pub struct ClusterCommand {
    #[command(flatten)]
    options: ClusterOptions,
    #[command(subcommand)]
    action: Action,
}

/// The subcommands of `cargo xtask cluster`.
#[derive(Subcommand)]
enum Action {
    /// Starts the cluster, unless it is up.
    Up,
    /// Stops the cluster and removes every trace of it.
    Down,
    /// Lists the running components and the paths of logs and kubeconfig.
    Status,
    /// Loads image archives into all nodes.
    Load {
        /// Archives as `docker save` or `cargo xtask images` write them.
        #[arg(required = true)]
        archives: Vec<PathBuf>,
    },
    /// Prints the path of a kubeconfig: `export KUBECONFIG=$(cargo xtask cluster kubeconfig)`.
    Kubeconfig {
        /// Prints its content instead.
        #[arg(long)]
        content: bool,
    },
    /// Runs kubectl against the cluster.
    Kubectl {
        /// Everything after `--` is passed to kubectl.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Runs helm against the cluster.
    Helm {
        /// Everything after `--` is passed to helm.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Runs a local program inside the embedded cluster's network, with the cluster's DNS server.
    /// The program can reach Services and pods by address and by name.
    Exec {
        /// Runs the program in this node's network instead of the control plane's.
        #[arg(long)]
        node: Option<String>,
        /// The program and its arguments.
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Injects a fault into a node of the embedded cluster, or repairs the node.
    Node {
        /// `node1` is in zone-a, `node2` in zone-b, `node3` in zone-c.
        node: String,
        /// The action.
        #[arg(value_enum)]
        action: NodeAction,
    },
    /// Stops or starts one component of the embedded cluster; `cluster status` lists them.
    Component {
        /// For example `kube-scheduler` or `node1-kubelet`.
        component: String,
        /// The action.
        #[arg(value_enum)]
        action: ComponentAction,
    },
    /// Stops or starts the API server of the embedded cluster.
    Apiserver {
        /// The action.
        #[arg(value_enum)]
        action: ComponentAction,
    },
    /// Records the packets of the embedded cluster's pods until standard input closes. Prints
    /// `capturing` when it has begun, and `captured N dropped M` at the end.
    Capture {
        /// The pcap file to write.
        file: PathBuf,
    },
    /// Makes the embedded cluster enforce network policies, or ignore them again.
    Policies {
        /// The new state.
        #[arg(value_enum)]
        enforcement: PolicyEnforcement,
    },
    /// Runs inside the embedded cluster's namespaces.
    #[command(hide = true)]
    Inner,
    /// Runs the embedded cluster's volume provisioner.
    #[command(hide = true)]
    Volumes,
}

#[derive(Clone, Debug)]
pub struct RunningCluster {
    /// The path of a kubeconfig for the cluster that needs no other file.
    pub kubeconfig: PathBuf,
    /// The path of a kubectl that is compatible with the cluster.
    pub kubectl: PathBuf,
    pub origin: ClusterOrigin,
}

/// How a cluster was created. This decides which operations it supports.
#[derive(Clone, Debug)]
pub enum ClusterOrigin {
    /// The embedded cluster with this name.
    Embedded(String),
    /// The kind cluster with this name.
    Kind(String),
    /// An existing cluster that the user has specified. We never create or delete it.
    Named,
}

pub fn run(command: ClusterCommand) -> Result<()> {
    let ClusterCommand { options, action } = command;
    match action {
        Action::Up => {
            let mut stages = Stages::new();
            let cluster = ensure_up(&options, &mut stages)?;
            stages.summary();
            println!("export KUBECONFIG={}", cluster.kubeconfig.display());
            println!("{} get nodes", cluster.kubectl.display());
            Ok(())
        }
        Action::Down => down(&options),
        Action::Status => status(&options),
        Action::Load { archives } => {
            let mut stages = Stages::new();
            load(&find(&options)?, &archives, &mut stages)
        }
        Action::Kubeconfig { content } => {
            let path = find(&options)?.kubeconfig;
            if content {
                print!("{}", std::fs::read_to_string(path)?);
            } else {
                println!("{}", path.display());
            }
            Ok(())
        }
        Action::Kubectl { arguments } => pass_on(find(&options)?.kubectl().args(arguments)),
        Action::Helm { arguments } => {
            let helm = helm(&mut Stages::new())?;
            let kubeconfig = find(&options)?.kubeconfig;
            pass_on(
                Process::new(helm)
                    .args(arguments)
                    .env("KUBECONFIG", kubeconfig),
            )
        }
        Action::Exec { node, command } => {
            let cluster = find(&options)?;
            let (program, arguments) = command.split_first().context("a program")?;
            let mut process = match node {
                Some(node) => cluster.in_node(&node, program)?,
                None => cluster.command(program)?,
            };
            pass_on(process.args(arguments))
        }
        Action::Node { node, action } => find(&options)?.node(&node, action),
        Action::Component { component, action } => find(&options)?.component(&component, action),
        Action::Apiserver { action } => {
            find(&options)?.component(control_plane::API_SERVER, action)
        }
        Action::Capture { file } => capture::run(&find(&options)?, &file),
        Action::Policies { enforcement } => find(&options)?.policies(enforcement),
        Action::Inner => startup::run(&options.layout_to_start()?, options.release()),
        Action::Volumes => volume_provisioner::run(&Layout::new(options.name())?),
    }
}

/// Fails at once if the selected cluster cannot be started or found on this machine.
pub fn check_prerequisites(options: &ClusterOptions) -> Result<()> {
    if options.is_existing() {
        return find(options).map(drop);
    }
    match provider(options) {
        ClusterProvider::Kind => kind::exists(options.name()).map(drop),
        ClusterProvider::Embedded => prerequisites::check(),
    }
}

pub fn ensure_up(options: &ClusterOptions, stages: &mut Stages) -> Result<RunningCluster> {
    if options.is_existing() {
        return find(options);
    }
    let name = options.name();
    let did = match provider(options) {
        ClusterProvider::Kind => kind::up(name, stages)?,
        ClusterProvider::Embedded => {
            holder::up(&options.layout_to_start()?, options.release(), stages)?
        }
    };
    if !did {
        println!("  = the cluster {name} is already up");
    }
    find(options)
}

/// Finds the selected cluster; fails if it is not up.
pub fn find(options: &ClusterOptions) -> Result<RunningCluster> {
    let mut stages = Stages::new();
    if options.is_existing() {
        ensure!(
            options.provider.is_none(),
            "--provider creates a cluster, but --context and --kubeconfig select an existing cluster: use only one of the two"
        );
        return existing::find(options, &mut stages);
    }
    let name = options.name();
    match provider(options) {
        ClusterProvider::Kind => {
            ensure!(
                kind::exists(name)?,
                "kind has no cluster {name}: run `cargo xtask cluster up`"
            );
            Ok(RunningCluster {
                kubeconfig: kind::kubeconfig(name),
                kubectl: existing::kubectl(&mut stages)?,
                origin: ClusterOrigin::Kind(name.to_owned()),
            })
        }
        ClusterProvider::Embedded => {
            let layout = Layout::new(name)?;
            ensure!(
                holder::is_up(&layout),
                "the cluster {name} is not up: run `cargo xtask cluster up`"
            );
            Ok(RunningCluster {
                kubeconfig: layout.kubeconfig(),
                kubectl: programs::kubectl(options.release(), &mut stages)?,
                origin: ClusterOrigin::Embedded(name.to_owned()),
            })
        }
    }
}

/// Loads the images of the archives into every node of the cluster.
pub fn load(cluster: &RunningCluster, archives: &[PathBuf], stages: &mut Stages) -> Result<()> {
    for archive in archives {
        let archive = archive
            .canonicalize()
            .with_context(|| format!("no archive {}", archive.display()))?;
        let name = archive.file_name().unwrap_or_default().to_string_lossy();
        stages.run(&format!("loading {name}"), |_| match &cluster.origin {
            ClusterOrigin::Embedded(name) => {
                let layout = Layout::new(name)?;
                std::thread::scope(|scope| {
                    NODES
                        .map(|node| {
                            let (socket, archive) = (layout.containerd(node), &archive);
                            scope.spawn(move || kubernetes_node::import(&socket, archive))
                        })
                        .into_iter()
                        .try_for_each(|load| {
                            load.join()
                                .map_err(|_| anyhow::anyhow!("loading panicked"))?
                        })
                })
            }
            ClusterOrigin::Kind(name) => kind::load(name, &archive),
            ClusterOrigin::Named => bail!(
                "images cannot be loaded into an existing cluster: push them to a \
                 registry it can pull from"
            ),
        })?;
    }
    Ok(())
}

impl RunningCluster {
    pub fn kubectl(&self) -> Process {
        let mut command = Process::new(&self.kubectl);
        command.env("KUBECONFIG", &self.kubeconfig);
        command
    }

    /// The path of the API server's audit log. `None` for a kind cluster or an existing cluster.
    pub fn audit_log(&self) -> Option<PathBuf> {
        self.layout().ok().map(|layout| layout.audit())
    }

    /// Returns a command that runs a host program inside the cluster's network. The program can
    /// reach Services and pods, and the API server with the same kubeconfig. It uses the cluster's
    /// DNS server.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Result<Process> {
        let inside = holder::inside(&self.layout()?)?;
        self.enter(&format!("/proc/{inside}/ns/net"), program)
    }

    /// Returns a command that runs a host program inside the network of one node.
    pub fn in_node(&self, node: &str, program: impl AsRef<OsStr>) -> Result<Process> {
        let inside = holder::inside(&self.layout()?)?;
        let namespace = Node::named(node)?.namespace();
        self.enter(
            &format!("/proc/{inside}/root{}", namespace.display()),
            program,
        )
    }

    pub fn node(&self, node: &str, action: NodeAction) -> Result<()> {
        control::ask(&self.layout()?, &Request::Node(node.to_owned(), action)).map(drop)
    }

    /// Sends SIGKILL to the processes of a pod that are called one of `names`.
    pub fn kill(&self, pod_uid: &str, names: &[&str]) -> Result<()> {
        let read = |pid: i32, file| {
            std::fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default()
        };
        let mut pids = Hierarchies::find()?.members(&self.layout()?.cgroup());
        pids.retain(|&pid| {
            read(pid, "cgroup").contains(pod_uid) && names.contains(&read(pid, "comm").trim())
        });
        let pids = pids.into_iter().filter_map(Pid::from_raw);
        let killed = pids
            .filter(|&pid| kill_process(pid, Signal::KILL).is_ok())
            .count();
        ensure!(killed > 0, "the pod {pod_uid} has no process {names:?}");
        Ok(())
    }

    pub fn component(&self, component: &str, action: ComponentAction) -> Result<()> {
        let request = Request::Component(component.to_owned(), action);
        control::ask(&self.layout()?, &request).map(drop)
    }

    /// Turns the enforcement of network policies on or off, and returns when the change is in
    /// effect.
    pub fn policies(&self, enforcement: PolicyEnforcement) -> Result<()> {
        let layout = self.layout()?;
        if enforcement == PolicyEnforcement::On {
            policies::prepare(&mut Stages::new())?;
        }
        control::ask(&layout, &Request::Policies(enforcement)).map(drop)
    }

    fn layout(&self) -> Result<Layout> {
        match &self.origin {
            ClusterOrigin::Embedded(name) => Layout::new(name),
            ClusterOrigin::Kind(_) | ClusterOrigin::Named => {
                bail!("only the embedded cluster can do this")
            }
        }
    }

    /// Builds a command that runs `program` in one of the cluster's network namespaces, with the
    /// cluster's `resolv.conf`. All other files are the host's.
    fn enter(&self, namespace: &str, program: impl AsRef<OsStr>) -> Result<Process> {
        let mut command = Process::new("nsenter");
        command
            .arg(format!("--net={namespace}"))
            .args(["unshare", "--mount", "sh", "-c"])
            .arg("mount --bind \"$0\" /etc/resolv.conf && exec \"$@\"")
            .arg(self.layout()?.resolv_conf())
            .arg(program)
            .env("KUBECONFIG", &self.kubeconfig);
        Ok(command)
    }
}

fn provider(options: &ClusterOptions) -> ClusterProvider {
    options.provider.unwrap_or_else(|| {
        if kind::usable() {
            ClusterProvider::Kind
        } else {
            ClusterProvider::Embedded
        }
    })
}

fn down(options: &ClusterOptions) -> Result<()> {
    ensure!(
        !options.is_existing(),
        "an existing cluster is not ours to end"
    );
    let name = options.name();
    let found = match provider(options) {
        ClusterProvider::Kind => kind::down(name)?,
        ClusterProvider::Embedded => holder::down(&Layout::new(name)?)?,
    };
    if found {
        println!("the cluster {name} is gone");
    } else {
        println!("there is no cluster {name}");
    }
    Ok(())
}

fn status(options: &ClusterOptions) -> Result<()> {
    if !options.is_existing() && provider(options) == ClusterProvider::Embedded {
        let layout = Layout::new(options.name())?;
        if holder::is_half_up(&layout) {
            println!(
                "{}: starting, or left half-way; logs in {}",
                layout.name(),
                layout.logs().display()
            );
            return Ok(());
        }
        if !holder::is_up(&layout) {
            println!("{}: down", layout.name());
            return Ok(());
        }
        let text = format!(
            "{}: up\n{}kubeconfig\t{}\nlogs\t{}\naudit\t{}\n",
            layout.name(),
            control::ask(&layout, &Request::Status)?,
            layout.kubeconfig().display(),
            layout.logs().display(),
            layout.audit().display(),
        );
        // Ignore write errors, because a reader such as `head` may close the pipe early.
        let _ = std::io::stdout().write_all(text.as_bytes());
    }
    let cluster = find(options)?;
    pass_on(cluster.kubectl().args([
        "get",
        "nodes",
        "--label-columns=topology.kubernetes.io/zone",
    ]))
}

/// Runs a program in the foreground. If it fails, this process exits with the same code and prints
/// nothing, because the program has printed its own error.
fn pass_on(command: &mut Process) -> Result<()> {
    let status = command
        .stdin(Stdio::inherit())
        .status()
        .with_context(|| format!("starting {}", command.get_program().display()))?;
    if !status.success() {
        std::process::exit(status.code().unwrap_or(1));
    }
    Ok(())
}
