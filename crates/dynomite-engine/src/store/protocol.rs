//! Switches a connection that many clients share between RESP2 and RESP3.
//!
//! The connection speaks RESP2 by default. A `HELLO` switches it to RESP3 for requests whose
//! clients get the store's RESP3 answer unchanged. A store may refuse the switch, so only the
//! answer to a `HELLO` shows which protocol the next answers use.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_protocol::resp::reply;

use super::pairing::Pairing;
use crate::buffer::Outgoing;

pub(super) const fn hello(resp3: bool) -> Bytes {
    Bytes::from_static(if resp3 {
        b"*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n"
    } else {
        b"*2\r\n$5\r\nHELLO\r\n$1\r\n2\r\n"
    })
}

#[derive(Debug, Default)]
pub(super) struct Protocol {
    /// Whether the last `HELLO` asked for RESP3.
    has_asked_for_resp3: bool,
    /// For each unanswered `HELLO`: the number of its answer, and whether it asked for RESP3.
    hellos: VecDeque<(u64, bool)>,
    answers_in_resp3: bool,
}

impl Protocol {
    /// Sends a `HELLO` if the protocol must change. Call it before each request whose answer may
    /// differ between the protocols.
    #[inline]
    pub(super) fn switch(&mut self, resp3: bool, pairing: &mut Pairing, out: &mut Outgoing) {
        if std::mem::replace(&mut self.has_asked_for_resp3, resp3) != resp3 {
            out.push(&hello(resp3));
            pairing.expect(1);
            self.hellos.push_back((pairing.sent(), resp3));
        }
    }

    /// Whether the answer with this number is valid in the connection's current protocol, or is a
    /// valid answer to a `HELLO`.
    #[inline]
    pub(super) fn admits(&self, number: u64, answer: &[u8]) -> bool {
        let hello = self.hellos.front().filter(|it| it.0 == number);
        match (hello.map(|it| it.1), answer.first()) {
            (Some(true), first) => matches!(first, Some(b'%' | b'-')),
            // Reject a failed switch back to RESP2. A connection that is stuck in RESP3 would send
            // RESP3 types to every client.
            (Some(false), first) => {
                first == Some(&b'*') || reply::is_error(answer) && !self.answers_in_resp3
            }
            (None, Some(b'+' | b'-' | b':' | b'$' | b'*')) => true,
            (None, _) => self.answers_in_resp3,
        }
    }

    /// Returns whether this is the answer to a `HELLO`.
    #[inline]
    pub(super) fn take_hello(&mut self, number: u64, answer: &[u8]) -> bool {
        let hello = self.hellos.pop_front_if(|it| it.0 == number);
        if let Some((_, resp3)) = hello.filter(|_| !reply::is_error(answer)) {
            self.answers_in_resp3 = resp3;
        }
        hello.is_some()
    }

    /// Tags the answer that has just arrived as RESP3, if the connection is in RESP3.
    #[inline]
    pub(super) fn mark(&self, answer: Bytes) -> Bytes {
        if self.answers_in_resp3 {
            reply::mark_as_resp3(answer)
        } else {
            answer
        }
    }
}
