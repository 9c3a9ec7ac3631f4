//! The store's replies on the connection for commands, each by what was asked.

use bytes::{Bytes, BytesMut};
use dynomite_order::{CutId, Store as _, StoreCut};
use dynomite_protocol::order::OrderPosition;
use dynomite_protocol::resp::{Request, reply};
use dynomite_protocol::store::{Info, Release};

use super::info::{deletes_keys, largest_write, rejected_effects};
use super::limits::{ANSWER_BYTES, REPAIR_BYTES};
use super::{OwnStore, Requester, StoreEvent, StorePhase};
use crate::buffer::inbox;
use crate::error_text;
use crate::interface::Now;
use crate::limits::LARGE_ANSWER;

#[derive(Debug)]
pub(super) enum Expected {
    Anything,
    Success,
    /// The answer to a client's request.
    Answer(Requester),
    AnswerWithEffects(Requester),
    /// The answer to a piece of a client's `XREADGROUP`.
    Piece(Requester),
    /// `PING` in place of a request that gets this error.
    Refused(Requester, &'static [u8]),
    /// The reply to a write from the other side of a partition.
    Repeated,
    /// `PING` before a change of role.
    Awake,
    /// The end of a batch.
    Marker,
    /// `INFO` after a change of role, or before it.
    Attached,
    Promoted,
    Paused,
    Released,
    Bookmark,
    Health,
    Check {
        leads: bool,
    },
    Limit,
    /// The list of the store's replicas.
    Copies,
    /// `INFO` after a follower's store has reached this offset.
    Rejections(u64),
    Cut(CutId, Box<OrderPosition>),
    /// The three questions about a key of a repair. Each answer is passed to the next question.
    ExpiryTime,
    TimeToLive(Option<i64>),
    Value(Bytes, i64),
    Libraries,
    Dumped(u64),
}

fn refusal(answer: &[u8]) -> String {
    format!(
        "the store refuses: {}",
        String::from_utf8_lossy(answer).trim()
    )
}

impl OwnStore {
    pub(super) fn read_replies(&mut self, now: Now, bytes: BytesMut) -> Result<(), String> {
        inbox::append(&mut self.inbox, bytes);
        loop {
            let read = self.pipe.read(&mut self.inbox);
            let Some(answer) = read.map_err(|error| error.to_string())? else {
                if self.inbox.is_empty() {
                    // An empty inbox would keep the buffer of a large answer.
                    self.inbox = BytesMut::new();
                }
                return Ok(());
            };
            let Some(answer) = self.pipe.take(answer, &mut self.commands.out) else {
                continue;
            };
            let expected = self
                .expected
                .pop_front()
                .ok_or("an answer without a request")?;
            self.take_reply(now, expected, &answer)?;
        }
    }

    fn take_reply(&mut self, now: Now, expected: Expected, answer: &Bytes) -> Result<(), String> {
        match expected {
            // A long script of a reader holds the store: the batch ends with a later marker.
            Expected::Marker if answer.starts_with(b"-BUSY") => self.refused_markers += 1,
            Expected::Awake if answer.starts_with(b"-BUSY") => self.was_busy = true,
            Expected::Awake => self.change_role(now),
            Expected::Repeated if reply::is_error(answer) => {
                self.events
                    .push_back(StoreEvent::NotRepeated(refusal(answer)));
            }
            Expected::Cut(id, _) if reply::is_error(answer) => {
                self.events.push_back(StoreEvent::Cut(id, None));
            }
            Expected::Success | Expected::Marker | Expected::Released
                if reply::is_error(answer) =>
            {
                return Err(refusal(answer));
            }
            Expected::Answer(requester) => self.take_answer(requester, answer.clone()),
            Expected::AnswerWithEffects(requester) => {
                self.reports_effects = self.answers.is_empty();
                self.take_answer(requester, answer.clone());
                self.reports_effects &= !self.answers.is_empty();
            }
            Expected::Piece(requester) => self.take_piece(requester, answer),
            Expected::Refused(requester, error) => {
                self.take_answer(requester, error_text::reply(error));
            }
            Expected::Marker => {
                self.answer_bytes = 0;
                let reports_effects = std::mem::take(&mut self.reports_effects);
                self.answered
                    .push_back((std::mem::take(&mut self.answers), reports_effects));
            }
            Expected::Attached => self.attached(&Info::parse(&String::from_utf8_lossy(answer)))?,
            Expected::Promoted => self.promoted(&Info::parse(&String::from_utf8_lossy(answer)))?,
            Expected::Paused => {
                let text = String::from_utf8_lossy(answer);
                let info = Info::parse(&text);
                self.verify(&info, true)?;
                self.phase = StorePhase::Demoting;
                self.last_offset = Some(info.number("master_repl_offset"));
            }
            Expected::Released => {
                self.reset();
                self.feed.hang_up_all(&mut self.outputs);
            }
            Expected::Bookmark => {
                self.reset();
                self.events
                    .push_back(StoreEvent::Bookmark(reply::string(answer)));
            }
            Expected::Health => self.cannot_save = answer.starts_with(b"-MISCONF"),
            // A store that runs a long script answers BUSY, and is asked again later.
            Expected::Check { .. } | Expected::Rejections(_) if reply::is_error(answer) => {}
            Expected::Rejections(offset) => {
                self.note_rejections(offset, &Info::parse(&String::from_utf8_lossy(answer)))?;
            }
            Expected::Check { leads } => {
                self.checked(&Info::parse(&String::from_utf8_lossy(answer)), leads)?;
            }
            Expected::Limit => self.note_limit(answer),
            Expected::Copies => self.end_slow_copies(answer),
            Expected::Anything | Expected::Repeated | Expected::Success => {}
            Expected::Cut(id, position) => {
                let text = String::from_utf8_lossy(answer);
                let info = Info::parse(&text);
                self.verify(&info, info.is_primary())?;
                let cut = StoreCut {
                    position: *position,
                    replication_id: self.replication_id.clone(),
                    offset: info.number("master_repl_offset"),
                    keys: info.count("keys"),
                };
                self.events.push_back(StoreEvent::Cut(id, Some(cut)));
            }
            Expected::ExpiryTime => {
                if let Some(Expected::TimeToLive(exact)) = self.expected.front_mut() {
                    *exact = reply::integer(answer);
                }
            }
            Expected::TimeToLive(exact) => {
                // Redis 6.2 has no PEXPIRETIME.
                let left = reply::integer(answer).filter(|left| *left >= 0);
                let estimate = left.map(|left| left.saturating_add_unsigned(now.unix_millis));
                if let Some(Expected::Value(_, expiry)) = self.expected.front_mut() {
                    *expiry = exact.or(estimate).unwrap_or(0).max(0);
                }
            }
            Expected::Value(..) if reply::is_error(answer) => return Err(refusal(answer)),
            Expected::Value(key, expiry) => self.note_value(&key, expiry, answer),
            Expected::Libraries => self.note_libraries(answer),
            Expected::Dumped(ticket) => {
                let values = std::mem::take(&mut self.dumped).freeze();
                let values = (values.len() <= REPAIR_BYTES).then_some(values);
                self.events.push_back(StoreEvent::Dumped(ticket, values));
            }
        }
        Ok(())
    }

