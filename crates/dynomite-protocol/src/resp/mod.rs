//! Parses RESP2 requests and replies incrementally, and has the few functions for writing RESP that
//! a proxy needs.

mod line;
pub mod reply;
pub mod request;
pub mod write;

pub use line::short_length;
pub use reply::ReplyParser;
pub use request::{Request, RequestParser};

/// Bytes that are not RESP. The connection is unusable afterwards, because the start of the next
/// message is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// The count after `*` is not a number, or exceeds the limit.
    #[error("invalid multibulk length")]
    ArrayLength,
    /// The length after `$` is not a number, or exceeds the limit.
    #[error("invalid bulk length")]
    BulkLength,
    #[error("unauthenticated multibulk length")]
    ArrayLengthBeforeLogin,
    #[error("unauthenticated bulk length")]
    BulkLengthBeforeLogin,
    /// Something other than `$` begins an argument.
    #[error("expected '$', got '{0}'")]
    ExpectedBulk(char),
    /// A length line is too long.
    #[error("too big mbulk count string")]
    LengthLine,
    #[error("too big inline request")]
    LineTooLong,
    /// A bulk string that is not followed by CR LF, or a line with a bare CR.
    #[error("expected CRLF")]
    MissingEnd,
    /// A request is larger than allowed. It was skipped, so parsing can continue with the next
    /// request.
    #[error("the request is larger than max_request_bytes, which is {0}")]
    TooLarge(usize),
    /// A quote in an inline command that is not closed, or is not followed by a space.
    #[error("unbalanced quotes in request")]
    Quotes,
    #[error("unknown reply type '{0}'")]
    ReplyType(char),
}

#[cfg(test)]
mod tests;
