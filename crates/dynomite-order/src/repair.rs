//! Undoes an uncommitted suffix that a store has already executed.
//!
//! ```text
//!   leader    1 2 3 4'5'6'         the replica names entry 3 and the keys of 4 and 5
//!   replica   1 2 3 4 5            the leader merges their writes at DC_ONE, as entry 7',
//!                                  and sends 4' to 7' with the present values of those keys
//! ```
//!
//! The replica changes its log and its store only when it has both the entries and the values. If
//! it appended the entries first, it could confirm a write without having its value.
//!
//! A suffix that changes a *definition*, such as a search index, is merged like any other. But
//! restoring values cannot undo that change, so the replica then needs a full copy.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::order::LogIndex;

use crate::limits::REPAIR_KEYS;
use crate::log::{Entry, Log};
use crate::message::Join;
use crate::store::{EffectFormat, Unit};

fn units<'a>(
    format: &'static dyn EffectFormat,
    entries: impl Iterator<Item = &'a Entry>,
) -> impl Iterator<Item = Unit> {
    entries.flat_map(|entry| format.units(&entry.effects))
}

/// The keys that these entries change; `None` if there are too many, or if the entries may change
/// any key, as a flush does.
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

pub(crate) fn has_definition<'a>(
    format: &'static dyn EffectFormat,
    entries: impl Iterator<Item = &'a Entry>,
) -> bool {
    units(format, entries).any(|it| !it.definitions.is_empty())
}

/// Calls `intact` for each unit that has no `damaged` key. For every other unit, all its keys are
/// added to `damaged`.
fn spread(
    damaged: &mut BTreeSet<Bytes>,
    units: impl Iterator<Item = Unit>,
    intact: impl FnMut(Unit),
) {
    units.filter(|unit| !unit.spreads(damaged)).for_each(intact);
}

/// The keys whose values the leader sends: the keys of the suffix, and all keys that the leader's
/// later entries have combined with them, as `RENAME` does.
pub(crate) fn damaged_keys(
    format: &'static dyn EffectFormat,
    log: &Log,
    join: &Join,
) -> BTreeSet<Bytes> {
    let mut damaged = join.keys.iter().cloned().collect();
    for entry in log.after(join.common.number) {
        let units = format.units(&entry.effects);
        // The follower skips units with damaged keys, so its store cannot notice that an effect has
        // omitted a key. So add the requests' keys too.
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
        // Skip the writes to damaged keys, whose values the leader sends. A flush must still run,
        // because it also affects all other keys.
        if unit.spreads(&mut damaged) {
            unit.write_keyless(&mut commands);
            unit.write_messages(&mut commands);
        } else {
            unit.write(&mut commands);
        }
    }
    commands
}
