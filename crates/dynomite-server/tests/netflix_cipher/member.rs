//! Nodes of either engine, each with a real store.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command};

use dynomite_protocol::access::{ACCESS_FILE, AccessFacts, AccessFile};
use rsa::PrivateKey;
use rsa::pkcs1::{EncodeRsaPrivateKey as _, LineEnding};

use crate::authority::{Authority, PEER};
use crate::connection::Connection;
use crate::rig::{self, Dir, Provider, eventually};
use crate::server::{self, Server};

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

/// The things that the nodes of a test share.
pub struct Ring {
    dir: Dir,
    store: PathBuf,
    pub provider: Provider,
}

impl Ring {
    /// `None` on a machine without a store.
    pub fn without_key(name: &str) -> Option<Self> {
        Some(Self {
            store: server::programs().into_iter().next()?,
            dir: rig::socket_dir(name),
            provider: Provider::start(),
        })
    }

    /// Netflix's engine works only with a key of 1024 bits.
    pub fn with_key(name: &str) -> Option<Self> {
        let ring = Self::without_key(name)?;
        let key = PrivateKey::new(&mut getrandom::SysRng, 1024).unwrap();
        let pem = key.to_pkcs1_pem(LineEnding::LF).unwrap();
        fs::write(ring.key_file(), pem.as_bytes()).unwrap();
        Some(ring)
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
        let next = self.dir.join("next");
        fs::write(&next, serde_json::to_string(&file).unwrap()).unwrap();
        fs::rename(next, self.dir.join(ACCESS_FILE)).unwrap();
    }

    /// Starts a node, and waits until it listens.
    pub fn start(&self, program: &str, place: Place, at: [SocketAddr; 3], extra: &str) -> Member {
        let name = at[0].ip().to_string();
        let store = Server::start(&self.store, &self.dir, &name, 0);
        let config = rig::config(&self.dir, &name, place.rack, place.token, extra, &at);
        let datacenter = format!("datacenter: {}", place.datacenter);
        let file = self.dir.join(format!("{name}.yml"));
        // Large values take long on a busy machine.
        let config = config.replace("timeout: 5000", "timeout: 60000");
        fs::write(&file, config.replace("datacenter: dc1", &datacenter)).unwrap();
        let log = self.dir.join(format!("{name}.log"));
        let mut command = Command::new(program);
        command.arg("-c").arg(file);
        command.env("DYNOMITE_FLORIDA_PORT", self.provider.port.to_string());
        let member = Member {
            child: command.stderr(File::create(&log).unwrap()).spawn().unwrap(),
            clients: at[0],
            admin: at[2],
            log,
            store,
        };
        eventually("the node listens", || {
            at[..2].iter().all(|it| TcpStream::connect(it).is_ok())
        });
        member
    }
}

pub struct Member {
    child: Child,
    clients: SocketAddr,
    admin: SocketAddr,
    log: PathBuf,
    pub store: Server,
}

impl Member {
    pub fn client(&self) -> Connection {
        Connection::to_node(self.clients).unwrap()
    }

    pub fn access(&self) -> AccessFacts {
        let answer = rig::http(&self.admin, "GET /info HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
        let (_, body) = answer.split_once("\r\n\r\n").unwrap();
        let info: serde_json::Value = serde_json::from_str(body).unwrap();
        serde_json::from_value(info["access"].clone()).unwrap()
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
