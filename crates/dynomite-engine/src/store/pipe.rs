//! Sends requests over the connection to the store that all clients share, and unpacks
//! [blocks](super::block), which wrap a transaction or a `WATCH`. Each request gets exactly one
//! answer, in order.
//!
//! A store keeps `WATCH` state per connection, so each client's watch needs a connection of its
//! own. Its `WATCH` and `EXEC` take a *detour* over that connection, while the shared connection is
//! idle:
//!
//! ```text
//!   shared connection   request 1 ── answer 1                      PING, request 3 ── answers 2, 3
//!   watch's connection                        MULTI ... EXEC ── answer 2
//! ```
//!
//! So the store executes all requests in the order in which they were pushed. The answer of a detour
//! replaces the answer to the `PING`.
//!
//! Some answers may contain stray line breaks, so a marker for their end (a [fence](super::fence))
//! follows their requests. An `ECHO` (see [`pairing`](super::pairing)) precedes each such request,
//! so that no earlier answer is mistaken for a part of its answer. Ordinary requests get an `ECHO`
//! only once per tick, because one after every batch would slow them down.

use std::borrow::Cow;
use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::{Request, reply, write};
use dynomite_protocol::store::StoreKind;

use super::block::{Block, BlockContent, Verb, is_block, outcome};
use super::fence::{Fence, needs_fence};
use super::out_of_step::OutOfStep;
use super::pairing::Pairing;
use super::protocol::Protocol;
use super::selection::{Selection, select};
use super::side_connection::SideEvent;
use super::watches::WatchConnections;
use super::{StoreProfile, commands};
use crate::buffer::Outgoing;
use crate::command::{is_named, split_database};
use crate::interface::{Attempt, LinkId, Output};

pub(super) const MULTI: Bytes = Bytes::from_static(b"*1\r\n$5\r\nMULTI\r\n");

pub(super) const EXEC: Bytes = Bytes::from_static(b"*1\r\n$4\r\nEXEC\r\n");

const PING: Bytes = Bytes::from_static(b"*1\r\n$4\r\nPING\r\n");

const INVALID: &str = "ERR Dynomite: the transaction has a command that the owner of its keys \
    refuses: give all engines the same release";

/// These commands work in any database, and are interleaved with all other requests. They need no
/// `SELECT`.
const IN_ANY_DATABASE: &[&str] = &["ping", "publish", "info", "role"];

/// Splits a request into its database and the request without the database prefix.
#[inline]
fn unpacked(payload: &Bytes) -> (Database, Cow<'_, Bytes>) {
    match split_database(payload) {
        (Database::ZERO, _) => (Database::ZERO, Cow::Borrowed(payload)),
        (database, request) => (database, Cow::Owned(payload.slice_ref(request))),
    }
}

/// Rewrites clients' requests for a kind of store that cannot execute all of them unchanged.
#[derive(Debug, Clone, Copy)]
pub(super) struct Adapter {
    /// Returns the request to send instead, if any. The replacement must produce the answer that
    /// the client expects.
    pub(super) rewrite: fn(&[u8]) -> Option<Request>,
    /// Like `rewrite`, but only for a request in a transaction. `rewrite` then gets the result.
    pub(super) rewrite_queued: fn(&Request) -> Option<Request>,
    /// Whether the answer to a request other than a script may contain stray line breaks, and so
    /// needs a marker for its end (a fence).
    pub(super) needs_fence: fn(&[u8]) -> bool,
}

impl Adapter {
    /// The request to send to the store, and whether a marker for the end of its answer (a fence)
    /// must follow it.
    fn adapt(self, payload: &Bytes) -> (Cow<'_, Bytes>, bool) {
        let payload = (self.rewrite)(payload)
            .map_or(Cow::Borrowed(payload), |it| Cow::Owned(it.raw().clone()));
        let is_fenced = needs_fence(&payload) || (self.needs_fence)(&payload);
        (payload, is_fenced)
    }

    fn adapt_block(self, block: &mut Block, content: &mut BlockContent) {
        let mut requests = BytesMut::with_capacity(block.requests.len());
        for request in commands(&block.requests) {
            let request = (self.rewrite_queued)(&request).unwrap_or(request);
            let (payload, is_fenced) = self.adapt(request.raw());
            requests.extend_from_slice(&payload);
            content.needs_fence |= is_fenced;
        }
        block.requests = requests.freeze();
    }
}

