//! The error for a connection that is out of sync: the store's answers cannot be matched to their
//! requests by position any more.

/// How a connection was found to be out of sync. The connection must then be closed. No variant
/// holds any part of an answer, because this error is logged and answers may contain user data.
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
    /// Logs the error, and increments the connection's count of such errors.
    #[cold]
    pub(super) fn record(self, count: &mut u64) -> Self {
        *count += 1;
        tracing::warn!(
            why = %self,
            "closing a connection to the store, because its answers are out of step with the \
             requests: if this repeats, use a release of the store that the manual lists as supported"
        );
        self
    }
}
