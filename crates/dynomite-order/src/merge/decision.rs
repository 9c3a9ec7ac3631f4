//! Decides which of a joining replica's changes (*effects*) the leader keeps after a partition, by
//! [the merge rule](super). Here "our" means the leader's side, and "their" the joining replica's
//! side.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::branch::{Batch, Cause, Effect, Execution};
use super::comparison::{Comparison, Hints};
use crate::log::RequestId;
use crate::store::EffectFormat;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// The leader's store executes the effect.
    Repeated,
    /// The effect is not needed. Either the leader already has it, or the leader keeps its own
    /// execution of the request, or no client has seen the effect.
    Skipped,
    /// The leader copies the joining replica's values of the effect's keys, and those values
    /// include the effect.
    Replaced,
    Lost,
}

/// A set of keys that atomic commands have used together. Either all of these keys get the joining
/// replica's values, or none does.
#[derive(Debug, Default)]
pub(super) struct Group {
    pub keys: Vec<Bytes>,
    /// The index of the joining replica's last entry that touches these keys.
    pub batch: usize,
}

#[derive(Debug)]
pub(super) struct Decision {
    /// What happens to each effect of the joining replica.
    pub fates: Vec<Fate>,
    pub replaced: Vec<Group>,
    /// How many of the joining replica's entries are merged. No client has an answer from the later
    /// entries.
    pub batches: usize,
    /// For each request that both sides have executed and whose client got the result that is
    /// discarded, the request's keys.
    pub overruled: Vec<Vec<Bytes>>,
    /// The requests that both sides have executed, and for which the joining side's result replaces
    /// the leader's result.
    pub adopted: BTreeSet<RequestId>,
}

/// For a request that both sides of the partition have executed, the effects that it had on only
/// one side.
#[derive(Default)]
struct Difference<'a> {
    ours: Vec<&'a Effect>,
    theirs: Vec<&'a Effect>,
}

impl Difference<'_> {
    fn keys(&self) -> Vec<Bytes> {
        let effects = self.ours.iter().chain(&self.theirs);
        effects.flat_map(|it| it.written.iter().cloned()).collect()
    }
}

struct Decider<'a> {
    format: &'a dyn EffectFormat,
    both: &'a Comparison,
    differences: BTreeMap<RequestId, Difference<'a>>,
    batches: usize,
}

/// Decides which of the joining replica's writes the leader keeps. `has_value` says whether that
/// replica's value of a key is available.
pub(super) fn decide(
    format: &dyn EffectFormat,
    both: &Comparison,
    hints: &Hints,
    has_value: impl Fn(&Bytes) -> bool,
) -> Decision {
    // Merge only up to the last entry from which a client may have an answer. The later writes will
    // be retried anyway, and no answered write depends on them.
    let mut batches = both.theirs.batches.iter();
    let last = batches.rposition(|it| may_be_told(both, hints, it));
    let mut decider = Decider {
        format,
        both,
        differences: differences(both),
        batches: last.map_or(0, |it| it + 1),
    };
    loop {
        let decision = decider.decide(&has_value);
        match decision.replaced.iter().map(|it| it.batch).max() {
            // The values copied from the joining replica include later, unanswered writes. Merge
            // the entries of those writes too, or their retries would apply them twice.
            Some(last) if last >= decider.batches => decider.batches = last + 1,
            _ => return decision,
        }
    }
}

/// Whether a client may have got an answer from this entry, at any replica on the joining replica's
/// side of the partition.
fn may_be_told(both: &Comparison, hints: &Hints, batch: &Batch) -> bool {
    let is_told = |it: &Execution| {
        let shared = both.shared.get(&it.request);
        !hints.is_unanswered(it) && shared.is_none_or(|it| it.is_told_there)
    };
    batch.is_repetition || batch.is_at_one && batch.executions.iter().any(is_told)
}

fn differences(both: &Comparison) -> BTreeMap<RequestId, Difference<'_>> {
    let mut all = BTreeMap::<_, Difference>::new();
    for (branch, is_ours) in [(&both.ours, true), (&both.theirs, false)] {
        for effect in branch.effects.iter().filter(|it| !it.has_twin()) {
            if let Cause::Shared(request) = effect.cause {
                let Difference { ours, theirs } = all.entry(request).or_default();
                if is_ours { ours } else { theirs }.push(effect);
            }
        }
    }
    all
}

