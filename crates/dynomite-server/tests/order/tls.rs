//! TLS in a ring with one order, and its costs for `cargo xtask bench engine`.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;

use dynomite_protocol::access::AccessFile;
use dynomite_rig::{
    Authority, Connection, Dir, Engine, PEER, Reply, Ring, Shape, StopOnDrop, Store, eventually,
    free_port, usage,
};
use rustix::process::Pid;
use serde_json::{Value, json};

use crate::order::measured::{BenchmarkLoad, CONNECTIONS, figures_of};
use crate::order::side_by_side::{KEYS, fill};
use crate::order::start_ring;

const PASSWORD: &str = "secret";
const BYTES: usize = 512;
const PIPELINE: u32 = 16;
/// Each idle client needs a handshake, so there are fewer than without TLS.
const MAX_IDLE: usize = 1000;

fn file(id: &str, ca: &Authority, peers_required: bool) -> AccessFile {
    AccessFile {
        id: id.to_owned(),
        clients: Some(ca.issue("ring").for_clients(false)),
        peers: Some(ca.issue(PEER).for_peers(&[ca], peers_required)),
        ..AccessFile::default()
    }
}

/// The settings of a store that serves TLS at `port`.
fn tls_settings(ca: &Authority, dir: &Path, port: u16) -> String {
    let (own, path) = (ca.issue("store"), dir.join("store.pem"));
    fs::write(&path, own.certificate + &own.key).unwrap();
    let path = path.display();
    format!("tls-port {port}\ntls-cert-file {path}\ntls-key-file {path}\ntls-auth-clients no\n")
}

/// A password for clients, and TLS for clients and for replication.
pub struct Credentials(Authority);

impl Credentials {
    pub fn new() -> Self {
        Self(Authority::new("ca"))
    }

    pub fn require_at(&self, ring: &Ring) {
        ring.secure(&AccessFile {
            users: format!("user default on >{PASSWORD} ~* &* +@all").into(),
            clients: Some(self.0.issue("ring").for_clients(true)),
            ..file("required", &self.0, true)
        });
    }

    /// The store has no clear port.
    pub fn store_settings(&self, dir: &Path, port: u16) -> String {
        let trusted = dir.join("ca.pem");
        fs::write(&trusted, self.0.pem()).unwrap();
        format!(
            "port 0\n{}tls-replication yes\ntls-ca-cert-file {}\n\
             requirepass {PASSWORD}\nmasterauth {PASSWORD}\n",
            tls_settings(&self.0, dir, port),
            trusted.display()
        )
    }

    pub fn log_in(&self, address: SocketAddr) -> Connection {
        let mut caller = Connection::tls(address, &self.0, None);
        assert_eq!(caller.ask_text(&format!("AUTH {PASSWORD}")), "+OK");
        caller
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
        ring.wait_until_level();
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
    // The first handshakes load code.
    idle_kibibytes(node.pid(), node.clients, &ca, 5);
    let each = idle_kibibytes(node.pid(), node.clients, &ca, 100);
    assert!(each <= 30.0, "{each} KiB for each client");
}

/// The memory of one client that is idle after one request.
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

/// The loads that are run in clear and with TLS.
struct Loads<'a> {
    benchmark: &'a str,
    requests: u32,
}

impl Loads<'_> {
    /// Microseconds of a processor per request in `processes`, for `GET` and for `SET`.
    fn run(&self, address: SocketAddr, flags: &[&str], processes: &[Pid]) -> [f64; 2] {
        let used = || -> f64 {
            processes
                .iter()
                .copied()
                .map(usage::processor_seconds)
                .sum()
        };
        ["GET", "SET"].map(|command| {
            let load = BenchmarkLoad {
                program: self.benchmark,
                command,
                pipeline: PIPELINE,
                requests: self.requests.next_multiple_of(CONNECTIONS * PIPELINE),
                connections: CONNECTIONS,
                keys: KEYS,
                bytes: BYTES,
                through_all: false,
            };
            let before = used();
            figures_of(load.command(address, 1).args(flags).spawn().unwrap());
            (used() - before) * 1e6 / f64::from(load.requests)
        })
    }
}

/// One round: a bare store, one node, and three racks with TLS on their links too.
pub fn costs(
    store: &Path,
    engine: &'static str,
    benchmark: &str,
    requests: u32,
    clients: usize,
) -> Value {
    const WITH_TLS: &[&str] = &["--tls", "--insecure"];
    // Long enough that the 48 handshakes hardly count.
    let requests = requests * 20;
    let loads = Loads {
        benchmark,
        requests,
    };
    let (ca, clients) = (Authority::new("ca"), clients.min(MAX_IDLE));
    let dir = Dir::fresh();
    let port = free_port();
    let settings = tls_settings(&ca, &dir, port);
    let bare = Store::start_with(store, &dir, "store", free_port(), &settings);
    let pid = Pid::from_raw(bare.client().info("process_id").parse().unwrap()).unwrap();
    let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
    let idle = idle_kibibytes(pid, at(port), &ca, clients);
    fill(bare.client(), BYTES);
    let mut all = vec![json!({
        "candidate": "bare",
        "clear": loads.run(at(bare.port), &[], &[pid]),
        "tls": loads.run(at(port), WITH_TLS, &[pid]),
        "idle": idle,
    })];
    for (name, shape) in [
        ("one node", Shape::ONE_NODE),
        ("three racks", Shape::THREE_AT_QUORUM),
    ] {
        let ring = Ring::start(&Engine::new(engine), store, shape);
        let leader = ring.leader();
        let rack = ring.racks_without(leader).pop().unwrap_or(leader);
        let engines: Vec<Pid> = ring.racks().iter().map(|it| ring.node(*it).pid()).collect();
        let node = ring.node(rack);
        fill(ring.client(rack), BYTES);
        // The log of the order takes its memory during the first writes.
        loads.run(node.clients, &[], &engines);
        let clear = loads.run(node.clients, &[], &engines);
        ring.secure(&file("optional", &ca, false));
        let tls = loads.run(node.clients, WITH_TLS, &engines);
        all.push(json!({"candidate": name, "clear": clear, "tls": tls}));
    }
    // A new process, because a process reuses the buffers of earlier loads.
    let ring = Ring::start(&Engine::new(engine), store, Shape::ONE_NODE);
    ring.secure(&file("optional", &ca, false));
    let node = ring.node(0);
    all[1]["idle"] = json!(idle_kibibytes(node.pid(), node.clients, &ca, clients));
    json!(all)
}
