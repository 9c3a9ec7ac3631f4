//! Runs the launcher, the process that supervises the store or the engine in its container.
//! Connects the state machine, [`Machine`], to a control socket, signals and the child process.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, io};

use anyhow::Context;
use dynomite_lifecycle::ProcessName;
use dynomite_protocol::store::main_thread::process_stat_path;
use serde::{Deserialize, Serialize};
use tokio::net::{UnixListener, UnixStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::exit::{Exit, ProgramOutput};
use super::machine::{Effect, Event, Machine};
use super::messages::{Command, Lines, Message, encode};
use super::shared_volume::make_private_dir;
use super::shortage::ShortageMeter;
use super::{process, thread_stat};
use crate::memory_limit;
use crate::site::failed_write_note;

/// Limit on open connections: enough for the running sidecar, a sidecar that has just crashed, and
/// an administrator who is debugging.
const CONNECTIONS: usize = 8;

/// How many commands may queue before their sender is blocked.
const COMMAND_QUEUE: usize = 16;

/// How often the program was started, and how it last exited. Both are saved to a file, so that
/// they survive a container restart.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Counters {
    starts: u64,
    last_exit: String,
}

enum Received {
    Command(Command),
    Gone,
}

struct Connection {
    id: u64,
    stream: Arc<UnixStream>,
}

impl Connection {
    /// Sends a message to the sidecar. Returns `false` if the sidecar is not reading. The sidecar
    /// then counts as disconnected.
    fn send(&self, message: &Message) -> bool {
        let line = encode(message);
        matches!(self.stream.try_write(&line), Ok(sent) if sent == line.len())
    }
}

/// The options of a launcher (a supervisor process): which program to run, and where to create the
/// control socket.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// The launcher's name, which is also the file name of its socket.
    pub(crate) name: String,
    pub(crate) sockets: PathBuf,
    /// The program. It is looked up in `PATH` if it contains no slash.
    pub(crate) program: PathBuf,
    pub(crate) args: Vec<OsString>,
    /// How long the launcher waits for the sidecar's stop command after SIGTERM.
    pub(crate) grace: Duration,
}

struct Launcher {
    options: Options,
    machine: Machine,
    boot: String,
    begun: Instant,
    connections: Vec<Connection>,
    /// Whether this launcher has sent the child SIGTERM.
    ordered: bool,
    /// Whether this launcher has sent the child SIGKILL.
    has_killed: bool,
    meter: ShortageMeter,
    output: Option<ProgramOutput>,
    exit: bool,
}

/// Supervises the program until this process has received SIGTERM and the program has exited.
pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    let mut ends = process::EndSignals::listen()?;
    let mut children = signal(SignalKind::child())?;
    process::adopt_orphans();
    let stat_listener = listen(&options, "stat")?;
    let listener = listen(&options, "sock")?;
    let (sender, mut received) = mpsc::channel(COMMAND_QUEUE);
    let counts = read_record(&record_path(&options));
    let machine = Machine::new(
        Duration::ZERO,
        options.grace,
        counts.starts,
        counts.last_exit,
    );
    let mut launcher = Launcher {
        machine,
        boot: boot_name(),
        begun: Instant::now(),
        connections: Vec::new(),
        ordered: false,
        has_killed: false,
        meter: ShortageMeter::new(&options.sockets, &options.name),
        output: None,
        exit: false,
        options,
    };
    let mut next_id = 0;
    let mut looks = ShortageMeter::timer();
    tracing::info!(launcher = %launcher.options.name, "waiting for the sidecar's start command");
    while !launcher.exit {
        let deadline = launcher.machine.deadline();
        let due = launcher.begun + deadline.unwrap_or_default();
        tokio::select! {
            accepted = listener.accept() => if let Ok((stream, _)) = accepted {
                next_id += 1;
                launcher.connected(next_id, stream, &sender);
            },
            accepted = stat_listener.accept() => if let Ok((caller, _)) = accepted {
                launcher.send_stat(&caller);
            },
            Some((id, what)) = received.recv() => match what {
                Received::Command(command) => launcher.handle(Event::Command(command), Some(id)),
                Received::Gone => launcher.disconnected(id),
            },
            _ = looks.tick() => launcher.publish_resources(),
            _ = children.recv() => launcher.reap(),
            () = ends.next() => launcher.handle(Event::Terminate, None),
            () = tokio::time::sleep_until(due), if deadline.is_some() => {
                launcher.handle(Event::Tick, None);
            }
        }
    }
    tracing::info!(launcher = %launcher.options.name, "the launcher exits");
    Ok(())
}

impl Launcher {
    fn handle(&mut self, event: Event, asker: Option<u64>) {
        let effects = self.machine.handle(self.begun.elapsed(), event);
        for effect in effects {
            self.perform(effect, asker);
        }
    }

    fn perform(&mut self, effect: Effect, asker: Option<u64>) {
        match effect {
            Effect::Spawn => self.spawn(),
            Effect::Term { pid } => {
                self.ordered = true;
                process::terminate(pid);
            }
            Effect::Kill { pid } => {
                self.has_killed = true;
                process::kill(pid);
            }
            Effect::Push(message) => {
                tracing::info!(launcher = %self.options.name, ?message, "the launcher reported an event");
                self.send(&message, None);
            }
            Effect::Reply(message) => self.send(&message, asker),
            Effect::Exit => self.exit = true,
        }
    }

