//! A client's line in `CLIENT LIST` and `CLIENT INFO`, with Redis' fields and the engine's values.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::acl::AclCommand;
use dynomite_protocol::resp::{Request, write};

use crate::command::{Class, Command};
use crate::engine::Engine;
use crate::limits::MAX_CLIENT_NAME;
use crate::now::Now;
use crate::output::SessionId;
use crate::parked_clients::Parked;
use crate::pubsub::TopicKind;
use crate::session::{ClientState, Session};

/// The field `oll` counts unread answers in blocks of this size.
const OUTPUT_BLOCK: usize = 16 * 1024;

/// The facts about a client that only its line needs.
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
    pub(crate) fn count_received(&mut self, bytes: usize) {
        self.received += bytes;
    }

    pub(crate) fn count_sent(&mut self, bytes: usize) {
        self.sent += bytes;
    }

    /// Carries out `CLIENT SETINFO`.
    pub(crate) fn set_library(&mut self, request: &Request) -> Bytes {
        let place = match request.arg(2).to_ascii_lowercase().as_slice() {
            b"lib-name" => &mut self.library,
            b"lib-ver" => &mut self.library_version,
            _ => return write::error_reply("ERR Unrecognized option of CLIENT SETINFO"),
        };
        let value = request.arg(3);
        if !value.iter().all(u8::is_ascii_graphic) {
            return write::error_reply(
                "ERR The value cannot contain spaces, newlines or special characters.",
            );
        }
        *place = value
            .iter()
            .take(MAX_CLIENT_NAME)
            .copied()
            .map(char::from)
            .collect();
        write::OK
    }
}

impl ClientState {
    pub(crate) fn note_command(&mut self, command: &Command, request: &Request) {
        let details = &mut self.details;
        details.last_command = Some(command.name);
        if command.class == Class::Own || !command.subcommands.is_empty() {
            let parent = AclCommand::named(command.name.as_bytes()).filter(|it| it.has_subcommands);
            if let Some(named) = parent.and_then(|it| it.subcommand(request.arg(1))) {
                details.last_command = Some(named.name);
            }
        } else if command.name == "watch" && self.queued.is_none() {
            details.watched_keys =
                self.watch.map_or(0, |_| details.watched_keys) + request.len() - 1;
        }
    }
}

fn flags(session: &Session, client: &ClientState) -> String {
    let all = [
        ('P', !client.subscriptions.is_empty()),
        ('x', client.queued.is_some()),
        (
            'b',
            matches!(session.parked.as_deref(), Some(Parked::Blocked(_))),
        ),
        ('t', client.tracking.is_some()),
        ('c', session.closing),
        ('U', client.login.is_trusted),
    ];
    let flags: String = all.iter().filter(|it| it.1).map(|it| it.0).collect();
    if flags.is_empty() {
        "N".to_owned()
    } else {
        flags
    }
}

/// The engine has no fixed buffer for answers, so `rbs`, `rbp` and `obl` are 0.
fn buffer_fields(session: &Session, transaction_bytes: usize) -> String {
    let (input, room) = (session.inbox.len(), session.inbox.capacity());
    let (waiting, unread) = (session.lane.waiting_bytes(), session.unread());
    format!(
        "qbuf={input} qbuf-free={} argv-mem={waiting} multi-mem={transaction_bytes} rbs=0 rbp=0 \
         obl=0 oll={} omem={unread} tot-mem={} events={}{}",
        room - input,
        unread.div_ceil(OUTPUT_BLOCK),
        size_of::<Session>() + room + waiting + transaction_bytes + unread,
        if session.paused { "" } else { "r" },
        if session.out.unsent > 0 { "w" } else { "" },
    )
}

impl Engine {
    /// Tells the engine about the socket of a client that it has just accepted.
    pub fn describe_client(
        &mut self,
        now: Now,
        id: SessionId,
        local_address: String,
        descriptor: i32,
    ) {
        if let Some(client) = self.client_mut(id) {
            client.details.connected = now.since_start;
            client.details.local_address = local_address;
            client.details.descriptor = descriptor;
        }
    }

    pub(crate) fn client_lines(&self, now: Now) -> String {
        self.sessions
            .keys()
            .filter_map(|id| self.client_line(now, id))
            .collect()
    }

    pub(crate) fn client_line(&self, now: Now, id: SessionId) -> Option<String> {
        let session = self
            .sessions
            .get(id)
            .filter(|it| !it.closed && !it.is_gone)?;
        let client = session.client()?;
        let details = &client.details;
        let since = |time| now.since_start.saturating_sub(time).as_secs();
        let topics = client.subscriptions.iter();
        let [channels, patterns, shards] =
            TopicKind::ALL.map(|kind| topics.clone().filter(|it| it.kind == kind).count());
        let queued = client.queued.as_ref();
        Some(format!(
            "id={number} addr={address} laddr={local_address} fd={descriptor} name={name} age={age} \
             idle={idle} flags={flags} db=0 sub={channels} psub={patterns} ssub={shards} \
             multi={multi} watch={watch} {buffers} cmd={command} user={user} redir={redirection} \
             resp={resp} lib-name={library} lib-ver={version} tot-net-in={received} \
             tot-net-out={sent} tot-cmds={answered}\n",
            number = client.number,
            address = client.address,
            local_address = details.local_address,
            descriptor = details.descriptor,
            name = String::from_utf8_lossy(&client.name),
            age = since(details.connected),
            idle = since(client.heard.max(details.connected)),
            flags = flags(session, client),
            multi = queued.map_or(-1, |it| it.commands().cast_signed()),
            watch = client.watch.map_or(0, |_| details.watched_keys),
            buffers = buffer_fields(session, queued.map_or(0, |it| it.bytes())),
            command = details.last_command.unwrap_or("NULL"),
            user = client.login.name(),
            redirection = self.redirection(id),
            resp = if client.resp3 { 3 } else { 2 },
            library = details.library,
            version = details.library_version,
            received = details.received,
            sent = details.sent,
            answered = session.answered(),
        ))
    }
}
