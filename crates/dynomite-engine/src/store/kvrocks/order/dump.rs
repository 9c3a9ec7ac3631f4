//! Reads the exact `RocksDB` records of some keys on the leader, to overwrite those keys on a
//! former leader whose data has diverged.
//!
//! Kvrocks has no command that reads raw records. But `COPY` writes the same records again,
//! including the version number that links a collection to its elements. So the leader copies each
//! key to a temporary name and deletes the copy, and the engine takes the records from the
//! replication stream.

use bytes::{Bytes, BytesMut};

use super::layout::{METADATA, Metadata, join_key};
use super::write_batch::{Operation, Record, WriteBatch};
use crate::lua::include_lua;
use crate::store::own::limits::{MESSAGE_BYTES, REPAIR_BYTES};

/// The largest collection that is dumped. Copying a key needs several times its size in memory, and
/// a store may have little memory. Strings have no such limit, because each write of a string has
/// already needed that much.
const KEY_BYTES: usize = 8 << 20;
/// The most elements in a dumped collection. The size limit alone is not enough, because sizes on
/// disk are estimates of compressed data.
const KEY_ELEMENTS: usize = 100_000;

const SCRIPT: &str = include_lua!("dump.lua");

#[derive(Debug)]
pub(super) struct Dump {
    batch: WriteBatch,
    effects: BytesMut,
}

impl Dump {
    /// Starts a dump. Also returns the command that makes the store copy the keys, to names with
    /// the prefix `scratch`.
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

    /// Adds a `RocksDB` record from the temporary copy of `key`. A key's metadata record arrives
    /// before its elements.
    pub(super) fn take(&mut self, record: Record<'_>, key: &[u8], rest: &[u8]) {
        if record.operation != Operation::Put || self.effects.len() > REPAIR_BYTES {
            return;
        }
        if let Some(metadata) = Metadata::of(record)
            && let Some(version) = metadata.version()
        {
            // Delete the key's elements first, because the store that receives the dump may have
            // extra elements with the same version.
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

    /// The commands that restore the dumped keys on another store; `None` if they are too large.
    pub(super) fn finish(mut self) -> Option<Bytes> {
        self.batch.write(&mut self.effects);
        (self.effects.len() <= REPAIR_BYTES).then(|| self.effects.freeze())
    }
}
