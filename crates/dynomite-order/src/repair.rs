//! Undoes an uncommitted suffix that a store has already executed.
//!
//! ```text
//!   leader    1 2 3 4'5'6'         the replica names entry 3 and the keys of 4 and 5
//!   replica   1 2 3 4 5            the leader repeats what was acknowledged at DC_ONE, as entry 7',
//!                                  and sends 4' to 7' with the present values of those keys
//! ```
//!
//! The replica changes log and store only when it has all of that. If it took the entries first,
//! it could confirm a write without having its value.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::{Bytes, BytesMut};
use dynomite_protocol::order::LogIndex;

use crate::limits::REPAIR_KEYS;
use crate::log::{Entry, Log, answers_in, request_ids};
use crate::message::Join;
use crate::store::{EffectFormat, Unit};

/// Of more requests that both sides have executed, the later ones count as conflicts.
const REQUESTS_IN_FLIGHT: usize = 4096;

fn units<'a>(
    format: &'static dyn EffectFormat,
    entries: impl Iterator<Item = &'a Entry>,
) -> impl Iterator<Item = Unit> {
    entries.flat_map(|entry| format.units(&entry.effects))
}

/// The keys that these entries change; `None` if they are too many, or all.
pub(crate) fn keys_of<'a>(
    format: &'static dyn EffectFormat,
    entries: impl Iterator<Item = &'a Entry>,
) -> Option<BTreeSet<Bytes>> {
    let mut keys = BTreeSet::new();
    for entry in entries {
        keys.extend(entry.request_keys());
        for unit in format.units(&entry.effects) {
            keys.extend(unit.keys);
            if unit.unbounded || keys.len() > REPAIR_KEYS {
                return None;
            }
        }
    }
    Some(keys)
}

/// Calls `intact` for each unit that has no `damaged` key. The other units damage all their keys.
fn spread(
    damaged: &mut BTreeSet<Bytes>,
    units: impl Iterator<Item = Unit>,
    intact: impl FnMut(Unit),
) {
    units.filter(|unit| !unit.spreads(damaged)).for_each(intact);
}

/// The effects after `common` that this replica has acknowledged at `DC_ONE`.
pub(crate) fn acknowledged(log: &Log, common: LogIndex) -> Bytes {
    let effects = log
        .acknowledged_after(common)
        .map(|entry| &entry.effects[..]);
    effects.collect::<Vec<_>>().concat().into()
}

/// The keys whose values the leader sends: those of the suffix, and all that its own later entries
/// have mixed with them.
pub(crate) fn damaged_keys(
    format: &'static dyn EffectFormat,
    log: &Log,
    join: &Join,
) -> BTreeSet<Bytes> {
    let mut damaged = join.keys.iter().cloned().collect();
    for entry in log.after(join.common.number) {
        let units = format.units(&entry.effects);
        // The follower leaves such units out, so its store cannot notice that one has lost its key.
        if units.filter(|unit| unit.spreads(&mut damaged)).count() > 0 {
            damaged.extend(entry.request_keys());
            spread(&mut damaged, format.units(&entry.effects), drop);
        }
    }
    damaged
}

/// The effects after `common`, for a follower's store in which the `damaged` keys are wrong.
pub(crate) fn replay(
    format: &'static dyn EffectFormat,
    log: &Log,
    common: LogIndex,
    mut damaged: BTreeSet<Bytes>,
) -> BytesMut {
    let mut commands = BytesMut::new();
    for unit in units(format, log.after(common)) {
        // The leader sends the values of damaged keys. A flush also concerns all other keys.
        if unit.spreads(&mut damaged) {
            unit.write_flushes(&mut commands);
            unit.write_messages(&mut commands);
        } else {
            unit.write(&mut commands);
        }
    }
    commands
}

/// The first requests after `common` that this replica has acknowledged at `DC_ONE`.
pub(crate) fn first_requests(log: &Log, common: LogIndex) -> Vec<(u64, u64)> {
    let ids = log.acknowledged_after(common).flat_map(request_ids);
    ids.take(REQUESTS_IN_FLIGHT).collect()
}

/// What a leader does with the acknowledged effects of an uncommitted suffix.
pub(crate) struct Merge {
    pub repeated: Vec<Unit>,
    /// The keys that the leader has written too, and the effects that are left out for that.
    pub lost_keys: u64,
    pub lost_writes: u64,
}

