//! Manages extra connections to the local store, each for one purpose. This module also parses
//! RESP3, for the connections on which a store reports changed keys.
//!
//! Two `ECHO` commands (see [`pairing`](super::pairing)) end each batch of requests. If the store
//! omits any one answer, even that of the first `ECHO`, the answer to the second `ECHO` arrives too
//! early. So these connections detect a lost answer without a timeout.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::limits::MAX_REPLY;
use dynomite_protocol::resp::ReplyParser;

use super::out_of_step::OutOfStep;
use super::pairing::Pairing;
use crate::buffer::{Outgoing, inbox};
use crate::interface::{Attempt, Conn, LinkId, Output};

/// A parsed RESP3 value, with only the types that the engine needs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StoreValue {
    Text(Bytes),
    Number(usize),
    Error(Bytes),
    List(Vec<StoreValue>),
    Push(Vec<StoreValue>),
    Other,
}

/// Takes a value from the front of `rest`; `None` if it is not complete.
fn value(rest: &mut &[u8]) -> Option<StoreValue> {
    let end = rest.iter().position(|&byte| byte == b'\n')?;
    let (line, after) = rest.split_at(end + 1);
    let (kind, text) = (line[0], line[1..].trim_ascii_end());
    let number = String::from_utf8_lossy(text).parse::<usize>().ok();
    *rest = after;
    let mut values = |count: usize| (0..count).map(|_| value(rest)).collect::<Option<Vec<_>>>();
    Some(match (kind, number) {
        (b':', Some(number)) => StoreValue::Number(number),
        (b'-', _) => StoreValue::Error(Bytes::copy_from_slice(text)),
        (b'*' | b'~', Some(count)) => StoreValue::List(values(count)?),
        (b'%', Some(count)) => StoreValue::List(values(count.saturating_mul(2))?),
        (b'>', Some(count)) => StoreValue::Push(values(count)?),
        (b'$' | b'=', Some(length)) => {
            let (text, after) = rest.split_at_checked(length.saturating_add(2))?;
            *rest = after;
            StoreValue::Text(Bytes::copy_from_slice(&text[..length]))
        }
        _ => StoreValue::Other,
    })
}

/// An event that the IO loop reports for a connection to the store.
#[derive(Debug)]
pub(crate) enum SideEvent {
    Up,
    Bytes(BytesMut),
    Down,
}

/// An extra connection to the store's socket, in addition to the connection that all clients share.
#[derive(Debug, Default)]
pub(crate) struct SideLink {
    id: LinkId,
    attempt: Attempt,
    /// `None` without a connection, `Some(false)` while connecting, and `Some(true)` once
    /// connected.
    pub(super) up: Option<bool>,
    pub(super) out: Outgoing,
}

impl SideLink {
    pub(crate) fn new(id: LinkId) -> Self {
        Self {
            id,
            ..Self::default()
        }
    }

    /// Whether an event belongs to the current connection.
    pub(crate) fn is(&self, link: LinkId, attempt: Attempt) -> bool {
        self.up.is_some() && (self.id, self.attempt) == (link, attempt)
    }

    pub(crate) fn connect(&mut self, endpoint: &Endpoint, outputs: &mut Vec<Output>) {
        self.disconnect(outputs);
        self.attempt = Attempt(self.attempt.0.wrapping_add(1));
        self.up = Some(false);
        outputs.push(Output::Connect {
            link: self.id,
            attempt: self.attempt,
            endpoint: endpoint.clone(),
        });
    }

    pub(crate) fn disconnect(&mut self, outputs: &mut Vec<Output>) {
        self.out.clear();
        if self.up.take().is_some() {
            let (link, attempt) = (self.id, self.attempt);
            outputs.push(Output::Disconnect { link, attempt });
        }
    }

    pub(crate) fn flush(&mut self, outputs: &mut Vec<Output>) {
        if self.up == Some(true) {
            let to = Conn::Link(self.id, self.attempt);
            let pieces = std::iter::from_fn(|| self.out.pop());
            outputs.extend(pieces.map(|bytes| Output::Send { to, bytes }));
            self.out.sent(self.out.unsent());
        }
    }
}

/// An extra connection to the store that serves one purpose. It adds an input buffer and pending
/// outputs to a [`SideLink`].
#[derive(Debug)]
pub(crate) struct SideConnection {
    endpoint: Endpoint,
    link: SideLink,
    inbox: BytesMut,
    pairing: Pairing,
    /// Replies that the caller has not taken yet. The newest ones may still wait for the `ECHO`
    /// which confirms that no reply before it is missing.
    held: VecDeque<Bytes>,
    /// How many out-of-sync connections [`take_faults`](Self::take_faults) has already reported.
    reported: u64,
    messages: ReplyParser,
    outputs: Vec<Output>,
}

impl SideConnection {
    pub(crate) fn new(link: LinkId, endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            link: SideLink::new(link),
            inbox: BytesMut::new(),
            pairing: Pairing::default(),
            held: VecDeque::new(),
            reported: 0,
            messages: ReplyParser::default(),
            outputs: Vec::new(),
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.link.up.is_some()
    }

    pub(crate) fn open(&mut self) {
        self.close();
        self.link.connect(&self.endpoint, &mut self.outputs);
    }

