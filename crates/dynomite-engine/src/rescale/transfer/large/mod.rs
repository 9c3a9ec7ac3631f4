//! Moves large keys in pieces. Later edits of such a key are sent alone, without the rest of the
//! value.
//!
//! The pieces are written under the key's real name. No client sees an incomplete value, because
//! the target does not own the key yet.
//!
//! | type | first copy | later edits |
//! |---|---|---|
//! | hash, set, sorted set (`members`) | a scan | the changed members are read again |
//! | string, list, stream (`sequence`) | ranges of a value that does not change | the effects are replayed |

mod key;
mod list_ends;
mod members;
mod piece_size;
mod ranges;
mod sequence;
mod stream;
mod surplus;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use dynomite_protocol::rescale::{FailureCause, MOVE_KEY_PREFIX};
use dynomite_protocol::resp::{Request, reply};

pub(super) use self::key::KeyId;
use self::key::{LargeKey, Setback};
use super::change::Change;
use super::changed_keys::Reason;
use super::limits::{
    COPYING_BYTES, EDITED_KEY, LARGE_KEY, MAX_ATTEMPTS, MAX_EDITED_KEYS, MAX_WHOLE_KEY,
};
use super::{Context, replies};
use crate::interface::Now;
use crate::rescale::work::Failure;

/// Sums of memory and remaining work over all large keys of a migration.
#[derive(Debug, Default)]
struct Totals {
    memory: usize,
    backlog: usize,
    copying_bytes: usize,
    incomplete_large_keys: usize,
}

impl Totals {
    fn apply(&mut self, key: &LargeKey, operation: fn(usize, usize) -> usize) {
        let is_large = !key.is_complete() && key.size() > LARGE_KEY;
        let copying = if key.is_copying() { key.size() } else { 0 };
        self.memory = operation(self.memory, key.memory());
        self.backlog = operation(self.backlog, key.backlog());
        self.copying_bytes = operation(self.copying_bytes, copying);
        self.incomplete_large_keys = operation(self.incomplete_large_keys, is_large.into());
    }

    fn add(&mut self, key: &LargeKey) {
        self.apply(key, |total, part| total + part);
    }

    fn subtract(&mut self, key: &LargeKey) {
        self.apply(key, |total, part| total - part);
    }
}

/// All large keys of a key migration. A key that has work left either has one request in flight, or
/// is in one of the three queues.
#[derive(Debug, Default)]
pub(super) struct LargeKeys {
    keys: BTreeMap<Bytes, LargeKey>,
    /// Keys whose copy has not started.
    waiting: VecDeque<KeyId>,
    ready: VecDeque<KeyId>,
    /// Fully copied keys that collect edits until the next [`Self::wake`].
    edited: VecDeque<KeyId>,
    totals: Totals,
    last_serial: u64,
    failed_attempts: BTreeMap<Bytes, u32>,
}

impl LargeKeys {
    /// The size above which a key is moved in pieces.
    pub(super) fn threshold(&self, reason: Reason) -> usize {
        match reason {
            Reason::Edited if self.keys.len() < MAX_EDITED_KEYS => EDITED_KEY,
            Reason::Edited | Reason::Scanned => LARGE_KEY,
            Reason::Replaced => MAX_WHOLE_KEY,
        }
    }

    pub(super) fn contains(&self, name: &[u8]) -> bool {
        self.keys.contains_key(name)
    }

    pub(super) fn add(&mut self, name: &[u8], size: usize) {
        if self.contains(name) {
            return;
        }
        self.last_serial += 1;
        let id = KeyId {
            name: Bytes::copy_from_slice(name),
            serial: self.last_serial,
        };
        let key = LargeKey::new(id.clone(), size);
        self.totals.add(&key);
        self.keys.insert(id.name.clone(), key);
        self.waiting.push_back(id);
    }

    pub(super) fn wake(&mut self) {
        self.ready.append(&mut self.edited);
    }

    /// Sends the next request for one queued large key. Returns whether there was such a key.
    pub(super) fn advance(&mut self, cx: &mut Context) -> bool {
        let may_begin = self.totals.copying_bytes < COPYING_BYTES;
        let next = may_begin.then(|| self.waiting.pop_front()).flatten();
        let Some(id) = next.or_else(|| self.ready.pop_front()) else {
            return false;
        };
        self.update(&id, |key| key.ask(cx));
        true
    }

    /// Checks whether a replicated command is one of the migration's own writes to a helper key.
    /// Such a write shows which edits of a large key came before a snapshot or a read of that key.
    pub(super) fn note_cut(&mut self, effect: &Request) {
        let (name, helper) = if effect.arg_is(0, "copy") {
            (effect.arg(1), effect.arg(2))
        } else {
            (effect.arg(2), effect.arg(1))
        };
        if helper.starts_with(MOVE_KEY_PREFIX)
            && let Some(id) = self.id_of(name)
        {
            self.update(&id, |key| key.note_cut(helper));
        }
    }