    fn take_piece(&mut self, requester: Requester, piece: &Bytes) {
        let Some(mut read) = self.backlog_read.take() else {
            return;
        };
        if let Some(answer) = read.take(piece) {
            self.take_answer(requester, answer);
            self.end_batch();
        } else {
            self.ask_for_piece(read, requester);
        }
    }

    fn take_answer(&mut self, requester: Requester, mut answer: Bytes) {
        self.window.note_answer(answer.len());
        if self.answers_itself(requester.writes(), &answer) {
            if answer.len() > LARGE_ANSWER && self.answer_bytes + answer.len() > ANSWER_BYTES {
                answer = error_text::reply(error_text::ANSWER_TOO_LARGE);
            }
            self.answer_bytes += answer.len();
            self.answers.push((requester, answer));
        }
    }

    /// Whether an answer goes into its entry. Once the store refuses a write because it cannot save,
    /// requests without an effect get no answer here, and go to the next leader.
    fn answers_itself(&mut self, write: bool, answer: &[u8]) -> bool {
        let is_refused = answer.starts_with(b"-MISCONF");
        self.cannot_save |= is_refused;
        self.declines |= is_refused && self.has_substitute;
        !self.declines || write && !is_refused
    }

    fn note_value(&mut self, key: &[u8], expiry: i64, dump: &Bytes) {
        if self.dumped.len() > REPAIR_BYTES {
            return;
        }
        let expiry = expiry.to_string();
        let command = match reply::string(dump) {
            Some(dump) => {
                let words = [
                    &b"RESTORE"[..],
                    key,
                    expiry.as_bytes(),
                    &dump,
                    b"REPLACE",
                    b"ABSTTL",
                ];
                Request::from_args(&words)
            }
            None => Request::from_args(&[&b"DEL"[..], key]),
        };
        self.dumped.extend_from_slice(command.raw());
    }

    /// A store without functions answers with an error.
    fn note_libraries(&mut self, dump: &Bytes) {
        if let Some(dump) = reply::string(dump) {
            let words = [&b"FUNCTION"[..], b"RESTORE", &dump, b"FLUSH"];
            self.dumped
                .extend_from_slice(Request::from_args(&words).raw());
        }
    }

    /// Fails if another program has given the store another role or other data, as a copy or a restore
    /// does.
    fn verify(&self, info: &Info<'_>, leads: bool) -> Result<(), String> {
        let port = self.feed_at.as_ref().map_or(0, |(_, port)| *port);
        let has_role = if leads {
            info.is_primary()
        } else {
            info.follows(port)
        };
        let id = &self.replication_id;
        let is_same = id.is_empty() || info.text("master_replid") == id;
        (has_role && is_same)
            .then_some(())
            .ok_or_else(|| "the store was given other data".to_owned())
    }

    fn attached(&mut self, info: &Info<'_>) -> Result<(), String> {
        self.verify(info, false)?;
        info.text("master_replid")
            .clone_into(&mut self.replication_id);
        self.rejected_effects = rejected_effects(info);
        self.largest_write = largest_write(info);
        self.rank = info.release().map_or(0, Release::rank);
        let id = Bytes::from(self.replication_id.clone());
        self.feed.expect(id, self.attached_at, &mut self.outputs);
        let keys = (!deletes_keys(info)).then(|| info.count("keys"));
        self.events.push_back(StoreEvent::Attached { keys });
        Ok(())
    }

    fn checked(&mut self, info: &Info<'_>, leads: bool) -> Result<(), String> {
        self.verify(info, leads)?;
        self.is_copied = info.number("connected_slaves") > u64::from(leads);
        self.largest_write = largest_write(info);
        Ok(())
    }
}
