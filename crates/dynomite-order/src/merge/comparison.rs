//! Finds what the two sides have in common: the entries of earlier merges, and the requests that both have executed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::Suffix;
use super::branch::{Batch, Branch, Cause, Effect, Execution, Side};
use crate::log::{Entry, RequestId, answers_in};
use crate::store::{EffectFormat, Unit};

/// A request that both sides have executed.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Shared {
    /// The index of the joining replica's batch that has the request.
    pub batch: usize,
    /// Whether the client got its answer from the joining replica's side.
    pub is_told_there: bool,
    /// The client still waits, and will get the answer of whichever execution the merge keeps.
    pub is_unanswered: bool,
    /// False only if the client is known to have got its answer from the leader's side.
    pub keeps_their_order: bool,
    pub answers_differ: bool,
}

#[derive(Debug)]
pub(super) struct Comparison {
    /// The leader's side. It has only the batches with shared requests.
    pub ours: Branch,
    pub theirs: Branch,
    pub shared: BTreeMap<RequestId, Shared>,
    /// The keys that the leader's side has changed independently of the other side, as far as they
    /// matter to the merge.
    pub changed: BTreeSet<Bytes>,
    /// The keys that an earlier merge has already set to the joining replica's values.
    pub replaced: BTreeSet<Bytes>,
}

/// What the leader knows for a merge, in addition to its log.
pub(crate) struct Hints {
    /// The requests that waited for an answer when their replica joined, with their retries.
    pub unanswered: BTreeMap<RequestId, u64>,
    /// The unanswered requests whose replica is still joining. That replica will answer them from
    /// the merged log.
    pub still_waiting: BTreeSet<RequestId>,
    /// The answer that a merge gives a request whose outcome it does not know.
    pub unknown: Bytes,
    pub finds_shared_requests: bool,
}

impl Hints {
    /// Whether the request was still waiting after this execution, so that no client has its answer.
    pub(super) fn is_unanswered(&self, execution: &Execution) -> bool {
        self.unanswered.get(&execution.request) > Some(&execution.retries)
    }
}

