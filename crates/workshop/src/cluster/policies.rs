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

/// The suffix of the enforcer's component name, as in `node1-policies`.
const ENFORCER: &str = "policies";
/// The number of the netfilter queue.
const QUEUE: &str = "100";

/// Installs and builds what the nodes need. The cluster itself cannot download anything.
pub(super) fn prepare(stages: &mut Stages) -> Result<()> {
    let iptables = need("iptables", "iptables", "queues packets for the enforcer");
    prerequisites::ensure_program(iptables, stages)?;
    programs::build_enforcer(stages)
}

/// Starts the node's enforcer, unless it is already running.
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

/// Whether the enforcer is reading the queue. It starts reading once it has loaded all pods and
/// policies.
pub(super) fn is_ready(node: Node) -> bool {
    let queues = process::read(in_node(node).args(["cat", "/proc/net/netfilter/nfnetlink_queue"]));
    // The file does not exist until the enforcer causes the kernel to load the queue module.
    queues.is_ok_and(|queues| !queues.is_empty())
}

/// Makes new connections wait for the enforcer's verdict. The node's own connections, such as
/// probes, are not forwarded and always pass, as Kubernetes requires.
pub(super) fn enforce(node: Node) -> Result<()> {
    if rule(node, "--check").is_err() {
        rule(node, "--append")?;
    }
    Ok(())
}

/// Lets all connections pass, and stops the enforcer.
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
