//! Clients, and the record of all their requests and replies.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::Request;
use dynomite_protocol::resp::reply::{ReplyParser, elements};

use super::Ring;
use super::network::Part;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Nil,
    /// A status, a number, a string, or the elements of an array with commas between them.
    Text(String),
    /// An error, or the end of the connection: a write may or may not have happened.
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
            ("$", "-1") => Self::Nil,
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
    /// Word 0 is the command, word 1 the key.
    pub fn word(&self, index: usize) -> &str {
        self.request.split(' ').nth(index).unwrap_or_default()
    }

    pub fn is_acknowledged(&self) -> bool {
        matches!(self.reply, Some(Reply::Nil | Reply::Text(_)))
    }

    /// Whether a store has answered, if only that the key has another type.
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

/// A client of one node. It connects again for the first request after a lost connection.
#[derive(Default)]
pub(super) struct Client {
    node: usize,
    wire: Option<usize>,
    parser: ReplyParser,
    inbox: BytesMut,
    pending: VecDeque<usize>,
    last: Option<usize>,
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

    /// The datacenter in which a request was sent.
    pub(crate) fn origin(&self, operation: &Operation) -> usize {
        self.nodes[self.clients[operation.client].node].datacenter
    }

    /// The rack to which a request was sent, by the name of its StatefulSet.
    pub(crate) fn rack_of(&self, operation: &Operation) -> &str {
        let pod = &self.nodes[self.clients[operation.client].node].name;
        pod.rsplit_once('-').map_or(pod, |(rack, _)| rack)
    }

    pub fn last_operation(&self, client: usize) -> Option<&Operation> {
        self.clients[client].last.map(|it| &self.operations[it])
    }

    /// Sends requests in one piece, and returns their places in `operations`.
    pub fn pipeline(&mut self, client: usize, requests: &[&str]) -> std::ops::Range<usize> {
        let Client { node, wire, .. } = self.clients[client];
        let wire = wire
            .unwrap_or_else(|| self.dial((node, Part::Client(client)), None, (node, Part::Engine)));
        self.clients[client].wire = Some(wire);
        let first = self.operations.len();
        let mut bytes = BytesMut::new();
        for request in requests {
            let words: Vec<&str> = request.split(' ').collect();
            bytes.extend_from_slice(Request::from_args(&words).raw());
            self.clients[client]
                .pending
                .push_back(self.operations.len());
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

    /// The operations with a request that begins with these words.
    pub fn sent<'a>(&'a self, words: &'a str) -> impl Iterator<Item = &'a Operation> {
        let begins = move |it: &&Operation| it.request.starts_with(words);
        self.operations.iter().filter(begins)
    }

    pub(super) fn take_replies(&mut self, client: usize, bytes: &[u8]) {
        let client = &mut self.clients[client];
        client.inbox.extend_from_slice(bytes);
        while let Some(reply) = client.parser.parse(&mut client.inbox, 1 << 20).unwrap() {
            let operation = client.pending.pop_front().expect("a reply has a request");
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
        for operation in std::mem::replace(&mut self.clients[client], fresh).pending {
            self.operations[operation].returned = self.now;
            self.operations[operation].reply = Some(Reply::Error("connection lost".to_owned()));
        }
    }
}
