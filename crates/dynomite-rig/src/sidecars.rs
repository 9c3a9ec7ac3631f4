//! The ring of `dynomite-local`, within a test. Its nodes have real sidecars, so they restart and refill
//! their processes by themselves.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use dynomite_api::contract::NodeDesired;
use dynomite_local::{Layout, NodeDir, NodeProcess, Output, Ports, Programs, Supervisor, kind_of};
use rustix::process::{Pid, Signal, kill_process};

use crate::node::print_after_failure;
use crate::patience::eventually_some;
use crate::turn::Turn;
use crate::{Addresses, Connection, Dir, eventually, http};

/// Three racks, whose nodes are numbered rack after rack.
pub struct SidecarRing {
    supervisor: Supervisor,
    _dir: Dir,
    _turn: Turn,
}

impl SidecarRing {
    /// The engine and the sidecar beside one of our programs, if they are built.
    pub fn programs(ours: &str, store: PathBuf) -> Option<Programs> {
        let beside = |name| Some(Path::new(ours).with_file_name(name)).filter(|it| it.is_file());
        let Some((sidecar, engine)) = beside("dynomite-sidecar").zip(beside("dynomite")) else {
            println!("skipped: engine and sidecar are not built; run `cargo xtask test unit`");
            return None;
        };
        Some(Programs {
            sidecar,
            engine,
            store,
        })
    }

    /// Returns when all nodes serve. `change` edits the document of each node before the start.
    pub fn start(
        programs: Programs,
        nodes_per_rack: u8,
        change: impl Fn(&mut NodeDesired),
    ) -> Self {
        let (dir, turn) = (Dir::fresh(), Turn::take());
        let hosts = (0..3 * nodes_per_rack).map(|_| Addresses::unused().clients.ip().to_string());
        let kind = kind_of(&programs.store);
        let layout = Layout::new(hosts.collect(), nodes_per_rack, kind, Ports::STANDARD);
        let mut nodes = layout.unwrap().write(&dir).unwrap();
        for node in &mut nodes {
            node.change(&change).unwrap();
        }
        let mut ring = Self {
            supervisor: Supervisor::start(nodes, programs, Output::Files).unwrap(),
            _dir: dir,
            _turn: turn,
        };
        ring.wait_until_all_serve();
        ring
    }

    pub fn wait_until_all_serve(&mut self) {
        eventually("all nodes serve", || {
            self.supervisor.tend().unwrap();
            self.supervisor.all_serve()
        });
    }

    pub fn node(&self, node: usize) -> &NodeDir {
        self.supervisor.nodes().nth(node).unwrap().0
    }

    pub fn client(&self, node: usize) -> Connection {
        Connection::to(self.node(node).site().clients()).unwrap()
    }

    /// A connection to the store of a ready node that bypasses the engine.
    pub fn store(&self, node: usize) -> Connection {
        let run_dir = self.supervisor.run_dir(node).unwrap();
        Connection::to_socket(&run_dir.join("store.sock")).unwrap()
    }

    /// Waits until the process runs.
    pub fn pid(&self, node: usize, process: NodeProcess) -> Pid {
        eventually_some("the process runs", || self.supervisor.pid(node, process))
    }

    /// Kills a process, and waits until its successor runs.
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
        for (node, _) in self.supervisor.nodes() {
            for process in NodeProcess::ALL {
                print_after_failure(&node.path().join(process.log()));
            }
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
