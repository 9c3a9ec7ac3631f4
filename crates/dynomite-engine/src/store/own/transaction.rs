//! Translates the steps of a transaction into commands, and the store's answer into the outcomes of
//! those steps. These transactions implement local writes, which a datacenter acknowledges itself
//! and sends to the home later.
//!
//! Each `SELECT` is inside the transaction, and a store that refuses it executes nothing. So a
//! write that is meant for the database of pending local writes (the overlays) never reaches the
//! replicated data.

use bytes::{Bytes, BytesMut};
use dynomite_order::{Expiry, Outcome, Outcomes, Step, Transaction};
use dynomite_protocol::database::StoreDatabase;
use dynomite_protocol::resp::{Request, reply, write};

use super::{commands, is_any};
use crate::store::carrier::{self, Recipient};

/// How to read the answer to one command.
#[derive(Debug)]
enum Reading {
    /// A helper command that is not one of the steps, and must succeed.
    Success,
    /// A helper command that is not one of the steps, and may fail.
    Nothing,
    Answer,
    Text,
    Number,
    Expiry,
    Value(Bytes),
    /// A `PING` that was sent in place of a command. The step gets this error.
    Refusal(Bytes),
}

/// The commands to send between `MULTI` and `EXEC`. A single command is sent without them.
#[derive(Debug, Default)]
pub(super) struct Commands {
    bytes: BytesMut,
    readings: Vec<Reading>,
    database: StoreDatabase,
    recipient: Recipient,
}

impl Commands {
    pub(super) fn of(transaction: Transaction, recipient: Recipient) -> Self {
        let mut commands = Self {
            bytes: BytesMut::with_capacity(512),
            recipient,
            ..Self::default()
        };
        let (steps, database) = match transaction {
            Transaction::ResetOverlays { .. } => {
                commands.add(
                    StoreDatabase::OVERLAYS,
                    &[b"FLUSHDB", b"ASYNC"],
                    Reading::Success,
                );
                (Vec::new(), StoreDatabase::ZERO)
            }
            Transaction::Overlays(steps) => (steps, StoreDatabase::OVERLAYS),
            Transaction::Read(steps) | Transaction::Batch(steps) => (steps, StoreDatabase::ZERO),
        };
        for step in steps {
            commands.add_step(step, database);
        }
        commands.select(StoreDatabase::ZERO);
        commands
    }

    /// A transaction that changes nothing. It succeeds only if the store has the extra databases in
    /// which the engine keeps writes that the home has not confirmed yet.
    pub(super) fn probe() -> Self {
        let mut commands = Self::default();
        commands.select(StoreDatabase::OVERLAYS);
        commands.select(StoreDatabase::ZERO);
        commands
    }

    fn select(&mut self, database: StoreDatabase) {
        if std::mem::replace(&mut self.database, database) != database {
            self.add(
                database,
                &[b"SELECT", database.to_string().as_bytes()],
                Reading::Success,
            );
        }
    }

    fn add(&mut self, database: StoreDatabase, words: &[&[u8]], reading: Reading) {
        self.select(database);
        write::array(&mut self.bytes, words.len());
        for word in words {
            write::bulk(&mut self.bytes, word);
        }
        self.readings.push(reading);
    }

    fn add_for_record(&mut self, words: &[&[u8]], reading: Reading) {
        self.add(StoreDatabase::RECORDS, words, reading);
    }

    fn run(&mut self, database: StoreDatabase, command: &[u8], reading: Reading) {
        self.select(database);
        self.bytes.extend_from_slice(command);
        self.readings.push(reading);
    }

