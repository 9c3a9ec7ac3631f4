//! Tests the stored formats of the log archive: its segments, the head objects that record their
//! extent, and the log positions in backup manifests.

use super::*;
use crate::layout::{Found, find};
use crate::limits::MAX_RECORD;
use crate::manifest::Manifest;

const BEGIN: u64 = 1_795_132_800_000;
const HEAD: &str = include_str!("../../../fixtures/log-1/head.json");
const PLAIN: &[u8] = include_bytes!("../../../fixtures/log-1/segment.log");
const PACKED: &[u8] = include_bytes!("../../../fixtures/log-1/segment.log.zst.enc");
const BASE: &[u8] = include_bytes!("../../../fixtures/log-1/base.json");
const DERIVED: &[u8] = include_bytes!("../../../fixtures/log-1/derived.json");

fn entries() -> [ArchivedEntry; 5] {
    let mut entries = [
        entry(2, 11, BEGIN + 1, b"*2\r\n$4\r\nINCR\r\n$1\r\na\r\n"),
        entry(2, 12, BEGIN + 1000, b""),
        entry(4, 13, 0, b""),
        entry(4, 14, BEGIN + 2000, b"*2\r\n$3\r\nDEL\r\n$1\r\na\r\n"),
        entry(4, 15, BEGIN + 3000, b""),
    ];
    (entries[2].stamp, entries[3].repairs) = (None, Some(3));
    entries
}

fn encode(
    entries: &[ArchivedEntry],
    compressed: bool,
    key_id: Option<&str>,
) -> (Head, SegmentName, Vec<u8>) {
    let mut head = Head::begin(cursor(2, 10), stamp(BEGIN));
    for entry in entries {
        head.extend(entry).expect("no break");
    }
    let (name, mut bytes) = (head.seal(9, compressed, key_id.is_some()), Vec::new());
    let key = EncryptionKey::new(KEY);
    let key = key_id.map(|id| (id, &key, [3; 32]));
    let mut encoder = SegmentEncoder::new(&chain(), &name, STORE, key).expect("an encoder");
    for entry in entries {
        encoder.push(entry, false, &mut bytes).expect("in order");
    }
    encoder.finish(&mut bytes).expect("whole");
    (head, name, bytes)
}

fn pieces() -> Vec<Piece> {
    let [write, _, new_term, repair, _] = entries().map(|it| Piece {
        id: it.id,
        time: it.stamp.map(|it| time_of(it.unix_millis)),
        repairs: it.repairs,
        effects: it.effects,
        more: false,
    });
    vec![write, new_term, repair]
}

#[test]
fn recorded_objects_are_read_under_any_prefix() {
    let mut moved = chain();
    moved.place = Place::new("", "shop", "ring", "uid").expect("a place");
    let (head, plain, bytes) = encode(&entries(), false, None);
    assert_eq!(bytes, PLAIN);
    assert_eq!(
        Head::read(&moved, head.write(&chain()).as_bytes()),
        Ok(head)
    );
    assert_eq!(Head::read(&moved, HEAD.as_bytes()), Ok(head));
    assert!(include_str!("../../../../../docs/reference/backup-format.md").contains(HEAD));
    let packed = encode(&entries(), true, Some("2026")).1;
    for (name, bytes) in [(plain, PLAIN), (packed, PACKED)] {
        let (read, result) = decode(&moved, &name, bytes, 1);
        assert_eq!((read, result.ok()), (pieces(), Some(())));
        let key = chain().segment_key(&name);
        assert_eq!(
            Chain::of_segment("team/backups", &key),
            Some((chain(), name))
        );
        assert_eq!(find("team/backups", &key), Found::Foreign);
    }
}

#[test]
fn a_manifest_has_format_3_only_with_a_position_or_a_time() {
    let [base, derived] = [BASE, DERIVED].map(|bytes| {
        let manifest = Manifest::read(bytes).expect("a manifest");
        assert_eq!(manifest.write().as_deref(), Ok(bytes));
        manifest
    });
    assert!(derived.is_derived() && !base.is_derived());
    let mut wrong = [base.clone(), base.clone(), base];
    wrong[0].format_version = 1;
    wrong[1].snapshots[0].log = None;
    wrong[2].backup.time = derived.backup.time;
    assert!(wrong.iter().all(|it| it.write().is_err()));
}

