//! A request on a link, and the ids by which higher layers recognise its answer.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::dnode::{ExecutionHints, Kind};

use crate::command::Access;
use crate::interface::CutId;

slotmap::new_key_type! {
    pub(crate) struct JobId;
}

/// One part of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PartId {
    pub job: JobId,
    pub index: usize,
}

/// Identifies the message that asks one replica for its answer (its *vote*) to one part of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leg {
    job: JobId,
    part: u32,
    pub vote: u32,
}

slotmap::new_key_type! {
    /// A coordinator that sends writes to this node, possibly the local engine.
    pub(crate) struct SourceId;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WriteNumber {
    pub source: SourceId,
    pub number: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The answer is one replica's vote in a job.
    Leg(Leg),
    /// A write that is copied to another datacenter. No client waits for the answer.
    Copy {
        /// Whether the write is known to have succeeded in this datacenter.
        has_succeeded: bool,
    },
    Probe,
    /// A read that only protects an item of memcached from eviction.
    Use,
    /// The `INFO` that asks for the store's replication offset. Its position among the writes is
    /// the cut of a warm-up.
    Cut(CutId),
}

#[derive(Clone, Copy)]
pub(crate) struct Message<'a> {
    pub purpose: Purpose,
    pub access: Access,
    pub kind: Kind,
    pub payload: &'a Bytes,
    pub tag: Option<WriteNumber>,
    pub hints: ExecutionHints,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct InFlight {
    pub purpose: Purpose,
    pub write: bool,
    pub id: u64,
    pub sent: Duration,
    /// The write's number, which the engine tracks for messages to the store.
    pub tag: Option<WriteNumber>,
}

impl<'a> Message<'a> {
    /// A message without a write number. It counts as a read, so a node that refuses it has not
    /// missed a write.
    pub(crate) fn unnumbered(purpose: Purpose, payload: &'a Bytes) -> Self {
        Self {
            purpose,
            access: Access::Read,
            kind: Kind::Request,
            payload,
            tag: None,
            hints: ExecutionHints::NONE,
        }
    }
}

impl Purpose {
    pub(crate) fn leg(self) -> Option<Leg> {
        match self {
            Self::Leg(leg) => Some(leg),
            _ => None,
        }
    }
}

impl Leg {
    /// Attempts to find the replica that decides a write are numbered from here on, so that they do
    /// not collide with the numbers of votes.
    const FIRST_ATTEMPT: usize = 1 << 16;

    pub(crate) fn to_decider(id: PartId, attempt: usize) -> Self {
        Self::new(id, Self::FIRST_ATTEMPT + attempt)
    }

    /// The number of the attempt to find a deciding replica; `None` for a vote.
    pub(crate) fn attempt(self) -> Option<usize> {
        (self.vote as usize).checked_sub(Self::FIRST_ATTEMPT)
    }

    pub(crate) fn new(id: PartId, vote: usize) -> Self {
        let [part, vote] = [id.index, vote].map(|index| u32::try_from(index).unwrap_or(u32::MAX));
        Self {
            job: id.job,
            part,
            vote,
        }
    }

    pub(crate) fn part(self) -> PartId {
        PartId {
            job: self.job,
            index: self.part as usize,
        }
    }
}
