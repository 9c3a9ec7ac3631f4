//! A fake store that holds no data and returns canned answers. It imitates enough of Redis
//! replication for the engines to elect a leader, and tolerates any request.

use std::collections::HashMap;

use bytes::{Bytes, BytesMut};
use dynomite_engine::Conn;
use dynomite_protocol::acl::{AclCommand, find_category};
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::{Request, RequestParser, write};
use dynomite_protocol::store::StoreKind;

use crate::memcached_requests::CannedMemcached;

pub(crate) const FEED_PORT: u16 = 22123;

/// The possible replies to data commands. The last byte of a request selects the reply, so the
/// fuzzer controls which reply the engine gets.
const ANSWERS: [&str; 8] = [
    "+OK\r\n",
    ":1\r\n",
    "$3\r\n1.5\r\n",
    "$-1\r\n",
    "*2\r\n$1\r\na\r\n$1\r\n1\r\n",
    "*2\r\n$1\r\n0\r\n*1\r\n$1\r\na\r\n",
    "*-1\r\n",
    "-ERR refused\r\n",
];

#[derive(Default)]
struct StoreCaller {
    parser: RequestParser,
    inbox: BytesMut,
    queued: Option<Vec<Request>>,
}

#[derive(Default)]
pub(crate) struct CannedStore {
    callers: HashMap<Conn, StoreCaller>,
    is_replica: bool,
    wants_feed: bool,
    offset: usize,
    promoted_at: usize,
    /// The part of this store's replication stream that the leader's engine has not read yet.
    effects: BytesMut,
    effects_to: Option<Conn>,
    /// If set, this fake memcached answers all requests, and the fields above are unused.
    memcached: Option<CannedMemcached>,
}

impl CannedStore {
    pub(crate) fn new(kind: StoreKind) -> Self {
        Self {
            memcached: (kind == StoreKind::Memcached).then(CannedMemcached::default),
            ..Self::default()
        }
    }

    /// Returns the `PSYNC` command with which a replica store asks its engine for the replication
    /// stream. The command is returned only once each time the store becomes a replica.
    pub(crate) fn take_feed_request(&mut self) -> Option<Bytes> {
        std::mem::take(&mut self.wants_feed)
            .then(|| write::strings_reply(["PSYNC", "history", &(self.offset + 1).to_string()]))
    }

    pub(crate) fn take_effects(&mut self) -> Option<(Conn, Bytes)> {
        Some((self.effects_to?, self.effects.split().freeze()))
    }

    pub(crate) fn receive(&mut self, from: Conn, bytes: &[u8]) -> Bytes {
        if let Some(memcached) = &mut self.memcached {
            return memcached.receive(bytes);
        }
        if matches!(from, Conn::Session(_)) {
            return self.receive_feed(bytes);
        }
        let mut caller = self.callers.remove(&from).unwrap_or_default();
        caller.inbox.extend_from_slice(bytes);
        let mut out = BytesMut::new();
        while let Ok(Some(request)) = caller.parser.parse(&mut caller.inbox, &Limits::ANY_SIZE) {
            match caller.queued.take() {
                Some(queued) if request.arg_is(0, "exec") => {
                    write::array(&mut out, queued.len());
                    out.extend(queued.iter().map(|request| self.answer(from, request)));
                }
                Some(mut queued) if !request.arg_is(0, "discard") => {
                    queued.push(request);
                    caller.queued = Some(queued);
                    out.extend_from_slice(b"+QUEUED\r\n");
                }
                _ => {
                    caller.queued = request.arg_is(0, "multi").then(Vec::new);
                    out.extend_from_slice(&self.answer(from, &request));
                }
            }
        }
        self.callers.insert(from, caller);
        out.freeze()
    }

    fn receive_feed(&mut self, bytes: &[u8]) -> Bytes {
        if !self.is_replica || bytes == b"+CONTINUE\r\n" {
            return Bytes::new();
        }
        self.offset += bytes.len();
        write::strings_reply(["REPLCONF", "ACK", &self.offset.to_string()])
    }

    fn answer(&mut self, from: Conn, request: &Request) -> Bytes {
        let name = request.arg(0).to_ascii_lowercase();
        let Some(command) = AclCommand::named(&name) else {
            return write::error_reply(&format!("ERR unknown command '{}'", name.escape_ascii()));
        };
        let writes = find_category("write").is_some_and(|write| command.is_in(write));
        if !self.is_replica && (writes || command.name == "publish") {
            self.offset += request.raw().len();
            self.effects.extend_from_slice(request.raw());
        }
        match command.name {
            "ping" => write::status_reply("PONG"),
            "echo" => write::bulk_reply(request.arg(1)),
            "info" => write::bulk_reply(self.info().as_bytes()),
            "publish" => write::integer_reply(0),
            "replconf" if request.arg_is(1, "ack") => Bytes::new(),
            "config" if request.arg_is(1, "get") => Bytes::from_static(b"*0\r\n"),
            // Send no reply to `CLIENT REPLY` or `CLIENT SETNAME`. The leader's engine turns
            // replies off before it names its replication connection, so a real store would answer
            // neither.
            "client" if request.arg_is(1, "reply") || request.arg_is(1, "setname") => Bytes::new(),
            "client" if request.arg_is(1, "id") => write::integer_reply(1),
            "client" | "config" | "multi" | "replconf" | "unwatch" | "watch" => {
                write::status_reply("OK")
            }
            "psync" => {
                self.effects_to = Some(from);
                write::status_reply("CONTINUE")
            }
            "replicaof" => {
                self.is_replica = !request.arg_is(1, "no");
                self.wants_feed = self.is_replica;
                (self.promoted_at, self.effects_to) = (self.offset, None);
                self.effects.clear();
                write::status_reply("OK")
            }
            _ => {
                let last = request.arg(request.len() - 1).last();
                ANSWERS[last.map_or(0, |it| usize::from(*it) % ANSWERS.len())].into()
            }
        }
    }

    fn info(&self) -> String {
        format!(
            "# Server\r\nredis_version:7.2.0\r\nmaxmemory:0\r\nunexpected_error_replies:0\r\n\
             role:{}\r\nmaster_port:{FEED_PORT}\r\nmaster_link_status:up\r\n\
             master_replid:history\r\nmaster_repl_offset:{}\r\nsecond_repl_offset:{}\r\n",
            if self.is_replica { "slave" } else { "master" },
            self.offset,
            self.promoted_at + 1,
        )
    }
}
