//! Connects the sidecar to a launcher, the supervisor process in the container of the store or the
//! engine. Reconnects when needed, sends commands, and forwards the launcher's events.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use dynomite_lifecycle::{ProcessEvent, ProcessName};
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::sync::mpsc;

use super::messages::{Command, Lines, Message, encode};
use crate::driver_channels::Input;

/// Interval between attempts to connect.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(100);

/// How many commands may queue while the launcher (the program's supervisor) is not reading.
const COMMAND_QUEUE: usize = 16;

#[derive(Clone, Debug)]
pub struct LauncherClient {
    process: ProcessName,
    commands: mpsc::Sender<Command>,
}

impl LauncherClient {
    /// Connects in the background to the launcher that supervises `process`, and sends the
    /// launcher's events to `inputs`. The background task exits when the receiver of `inputs` or
    /// the last clone of the client is dropped.
    pub fn spawn(process: ProcessName, socket: PathBuf, inputs: mpsc::Sender<Input>) -> Self {
        let (commands, orders) = mpsc::channel(COMMAND_QUEUE);
        let link = Reconnector { process, inputs };
        tokio::spawn(link.run(socket, orders));
        Self { process, commands }
    }

    /// Asks the launcher to start its program. If no launcher is connected, the command is dropped.
    /// The caller must then repeat the command after the next `LauncherUp` event.
    pub fn start(&self) {
        self.order(Command::Start);
    }

    /// Stops the program: SIGTERM now, SIGKILL after `grace`.
    pub fn stop(&self, grace: Duration) {
        self.order(Command::stop(grace));
    }

    fn order(&self, command: Command) {
        if let Err(error) = self.commands.try_send(command) {
            tracing::warn!(process = self.process.name(), %error, "cannot send a command to the launcher");
        }
    }
}

enum Disconnect {
    /// The connection to the launcher (the program's supervisor) was lost. A new launcher may start
    /// later.
    Lost,
    /// The sidecar's main loop has exited, or the client was dropped.
    Done,
}

struct Reconnector {
    process: ProcessName,
    inputs: mpsc::Sender<Input>,
}

impl Reconnector {
    async fn run(self, socket: PathBuf, mut orders: mpsc::Receiver<Command>) {
        loop {
            if let Ok(stream) = UnixStream::connect(&socket).await {
                // Drop the commands that were meant for the previous launcher.
                while orders.try_recv().is_ok() {}
                match self.converse(stream, &mut orders).await {
                    Ok(Disconnect::Done) => return,
                    Ok(Disconnect::Lost) => {}
                    Err(error) => {
                        let (process, socket) = (self.process.name(), socket.display());
                        tracing::warn!(process, %socket, %error, "lost the connection to the launcher");
                    }
                }
                if !self.tell(ProcessEvent::LauncherGone).await {
                    return;
                }
            }
            if self.inputs.is_closed() || (orders.is_closed() && orders.is_empty()) {
                return;
            }
            crate::rhythm::wait(RECONNECT_INTERVAL).await;
        }
    }

    async fn converse(
        &self,
        mut stream: UnixStream,
        orders: &mut mpsc::Receiver<Command>,
    ) -> io::Result<Disconnect> {
        let mut lines = Lines::default();
        let mut buffer = [0; 1024];
        loop {
            tokio::select! {
                readable = stream.readable() => {
                    readable?;
                    match stream.try_read(&mut buffer) {
                        Ok(0) => return Ok(Disconnect::Lost),
                        Ok(count) => lines.extend(&buffer[..count]),
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                        Err(error) => return Err(error),
                    }
                    while let Some(line) = lines.next_line().map_err(io::Error::other)? {
                        let message = serde_json::from_slice(&line)?;
                        if !self.pass_on(message).await {
                            return Ok(Disconnect::Done);
                        }
                    }
                }
                order = orders.recv() => match order {
                    Some(order) => stream.write_all(&encode(&order)).await?,
                    None => return Ok(Disconnect::Done),
                },
            }
        }
    }

