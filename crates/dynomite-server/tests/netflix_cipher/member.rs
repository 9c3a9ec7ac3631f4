//! Starts test nodes that run our engine or Netflix's Dynomite, each with a real store.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;

use dynomite_protocol::access::AccessFile;
use dynomite_rig::{
    Addresses, Authority, Dir, Engine, Node, NodeConfig, PEER, Store, WAIT_TIMEOUT, eventually,
    stores,
};
use rsa::PrivateKey;
use rsa::pkcs1::{EncodeRsaPrivateKey as _, LineEnding};

/// A node's place in the ring.
#[derive(Debug, Clone, Copy)]
pub struct Place {
    datacenter: &'static str,
    rack: &'static str,
    token: u32,
}

impl Place {
    pub const fn new(datacenter: &'static str, rack: &'static str, token: u32) -> Self {
        Self {
            datacenter,
            rack,
            token,
        }
    }

    pub fn seed(self, peers: SocketAddr) -> String {
        format!("{peers}:{}:{}:{}", self.rack, self.datacenter, self.token)
    }
}

/// The directory, store program and settings that the nodes of a test share.
pub struct Site {
    dir: Dir,
    store: PathBuf,
    pub has_provider: bool,
}

impl Site {
    /// Prepares nodes that have no RSA key file. `None` if no store is installed.
    pub fn without_key() -> Option<Self> {
        Some(Self {
            store: stores::first()?,
            dir: Dir::fresh(),
            has_provider: false,
        })
    }

    /// Prepares nodes that share an RSA key file. The key has 1024 bits, because Netflix's Dynomite
    /// works with no other size.
    pub fn with_key() -> Option<Self> {
        let site = Self::without_key()?;
        let key = PrivateKey::new(&mut getrandom::SysRng, 1024).unwrap();
        let pem = key.to_pkcs1_pem(LineEnding::LF).unwrap();
        fs::write(site.key_file(), pem.as_bytes()).unwrap();
        Some(site)
    }

    pub fn key_file(&self) -> PathBuf {
        self.dir.join("key.pem")
    }

    /// The lines of `dynomite.yml` for this `secure_server_option`.
    pub fn secure(&self, option: &str) -> String {
        let key = self.key_file();
        let key = key.display();
        format!("  secure_server_option: {option}\n  pem_key_file: {key}\n")
    }

    /// Gives all nodes a certificate for their peers.
    pub fn offer_tls(&self, ca: &Authority, required: bool) {
        let file = AccessFile {
            peers: Some(ca.issue(PEER).for_peers(&[ca], required)),
            ..AccessFile::default()
        };
        self.dir.write_access_file(&file);
    }

    /// Starts a node, and waits until it listens.
    pub fn start(&self, program: &str, place: Place, addresses: Addresses, extra: &str) -> Member {
        let name = addresses.clients.ip().to_string();
        let store = Store::start(&self.store, &self.dir, &name);
        let mut config = NodeConfig {
            datacenter: place.datacenter,
            token: place.token,
            addresses,
            // Use a long request timeout, because large values take long on a busy machine.
            timeout: WAIT_TIMEOUT / 2,
            ..NodeConfig::new(&self.dir, &name, place.rack, extra)
        };
        if self.has_provider {
            config = config.with_provider();
        }
        let node = config.start(Engine::new(program).command());
        eventually("the node listens", || {
            [node.clients, node.peers]
                .iter()
                .all(|it| TcpStream::connect(it).is_ok())
        });
        Member { node, store }
    }
}

pub struct Member {
    pub node: Node,
    pub store: Store,
}