    pub(crate) fn close(&mut self) {
        self.link.disconnect(&mut self.outputs);
        self.pairing.reset();
        (self.inbox, self.held, self.messages) = Default::default();
    }

    /// Closes the connection, because the caller has found that the answers do not match the
    /// requests.
    pub(crate) fn close_for(&mut self, fault: OutOfStep) {
        self.pairing.record(fault);
        self.close();
    }

    /// How many connections were closed since the last call because their answers were out of sync.
    pub(crate) fn take_faults(&mut self) -> u64 {
        let faults = self.pairing.faults();
        faults - std::mem::replace(&mut self.reported, faults)
    }

    /// Sends one command.
    pub(crate) fn send(&mut self, request: &Bytes) {
        self.pairing.expect(1);
        self.link.out.push(request);
    }

    /// Sends a command on a subscribed connection. Such a connection may not send `ECHO`, so the
    /// caller must check the answers itself.
    pub(crate) fn send_unpaired(&mut self, request: &Bytes) {
        self.link.out.push(request);
    }

    pub(crate) fn flush(&mut self, outputs: &mut VecDeque<Output>) {
        if self.link.up == Some(true) && self.pairing.has_unmarked() {
            self.pairing.push_echo(&mut self.link.out);
            self.pairing.push_echo(&mut self.link.out);
        }
        self.link.flush(&mut self.outputs);
        outputs.extend(self.outputs.drain(..));
    }

    /// Handles an event from the IO loop. Returns false if the event belongs to an earlier
    /// connection.
    pub(crate) fn handle(&mut self, attempt: Attempt, event: SideEvent) -> bool {
        if !self.link.is(self.link.id, attempt) {
            return false;
        }
        match event {
            SideEvent::Up => self.link.up = Some(true),
            SideEvent::Down => self.close(),
            SideEvent::Bytes(bytes) => self.inbox.extend_from_slice(&bytes),
        }
        true
    }

    pub(crate) fn unparsed_bytes(&self) -> usize {
        self.inbox.len()
    }

    /// Frees the buffer of an idle connection.
    pub(crate) fn shrink(&mut self) {
        inbox::release_if_empty(&mut self.inbox);
    }

    /// The next RESP2 reply, once a later `ECHO` has confirmed that no reply is missing. Closes the
    /// connection if the replies do not match the requests.
    pub(crate) fn next_reply(&mut self) -> Option<Bytes> {
        while self.held.len() as u64 <= self.pairing.unconfirmed() {
            let read = self.pairing.read(&mut self.inbox);
            match read.inspect_err(|_| self.close()).ok()? {
                Some(reply) => self.held.push_back(reply),
                None if self.held.len() as u64 > self.pairing.unconfirmed() => {}
                None => return None,
            }
        }
        self.held.pop_front()
    }

    /// The next pub/sub message on a subscribed connection. Invalid bytes close the connection.
    pub(crate) fn next_message(&mut self) -> Option<Bytes> {
        let parsed = self.messages.parse(&mut self.inbox, MAX_REPLY);
        parsed
            .inspect_err(|_| self.close_for(OutOfStep::Unreadable))
            .ok()?
    }

    /// The next RESP3 reply or push message. This does not wait for an `ECHO` to confirm that no
    /// reply is missing, because the value goes to no client.
    pub(crate) fn next_value(&mut self) -> Option<StoreValue> {
        loop {
            let mut rest = &self.inbox[..];
            let value = value(&mut rest)?;
            let frame = self.inbox.split_to(self.inbox.len() - rest.len());
            if matches!(value, StoreValue::Push(_)) {
                return Some(value);
            }
            let is_reply = self.pairing.take(&frame);
            if is_reply.inspect_err(|_| self.close()).ok()? {
                return Some(value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::resp::write;

    use super::*;
    use crate::store::commands;

    #[test]
    fn a_dropped_or_doubled_reply_reaches_no_other_request() {
        let own = ["a", "b"].map(|it| write::bulk_reply(it.as_bytes()));
        for (place, copies) in (0..3).flat_map(|it| [(it, 0), (it, 1), (it, 2)]) {
            let mut store = SideConnection::new(LinkId::MOVER, Endpoint::default());
            let mut outputs = VecDeque::new();
            store.open();
            store.handle(Attempt(1), SideEvent::Up);
            for key in ["a", "b"] {
                store.send(&write::strings_reply(["DUMP", key]));
            }
            store.flush(&mut outputs);
            let Some(Output::Send { bytes, .. }) = outputs.pop_back() else {
                panic!("nothing was sent");
            };
            let mut passed = Vec::new();
            for (index, request) in commands(&bytes).enumerate() {
                let reply = write::bulk_reply(request.arg(1));
                let reply = reply.repeat(if index == place { copies } else { 1 });
                store.handle(Attempt(1), SideEvent::Bytes(reply[..].into()));
                passed.extend(std::iter::from_fn(|| store.next_reply()));
            }
            assert!(own.starts_with(&passed), "{copies} of {place}: {passed:?}");
            assert_eq!(store.is_open(), copies == 1, "{copies} of {place}");
            assert_eq!(store.take_faults(), u64::from(copies != 1));
            assert!(copies != 1 || passed == own);
        }
    }
}
