//! Copies a key range from the leader's store to the replicas of another token (the target), and
//! keeps the copy current.
//!
//! ```text
//!   the scan ─────────────────┐           ┌─ small ─▶ whole values ─┐
//!                             ├─▶ size? ──┤                         ├─▶ the target's log
//!   effects ─┬▶ changed keys ─┘           └─ large ─▶ large keys ───┘
//!            └─ edits of a large key ────────────────────▲
//! ```
//!
//! The leader's store reports each change as an *effect*, a command in its replication stream.
//! Reads do not pass through the log, so a read may see a change before its effect arrives. That
//! does no harm, because every effect causes another read, and writes reach the target in the order
//! of their reads. So the last write of each key has its last value.

mod change;
mod changed_keys;
mod commands;
mod expiry;
mod key_scan;
mod large;
mod limits;
mod own_requests;
mod pace;
mod replies;
mod throttle;
mod whole_values;
mod window;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::rescale::Progress;
use dynomite_protocol::resp::Request;

use self::change::{Change, written_keys};
use self::changed_keys::{ChangedKeys, Reason};
use self::commands::Commands;
use self::expiry::ExpiryReader;
pub(super) use self::key_scan::KeyScan;
use self::large::LargeKeys;
use self::limits::{
    BATCH_KEYS, CAUGHT_UP_BYTES, CHANGES_INTERVAL, MAX_CHANGES_BYTES, URGENT_BATCHES,
    URGENT_CHANGES_BYTES,
};
use self::own_requests::{OwnRequests, Purpose};
use self::pace::{Activity, Pace};
pub(super) use self::replies::{cause_of, unexpected};
pub(super) use self::throttle::Throttle;
use self::whole_values::WholeValues;
use super::work::{Failure, OwnRequest, Range, Work};
use crate::interface::Now;
use crate::rescale::work::interrupted;
use crate::store;
use crate::store::{carrier, is_any};

/// The state that the senders of small keys and of large keys share.
#[derive(Debug)]
struct Context {
    own_requests: OwnRequests,
    expiry: ExpiryReader,
    changed: ChangedKeys,
    pace: Pace,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Libraries {
    Unwanted,
    Changed,
    Sent,
}

#[derive(Debug)]
pub(super) struct Transfer {
    range: Range,
    libraries: Libraries,
    is_finishing: bool,
    scan: KeyScan,
    scanned: VecDeque<Bytes>,
    whole: WholeValues,
    large: LargeKeys,
    cx: Context,
    /// When the next changed keys are sent, and how many changed keys are already due.
    changes_at: Duration,
    due_changes: usize,
    /// Batches of changed keys that were sent since the last batch of scanned keys.
    urgent_batches: u32,
}

impl Transfer {
    pub(super) fn new(now: Now, range: Range, with_libraries: bool) -> Self {
        // First ask which expiry commands the store has, because every later read of a key depends
        // on that.
        let mut own_requests = OwnRequests::default();
        own_requests.read(Purpose::Probe, ExpiryReader::probe(), 0);
        Self {
            range,
            libraries: if with_libraries {
                Libraries::Changed
            } else {
                Libraries::Unwanted
            },
            is_finishing: false,
            scan: KeyScan::default(),
            scanned: VecDeque::new(),
            whole: WholeValues::default(),
            large: LargeKeys::default(),
            cx: Context {
                own_requests,
                expiry: ExpiryReader::default(),
                changed: ChangedKeys::default(),
                pace: Pace::new(now),
            },
            changes_at: now.since_start,
            due_changes: 0,
            urgent_batches: 0,
        }
    }

    pub(super) fn set_rate(&mut self, bytes_per_second: Option<u64>) {
        let rate = bytes_per_second.filter(|_| !self.is_finishing);
        self.cx.own_requests.set_rate(rate);
    }

