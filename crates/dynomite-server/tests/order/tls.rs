//! Tests TLS in a ring with leader-based replication.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;

use dynomite_protocol::access::AccessFile;
use dynomite_rig::{Authority, Connection, PEER, Reply, Shape, StopOnDrop, eventually, usage};
use rustix::process::Pid;

use crate::order::start_ring;

fn file(id: &str, ca: &Authority, peers_required: bool) -> AccessFile {
    AccessFile {
        id: id.to_owned(),
        clients: Some(ca.issue("ring").for_clients(false)),
        peers: Some(ca.issue(PEER).for_peers(&[ca], peers_required)),
        ..AccessFile::default()
    }
}

#[test]
fn links_move_to_tls_without_a_failed_or_repeated_write() {
    for shape in [Shape::THREE_AT_QUORUM, Shape::TWO_AT_ONE] {
        let Some(ring) = start_ring(shape) else {
            return;
        };
        let ca = Authority::new("ca");
        let (stop, count) = (&AtomicBool::new(false), &AtomicI64::new(0));
        let clients = [ring.racks(), ring.racks()].concat().into_iter();
        let clients: Vec<_> = clients.map(|rack| ring.client(rack)).collect();
        thread::scope(|scope| {
            for mut client in clients {
                scope.spawn(move || {
                    while !stop.load(Ordering::Relaxed) {
                        let reply = client.ask(&["INCR", "count"]);
                        assert!(matches!(reply, Reply::Number(_)), "{reply:?}");
                        count.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
            let _stop = StopOnDrop(stop);
            ring.secure(&file("optional", &ca, false));
            ring.secure(&file("required", &ca, true));
        });
        ring.wait_until_in_sync();
        let count = Reply::Text(count.load(Ordering::Relaxed).to_string());
        eventually("every store has every write once", || {
            let stored = ring.ask_stores(&["GET", "count"]);
            stored.iter().all(|stored| *stored == count)
        });
    }
}

#[test]
fn an_idle_tls_client_takes_little_memory() {
    let Some(ring) = start_ring(Shape::ONE_NODE) else {
        return;
    };
    let ca = Authority::new("ca");
    ring.secure(&file("optional", &ca, false));
    let node = ring.node(0);
    // Connect a few clients before measuring, because the first handshakes page in code, which
    // would count as memory.
    idle_kibibytes(node.pid(), node.clients, &ca, 5);
    let each = idle_kibibytes(node.pid(), node.clients, &ca, 100);
    assert!(each <= 30.0, "{each} KiB for each client");
}

/// Measures how many KiB the engine uses for each TLS client that is idle after one request.
fn idle_kibibytes(process: Pid, address: SocketAddr, ca: &Authority, clients: usize) -> f64 {
    let before = usage::kibibytes(process, "VmRSS");
    let connect = |_| {
        let mut client = Connection::tls(address, ca, None);
        client.expect("GET absent", "$-1");
        client
    };
    let idle: Vec<Connection> = (0..clients).map(connect).collect();
    let grown = usage::kibibytes(process, "VmRSS").saturating_sub(before);
    let number = |count: usize| f64::from(u32::try_from(count).unwrap());
    number(grown) / number(idle.len())
}
