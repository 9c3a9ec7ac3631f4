//! The stages of a memcached write that one replica (the decider) executes first. Its result is
//! then sent to all replicas.

use bytes::Bytes;

use super::{JobPart, Jobs};
use crate::link::PartId;
use crate::store::memcached::Decision;

#[derive(Debug)]
pub(super) enum Stage {
    Deciding(Deciding),
    /// The client gets this answer when enough replicas have the result.
    Replicating(Bytes),
}

#[derive(Debug)]
pub(crate) struct Deciding {
    pub decision: Decision,
    /// The attempt whose answer is awaited. Answers to earlier attempts do not count.
    pub attempt: usize,
    /// An earlier attempt may have been executed.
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

    /// Turns the part into an ordinary replicated write, after the decider has returned its result.
    pub(crate) fn note_decided(&mut self, id: PartId, write: Bytes, answer: Bytes) {
        let Some(job) = self.by_id.get_mut(id.job) else {
            return;
        };
        let part = &mut job.parts[id.index];
        part.payload = write;
        part.stage = Some(Box::new(Stage::Replicating(answer)));
        // The result of a short `append` or `touch` may be a large value.
        job.charge.set(job.parts.iter().map(JobPart::bytes).sum());
    }
}
