//! Records a client's `DEL` or `UNLINK` in the log, so that it wins against an earlier *local
//! write*. That is a write that another datacenter has acknowledged itself, and sends to the home
//! later.
//!
//! The command that the store replicates is not enough. It looks like an expiry, and there is none
//! if the key is missing. So in a ring with a home datacenter, the log entry also lists the keys in
//! an `EXISTS`, which changes no store. Only database 0 has local writes, so only its deletions are
//! recorded.

use bytes::Bytes;
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::{Request, reply};

use crate::command::parse_if_named;

#[derive(Debug)]
pub(super) struct Deletion(Box<Request>);

impl Deletion {
    pub(super) fn of(payload: &[u8]) -> Option<Self> {
        parse_if_named(payload, &["del", "unlink"], &Limits::ANY_SIZE)
            .map(Box::new)
            .map(Self)
    }

    /// The `EXISTS` to add to the log entry, unless the store has refused the deletion.
    pub(super) fn trace(&self, answer: &[u8]) -> Option<Bytes> {
        reply::integer(answer).map(|_| self.0.with_arg(0, b"EXISTS").raw().clone())
    }
}
