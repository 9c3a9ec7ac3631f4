//! Further connections to the local store, each for one purpose.

use bytes::BytesMut;
use dynomite_protocol::config::Endpoint;

use crate::engine::Engine;
use crate::now::Now;
use crate::output::{Attempt, Conn, LinkId, Outgoing, Output};

/// What the driver reports about a connection.
#[derive(Debug)]
pub(crate) enum WireEvent {
    Up,
    Bytes(BytesMut),
    Down,
}

/// A connection to the store's socket, beside the link that all clients share.
#[derive(Debug)]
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
            attempt: Attempt(0),
            up: None,
            out: Outgoing::default(),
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
