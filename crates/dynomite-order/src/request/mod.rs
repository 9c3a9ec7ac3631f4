//! Tracks the requests at a replica until they are answered. Each request goes to the leader, and
//! again to every later leader. It is answered only when this replica has confirmed its entry, so a
//! client reads its own writes in its rack.

pub(crate) mod answers;
mod holding;
mod pending;
mod rack_reads;
mod recent_writes;
mod verdict;

pub use self::holding::{Ancestry, Holding, TermStart};
pub(crate) use self::pending::Pending;
pub(crate) use self::verdict::Situation;
use crate::interface::{Attempt, CallerId, Now, Operation, Waiter};

/// Who has sent an operation to this replica.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Sender {
    Coordinator(Waiter),
    /// A replica in another datacenter, with its connection and the id of its subscription to this
    /// log.
    Reader(CallerId, Attempt),
}

/// An operation that an engine has submitted for a client, with where to send the reply and when it
/// arrived.
#[derive(Debug, Clone)]
pub(crate) struct Submission {
    pub waiter: Waiter,
    pub operation: Operation,
    pub at: Now,
}
