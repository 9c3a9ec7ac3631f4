//! Lays out the racks and hosts of a new ring, and writes the files that describe its nodes.

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use dynomite_api::Token;
use dynomite_api::contract::{CN_NODE, NodeDesired, StoreKind};
use dynomite_protocol::store::Ability;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::{Value, json};

use crate::{NodeDir, Ports};

/// The minimum number of racks. With fewer, a quorum does not survive the loss of a rack.
const FEWEST_RACKS: usize = 3;
/// The maximum number of racks, because each rack is named by a letter.
const MOST_RACKS: usize = 26;
/// The size of each node's backlog of recent writes. A replica that was down catches up from the
/// backlog and needs no full copy.
const BACKLOG_BYTES: u64 = 256 << 20;
/// The memory limit for memcached, which requires a limit. Other stores get no limit, as when you
/// start them by hand.
const CACHE_BYTES: u64 = 256 << 20;

/// The plan of a ring that does not exist yet.
pub struct Layout {
    /// The host of each node, rack after rack.
    hosts: Vec<String>,
    tokens: Vec<Token>,
    kind: StoreKind,
    ports: Ports,
}

impl Layout {
    pub fn new(
        hosts: Vec<String>,
        nodes_per_rack: u8,
        kind: StoreKind,
        ports: Ports,
    ) -> Result<Self> {
        let (count, nodes) = (u32::from(nodes_per_rack), usize::from(nodes_per_rack));
        let racks = hosts.len().checked_div(nodes).unwrap_or(0);
        ensure!(
            racks * nodes == hosts.len() && (FEWEST_RACKS..=MOST_RACKS).contains(&racks),
            "{} hosts do not make {FEWEST_RACKS} to {MOST_RACKS} racks of {nodes}: name a host for \
             each node, rack after rack",
            hosts.len()
        );
        let mut seen = BTreeSet::new();
        for host in &hosts {
            let is_part = |it: char| it.is_ascii_alphanumeric() || it == '-' || it == '.';
            let is_name = !host.is_empty() && host.chars().all(is_part);
            ensure!(
                is_name || host.parse::<IpAddr>().is_ok(),
                "{host:?} is not a valid host: give a name or an IP address, without a port"
            );
            ensure!(
                seen.insert(host),
                "{host} is named twice: each node needs a host of its own"
            );
        }
        let tokens = (0..count).filter_map(|index| Token::evenly_spread(index, count));
        Ok(Self {
            tokens: tokens.collect(),
            hosts,
            kind,
            ports,
        })
    }

    /// Three racks on the addresses from 127.0.0.1 on.
    pub fn on_loopback(nodes_per_rack: u8, kind: StoreKind, ports: Ports) -> Result<Self> {
        let numbers = 1..=FEWEST_RACKS * usize::from(nodes_per_rack);
        let hosts = numbers.map(|number| format!("127.0.0.{number}"));
        Self::new(hosts.collect(), nodes_per_rack, kind, ports)
    }

    /// Creates `dir` with a directory for each node. The files are written to a temporary directory
    /// first, so that an interruption leaves no half-written ring.
    pub fn write(&self, dir: &Path) -> Result<Vec<NodeDir>> {
        let dir = &std::path::absolute(dir)?;
        let shown = dir.display();
        let is_taken = fs::read_dir(dir).is_ok_and(|mut it| it.next().is_some());
        ensure!(
            !is_taken,
            "{shown} already has files: choose a new or empty directory"
        );
        let cannot = || format!("cannot write {shown}: choose a directory that you may write");
        // Only the owner may read the directories, because they hold a private key, and later all
        // data.
        let mut private = fs::DirBuilder::new();
        private.recursive(true).mode(0o700);
        private.create(dir).with_context(cannot)?;
        let partial = tempfile::tempdir_in(dir).with_context(cannot)?;
        let (documents, certificates) = (self.documents(), self.certificates()?);
        for desired in &documents {
            let own = partial.path().join(&desired.node.name);
            private.create(own.join("tls")).with_context(cannot)?;
            for (file, text) in &certificates {
                fs::write(own.join("tls").join(file), text).with_context(cannot)?;
            }
            NodeDir::create(&own, desired)?;
        }
        for name in documents.iter().map(|it| &it.node.name) {
            fs::rename(partial.path().join(name), dir.join(name)).with_context(cannot)?;
        }
        NodeDir::all_in(dir)
    }

    /// Recreates the missing node directories of a ring on loopback, with the settings and
    /// certificates of its first node. A recreated node gets its data from a replica. Returns all
    /// nodes.
    pub fn complete(dir: &Path, nodes: Vec<NodeDir>) -> Result<Vec<NodeDir>> {
        let Some(first) = nodes
            .first()
            .filter(|it| it.desired().peers.len() >= nodes.len())
        else {
            return Ok(nodes);
        };
        let own = first.desired();
        let size = first.nodes_per_rack().try_into()?;
        let documents = Self::on_loopback(size, own.store.kind, first.site().ports)?.documents();
        let is_like = |it: &NodeDesired| it.node.name == own.node.name && it.peers == own.peers;
        ensure!(
            documents.iter().any(is_like) && first.path() != std::path::absolute(dir)?,
            "{} has only some nodes of a ring: run each with `dynomite-local node`",
            dir.display()
        );
        for new in documents {
            let path = dir.join(&new.node.name);
            if nodes.iter().any(|it| it.name() == new.node.name) {
                continue;
            }
            let cannot = || format!("cannot write {}", path.display());
            fs::create_dir_all(path.join("tls")).with_context(cannot)?;
            for file in fs::read_dir(first.path().join("tls")).with_context(cannot)? {
                let file = file?;
                fs::copy(file.path(), path.join("tls").join(file.file_name()))?;
            }
            let desired = NodeDesired {
                node: new.node,
                peers: new.peers,
                donors: new.donors,
                grant: None,
                ..own.clone()
            };
            NodeDir::create(&path, &desired)?;
        }
        NodeDir::all_in(dir)
    }

