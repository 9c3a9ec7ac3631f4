//! Starts and runs the test cluster from inside its Linux namespaces. There, process 1 only reaps
//! orphans, and its child starts and supervises all Kubernetes components.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_change};
use rustix::process::WaitOptions;

use super::cgroups::{CLUSTER_WEIGHT, CONTROL_PLANE_WEIGHT, Hierarchies};
use super::control::{self, NodeAction, PolicyEnforcement};
use super::ip_family::IpFamily;
use super::kubernetes_node::{self, Host};
use super::locations::{API_PORT, Layout, NODES, Node, fill};
use super::programs::{KubernetesRelease, Programs};
use super::supervisor::Supervisor;
use super::{control_plane, policies, system_images};
use crate::process;

const ADDONS: &str = include_str!("../../config/addons.yaml");

/// How long each stage of the start may take, on a machine that is busy with other things.
const STAGE_TIMEOUT: Duration = Duration::from_mins(3);
/// How often to check whether a stage of the start is complete.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The file system magic number of overlayfs. containerd's overlay mounts cannot be placed on
/// another overlayfs.
const OVERLAYFS: i64 = 0x794c_7630;

/// A cluster that has started.
pub(super) struct Running {
    /// Runs nodes and components.
    pub(super) host: Host,
    nodes: Mutex<BTreeMap<&'static str, Power>>,
    enforces_policies: AtomicBool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Power {
    On,
    Cut,
    Off,
}

/// The entry point inside the namespaces. Process 1 only reaps children, and its child starts and
/// runs the cluster.
pub(super) fn run(layout: &Layout, release: KubernetesRelease) -> Result<()> {
    if std::process::id() == 1 {
        reap(layout, release)
    } else {
        let result = start(layout, release);
        if let Err(error) = &result {
            report(layout, "error", &format!("{error:#}"))?;
        }
        result
    }
}

/// Runs as process 1: starts the cluster's process, and then reaps children, because orphans become
/// children of process 1. When the cluster's process exits, process 1 exits too, which kills
/// everything in the namespaces.
fn reap(layout: &Layout, release: KubernetesRelease) -> Result<()> {
    let cluster = Command::new("/proc/self/exe")
        .args(["cluster", "--name", layout.name()])
        .args(["--kubernetes", release.name(), "inner"])
        .spawn()
        .context("starting the cluster's process")?;
    loop {
        match rustix::process::wait(WaitOptions::empty()) {
            Ok(Some((pid, status)))
                if pid.as_raw_nonzero().get().cast_unsigned() == cluster.id() =>
            {
                bail!("the cluster's process ended: {status:?}");
            }
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error).context("waiting for children"),
        }
    }
}

fn start(layout: &Layout, release: KubernetesRelease) -> Result<()> {
    report(layout, "stage", "control plane")?;
    let outside = host_listener()?;
    let port = outside.local_addr()?.port();
    isolate(layout)?;
    let hierarchies = Hierarchies::find()?;
    let group = control_plane::group(layout);
    hierarchies.create(&group)?;
    hierarchies.enter(&group, std::process::id())?;
    hierarchies.weigh(&layout.cgroup(), CLUSTER_WEIGHT);
    hierarchies.weigh(&group, CONTROL_PLANE_WEIGHT);

    let programs = Programs::cached(release)?;
    let archives = system_images::packed(&programs)?;
    let host = Host {
        layout: layout.clone(),
        supervisor: Supervisor::new(&layout.logs())?,
        programs,
    };
    kubernetes_node::create_network(layout.family())?;
    control_plane::write_credentials(layout, port)?;
    // Give the nodes a `resolv.conf` with a dummy name server. If the file were empty, containerd
    // would copy the machine's `resolv.conf` instead. That may be a link into `/run`, which our own
    // mount hides.
    let nobody = "nameserver 127.0.0.1\n";
    fs::write(layout.state().join("resolv-none.conf"), nobody)?;
    for component in control_plane::api(layout, &host.programs)? {
        host.supervisor.start(component)?;
    }
    forward(outside);
    // Listen on the same port inside the cluster, so that one kubeconfig works both inside and
    // outside.
    forward(TcpListener::bind((Ipv4Addr::LOCALHOST, port))?);

    // The API server is slow to start, and powering on the nodes does not need it, so do both in
    // parallel.
    thread::scope(|scope| -> Result<()> {
        let nodes = NODES.map(|node| {
            let (host, archives) = (&host, &archives);
            scope.spawn(move || host.power_on(node, archives))
        });
        wait_until("the API server to be ready", &host, || api_ready(&host))?;
        report(layout, "stage", "containerd on three nodes")?;
        for node in nodes {
            node.join()
                .map_err(|_| anyhow::anyhow!("a node's start panicked"))??;
        }
        Ok(())
    })?;

    report(layout, "stage", "three nodes Ready")?;
    for component in control_plane::controllers(layout, &host.programs) {
        host.supervisor.start(component)?;
    }
    host.supervisor.start(control_plane::volumes(layout)?)?;
    for node in NODES {
        host.join(node)?;
    }
    kubernetes_node::route_services(layout.family(), NODES[0])?;
    create_addons(&host)?;
    wait_until("three nodes to be Ready", &host, || nodes_ready(&host))?;
    report(layout, "stage", "cluster DNS")?;
    wait_until("CoreDNS to be available", &host, || dns_ready(&host))?;

    let listener = control::listen(layout)?;
    host.supervisor.started();
    report(layout, "done", "")?;
    let running = Running {
        host,
        nodes: Mutex::new(NODES.map(|node| (node.name, Power::On)).into()),
        enforces_policies: AtomicBool::new(false),
    };
    control::serve(&listener, &running);
    Ok(())
}