impl Decider<'_> {
    fn decide(&self, has_value: impl Fn(&Bytes) -> bool) -> Decision {
        let (mut conflicts, misfits) = (self.both.changed.clone(), self.misfits());
        self.fates(&mut conflicts, &BTreeSet::new(), |_, _| false);
        let is_unfit = |at: usize, conflicts: &BTreeSet<Bytes>| {
            let keys = &self.both.theirs.effects[at].unit.keys;
            misfits.contains(&at) || keys.iter().any(|it| conflicts.contains(it))
        };
        let needed = self.needed_values(|at| is_unfit(at, &conflicts));
        let kept = self.results_at_quorum();
        let is_free =
            |key: &Bytes| !conflicts.contains(key) && !kept.contains(key) && has_value(key);
        let mut groups = self.groups(needed, &conflicts);
        groups.retain(|it| it.keys.iter().all(is_free));
        let replaced = groups.iter().flat_map(|it| &it.keys).collect();
        let (adopted, overruled) = self.results(&replaced);
        Decision {
            fates: self.fates(&mut self.both.changed.clone(), &replaced, is_unfit),
            overruled,
            adopted,
            replaced: groups,
            batches: self.batches,
        }
    }

    fn their_batch(&self, request: &RequestId) -> &Batch {
        &self.both.theirs.batches[self.both.shared[request].batch]
    }

    /// Returns the requests that had different effects on the two sides, except those that an
    /// earlier merge has already decided.
    fn open_differences(&self) -> impl Iterator<Item = (&RequestId, &Difference<'_>)> {
        let all = self.differences.iter();
        all.filter(|(request, _)| !self.their_batch(request).is_on_both_sides)
    }

    /// Whether the leader's store must execute this change of the joining replica. The answer does
    /// not apply if the leader copies the complete values of the change's keys instead.
    fn is_owed(&self, effect: &Effect) -> bool {
        let is_new = match &effect.cause {
            Cause::Shared(request) => {
                let is_only_theirs = |it: &Difference| it.ours.is_empty();
                !effect.has_twin()
                    && self.both.shared[request].is_told_there
                    && self.differences.get(request).is_some_and(is_only_theirs)
            }
            Cause::Own | Cause::Unclear(_) => true,
        };
        is_new
            && !effect.is_merged
            && effect.batch < self.batches
            && self.both.theirs.batches[effect.batch].is_at_one
    }

    /// Decides for each change of the joining replica whether the leader replays, skips or loses
    /// it. When a change is lost, all keys that it writes are added to `conflicts`.
    fn fates(
        &self,
        conflicts: &mut BTreeSet<Bytes>,
        replaced: &BTreeSet<&Bytes>,
        is_unfit: impl Fn(usize, &BTreeSet<Bytes>) -> bool,
    ) -> Vec<Fate> {
        let fate = |(at, effect): (usize, &Effect)| {
            let mut written = effect.written.iter();
            if !effect.is_merged && written.clone().any(|it| replaced.contains(it)) {
                Fate::Replaced
            } else if !self.is_owed(effect) {
                Fate::Skipped
            } else if is_unfit(at, conflicts) || written.any(|it| conflicts.contains(it)) {
                conflicts.extend(effect.written.iter().cloned());
                Fate::Lost
            } else {
                Fate::Repeated
            }
        };
        let effects = self.both.theirs.effects.iter().enumerate();
        effects.map(fate).collect()
    }

    /// Returns the indexes of the joining replica's changes that cannot be replayed at the leader.
    /// They do not fit on top of the leader's own result of a request that both sides have
    /// executed.
    fn misfits(&self) -> BTreeSet<usize> {
        let (mut differing, mut positions) = (BTreeSet::new(), BTreeMap::new());
        for effect in self.differences.values().flat_map(|it| &it.ours) {
            differing.extend(&effect.written);
            for (key, position) in self.format.positions(&effect.unit) {
                let highest = positions.entry(key).or_insert(position);
                *highest = position.max(*highest);
            }
        }
        for key in &self.both.replaced {
            differing.remove(key);
            positions.remove(key);
        }
        let (mut misfits, is_physical) = (BTreeSet::new(), self.format.is_physical());
        for (at, effect) in self.both.theirs.effects.iter().enumerate() {
            if !self.is_owed(effect) {
                // With raw storage records, as in Kvrocks, a change that the leader never gets
                // makes its keys differ too. Later records of those keys depend on that change.
                let is_missing = is_physical && !effect.has_twin() && !effect.is_merged;
                differing.extend(effect.written.iter().filter(|_| is_missing));
            } else if effect.written.iter().any(|it| differing.contains(it)) {
                let is_passed = |(key, position)| positions.get(&key) >= Some(&position);
                let mut own = self.format.positions(&effect.unit).into_iter();
                let may_be_shared = matches!(effect.cause, Cause::Unclear(_));
                misfits.extend((is_physical || may_be_shared || own.any(is_passed)).then_some(at));
            }
        }
        misfits.extend(self.overtaken());
        misfits
    }

    /// Returns the indexes of the joining replica's changes that a replay would reorder. Each
    /// precedes a *twin* (a change that both sides have) at the joining replica, but would follow
    /// that twin at the leader.
    fn overtaken(&self) -> Vec<usize> {
        // `later` maps each key to the lowest leader-side index of the twins that follow the
        // current change on the joining side.
        let (mut later, mut overtaken) = (BTreeMap::new(), Vec::new());
        for effect in self.both.theirs.effects.iter().rev() {
            let (keys, place) = (&effect.unit.keys, effect.twin.unwrap_or(usize::MAX));
            if !effect.is_merged
                && keys
                    .iter()
                    .any(|it| later.get(it).is_some_and(|it| *it < place))
            {
                overtaken.push(effect.place);
            }
            if let (Cause::Shared(request), Some(place)) = (&effect.cause, effect.twin)
                && self.both.shared[request].keeps_their_order
                && !effect.is_merged
            {
                for key in keys {
                    let first = later.entry(key).or_insert(place);
                    *first = place.min(*first);
                }
            }
        }
        overtaken
    }

    /// Returns the keys whose values must be copied from the joining replica. For these keys,
    /// replaying the replica's commands would not give the values that its clients have seen.
    fn needed_values(&self, is_unfit: impl Fn(usize) -> bool) -> Vec<Bytes> {
        let mut needed = Vec::new();
        for (request, difference) in self.open_differences() {
            let shared = &self.both.shared[request];
            if shared.is_told_there && shared.batch < self.batches && !difference.ours.is_empty() {
                needed.extend(difference.keys());
            }
        }
        for (at, effect) in self.both.theirs.effects.iter().enumerate() {
            // Copy a key again if an earlier merge has meant to copy it, because that merge may
            // have been interrupted before it logged the value.
            let was_replaced = effect
                .written
                .iter()
                .any(|it| self.both.replaced.contains(it));
            let is_needed = self.is_owed(effect) && (was_replaced || is_unfit(at))
                || effect.has_twin() && effect.batch < self.batches && is_unfit(at);
            if is_needed {
                needed.extend(effect.written.iter().cloned());
            }
        }
        needed
    }

    /// Returns the keys whose results on the leader's side were answered at a quorum level. The
    /// joining replica's values must not replace those results.
    fn results_at_quorum(&self) -> BTreeSet<&Bytes> {
        let all = self.differences.iter();
        let at_quorum = all.filter(|(request, _)| !self.their_batch(request).is_at_one);
        let effects = at_quorum.flat_map(|(_, it)| &it.ours);
        effects.flat_map(|it| &it.written).collect()
    }

    /// Extends each `needed` key to a group: all keys that are linked to it by atomic commands, and
    /// so must be copied together. A conflicting key that a command only reads is not added.
    fn groups(&self, needed: Vec<Bytes>, conflicts: &BTreeSet<Bytes>) -> Vec<Group> {
        if needed.is_empty() {
            return Vec::new();
        }
        let effects = self.both.theirs.effects.iter().filter(|it| !it.is_merged);
        let of_effects = effects.map(|effect| {
            let read = effect
                .unit
                .keys
                .iter()
                .filter(|it| !conflicts.contains(*it));
            Group {
                keys: read.chain(&effect.written).cloned().collect(),
                batch: effect.batch,
            }
        });
        let of_requests = self.open_differences().map(|(request, it)| Group {
            keys: it.keys(),
            batch: self.both.shared[request].batch,
        });
        let mut links: Vec<_> = of_effects.chain(of_requests).collect();
        let mut by_key = BTreeMap::<_, Vec<_>>::new();
        for (at, link) in links.iter().enumerate() {
            for key in &link.keys {
                by_key.entry(key.clone()).or_default().push(at);
            }
        }
        let group_of = |key| {
            let (mut group, mut open) = (Group::default(), vec![key]);
            while let Some(key) = open.pop() {
                if let Some(places) = by_key.remove(&key) {
                    group.keys.push(key);
                    for at in places {
                        group.batch = group.batch.max(links[at].batch);
                        open.append(&mut links[at].keys);
                    }
                }
            }
            (!group.keys.is_empty()).then_some(group)
        };
        needed.into_iter().filter_map(group_of).collect()
    }

    /// For the requests that both sides have executed, finds those that get the joining replica's
    /// result, and those whose client got a result that is discarded. Returns [`Decision::adopted`]
    /// and [`Decision::overruled`].
    fn results(&self, replaced: &BTreeSet<&Bytes>) -> (BTreeSet<RequestId>, Vec<Vec<Bytes>>) {
        let (mut adopted, mut overruled) = (BTreeSet::new(), Vec::new());
        for (request, difference) in self.open_differences() {
            let (shared, keys) = (&self.both.shared[request], difference.keys());
            let is_adopted = keys.iter().any(|it| replaced.contains(it))
                || shared.is_told_there && difference.ours.is_empty();
            adopted.extend(is_adopted.then_some(*request));
            if is_adopted != shared.is_told_there && shared.answers_differ && !shared.is_unanswered
            {
                overruled.push(keys);
            }
        }
        // Also adopt the joining side's result of an answered request that changed nothing at the
        // leader. The request's change is replayed even if it could not be traced to that request.
        let causes = self.both.ours.effects.iter().map(|it| &it.cause);
        let with_effects: BTreeSet<_> = causes.filter_map(Cause::request).collect();
        let told_there = self.both.shared.iter().filter(|it| it.1.is_told_there);
        adopted.extend(
            told_there
                .map(|it| *it.0)
                .filter(|it| !with_effects.contains(it)),
        );
        (adopted, overruled)
    }
}
