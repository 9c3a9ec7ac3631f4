//! The engine as a subscriber of its own store, for messages of scripts and for keyspace events.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::limits::MAX_REPLY;
use dynomite_protocol::resp::{ReplyParser, Request, reply};

use super::{Publication, Topic, TopicKind};
use crate::limits::MAX_LINK_IN_FLIGHT;
use crate::notice::Asker;
use crate::output::{Attempt, LinkId, Output};
use crate::wire::{Wire, WireEvent};

#[derive(Debug)]
pub(super) struct Listener {
    endpoint: Endpoint,
    wire: Wire,
    inbox: BytesMut,
    replies: ReplyParser,
    /// Commands and their answers on this connection.
    sent: u64,
    answered: u64,
    /// Engines that want to know when so many commands are answered, each with its number.
    syncs: VecDeque<(u64, Asker, u64)>,
    pub(super) outputs: Vec<Output>,
}

fn publication(answer: &Bytes) -> Option<Publication> {
    let parts = reply::elements(answer)?;
    let parts: Vec<Bytes> = parts.iter().map(reply::string).collect::<Option<_>>()?;
    let [word, name, .., payload] = &parts[..] else {
        return None;
    };
    let kind = TopicKind::ALL
        .into_iter()
        .find(|it| it.word("message") == *word)?;
    Some(Publication {
        topic: Topic {
            kind,
            name: name.clone(),
        },
        channel: parts[parts.len() - 2].clone(),
        payload: payload.clone(),
    })
}

impl Listener {
    pub(super) fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            wire: Wire::new(LinkId::LISTENER),
            inbox: BytesMut::new(),
            replies: ReplyParser::default(),
            sent: 0,
            answered: 0,
            syncs: VecDeque::new(),
            outputs: Vec::new(),
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.wire.up.is_some()
    }

    pub(super) fn open<'a>(&mut self, topics: impl Iterator<Item = &'a Topic>) {
        self.wire.connect(&self.endpoint, &mut self.outputs);
        topics.for_each(|topic| self.send("subscribe", topic));
    }

    fn close(&mut self) {
        self.wire.disconnect(&mut self.outputs);
        (self.inbox, self.replies) = Default::default();
        self.answered = self.sent;
    }

    /// Sends `subscribe` or `unsubscribe`. Without a connection, `open` makes up for it.
    pub(super) fn send(&mut self, verb: &str, topic: &Topic) {
        if self.is_open() {
            let request = Request::from_args(&[&topic.kind.word(verb), &topic.name]);
            self.wire.out.push(request.raw());
            self.sent += 1;
        }
    }

    pub(super) fn sync(&mut self, asker: Asker, number: u64) {
        self.syncs.push_back((self.sent, asker, number));
        if self.syncs.len() > MAX_LINK_IN_FLIGHT {
            self.close();
        }
    }

    /// The next sync whose earlier commands the store has executed, or never will.
    pub(super) fn pop_synced(&mut self) -> Option<(Asker, u64)> {
        let done = self.syncs.pop_front_if(|(sent, ..)| *sent <= self.answered);
        done.map(|(_, asker, number)| (asker, number))
    }

    pub(super) fn flush(&mut self) {
        self.wire.flush(&mut self.outputs);
    }

    /// Returns `None` for an event of an earlier connection.
    pub(super) fn handle(
        &mut self,
        attempt: Attempt,
        event: WireEvent,
    ) -> Option<Vec<Publication>> {
        if !self.wire.is(LinkId::LISTENER, attempt) {
            return None;
        }
        match event {
            WireEvent::Up => self.wire.up = Some(true),
            WireEvent::Down => self.close(),
            WireEvent::Bytes(bytes) => self.inbox.extend_from_slice(&bytes),
        }
        let mut heard = Vec::new();
        while let Some(parsed) = self.replies.parse(&mut self.inbox, MAX_REPLY).transpose() {
            // `ERR` is a command that this store lacks. Other errors pass, so the next tick retries.
            let is_passing =
                |answer: &Bytes| reply::is_error(answer) && !answer.starts_with(b"-ERR");
            match parsed.ok().filter(|answer| !is_passing(answer)) {
                None => self.close(),
                Some(answer) => match publication(&answer) {
                    Some(publication) => heard.push(publication),
                    None => self.answered += 1,
                },
            }
        }
        if self.inbox.is_empty() {
            self.inbox = BytesMut::new();
        }
        Some(heard)
    }
}
