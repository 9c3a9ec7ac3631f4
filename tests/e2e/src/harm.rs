//! Injects faults: kills processes, disconnects Kubernetes nodes from the network, and stops the
//! API server.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::TestCluster;
use crate::cluster::{run, variable};
use crate::holds;
use crate::wait_for;

/// The Kubernetes nodes of the embedded cluster, which `cargo xtask cluster` runs on this machine.
pub const NODES: [&str; 3] = ["node1", "node2", "node3"];
/// The process names of stores.
pub const STORE: &[&str] = &["redis-server", "valkey-server"];
/// The process name of an engine.
pub const ENGINE: &[&str] = &["dynomite"];
/// The process name of an operator, truncated by the kernel.
pub const OPERATOR: &[&str] = &["dynomite-operat"];
/// The process name of the sidecar, as the kernel truncates it. The launchers, which start each
/// container's main process, are the same program and have the same name.
pub const LAUNCHERS: &[&str] = &["dynomite-sideca"];
/// The time limit for replacing a sidecar that died or hangs.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Kills, with SIGKILL, the processes of a pod that are called one of `names`.
pub fn kill(pod_uid: &str, names: &[&str]) -> Result<()> {
    signal(pod_uid, names, "KILL")
}

/// Sends a signal to the processes of a pod that are called one of `names`.
///
/// The test cluster runs on this machine, so its processes are visible here. They are found by
/// their cgroup, whose name contains the pod's UID.
pub fn signal(pod_uid: &str, names: &[&str], signal: &str) -> Result<()> {
    signal_each(&victims(pod_uid, names)?, signal)
}

/// Like [`processes`], but fails if the pod has no such process.
pub fn victims(pod_uid: &str, names: &[&str]) -> Result<Vec<u32>> {
    let pids = processes(pod_uid, names)?;
    ensure!(!pids.is_empty(), "pod {pod_uid} has no process {names:?}");
    Ok(pids)
}

/// Sends a signal to each of the processes, one after the other.
pub fn signal_each(pids: &[u32], signal: &str) -> Result<()> {
    for &pid in pids {
        // Ignore an error if the process is already gone. Killing a container's launcher (its
        // parent process) also kills the children, which may come later in the list.
        let is_there = || fs::exists(format!("/proc/{pid}"));
        if let Err(error) = send(pid, signal)
            && is_there()?
        {
            return Err(error);
        }
    }
    Ok(())
}

/// Sends a signal to all processes of several pods with a single `kill` command, so that they get
/// it almost simultaneously.
pub fn signal_all<'a>(pod_uids: impl Iterator<Item = &'a String>, signal: &str) -> Result<()> {
    let mut command = Command::new("kill");
    command.arg(format!("-{signal}"));
    for uid in pod_uids {
        let pids = all_processes(uid)?;
        ensure!(!pids.is_empty(), "pod {uid} has no process");
        command.args(pids.iter().map(u32::to_string));
    }
    // Ignore the exit code, because `kill` fails if a process has exited meanwhile, which does not
    // matter here.
    run(command, None).map(drop)
}

fn send(pid: u32, signal: &str) -> Result<()> {
    let mut command = Command::new("kill");
    command.args([&format!("-{signal}"), &pid.to_string()]);
    let output = run(command, None)?;
    ensure!(output.success, "kill -{signal} {pid}: {}", output.stderr);
    Ok(())
}

/// Kills a pod's processes that are called one of `names`, and waits until new processes have
/// replaced them. It watches the processes, because the restart may be too fast to show in the
/// Service's endpoints.
pub fn kill_and_see_others(pod_uid: &str, names: &[&str], limit: Duration) -> Result<()> {
    let old = processes(pod_uid, names)?;
    kill(pod_uid, names)?;
    wait_for(&format!("others in the place of {names:?}"), limit, || {
        let now = processes(pod_uid, names)?;
        let others = !now.is_empty() && now.iter().all(|pid| !old.contains(pid));
        Ok(holds(others, format!("{now:?}")))
    })
}