/// Consecutive answers on the shared store connection that are not passed on unchanged. They belong
/// to a transaction, or to a placeholder `PING`.
#[derive(Debug)]
struct Exception {
    /// The numbers of the first and the last answer.
    first: u64,
    last: u64,
    /// The answer to pass on in their place; `None` for the answers of a transaction.
    substitute: Option<Bytes>,
    error: Option<Bytes>,
}

impl Exception {
    /// Whether `answer` is plausible at this position: as the answer to the placeholder `PING`, or
    /// to a part of a transaction.
    fn admits(&self, number: u64, answer: &[u8]) -> bool {
        let line = answer.split(|byte| *byte == b'\r').next();
        match line.unwrap_or_default() {
            [b'-', ..] => true,
            line if self.substitute.is_some() => line == b"+PONG",
            // Accept anything after an error: the store may then execute the commands at once
            // instead of queueing them, or send stray lines.
            _ if self.error.is_some() => true,
            line if number == self.first => line == b"+OK",
            line if number < self.last => line == b"+QUEUED",
            line => line == format!("*{}", self.last - self.first - 1).as_bytes(),
        }
    }
}

/// How a request is sent.
#[derive(Debug, Clone, Copy)]
enum Sending {
    Alone {
        is_fenced: bool,
        is_read: bool,
        takes_resp3: bool,
    },
    Transaction {
        commands: u64,
    },
    Echo,
}

impl Sending {
    const PLAIN: Self = Self::Alone {
        is_fenced: false,
        is_read: false,
        takes_resp3: false,
    };

    fn needs_database(self, payload: &[u8]) -> bool {
        match self {
            Self::Alone { .. } => !is_named(payload, IN_ANY_DATABASE),
            Self::Transaction { .. } => true,
            Self::Echo => false,
        }
    }
}

#[derive(Debug)]
enum Detour {
    /// The `WATCH` or the watched transaction waits until all earlier requests on the shared
    /// connection are answered. It then runs on a connection of its own.
    Due(Block, BlockContent),
    Begun,
}

#[derive(Debug, Default)]
pub(crate) struct StorePipe {
    pairing: Pairing,
    exceptions: VecDeque<Exception>,
    selection: Selection,
    protocol: Protocol,
    detour: Option<Detour>,
    /// Requests that wait for a `SELECT` to succeed, or for a `WATCH` or a transaction to finish on
    /// its own connection.
    waiting: VecDeque<(Database, Bytes, Sending)>,
    waiting_bytes: usize,
    watches: WatchConnections,
    adapter: Option<Adapter>,
}

impl StorePipe {
    /// Creates the state of the shared store connection. The separate connections for clients'
    /// `WATCH`es get ids from `first_link` on.
    pub(crate) fn new(endpoint: Endpoint, first_link: LinkId, fence: Fence) -> Self {
        Self {
            pairing: Pairing::new(fence.clone()),
            watches: WatchConnections::new(endpoint, first_link, fence),
            ..Self::default()
        }
    }

    pub(crate) fn for_kind(self, kind: StoreKind) -> Self {
        Self {
            adapter: StoreProfile::of(kind).adapter,
            ..self
        }
    }

    pub(super) fn set_adapter(&mut self, adapter: Option<Adapter>) {
        self.adapter = adapter;
    }

    /// Called when the shared connection to the store has closed. All `WATCH`es of clients end with
    /// it.
    pub(crate) fn reset(&mut self) {
        self.pairing.reset();
        self.waiting_bytes = 0;
        (self.selection, self.protocol) = Default::default();
        self.detour = None;
        self.exceptions.clear();
        self.waiting.clear();
        self.watches.close_all();
    }

    /// Closes the connections of all watches, when the store stops leading.
    pub(super) fn end_watches(&mut self) {
        if self.detour.is_none() {
            self.watches.close_all();
        }
    }

    /// Whether a client has an open `WATCH`, or a queued request may still open one.
    pub(super) fn has_watches(&self) -> bool {
        let mut waiting = self.waiting.iter();
        self.watches.has_any() || self.detour.is_some() || waiting.any(|it| is_block(&it.1))
    }

