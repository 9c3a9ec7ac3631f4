//! Tracks whether a store that loads a copy or a backup is making progress.

use jiff::Timestamp;

/// The counters that show the progress of a copy, and when they last changed.
#[derive(Clone, Debug)]
pub(crate) struct CopyProgress {
    pub seen: (u64, u64, u64, bool),
    pub at: Timestamp,
}

impl CopyProgress {
    pub(crate) fn new(at: Timestamp) -> Self {
        let seen = (0, 0, 0, false);
        Self { seen, at }
    }
}
