//! Merges a replica's uncommitted `DC_ONE` writes into the leader's log when the replica joins that
//! leader, for example after a partition. The replica's entries that the leader does not have are
//! its *uncommitted suffix*.
//!
//! # The rule
//!
//! A key is a *conflict* if the leader's side has changed it by expiry, by eviction, or by a
//! request that the replica's side has not executed. The replica's writes to such a key are lost,
//! and the keys that they change atomically with it become conflicts too. **Every other write is
//! kept.** A request that both sides have executed (a *shared* request) takes effect once, with the
//! result that its client got.
//!
//! # What follows from it
//!
//! | the rule asks | the answer |
//! |---|---|
//! | Which writes must be merged? | Any replica on a side may have answered a write. So each replica sends all its `DC_ONE` entries, up to the last entry that a client may have seen. |
//! | Which entries does the leader have already? | The leader replays each entry as one new entry, with its requests, its answers and its [`Source`]. So it recognises an entry that a second replica sends. |
//! | Which request has caused an effect? | An entry lists the keys of its [`Writes`], and effects come in the order of their requests. |
//! | Which side has answered the client? | The side with more [retries](crate::Operation::retries), because a request is retried only while it has no answer. |
//! | How is the leader's own result undone? | Effects cannot do that, so the leader asks for the replica's values of those keys. With physical effects, as in Kvrocks, the leader's records are undone and overwritten. |
//!
//! ```text
//!   leader    3  4'(XADD k 9-0)                 5'(no effect)  6'(RESTORE k)
//!   replica   3  4 (XADD k 5-0, told)  5 (XADD k 6-0)
//! ```
//!
//! The result that a client got is discarded only if other writes depend on the other result, or if
//! the replica's values are unavailable. That counts as a lost write.

mod branch;
mod comparison;
mod decision;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use dynomite_protocol::order::{EntryId, LogIndex, Term};

use self::branch::{Batch, Effect, Execution};
use self::comparison::Comparison;
pub(crate) use self::comparison::Hints;
use self::decision::{Decision, Fate};
use crate::log::{
    Entry, KeyHash, Log, RequestId, Source, Writes, last_ids, put_answer, request_ids,
};
use crate::message::Join;
use crate::store::{EffectFormat, Unit};

/// The most request ids that a replica lists when it joins a leader of release 0.5. They identify
/// requests that this leader may have executed too.
const REQUESTS_IN_FLIGHT: usize = 4096;

/// Adds the entries that the leader does not have (the uncommitted suffix) to this replica's `Join`
/// request. A leader of release 0.5 accepts only the commands of the acknowledged writes, not
/// complete entries.
pub(crate) fn offer(join: &mut Join, log: &Log, takes_entries: bool) {
    let common = join.common.number;
    if takes_entries {
        let entries = log.with_acknowledgements_after(common);
        let changing = entries.filter(|(it, _)| !it.effects.is_empty() || it.is_at_one());
        join.entries = changing.map(|(it, told)| (it.clone(), told)).collect();
        return;
    }
    let acknowledged = || {
        let entries = log.with_acknowledgements_after(common);
        entries.filter(|it| it.1).map(|it| it.0)
    };
    let effects: Vec<_> = acknowledged().map(|it| &it.effects[..]).collect();
    join.acknowledged = effects.concat().into();
    join.origins = last_ids(acknowledged());
    let requests = acknowledged().flat_map(request_ids);
    join.executed = requests.take(REQUESTS_IN_FLIGHT).collect();
}

/// The entries that a joining replica has and the leader does not (the uncommitted suffix), as the
/// leader holds them for the merge.
#[derive(Debug, Clone)]
pub(crate) struct Suffix {
    /// Each entry, and whether the replica knows that a client got an answer from it.
    entries: Vec<(Entry, bool)>,
    /// Whether the replica has sent complete entries. A replica of release 0.5 does not. All its
    /// commands and requests are then in one synthetic entry, and it sends no key values.
    has_entries: bool,
    /// For each key whose value the leader has requested, the commands that restore the value.
    /// Empty until the replica has sent them.
    values: BTreeMap<Bytes, Vec<Unit>>,
}

