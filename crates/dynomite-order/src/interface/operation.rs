//! The requests of coordinators, and the replies to them.

use bytes::Bytes;
use dynomite_protocol::dnode::ExecutionHints;

use super::id::CallerId;
use crate::limits::MESSAGE_BYTES;

/// A client's request that goes through the order, as a coordinator submits it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the format of the message")]
pub struct Operation {
    /// The id of the coordinator: the engine that has received the request from the client.
    pub origin: u64,
    /// Grows with each request of the coordinator. The leader executes an id at most once.
    pub id: u64,
    /// Whether the answer waits until the request's entry is committed. A local write waits until a
    /// majority has it in their journals instead.
    pub quorum: bool,
    /// Whether it may change data.
    pub write: bool,
    /// The request, in the store's own protocol.
    pub payload: Bytes,
    /// A read that is safe to execute again, without the check for duplicates, because no write of
    /// the same client follows it.
    pub repeatable: bool,
    /// A following datacenter answers this request without the home. Duplicates of a local write
    /// are not detected, so the coordinator may retry it at another replica only after
    /// [`Reply::NOT_EXECUTED`].
    pub local: bool,
    /// A repeatable quorum read that may be a follower read: answered from a follower's own store.
    /// Only the replica to which the coordinator submits the read sees this flag.
    pub allows_follower_read: bool,
    /// Grows whenever a write at `DC_ONE` is sent again. If both sides of a partition have executed the write, the
    /// higher number shows which side has answered its client.
    pub retries: u64,
    /// Hints for the store. An operation that *runs aside*, on a separate store connection, is
    /// repeatable and blocks no other operation.
    pub hints: ExecutionHints,
}

impl Operation {
    /// Whether a replica may answer this write before its commit.
    pub fn is_write_at_one(&self) -> bool {
        self.write && !self.quorum
    }

    /// Records that the coordinator retries this operation at another replica. The coordinator does
    /// not know how often the previous replica has retried, so it adds a number that exceeds any
    /// such count.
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
    /// To the coordinator in this replica's own process.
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
    /// The order is off, and this replica hands the operations back. No operation after this id was
    /// executed, unless it was also sent to another replica.
    Returned(u64),
}

impl Reply {
    /// The answer to a local operation that this replica will never execute. It is unambiguous,
    /// because no store gives an empty answer.
    pub const NOT_EXECUTED: Bytes = Bytes::new();
}

/// Splits operations into lists of about `MESSAGE_BYTES` each.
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
