//! Defines the paths and names of the embedded cluster, the Kubernetes cluster that runs in Linux
//! namespaces on this machine.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::ip_family::IpFamily;

/// The directory with the state of all such clusters. It is on disk, because what a pod writes to a
/// volume in memory would count against that pod's memory limit.
const STATE: &str = "/var/lib/dynomite-cluster";

/// The maximum length of a cluster's name. The name is part of socket paths, which are limited to
/// 108 bytes.
const NAME_LIMIT: usize = 20;

/// The nodes, one per zone.
pub(super) const NODES: [Node; 3] = [
    Node {
        index: 1,
        name: "node1",
        zone: "zone-a",
    },
    Node {
        index: 2,
        name: "node2",
        zone: "zone-b",
    },
    Node {
        index: 3,
        name: "node3",
        zone: "zone-c",
    },
];

pub(super) const API_PORT: u16 = 6443;

/// One machine of the cluster, simulated by a network namespace and a control group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Node {
    /// The node's number, starting at 1. It is part of the node's addresses.
    pub(super) index: u8,
    /// Its name in Kubernetes.
    pub(super) name: &'static str,
    /// Its `topology.kubernetes.io/zone`.
    pub(super) zone: &'static str,
}

impl Node {
    pub(super) fn named(name: &str) -> Result<Self> {
        NODES
            .into_iter()
            .find(|node| node.name == name)
            .with_context(|| {
                let names = NODES.map(|node| node.name).join(", ");
                format!("there is no node {name}; the nodes are {names}")
            })
    }

    /// The node's IPv4 address within its pod range. Pods see it as the source of masqueraded
    /// packets.
    pub(super) fn gateway(self) -> Ipv4Addr {
        Ipv4Addr::new(198, 19, self.index, 1)
    }

    /// The name of the bridge-side end of the node's veth pair.
    pub(super) fn cable(self) -> String {
        format!("ve{}", self.index)
    }

    /// The path of the node's network namespace, as seen inside the cluster.
    pub(super) fn namespace(self) -> PathBuf {
        Path::new("/run/netns").join(self.name)
    }
}

/// The paths of one cluster's files, and the names that derive from the cluster's name.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    name: String,
    family: IpFamily,
}

impl Layout {
    pub(super) fn new(name: &str) -> Result<Self> {
        ensure!(
            !name.is_empty()
                && name.len() <= NAME_LIMIT
                && name
                    .chars()
                    .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-'),
            "a cluster's name has 1 to {NAME_LIMIT} lower-case letters, digits and dashes, not {name:?}"
        );
        Ok(Self {
            name: name.to_owned(),
            family: IpFamily::default(),
        })
    }

    /// Sets whether the cluster uses IPv4 or IPv6. Only the command that starts a cluster and the
    /// processes inside the cluster need to set it.
    pub(super) fn with_family(self, family: IpFamily) -> Self {
        Self { family, ..self }
    }

    pub(super) fn family(&self) -> IpFamily {
        self.family
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// The cluster's state directory, deleted with the cluster.
    pub(super) fn state(&self) -> PathBuf {
        Path::new(STATE).join(&self.name)
    }

    /// The lock file that is held while the cluster starts or stops. It is outside the state
    /// directory, which is deleted while the lock is held.
    pub(super) fn lock(&self) -> PathBuf {
        Path::new(STATE).join(format!("{}.lock", self.name))
    }

    /// The file with the id and the start time of the process that owns the cluster's Linux
    /// namespaces.
    pub(super) fn holder(&self) -> PathBuf {
        self.state().join("holder")
    }

    /// The file that records the progress of the start, one event per line.
    pub(super) fn progress(&self) -> PathBuf {
        self.state().join("progress")
    }

    /// The socket on which the cluster accepts control requests.
    pub(super) fn control(&self) -> PathBuf {
        self.state().join("control.sock")
    }

    /// The kubeconfig with which the user reaches this cluster.
    pub(super) fn kubeconfig(&self) -> PathBuf {
        self.state().join("kubeconfig")
    }

    /// The directory with certificates, keys, and the kubeconfigs of the Kubernetes components.
    pub(super) fn pki(&self) -> PathBuf {
        self.state().join("pki")
    }

    /// The directory with one log file for each program of the cluster.
    pub(super) fn logs(&self) -> PathBuf {
        self.state().join("logs")
    }

    /// The API server's audit log, one JSON object a line.
    pub(super) fn audit(&self) -> PathBuf {
        self.logs().join("audit.log")
    }

    /// The directory that has a subdirectory for each node.
    pub(super) fn nodes(&self) -> PathBuf {
        self.state().join("nodes")
    }

    pub(super) fn node(&self, node: Node) -> PathBuf {
        self.nodes().join(node.name)
    }

    pub(super) fn containerd(&self, node: Node) -> PathBuf {
        self.node(node).join("containerd.sock")
    }

    /// A `resolv.conf` that points to the cluster's DNS server.
    pub(super) fn resolv_conf(&self) -> PathBuf {
        self.state().join("resolv.conf")
    }

    /// The name of the whole cluster's cgroup, relative to the root of each cgroup hierarchy.
    pub(super) fn cgroup(&self) -> String {
        format!("dynomite-{}", self.name)
    }
}

/// Fills `{{name}}` in a template; fails if a name has no value.
pub(super) fn fill(template: &str, values: &[(&str, &str)]) -> Result<String> {
    let filled = values
        .iter()
        .fold(template.to_owned(), |text, (name, value)| {
            text.replace(&format!("{{{{{name}}}}}"), value)
        });
    match filled.split_once("{{") {
        Some((_, rest)) => anyhow::bail!(
            "a template's {{{{{}}}}} has no value",
            rest.split("}}").next().unwrap_or_default()
        ),
        None => Ok(filled),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_would_break_paths_are_refused() {
        for name in ["", "../x", "Upper", "a b", "a-name-that-is-far-too-long"] {
            assert!(Layout::new(name).is_err(), "{name:?}");
        }
        assert!(Layout::new("dynomite-2").is_ok());
    }

    #[test]
    fn socket_paths_fit_the_kernel_s_limit() {
        let layout = Layout::new(&"x".repeat(NAME_LIMIT)).unwrap();
        for node in NODES {
            let ttrpc = format!("{}.ttrpc", layout.containerd(node).display());
            assert!(ttrpc.len() < 108, "{ttrpc}");
        }
    }

    #[test]
    fn a_template_with_a_forgotten_value_is_an_error() {
        assert_eq!(fill("a {{b}} c", &[("b", "x")]).unwrap(), "a x c");
        let error = fill("{{b}} {{c}}", &[("b", "x")]).unwrap_err();
        assert!(error.to_string().contains("{{c}}"), "{error}");
    }
}
