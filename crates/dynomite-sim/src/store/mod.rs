//! Implements the *model store*, an in-memory imitation of Redis 7. This file handles its
//! connections and its replication. As a replica, the store reads the *feed*: the replication
//! stream that its own engine serves.
//!
//! ```text
//!   primary:  commands ─▶ keys ─▶ effects ─▶ stream ─▶ connections that sent PSYNC
//!   replica:  feed ─▶ keys, and the same bytes ─▶ stream
//! ```

mod collections;
mod copy;
mod databases;
mod keyspace;

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::database::StoreDatabase;
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::{Request, RequestParser, write};

pub(crate) use self::copy::Snapshot;
pub use self::databases::StoreFiles;
use self::databases::{Effect, database};
pub(crate) use self::keyspace::execute_alone;
use self::keyspace::{Expiry, bulk, is_write, ok};
pub use self::keyspace::{Item, Keys, Value};
use crate::key_name;
use crate::random::Random;

pub(crate) const FEED_PORT: u16 = 22123;
const TUNNEL_PORT: u16 = 22124;

/// Stores with this image report a later version than all other stores.
pub(crate) const NEWER_IMAGE: &str = "docker.io/library/redis:7.2";

/// The error of a store with a full volume, for writes and for `PING`.
pub const VOLUME_FULL: &str = "MISCONF Errors writing to the AOF file: No space left on device";
/// The error of a store that is out of memory, for writes.
pub const MEMORY_FULL: &str = "OOM command not allowed";

/// A `DECRBY` of this key is replicated as a faulty command that does not name the key, so every
/// replica rejects it.
pub const FAULTY_KEY: &str = "faulty";
const FAULTY_EFFECT: [&str; 2] = ["DECR", "lost"];

/// The prefix of the shared lists and streams. A store records each append to such a key, so that
/// the checks can explain lost appends.
pub(crate) const SEQUENCE_PREFIX: &str = "seq";

/// A write of this size counts as large. A follower normally executes a write in a transaction that
/// also records its log position, but executes a large write outside that transaction.
pub(crate) const LARGE_WRITE: usize = 5 << 20;

/// The IO that a store asks the simulation to perform. The numbers identify connections.
pub(crate) enum Action {
    Send(usize, Bytes),
    Close(usize),
    ConnectToFeed,
}

/// The state of a replica's connection to the feed, the replication stream from its own engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Feed {
    /// Disconnected. The next attempt to connect is at this time of the store's clock.
    Down(i64),
    Connecting,
    Pinged(usize),
    Asked(usize),
    Up(usize),
    /// The store replicates from a donor through its sidecar, and not from its engine.
    Tunnel,
}

#[derive(Default)]
struct Connection {
    parser: RequestParser,
    inbox: BytesMut,
    /// A request that is blocked until `CLIENT PAUSE` ends.
    blocked: Option<Request>,
    /// The requests since `MULTI`.
    transaction: Option<Vec<Request>>,
    is_replica: bool,
    database: usize,
    /// The watched keys with their databases. `is_dirty` says whether any of them has been written.
    watched: Vec<(usize, String)>,
    is_dirty: bool,
}

/// One store process, from its start to its exit.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Store {
    pub(crate) run_id: String,
    pub(crate) data: StoreFiles,
    /// Whether it runs the release of [`NEWER_IMAGE`].
    pub(crate) is_upgraded: bool,
    /// Whether it has `appendfsync always`.
    pub(crate) syncs: bool,
    /// Whether the store is still writing its last full copy to its files.
    pub(crate) rewrites: bool,
    pub(crate) stops_in_large_write: bool,
    /// The setting `replica-read-only`.
    is_read_only: bool,
    /// Whether the store asks for a full sync. A store that has started as a replica has no
    /// replication history that a primary could continue.
    wants_copy: bool,
    pub(crate) actions: Vec<Action>,
    /// The lists and streams that clients have appended to, each with its value after that append.
    pub(crate) appends: Vec<(String, Value)>,
    /// If set, the store refuses writes with this error.
    pub refusal: Option<&'static str>,
    /// The errors that fail a run: replicated commands that have failed, and `PSYNC` requests that
    /// would make a real store send a full copy.
    pub(crate) complaints: Vec<String>,
    /// The number of replicated writes to [`FAULTY_KEY`] that the store has rejected. They are
    /// expected, and so are not among the `complaints`.
    rejected: usize,
    /// How many commands it has executed.
    pub commands: usize,
    random: Random,
    clock: i64,
    id: String,
    /// The replication id before the last promotion, and the offset up to which that id is valid.
    old_id: Option<(String, usize)>,
    /// The offset of the first byte of `stream`.
    start: usize,
    /// The replication stream. A new store has no stream, and its offset stays 0, until it takes
    /// part in replication.
    stream: Option<Vec<u8>>,
    /// The database that the replication stream has selected; `None` if a primary must send
    /// `SELECT` again.
    selected: Option<usize>,
    /// The state of the connection to the store's primary; `None` if the store is a primary itself.
    feed: Option<Feed>,
    connections: BTreeMap<usize, Connection>,
    paused_until: i64,
    ticks: u64,
    /// The number of writes since the store started.
    changes: u64,
}

