//! Parses and builds the write batches of `RocksDB`. A batch consists of a sequence number, a
//! count, and records.

use bytes::{Buf as _, BufMut as _, BytesMut};
use dynomite_protocol::resp::write;

const SEQUENCE_BYTES: usize = 8;
const HEAD_BYTES: usize = 12;

const NOTE: u8 = 3;
/// The record tags of each operation: one for the default column family, and one for a record that
/// specifies its column family.
const TAGS: [(Operation, u8, u8); 3] = [
    (Operation::Put, 1, 5),
    (Operation::Delete, 0, 4),
    (Operation::DeleteRange, 15, 14),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Put,
    Delete,
    /// Deletes from `key` up to `value`.
    DeleteRange,
    /// Log data, which changes nothing. Kvrocks uses it to describe the next records, in `value`.
    Note,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Record<'a> {
    pub operation: Operation,
    pub family: usize,
    pub key: &'a [u8],
    pub value: &'a [u8],
}

impl<'a> Record<'a> {
    pub(super) fn put(family: usize, key: &'a [u8], value: &'a [u8]) -> Self {
        Self {
            operation: Operation::Put,
            family,
            key,
            value,
        }
    }

    pub(super) fn delete(family: usize, key: &'a [u8]) -> Self {
        Self {
            operation: Operation::Delete,
            ..Self::put(family, key, &[])
        }
    }

    pub(super) fn note(text: &'a [u8]) -> Self {
        Self {
            operation: Operation::Note,
            ..Self::put(0, &[], text)
        }
    }

    fn read(rest: &mut &'a [u8]) -> Option<Self> {
        let tag = rest.try_get_u8().ok()?;
        if tag == NOTE {
            return string(rest).map(Self::note);
        }
        let &(operation, _, named) = TAGS.iter().find(|it| tag == it.1 || tag == it.2)?;
        Some(Self {
            operation,
            family: if tag == named { number(rest)? } else { 0 },
            key: string(rest)?,
            value: if operation == Operation::Delete {
                &[]
            } else {
                string(rest)?
            },
        })
    }
}

fn number(rest: &mut &[u8]) -> Option<usize> {
    let last = rest.iter().take(5).position(|byte| *byte < 0x80)?;
    let digits = rest.split_off(..=last)?.iter().rev();
    Some(digits.fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f)))
}

fn string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = number(rest)?;
    rest.split_off(..length)
}

/// The records of a batch, up to the first that is unknown or damaged.
pub(super) fn records(batch: &[u8]) -> impl Iterator<Item = Record<'_>> {
    let mut rest = batch.get(HEAD_BYTES..).unwrap_or_default();
    std::iter::from_fn(move || Record::read(&mut rest))
}

/// The sequence numbers of a batch; `None` if [`records`] cannot parse all its changes.
pub(super) fn sequences(batch: &[u8]) -> Option<std::ops::Range<u64>> {
    let mut head = batch;
    let (first, count) = (
        head.try_get_u64_le().ok()?,
        u64::from(head.try_get_u32_le().ok()?),
    );
    let changes = records(batch).filter(|it| it.operation != Operation::Note);
    (changes.count() as u64 == count).then_some(first..first.checked_add(count)?)
}

/// A write batch under construction. The store that applies it assigns its sequence number.
#[derive(Debug, Default)]
pub(super) struct WriteBatch {
    bytes: Vec<u8>,
    changes: u32,
}

impl WriteBatch {
    pub(super) fn size(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn push(&mut self, record: Record<'_>) {
        self.bytes.resize(self.size().max(HEAD_BYTES), 0);
        if let Some(&(_, _, named)) = TAGS.iter().find(|it| it.0 == record.operation) {
            self.changes += 1;
            self.bytes.put_u8(named);
            self.put_number(record.family);
            self.put_string(record.key);
        } else {
            self.bytes.put_u8(NOTE);
        }
        if record.operation != Operation::Delete {
            self.put_string(record.value);
        }
    }

    fn put_number(&mut self, mut number: usize) {
        while number >= 0x80 {
            self.bytes.put_u8(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        self.bytes.put_u8(number.to_le_bytes()[0]);
    }

    fn put_string(&mut self, string: &[u8]) {
        self.put_number(string.len());
        self.bytes.put_slice(string);
    }

    /// Takes the batch; `None` if it changes nothing.
    pub(super) fn take(&mut self) -> Option<Vec<u8>> {
        let Self { mut bytes, changes } = std::mem::take(self);
        bytes
            .get_mut(SEQUENCE_BYTES..HEAD_BYTES)?
            .put_u32_le(changes);
        (changes > 0).then_some(bytes)
    }

    /// Takes the batch, and appends it to `effects` as an `APPLYBATCH` command.
    pub(super) fn write(&mut self, effects: &mut BytesMut) {
        if let Some(batch) = self.take() {
            write::strings(effects, [APPLY, &batch]);
        }
    }
}

/// The Kvrocks command that executes a write batch. Every write is replicated as such a command.
pub(super) const APPLY: &[u8] = b"APPLYBATCH";
