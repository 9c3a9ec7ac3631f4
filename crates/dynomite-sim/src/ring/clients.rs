//! Simulates Redis clients, and records all their requests and replies.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::Request;
use dynomite_protocol::resp::reply::{ReplyParser, elements};

use super::Ring;
use super::network::Part;
use crate::key_name;

/// The databases that tests with several databases use. Each covers a different case. Database 0 is
/// sharded over the ring. Database 1 has another number inside the stores, and database 3 keeps its
/// number.
pub const SEVERAL_DATABASES: &[u8] = &[0, 1, 3];

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Nil,
    /// A status, a number, a string, or the elements of an array with commas between them.
    Text(String),
    /// An error reply, or a lost connection. A write may or may not have been executed.
    Error(String),
}

impl Reply {
    pub fn of(text: impl Into<String>) -> Self {
        Self::Text(text.into())
    }

    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn parse(bytes: &Bytes) -> Self {
        if let Some(elements) = elements(bytes) {
            let texts = elements.iter().map(|it| match Self::parse(it) {
                Self::Nil => Ok(String::new()),
                Self::Text(text) => Ok(text),
                Self::Error(error) => Err(error),
            });
            let texts: Result<Vec<_>, _> = texts.collect();
            return texts.map_or_else(Self::Error, |it| Self::Text(it.join(",")));
        }
        let text = String::from_utf8_lossy(bytes);
        let mut lines = text.lines();
        match lines.next().unwrap_or_default().split_at(1) {
            ("$" | "*", "-1") => Self::Nil,
            ("$", _) => Self::of(lines.next().unwrap_or_default()),
            ("-", error) => Self::Error(error.to_owned()),
            (_, text) => Self::of(text),
        }
    }
}

#[derive(Debug, Clone)]
pub struct Operation {
    pub client: usize,
    pub request: String,
    pub called: Duration,
    pub returned: Duration,
    pub reply: Option<Reply>,
}

impl Operation {
    /// One argument of the request. Index 0 is the command, and index 1 is the key.
    pub fn word(&self, index: usize) -> &str {
        self.request.split(' ').nth(index).unwrap_or_default()
    }

    pub fn is_acknowledged(&self) -> bool {
        matches!(self.reply, Some(Reply::Nil | Reply::Text(_)))
    }

    /// Whether a store has answered the request. A `WRONGTYPE` error counts as an answer.
    pub(crate) fn is_served(&self) -> bool {
        self.is_acknowledged()
            || matches!(&self.reply, Some(Reply::Error(it)) if it.starts_with("WRONGTYPE"))
    }

    pub fn text(&self) -> Option<&str> {
        self.reply.as_ref()?.text()
    }

    pub fn number(&self) -> Option<usize> {
        self.text()?.parse().ok()
    }
}

/// A client of one node. After a lost connection, it reconnects with its next request.
#[derive(Default)]
pub(super) struct Client {
    node: usize,
    wire: Option<usize>,
    parser: ReplyParser,
    inbox: BytesMut,
    /// The requests that have no reply yet, as indexes into `Ring::operations`. `None` stands for a
    /// `SELECT`.
    pending: VecDeque<Option<usize>>,
    /// The database of the last `SELECT`.
    database: Database,
    must_select_again: bool,
    last: Option<usize>,
}

impl Client {
    /// Sends a `SELECT` if one is needed. The client does not wait for its reply, so the engine
    /// must refuse the requests that are pipelined behind a failed `SELECT`.
    fn select(&mut self, database: Database, out: &mut BytesMut) {
        if self.must_select_again || self.database != database {
            (self.database, self.must_select_again) = (database, false);
            out.extend_from_slice(Request::from_args(&["SELECT", &database.to_string()]).raw());
            self.pending.push_back(None);
        }
    }
}

impl Ring {
    pub fn client(&mut self, node: usize) -> usize {
        self.clients.push(Client {
            node,
            ..Client::default()
        });
        self.clients.len() - 1
    }

    pub(super) fn move_clients(&mut self, from: usize, to: usize) {
        for client in self.clients.iter_mut().filter(|it| it.node == from) {
            client.node = to;
        }
    }

    /// Whether a client has the replies to all its requests.
    pub fn is_idle(&self, client: usize) -> bool {
        self.clients[client].pending.is_empty()
    }

    pub(crate) fn is_connected(&self, client: usize) -> bool {
        self.clients[client].wire.is_some()
    }

    pub(crate) fn node_of(&self, operation: &Operation) -> usize {
        self.clients[operation.client].node
    }

    /// The datacenter in which a request was sent.
    pub(crate) fn origin(&self, operation: &Operation) -> usize {
        self.nodes[self.clients[operation.client].node].datacenter
    }

    /// The rack to which a request was sent, as the name of the rack's StatefulSet.
    pub(crate) fn rack_of(&self, operation: &Operation) -> &str {
        let pod = &self.nodes[self.clients[operation.client].node].name;
        pod.rsplit_once('-').map_or(pod, |(rack, _)| rack)
    }

