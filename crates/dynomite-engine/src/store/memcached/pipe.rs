//! Turns the engine's requests into memcached commands. Each request gets exactly one answer, in
//! order.
//!
//! Replies are matched to commands only by position, so a missing or extra reply would give clients
//! each other's values. Therefore each reply must fit its command, and an `mn` ends each batch of
//! commands as a marker. A hit repeats its key, which proves its position, so it is passed on at
//! once. A miss or `STORED` proves nothing, and is held back until the next hit or marker.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::memcached::Change;
use dynomite_protocol::memcached::reply::{ReplyParser, first_line};

use super::cas::CasMask;
use super::operation::{Action, Operation, Ruling, is_meta};
use super::shape::{Fit, Shape};
use super::stamps::{Age, RecentStamps, WriteStamp};
use crate::buffer::Outgoing;
use crate::limits::MAX_MEMCACHED_REPLY;
use crate::store::out_of_step::OutOfStep;

/// A command that does nothing. It reserves a request's position among the answers.
pub(super) const NO_OP: Bytes = Bytes::from_static(b"mn\r\n");
const VERSION: Bytes = Bytes::from_static(b"version\r\n");
const APPLIED: Bytes = Bytes::from_static(b"OK\r\n");

/// What to do with the store's next reply.
#[derive(Debug)]
enum Expected {
    Answer,
    Substitute(Bytes),
    /// Wrap the reply in a [`Ruling`] (the answer of the replica that executes a request first),
    /// with this timestamp and no item.
    Reply(WriteStamp),
    /// Keep the reply for a [`Ruling`] whose item is the next reply.
    ReplyBeforeItem,
    Item(WriteStamp),
    /// The reply only confirms that commands and replies are in sync.
    Marker,
}

#[derive(Debug)]
pub(crate) struct MemcachedPipe {
    expected: VecDeque<(Shape, Expected)>,
    replies: ReplyParser,
    reply_before_item: Bytes,
    /// Answers that have not been passed on yet. The first `proven` of them are known to be in
    /// sync.
    held: VecDeque<Bytes>,
    proven: usize,
    faults: u64,
    mask: CasMask,
    stamps: RecentStamps,
}

impl MemcachedPipe {
    pub(crate) fn new(incarnation: &str) -> Self {
        Self {
            expected: VecDeque::new(),
            replies: ReplyParser::default(),
            reply_before_item: Bytes::new(),
            held: VecDeque::new(),
            proven: 0,
            faults: 0,
            mask: CasMask::new(incarnation),
            stamps: RecentStamps::default(),
        }
    }

    /// How many connections were closed because their replies were out of sync.
    pub(crate) fn faults(&self) -> u64 {
        self.faults
    }

    /// Called when the connection has closed. The next connection may lead to a restarted store.
    pub(crate) fn reset(&mut self) {
        self.expected.clear();
        (self.held, self.proven) = Default::default();
        self.replies = ReplyParser::default();
        self.mask = self.mask.next();
        self.stamps.forget(WriteStamp::default());
    }

    /// Called when a warm-up starts to copy a donor. `cut` is the donor's newest write timestamp at
    /// the cutover. From then on, a write with that timestamp or an older one deletes its key
    /// instead. Otherwise a delayed `set` could restore a key whose later `delete` is already part
    /// of the copy.
    pub(crate) fn begin_copy(&mut self, cut: WriteStamp) {
        self.stamps.forget(cut);
    }

    pub(crate) fn push(&mut self, payload: &Bytes, out: &mut Outgoing) {
        if let Some((operation, command)) = Operation::read(payload) {
            self.push_operation(operation, payload, &payload.slice_ref(command), out);
        } else if payload.starts_with(b"*") {
            let answer = self.answer_question(payload);
            self.send(&NO_OP, Expected::Substitute(answer), out);
        } else {
            self.send(payload, Expected::Answer, out);
        }
    }

    fn send(&mut self, command: &Bytes, expected: Expected, out: &mut Outgoing) {
        // Rewrite this line, because memcached may not answer it. An engine of an older release
        // sends it to delete the key `noreply`.
        if command == "delete noreply\r\n" {
            return self.send(&Change::delete(b"noreply").line, expected, out);
        }
        out.push(command);
        self.expected.push_back((Shape::of(command), expected));
    }