    fn spawn(&mut self) {
        self.ordered = false;
        self.has_killed = false;
        self.output = None;
        let Options {
            name,
            sockets,
            program,
            args,
            ..
        } = &self.options;
        let event = match process::spawn_captured(program, args, failed_write_note(sockets, name)) {
            Ok((pid, output)) => {
                self.output = Some(output);
                Event::Spawned {
                    pid,
                    incarnation: format!("{}-{}", self.boot, self.machine.status().starts + 1),
                }
            }
            Err(error) => Event::SpawnFailed {
                why: format!("cannot start {}: {error}", self.options.program.display()),
            },
        };
        self.handle(event, None);
        self.save();
    }

    fn reap(&mut self) {
        let pid = self.machine.status().running.map(|running| running.pid);
        if let Some(exit) = process::reap(pid) {
            // Kill any leftover children of the program, so that they cannot touch the data.
            pid.into_iter().for_each(process::kill);
            let mut how = exit.words(self.has_killed, self.meter.end_run());
            let words = self
                .output
                .take()
                .and_then(|output| output.last_words(exit));
            // Add the program's last output to the description, except after a requested stop or a
            // SIGKILL. After a SIGKILL, other code expects the note about memory at the very end of
            // the text.
            if let Some(words) = words.filter(|_| !self.ordered && exit != Exit::Signal(9)) {
                how = format!("{how}: {words}");
            }
            self.handle(Event::Exited { how }, None);
            self.save();
        }
    }

    fn connected(&mut self, id: u64, stream: UnixStream, sender: &mpsc::Sender<(u64, Received)>) {
        if self.connections.len() >= CONNECTIONS {
            return;
        }
        let stream = Arc::new(stream);
        self.connections.push(Connection {
            id,
            stream: stream.clone(),
        });
        tokio::spawn(receive(id, stream, sender.clone()));
        self.handle(Event::Connected, Some(id));
    }

    fn disconnected(&mut self, id: u64) {
        let before = self.connections.len();
        self.connections.retain(|connection| connection.id != id);
        for _ in self.connections.len()..before {
            self.handle(Event::Disconnected, None);
        }
    }

    fn send(&mut self, message: &Message, only: Option<u64>) {
        let lost: Vec<u64> = self
            .connections
            .iter()
            .filter(|connection| only.is_none_or(|id| id == connection.id))
            .filter(|connection| !connection.send(message))
            .map(|connection| connection.id)
            .collect();
        for id in lost {
            self.disconnected(id);
        }
    }

    fn publish_resources(&mut self) {
        memory_limit::publish(&self.options.sockets, &self.options.name);
        self.meter
            .publish(self.machine.status().running.map(|it| it.pid));
    }

    fn send_stat(&self, caller: &UnixStream) {
        // Any thread of the engine may serve requests, so send the `stat` file of the whole
        // process.
        let files = |pid| {
            if self.options.name == ProcessName::Engine.name() {
                vec![process_stat_path(pid).into()]
            } else {
                thread_stat::of_store(pid)
            }
        };
        if let Some(running) = self.machine.status().running
            && let Err(error) = thread_stat::send(caller, &files(running.pid))
        {
            tracing::debug!(%error, "cannot send the state of the program's main thread");
        }
    }

    fn save(&self) {
        let status = self.machine.status();
        let record = Counters {
            starts: status.starts,
            last_exit: status.last_exit,
        };
        // Only warn if the save fails, because nothing but these counters would be lost.
        if let Err(error) = fs::write(record_path(&self.options), encode(&record)) {
            tracing::warn!(%error, "the launcher's counts were not saved");
        }
    }
}

async fn receive(id: u64, stream: Arc<UnixStream>, sender: mpsc::Sender<(u64, Received)>) {
    let mut lines = Lines::default();
    let mut buffer = [0; 1024];
    'connection: while stream.readable().await.is_ok() {
        match stream.try_read(&mut buffer) {
            Ok(0) => break,
            Ok(count) => lines.extend(&buffer[..count]),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            Err(_) => break,
        }
        loop {
            let line = match lines.next_line() {
                Ok(Some(line)) => line,
                Ok(None) => break,
                Err(_) => break 'connection,
            };
            let Ok(command) = serde_json::from_slice(&line) else {
                break 'connection;
            };
            if sender.send((id, Received::Command(command))).await.is_err() {
                break 'connection;
            }
        }
    }
    let _ = sender.send((id, Received::Gone)).await;
}

fn record_path(options: &Options) -> PathBuf {
    options.sockets.join(format!("{}.json", options.name))
}

fn read_record(path: &Path) -> Counters {
    fs::read(path)
        .ok()
        .and_then(|bytes| serde_json::from_slice(&bytes).ok())
        .unwrap_or_default()
}

/// Listens on a Unix socket. Binds a temporary name and renames it, to replace the socket of an
/// earlier run atomically.
fn listen(options: &Options, extension: &str) -> anyhow::Result<UnixListener> {
    let path = options
        .sockets
        .join(format!("{}.{extension}", options.name));
    make_private_dir(&options.sockets)?;
    let fresh = options
        .sockets
        .join(format!(".{}.{}.sock", options.name, std::process::id()));
    let _ = fs::remove_file(&fresh);
    let listener = UnixListener::bind(&fresh)
        .with_context(|| format!("cannot listen on {}", fresh.display()))?;
    fs::rename(&fresh, &path).with_context(|| format!("cannot create {}", path.display()))?;
    Ok(listener)
}

/// A name for this process that is unique within the pod: its start time in nanoseconds.
fn boot_name() -> String {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    format!("{:x}", since.as_nanos())
}