fn words(request: &Request) -> Vec<&str> {
    let text = |arg| std::str::from_utf8(arg).expect("the tests send only text");
    request.args_from(0).map(text).collect()
}

fn name(request: &Request) -> String {
    String::from_utf8_lossy(request.arg(0)).to_ascii_uppercase()
}

impl Store {
    pub(crate) fn new(seed: u64, data: StoreFiles) -> Self {
        let mut store = Self {
            run_id: format!("{seed:x}"),
            data,
            is_upgraded: false,
            syncs: false,
            rewrites: false,
            stops_in_large_write: false,
            is_read_only: true,
            wants_copy: false,
            actions: Vec::new(),
            appends: Vec::new(),
            refusal: None,
            complaints: Vec::new(),
            rejected: 0,
            commands: 0,
            random: Random::new(seed),
            clock: 0,
            id: String::new(),
            old_id: None,
            start: 0,
            stream: None,
            selected: None,
            feed: None,
            connections: BTreeMap::new(),
            paused_until: 0,
            ticks: 0,
            changes: 0,
        };
        store.id = store.new_id();
        store
    }

    pub(crate) fn start_as_replica(&mut self) {
        (self.feed, self.wants_copy) = (Some(Feed::Down(0)), true);
    }

    pub(crate) fn configure(&mut self, name: &str, value: &str) {
        if name == "appendfsync" {
            self.syncs = value == "always";
        }
    }

    pub(crate) fn files(&self) -> StoreFiles {
        self.data.clone()
    }

    fn new_id(&mut self) -> String {
        format!("{:040x}", self.random.below(u64::MAX))
    }

    pub(crate) fn offset(&self) -> usize {
        self.start + self.stream.as_ref().map_or(0, Vec::len)
    }

    pub fn is_primary(&self) -> bool {
        self.feed.is_none()
    }

    pub(crate) fn set_clock(&mut self, clock: i64) {
        self.clock = clock;
    }

    fn is_paused(&self) -> bool {
        self.clock < self.paused_until
    }

    /// The store's periodic work, ten times a second.
    pub(crate) fn tick(&mut self) {
        self.ticks += 1;
        self.resume();
        if !self.is_primary() && !self.is_read_only {
            // A writable replica expires the keys that its own clients have written.
            self.sweep(StoreDatabase::OVERLAYS.0 as usize, Expiry::Overwrite);
        }
        match self.feed {
            None if self.is_paused() => {}
            None => {
                for database in self.data.numbers() {
                    self.sweep(database, Expiry::Delete);
                }
                if self.ticks.is_multiple_of(100) && self.replicas().next().is_some() {
                    self.append(Request::from_args(&["PING"]).raw());
                }
            }
            Some(Feed::Down(retry)) if retry <= self.clock => self.connect_to_feed(),
            Some(Feed::Up(id)) if self.ticks.is_multiple_of(10) => self.acknowledge(id),
            Some(_) => {}
        }
    }

    fn sweep(&mut self, database: usize, expiry: Expiry) {
        let mut effects = Vec::new();
        self.within(database, expiry, &mut effects, |it| it.sweep(it.clock));
        for effect in effects {
            self.propagate(&[effect]);
        }
    }

