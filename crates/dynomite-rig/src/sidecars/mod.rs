//! A ring with real sidecars, as in `docs/guides/plain-machines.md`. Each node follows a file instead of
//! the operator, and restarts and refills its processes by itself.

mod launcher;

use std::fs::{self, File};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use dynomite_protocol::order::LOG_DIR_VARIABLE;
use rcgen::SanType;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::node::print_after_failure;
use crate::patience::eventually_some;
use crate::turn::Turn;
use crate::{Addresses, Authority, Connection, Dir, Engine, Shape, eventually, http};
pub use launcher::Launcher;

// Each node has an address of its own, so it can use the ports of a pod.
const PLAIN_PORT: u16 = 8080;
const PEER_PORT: u16 = 8101;
const CLIENT_PORT: u16 = 8102;
const SECURE_PORT: u16 = 8443;

/// The processes of a node. Each has a launcher, as in the containers of a pod.
#[derive(Clone, Copy)]
pub enum NodeProcess {
    Sidecar,
    Store,
    Engine,
}

/// Nodes are numbered rack after rack.
pub struct SidecarRing {
    nodes: Vec<SidecarNode>,
    _dir: Dir,
    _turn: Turn,
}

impl SidecarRing {
    /// Starts the programs `dynomite-sidecar`, `dynomite`, and Redis or Valkey. Returns when all nodes are
    /// ready. The shape gives racks, tokens, consistency, order, volumes and the timeout.
    pub fn start(sidecar: &Path, engine: &Engine, store: &Path, shape: Shape) -> Self {
        let is_plain = shape.relayed.is_none() && !shape.has_store_relays && shape.skew == 0;
        assert!(
            is_plain && shape.home.is_none() && shape.settings.is_empty(),
            "a ring with sidecars has no relays, skewed clocks, home or engine settings"
        );
        let (dir, turn) = (Dir::fresh(), Turn::take());
        let hosts: Vec<_> = (0..shape.racks * shape.tokens.len())
            .map(|_| Addresses::unused().clients.ip())
            .collect();
        write_certificates(&dir, &hosts);
        let start = |node: usize| {
            let own = dir.join(name_of(node));
            fs::create_dir(&own).unwrap();
            let mut desired = desired(shape, &hosts, node);
            // The first rack begins empty, and the other racks copy it.
            if node < shape.tokens.len() {
                desired["grant"] = json!({"kind": "acceptLocal", "podUid": ""});
            }
            fs::write(own.join("desired.json"), desired.to_string()).unwrap();
            SidecarNode::start([sidecar, store], engine, own, hosts[node])
        };
        let nodes: Vec<_> = (0..hosts.len()).map(start).collect();
        let ring = Self {
            nodes,
            _dir: dir,
            _turn: turn,
        };
        ring.wait_until_ready();
        for node in &ring.nodes[..shape.tokens.len()] {
            node.change_desired(|it| it["grant"] = Value::Null);
            // With its grant, a node that loses its store would serve an empty store.
            eventually("the node has given up its grant", || {
                node.report()["desired"]["generation"] == 2
            });
        }
        ring
    }

    pub fn nodes(&self) -> &[SidecarNode] {
        &self.nodes
    }

    pub fn wait_until_ready(&self) {
        eventually("all nodes are ready", || {
            self.nodes.iter().all(SidecarNode::is_ready)
        });
    }
}

pub struct SidecarNode {
    /// In the order of [`NodeProcess`].
    launchers: [Launcher; 3],
    dir: PathBuf,
    host: IpAddr,
}

impl SidecarNode {
    fn start([sidecar, store]: [&Path; 2], engine: &Engine, dir: PathBuf, host: IpAddr) -> Self {
        let launch = |name: &str| {
            let log = File::create(dir.join(format!("{name}.log"))).unwrap();
            let mut command = Launcher::command(sidecar, name, &dir.join("run"));
            command.arg("--").current_dir(&dir);
            command.stdout(log.try_clone().unwrap()).stderr(log);
            command
        };
        let arguments = format!(
            "--node {} --listen {host} --local {host} --desired desired.json --run-dir run --data-dir data --tls-dir ..",
            dir.file_name().unwrap().display()
        );
        let engine = engine.command();
        let launchers = [
            Launcher::start(launch("sidecar").args(arguments.split(' '))),
            Launcher::start(launch("store").arg(store).arg("run/conf/store.conf")),
            Launcher::start(
                launch("dynomite")
                    .arg(engine.get_program())
                    .args(["-c", "run/conf/dynomite.yml"])
                    .envs(
                        engine
                            .get_envs()
                            .filter_map(|(name, value)| Some((name, value?))),
                    )
                    .env("DYNOMITE_FLORIDA_IP", host.to_string())
                    .env(LOG_DIR_VARIABLE, "data/log"),
            ),
        ];
        Self {
            launchers,
            dir,
            host,
        }
    }

