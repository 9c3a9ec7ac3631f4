//! Reads and validates `access.json`, the *access file* with the users and TLS keys, and watches it
//! for changes.

mod peer_keys;
mod tls_keys;

use std::io::{self, Read as _};
use std::path::PathBuf;

use anyhow::{Context as _, anyhow, ensure};
use dynomite_protocol::access::{ACCESS_FILE, AccessFacts, AccessFile};
use dynomite_protocol::acl::{User, parse_users};
use dynomite_protocol::hidden::without_value;

use crate::background::Polls;
use crate::driver_event::{DriverEvent, EventSender};
use crate::flags::Flags;
use crate::limits::{ACCESS_INTERVAL, MAX_ACCESS_FILE};
pub(crate) use peer_keys::{PeerKeys, check_name};
pub(crate) use tls_keys::{ClientKeys, has_expired};

pub(crate) struct Access {
    pub(crate) users: Vec<User>,
    pub(crate) allow_anonymous: bool,
    pub(crate) doors: DoorRules,
}

/// The access file's settings for connections: the TLS keys, and the path of the Unix socket for
/// local clients. The IO loop keeps these settings, while `Engine` keeps the file's users.
#[derive(Default)]
pub(crate) struct DoorRules {
    pub(crate) id: String,
    pub(crate) clients: Option<ClientKeys>,
    pub(crate) peers: Option<PeerKeys>,
    pub(crate) local_socket: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct AccessReport {
    pub(crate) facts: AccessFacts,
    pub(crate) expiries: [(&'static str, Option<i64>); 2],
    pub(crate) clients: Transports,
    pub(crate) incoming_peers: Transports,
    pub(crate) outgoing_peers: Transports,
    pub(crate) refusals: Refusals,
}

/// The number of open connections with TLS and in plaintext.
#[derive(Debug, Default)]
pub(crate) struct Transports {
    pub(crate) tls: u64,
    pub(crate) clear: u64,
}

/// Counters of refused connections, since the engine's start.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Refusals {
    pub(crate) client_handshakes: u64,
    pub(crate) peer_handshakes: u64,
    pub(crate) clear_clients: u64,
    pub(crate) clear_peers: u64,
}

impl Access {
    fn check(file: AccessFile) -> anyhow::Result<Self> {
        Ok(Self {
            users: parse_users(file.users.reveal()).context("users")?,
            allow_anonymous: file.allow_anonymous,
            doors: DoorRules {
                id: file.id,
                clients: file.clients.as_ref().map(ClientKeys::new).transpose()?,
                peers: file.peers.as_ref().map(PeerKeys::new).transpose()?,
                local_socket: file.local_socket,
            },
        })
    }

    fn parse(text: &[u8]) -> anyhow::Result<Self> {
        Self::check(serde_json::from_slice(text).map_err(|error| anyhow!(without_value(&error)))?)
    }
}

/// Reads the access file (users and TLS keys). It remembers the content that it last read, to
/// detect changes.
pub(crate) struct AccessSource {
    path: PathBuf,
    must_exist: bool,
    seen: Result<Vec<u8>, io::ErrorKind>,
}

impl AccessSource {
    pub(crate) fn new(flags: &Flags) -> Self {
        let beside = || flags.conf_file.with_file_name(ACCESS_FILE);
        Self {
            path: flags.access_file.clone().unwrap_or_else(beside),
            must_exist: flags.access_file.is_some(),
            seen: Err(io::ErrorKind::NotFound),
        }
    }

    /// Reads the file at the engine's start. Without a file, the engine requires neither a password
    /// nor TLS.
    pub(crate) fn first(&mut self) -> anyhow::Result<Access> {
        self.seen = self.read();
        if self.seen == Err(io::ErrorKind::NotFound) && !self.must_exist {
            return Access::check(AccessFile::default());
        }
        self.parse_seen()
    }

    /// Polls the file, and sends every change to the IO loop. It compares the file's content,
    /// because two versions can have the same modification time.
    pub(crate) async fn watch(mut self, polls: Polls, events: EventSender) {
        loop {
            polls.pause(ACCESS_INTERVAL).await;
            let found = self.read();
            if found != self.seen {
                self.seen = found;
                let access = self.parse_seen().map(Box::new);
                events.send(DriverEvent::Access(access)).await;
            }
        }
    }

    fn read(&self) -> Result<Vec<u8>, io::ErrorKind> {
        let mut text = Vec::new();
        std::fs::File::open(&self.path)
            .and_then(|file| file.take(MAX_ACCESS_FILE as u64 + 1).read_to_end(&mut text))
            .map_err(|error| error.kind())?;
        Ok(text)
    }

    fn parse_seen(&self) -> anyhow::Result<Access> {
        let parse = || {
            let text = self.seen.as_ref().map_err(|kind| match kind {
                io::ErrorKind::NotFound => anyhow!("the file does not exist"),
                other => anyhow!("cannot read it: {other}"),
            })?;
            ensure!(
                text.len() <= MAX_ACCESS_FILE,
                "the file has more than {MAX_ACCESS_FILE} bytes"
            );
            Access::parse(text)
        };
        parse().with_context(|| format!("access file '{}'", self.path.display()))
    }
}
