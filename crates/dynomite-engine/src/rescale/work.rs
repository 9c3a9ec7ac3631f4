//! Defines the interface of a rescale's two background tasks: a *sweep* deletes the keys of other
//! tokens, and a *transfer* copies a key range. A task decides what to read and write, and a worker
//! sends those requests.

use bytes::Bytes;
use dynomite_protocol::hidden::Hidden;
use dynomite_protocol::rescale::{FailureCause, Progress};

use crate::interface::Now;
pub(super) use crate::interface::Range;

/// A request that a sweep or a transfer sends. A write is one command, or one transaction as a
/// [`Block`](crate::store::Block).
#[derive(Debug)]
pub(super) enum OwnRequest {
    /// A command for the local store that does not go through the replicated log.
    Read(Bytes),
    WriteOwn(Bytes),
    WriteTarget(Bytes),
}

#[derive(Debug)]
pub(super) struct Failure {
    pub cause: FailureCause,
    /// Describes the failure. It is shown in logs and in the status, so it must contain no user
    /// data.
    pub message: String,
    /// The key or the store's answer that caused the failure. Shown only to users who may read the
    /// data.
    pub quote: Option<Hidden<Bytes>>,
}

impl Failure {
    pub(super) fn new(cause: FailureCause, message: impl Into<String>) -> Self {
        Self {
            cause,
            message: message.into(),
            quote: None,
        }
    }

    pub(super) fn quoting(self, bytes: &[u8]) -> Self {
        let quote = Some(Hidden::start_of(bytes));
        Self { quote, ..self }
    }
}

/// A background task of a rescale, which either deletes the keys of other tokens or copies a key
/// range. Each of its requests is executed once, and requests of the same kind are answered in
/// order. A failure ends the task.
pub(super) trait Work {
    /// Returns the next request to send. Called repeatedly after every event and tick, until it
    /// returns `None`.
    fn poll(&mut self, now: Now) -> Option<OwnRequest>;
    fn take_reply(&mut self, now: Now, reply: Bytes) -> Result<(), Failure>;
    fn take_own_answer(&mut self, now: Now, answer: Bytes) -> Result<(), Failure>;
    fn take_target_answer(&mut self, now: Now, answer: Bytes) -> Result<(), Failure>;
    /// Whether nothing known is left to do, and all requests are answered.
    fn is_done(&self) -> bool;
    fn progress(&self, now: Now) -> Progress;
}

pub(super) fn interrupted(message: &str) -> Failure {
    Failure::new(FailureCause::Interrupted, message)
}
