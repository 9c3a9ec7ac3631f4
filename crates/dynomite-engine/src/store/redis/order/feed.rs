//! The *feed*: on a follower, the engine acts as the replication primary of its own store. It
//! answers the store's handshake, streams log entries to it, and tracks how far the store has
//! executed them.
//!
//! A Redis replica executes exactly what it is sent, and neither expires nor evicts keys on its
//! own. But its offset also advances past a command that it rejects. So an entry counts as executed
//! only after the store's count of rejected commands has been read again.
//!
//! After sending a small amount of data, the engine asks for the offset and that count together, on
//! its command connection. The store has usually read the data by then. Otherwise the engine sends
//! `REPLCONF GETACK` in the feed, and asks for the count afterwards.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Buf as _, Bytes, BytesMut};
use dynomite_order::{StoreEvent, StorePhase};
use dynomite_protocol::limits::Limits;
use dynomite_protocol::replication::Handshake;
use dynomite_protocol::resp::{Request, RequestParser, reply};
use dynomite_protocol::store::Info;

use super::Redis;
use super::databases::SELECT_ZERO;
use super::info::rejected_effects;
use super::replies::Expected;
use crate::interface::{Conn, Output, SessionId};
use crate::store::own::StoreLinks;

const ASK_OFFSET: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";

/// A store reads this many bytes from the feed before it serves its other connections.
const READ_BYTES: u64 = 16 << 10;

/// An incoming connection from a store that wants to replicate from this engine.
#[derive(Debug, Default)]
struct Caller {
    inbox: BytesMut,
    parser: RequestParser,
    /// The connection's unanswered `PSYNC`: the replication id and the executed offset.
    asked: Option<(String, u64)>,
}

#[derive(Debug, Default)]
pub(super) struct Feed {
    callers: BTreeMap<SessionId, Caller>,
    /// The store's replication id, while the store should replicate from this engine. Only a
    /// connection that presents this id gets the log entries.
    expected: Option<Bytes>,
    store: Option<SessionId>,
    /// The offset at which `unconfirmed` begins; `None` before the store's first `PSYNC`.
    start: Option<u64>,
    /// The bytes that were sent but that the store may not have executed. They are resent after a
    /// reconnect.
    unconfirmed: VecDeque<Bytes>,
    end: u64,
    /// The offset at which the last `REPLCONF GETACK` was sent.
    asked: u64,
    /// For each unconfirmed entry: the offset at which it ends, and its log index.
    marks: VecDeque<(u64, u64)>,
    /// The log index of the last entry that the store has executed.
    applied: u64,
}

impl Feed {
    /// Starts to wait for the store's `PSYNC`. The store has executed the entries up to `applied`.
    pub(super) fn expect(&mut self, id: Bytes, applied: u64, out: &mut Vec<Output>) {
        self.stop(out);
        (self.expected, self.applied) = (Some(id), applied);
        for caller in self.callers.keys().copied().collect::<Vec<_>>() {
            self.answer_psync(caller, out);
        }
    }

    pub(super) fn stop(&mut self, out: &mut Vec<Output>) {
        if let Some(store) = self.store {
            self.hang_up(store, out);
        }
        *self = Self {
            callers: std::mem::take(&mut self.callers),
            ..Self::default()
        };
    }

    fn hang_up(&mut self, caller: SessionId, out: &mut Vec<Output>) {
        self.closed(caller);
        out.push(Output::Abort(caller));
    }

    /// Forgets a closed connection. Returns whether it was the store's connection.
    pub(super) fn closed(&mut self, caller: SessionId) -> bool {
        self.callers.remove(&caller);
        self.store.take_if(|store| *store == caller).is_some()
    }

    /// Whether a store waits for an answer to `PSYNC` although this engine does not expect a
    /// replica.
    pub(super) fn has_stray_caller(&self) -> bool {
        self.expected.is_none() && self.callers.values().any(|caller| caller.asked.is_some())
    }

    pub(super) fn hang_up_all(&mut self, out: &mut Vec<Output>) {
        while let Some(&caller) = self.callers.keys().next() {
            self.hang_up(caller, out);
        }
    }

    pub(super) fn applied(&self) -> u64 {
        self.applied
    }

    pub(super) fn is_idle(&self) -> bool {
        self.marks.is_empty()
    }

    pub(super) fn read(&mut self, id: SessionId, bytes: &[u8], out: &mut Vec<Output>) {
        self.callers
            .entry(id)
            .or_default()
            .inbox
            .extend_from_slice(bytes);
        while let Some(caller) = self.callers.get_mut(&id) {
            match caller.parser.parse(&mut caller.inbox, &Limits::REPLICA) {
                Ok(Some(request)) => self.take(id, &request, out),
                Ok(None) => return,
                Err(_) => self.hang_up(id, out),
            }
        }
    }

