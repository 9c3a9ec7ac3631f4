//! Runs a real store as a child process, with the settings that the sidecar would give it.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::Pid;

use crate::node::print_after_failure;
use crate::stores::{is_kvrocks, is_memcached, is_redis_6};
use crate::waiting::eventually_some;
use crate::{Connection, free_port};

/// The limit of a store's output buffer for a replica. It is the smallest value that the sidecar
/// ever sets.
pub const REPLICA_BUFFER: usize = 16 << 20;

/// A running Redis, Valkey, Kvrocks or memcached. It listens at `<dir>/<name>.sock`. Redis and
/// Valkey load `<dir>/<name>.rdb`, and Kvrocks keeps its files in `<dir>/<name>-files`.
pub struct Store {
    command: Command,
    child: Child,
    log: PathBuf,
    pub socket: PathBuf,
    /// The TCP port on 127.0.0.1, or 0 for no port. memcached listens either on a port or on its
    /// socket, but not on both.
    pub port: u16,
}

impl Store {
    pub fn start(program: &Path, dir: &Path, name: &str) -> Self {
        Self::start_with(program, dir, name, port_for(program), "")
    }

    /// Starts a store, and waits until it is ready. `settings` are further lines of the store's
    /// configuration file. They are ignored for memcached, which has no such file.
    pub fn start_with(program: &Path, dir: &Path, name: &str, port: u16, settings: &str) -> Self {
        let store = Self::spawn(Command::new(program), dir, name, port, settings);
        store.ready().unwrap()
    }

    /// Starts a store, and does not wait for it.
    pub fn spawn(mut command: Command, dir: &Path, name: &str, port: u16, settings: &str) -> Self {
        let program = PathBuf::from(command.get_program());
        let [socket, file, files] =
            [".sock", ".conf", "-files"].map(|it| dir.join(format!("{name}{it}")));
        let write = |own: String| {
            let socket = socket.display();
            let text = format!("bind 127.0.0.1\nport {port}\nunixsocket {socket}\n{own}{settings}");
            fs::write(&file, text).unwrap();
        };
        if is_memcached(&program) {
            // memcached needs `-u` when root starts it, and otherwise ignores that option.
            command.args(["-u", "root", "-t", "1", "-m", "256"]);
            match port {
                0 => command.arg("-s").arg(&socket),
                _ => command.arg(format!("--listen=127.0.0.1:{port}")),
            };
        } else if is_kvrocks(&program) {
            write(format!(
                "dir {}\nlog-dir stdout\nworkers 1\nrocksdb.disable_auto_compactions yes\n",
                files.display()
            ));
            command.arg("-c").arg(&file);
        } else {
            // Leave this setting out for Redis 6, which does not know it and always allows `DEBUG`.
            let debug = (!is_redis_6(&program)).then_some("enable-debug-command yes\n");
            write(format!(
                "dir {}\ndbfilename {name}.rdb\nsave \"\"\nrepl-backlog-size 4194304\n\
                 repl-backlog-ttl 600\nrepl-diskless-sync yes\nrepl-diskless-sync-delay 0\n\
                 databases 18\nreplica-read-only yes\n\
                 client-output-buffer-limit replica {REPLICA_BUFFER} 0 0\n{}",
                dir.display(),
                debug.unwrap_or_default()
            ));
            command.arg(&file);
        }
        let mut store = Self::run(command, socket, &dir.join(format!("{name}-store.log")));
        store.port = port;
        store
    }

    /// Starts a store with the caller's own configuration, and does not wait for it.
    pub fn run(mut command: Command, socket: PathBuf, log: &Path) -> Self {
        let output = File::create(log).unwrap();
        command.stdin(Stdio::null());
        command.stderr(output.try_clone().unwrap()).stdout(output);
        Self {
            child: command.spawn().unwrap(),
            command,
            log: log.to_owned(),
            socket,
            port: 0,
        }
    }

    /// Waits until the store has loaded its files. If the store exits instead, the error contains
    /// its log.
    pub fn ready(mut self) -> io::Result<Self> {
        self.wait_until_loaded().map(|()| self)
    }

    fn wait_until_loaded(&mut self) -> io::Result<()> {
        eventually_some("the store has loaded its files", || {
            if !self.is_running() {
                return Some(Err(io::Error::other(self.log())));
            }
            let mut client = self.connect().ok()?;
            let is_loaded = self.is_memcached()
                || !client
                    .try_ask_text("INFO persistence")
                    .ok()?
                    .contains("\nloading:1");
            is_loaded.then_some(Ok(()))
        })
    }

    fn is_memcached(&self) -> bool {
        is_memcached(Path::new(self.command.get_program()))
    }

    fn connect(&self) -> io::Result<Connection> {
        if self.is_memcached() && self.port != 0 {
            return Connection::to(self.address());
        }
        Connection::to_socket(&self.socket)
    }

    /// A connection that bypasses the engine.
    pub fn client(&self) -> Connection {
        self.connect().unwrap()
    }

    pub fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.port).into()
    }

    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Kills the store, and starts it with the same settings and files.
    pub fn restart(&mut self) {
        self.kill();
        self.child = self.command.spawn().unwrap();
        self.wait_until_loaded().unwrap();
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.kill();
        print_after_failure(&self.log);
    }
}

/// Chooses the TCP port on which other stores can replicate from this store. memcached gets 0 (no
/// port), because with a port it would not listen on the Unix socket that engines use.
pub(crate) fn port_for(program: &Path) -> u16 {
    if is_memcached(program) {
        0
    } else {
        free_port()
    }
}
