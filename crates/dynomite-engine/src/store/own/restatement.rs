//! Works around known bugs with which a store replicates some writes incorrectly. The replicated
//! commands of such writes are *doubtful effects*. Their batches stay out of the log until the
//! store has *restated* the data, by writing it again with commands that replicate correctly.
//!
//! ```text
//!   store   batch 1 (doubtful), batch 2, restatement
//!   log                                               one entry with all three
//! ```
//!
//! So no replica gets a doubtful effect without its correction, and no client gets its answer
//! before the correction is in the log.

use dynomite_order::Store as _;

use super::OwnStore;

impl OwnStore {
    /// Whether finished batches are held back for a correction. The store gets no new requests
    /// meanwhile.
    pub(super) fn holds_batches(&self) -> bool {
        self.is_restating || !self.batches.is_empty() && self.backend.has_doubts()
    }

    /// Starts the correction, or releases the corrected batches. Does nothing until the store has
    /// finished all batches, because a later request could still move the doubtful data to another
    /// key.
    pub(super) fn settle_doubts(&mut self) {
        if self.batches.count_if_answered() != Some(self.backend.marked_batches()) {
            return;
        }
        self.is_restating = self.backend.has_doubts();
        if self.is_restating {
            self.batches.add(&[], None, true);
            self.backend.restate(&mut self.links);
            self.end_batch();
            return;
        }
        while let Some(count) = self.batches.join_oldest() {
            let effects: Option<Vec<_>> = (0..count).map(|_| self.backend.take_marked()).collect();
            match self.batches.finish(|| Some(effects?.concat().into())) {
                Some(event) => self.links.report(event),
                None => return,
            }
        }
    }
}
