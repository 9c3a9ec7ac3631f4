//! Undoes entries that a replica's store has executed, but that the next leader does not have (an
//! *uncommitted suffix*). The leader sends its own values of the keys that these entries wrote.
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
//! A suffix may change a *definition*, such as a search index. Its writes are merged into the
//! leader's log as usual. But restoring values cannot undo that change, so the replica then needs a
//! full copy.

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

/// Tracks how wrong values spread through atomic groups of commands (*units*). If a unit has a
/// `damaged` key, all its keys are added to `damaged`. For every other unit, `intact` is called.
fn spread(
    damaged: &mut BTreeSet<Bytes>,
    units: impl Iterator<Item = Unit>,
    intact: impl FnMut(Unit),
) {
    units.filter(|unit| !unit.spreads(damaged)).for_each(intact);
}

/// Returns the keys whose values the leader must send to a joining replica. They are the keys that
/// the replica's diverged entries wrote, and all keys that the leader's later entries have combined
/// with them, as `RENAME` does.
pub(crate) fn damaged_keys(
    format: &'static dyn EffectFormat,
    log: &Log,
    join: &Join,
) -> BTreeSet<Bytes> {
    let mut damaged = join.keys.iter().cloned().collect();
    for entry in log.after(join.common.number) {
        let units = format.units(&entry.effects);
        // Add the keys of the entry's requests too, in case a replicated command has omitted a key.
        // The follower skips commands with damaged keys, so its store could not notice the
        // omission.
        if units.filter(|unit| unit.spreads(&mut damaged)).count() > 0 {
            damaged.extend(entry.request_keys());
            spread(&mut damaged, format.units(&entry.effects), drop);
        }
    }
    damaged
}

/// Returns the commands of the entries after `common`, for a follower's store in which the
/// `damaged` keys have wrong values. Writes to those keys are left out.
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