    fn take(&mut self, id: SessionId, request: &Request, out: &mut Vec<Output>) {
        let number = request
            .number(2)
            .and_then(|number| u64::try_from(number).ok());
        if self.store == Some(id) {
            if let Some(offset) = number.filter(|_| request.arg_is(1, "ack")) {
                self.confirmed(offset);
            }
            return;
        }
        match Handshake::of(request) {
            Handshake::Reply(reply) => out.push(to(id, Bytes::from_static(reply))),
            Handshake::Psync(psync) => {
                if let Some(caller) = self.callers.get_mut(&id) {
                    caller.asked = Some(psync.follows.unwrap_or_default());
                }
                self.answer_psync(id, out);
            }
        }
    }

    /// Answers a pending `PSYNC`. The answer is never a full resync, so the store keeps its data
    /// whatever goes wrong here.
    fn answer_psync(&mut self, id: SessionId, out: &mut Vec<Output>) {
        let Some(expected) = &self.expected else {
            return;
        };
        let asked = self
            .callers
            .get_mut(&id)
            .and_then(|caller| caller.asked.take());
        let Some((history, offset)) = asked else {
            return;
        };
        let is_known = self
            .start
            .is_none_or(|start| (start..=self.end).contains(&offset));
        if history != *expected || !is_known {
            return self.hang_up(id, out);
        }
        if let Some(former) = self.store {
            self.hang_up(former, out);
        }
        self.store = Some(id);
        out.push(to(id, Bytes::from_static(b"+CONTINUE\r\n")));
        if self.start.is_none() {
            (self.start, self.end) = (Some(offset), offset);
            self.send(vec![Bytes::from_static(SELECT_ZERO)], self.applied, out);
            self.ask_for_offset(out);
        } else {
            self.confirmed(offset);
            out.extend(self.unconfirmed.iter().map(|bytes| to(id, bytes.clone())));
        }
    }

    fn confirmed(&mut self, offset: u64) {
        let Some(start) = &mut self.start else { return };
        while let Some(bytes) = self.unconfirmed.front_mut().filter(|_| *start < offset) {
            let count =
                usize::try_from(offset - *start).map_or(bytes.len(), |n| n.min(bytes.len()));
            bytes.advance(count);
            *start += count as u64;
            if bytes.is_empty() {
                self.unconfirmed.pop_front();
            }
        }
    }

    /// Whether the store has read entries that are not yet checked against its count of rejected
    /// commands.
    fn has_unchecked(&self) -> bool {
        self.marks
            .front()
            .is_some_and(|(end, _)| self.start >= Some(*end))
    }

    /// Counts the entries up to this replication offset as executed. The caller has already
    /// reported any command that the store rejected before that offset.
    fn note_checked(&mut self, offset: u64) {
        while let Some((_, number)) = self.marks.pop_front_if(|(end, _)| *end <= offset) {
            self.applied = number;
        }
    }

    /// Sends the store the commands of the log entries up to index `number`. A call without
    /// commands serves as a keep-alive.
    pub(super) fn send(&mut self, effects: Vec<Bytes>, number: u64, out: &mut Vec<Output>) {
        let before = self.end;
        for bytes in effects {
            self.write(bytes, out);
        }
        self.marks.push_back((self.end, number));
        if self.end == before || self.end - self.start.unwrap_or(0) > READ_BYTES {
            self.ask_for_offset(out);
        }
    }

    fn ask_for_offset(&mut self, out: &mut Vec<Output>) {
        self.asked = self.end;
        self.write(Bytes::from_static(ASK_OFFSET), out);
    }

    fn write(&mut self, bytes: Bytes, out: &mut Vec<Output>) {
        self.end += bytes.len() as u64;
        out.extend(self.store.map(|store| to(store, bytes.clone())));
        self.unconfirmed.push_back(bytes);
    }

    /// The replication offset at the end of the last entry that was sent. `None` if the store has
    /// already confirmed that offset, or has been asked for it with `REPLCONF GETACK`.
    fn unasked(&self) -> Option<u64> {
        let &(end, _) = self.marks.back()?;
        (end > self.asked.max(self.start?)).then_some(end)
    }

    /// Advances to log index `number` over entries that contain no commands. They count as executed
    /// as soon as the earlier entries do.
    pub(super) fn skip_to(&mut self, number: u64) {
        match self.marks.back_mut() {
            Some((_, last)) => *last = number,
            None => self.applied = number,
        }
    }

