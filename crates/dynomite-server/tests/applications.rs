//! Tests that the real applications in `tests/applications` work against a ring on loopback.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::{Child, ChildStdout, Command, Stdio};

use dynomite_rig::{Ring, Shape, TOKEN, alone, eventually, stores};

use crate::engine;

const APP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/applications/app");

pub struct Application {
    name: String,
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Application {
    /// Installs and starts an application. `hosts` are environment variables with the addresses of
    /// further nodes.
    pub fn start(
        name: &str,
        node: SocketAddr,
        nodes_per_rack: u8,
        hosts: &[(&str, SocketAddr)],
    ) -> Self {
        let installed = Command::new(APP).args(["install", name]).status();
        assert!(installed.unwrap().success(), "{name} is not installed");
        let mut child = Command::new(APP)
            .args(["run", name, &node.ip().to_string()])
            .args([node.port().to_string(), nodes_per_rack.to_string()])
            .envs(hosts.iter().map(|(name, it)| (name, it.ip().to_string())))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        Self {
            name: name.to_owned(),
            output: BufReader::new(child.stdout.take().unwrap()),
            child,
        }
    }

    pub fn wait_for(&mut self, word: &str) {
        let name = &self.name;
        let lines = (&mut self.output).lines().map(Result::unwrap);
        let mut lines = lines.inspect(|line| println!("{name}: {line}"));
        assert!(
            lines.any(|line| line.starts_with(word)),
            "{name} ended before `{word}`"
        );
    }

    pub fn resume(&mut self) {
        self.child.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
    }

    /// Lets the application run to its end, and asserts that it exits successfully.
    pub fn finish(mut self) {
        drop(self.child.stdin.take());
        for line in self.output.lines() {
            println!("{}: {}", self.name, line.unwrap());
        }
        assert!(self.child.wait().unwrap().success(), "{} failed", self.name);
    }
}

#[test]
fn frameworks_work_in_database_1_while_leaders_are_killed_in_long_runs() {
    let Some(store) = test_tier::only_long().and_then(|()| stores::first()) else {
        return;
    };
    let _alone = alone();
    let shape = Shape::new(3, &[TOKEN, TOKEN + (1 << 31)])
        .with_settings("  hash_tag: '{}'\n  allow_flushdb: '1'\n");
    let (first_group, second_group) = ([0, 2, 4], [1, 3, 5]);
    let mut ring = Ring::start(&engine(), &store, shape);
    ring.set_level("dc_quorum");
    // There is no Kubernetes Service to fail over to another node, so connect the applications to a
    // node that is not killed.
    let entry = (ring.leader_among(&second_group) + 2) % 6;
    let mut applications = ["rq", "arq", "channels", "walrus", "laravel"]
        .map(|name| Application::start(name, ring.node(entry).clients, 2, &[]));
    for application in &mut applications {
        application.wait_for("halfway");
    }

    let leaders = [first_group, second_group].map(|it| ring.leader_among(&it));
    let mut leading = ring.store(leaders[0]);
    let mut changes = || -> u64 { leading.info("rdb_changes_since_last_save").parse().unwrap() };
    let before = changes();
    applications.iter_mut().for_each(Application::resume);
    eventually("the applications are at work", || changes() > before + 500);
    for leader in leaders.into_iter().filter(|it| *it != entry) {
        println!("killing node {leader}");
        ring.kill(leader);
        ring.store_mut(leader).kill();
    }
    for application in &mut applications {
        application.wait_for("finished");
    }
    ring.wait_until_equal();

    // Expect only Laravel's queue to remain in database 0. Its cache is in database 1, and Laravel
    // flushes that at the end.
    applications.into_iter().for_each(Application::finish);
    let mut client = ring.client(entry);
    let keys = client.ask(&["KEYS", "*"]).texts();
    assert!(keys.iter().all(|it| it.starts_with("queues:")), "{keys:?}");
    client.expect("LLEN queues:{default}; SELECT 1; DBSIZE", ":1; +OK; :0");
}
