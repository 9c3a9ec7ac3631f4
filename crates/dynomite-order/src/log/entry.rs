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

/// The coordinator under which an entry has its tally, as its first answer. No request has the id 0.
const TALLY: (u64, u64) = (u64::MAX, 0);
/// The same for the attachment of the [extension](crate::extension), which is the only other answer of its entry.
const ATTACHMENT: (u64, u64) = (u64::MAX - 1, 0);
/// The same for the keys of its requests, which follow the requests' answers.
const REQUEST_KEYS: (u64, u64) = (u64::MAX - 2, 0);
/// The same for the mark of a repair entry, which stands in place of the tally.
const REPAIR: (u64, u64) = (u64::MAX - 3, 0);
/// The same for its stamp, which comes last, so that earlier releases find the other marks in their places.
const STAMP: (u64, u64) = (u64::MAX - 4, 0);
/// The same for its writes at `DC_ONE`, and for its source. Both follow the requests' answers.
const WRITES: (u64, u64) = (u64::MAX - 5, 0);
const SOURCE: (u64, u64) = (u64::MAX - 6, 0);
/// Room for a tally or a stamp.
const MARK_BYTES: usize = 64;
/// Effects or answers of this size are a large part of their message, so a follower need not copy them.
const SHARED_BYTES: usize = MESSAGE_BYTES / 8;

/// The effects and answers of the leader's store for some requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub id: EntryId,
    /// The last entry: after it, coordinators distribute their writes again.
    pub ends: bool,
    /// Commands that repeat the change. Their expiry times are by the clock of the log's owner.
    pub effects: Bytes,
    /// See [`answers_in`].
    pub answers: Bytes,
}

impl Entry {
    /// The writes up to this entry. Entries that change nothing mostly have no tally.
    pub(crate) fn tally(&self) -> Option<Tally> {
        self.first_answer(TALLY)
    }

    /// An entry whose `effects` give all keys of the entries after `after` their values.
    pub(crate) fn repairing(after: LogIndex, effects: Bytes, answers: Bytes) -> Self {
        let mut entry = Self {
            effects,
            answers,
            ..Self::default()
        };
        entry.prepend(REPAIR, &after);
        entry
    }

    /// The entries for which a repair entry stands. They are none if it has salvaged values.
    pub(crate) fn repairs(&self) -> Option<Span> {
        Some(Span {
            after: self.first_answer(REPAIR)?,
            last: LogIndex(self.id.number.0.checked_sub(1)?),
        })
    }

    /// The keys of those requests whose effects may lack a key.
    pub(crate) fn request_keys(&self) -> Vec<Bytes> {
        self.answer(REQUEST_KEYS).unwrap_or_default()
    }

    pub(crate) fn set_request_keys(&mut self, keys: &Vec<Bytes>) {
        self.append(REQUEST_KEYS, keys);
    }

    /// `None` for writes at quorum, and in the entries of release 0.5.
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

    /// Whether it says that it has writes at `DC_ONE`.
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

    /// The entry of a message as a follower keeps it, with expiry times by the follower's clock.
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
