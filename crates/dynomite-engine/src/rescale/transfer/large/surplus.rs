//! Finds the members that a sorted set has lost by an edit which does not name them, as `ZPOPMIN` does.
//!
//! Once all named members are sent, the target has every member of the source. So the two sets are
//! equal exactly if their lengths are. While the target's set is longer, its members are read again at
//! the source. The search goes inwards from both ends, where such edits mostly remove.

use bytes::Bytes;

use super::piece_size::PieceSize;
use crate::rescale::transfer::commands::{Commands, decimal};
use crate::rescale::transfer::limits::PIECE_ELEMENTS;
use crate::rescale::transfer::replies;
use crate::rescale::work::Failure;

/// The members at each end that a round looks at, at least.
const MIN_WIDTH: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Surplus {
    source_length: usize,
    count: usize,
    /// The members at each end that were looked at.
    depth: usize,
}

impl Surplus {
    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn note_unnamed_removal(&mut self) {
        // The search for a large surplus goes on, or steady pops would keep it at the ends.
        if self.count < PIECE_ELEMENTS {
            self.depth = 0;
        }
    }

    pub(super) fn note_removed(&mut self, members: usize) {
        self.depth = self.depth.saturating_sub(members);
    }

    /// Adds three questions to the end of a round's transaction.
    pub(super) fn ask(&mut self, key: &[u8], length: usize, piece: PieceSize, out: &mut Commands) {
        let width = (MIN_WIDTH + 2 * self.count + self.depth).min(piece.elements().div_ceil(2));
        let (first, last) = (decimal(self.depth), decimal(self.depth + width - 1));
        out.push(&[b"ZCARD", key]);
        out.push(&[b"ZRANGE", key, &first, &last]);
        out.push(&[b"ZREVRANGE", key, &first, &last]);
        self.source_length = length;
        self.depth += width;
    }

    /// The members to read again.
    pub(super) fn suspects(&mut self, results: &[Bytes]) -> Result<Vec<Bytes>, Failure> {
        let [.., length, lowest, highest] = results else {
            return Err(replies::unexpected(&[]));
        };
        let length = replies::count(length)?;
        self.count = length.saturating_sub(self.source_length);
        if self.count == 0 || 2 * self.depth >= length {
            self.depth = 0;
        }
        if self.count == 0 {
            return Ok(Vec::new());
        }
        Ok([replies::strings(lowest)?, replies::strings(highest)?].concat())
    }
}
