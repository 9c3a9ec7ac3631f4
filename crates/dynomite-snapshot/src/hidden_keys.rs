//! Filters a snapshot as it streams, so that a backup contains no keys that are invisible to
//! clients.
//!
//! These *hidden keys* are the engine's bookkeeping. One holds the *applied position*, the last log
//! entry that a follower has applied. Others track local writes, which a datacenter has
//! acknowledged before the home ordered them. A rescaled ring also hides keys that belong to other
//! tokens, and the keys that track key migrations.
//!
//! Databases are renumbered to the numbers that clients see. All other bytes stay as they are,
//! except for the checksum.

use dynomite_protocol::applied_position::AppliedPosition;
use dynomite_protocol::database::StoreDatabase;
use dynomite_protocol::hash::Placement;
use dynomite_protocol::order::{POSITION_KEY, is_engine_key};
use dynomite_protocol::rdb::ValueReader;
use dynomite_protocol::rescale::MOVE_KEY_PREFIX;

use crate::databases::{BackupNumbers, DatabaseShare, FIRST_GROUP_FIELD};
use crate::filter::length;
use crate::limits::MAX_HELD;
use crate::rdb::{Checksum, RdbError, RdbEvent, RdbKey, Reader, RecordKind, crc64};
use crate::token_ranges::Ownership;

/// The most bytes that are read from the key in which a follower stores the position of its last
/// applied log entry.
const MAX_POSITION: usize = 1024;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RemoverError {
    #[error(transparent)]
    Rdb(#[from] RdbError),
    /// The filtered RDB may have a key twice in this database, and no store would load it.
    #[error(
        "database {0} may have a key twice, because the leader has not yet moved the keys of an \
         older release: back up again when the ring is Ready"
    )]
    KeyTwice(u32),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Unknown,
    Kept,
    Removed,
    /// The key holds the position of the last applied log entry. It is removed, but its value is
    /// remembered.
    StoredPosition,
}

/// Copies an RDB without the keys that clients cannot see, such as the engine's bookkeeping.
pub struct HiddenKeyRemover {
    /// In a rescaled ring, how keys are hashed, and the token range that this node owns.
    range: Option<(Placement, Ownership)>,
    has_home: bool,
    is_first_group: bool,
    numbers: BackupNumbers,
    reader: Reader,
    digest: crc_fast::Digest,
    database: StoreDatabase,
    /// Whether the current RDB record is kept. Its bytes are buffered in `held` while that is
    /// unknown.
    fate: Fate,
    held: Vec<u8>,
    /// The raw value of the removed key that holds the position of the last applied log entry.
    applied_position: Vec<u8>,
}

impl HiddenKeyRemover {
    /// Creates a remover. With `has_home`, it also removes the *overlays*: the database in which
    /// the engine keeps the values of local writes until they arrive in the home's log. In a ring
    /// without a home, that database may hold imported keys, which are kept.
    pub fn new(
        range: Option<(Placement, Ownership)>,
        has_home: bool,
        share: DatabaseShare,
    ) -> Self {
        Self {
            range,
            has_home,
            is_first_group: share.is_first_group(),
            numbers: BackupNumbers::new(share),
            reader: Reader::new(),
            digest: crc64(),
            database: StoreDatabase::ZERO,
            fate: Fate::Kept,
            held: Vec::new(),
            applied_position: Vec::new(),
        }
    }

    /// The position of the last log entry that the store had applied, once the key with that
    /// position has been read.
    pub fn applied_position(&self) -> Option<AppliedPosition> {
        let mut value = ValueReader::new(&self.applied_position, MAX_POSITION);
        AppliedPosition::parse(&value.text()?).filter(|_| value.at_end())
    }

    fn is_among_overlays(&self) -> bool {
        self.has_home && self.database == StoreDatabase::OVERLAYS
    }

