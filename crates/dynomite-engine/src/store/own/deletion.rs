//! Deleting a missing key has no effect, but must win against an earlier local write of another datacenter.
//! So in a ring with a home, its entry names the key in an `EXISTS`, which changes no store.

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

    /// The further effect, if the answer shows that a key was missing.
    pub(super) fn trace(&self, answer: &[u8]) -> Option<Bytes> {
        let deleted = usize::try_from(reply::integer(answer)?).ok()?;
        (deleted + 1 < self.0.len()).then(|| self.0.with_arg(0, b"EXISTS").raw().clone())
    }
}
