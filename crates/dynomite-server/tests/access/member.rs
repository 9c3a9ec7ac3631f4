//! An engine with a store, a seeds provider and an access file of its own.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use dynomite_protocol::access::{ACCESS_FILE, AccessFacts, AccessFile};

use crate::rig::{Dir, Node, PATIENCE, Provider, Store, eventually, socket_dir};

pub const TOKEN: u32 = 1_383_429_731;

fn unique() -> u32 {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    GIVEN.fetch_add(1, Ordering::Relaxed)
}

/// Replaces the access file as the sidecar does.
pub fn write_file(dir: &Path, text: &str) {
    std::fs::write(dir.join("next"), text).unwrap();
    std::fs::rename(dir.join("next"), dir.join(ACCESS_FILE)).unwrap();
}

pub struct Member {
    pub node: Node,
    pub store: Store,
    provider: Option<Provider>,
    rack: String,
    pub dir: Dir,
}

impl Member {
    /// A ring of one node.
    pub fn alone(file: Option<&AccessFile>) -> Self {
        Self::start("r1", file, "", None)
    }

    /// A node that waits for [`Self::meet`]. Every rack must take every write.
    pub fn in_rack(rack: &str, file: Option<&AccessFile>, extra: &str) -> Self {
        let extra = format!(
            "  dyn_seed_provider: florida_provider\n  gos_interval: 250\n  \
             read_consistency: DC_QUORUM\n  write_consistency: DC_QUORUM\n{extra}"
        );
        Self::start(rack, file, &extra, Some(Provider::start()))
    }

    fn start(
        rack: &str,
        file: Option<&AccessFile>,
        extra: &str,
        provider: Option<Provider>,
    ) -> Self {
        let dir = socket_dir(&format!("access-{}", unique()));
        if let Some(file) = file {
            write_file(&dir, &serde_json::to_string(file).unwrap());
        }
        let store = Store::start(&dir.join("node.sock"));
        let node = Node::start(&dir, "node", rack, TOKEN, extra, provider.as_ref());
        let timeout = format!("/set_timeout/{}", PATIENCE.as_millis() / 2);
        eventually("the admin port answers", || node.get(&timeout).is_some());
        eventually("the store is connected", || {
            node.info()["store_connected"] == true
        });
        Self {
            node,
            store,
            provider,
            rack: rack.to_owned(),
            dir,
        }
    }

    pub fn meet(&self, other: &Self) {
        self.meet_at(other.node.peers, &other.rack);
    }

    pub fn meet_at(&self, address: SocketAddr, rack: &str) {
        let seed = format!("{address}:{rack}:dc1:{TOKEN}");
        self.provider.as_ref().unwrap().set(&seed);
    }

    /// Writes a file with a new id, and waits until it is in force.
    pub fn put(&self, file: &AccessFile) {
        let id = format!("version-{}", unique());
        let file = AccessFile {
            id: id.clone(),
            ..file.clone()
        };
        write_file(&self.dir, &serde_json::to_string(&file).unwrap());
        eventually("the file is in force", || self.facts().id == id);
    }

    pub fn facts(&self) -> AccessFacts {
        serde_json::from_value(self.node.info()["access"].clone()).unwrap()
    }

    /// The value of the sample that begins with `name`, after the common prefix.
    pub fn metric(&self, name: &str) -> Option<u64> {
        let page = self.node.get("/metrics").unwrap();
        let name = format!("dynomite_engine_{name}");
        let line = page.lines().find(|line| line.starts_with(&name))?;
        line.rsplit(' ').next()?.parse().ok()
    }

    pub fn connections(&self, with: &str, transport: &str) -> u64 {
        let name = format!("connections{{with=\"{with}\",transport=\"{transport}\"}}");
        self.metric(&name).unwrap()
    }

    pub fn has_peer(&self) -> bool {
        self.node.info()["peers_connected"] == 1
    }

    pub fn has_peer_by(&self, transport: &str) -> bool {
        self.connections("outgoing_peers", transport) == 1 && self.has_peer()
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.join("node.log")).unwrap()
    }

    pub fn wait_for_log(&self, text: &str) {
        eventually(text, || self.log().contains(text));
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("the log of rack {}:\n{}", self.rack, self.log());
        }
    }
}
