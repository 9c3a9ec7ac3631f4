//! Copies a range from the leader's store to another group, and keeps the copy current.
//!
//! Every change of a key is followed by a read of that key, and writes reach the target in the order
//! of their reads. So the last write of each key has its last value.

mod changed_keys;
mod key_scan;
mod replies;
mod throttle;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::rescale::{FailureCause, Progress};
use dynomite_protocol::resp::{reply, write};

use self::changed_keys::ChangedKeys;
pub(super) use self::key_scan::KeyScan;
pub(super) use self::replies::unexpected;
pub(super) use self::throttle::Throttle;
use super::work::{Errand, Failure, Range, Work};
use crate::command;
use crate::interface::{Now, millis};
use crate::store::{Block, Verb, commands};

const BATCH_KEYS: usize = 128;
const OPEN_BATCHES: usize = 4;
const CAUGHT_UP_KEYS: usize = 1024;
const MAX_CHANGED_BYTES: usize = 48 << 20;

#[derive(Debug)]
enum Question {
    Scan,
    Libraries,
    Values(Vec<Bytes>),
}

#[derive(Debug)]
pub(super) struct Transfer {
    range: Range,
    with_libraries: bool,
    libraries_changed: bool,
    is_finishing: bool,
    scan: KeyScan,
    changed: ChangedKeys,
    throttle: Throttle,
    errands: VecDeque<Errand>,
    questions: VecDeque<Question>,
    replies: Vec<Bytes>,
    open_writes: usize,
    sent_keys: u64,
    sent_bytes: u64,
    started: Duration,
}

impl Transfer {
    pub(super) fn new(now: Now, range: Range, with_libraries: bool) -> Self {
        Self {
            range,
            with_libraries,
            libraries_changed: with_libraries,
            is_finishing: false,
            scan: KeyScan::default(),
            changed: ChangedKeys::default(),
            throttle: Throttle::new(None),
            errands: VecDeque::new(),
            questions: VecDeque::new(),
            replies: Vec::new(),
            open_writes: 0,
            sent_keys: 0,
            sent_bytes: 0,
            started: now.since_start,
        }
    }

    pub(super) fn set_rate(&mut self, bytes_per_second: Option<u64>) {
        self.throttle.set_rate(bytes_per_second);
    }

    pub(super) fn take_effects(&mut self, _: Now, effects: &Bytes) -> Result<(), Failure> {
        for effect in commands(effects) {
            let is_any = |names: &[&str]| names.iter().any(|name| effect.arg_is(0, name));
            if is_any(&["flushall", "flushdb", "swapdb"]) {
                return Err(Failure {
                    cause: FailureCause::Interrupted,
                    message: "a client has flushed the ring".to_owned(),
                });
            }
            self.libraries_changed |= self.with_libraries && is_any(&["function"]);
            let places = match command::lookup(effect.arg(0)) {
                Some(known) => command::all_keys_of(known, &effect).unwrap_or_default(),
                None => (1..effect.len()).collect(),
            };
            for key in places.into_iter().map(|at| effect.arg(at)) {
                if !self.is_finishing && self.range.contains(key) {
                    self.changed.insert(key);
                }
            }
        }
        if self.changed.memory() > MAX_CHANGED_BYTES {
            return Err(Failure {
                cause: FailureCause::Outrun,
                message: "clients change keys faster than they are copied".to_owned(),
            });
        }
        Ok(())
    }

    pub(super) fn is_caught_up(&self) -> bool {
        self.scan.is_done() && self.changed.len() <= CAUGHT_UP_KEYS
    }

    pub(super) fn finish(&mut self) {
        self.is_finishing = true;
    }

    fn read(&mut self, words: [&[u8]; 2]) {
        let command = write::strings_reply(words);
        self.errands.push_back(Errand::Read(command));
    }

