//! Reads and writes the payloads of `DUMP` and of `FUNCTION DUMP`.
//!
//! ```text
//!   type, value          format (2 bytes)   checksum (8 bytes)
//!   (0xF5, library)...   format (2 bytes)   checksum (8 bytes)
//! ```

use super::ValueReader;
use crate::store::Format;

const LIBRARY: u8 = 0xf5;
const LENGTH_32: u8 = 0x80;
const LENGTH_64: u8 = 0x81;

pub fn checksum(bytes: &[u8]) -> u64 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Redis, bytes)
}

#[derive(Clone, Copy)]
pub struct Dump<'a> {
    checked: &'a [u8],
    format: Format,
    checksum: u64,
}

impl<'a> Dump<'a> {
    /// Reads only the payload's footer, which has the format and the checksum.
    pub fn of(payload: &'a [u8]) -> Option<Self> {
        let (checked, checksum) = payload.split_last_chunk()?;
        // Require the version's high byte to be 0, because no RDB version has reached 256. That
        // keeps plain text from being mistaken for a payload.
        let format = match *checked.last_chunk()? {
            [number @ ..80, 0] => Format::Redis(number.into()),
            [number, 0] => Format::Valkey(number.into()),
            _ => return None,
        };
        Some(Self {
            checked,
            format,
            checksum: u64::from_le_bytes(*checksum),
        })
    }

    pub fn format(self) -> Format {
        self.format
    }

    /// A reader for the payload's content; `None` if the checksum is wrong. `room` limits the
    /// decompressed size, in bytes.
    pub(super) fn reader(self, room: usize) -> Option<ValueReader<'a>> {
        let content = &self.checked[..self.checked.len() - 2];
        (checksum(self.checked) == self.checksum).then(|| ValueReader::new(content, room))
    }

    /// The source code of the dump's libraries. `None` means that the dump is corrupt, or
    /// decompresses to more than `room` bytes.
    pub fn libraries(self, room: usize) -> Option<impl Iterator<Item = Option<Vec<u8>>>> {
        let mut reader = self.reader(room)?;
        Some(std::iter::from_fn(move || {
            let code = reader.byte()?;
            Some(reader.text().filter(|_| code == LIBRARY))
        }))
    }
}

#[derive(Default)]
pub struct DumpWriter {
    bytes: Vec<u8>,
}

impl DumpWriter {
    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(super) fn number(&mut self, number: u64) {
        let bytes = number.to_be_bytes();
        let (first, rest) = match number {
            0..0x40 => (bytes[7], 8),
            0x40..0x4000 => (0x40 | bytes[6], 7),
            0x4000..=0xffff_ffff => (LENGTH_32, 4),
            _ => (LENGTH_64, 0),
        };
        self.bytes.push(first);
        self.bytes(&bytes[rest..]);
    }

    pub(super) fn text(&mut self, text: &[u8]) {
        self.number(text.len() as u64);
        self.bytes(text);
    }

    /// Writes a count followed by the elements; `write` writes the elements and returns their
    /// count. Fails for 0, because no store has empty collections.
    pub(super) fn counted(&mut self, write: impl FnOnce(&mut Self) -> Option<usize>) -> Option<()> {
        self.bytes(&[LENGTH_32, 0, 0, 0, 0]);
        let end = self.bytes.len();
        let count = u32::try_from(write(self)?).ok().filter(|it| *it > 0)?;
        self.bytes[end - 4..end].copy_from_slice(&count.to_be_bytes());
        Some(())
    }

    pub fn library(&mut self, text: &[u8]) {
        self.bytes.push(LIBRARY);
        self.text(text);
    }

    pub fn finish(mut self, format: Format) -> Vec<u8> {
        let (Format::Redis(number) | Format::Valkey(number)) = format;
        self.bytes(&number.to_le_bytes());
        self.bytes(&checksum(&self.bytes).to_le_bytes());
        self.bytes
    }
}