impl Suffix {
    /// Takes the suffix out of a `Join`; `None` if it is empty.
    pub(crate) fn take(
        format: &dyn EffectFormat,
        join: &mut Join,
        clock_shift: i64,
        unknown: &Bytes,
    ) -> Option<Self> {
        let mut entries = std::mem::take(&mut join.entries);
        let has_entries = join.acknowledged.is_empty();
        if !has_entries {
            let requests: BTreeSet<_> = join.executed.iter().chain(&join.origins).collect();
            let mut answers = BytesMut::new();
            for (origin, id) in requests {
                put_answer(&mut answers, *origin, *id, unknown);
            }
            let mut entry = Entry {
                effects: std::mem::take(&mut join.acknowledged),
                answers: answers.freeze(),
                ..Entry::default()
            };
            let (counter, leader) = (0, join.attempt.0);
            let (term, number) = (Term { counter, leader }, LogIndex::ZERO);
            entry.set_source(&Source {
                entry: EntryId { term, number },
                ..Source::default()
            });
            entries = vec![(entry, true)];
        }
        for (entry, _) in &mut entries {
            entry.effects = format.shifted(&entry.effects, clock_shift);
        }
        (!entries.is_empty()).then_some(Self {
            entries,
            has_entries,
            values: BTreeMap::new(),
        })
    }

    /// Records the replica's reply to [`Step::Ask`]. The reply is empty if the values are too
    /// large.
    pub(crate) fn set_values(&mut self, format: &dyn EffectFormat, values: &Bytes) {
        for unit in format.units(values) {
            if let Some(value) = unit.keys.first().and_then(|it| self.values.get_mut(it)) {
                value.push(unit);
            }
        }
    }
}

/// What a leader does next to merge a joining replica's uncommitted writes.
#[derive(Debug)]
pub(crate) enum Step {
    /// The leader asks the replica for the values of these keys.
    Ask(Vec<Bytes>),
    Merge(Merge),
}

#[derive(Debug, Default)]
pub(crate) struct Merge {
    /// For each entry to replay, the commands that the leader's store must execute, and the
    /// metadata of the resulting entry.
    pub batches: Vec<(Vec<Unit>, Repetition)>,
    pub lost_keys: u64,
    pub lost_writes: u64,
}

/// The answers and metadata of a new entry that replays one of the joining replica's entries. The
/// commands are added once the leader's store has executed them.
#[derive(Debug, Clone)]
pub(crate) struct Repetition {
    /// The answer to each request, so that a retry is not executed again. `None` if the original
    /// answer may no longer be true.
    answers: Vec<(RequestId, Option<Bytes>)>,
    writes: Option<Writes>,
    source: Source,
}

impl Repetition {
    pub(crate) fn requests(&self) -> impl Iterator<Item = RequestId> {
        self.answers.iter().map(|it| it.0)
    }

    pub(crate) fn doubt_answers(&mut self) {
        self.answers.iter_mut().for_each(|it| it.1 = None);
    }

    /// Builds the log entry from the commands that the store has reported. Returns the entry, and
    /// the number of its writes.
    pub(crate) fn into_entry(self, effects: Bytes, unknown: &Bytes) -> (Entry, u64) {
        let mut answers = BytesMut::new();
        for ((origin, id), answer) in &self.answers {
            put_answer(
                &mut answers,
                *origin,
                *id,
                answer.as_ref().unwrap_or(unknown),
            );
        }
        let writes = if effects.is_empty() {
            0
        } else {
            self.answers.len().max(1)
        };
        let mut entry = Entry {
            effects,
            answers: answers.freeze(),
            ..Entry::default()
        };
        self.writes.iter().for_each(|it| entry.set_writes(it));
        entry.set_source(&self.source);
        (entry, writes as u64)
    }
}