    /// Records which keys have changed, from one batch of commands in the replication stream of the
    /// leader's store. Call it before the answers of that batch are handled.
    pub(super) fn take_effects(&mut self, now: Now, effects: &Bytes) -> Result<(), Failure> {
        let mut in_other_database = false;
        for effect in store::commands(effects) {
            if effect.arg_is(0, "flushall")
                || effect.arg_is(0, "flushdb") && !in_other_database
                || effect.arg_is(0, "swapdb") && effect.args_from(1).any(|it| it == b"0")
            {
                return Err(interrupted("a client has flushed the ring"));
            } else if effect.arg_is(0, "select") {
                in_other_database = effect.arg(1) != b"0";
            } else if effect.arg_is(0, "function") && self.libraries == Libraries::Sent {
                self.libraries = Libraries::Changed;
            } else if in_other_database {
                // Only database 0 is moved. But `MOVE` and `COPY` in another database can write to
                // database 0.
                if is_any(&effect, &["move", "copy"]) {
                    self.note_change(&effect, Change::Replacement)?;
                }
            } else {
                self.large.note_cut(&effect);
                self.note_change(&effect, Change::of(&effect))?;
            }
        }
        let (pace, memory) = (&self.cx.pace, self.cx.changed.memory());
        if pace.is_outrun(now) || memory + self.large.memory() > MAX_CHANGES_BYTES {
            return Err(pace.failure(now, self.cx.own_requests.sent_bytes(), self.large.busiest()));
        }
        Ok(())
    }

    fn note_change(&mut self, effect: &Request, change: Change) -> Result<(), Failure> {
        // Ignore changes once clients' writes have stopped. Only expiries and evictions remain
        // then, and the target expires and evicts keys itself.
        if self.is_finishing {
            return Ok(());
        }
        let keys = written_keys(effect, change).into_iter();
        for key in keys.filter(|key| self.range.contains(key)) {
            self.cx.pace.note_change();
            if self.large.contains(key) {
                self.large.note_change(key, effect, change, &mut self.cx)?;
            } else if change == Change::Replacement {
                self.cx.changed.insert(key, Reason::Replaced);
            } else {
                self.cx.changed.insert(key, Reason::Edited);
            }
        }
        Ok(())
    }

    /// Whether the remaining data could be sent within some tens of milliseconds.
    pub(super) fn is_caught_up(&self) -> bool {
        self.activity() == Activity::OnlyChanges && self.backlog() <= CAUGHT_UP_BYTES
    }

    /// Sends the remaining data at full speed. Call it when clients' writes to the range have
    /// stopped, and [`Self::take_effects`] has been told of all of them.
    pub(super) fn finish(&mut self) {
        self.is_finishing = true;
        self.set_rate(None);
    }

    fn activity(&self) -> Activity {
        if !self.scan.is_done() || !self.scanned.is_empty() || self.whole.measures_scanned_keys() {
            Activity::Scan
        } else if self.large.copies_large_key() {
            Activity::LargeKey
        } else {
            Activity::OnlyChanges
        }
    }

    /// The known work that is left, in bytes.
    fn backlog(&self) -> usize {
        let keys = self.scanned.len() + self.cx.changed.len();
        self.whole.backlog(keys) + self.large.backlog() + self.cx.own_requests.backlog()
    }

    fn advance(&mut self, now: Now) {
        let (backlog, activity) = (self.backlog(), self.activity());
        self.cx.pace.note_backlog(now, backlog, activity);
        if self.is_finishing || now.since_start >= self.changes_at {
            self.changes_at = now.since_start + CHANGES_INTERVAL;
            self.large.wake();
            // Changed keys wait for the end of the scan, so that a key with many changes is sent
            // only once.
            let waits =
                activity == Activity::Scan && self.cx.changed.memory() < URGENT_CHANGES_BYTES;
            self.due_changes = if waits { 0 } else { self.cx.changed.len() };
            self.cx
                .own_requests
                .set_urgent(!waits || self.large.backlog() > 0);
        }
        if self.libraries == Libraries::Changed && self.cx.own_requests.has_room(now) {
            self.libraries = Libraries::Sent;
            let reads = Commands::of(&[b"FUNCTION", b"DUMP"]);
            self.cx.own_requests.read(Purpose::Libraries, reads, 0);
        }
        while self.cx.own_requests.has_room(now) {
            // Give each kind of work one turn, so that no kind starves.
            let turns = [
                self.large.advance(&mut self.cx),
                self.whole.advance(&mut self.cx),
                self.measure_next_keys(),
                self.scan_next_page(),
            ];
            if !turns.contains(&true) {
                break;
            }
        }
    }

