//! An acknowledged write, and the events by which the manual allows its loss at `DC_ONE`.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::ring::{NodeFailure, Operation, Ring};
use crate::store::{Keys, Value};

/// The replicas on one side of a partition discard their data for a full copy one after another,
/// all within this time.
const DISCARD_WINDOW: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) key: String,
    pub(crate) sent: Duration,
    /// For an append: the elements of its key in the store that replied, just after the append. The
    /// last element is the appended element.
    told: Vec<String>,
}

/// A reason for which the manual allows a write to be lost.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Excuse {
    /// The manual promises a record of the loss, and that record must be newer than `since`.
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

/// An element without the id that a stream has given it.
pub(super) fn content(element: &str) -> &str {
    element.rsplit('=').next().unwrap_or(element)
}

fn last_word(operation: &Operation) -> &str {
    operation.request.rsplit(' ').next().unwrap_or_default()
}

impl Write {
    /// The request must be an append, or the only write of its key.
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

    /// Earlier elements are compared without their stream ids. Each such id is the result of
    /// another write, whose client may have got its reply from the other side of a partition.
    fn has_result_in(&self, elements: &[&str]) -> bool {
        let Some((own, earlier)) = self.told.split_last() else {
            return true;
        };
        let mut pairs = earlier.iter().zip(elements);
        elements.get(earlier.len()) == Some(&own.as_str())
            && pairs.all(|(told, found)| content(told) == content(found))
    }

    /// Whether a store has the write at all, even at another position or with another id.
    pub(crate) fn has_effect_in(&self, keys: &Keys) -> bool {
        keys.get(&self.key).is_some_and(|item| {
            let elements = item.value.elements();
            let is_there = |own: &String| elements.iter().any(|it| content(it) == content(own));
            self.told.last().is_none_or(is_there)
        })
    }

    /// The reasons for which a ring with leaders may end with `keys`, although they do not contain
    /// the write.
    pub(crate) fn excuses(&self, ring: &Ring, keys: &Keys) -> Vec<Excuse> {
        let (since, is_conflict) = (self.sent, true);
        let has_effect = self.has_effect_in(keys);
        let has_conflict = self.has_conflict(ring) || self.has_missed_append(ring, keys);
        // Both sides of a partition have executed the request. It is not lost, but has another
        // position or id than its client was told.
        if has_effect && (has_conflict || self.is_displaced(ring, keys)) {
            return vec![Excuse::Silent];
        }
        let has_conflict = has_conflict || self.has_id_below_replaced(keys);
        let conflict = has_conflict.then_some(Excuse::Recorded { since, is_conflict });
        let failure = self.last_failure(ring).map(|it| {
            // No record is needed if the failed replica has never had a majority since its ring was
            // created. See "Risk" in `docs/runbooks/lost-writes.md`.
            if it.was_always_alone {
                Excuse::Silent
            } else {
                // If several replicas discard the write one after another, a single record from the
                // first discard is enough.
                let mut all = self
                    .failures(ring)
                    .filter(|first| it.at < first.at + DISCARD_WINDOW);
                Excuse::recorded(all.next().map_or(it.at, |first| first.at))
            }
        });
        conflict.into_iter().chain(failure).collect()
    }

    /// Whether the final data has an earlier append that this write's side of the partition has
    /// never executed. That is a conflict too, but `has_conflict` can miss it: the other side's
    /// store may have been down at the time of this write, so that only a log had the append.
    fn has_missed_append(&self, ring: &Ring, keys: &Keys) -> bool {
        let found = keys.get(&self.key).map(|it| it.value.elements());
        let (found, own_side) = (found.unwrap_or_default(), self.own_side(ring));
        let results = ring.evidence.appends(&self.key).iter().map(|it| &it.result);
        let earlier = results.take_while(|it| !self.is_kept_by(it));
        let mut elements = earlier.filter_map(|it| it.elements().pop());
        elements.any(|it| found.contains(&it) && !own_side.contains(content(it)))
    }

    /// Whether both sides have executed an earlier append to the stream, and the id that survived
    /// is not below this write's id. The stream cannot then accept this write.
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

    /// The appends on this write's side of a partition: those that any store had while it also had
    /// this write with its acknowledged result.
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

    /// The failures of replicas that had the write.
    pub(crate) fn failures<'r>(&self, ring: &'r Ring) -> impl Iterator<Item = &'r NodeFailure> {
        let failures = ring.evidence.failures().iter();
        failures.filter(|it| it.explains_since <= self.sent && self.is_in(&it.keys))
    }

    /// The failure of the last replica that had the write. See "One node, volume or zone fails" in
    /// `docs/reference/consistency.md`.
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