impl Comparison {
    pub(super) fn new<'a>(
        format: &dyn EffectFormat,
        ours: impl Iterator<Item = &'a Entry>,
        suffix: &Suffix,
        hints: &Hints,
    ) -> Self {
        let entries = suffix.entries.iter();
        let mut theirs: Vec<_> = entries.map(|(it, told)| Batch::of(it, *told)).collect();
        // A side has two executions of a request if an earlier merge has replaced the first result.
        let (mut sources, mut executed) = (BTreeMap::new(), BTreeSet::new());
        for (at, batch) in theirs.iter().enumerate() {
            sources.insert(batch.source.entry, at);
            let places = batch.executions.iter().enumerate();
            executed.extend(places.map(|(place, it)| (it.request, at, place)));
        }
        let last_ids: BTreeMap<_, _> = executed.iter().map(|it| it.0).collect();
        let (mut changed, mut replaced, mut shared) =
            (BTreeSet::new(), BTreeSet::new(), BTreeMap::new());
        let (mut with_shared, mut own, mut untraced) = (Vec::new(), Vec::new(), Vec::new());
        let mut plain = Vec::new();
        // The repair entry for a rejected effect repeats existing values, and changes nothing.
        let is_restatement = |it: &Entry| it.repairs().is_some_and(|it| it.after < it.last);
        for entry in ours.filter(|it| !is_restatement(it)) {
            if !sources.contains_key(&entry.id) && is_plain(entry, &last_ids, hints) {
                plain.push(entry);
                continue;
            }
            let mut batch = Batch::of(entry, false);
            if let Some(&at) = sources.get(&batch.source.entry) {
                note_repetition(&mut batch, &mut theirs[at], &mut changed, &mut replaced);
            } else if is_untraced_merge(&batch, suffix, &last_ids, hints) {
                untraced.push(entry);
                continue;
            }
            let mut has_shared = false;
            for execution in &batch.executions {
                let request = execution.request;
                let all = executed.range((request, 0, 0)..(request, usize::MAX, 0));
                let is_other = |at: usize| theirs[at].source.entry != batch.source.entry;
                if let Some(&(_, at, place)) = all.clone().rfind(|it| is_other(it.1))
                    && hints.finds_shared_requests
                {
                    let mut both = compare(execution, &theirs[at], (at, place), hints);
                    // The answers do not differ if an earlier merge has already replaced their
                    // side's result by ours.
                    both.answers_differ &= all.clone().next_back().is_some_and(|it| it.1 == at);
                    shared.insert(request, both);
                    has_shared = true;
                }
            }
            if has_shared {
                with_shared.push(batch);
            } else if !batch.is_on_both_sides {
                own.push(batch);
            }
        }
        let mut both = Self {
            ours: Branch::new(format, Side::Ours, with_shared, &shared),
            theirs: Branch::new(format, Side::Theirs, theirs, &shared),
            shared,
            changed,
            replaced,
        };
        let untraced =
            both.match_untraced(untraced.iter().flat_map(|it| format.units(&it.effects)));
        both.pair_twins();
        let plain = plain.iter().flat_map(|it| format.units(&it.effects));
        let own = own.iter().flat_map(|it| it.units(format, Side::Ours));
        both.note_changes(format, plain.chain(own).chain(untraced));
        both
    }

    /// Finds the joining replica's effects among the `units` that earlier merges have replayed, by
    /// comparing bytes. Returns the units without a match.
    fn match_untraced(&mut self, units: impl Iterator<Item = Unit>) -> Vec<Unit> {
        let mut units = units.peekable();
        let mut by_key = BTreeMap::<_, VecDeque<_>>::new();
        if units.peek().is_some() {
            for effect in self.theirs.effects.iter_mut().filter(|it| !it.is_merged) {
                let key = effect.unit.keys.first().cloned();
                by_key.entry(key).or_default().push_back(effect);
            }
        }
        let is_theirs = |unit: &Unit, by_key: &mut BTreeMap<_, VecDeque<&mut Effect>>| {
            let effects = by_key.get_mut(&unit.keys.first().cloned())?;
            // The first effects may be those of shared requests, which that merge has left out.
            let is_met = |it: &&mut Effect| {
                it.unit.commands == unit.commands || matches!(it.cause, Cause::Own)
            };
            let at = effects.iter().position(is_met)?;
            let is_equal = effects[at].unit.commands == unit.commands;
            let effect = is_equal.then(|| effects.remove(at))??;
            (effect.is_merged, effect.cause) = (true, Cause::Own);
            Some(())
        };
        units
            .filter(|it| is_theirs(it, &mut by_key).is_none())
            .collect()
    }

    /// Pairs the equal effects that shared requests had on both sides. That also resolves the
    /// causes that were unclear.
    fn pair_twins(&mut self) {
        let is_open = |it: &&mut Effect| !matches!(it.cause, Cause::Own);
        let mut paired = BTreeSet::new();
        let mut by_commands = BTreeMap::<_, VecDeque<_>>::new();
        for effect in self.theirs.effects.iter_mut().filter(is_open) {
            let commands = effect.unit.commands.clone();
            by_commands.entry(commands).or_default().push_back(effect);
        }
        for ours in self.ours.effects.iter_mut().filter(is_open) {
            if let Some(equal) = by_commands.get_mut(&ours.unit.commands)
                && let Some(theirs) = take_counterpart(ours, equal, &mut paired)
            {
                (ours.twin, theirs.twin) = (Some(theirs.place), Some(ours.place));
            }
        }
        for effect in &mut self.ours.effects {
            settle(effect, &paired, Cause::Own);
        }
        // Entries of release 0.5 do not list their requests' keys. For them, a request's effect is
        // taken to be the first effect with the same keys.
        let Branch { batches, effects } = &mut self.theirs;
        let mut by_keys = BTreeMap::<_, VecDeque<_>>::new();
        for effect in effects.iter_mut().filter(is_open) {
            if !effect.has_twin() && batches[effect.batch].writes.is_none() {
                let keys = effect.unit.keys.clone();
                by_keys.entry(keys).or_default().push_back(effect);
            }
        }
        for ours in self.ours.effects.iter_mut().filter(is_open) {
            if let Some(similar) = by_keys
                .get_mut(&ours.unit.keys)
                .filter(|_| !ours.has_twin())
            {
                take_counterpart(ours, similar, &mut paired);
            }
        }
        for effect in effects {
            let has_keys = batches[effect.batch].writes.is_some();
            let otherwise = if has_keys {
                effect.cause.clone()
            } else {
                Cause::Own
            };
            settle(effect, &paired, otherwise);
        }
    }

    /// Fills `changed`. `own` has the units of the leader's batches without shared requests.
    fn note_changes(&mut self, format: &dyn EffectFormat, own: impl Iterator<Item = Unit>) {
        let all = self.ours.effects.iter().chain(&self.theirs.effects);
        let relevant: BTreeSet<&Bytes> = all.flat_map(|it| &it.unit.keys).collect();
        let mut note = |unit: &Unit| {
            if unit.unbounded {
                // A flush does not delete Redis functions, and may leave other databases alone.
                let flushed = relevant
                    .iter()
                    .filter(|it| !format.survives_flush(unit, it));
                self.changed.extend(flushed.copied().cloned());
            }
            if unit.keys.iter().any(|it| relevant.contains(it)) {
                let written = format.written_keys(unit).into_iter();
                self.changed
                    .extend(written.filter(|it| relevant.contains(it)));
            }
        };
        own.for_each(|unit| note(&unit));
        for effect in self.ours.effects.iter().filter(|it| !it.is_merged) {
            if matches!(effect.cause, Cause::Own) || effect.unit.unbounded {
                note(&effect.unit);
            }
        }
    }
}

