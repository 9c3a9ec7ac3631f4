//! Passes the changed keys of the own store to every engine that has tracking clients.
//!
//! The store broadcasts them (`CLIENT TRACKING ON BCAST`), so it keeps no table of keys.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes, BytesMut};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::resp::Request;

use crate::engine::Engine;
use crate::limits::{MAX_PEER_MESSAGE_BYTES, MAX_REPORT_BYTES};
use crate::notice::{Asker, Notice};
use crate::output::{Attempt, LinkId, Output};
use crate::session::Session;
use crate::store_value::{Value, value};
use crate::wire::{Wire, WireEvent};

const OPENING: [&[&str]; 2] = [&["HELLO", "3"], &["CLIENT", "TRACKING", "ON", "BCAST"]];

#[derive(Debug)]
pub(crate) struct Reporter {
    endpoint: Endpoint,
    wire: Wire,
    inbox: BytesMut,
    /// Answers to [`OPENING`] that the store owes.
    owed: usize,
    /// The engines that want reports, each with what it was last told: whether it gets all changes.
    askers: BTreeMap<Asker, bool>,
    outputs: Vec<Output>,
}

impl Reporter {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            wire: Wire::new(LinkId::REPORTER),
            inbox: BytesMut::new(),
            owed: 0,
            askers: BTreeMap::new(),
            outputs: Vec::new(),
        }
    }

    fn open(&mut self) {
        self.wire.connect(&self.endpoint, &mut self.outputs);
        self.owed = OPENING.len();
        for words in OPENING {
            self.wire.out.push(Request::from_args(words).raw());
        }
    }

    fn close(&mut self) {
        self.wire.disconnect(&mut self.outputs);
        self.inbox = BytesMut::new();
    }

    /// The next list of changed keys; an empty list means all keys.
    fn next_changes(&mut self) -> Option<Vec<Bytes>> {
        loop {
            let mut rest = &self.inbox[..];
            let value = value(&mut rest)?;
            self.inbox.advance(self.inbox.len() - rest.len());
            match value {
                Value::Push(mut parts) => {
                    let Some(Value::List(keys)) = parts.pop() else {
                        return Some(Vec::new());
                    };
                    let text = |key| match key {
                        Value::Text(key) => Some(key),
                        _ => None,
                    };
                    return Some(keys.into_iter().filter_map(text).collect());
                }
                Value::Error(_) => self.close(),
                _ => self.owed = self.owed.saturating_sub(1),
            }
        }
    }
}

impl Engine {
    pub(crate) fn take_track(&mut self, asker: Asker, wants: bool) {
        let had = self.reporter.askers.remove(&asker).is_some();
        self.reporter.askers.extend(wants.then_some((asker, false)));
        if had || wants {
            self.connect_reporter();
        }
    }

    /// Keeps the connection to the store open while an engine wants reports.
    pub(super) fn connect_reporter(&mut self) {
        if self.reporter.askers.is_empty() {
            self.reporter.close();
        } else if self.reporter.wire.up.is_none() {
            self.reporter.open();
        }
        self.tell_reporting();
    }

    /// Tells engines when their reports begin and end. A peer that does not read gets no reports.
    fn tell_reporting(&mut self) {
        let reporter = &mut self.reporter;
        reporter.wire.flush(&mut reporter.outputs);
        self.outputs.extend(reporter.outputs.drain(..));
        let is_open = reporter.wire.up.is_some() && reporter.owed == 0;
        let mut news = Vec::new();
        for (asker, told) in &mut reporter.askers {
            let session = asker.and_then(|id| self.sessions.get(id));
            let reports = is_open && session.map_or(0, Session::unread) <= MAX_PEER_MESSAGE_BYTES;
            if std::mem::replace(told, reports) != reports {
                news.push((*asker, reports));
            }
        }
        for (asker, reports) in news {
            self.notify_back(asker, Notice::Reporting(reports));
        }
    }

    /// Returns whether the connection of the event is still wanted.
    pub(crate) fn handle_reporter(&mut self, attempt: Attempt, event: WireEvent) -> bool {
        if !self.reporter.wire.is(LinkId::REPORTER, attempt) {
            return false;
        }
        match event {
            WireEvent::Up => self.reporter.wire.up = Some(true),
            WireEvent::Down => self.reporter.close(),
            WireEvent::Bytes(bytes) => self.reporter.inbox.extend_from_slice(&bytes),
        }
        while let Some(keys) = self.reporter.next_changes() {
            let askers = self.reporter.askers.iter().filter(|(_, told)| **told);
            for asker in askers.map(|(asker, _)| *asker).collect::<Vec<_>>() {
                self.notify_back(asker, Notice::Changed(keys.clone()));
            }
        }
        if self.reporter.inbox.len() > MAX_REPORT_BYTES {
            self.reporter.close();
        }
        self.tell_reporting();
        true
    }
}
