//! Encodes and decodes *segments*, the objects in which log entries are archived. Both directions
//! stream.
//!
//! ```text
//! object:  "DYNLOG" 0 1   length:2  header (JSON)  crc:8   envelope( record*  end )
//! record:  flags:1  length:4  number:8  [time:8]  [term:16]  [repairs:8]  effects  crc:8
//! ```
//!
//! Each checksum covers the object's key and all data before the checksum. So a reader can use a
//! record at once. A large log entry is split into many records, and so needs little memory.

use bytes::{Buf, BufMut, Bytes};
use crc_fast::Digest;
use dynomite_protocol::archive::ArchivedEntry;
use dynomite_protocol::order::{EntryId, LogIndex, Term};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::head::needs_record;
use super::{Chain, SegmentName, time_of};
use crate::envelope::{EncryptionKey, EnvelopeError, Pack, SALT, Secret, Unpack};
use crate::limits::MAX_RECORD;
use crate::manifest::Compression;
use crate::rdb::crc64;

const MAGIC: &[u8] = b"DYNLOG\0";
const FORMAT_VERSION: u8 = 1;
/// Three sizes in bytes: of what precedes the JSON header, of the fields that every record begins
/// with, and of a checksum.
const PREAMBLE: usize = MAGIC.len() + 3;
const FIXED: usize = 13;
const CRC: usize = 8;
/// Small records are collected up to this size, because each call of the compressor has a cost.
const BATCH: usize = 64 << 10;

const HAS_TIME: u8 = 1;
const HAS_TERM: u8 = 2;
const HAS_REPAIRS: u8 = 4;
const MORE: u8 = 8;
const END: u8 = 16;

/// The JSON header of an archive segment. It is never encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SegmentHeader {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_id: Option<String>,
    /// The release of the store on the node that uploaded the segment. An older store may not know
    /// all commands in the segment.
    pub store: String,
}

/// A decoded log entry, or a part of a large entry. Its checksum has been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub id: EntryId,
    pub time: Option<Timestamp>,
    /// Present if the entry sets the current values of all keys that this many preceding entries
    /// wrote. See [`ArchivedEntry::repairs`].
    pub repairs: Option<u64>,
    /// The entry's replicated commands. If `more` is set, they may end in the middle of a command.
    pub effects: Bytes,
    /// Whether the log entry continues in the next `Piece`.
    pub more: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum SegmentError {
    #[error(
        "the segment is encrypted with the key `{0}`: add that key to the Secret of spec.backup.encryption"
    )]
    KeyMissing(String),
    #[error(
        "the segment has format {0}, which this version cannot read: update the operator and the ring's pods"
    )]
    Newer(u8),
    #[error("the segment was changed, truncated or replaced: {0}")]
    Damaged(&'static str),
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
    #[error("the segment cannot be written: {0}")]
    Misuse(&'static str),
}

pub struct SegmentEncoder {
    pack: Pack,
    crc: Digest,
    /// The uncompressed and unencrypted start of the object. It is emptied when it is written.
    header: Vec<u8>,
    records: Vec<u8>,
    previous: EntryId,
    is_within_entry: bool,
    last: EntryId,
}

pub struct SegmentDecoder {
    name: SegmentName,
    binding: String,
    crc: Digest,
    opened: Option<(SegmentHeader, Unpack)>,
    /// A buffer that first collects the segment's header. Afterwards it holds the decrypted and
    /// decompressed records, of which the first `taken` bytes have been read.
    held: Vec<u8>,
    taken: usize,
    term: Term,
    has_ended: bool,
}

fn compression(name: &SegmentName) -> Compression {
    if name.compressed {
        Compression::Zstd
    } else {
        Compression::None
    }
}

fn bind(chain: &Chain, name: &SegmentName) -> (String, Digest) {
    let (binding, mut crc) = (chain.binding(&chain.segment_key(name)), crc64());
    crc.update(binding.as_bytes());
    (binding, crc)
}

fn append_checksum(crc: &mut Digest, bytes: &mut Vec<u8>, from: usize) {
    crc.update(&bytes[from..]);
    bytes.put_u64(crc.finalize());
}

fn strip_checksum<'a>(crc: &mut Digest, bytes: &'a [u8]) -> Result<&'a [u8], SegmentError> {
    let (checked, mut stored) = bytes.split_at(bytes.len() - CRC);
    crc.update(checked);
    (crc.finalize() == stored.get_u64())
        .then_some(checked)
        .ok_or(SegmentError::Damaged("a checksum is wrong"))
}

