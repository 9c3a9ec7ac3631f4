//! Repairs the affected keys after a follower's store has rejected a replicated command (an
//! *effect*).
//!
//! A store reports only that it has rejected something, not what. So all entries since its last
//! check are in doubt.
//!
//! ```text
//!   leader    1 2 3 4 5 6 R     R, the repair entry, has the values of all keys of 3 to 6
//!   replica   1 2 3 4           its store was checked after 2, and has rejected a part of 3 or 4
//! ```
//!
//! The replica stays at entry 2, sends its store nothing more, and asks the leader for R. The store
//! then executes R in place of 3 to 6. So does every other store that has not reached entry 3 when
//! R arrives.
//!
//! The leader may be lost before it sends R. The replica has confirmed nothing after 2, so it may
//! drop those entries, but its store cannot undo them. So the replica *salvages* them: it replaces
//! them with one new entry that holds its own store's values of their keys.
//!
//! That entry belongs to no elected term, and is uncommitted. A leader with a longer log
//! [overwrites](crate::repair) its keys. If this replica wins the election instead, all stores get
//! its values.
//!
//! A replica must not drop an entry that it has [confirmed before executing
//! it](crate::rules::receipts). It copies a donor instead. If no replica can have the right values,
//! it keeps the entry, and appends its own values after it.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::order::LogIndex;

use crate::limits::REPAIR_KEYS;
use crate::log::{Log, Span};
use crate::store::EffectFormat;

/// Returns the keys that the entries in `span` have written or named in their requests. `None` if
/// there are too many keys, or if the entries make changes that resending key values cannot repeat.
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

/// Returns the commands that bring a store up to the repair entry `number`: first those without
/// keys, such as flushes, and then the repair entry's key values. The store has the entries before
/// `in_doubt`, an unknown part of the entries in `in_doubt`, and no later entry.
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
            // Repeating a flush does no harm, because the repair entry restores each key that was
            // written after the flush.
            unit.write_keyless(&mut keyless);
            if entry.id.number > in_doubt.last {
                unit.write_messages(&mut keyless);
            }
        }
    }
    let values = entries.next().map(|it| it.effects.clone());
    [keyless.freeze(), values.unwrap_or_default()]
}