    fn ask(&mut self) {
        if std::mem::take(&mut self.libraries_changed) {
            self.read([b"FUNCTION", b"DUMP"]);
            self.questions.push_back(Question::Libraries);
        }
        if self.changed.len() < CAUGHT_UP_KEYS
            && let Some(command) = self.scan.next_command()
        {
            self.errands.push_back(Errand::Read(command));
            self.questions.push_back(Question::Scan);
        }
        let keys = std::iter::from_fn(|| self.changed.pop());
        let keys: Vec<_> = keys.take(BATCH_KEYS).collect();
        for key in &keys {
            self.read([b"DUMP", key]);
            self.read([b"PTTL", key]);
        }
        if !keys.is_empty() {
            self.questions.push_back(Question::Values(keys));
        }
    }

    fn send(&mut self, payload: Bytes) {
        self.open_writes += 1;
        self.sent_bytes += payload.len() as u64;
        self.throttle.spend(payload.len());
        self.errands.push_back(Errand::WriteTarget(payload));
    }

    fn send_values(&mut self, now: Now, keys: &[Bytes], found: &[Bytes]) -> Result<(), Failure> {
        let mut out = BytesMut::new();
        for (key, pair) in keys.iter().zip(found.chunks(2)) {
            let left = replies::integer(&pair[1])?;
            let Some(dump) = replies::string_or_nil(&pair[0])?.filter(|_| left != -2) else {
                write::strings(&mut out, [&b"UNLINK"[..], key]);
                continue;
            };
            let at = u64::try_from(left).map_or(0, |left| now.unix_millis + left);
            let at = at.to_string();
            let words: [&[u8]; 6] = [b"RESTORE", key, at.as_bytes(), &dump, b"REPLACE", b"ABSTTL"];
            write::strings(&mut out, words);
        }
        self.sent_keys += keys.len() as u64;
        let block = Block {
            verb: Verb::Exec,
            watch: Bytes::new(),
            count: 0,
            requests: out.freeze(),
        };
        self.send(block.write());
        Ok(())
    }
}

impl Work for Transfer {
    fn poll(&mut self, now: Now) -> Option<Errand> {
        if self.errands.is_empty()
            && self.questions.len() + self.open_writes < OPEN_BATCHES
            && (self.is_finishing || self.throttle.is_open(now))
        {
            self.ask();
        }
        self.errands.pop_front()
    }

    fn take_reply(&mut self, now: Now, reply: Bytes) -> Result<(), Failure> {
        self.replies.push(reply);
        if matches!(self.questions.front(), Some(Question::Values(keys)) if self.replies.len() < 2 * keys.len())
        {
            return Ok(());
        }
        let found = std::mem::take(&mut self.replies);
        match self.questions.pop_front() {
            Some(Question::Scan) => {
                for key in self.scan.take_reply(&found[0])? {
                    if self.range.contains(&key) {
                        self.changed.insert(&key);
                    }
                }
            }
            Some(Question::Libraries) => {
                if let Some(dump) = reply::string(&found[0]) {
                    let words: [&[u8]; 4] = [b"FUNCTION", b"RESTORE", &dump, b"FLUSH"];
                    self.send(write::strings_reply(words));
                }
            }
            Some(Question::Values(keys)) => self.send_values(now, &keys, &found)?,
            None => return Err(unexpected(&found[0])),
        }
        Ok(())
    }

    fn take_own_answer(&mut self, _: Now, answer: Bytes) -> Result<(), Failure> {
        Err(unexpected(&answer))
    }

    fn take_target_answer(&mut self, _: Now, answer: Bytes) -> Result<(), Failure> {
        self.open_writes -= 1;
        replies::check_target(&answer)
    }

    fn is_done(&self) -> bool {
        self.scan.is_done()
            && !self.libraries_changed
            && self.changed.len() + self.questions.len() + self.open_writes == 0
    }

    fn progress(&self, now: Now) -> Progress {
        Progress {
            keys: self.sent_keys,
            bytes: self.sent_bytes,
            changed_keys: self.changed.len() as u64,
            elapsed_ms: millis(now.since_start.saturating_sub(self.started)),
            ..self.scan.progress()
        }
    }
}