    pub(super) fn note_change(
        &mut self,
        name: &[u8],
        effect: &Request,
        change: Change,
        cx: &mut Context,
    ) -> Result<(), Failure> {
        let Some(id) = self.id_of(name) else {
            return Ok(());
        };
        let outcome = self.update(&id, |key| key.note_change(effect, change));
        self.settle(&id, outcome, cx)
    }

    pub(super) fn take_replies(
        &mut self,
        now: Now,
        id: &KeyId,
        found: &[Bytes],
        cx: &mut Context,
    ) -> Result<(), Failure> {
        let outcome = self.update(id, |key| key.take_replies(now, found, cx));
        self.settle(id, outcome, cx)
    }

    pub(super) fn take_own_answer(
        &mut self,
        id: &KeyId,
        answer: &Bytes,
        cx: &mut Context,
    ) -> Result<(), Failure> {
        if reply::is_error(answer) && !replies::is_out_of_memory(answer) {
            return Err(replies::unexpected(answer));
        }
        let outcome = self.update(id, |key| key.take_own_answer(answer));
        self.settle(id, outcome, cx)
    }

    pub(super) fn take_target_answer(
        &mut self,
        id: &KeyId,
        answer: &Bytes,
        cx: &mut Context,
    ) -> Result<(), Failure> {
        // Check for errors even if the attempt to copy this key has been abandoned, because a write
        // with an unknown outcome must fail the whole migration.
        if reply::is_error(answer) {
            return replies::check_target(answer);
        }
        let outcome = self.update(id, |key| key.take_target_answer(answer));
        self.settle(id, outcome, cx)
    }

    fn id_of(&self, name: &[u8]) -> Option<KeyId> {
        Some(self.keys.get(name)?.id().clone())
    }

    /// Applies `step` to a key, and keeps the totals and the queues up to date. Every change of a
    /// key must go through this method. Returns `None` if this attempt to copy the key has been
    /// abandoned.
    fn update<T>(&mut self, id: &KeyId, step: impl FnOnce(&mut LargeKey) -> T) -> Option<T> {
        let key = self.keys.get_mut(&id.name).filter(|it| it.id() == id)?;
        self.totals.subtract(key);
        let outcome = step(key);
        if key.enqueue() {
            if key.is_behind() {
                self.ready.push_back(id.clone());
            } else {
                self.edited.push_back(id.clone());
            }
        }
        self.totals.add(key);
        Some(outcome)
    }

    /// Handles the outcome of a step in copying a large key. After a failed attempt, queues the key
    /// to be sent again. It is then sent as one value if it is small enough.
    fn settle(
        &mut self,
        id: &KeyId,
        outcome: Option<Result<(), Setback>>,
        cx: &mut Context,
    ) -> Result<(), Failure> {
        let (cause, why, is_lasting) = match outcome {
            None | Some(Ok(())) => return Ok(()),
            Some(Err(Setback::Failed(failure))) => return Err(failure),
            Some(Err(Setback::Evicted)) => (FailureCause::TargetFull, EVICTED.to_owned(), false),
            Some(Err(Setback::Replaced(why))) => (FailureCause::UnmovableKey, why, false),
            Some(Err(Setback::NoPieces(why))) => (FailureCause::UnmovableKey, why, true),
        };
        let Some(key) = self.keys.remove(&id.name) else {
            return Ok(());
        };
        self.totals.subtract(&key);
        key.clean_up(cx);
        cx.changed.insert(&id.name, Reason::Replaced);
        let attempts = self.failed_attempts.remove(&id.name).unwrap_or(0) + 1;
        if key.size() <= MAX_WHOLE_KEY || key.is_complete() {
            return Ok(());
        }
        if attempts < MAX_ATTEMPTS && !is_lasting {
            self.failed_attempts.insert(id.name.clone(), attempts);
            return Ok(());
        }
        let mebibytes = key.size() >> 20;
        let message = format!("a key of {mebibytes} MiB cannot move, because {why}");
        Err(Failure::new(cause, message).quoting(&id.name))
    }

    pub(super) fn copies_large_key(&self) -> bool {
        self.totals.incomplete_large_keys > 0
    }

    /// The work that is left, in bytes. It is 0 only if no key has any work.
    pub(super) fn backlog(&self) -> usize {
        self.totals.backlog
    }

    /// The bytes of memory that the unsent edits of large keys use.
    pub(super) fn memory(&self) -> usize {
        self.totals.memory
    }

    /// The key with the most unsent edits, if those edits use more memory than `LARGE_KEY`.
    pub(super) fn busiest(&self) -> Option<&Bytes> {
        let (name, key) = self.keys.iter().max_by_key(|(_, key)| key.memory())?;
        (key.memory() > LARGE_KEY).then_some(name)
    }
}

const EVICTED: &str = "a store evicts its copy: give the stores more memory";
