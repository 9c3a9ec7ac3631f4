//! Compares the logs of the two sides after a partition. It finds the entries that earlier merges
//! have already replayed, and the requests that both sides have executed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::Suffix;
use super::branch::{Batch, Branch, Cause, Effect, Execution, Side};
use crate::log::{Entry, RequestId, answers_in};
use crate::store::{EffectFormat, Unit};

/// Describes a request that both sides of a partition have executed. One side is the leader's, and
/// the other is that of the replica that now joins the leader.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Shared {
    /// The index of the joining replica's entry that has the request.
    pub batch: usize,
    /// Whether the client got its answer from the joining replica's side.
    pub is_told_there: bool,
    /// Whether the client still waits. It will then get the answer of whichever execution is kept.
    pub is_unanswered: bool,
    /// Whether the request must keep its place in the joining replica's sequence of writes. False
    /// only if the client is known to have got its answer from the leader's side.
    pub keeps_their_order: bool,
    pub answers_differ: bool,
}

#[derive(Debug)]
pub(super) struct Comparison {
    /// The leader's side. It has only the entries with requests that both sides have executed.
    pub ours: Branch,
    pub theirs: Branch,
    pub shared: BTreeMap<RequestId, Shared>,
    /// The keys that the leader's side has changed independently of the other side. Only keys that
    /// occur in `ours` or `theirs` are listed.
    pub changed: BTreeSet<Bytes>,
    /// The keys that an earlier merge has already set to the joining replica's values.
    pub replaced: BTreeSet<Bytes>,
    /// The keys whose complete values the leader has from an earlier merge, each with the index of
    /// the joining replica's last entry that the value includes.
    pub restored: BTreeMap<Bytes, usize>,
    /// The shared requests whose loss is already recorded, because a third side has executed them
    /// too, and was merged earlier.
    pub counted: BTreeSet<RequestId>,
}

/// What the leader knows, besides its log, when it merges a joining replica's writes after a
/// partition.
pub(crate) struct Hints {
    /// The requests that were still unanswered when their replica joined the leader, each with its
    /// retry count.
    pub unanswered: BTreeMap<RequestId, u64>,
    /// The unanswered requests whose replica is still joining. That replica will answer them from
    /// the merged log.
    pub still_waiting: BTreeSet<RequestId>,
    /// The error reply for a request whose outcome is unknown after the merge.
    pub unknown: Bytes,
    pub finds_shared_requests: bool,
}

impl Hints {
    /// Whether the request was retried after this execution, which means that no client got this
    /// execution's answer.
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
        // Collect all executions of each request. One side can have two, if an earlier merge has
        // replaced the first result.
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
        let (mut plain, mut restored) = (Vec::new(), BTreeMap::new());
        // Skip the entries that repair a follower after a rejected command, because they only
        // repeat existing values.
        let is_restatement = |it: &Entry| it.repairs().is_some_and(|it| it.after < it.last);
        for entry in ours.filter(|it| !is_restatement(it)) {
            if !sources.contains_key(&entry.id) && is_plain(entry, &last_ids, hints) {
                plain.push(entry);
                continue;
            }
            let mut batch = Batch::of(entry, false);
            if let Some(&at) = sources.get(&batch.source.entry) {
                note_repetition(&mut batch, &mut theirs[at], &mut changed, &mut replaced);
                restored.extend(batch.source.restored.iter().map(|it| (it.clone(), at)));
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
                    // Do not count the answers as different if an earlier merge has already
                    // replaced the joining side's result with the leader's.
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
            counted: with_shared.iter().flat_map(Batch::lost_requests).collect(),
            ours: Branch::new(format, Side::Ours, with_shared, &shared),
            theirs: Branch::new(format, Side::Theirs, theirs, &shared),
            shared,
            changed,
            replaced,
            restored,
        };
        let untraced =
            both.match_untraced(untraced.iter().flat_map(|it| format.units(&it.effects)));
        both.pair_twins();
        let plain = plain.iter().flat_map(|it| format.units(&it.effects));
        let own = own.iter().flat_map(|it| it.units(format, Side::Ours));
        both.note_changes(format, plain.chain(own).chain(untraced));
        both
    }

    /// Marks the joining replica's changes that the leader has already replayed in an earlier
    /// merge. `units` are the replayed commands, whose source is unknown, so they are compared by
    /// their bytes. Returns the units without a match.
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
            // Skip over the changes of requests that both sides have executed, because the earlier
            // merge has left them out.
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

    /// Pairs up the equal effects (replicated commands) that the same request had on both sides of
    /// the partition. Pairing also identifies the request of an effect whose cause was unclear.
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
        // For entries of release 0.5, pair each remaining effect with the first effect that has the
        // same keys. Those entries do not list their requests' keys, so nothing better is known.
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

    /// Fills `changed` with the keys that the leader's side has changed independently. `own` has
    /// the commands of the leader's entries in which no request was executed by both sides.
    fn note_changes(&mut self, format: &dyn EffectFormat, own: impl Iterator<Item = Unit>) {
        let all = self.ours.effects.iter().chain(&self.theirs.effects);
        let relevant: BTreeSet<&Bytes> = all.flat_map(|it| &it.unit.keys).collect();
        let mut note = |unit: &Unit| {
            if unit.unbounded {
                // Count only the keys that the flush deletes. A flush does not delete Redis
                // functions, and may leave other databases alone.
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

/// Whether an entry of the leader is *plain*: it has no request that the joining replica has
/// executed too, and no writes from an earlier merge. Most entries are plain. This fast path
/// matters, because the leader serves no clients while it compares the logs.
fn is_plain(entry: &Entry, last_ids: &BTreeMap<u64, u64>, hints: &Hints) -> bool {
    let is_new = |(origin, id, answer): (u64, u64, Bytes)| {
        let last = last_ids.get(&origin);
        last.is_none_or(|last| id > *last && answer != hints.unknown)
    };
    answers_in(&entry.answers).all(is_new) && entry.source().is_none()
}

/// Handles an entry that both sides have, because an earlier merge has replayed it. If only one
/// side has dropped the entry's changes to a key as a conflict, the sides differ in that key, so it
/// is added to `changed`.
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

/// Whether an earlier merge may have replayed this entry from the joining side without recording
/// the original entry's id. That happens if release 0.5 runs on the leader, on the replica that
/// joined then, or on the replica that joins now.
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

/// For a request that both sides of a partition have executed, decides which side's answer the
/// client got. A request is retried only while it has no answer, so the client got the answer of
/// the execution with the most retries.
///
/// Release 0.5 counts no retries. In a tie, a leader without a majority (an unelected leader) wins,
/// because it usually gets a request after the elected leader.
fn compare(ours: &Execution, batch: &Batch, (at, place): (usize, usize), hints: &Hints) -> Shared {
    let theirs = &batch.executions[place];
    let waiting = hints.unanswered.get(&ours.request).copied();
    // If another replica has already joined the leader with this request unanswered, count those
    // retries for the leader's side. That replica has given its client the leader's answer.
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

/// Removes and returns the first effect (replicated command) in `theirs` that can come from the
/// same request as `ours`. Sets that request as the cause of both, and adds it to `paired`. A
/// request is paired only once, unless one side knows that it had several effects.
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

/// Decides the cause of an effect that several requests could have caused. If both sides have
/// executed all these candidates, the cause is `Shared`. It is `Own` if each candidate that both
/// sides have executed is already paired with another effect. In all other cases it is `otherwise`.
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
