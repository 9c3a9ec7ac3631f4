//! Tests the parsers of Kvrocks' formats against write batches that a real store has written.

use bytes::{Bytes, BytesMut};
use dynomite_order::EffectFormat as _;
use dynomite_protocol::resp::{Request, write};
use dynomite_protocol::store::Info;
use dynomite_protocol::store::volume::is_nearly_full;
use proptest::prelude::*;

use super::compaction::{LastCompaction, renewals};
use super::effects::WriteBatches;
use super::stream::BatchStream;
use super::write_batch::{APPLY, Record, WriteBatch, records};
use crate::store::commands;

/// Kvrocks 2.14.0 wrote this for `EXPIRE h 100`.
const EXPIRE: &[u8] = b"\x07\0\0\0\0\0\0\0\x01\0\0\0\x03\x030 8\x05\x01\r\x0b__namespaceh\
    \x19\x82\0\0\x01\xa2\xbby\x16\xe23\x1dbX\\\x16\x88%\0\0\0\0\0\0\0\x01";
/// The same write batch in format 1 of the replicated log, as the replication backlog stores it.
const EFFECT: &[u8] = b"*2\r\n$10\r\nAPPLYBATCH\r\n$68\r\n\0\0\0\0\0\0\0\0\x01\0\0\0\
    \x03\x0c0 at\0\0\x01\xa2\xbb\x78\0\0\x05\x01\r\x0b__namespaceh\
    \x19\x82\0\0\x01\xa2\xbby\x16\xe23\x1dbX\\\x16\x88%\0\0\0\0\0\0\0\x01\r\n";
const NOW: u64 = 0x01a2_bb78_0000;

fn effects_of(batch: &[u8], sequence: u64) -> Result<Option<Bytes>, String> {
    let mut stream = BatchStream::new(sequence);
    for byte in [&b"+OK\r\n$4\r\nping\r\n"[..], &write::bulk_reply(batch)].concat() {
        stream.read(NOW, BytesMut::from(&[byte][..]), b"marker")?;
    }
    Ok(stream.take_unmarked())
}

#[test]
fn a_renewal_has_its_key_and_its_time_on_every_clock() {
    let effects = effects_of(EXPIRE, 7).unwrap().unwrap();
    assert_eq!(effects, EFFECT);
    assert_eq!(WriteBatches.units(EFFECT).next().unwrap().keys, ["h"]);
    let ahead = WriteBatches.shifted(&effects, 5000);
    let effect = commands(&ahead).next().unwrap();
    assert!(renewals(effect.arg(1)).eq([(&b"h"[..], Some(NOW + 5000))]));
    assert_eq!(WriteBatches.shifted(&ahead, -5000), effects);
}

#[test]
fn a_gap_or_a_torn_batch_loses_the_store() {
    assert!(effects_of(EXPIRE, 6).unwrap_err().contains("gap"));
    for length in 0..EXPIRE.len() {
        assert!(effects_of(&EXPIRE[..length], 7).is_err(), "{length}");
    }
}

#[test]
fn the_last_compaction_outlasts_a_restart_and_a_damaged_record_counts_as_a_new_one() {
    let mut last = LastCompaction::parse(b"1 7 50000", 90_000);
    assert!(!last.note_count(7, 90_000) && last.note_count(0, 90_000));
    assert_eq!(last.text(), "1 0 50000");
    assert!(last.may_have_dropped(48_000) && !last.may_have_dropped(60_000));
    assert!(LastCompaction::parse(b"1 7 5x", 90_000).may_have_dropped(60_000));
}

#[test]
fn a_volume_is_nearly_full_without_its_reserve() {
    for (gibibytes, used, is_full) in [
        (20_u64, 18_u64, false),
        (20, 19, true),
        (1000, 990, false),
        (1000, 997, true),
        (0, 0, false),
    ] {
        let text = format!(
            "disk_capacity:{}\r\nused_disk_size:{}\r\n",
            gibibytes << 30,
            used << 30
        );
        assert_eq!(is_nearly_full(&Info::parse(&text)), is_full, "{text}");
    }
}

proptest! {
    #[test]
    fn a_record_is_read_as_it_was_written(family in 0..300_usize, key: Vec<u8>, length in 0..20_000_usize) {
        let (mut batch, value) = (WriteBatch::default(), vec![0x80; length]);
        let written = [Record::note(&key), Record::put(family, &key, &value), Record::delete(family, &key)];
        for record in written {
            batch.push(record);
        }
        prop_assert!(records(&batch.take().unwrap()).eq(written));
    }

    #[test]
    fn a_shift_keeps_the_keys_of_a_damaged_effect(at in 0..EXPIRE.len(), byte: u8, ahead_ms: i64) {
        let mut batch = EXPIRE.to_vec();
        batch[at] = byte;
        let effect = Request::from_args(&[APPLY, &batch]);
        let keys = |effects: &[u8]| WriteBatches.units(effects).flat_map(|it| it.keys).collect::<Vec<_>>();
        prop_assert_eq!(keys(&WriteBatches.shifted(effect.raw(), ahead_ms)), keys(effect.raw()));
    }
}
