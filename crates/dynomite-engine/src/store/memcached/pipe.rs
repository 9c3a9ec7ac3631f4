//! Turns the engine's requests into commands of memcached. Each request has one answer, in order.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::memcached::Change;
use dynomite_protocol::memcached::reply::{BrokenReply, ReplyParser, first_line};

use super::cas::CasMask;
use super::operation::{Action, Operation, Ruling};
use super::stamps::{Age, RecentStamps, WriteStamp};
use crate::buffer::Outgoing;
use crate::limits::MAX_MEMCACHED_REPLY;

/// Does nothing, and keeps a request's place among the answers.
pub(super) const NO_OP: Bytes = Bytes::from_static(b"mn\r\n");
const APPLIED: Bytes = Bytes::from_static(b"OK\r\n");

/// What becomes of the store's next reply.
#[derive(Debug)]
enum Expected {
    Answer,
    Substitute(Bytes),
    /// It is the reply in a ruling. The reply to `mg` follows if `has_item`.
    Reply {
        stamp: WriteStamp,
        has_item: bool,
    },
    /// It is the item in a ruling that has this stamp and reply.
    Item(WriteStamp, Bytes),
}

#[derive(Debug)]
pub(crate) struct MemcachedPipe {
    expected: VecDeque<Expected>,
    replies: ReplyParser,
    mask: CasMask,
    stamps: RecentStamps,
}

impl MemcachedPipe {
    pub(crate) fn new(incarnation: &str) -> Self {
        Self {
            expected: VecDeque::new(),
            replies: ReplyParser::default(),
            mask: CasMask::new(incarnation),
            stamps: RecentStamps::default(),
        }
    }

    /// The connection has ended, and the next connection may lead to a new store.
    pub(crate) fn reset(&mut self) {
        self.expected.clear();
        self.replies = ReplyParser::default();
        self.mask = self.mask.next();
        self.stamps.forget(WriteStamp::default());
    }

    /// `cut` is the donor's newest stamp at its cut. An older `set` may still be on its way here,
    /// although the `delete` that followed it is in the cut and will never arrive.
    pub(crate) fn begin_copy(&mut self, cut: WriteStamp) {
        self.stamps.forget(cut);
    }

    pub(crate) fn push(&mut self, payload: &Bytes, out: &mut Outgoing) {
        let expected = if let Some((operation, command)) = Operation::read(payload) {
            self.push_operation(operation, &payload.slice_ref(command), out)
        } else if payload.starts_with(b"*") {
            out.push(&NO_OP);
            Expected::Substitute(self.answer_question(payload))
        } else {
            out.push(payload);
            Expected::Answer
        };
        self.expected.push_back(expected);
    }

    /// The `INFO` of a cut and the `PING` of a probe both get the newest stamp.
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
        command: &Bytes,
        out: &mut Outgoing,
    ) -> Expected {
        let Operation {
            action, key, stamp, ..
        } = operation;
        match action {
            Action::Consult => {
                out.push(command);
                Expected::Reply {
                    stamp,
                    has_item: false,
                }
            }
            Action::Order | Action::Decide => self.push_decision(operation, command, out),
            Action::Apply => {
                match self.stamps.admit(key, stamp) {
                    Age::Newest => out.push(command),
                    Age::Superseded => out.push(&NO_OP),
                    Age::Unknown => out.push(&Change::delete(key).line),
                }
                // A store without room for the value drops the former value, as in an eviction.
                Expected::Substitute(APPLIED)
            }
            Action::Forget => {
                out.push(&Change::delete(key).line);
                Expected::Answer
            }
        }
    }

    /// Only this connection writes to a serving store, so nothing comes between the command and its `mg`.
    fn push_decision(
        &mut self,
        operation: Operation<'_>,
        command: &Bytes,
        out: &mut Outgoing,
    ) -> Expected {
        let stamp = operation.stamp.after(self.stamps.newest());
        self.stamps.admit(operation.key, stamp);
        match first_line(command).filter(|line| line.starts_with(b"cas ")) {
            Some(line) => {
                out.write(|out| self.mask.write_line(line, out));
                out.push(&command.slice(line.len()..));
            }
            None => out.push(command),
        }
        let has_item = operation.action == Action::Decide;
        if has_item {
            for piece in [b"mg ", operation.key, b" f t v\r\n"] {
                out.write(|out| out.extend_from_slice(piece));
            }
        }
        Expected::Reply { stamp, has_item }
    }

    /// The answer to the oldest request, when it is complete.
    pub(crate) fn read(&mut self, inbox: &mut BytesMut) -> Result<Option<Bytes>, BrokenReply> {
        while let Some(next) = self.replies.parse(inbox, MAX_MEMCACHED_REPLY)? {
            let (stamp, reply, item) = match self.expected.pop_front() {
                None | Some(Expected::Answer) => return Ok(Some(next)),
                Some(Expected::Substitute(answer)) => return Ok(Some(answer)),
                Some(Expected::Reply {
                    stamp,
                    has_item: true,
                }) => {
                    self.expected.push_front(Expected::Item(stamp, next));
                    continue;
                }
                Some(Expected::Reply { stamp, .. }) => (stamp, next, Bytes::new()),
                Some(Expected::Item(stamp, reply)) => (stamp, reply, next),
            };
            let reply = self.mask.cover(reply);
            return Ok(Some(Ruling { stamp, reply, item }.answer()));
        }
        Ok(None)
    }

    /// Bytes that `inbox` lacks of the next reply, if that is known.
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
            (9, "delete k\r\n"),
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
}
