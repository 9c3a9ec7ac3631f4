//! Simulates one Kubernetes node of the test cluster, with its own network namespace, cgroups,
//! containerd, kubelet and kube-proxy. Also powers the node off and on.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};

use super::cgroups::{Hierarchies, NODE_SYSTEM_WEIGHT};
use super::control_plane::arguments;
use super::ip_family::IpFamily;
use super::locations::{Layout, NODES, Node, fill};
use super::programs::Programs;
use super::supervisor::{Component, Supervisor};
use super::{prerequisites, system_images};
use crate::{filesystem, process};

const CNI: &str = include_str!("../../config/cni.conflist");
const CONTAINERD: &str = include_str!("../../config/containerd.toml");
const KUBELET: &str = include_str!("../../config/kubelet.yaml");
const KUBE_PROXY: &str = include_str!("../../config/kube-proxy.yaml");

/// The hard-coded directory in which every kubelet puts its socket for device plugins.
pub(super) const KUBELET_DIRECTORY: &str = "/var/lib/kubelet";
/// The bridge that connects the nodes with the control plane.
const BRIDGE: &str = "nodes";
/// How long containerd may take to open its socket.
const CONTAINERD_START_TIMEOUT: Duration = Duration::from_secs(20);

/// Starts and stops nodes.
#[derive(Clone)]
pub(super) struct Host {
    pub(super) layout: Layout,
    pub(super) programs: Programs,
    /// Runs and restarts the nodes' programs, such as containerd and the kubelet.
    pub(super) supervisor: Supervisor,
}

/// Creates the bridge between the control plane and the nodes.
pub(super) fn create_network(family: IpFamily) -> Result<()> {
    process::read(Command::new("sh").args(["-c", family.forwarding()]))?;
    ip(&format!(
        "link set lo up\n\
         link add {BRIDGE} type bridge\n\
         addr add {} dev {BRIDGE}\n\
         link set {BRIDGE} up\n",
        family.among_nodes(family.control_plane())
    ))
}

/// Makes Services reachable from the control plane's network, by way of a connected node.
pub(super) fn route_services(family: IpFamily, node: Node) -> Result<()> {
    let (services, node) = (family.services(), family.node(node));
    ip(&format!("route replace {services} via {node}\n"))
}

impl Host {
    /// Connects a node to the network, starts its containerd, and imports the images that the node
    /// cannot pull.
    pub(super) fn power_on(&self, node: Node, archives: &[PathBuf]) -> Result<()> {
        connect(self.layout.family(), node)?;
        self.write_configuration(node)?;
        let hierarchies = Hierarchies::find()?;
        hierarchies.create(&self.system_group(node))?;
        hierarchies.weigh(&self.system_group(node), NODE_SYSTEM_WEIGHT);
        let directory = self.layout.node(node);
        self.supervisor.start(self.component(
            node,
            "containerd",
            process::find("containerd").context("containerd is not installed")?,
            vec![
                "--config".to_owned(),
                directory.join("containerd.toml").display().to_string(),
            ],
        ))?;
        let socket = self.layout.containerd(node);
        wait_for_containerd(&socket, || self.supervisor.check())?;
        for archive in archives {
            import(&socket, archive)?;
        }
        Ok(())
    }

    /// Starts the node's kubelet and kube-proxy.
    pub(super) fn join(&self, node: Node) -> Result<()> {
        let directory = self.layout.node(node).display().to_string();
        let pki = self.layout.pki().display().to_string();
        let labels = format!(
            "topology.kubernetes.io/zone={},topology.kubernetes.io/region=local",
            node.zone
        );
        let kubelet = arguments(&[
            ("config", &format!("{directory}/kubelet.yaml")),
            (
                "kubeconfig",
                &format!("{pki}/{}-kubelet.kubeconfig", node.name),
            ),
            ("hostname-override", node.name),
            ("node-ip", &self.layout.family().node(node).to_string()),
            ("root-dir", &format!("{directory}/kubelet")),
            ("cert-dir", &format!("{directory}/kubelet/pki")),
            ("node-labels", &labels),
            // Collect the containers' resource usage only once a minute. Doing so reads dozens of
            // files per container, and only evictions need the result.
            ("housekeeping-interval", "60s"),
        ]);
        let proxy = arguments(&[("config", &format!("{directory}/kube-proxy.yaml"))]);
        for (name, arguments) in [("kubelet", kubelet), ("kube-proxy", proxy)] {
            let program = self.programs.kubernetes(name);
            self.supervisor
                .start(self.component(node, name, program, arguments))?;
        }
        Ok(())
    }