    pub(crate) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    pub(crate) fn take_outputs(&mut self) -> impl Iterator<Item = Output> {
        self.watches.outputs.drain(..)
    }

    /// How many connections were closed because their answers were out of sync, including the
    /// connections of watches.
    pub(crate) fn faults(&self) -> u64 {
        self.pairing.faults() + self.watches.faults()
    }

    /// Sends an `ECHO` marker if answers are outstanding. One of them may have been lost, and only
    /// an `ECHO` reveals that.
    pub(crate) fn tick(&mut self, out: &mut Outgoing) {
        if self.pairing.owes_answers() && self.pairing.has_unmarked() {
            self.pairing.push_echo(out);
        }
    }

    /// Sends an `ECHO` marker that checks the answers to all requests so far. The caller gets no
    /// answer for it.
    pub(super) fn push_echo(&mut self, out: &mut Outgoing) {
        self.enqueue(Database::ZERO, &Bytes::new(), Sending::Echo, out);
    }

    pub(crate) fn push(
        &mut self,
        payload: &Bytes,
        is_read: bool,
        takes_resp3: bool,
        out: &mut Outgoing,
    ) {
        let (database, payload) = unpacked(payload);
        let (payload, is_fenced) = match self.adapter {
            Some(adapter) => adapter.adapt(&payload),
            None => (Cow::Borrowed(&*payload), needs_fence(&payload)),
        };
        self.enqueue(
            database,
            &payload,
            Sending::Alone {
                is_fenced,
                is_read,
                takes_resp3,
            },
            out,
        );
    }

    pub(super) fn push_unfenced(&mut self, payload: &Bytes, out: &mut Outgoing) {
        let (database, payload) = unpacked(payload);
        self.enqueue(database, &payload, Sending::PLAIN, out);
    }

    /// Sends `payload`, which contains `commands` commands, between `MULTI` and `EXEC` as one
    /// request. The commands begin and end in database 0.
    pub(super) fn push_transaction(&mut self, payload: &Bytes, commands: u64, out: &mut Outgoing) {
        self.enqueue(
            Database::ZERO,
            payload,
            Sending::Transaction { commands },
            out,
        );
    }

    #[inline]
    fn enqueue(&mut self, database: Database, payload: &Bytes, how: Sending, out: &mut Outgoing) {
        if self.detour.is_none()
            && !self.selection.is_pending()
            && !self.selection.needs_select(database)
        {
            return self.send(payload, how, out);
        }
        self.waiting_bytes += payload.len();
        self.waiting.push_back((database, payload.clone(), how));
        self.push_waiting(out);
    }

    fn send(&mut self, payload: &Bytes, how: Sending, out: &mut Outgoing) {
        match how {
            Sending::Alone { takes_resp3, .. } if is_block(payload) => {
                self.push_block(payload, takes_resp3, out);
            }
            Sending::Alone {
                is_fenced,
                takes_resp3,
                ..
            } => {
                self.protocol.switch(takes_resp3, &mut self.pairing, out);
                if is_fenced {
                    self.pairing.push_echo(out);
                }
                self.pairing.expect(1);
                out.share(payload);
                if is_fenced {
                    self.pairing.push_fence(out);
                }
            }
            Sending::Transaction { commands } => {
                self.protocol.switch(false, &mut self.pairing, out);
                self.send_transaction(payload, commands, out);
            }
            Sending::Echo => self.pairing.push_echo(out),
        }
    }

    fn send_transaction(&mut self, payload: &Bytes, commands: u64, out: &mut Outgoing) {
        for bytes in [&MULTI, payload, &EXEC] {
            out.push(bytes);
        }
        self.expect(commands + 2, None);
    }

