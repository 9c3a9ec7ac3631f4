//! Allocates loopback addresses that no other test uses.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};

/// Where one node listens.
#[derive(Clone, Copy)]
pub struct Addresses {
    pub clients: SocketAddr,
    pub peers: SocketAddr,
    pub admin: SocketAddr,
}

impl Addresses {
    /// Gives each node its own loopback IP address, because on 127.0.0.1 an outgoing connection
    /// could take a port before the node binds it. All nodes have the same ports, because some
    /// applications accept only one port for several hosts.
    pub fn unused() -> Self {
        /// Each test process allocates IP addresses from its own block of this size.
        const BLOCK: u32 = 4096;
        static GIVEN: AtomicU32 = AtomicU32::new(2);
        let number = std::process::id() % BLOCK * BLOCK + GIVEN.fetch_add(1, Ordering::Relaxed);
        let [_, high, middle, low] = number.to_be_bytes();
        let [clients, peers, admin] =
            [8102, 8101, 22222].map(|port| SocketAddr::from(([127, high, middle, low], port)));
        Self {
            clients,
            peers,
            admin,
        }
    }
}

/// A free port of 127.0.0.1 for a program that binds it later.
pub fn free_port() -> u16 {
    workshop::ports::free(1).unwrap().start
}
