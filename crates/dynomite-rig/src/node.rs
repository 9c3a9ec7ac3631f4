//! Configures, starts and queries one engine process.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use dynomite_protocol::access::AccessFacts;
use dynomite_protocol::order::OrderFacts;
use rustix::process::{Pid, Signal, kill_process};

use crate::turn::Turn;
use crate::waiting::eventually_some;
use crate::{Addresses, Connection, Provider, WAIT_TIMEOUT, eventually};

/// The token of a ring with one node in each rack.
pub const TOKEN: u32 = 1_383_429_731;

/// The environment variable that sets the engine's number of threads.
pub const THREADS: &str = "DYNOMITE_THREADS";

/// The engine's binary, `dynomite`, and the options with which tests start it.
#[derive(Clone)]
pub struct Engine {
    program: PathBuf,
    threads: Option<u8>,
    corrects_stores: bool,
}

impl Engine {
    pub fn new(program: impl Into<PathBuf>) -> Self {
        Self {
            program: program.into(),
            threads: None,
            corrects_stores: true,
        }
    }

    /// Runs the engine with `count` threads, unless [`THREADS`] is set.
    #[must_use]
    pub fn on_threads(self, count: u8) -> Self {
        let threads = std::env::var_os(THREADS).is_none().then_some(count);
        Self { threads, ..self }
    }

    /// Turns off the engine's workarounds for known bugs of stores.
    #[must_use]
    pub fn without_corrections(mut self) -> Self {
        self.corrects_stores = false;
        self
    }

    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.envs(self.threads.map(|it| (THREADS, it.to_string())));
        command.envs((!self.corrects_stores).then_some(("DYNOMITE_STORE_CORRECTIONS", "off")));
        command
    }
}

/// The `dynomite.yml` of a node. Its store listens at `<dir>/<name>.sock`.
#[derive(Clone, Copy)]
pub struct NodeConfig<'a> {
    pub dir: &'a Path,
    pub name: &'a str,
    pub datacenter: &'a str,
    pub rack: &'a str,
    pub token: u32,
    pub addresses: Addresses,
    pub timeout: Duration,
    /// How often the node polls its [`Provider`] for the list of peers. `None` if the node has no
    /// provider.
    pub seeds_interval: Option<Duration>,
    /// Further lines to append to `dynomite.yml`.
    pub settings: &'a str,
}

impl<'a> NodeConfig<'a> {
    pub fn new(dir: &'a Path, name: &'a str, rack: &'a str, settings: &'a str) -> Self {
        Self {
            dir,
            name,
            datacenter: "dc1",
            rack,
            token: TOKEN,
            addresses: Addresses::unused(),
            timeout: Duration::from_secs(5),
            seeds_interval: None,
            settings,
        }
    }

    #[must_use]
    pub fn with_provider(mut self) -> Self {
        self.seeds_interval = Some(Duration::from_millis(250));
        self
    }

    /// Writes the node's `dynomite.yml`, and returns its path.
    pub fn write(&self) -> PathBuf {
        let provider = self.seeds_interval.map_or(String::new(), |it| {
            let millis = it.as_millis();
            format!("  dyn_seed_provider: florida_provider\n  gos_interval: {millis}\n")
        });
        let text = format!(
            "dyn_o_mite:\n  datacenter: {}\n  rack: {}\n  listen: {}\n  dyn_listen: {}\n  \
             stats_listen: {}\n  servers:\n  - {}:1\n  tokens: '{}'\n  timeout: {}\n{provider}{}",
            self.datacenter,
            self.rack,
            self.addresses.clients,
            self.addresses.peers,
            self.addresses.admin,
            self.file("sock").display(),
            self.token,
            self.timeout.as_millis(),
            self.settings
        );
        fs::write(self.file("yml"), text).unwrap();
        self.file("yml")
    }

    /// Starts the node with an [`Engine::command`], and does not wait for it.
    pub fn start(&self, mut command: Command) -> Node {
        let (turn, log) = (Turn::take(), self.file("log"));
        let provider = self.seeds_interval.map(|_| Provider::start());
        if let Some(provider) = &provider {
            command.env("DYNOMITE_FLORIDA_PORT", provider.address.port().to_string());
        }
        command.arg("-c").arg(self.write());
        Node {
            child: command.stderr(File::create(&log).unwrap()).spawn().unwrap(),
            place: format!("{}:{}:{}", self.rack, self.datacenter, self.token),
            provider,
            log,
            clients: self.addresses.clients,
            peers: self.addresses.peers,
            admin: self.addresses.admin,
            _turn: turn,
        }
    }

