//! Whether an index has all its documents. A store answers a query from whatever it has, without a sign.
//!
//! Each store scans its keys by itself after a change of an index, and any store may lead next.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, reply};
use memchr::memmem;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum IndexState {
    #[default]
    Complete,
    Building,
    /// The scan has met the memory limit. The index stays incomplete until it is built anew.
    Stopped,
    /// The store has given an error, mostly because it has no such index.
    Unknown,
}

impl IndexState {
    pub(super) fn question(index: &[u8]) -> Bytes {
        Request::from_args(&[b"FT.INFO", index]).raw().clone()
    }

    /// Reads the answer in either protocol. Without a sign of completeness, an index is not complete.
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
