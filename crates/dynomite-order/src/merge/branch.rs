//! Decodes the log entries on each side of a partition into their requests and *effects*
//! (replicated commands), so that the leader can merge them. A *branch* is one side's entries.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;

use crate::log::{Entry, KeyHash, RequestId, Source, Writes, answers_in};
use crate::store::{EffectFormat, Unit};

/// One execution of a request, on one side of the partition.
#[derive(Debug, Clone)]
pub(super) struct Execution {
    pub request: RequestId,
    pub answer: Bytes,
    pub retries: u64,
    /// The request's keys; `None` if the entry does not list them.
    keys: Option<BTreeSet<KeyHash>>,
}

impl Execution {
    pub(super) fn may_name_any(&self, keys: &BTreeSet<KeyHash>) -> bool {
        let names = |own: &BTreeSet<_>| !own.is_disjoint(keys) || own.contains(&KeyHash::NONE);
        !keys.is_empty() && self.keys.as_ref().is_none_or(names)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    /// The leader's side.
    Ours,
    /// The side of the replica that is joining the leader after the partition.
    Theirs,
}

/// A decoded log entry of either side of the partition.
#[derive(Debug)]
pub(super) struct Batch {
    pub source: Source,
    pub writes: Option<Writes>,
    pub executions: Vec<Execution>,
    /// Whether an earlier merge has created this entry, by replaying an entry of another log.
    pub is_repetition: bool,
    /// Whether the entry has `DC_ONE` writes, which a replica may have answered before a commit.
    pub is_at_one: bool,
    /// Whether the other side has this entry too, or has replayed it in an earlier merge.
    pub is_on_both_sides: bool,
    effects: Bytes,
}

impl Batch {
    pub(super) fn of(entry: &Entry, is_acknowledged: bool) -> Self {
        let (source, writes) = (entry.source(), entry.writes());
        let index = writes.as_ref().map(Writes::index);
        let execution = |(origin, id, answer)| {
            let request = (origin, id);
            let named = match &index {
                Some(index) => Some(index(request)?),
                None => None,
            };
            Some(Execution {
                request,
                answer,
                retries: named.as_ref().map_or(0, |it| it.retries),
                keys: named.map(|it| it.keys),
            })
        };
        // Ignore the requests of an entry that repairs keys. It lists requests, but its values are
        // not their results.
        let has_requests = entry.repairs().is_none();
        let answers = answers_in(&entry.answers).filter(|it| it.1 != 0 && has_requests);
        Self {
            executions: answers.filter_map(execution).collect(),
            is_repetition: source.is_some(),
            is_at_one: is_acknowledged || writes.is_some() || source.is_some(),
            is_on_both_sides: false,
            source: source.unwrap_or_else(|| Source {
                entry: entry.id,
                ..Source::default()
            }),
            writes,
            effects: entry.effects.clone(),
        }
    }

    /// Returns a function that tests the keys of one replicated command. The function returns true
    /// if a client's request has caused the command, and false for an expiry, an eviction, or a
    /// complete value that an earlier merge has restored.
    pub(super) fn write_test(&self) -> impl Fn(&[Bytes]) -> bool + use<> {
        let named = self
            .executions
            .iter()
            .flat_map(|it| it.keys.iter().flatten());
        let named: BTreeSet<_> = named.copied().collect();
        let is_any = self.is_repetition || self.writes.is_none() || named.contains(&KeyHash::NONE);
        let restored = BTreeSet::from_iter(self.source.restored.clone());
        move |keys| {
            (is_any || keys.iter().any(|it| named.contains(&KeyHash::of(it))))
                && !keys.iter().any(|it| restored.contains(it))
        }
    }

    /// The requests that an earlier merge has counted as lost. A key is listed once for each lost
    /// change, so all its requests were counted unless it has more requests than that.
    pub(super) fn lost_requests(&self) -> BTreeSet<RequestId> {
        let mut spare = BTreeMap::<_, i64>::new();
        for key in &self.source.lost {
            *spare.entry(KeyHash::of(key)).or_default() += 1;
        }
        for key in self
            .executions
            .iter()
            .flat_map(|it| it.keys.iter().flatten())
        {
            spare.entry(*key).and_modify(|it| *it -= 1);
        }
        let is_counted = |key| spare.get(key).is_some_and(|it| *it >= 0);
        let lost = self.executions.iter();
        let lost = lost.filter(|it| it.keys.iter().flatten().any(is_counted));
        lost.map(|it| it.request).collect()
    }