    /// Simulates a power cut: all processes and volatile state of the node vanish at
    /// once. The disk stays.
    pub(super) fn power_off(&self, node: Node) -> Result<()> {
        let prefix = format!("{}-", node.name);
        // Disconnect the network before killing the processes, because a machine that loses power
        // does not close its connections.
        if has_cable(node)? {
            set_cable(node, false)?;
        }
        self.supervisor
            .stop_where(|name| name.starts_with(&prefix))?;
        Hierarchies::find()?.kill(&self.group(node))?;
        let directory = self.layout.node(node);
        unmount_below(&directory)?;
        for volatile in ["containerd/state", "ipam"] {
            filesystem::remove_directory(&directory.join(volatile))?;
        }
        disconnect(node)
    }

    /// Describes how to run `program` in the network namespace and the cgroup of a node.
    pub(super) fn component(
        &self,
        node: Node,
        name: &str,
        program: PathBuf,
        arguments: Vec<String>,
    ) -> Component {
        Component {
            name: format!("{}-{name}", node.name),
            program,
            arguments,
            network: Some(node.namespace()),
            own_directory: (name == "kubelet").then_some(KUBELET_DIRECTORY),
            group: self.system_group(node),
        }
    }

    fn group(&self, node: Node) -> String {
        format!("{}/{}", self.layout.cgroup(), node.name)
    }

    /// The name of the cgroup of a node's containerd, its shims and the kubelet. These programs
    /// belong to no pod, so their cgroup is a sibling of the pods' cgroups.
    fn system_group(&self, node: Node) -> String {
        format!("{}/system", self.group(node))
    }

    fn write_configuration(&self, node: Node) -> Result<()> {
        let directory = self.layout.node(node);
        fs::create_dir_all(directory.join("cni"))?;
        // Create the directory for volumes now, because it must exist before the scheduler picks
        // this node.
        fs::create_dir_all(directory.join("volumes"))?;
        let plugins =
            prerequisites::plugin_directory().context("the network plugins are missing")?;
        let family = self.layout.family();
        let values = [
            ("any", family.any().to_owned()),
            ("cgroup", format!("/{}", self.group(node))),
            ("cni", plugins.display().to_string()),
            ("dir", directory.display().to_string()),
            ("dns", family.dns_service().to_string()),
            ("node", node.name.to_owned()),
            ("pause", system_images::PAUSE.to_owned()),
            ("pki", self.layout.pki().display().to_string()),
            ("state", self.layout.state().display().to_string()),
        ];
        let with = |pods: &str, template: &str| -> Result<String> {
            let mut values: Vec<_> = values
                .iter()
                .map(|(name, value)| (*name, value.as_str()))
                .collect();
            values.push(("pods", pods));
            fill(template, &values)
        };
        fs::write(
            directory.join("cni/10-pods.conflist"),
            with(&family.pods_of(node), CNI)?,
        )?;
        fs::write(directory.join("containerd.toml"), with("", CONTAINERD)?)?;
        fs::write(directory.join("kubelet.yaml"), with("", KUBELET)?)?;
        fs::write(
            directory.join("kube-proxy.yaml"),
            with(&family.pods(), KUBE_PROXY)?,
        )?;
        Ok(())
    }
}

/// Disconnects a node from the network, or reconnects it. Its processes get no error: their packets
/// are simply lost.
pub(super) fn set_cable(node: Node, connected: bool) -> Result<()> {
    let state = if connected { "up" } else { "down" };
    ip(&format!("link set {} {state}\n", node.cable()))
}

/// Removes the node's network, if any. The cable (a veth pair) is deleted explicitly, because the
/// kernel cleans up a deleted namespace only later.
fn disconnect(node: Node) -> Result<()> {
    if has_cable(node)? {
        ip(&format!("link delete {}\n", node.cable()))?;
    }
    if node.namespace().exists() {
        ip(&format!("netns delete {}\n", node.name))?;
    }
    Ok(())
}

