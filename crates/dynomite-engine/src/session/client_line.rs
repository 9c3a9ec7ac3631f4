//! Formats a client's line in `CLIENT LIST` and `CLIENT INFO`, with Redis' fields and the engine's
//! values.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::acl::AclCommand;
use dynomite_protocol::resp::{Request, write};

use super::Sessions;
use super::client::{Client, Mode};
use super::connection::Session;
use super::parking::Parked;
use crate::command::Command;
use crate::error_text::shown;
use crate::interface::{Now, SessionId};
use crate::limits::MAX_CLIENT_NAME;

/// The field `oll` counts unread answers in blocks of this size.
const OUTPUT_BLOCK: usize = 16 * 1024;

/// The facts about a client that only `CLIENT LIST` and `CLIENT INFO` need.
#[derive(Debug, Default)]
pub(crate) struct ClientDetails {
    connected: Duration,
    local_address: String,
    descriptor: i32,
    library: String,
    library_version: String,
    last_command: Option<&'static str>,
    watched_keys: usize,
    received: usize,
    sent: usize,
}

impl ClientDetails {
    pub(super) fn count_received(&mut self, bytes: usize) {
        self.received += bytes;
    }

    pub(super) fn count_sent(&mut self, bytes: usize) {
        self.sent += bytes;
    }
}

/// What other parts of the engine know about a client.
pub(crate) struct ClientFacts<'a> {
    pub user: &'a str,
    /// How many pub/sub channels, patterns and shard channels the client has subscribed to.
    pub subscriptions: [usize; 3],
    /// The number of commands and bytes in the client's open transaction.
    pub queued: Option<(usize, usize)>,
    pub redirection: i64,
    /// Bytes of the client's requests that wait for earlier requests to finish.
    pub in_lane: usize,
}

impl Client {
    pub(crate) fn describe(&mut self, now: Now, local_address: String, descriptor: i32) {
        self.details.connected = now.since_start;
        self.details.local_address = local_address;
        self.details.descriptor = descriptor;
    }

    /// Carries out `CLIENT SETINFO`.
    pub(crate) fn set_library(&mut self, request: &Request) -> Bytes {
        let option = shown(request.arg(2));
        let place = match request.arg(2).to_ascii_lowercase().as_slice() {
            b"lib-name" => &mut self.details.library,
            b"lib-ver" => &mut self.details.library_version,
            _ => return write::error_reply(&format!("ERR Unrecognized option '{option}'")),
        };
        let value = request.arg(3);
        if !value.iter().all(u8::is_ascii_graphic) {
            return write::error_reply(&format!(
                "ERR {option} cannot contain spaces, newlines or special characters."
            ));
        }
        *place = value
            .iter()
            .take(MAX_CLIENT_NAME)
            .copied()
            .map(char::from)
            .collect();
        write::OK
    }

    pub(crate) fn note_command(&mut self, command: &Command, request: &Request) {
        self.details.last_command = Some(command.name);
        if !command.subcommands.is_empty() {
            let parent = AclCommand::named(command.name.as_bytes()).filter(|it| it.has_subcommands);
            if let Some(named) = parent.and_then(|it| it.subcommand(request.arg(1))) {
                self.details.last_command = Some(named.name);
            }
        } else if command.name == "watch" && !self.is_in(Mode::Transaction) {
            self.details.watched_keys = self.watched_keys() + request.len() - 1;
        }
    }

    fn watched_keys(&self) -> usize {
        if self.is_in(Mode::Watch) {
            self.details.watched_keys
        } else {
            0
        }
    }
}

fn flags(session: &Session, client: &Client) -> String {
    let all = [
        ('O', client.is_in(Mode::Monitor)),
        (
            'P',
            client.is_in(Mode::Subscriber) && !client.is_in(Mode::Monitor),
        ),
        ('x', client.is_in(Mode::Transaction)),
        (
            'b',
            matches!(session.parked.as_deref(), Some(Parked::Blocked(_))),
        ),
        ('t', client.is_in(Mode::Tracking)),
        ('c', session.closing),
        ('U', client.is_in(Mode::Trusted)),
    ];
    let flags: String = all.iter().filter(|it| it.1).map(|it| it.0).collect();
    if flags.is_empty() {
        "N".to_owned()
    } else {
        flags
    }
}

/// Formats the fields of `CLIENT LIST` that describe buffers. `rbs`, `rbp` and `obl` are 0, because
/// the engine has no fixed buffer for answers.
fn buffer_fields(session: &Session, facts: &ClientFacts<'_>) -> String {
    let transaction_bytes = facts.queued.map_or(0, |(_, bytes)| bytes);
    let (input, room) = (session.inbox.len(), session.inbox.capacity());
    let (waiting, unread) = (facts.in_lane, session.unread());
    format!(
        "qbuf={input} qbuf-free={} argv-mem={waiting} multi-mem={transaction_bytes} rbs=0 rbp=0 \
         obl=0 oll={} omem={unread} tot-mem={} events={}{}",
        room - input,
        unread.div_ceil(OUTPUT_BLOCK),
        size_of::<Session>() + room + waiting + transaction_bytes + unread,
        if session.paused { "" } else { "r" },
        if session.out.unsent() > 0 { "w" } else { "" },
    )
}

impl Sessions {
    pub(crate) fn client_line(
        &self,
        now: Now,
        id: SessionId,
        facts: &ClientFacts<'_>,
    ) -> Option<String> {
        let session = self.by_id.get(id).filter(|it| !it.closed && !it.is_gone)?;
        let client = session.client()?;
        let details = &client.details;
        let since = |time| now.since_start.saturating_sub(time).as_secs();
        let [channels, patterns, shards] = facts.subscriptions;
        Some(format!(
            "id={number} addr={address} laddr={local_address} fd={descriptor} name={name} age={age} \
             idle={idle} flags={flags} db={database} sub={channels} psub={patterns} ssub={shards} \
             multi={multi} watch={watch} {buffers} cmd={command} user={user} redir={redirection} \
             resp={resp} lib-name={library} lib-ver={version} tot-net-in={received} \
             tot-net-out={sent} tot-cmds={answered}\n",
            number = client.number(),
            address = client.address,
            local_address = details.local_address,
            descriptor = details.descriptor,
            name = String::from_utf8_lossy(client.name()),
            age = since(details.connected),
            idle = since(client.heard.max(details.connected)),
            flags = flags(session, client),
            database = client.database(),
            multi = facts.queued.map_or(-1, |(count, _)| count.cast_signed()),
            watch = client.watched_keys(),
            buffers = buffer_fields(session, facts),
            command = details.last_command.unwrap_or("NULL"),
            user = facts.user,
            redirection = facts.redirection,
            resp = if client.is_in(Mode::Resp3) { 3 } else { 2 },
            library = details.library,
            version = details.library_version,
            received = details.received,
            sent = details.sent,
            answered = session.answered(),
        ))
    }
}
