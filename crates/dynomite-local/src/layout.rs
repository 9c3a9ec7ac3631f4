//! Lays out the racks and hosts of a new ring, and writes the files that describe its nodes.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use dynomite_api::Token;
use dynomite_api::contract::{ConsistencyLevel, NodeDesired, ReadWriteConsistency, StoreKind};
use dynomite_protocol::store::Ability;
use serde_json::{Value, json};

use crate::access::{Access, AccessOptions};
use crate::credentials::{self, AUTHORITY, CLIENT, Credentials};
use crate::private_files::{cannot_write, create_dir};
use crate::replication::{RACKS_FOR_MAJORITY, Synced};
use crate::{Durability, NodeDir, Ports, ReplicationOptions};

/// The maximum number of racks, because each rack is named by a letter.
const MOST_RACKS: usize = 26;
/// The size of each node's backlog of recent writes. A replica that was down catches up from the
/// backlog and needs no full copy.
const BACKLOG_BYTES: u64 = 256 << 20;
/// The memory limit for memcached, which requires a limit. Other stores get no limit, as when you
/// start them by hand.
const CACHE_BYTES: u64 = 256 << 20;
/// How long a ring with writes at `DC_ONE` waits for a missing replica. Any other ring waits without
/// a limit, because continuing could lose acknowledged writes.
const WAIT_SECONDS_AT_DC_ONE: u32 = 300;

/// The plan of a ring that does not exist yet.
pub struct Layout {
    /// The host of each node, rack after rack.
    hosts: Vec<String>,
    tokens: Vec<Token>,
    kind: StoreKind,
    ports: Ports,
    consistency: ReadWriteConsistency,
    synced: Synced,
    /// `None` for a ring on loopback, which needs neither a password nor TLS.
    access: Option<Access>,
    /// Further names for the nodes' certificate.
    tls_names: Vec<String>,
}

impl Layout {
    /// Plans a ring without a password and TLS. A ring on a network needs [`Self::with_access`] too.
    pub fn new(
        hosts: &[String],
        nodes_per_rack: u8,
        kind: StoreKind,
        ports: Ports,
        replication: ReplicationOptions,
    ) -> Result<Self> {
        let (count, nodes) = (u32::from(nodes_per_rack), usize::from(nodes_per_rack));
        let racks = hosts.len().checked_div(nodes).unwrap_or(0);
        ensure!(
            racks * nodes == hosts.len() && (1..=MOST_RACKS).contains(&racks),
            "{} hosts do not make 1 to {MOST_RACKS} racks of {nodes}: name a host for each node, \
             rack after rack",
            hosts.len()
        );
        let hosts = hosts.iter().map(|it| credentials::host(it));
        let hosts: Vec<_> = hosts.collect::<Result<_>>()?;
        let mut seen = BTreeSet::new();
        for host in &hosts {
            ensure!(
                seen.insert(host),
                "{host} is named twice: each node needs a host of its own"
            );
        }
        let consistency = replication.consistency(racks)?;
        let tokens = (0..count).filter_map(|index| Token::evenly_spread(index, count));
        Ok(Self {
            tokens: tokens.collect(),
            hosts,
            kind,
            ports,
            consistency,
            synced: Synced::choose(replication.durability, kind, consistency.write, racks)?,
            access: None,
            tls_names: Vec::new(),
        })
    }

    /// Three racks on the addresses from 127.0.0.1 on.
    pub fn on_loopback(
        nodes_per_rack: u8,
        kind: StoreKind,
        ports: Ports,
        durability: Option<Durability>,
    ) -> Result<Self> {
        let numbers = 1..=RACKS_FOR_MAJORITY * usize::from(nodes_per_rack);
        let hosts: Vec<_> = numbers.map(|number| format!("127.0.0.{number}")).collect();
        let replication = ReplicationOptions {
            durability,
            ..ReplicationOptions::default()
        };
        Self::new(&hosts, nodes_per_rack, kind, ports, replication)
    }

    pub(crate) fn with_access(self, access: AccessOptions, tls_names: Vec<String>) -> Result<Self> {
        Ok(Self {
            access: Some(access.for_kind(self.kind)?),
            tls_names,
            ..self
        })
    }

    pub(crate) fn synced(&self) -> Synced {
        self.synced
    }

    /// Creates `dir` with the credentials, and a directory for each node. The files are written to
    /// a temporary directory first, so that an interruption leaves no half-written ring.
    pub fn write(&self, dir: &Path) -> Result<Vec<NodeDir>> {
        let dir = &std::path::absolute(dir)?;
        let is_taken = fs::read_dir(dir).is_ok_and(|mut it| it.next().is_some());
        ensure!(
            !is_taken,
            "{} already has files: choose a new or empty directory",
            dir.display()
        );
        create_dir(dir)?;
        let partial = tempfile::tempdir_in(dir).with_context(|| cannot_write(dir))?;
        let documents = self.documents();
        for desired in &documents {
            let own = partial.path().join(&desired.node.name);
            create_dir(&own)?;
            NodeDir::create(&own, desired)?;
        }
        let credentials = Credentials::of(partial.path(), &self.tls_names)?;
        match self.access {
            Some(access) => credentials.close(access)?,
            None => credentials.renew(true)?,
        }
        let names = documents.iter().map(|it| it.node.name.as_str());
        for name in [AUTHORITY, CLIENT].into_iter().chain(names) {
            let written = partial.path().join(name);
            if written.exists() {
                fs::rename(written, dir.join(name)).with_context(|| cannot_write(dir))?;
            }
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
        let layout = Self::on_loopback(size, own.store.kind, first.site().ports, None)?;
        let documents = layout.documents();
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
            create_dir(&path.join("tls"))?;
            for file in fs::read_dir(first.tls()).with_context(|| cannot_write(&path))? {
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
            "consistency": self.consistency,
            "engine": {"timeoutMs": 5000, "settings": {"hash_tag": "{}"}},
            "store": {"kind": self.kind, "persistence": "none", "maxMemoryBytes": CACHE_BYTES},
            "health": {"intervalMs": 500, "timeoutMs": 1000, "failureThreshold": 2},
        });
        if self.kind.has(Ability::OneOrder) {
            let may_lose = self.consistency.write == ConsistencyLevel::DcOne;
            let wait_seconds = may_lose.then_some(WAIT_SECONDS_AT_DC_ONE);
            document["order"] = json!({"kind": "one", "waitSeconds": wait_seconds});
            let is_durable = self.synced == Synced::Majority;
            document["log"] = json!({"backlogBytes": BACKLOG_BYTES, "isDurable": is_durable});
            document["store"]["persistence"] = json!("aof");
            document["store"]["maxMemoryBytes"] = json!(0);
        }
        if self.synced == Synced::OnlyReplica {
            for &(name, value) in self.kind.sync_settings() {
                document["store"]["settings"][name] = json!(value);
            }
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
        let hosts: Vec<_> = hosts.split(' ').map(str::to_owned).collect();
        let (kind, options) = (StoreKind::Redis, ReplicationOptions::default());
        Layout::new(&hosts, nodes_per_rack, kind, Ports::STANDARD, options)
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
            ("a b", 1, "no majority"),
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
