//! Decides whether the manual allows the loss of a write that was acknowledged at `DC_ONE`.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::ring::{NodeFailure, Operation, Ring};
use crate::store::{Keys, Value};

/// After a partition, the replicas of one side may discard their data one after another, to make a
/// full copy. Discards within this time count as one event.
const DISCARD_WINDOW: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) key: String,
    pub(crate) sent: Duration,
    /// For an append, all elements of the list or stream just after that append, in the store that
    /// replied. The last element is the appended element.
    told: Vec<String>,
}

/// A reason for which the manual allows a write to be lost.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Excuse {
    /// The ring must report the loss, and the report must be newer than `since`.
    Recorded {
        since: Duration,
        is_conflict: bool,
    },
    Silent,
}

impl Excuse {
    pub(crate) fn recorded(since: Duration) -> Self {
        let is_conflict = false;
        Self::Recorded { since, is_conflict }
    }
}

/// An element of a list or stream, without the `id=` prefix of a stream entry.
pub(super) fn content(element: &str) -> &str {
    element.rsplit('=').next().unwrap_or(element)
}

fn last_word(operation: &Operation) -> &str {
    operation.request.rsplit(' ').next().unwrap_or_default()
}

impl Write {
    /// Creates the write for an acknowledged request. The request must be an append, or the only
    /// write of its key.
    pub(crate) fn of(ring: &Ring, operation: &Operation) -> Self {
        let (key, own) = (operation.word(1), last_word(operation));
        let appends = ring.evidence.appends(key).iter();
        let told = appends.map(|it| it.result.elements()).find(|elements| {
            let last = elements.last().copied().unwrap_or_default();
            let reply = match last.split_once('=') {
                Some((id, _)) => id.to_owned(),
                None => elements.len().to_string(),
            };
            content(last) == own && operation.text() == Some(&reply)
        });
        Self {
            key: key.to_owned(),
            sent: operation.called,
            told: told.into_iter().flatten().map(str::to_owned).collect(),
        }
    }

    fn is_kept_by(&self, value: &Value) -> bool {
        self.told.is_empty() || self.is_start_of(&value.elements())
    }

    fn is_start_of(&self, elements: &[&str]) -> bool {
        elements
            .get(..self.told.len())
            .is_some_and(|it| it == self.told)
    }

    /// Whether a store has the write with the result that its client got: the same position in a
    /// list, and the same id in a stream.
    pub(crate) fn is_in(&self, keys: &Keys) -> bool {
        let item = keys.get(&self.key);
        item.is_some_and(|it| self.has_result_in(&it.value.elements()))
    }

    /// Whether `elements` has this write at its acknowledged position and with its acknowledged id.
    /// Earlier elements are compared without their stream ids, because their clients may have got
    /// other ids from the other side of a partition.
    fn has_result_in(&self, elements: &[&str]) -> bool {
        let Some((own, earlier)) = self.told.split_last() else {
            return true;
        };
        let mut pairs = earlier.iter().zip(elements);
        elements.get(earlier.len()) == Some(&own.as_str())
            && pairs.all(|(told, found)| content(told) == content(found))
    }

    /// Whether a store has the write at all, even at another position or with another id.
    fn has_effect_in(&self, keys: &Keys) -> bool {
        keys.get(&self.key).is_some_and(|item| {
            let elements = item.value.elements();
            let is_there = |own: &String| elements.iter().any(|it| content(it) == content(own));
            self.told.last().is_none_or(is_there)
        })
    }

    /// The reasons why the manual allows a ring with leaders to lose this write. `keys` is the
    /// final data, which lacks the write.
    pub(crate) fn excuses(&self, ring: &Ring, keys: &Keys) -> Vec<Excuse> {
        let (since, is_conflict) = (self.sent, true);
        let has_effect = self.has_effect_in(keys);
        let has_conflict = self.has_conflict(ring) || self.has_missed_append(ring, keys);
        // This needs no report of a loss. Both sides of a partition have executed the request, so
        // the element exists, but at another position or with another id than its client was told.
        if has_effect && (has_conflict || self.is_displaced(ring, keys)) {
            return vec![Excuse::Silent];
        }
        let has_conflict = has_conflict || self.has_id_below_replaced(keys);
        let conflict = has_conflict.then_some(Excuse::Recorded { since, is_conflict });
        let failure = self.last_failure(ring).map(|it| {
            // The ring need not report the loss if the failed replica has never had a majority
            // since its ring was created. See "Risk" in `docs/runbooks/lost-writes.md`.
            if it.was_always_alone {
                Excuse::Silent
            } else {
                // Date the loss by the earliest recent failure. If several replicas discard the
                // write one after another, a single report from the first discard is enough.
                let mut all = self
                    .failures(ring)
                    .filter(|first| it.at < first.at + DISCARD_WINDOW);
                Excuse::recorded(all.next().map_or(it.at, |first| first.at))
            }
        });
        conflict.into_iter().chain(failure).collect()
    }

