//! Runs the ring of `dynomite-local` within a test. Its nodes have real sidecars, which restart
//! dead processes and warm up their stores without the test's help.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};

use dynomite_api::contract::{Account, DesiredWriteOrder, NodeDesired, NodeReport, OrderRole};
use dynomite_local::{
    Durability, Layout, NodeDir, NodeProcess, Output, Ports, Programs, ReplicationOptions, Request,
    Supervisor, kind_of, report,
};
use dynomite_protocol::order::{OrderFacts, OrderPosition};
use rustix::process::{Pid, Signal, kill_process};

use crate::node::print_after_failure;
use crate::turn::Turn;
use crate::waiting::eventually_some;
use crate::{Addresses, Connection, Dir, Disk, SmallVolume, eventually, http, secure_port};

/// A test ring of three racks, with real sidecars. Its nodes are numbered rack by rack.
pub struct SidecarRing {
    supervisor: Supervisor,
    volumes: Vec<SmallVolume>,
    dirs: Vec<Dir>,
    _turn: Turn,
}

impl SidecarRing {
    /// Finds the engine and the sidecar in the directory of the binary `ours`. Skips the test if
    /// they are not built.
    pub fn programs(ours: &str, store: PathBuf) -> Option<Programs> {
        let beside = |name| Some(Path::new(ours).with_file_name(name)).filter(|it| it.is_file());
        let Some((sidecar, engine)) = beside("dynomite-sidecar").zip(beside("dynomite")) else {
            test_tier::skip("engine and sidecar are not built: run `cargo xtask test unit`");
            return None;
        };
        Some(Programs {
            sidecar,
            engine,
            store,
            modules: [].into(),
        })
    }

    /// Starts a ring, and returns when all nodes serve. Before the start, `change` edits each
    /// node's desired state, which the operator would normally send.
    pub fn start(
        programs: Programs,
        nodes_per_rack: u8,
        change: impl Fn(&mut NodeDesired),
    ) -> Self {
        Self::start_on(programs, nodes_per_rack, None, change).expect("it mounts nothing")
    }

    fn start_on(
        programs: Programs,
        nodes_per_rack: u8,
        volume_mebibytes: Option<u64>,
        change: impl Fn(&mut NodeDesired),
    ) -> Option<Self> {
        let (dir, turn) = (Dir::fresh(), Turn::take());
        let hosts = (0..3 * nodes_per_rack).map(|_| Addresses::unused().clients.ip().to_string());
        let kind = kind_of(&programs.store);
        // Only the tests of durability pay for an fsync with each write.
        let replication = ReplicationOptions {
            durability: Some(Durability::Memory),
            ..ReplicationOptions::default()
        };
        let hosts: Vec<_> = hosts.collect();
        let layout = Layout::new(&hosts, nodes_per_rack, kind, Ports::STANDARD, replication);
        let mut nodes = layout.unwrap().write(&dir).unwrap();
        let mut volumes = Vec::new();
        for node in &mut nodes {
            if let Some(size) = volume_mebibytes {
                volumes.push(SmallVolume::mount(&node.path().join("data"), size)?);
            }
            secure_port::write_certificates(&node.path().join("tls"), node.site().clients().ip());
            let prepare = |desired: &mut NodeDesired| {
                // Set a namespace, because it is part of the object keys of backups.
                "rig".clone_into(&mut desired.cluster.namespace);
                change(desired);
            };
            node.change(prepare).unwrap();
        }
        let mut ring = Self {
            supervisor: Supervisor::start(nodes, programs, Output::Files).unwrap(),
            volumes,
            dirs: vec![dir],
            _turn: turn,
        };
        ring.wait_until_all_serve();
        Some(ring)
    }

    /// Starts a ring with one node in each rack. Each node has a simulated [`Disk`], and also a
    /// [`SmallVolume`] if `volume_mebibytes` is set. The ring's wait for a missing replica
    /// (`wait_seconds`) is shortened to one second.
    pub fn on_disks(
        programs: Programs,
        volume_mebibytes: Option<u64>,
        change: impl Fn(&mut NodeDesired),
    ) -> Option<Self> {
        let scripts = Dir::fresh();
        let mut ring = Self::start_on(
            Disk::under(programs, &scripts),
            1,
            volume_mebibytes,
            |desired| {
                desired.order = DesiredWriteOrder::One {
                    wait_seconds: Some(1),
                };
                change(desired);
            },
        )?;
        ring.dirs.push(scripts);
        Some(ring)
    }

    pub fn volumes(&self) -> &[SmallVolume] {
        &self.volumes
    }

    pub fn wait_until_all_serve(&mut self) {
        self.wait_until("all nodes serve", |it| it.supervisor.all_serve());
    }

    /// Waits until `holds` returns true. Meanwhile, restarts dead processes and fetches the
    /// sidecars' status reports.
    #[track_caller]
    pub fn wait_until(&mut self, what: &str, mut holds: impl FnMut(&Self) -> bool) {
        eventually(what, || {
            // Poll slowly, because each round fetches a report from every node.
            std::thread::sleep(std::time::Duration::from_millis(100));
            self.supervisor.tend().unwrap();
            holds(self)
        });
    }

