//! Takes back the elements that a write batch has added or removed, where its records show the former state.
//!
//! Two executions of a request differ in these elements: in the id of a stream's entry, in a popped member of a set,
//! or in a score from the clock. All other records have the same keys in both, so the second overwrites the first.

use std::collections::BTreeSet;

use bytes::BytesMut;

use super::layout::{ELEMENTS, Metadata, SCORES, STREAMS, join_key, split_key};
use super::write_batch::{Operation, Record, WriteBatch, records};

/// The bytes of a version, and those of a score.
const NUMBER: usize = 8;
/// The rest of the key of a stream's entry is a version and an id. The records of its groups are longer.
const STREAM_ENTRY: usize = 3 * NUMBER;

/// The effect that does so; empty if there is nothing to take back.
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
