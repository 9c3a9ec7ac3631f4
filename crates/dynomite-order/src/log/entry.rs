//! One entry of the log, and the answers in it.

use bytes::{BufMut as _, Bytes, BytesMut};
use dynomite_protocol::archive::{ArchivedEntry, Stamp};
use dynomite_protocol::home::Tally;
use dynomite_protocol::order::{EntryId, LogIndex};

use super::Span;
use super::writes::{Source, Writes};
use crate::limits::MESSAGE_BYTES;
use crate::store::EffectFormat;
use crate::wire::{Field, fields};

/// An entry stores metadata as pseudo-answers, under reserved coordinator ids and the request id 0,
/// which no request has. This one is the tally (the running count of writes), which comes first.
const TALLY: (u64, u64) = (u64::MAX, 0);
/// The pseudo-answer with the attachment of the [extension](crate::extension). Only the tally may
/// precede it.
const ATTACHMENT: (u64, u64) = (u64::MAX - 1, 0);
/// The pseudo-answer with the keys of the entry's requests. It follows the real answers.
const REQUEST_KEYS: (u64, u64) = (u64::MAX - 2, 0);
/// The pseudo-answer that marks a repair entry. It comes first, in place of the tally.
const REPAIR: (u64, u64) = (u64::MAX - 3, 0);
/// The pseudo-answer with the stamp for the archive. It comes last, so that older releases find the
/// other metadata where they expect it.
const STAMP: (u64, u64) = (u64::MAX - 4, 0);
/// The pseudo-answers that describe the entry's `DC_ONE` writes, and the entry that a merge has
/// replayed. Both follow the real answers.
const WRITES: (u64, u64) = (u64::MAX - 5, 0);
const SOURCE: (u64, u64) = (u64::MAX - 6, 0);
/// Buffer size that is enough for a tally or a stamp.
const MARK_BYTES: usize = 64;
/// Effects or answers of this size fill much of their message, so a follower keeps a slice of the
/// message instead of a copy.
const SHARED_BYTES: usize = MESSAGE_BYTES / 8;

/// A log entry: the effects and answers that the leader's store has produced for a batch of
/// requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub id: EntryId,
    /// Marks the final entry, which ends the order. After it, coordinators replicate their writes
    /// without a leader again.
    pub ends: bool,
    /// Commands that repeat the change. Their expiry times are by the clock of the replica that
    /// holds this log.
    pub effects: Bytes,
    /// See [`answers_in`].
    pub answers: Bytes,
}

impl Entry {
    /// The running count of writes up to this entry. Most entries that change nothing have no
    /// tally.
    pub(crate) fn tally(&self) -> Option<Tally> {
        self.first_answer(TALLY)
    }

    /// A repair entry, whose `effects` set the values of all keys that the entries after `after`
    /// have written.
    pub(crate) fn repairing(after: LogIndex, effects: Bytes, answers: Bytes) -> Self {
        let mut entry = Self {
            effects,
            answers,
            ..Self::default()
        };
        entry.prepend(REPAIR, &after);
        entry
    }

    /// For a repair entry, the entries that it replaces. The span is empty if the entry has
    /// salvaged values.
    pub(crate) fn repairs(&self) -> Option<Span> {
        Some(Span {
            after: self.first_answer(REPAIR)?,
            last: LogIndex(self.id.number.0.checked_sub(1)?),
        })
    }

    /// The keys of the requests whose effects may omit a key.
    pub(crate) fn request_keys(&self) -> Vec<Bytes> {
        self.answer(REQUEST_KEYS).unwrap_or_default()
    }

    pub(crate) fn set_request_keys(&mut self, keys: &Vec<Bytes>) {
        self.append(REQUEST_KEYS, keys);
    }

    /// The keys and retries of the entry's `DC_ONE` writes. `None` for quorum writes, and in the
    /// entries of release 0.5.
    pub(crate) fn writes(&self) -> Option<Writes> {
        self.answer(WRITES)
    }

    pub(crate) fn set_writes(&mut self, writes: &Writes) {
        self.append(WRITES, writes);
    }

    pub(crate) fn source(&self) -> Option<Source> {
        self.answer(SOURCE)
    }

