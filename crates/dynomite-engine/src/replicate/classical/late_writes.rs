//! Refuses a write that arrives after a later write to its key.
//!
//! ```text
//!   coordinator a    SET k 1 ─── lost on the way, sent again by TCP ───────▶ arrives last
//!   coordinator b                    SET k 2 ──▶ arrives first
//! ```
//!
//! Each write is acknowledged by the two replicas that it reached in time. A client that moved from
//! `a` to `b` expects the value 2, but this replica would end with 1. If another replica then
//! copied this one, the majority would have the wrong value. So `SET k 1` is refused. If the later
//! write overwrote the whole key, nothing is missing. Otherwise the node has missed a write, and is
//! warmed up again. Only writes of different coordinators can be reordered, because one connection
//! keeps its order.

use std::hash::{DefaultHasher, Hasher as _};
use std::time::Duration;

use dynomite_protocol::resp::Request;
use smallvec::SmallVec;

use super::Classical;
use crate::command;
use crate::command::{Command, Effect};
use crate::interface::Protection;
use crate::link::WriteNumber;
use crate::replicate::context::Context;

/// A write is refused only if the write that overtook it was sent at least this much later. Two
/// clients that write one key at the same moment have no known order, and a busy ring delays
/// messages.
const OVERTAKEN_THRESHOLD: Duration = Duration::from_millis(500);

/// The number of slots for recently written keys, 384 KiB in all. A key's digest selects its slot,
/// and the last key written to a slot wins.
const PLACES: usize = 16 * 1024;

/// The unit of stored times, in milliseconds. With this unit, four bytes are enough for two years.
const UNIT_MILLIS: u128 = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WriteArrival {
    /// No later write is known.
    InOrder,
    /// A later write has overwritten the key.
    Replaced,
    /// A later write depended on this write.
    Overtaken,
}

/// A hash that identifies a key. The key's token would not do: all keys with one hash tag share a
/// token, and some token hash functions have few distinct values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct KeyDigest(u64);

impl KeyDigest {
    fn of(key: &[u8]) -> Self {
        // Use no random seed, because simulation tests must be deterministic.
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        Self(hasher.finish())
    }

    fn place(self) -> usize {
        usize::try_from(self.0 % PLACES as u64).unwrap_or_default()
    }
}

/// When a key was last written, for each kind of write. Each time is the moment at which the
/// coordinating node sent the write.
#[derive(Debug, Clone, Copy, Default)]
struct Written {
    key: KeyDigest,
    replaced: u32,
    added: u32,
    changed: u32,
}

#[derive(Debug)]
pub(crate) struct RecentWrites(Vec<Written>);

impl Default for RecentWrites {
    fn default() -> Self {
        Self(vec![Written::default(); PLACES])
    }
}

fn units(time: Duration) -> u32 {
    u32::try_from(time.as_millis() / UNIT_MILLIS).unwrap_or(u32::MAX)
}

impl RecentWrites {
    fn note(&mut self, key: KeyDigest, sent: Duration, effect: Effect) {
        let written = &mut self.0[key.place()];
        if written.key != key {
            *written = Written {
                key,
                ..Written::default()
            };
        }
        let last = match effect {
            Effect::Replaces => &mut written.replaced,
            Effect::Adds => &mut written.added,
            Effect::Changes => &mut written.changed,
        };
        *last = units(sent).max(*last);
    }

    fn arrival(&self, key: KeyDigest, sent: Duration, effect: Effect) -> WriteArrival {
        let limit = units(sent + OVERTAKEN_THRESHOLD);
        let written = self.0[key.place()];
        if written.key != key {
            WriteArrival::InOrder
        } else if written.replaced > limit {
            WriteArrival::Replaced
        } else if written.changed > limit || (effect != Effect::Adds && written.added > limit) {
            WriteArrival::Overtaken
        } else {
            WriteArrival::InOrder
        }
    }
}

