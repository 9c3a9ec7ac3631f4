//! Runs the cluster's components as child processes, each with its own log, and restarts a
//! component that exits unexpectedly.
//!
//! ```text
//!            start            exits, cluster is up
//! (unknown) ------> Running ---------------------------> Waiting --RESTART_DELAY--> Running
//!                     |  exits, cluster is starting
//!                     |------------------------------> Failed (the cluster's start fails)
//!                     | stop              start
//!                     '------> Stopped ----------> Running
//! ```

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::cgroups::Hierarchies;

/// How often the supervisor checks whether a component has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before a component that has exited is restarted.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// How many bytes are read from the end of a log, and how many of those lines are shown.
const TAIL_BYTES: u64 = 8 * 1024;
const TAIL_LINES: usize = 12;

/// How a component is started.
#[derive(Clone, Debug)]
pub(super) struct Component {
    /// The name of the component and of its log file.
    pub(super) name: String,
    pub(super) program: PathBuf,
    pub(super) arguments: Vec<String>,
    /// The network namespace that the component runs in. `None` is the control plane's namespace.
    pub(super) network: Option<PathBuf>,
    /// A hard-coded directory that instances of the program must not share. Each instance gets its
    /// own empty tmpfs there, and shares all other mounts.
    pub(super) own_directory: Option<&'static str>,
    /// The cgroup that the component runs in.
    pub(super) group: String,
}

enum Phase {
    Running(Child),
    Waiting { since: Instant },
    Stopped,
    Failed(ExitStatus),
}

struct Supervised {
    component: Component,
    phase: Phase,
}

struct Inner {
    entries: Vec<Supervised>,
    /// Whether the cluster is still starting. During the start, a component that exits is an error
    /// and is not restarted.
    starting: bool,
}

/// Starts, stops and restarts the processes (components) of one cluster.
#[derive(Clone)]
pub(super) struct Supervisor {
    logs: PathBuf,
    inner: Arc<Mutex<Inner>>,
}

impl Supervisor {
    pub(super) fn new(logs: &Path) -> Result<Self> {
        fs::create_dir_all(logs)?;
        let supervisor = Self {
            logs: logs.to_owned(),
            inner: Arc::new(Mutex::new(Inner {
                entries: Vec::new(),
                starting: true,
            })),
        };
        let watcher = supervisor.clone();
        thread::spawn(move || {
            loop {
                watcher.look();
                thread::sleep(POLL_INTERVAL);
            }
        });
        Ok(supervisor)
    }

    /// Marks the cluster as started. From then on, components that exit are restarted.
    pub(super) fn started(&self) {
        self.lock().starting = false;
    }

    /// Starts a component, unless a component of that name is running.
    pub(super) fn start(&self, component: Component) -> Result<()> {
        let mut inner = self.lock();
        let name = component.name.clone();
        let known = inner
            .entries
            .iter()
            .position(|entry| entry.component.name == name);
        if let Some(position) = known {
            if matches!(inner.entries[position].phase, Phase::Running(_)) {
                return Ok(());
            }
            inner.entries.remove(position);
        }
        let child = self.spawn(&component)?;
        inner.entries.push(Supervised {
            component,
            phase: Phase::Running(child),
        });
        Ok(())
    }

    /// Restarts a stopped component with its original settings.
    pub(super) fn start_again(&self, name: &str) -> Result<()> {
        let component = self.component(name)?;
        self.start(component)
    }

    /// Kills a component without restarting it.
    pub(super) fn stop(&self, name: &str) -> Result<()> {
        self.component(name)?;
        self.stop_where(|entry| entry == name)
    }

    /// Kills all components with a matching name, without restarting them.
    pub(super) fn stop_where(&self, matches: impl Fn(&str) -> bool) -> Result<()> {
        let mut inner = self.lock();
        for entry in &mut inner.entries {
            if !matches(&entry.component.name) {
                continue;
            }
            if let Phase::Running(child) = &mut entry.phase {
                child.kill()?;
                child.wait()?;
            }
            entry.phase = Phase::Stopped;
        }
        Ok(())
    }