    pub(crate) fn set_source(&mut self, source: &Source) {
        self.append(SOURCE, source);
    }

    /// Whether the entry is marked as having writes at `DC_ONE`.
    pub(crate) fn is_at_one(&self) -> bool {
        answers_in(&self.answers).any(|it| [WRITES, SOURCE].contains(&(it.0, it.1)))
    }

    pub(crate) fn stamp(&self) -> Option<Stamp> {
        self.answer(STAMP)
    }

    pub(crate) fn set_stamp(&mut self, stamp: Stamp) {
        self.append(STAMP, &stamp);
    }

    pub(crate) fn into_archived(self) -> ArchivedEntry {
        ArchivedEntry {
            id: self.id,
            stamp: self.stamp(),
            repairs: self.repairs().map(|it| it.last.since(it.after)),
            effects: self.effects,
        }
    }

    fn answer<T: Field>(&self, name: (u64, u64)) -> Option<T> {
        let (.., mut content) = answers_in(&self.answers).find(|it| (it.0, it.1) == name)?;
        T::take(&mut content)
    }

    /// A new entry is the only owner of its answers, so their buffer can grow in place.
    fn append(&mut self, name: (u64, u64), content: &impl Field) {
        let answer = as_answer(name, content);
        let mut answers = Vec::from(std::mem::take(&mut self.answers));
        answers.reserve_exact(answer.len());
        answers.extend_from_slice(&answer);
        self.answers = answers.into();
    }

    fn first_answer<T: Field>(&self, (origin, _): (u64, u64)) -> Option<T> {
        let is_meant = self.answers.starts_with(&origin.to_le_bytes());
        let (.., mut content) = is_meant.then(|| answers_in(&self.answers).next())??;
        T::take(&mut content)
    }

    pub(crate) fn set_tally(&mut self, tally: Tally) {
        self.prepend(TALLY, &tally);
    }

    pub(crate) fn attachment<T: Field>(&self) -> Option<T> {
        let (.., mut attachment) = answers_in(&self.answers)
            .take(2)
            .find(|it| (it.0, it.1) == ATTACHMENT)?;
        T::take(&mut attachment)
    }

    pub(crate) fn set_attachment(&mut self, attachment: &impl Field) {
        self.prepend(ATTACHMENT, attachment);
    }

    fn prepend(&mut self, name: (u64, u64), content: &impl Field) {
        self.answers = [&as_answer(name, content)[..], &self.answers]
            .concat()
            .into();
    }

    pub(crate) fn bytes(&self) -> usize {
        self.effects.len() + self.answers.len()
    }

    /// Prepares an entry from a message for the follower's log, and shifts its expiry times to the
    /// follower's clock.
    pub(crate) fn received(mut self, format: &dyn EffectFormat, clock_shift: i64) -> Self {
        for bytes in [&mut self.effects, &mut self.answers] {
            // A slice would keep its whole message in memory.
            if bytes.len() < SHARED_BYTES {
                *bytes = Bytes::copy_from_slice(bytes);
            }
        }
        self.effects = format.shifted(&self.effects, clock_shift);
        self
    }
}

fn as_answer((origin, id): (u64, u64), content: &impl Field) -> BytesMut {
    let [mut encoded, mut answer] = [MARK_BYTES; 2].map(BytesMut::with_capacity);
    content.put(&mut encoded);
    put_answer(&mut answer, origin, id, &encoded);
    answer
}

pub(crate) fn put_answer(answers: &mut BytesMut, origin: u64, id: u64, reply: &[u8]) {
    answers.put_u64_le(origin);
    answers.put_u64_le(id);
    answers.put_u64_le(reply.len() as u64);
    answers.put_slice(reply);
}

/// The answers of an entry: coordinator, request id, reply.
pub(crate) fn answers_in(answers: &Bytes) -> impl Iterator<Item = (u64, u64, Bytes)> + use<> {
    let mut rest = answers.clone();
    std::iter::from_fn(move || {
        Field::take(&mut rest).map(|(origin, (id, reply))| (origin, id, reply))
    })
}

fields! {
    Entry { id ends effects answers }
    Stamp { unix_millis layout }
}