    pub fn last_operation(&self, client: usize) -> Option<&Operation> {
        self.clients[client].last.map(|it| &self.operations[it])
    }

    /// A random database among those that the clients use. With a single database, no random number
    /// is drawn.
    pub(crate) fn any_database(&mut self) -> Database {
        let number = match self.databases {
            [only] => *only,
            all => self.random.choose(all),
        };
        Database::new(number).expect("a database from 0 to 15")
    }

    /// A key name that is unique for each number. With several databases, consecutive numbers get
    /// the same key in different databases, such as `w3`, `w3@1` and `w3@3`.
    pub(crate) fn numbered_key(&self, prefix: &str, number: usize) -> String {
        let count = self.databases.len();
        let database = Database::new(self.databases[number % count]);
        // Round down instead of dividing. With `number / count`, earlier names would repeat when
        // `count` grows during a run.
        let key = format!("{prefix}{}", number - number % count);
        key_name::join(database.expect("a database from 0 to 15"), &key).into_owned()
    }

    /// Sends requests as one pipeline, and returns their indexes in `operations`. All their keys
    /// must be in the same database, like `a@3` and `b@3` in database 3.
    pub fn pipeline(&mut self, client: usize, requests: &[&str]) -> std::ops::Range<usize> {
        let Client { node, wire, .. } = self.clients[client];
        let wire = wire
            .unwrap_or_else(|| self.dial((node, Part::Client(client)), None, (node, Part::Engine)));
        self.clients[client].wire = Some(wire);
        let first = self.operations.len();
        let mut bytes = BytesMut::new();
        let names = requests.iter().flat_map(|it| it.split(' '));
        let database = names.map(|it| key_name::split(it).0).max();
        self.clients[client].select(database.unwrap_or_default(), &mut bytes);
        for request in requests {
            let words: Vec<&str> = request.split(' ').map(|it| key_name::split(it).1).collect();
            bytes.extend_from_slice(Request::from_args(&words).raw());
            self.clients[client]
                .pending
                .push_back(Some(self.operations.len()));
            self.clients[client].last = Some(self.operations.len());
            self.operations.push(Operation {
                client,
                request: (*request).to_owned(),
                called: self.now,
                returned: Duration::MAX,
                reply: None,
            });
        }
        self.send(wire, 0, bytes.freeze());
        first..self.operations.len()
    }

    pub fn call(&mut self, client: usize, request: &str) -> usize {
        self.pipeline(client, &[request]).start
    }

    /// Ends the current *history*, a series of requests that must be linearizable together. Call
    /// this when later data may not reflect those requests, as after a restore.
    pub(crate) fn end_history(&mut self) {
        self.history_starts.push((self.operations.len(), self.now));
    }

    /// Moves the end of the last finished history back by `time`.
    pub(crate) fn date_history_back(&mut self, time: Duration) {
        if let Some((_, end)) = self.history_starts.last_mut() {
            *end = end.saturating_sub(time);
        }
    }

    /// The number of the current history, counted from 0.
    pub(crate) fn history(&self) -> usize {
        self.history_starts.len()
    }

    /// The operations, split into the histories that are checked separately for linearizability. If
    /// a reply has arrived after the end of its history, the operation's outcome counts as unknown.
    pub(crate) fn histories(&self) -> Vec<Vec<Operation>> {
        let (mut rest, mut ended) = (self.operations.clone(), Vec::new());
        let mut taken = 0;
        for (next, end) in &self.history_starts {
            let mut history: Vec<_> = rest.drain(..next - taken).collect();
            for late in history.iter_mut().filter(|it| it.returned > *end) {
                (late.reply, late.returned) = (None, Duration::MAX);
            }
            ended.push(history);
            taken = *next;
        }
        ended.push(rest);
        ended
    }

    /// The operations whose request begins with this text.
    pub fn sent<'a>(&'a self, words: &'a str) -> impl Iterator<Item = &'a Operation> {
        let begins = move |it: &&Operation| it.request.starts_with(words);
        self.operations.iter().filter(begins)
    }

    pub(super) fn take_replies(&mut self, client: usize, bytes: &[u8]) {
        let client = &mut self.clients[client];
        client.inbox.extend_from_slice(bytes);
        while let Some(reply) = client.parser.parse(&mut client.inbox, 1 << 20).unwrap() {
            let Some(operation) = client.pending.pop_front().expect("a reply has a request") else {
                client.must_select_again |= reply.starts_with(b"-");
                continue;
            };
            self.operations[operation].returned = self.now;
            self.operations[operation].reply = Some(Reply::parse(&reply));
        }
    }

    pub(super) fn lose_connection(&mut self, client: usize) {
        let Client { node, last, .. } = self.clients[client];
        let fresh = Client {
            node,
            last,
            ..Client::default()
        };
        let lost = std::mem::replace(&mut self.clients[client], fresh);
        for operation in lost.pending.into_iter().flatten() {
            self.operations[operation].returned = self.now;
            self.operations[operation].reply = Some(Reply::Error("connection lost".to_owned()));
        }
    }
}
