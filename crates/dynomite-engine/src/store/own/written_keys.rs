//! Remembers the keys that a store has written since it became the leader's store. For those keys
//! the leader's value is authoritative, so a comparison of replicas prefers it to the followers'
//! values.

use dynomite_protocol::database::{Database, QualifiedKey};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The number of buckets in the hash table of written keys. The table takes 2 MiB, and few buckets
/// are full below 200,000 keys.
const BUCKETS: usize = 1 << u16::BITS;
const SLOTS: usize = 8;
const FREE: u32 = 0;

#[derive(Debug, Default)]
pub(in crate::store) struct WrittenKeys {
    /// Fingerprints of keys, the newest first. The first write allocates the table.
    buckets: Vec<[u32; SLOTS]>,
    is_flushed: [bool; Database::COUNT as usize],
}

impl WrittenKeys {
    pub(in crate::store) fn add(&mut self, key: &[u8]) {
        self.add_in(Database::ZERO, key);
    }

    pub(in crate::store) fn add_in(&mut self, database: Database, key: &[u8]) {
        if self.buckets.is_empty() {
            self.buckets = vec![[FREE; SLOTS]; BUCKETS];
        }
        let (place, fingerprint) = locate(database, key);
        let bucket = &mut self.buckets[place];
        if !bucket.contains(&fingerprint) {
            bucket.copy_within(..SLOTS - 1, 1);
            bucket[0] = fingerprint;
        }
    }

    pub(in crate::store) fn add_all(&mut self) {
        self.is_flushed.fill(true);
    }

    pub(in crate::store) fn add_all_in(&mut self, database: Database) {
        self.is_flushed[usize::from(database.number())] = true;
    }

    /// Whether the key has been written; `None` if that is unknown, because later keys may have
    /// displaced it from the table.
    pub(in crate::store) fn contains(&self, qualified: &QualifiedKey) -> Option<bool> {
        let (database, key) = qualified.split();
        let (place, fingerprint) = locate(database, key);
        let bucket = self.buckets.get(place).unwrap_or(&[FREE; SLOTS]);
        let is_written =
            self.is_flushed[usize::from(database.number())] || bucket.contains(&fingerprint);
        (is_written || bucket.contains(&FREE)).then_some(is_written)
    }
}

fn locate(database: Database, key: &[u8]) -> (usize, u32) {
    let [low, high, _, _, fingerprint @ ..] =
        xxh3_64_with_seed(key, database.number().into()).to_le_bytes();
    (
        u16::from_le_bytes([low, high]).into(),
        u32::from_le_bytes(fingerprint).max(FREE + 1),
    )
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    #[test]
    fn an_overfull_table_knows_less_and_is_never_wrong() {
        let count = |table: &WrittenKeys, keys: Range<u32>, answer| {
            keys.filter(|it| table.contains(&Database::ZERO.qualify(&it.to_le_bytes())) == answer)
                .count()
        };
        let (mut table, unwritten) = (WrittenKeys::default(), || 5_000_000..5_010_000);
        assert_eq!(count(&table, unwritten(), Some(false)), 10_000);
        (0..200_000_u32).for_each(|it| table.add(&it.to_le_bytes()));
        assert!(count(&table, 0..10_000, Some(true)) > 9_800);
        assert!(count(&table, unwritten(), Some(false)) > 9_800);
        (200_000..1_000_000_u32).for_each(|it| table.add(&it.to_le_bytes()));
        assert_eq!(count(&table, 0..10_000, Some(false)), 0);
        assert_eq!(count(&table, unwritten(), Some(true)), 0);
        assert_eq!(count(&table, 990_000..1_000_000, Some(true)), 10_000);
    }
}
