//! Defines the engine's configuration file, `dynomite.yml`. It has every key of Netflix's original
//! engine, with the same checks and defaults, and a few keys of our own.

mod directive;
mod parser;

use std::time::Duration;

use crate::consistency::Consistency;
use crate::database::DatabaseSet;
use crate::hash::Placement;
use crate::limits::DEFAULT_MAX_REQUEST;
use crate::seeds::Seed;
use crate::store::StoreKind;
use crate::token::Token;

pub use parser::{ConfigError, check_directive};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Endpoint {
    /// Host (without brackets) and port.
    Tcp(String, u16),
    Unix(String),
}

/// The default is an empty address, as a placeholder until the configuration sets one.
impl Default for Endpoint {
    fn default() -> Self {
        Self::Tcp(String::new(), 0)
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Tcp(host, port) => f.write_str(&crate::seeds::endpoint(host, *port)),
            Self::Unix(path) => f.write_str(path),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SeedProvider {
    /// The peers are only those in the file's `dyn_seeds`. The list never changes while the engine
    /// runs.
    #[default]
    Simple,
    /// The engine polls an HTTP server for the list of peers. Netflix calls that server Florida.
    Florida,
}

/// The state in which an engine starts, from the key `start_state`. That key is our extension, and
/// Netflix's engine always starts in NORMAL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StartState {
    /// Serve at once.
    #[default]
    Normal,
    /// Refuse requests for the local store, until a call to the admin port sets another state.
    Standby,
}

/// A parsed and validated `dynomite.yml`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Config {
    /// The root key of the file. The engine's `/info` shows its counters under this name.
    pub pool_name: String,
    pub listen: Endpoint,
    /// The address at which peers connect. Peers also identify this node by it.
    pub dyn_listen: Endpoint,
    pub stats_listen: Endpoint,
    /// The local store. If the file lists several servers, the last one is used, as in Netflix's
    /// engine.
    pub server: Endpoint,
    /// The kind of store, from the key `data_store`.
    pub store_kind: StoreKind,
    pub token: Token,
    pub datacenter: String,
    pub rack: String,
    /// Peers named in the file.
    pub seeds: Vec<Seed>,
    /// The source of updates to the list of peers.
    pub seed_provider: SeedProvider,
    pub placement: Placement,
    /// How long a request may take.
    pub timeout: Duration,
    /// The interval at which the engine polls `seed_provider` for the list of peers.
    pub gos_interval: Duration,
    pub read_consistency: Consistency,
    pub write_consistency: Consistency,
    /// The length of a listener's queue of pending connections.
    pub backlog: u32,
    /// Which connections to peers are encrypted with the scheme of Netflix's engine.
    pub secure_links: SecureLinks,
    /// The path of the RSA key that all nodes share for that encryption.
    pub pem_key_file: String,
    /// The size of a buffer in Netflix's engine, which encrypts each buffer separately.
    pub mbuf_size: usize,
    /// Our extension: the state at start.
    pub start_state: StartState,
    /// Our extension: writes get absolute expiry times and explicit stream ids before they are sent
    /// to the replicas.
    pub deterministic_writes: bool,
    /// Our extension: whether the ring has nodes that run Netflix's engine.
    pub netflix_peers: bool,
    /// Our extension: the maximum size of one request, in bytes.
    pub max_request_bytes: usize,
    /// Our extension: the maximum number of connected clients.
    pub max_client_connections: usize,
    /// Our extension: whether client connections are rebalanced within a rack that has grown.
    pub share_clients: bool,
    /// Our extension: whether clients may send `FLUSHDB` and `FLUSHALL`.
    pub allow_flush: bool,
    /// The databases in which `FLUSHDB` is allowed even without `allow_flush`.
    pub allow_flushdb: DatabaseSet,
    /// Warnings for the log, about directives that have no effect.
    pub remarks: Vec<String>,
}

impl Config {
    fn with_defaults(pool_name: &str) -> Self {
        Self {
            pool_name: pool_name.to_owned(),
            listen: Endpoint::default(),
            dyn_listen: Endpoint::default(),
            // Netflix's default is all addresses, but one request to this port stops all writes.
            stats_listen: Endpoint::Tcp("127.0.0.1".to_owned(), 22222),
            server: Endpoint::default(),
            store_kind: StoreKind::default(),
            token: Token(0),
            datacenter: "localdc".to_owned(),
            rack: "localrack".to_owned(),
            seeds: Vec::new(),
            seed_provider: SeedProvider::Simple,
            placement: Placement::default(),
            timeout: Duration::from_secs(5),
            gos_interval: Duration::from_secs(30),
            read_consistency: Consistency::DcOne,
            write_consistency: Consistency::DcOne,
            backlog: 512,
            secure_links: SecureLinks::None,
            pem_key_file: "conf/dynomite.pem".to_owned(),
            mbuf_size: 16_384,
            start_state: StartState::Normal,
            deterministic_writes: true,
            netflix_peers: false,
            max_request_bytes: DEFAULT_MAX_REQUEST,
            max_client_connections: 10_000,
            share_clients: true,
            allow_flush: false,
            allow_flushdb: DatabaseSet::NONE,
            remarks: Vec::new(),
        }
    }

    /// Whether `secure_server_option` asks to encrypt the link from this node to `peer`.
    pub fn encrypts_link_to(&self, peer: &Seed) -> bool {
        let is_remote = peer.datacenter != self.datacenter;
        match self.secure_links {
            SecureLinks::None => false,
            SecureLinks::Datacenter => is_remote,
            SecureLinks::Rack => is_remote || peer.rack != self.rack,
            SecureLinks::All => true,
        }
    }

    /// Whether `pem_key_file` must exist when the engine starts. If only connections to other
    /// datacenters are encrypted, the file may be missing until a node of another datacenter is
    /// known.
    pub fn needs_key_at_start(&self) -> bool {
        match self.secure_links {
            SecureLinks::None => false,
            SecureLinks::Datacenter => self.seeds.iter().any(|it| self.encrypts_link_to(it)),
            SecureLinks::Rack | SecureLinks::All => true,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SecureLinks {
    #[default]
    None,
    /// Encrypt the connections to other datacenters.
    Datacenter,
    /// Encrypt the connections to other racks and to other datacenters.
    Rack,
    All,
}

#[cfg(test)]
mod tests;