impl Classical {
    /// Records the send time of a write that this node has received from a client, so that older
    /// writes that arrive late can be refused. Covers only the keys that this node stores.
    pub(crate) fn note_own_write(
        &mut self,
        cx: &Context<'_>,
        command: &Command,
        request: &Request,
    ) {
        let effect = command.effect(request);
        for key in keys_here(cx, command, request) {
            self.newest.note(key, cx.now.since_start, effect);
        }
    }

    /// Whether a peer's write must be refused, because it is a duplicate or a later write has
    /// overtaken it. `sent` is its send time by our clock.
    pub(crate) fn is_late(
        &mut self,
        cx: &Context<'_>,
        tag: WriteNumber,
        sent: Duration,
        command: Option<&Command>,
        request: &Request,
    ) -> bool {
        if self.numbers.is_late(tag) && self.protections.has(Protection::LateNumbers) {
            return true;
        }
        let arrival = command.map(|command| self.arrival(cx, sent, command, request));
        match arrival.filter(|_| self.protections.has(Protection::Overtaken)) {
            None | Some(WriteArrival::InOrder) => return false,
            Some(WriteArrival::Replaced) => self.numbers.arrived(tag),
            Some(WriteArrival::Overtaken) => self.numbers.passed(tag),
        }
        true
    }

    /// Checks whether a later write has overtaken a peer's write. `sent` is the write's send time
    /// by our clock. Records the write if it is in order.
    fn arrival(
        &mut self,
        cx: &Context<'_>,
        sent: Duration,
        command: &Command,
        request: &Request,
    ) -> WriteArrival {
        let effect = command.effect(request);
        let keys = keys_here(cx, command, request);
        let arrivals = keys
            .iter()
            .map(|key| self.newest.arrival(*key, sent, effect));
        // If the keys of a write have different results, count the write as missed, because some of
        // its keys may still need it.
        let all = arrivals.reduce(|one, other| {
            if one == other {
                one
            } else {
                WriteArrival::Overtaken
            }
        });
        let arrival = all.unwrap_or(WriteArrival::InOrder);
        if arrival == WriteArrival::InOrder {
            for key in keys {
                self.newest.note(key, sent, effect);
            }
        }
        arrival
    }
}

fn keys_here(cx: &Context<'_>, command: &Command, request: &Request) -> SmallVec<KeyDigest, 4> {
    let keys = command::key_args(command, request);
    let topology = cx.ring.topology();
    let here = keys.filter(|key| {
        let segment = topology.segment_of(cx.settings.placement.token(key));
        topology.segment(segment).group == cx.settings.token
    });
    here.map(KeyDigest::of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use Effect::{Adds, Changes, Replaces};
    use WriteArrival::{InOrder, Overtaken, Replaced};

    const SENT: Duration = Duration::from_secs(100);
    const KEY: KeyDigest = KeyDigest(7);

    #[test]
    fn a_late_write_is_classified_by_the_effect_of_the_later_write() {
        for (late, later, by, expected) in [
            (Changes, Changes, 2, Overtaken),
            (Replaces, Changes, 2, Overtaken),
            (Replaces, Adds, 2, Overtaken),
            (Adds, Adds, 2, InOrder),
            (Adds, Changes, 2, Overtaken),
            (Changes, Replaces, 2, Replaced),
            (Adds, Replaces, 2, Replaced),
            (Replaces, Replaces, 0, InOrder),
        ] {
            let mut newest = RecentWrites::default();
            newest.note(KEY, SENT + OVERTAKEN_THRESHOLD * by, later);
            let found = newest.arrival(KEY, SENT, late);
            assert_eq!(found, expected, "{late:?}, {later:?}");
            // Neither a different key nor a different key in the same slot is affected.
            for other in [KeyDigest(8), KeyDigest(7 + 16 * 1024)] {
                assert_eq!(newest.arrival(other, SENT, late), InOrder);
            }
        }
    }

    #[test]
    fn an_older_write_makes_a_key_no_older() {
        let mut newest = RecentWrites::default();
        newest.note(KEY, SENT * 2, Changes);
        newest.note(KEY, SENT + OVERTAKEN_THRESHOLD / 2, Changes);
        assert_eq!(newest.arrival(KEY, SENT, Changes), Overtaken);
    }
}