    /// Converts a message from the program's supervisor into events for the sidecar's main loop.
    /// Returns `false` if the main loop has exited.
    async fn pass_on(&self, message: Message) -> bool {
        let started = |pid: i32, incarnation, starts| ProcessEvent::Started {
            pid: pid.unsigned_abs(),
            incarnation,
            starts,
        };
        let events = match message {
            Message::Status(status) => {
                let running = status.running.is_some();
                let mut events = vec![ProcessEvent::LauncherUp { running }];
                let program = status.running;
                events.extend(program.map(|it| started(it.pid, it.incarnation, status.starts)));
                events.extend(status.terminating.then_some(ProcessEvent::Terminating));
                events
            }
            Message::Started {
                pid,
                incarnation,
                starts,
            } => vec![started(pid, incarnation, starts)],
            Message::Exited { how } => vec![ProcessEvent::Exited { how }],
            Message::Terminating => vec![ProcessEvent::Terminating],
            Message::Refused { why } => {
                tracing::warn!(
                    process = self.process.name(),
                    why,
                    "the launcher refused a command"
                );
                Vec::new()
            }
        };
        for event in events {
            if !self.tell(event).await {
                return false;
            }
        }
        true
    }

    /// Sends one event to the sidecar's main loop. Returns `false` if the main loop has exited.
    async fn tell(&self, event: ProcessEvent) -> bool {
        self.inputs
            .send(Input::Process(self.process, event))
            .await
            .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, BufReader};
    use tokio::net::UnixListener;

    use super::*;
    use crate::launch::messages::{Running, Status};

    async fn next(inputs: &mut mpsc::Receiver<Input>) -> ProcessEvent {
        match inputs.recv().await {
            Some(Input::Process(ProcessName::Store, event)) => event,
            other => panic!("unexpected {other:?}"),
        }
    }

    fn started(incarnation: &str) -> ProcessEvent {
        ProcessEvent::Started {
            pid: 7,
            incarnation: incarnation.to_owned(),
            starts: 1,
        }
    }

    fn status(incarnation: Option<&str>) -> Vec<u8> {
        let running = incarnation.map(|incarnation| Running {
            pid: 7,
            incarnation: incarnation.to_owned(),
        });
        encode(&Message::Status(Status {
            running,
            starts: 1,
            ..Status::default()
        }))
    }

    #[tokio::test]
    async fn the_client_connects_to_a_late_launcher_and_reconnects() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("store.sock");
        let (sender, mut inputs) = mpsc::channel(16);
        let client = LauncherClient::spawn(ProcessName::Store, socket.clone(), sender);
        // Send a command while no launcher (supervisor) is connected. The command must not reach
        // the launcher that connects next.
        client.stop(Duration::ZERO);

        let listener = UnixListener::bind(&socket).unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let mut launcher = BufReader::new(stream);
        launcher.write_all(&status(None)).await.unwrap();
        let up = ProcessEvent::LauncherUp { running: false };
        assert_eq!(next(&mut inputs).await, up);
        client.start();
        let mut line = String::new();
        launcher.read_line(&mut line).await.unwrap();
        assert_eq!(line, "{\"command\":\"start\"}\n");
        drop(launcher);
        assert_eq!(next(&mut inputs).await, ProcessEvent::LauncherGone);

        let (mut launcher, _) = listener.accept().await.unwrap();
        let line = status(Some("a-1"));
        for byte in line {
            launcher.write_all(&[byte]).await.unwrap();
        }
        let up = ProcessEvent::LauncherUp { running: true };
        assert_eq!(next(&mut inputs).await, up);
        assert_eq!(next(&mut inputs).await, started("a-1"));
        launcher
            .write_all(&encode(&Message::Terminating))
            .await
            .unwrap();
        assert_eq!(next(&mut inputs).await, ProcessEvent::Terminating);
        // Send invalid input, which must make the client close the connection.
        launcher.write_all(b"nonsense\n").await.unwrap();
        assert_eq!(next(&mut inputs).await, ProcessEvent::LauncherGone);
    }
}
