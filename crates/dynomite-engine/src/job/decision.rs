//! Tracks the two stages of some memcached writes. First one replica, the *decider*, executes the
//! write. Then its result is sent to all replicas.

use bytes::Bytes;

use super::{JobPart, Jobs};
use crate::link::PartId;
use crate::store::memcached::Decision;

#[derive(Debug)]
pub(super) enum Stage {
    Deciding(Deciding),
    /// The result is being sent to all replicas. The client gets this answer when enough of them
    /// have it.
    Replicating(Bytes),
}

#[derive(Debug)]
pub(crate) struct Deciding {
    pub decision: Decision,
    /// The number of the current attempt to have a replica execute the write. Answers to earlier
    /// attempts are ignored.
    pub attempt: usize,
    /// Whether a replica may have executed the write in an earlier attempt.
    pub is_in_doubt: bool,
}

impl JobPart {
    pub(crate) fn decided_first(mut self, decision: Decision) -> Self {
        self.stage = Some(Box::new(Stage::Deciding(Deciding {
            decision,
            attempt: 0,
            is_in_doubt: false,
        })));
        self
    }

    pub(crate) fn deciding(&self) -> Option<&Deciding> {
        match self.stage.as_deref()? {
            Stage::Deciding(deciding) if self.is_open() => Some(deciding),
            _ => None,
        }
    }
}

impl Jobs {
    pub(crate) fn deciding_mut(&mut self, id: PartId) -> Option<&mut Deciding> {
        match self.part_mut(id)?.stage.as_deref_mut()? {
            Stage::Deciding(deciding) => Some(deciding),
            Stage::Replicating(_) => None,
        }
    }

    /// Starts the second stage, after the first replica has executed the write. From here on,
    /// `write` is replicated like an ordinary write, and the client gets `answer`.
    pub(crate) fn note_decided(&mut self, id: PartId, write: Bytes, answer: Bytes) {
        let Some(job) = self.by_id.get_mut(id.job) else {
            return;
        };
        let part = &mut job.parts[id.index];
        part.payload = write;
        part.stage = Some(Box::new(Stage::Replicating(answer)));
        // Count the request's memory again, because the result of a short `append` or `touch` may
        // be a large value.
        job.charge.set(job.parts.iter().map(JobPart::bytes).sum());
    }
}