    fn push_block(&mut self, payload: &Bytes, takes_resp3: bool, out: &mut Outgoing) {
        let Some((mut block, mut content)) = Block::read(payload) else {
            return self.substitute(write::error_reply(INVALID), out);
        };
        if let Some(adapter) = self.adapter.filter(|_| block.verb == Verb::Exec) {
            adapter.adapt_block(&mut block, &mut content);
        }
        if block.verb == Verb::Exec && block.watch.is_empty() {
            // Switch the protocol before `MULTI`. A `HELLO` inside the transaction would be lost if
            // the store discards the transaction.
            self.protocol.switch(takes_resp3, &mut self.pairing, out);
            if content.needs_fence {
                self.pairing.push_echo(out);
            }
            self.send_transaction(&block.requests, content.requests, out);
            if content.needs_fence {
                self.pairing.push_fence(out);
            }
        } else if block.verb == Verb::Unwatch {
            self.watches.end(&block.watch);
            self.substitute(write::OK, out);
        } else {
            content.takes_resp3 = takes_resp3;
            self.detour = Some(Detour::Due(block, content));
            self.begin_detour(out);
        }
    }

    fn expect(&mut self, answers: u64, substitute: Option<Bytes>) {
        self.exceptions.push_back(Exception {
            first: self.pairing.sent() + 1,
            last: self.pairing.sent() + answers,
            substitute,
            error: None,
        });
        self.pairing.expect(answers);
    }

    /// Gives a request this answer without executing it. A `PING` keeps its position among the
    /// other answers.
    fn substitute(&mut self, answer: Bytes, out: &mut Outgoing) {
        out.push(&PING);
        self.expect(1, Some(answer));
    }

    fn begin_detour(&mut self, out: &mut Outgoing) {
        let is_idle = !self.pairing.owes_answers();
        let is_due = |detour: &mut Detour| is_idle && matches!(detour, Detour::Due(..));
        let Some(Detour::Due(block, content)) = self.detour.take_if(is_due) else {
            return;
        };
        match self
            .watches
            .begin(block, content, self.selection.database())
        {
            Some(answer) => self.substitute(answer, out),
            None => self.detour = Some(Detour::Begun),
        }
    }

    fn push_waiting(&mut self, out: &mut Outgoing) {
        while self.detour.is_none()
            && let Some((database, payload, how)) = self.waiting.pop_front()
        {
            let needs_database = how.needs_database(&payload);
            if needs_database && self.selection.needs_select(database) {
                self.send(&select(database), Sending::PLAIN, out);
                self.selection.note_select(self.pairing.sent(), database);
            }
            let is_early = needs_database && self.selection.is_pending();
            if is_early
                && (!matches!(how, Sending::Alone { is_read: true, .. }) || is_block(&payload))
            {
                return self.waiting.push_front((database, payload, how));
            }
            self.waiting_bytes -= payload.len();
            self.send(&payload, how, out);
            if is_early {
                self.selection.note_early_read(self.pairing.sent());
            }
        }
    }

    /// Continues after the answer to a `SELECT`. If the `SELECT` has failed, the first waiting
    /// request gets its error, and the next request sends another `SELECT`.
    fn resume_after_select(&mut self, out: &mut Outgoing) {
        if let Some(error) = self.selection.failure().cloned()
            && let Some((_, payload, _)) = self.waiting.pop_front()
        {
            self.waiting_bytes -= payload.len();
            self.substitute(error, out);
        }
        self.push_waiting(out);
    }

    /// The next answer on the shared connection. Pass it to [`take`](Self::take) before calling
    /// this again.
    pub(crate) fn read(&mut self, inbox: &mut BytesMut) -> Result<Option<Bytes>, OutOfStep> {
        let answer = self.pairing.read(inbox)?;
        let number = self.pairing.received();
        let exception = self.exceptions.front().filter(|it| it.first <= number);
        let fits = |answer: &Bytes| {
            self.protocol.admits(number, answer)
                && match exception {
                    Some(exception) => exception.admits(number, answer),
                    None => self.selection.admits(number, answer),
                }
        };
        if answer.as_ref().is_none_or(fits) {
            Ok(answer)
        } else {
            Err(self.pairing.record(OutOfStep::Misfit))
        }
    }

    /// How many bytes of a bulk string in the next answer have not arrived yet.
    pub(crate) fn missing(&self) -> usize {
        self.pairing.missing()
    }