    /// Lowers all recorded log indexes to `number`, because the log has dropped the later entries.
    pub(super) fn rewind_to(&mut self, number: u64) {
        self.applied = self.applied.min(number);
        self.marks
            .iter_mut()
            .for_each(|mark| mark.1 = mark.1.min(number));
    }
}

fn to(session: SessionId, bytes: Bytes) -> Output {
    Output::Send {
        to: Conn::Session(session),
        bytes,
    }
}

/// The executed replication offset in an answer to `ROLE`, if the store replicates from this
/// engine's `port`.
fn offset_in(role: &Bytes, port: u16) -> Option<u64> {
    let [_, _, primary, _, offset] = &reply::elements(role)?[..] else {
        return None;
    };
    let offset = reply::integer(offset)?.try_into().ok()?;
    (reply::integer(primary)? == i64::from(port)).then_some(offset)
}

impl Redis {
    pub(super) fn ask_for_rejections(&mut self, links: &mut StoreLinks) {
        let unasked = self.feed.unasked();
        if let Some(offset) = self.feed.start
            && (unasked.is_some() || self.feed.has_unchecked())
            && !self.awaits(|it| matches!(it, Expected::Rejections(_)))
        {
            if let Some(end) = unasked {
                self.ask(links, &["ROLE"], Expected::Offset(end));
            }
            self.ask(links, &["INFO", "stats"], Expected::Rejections(offset));
        }
    }

    /// Handles the answer to a `ROLE` that the engine sent after it had streamed entries up to
    /// replication offset `end`.
    pub(super) fn note_offset(&mut self, links: &mut StoreLinks, end: u64, role: &Bytes) {
        let offset = links
            .feed_address()
            .and_then(|(_, port)| offset_in(role, *port));
        if let (Some(offset), Some(Expected::Rejections(reached))) =
            (offset, self.expected.front_mut())
        {
            *reached = offset;
            self.feed.confirmed(offset);
        }
        if offset < Some(end) && self.feed.unasked().is_some() {
            self.feed.ask_for_offset(links.outputs());
        }
    }

    pub(super) fn note_rejections(&mut self, links: &mut StoreLinks, offset: u64, info: &Info<'_>) {
        let count = rejected_effects(info);
        // Do not report a change to 0, because it comes from `CONFIG RESETSTAT`.
        if std::mem::replace(&mut self.rejected_effects, count) != count && count > 0 {
            links.report(StoreEvent::Rejected);
        }
        self.feed.note_checked(offset);
        if self.phase == StorePhase::Attaching {
            self.phase = StorePhase::Following;
        }
        self.ask_for_rejections(links);
    }

    pub(super) fn follow_engine(&mut self, links: &mut StoreLinks) {
        self.phase = StorePhase::Attaching;
        ask_to_follow(links);
    }
}

pub(super) fn ask_to_follow(links: &mut StoreLinks) {
    let (host, port) = links.feed_address().cloned().unwrap_or_default();
    links.demand(&["REPLICAOF", &host, &port.to_string()]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::own::Backend as _;

    const PORT: u16 = 7;

    /// Streams entry 1, which ends at offset 110, and simulates the store's answers to `ROLE` and
    /// `INFO`. Returns the last executed entry, and whether the engine has sent `REPLCONF GETACK`.
    fn outcome(port: u16, offset: i64, rejected: u64) -> Result<(u64, bool), String> {
        let (mut redis, mut links) = (Redis::default(), StoreLinks::default());
        links.set_feed_address((String::new(), PORT));
        (redis.feed.start, redis.feed.end) = (Some(100), 100);
        redis.feed(
            &mut links,
            vec![vec![0; 10].into()],
            1,
            dynomite_order::Marking::Keep,
        );
        let role = format!("*5\r\n+slave\r\n+host\r\n:{port}\r\n+connected\r\n:{offset}\r\n");
        for answer in [role, format!("unexpected_error_replies:{rejected}")] {
            assert_eq!(redis.applied(), 0);
            redis.take_reply(&mut links, crate::interface::Now::default(), &answer.into())?;
        }
        assert!(redis.expected.is_empty());
        if let Some(StoreEvent::Rejected) = links.poll_event() {
            return Err("rejected".to_owned());
        }
        Ok((redis.applied(), redis.feed.asked > 0))
    }

    #[test]
    fn an_entry_counts_after_one_exchange_only_if_the_store_has_executed_it() {
        assert_eq!(outcome(PORT, 110, 0), Ok((1, false)));
        assert!(outcome(PORT, 110, 1).is_err());
        // The entry must not count as executed if the store lags, is disconnected from the engine,
        // or replicates from another store.
        for (port, offset) in [(PORT, 109), (PORT, -1), (PORT + 1, 110)] {
            assert_eq!(outcome(port, offset, 0), Ok((0, true)));
        }
    }
}