/// Computes the next step in merging a joining replica's writes into the leader's log. `ours` are
/// the leader's entries after the last entry that both logs have. They must include every change
/// that the leader's store has made.
pub(crate) fn next_step<'a>(
    format: &dyn EffectFormat,
    ours: impl Iterator<Item = &'a Entry>,
    suffix: &mut Suffix,
    hints: &Hints,
) -> Step {
    let both = Comparison::new(format, ours, suffix, hints);
    // If the log holds raw storage records, as with Kvrocks, no values need to be requested. The
    // joining replica's records of a key serve as its value.
    let effects = both.theirs.effects.iter().filter(|_| format.is_physical());
    let recorded: BTreeSet<_> = effects.flat_map(|it| &it.written).collect();
    let has_value = |key: &Bytes| {
        if format.is_physical() {
            return recorded.contains(key);
        }
        suffix.has_entries && suffix.values.get(key).is_none_or(|it| !it.is_empty())
    };
    let decision = decision::decide(format, &both, hints, has_value);
    // Ask for any values that are still missing. Merging another replica may have made more keys
    // necessary since the leader last asked.
    let keys = decision.replaced.iter().flat_map(|it| &it.keys);
    let is_missing = |key: &&Bytes| !format.is_physical() && !suffix.values.contains_key(*key);
    let missing: Vec<_> = keys.filter(is_missing).cloned().collect();
    if !missing.is_empty() {
        let asked = missing.iter().map(|it| (it.clone(), Vec::new()));
        suffix.values.extend(asked);
        return Step::Ask(missing);
    }
    let values = std::mem::take(&mut suffix.values);
    Step::Merge(carry_out(format, both, decision, values))
}

fn carry_out(
    format: &dyn EffectFormat,
    both: Comparison,
    decision: Decision,
    mut values: BTreeMap<Bytes, Vec<Unit>>,
) -> Merge {
    let mut merge = Merge {
        lost_writes: (decision.overruled.len() + writes_in_lost_values(&both, &decision)) as u64,
        ..Merge::default()
    };
    let mut lost_keys: BTreeSet<_> = decision.overruled.into_iter().flatten().collect();
    let mut restored = BTreeMap::<_, Vec<_>>::new();
    if !format.is_physical() {
        for group in decision.replaced {
            restored.entry(group.batch).or_default().extend(group.keys);
        }
    }
    let is_adopted = |it: RequestId| decision.adopted.contains(&it);
    let is_undone = |it: &&Effect| !it.has_twin() && it.cause.request().is_some_and(is_adopted);
    let undone = both.ours.effects.iter().rev().filter(is_undone);
    let mut undoing: Vec<_> = undone.filter_map(|it| format.undoing(&it.unit)).collect();
    let mut has_effects = BTreeSet::new();
    let effects = both.theirs.effects.into_iter();
    let mut effects = effects.zip(decision.fates).peekable();
    let batches = both.theirs.batches.into_iter().take(decision.batches);
    for (at, batch) in batches.enumerate() {
        let (mut units, mut lost, mut replaced) = (Vec::new(), Vec::new(), Vec::new());
        let is_write = batch.write_test();
        while let Some((effect, fate)) = effects.next_if(|(it, _)| it.batch == at) {
            match fate {
                Fate::Skipped => {}
                Fate::Replaced if !format.is_physical() => replaced.extend(effect.written),
                Fate::Replaced => units.extend(undoing.drain(..).chain([effect.unit])),
                Fate::Repeated => units.push(effect.unit),
                Fate::Lost => {
                    let request = effect.cause.request();
                    let is_counted = request.is_some_and(|it| both.counted.contains(&it));
                    merge.lost_writes += u64::from(is_write(&effect.written) && !is_counted);
                    lost.extend(effect.written);
                }
            }
        }
        lost_keys.extend(lost.iter().cloned());
        has_effects.extend(replaced.iter().cloned());
        let restored = restored.remove(&at).unwrap_or_default();
        units.extend(restored.iter().filter_map(|it| values.remove(it)).flatten());
        // Also list a copied key as replaced if the joining side has not changed it. Such a key is
        // copied only to undo the leader's own execution of a request.
        let undoes = restored.iter().filter(|it| !has_effects.contains(*it));
        replaced.extend(undoes.cloned());
        let is_needed = batch.is_at_one || !units.is_empty() || !replaced.is_empty();
        if is_needed && !batch.is_on_both_sides {
            let (is_at_one, hashes) = (batch.is_at_one, hashes_of(&replaced));
            let is_theirs = |it: &Execution| {
                !both.shared.contains_key(&it.request)
                    || decision.adopted.contains(&it.request)
                    || is_at_one && it.may_name_any(&hashes)
            };
            let mut repetition = repetition(batch, lost, replaced, is_theirs);
            repetition.source.restored.extend(restored);
            merge.batches.push((units, repetition));
        }
    }
    merge.lost_keys = lost_keys.len() as u64;
    merge
}