    /// Creates the one certificate with which all nodes copy each other over mutual TLS. The key of
    /// its CA is not kept.
    fn certificates(&self) -> Result<[(&'static str, String); 3]> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "ring");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let mut params = CertificateParams::new(self.hosts.clone())?;
        params.distinguished_name.push(DnType::CommonName, CN_NODE);
        let key = KeyPair::generate()?;
        Ok([
            ("ca.crt", authority.pem()),
            ("tls.crt", params.signed_by(&key, &authority)?.pem()),
            ("tls.key", key.serialize_pem()),
        ])
    }

    pub(crate) fn documents(&self) -> Vec<NodeDesired> {
        let document = |node| serde_json::from_value(self.document(node));
        let documents = (0..self.hosts.len()).map(document);
        documents
            .collect::<Result<_, _>>()
            .expect("the document has every field")
    }

    fn document(&self, node: usize) -> Value {
        let nodes = self.tokens.len();
        // One description serves as the node's identity, as a peer, and as a donor.
        let describe = |at: usize, port: u16| {
            let letter = ('a'..='z').nth(at / nodes).unwrap_or_default();
            json!({
                "name": format!("dc1-{letter}-{}", at % nodes),
                "host": self.hosts[at],
                "port": port,
                "datacenter": "dc1",
                "rack": format!("dc1-{letter}"),
                "token": self.tokens[at % nodes],
            })
        };
        let others = (0..self.hosts.len()).filter(|it| *it != node);
        let replicas = others.clone().filter(|it| it % nodes == node % nodes);
        let mut document = json!({
            "cluster": {"namespace": "", "name": "ring", "uid": "ring"},
            "clusterGeneration": 1,
            "generation": 1,
            "node": describe(node, self.ports.peer),
            "peers": others.map(|it| describe(it, self.ports.peer)).collect::<Vec<_>>(),
            "donors": replicas.map(|it| describe(it, self.ports.secure)).collect::<Vec<_>>(),
            "serve": true,
            "consistency": {"read": "DC_ONE", "write": "DC_ONE"},
            "engine": {"timeoutMs": 5000, "settings": {"hash_tag": "{}"}},
            "store": {"kind": self.kind, "persistence": "none", "maxMemoryBytes": CACHE_BYTES},
            "health": {"intervalMs": 500, "timeoutMs": 1000, "failureThreshold": 2},
        });
        if self.kind.has(Ability::OneOrder) {
            document["consistency"] = json!({"read": "DC_QUORUM", "write": "DC_QUORUM"});
            document["order"] = json!({"kind": "one", "waitSeconds": 300});
            document["log"] = json!({"backlogBytes": BACKLOG_BYTES});
            document["store"]["persistence"] = json!("aof");
            document["store"]["maxMemoryBytes"] = json!(0);
        }
        if self.kind.has(Ability::Databases) {
            document["log"]["firstGroup"] = json!(self.tokens[0]);
        }
        document
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(hosts: &str, nodes_per_rack: u8) -> Result<Layout> {
        let hosts = hosts.split(' ').map(str::to_owned).collect();
        Layout::new(hosts, nodes_per_rack, StoreKind::Redis, Ports::STANDARD)
    }

    #[test]
    fn donors_are_the_nodes_of_the_same_token() {
        let documents = layout("a0 a1 b0 b1 c0 c1", 2).unwrap().documents();
        let second = &documents[3];
        assert_eq!(second.node.name, "dc1-b-1");
        assert_eq!(Some(second.node.token), Token::evenly_spread(1, 2));
        let donors: Vec<_> = second.donors.iter().map(|it| &it.host).collect();
        assert_eq!(donors, ["a1", "c1"]);
        assert_eq!(second.peers.len(), 5);
    }

    #[test]
    fn wrong_hosts_are_refused() {
        for (hosts, nodes_per_rack, expected) in [
            ("a b", 1, "do not make"),
            ("a b c d e f g", 2, "do not make"),
            ("a b c", 0, "do not make"),
            ("a b a", 1, "twice"),
            ("a b c:8101", 1, "without a port"),
        ] {
            let error = layout(hosts, nodes_per_rack).err().unwrap().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn files_of_others_are_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let layout = layout("a b ::1", 1).unwrap();
        assert_eq!(layout.write(dir.path()).unwrap().len(), 3);
        let error = layout.write(dir.path()).err().unwrap().to_string();
        assert!(error.contains("already has files"), "{error}");
    }
}