impl SegmentEncoder {
    /// Starts to encode an archive segment. For an encrypted segment, `key` holds the encryption
    /// key's id, the key, and a random salt.
    pub fn new(
        chain: &Chain,
        name: &SegmentName,
        store: &str,
        key: Option<(&str, &EncryptionKey, [u8; SALT])>,
    ) -> Result<Self, SegmentError> {
        if name.encrypted != key.is_some() {
            return Err(SegmentError::Misuse("its name does not fit its encryption"));
        }
        let (binding, mut crc) = bind(chain, name);
        let fields = SegmentHeader {
            key_id: key.map(|(id, ..)| id.to_owned()),
            store: store.to_owned(),
        };
        let json = serde_json::to_vec(&fields)
            .map_err(|_| SegmentError::Misuse("its header is no JSON"))?;
        let length = u16::try_from(json.len())
            .map_err(|_| SegmentError::Misuse("its header is too long"))?;
        let mut header = [MAGIC, &[FORMAT_VERSION], &length.to_be_bytes(), &json].concat();
        append_checksum(&mut crc, &mut header, 0);
        let context = binding.as_bytes();
        let secret = key.map(|(_, key, salt)| Secret { key, salt, context });
        Ok(Self {
            pack: Pack::new(compression(name), secret.as_ref())?.without_digest(),
            crc,
            header,
            records: Vec::new(),
            previous: name.after.entry,
            is_within_entry: false,
            last: name.last.entry,
        })
    }

    /// Switches to the fastest compression, when [`Effort`](super::Effort) advises that. Call it
    /// before the first log entry.
    pub fn compress_lightly(&mut self) -> Result<(), SegmentError> {
        Ok(self.pack.compress_lightly()?)
    }

    /// Encodes a log entry, and appends the finished part of the segment to `out`. With `more`, the
    /// next call continues the commands of the same entry.
    pub fn push(
        &mut self,
        entry: &ArchivedEntry,
        more: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), SegmentError> {
        let is_next = if self.is_within_entry {
            entry.id == self.previous
        } else {
            self.previous.number < entry.id.number && entry.id.number <= self.last.number
        };
        if !is_next || (entry.stamp.is_none() && !entry.effects.is_empty()) {
            return Err(SegmentError::Misuse(
                "an entry is out of order, or has no time",
            ));
        }
        let mut rest = &entry.effects[..];
        let mut is_due = more || self.is_within_entry || needs_record(self.previous.term, entry);
        while is_due {
            let effects;
            (effects, rest) = rest.split_at(rest.len().min(MAX_RECORD));
            is_due = !rest.is_empty();
            self.record(entry, effects, if more || is_due { MORE } else { 0 });
            if self.records.len() >= BATCH {
                self.flush(out)?;
            }
        }
        (self.previous, self.is_within_entry) = (entry.id, more);
        Ok(())
    }

    pub fn finish(mut self, out: &mut Vec<u8>) -> Result<(), SegmentError> {
        if self.is_within_entry || self.previous.term != self.last.term {
            return Err(SegmentError::Misuse("its entries end before its name does"));
        }
        let end = ArchivedEntry {
            id: self.last,
            ..ArchivedEntry::default()
        };
        self.record(&end, &[], END);
        self.flush(out)?;
        self.pack.finish(out)?;
        Ok(())
    }

    fn record(&mut self, entry: &ArchivedEntry, effects: &[u8], flags: u8) {
        let from = self.records.len();
        let term = Some(entry.id.term).filter(|it| *it != self.previous.term);
        self.records.put_u8(flags);
        self.records.put_uint(effects.len() as u64, 4);
        self.records.put_u64(entry.id.number.0);
        for (flag, field) in [
            (HAS_TIME, entry.stamp.map(|it| it.unix_millis)),
            (HAS_TERM, term.map(|it| it.counter)),
            (HAS_TERM, term.map(|it| it.leader)),
            (HAS_REPAIRS, entry.repairs),
        ] {
            if let Some(field) = field {
                self.records[from] |= flag;
                self.records.put_u64(field);
            }
        }
        self.records.extend_from_slice(effects);
        append_checksum(&mut self.crc, &mut self.records, from);
        self.previous = entry.id;
    }

    fn flush(&mut self, out: &mut Vec<u8>) -> Result<(), SegmentError> {
        out.append(&mut self.header);
        self.pack.push(&self.records, out)?;
        self.records.clear();
        Ok(())
    }
}

impl SegmentDecoder {
    pub fn new(chain: &Chain, name: &SegmentName) -> Self {
        let (binding, crc) = bind(chain, name);
        Self {
            name: *name,
            binding,
            crc,
            opened: None,
            held: Vec::new(),
            taken: 0,
            term: name.after.entry.term,
            has_ended: false,
        }
    }