/// Whether an entry of the leader has neither requests from the joining side nor merged writes.
/// Most entries are plain, and this fast path matters because the leader serves no clients while it
/// compares.
fn is_plain(entry: &Entry, last_ids: &BTreeMap<u64, u64>, hints: &Hints) -> bool {
    let is_new = |(origin, id, answer): (u64, u64, Bytes)| {
        let last = last_ids.get(&origin);
        last.is_none_or(|last| id > *last && answer != hints.unknown)
    };
    answers_in(&entry.answers).all(is_new) && entry.source().is_none()
}

/// Handles an entry that both sides have, through an earlier merge. A key has diverged if only one
/// side dropped its effects as a conflict.
fn note_repetition(
    ours: &mut Batch,
    theirs: &mut Batch,
    changed: &mut BTreeSet<Bytes>,
    replaced: &mut BTreeSet<Bytes>,
) {
    (ours.is_on_both_sides, theirs.is_on_both_sides) = (true, true);
    let [here, there] = [&ours, &theirs].map(|it| BTreeSet::from_iter(&it.source.lost));
    changed.extend(here.symmetric_difference(&there).copied().cloned());
    replaced.extend(ours.source.replaced.iter().cloned());
}

/// Whether an earlier merge may have taken this batch from the joining side without recording its
/// source entry. That happens if the leader, the replica that joined then, or the replica that
/// joins now runs release 0.5.
fn is_untraced_merge(
    ours: &Batch,
    suffix: &Suffix,
    last_ids: &BTreeMap<u64, u64>,
    hints: &Hints,
) -> bool {
    let is_without_entries = |it: &Execution| ours.writes.is_none() && it.answer == hints.unknown;
    ours.executions.iter().any(|it| {
        last_ids.contains_key(&it.request.0)
            && (is_without_entries(it) || ours.is_repetition && !suffix.has_entries)
    })
}

/// Decides which side's answer the client got. A request is retried only while it has no answer, so
/// that is the execution with the most retries. Release 0.5 counts no retries. In a tie an
/// unelected leader wins, because it usually comes after the elected leader.
fn compare(ours: &Execution, batch: &Batch, (at, place): (usize, usize), hints: &Hints) -> Shared {
    let theirs = &batch.executions[place];
    let waiting = hints.unanswered.get(&ours.request).copied();
    // Another replica has already joined with this request unanswered, and has given its client the
    // leader's answer.
    let taken = waiting.filter(|_| !hints.still_waiting.contains(&ours.request));
    let retries = ours.retries.max(taken.unwrap_or(0));
    let is_later = theirs.retries > retries
        || theirs.retries == retries && !batch.source.entry.term.is_elected();
    let is_known = ours.answer != hints.unknown && theirs.answer != hints.unknown;
    Shared {
        batch: at,
        keeps_their_order: batch.is_at_one && is_later,
        is_told_there: batch.is_at_one && is_later && theirs.answer != hints.unknown,
        is_unanswered: hints.still_waiting.contains(&ours.request) && hints.is_unanswered(theirs),
        answers_differ: is_known && ours.answer != theirs.answer,
    }
}

/// Removes and returns the first effect in `theirs` that can come from the same request as `ours`,
/// and sets that request as the cause of both. A request is `paired` only once, unless one side
/// knows that it had several effects.
fn take_counterpart<'a>(
    ours: &mut Effect,
    theirs: &mut VecDeque<&'a mut Effect>,
    paired: &mut BTreeSet<RequestId>,
) -> Option<&'a mut Effect> {
    let common = |theirs: &Cause| match (&ours.cause, theirs) {
        (Cause::Shared(one), Cause::Shared(other)) => (one == other).then_some(*one),
        (Cause::Shared(one), Cause::Unclear(some)) | (Cause::Unclear(some), Cause::Shared(one)) => {
            some.shared.get(one).copied()
        }
        (Cause::Unclear(some), Cause::Unclear(others)) => {
            let mut both = some.shared.intersection(&others.shared);
            both.find(|it| !paired.contains(it)).copied()
        }
        (Cause::Own, _) | (_, Cause::Own) => None,
    };
    let mut places = theirs.iter().enumerate();
    let (at, request) = places.find_map(|(at, it)| Some((at, common(&it.cause)?)))?;
    let counterpart = theirs.remove(at)?;
    paired.insert(request);
    (ours.cause, counterpart.cause) = (Cause::Shared(request), Cause::Shared(request));
    Some(counterpart)
}

/// Resolves an unclear cause. The effect is shared if all candidate requests are shared. It is this
/// side's own if each shared candidate is already paired with another effect.
fn settle(effect: &mut Effect, paired: &BTreeSet<RequestId>, otherwise: Cause) {
    if let Cause::Unclear(candidates) = &effect.cause {
        let open = candidates.shared.iter().rfind(|it| !paired.contains(it));
        effect.cause = match open.or(candidates.shared.last()) {
            Some(request) if !candidates.has_own => Cause::Shared(*request),
            _ if open.is_none() => Cause::Own,
            _ => otherwise,
        };
    }
}
