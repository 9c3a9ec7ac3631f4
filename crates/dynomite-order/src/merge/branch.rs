//! The entries of the two sides, with the requests and the effects in them.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;

use crate::log::{Entry, KeyHash, RequestId, Source, Writes, answers_in};
use crate::store::{EffectFormat, Unit};

/// One side's execution of a request.
#[derive(Debug, Clone)]
pub(super) struct Execution {
    pub request: RequestId,
    pub answer: Bytes,
    pub retries: u64,
    /// `None` if the entry does not say which keys the request names.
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
    /// The leader's.
    Ours,
    /// The joining replica's.
    Theirs,
}

/// An entry of either side.
#[derive(Debug)]
pub(super) struct Batch {
    pub source: Source,
    pub writes: Option<Writes>,
    pub executions: Vec<Execution>,
    /// An earlier merge has made it.
    pub is_repetition: bool,
    /// A replica may have answered its writes before a commit.
    pub is_at_one: bool,
    /// The other side has this entry too, or a repetition of it.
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
        // The values in a repair entry are no effects of the requests that it names.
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

    /// Tells the keys of a request's effect from those of an expiry or an eviction.
    pub(super) fn write_test(&self) -> impl Fn(&[Bytes]) -> bool + use<> {
        let named = self
            .executions
            .iter()
            .flat_map(|it| it.keys.iter().flatten());
        let named: BTreeSet<_> = named.copied().collect();
        let is_any = self.is_repetition || self.writes.is_none() || named.contains(&KeyHash::NONE);
        move |keys| is_any || keys.iter().any(|it| named.contains(&KeyHash::of(it)))
    }

    /// A value that a merge has restored does not show which entries have changed its key. So on our side, a unit
    /// without commands stands for each effect that the value contains.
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

/// What has caused an effect.
#[derive(Debug, Clone)]
pub(super) enum Cause {
    /// A request that only this side has executed, an expiry, or an eviction.
    Own,
    /// A request that both sides have executed.
    Shared(RequestId),
    /// One of several requests with the same keys, some of which had no effect.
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

/// A unit of either side.
#[derive(Debug)]
pub(super) struct Effect {
    /// Its own place in its branch, and that of its batch.
    pub place: usize,
    pub batch: usize,
    pub unit: Unit,
    /// The keys that it changes, without the keys that it only reads.
    pub written: Vec<Bytes>,
    pub cause: Cause,
    /// The place of the same effect in the other side's execution of its request.
    pub twin: Option<usize>,
    /// The other side has got this very effect by an earlier merge.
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
    /// `shared` has the requests that both sides have executed.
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

/// A store reports effects in the order of their requests. So if as many requests name some keys as effects
/// change them, the two lists match.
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
        // A script may also change keys that no request names.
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
