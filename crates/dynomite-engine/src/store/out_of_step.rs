//! The finding that a store's answers no longer belong to the requests at their positions.

/// The connection must be closed. No variant holds a part of an answer, because it reaches the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OutOfStep {
    #[error("the store has sent an answer without a request")]
    Surplus,
    #[error("the store has sent an answer that does not fit its request")]
    Misfit,
    #[error("the store has sent too many or too few answers before a marker")]
    Marker,
    #[error("the store has sent bytes after which no answer can be matched with its request")]
    Unreadable,
}

impl OutOfStep {
    /// Logs the finding, and adds it to the count of its connection.
    #[cold]
    pub(super) fn record(self, count: &mut u64) -> Self {
        *count += 1;
        tracing::warn!(
            why = %self,
            "closing a connection to the store, because it is out of step: if this repeats, use a \
             release of the store that the manual names"
        );
        self
    }
}