    /// Returns the entry's replicated commands, split into atomic units.
    ///
    /// An earlier merge may have replaced changes to a key with the key's complete value. That
    /// value does not show which entries have changed the key. So on the leader's side, the value
    /// is left out, and each replaced change is returned as a unit without commands.
    pub(super) fn units(
        &self,
        format: &dyn EffectFormat,
        side: Side,
    ) -> impl Iterator<Item = Unit> {
        let (restored, replaced) = if side == Side::Ours {
            (&self.source.restored[..], &self.source.replaced[..])
        } else {
            Default::default()
        };
        let restored = BTreeSet::from_iter(restored);
        let is_effect = move |it: &Unit| it.keys.first().is_none_or(|it| !restored.contains(it));
        let left_out = replaced.iter().map(|key| Unit {
            keys: vec![key.clone()],
            ..Unit::default()
        });
        format
            .units(&self.effects)
            .filter(is_effect)
            .chain(left_out)
    }
}

/// What has caused an effect (a replicated command) on one side of the partition.
#[derive(Debug, Clone)]
pub(super) enum Cause {
    /// A request that only this side has executed, an expiry, or an eviction.
    Own,
    /// A request that both sides have executed.
    Shared(RequestId),
    /// One of several requests with the same keys. Some of them had no effect, so it is unclear
    /// which request it was.
    Unclear(Rc<Candidates>),
}

impl Cause {
    pub(super) fn request(&self) -> Option<RequestId> {
        match self {
            Self::Shared(request) => Some(*request),
            Self::Own | Self::Unclear(_) => None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Candidates {
    pub shared: BTreeSet<RequestId>,
    pub has_own: bool,
}

/// One atomic group of replicated commands on one side of the partition, with what is known about
/// its cause.
#[derive(Debug)]
pub(super) struct Effect {
    /// The index of this effect among its side's effects, and the index of its entry.
    pub place: usize,
    pub batch: usize,
    pub unit: Unit,
    /// The keys that it changes, without the keys that it only reads.
    pub written: Vec<Bytes>,
    pub cause: Cause,
    /// The index of this effect's *twin*: the equal effect that the other side got by executing the
    /// same request.
    pub twin: Option<usize>,
    /// Whether an earlier merge of the two sides' logs has already given this effect to the other
    /// side.
    pub is_merged: bool,
}

impl Effect {
    pub(super) fn has_twin(&self) -> bool {
        self.twin.is_some()
    }
}

#[derive(Debug, Default)]
pub(super) struct Branch {
    pub batches: Vec<Batch>,
    pub effects: Vec<Effect>,
}

impl Branch {
    /// Splits one side's entries into effects, and finds the cause of each. `shared` has the
    /// requests that both sides have executed.
    pub(super) fn new<T>(
        format: &dyn EffectFormat,
        side: Side,
        batches: Vec<Batch>,
        shared: &BTreeMap<RequestId, T>,
    ) -> Self {
        let mut effects = Vec::new();
        for (at, batch) in batches.iter().enumerate() {
            let first = effects.len();
            effects.extend(
                (first..)
                    .zip(batch.units(format, side))
                    .map(|(place, unit)| Effect {
                        place,
                        batch: at,
                        written: format.written_keys(&unit),
                        unit,
                        cause: Cause::Own,
                        twin: None,
                        is_merged: batch.is_on_both_sides,
                    }),
            );
            let is_shared = |it: &Execution| shared.contains_key(&it.request);
            if batch.executions.iter().any(is_shared) {
                find_causes(batch, &mut effects[first..], is_shared);
            }
        }
        Self { batches, effects }
    }
}

/// Finds the request that has caused each effect (replicated command) of an entry. A store reports
/// effects in the order of their requests. So if a set of keys has as many requests as effects, the
/// two lists match one to one.
fn find_causes(batch: &Batch, effects: &mut [Effect], is_shared: impl Fn(&Execution) -> bool) {
    let mut naming = BTreeMap::<_, Vec<_>>::new();
    for execution in &batch.executions {
        for key in execution.keys.iter().flatten() {
            naming.entry(*key).or_default().push(execution);
        }
    }
    let mut by_keys = BTreeMap::<BTreeSet<_>, Vec<_>>::new();
    for effect in effects {
        let keys = effect.unit.keys.iter().filter(|_| batch.writes.is_some());
        // Compare only the keys that a request declares, because a script may also change other
        // keys.
        let named = keys
            .map(|it| KeyHash::of(it))
            .filter(|it| naming.contains_key(it));
        by_keys.entry(named.collect()).or_default().push(effect);
    }
    for (keys, effects) in by_keys {
        let mut candidates: Vec<_> = match batch.writes {
            Some(_) => {
                let first = keys.first().unwrap_or(&KeyHash::NONE);
                naming.get(first).cloned().unwrap_or_default()
            }
            None => batch.executions.iter().collect(),
        };
        candidates.retain(|it| it.keys.as_ref().is_none_or(|it| it.is_superset(&keys)));
        let is_clear =
            batch.writes.is_some() && (candidates.len() == 1 || candidates.len() == effects.len());
        let shared = candidates.iter().filter(|it| is_shared(it));
        let unclear = Rc::new(Candidates {
            shared: shared.map(|it| it.request).collect(),
            has_own: !candidates.iter().all(|it| is_shared(it)),
        });
        for (effect, candidate) in effects.into_iter().zip(candidates.iter().cycle()) {
            if is_clear && is_shared(candidate) {
                effect.cause = Cause::Shared(candidate.request);
            } else if !is_clear && !unclear.shared.is_empty() {
                effect.cause = Cause::Unclear(Rc::clone(&unclear));
            }
        }
    }
}