/// Counts the writes that an earlier merge has replaced with a key's complete value, if that value
/// is now lost and the leader does not have those writes in another form.
fn writes_in_lost_values(both: &Comparison, decision: &Decision) -> usize {
    let batches = &both.theirs.batches;
    let restored: BTreeSet<_> = batches.iter().flat_map(|it| &it.source.restored).collect();
    let effects = both.theirs.effects.iter().zip(&decision.fates);
    let lost = effects.filter(|it| *it.1 == Fate::Lost);
    let lost = lost.flat_map(|it| &it.0.written);
    let lost: BTreeSet<_> = lost.filter(|it| restored.contains(it)).collect();
    let is_theirs = |it: &&Execution| {
        both.shared
            .get(&it.request)
            .is_none_or(|it| it.is_told_there)
    };
    let count = |(at, batch): (usize, &Batch)| {
        let is_missing = |key: &&Bytes| {
            (!batch.is_on_both_sides || both.replaced.contains(*key))
                && both.restored.get(*key) < Some(&at)
        };
        let keys = batch.source.replaced.iter().filter(|it| lost.contains(it));
        let keys = hashes_of(keys.filter(is_missing));
        let writes = batch.executions.iter().filter(is_theirs);
        writes.filter(|it| it.may_name_any(&keys)).count()
    };
    // If the logs part in the middle of that merge, the replaced writes may be in their common part.
    let is_inside = batches.first().is_some_and(|it| it.is_repetition);
    let least = lost
        .iter()
        .filter(|it| is_inside && !both.restored.contains_key(**it));
    let writes: usize = batches.iter().enumerate().map(count).sum();
    writes.max(least.count())
}

fn hashes_of<'a>(keys: impl IntoIterator<Item = &'a Bytes>) -> BTreeSet<KeyHash> {
    keys.into_iter().map(|it| KeyHash::of(it)).collect()
}

fn repetition(
    batch: Batch,
    lost: Vec<Bytes>,
    replaced: Vec<Bytes>,
    is_theirs: impl Fn(&Execution) -> bool,
) -> Repetition {
    let mut source = batch.source;
    let lost_hashes = hashes_of(&lost);
    let executions = batch.executions.into_iter();
    let answers = executions.filter(is_theirs).map(|it| {
        let stays = batch.is_at_one && !it.may_name_any(&lost_hashes);
        (it.request, stays.then_some(it.answer))
    });
    let answers = answers.collect();
    source.lost.extend(lost);
    source.replaced.extend(BTreeSet::from_iter(replaced));
    Repetition {
        answers,
        writes: batch.writes,
        source,
    }
}
