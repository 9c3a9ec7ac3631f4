//! Makes a replica keep the newest write of a key, in whatever order the writes arrive.
//!
//! memcached cannot store a version with an item, or keep a tombstone for a deleted item. So the
//! engine remembers the timestamps of recent writes. A write that is older than what the engine
//! remembers deletes its key instead, which is safe because a cache may always miss.

use std::collections::HashMap;

use dynomite_order::identify_bytes;

use crate::interface::Now;
use crate::limits::STAMPED_KEYS;

/// A timestamp that orders the writes of one token. It is a counter that never falls behind the
/// wall clock, so it keeps increasing across restarts. Its lowest byte is the index of the replica
/// that assigned it, so two replicas never assign the same timestamp.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WriteStamp(pub u64);

impl WriteStamp {
    const RANK: u64 = 0xff;

    pub(crate) fn at(now: Now, rank: usize) -> Self {
        Self(now.unix_millis << 20 | rank as u64 & Self::RANK)
    }

    /// This timestamp if it is later than `other`. Otherwise the first timestamp after `other` that
    /// the same replica can assign.
    pub(crate) fn after(self, other: Self) -> Self {
        self.max(Self(
            (other.0 | Self::RANK).saturating_add(1) | self.0 & Self::RANK,
        ))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Age {
    Newest,
    /// The store has this write already, or a newer write.
    Superseded,
    Unknown,
}

#[derive(Debug, Default)]
pub(super) struct RecentStamps {
    /// Two generations of timestamps, by the digest of the key. When `young` is full, it replaces
    /// `old`.
    young: HashMap<u64, WriteStamp>,
    old: HashMap<u64, WriteStamp>,
    /// An upper bound for the timestamps in `old`.
    newest_old: WriteStamp,
    /// Writes up to this timestamp may be in the store without being remembered here.
    forgotten: WriteStamp,
    flushed: WriteStamp,
    newest: WriteStamp,
}

impl RecentStamps {
    pub(super) fn newest(&self) -> WriteStamp {
        self.newest
    }

    /// Forgets all timestamps. Afterwards the store is assumed to have any of the writes seen so
    /// far, and any write up to `stamp`.
    pub(super) fn forget(&mut self, stamp: WriteStamp) {
        let newest = self.newest.max(stamp);
        *self = Self {
            newest_old: newest,
            forgotten: newest,
            newest,
            ..Self::default()
        };
    }

    /// Compares a write with the key's last known write, and remembers it if it is newer. An empty
    /// key means a flush.
    pub(super) fn admit(&mut self, key: &[u8], stamp: WriteStamp) -> Age {
        self.newest = self.newest.max(stamp);
        if stamp <= self.flushed {
            return Age::Superseded;
        }
        if key.is_empty() {
            self.flushed = stamp;
            return Age::Newest;
        }
        let digest = identify_bytes(key);
        match self.young.get(&digest).or_else(|| self.old.get(&digest)) {
            Some(known) if stamp <= *known => return Age::Superseded,
            None if stamp <= self.forgotten => return Age::Unknown,
            _ => {}
        }
        if self.young.len() >= STAMPED_KEYS {
            self.forgotten = std::mem::replace(&mut self.newest_old, self.newest);
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
        }
        self.young.insert(digest, stamp);
        Age::Newest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_write_never_follows_a_newer_write_or_a_flush() {
        let mut stamps = RecentStamps::default();
        for (key, stamp, age) in [
            ("a", 5, Age::Newest),
            ("a", 5, Age::Superseded),
            ("a", 4, Age::Superseded),
            ("b", 3, Age::Newest),
            ("", 7, Age::Newest),
            ("c", 6, Age::Superseded),
            ("a", 9, Age::Newest),
        ] {
            assert_eq!(
                stamps.admit(key.as_bytes(), WriteStamp(stamp)),
                age,
                "{key} {stamp}"
            );
        }
        for stamp in (10..u64::MAX).take(2 * STAMPED_KEYS) {
            assert_eq!(
                stamps.admit(&stamp.to_be_bytes(), WriteStamp(stamp)),
                Age::Newest
            );
        }
        assert_eq!(stamps.admit(b"a", WriteStamp(8)), Age::Unknown);
        assert!(stamps.young.len() + stamps.old.len() <= 2 * STAMPED_KEYS);
    }

    #[test]
    fn deciders_with_a_slow_clock_give_newer_and_different_stamps() {
        let at = |unix_millis, rank| {
            WriteStamp::at(
                Now {
                    unix_millis,
                    ..Now::default()
                },
                rank,
            )
        };
        let seen = at(5000, 2);
        assert!(seen < at(1, 0).after(seen));
        assert!(at(1, 0).after(seen) < at(1, 1).after(seen));
    }
}
