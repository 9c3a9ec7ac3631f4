//! A real store in a process, with the settings that the sidecar gives it.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use rustix::process::Pid;

use crate::connection::Connection;
use crate::rig::eventually;

/// How many bytes a store buffers for a replica: the least that the sidecar ever sets.
pub const REPLICA_BUFFER: usize = 16 << 20;

/// The stores that `DYNOMITE_STORES` names, or else those of this machine.
pub fn programs() -> Vec<PathBuf> {
    if let Some(named) = env::var_os("DYNOMITE_STORES") {
        return env::split_paths(&named).collect();
    }
    let path = env::var_os("PATH").unwrap_or_default();
    let found = |name: &&str| {
        let mut all = env::split_paths(&path).map(|directory| directory.join(name));
        all.find(|server| server.is_file())
    };
    let servers: Vec<PathBuf> = ["redis-server", "valkey-server"]
        .iter()
        .filter_map(found)
        .collect();
    if servers.is_empty() {
        println!("no store on this machine: set DYNOMITE_STORES");
    }
    servers
}

/// The Kvrocks that `DYNOMITE_KVROCKS` names.
#[allow(dead_code, reason = "not all tests run Kvrocks")]
pub fn kvrocks() -> Option<PathBuf> {
    let named = env::var_os("DYNOMITE_KVROCKS");
    if named.is_none() {
        println!("no Kvrocks on this machine: set DYNOMITE_KVROCKS");
    }
    named.map(PathBuf::from)
}

pub fn is_kvrocks(program: &Path) -> bool {
    program
        .file_name()
        .is_some_and(|it| it.as_encoded_bytes().starts_with(b"kvrocks"))
}

pub fn is_redis_6(program: &Path) -> bool {
    let version = Command::new(program).arg("--version").output().unwrap();
    String::from_utf8_lossy(&version.stdout).contains(" v=6.")
}

pub struct Server {
    child: Child,
    pub socket: PathBuf,
    /// On 127.0.0.1, for stores that copy this store.
    pub port: u16,
}

impl Server {
    pub fn start(program: &Path, dir: &Path, name: &str, port: u16) -> Self {
        Self::start_with(program, dir, name, port, "")
    }

    /// `extra` are further lines of its configuration.
    pub fn start_with(program: &Path, dir: &Path, name: &str, port: u16, extra: &str) -> Self {
        let socket = dir.join(format!("{name}.sock"));
        let mut settings = format!(
            "bind 127.0.0.1\nport {port}\nunixsocket {}\ndir {}\ndbfilename {name}.rdb\nsave \"\"\n\
             repl-backlog-size 4194304\nrepl-backlog-ttl 600\nrepl-diskless-sync yes\n\
             repl-diskless-sync-delay 0\nreplica-read-only yes\n\
             client-output-buffer-limit replica {REPLICA_BUFFER} 0 0\n{extra}",
            socket.display(),
            dir.display()
        );
        // Redis 6 always has `DEBUG`, and does not know this setting.
        if !is_redis_6(program) {
            settings += "enable-debug-command yes\n";
        }
        // A copy leaves this file, and the next store of the rack must begin empty.
        let _ = fs::remove_file(dir.join(format!("{name}.rdb")));
        let mut command = Command::new(program);
        if is_kvrocks(program) {
            let files = dir.join(format!("{name}-files"));
            let _ = fs::remove_dir_all(&files);
            settings = format!(
                "bind 127.0.0.1\nport {port}\nunixsocket {}\ndir {}\nlog-dir stdout\nworkers 1\n\
                 rocksdb.disable_auto_compactions yes\n{extra}",
                socket.display(),
                files.display()
            );
            command.arg("-c");
        }
        let file = dir.join(format!("{name}.conf"));
        fs::write(&file, settings).unwrap();
        let log = File::create(dir.join(format!("{name}-store.log"))).unwrap();
        let child = command.arg(file).stdout(log).spawn().unwrap();
        let server = Self {
            child,
            socket,
            port,
        };
        eventually("the store listens", || {
            Connection::to_store(&server.socket).is_ok()
        });
        server
    }

    #[allow(dead_code, reason = "only the measurements use it")]
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// A connection that bypasses the engine.
    pub fn client(&self) -> Connection {
        Connection::to_store(&self.socket).unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
