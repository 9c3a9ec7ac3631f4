//! Handles the store's replies on the command connection, according to what was sent.

use bytes::Bytes;
use dynomite_order::{ReadTicket, Requester, Store as _, StoreEvent, StorePhase, Ticket};
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::resp::reply;

use super::OwnStore;
use super::deletion::Deletion;
use super::transaction::Commands;
use crate::interface::Now;

#[derive(Debug)]
pub(super) enum Expected {
    Anything,
    Success,
    /// The answer to a client's request.
    Answer(Requester),
    AnswerWithEffects(Requester),
    /// The answer to a follower read.
    Read(ReadTicket, Option<Bytes>),
    Deletion(Requester, Deletion),
    Transaction(Ticket, Box<Commands>),
    Databases,
    /// The answer to one of the smaller reads into which a client's `XREADGROUP` was split.
    Piece(Requester),
    /// A `PING` that was sent in place of a request. The request gets this answer instead of
    /// `PONG`.
    Substitute(Requester, Bytes),
    /// The reply to a replayed write from the other side of a partition.
    Repeated,
    /// The reply to the marker command that ends a batch of requests.
    Marker,
    Health,
    /// The reply to a command of the backend (the code for this kind of store), which handles the
    /// reply itself.
    Backend,
}

impl Expected {
    /// Whether a client's request writes; `None` for a command of the engine itself.
    pub(super) fn is_write(&self) -> Option<bool> {
        match self {
            Self::Answer(requester)
            | Self::AnswerWithEffects(requester)
            | Self::Deletion(requester, _)
            | Self::Piece(requester) => Some(requester.writes()),
            Self::Read(..) => Some(false),
            Self::Transaction(..) => Some(true),
            _ => None,
        }
    }

    /// Whether the answer may be in RESP3. That holds only for answers that go to a client
    /// unchanged, because the engine parses the others itself.
    pub(super) fn takes_resp3(&self) -> bool {
        matches!(self, Self::Answer(it) | Self::AnswerWithEffects(it) if it.takes_resp3)
    }
}

pub(in crate::store) fn refusal(answer: &[u8]) -> String {
    format!("the store refuses: {}", Gist::of_answer(answer))
}

/// Whether an answer to `CONFIG GET` has all these values; `None` after an error.
pub(in crate::store) fn has_settings(answer: &Bytes, wanted: &[(&str, &str)]) -> Option<bool> {
    let words: Vec<_> = reply::elements(answer)?
        .iter()
        .filter_map(reply::string)
        .collect();
    let has = |&(name, value): &(&str, &str)| words.chunks(2).any(|pair| pair == [name, value]);
    Some(wanted.iter().all(has))
}

impl OwnStore {
    pub(super) fn read_replies(&mut self, now: Now) -> Result<(), String> {
        while let Some((expected, answer)) = self.links.next_reply()? {
            match expected {
                // The store is busy with a long read-only script, and has refused the marker that
                // ends a batch of requests. Remember to send the marker again.
                Expected::Marker if answer.starts_with(b"-BUSY") => {
                    self.links.note_refused_marker();
                }
                Expected::Repeated => {
                    if let Some(error) = reply::pieces(&answer).find(|it| reply::is_error(it)) {
                        self.links.report(StoreEvent::NotRepeated(refusal(error)));
                    }
                }
                Expected::Success | Expected::Marker if reply::is_error(&answer) => {
                    return Err(refusal(&answer));
                }
                Expected::Answer(requester) => self.take_answer(requester, answer, false),
                Expected::AnswerWithEffects(requester) => self.take_answer(requester, answer, true),
                Expected::Read(ticket, counted) => self.finish_read(ticket, counted, answer),
                Expected::Deletion(requester, deletion) => {
                    self.batches.add_effect(deletion.trace(&answer));
                    self.take_answer(requester, answer, false);
                }
                Expected::Transaction(ticket, commands) => {
                    self.links
                        .report(StoreEvent::Transacted(ticket, commands.outcomes(answer)));
                }
                Expected::Databases => self.note_databases(answer),
                Expected::Piece(requester) => self.take_piece(requester, &answer),
                Expected::Substitute(requester, answer) => {
                    self.take_answer(requester, answer, false);
                }
                Expected::Marker => self.batches.note_last_answer(),
                Expected::Health => self.cannot_save = answer.starts_with(b"-MISCONF"),
                Expected::Backend => {
                    self.backend.take_reply(&mut self.links, now, &answer)?;
                    if self.phase() == StorePhase::Detached && self.backend.is_idle() {
                        self.reset();
                    }
                }
                Expected::Anything | Expected::Success => {}
            }
        }
        Ok(())
    }

    fn take_piece(&mut self, requester: Requester, piece: &Bytes) {
        let Some(mut read) = self.backlog_read.take() else {
            return;
        };
        if let Some(answer) = read.take(piece) {
            self.take_answer(requester, answer, false);
            self.end_batch();
        } else {
            self.ask_for_piece(read, requester);
        }
    }

    fn take_answer(&mut self, requester: Requester, answer: Bytes, reports_effects: bool) {
        self.window.note_answer(answer.len());
        if self.answers_itself(requester.writes(), &answer) {
            self.batches.note_answer(requester, answer, reports_effects);
        }
    }

    /// Whether this node gives the answer, instead of leaving the request to the next leader. That
    /// changes once the store has refused a write because it cannot save to disk, if another
    /// replica could lead. From then on, only successful writes are answered here.
    fn answers_itself(&mut self, write: bool, answer: &[u8]) -> bool {
        let is_refused = answer.starts_with(b"-MISCONF");
        self.cannot_save |= is_refused;
        self.declines |= is_refused && self.has_substitute;
        !self.declines || write && !is_refused
    }
}
