//! The requests of coordinators, and the replies to them.

use bytes::Bytes;
use dynomite_protocol::dnode::ExecutionHints;

use super::id::CallerId;
use crate::limits::MESSAGE_BYTES;

/// A request that needs a place in the order.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the format of the message")]
pub struct Operation {
    /// The coordinator.
    pub origin: u64,
    /// Grows with each request of the coordinator. The leader executes an id at most once.
    pub id: u64,
    /// Whether its answer waits until its entry is committed. A local write waits for a majority of journals instead.
    pub quorum: bool,
    /// Whether it may change data.
    pub write: bool,
    /// The request, in the dialect of the store.
    pub payload: Bytes,
    /// A read that may be executed again, whatever its id: no write of its client follows it.
    pub repeatable: bool,
    /// A following datacenter answers it without the home. Such a write has no guard against duplicates, so
    /// it goes to another replica only after [`Reply::NOT_EXECUTED`].
    pub local: bool,
    /// A repeatable quorum read that a follower may answer from its own store. Only its coordinator's replica
    /// sees this.
    pub in_rack: bool,
    /// Grows whenever a write at `DC_ONE` is sent again. If both sides of a partition have executed the write, the
    /// higher number shows which side has answered its client.
    pub retries: u64,
    /// They are for the store. An operation that runs aside is repeatable, and holds up no other operation.
    pub hints: ExecutionHints,
}

impl Operation {
    /// Whether a replica may answer this write before its commit.
    pub fn is_write_at_one(&self) -> bool {
        self.write && !self.quorum
    }

    /// Its coordinator sends it to another replica. That outweighs all retries of the former replica, whose number
    /// the coordinator does not know.
    pub fn note_other_replica(&mut self) {
        self.add_retries(1 << 32);
    }

    pub(crate) fn add_retries(&mut self, count: u64) {
        if self.is_write_at_one() {
            self.retries = self.retries.saturating_add(count);
        }
    }
}

/// Where the replies to a coordinator go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Waiter {
    /// To the replica's own host.
    Own,
    /// Back over this connection.
    Caller(CallerId),
}

/// What a replica tells a coordinator about its operations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// Answers, by the id of their operation.
    Answers(Vec<(u64, Bytes)>),
    /// This replica cannot serve: submit all unanswered operations to another.
    Refused,
    /// There is no order, and no operation after this id was executed, unless another replica was sent it too.
    Returned(u64),
}

impl Reply {
    /// The answer to a local operation that this replica will never execute. No store gives an empty answer.
    pub const NOT_EXECUTED: Bytes = Bytes::new();
}

/// Cuts requests into lists of a moderate size.
pub fn in_messages(operations: Vec<Operation>) -> impl Iterator<Item = Vec<Operation>> {
    let mut rest = operations.into_iter();
    std::iter::from_fn(move || {
        let (mut some, mut bytes) = (Vec::new(), 0);
        while bytes < MESSAGE_BYTES
            && let Some(operation) = rest.next()
        {
            bytes += operation.payload.len();
            some.push(operation);
        }
        (!some.is_empty()).then_some(some)
    })
}