    fn measure_next_keys(&mut self) -> bool {
        if !self.whole.takes_keys() {
            return false;
        }
        let scan_has_turn = self.due_changes == 0 || self.urgent_batches >= URGENT_BATCHES;
        let keys = if scan_has_turn && !self.scanned.is_empty() {
            self.urgent_batches = 0;
            let keys = self.scanned.drain(..self.scanned.len().min(BATCH_KEYS));
            keys.map(|key| (key, Reason::Scanned)).collect()
        } else if self.due_changes > 0 {
            let count = self.due_changes.min(BATCH_KEYS);
            self.due_changes -= count;
            self.urgent_batches = self.urgent_batches.saturating_add(1);
            (0..count).filter_map(|_| self.cx.changed.pop()).collect()
        } else {
            return false;
        };
        self.whole.add(keys, &mut self.cx);
        true
    }

    fn scan_next_page(&mut self) -> bool {
        if self.scanned.len() >= 2 * BATCH_KEYS {
            return false;
        }
        let Some(command) = self.scan.next_command() else {
            return false;
        };
        let mut reads = Commands::default();
        reads.push_encoded(&command);
        self.cx.own_requests.read(Purpose::Scan, reads, 0);
        true
    }
}

impl Work for Transfer {
    fn poll(&mut self, now: Now) -> Option<OwnRequest> {
        self.cx.own_requests.pop(now).or_else(|| {
            self.advance(now);
            self.cx.own_requests.pop(now)
        })
    }

    fn take_reply(&mut self, now: Now, reply: Bytes) -> Result<(), Failure> {
        let cx = &mut self.cx;
        let Some((purpose, found)) = cx.own_requests.take_reply(reply) else {
            return Ok(());
        };
        match purpose {
            Purpose::Probe => cx.expiry = ExpiryReader::from_probe(&found)?,
            Purpose::Scan => {
                let keys = self.scan.take_reply(&found[0])?.into_iter();
                self.scanned
                    .extend(keys.filter(|key| self.range.contains(key)));
            }
            Purpose::Libraries if replies::knows_command(&found[0])? => {
                let dump = replies::string(&found[0])?;
                let mut writes = Commands::default();
                writes.push_encoded(&carrier::restore_libraries(&dump));
                cx.own_requests.write_target(None, writes);
            }
            Purpose::Libraries => {}
            Purpose::WholeValues(batch) => {
                self.whole
                    .take_replies(now, batch, &found, &mut self.large, cx)?;
            }
            Purpose::LargeKey(id) => self.large.take_replies(now, &id, &found, cx)?,
        }
        Ok(())
    }

    fn take_own_answer(&mut self, _: Now, answer: Bytes) -> Result<(), Failure> {
        match self.cx.own_requests.end_own_write() {
            Some(id) => self.large.take_own_answer(&id, &answer, &mut self.cx),
            None => replies::integer(&answer).map(drop),
        }
    }

    fn take_target_answer(&mut self, now: Now, answer: Bytes) -> Result<(), Failure> {
        match self.cx.own_requests.end_target_write(now) {
            Some(id) => self.large.take_target_answer(&id, &answer, &mut self.cx),
            None => replies::check_target(&answer),
        }
    }

    fn is_done(&self) -> bool {
        self.scan.is_done()
            && self.libraries != Libraries::Changed
            && self.backlog() == 0
            && self.cx.own_requests.is_idle()
    }

    fn progress(&self, now: Now) -> Progress {
        Progress {
            keys: self.cx.pace.keys(),
            bytes: self.cx.own_requests.sent_bytes(),
            backlog_bytes: self.backlog() as u64,
            elapsed_ms: self.cx.pace.elapsed_ms(now),
            ..self.scan.progress()
        }
    }
}
