//! The protocol of a connection that many clients share.
//!
//! The connection speaks RESP2, and a `HELLO` switches it for the requests whose clients take the store's own RESP3.
//! Only the answer to a `HELLO` says which protocol the next answers have, because a store may refuse the switch.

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
    /// What the last `HELLO` has asked for.
    has_asked_for_resp3: bool,
    /// The number of each answer to a `HELLO` that is still owed, and whether it has asked for RESP3.
    hellos: VecDeque<(u64, bool)>,
    answers_in_resp3: bool,
}

impl Protocol {
    /// Call it before each request whose answer may differ between the protocols.
    #[inline]
    pub(super) fn switch(&mut self, resp3: bool, pairing: &mut Pairing, out: &mut Outgoing) {
        if std::mem::replace(&mut self.has_asked_for_resp3, resp3) != resp3 {
            out.push(&hello(resp3));
            pairing.expect(1);
            self.hellos.push_back((pairing.sent(), resp3));
        }
    }

    /// Whether the answer with this number can be in the connection's protocol, or answers its `HELLO`.
    #[inline]
    pub(super) fn admits(&self, number: u64, answer: &[u8]) -> bool {
        let hello = self.hellos.front().filter(|it| it.0 == number);
        match (hello.map(|it| it.1), answer.first()) {
            (Some(true), first) => matches!(first, Some(b'%' | b'-')),
            // A connection that cannot leave RESP3 would give its types to every client.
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

    /// The answer for the client of the request that has just been answered.
    #[inline]
    pub(super) fn mark(&self, answer: Bytes) -> Bytes {
        if self.answers_in_resp3 {
            reply::mark_as_resp3(answer)
        } else {
            answer
        }
    }
}