impl Running {
    /// A human-readable status: nodes first, then components.
    pub(super) fn report(&self) -> String {
        let nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let lines: Vec<_> = nodes
            .iter()
            .map(|(name, power)| {
                let word = match power {
                    Power::On => "on",
                    Power::Cut => "cut off the network",
                    Power::Off => "switched off",
                };
                format!("{name}\t{word}")
            })
            .collect();
        format!("{}\n{}\n", lines.join("\n"), self.host.supervisor.report())
    }

    /// Turns the enforcement of network policies on or off. A node that is powered off applies the
    /// setting when it starts.
    pub(super) fn policies(&self, enforcement: PolicyEnforcement) -> Result<()> {
        let nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let on = enforcement == PolicyEnforcement::On;
        ensure!(
            !on || nodes.values().all(|power| *power != Power::Cut),
            "an enforcer needs the API server to start: join all nodes first"
        );
        ensure!(
            !on || self.host.layout.family() == IpFamily::V4,
            "only a cluster with IPv4 enforces policies"
        );
        self.enforces_policies.store(on, Ordering::Relaxed);
        let mut powered = NODES
            .into_iter()
            .filter(|node| nodes.get(node.name) != Some(&Power::Off));
        if !on {
            return powered.try_for_each(|node| policies::stop(&self.host, node));
        }
        for node in powered.clone() {
            policies::start(&self.host, node)?;
        }
        for node in powered {
            // Wait until the policy enforcer reads its netfilter queue before sending packets
            // there. A queue without a reader drops all packets, even those that the policies
            // allow.
            wait_until("the enforcer of policies", &self.host, || {
                Ok(policies::is_ready(node))
            })?;
            policies::enforce(node)?;
        }
        Ok(())
    }

    /// Applies an action to a node. Repeating an action is not an error.
    pub(super) fn node(&self, node: Node, action: NodeAction) -> Result<()> {
        let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let now = nodes.get(node.name).copied().unwrap_or(Power::On);
        let next = match (action, now) {
            (NodeAction::Cut | NodeAction::Join, Power::Off) => {
                bail!("{} is switched off: start it first", node.name)
            }
            (NodeAction::Cut, _) => {
                kubernetes_node::set_cable(node, false)?;
                Power::Cut
            }
            (NodeAction::Join, _) => {
                kubernetes_node::set_cable(node, true)?;
                Power::On
            }
            (NodeAction::Stop, Power::Off) => Power::Off,
            (NodeAction::Stop, _) => {
                // Record this first. If powering off fails halfway, the node then counts as off,
                // and starting it cleans up the rest.
                nodes.insert(node.name, Power::Off);
                self.host.power_off(node)?;
                Power::Off
            }
            (NodeAction::Start, Power::Off) => {
                self.host.power_on(node, &[])?;
                if self.enforces_policies.load(Ordering::Relaxed) {
                    policies::enforce(node)?;
                    policies::start(&self.host, node)?;
                }
                self.host.join(node)?;
                Power::On
            }
            (NodeAction::Start, other) => other,
        };
        nodes.insert(node.name, next);
        // Route Services through a node that is still connected, because tests reach Services from
        // outside through that one node.
        let connected = NODES
            .into_iter()
            .find(|node| nodes.get(node.name) == Some(&Power::On));
        match connected {
            Some(node) => kubernetes_node::route_services(self.host.layout.family(), node),
            None => Ok(()),
        }
    }
}

/// The API server's listening socket on the host's loopback, which this process inherits as
/// standard input. A socket stays in the network namespace where it was opened, so the host can
/// connect without a forwarding process outside the cluster.
fn host_listener() -> Result<TcpListener> {
    let listener = TcpListener::from(std::io::stdin().as_fd().try_clone_to_owned()?);
    listener.local_addr().context(
        "standard input is no listening socket: `cluster inner` is started by `cluster up`",
    )?;
    Ok(listener)
}

/// Forwards every connection to the API server, until this process exits.
fn forward(listener: TcpListener) {
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || {
                let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, API_PORT);
                // If the API server is down, the client's connection is closed.
                if let Ok(server) = TcpStream::connect(address) {
                    let _ = relay(&client, &server);
                }
            });
        }
    });
}

