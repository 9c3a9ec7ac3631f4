//! Finds the members that were removed from a migrating sorted set by a command that does not list
//! them, such as `ZPOPMIN`.
//!
//! Once all listed members are sent, the target has every member of the source. So the two sets are
//! equal if and only if their lengths are equal. While the target's set is longer, its members are
//! looked up at the source again. The search goes inwards from both ends, because such commands
//! mostly remove members there.

use bytes::Bytes;

use super::piece_size::PieceSize;
use crate::rescale::transfer::commands::{Commands, decimal};
use crate::rescale::transfer::limits::PIECE_ELEMENTS;
use crate::rescale::transfer::replies;
use crate::rescale::work::Failure;

/// The minimum number of members that one round of the search checks at each end of the set.
const MIN_WIDTH: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Surplus {
    source_length: usize,
    count: usize,
    /// How many members at each end have been checked.
    depth: usize,
}

impl Surplus {
    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn note_unnamed_removal(&mut self) {
        // Restart the search at the ends of the set, unless the target has many extra members. With
        // many, constant pops would keep the search from ever reaching the middle.
        if self.count < PIECE_ELEMENTS {
            self.depth = 0;
        }
    }

    pub(super) fn note_removed(&mut self, members: usize) {
        self.depth = self.depth.saturating_sub(members);
    }

    /// Appends three reads to the next transaction at the migration's target: the set's length, and
    /// some members from each end.
    pub(super) fn ask(&mut self, key: &[u8], length: usize, piece: PieceSize, out: &mut Commands) {
        let width = (MIN_WIDTH + 2 * self.count + self.depth).min(piece.elements().div_ceil(2));
        let (first, last) = (decimal(self.depth), decimal(self.depth + width - 1));
        out.push(&[b"ZCARD", key]);
        out.push(&[b"ZRANGE", key, &first, &last]);
        out.push(&[b"ZREVRANGE", key, &first, &last]);
        self.source_length = length;
        self.depth += width;
    }

    /// The target's members that may have been removed at the source, and must be looked up there
    /// again.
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
