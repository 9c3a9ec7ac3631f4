//! Defines a log entry, and the encoding of the answers (replies to clients) and metadata in it.

use bytes::{BufMut as _, Bytes, BytesMut};
use dynomite_protocol::archive::{ArchivedEntry, Stamp};
use dynomite_protocol::home::Tally;
use dynomite_protocol::order::{EntryId, LogIndex};

use super::Span;
use super::writes::{Source, Writes};
use crate::limits::MESSAGE_BYTES;
use crate::store::EffectFormat;
use crate::wire::{Field, fields};

/// An entry stores its metadata as *pseudo-answers* among the answers to clients. Each has a
/// reserved sender id and the request id 0, which no request has. This id marks the tally (the
/// running count of writes), which comes first.
const TALLY: (u64, u64) = (u64::MAX, 0);
/// The id of the pseudo-answer with the data that the [extension](crate::extension) attaches, such
/// as the results of local writes. Only the tally may precede it.
const ATTACHMENT: (u64, u64) = (u64::MAX - 1, 0);
/// The id of the pseudo-answer with the keys of the entry's requests. It follows the real answers.
const REQUEST_KEYS: (u64, u64) = (u64::MAX - 2, 0);
/// The id of the pseudo-answer that marks a repair entry, which resends the leader's values of
/// keys. It comes first, in place of the tally.
const REPAIR: (u64, u64) = (u64::MAX - 3, 0);
/// The id of the pseudo-answer with the timestamp for point-in-time recovery. It comes last, so
/// that older releases find the other metadata where they expect it.
const STAMP: (u64, u64) = (u64::MAX - 4, 0);
/// The ids of two pseudo-answers for merging `DC_ONE` writes after a partition. The first describes
/// the entry's `DC_ONE` writes. The second identifies the original entry, if this entry replays an
/// entry from the other side. Both follow the real answers.
const WRITES: (u64, u64) = (u64::MAX - 5, 0);
const SOURCE: (u64, u64) = (u64::MAX - 6, 0);
/// Buffer size that is enough for an encoded `Tally` or `Stamp`.
const MARK_BYTES: usize = 64;
/// If an entry's commands or answers have at least this size, a follower keeps a slice of their
/// message instead of a copy. They fill much of the message, so little memory is wasted.
const SHARED_BYTES: usize = MESSAGE_BYTES / 8;

/// A log entry. It holds the changes (*effects*) and the answers that the leader's store has
/// produced for a batch of requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub id: EntryId,
    /// Marks the final entry, which switches leader-based replication off. After it, each engine
    /// sends its clients' writes to all racks itself.
    pub ends: bool,
    /// Deterministic commands that repeat the changes. Their expiry times use the clock of the
    /// replica that holds this log.
    pub effects: Bytes,
    /// The encoded answers to the requests, and the entry's metadata. [`answers_in`] decodes them.
    pub answers: Bytes,
}

impl Entry {
    /// The running count of writes up to this entry. Most entries that change nothing have no
    /// tally.
    pub(crate) fn tally(&self) -> Option<Tally> {
        self.first_answer(TALLY)
    }

    /// Creates a repair entry. Its `effects` set the current value of every key that was written by
    /// an entry after the index `after`.
    pub(crate) fn repairing(after: LogIndex, effects: Bytes, answers: Bytes) -> Self {
        let mut entry = Self {
            effects,
            answers,
            ..Self::default()
        };
        entry.prepend(REPAIR, &after);
        entry
    }

    /// For a repair entry, returns the range of entries that it replaces. The range is empty if the
    /// repair only spreads the values that this store has kept (a salvage).
    pub(crate) fn repairs(&self) -> Option<Span> {
        Some(Span {
            after: self.first_answer(REPAIR)?,
            last: LogIndex(self.id.number.0.checked_sub(1)?),
        })
    }

    /// Returns the keys that the entry's requests have named. They are recorded only for requests
    /// whose replicated commands may omit a key.
    pub(crate) fn request_keys(&self) -> Vec<Bytes> {
        self.answer(REQUEST_KEYS).unwrap_or_default()
    }

    pub(crate) fn set_request_keys(&mut self, keys: &Vec<Bytes>) {
        self.append(REQUEST_KEYS, keys);
    }

    /// Returns the keys and retries of the entry's `DC_ONE` writes, which are needed to merge logs
    /// after a partition. `None` for quorum writes, and for entries written by release 0.5.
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

    /// Adds metadata after the entry's answers. A new entry is the only owner of their buffer, so
    /// the buffer can grow in place.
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
            // Copy small contents, because a slice would keep its whole message in memory.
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

/// Decodes the answers of an entry. Each item has the id of the engine that sent the request, the
/// request id, and the reply.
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