    /// Where clients connect.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.host, CLIENT_PORT)
    }

    pub fn client(&self) -> Connection {
        Connection::to(self.address()).unwrap()
    }

    /// A connection to the store of a ready node that bypasses the engine.
    pub fn store(&self) -> Connection {
        Connection::to_socket(&self.dir.join("run/store.sock")).unwrap()
    }

    pub fn is_ready(&self) -> bool {
        probe(SocketAddr::new(self.host, PLAIN_PORT), "/readyz").is_some()
    }

    /// What the sidecar tells people about its node; null if it does not answer.
    pub fn report(&self) -> Value {
        let body = probe(
            SocketAddr::new(self.host, PLAIN_PORT),
            "/REST/v1/admin/info",
        );
        serde_json::from_str(&body.unwrap_or_default()).unwrap_or_default()
    }

    /// Edits the node's desired document. The sidecar reads it once a second.
    pub fn change_desired(&self, change: impl FnOnce(&mut Value)) {
        let [path, next] = ["desired.json", "next.json"].map(|it| self.dir.join(it));
        let mut desired = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        change(&mut desired);
        fs::write(&next, desired.to_string()).unwrap();
        fs::rename(next, path).unwrap();
    }

    /// Waits until the process runs.
    pub fn pid(&self, process: NodeProcess) -> Pid {
        eventually_some("the process runs", || {
            self.launchers[process as usize].program()
        })
    }

    /// Kills a process, and waits until its successor runs.
    pub fn kill(&self, process: NodeProcess) {
        let killed = self.pid(process);
        kill_process(killed, Signal::KILL).unwrap();
        eventually("the process is started again", || {
            self.pid(process) != killed
        });
    }
}

impl Drop for SidecarNode {
    fn drop(&mut self) {
        for log in ["sidecar.log", "store.log", "dynomite.log"] {
            print_after_failure(&self.dir.join(log));
        }
    }
}

/// Asks like the kubelet. Returns the body of a successful answer.
pub fn probe(address: SocketAddr, path: &str) -> Option<String> {
    let answer = http(
        address,
        &format!("GET {path} HTTP/1.0\r\nHost: node\r\n\r\n"),
    )?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    (head.split(' ').nth(1) == Some("200")).then(|| body.to_owned())
}

fn name_of(node: usize) -> String {
    format!("n{node}")
}

/// Nodes copy each other over mutual TLS. They share one certificate.
fn write_certificates(dir: &Path, hosts: &[IpAddr]) {
    let authority = Authority::new("ca");
    let own = authority.issue_with("dynomite-node", |it| {
        it.subject_alt_names = hosts.iter().copied().map(SanType::IpAddress).collect();
    });
    for (file, text) in [
        ("ca.crt", authority.pem()),
        ("tls.crt", own.certificate),
        ("tls.key", own.key),
    ] {
        fs::write(dir.join(file), text).unwrap();
    }
}

fn desired(shape: Shape, hosts: &[IpAddr], node: usize) -> Value {
    let tokens = shape.tokens.len();
    // One description serves as the node's identity, as a peer, and as a donor.
    let describe = |at: usize, port: u16| {
        json!({
            "name": name_of(at), "host": hosts[at], "port": port,
            "datacenter": shape.datacenter, "rack": format!("r{}", at / tokens), "token": shape.tokens[at % tokens],
        })
    };
    let others = (0..hosts.len()).filter(|it| *it != node);
    let replicas = others.clone().filter(|it| it % tokens == node % tokens);
    let level = shape.level.unwrap_or("dc_one").to_uppercase();
    let mut desired = json!({
        "cluster": {"namespace": "", "name": "ring", "uid": "ring"},
        "clusterGeneration": 1,
        "generation": 1,
        "node": describe(node, PEER_PORT),
        "peers": others.map(|it| describe(it, PEER_PORT)).collect::<Vec<_>>(),
        "donors": replicas.map(|it| describe(it, SECURE_PORT)).collect::<Vec<_>>(),
        "serve": true,
        "consistency": {"read": level, "write": level},
        "engine": {"timeoutMs": shape.timeout.as_millis()},
        "store": {"kind": "redis", "persistence": "none", "maxMemoryBytes": 0},
        "health": {"intervalMs": 500, "timeoutMs": 1000, "failureThreshold": 2},
    });
    if shape.ordered {
        desired["order"] = json!({"kind": "one", "waitSeconds": 300});
    }
    if shape.has_volumes {
        desired["store"]["persistence"] = json!("aof");
        desired["log"] = json!({"backlogBytes": 256 << 20});
    }
    desired
}
