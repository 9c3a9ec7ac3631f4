//! Enforces network policies on a node, with the Kubernetes project's `kube-network-policies`.
//!
//! That program, the enforcer, reads the first packet of each connection from a netfilter queue,
//! and allows or drops it. It normally fills the queue with an nftables rule, which some kernels do
//! not support (`CONFIG_NFT_QUEUE`). So an iptables rule fills the queue here.

use std::process::Command;

use anyhow::{Context, Result};

use super::control_plane::arguments;
use super::kubernetes_node::Host;
use super::locations::Node;
use super::{prerequisites, programs};
use crate::process;
use crate::stage::Stages;
use crate::tools::need;

/// The name of the process that enforces network policies, after the node's name, as in
/// `node1-policies`.
const ENFORCER: &str = "policies";
/// The number of the netfilter queue.
const QUEUE: &str = "100";

/// Installs and builds the programs that enforce network policies. This runs on the host, because
/// the cluster itself cannot download anything.
pub(super) fn prepare(stages: &mut Stages) -> Result<()> {
    let iptables = need("iptables", "iptables", "queues packets for the enforcer");
    prerequisites::ensure_program(iptables, stages)?;
    programs::build_enforcer(stages)
}

/// Starts the program that enforces network policies on this node, unless it is already running.
pub(super) fn start(host: &Host, node: Node) -> Result<()> {
    let kubeconfig = host.layout.pki().join("admin.kubeconfig");
    let arguments = arguments(&[
        ("kubeconfig", &kubeconfig.display().to_string()),
        ("node", node.name),
        ("queue", QUEUE),
    ]);
    let enforcer = host.component(node, ENFORCER, programs::enforcer()?, arguments);
    host.supervisor.start(enforcer)
}

/// Whether the program that enforces network policies is reading the netfilter queue. It starts
/// reading once it has loaded all pods and policies.
pub(super) fn is_ready(node: Node) -> bool {
    let queues = process::read(in_node(node).args(["cat", "/proc/net/netfilter/nfnetlink_queue"]));
    // Treat an error as "not ready". The file exists only after that program has made the kernel
    // load the queue module.
    queues.is_ok_and(|queues| !queues.is_empty())
}

/// Adds the iptables rule that makes each new forwarded connection wait until it is checked against
/// the network policies. The node's own connections, such as probes, are not forwarded and always
/// pass, as Kubernetes requires.
pub(super) fn enforce(node: Node) -> Result<()> {
    if rule(node, "--check").is_err() {
        rule(node, "--append")?;
    }
    Ok(())
}

/// Lets all connections pass, and stops the program that enforces network policies.
pub(super) fn stop(host: &Host, node: Node) -> Result<()> {
    if rule(node, "--check").is_ok() {
        rule(node, "--delete")?;
    }
    let name = format!("{}-{ENFORCER}", node.name);
    host.supervisor.stop_where(|other| other == name)
}

fn rule(node: Node, operation: &str) -> Result<()> {
    let iptables = process::find("iptables").context("iptables is not installed")?;
    process::read(
        in_node(node)
            .arg(iptables)
            .args(["--wait", operation, "FORWARD"])
            .args(["--match", "conntrack", "!", "--ctstate"])
            .args(["ESTABLISHED,RELATED", "--jump", "NFQUEUE"])
            .args(["--queue-num", QUEUE]),
    )
    .map(drop)
}

fn in_node(node: Node) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", node.namespace().display()));
    command
}