    /// Fails if a component has exited during the cluster's start. The error includes the tail of
    /// its log.
    pub(super) fn check(&self) -> Result<()> {
        let inner = self.lock();
        for entry in &inner.entries {
            if let Phase::Failed(status) = entry.phase {
                let log = self.log(&entry.component.name);
                bail!(
                    "{} ended ({status}); the end of {}:\n{}",
                    entry.component.name,
                    log.display(),
                    tail(&log)
                );
            }
        }
        Ok(())
    }

    /// One line per component: its name and what it is doing.
    pub(super) fn report(&self) -> String {
        let inner = self.lock();
        let mut lines: Vec<_> = inner
            .entries
            .iter()
            .map(|entry| {
                let phase = match &entry.phase {
                    Phase::Running(_) => "running".to_owned(),
                    Phase::Waiting { .. } => "ended, starting again".to_owned(),
                    Phase::Stopped => "stopped".to_owned(),
                    Phase::Failed(status) => format!("failed ({status})"),
                };
                format!("{}\t{phase}", entry.component.name)
            })
            .collect();
        lines.sort();
        lines.join("\n")
    }

    fn component(&self, name: &str) -> Result<Component> {
        let inner = self.lock();
        inner
            .entries
            .iter()
            .find(|entry| entry.component.name == name)
            .map(|entry| entry.component.clone())
            .with_context(|| {
                let names: Vec<_> = inner
                    .entries
                    .iter()
                    .map(|entry| entry.component.name.as_str())
                    .collect();
                format!(
                    "there is no component {name}; there are {}",
                    names.join(", ")
                )
            })
    }

    fn look(&self) {
        let mut inner = self.lock();
        let starting = inner.starting;
        for entry in &mut inner.entries {
            match &mut entry.phase {
                Phase::Running(child) => {
                    if let Ok(Some(status)) = child.try_wait() {
                        eprintln!("{} ended: {status}", entry.component.name);
                        entry.phase = if starting {
                            Phase::Failed(status)
                        } else {
                            Phase::Waiting {
                                since: Instant::now(),
                            }
                        };
                    }
                }
                Phase::Waiting { since } if since.elapsed() > RESTART_DELAY => {
                    match self.spawn(&entry.component) {
                        Ok(child) => entry.phase = Phase::Running(child),
                        Err(error) => {
                            eprintln!("{error:#}");
                            *since = Instant::now();
                        }
                    }
                }
                _ => {}
            }
        }
    }

    fn spawn(&self, component: &Component) -> Result<Child> {
        let path = self.log(&component.name);
        let log = OpenOptions::new().create(true).append(true).open(&path)?;
        let mut words: Vec<OsString> = Vec::new();
        if let Some(network) = &component.network {
            words.push("nsenter".into());
            words.push(format!("--net={}", network.display()).into());
        }
        if let Some(directory) = component.own_directory {
            // Make the mount point private first: a mount on a shared mount point would propagate
            // to all other namespaces.
            let script = format!(
                "mount --make-private {directory} && mount -t tmpfs tmpfs {directory} && exec \"$0\" \"$@\""
            );
            let unshare = [
                "unshare",
                "--mount",
                "--propagation",
                "unchanged",
                "sh",
                "-c",
            ];
            words.extend(unshare.map(OsString::from));
            words.push(script.into());
        }
        words.push(component.program.clone().into());
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]);
        let child = command
            .args(&component.arguments)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("starting {}", component.name))?;
        Hierarchies::find()?.enter(&component.group, child.id())?;
        Ok(child)
    }

    fn log(&self, name: &str) -> PathBuf {
        self.logs.join(format!("{name}.log"))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn tail(path: &Path) -> String {
    let read = || -> std::io::Result<String> {
        let mut file = File::open(path)?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    let text = read().unwrap_or_default();
    let lines: Vec<_> = text.lines().collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
}
