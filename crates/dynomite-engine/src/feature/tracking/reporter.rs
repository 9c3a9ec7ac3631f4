//! Sends the changed keys of the local store to every engine that has tracking clients.
//!
//! The store reports all changes (`CLIENT TRACKING ON BCAST`), so it needs no table of tracked
//! keys.

use std::collections::BTreeMap;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::order::is_engine_key;
use dynomite_protocol::resp::Request;

use super::Tracker;
use crate::feature::context::{Context, Correspondent as _};
use crate::interface::{Attempt, LinkId};
use crate::limits::{MAX_PEER_MESSAGE_BYTES, MAX_REPORT_BYTES};
use crate::link::{Asker, Notice};
use crate::session::Session;
use crate::store::{SideConnection, SideEvent, StoreValue};

const OPENING: [&[&str]; 2] = [&["HELLO", "3"], &["CLIENT", "TRACKING", "ON", "BCAST"]];

#[derive(Debug)]
pub(crate) struct Reporter {
    store: SideConnection,
    /// How many of the connection's setup commands ([`OPENING`]) the store has not answered yet.
    owed: usize,
    /// The nodes that have asked for this store's changed keys. The value is whether that node was
    /// last told that it is getting all changes.
    askers: BTreeMap<Asker, bool>,
}

impl Reporter {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        Self {
            store: SideConnection::new(LinkId::REPORTER, endpoint),
            owed: 0,
            askers: BTreeMap::new(),
        }
    }

    /// The nodes that have tracking clients, and so want this store's changed keys.
    pub(super) fn askers(&self) -> Vec<Asker> {
        self.askers.keys().copied().collect()
    }

    fn open(&mut self) {
        self.store.open();
        self.owed = OPENING.len();
        for words in OPENING {
            self.store.send(Request::from_args(words).raw());
        }
    }

    /// The next list of changed keys; an empty list means all keys.
    fn next_changes(&mut self) -> Option<Vec<Bytes>> {
        loop {
            match self.store.next_value()? {
                StoreValue::Push(mut parts) => {
                    let Some(StoreValue::List(keys)) = parts.pop() else {
                        return Some(Vec::new());
                    };
                    let text = |key| match key {
                        StoreValue::Text(key) => Some(key),
                        _ => None,
                    };
                    // A store reports the keys of all its databases, so filter out the engine's
                    // internal keys.
                    let keys: Vec<Bytes> = keys
                        .into_iter()
                        .filter_map(text)
                        .filter(|key| !is_engine_key(key))
                        .collect();
                    if !keys.is_empty() {
                        return Some(keys);
                    }
                }
                StoreValue::Error(_) => self.store.close(),
                _ => self.owed = self.owed.saturating_sub(1),
            }
        }
    }
}

impl Tracker {
    pub(super) fn take_track(&mut self, cx: &mut Context<'_>, asker: Asker, wants: bool) {
        let had = self.reporter.askers.remove(&asker).is_some();
        self.reporter.askers.extend(wants.then_some((asker, false)));
        if had || wants {
            self.connect_reporter(cx);
        }
    }

    /// Opens or closes the store connection that reports changed keys. It stays open while any node
    /// wants these reports.
    pub(super) fn connect_reporter(&mut self, cx: &mut Context<'_>) {
        if self.reporter.askers.is_empty() {
            self.reporter.store.close();
        } else if !self.reporter.store.is_open() {
            self.reporter.open();
        }
        self.tell_reporting(cx);
    }

    /// Tells each interested node when the reports of changed keys start or stop. They stop for a
    /// peer that has too many unread bytes.
    fn tell_reporting(&mut self, cx: &mut Context<'_>) {
        let reporter = &mut self.reporter;
        cx.links.flush(&mut reporter.store);
        let is_open = reporter.store.is_open() && reporter.owed == 0;
        let mut news = Vec::new();
        for (asker, gets_reports) in &mut reporter.askers {
            let session = asker.and_then(|id| cx.sessions.get(id));
            let reports = is_open && session.map_or(0, Session::unread) <= MAX_PEER_MESSAGE_BYTES;
            if std::mem::replace(gets_reports, reports) != reports {
                news.push((*asker, reports));
            }
        }
        for (asker, reports) in news {
            self.notify_back(cx, asker, Notice::Reporting(reports));
        }
    }

    /// Handles an event on the store connection that reports changed keys, and forwards those keys
    /// to the interested nodes. Returns whether that connection is still wanted.
    pub(crate) fn handle_reporter(
        &mut self,
        cx: &mut Context<'_>,
        attempt: Attempt,
        event: SideEvent,
    ) -> bool {
        if !self.reporter.store.handle(attempt, event) {
            return false;
        }
        while let Some(keys) = self.reporter.next_changes() {
            let askers = self
                .reporter
                .askers
                .iter()
                .filter(|(_, gets_reports)| **gets_reports);
            for asker in askers.map(|(asker, _)| *asker).collect::<Vec<_>>() {
                self.notify_back(cx, asker, Notice::Changed(keys.clone()));
            }
        }
        if self.reporter.store.unparsed_bytes() > MAX_REPORT_BYTES {
            self.reporter.store.close();
        }
        self.tell_reporting(cx);
        true
    }
}
