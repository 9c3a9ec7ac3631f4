//! Simulates machines on one network. Each machine is a network namespace with the addresses
//! `10.77.0.N` and `fd77::N`, which have the names `four-N.test` and `six-N.test`.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::Read as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use dynomite_rig::Connection;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::run;

/// A process that holds a network namespace. The namespace has no name, so the kernel removes it
/// with its last process. The holder ends when its input closes, also if the test is killed.
pub struct Machine(Child);

impl Machine {
    fn new(hosts: &Path) -> Option<Self> {
        let script = r#"mount --bind "$0" /etc/hosts && ip link set lo up && echo && exec cat"#;
        let mut holder = Command::new("unshare");
        holder.args(["--net", "--mount", "sh", "-c", script]);
        holder.arg(hosts).stdin(Stdio::piped());
        let mut machine = Self(holder.stdout(Stdio::piped()).spawn().ok()?);
        machine.0.stdout.as_mut()?.read_exact(&mut [0]).ok()?;
        Some(machine)
    }

    /// A command that runs on this machine, in the directory `dir`.
    pub fn command(&self, program: &str, dir: &Path) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--mount", "--target", &self.0.id().to_string()]);
        command.arg(format!("--wd={}", dir.display())).arg(program);
        command
    }

    fn ip(&self, words: &str) {
        run(self.command("ip", "/".as_ref()).args(words.split(' ')));
    }

    fn add_addresses(&self, number: usize) {
        self.ip(&format!("address add 10.77.0.{number}/24 dev eth0"));
        self.ip(&format!("address add fd77::{number}/64 dev eth0 nodad"));
        self.ip("link set eth0 up");
    }

    pub fn connect(&self, address: SocketAddr) -> Connection {
        let namespace = File::open(format!("/proc/{}/ns/net", self.0.id())).unwrap();
        // A socket stays in the namespace of the thread that has created it.
        let connect = move || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            Connection::to(address).unwrap()
        };
        std::thread::spawn(connect).join().unwrap()
    }

    /// The TCP ports that listen on any address but loopback, sorted.
    pub fn open_ports(&self) -> Vec<u16> {
        const LISTENS: &str = "0A";
        let table = |name| fs::read_to_string(format!("/proc/{}/net/{name}", self.0.id())).unwrap();
        let tables = table("tcp") + &table("tcp6");
        let open = tables.lines().filter_map(|line| {
            let fields: Vec<_> = line.split_whitespace().collect();
            let (address, port) = fields[1].split_once(':').filter(|_| fields[3] == LISTENS)?;
            (!address_of(address).is_loopback()).then(|| u16::from_str_radix(port, 16).unwrap())
        });
        let mut open: Vec<_> = open.collect();
        open.sort_unstable();
        open
    }
}

/// Parses an address of `/proc/net/tcp`, which consists of 32-bit words in the machine's byte order.
fn address_of(hex: &str) -> IpAddr {
    let word = |at: usize| u32::from_str_radix(&hex[at..at + 8], 16).unwrap();
    let words = (0..hex.len()).step_by(8).map(word);
    let bytes: Vec<_> = words.flat_map(u32::to_ne_bytes).collect();
    match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(four) => Ipv4Addr::from(four).into(),
        Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(bytes).unwrap()).to_canonical(),
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // `wait` closes the holder's input.
        let _ = self.0.wait();
    }
}

pub struct Network {
    /// The machine of the administrator and the clients. It has the bridge, and runs no node.
    pub desk: Machine,
    pub machines: Vec<Machine>,
}

impl Network {
    /// Skips the test if this process may not create namespaces.
    pub fn new(count: usize, dir: &Path) -> Option<Self> {
        let mut names = "127.0.0.1 localhost\n".to_owned();
        for at in 1..=count {
            writeln!(
                names,
                "10.77.0.{at} four-{at}.test\nfd77::{at} six-{at}.test"
            )
            .unwrap();
        }
        let hosts = dir.join("hosts");
        fs::write(&hosts, names).unwrap();
        let need = "it needs root, unshare and ip to create network namespaces";
        let desk = test_tier::or_skip(Machine::new(&hosts), need)?;
        desk.ip("link add eth0 type bridge");
        desk.add_addresses(99);
        let connect = |number: usize| {
            let machine = Machine::new(&hosts).unwrap();
            let (port, pid) = (format!("port{number}"), machine.0.id());
            desk.ip(&format!("link add {port} type veth peer eth0 netns {pid}"));
            desk.ip(&format!("link set {port} master eth0 up"));
            if number == 2 {
                // The node's address becomes a secondary address. Linux never chooses such an
                // address as the source of a connection, not even of a connection to itself.
                machine.ip("address add 10.77.0.102/24 dev eth0");
            }
            machine.add_addresses(number);
            machine
        };
        let machines = (1..=count).map(connect).collect();
        Some(Self { desk, machines })
    }

    pub fn address(host: &str) -> IpAddr {
        let name = host.trim_end_matches(".test");
        let address = name.replace("four-", "10.77.0.").replace("six-", "fd77::");
        address.parse().unwrap()
    }
}
