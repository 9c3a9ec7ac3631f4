//! Tests the defaults of `dynomite-local start`.

use std::process::{Child, Command, Stdio};

use dynomite_api::contract::{ConsistencyLevel, DesiredWriteOrder};
use dynomite_local::NodeDir;
use dynomite_rig::{Connection, SidecarRing, stores};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::files::check_only_the_owner_reads;
use crate::network::Network;
use crate::{PROGRAM, refuse, run};

struct Started(Child);

impl Drop for Started {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}

#[test]
fn a_local_ring_is_durable_and_needs_no_credentials() {
    let Some(programs) = stores::first().and_then(|it| SidecarRing::programs(PROGRAM, it)) else {
        return;
    };
    let home = TempDir::new().unwrap();
    let command = |words: &str| {
        let mut command = Command::new(PROGRAM);
        command.args(words.split(' ')).current_dir(&home);
        command
    };
    let port = workshop::ports::free(4).unwrap().start;
    let mut start = command(&format!("start --port {port} --store"));
    let started = Started(start.arg(programs.store).spawn().unwrap());
    run(&mut command("status --wait 120"));
    let dir = home.path().join("dynomite-data");
    let mut nodes = NodeDir::all_in(&dir).unwrap();
    for node in &nodes {
        let desired = node.desired();
        assert!(desired.log.is_durable);
        assert_eq!(desired.order, DesiredWriteOrder::One { wait_seconds: None });
        let mut client = Connection::to(node.site().clients()).unwrap();
        client.expect("SET kept 1", "+OK");
    }
    check_only_the_owner_reads(&dir);

    drop(started);
    for node in &mut nodes {
        node.set_durable(false).unwrap();
        node.change(|it| it.consistency.write = ConsistencyLevel::DcOne)
            .unwrap();
    }
    refuse(&mut command("start --durability disk"), "at DC_QUORUM");
}

#[test]
fn a_local_ring_listens_only_on_loopback_as_root() {
    for store in [stores::first(), stores::kvrocks(), stores::memcached()] {
        let home = TempDir::new().unwrap();
        let programs = store.and_then(|it| SidecarRing::programs(PROGRAM, it));
        let Some((programs, network)) = programs.zip(Network::new(0, home.path())) else {
            continue;
        };
        let command = || network.desk.command(PROGRAM, home.path());
        let mut start = command();
        start.args(["start", "--store"]).arg(programs.store);
        let _started = Started(start.stdout(Stdio::null()).spawn().unwrap());
        run(command().args(["status", "--wait", "120"]));
        assert_eq!(network.desk.open_ports(), [0_u16; 0]);
    }
}
