//! Reads keys from the leader's store to repair a follower. The result is a list of commands that
//! give the follower's store the same values.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::database::QualifiedKey;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::order::DELIVERY_KEYS;
use dynomite_protocol::resp::{reply, write};

use super::Redis;
use super::applied_position::in_own_database;
use super::databases::within;
use super::effects::LIBRARIES;
use super::replies::Expected;
use crate::interface::Now;
use crate::store::carrier;
use crate::store::own::StoreLinks;
use crate::store::own::limits::REPAIR_BYTES;

#[derive(Debug)]
pub(super) enum Question {
    ExpiryTime,
    TimeToLive,
    Value(QualifiedKey),
    Libraries,
    Record(&'static str),
}

#[derive(Debug, Default)]
pub(super) struct RepairValues {
    commands: BytesMut,
    /// The expiry time of the current key. The store's next answer is the value of that key.
    expiry: u64,
    has_failed: bool,
}

impl RepairValues {
    pub(super) fn take_answer(&mut self, now: Now, question: Question, answer: &Bytes) {
        if self.has_failed {
            return;
        }
        if let Some(error) = reply::pieces(answer).find(|it| reply::is_error(it)) {
            tracing::warn!(error = %Gist::of_answer(error), "the store refuses to read a key for a repair");
            self.has_failed = true;
            return;
        }
        let time = reply::integer(answer).and_then(|it| u64::try_from(it).ok());
        match question {
            Question::ExpiryTime => self.expiry = time.unwrap_or(0),
            Question::TimeToLive => {
                self.expiry = time.map_or(0, |it| carrier::expiry_time(now, it));
            }
            Question::Value(qualified) => {
                let (database, key) = qualified.split();
                let command = match reply::string(answer) {
                    Some(dump) => carrier::restore(key, &dump, self.expiry),
                    None => write::strings_reply([b"DEL", key]),
                };
                self.push(&within(database.in_store(), command));
            }
            Question::Libraries => self.push(&carrier::restore_libraries(
                &reply::string(answer).unwrap_or_default(),
            )),
            Question::Record(key) => {
                let text = reply::elements(answer).and_then(|it| reply::string(it.get(1)?));
                self.push(&match text {
                    Some(text) => in_own_database(&[b"SET", key.as_bytes(), &text]),
                    None => in_own_database(&[b"DEL", key.as_bytes()]),
                });
            }
        }
    }

    fn push(&mut self, command: &[u8]) {
        self.has_failed = self.commands.len() + command.len() > REPAIR_BYTES;
        if !self.has_failed {
            self.commands.extend_from_slice(command);
        }
    }

    /// The commands that restore the keys; `None` if the values are too large, or the store has
    /// refused a read.
    pub(super) fn finish(self) -> Option<Bytes> {
        (!self.has_failed).then(|| self.commands.freeze())
    }
}

impl Redis {
    pub(super) fn ask_for_values(&mut self, links: &mut StoreLinks, ticket: u64, keys: Vec<Bytes>) {
        for key in keys {
            // Read this bookkeeping key from the engine's own database too. It records which writes
            // from other datacenters were applied, so the follower must roll it back together with
            // those writes.
            if let Some(record) = DELIVERY_KEYS.into_iter().find(|it| key == *it) {
                let commands = in_own_database(&[b"GET", &key]);
                links.ask_in_transaction(&commands, 3);
                self.expected
                    .push_back(Expected::Repair(Question::Record(record)));
            }
            let is_before_redis_7 = self.is_before_redis_7;
            let (database, name) = QualifiedKey::split_encoded(&key);
            let mut ask = |words: [&[u8]; 2], question| {
                links.ask_in(database, &words);
                self.expected.push_back(Expected::Repair(question));
            };
            if key == LIBRARIES && !is_before_redis_7 {
                ask([b"FUNCTION", b"DUMP"], Question::Libraries);
            }
            if is_before_redis_7 {
                ask([b"PTTL", name], Question::TimeToLive);
            } else {
                ask([b"PEXPIRETIME", name], Question::ExpiryTime);
            }
            ask(
                [b"DUMP", name],
                Question::Value(QualifiedKey::decode(key.clone())),
            );
        }
        self.ask(links, &["PING"], Expected::Dumped(ticket));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_error_passes_for_a_missing_lifetime_library_or_record() {
        for (question, answer, expiry) in [
            (Question::ExpiryTime, ":7\r\n", Some(7)),
            (Question::TimeToLive, ":-1\r\n", Some(0)),
            (Question::ExpiryTime, "-BUSY\r\n", None),
            (Question::Libraries, "-BUSY\r\n", None),
            (
                Question::Record("r"),
                "*3\r\n+OK\r\n-WRONGTYPE\r\n+OK\r\n",
                None,
            ),
        ] {
            let mut values = RepairValues::default();
            values.take_answer(Now::default(), question, &answer.into());
            values.take_answer(
                Now::default(),
                Question::Value(QualifiedKey::decode("k".into())),
                &"$1\r\nv\r\n".into(),
            );
            assert_eq!(
                values.finish(),
                expiry.map(|it| carrier::restore(b"k", b"v", it))
            );
        }
    }

    #[test]
    fn the_longest_ttl_gives_an_expiry_time_that_a_store_accepts() {
        let now = Now {
            unix_millis: 7,
            ..Now::default()
        };
        let mut values = RepairValues::default();
        let left = format!(":{}\r\n", i64::MAX - 6);
        values.take_answer(now, Question::TimeToLive, &left.into());
        assert_eq!(i64::try_from(values.expiry), Ok(i64::MAX));
    }
}