    /// Appends the marker that ends a batch. Call it before the commands are sent to the store.
    pub(crate) fn end_batch(&mut self, out: &mut Outgoing) {
        if !matches!(
            self.expected.back(),
            None | Some((Shape::NoOp, _) | (_, Expected::Marker))
        ) {
            self.send(&NO_OP, Expected::Marker, out);
        }
    }

    /// Sends `version` if the last `mn` is still unanswered. If the reply to that marker was lost,
    /// only a different kind of reply can reveal the loss.
    pub(crate) fn tick(&mut self, out: &mut Outgoing) {
        if matches!(self.expected.back(), Some((Shape::NoOp, _))) {
            self.send(&VERSION, Expected::Marker, out);
        }
    }

    /// Answers the engine's own RESP requests: the `INFO` at the cutover of a warm-up, and the
    /// `PING` of a probe. Both answers contain the newest write timestamp.
    fn answer_question(&self, payload: &[u8]) -> Bytes {
        let WriteStamp(newest) = self.stamps.newest();
        if payload.ends_with(b"INFO\r\n") {
            format!("role:master\r\nmaster_replid:memcached\r\nmaster_repl_offset:{newest}\r\n")
                .into()
        } else {
            format!(":{newest}\r\n").into()
        }
    }

    fn push_operation(
        &mut self,
        operation: Operation<'_>,
        payload: &Bytes,
        command: &Bytes,
        out: &mut Outgoing,
    ) {
        let Operation {
            action, key, stamp, ..
        } = operation;
        match action {
            Action::Consult => self.send(command, Expected::Reply(stamp), out),
            Action::Order => {
                let stamp = self.give_stamp(operation);
                self.send(command, Expected::Reply(stamp), out);
            }
            Action::Decide => {
                let stamp = self.give_stamp(operation);
                self.push_decision(payload.slice_ref(key), stamp, command, out);
            }
            Action::Apply => {
                let command = match self.stamps.admit(key, stamp) {
                    Age::Newest => command,
                    Age::Superseded => &NO_OP,
                    Age::Unknown => &Change::delete(key).line,
                };
                // Count the write as applied whatever the reply is. A store that has no memory for
                // the value drops the old value, which is as harmless as an eviction.
                self.send(command, Expected::Substitute(APPLIED), out);
            }
            Action::Forget => self.send(&Change::delete(key).line, Expected::Answer, out),
        }
    }

    fn give_stamp(&mut self, operation: Operation<'_>) -> WriteStamp {
        let stamp = operation.stamp.after(self.stamps.newest());
        self.stamps.admit(operation.key, stamp);
        stamp
    }

    /// Sends a command, followed by an `mg` that reads the resulting item. Only this connection
    /// writes to a serving store, so no write can come between the two.
    fn push_decision(
        &mut self,
        key: Bytes,
        stamp: WriteStamp,
        command: &Bytes,
        out: &mut Outgoing,
    ) {
        match first_line(command).filter(|line| line.starts_with(b"cas ")) {
            Some(line) => {
                out.write(|out| self.mask.write_line(line, out));
                out.push(&command.slice(line.len()..));
                self.expected
                    .push_back((Shape::Status, Expected::ReplyBeforeItem));
            }
            None if is_meta(command) => {
                let command = self.mask.uncover_meta(command);
                self.send(&command, Expected::ReplyBeforeItem, out);
            }
            None => self.send(command, Expected::ReplyBeforeItem, out),
        }
        for piece in [b"mg ", &key[..], b" f t k v\r\n"] {
            out.write(|out| out.extend_from_slice(piece));
        }
        self.expected
            .push_back((Shape::Item(key), Expected::Item(stamp)));
    }

    /// The answer to the oldest request, once it is complete and known to be in sync.
    pub(crate) fn read(&mut self, inbox: &mut BytesMut) -> Result<Option<Bytes>, OutOfStep> {
        while self.proven == 0 {
            let taken = match self.replies.parse(inbox, MAX_MEMCACHED_REPLY) {
                Ok(Some(reply)) => self.take(reply),
                Ok(None) => return Ok(None),
                Err(_) => Err(OutOfStep::Unreadable),
            };
            taken.map_err(|fault| fault.record(&mut self.faults))?;
        }
        self.proven -= 1;
        Ok(self.held.pop_front())
    }