    /// Takes the next bytes, and replaces the content of `out` with the next bytes of the copy. If
    /// the RDB is truncated, the copy is truncated too.
    pub fn push(&mut self, mut bytes: &[u8], out: &mut Vec<u8>) -> Result<(), RemoverError> {
        out.clear();
        loop {
            let is_among_overlays = self.is_among_overlays();
            let (taken, event) = self.reader.read(bytes)?;
            let (piece, rest) = bytes.split_at(taken);
            bytes = rest;
            match self.fate {
                Fate::Unknown => self.held.extend_from_slice(piece),
                Fate::Kept => out.extend_from_slice(piece),
                Fate::Removed => {}
                Fate::StoredPosition => self.applied_position.extend(
                    piece
                        .iter()
                        .take(MAX_POSITION - self.applied_position.len()),
                ),
            }
            let is_last = event.is_none();
            match event {
                Some(RdbEvent::Key(key))
                    if self.fate == Fate::Unknown && is_hidden(key, self.range.as_ref()) =>
                {
                    self.held.clear();
                    let is_position = StoreDatabase(key.database) == StoreDatabase::RECORDS
                        && key.name == POSITION_KEY.as_bytes();
                    self.fate = if is_position {
                        Fate::StoredPosition
                    } else {
                        Fate::Removed
                    };
                }
                Some(RdbEvent::Began(RecordKind::Entry)) if is_among_overlays => {
                    self.held.clear();
                    self.fate = Fate::Removed;
                }
                // Buffer the rest, which is only the checksum, so that it can be replaced.
                Some(RdbEvent::Began(RecordKind::End)) => {
                    out.append(&mut self.held);
                    self.fate = Fate::Unknown;
                }
                Some(RdbEvent::Finished(checksum)) => {
                    if checksum == Checksum::Right {
                        self.digest.update(out);
                        self.held = self.digest.finalize().to_le_bytes().into();
                    }
                    self.fate = Fate::Kept;
                }
                Some(RdbEvent::Key(key)) if !is_among_overlays => {
                    if !self.numbers.add(key) {
                        return Err(RemoverError::KeyTwice(self.numbers.of(key.database)));
                    }
                    self.fate = Fate::Kept;
                }
                Some(RdbEvent::Began(RecordKind::Entry))
                    if self.database != StoreDatabase::RECORDS && self.range.is_none() =>
                {
                    self.fate = Fate::Kept;
                }
                None | Some(RdbEvent::Began(_)) if self.held.len() > MAX_HELD => {
                    self.fate = Fate::Kept;
                }
                None | Some(RdbEvent::Began(_) | RdbEvent::Key(_)) => {}
                // An RDB record has ended, so write any of its bytes that are still buffered.
                Some(event) => {
                    if let RdbEvent::Database(database) = event {
                        self.database = StoreDatabase(database);
                        // Keep the record's opcode, and replace the database number.
                        self.held.truncate(1);
                        length(&mut self.held, self.numbers.of(database).into());
                    }
                    out.append(&mut self.held);
                    if self.is_first_group && matches!(event, RdbEvent::Header(_)) {
                        write_first_group_field(out);
                    }
                    self.fate = Fate::Unknown;
                }
            }
            if self.fate == Fate::Kept {
                out.append(&mut self.held);
            }
            if is_last {
                self.digest.update(out);
                return Ok(());
            }
        }
    }
}

fn write_first_group_field(out: &mut Vec<u8>) {
    const AUX: u8 = 250;
    out.push(AUX);
    for text in [FIRST_GROUP_FIELD, b"yes"] {
        length(out, text.len() as u64);
        out.extend_from_slice(text);
    }
}

