//! Applies log entries to a follower's store. The applied log position is saved in the same write
//! batch.

use std::collections::BTreeMap;

use bytes::Bytes;
use dynomite_order::Marking;
use dynomite_protocol::order::POSITION_KEY;
use dynomite_protocol::resp::Request;

use super::Kvrocks;
use super::compaction::renewals;
use super::effects::note_change;
use super::layout::{MESSAGES, SCRIPTS, library_key};
use super::replies::Expected;
use super::write_batch::{APPLY, Operation, Record, WriteBatch, records};
use crate::store::commands;
use crate::store::own::limits::MESSAGE_BYTES;
use crate::store::own::{ChangedKeys, StoreLinks};

/// The size at which a write batch is split, because a store needs several times a batch's size in
/// memory. Between the parts, the store has no exact applied position.
const BATCH_BYTES: usize = 4 * MESSAGE_BYTES;

impl Kvrocks {
    pub(super) fn send_entries(
        &mut self,
        links: &mut StoreLinks,
        effects: &[Bytes],
        number: u64,
        marking: &Marking,
    ) {
        let effects: Vec<Request> = effects.iter().flat_map(|it| commands(it)).collect();
        self.ask_for_renewed_keys(links, &effects);
        let applied_position = library_key(POSITION_KEY);
        let (mut batch, mut messages) = (WriteBatch::default(), Vec::new());
        for effect in &effects {
            if batch.size() >= BATCH_BYTES {
                batch.push(match marking {
                    Marking::Set {
                        meanwhile: Some(text),
                        ..
                    } => Record::put(SCRIPTS, &applied_position, text),
                    _ => Record::delete(SCRIPTS, &applied_position),
                });
                self.apply(links, &mut batch);
            }
            for record in records(effect.arg(1)) {
                if record.family == MESSAGES {
                    messages.push(record);
                } else if record.operation != Operation::Note {
                    batch.push(record);
                }
            }
        }
        match marking {
            Marking::Keep => {}
            Marking::Set { text, .. } => batch.push(Record::put(SCRIPTS, &applied_position, text)),
            Marking::Remove => batch.push(Record::delete(SCRIPTS, &applied_position)),
        }
        self.apply(links, &mut batch);
        *self.applying.back_mut().unwrap_or(&mut self.applied) = number;
        // Send Pub/Sub messages with `PUBLISH`, because a message inside a write batch would reach
        // no subscriber.
        for message in messages {
            links.tell(&[b"PUBLISH", message.key, message.value]);
        }
    }

    fn apply(&mut self, links: &mut StoreLinks, batch: &mut WriteBatch) {
        if let Some(batch) = batch.take() {
            let mut changed = ChangedKeys::None;
            records(&batch).for_each(|it| note_change(it, &mut changed));
            self.ask(links, &[APPLY, &batch], Expected::Applied(changed));
            self.applying
                .push_back(*self.applying.back().unwrap_or(&self.applied));
        }
    }

    /// Before replicated TTL changes are applied, asks the store whether their keys still exist.
    /// Only the first change of each key is checked, because only that change applies to the
    /// store's previous state.
    fn ask_for_renewed_keys(&mut self, links: &mut StoreLinks, effects: &[Request]) {
        let mut first = BTreeMap::new();
        for (key, at) in effects.iter().flat_map(|it| renewals(it.arg(1))) {
            first.entry(key).or_insert(at);
        }
        for (key, at) in first {
            if let Some(at) = at {
                self.ask(links, &[b"EXISTS", key], Expected::Renewed(at));
            }
        }
    }
}
