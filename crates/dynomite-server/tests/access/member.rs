//! Starts a single test node: an engine with its own store, list of peers and `access.json`.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};

use dynomite_protocol::access::AccessFile;
use dynomite_rig::{Dir, Node, NodeConfig, TOKEN, WAIT_TIMEOUT, eventually};

use crate::engine;
use crate::fake_store::FakeStore;

pub struct Member {
    node: Node,
    pub store: FakeStore,
    pub dir: Dir,
}

impl Member {
    /// A ring of one node.
    pub fn alone(file: Option<&AccessFile>) -> Self {
        Self::start("r1", file, "", false)
    }

    /// Starts a node that has no peers until [`Self::meet`] is called. Its writes need a quorum, so
    /// in a ring of two racks they need both racks.
    pub fn in_rack(rack: &str, file: Option<&AccessFile>, extra: &str) -> Self {
        let quorum = "  read_consistency: DC_QUORUM\n  write_consistency: DC_QUORUM\n";
        Self::start(rack, file, &format!("{quorum}{extra}"), true)
    }

    fn start(rack: &str, file: Option<&AccessFile>, extra: &str, has_peers: bool) -> Self {
        let dir = Dir::fresh();
        if let Some(file) = file {
            dir.write_access_file(file);
        }
        let store = FakeStore::start(&dir.join("node.sock"));
        let config = NodeConfig::new(&dir, "node", rack, extra);
        let config = if has_peers {
            config.with_provider()
        } else {
            config
        };
        let node = config.start(engine().command());
        node.set_timeout(WAIT_TIMEOUT / 2);
        node.wait_for_store();
        Self { node, store, dir }
    }

    pub fn meet(&self, other: &Self) {
        self.provider().set(&other.seed());
    }

    /// Adds the peer at this address, in the rack `r2`.
    pub fn meet_at(&self, address: SocketAddr) {
        self.provider().set(&format!("{address}:r2:dc1:{TOKEN}"));
    }

    /// Writes `access.json` with a new id, and waits until the engine has loaded it.
    pub fn put(&self, file: &AccessFile) {
        static PUT: AtomicU32 = AtomicU32::new(0);
        let id = format!("version-{}", PUT.fetch_add(1, Ordering::Relaxed));
        let file = AccessFile {
            id: id.clone(),
            ..file.clone()
        };
        self.dir.write_access_file(&file);
        eventually("the file is in force", || self.access().id == id);
    }

    pub fn connections(&self, with: &str, transport: &str) -> u64 {
        let name = format!("connections{{with=\"{with}\",transport=\"{transport}\"}}");
        self.metric(&name).unwrap()
    }

    pub fn has_peer(&self) -> bool {
        self.info()["peers_connected"] == 1
    }

    pub fn has_peer_by(&self, transport: &str) -> bool {
        self.connections("outgoing_peers", transport) == 1 && self.has_peer()
    }
}

impl std::ops::Deref for Member {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}
