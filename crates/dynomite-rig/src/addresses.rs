//! Addresses on loopback that no other test uses.

use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

/// Where one node listens.
#[derive(Clone, Copy)]
pub struct Addresses {
    pub clients: SocketAddr,
    pub peers: SocketAddr,
    pub admin: SocketAddr,
}

impl Addresses {
    /// Each node has a host of its own: on 127.0.0.1 a connection may take any port before the node does.
    /// All nodes have the same ports, because some applications take one port for several hosts.
    pub fn unused() -> Self {
        /// Each process takes its hosts from a block of its own.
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

/// A free port of 127.0.0.1, below the range of outgoing connections, which could take it meanwhile.
pub fn free_port() -> u16 {
    const BLOCK: u16 = 1000;
    /// A port is bound only some time after it was found free, so processes must not share a block.
    /// The UDP socket at a block's first port claims the block until the process ends.
    static CLAIM: LazyLock<UdpSocket> = LazyLock::new(|| {
        let claim = |block: u16| UdpSocket::bind(("127.0.0.1", block * BLOCK)).ok();
        let found = (11..32).find_map(claim);
        found.expect("all blocks of ports are taken: run fewer test programs at a time")
    });
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    let first = CLAIM.local_addr().unwrap().port();
    loop {
        let next = GIVEN.fetch_add(1, Ordering::Relaxed) % u32::from(BLOCK);
        let port = first + u16::try_from(next).unwrap();
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
}
