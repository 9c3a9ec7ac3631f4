//! A client's deletion must win against an earlier local write of another datacenter. But its effect looks like
//! an expiry, and it has none if the key is missing. So in a ring with a home, its entry also names the keys
//! in an `EXISTS`, which changes no store. Only database 0 has local writes, so only its deletions are traced.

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

    /// The further effect, unless the store has refused the request.
    pub(super) fn trace(&self, answer: &[u8]) -> Option<Bytes> {
        reply::integer(answer).map(|_| self.0.with_arg(0, b"EXISTS").raw().clone())
    }
}