/// Process ids, on this machine, of a pod's processes that are called one of `names`.
pub fn processes(pod_uid: &str, names: &[&str]) -> Result<Vec<u32>> {
    of_pod(pod_uid, |name| names.contains(&name))
}

/// Process ids, on this machine, of all processes of a pod.
pub fn all_processes(pod_uid: &str) -> Result<Vec<u32>> {
    of_pod(pod_uid, |_| true)
}

fn of_pod(pod_uid: &str, wanted: impl Fn(&str) -> bool) -> Result<Vec<u32>> {
    let mut pids = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let Some(pid) = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse().ok())
        else {
            continue;
        };
        // Ignore read errors, so that a process that exits meanwhile is skipped.
        let read = |file| fs::read_to_string(entry.path().join(file)).unwrap_or_default();
        if wanted(read("comm").trim()) && read("cgroup").contains(pod_uid) {
            pids.push(pid);
        }
    }
    Ok(pids)
}

/// The process ID of a pod's sidecar on this machine. The containers' launchers have the same
/// process name, so the sidecar is identified by its argument `run`.
pub fn sidecar(pod_uid: &str) -> Result<u32> {
    let runs = |pid: &u32| {
        let arguments = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        arguments.split(|byte| *byte == 0).nth(1) == Some(b"run".as_slice())
    };
    let found = processes(pod_uid, LAUNCHERS)?.into_iter().find(runs);
    found.with_context(|| format!("pod {pod_uid} has no sidecar"))
}

/// Sends a signal to a pod's sidecar, and waits until a new sidecar process has replaced it.
pub fn replace_sidecar(pod_uid: &str, signal: &str) -> Result<()> {
    let pid = sidecar(pod_uid)?;
    send(pid, signal)?;
    wait_for("another sidecar", REPLACEMENT_TIMEOUT, || {
        Ok(match sidecar(pod_uid) {
            Ok(now) if now != pid => Ok(()),
            Ok(now) => Err(format!("still {now}")),
            Err(error) => Err(format!("{error:#}")),
        })
    })
}

/// A memory statistic of a process in KiB, by its field name in `/proc/PID/status`.
pub fn memory_kib(pid: u32, name: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let number = line.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    number.with_context(|| format!("process {pid} reports no {name}"))
}

/// The CPU time that a process' current threads have used.
pub fn processor_time(pid: u32) -> Result<Duration> {
    let threads = fs::read_dir(format!("/proc/{pid}/task"));
    let mut nanoseconds = 0;
    for thread in threads.with_context(|| format!("process {pid} has ended"))? {
        // Skip a thread that has exited meanwhile.
        if let Ok(text) = fs::read_to_string(thread?.path().join("schedstat")) {
            nanoseconds += text.split(' ').next().unwrap_or_default().parse::<u64>()?;
        }
    }
    Ok(Duration::from_nanos(nanoseconds))
}

/// Runs `cargo xtask cluster` with these arguments, to control the test cluster.
pub fn cluster(args: &[&str]) -> Result<String> {
    let mut command = Command::new(variable("DYNOMITE_E2E_XTASK")?);
    command.arg("cluster").args(args);
    let output = run(command, None)?;
    ensure!(
        output.success,
        "cluster {}: {}",
        args.join(" "),
        output.stderr
    );
    Ok(output.stdout)
}

/// Keeps a Kubernetes node disconnected from the network until this value is dropped.
#[derive(Debug)]
pub struct CutOff(String);

impl CutOff {
    /// Disconnects the Kubernetes node from the network.
    pub fn node(name: &str) -> Result<Self> {
        cluster(&["node", name, "cut"])?;
        Ok(Self(name.to_owned()))
    }
}

impl Drop for CutOff {
    fn drop(&mut self) {
        if let Err(error) = cluster(&["node", &self.0, "join"]) {
            eprintln!("node {} could not be joined again: {error:#}", self.0);
        }
    }
}

/// Keeps a Kubernetes node powered off until this value is dropped.
#[derive(Debug)]
pub struct Off(String);