    fn take(&mut self, next: Bytes) -> Result<(), OutOfStep> {
        let (shape, expected) = self.expected.pop_front().ok_or(OutOfStep::Surplus)?;
        let fit = shape.judge(&next, self.replies.last_hits());
        let ruling = |stamp, reply, item| {
            let reply = self.mask.cover(reply);
            Ruling { stamp, reply, item }.answer()
        };
        match expected {
            Expected::Marker if fit == Fit::Impossible => return Err(OutOfStep::Marker),
            _ if fit == Fit::Impossible => return Err(OutOfStep::Misfit),
            Expected::Answer => self.held.push_back(next),
            Expected::Substitute(answer) => self.held.push_back(answer),
            Expected::Reply(stamp) => self.held.push_back(ruling(stamp, next, Bytes::new())),
            Expected::ReplyBeforeItem => self.reply_before_item = next,
            Expected::Item(stamp) => {
                let reply = std::mem::take(&mut self.reply_before_item);
                self.held.push_back(ruling(stamp, reply, next));
            }
            Expected::Marker => {}
        }
        if fit == Fit::Proven {
            self.proven = self.held.len();
        }
        Ok(())
    }

    /// How many more bytes the next reply needs, if that is known.
    pub(crate) fn missing(&self, inbox: &[u8]) -> usize {
        self.replies.missing(inbox)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_from_before_the_cut_of_a_copy_does_not_reach_the_store() {
        let (mut pipe, mut out) = (MemcachedPipe::new("run"), Outgoing::default());
        pipe.begin_copy(WriteStamp(10));
        for (stamp, sent) in [
            (9, "delete k 0\r\n"),
            (12, "set k 0 0 1\r\nx\r\n"),
            (11, "mn\r\n"),
        ] {
            let operation = Operation {
                stamp: WriteStamp(stamp),
                ..Operation::new(Action::Apply, b"k")
            };
            pipe.push(&operation.payload(b"set k 0 0 1\r\n", b"x\r\n"), &mut out);
            assert_eq!(out.pop().unwrap(), sent);
        }
    }

    #[test]
    fn the_delete_of_an_earlier_coordinator_does_not_end_in_noreply() {
        let (mut pipe, mut out) = (MemcachedPipe::new("run"), Outgoing::default());
        let operation = Operation::new(Action::Order, b"noreply");
        pipe.push(&operation.payload(b"delete noreply\r\n", b""), &mut out);
        pipe.end_batch(&mut out);
        pipe.end_batch(&mut out);
        assert_eq!(out.pop().unwrap(), "delete noreply 0\r\nmn\r\n");
    }

    #[test]
    fn a_dropped_or_doubled_reply_reaches_no_other_request() {
        let exchanges = [
            ("get a", "END\r\n"),
            ("get b", "VALUE b 0 1\r\nb\r\nEND\r\n"),
            ("get c", "VALUE c 0 1\r\nc\r\nEND\r\n"),
            ("delete d 0", "DELETED\r\n"),
            ("delete e 0", "NOT_FOUND\r\n"),
            ("delete f 0", "DELETED\r\n"),
        ];
        let own = exchanges.map(|(_, reply)| Bytes::from(reply));
        for (place, copies) in (0..=own.len()).flat_map(|it| [(it, 0), (it, 1), (it, 2)]) {
            let (mut pipe, mut out) = (MemcachedPipe::new("run"), Outgoing::default());
            for (command, _) in exchanges {
                pipe.push(&format!("{command}\r\n").into(), &mut out);
            }
            pipe.end_batch(&mut out);
            pipe.tick(&mut out);
            let mut replies = own.to_vec();
            replies.extend(["MN\r\n", "VERSION 1\r\n"].map(Bytes::from));
            let reply = replies[place].clone();
            replies.splice(place..=place, vec![reply; copies]);
            let mut inbox = BytesMut::from(&replies.concat()[..]);
            let passed: Vec<Bytes> = std::iter::from_fn(|| pipe.read(&mut inbox).ok()?).collect();
            assert!(own.starts_with(&passed), "{copies} of {place}: {passed:?}");
            assert_eq!(pipe.faults(), u64::from(copies != 1), "{copies} of {place}");
            assert!(copies != 1 || passed == own);
        }
    }
}
