//! The store's replies on the connection for commands, each by what was asked.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::order::OrderPosition;
use dynomite_protocol::resp::{Request, reply};

use super::leader_effects::exact;
use super::{OwnStore, StoreEvent, StorePhase};
use crate::cut::CutId;
use crate::error_text;
use crate::inbox;
use crate::limits::LARGE_ANSWER;
use crate::now::Now;
use crate::order::limits::{ANSWER_BYTES, REPAIR_BYTES};
use crate::order::message::put_answer;
use crate::store_info::StoreInfo;

#[derive(Debug)]
pub(super) enum Expected {
    Anything,
    Success,
    /// The answer to a client's request.
    Answer {
        origin: u64,
        id: u64,
        write: bool,
    },
    /// The reply to a write from the other side of a partition.
    Repeated,
    /// `PING` before a demotion.
    Awake,
    /// The end of a batch.
    Marker,
    /// `INFO` after a change of role, or before it.
    Attached,
    Promoted,
    Paused,
    Released,
    Health,
    Check {
        leads: bool,
    },
    Limit,
    /// `PING` after the store has closed the connection for effects.
    Overrun,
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
            let answer = match self.pipe.read(&mut self.inbox) {
                Ok(Some(answer)) => answer,
                Ok(None) => return Ok(()),
                Err(error) => {
                    // An answer above the limit would cost the next leader its store too.
                    self.lose(error.to_string(), true);
                    return Ok(());
                }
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
            Expected::Awake if self.phase != StorePhase::Demoting(None) => {}
            Expected::Awake if answer.starts_with(b"-BUSY") => self.was_busy = true,
            Expected::Awake => {
                // The pause would hold them up.
                self.repeat_markers();
                self.pause(now);
                self.ask(&["INFO"], Expected::Paused);
            }
            Expected::Repeated if reply::is_error(answer) => {
                self.events
                    .push_back(StoreEvent::NotRepeated(refusal(answer)));
            }
            Expected::Cut(id, _) if reply::is_error(answer) => {
                self.events.push_back(StoreEvent::CutFailed(id));
            }
            Expected::Success | Expected::Marker | Expected::Released
                if reply::is_error(answer) =>
            {
                return Err(refusal(answer));
            }
            Expected::Answer { origin, id, write } => self.take_answer(origin, id, write, answer),
            Expected::Marker => self
                .answered
                .push_back(exact(std::mem::take(&mut self.answers))),
            Expected::Attached => self.attached(&StoreInfo::new(answer))?,
            Expected::Promoted => self.promoted(&StoreInfo::new(answer))?,
            Expected::Paused => {
                let info = StoreInfo::new(answer);
                self.verify(&info, true)?;
                self.phase = StorePhase::Demoting(Some(info.number("master_repl_offset")));
            }
            Expected::Released => {
                self.reset();
                self.feed.hang_up_all(&mut self.outputs);
                self.events.push_back(StoreEvent::Released);
            }
            Expected::Health => self.cannot_save = answer.starts_with(b"-MISCONF"),
            // A store that runs a long script answers BUSY.
            Expected::Check { .. } if reply::is_error(answer) => {}
            Expected::Check { leads } => self.checked(&StoreInfo::new(answer), leads)?,
            Expected::Limit if !self.limit_is_raised => self.note_limit(answer),
            Expected::Anything | Expected::Repeated | Expected::Success | Expected::Limit => {}
            Expected::Overrun => {
                let why = "the store has closed its replication stream: a request or script wrote \
                           more than its client-output-buffer-limit, or the engine was stalled";
                self.lose(why.to_owned(), true);
            }
            Expected::Cut(id, position) => {
                let info = StoreInfo::new(answer);
                self.verify(&info, info.is_primary())?;
                let (offset, keys) = (info.number("master_repl_offset"), info.count("keys"));
                let history = self.replication_id.clone();
                self.events
                    .push_back(StoreEvent::Cut(id, *position, history, offset, keys));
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

    fn take_answer(&mut self, origin: u64, id: u64, write: bool, answer: &[u8]) {
        self.window.note_answer(answer.len());
        if self.answers_itself(write, answer) {
            let fits =
                answer.len() <= LARGE_ANSWER || self.answers.len() + answer.len() <= ANSWER_BYTES;
            let answer = if fits {
                answer
            } else {
                error_text::ANSWER_TOO_LARGE
            };
            put_answer(&mut self.answers, origin, id, answer);
        }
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
    fn verify(&self, info: &StoreInfo, leads: bool) -> Result<(), String> {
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

    fn attached(&mut self, info: &StoreInfo) -> Result<(), String> {
        self.verify(info, false)?;
        info.text("master_replid")
            .clone_into(&mut self.replication_id);
        self.failed_commands = Some(info.number("unexpected_error_replies"));
        let id = Bytes::from(self.replication_id.clone());
        self.feed.expect(id, self.attached_at, &mut self.outputs);
        let keys = (!info.deletes_keys()).then(|| info.count("keys"));
        self.events.push_back(StoreEvent::Attached { keys });
        Ok(())
    }

    fn checked(&mut self, info: &StoreInfo, leads: bool) -> Result<(), String> {
        self.verify(info, leads)?;
        self.is_copied = info.number("connected_slaves") > u64::from(leads);
        let failed = info.number("unexpected_error_replies");
        if self
            .failed_commands
            .replace(failed)
            .is_some_and(|before| failed > before)
        {
            let why = "it could not execute an entry: the leader's store may be a newer release";
            self.events.push_back(StoreEvent::Deviated(why));
        }
        Ok(())
    }
}
