//! The keys that were written in a damaged period.

use std::collections::{BTreeSet, HashMap};
use std::hash::BuildHasher as _;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use dynomite_protocol::database::Database;
use jiff::Timestamp;

use super::coverage::MILLISECOND;
use super::job::KeyJob;
use super::log_scan::scan;

/// They take 10 MiB.
const KEYS_MAX: usize = 900_000;

#[derive(Default)]
pub(super) struct Damage {
    /// The number of writes by a hash of each key. An array needs no padding beside the number.
    writes: HashMap<[u8; 8], u8>,
    /// `None` stands for all databases.
    flushed: BTreeSet<Option<Database>>,
}

impl Damage {
    pub(super) async fn read(job: &KeyJob, after: Timestamp, until: Timestamp) -> Result<Self> {
        let mut damage = Self::default();
        let scanned = scan(
            job,
            after.checked_add(MILLISECOND)?,
            Some(until),
            |_, write| match write.database {
                Some(database) if !write.is_flush => damage.add(database, &write.keys),
                database => drop(damage.flushed.insert(database)),
            },
        )
        .await?;
        if let Some(gap) = scanned.gaps.first() {
            bail!(
                "the writes from {:.3} to {:.3} are unknown ({}): give an earlier --damaged-until, or leave it out",
                gap.from,
                gap.until,
                gap.why
            );
        }
        ensure!(
            damage.writes.len() <= KEYS_MAX,
            "more than {KEYS_MAX} matching keys were written in that period: use several narrower patterns, or leave out --damaged-until"
        );
        Ok(damage)
    }

    fn add(&mut self, database: Database, keys: &[Bytes]) {
        for key in keys {
            if self.writes.len() <= KEYS_MAX {
                let count = self.writes.entry(self.mark(database, key)).or_default();
                *count = count.saturating_add(1);
            }
        }
    }

    pub(super) fn writes_to(&self, database: Database, key: &[u8]) -> u8 {
        let is_flushed = self.flushed.contains(&None) || self.flushed.contains(&Some(database));
        let count = self.writes.get(&self.mark(database, key));
        count.unwrap_or(&0).saturating_add(is_flushed.into())
    }

    /// How many keys the writes have named.
    pub(super) fn keys(&self) -> u64 {
        self.writes.len() as u64
    }

    pub(super) fn names(&self, database: Database, key: &[u8]) -> bool {
        self.writes.contains_key(&self.mark(database, key))
    }

    fn mark(&self, database: Database, key: &[u8]) -> [u8; 8] {
        self.writes.hasher().hash_one((database, key)).to_le_bytes()
    }
}