/// `merged` is the answer by which the entry of an earlier merge is known.
pub(crate) fn merge(
    format: &'static dyn EffectFormat,
    log: &Log,
    join: &Join,
    acknowledged: &Bytes,
    merged: &Bytes,
) -> Merge {
    let of_suffix: BTreeSet<&Bytes> = join.keys.iter().collect();
    let executed: BTreeSet<_> = join.executed.iter().collect();
    let mut theirs = Unmatched::new(format.units(acknowledged).collect());
    let (mut written, mut twins) = (BTreeSet::new(), Vec::new());
    for entry in log.after(join.common.number) {
        let requests = request_ids(entry);
        let mut shared = requests.iter().filter(|it| executed.contains(it)).count();
        let is_all_shared = shared > 0
            && shared == requests.len()
            && format.units(&entry.effects).count() <= shared;
        // Another replica of that side may have passed the same writes on.
        let is_merge = answers_in(&entry.answers).any(|(origin, _, answer)| {
            answer == merged && join.origins.iter().any(|it| it.0 == origin)
        });
        for unit in format.units(&entry.effects) {
            if is_merge && theirs.take_twin(&unit, false).is_some() {
                continue;
            }
            if shared > 0
                && let Some(twin) = theirs.take_twin(&unit, is_all_shared)
            {
                shared -= 1;
                twins.extend(format.is_physical().then_some(twin));
                continue;
            }
            if unit.unbounded {
                // A flush keeps the functions, and may keep other databases.
                let keys = join.keys.iter();
                written.extend(keys.filter(|it| !format.survives_flush(&unit, it)).cloned());
            }
            written.extend(unit.keys.into_iter().filter(|key| of_suffix.contains(key)));
        }
    }
    let (mut repeated, mut lost_keys, mut lost_writes) = (Vec::new(), BTreeSet::new(), 0);
    for unit in twins.into_iter().chain(theirs.units.into_iter().flatten()) {
        if unit.spreads(&mut written) {
            lost_keys.extend(unit.keys);
            lost_writes += 1;
        } else {
            repeated.push(unit);
        }
    }
    Merge {
        repeated,
        lost_keys: lost_keys.len() as u64,
        lost_writes,
    }
}

/// The other replica's effects that the leader's log does not have yet.
struct Unmatched {
    units: Vec<Option<Unit>>,
    /// The places of those that begin with each key.
    by_key: BTreeMap<Bytes, VecDeque<usize>>,
}

impl Unmatched {
    fn new(units: Vec<Unit>) -> Self {
        let mut by_key = BTreeMap::<_, VecDeque<_>>::new();
        for (place, unit) in units.iter().enumerate() {
            let key = unit.keys.first().cloned().unwrap_or_default();
            by_key.entry(key).or_default().push_back(place);
        }
        let units = units.into_iter().map(Some).collect();
        Self { units, by_key }
    }

    /// Takes the effect of the request that has caused the leader's `unit`. A request that was in flight when the
    /// two parted is executed by both. Effects do not name their requests, so the two must be equal, unless the
    /// unit `is_shared` for sure.
    fn take_twin(&mut self, unit: &Unit, is_shared: bool) -> Option<Unit> {
        let places = self
            .by_key
            .get_mut(unit.keys.first().map_or(&[][..], |it| it))?;
        let twin = self.units[*places.front()?]
            .take_if(|it| it.keys == unit.keys && (is_shared || it.commands == unit.commands))?;
        places.pop_front();
        Some(twin)
    }
}

#[cfg(test)]
mod tests {

    use std::time::Duration;

    use dynomite_protocol::order::{EntryId, OrderPosition, Term};

    use super::*;
    use crate::interface::Attempt;

    /// One command on each line.
    struct Lines;

    impl EffectFormat for Lines {
        fn units<'a>(&self, effects: &'a [u8]) -> Box<dyn Iterator<Item = Unit> + 'a> {
            Box::new(
                effects
                    .split_inclusive(|byte| *byte == b'\n')
                    .map(|line| Unit {
                        commands: vec![Bytes::copy_from_slice(line)],
                        keys: match &line[..3] {
                            b"FUN" => vec!["libraries".into()],
                            b"SET" => vec!["a".into()],
                            _ => Vec::new(),
                        },
                        unbounded: line == b"FLUSHALL\n",
                        ..Unit::default()
                    }),
            )
        }
        fn survives_flush(&self, _: &Unit, key: &[u8]) -> bool {
            key == b"libraries"
        }
        fn shifted(&self, effects: &Bytes, _: i64) -> Bytes {
            effects.clone()
        }
    }

    #[test]
    fn a_flush_conflicts_with_keys_but_not_with_libraries() {
        let effect = |words: &[&str]| Bytes::from(words.join(" ") + "\n");
        let load = effect(&["FUNCTION", "LOAD", "code"]);
        let acknowledged = Bytes::from([load.clone(), effect(&["SET", "a", "1"])].concat());
        let join = Join {
            term: Term::default(),
            attempt: Attempt(1),
            common: EntryId::default(),
            has_suffix: true,
            keys: Lines
                .units(&acknowledged)
                .flat_map(|unit| unit.keys)
                .collect(),
            acknowledged: Bytes::new(),
            copied_at: LogIndex(0),
            origins: Vec::new(),
            executed: Vec::new(),
            lacks: None,
        };
        let mut log = Log::at(&OrderPosition::default());
        let mut merge_after = |words: &[&str]| {
            let mut entry = Entry::default();
            (entry.id.number, entry.effects) = (log.last() + 1, effect(words));
            log.append(Duration::ZERO, entry);
            let merge = merge(&Lines, &log, &join, &acknowledged, &Bytes::new());
            let mut commands = BytesMut::new();
            for unit in merge.repeated {
                unit.write(&mut commands);
            }
            (commands.freeze(), merge.lost_keys)
        };
        assert_eq!(merge_after(&["FLUSHALL"]), (load, 1));
        assert_eq!(merge_after(&["FUNCTION", "FLUSH"]), (Bytes::new(), 2));
    }
}