    /// The archive segment's header. It is available before the first log entry is returned.
    pub fn header(&self) -> Option<&SegmentHeader> {
        self.opened.as_ref().map(|(header, _)| header)
    }

    /// Consumes `input` until it has decoded the next log entry, or a part of a large entry. `None`
    /// means that more input is needed. `keys` looks up an encryption key by its id.
    pub fn next(
        &mut self,
        input: &mut &[u8],
        keys: &dyn Fn(&str) -> Option<EncryptionKey>,
    ) -> Result<Option<Piece>, SegmentError> {
        loop {
            let piece = self.record()?;
            if piece.is_some() || input.is_empty() {
                return Ok(piece);
            }
            if let Some((_, unpack)) = &mut self.opened {
                self.held.drain(..std::mem::take(&mut self.taken));
                unpack.push(input, &mut self.held)?;
            } else {
                self.held.push(input.get_u8());
                self.open(keys)?;
            }
        }
    }

    /// Returns the remaining log entries, one piece in each call. Call it after the last input. The
    /// segment is known to be complete only once this returns `None`.
    pub fn finish(&mut self) -> Result<Option<Piece>, SegmentError> {
        let mut is_unpacked = false;
        loop {
            let piece = self.record()?;
            if piece.is_some() || (is_unpacked && self.has_ended) {
                return Ok(piece);
            }
            let Some((_, unpack)) = self.opened.as_mut().filter(|_| !is_unpacked) else {
                return Err(SegmentError::Damaged("it ends too early"));
            };
            self.held.drain(..std::mem::take(&mut self.taken));
            is_unpacked = unpack.finish(&mut self.held)?.is_some();
        }
    }

    /// Parses the archive segment's header, if all its bytes have arrived.
    fn open(&mut self, keys: &dyn Fn(&str) -> Option<EncryptionKey>) -> Result<(), SegmentError> {
        let Some([magic @ .., version, high, low]) = self.held.first_chunk::<PREAMBLE>() else {
            return Ok(());
        };
        if magic != MAGIC {
            return Err(SegmentError::Damaged("it does not begin like a segment"));
        }
        if self.held.len() < PREAMBLE + usize::from(u16::from_be_bytes([*high, *low])) + CRC {
            return Ok(());
        }
        let json = &strip_checksum(&mut self.crc, &self.held)?[PREAMBLE..];
        if *version != FORMAT_VERSION {
            return Err(SegmentError::Newer(*version));
        }
        let header = serde_json::from_slice::<SegmentHeader>(json)
            .ok()
            .filter(|it| it.key_id.is_some() == self.name.encrypted)
            .ok_or(SegmentError::Damaged("its header does not fit its name"))?;
        let find = |id: &str| keys(id).ok_or_else(|| SegmentError::KeyMissing(id.to_owned()));
        let key = header.key_id.as_deref().map(find).transpose()?;
        let secret = key.as_ref().map(|key| (key, self.binding.as_bytes()));
        let unpack = Unpack::new(compression(&self.name), secret)?;
        self.opened = Some((header, unpack.without_digest()));
        self.held.clear();
        Ok(())
    }

    /// Decodes the next record (a log entry or a part of one), if all its bytes have arrived.
    fn record(&mut self) -> Result<Option<Piece>, SegmentError> {
        let rest = &self.held[self.taken..];
        if self.has_ended && !rest.is_empty() {
            return Err(SegmentError::Damaged("bytes follow its end"));
        }
        let Some(mut fixed) = rest.get(..FIXED).filter(|_| self.opened.is_some()) else {
            return Ok(None);
        };
        let (flags, length, number) = (fixed.get_u8(), fixed.get_u32() as usize, fixed.get_u64());
        if length > MAX_RECORD {
            return Err(SegmentError::Damaged("a record is too long"));
        }
        let has = |flag: u8| flags & flag != 0;
        let optional = [HAS_TIME, HAS_TERM, HAS_TERM, HAS_REPAIRS].map(has);
        let size = FIXED + 8 * optional.iter().filter(|it| **it).count() + length + CRC;
        let Some(record) = rest.get(..size) else {
            return Ok(None);
        };
        let mut body = &strip_checksum(&mut self.crc, record)?[FIXED..];
        self.taken += size;
        if has(END) {
            self.has_ended = true;
            return self.record();
        }
        let [time, counter, leader, repairs] = optional.map(|it| it.then(|| body.get_u64()));
        if let Some((counter, leader)) = counter.zip(leader) {
            self.term = Term { counter, leader };
        }
        Ok(Some(Piece {
            id: EntryId {
                term: self.term,
                number: LogIndex(number),
            },
            time: time.map(time_of),
            repairs,
            effects: Bytes::copy_from_slice(body),
            more: has(MORE),
        }))
    }
}
