//! Runs the processes of one node, as a pod does on Kubernetes.

use std::fs::{self, File};
use std::net::{Ipv6Addr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use dynomite_api::contract::env;
use dynomite_protocol::order::{LOG_DIR_VARIABLE, LOG_FOLDER};
use jiff::Timestamp;
use rustix::process::{Pid, Signal};
use tempfile::TempDir;

use crate::node_dir::{DESIRED, Link};
use crate::{Launcher, NodeDir, Programs};

/// Seconds that a node gets to save its data. systemd kills a service after 90.
const GRACE_PERIOD_SECONDS: &str = "75";
const RUN_DIR_PREFIX: &str = "dynomite-run-";

/// The processes of a node. Each runs under a launcher process that starts it, as in the containers
/// of a pod.
#[derive(Clone, Copy, Debug)]
pub enum NodeProcess {
    Sidecar,
    Store,
    Engine,
}

impl NodeProcess {
    pub const ALL: [Self; 3] = [Self::Sidecar, Self::Store, Self::Engine];

    /// The name of its launcher, of its container in a pod, and of its log.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sidecar => "sidecar",
            Self::Store => "store",
            Self::Engine => "dynomite",
        }
    }

    /// The name of the process's log file in the node's directory.
    pub fn log(self) -> String {
        format!("{}.log", self.name())
    }
}

/// Where the processes write their logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// To a file each, in the node's directory.
    Files,
    /// To this program's output, which a service manager collects.
    Inherited,
}

/// The running processes of one node. All of them are killed when this is dropped.
pub(crate) struct RunningNode {
    /// The launcher of each process, in the order of [`NodeProcess::ALL`].
    launchers: Vec<Launcher>,
    /// The lock on `run_dir`, which stops `systemd-tmpfiles` from emptying that directory.
    _in_use: File,
    /// The directory for sockets. It is outside the node's directory, because the path of a socket
    /// has at most 107 bytes.
    run_dir: TempDir,
}

impl RunningNode {
    /// Starts the processes. Each launcher inherits the node's `lock`, so the lock is held until
    /// the last launcher has exited.
    pub(crate) fn start(
        dir: &NodeDir,
        lock: &File,
        programs: &Programs,
        output: Output,
    ) -> Result<Self> {
        remove_left_run_dir(dir);
        let run_dir = tempfile::Builder::new()
            .prefix(RUN_DIR_PREFIX)
            .permissions(fs::Permissions::from_mode(0o700))
            .tempdir()
            .context("cannot create a directory for the node's sockets: set TMPDIR")?;
        let in_use = File::open(run_dir.path())?;
        in_use.lock()?;
        dir.link(Link::RunDir, run_dir.path());
        let start = |process: NodeProcess| -> Result<Launcher> {
            let mut command = command(process, dir, run_dir.path(), programs);
            // Use a separate process group, so that Ctrl-C reaches only this program, which then
            // shuts the nodes down gracefully.
            command.process_group(0).stdin(lock.try_clone()?);
            if output == Output::Files {
                let log = dir.path().join(process.log());
                let log = File::options().create(true).append(true).open(log)?;
                command.stdout(log.try_clone()?).stderr(log);
            }
            Launcher::start(&mut command)
                .with_context(|| format!("cannot start {}", programs.sidecar.display()))
        };
        Ok(Self {
            launchers: NodeProcess::ALL
                .map(start)
                .into_iter()
                .collect::<Result<_>>()?,
            _in_use: in_use,
            run_dir,
        })
    }

    pub(crate) fn run_dir(&self) -> &Path {
        self.run_dir.path()
    }

    pub(crate) fn pid(&self, process: NodeProcess) -> Option<Pid> {
        self.launchers[process as usize].program()
    }

    /// The processes whose launchers have exited.
    pub(crate) fn ended(&mut self) -> Vec<NodeProcess> {
        let all = NodeProcess::ALL.into_iter().zip(&mut self.launchers);
        all.filter_map(|(process, launcher)| launcher.status().map(|_| process))
            .collect()
    }

    /// Asks the node to leave the ring, save its data, and exit.
    pub(crate) fn terminate(&mut self) {
        for launcher in &mut self.launchers {
            launcher.signal(Signal::TERM);
        }
    }
}

/// Removes the socket directory that a killed `dynomite-local` left behind. A locked directory
/// stays, because its sockets are in use. That happens if `dir` is a copy of a running node's
/// directory.
fn remove_left_run_dir(dir: &NodeDir) -> Option<()> {
    let left = dir.linked(Link::RunDir)?;
    let is_ours = left.file_name()?.to_str()?.starts_with(RUN_DIR_PREFIX);
    let lock = File::open(&left).ok().filter(|_| is_ours)?;
    lock.try_lock().ok()?;
    fs::remove_dir_all(left).ok()
}

fn command(process: NodeProcess, dir: &NodeDir, run_dir: &Path, programs: &Programs) -> Command {
    let mut command = Launcher::command(&programs.sidecar, process.name(), run_dir);
    if let NodeProcess::Store = process {
        command.args(programs.module_options());
    }
    command
        .args(["--end-with-parent", "--grace", GRACE_PERIOD_SECONDS, "--"])
        .current_dir(dir.path());
    let site = dir.site();
    match process {
        NodeProcess::Sidecar => {
            let options = [
                ("node", dir.name().to_owned()),
                // Each start gets a new pod UID, so a grant (permission to serve) from an earlier
                // start has no effect.
                ("pod-uid", Timestamp::now().as_microsecond().to_string()),
                ("desired", DESIRED.to_owned()),
                ("data-dir", "data".to_owned()),
                ("tls-dir", "tls".to_owned()),
                ("listen", site.listen.to_string()),
                ("local", site.local.to_string()),
                ("client-port", site.ports.client.to_string()),
                ("peer-port", site.ports.peer.to_string()),
                ("plain-port", site.ports.plain.to_string()),
                ("secure-port", site.ports.secure.to_string()),
            ];
            command.args(options.map(|(name, value)| format!("--{name}={value}")));
            command.arg("--run-dir").arg(run_dir);
        }
        NodeProcess::Store => {
            let usual = dir.desired().store.kind.program();
            let mut settings = std::ffi::OsString::from(usual.path_prefix);
            settings.push(run_dir.join("conf/store.conf"));
            command.arg(&programs.store).args(&usual.command[1..]);
            command.arg(settings);
        }
        NodeProcess::Engine => {
            command.arg(&programs.engine).arg("-c");
            command
                .arg(run_dir.join("conf/dynomite.yml"))
                .env("DYNOMITE_FLORIDA_IP", site.seeds().ip().to_string())
                .env("DYNOMITE_FLORIDA_PORT", site.seeds().port().to_string())
                .env(LOG_DIR_VARIABLE, Path::new("data").join(LOG_FOLDER));
            // Other machines may resolve the node's name to an IPv6 address. The engine accepts
            // both families only if it is told that its machine has IPv6.
            if site.listen.is_unspecified() && TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
                command.env(env::POD_IPS, Ipv6Addr::LOCALHOST.to_string());
            }
        }
    }
    command
}