    fn add_step(&mut self, step: Step, database: StoreDatabase) {
        match step {
            Step::Run(mut command) => match self.recipient.adapt_command(&mut command) {
                Ok(()) => self.run(database, &command, Reading::Answer),
                Err(unfit) => self.add(database, &[b"PING"], Reading::Refusal(unfit.reply())),
            },
            Step::Repeat(command, times) => {
                let (command, times) = multiplied(&command, times)
                    .map_or((command, times), |it| (it.raw().clone(), 1));
                for _ in 1..times {
                    self.run(database, &command, Reading::Nothing);
                }
                self.run(database, &command, Reading::Answer);
            }
            Step::Delete(key) => self.add(database, &[b"UNLINK", &key], Reading::Answer),
            Step::SetExpiry(key, Expiry::NEVER) => {
                self.add(database, &[b"PERSIST", &key], Reading::Answer);
            }
            Step::SetExpiry(key, time) => self.add(
                database,
                &[b"PEXPIREAT", &key, time.0.to_string().as_bytes()],
                Reading::Answer,
            ),
            Step::SetMissingExpiry(key, time) => self.add(
                database,
                &[b"PEXPIREAT", &key, time.0.to_string().as_bytes(), b"NX"],
                Reading::Answer,
            ),
            Step::ReadExpiry(key) => self.add(database, &[b"PEXPIRETIME", &key], Reading::Expiry),

            Step::ReadSize(key) => {
                self.add(database, &[b"MEMORY", b"USAGE", &key], Reading::Number);
            }
            Step::ReadValue(key) => {
                self.add(database, &[b"DUMP", &key], Reading::Value(key.clone()));
            }
            Step::Copy(key) => self.add(
                StoreDatabase::ZERO,
                &[
                    b"COPY",
                    &key,
                    &key,
                    b"DB",
                    StoreDatabase::OVERLAYS.to_string().as_bytes(),
                ],
                Reading::Answer,
            ),
            Step::ReadRecord(key) => {
                self.add_for_record(&[b"GET", key.as_bytes()], Reading::Text);
            }
            Step::ReadRecordLength(key) => {
                self.add_for_record(&[b"STRLEN", key.as_bytes()], Reading::Number);
            }
            Step::ExtendRecord(key, text) => {
                self.add_for_record(&[b"APPEND", key.as_bytes(), &text], Reading::Answer);
            }
            Step::WriteRecord(key, text) if text.is_empty() => {
                self.add_for_record(&[b"DEL", key.as_bytes()], Reading::Answer);
            }
            Step::WriteRecord(key, text) => {
                self.add_for_record(&[b"SET", key.as_bytes(), &text], Reading::Answer);
            }
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.readings.len() as u64
    }

    pub(super) fn take_bytes(&mut self) -> Bytes {
        std::mem::take(&mut self.bytes).freeze()
    }

    pub(super) fn outcomes(self, answer: Bytes) -> Outcomes {
        let answers = if self.count() == 1 {
            vec![answer]
        } else {
            reply::elements(&answer)
                .filter(|it| it.len() == self.readings.len())
                .ok_or(answer)?
        };
        let mut outcomes = Vec::with_capacity(answers.len());
        for (reading, answer) in self.readings.into_iter().zip(answers) {
            let number = reply::integer(&answer);
            outcomes.push(match reading {
                Reading::Nothing => continue,
                Reading::Answer | Reading::Text if reply::is_error(&answer) => {
                    Outcome::Error(answer)
                }
                _ if reply::is_error(&answer) => return Err(answer),
                Reading::Success => continue,
                Reading::Refusal(error) => Outcome::Error(error),
                Reading::Answer => Outcome::Answer(answer),
                Reading::Text => Outcome::Answer(reply::string(&answer).unwrap_or_default()),
                Reading::Expiry if number == Some(-1) => Outcome::Number(Expiry::NEVER.0),
                Reading::Expiry | Reading::Number => {
                    Outcome::Number(number.and_then(|it| it.try_into().ok()).unwrap_or(0))
                }
                Reading::Value(key) => {
                    let restore = |dump: Bytes| carrier::restore(&key, &dump, 0);
                    Outcome::Answer(reply::string(&answer).map_or_default(restore))
                }
            });
        }
        Ok(outcomes)
    }
}

/// A single increment with the same result as running `command` `times` times; `None` for other
/// commands, or on overflow.
fn multiplied(command: &[u8], times: u32) -> Option<Request> {
    let request = commands(command).next()?;
    if is_any(&request, &["incr", "decr"]) {
        let name = [request.arg(0), b"BY"].concat();
        return Some(Request::from_args(&[
            &name,
            request.arg(1),
            times.to_string().as_bytes(),
        ]));
    }
    let last = is_any(&request, &["incrby", "decrby", "hincrby"]).then(|| request.len() - 1)?;
    let sum = request.number(last)?.checked_mul(times.into())?;
    Some(request.with_arg(last, sum.to_string().as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_increments_become_one_command_and_other_repetitions_have_one_outcome() {
        let raw = |text: &str| write::strings_reply(text.split(' '));
        let huge = "INCRBY k 9000000000000000000";
        for (command, sent, count) in [
            ("INCR k", "INCRBY k 3", 1),
            ("DECR k", "DECRBY k 3", 1),
            ("HINCRBY k 1 -2", "HINCRBY k 1 -6", 1),
            (huge, huge, 3),
            ("RPUSH k 1", "RPUSH k 1", 3),
        ] {
            let mut commands = Commands::of(
                Transaction::Batch(vec![Step::Repeat(raw(command), 3)]),
                Recipient::default(),
            );
            assert_eq!(commands.take_bytes(), raw(sent).repeat(count));
            let answer = if count == 1 {
                ":3\r\n"
            } else {
                "*3\r\n-ERR\r\n:2\r\n:3\r\n"
            };
            assert_eq!(
                commands.outcomes(answer.into()),
                Ok(vec![Outcome::Answer(":3\r\n".into())])
            );
        }
    }
}
