//! Extracts chosen keys from a snapshot, each as the payload of one `RESTORE`.

use std::ops::Range;

use super::value::{self, Value};
use super::{format_of, seal};
use crate::rdb::{RdbError, RdbEvent, RdbKey, Reader, crc64};

/// The length of the RDB version and the checksum at the end of a payload.
const TRAILER: usize = 10;

pub struct DumpedKey {
    pub key: RdbKey,
    /// The value in the format of `DUMP`. `None` if the value or the key's name is too large to
    /// keep in memory.
    pub payload: Option<Vec<u8>>,
    /// The offset in the snapshot at which the value ends.
    end: u64,
    format: u16,
}

impl DumpedKey {
    /// The length of the payload, even if it was too large to keep in memory.
    pub fn bytes(&self) -> u64 {
        1 + (self.end - self.key.value) + TRAILER as u64
    }

    /// The command that creates the value, and its arguments after the key. `None` for a value that
    /// only a store can decode, or that needs more than `limit` bytes.
    pub fn command(&self, limit: usize) -> Option<(&'static [u8], Vec<Vec<u8>>)> {
        let payload = self.payload.as_ref()?;
        let bytes = payload.get(1..payload.len() - TRAILER)?;
        Some(match value::decode(self.key.encoding, bytes, limit)? {
            Value::String(text) => (b"SET", vec![text]),
            Value::Elements { verb, all, .. } => (verb, all),
        })
    }
}

/// Streams the `RESTORE` payload of a value that is too large to keep in memory, while the snapshot
/// is read a second time. The payload consists of the key's type byte, all [parts](Self::part), and
/// the [trailer](Self::trailer).
pub struct LargeDump {
    rest: Range<u64>,
    format: u16,
    digest: crc_fast::Digest,
}

impl LargeDump {
    pub fn new(dumped: &DumpedKey) -> Self {
        let mut digest = crc64();
        digest.update(&[dumped.key.encoding]);
        Self {
            rest: dumped.key.value..dumped.end,
            format: dumped.format,
            digest,
        }
    }

    /// The bytes of the value within `piece`, which begins at `offset` in the snapshot.
    pub fn part<'a>(&mut self, offset: u64, piece: &'a [u8]) -> &'a [u8] {
        let index = |at: u64| {
            usize::try_from(at.saturating_sub(offset)).map_or(piece.len(), |it| it.min(piece.len()))
        };
        let part = &piece[index(self.rest.start)..index(self.rest.end)];
        self.rest.start += part.len() as u64;
        self.digest.update(part);
        part
    }

    /// The RDB version and the checksum that end the payload; `None` while parts are missing.
    pub fn trailer(&self) -> Option<Vec<u8>> {
        self.rest.is_empty().then(|| {
            let (mut digest, format) = (self.digest, self.format.to_le_bytes());
            digest.update(&format);
            [&format[..], &digest.finalize().to_le_bytes()].concat()
        })
    }
}

pub struct KeyDumps {
    reader: Reader,
    limit: usize,
    current: Option<DumpedKey>,
}

impl KeyDumps {
    /// Creates an extractor that buffers each chosen key, if it has at most `limit` bytes in the
    /// file. Other keys are not buffered.
    pub fn new(limit: usize) -> Self {
        Self {
            reader: Reader::new(),
            limit,
            current: None,
        }
    }

    /// Consumes `bytes` up to the end of the next chosen key. `None` means that more input is
    /// needed.
    pub fn read(
        &mut self,
        bytes: &mut &[u8],
        is_chosen: impl Fn(&RdbKey) -> bool,
    ) -> Result<Option<DumpedKey>, RdbError> {
        loop {
            let version = self.reader.version();
            let (taken, event) = self.reader.read(bytes)?;
            let (piece, rest) = bytes.split_at(taken);
            *bytes = rest;
            if let Some(DumpedKey {
                key, payload, end, ..
            }) = &mut self.current
            {
                *end += taken as u64;
                match payload {
                    Some(held) if key.name.len() + held.len() + taken <= self.limit => {
                        held.extend_from_slice(piece);
                    }
                    _ => *payload = None,
                }
            }
            match event {
                None => return Ok(None),
                Some(RdbEvent::Key(key)) if is_chosen(key) => {
                    let payload = key.whole.then(|| vec![key.encoding]);
                    self.current = Some(DumpedKey {
                        end: key.value,
                        format: format_of(version, key.encoding),
                        key: key.clone(),
                        payload,
                    });
                }
                Some(RdbEvent::KeyEnded(_)) => {
                    if let Some(mut dumped) = self.current.take() {
                        if let Some(payload) = &mut dumped.payload {
                            seal(version, dumped.key.encoding, payload);
                        }
                        return Ok(Some(dumped));
                    }
                }
                Some(_) => {}
            }
        }
    }
}
