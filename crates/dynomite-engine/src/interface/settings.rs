//! The engine's settings.

use std::time::Duration;

use dynomite_protocol::config::{Config, Endpoint, SeedProvider, StartState};
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::database::{Database, DatabaseSet};
use dynomite_protocol::hash::Placement;
use dynomite_protocol::limits::{Limits, MAX_ARGS};
use dynomite_protocol::seeds::Seed;
use dynomite_protocol::store::{ClientProtocol, StoreKind};
use dynomite_protocol::token::Token;
use dynomite_protocol::topology::Member;

use super::output::LinkId;
use super::run_state::RunState;
use crate::limits::MAX_GROWTH;

#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Settings {
    pub datacenter: String,
    pub rack: String,
    pub token: Token,
    /// This node's name for display. It is the host part of `dyn_listen`, the address at which
    /// peers connect.
    pub host: String,
    /// This node's port for peers.
    pub port: u16,
    /// The port for clients; 0 if they connect to a Unix socket.
    pub client_port: u16,
    pub store: Endpoint,
    pub store_kind: StoreKind,
    /// Whether the engine corrects the known replication bugs of the store's release.
    pub store_corrections: bool,
    pub placement: Placement,
    /// How long a request may take. The engine multiplies this by a factor that the admin port can
    /// set.
    pub timeout: Duration,
    pub read_consistency: Consistency,
    pub write_consistency: Consistency,
    pub start_state: RunState,
    /// How long messages that no client waits for may be delayed, so that they are sent in batches.
    /// Unless this is zero, the IO loop must call [`send_deferred`](crate::Engine::send_deferred).
    pub deferral: Duration,
    /// Whether relative TTLs are rewritten to absolute expiry times before a write is sent to all
    /// racks.
    pub deterministic_writes: bool,
    /// Whether some nodes of the ring run Netflix's Dynomite. They must get only requests that they
    /// understand.
    pub netflix_peers: bool,
    pub max_request_bytes: usize,
    pub max_clients: usize,
    /// Whether the node closes some client connections if another node of its rack has clearly
    /// fewer clients.
    pub share_clients: bool,
    pub allow_flush: bool,
    pub allow_flushdb: DatabaseSet,
    /// The peers that are known at start. `None` if the engine must first fetch them from a service
    /// (the seeds provider). Until then it refuses requests with keys, because a node that believes
    /// it is the whole ring would acknowledge writes that no other rack gets.
    pub seeds: Option<Vec<Seed>>,
    /// The name of the ring, if given at start. A peer in this datacenter that reports another ring
    /// name has connected to this node by mistake. The name must pass
    /// [`dynomite_protocol::dnode::is_ring`].
    pub ring: Option<String>,
    /// Identifies this run of the engine process, so that peers notice a restart. It consists of
    /// letters, digits, `-` and `_`, and its length is at most
    /// [`dynomite_protocol::limits::MAX_INCARNATION`].
    pub incarnation: String,
}

impl Settings {
    pub fn from_config(config: &Config, incarnation: String) -> Self {
        let (host, port) = match &config.dyn_listen {
            Endpoint::Tcp(host, port) => (host.clone(), *port),
            Endpoint::Unix(path) => (path.clone(), 0),
        };

        Self {
            datacenter: config.datacenter.clone(),
            rack: config.rack.clone(),
            token: config.token,
            host,
            port,
            client_port: match config.listen {
                Endpoint::Tcp(_, port) => port,
                Endpoint::Unix(_) => 0,
            },
            store: config.server.clone(),
            store_kind: config.store_kind,
            store_corrections: true,
            placement: config.placement,
            timeout: config.timeout,
            read_consistency: config.read_consistency,
            write_consistency: config.write_consistency,
            deferral: Duration::ZERO,
            start_state: match config.start_state {
                StartState::Normal => RunState::Normal,
                StartState::Standby => RunState::Standby,
            },
            deterministic_writes: config.deterministic_writes,
            netflix_peers: config.netflix_peers,
            max_request_bytes: config.max_request_bytes,
            max_clients: config.max_client_connections,
            share_clients: config.share_clients,
            allow_flush: config.allow_flush,
            allow_flushdb: config.allow_flushdb,
            seeds: seeds_at_start(config),
            ring: None,
            incarnation,
        }
    }

    /// Whether clients and store speak memcached's protocol, and not RESP.
    pub(crate) fn speaks_memcached(&self) -> bool {
        *self.store_kind.client_protocol() == ClientProtocol::MEMCACHED
    }

    pub(crate) fn may_flush(&self, database: Database) -> bool {
        self.allow_flush || self.allow_flushdb.contains(database)
    }

    pub(crate) fn request_limits(&self) -> Limits {
        Limits {
            max_bytes: self.max_request_bytes,
            max_args: MAX_ARGS,
        }
    }

    /// The size limits for requests from peers. They are higher than those for clients, because a
    /// peer may enlarge a client's request when it rewrites and forwards it.
    pub(crate) fn peer_limits(&self) -> Limits {
        Limits {
            max_bytes: self.max_request_bytes + MAX_GROWTH,
            max_args: MAX_ARGS + 1,
        }
    }

    pub(crate) fn member(&self) -> Member<LinkId> {
        Member {
            datacenter: self.datacenter.clone(),
            rack: self.rack.clone(),
            token: self.token,
            node: LinkId::STORE,
        }
    }
}

/// The peers from the configuration file. `None` if the file lists no peers, and the engine must
/// first fetch them from a service (the seeds provider).
fn seeds_at_start(config: &Config) -> Option<Vec<Seed>> {
    let must_ask = config.seed_provider == SeedProvider::Florida && config.seeds.is_empty();
    (!must_ask).then(|| config.seeds.clone())
}