    fn file(&self, ending: &str) -> PathBuf {
        self.dir.join(format!("{}.{ending}", self.name))
    }
}

/// A running engine process, which is killed on drop.
pub struct Node {
    child: Child,
    /// The node's `rack:datacenter:token`, as it appears in a peer list.
    place: String,
    provider: Option<Provider>,
    log: PathBuf,
    pub clients: SocketAddr,
    pub peers: SocketAddr,
    pub admin: SocketAddr,
    _turn: Turn,
}

impl Node {
    /// The node's entry in a peer list (a *seed*): its address, rack, datacenter and token.
    pub fn seed(&self) -> String {
        self.seed_at(self.peers)
    }

    /// Like [`Self::seed`], for peers that reach this node through a test proxy at `address`.
    pub fn seed_at(&self, address: SocketAddr) -> String {
        format!("{address}:{}", self.place)
    }

    pub fn provider(&self) -> &Provider {
        self.provider.as_ref().expect("a seeds interval")
    }

    pub fn client(&self) -> Connection {
        let connect = || Connection::to(self.clients).ok();
        eventually_some("the node takes clients", connect)
    }

    /// Waits until the engine's admin port answers, and then sets the engine's request timeout.
    pub fn set_timeout(&self, timeout: Duration) {
        let path = format!("/set_timeout/{}", timeout.as_millis());
        eventually("the admin port answers", || self.get(&path).is_some());
    }

    pub fn wait_for_store(&self) {
        eventually("the store is connected", || {
            self.health()["store_connected"] == true
        });
    }

    /// Sends a `GET` to the admin port, and returns the response body. `None` if the port is
    /// closed.
    pub fn get(&self, path: &str) -> Option<String> {
        Some(self.call("GET", path, "")?.1)
    }

    /// Sends a `GET` to the admin port, and returns the status code and the body.
    pub fn try_get(&self, path: &str) -> (u16, String) {
        self.call("GET", path, "").unwrap()
    }

    /// Sends a `POST` to the admin port, and returns the status code and the response body.
    pub fn post(&self, path: &str, body: &str) -> (u16, String) {
        self.call("POST", path, body).unwrap()
    }

    fn call(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        let head = match body.len() {
            0 if method == "GET" => String::new(),
            length => format!("Content-Length: {length}\r\n"),
        };
        let request = format!("{method} {path} HTTP/1.1\r\nHost: x\r\n{head}\r\n{body}");
        let answer = http(self.admin, &request)?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
    }

    pub fn info(&self) -> serde_json::Value {
        let body = self.get("/info").unwrap_or_default();
        serde_json::from_str(&body).unwrap_or_default()
    }

    /// The part of [`Self::info`] without statistics and peers, which is much cheaper to poll.
    pub fn health(&self) -> serde_json::Value {
        let request = "GET /info HTTP/1.1\r\nPrefer: return=minimal\r\nConnection: close\r\n\r\n";
        let answer = http(self.admin, request).unwrap_or_default();
        let (_, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
        serde_json::from_str(body).unwrap_or_default()
    }

    pub fn order(&self) -> OrderFacts {
        serde_json::from_value(self.health()["order"].take()).unwrap_or_default()
    }

    pub fn access(&self) -> AccessFacts {
        serde_json::from_value(self.health()["access"].take()).unwrap()
    }

    /// The value of the first sample whose name begins with `dynomite_engine_` and then `name`.
    pub fn metric(&self, name: &str) -> Option<u64> {
        let (page, name) = (
            self.get("/metrics").unwrap(),
            format!("dynomite_engine_{name}"),
        );
        let line = page.lines().find(|line| line.starts_with(&name))?;
        line.rsplit(' ').next()?.parse().ok()
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub fn wait_for_log(&self, text: &str) {
        eventually(text, || self.log().contains(text));
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    pub fn wait(&mut self) -> ExitStatus {
        eventually_some("the process ends", || self.child.try_wait().unwrap())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        print_after_failure(&self.log);
    }
}

/// Prints the end of a log if the test is failing.
pub(crate) fn print_after_failure(log: &Path) {
    const LINES: usize = 60;
    if std::thread::panicking() {
        let text = fs::read_to_string(log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        let last = &lines[lines.len().saturating_sub(LINES)..];
        println!("--- {}\n{}", log.display(), last.join("\n"));
    }
}

/// Sends a raw HTTP request, and reads until the server closes the connection.
pub fn http(address: SocketAddr, request: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).ok()?;
    stream.write_all(request.as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    Some(answer)
}
