//! Finds out whether a search index contains all its documents. This matters because a store
//! answers a query from an incomplete index without any warning.
//!
//! After an index is created or changed, each replica's store indexes its keys on its own. So even
//! an index that was complete on one leader may be incomplete on the next.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, reply};
use memchr::memmem;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum IndexState {
    #[default]
    Complete,
    Building,
    /// Indexing has hit the memory limit. The index stays incomplete until it is rebuilt.
    Stopped,
    /// The store has returned an error, mostly because it has no such index.
    Unknown,
}

impl IndexState {
    pub(super) fn question(index: &[u8]) -> Bytes {
        Request::from_args(&[b"FT.INFO", index]).raw().clone()
    }

    /// Parses the answer to `FT.INFO`, in RESP2 or RESP3. An index counts as complete only if the
    /// answer says so explicitly.
    pub(super) fn of(answer: &[u8]) -> Self {
        let has = |text: &str| memmem::rfind(answer, text.as_bytes()).is_some();
        if reply::is_error(answer) {
            Self::Unknown
        } else if !has("\n+indexing\r\n:0\r") {
            Self::Building
        } else if has("\n+background indexing status\r\n+OK\r") {
            Self::Complete
        } else {
            Self::Stopped
        }
    }
}
