//! Decodes an RDB value that is completely in memory. The functions return `None` if the value is
//! corrupt or too large.

use super::lzf::unpack;
use super::packed::{digits, intset, listpack, little, ziplist};
use crate::store::Format;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Collection {
    List,
    Set,
    SortedSet,
    Hash,
}

impl Collection {
    /// The kind of collection that an RDB type byte stands for. `None` for any other type,
    /// including a hash with field TTLs.
    pub fn of(encoding: u8) -> Option<Self> {
        match encoding {
            1 | 10 | 14 | 18 => Some(Self::List),
            2 | 11 | 20 => Some(Self::Set),
            3 | 5 | 12 | 17 => Some(Self::SortedSet),
            4 | 13 | 16 => Some(Self::Hash),
            _ => None,
        }
    }

    /// How many strings make up one element.
    pub fn width(self) -> usize {
        match self {
            Self::List | Self::Set => 1,
            Self::SortedSet | Self::Hash => 2,
        }
    }
}

/// Reads an RDB value from front to back.
#[derive(Clone)]
pub struct ValueReader<'a> {
    bytes: &'a [u8],
    /// How many more bytes the value's compressed strings may expand to; `None` once a string has
    /// exceeded this limit.
    room: Option<usize>,
}

impl<'a> ValueReader<'a> {
    /// `room` limits the total decompressed size of the value's compressed strings, in bytes.
    pub fn new(bytes: &'a [u8], room: usize) -> Self {
        Self {
            bytes,
            room: Some(room),
        }
    }

    pub fn at_end(&self) -> bool {
        self.bytes.is_empty()
    }

    pub(super) fn room(&self) -> Option<usize> {
        self.room
    }

    pub(super) fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.bytes.split_off(..length)
    }

    pub(super) fn byte(&mut self) -> Option<u8> {
        self.bytes.split_off_first().copied()
    }

    fn big(&mut self, bytes: usize) -> Option<u64> {
        let bytes = self.take(bytes)?.iter();
        Some(bytes.fold(0, |number, &byte| number << 8 | u64::from(byte)))
    }

    pub(super) fn number(&mut self) -> Option<u64> {
        match self.byte()? {
            first @ 0..0x40 => Some(first.into()),
            first @ 0x40..0x80 => Some(u64::from(first & 0x3f) << 8 | self.big(1)?),
            0x80 => self.big(4),
            0x81 => self.big(8),
            _ => None,
        }
    }

    fn length(&mut self) -> Option<usize> {
        self.number()?.try_into().ok()
    }

    pub fn text(&mut self) -> Option<Vec<u8>> {
        match *self.bytes.first()? {
            form @ 0xc0..=0xc2 => {
                self.take(1)?;
                Some(digits(little(self.take(1 << (form & 3))?)))
            }
            0xc3 => {
                self.take(1)?;
                let (compressed, length) = (self.length()?, self.length()?);
                self.room = self.room?.checked_sub(length);
                self.room?;
                unpack(self.take(compressed)?, length as u64)
            }
            _ => {
                let length = self.length()?;
                self.take(length).map(<[u8]>::to_vec)
            }
        }
    }

    fn written_score(&mut self) -> Option<Vec<u8>> {
        match self.byte()? {
            255 => Some(b"-inf".to_vec()),
            254 => Some(b"inf".to_vec()),
            253 => None,
            length => self.take(length.into()).map(<[u8]>::to_vec),
        }
    }

    /// Calls `take` with each string of a [`Collection`]. For a hash, each field is followed by its
    /// value. For a sorted set, each member is followed by its score.
    pub fn elements(
        &mut self,
        encoding: u8,
        mut take: impl FnMut(Vec<u8>) -> Option<()>,
    ) -> Option<()> {
        let parts = match encoding {
            1..=5 | 14 | 18 => self.number()?,
            _ => 1,
        };
        for _ in 0..parts {
            let is_plain_node = encoding == 18 && self.number()? == 1;
            let text = self.text()?;
            let strings = match encoding {
                1 | 2 => vec![text],
                3 => vec![text, self.written_score()?],
                4 => vec![text, self.text()?],
                5 => {
                    let score = f64::from_le_bytes(self.take(8)?.try_into().ok()?);
                    vec![text, score.to_string().into_bytes()]
                }
                10 | 12..=14 => ziplist(&text)?,
                11 => intset(&text)?,
                _ if is_plain_node => vec![text],
                _ => listpack(&text)?,
            };
            strings.into_iter().try_for_each(&mut take)?;
        }
        Some(())
    }

    /// Calls `take` with each field of a hash, its value and its expiry time.
    pub(super) fn fields(
        &mut self,
        form: TimedHash,
        mut take: impl FnMut(&[u8], &[u8], Option<u64>),
    ) -> Option<()> {
        match form {
            TimedHash::Valkey => {
                for _ in 0..self.number()? {
                    take(
                        &self.text()?,
                        &self.text()?,
                        little(self.take(8)?).try_into().ok(),
                    );
                }
            }
            TimedHash::RedisTable => {
                let earliest = little(self.take(8)?).cast_unsigned();
                for _ in 0..self.number()? {
                    let time = self
                        .number()?
                        .checked_sub(1)
                        .map(|it| it.saturating_add(earliest));
                    take(&self.text()?, &self.text()?, time);
                }
            }
            TimedHash::RedisPacked => {
                self.take(8)?;
                for row in listpack(&self.text()?)?.chunks(3) {
                    let time = str::from_utf8(row.get(2)?).ok()?.parse().ok()?;
                    take(&row[0], &row[1], Some(time).filter(|it| *it > 0));
                }
            }
        }
        Some(())
    }
}

/// The encodings of a hash with field TTLs, with their type bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TimedHash {
    Valkey = 22,
    RedisTable = 24,
    RedisPacked = 25,
}

impl TimedHash {
    pub(super) fn of(format: Format, encoding: u8) -> Option<Self> {
        match (format, encoding) {
            (Format::Valkey(_), 22) => Some(Self::Valkey),
            (Format::Redis(_), 24) => Some(Self::RedisTable),
            (Format::Redis(_), 25) => Some(Self::RedisPacked),
            _ => None,
        }
    }
}
