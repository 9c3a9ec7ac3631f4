//! Keeps the state of one client connection, such as its name, database and modes.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::write;

use super::client_line::ClientDetails;
use crate::limits::MAX_CLIENT_NAME;

/// Which requests of a client get an answer (`CLIENT REPLY`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    #[default]
    On,
    Off,
    SkipNext,
}

/// A state of a client's connection that more than one component needs to know. The details, such
/// as the queued commands or the subscriptions, stay with the component that sets the mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Resp3,
    /// The client is a program of this node, such as the sidecar.
    Trusted,
    /// The client must authenticate first.
    Anonymous,
    /// The client's user does not have all permissions.
    Restricted,
    /// The client has sent `MULTI`.
    Transaction,
    Watch,
    Subscriber,
    /// The client has sent `MONITOR`, which also makes it a subscriber.
    Monitor,
    Tracking,
    /// Another client has redirected its tracking invalidations to this client.
    RedirectTarget,
    /// The client's `MULTI` was refused, and it has not sent `EXEC` or `DISCARD` since.
    RefusedTransaction,
    /// The client's last `SELECT` was refused.
    RefusedDatabase,
    /// The client's `SCRIPT DEBUG` was refused, and it has sent no script since.
    RefusedDebugger,
}

impl Mode {
    fn bit(self) -> u16 {
        1 << self as u16
    }
}

#[derive(Debug, Default)]
pub(crate) struct Client {
    name: Vec<u8>,
    number: u64,
    modes: u16,
    database: Database,
    consistency: Option<Consistency>,
    pub(super) address: String,
    pub(super) details: Box<ClientDetails>,
    pub(super) replies: ReplyMode,
    pub(super) heard: Duration,
    /// The client pipelines: it sends requests while earlier requests are unanswered.
    pub(super) overlaps: bool,
    /// Whether to close the connection after its answers, so that the client reconnects to a less
    /// loaded node.
    pub(super) leaves: bool,
    /// How many rounds of balancing clients over the nodes have run since this client connected.
    pub(super) share_rounds: u8,
    pub(super) answered_before_round: u64,
}

impl Client {
    pub(super) fn new(number: u64, address: String) -> Self {
        Self {
            number,
            address,
            ..Self::default()
        }
    }

    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn name(&self) -> &[u8] {
        &self.name
    }

    pub(crate) fn set_name(&mut self, name: &[u8]) -> Result<(), Bytes> {
        if !name.iter().all(u8::is_ascii_graphic) || name.len() > MAX_CLIENT_NAME {
            return Err(write::error_reply(
                "ERR Client names cannot contain spaces, newlines or special characters.",
            ));
        }
        self.name = name.to_vec();
        Ok(())
    }

    pub(crate) fn database(&self) -> Database {
        self.database
    }

    pub(crate) fn select(&mut self, database: Database) {
        self.database = database;
    }

    /// The client's own consistency level, which overrides the ring's level.
    pub(crate) fn consistency(&self) -> Option<Consistency> {
        self.consistency
    }

    pub(crate) fn set_consistency(&mut self, level: Consistency) {
        self.consistency = Some(level);
    }

    pub(crate) fn is_in(&self, mode: Mode) -> bool {
        self.modes & mode.bit() != 0
    }

    fn is_in_any(&self, modes: &[Mode]) -> bool {
        modes.iter().any(|mode| self.is_in(*mode))
    }

    /// Turns a mode on or off. Returns whether the mode was on before.
    pub(super) fn switch(&mut self, mode: Mode, is_on: bool) -> bool {
        let was_on = self.is_in(mode);
        if was_on != is_on {
            self.modes ^= mode.bit();
        }
        was_on
    }

    /// Whether the client's user or its earlier commands change the meaning of its next command.
    pub(crate) fn has_mode(&self) -> bool {
        !self.database.is_zero()
            || self.is_in_any(&[
                Mode::Anonymous,
                Mode::Restricted,
                Mode::RefusedTransaction,
                Mode::RefusedDatabase,
                Mode::Tracking,
                Mode::Transaction,
                Mode::Subscriber,
            ])
    }

    /// Whether the client would lose state, such as a transaction or subscriptions, if its
    /// connection were closed.
    pub(crate) fn needs_connection(&self) -> bool {
        self.replies != ReplyMode::On
            || self.is_in_any(&[
                Mode::RefusedTransaction,
                Mode::Transaction,
                Mode::Watch,
                Mode::RedirectTarget,
                Mode::Tracking,
                Mode::Subscriber,
            ])
    }

    /// Resets the connection's name, database, consistency level and protocol, and forgets its
    /// refused commands, for `RESET`.
    pub(crate) fn reset(&mut self) {
        self.name.clear();
        self.consistency = None;
        self.database = Database::ZERO;
        for mode in [
            Mode::Resp3,
            Mode::RefusedTransaction,
            Mode::RefusedDatabase,
            Mode::RefusedDebugger,
        ] {
            self.switch(mode, false);
        }
    }
}