/// Copies both ways until both sides have closed.
fn relay(client: &TcpStream, server: &TcpStream) -> std::io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    thread::scope(|scope| {
        scope.spawn(|| pump(client, server));
        pump(server, client);
    });
    Ok(())
}

/// Copies in one direction. An error shuts down both directions, so that the other side does not
/// wait for ever.
fn pump(mut from: &TcpStream, mut to: &TcpStream) {
    let how = match std::io::copy(&mut from, &mut to) {
        Ok(_) => std::net::Shutdown::Write,
        Err(_) => std::net::Shutdown::Both,
    };
    let _ = to.shutdown(how);
}

/// Isolates the cluster's mounts from the host. Also mounts a tmpfs over each hard-coded directory
/// that the cluster's programs write to, so that the host does not see those writes.
fn isolate(layout: &Layout) -> Result<()> {
    let everything = MountPropagationFlags::REC;
    mount_change("/", everything | MountPropagationFlags::PRIVATE)?;
    // Make the mounts shared again, because the kubelet needs them to propagate into containers.
    // They do not propagate to the host, because the line above has made them private first.
    mount_change("/", everything | MountPropagationFlags::SHARED)?;
    for directory in [
        "/run",
        "/var/log",
        "/var/lib/cni",
        kubernetes_node::KUBELET_DIRECTORY,
    ] {
        fs::create_dir_all(directory)?;
        mount_memory(directory.as_ref())?;
    }
    fs::create_dir_all("/run/netns")?;
    let nodes = layout.nodes();
    fs::create_dir_all(&nodes)?;
    if rustix::fs::statfs(&nodes)?.f_type == OVERLAYFS {
        mount_memory(&nodes)?;
    }
    rustix::system::sethostname(layout.cgroup().as_bytes())?;
    Ok(())
}

fn mount_memory(directory: &Path) -> Result<()> {
    mount(
        "tmpfs",
        directory,
        "tmpfs",
        MountFlags::NOSUID | MountFlags::NODEV,
        Some(c"mode=755"),
    )
    .with_context(|| format!("mounting memory on {}", directory.display()))
}

/// Appends an event to the progress file that `cluster up` reads. The text is JSON-encoded, so each
/// event is one line.
fn report(layout: &Layout, event: &str, text: &str) -> Result<()> {
    let mut file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(layout.progress())?;
    let line = format!("{event}\t{}\n", serde_json::to_string(text)?);
    Ok(file.write_all(line.as_bytes())?)
}

fn wait_until(what: &str, host: &Host, condition: impl Fn() -> Result<bool>) -> Result<()> {
    let begun = Instant::now();
    while !condition()? {
        host.supervisor.check()?;
        if begun.elapsed() > STAGE_TIMEOUT {
            bail!(
                "waited {} s for {what}; logs are in {}",
                STAGE_TIMEOUT.as_secs(),
                host.layout.logs().display()
            );
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn kubectl(host: &Host) -> Command {
    let mut command = Command::new(host.programs.kubernetes("kubectl"));
    command
        .env("KUBECONFIG", host.layout.pki().join("admin.kubeconfig"))
        .env("KUBECACHEDIR", host.layout.state().join("kubectl-cache"))
        .stdin(Stdio::null());
    command
}

/// The output of kubectl. Empty if kubectl fails, so that the caller keeps waiting.
fn printed(host: &Host, arguments: &[&str]) -> Result<String> {
    let output = kubectl(host).args(arguments).output()?;
    if !output.status.success() {
        return Ok(String::new());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn api_ready(host: &Host) -> Result<bool> {
    // Try a TCP connection first: it is much cheaper than kubectl, and the starting server needs
    // the CPU.
    if TcpStream::connect((Ipv4Addr::LOCALHOST, API_PORT)).is_err() {
        return Ok(false);
    }
    Ok(printed(host, &["get", "--raw", "/readyz"])? == "ok")
}

fn nodes_ready(host: &Host) -> Result<bool> {
    let template = "jsonpath={.items[*].status.conditions[?(@.type==\"Ready\")].status}";
    let ready = printed(host, &["get", "nodes", "--output", template])?;
    Ok(ready
        .split_whitespace()
        .filter(|status| *status == "True")
        .count()
        == NODES.len())
}

fn dns_ready(host: &Host) -> Result<bool> {
    let template = "jsonpath={.status.availableReplicas}/{.spec.replicas}";
    let replicas = printed(
        host,
        &[
            "--namespace=kube-system",
            "get",
            "deployment",
            "coredns",
            "--output",
            template,
        ],
    )?;
    Ok(replicas
        .split_once('/')
        .is_some_and(|(available, wanted)| available == wanted))
}

fn create_addons(host: &Host) -> Result<()> {
    let manifest = fill(
        ADDONS,
        &[
            ("coredns", system_images::COREDNS),
            ("dns", &host.layout.family().dns_service().to_string()),
        ],
    )?;
    let path = host.layout.state().join("addons.yaml");
    fs::write(&path, manifest)?;
    let create = ["create", "--validate=false", "--filename"];
    process::read(kubectl(host).args(create).arg(&path)).map(drop)
}
