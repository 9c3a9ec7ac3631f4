//! The value of each directive that `dynomite.yml` leaves out.

use std::time::Duration;

use super::{Config, Endpoint, SecureLinks, SeedProvider, StartState};
use crate::consistency::Consistency;
use crate::hash::Placement;
use crate::limits::DEFAULT_MAX_REQUEST;
use crate::token::Token;

impl Config {
    pub(super) fn with_defaults(pool_name: &str) -> Self {
        Self {
            pool_name: pool_name.to_owned(),
            listen: Endpoint::default(),
            dyn_listen: Endpoint::default(),
            stats_listen: Endpoint::Tcp("0.0.0.0".to_owned(), 22222),
            server: Endpoint::default(),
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
            remarks: Vec::new(),
        }
    }
}
