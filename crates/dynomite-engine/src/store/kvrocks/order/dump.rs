//! The exact records of some keys, for the repair of a deposed leader.
//!
//! Kvrocks has no command that reads records. But `COPY` keeps a key's version, so the leader copies each
//! key to a scratch name and deletes the copy, and the records pass through its replication stream.

use bytes::{Bytes, BytesMut};

use super::layout::{METADATA, Metadata, join_key};
use super::write_batch::{Operation, Record, WriteBatch};
use crate::lua::include_lua;
use crate::store::own::limits::{MESSAGE_BYTES, REPAIR_BYTES};

/// A store holds a copy of a key several times in memory, and its memory may be small. A string has no such
/// limit, because each write to it has needed as much.
const KEY_BYTES: usize = 8 << 20;
/// Sizes on disk are estimates of compressed data, so the elements are limited too.
const KEY_ELEMENTS: usize = 100_000;

const SCRIPT: &str = include_lua!("dump.lua");

#[derive(Debug)]
pub(super) struct Dump {
    batch: WriteBatch,
    effects: BytesMut,
}

impl Dump {
    /// Returns the command that makes the store write the copies, with `scratch` before their names.
    pub(super) fn begin(keys: Vec<Bytes>, scratch: &[u8]) -> (Self, Vec<Bytes>) {
        let mut batch = WriteBatch::default();
        for key in &keys {
            batch.push(Record::delete(METADATA, &join_key(METADATA, key, &[])));
        }
        let mut words = vec!["EVAL".into(), SCRIPT.into(), keys.len().to_string().into()];
        words.extend(keys);
        words.push(Bytes::copy_from_slice(scratch));
        words.extend([KEY_BYTES, KEY_ELEMENTS, REPAIR_BYTES].map(|it| it.to_string().into()));
        (
            Self {
                batch,
                effects: BytesMut::new(),
            },
            words,
        )
    }

    /// Takes a record of the copy of `key`. The metadata comes before the elements.
    pub(super) fn take(&mut self, record: Record<'_>, key: &[u8], rest: &[u8]) {
        if record.operation != Operation::Put || self.effects.len() > REPAIR_BYTES {
            return;
        }
        if let Some(metadata) = Metadata::of(record)
            && let Some(version) = metadata.version()
        {
            // The other store may have further elements of the same version.
            for &family in metadata.families() {
                let [from, to] = [version, version.saturating_add(1)]
                    .map(|it| join_key(family, key, &it.to_be_bytes()));
                self.batch.push(Record {
                    operation: Operation::DeleteRange,
                    ..Record::put(family, &from, &to)
                });
            }
        }
        self.batch.push(Record {
            key: &join_key(record.family, key, rest),
            ..record
        });
        if self.batch.size() >= MESSAGE_BYTES {
            self.batch.write(&mut self.effects);
        }
    }

    /// The effects that restore the keys; `None` if they are too large.
    pub(super) fn finish(mut self) -> Option<Bytes> {
        self.batch.write(&mut self.effects);
        (self.effects.len() <= REPAIR_BYTES).then(|| self.effects.freeze())
    }
}
