//! Runs an etcd cluster of three members with default settings, as a baseline for durable writes.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use dynomite_rig::{Dir, eventually, free_port, http};
use rustix::process::Pid;
use workshop::process::BackgroundProcess;

pub struct Etcd {
    members: [(SocketAddr, BackgroundProcess); 3],
    etcdctl: PathBuf,
    _dir: Dir,
}

impl Etcd {
    pub fn start(program: &Path, etcdctl: PathBuf) -> Self {
        let (dir, address) = (Dir::fresh(), || {
            SocketAddr::from(([127, 0, 0, 1], free_port()))
        });
        let members = ["a", "b", "c"].map(|name| (name, address(), address()));
        let cluster = members.map(|(name, _, peers)| format!("{name}=http://{peers}"));
        let members = members.map(|(name, clients, peers)| {
            let mut command = Command::new(program);
            command.current_dir(&*dir).args([
                format!("--name={name}"),
                format!("--listen-client-urls=http://{clients}"),
                format!("--advertise-client-urls=http://{clients}"),
                format!("--listen-peer-urls=http://{peers}"),
                format!("--initial-advertise-peer-urls=http://{peers}"),
                format!("--initial-cluster={}", cluster.join(",")),
            ]);
            let log = dir.join(format!("{name}.log"));
            (
                clients,
                BackgroundProcess::start(&mut command, &log).unwrap(),
            )
        });
        for (address, _) in &members {
            eventually("etcd has a leader", || {
                reports(*address, "etcd_server_has_leader 1")
            });
        }
        Self {
            members,
            etcdctl,
            _dir: dir,
        }
    }

    pub fn follower(&self) -> SocketAddr {
        let mut addresses = self.members.iter().map(|it| it.0);
        addresses
            .find(|it| reports(*it, "etcd_server_is_leader 0"))
            .unwrap()
    }

    pub fn pid(&self, member: usize) -> Pid {
        self.members[member].1.pid()
    }

    /// Reads the values from a member's local copy, without asking the leader.
    pub fn values(&self, member: usize) -> Vec<String> {
        let output = Command::new(&self.etcdctl)
            .arg(format!("--endpoints={}", self.members[member].0))
            .args("get key: --prefix --print-value-only --consistency=s".split(' '))
            .output();
        let text = String::from_utf8(output.unwrap().stdout).unwrap();
        text.lines().map(str::to_owned).collect()
    }
}

fn reports(member: SocketAddr, sample: &str) -> bool {
    http(member, "GET /metrics HTTP/1.0\r\n\r\n").is_some_and(|it| it.contains(sample))
}