    /// Repairs a key after the sidecar has compared the replicas: sets it to another replica's
    /// value, or deletes it. Returns whether the store has done so.
    pub(crate) fn rewrite(&mut self, name: &str, item: Option<Item>) -> bool {
        let (database, key) = key_name::split(name);
        let value = item.map(|it| (it.expires.unwrap_or(0).to_string(), it.value.dump()));
        let words = match &value {
            Some((expires, dump)) => vec!["RESTORE", key, expires, dump, "REPLACE", "ABSTTL"],
            None => vec!["DEL", key],
        };
        let (selected, mut effects) = (database.in_store().0 as usize, Vec::new());
        let is_done = self.refusal.is_none()
            && self.is_primary()
            && (self.run(selected, Expiry::Delete, &words, &mut effects)).is_ok();
        self.changes += u64::from(is_done);
        self.propagate(&effects);
        is_done
    }

    pub(crate) fn accept(&mut self, id: usize) {
        self.connections.insert(id, Connection::default());
    }

    /// Handles the event that the store, as a replica, has connected to its engine.
    pub(crate) fn connected(&mut self, id: usize) {
        if self.feed == Some(Feed::Connecting) {
            self.accept(id);
            self.feed = Some(Feed::Pinged(id));
            self.send(id, &["PING"]);
        } else {
            self.actions.push(Action::Close(id));
        }
    }

    /// Handles the event that the store, as a replica, has failed to connect to its engine.
    pub(crate) fn refused(&mut self) {
        if self.feed == Some(Feed::Connecting) {
            self.feed = Some(Feed::Down(self.clock + 1000));
        }
    }

    pub(crate) fn closed(&mut self, id: usize) {
        self.connections.remove(&id);
        match self.feed {
            Some(Feed::Up(feed)) if feed == id => self.connect_to_feed(),
            Some(Feed::Pinged(feed) | Feed::Asked(feed)) if feed == id => {
                self.feed = Some(Feed::Down(self.clock + 1000));
            }
            _ => {}
        }
    }

