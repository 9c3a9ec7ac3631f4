//! Further connections to the local store, each for one purpose.

use std::collections::VecDeque;

use bytes::{Buf as _, Bytes, BytesMut};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::limits::MAX_REPLY;
use dynomite_protocol::resp::ReplyParser;

use crate::engine::Engine;
use crate::now::Now;
use crate::output::{Attempt, Conn, LinkId, Outgoing, Output};
use crate::store_value::{StoreValue, value};

/// The driver's report about a connection.
#[derive(Debug)]
pub(crate) enum WireEvent {
    Up,
    Bytes(BytesMut),
    Down,
}

/// A connection to the store's socket, beside the link that all clients share.
#[derive(Debug, Default)]
pub(crate) struct Wire {
    link: LinkId,
    attempt: Attempt,
    /// `None` without a connection, `Some(false)` while it is made.
    pub(crate) up: Option<bool>,
    pub(crate) out: Outgoing,
}

impl Wire {
    pub(crate) fn new(link: LinkId) -> Self {
        Self {
            link,
            ..Self::default()
        }
    }

    /// Whether an event belongs to the present connection.
    pub(crate) fn is(&self, link: LinkId, attempt: Attempt) -> bool {
        self.up.is_some() && (self.link, self.attempt) == (link, attempt)
    }

    pub(crate) fn connect(&mut self, endpoint: &Endpoint, outputs: &mut Vec<Output>) {
        self.disconnect(outputs);
        self.attempt = Attempt(self.attempt.0.wrapping_add(1));
        self.up = Some(false);
        outputs.push(Output::Connect {
            link: self.link,
            attempt: self.attempt,
            endpoint: endpoint.clone(),
        });
    }

    pub(crate) fn disconnect(&mut self, outputs: &mut Vec<Output>) {
        self.out.clear();
        if self.up.take().is_some() {
            let (link, attempt) = (self.link, self.attempt);
            outputs.push(Output::Disconnect { link, attempt });
        }
    }

    pub(crate) fn flush(&mut self, outputs: &mut Vec<Output>) {
        if self.up == Some(true) {
            let to = Conn::Link(self.link, self.attempt);
            let pieces = std::iter::from_fn(|| self.out.pop());
            outputs.extend(pieces.map(|bytes| Output::Send { to, bytes }));
            self.out.unsent = 0;
        }
    }
}

/// A [`Wire`] that belongs to one reader, with its input and its outputs.
#[derive(Debug)]
pub(crate) struct SideConnection {
    endpoint: Endpoint,
    wire: Wire,
    pub(crate) inbox: BytesMut,
    replies: ReplyParser,
    outputs: Vec<Output>,
}

impl SideConnection {
    pub(crate) fn new(link: LinkId, endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            wire: Wire::new(link),
            inbox: BytesMut::new(),
            replies: ReplyParser::default(),
            outputs: Vec::new(),
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.wire.up.is_some()
    }

    pub(crate) fn open(&mut self) {
        self.wire.connect(&self.endpoint, &mut self.outputs);
    }

    pub(crate) fn close(&mut self) {
        self.wire.disconnect(&mut self.outputs);
        (self.inbox, self.replies) = Default::default();
    }

    pub(crate) fn send(&mut self, request: &Bytes) {
        self.wire.out.push(request);
    }

    pub(crate) fn flush(&mut self, outputs: &mut VecDeque<Output>) {
        self.wire.flush(&mut self.outputs);
        outputs.extend(self.outputs.drain(..));
    }

    /// Returns false for an event of an earlier connection.
    pub(crate) fn handle(&mut self, attempt: Attempt, event: WireEvent) -> bool {
        if !self.wire.is(self.wire.link, attempt) {
            return false;
        }
        match event {
            WireEvent::Up => self.wire.up = Some(true),
            WireEvent::Down => self.close(),
            WireEvent::Bytes(bytes) => self.inbox.extend_from_slice(&bytes),
        }
        true
    }

    /// The next reply in RESP2. Invalid bytes close the connection.
    pub(crate) fn next_reply(&mut self) -> Option<Bytes> {
        let parsed = self.replies.parse(&mut self.inbox, MAX_REPLY);
        parsed.inspect_err(|_| self.close()).ok()?
    }

    pub(crate) fn next_value(&mut self) -> Option<StoreValue> {
        let mut rest = &self.inbox[..];
        let value = value(&mut rest)?;
        self.inbox.advance(self.inbox.len() - rest.len());
        Some(value)
    }
}

impl Engine {
    /// An event on a link for which [`LinkId::is_wire`] holds. Returns whether it is still wanted.
    pub(crate) fn handle_wire(
        &mut self,
        now: Now,
        id: LinkId,
        attempt: Attempt,
        event: WireEvent,
    ) -> bool {
        if id.belongs_to_order() {
            return self.handle_order_wire(now, id, attempt, event);
        }
        let is_wanted = if id >= LinkId::FIRST_ORDER_WATCH {
            self.handle_order_wire(now, id, attempt, event)
        } else if id == LinkId::SENSOR {
            self.handle_sensor(now, attempt, event)
        } else if id == LinkId::LISTENER {
            self.handle_listener(attempt, event)
        } else if id == LinkId::REPORTER {
            self.handle_reporter(attempt, event)
        } else if id == LinkId::URGENT {
            self.handle_busy_store(now, attempt, event)
        } else {
            self.link_mut(LinkId::STORE).is_some_and(|link| {
                let pipe = link.pipe.as_mut();
                pipe.is_some_and(|pipe| pipe.handle(id, attempt, event, &mut link.out))
            })
        };
        self.flush_store_pipe();
        self.settle(now);
        is_wanted
    }

    /// Sends what the pipe of the store's link has written on its own.
    pub(crate) fn flush_store_pipe(&mut self) {
        let Some(Some(link)) = self.links.first_mut() else {
            return;
        };
        if let Some(pipe) = link.pipe.as_mut() {
            self.outputs.extend(pipe.outputs().drain(..));
        }
        if link.out.unsent > 0 {
            let attempt = link.attempt;
            self.list(Conn::Link(LinkId::STORE, attempt));
        }
    }
}
