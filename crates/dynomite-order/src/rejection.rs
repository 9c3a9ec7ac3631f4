//! Repairs the keys of effects that a following store has rejected.
//!
//! A store says only that it has rejected something. So all entries since its last check are in doubt.
//!
//! ```text
//!   leader    1 2 3 4 5 6 R     R, the repair entry, has the values of all keys of 3 to 6
//!   replica   1 2 3 4           its store was checked after 2, and has rejected a part of 3 or 4
//! ```
//!
//! The replica stays at entry 2, feeds its store nothing more, and asks the leader for R. The store then
//! executes R in place of 3 to 6. So does each other store that finds R in its log in time.
//!
//! If the leader is gone first, the replica has confirmed nothing after 2, and may drop those entries as if
//! they had never arrived. But its store cannot undo them. So it *salvages* them: it replaces them by one
//! unelected entry with its store's own values of their keys. That is an ordinary uncommitted suffix. A leader
//! with a longer log [repairs](crate::repair) it, and if this replica wins, all stores get its values.
//! A replica that has confirmed an entry in doubt [on receipt](crate::rules::receipts) gives up its store instead.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::order::LogIndex;

use crate::limits::REPAIR_KEYS;
use crate::log::{Log, Span};
use crate::store::EffectFormat;

/// The keys that these entries name, by their effects or by their requests. `None` if they are too many, or
/// if the entries change more than a repair entry can carry.
pub(crate) fn keys_of(format: &dyn EffectFormat, log: &Log, span: Span) -> Option<BTreeSet<Bytes>> {
    let mut keys = BTreeSet::new();
    for entry in log.within(span) {
        keys.extend(entry.request_keys());
        keys.extend(format.units(&entry.effects).flat_map(|unit| unit.keys));
        if keys.len() > REPAIR_KEYS || !format.is_repairable(&entry.effects) {
            return None;
        }
    }
    Some(keys)
}

/// The effects that take a store to the repair entry `number`. The store has the entries before `in_doubt`,
/// any part of those in it, and no later entry.
pub(crate) fn shortcut(
    format: &dyn EffectFormat,
    log: &Log,
    in_doubt: Span,
    number: LogIndex,
) -> [Bytes; 2] {
    let mut keyless = BytesMut::new();
    let mut entries = log.after(in_doubt.after).peekable();
    while let Some(entry) = entries.next_if(|it| it.id.number < number) {
        for unit in format.units(&entry.effects) {
            // A second flush does no harm, because each key that was written after it gets its value.
            unit.write_keyless(&mut keyless);
            if entry.id.number > in_doubt.last {
                unit.write_messages(&mut keyless);
            }
        }
    }
    let values = entries.next().map(|it| it.effects.clone());
    [keyless.freeze(), values.unwrap_or_default()]
}
