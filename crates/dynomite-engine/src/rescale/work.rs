//! The seam between the work on a store's keys and the connections that carry it out.

use bytes::Bytes;
use dynomite_protocol::hidden::Hidden;
use dynomite_protocol::rescale::{FailureCause, Progress};

use crate::interface::Now;
pub(super) use crate::interface::Range;

/// A write is one command, or one [`Block`](crate::store::Block).
#[derive(Debug)]
pub(super) enum OwnRequest {
    /// A command for the own store, outside the log.
    Read(Bytes),
    WriteOwn(Bytes),
    WriteTarget(Bytes),
}

#[derive(Debug)]
pub(super) struct Failure {
    pub cause: FailureCause,
    /// It reaches logs and the status.
    pub message: String,
    /// The key or the store's answer, for those who may read the data.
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

/// Requests of one kind are executed once, and answered in their order. A failure ends the work.
pub(super) trait Work {
    /// Called after every event and tick, until it returns `None`.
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
