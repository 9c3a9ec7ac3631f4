//! Undoes the additions and removals of elements in a `RocksDB` write batch, where its records
//! reveal the previous state.
//!
//! This is needed when a request is executed twice, because the two executions can touch different
//! elements: a stream entry gets another id, `SPOP` picks another member, or a score is taken from
//! the clock. All other records have the same keys in both executions, so the second overwrites the
//! first.

use std::collections::BTreeSet;

use bytes::BytesMut;

use super::layout::{ELEMENTS, Metadata, SCORES, STREAMS, join_key, split_key};
use super::write_batch::{Operation, Record, WriteBatch, records};

/// The size in bytes of a collection's version number, and of a sorted set's score.
const NUMBER: usize = 8;
/// In the record of a stream entry, the client's key is followed by a version and an entry id. The
/// record keys of consumer groups are longer.
const STREAM_ENTRY: usize = 3 * NUMBER;

/// The command that undoes a write batch's changes of elements; empty if there is nothing to undo.
pub(super) fn undoing(batch: &[u8]) -> BytesMut {
    let all: Vec<_> = records(batch).collect();
    let is_set = |it: &&Record| Metadata::of(**it).is_some_and(|it| it.is_set());
    let sets = all.iter().filter(is_set).filter_map(|it| split_key(*it));
    let sets: BTreeSet<_> = sets.map(|(key, _)| key).collect();
    let mut undoing = WriteBatch::default();
    for record in all.iter().rev() {
        let Some((key, rest)) = split_key(*record) else {
            continue;
        };
        let has_added = record.operation == Operation::Put;
        let mut reverse = |family, record_key: &[u8], former: &[u8]| {
            undoing.push(if has_added {
                Record::delete(family, record_key)
            } else {
                Record::put(family, record_key, former)
            });
        };
        match record.family {
            STREAMS if has_added && rest.len() == STREAM_ENTRY => reverse(STREAMS, record.key, &[]),
            ELEMENTS if sets.contains(key) => reverse(ELEMENTS, record.key, &[]),
            SCORES if rest.len() >= 2 * NUMBER => {
                let (version, (score, member)) = (&rest[..NUMBER], rest[NUMBER..].split_at(NUMBER));
                reverse(SCORES, record.key, &[]);
                let element = join_key(ELEMENTS, key, &[version, member].concat());
                reverse(ELEMENTS, &element, score);
            }
            _ => {}
        }
    }
    let mut effect = BytesMut::new();
    undoing.write(&mut effect);
    effect
}
