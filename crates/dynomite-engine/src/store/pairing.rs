//! Pairs the answers on one RESP connection with their requests, and detects when they get out of
//! sync.
//!
//! An answer carries no request id, so it is matched to a request by position. One extra or missing
//! answer would give every later answer to the wrong request. An *echo* is an `ECHO` command that
//! serves as a marker to check the position:
//!
//! ```text
//!   requests   GET a   GET b   ECHO 7f
//!   answers    a       b       7f        in step
//!              b       7f                the answer to `GET a` is missing
//!              a       a       b  7f     the answer to `GET a` came twice
//! ```
//!
//! Only a caller that holds answers back until the echo arrives can be sure of them. For other
//! callers, an echo limits how long the connection stays out of sync unnoticed.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{reply, write};

use super::fence::{AnswerReader, Fence};
use super::out_of_step::OutOfStep;
use crate::buffer::Outgoing;

#[derive(Debug)]
struct Echo {
    /// The number of the answer that precedes this echo.
    after: u64,
    answer: Bytes,
}

#[derive(Debug, Default)]
pub(super) struct Pairing {
    fence: Fence,
    reader: AnswerReader,
    /// How many answers are expected in total, and how many have arrived. The answers to the
    /// engine's marker commands (fences and echoes) are not counted.
    sent: u64,
    received: u64,
    /// The numbers of the answers that may contain stray line breaks. A marker command (a
    /// [`Fence`]) shows where each of them ends.
    fenced: VecDeque<u64>,
    echoes: VecDeque<Echo>,
    echoes_sent: u64,
    /// The number of the last request after which an echo was sent.
    marked: u64,
    /// The number of the last answer whose echo has arrived.
    confirmed: u64,
    /// The expected answer of the `ECHO` that was due at the previous position. If it arrives now,
    /// the connection is out of sync.
    passed: Option<Bytes>,
    faults: u64,
}

impl Pairing {
    pub(super) fn new(fence: Fence) -> Self {
        Self {
            fence,
            ..Self::default()
        }
    }

    /// Called when the connection has closed.
    pub(super) fn reset(&mut self) {
        *self = Self {
            echoes_sent: self.echoes_sent,
            faults: self.faults,
            ..Self::new(std::mem::take(&mut self.fence))
        };
    }

    pub(super) fn sent(&self) -> u64 {
        self.sent
    }

    pub(super) fn received(&self) -> u64 {
        self.received
    }

    pub(super) fn owes_answers(&self) -> bool {
        self.received < self.sent
    }

    /// Whether requests were sent since the last `ECHO` marker.
    pub(super) fn has_unmarked(&self) -> bool {
        self.marked < self.sent
    }

    /// How many answers have arrived since the last `ECHO` marker confirmed that the connection is
    /// in sync.
    pub(super) fn unconfirmed(&self) -> u64 {
        self.received - self.confirmed
    }

    /// How many connections were closed because their answers were out of sync.
    pub(super) fn faults(&self) -> u64 {
        self.faults
    }

    pub(super) fn record(&mut self, fault: OutOfStep) -> OutOfStep {
        fault.record(&mut self.faults)
    }

    pub(super) fn expect(&mut self, answers: u64) {
        self.sent += answers;
    }

    pub(super) fn push_fence(&mut self, out: &mut Outgoing) {
        out.push(&self.fence.request);
        self.fenced.push_back(self.sent);
    }

    pub(super) fn push_echo(&mut self, out: &mut Outgoing) {
        self.echoes_sent += 1;
        let answer = write::bulk_reply(&self.fence.echo_text(self.echoes_sent));
        out.write(|out| {
            out.extend_from_slice(b"*2\r\n$4\r\nECHO\r\n");
            out.extend_from_slice(&answer);
        });
        self.marked = self.sent;
        self.echoes.push_back(Echo {
            after: self.sent,
            answer,
        });
    }

    /// How many bytes of a bulk string in the next answer have not arrived yet.
    pub(super) fn missing(&self) -> usize {
        self.reader.missing()
    }

    /// The next answer to a request, once it has fully arrived.
    pub(super) fn read(&mut self, inbox: &mut BytesMut) -> Result<Option<Bytes>, OutOfStep> {
        loop {
            let echo = self.echoes.front();
            let is_fenced = self.fenced.front() == Some(&(self.received + 1))
                && echo.is_none_or(|it| it.after > self.received);
            let frame = if is_fenced {
                let echo = echo.map(|it| &it.answer[..]);
                self.reader.read_fenced(inbox, &self.fence, echo)
            } else {
                self.reader.read(inbox)
            };
            let Some(frame) = frame.map_err(|fault| self.record(fault))? else {
                return Ok(None);
            };
            if is_fenced {
                self.fenced.pop_front();
            }
            if self.take(&frame)? {
                return Ok(Some(frame));
            }
        }
    }