    /// Whether the final data has an earlier append that this write's side of the partition has
    /// never executed. That is a conflict too, but `has_conflict` can miss it. The other side's
    /// store may have been down at the time of this write, so that the append was only in a
    /// replication log.
    fn has_missed_append(&self, ring: &Ring, keys: &Keys) -> bool {
        let found = keys.get(&self.key).map(|it| it.value.elements());
        let (found, own_side) = (found.unwrap_or_default(), self.own_side(ring));
        let results = ring.evidence.appends(&self.key).iter().map(|it| &it.result);
        let earlier = results.take_while(|it| !self.is_kept_by(it));
        let mut elements = earlier.filter_map(|it| it.elements().pop());
        elements.any(|it| found.contains(&it) && !own_side.contains(content(it)))
    }

    /// Whether the stream cannot accept this write any more, because stream ids must increase. That
    /// happens if both sides of a partition have executed an earlier append, and its surviving id
    /// is not below this write's id.
    fn has_id_below_replaced(&self, keys: &Keys) -> bool {
        let id = |element: &str| {
            let (time, number) = element.split_once('=')?.0.split_once('-')?;
            Some((time.parse::<u64>().ok()?, number.parse::<u64>().ok()?))
        };
        let own = self.told.last().and_then(|it| id(it));
        let found = keys.get(&self.key).map(|it| it.value.elements());
        let is_shared = |it: &&str| self.told.iter().any(|told| content(told) == content(it));
        let mut shared = found.into_iter().flatten().filter(is_shared);
        own.is_some() && shared.any(|it| id(it) >= own)
    }

    /// Whether another append has moved this write to another position. That happens in two cases.
    /// Either an earlier append is lost, and that loss is checked separately. Or both sides of a
    /// partition have executed both appends in different orders, and each side may have replied to
    /// a client.
    fn is_displaced(&self, ring: &Ring, keys: &Keys) -> bool {
        let found = keys.get(&self.key).map(|it| it.value.elements());
        let found: Vec<_> = found.into_iter().flatten().map(content).collect();
        let told: Vec<_> = self.told.iter().map(|it| content(it)).collect();
        let own_side = self.own_side(ring);
        let mut others = ring.operations.iter().filter(|it| it.word(1) == self.key);
        others.any(|other| {
            let element = last_word(other);
            let place = |all: &[&str]| all.iter().position(|it| *it == element);
            let may_be_told = || !other.is_acknowledged() || Self::of(ring, other).is_in(keys);
            match (place(&told), place(&found)) {
                (Some(_), None) => true,
                (here, Some(there)) if there < told.len() && here != Some(there) => {
                    own_side.contains(element) && may_be_told()
                }
                _ => false,
            }
        })
    }

    /// The elements that were appended on this write's side of a partition. An element counts if
    /// some store had it together with this write, as this write was acknowledged.
    fn own_side<'r>(&self, ring: &'r Ring) -> BTreeSet<&'r str> {
        let results = ring.evidence.appends(&self.key).iter().map(|it| &it.result);
        let results = results.filter(|it| self.is_kept_by(it));
        results.flat_map(Value::elements).map(content).collect()
    }

    pub(crate) fn describe_loss(&self, excuses: &[Excuse], keys: &Keys) -> String {
        let why = match excuses {
            [] => "without a cause".to_owned(),
            _ => format!("without a record for {excuses:?}"),
        };
        let found = keys.get(&self.key);
        format!("an acknowledged write is lost {why}: {self:?}, and a store has {found:?}")
    }

    /// The failures of replicas that had this write when they failed.
    pub(crate) fn failures<'r>(&self, ring: &'r Ring) -> impl Iterator<Item = &'r NodeFailure> {
        let failures = ring.evidence.failures().iter();
        failures.filter(|it| it.explains_since <= self.sent && self.is_in(&it.keys))
    }

    /// The failure that destroyed the last copy of this write, if there was such a failure. See
    /// "One node, volume or zone fails" in `docs/reference/consistency.md`.
    pub(crate) fn last_failure<'r>(&self, ring: &'r Ring) -> Option<&'r NodeFailure> {
        let is_last = |failure: &&NodeFailure| !failure.survivors.iter().any(|it| self.is_in(it));
        self.failures(ring).find(is_last)
    }

    /// Whether another store has changed the key concurrently, by a request that this write's side
    /// of the partition has never executed. See "With a leader" in `docs/reference/recovery.md`.
    fn has_conflict(&self, ring: &Ring) -> bool {
        let appends = ring.evidence.appends(&self.key);
        let own_side = self.own_side(ring);
        let is_foreign = |other: &&str| !own_side.contains(content(other));
        let conflicts =
            |own, other: &Value| self.is_kept_by(own) && other.elements().iter().any(is_foreign);
        appends.iter().any(|append| {
            let mut others = append.elsewhere.iter();
            others.any(|it| conflicts(&append.result, it) || conflicts(it, &append.result))
        })
    }
}
