//! Sets up TLS and a password, for rings and for plain Redis servers.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use dynomite_protocol::access::AccessFile;
use dynomite_rig::{Authority, Connection, PEER, Ring};

const PASSWORD: &str = "secret";

pub struct Credentials(Authority);

impl Credentials {
    pub fn new() -> Self {
        Self(Authority::new("ca"))
    }

    /// Makes a ring offer TLS to clients and peers, without requiring TLS or a password.
    pub fn offer_at(&self, ring: &Ring) {
        ring.secure(&self.file(false));
    }

    pub fn require_at(&self, ring: &Ring) {
        ring.secure(&AccessFile {
            users: format!("user default on >{PASSWORD} ~* &* +@all").into(),
            ..self.file(true)
        });
    }

    fn file(&self, is_required: bool) -> AccessFile {
        AccessFile {
            id: "bench".to_owned(),
            clients: Some(self.0.issue("ring").for_clients(is_required)),
            peers: Some(self.0.issue(PEER).for_peers(&[&self.0], is_required)),
            ..AccessFile::default()
        }
    }

    /// The settings of a store that also serves TLS at `port`.
    pub fn offering_store(&self, dir: &Path, port: u16) -> String {
        let (own, path) = (self.0.issue("store"), dir.join("store.pem"));
        fs::write(&path, own.certificate + &own.key).unwrap();
        let path = path.display();
        format!("tls-port {port}\ntls-cert-file {path}\ntls-key-file {path}\ntls-auth-clients no\n")
    }

    /// The settings of a store that has no plaintext port, and requires the password.
    pub fn requiring_store(&self, dir: &Path, port: u16) -> String {
        let trusted = dir.join("ca.pem");
        fs::write(&trusted, self.0.pem()).unwrap();
        format!(
            "port 0\n{}tls-replication yes\ntls-ca-cert-file {}\n\
             requirepass {PASSWORD}\nmasterauth {PASSWORD}\n",
            self.offering_store(dir, port),
            trusted.display()
        )
    }

    pub fn connect(&self, address: SocketAddr) -> Connection {
        Connection::tls(address, &self.0, None)
    }

    pub fn log_in(&self, address: SocketAddr) -> Connection {
        let mut client = self.connect(address);
        client.expect(&format!("AUTH {PASSWORD}"), "+OK");
        client
    }
}