    /// Handles an answer on the shared connection. Returns the answer to the oldest request, if
    /// that answer is now complete.
    pub(crate) fn take(&mut self, answer: Bytes, out: &mut Outgoing) -> Option<Bytes> {
        let number = self.pairing.received();
        if self.protocol.take_hello(number, &answer) {
            return None;
        }
        let Some(answer) = self.selection.take(number, answer) else {
            self.resume_after_select(out);
            return None;
        };
        if self.detour.is_some() {
            self.begin_detour(out);
            self.push_waiting(out);
        }
        let front = self.exceptions.front_mut();
        let Some(exception) = front.filter(|it| it.first <= number) else {
            return Some(self.protocol.mark(answer));
        };
        if number < exception.last {
            if reply::is_error(&answer) {
                exception.error.get_or_insert(answer);
            }
            return None;
        }
        let Exception {
            substitute, error, ..
        } = self.exceptions.pop_front()?;
        Some(substitute.unwrap_or_else(|| self.protocol.mark(outcome(answer, error))))
    }

    /// Handles an event on the separate store connection of a client's `WATCH`. Returns whether
    /// that connection is still needed.
    pub(crate) fn handle(
        &mut self,
        link: LinkId,
        attempt: Attempt,
        event: SideEvent,
        out: &mut Outgoing,
    ) -> bool {
        let is_wanted = self.watches.handle(link, attempt, event);
        if let Some(answer) = self.watches.finished.take() {
            self.detour = None;
            self.substitute(answer, out);
            self.push_waiting(out);
        }
        is_wanted
    }
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::resp::Request;

    use super::super::block::of;
    use super::*;
    use crate::command::in_database;
    use crate::limits::MAX_WATCHES;

    const LINK: LinkId = LinkId::FIRST_WATCH;

    /// The answer to `WATCH`, from a store that refuses the `ECHO` after it.
    const WATCHED: &str = "+OK\r\n-ERR\r\n";

    struct Rig(StorePipe, Outgoing);

    /// The names of the commands in these bytes.
    fn names(bytes: &[u8]) -> String {
        let text = String::from_utf8_lossy(bytes);
        let is_name = |line: &&str| line.bytes().all(|byte| byte.is_ascii_uppercase());
        text.lines().filter(is_name).collect::<Vec<_>>().join(" ")
    }

    impl Rig {
        fn new() -> Self {
            let pipe = StorePipe::new(Endpoint::Unix("/store".to_owned()), LINK, Fence::new("run"));
            Self(pipe, Outgoing::default())
        }

        fn push(&mut self, verb: Verb, watch: &str, count: u64, requests: &[&str]) {
            let block = of(verb, watch, count, requests);
            self.0.push(&block.write(), false, false, &mut self.1);
        }

        fn push_in(&mut self, database: u8, payload: Bytes) {
            let is_read = is_named(&payload, &["get"]);
            let payload = in_database(Database::new(database).unwrap(), payload);
            self.0.push(&payload, is_read, false, &mut self.1);
        }

        fn get(&mut self) {
            self.0.push(
                Request::from_args(&["GET", "k"]).raw(),
                true,
                false,
                &mut self.1,
            );
        }

        fn shared(&mut self) -> String {
            let bytes: Vec<u8> = std::iter::from_fn(|| self.1.pop()).flatten().collect();
            names(&bytes)
        }

        fn aside(&mut self) -> String {
            let sent = self.0.take_outputs().flat_map(|output| match output {
                Output::Send { bytes, .. } => bytes,
                _ => Bytes::new(),
            });
            names(&sent.collect::<Vec<u8>>())
        }

        fn answer(&mut self, answers: &str) -> String {
            let mut inbox = BytesMut::from(&*format!("{answers} ").replace(' ', "\r\n"));
            let mut passed = Vec::new();
            while let Ok(Some(answer)) = self.0.read(&mut inbox) {
                passed.extend(self.0.take(answer, &mut self.1).unwrap_or_default());
            }
            String::from_utf8(passed).unwrap().replace("\r\n", ";")
        }

        fn event(&mut self, event: SideEvent) {
            assert!(self.0.handle(LINK, Attempt(1), event, &mut self.1));
        }

        fn watching() -> Self {
            let mut rig = Self::new();
            rig.push(Verb::Watch, "w", 1, &["WATCH k"]);
            rig.event(SideEvent::Up);
            assert_eq!(rig.aside(), "WATCH ECHO");
            rig.event(SideEvent::Bytes(WATCHED.into()));
            assert_eq!((&*rig.shared(), &*rig.answer("+PONG")), ("PING", "+OK;"));
            rig
        }
    }