#[test]
fn a_changed_cut_or_moved_segment_fails_and_gives_no_wrong_piece() {
    for (compressed, key_id) in [(false, None), (true, None), (true, Some("2026"))] {
        let (_, name, bytes) = encode(&entries(), compressed, key_id);
        let fails = |chain: &Chain, name: &SegmentName, bytes: &[u8]| {
            let (read, result) = decode(chain, name, bytes, 50);
            assert!(pieces().starts_with(&read) && (result.is_err() || read == pieces()));
            result.is_err()
        };
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 0x81;
            // A changed byte may go unnoticed in a compressed, unencrypted segment, because some
            // bytes of a zstd frame do not affect its content.
            assert!(
                fails(&chain(), &name, &changed) || (compressed && key_id.is_none()),
                "{at}"
            );
            assert!(fails(&chain(), &name, &bytes[..at]), "{at}");
        }
        assert!(fails(&chain(), &name, &[&bytes[..], &[0]].concat()));
        assert!(fails(&chain(), &SegmentName { suffix: 1, ..name }, &bytes));
        let group = Token(8);
        assert!(fails(&Chain { group, ..chain() }, &name, &bytes));
    }
    let (_, name, bytes) = encode(&entries(), true, Some("old"));
    let (_, result) = decode(&chain(), &name, &bytes, 50);
    assert!(matches!(result, Err(SegmentError::KeyMissing(id)) if id == "old"));
}

#[test]
fn a_large_entry_comes_back_in_pieces() {
    let effects = b"0123456".repeat(MAX_RECORD / 3);
    for compressed in [false, true] {
        let (_, name, bytes) = encode(&[entry(3, 11, BEGIN, &effects)], compressed, Some("2026"));
        let (read, result) = decode(&chain(), &name, &bytes, 100_000);
        result.expect("whole");
        assert!(read.iter().map(|it| it.more).eq([true, true, false]));
        assert!(
            read.iter()
                .map(|it| &it.effects[..])
                .eq(effects.chunks(MAX_RECORD))
        );
    }
}

#[test]
fn a_changed_or_moved_head_is_refused() {
    let (group, later) = (Token(8), HEAD.replace("02.999", "03.999"));
    let moved = Head::read(&Chain { group, ..chain() }, HEAD.as_bytes());
    assert_eq!(
        [moved, Head::read(&chain(), later.as_bytes())],
        [Err(HeadError::Damaged); 2]
    );
    assert_eq!(
        Head::read(&chain(), br#"{"formatVersion": 2}"#),
        Err(HeadError::Newer(2))
    );
}

#[test]
fn an_entry_extends_or_breaks_a_chain() {
    let (before, now) = (encode(&entries(), false, None).0, BEGIN + 3000);
    let with = |stamp| ArchivedEntry {
        stamp,
        ..entry(4, 16, now, b"x")
    };
    for (entry, verdict) in [
        (entry(4, 16, now, b""), Ok(false)),
        (entry(0, 16, now, b""), Ok(true)),
        (entry(4, 16, now - 5000, b"x"), Ok(true)),
        (entry(4, 16, now - 5001, b"x"), Err(ChainBreak::Clock)),
        (entry(3, 16, now, b"x"), Err(ChainBreak::Fork)),
        (entry(5, 15, now, b"x"), Err(ChainBreak::Fork)),
        (with(None), Err(ChainBreak::Unstamped)),
        (with(Some(Stamp::default())), Err(ChainBreak::Layout)),
    ] {
        let mut head = before;
        assert_eq!(head.extend(&entry), verdict);
        assert_eq!(
            (head == before, head.until),
            (verdict.is_err(), before.until)
        );
    }
    let contains = |(term, number)| before.contains(cursor(term, number));
    assert_eq!(
        [(2, 10), (0, 12), (3, 12), (4, 15)].map(contains),
        [true; 4]
    );
    assert_eq!(
        [(2, 9), (3, 10), (1, 12), (5, 12), (4, 16)].map(contains),
        [false; 5]
    );
    assert!(!before.contains(Cursor {
        history: 2,
        ..cursor(2, 12)
    }));
}
