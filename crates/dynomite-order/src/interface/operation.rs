//! Defines the requests that a *coordinator* submits to a replica, and the replies to them. The
//! coordinator is the engine that has received the request from a client.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::dnode::ExecutionHints;

use super::id::CallerId;
use super::now::Now;
use crate::limits::MESSAGE_BYTES;

/// A client's request that is executed through the leader's log, as the receiving engine (its
/// coordinator) submits it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the format of the message")]
pub struct Operation {
    /// The id of the coordinator: the engine that has received the request from the client.
    pub origin: u64,
    /// Grows with each request of the coordinator. The leader executes an id at most once.
    pub id: u64,
    /// Whether the answer waits until the request's entry is committed. A `local` write waits
    /// instead until a majority of its own datacenter has queued it for delivery to the home.
    pub quorum: bool,
    /// Whether it may change data.
    pub write: bool,
    /// The request, in the store's own protocol.
    pub payload: Bytes,
    /// Whether this is a read that is safe to execute again, because no write of the same client
    /// follows it. Such a read skips the check for duplicates.
    pub repeatable: bool,
    /// Whether a datacenter other than the home answers this request itself. Duplicates of such a
    /// local write are not detected. So the coordinator may retry it at another replica only after
    /// [`Reply::NOT_EXECUTED`].
    pub local: bool,
    /// Whether a follower may answer this repeatable quorum read from its own store. Only the
    /// replica to which the coordinator submits the read sees this flag.
    pub allows_follower_read: bool,
    /// Grows whenever a write at `DC_ONE` is sent again. If both sides of a partition have executed the write, the
    /// higher number shows which side has answered its client.
    pub retries: u64,
    /// Hints for the store. An operation that *runs aside*, on a separate store connection, is
    /// repeatable and blocks no other operation.
    pub hints: ExecutionHints,
    /// The coordinator did not send this request before this time, which is by the monotonic clock
    /// of the engine that has the operation now. Data that was copied or loaded earlier cannot
    /// include the request. Zero if the time is unknown, as from an older release, or not needed.
    pub issued_at: Duration,
}

impl Operation {
    /// Whether this is a write at `DC_ONE`, which a replica may answer before it commits.
    pub fn is_write_at_one(&self) -> bool {
        self.write && !self.quorum
    }

    /// Records that this operation is retried at another replica. The retrying engine does not know
    /// how often the previous replica has retried, so it adds a number that exceeds any such count.
    pub fn note_other_replica(&mut self) {
        self.add_retries(1 << 32);
    }

    /// Converts [`issued_at`](Self::issued_at) to the clock of the engine to which the operation is
    /// sent `now`. `their_time` is a lower bound of that clock, if known. The result must never be
    /// too late, so the request's age is increased by 1% for clock drift.
    #[must_use]
    pub fn for_clock(mut self, now: Now, their_time: Option<Duration>) -> Self {
        let their_time = their_time.filter(|_| !self.issued_at.is_zero());
        self.issued_at = their_time.map_or_default(|their_time| {
            let age = now.since_start.saturating_sub(self.issued_at);
            their_time.saturating_sub(age + age / 100)
        });
        self
    }

    pub(crate) fn add_retries(&mut self, count: u64) {
        if self.is_write_at_one() {
            self.retries = self.retries.saturating_add(count);
        }
    }
}

/// Where a replica sends its replies to a coordinator, the engine that submitted the operations.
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
    /// This replica cannot serve, so the coordinator must submit all unanswered operations to
    /// another replica.
    Refused,
    /// Leader-based replication is off, so this replica hands the operations back. No operation
    /// after this id was executed, unless it was also sent to another replica.
    Returned(u64),
}

impl Reply {
    /// The answer which says that this replica will never execute a [`local`](Operation::local)
    /// operation. It is unambiguous, because no store gives an empty answer.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_never_looks_newer_on_another_clock() {
        let now = Now {
            since_start: Duration::from_secs(100),
            unix_millis: 0,
        };
        for (issued_at, their_time, expected) in [
            (100_000, Some(7000), 7000),
            (98_000, Some(7000), 4980),
            (98_000, Some(900_000), 897_980),
            // The request is older than the receiver's process.
            (98_000, Some(1000), 0),
            (98_000, None, 0),
            (0, Some(900_000), 0),
        ] {
            let operation = Operation {
                origin: 1,
                id: 1,
                quorum: true,
                write: true,
                payload: Bytes::new(),
                repeatable: false,
                local: false,
                allows_follower_read: false,
                retries: 0,
                hints: ExecutionHints::NONE,
                issued_at: Duration::from_millis(issued_at),
            };
            let sent = operation.for_clock(now, their_time.map(Duration::from_millis));
            assert_eq!(sent.issued_at, Duration::from_millis(expected));
        }
    }
}