    #[test]
    fn a_transaction_has_one_answer_between_those_of_other_requests() {
        let mut rig = Rig::new();
        rig.get();
        rig.push(Verb::Exec, "", 0, &["INCR k"]);
        rig.push(Verb::Exec, "", 0, &["INCR k", "DECR k"]);
        rig.get();
        assert_eq!(rig.shared(), "GET MULTI INCR EXEC MULTI INCR DECR EXEC GET");
        assert_eq!(
            rig.answer(":1 +OK +QUEUED *1 :3 +OK -OOM -LATER -EXECABORT :2"),
            ":1;*1;:3;-OOM;:2;"
        );
    }

    #[test]
    fn a_write_leaves_only_after_its_database_is_selected() {
        let mut rig = Rig::new();
        for (database, name) in [
            (1, "INCR"),
            (1, "DECR"),
            (0, "PING"),
            (1, "DEL"),
            (0, "SET"),
        ] {
            rig.push_in(database, write::strings_reply([name, "k"]));
        }
        assert_eq!((&*rig.shared(), &*rig.answer("-BUSY")), ("SELECT", ""));
        assert_eq!(
            (&*rig.shared(), &*rig.answer("+PONG +OK")),
            ("PING SELECT", "-BUSY;")
        );
        assert_eq!(rig.shared(), "DECR PING DEL SELECT");
        assert_eq!(rig.answer(":1 +PONG :2 +OK"), ":1;+PONG;:2;");
        assert_eq!((&*rig.shared(), rig.0.waiting_bytes()), ("SET", 0));
    }

    #[test]
    fn a_read_leaves_at_once_but_gets_no_answer_from_the_wrong_database() {
        let mut rig = Rig::new();
        for (database, name) in [(1, "GET"), (2, "GET"), (2, "PUBLISH"), (2, "GET")] {
            rig.push_in(database, write::strings_reply([name, "k"]));
        }
        assert_eq!(rig.shared(), "SELECT GET SELECT GET PUBLISH GET");
        assert_eq!(rig.answer("+OK :1 -BUSY :1 :0 :1"), ":1;-BUSY;:0;-BUSY;");
        rig.push_in(2, write::strings_reply(["GET", "k"]));
        assert_eq!(
            (&*rig.shared(), &*rig.answer("+OK :2")),
            ("SELECT GET", ":2;")
        );
    }

    #[test]
    fn a_watch_executes_nothing_in_the_wrong_database() {
        for (selected, sent) in [("+OK\r\n", "MULTI INCR EXEC ECHO"), ("-BUSY\r\n", "")] {
            let mut rig = Rig::watching();
            rig.push_in(3, of(Verb::Exec, "w", 1, &["INCR k"]).write());
            assert_eq!((&*rig.answer("+OK"), &*rig.aside()), ("", "SELECT ECHO"));
            rig.event(SideEvent::Bytes(selected.into()));
            assert_eq!(rig.aside(), sent);
        }
    }

    #[test]
    fn only_the_requests_that_take_resp3_get_it() {
        let search = write::strings_reply(["VSIM", "k"]);
        let transaction = of(Verb::Exec, "", 0, &["VSIM k"]).write();
        for (answers, passed, faults) in [
            ("%0 #t +OK +QUEUED *1 _ *0 :1", "|0;#t;|0;*1;_;:1;", 0),
            ("%0 -ERR +OK -OOM -EXECABORT *0 :1", "-ERR;-OOM;:1;", 0),
            // A store without RESP3.
            ("-ERR :1 +OK +QUEUED *1 $-1 -ERR :1", ":1;*1;$-1;:1;", 0),
            // A store that stays in RESP3, has lost an answer, or sends RESP3 unasked.
            ("%0 #t +OK +QUEUED *1 _ -ERR :1", "|0;#t;|0;*1;_;", 1),
            ("#t +OK +QUEUED *1 _ *0 :1", "", 1),
            ("%0 #t +OK +QUEUED *1 _ *0 #t", "|0;#t;|0;*1;_;", 1),
        ] {
            let mut rig = Rig::new();
            for payload in [&search, &transaction] {
                rig.0.push(payload, false, true, &mut rig.1);
            }
            rig.get();
            assert_eq!(rig.shared(), "HELLO VSIM MULTI VSIM EXEC HELLO GET");
            assert_eq!((&*rig.answer(answers), rig.0.faults()), (passed, faults));
        }
    }

