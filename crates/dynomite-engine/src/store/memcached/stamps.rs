//! Makes a replica keep the newest write of a key, in whatever order the writes arrive.
//!
//! memcached has no room for a version beside an item, and none for a deleted item. So the engine
//! remembers the stamps of recent writes. A write that is older than this memory deletes its key,
//! because a cache may always miss.

use std::collections::HashMap;

use dynomite_order::identify_bytes;

use crate::interface::Now;
use crate::limits::STAMPED_KEYS;

/// A write's place among the writes of its token. It is a counter that never falls behind the wall
/// clock, so that it survives a restart. Its lowest byte is the decider's rank, so two deciders
/// never give the same stamp.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WriteStamp(pub u64);

impl WriteStamp {
    const RANK: u64 = 0xff;

    pub(crate) fn at(now: Now, rank: usize) -> Self {
        Self(now.unix_millis << 20 | rank as u64 & Self::RANK)
    }

    /// This stamp, or the same decider's first stamp after `other`.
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
    /// By the digest of the key. When `young` is full, it replaces `old`.
    young: HashMap<u64, WriteStamp>,
    old: HashMap<u64, WriteStamp>,
    /// No stamp in `old` is newer.
    newest_old: WriteStamp,
    /// Writes up to here may be in the store without being remembered.
    forgotten: WriteStamp,
    flushed: WriteStamp,
    newest: WriteStamp,
}

impl RecentStamps {
    pub(super) fn newest(&self) -> WriteStamp {
        self.newest
    }

    /// The store may now have any of the writes so far, and any write up to `stamp`.
    pub(super) fn forget(&mut self, stamp: WriteStamp) {
        let newest = self.newest.max(stamp);
        *self = Self {
            newest_old: newest,
            forgotten: newest,
            newest,
            ..Self::default()
        };
    }

    /// Judges a write, and remembers it if it is the newest. An empty key means a flush.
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
