//! Clients, and the record of all their requests and replies.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BytesMut;
use dynomite_protocol::resp::Request;
use dynomite_protocol::resp::reply::ReplyParser;

use super::ms;
use super::network::Part;
use super::world::World;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reply {
    Nil,
    /// A status, a number or a string.
    Text(String),
    /// An error, or the end of the connection: a write may or may not have happened.
    Error(String),
}

impl Reply {
    pub(super) fn of(text: impl Into<String>) -> Self {
        Self::Text(text.into())
    }

    fn parse(bytes: &[u8]) -> Self {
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
pub(super) struct Operation {
    pub(super) client: usize,
    pub(super) request: String,
    pub(super) called: Duration,
    pub(super) returned: Duration,
    pub(super) reply: Option<Reply>,
}

impl Operation {
    /// Word 0 is the command, word 1 the key.
    pub(super) fn word(&self, index: usize) -> &str {
        self.request.split(' ').nth(index).unwrap_or_default()
    }

    pub(super) fn is_acknowledged(&self) -> bool {
        matches!(self.reply, Some(Reply::Nil | Reply::Text(_)))
    }

    pub(super) fn text(&self) -> Option<&str> {
        match &self.reply {
            Some(Reply::Text(text)) => Some(text),
            _ => None,
        }
    }

    pub(super) fn number(&self) -> Option<usize> {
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

impl World {
    pub(super) fn client(&mut self, node: usize) -> usize {
        self.clients.push(Client {
            node,
            ..Client::default()
        });
        self.clients.len() - 1
    }

    pub(super) fn clients_at(&mut self, nodes: impl IntoIterator<Item = usize>) -> Vec<usize> {
        nodes.into_iter().map(|node| self.client(node)).collect()
    }

    /// Sends requests in one piece, and returns their places in `operations`.
    pub(super) fn pipeline(&mut self, client: usize, requests: &[&str]) -> std::ops::Range<usize> {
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

    pub(super) fn call(&mut self, client: usize, request: &str) -> usize {
        self.pipeline(client, &[request]).start
    }

    /// The reply to the request of a new client.
    #[track_caller]
    pub(super) fn ask(&mut self, node: usize, request: &str) -> Reply {
        let client = self.client(node);
        let operation = self.call(client, request);
        self.await_replies(&[client]);
        self.operations[operation].reply.clone().unwrap()
    }

    #[track_caller]
    pub(super) fn await_replies(&mut self, clients: &[usize]) {
        self.expect(ms(10_000), "every request has a reply", |world| {
            clients
                .iter()
                .all(|it| world.clients[*it].pending.is_empty())
        });
    }

    /// For some time, each client sends a request whenever it has the reply to its last request.
    /// `next` gets the client and its last operation.
    #[track_caller]
    pub(super) fn work(
        &mut self,
        clients: &[usize],
        time: Duration,
        mut next: impl FnMut(usize, Option<&Operation>) -> String,
    ) {
        let end = self.now + time;
        while self.now < end {
            for &client in clients {
                if self.clients[client].pending.is_empty() {
                    let last = self.clients[client].last.map(|it| &self.operations[it]);
                    let request = next(client, last);
                    self.call(client, &request);
                }
            }
            self.run(ms(1));
        }
    }

    /// Waits for all replies, of which none may be an error.
    #[track_caller]
    pub(super) fn expect_no_errors(&mut self, clients: &[usize]) {
        self.await_replies(clients);
        let failed = |it: &&Operation| clients.contains(&it.client) && !it.is_acknowledged();
        let first = self.operations.iter().find(failed);
        assert!(first.is_none(), "{first:?}\n{}", self.report());
    }

    /// The operations with a request that begins with these words.
    pub(super) fn sent<'a>(&'a self, words: &'a str) -> impl Iterator<Item = &'a Operation> {
        let begins = move |it: &&Operation| it.request.starts_with(words);
        self.operations.iter().filter(begins)
    }

    /// The counter has given out every number from 1 on once, and every node reads the last number.
    #[track_caller]
    pub(super) fn expect_exact_count(&mut self, key: &str) -> usize {
        let request = format!("INCR {key}");
        let mut numbers: Vec<usize> = self.sent(&request).filter_map(Operation::number).collect();
        numbers.sort_unstable();
        let wrong = numbers.iter().zip(1..).find(|(got, due)| *got != due);
        assert_eq!(wrong, None, "{}", self.report());
        for node in self.all() {
            let read = self.ask(node, &format!("GET {key}"));
            assert_eq!(read, Reply::of(numbers.len().to_string()), "at n{node}");
        }
        numbers.len()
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
