//! Reads a string, a list or a stream from its start to its end. The value must not change meanwhile.

use bytes::Bytes;

use super::key::Setback;
use super::piece_size::PieceSize;
use super::stream::StreamCopy;
use crate::interface::Now;
use crate::rescale::transfer::change::Type;
use crate::rescale::transfer::commands::{Commands, decimal};
use crate::rescale::transfer::limits::PIECE_BYTES;
use crate::rescale::transfer::replies;

#[derive(Debug)]
pub(super) enum Ranges {
    String { next: usize },
    List { next: usize, piece: PieceSize },
    Stream(Box<StreamCopy>),
    Done,
}

impl Ranges {
    pub(super) fn new(kind: Type) -> Self {
        match kind {
            Type::String => Self::String { next: 0 },
            Type::List => Self::List {
                next: 0,
                piece: PieceSize::FIRST,
            },
            _ => Self::Stream(Box::new(StreamCopy::new())),
        }
    }

    pub(super) fn is_done(&self) -> bool {
        matches!(self, Self::Done)
    }

    pub(super) fn ask(&self, source: &[u8], reads: &mut Commands) {
        let (name, first, count): (&[u8], _, _) = match self {
            Self::String { next } => (b"GETRANGE", next, PIECE_BYTES),
            Self::List { next, piece } => (b"LRANGE", next, piece.elements()),
            Self::Stream(stream) => return stream.ask(source, reads),
            Self::Done => return,
        };
        reads.push(&[name, source, &decimal(first), &decimal(first + count - 1)]);
    }

    pub(super) fn take_replies(
        &mut self,
        now: Now,
        key: &[u8],
        found: &[Bytes],
        writes: &mut Commands,
    ) -> Result<(), Setback> {
        let is_last = match self {
            Self::String { next } => {
                let bytes = replies::string(&found[0])?;
                writes.push(&[b"APPEND", key, &bytes]);
                *next += bytes.len();
                bytes.len() < PIECE_BYTES
            }
            Self::List { next, piece } => {
                let (elements, asked) = (replies::strings(&found[0])?, piece.elements());
                writes.push_list(&[b"RPUSH", key], &elements);
                *next += elements.len();
                piece.note_reply(elements.len(), found[0].len());
                elements.len() < asked
            }
            Self::Stream(stream) => stream.take_replies(now, key, found, writes)?,
            Self::Done => true,
        };
        if is_last {
            *self = Self::Done;
        }
        Ok(())
    }
}