/// Whether a key is left out of the backup. A key whose name is too long to compute its owner is
/// kept.
fn is_hidden(key: &RdbKey, range: Option<&(Placement, Ownership)>) -> bool {
    match (StoreDatabase(key.database), range) {
        (StoreDatabase::RECORDS, _) => is_engine_key(&key.name),
        (StoreDatabase::ZERO, Some((placement, owned))) => {
            key.name.starts_with(MOVE_KEY_PREFIX)
                || key.whole && !owned.owns(placement.token(&key.name))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rdb::crc64_of;
    use dynomite_protocol::order::{LEDGER_KEY, RESCUED_KEY};

    fn copy(source: &[u8], piece: usize) -> Result<Vec<u8>, RemoverError> {
        copy_range(source, piece, None)
    }

    fn copy_range(
        source: &[u8],
        piece: usize,
        owned: Option<Ownership>,
    ) -> Result<Vec<u8>, RemoverError> {
        let range = owned.map(|it| (Placement::default(), it));
        copy_with(
            HiddenKeyRemover::new(range, false, DatabaseShare::ByToken),
            source,
            piece,
        )
    }

    fn copy_with(
        mut remover: HiddenKeyRemover,
        source: &[u8],
        piece: usize,
    ) -> Result<Vec<u8>, RemoverError> {
        let (mut all, mut out) = (Vec::new(), Vec::new());
        for piece in source.chunks(piece) {
            remover.push(piece, &mut out)?;
            all.extend_from_slice(&out);
        }
        Ok(all)
    }

    /// An RDB with `keys` in database 1. Database 0 has a user's key with the same name as the
    /// engine's key for the applied log position.
    fn rdb(keys: &[&str]) -> Vec<u8> {
        rdb_with(&[POSITION_KEY], keys)
    }

    fn rdb_with(visible: &[&str], keys: &[&str]) -> Vec<u8> {
        let entry = |key: &&str| {
            [
                &[0, key.len().try_into().unwrap()],
                key.as_bytes(),
                b"\x01v",
            ]
            .concat()
        };
        let mut bytes = [
            b"REDIS0009\xfe\x00",
            &visible.iter().flat_map(entry).collect::<Vec<_>>()[..],
            b"\xfe\x01\xfb\x01\x00",
        ]
        .concat();
        bytes.extend(keys.iter().flat_map(entry).chain([0xff]));
        bytes.extend(crc64_of(&bytes).to_le_bytes());
        bytes
    }

    #[test]
    fn only_the_keys_of_the_engine_go_in_whatever_pieces_they_come() {
        let real = include_bytes!("../fixtures/valkey-9.1.rdb");
        for piece in [1, 2, 7, 100_000] {
            assert_eq!(copy(&rdb(&[POSITION_KEY]), piece), Ok(rdb(&[])));
            assert_eq!(
                copy(
                    &rdb(&["a", POSITION_KEY, LEDGER_KEY, RESCUED_KEY, "b"]),
                    piece
                ),
                Ok(rdb(&["a", "b"]))
            );
            assert!(copy(real, piece).is_ok_and(|copy| copy == real));
        }
    }

    #[test]
    fn only_a_ring_with_a_home_leaves_out_the_database_of_the_overlays() {
        let with = |overlays: &[u8]| {
            let mut bytes = [
                b"REDIS0009\xfe\0\0\x01a\x01v\xfe\x02",
                overlays,
                b"\xfe\x03\0\x01c\x01v\xff",
            ]
            .concat();
            bytes.extend(crc64_of(&bytes).to_le_bytes());
            bytes
        };
        let expiring = b"\xfc\x01\0\0\0\0\0\0\0\0\x01a\x01w".to_vec();
        let length = u32::try_from(2 * MAX_HELD).unwrap().to_be_bytes();
        let long_name = [b"\0\x80", &length[..], &vec![b'k'; 2 * MAX_HELD], b"\x01w"].concat();
        for (overlay, piece) in [(&expiring, 1), (&expiring, 100), (&long_name, 10_000)] {
            let source = with(&overlay.repeat(2));
            let copy = |has_home| {
                copy_with(
                    HiddenKeyRemover::new(None, has_home, DatabaseShare::Zero),
                    &source,
                    piece,
                )
            };
            assert!(copy(true).is_ok_and(|it| it == with(b"")));
            assert!(copy(false).is_ok_and(|it| it == source));
        }
    }

    #[test]
    fn a_rescaled_node_gives_only_the_keys_of_its_range() {
        let tokens = [b"a", b"b"].map(|key| Placement::default().token(key));
        let source = rdb_with(&["a", "\0dynomite:move:1", "b"], &[POSITION_KEY, "c"]);
        let real = include_bytes!("../fixtures/valkey-9.1.rdb");
        for piece in [1, 7, 100_000] {
            for (token, key) in tokens.into_iter().zip(["a", "b"]) {
                let owned = Some(Ownership::new(&tokens, token));
                assert_eq!(
                    copy_range(&source, piece, owned),
                    Ok(rdb_with(&[key], &["c"]))
                );
            }
            let all = Some(Ownership::everything());
            assert!(copy_range(real, piece, all).is_ok_and(|copy| copy == real));
        }
    }

    #[test]
    fn a_backup_has_the_numbers_of_the_clients_and_no_key_twice() {
        use DatabaseShare::{ByToken, Zero};
        let file = |keys: &[(u8, u8)]| {
            let records = keys
                .iter()
                .flat_map(|&(database, key)| [254, database, 0, 1, key, 0]);
            let mut bytes = b"REDIS0009".to_vec();
            bytes.extend(records.chain([255]));
            bytes.extend(crc64_of(&bytes).to_le_bytes());
            bytes
        };
        let of = |numbers: [u8; 5]| file(&numbers.into_iter().zip(b'a'..).collect::<Vec<_>>());
        for piece in [1, 100] {
            let copy = |share, source: &[u8]| {
                copy_with(HiddenKeyRemover::new(None, false, share), source, piece)
            };
            let source = of([1, 3, 16, 17, 20]);
            assert_eq!(copy(Zero, &source), Ok(of([1, 3, 1, 2, 18])));
            assert_eq!(copy(ByToken, &source), Ok(of([1, 3, 16, 2, 20])));
            let twice = file(&[(2, b'k'), (17, b'k')]);
            assert_eq!(copy(Zero, &twice), Err(RemoverError::KeyTwice(2)));
            assert_eq!(copy(ByToken, &twice), Ok(twice));
        }
    }

    #[test]
    fn a_damaged_snapshot_gets_no_new_checksum() {
        let mut damaged = rdb(&[POSITION_KEY]);
        damaged[15] ^= 1;
        assert!(copy(&damaged, 7).is_err());
    }
}