    #[test]
    fn a_transaction_takes_no_answer_of_another_request() {
        for answers in [
            "+OK +QUEUED +QUEUED",
            "+OK *1 :1",
            "+QUEUED *1 :1",
            "+OK +QUEUED :7",
            "+OK +QUEUED *2 :1 :2",
        ] {
            let mut rig = Rig::new();
            rig.push(Verb::Exec, "", 0, &["INCR k"]);
            rig.get();
            assert_eq!((&*rig.answer(answers), rig.0.faults()), ("", 1));
        }
    }

    #[test]
    fn a_watch_that_is_out_of_step_holds_up_no_later_request() {
        for answers in ["+OK\r\n+OK\r\n+QUEUED\r\n", "+OK\r\n*1\r\n:2\r\n"] {
            let mut rig = Rig::watching();
            rig.push(Verb::Exec, "w", 1, &["INCR k"]);
            rig.get();
            let sent = rig.0.take_outputs().find_map(|output| match output {
                Output::Send { bytes, .. } => commands(&bytes).last(),
                _ => None,
            });
            let echo = write::bulk_reply(sent.unwrap().arg(1));
            rig.event(SideEvent::Bytes(
                [answers.as_bytes(), &echo].concat()[..].into(),
            ));
            assert!(rig.answer("+PONG :1").ends_with("safe;:1;"));
            assert_eq!(rig.0.faults(), 1);
        }
    }

    #[test]
    fn a_detour_begins_after_earlier_requests_and_ends_before_later_requests() {
        let mut rig = Rig::watching();
        rig.get();
        rig.push(Verb::Exec, "w", 1, &["INCR k"]);
        rig.get();
        assert_eq!((&*rig.shared(), &*rig.aside()), ("GET", ""));
        assert_eq!(rig.answer(":1"), ":1;");
        assert_eq!(
            (&*rig.shared(), &*rig.aside()),
            ("", "MULTI INCR EXEC ECHO")
        );
        rig.event(SideEvent::Bytes("+OK\r\n+QUEUED\r\n*1\r\n:2\r\n".into()));
        assert_eq!(rig.shared(), "PING GET");
        assert_eq!(rig.answer("+PONG :2"), "*1;:2;:2;");
    }

    #[test]
    fn a_transaction_fails_without_its_whole_watch() {
        type Harm = fn(&mut Rig);
        let harms: [(u64, Harm); 4] = [
            (2, |_| {}),
            (1, |rig| rig.event(SideEvent::Down)),
            (1, |rig| rig.0.reset()),
            (1, |rig| {
                for other in 0..MAX_WATCHES {
                    rig.push(Verb::Watch, &other.to_string(), 1, &["WATCH k"]);
                    let (link, attempt) = match rig.0.take_outputs().last() {
                        Some(Output::Connect { link, attempt, .. }) => (link, attempt),
                        _ => (LINK, Attempt(1)),
                    };
                    for event in [SideEvent::Up, SideEvent::Bytes(WATCHED.into())] {
                        rig.0.handle(link, attempt, event, &mut rig.1);
                    }
                    assert_eq!(rig.answer("+PONG"), "+OK;");
                }
            }),
        ];
        for (count, harm) in harms {
            let mut rig = Rig::watching();
            harm(&mut rig);
            rig.shared();
            rig.push(Verb::Exec, "w", count, &["INCR k"]);
            assert!(!rig.aside().contains("INCR"));
            assert_eq!((&*rig.shared(), &*rig.answer("+PONG")), ("PING", "*-1;"));
        }
    }

    #[test]
    fn a_connection_that_breaks_during_exec_leaves_the_outcome_unknown() {
        let mut rig = Rig::watching();
        rig.push(Verb::Exec, "w", 1, &["INCR k"]);
        rig.get();
        rig.event(SideEvent::Down);
        let answers = rig.answer("+PONG :1");
        assert!(
            answers.ends_with("may not have been executed;:1;"),
            "{answers}"
        );
    }
}
