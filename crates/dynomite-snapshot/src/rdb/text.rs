//! Reads one string of an RDB file as it streams. The string may be plain, compressed or encoded as
//! an integer.

use dynomite_protocol::rdb::lzf::{Lzf, PIECE};

use super::RdbFault;
use super::grammar::Use;
use super::packed::Packed;
use crate::limits::{MAX_AUX, MAX_KEY};

/// What happens to the bytes of an RDB string: they are discarded, kept in memory, or validated as
/// a packed value such as a listpack.
#[derive(Debug)]
enum Sink {
    Nowhere,
    /// The bytes are kept in memory, up to `limit`. `whole` stays true as long as none were
    /// dropped.
    Kept {
        limit: usize,
        whole: bool,
    },
    Packed(Packed),
}

/// How a string is encoded in the input.
#[derive(Debug)]
enum TextSource {
    Plain { left: u64 },
    Compressed { left: u64, lzf: Lzf },
}

#[derive(Debug)]
pub(super) struct Text {
    source: TextSource,
    sink: Sink,
}

impl Text {
    /// Starts to read an uncompressed string of `length` bytes.
    pub(super) fn plain(length: u64, purpose: Use) -> Result<Self, RdbFault> {
        Ok(Self {
            source: TextSource::Plain { left: length },
            sink: Sink::new(purpose, length)?,
        })
    }

    /// Starts to read a string of `compressed` bytes, which decompress to `length` bytes.
    pub(super) fn compressed(compressed: u64, length: u64, purpose: Use) -> Result<Self, RdbFault> {
        let sink = Sink::new(purpose, length)?;
        let lzf = Lzf::new(length, !matches!(sink, Sink::Nowhere));
        Ok(Self {
            source: TextSource::Compressed {
                left: compressed,
                lzf,
            },
            sink,
        })
    }

    /// Consumes the string's bytes from `input`. If the string is needed in memory, appends them to
    /// `kept`. Returns whether the string is complete.
    pub(super) fn push(&mut self, input: &mut &[u8], kept: &mut Vec<u8>) -> Result<bool, RdbFault> {
        match &mut self.source {
            TextSource::Plain { left } => {
                let piece = split(input, left);
                self.sink.push(piece, kept)?;
                Ok(*left == 0)
            }
            TextSource::Compressed { left, lzf } => {
                for piece in split(input, left).chunks(PIECE) {
                    lzf.push(piece)?;
                    self.sink.push(lzf.take(), kept)?;
                }
                Ok(*left == 0)
            }
        }
    }

    /// Validates the end of the string. Returns whether all its bytes were kept in memory.
    pub(super) fn finish(self) -> Result<bool, RdbFault> {
        if let TextSource::Compressed { lzf, .. } = &self.source {
            lzf.finish()?;
        }
        match self.sink {
            Sink::Nowhere => Ok(false),
            Sink::Kept { whole, .. } => Ok(whole),
            Sink::Packed(packed) => packed.finish().map(|()| false),
        }
    }
}

impl Sink {
    fn new(purpose: Use, length: u64) -> Result<Self, RdbFault> {
        let kept = |limit| Self::Kept { limit, whole: true };
        Ok(match purpose {
            Use::Skip => Self::Nowhere,
            Use::Name => kept(MAX_KEY),
            Use::Aux | Use::Definition => kept(MAX_AUX),
            Use::StreamId if length == 16 => Self::Nowhere,
            Use::StreamId => return Err(RdbFault::Number(length)),
            Use::Packed(form, multiple) => Self::Packed(Packed::new(form, multiple, length)),
        })
    }

    fn push(&mut self, bytes: &[u8], into: &mut Vec<u8>) -> Result<(), RdbFault> {
        match self {
            Self::Nowhere => Ok(()),
            Self::Kept { limit, whole } => {
                let room = limit.saturating_sub(into.len());
                *whole &= bytes.len() <= room;
                into.extend_from_slice(&bytes[..bytes.len().min(room)]);
                Ok(())
            }
            Self::Packed(packed) => packed.push(bytes),
        }
    }
}

/// Takes up to `left` bytes off `input`, and subtracts them from `left`.
fn split<'a>(input: &mut &'a [u8], left: &mut u64) -> &'a [u8] {
    let length = usize::try_from(*left).map_or(input.len(), |left| left.min(input.len()));
    let (piece, rest) = input.split_at(length);
    *input = rest;
    *left -= length as u64;
    piece
}
