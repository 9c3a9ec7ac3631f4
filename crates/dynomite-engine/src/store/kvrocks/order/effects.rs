//! Reads the `RocksDB` write batches in a log entry, to find the keys that they change and to shift
//! their expiry times.

use bytes::{Bytes, BytesMut};
use dynomite_order::{EffectFormat, Unit};
use dynomite_protocol::resp::Request;

use super::compaction::Renewal;
use super::layout::{MESSAGES, METADATA, Metadata, split_key};
use super::undoing::undoing;
use super::write_batch::{Operation, Record, WriteBatch, records};
use crate::store::commands;
use crate::store::own::ChangedKeys;

#[derive(Debug)]
pub(super) struct WriteBatches;

impl EffectFormat for WriteBatches {
    fn units<'a>(&self, effects: &'a [u8]) -> Box<dyn Iterator<Item = Unit> + 'a> {
        Box::new(commands(effects).map(|effect| unit_of(&effect)))
    }

    fn is_physical(&self) -> bool {
        true
    }

    fn undoing(&self, unit: &Unit) -> Option<Unit> {
        let effect = commands(unit.commands.first()?).next()?;
        let undoing = commands(&undoing(effect.arg(1))).next()?;
        Some(unit_of(&undoing))
    }

    fn survives_flush(&self, _: &Unit, _: &[u8]) -> bool {
        false
    }

    fn shifted(&self, effects: &Bytes, ahead_ms: i64) -> Bytes {
        if ahead_ms == 0 {
            return effects.clone();
        }
        let (mut batch, mut out) = (
            WriteBatch::default(),
            BytesMut::with_capacity(effects.len()),
        );
        for effect in commands(effects) {
            for record in records(effect.arg(1)) {
                let shifted = match Renewal::of(record) {
                    Some(renewal) => Some(renewal.shifted(ahead_ms).note()),
                    None => Metadata::of(record).and_then(|it| it.shifted(ahead_ms)),
                };
                let value = shifted.as_deref().unwrap_or(record.value);
                batch.push(Record { value, ..record });
            }
            batch.write(&mut out);
        }
        out.freeze()
    }
}

pub(super) fn note_change(record: Record<'_>, changed: &mut ChangedKeys) {
    if record.family == METADATA {
        match split_key(record) {
            Some((key, _)) => changed.add(key),
            None => *changed = ChangedKeys::All,
        }
    }
}

fn unit_of(effect: &Request) -> Unit {
    let mut unit = Unit {
        commands: vec![effect.raw().clone()],
        ..Unit::default()
    };
    let (mut keyless, mut flush) = (WriteBatch::default(), BytesMut::new());
    for record in records(effect.arg(1)) {
        match split_key(record) {
            Some((key, _)) if unit.keys.last().is_some_and(|it| it == key) => {}
            Some((key, _)) => unit.keys.push(Bytes::copy_from_slice(key)),
            None if record.operation == Operation::Note || record.family == MESSAGES => {}
            None => keyless.push(record),
        }
    }
    keyless.write(&mut flush);
    if !flush.is_empty() {
        (unit.unbounded, unit.flushes) = (true, vec![flush.freeze()]);
    }
    unit
}