impl Off {
    /// The name of the Kubernetes node.
    pub fn name(&self) -> &str {
        &self.0
    }

    /// Powers the Kubernetes node off.
    pub fn machine(name: &str) -> Result<Self> {
        let off = Self(name.to_owned());
        cluster(&["node", name, "stop"])?;
        Ok(off)
    }
}

impl Drop for Off {
    fn drop(&mut self) {
        if let Err(error) = cluster(&["node", &self.0, "start"]) {
            eprintln!("node {} could not be started again: {error:#}", self.0);
        }
    }
}

/// Keeps Kubernetes nodes cordoned until this value is dropped.
#[derive(Debug)]
pub struct Cordon<'a>(&'a TestCluster);

impl<'a> Cordon<'a> {
    /// Cordons the Kubernetes nodes that have a label, such as `kubernetes.io/hostname=node3`.
    pub fn of(cluster: &'a TestCluster, label: &str) -> Result<Self> {
        cluster.kubectl(&["cordon", "--selector", label])?;
        Ok(Self(cluster))
    }

    /// Cordons all Kubernetes nodes.
    pub fn all(cluster: &'a TestCluster) -> Result<Self> {
        Self::of(cluster, "kubernetes.io/os")
    }
}

impl Drop for Cordon<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.0.kubectl(&["uncordon", "--selector=kubernetes.io/os"]) {
            eprintln!("the machines stay cordoned: {error:#}");
        }
    }
}

/// The direction in which packets are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// Packets from the node's pods.
    Out,
    /// Packets to the node's pods.
    In,
}

/// Drops the packets of a Kubernetes node's pods in one direction, until this value is dropped. The
/// host's own traffic is unaffected, so Kubernetes notices nothing.
#[derive(Debug)]
pub struct OneWay(String);

impl OneWay {
    /// Drops `percent` of the packets at random; 100 cuts the node's pods off.
    pub fn losing(name: &str, way: Way, percent: u32) -> Result<Self> {
        let which = match way {
            Way::Out => "oifname",
            Way::In => "iifname",
        };
        // For 100 percent, omit the condition: nftables rejects a comparison that is always true.
        let chance = match percent {
            0..100 => format!("numgen random mod 100 < {percent}"),
            _ => String::new(),
        };
        let rules = format!(
            "add table ip one-way; \
             add chain ip one-way pods {{ type filter hook forward priority -5; }}; \
             add rule ip one-way pods {which} eth0 {chance} drop"
        );
        nft(name, &rules)?;
        Ok(Self(name.to_owned()))
    }
}

impl Drop for OneWay {
    fn drop(&mut self) {
        if let Err(error) = nft(&self.0, "add table ip one-way; delete table ip one-way") {
            eprintln!("node {} is still cut off one way: {error:#}", self.0);
        }
    }
}

fn nft(node: &str, rules: &str) -> Result<()> {
    cluster(&["exec", "--node", node, "--", "nft", rules]).map(drop)
}

/// Keeps the API server stopped until this value is dropped.
#[derive(Debug)]
pub struct NoApiServer;

impl NoApiServer {
    /// Stops the API server.
    pub fn begin() -> Result<Self> {
        cluster(&["apiserver", "stop"])?;
        Ok(Self)
    }
}

impl Drop for NoApiServer {
    fn drop(&mut self) {
        // Also restart the controller manager and the scheduler, because their watches would
        // otherwise back off for more than a minute. In a real cluster they would lose their Lease
        // and restart anyway, but in the test cluster they run without leader election.
        let started = cluster(&["apiserver", "start"])
            .and_then(|_| cluster(&["component", "kube-controller-manager", "stop"]))
            .and_then(|_| cluster(&["component", "kube-controller-manager", "start"]))
            .and_then(|_| cluster(&["component", "kube-scheduler", "stop"]))
            .and_then(|_| cluster(&["component", "kube-scheduler", "start"]));
        if let Err(error) = started {
            eprintln!("the API server could not be started again: {error:#}");
        }
    }
}
