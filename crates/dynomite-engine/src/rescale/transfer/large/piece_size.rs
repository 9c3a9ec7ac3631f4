//! Chooses how many elements of a large key to read at a time. The count adapts, because the size
//! of the elements is unknown until the store has returned some.

use crate::rescale::transfer::limits::{PIECE_BYTES, PIECE_ELEMENTS};

const GROWTH: usize = 8;

#[derive(Clone, Copy, Debug)]
pub(super) struct PieceSize(usize);

impl PieceSize {
    pub(super) const FIRST: Self = Self(2);

    pub(super) fn elements(self) -> usize {
        self.0
    }

    pub(super) fn note_reply(&mut self, elements: usize, bytes: usize) {
        if let Some(each) = bytes.checked_div(elements) {
            let most = PIECE_ELEMENTS.min(self.0 * GROWTH);
            self.0 = (PIECE_BYTES / each.max(1)).clamp(1, most);
        }
    }
}