    /// Checks that the store's next RESP frame is at the right position. Returns true for an answer
    /// to a request, and false for the answer to an `ECHO` marker.
    pub(super) fn take(&mut self, frame: &[u8]) -> Result<bool, OutOfStep> {
        let passed = self.passed.take();
        let due = self.echoes.pop_front_if(|it| it.after == self.received);
        if self.is_stray_marker(frame, passed.as_ref()) {
            return Err(self.record(OutOfStep::Marker));
        }
        let Some(Echo { after, answer }) = due else {
            if !self.owes_answers() {
                return Err(self.record(OutOfStep::Surplus));
            }
            self.received += 1;
            return Ok(true);
        };
        // Tolerate an error, because a store refuses `ECHO` while it loads its data or runs a long
        // script. An error proves nothing, so if a second `ECHO` was sent at this position, that
        // one decides.
        if answer != frame && !reply::is_error(frame) {
            return Err(self.record(OutOfStep::Marker));
        }
        if answer == frame || self.echoes.front().is_none_or(|it| it.after != after) {
            self.confirmed = after;
        }
        self.passed = Some(answer);
        Ok(false)
    }

    /// Whether the answer to a marker command (an `ECHO` or a fence) has arrived at the wrong
    /// position. This is checked only if the markers are secret, because otherwise a client could
    /// store a value that looks like a marker.
    fn is_stray_marker(&self, frame: &[u8], passed: Option<&Bytes>) -> bool {
        let mut echoes = self.echoes.front().map(|it| &it.answer).into_iter();
        let is_echo = echoes.any(|it| it == frame) || passed.is_some_and(|it| it == frame);
        self.fence.is_secret() && (is_echo || self.fence.is_answered_by(frame))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A connection with requests in flight, and their answers. The requests are `GET`, `ECHO`, a
    /// script with the marker for its end, `ECHO`, `GET` and `ECHO`.
    fn conversation() -> (Pairing, Vec<Bytes>) {
        let (mut pairing, out) = (Pairing::new(Fence::new("run")), &mut Outgoing::default());
        let name = pairing.fence.request.split(|it| *it == b'\n').nth(2);
        let fence = [b"-ERR unknown command ", name.unwrap(), b"\n"].concat();
        let mut answers = Vec::new();
        for value in ["first", "script", "last"] {
            pairing.expect(1);
            answers.push(write::bulk_reply(value.as_bytes()));
            if value == "script" {
                pairing.push_fence(out);
                answers.push(fence.clone().into());
            }
            pairing.push_echo(out);
            answers.extend(pairing.echoes.back().map(|it| it.answer.clone()));
        }
        (pairing, answers)
    }

    /// Feeds `answers` byte by byte. Returns the answers that are passed on, and whether the
    /// connection was then found to be out of sync.
    fn outcome(mut pairing: Pairing, answers: &[Bytes]) -> (Vec<Bytes>, bool) {
        let (mut inbox, mut passed) = (BytesMut::new(), Vec::new());
        for byte in answers.concat() {
            inbox.extend([byte]);
            match pairing.read(&mut inbox) {
                Ok(answer) => passed.extend(answer),
                Err(_) => break,
            }
        }
        (passed, pairing.faults() == 1)
    }

    #[test]
    fn a_dropped_or_doubled_answer_reaches_no_other_request() {
        let own = ["first", "script", "last"].map(|it| write::bulk_reply(it.as_bytes()));
        let (pairing, answers) = conversation();
        assert_eq!(outcome(pairing, &answers), (own.to_vec(), false));
        for (place, copies) in (0..answers.len()).flat_map(|it| [(it, 0), (it, 2)]) {
            let (pairing, mut answers) = conversation();
            let answer = answers[place].clone();
            answers.splice(place..=place, vec![answer; copies]);
            let (passed, is_closed) = outcome(pairing, &answers);
            assert!(own.starts_with(&passed), "{copies} of {place}: {passed:?}");
            // The loss of the last echo goes unnoticed, because nothing follows it.
            assert_eq!(is_closed, (place, copies) != (6, 0), "{copies} of {place}");
        }
    }

    #[test]
    fn a_store_may_refuse_echoes() {
        let (pairing, mut answers) = conversation();
        for place in [1, 4, 6] {
            answers[place] = "-BUSY\r\n".into();
        }
        let (passed, is_closed) = outcome(pairing, &answers);
        assert_eq!((passed.len(), is_closed), (3, false));
    }
}
