//! Decides how the home executes each write of a *delivery*. A delivery is a batch of local writes
//! that a datacenter has already acknowledged, and now sends to the home.

use std::sync::Arc;

use bytes::Bytes;

use super::concurrent::ConcurrentWrites;
use super::store::{Expiry, Step, WriteKind};
use super::versions::VersionVector;
use super::write::{Author, LocalWrite, WriteId};
use crate::log::Cursor;

/// The home first reads a key's expiry time, and then writes the key in a transaction. A key with a
/// shorter TTL than this may expire in between. The first limit is the likely case, and the second
/// the worst case.
const LIKELY_EXPIRY_MARGIN_MS: u64 = 50;
const WORST_CASE_EXPIRY_MARGIN_MS: u64 = 60_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Delivery {
    pub sender: Author,
    /// The last entry of the home's log that the sender has read, and the version vector of the
    /// local writes that the home had executed by then.
    pub seen: Cursor,
    pub versions: VersionVector,
    /// The writes of the sender's earlier deliveries, which the home must have executed first.
    pub after: VersionVector,
    pub items: Vec<Item>,
}

/// One write of a delivery, with what the sender knows about the key's expiry time and conflicts.
/// See [`Life`](super::chain::Life).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Item {
    pub write: Arc<LocalWrite>,
    pub concurrent: ConcurrentWrites,
    pub until: Expiry,
    /// The pending write that has created or replaced the value that this write belongs to, if any.
    pub birth: Option<WriteId>,
    /// Whether a later write covers this write. Either a later *rescue* (a copy of the key's value
    /// that restores the key if it has expired) includes the result, or a later complete value
    /// makes this TTL extension unnecessary.
    pub is_rescued: bool,
    /// For a TTL extension: the time by which it must reach the home. Otherwise the sender rescues
    /// the key's value.
    pub deadline: Expiry,
    pub missed: Vec<Bytes>,
}

impl Item {
    /// Converts the item's expiry times to a clock that is `ahead_ms` ahead of the sender's clock.
    pub(super) fn shift(&mut self, ahead_ms: i64) {
        if ahead_ms == 0 {
            return;
        }
        let write = Arc::make_mut(&mut self.write);
        for time in [
            &mut write.before,
            &mut write.after,
            &mut self.until,
            &mut self.deadline,
            &mut self.concurrent.expiry,
        ] {
            if ![Expiry::ABSENT, Expiry::NEVER].contains(time) {
                time.0 = time.0.saturating_add_signed(ahead_ms);
            }
        }
    }

    pub(super) fn is_late(&self, unix_millis: u64) -> bool {
        self.deadline
            .has_passed(unix_millis + LIKELY_EXPIRY_MARGIN_MS)
    }

    /// Whether this write extends the TTL of a key that has already expired at the home, and no
    /// later copy of the value (a rescue) will restore the key.
    pub(super) fn is_lost_extension(&self, found: Expiry, unix_millis: u64) -> bool {
        self.write.is_extension()
            && found == Expiry::ABSENT
            && !self.is_rescued
            && !self.until.has_passed(unix_millis)
    }

    /// Returns the commands that execute the write at the home. `expiry` is the key's expiry time
    /// there, and is updated to the expiry time after these commands.
    pub(super) fn steps(
        &self,
        concurrent: &ConcurrentWrites,
        executed: &VersionVector,
        expiry: &mut Expiry,
        unix_millis: u64,
    ) -> Vec<Step> {
        let write = &*self.write;
        let follows_home = write.keeps_expiry() && self.until == write.after;
        let until = if follows_home {
            self.until.max(*expiry)
        } else {
            self.until
        };
        let (is_over, is_absent) = (until.has_passed(unix_millis), *expiry == Expiry::ABSENT);
        // Check `executed` too, because the sender may not know yet that the home has executed the
        // write that created the key.
        let is_new_life = self.birth.is_some_and(|it| !executed.has(it));
        let run = Step::Run(write.command.clone());
        let set = |time| Step::SetExpiry(write.key.clone(), time);
        // Restore a key only if it has expired or is about to. A key that is gone before its expiry
        // time was emptied, for example by a pop, and must not be recreated.
        let soon = unix_millis + LIKELY_EXPIRY_MARGIN_MS;
        let is_ending = expiry.has_passed(soon)
            && (concurrent.has_expired || concurrent.expiry.has_passed(soon));
        let creates = match write.kind {
            WriteKind::Replace if is_over => {
                *expiry = Expiry::ABSENT;
                return vec![Step::Delete(write.key.clone())];
            }
            WriteKind::Replace => true,
            WriteKind::Rescue if is_ending && !is_over => true,
            WriteKind::Rescue => return Vec::new(),
            _ if self.is_rescued && is_ending && !is_new_life => return Vec::new(),
            // An expired write is skipped, unless the key still exists at the home because another
            // datacenter has extended its TTL.
            _ if is_over && (is_absent || is_new_life || concurrent.has_expired) => {
                return Vec::new();
            }
            WriteKind::Expire if is_absent => return Vec::new(),
            WriteKind::Expire => {
                let is_outdated =
                    concurrent.touched_at > write.time && (is_over || *expiry != Expiry::NEVER);
                let time = if write.is_extension() || is_outdated {
                    until.max(*expiry)
                } else {
                    until
                };
                *expiry = if time.has_passed(unix_millis) {
                    Expiry::ABSENT
                } else {
                    time
                };
                return vec![set(time)];
            }
            WriteKind::Change => is_absent,
        };
        let mut steps = vec![run];
        steps.extend(self.missed.iter().cloned().map(Step::Run));
        if creates {
            *expiry = until;
        }
        // Set the expiry time again if the key is new or expires soon. If the key has expired since
        // its expiry time was read, the change recreates it without a TTL.
        if creates && until != Expiry::NEVER
            || expiry.has_passed(unix_millis + WORST_CASE_EXPIRY_MARGIN_MS)
        {
            steps.push(set(*expiry));
        } else if *expiry != Expiry::NEVER && until != Expiry::NEVER {
            // Set the expiry time if the key has none, because the change may have recreated the
            // key. The key may have been evicted or emptied by an earlier write, or restoring it
            // may have failed.
            steps.push(Step::SetMissingExpiry(write.key.clone(), until));
        }
        // This change has emptied the key, so the next change must not restore the old expiry time.
        if write.after == Expiry::ABSENT {
            *expiry = Expiry::NEVER;
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_keeps_its_expiry_keeps_the_homes_extension_whatever_the_clocks_say() {
        let (seen, extended) = (Expiry(100_000), Expiry(900_000));
        let write = Arc::new(LocalWrite {
            id: WriteId::default(),
            time: 0,
            key: "k".into(),
            kind: WriteKind::Replace,
            command: "SET k v KEEPTTL".into(),
            before: seen,
            after: seen,
            includes: VersionVector::default(),
            reserves: 0,
        });
        for ahead_ms in [0, 3000, -3000] {
            let mut item = Item {
                write: Arc::clone(&write),
                concurrent: ConcurrentWrites::default(),
                until: seen,
                birth: None,
                is_rescued: false,
                deadline: Expiry::NEVER,
                missed: Vec::new(),
            };
            item.shift(ahead_ms);
            let mut expiry = extended;
            item.steps(&item.concurrent, &VersionVector::default(), &mut expiry, 0);
            assert_eq!(expiry, extended, "{ahead_ms}");
        }
    }
}
