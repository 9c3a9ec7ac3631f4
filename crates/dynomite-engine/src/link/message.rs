//! Defines a request on an outgoing connection, and the ids by which higher layers recognise its
//! answer.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::dnode::{ExecutionHints, Kind};

use crate::command::Access;
use crate::interface::CutId;

slotmap::new_key_type! {
    pub(crate) struct JobId;
}

/// Identifies one part of a request in flight (a *job*). A request has several parts if it is split
/// across nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PartId {
    pub job: JobId,
    pub index: usize,
}

/// Identifies the message that sends one part of a request to one replica. That replica's reply is
/// called its *vote*.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leg {
    job: JobId,
    part: u32,
    pub vote: u32,
}

slotmap::new_key_type! {
    /// Identifies a node that sends numbered writes to this node. It may be this node itself.
    pub(crate) struct SourceId;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WriteNumber {
    pub source: SourceId,
    pub number: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The message is part of a request in flight, and its answer is one replica's reply to that
    /// request.
    Leg(Leg),
    /// A write that is copied to another datacenter. No client waits for the answer.
    Copy {
        /// Whether the write is known to have succeeded in this datacenter.
        has_succeeded: bool,
    },
    Probe,
    /// A read that only protects an item of memcached from eviction.
    Use,
    /// The `INFO` that asks a donor's store for its replication offset. The donor's copy has the
    /// writes before this message, and the warming node must get the later writes directly.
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
    /// The write's sender and sequence number. The engine tracks them for messages to the store, to
    /// know which writes the store has executed.
    pub tag: Option<WriteNumber>,
}

impl<'a> Message<'a> {
    /// Creates a message without a write sequence number. It counts as a read, so a node that
    /// refuses it has not missed a write.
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
    /// The first value of `vote` that stands for an attempt to have one replica execute a memcached
    /// write ahead of the others. Lower values are the indexes of ordinary replies.
    const FIRST_ATTEMPT: usize = 1 << 16;

    pub(crate) fn to_decider(id: PartId, attempt: usize) -> Self {
        Self::new(id, Self::FIRST_ATTEMPT + attempt)
    }

    /// The number of the attempt to have one replica execute a memcached write ahead of the others.
    /// `None` for an ordinary message.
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