    pub(crate) fn receive(&mut self, id: usize, bytes: &[u8]) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.inbox.extend_from_slice(bytes);
            self.serve(id);
            self.resume();
        }
    }

    fn resume(&mut self) {
        while !self.is_paused()
            && let Some((&id, _)) = self.connections.iter().find(|it| it.1.blocked.is_some())
        {
            self.serve(id);
        }
    }

    fn serve(&mut self, id: usize) {
        self.shake_hands(id);
        if matches!(self.feed, Some(Feed::Pinged(feed) | Feed::Asked(feed)) if feed == id) {
            return;
        }
        while let Some(connection) = self.connections.get_mut(&id) {
            let Some(request) = connection.blocked.take().or_else(|| {
                let parsed = connection
                    .parser
                    .parse(&mut connection.inbox, &Limits::REQUEST);
                parsed.expect("the engine sends RESP")
            }) else {
                return;
            };
            let name = name(&request);
            if self.stops_in_large_write && request.raw().len() > LARGE_WRITE {
                self.paused_until = i64::MAX;
            }
            let replicates = is_write(&name) || name == "PUBLISH" || name == "EVAL";
            if replicates && self.clock < self.paused_until {
                connection.blocked = Some(request);
                return;
            }
            let batch = match (name.as_str(), &mut connection.transaction) {
                ("EXEC", open @ Some(_)) => {
                    let mut batch = open.take().unwrap_or_default();
                    connection.watched.clear();
                    if std::mem::take(&mut connection.is_dirty) {
                        self.reply(id, Bytes::from_static(b"*-1\r\n"));
                        continue;
                    }
                    batch.push(request);
                    batch
                }
                ("MULTI", open @ None) => {
                    *open = Some(vec![request]);
                    self.reply(id, ok());
                    continue;
                }
                (_, Some(open)) => {
                    open.push(request);
                    self.reply(id, write::status_reply("QUEUED"));
                    continue;
                }
                ("WATCH", None) => {
                    let keys = words(&request).into_iter().skip(1);
                    let database = connection.database;
                    (connection.watched).extend(keys.map(|key| (database, key.to_owned())));
                    self.reply(id, ok());
                    continue;
                }
                ("UNWATCH", None) => {
                    (connection.watched, connection.is_dirty) = Default::default();
                    self.reply(id, ok());
                    continue;
                }
                (_, None) => vec![request],
            };
            if self.feed == Some(Feed::Up(id)) {
                self.repeat(Some(id), &batch);
            } else {
                self.answer(id, &batch);
            }
        }
    }

    fn shake_hands(&mut self, id: usize) {
        while let Some(step @ (Feed::Pinged(feed) | Feed::Asked(feed))) = self.feed
            && feed == id
            && let Some(connection) = self.connections.get_mut(&id)
            && let Some(end) = connection.inbox.iter().position(|byte| *byte == b'\n')
        {
            let line = connection.inbox.split_to(end + 1);
            match (step, line.trim_ascii()) {
                (_, b"") => {}
                (Feed::Pinged(_), [b'+', ..]) => {
                    let (own, next) = (self.id.clone(), (self.offset() + 1).to_string());
                    self.send(
                        id,
                        &if self.wants_copy {
                            ["PSYNC", "?", "-1"]
                        } else {
                            ["PSYNC", &own, &next]
                        },
                    );
                    self.feed = Some(Feed::Asked(id));
                }
                (Feed::Asked(_), b"+CONTINUE") => {
                    self.stream.get_or_insert_default();
                    self.feed = Some(Feed::Up(id));
                }
                _ => {
                    self.close(id);
                    self.feed = Some(Feed::Down(self.clock + 1000));
                }
            }
        }
    }

    /// Executes a request or a transaction from the primary's replication stream.
    fn repeat(&mut self, feed: Option<usize>, batch: &[Request]) {
        for request in batch {
            let name = name(request);
            let mut words = words(request);
            words[0] = &name;
            match (words[0], feed) {
                ("REPLCONF", Some(feed)) => self.acknowledge(feed),
                ("MULTI" | "EXEC" | "PING" | "PUBLISH" | "REPLCONF", _) => {}
                _ if words == FAULTY_EFFECT => self.rejected += 1,
                ("SELECT", _) => self.selected = Some(database(words[1])),
                _ => {
                    let selected = self.selected.unwrap_or(0);
                    self.changes += u64::from(selected != StoreDatabase::RECORDS.0 as usize);
                    if let Err(error) = self.run(selected, Expiry::Ignore, &words, &mut Vec::new())
                    {
                        self.complaints.push(format!("{words:?}: {error}"));
                    }
                }
            }
        }
        for request in batch {
            self.append(request.raw());
        }
    }

    /// Executes a request or a transaction of a client.
    fn answer(&mut self, id: usize, batch: &[Request]) {
        let mut reply = BytesMut::new();
        let mut effects = Vec::new();
        let requests = if let [_, requests @ .., _] = batch {
            write::array(&mut reply, requests.len());
            requests
        } else {
            batch
        };
        for request in requests {
            reply.extend_from_slice(&self.execute(id, request, &mut effects));
        }
        self.reply(id, reply.freeze());
        self.propagate(&effects);
    }

    fn execute(&mut self, id: usize, request: &Request, effects: &mut Vec<Effect>) -> Bytes {
        self.commands += 1;
        let selected = self.connections.get(&id).map_or(0, |it| it.database);
        let name = name(request);
        let mut words = words(request);
        words[0] = &name;
        match words[..] {
            ["PING"] if self.refusal == Some(VOLUME_FULL) => write::error_reply(VOLUME_FULL),
            ["PING"] => write::status_reply("PONG"),
            ["ECHO", _] => write::bulk_reply(request.arg(1)),
            // Quote the command's name in the error. The engine sends this unknown command as a
            // marker, and finds the marker's reply by that name.
            [fence] if fence.starts_with("DYNOMITE_FENCE_") => {
                let name = request.arg(0).escape_ascii();
                write::error_reply(&format!("ERR unknown command '{name}'"))
            }
            ["CLIENT", "NO-EVICT", _] => write::status_reply("OK"),
            // This script looks for users' keys in the engine's internal databases. Report none,
            // because the simulation has no imports or scripts that could put any there.
            ["EVAL", script, ..] if script.starts_with("-- Strays") => write::integer_reply(0),
            // The engine reads this list to find replication connections with unread bytes. The
            // simulation has none, so the list can be empty.
            ["CLIENT", "LIST", ..] => write::bulk_reply(b""),
            ["ROLE"] if matches!(self.feed, Some(Feed::Up(_))) => format!(
                "*5\r\n+slave\r\n+127.0.0.1\r\n:{FEED_PORT}\r\n+connected\r\n:{}\r\n",
                self.offset()
            )
            .into(),
            ["INFO", ref sections @ ..] => write::bulk_reply(self.info(sections).as_bytes()),
            ["CONFIG", "GET", "*appendfsync*"] if self.syncs => {
                write::strings_reply(["appendfsync", "always", "no-appendfsync-on-rewrite", "no"])
            }
            ["ROLE"] | ["CONFIG", "GET", ..] => Bytes::from_static(b"*0\r\n"),
            ["REPLCONF", "ACK", ..] | ["CLIENT", "REPLY" | "SETNAME", _] => Bytes::new(),
            ["CONFIG", "SET", "replica-read-only", value] => {
                self.is_read_only = value == "yes";
                ok()
            }
            ["CONFIG" | "REPLCONF", ..] => ok(),
            ["SELECT", number] => {
                if let Some(connection) = self.connections.get_mut(&id) {
                    connection.database = database(number);
                }
                ok()
            }
            ["CLIENT", "PAUSE", time, "WRITE"] => {
                let until = self.clock + time.parse::<i64>().unwrap();
                self.paused_until = self.paused_until.max(until);
                ok()
            }
            ["CLIENT", "UNPAUSE"] => {
                self.paused_until = 0;
                ok()
            }
            ["REPLICAOF", "NO", "ONE"] => {
                self.promote();
                ok()
            }
            ["REPLICAOF", _, port] => {
                assert_eq!(port, FEED_PORT.to_string());
                self.follow_feed();
                ok()
            }
            ["PSYNC", history, next] => self.attach(id, history, next.parse().unwrap_or(0)),
            // An engine of a linked ring subscribes to pub/sub messages. No simulated client needs
            // them, so the store only confirms the subscription.
            ["SUBSCRIBE" | "PSUBSCRIBE", channel] => {
                let mut reply = BytesMut::new();
                write::array(&mut reply, 3);
                reply.extend([
                    bulk(Some(&name.to_lowercase())),
                    bulk(Some(channel)),
                    write::integer_reply(1),
                ]);
                reply.freeze()
            }
            ["PUBLISH", _, _] => {
                if self.is_primary() {
                    effects.push((selected, request.clone()));
                }
                write::integer_reply(0)
            }
            _ if is_write(&name) && !self.is_primary() && self.is_read_only => {
                write::error_reply("READONLY You can't write against a read only replica.")
            }
            _ => {
                if let Some(error) = self.refusal.filter(|_| is_write(&name)) {
                    return write::error_reply(error);
                }
                let deletes = self.is_primary() && !self.is_paused();
                let expiry = if deletes {
                    Expiry::Delete
                } else if is_write(&name) && !self.is_primary() {
                    Expiry::Overwrite
                } else {
                    Expiry::Hide
                };
                self.changes += u64::from(is_write(&name));
                let outcome = self.run(selected, expiry, &words, effects);
                if let ["RPUSH" | "XADD", key, ..] = words[..] {
                    self.note_append(selected, key);
                }
                outcome.unwrap_or_else(write::error_reply)
            }
        }
    }

    fn info(&self, sections: &[&str]) -> String {
        let role = match self.feed {
            None => "role:master".to_owned(),
            Some(Feed::Tunnel) => {
                format!("role:slave\r\nmaster_host:127.0.0.1\r\nmaster_port:{TUNNEL_PORT}")
            }
            Some(feed) => format!(
                "role:slave\r\nmaster_host:127.0.0.1\r\nmaster_port:{FEED_PORT}\r\n\
                 master_link_status:{}",
                if matches!(feed, Feed::Up(_)) {
                    "up"
                } else {
                    "down"
                }
            ),
        };
        let second = self.old_id.as_ref();
        let former = second.map_or("", |old| &old.0);
        let second = second.map_or("-1".to_owned(), |old| old.1.to_string());
        // Build the section `keyspace` only on request. It is slow to build, and a follower's
        // engine asks for the section `stats` after each batch of writes.
        let has_keyspace = sections.is_empty() || sections.contains(&"keyspace");
        let keyspace = if has_keyspace {
            self.data.info()
        } else {
            String::new()
        };
        format!(
            "redis_version:{}\r\nmaxmemory:0\r\nmaxmemory_policy:noeviction\r\n\
             unexpected_error_replies:{}\r\n{role}\r\nconnected_slaves:{}\r\nmaster_replid:{}\r\n\
             master_repl_offset:{}\r\nsecond_repl_offset:{second}\r\nrepl_backlog_active:{}\r\n\
             aof_enabled:1\r\naof_rewrite_in_progress:{}\r\nmaster_replid2:{former}\r\n{keyspace}",
            if self.is_upgraded { "7.2.11" } else { "7.0.15" },
            self.complaints.len() + self.rejected,
            self.replicas().count(),
            self.id,
            self.offset(),
            u8::from(self.stream.is_some()),
            u8::from(self.rewrites),
        )
    }

    /// Answers `PSYNC`.
    fn attach(&mut self, id: usize, history: &str, next: usize) -> Bytes {
        if !self.takes_replicas() {
            return write::error_reply("NOMASTERLINK Can't SYNC while not connected");
        }
        let Some(rest) = self.stream_from(history, next) else {
            self.complaints.push(format!("PSYNC {next} needs a copy"));
            return write::status_reply(&format!("FULLRESYNC {} {}", self.id, self.offset()));
        };
        let answer = [b"+CONTINUE\r\n", rest].concat();
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.is_replica = true;
        }
        answer.into()
    }

    pub(crate) fn takes_replicas(&self) -> bool {
        matches!(self.feed, None | Some(Feed::Up(_)))
    }

    /// The replication stream with the id `history`, from byte `next` on. `None` if the replica
    /// needs a full copy.
    fn stream_from(&self, history: &str, next: usize) -> Option<&[u8]> {
        let is_old = |old: &(String, usize)| old.0 == history && next <= old.1;
        let is_known = history == self.id || self.old_id.as_ref().is_some_and(is_old);
        let from = next.checked_sub(self.start + 1).filter(|_| is_known)?;
        self.stream.as_ref()?.get(from..)
    }

    pub(crate) fn promote(&mut self) {
        if self.is_primary() {
            return;
        }
        if let Some(Feed::Pinged(id) | Feed::Asked(id) | Feed::Up(id)) = self.feed.take() {
            self.close(id);
        }
        self.wants_copy = false;
        let new = self.new_id();
        self.old_id = Some((std::mem::replace(&mut self.id, new), self.offset() + 1));
        self.selected = None;
        for id in self.replicas().collect::<Vec<_>>() {
            self.close(id);
        }
    }

    pub(crate) fn follow_feed(&mut self) {
        if self.is_primary() || self.follows_tunnel() {
            self.connect_to_feed();
        }
    }

    fn connect_to_feed(&mut self) {
        self.feed = Some(Feed::Connecting);
        self.actions.push(Action::ConnectToFeed);
    }

    fn propagate(&mut self, effects: &[Effect]) {
        let (Some(first), Some(last)) = (effects.first(), effects.last()) else {
            return;
        };
        let [multi, exec] = [(first.0, "MULTI"), (last.0, "EXEC")].map(|(database, name)| {
            (effects.len() > 1).then(|| (database, Request::from_args(&[name])))
        });
        let mut bytes = Vec::new();
        for (database, effect) in multi.iter().chain(effects).chain(&exec) {
            if self.selected.replace(*database) != Some(*database) {
                bytes.extend_from_slice(
                    Request::from_args(&["SELECT", &database.to_string()]).raw(),
                );
            }
            if effect.arg_is(0, "decrby") && effect.arg_is(1, FAULTY_KEY) {
                bytes.extend_from_slice(Request::from_args(&FAULTY_EFFECT).raw());
            } else {
                bytes.extend_from_slice(effect.raw());
            }
        }
        self.append(&bytes.into());
    }

    fn append(&mut self, bytes: &Bytes) {
        if let Some(stream) = &mut self.stream {
            stream.extend_from_slice(bytes);
        }
        for id in self.replicas().collect::<Vec<_>>() {
            self.actions.push(Action::Send(id, bytes.clone()));
        }
    }

    fn replicas(&self) -> impl Iterator<Item = usize> {
        let replica = |(id, it): (&usize, &Connection)| it.is_replica.then_some(*id);
        self.connections.iter().filter_map(replica)
    }

    fn acknowledge(&mut self, feed: usize) {
        self.send(feed, &["REPLCONF", "ACK", &self.offset().to_string()]);
    }

    fn send(&mut self, id: usize, words: &[&str]) {
        let bytes = Request::from_args(words).raw().clone();
        self.actions.push(Action::Send(id, bytes));
    }

    fn reply(&mut self, id: usize, reply: Bytes) {
        if !reply.is_empty() && self.feed != Some(Feed::Up(id)) {
            self.actions.push(Action::Send(id, reply));
        }
    }

    fn close(&mut self, id: usize) {
        self.connections.remove(&id);
        self.actions.push(Action::Close(id));
    }
}