    #[track_caller]
    pub(crate) fn wait_for_each(
        &mut self,
        what: &str,
        nodes: Range<usize>,
        holds: impl Fn(usize, &NodeReport) -> bool,
    ) {
        self.wait_until(&format!("each of the nodes {nodes:?} {what}"), |ring| {
            nodes
                .clone()
                .all(|node| ring.report(node).is_some_and(|it| holds(node, it)))
        });
    }

    /// Edits the desired state of a running node, as the operator would. [`Self::node`] still
    /// returns the original desired state.
    pub fn change(&self, node: usize, change: impl FnOnce(&mut NodeDesired)) {
        self.node(node).clone().change(change).unwrap();
    }

    /// Simulates switching the power of these nodes. Switching off kills all their processes, and
    /// switching on starts them again.
    pub fn switch(&mut self, nodes: &[usize], is_on: bool) {
        for node in nodes {
            self.node(*node).set_asked(Request::Off, !is_on).unwrap();
            // Freeze the engines before anything is killed, because in a real power cut no engine
            // sees its store or its peers exit.
            if !is_on && let Some(engine) = self.supervisor.pid(*node, NodeProcess::Engine) {
                let _ = kill_process(engine, Signal::STOP);
            }
        }
        self.supervisor.tend().unwrap();
    }

    /// Stops a node gracefully, as when its pod is deleted. [`Self::switch`] starts it again.
    pub fn stop(&mut self, node: usize) {
        self.supervisor.terminate_node(node);
        eventually("the node has ended", || {
            self.supervisor.has_node_ended(node)
        });
        self.switch(&[node], false);
    }

    /// The replication state from a node's last status report, if the node was serving. Reports are
    /// refreshed only during a call such as [`Self::wait_until`].
    pub fn serving(&self, node: usize) -> Option<&OrderFacts> {
        self.report(node)
            .filter(|it| report::serves(it))?
            .engine
            .as_ref()?
            .order
            .as_ref()
    }

    /// The last status report of a node's sidecar. Reports are refreshed only during a call such as
    /// [`Self::wait_until`].
    pub fn report(&self, node: usize) -> Option<&NodeReport> {
        self.supervisor.nodes().nth(node)?.1
    }

    /// The log position that the sidecar has saved in `record.json` on a node's volume.
    pub fn saved_position(&self, node: usize) -> Option<OrderPosition> {
        let path = self.node(node).path().join("data/.dynomite/record.json");
        let mut record: serde_json::Value =
            serde_json::from_slice(&std::fs::read(path).ok()?).ok()?;
        let account: Account = serde_json::from_value(record["account"].take()).ok()?;
        account.received?.position
    }

    pub fn leads(&self, node: usize) -> bool {
        self.serving(node)
            .is_some_and(|it| it.role == OrderRole::Leader)
    }

    pub fn nodes(&self) -> Range<usize> {
        0..self.supervisor.nodes().count()
    }

    /// The groups of replicas, one for each token. A group is identified by the index of its node
    /// in the first rack.
    pub fn groups(&self) -> Range<usize> {
        0..self.node(0).nodes_per_rack()
    }

    pub fn replicas(&self, group: usize) -> impl DoubleEndedIterator<Item = usize> {
        self.nodes().skip(group).step_by(self.groups().len())
    }

    pub fn node(&self, node: usize) -> &NodeDir {
        self.supervisor.nodes().nth(node).unwrap().0
    }

    pub fn client(&self, node: usize) -> Connection {
        Connection::to(self.node(node).site().clients()).unwrap()
    }

    /// A connection to the store of a ready node that bypasses the engine.
    pub fn store(&self, node: usize) -> Connection {
        self.try_store(node).unwrap()
    }

    pub fn try_store(&self, node: usize) -> Option<Connection> {
        Connection::to_socket(&self.supervisor.run_dir(node)?.join("store.sock")).ok()
    }

    /// Waits until the process runs.
    pub fn pid(&self, node: usize, process: NodeProcess) -> Pid {
        eventually_some("the process runs", || self.supervisor.pid(node, process))
    }

    /// Kills a process, and waits until it has been restarted.
    pub fn kill(&self, node: usize, process: NodeProcess) {
        let killed = self.pid(node, process);
        kill_process(killed, Signal::KILL).unwrap();
        eventually("the process is started again", || {
            self.pid(node, process) != killed
        });
    }
}

impl Drop for SidecarRing {
    fn drop(&mut self) {
        for (node, report) in self.supervisor.nodes() {
            if std::thread::panicking() {
                println!("{}: {}", node.name(), serde_json::json!(report));
            }
            for process in NodeProcess::ALL {
                print_after_failure(&node.path().join(process.log()));
            }
        }
    }
}

/// Sends an HTTP probe as the kubelet does. Returns the body if the status is 200.
pub fn probe(address: SocketAddr, path: &str) -> Option<String> {
    let answer = http(
        address,
        &format!("GET {path} HTTP/1.0\r\nHost: node\r\n\r\n"),
    )?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    (head.split(' ').nth(1) == Some("200")).then(|| body.to_owned())
}