fn has_cable(node: Node) -> Result<bool> {
    process::succeeds(Command::new("ip").args(["link", "show", &node.cable()]))
}

/// Creates the node's network: a namespace, a veth pair to the bridge, and routes to the pods of
/// all nodes.
fn connect(family: IpFamily, node: Node) -> Result<()> {
    let (name, cable) = (node.name, node.cable());
    disconnect(node)?;
    ip(&format!(
        "netns add {name}\n\
         link add {cable} type veth peer name eth0 netns {name}\n\
         link set {cable} master {BRIDGE} up\n\
         route replace {} via {}\n",
        family.pods_of(node),
        family.node(node),
    ))?;
    let mut enter = Command::new("nsenter");
    enter.arg(format!("--net={}", node.namespace().display()));
    process::read(enter.args(["sh", "-c", family.forwarding()]))?;
    let others: Vec<_> = NODES
        .into_iter()
        .filter(|other| *other != node)
        .map(|other| {
            format!(
                "route add {} via {}",
                family.pods_of(other),
                family.node(other)
            )
        })
        .collect();
    let inside = format!(
        "link set lo up\n\
         addr add {} dev eth0\n\
         link set eth0 up\n\
         route add default via {}\n\
         {}\n",
        family.among_nodes(family.node(node)),
        family.control_plane(),
        others.join("\n"),
    );
    batch(Command::new("ip").args(["-n", name]), &inside)
}

fn ip(commands: &str) -> Result<()> {
    batch(&mut Command::new("ip"), commands)
}

fn batch(ip: &mut Command, commands: &str) -> Result<()> {
    let mut child = ip
        .args(["-batch", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .context("starting ip")?;
    child
        .stdin
        .take()
        .context("ip's input")?
        .write_all(commands.as_bytes())?;
    let output = child.wait_with_output()?;
    ensure!(
        output.status.success(),
        "ip: {}; it was told:\n{commands}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}

/// Waits until containerd answers a version request. Its socket appears before it is ready, so the
/// socket alone proves nothing.
fn wait_for_containerd(socket: &Path, check: impl Fn() -> Result<()>) -> Result<()> {
    let begun = Instant::now();
    loop {
        if socket.exists() && process::succeeds(ctr(socket).arg("version"))? {
            return Ok(());
        }
        check()?;
        if begun.elapsed() > CONTAINERD_START_TIMEOUT {
            bail!("containerd does not answer on {}", socket.display());
        }
        thread::sleep(Duration::from_millis(50));
    }
}

fn ctr(socket: &Path) -> Command {
    let mut command = Command::new("ctr");
    command.arg("--address").arg(socket);
    command
}

/// Imports the images of an archive into a node's containerd.
pub(super) fn import(socket: &Path, archive: &Path) -> Result<()> {
    let import = ["--namespace", "k8s.io", "images", "import"];
    let printed = process::read(ctr(socket).args(import).arg(archive))?;
    // Fail if ctr has printed nothing, because it silently skips images of another platform.
    ensure!(
        !printed.trim().is_empty(),
        "{} holds no image for this machine",
        archive.display()
    );
    Ok(())
}

/// Unmounts everything below a directory, the deepest and latest first.
fn unmount_below(directory: &Path) -> Result<()> {
    let mounts = fs::read_to_string("/proc/self/mounts")?;
    let inside: Vec<_> = mounts
        .lines()
        .filter_map(|line| line.split(' ').nth(1))
        // Compare the paths without unescaping them. The mount table escapes spaces, but our paths
        // contain none.
        .filter(|path| Path::new(path) != directory && Path::new(path).starts_with(directory))
        .collect();
    for path in inside.into_iter().rev() {
        match unmount(path, UnmountFlags::DETACH) {
            // Accept a mount that is already gone, because two mounts at one path may be unmounted
            // together.
            Ok(()) | Err(Errno::INVAL | Errno::NOENT) => {}
            Err(error) => return Err(error).with_context(|| format!("unmounting {path}")),
        }
    }
    Ok(())
}
