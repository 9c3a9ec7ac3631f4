//! Defines the messages between the sidecar and a launcher, the process that supervises the store
//! or the engine. Each message is one line of JSON.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The longest line that either side accepts, in bytes. A longer line closes the connection.
pub(crate) const LINE_LIMIT: usize = 4096;

/// A command from the sidecar to a launcher.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "lowercase", deny_unknown_fields)]
pub(crate) enum Command {
    /// Start the program, unless it is already running.
    Start,
    /// Send SIGTERM, and then SIGKILL if the program has not exited after the grace period.
    Stop {
        grace_ms: u64,
    },
    Status,
}

impl Command {
    /// A stop command with this grace period, rounded down to milliseconds.
    pub(crate) fn stop(grace: Duration) -> Self {
        Self::Stop {
            grace_ms: u64::try_from(grace.as_millis()).unwrap_or(u64::MAX),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "lowercase")]
pub(crate) enum Message {
    /// The program's current state. It is the first message on every connection, and the reply to
    /// [`Command::Status`].
    Status(Status),
    Started {
        pid: i32,
        /// Identifies this run of the program; unique within the pod.
        incarnation: String,
        /// How many times the program has been started in this pod, including this time.
        starts: u64,
    },
    /// The program has exited, or could not be started.
    Exited { how: String },
    /// The container has received SIGTERM. The program keeps running until the sidecar sends a stop
    /// command.
    Terminating,
    Refused {
        /// Why the command was refused, and what to do instead.
        why: String,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Status {
    /// The program's process id and the id of its run (`incarnation`), while the program is
    /// running.
    pub(crate) running: Option<Running>,
    /// How many times the program has been started in this pod.
    pub(crate) starts: u64,
    /// A human-readable description of the program's last exit. Empty if it has never exited.
    pub(crate) last_exit: String,
    pub(crate) terminating: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Running {
    /// The program's process id inside its own container.
    pub(crate) pid: i32,
    pub(crate) incarnation: String,
}

/// Encodes a message as one line of JSON, including the newline.
pub(crate) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    // Cannot fail for the types of this protocol.
    let mut line = serde_json::to_vec(value).unwrap_or_default();
    line.push(b'\n');
    line
}

/// Buffers received bytes, and splits them into complete lines.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    buffer: Vec<u8>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a line is longer than {LINE_LIMIT} bytes")]
pub(crate) struct LineTooLong;

impl Lines {
    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The next complete line without its newline, if one has arrived.
    pub(crate) fn next_line(&mut self) -> Result<Option<Vec<u8>>, LineTooLong> {
        match self.buffer.iter().position(|&byte| byte == b'\n') {
            Some(end) if end <= LINE_LIMIT => {
                let mut line: Vec<u8> = self.buffer.drain(..=end).collect();
                line.pop();
                Ok(Some(line))
            }
            None if self.buffer.len() <= LINE_LIMIT => Ok(None),
            _ => Err(LineTooLong),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_come_out_whole_however_they_are_cut() {
        let sent = [
            encode(&Command::Start),
            encode(&Command::stop(Duration::from_millis(1500))),
            encode(&Command::Status),
        ]
        .concat();
        for cut in 0..=sent.len() {
            let mut lines = Lines::default();
            let mut got: Vec<Command> = Vec::new();
            for part in [&sent[..cut], &sent[cut..]] {
                lines.extend(part);
                while let Some(line) = lines.next_line().unwrap() {
                    got.push(serde_json::from_slice(&line).unwrap());
                }
            }
            let want = [
                Command::Start,
                Command::Stop { grace_ms: 1500 },
                Command::Status,
            ];
            assert_eq!(got, want, "cut at {cut}");
        }
    }

    #[test]
    fn an_endless_line_is_refused() {
        let mut lines = Lines::default();
        lines.extend(&[b'x'; LINE_LIMIT]);
        assert_eq!(lines.next_line(), Ok(None));
        lines.extend(b"xx\n");
        assert_eq!(lines.next_line(), Err(LineTooLong));
    }

    #[test]
    fn messages_survive_the_wire() {
        let messages = [
            Message::Status(Status {
                running: Some(Running {
                    pid: 7,
                    incarnation: "a-1".into(),
                }),
                starts: 1,
                last_exit: "exit \"status\"\n1".into(),
                terminating: true,
            }),
            Message::Exited { how: "x".into() },
            Message::Terminating,
        ];
        for message in messages {
            let line = encode(&message);
            assert_eq!(
                line.iter().position(|&byte| byte == b'\n'),
                Some(line.len() - 1)
            );
            assert_eq!(serde_json::from_slice::<Message>(&line).unwrap(), message);
        }
    }
}
