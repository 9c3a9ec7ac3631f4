//! Classifies error replies: whether the request was executed, and whether it may be retried at
//! another node.

use crate::error_text;

/// Prefixes of errors that mean: this node did not execute the request, and another node may.
const ELSEWHERE: &[&[u8]] = &[
    b"-ERR Dynomite: Dynomite's current state",
    b"-ERR Dynomite: Too many requests in flight",
    b"-ERR Peer: ",
    b"-ERR Storage: ",
    b"-LOADING",
    b"-MASTERDOWN",
    b"-NOAUTH",
    b"-NOPERM",
    b"-READONLY",
    b"-BUSY ",
    b"-TRYAGAIN",
];

/// Prefixes of the errors with which a store refuses writes because it has too little memory, disk
/// space or replicas. The client gets such an error, and that node has not stored the write.
const NOT_WRITTEN: &[&[u8]] = &[b"-OOM", b"-MISCONF", b"-NOREPLICAS"];

/// A kind of limitation that makes a ring refuse a request which a single Redis server would
/// accept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RingLimit {
    SeveralNodes,
    Unsupported,
}

/// Substrings of the errors that come from a limitation of the ring, so that a retry cannot help.
/// They must be recognised by their text, because some arise inside the store, in the check that
/// the engine adds to a script.
const RING_LIMITS: &[(&str, RingLimit)] = &[
    ("CROSSSLOT Dynomite", RingLimit::SeveralNodes),
    ("cannot span multiple nodes", RingLimit::SeveralNodes),
    ("access the undeclared key", RingLimit::SeveralNodes),
    ("keys that may be on other nodes", RingLimit::SeveralNodes),
    ("reaches one node of the ring only", RingLimit::SeveralNodes),
    ("cannot cross between database 0", RingLimit::SeveralNodes),
    ("with several nodes in a rack", RingLimit::SeveralNodes),
    (" is refused: ", RingLimit::Unsupported),
    (" not supported", RingLimit::Unsupported),
    ("consistency.order to One", RingLimit::Unsupported),
    ("this ring has one database", RingLimit::Unsupported),
    (error_text::NO_SENTINEL, RingLimit::Unsupported),
];

/// How many bytes at the start of an error are searched for the substrings above. The rest of a
/// longer error is the text of a script.
const SEARCHED_BYTES: usize = 1024;

#[inline]
pub(crate) fn ring_limit(reply: &[u8]) -> Option<RingLimit> {
    let error = reply[..reply.len().min(SEARCHED_BYTES)].strip_prefix(b"-")?;
    let has = |words: &str| memchr::memmem::find(error, words.as_bytes()).is_some();
    let is_ours = has("Dynomite: ") || has(error_text::NO_SUCH_DATABASE);
    let found = RING_LIMITS.iter().find(|(words, _)| is_ours && has(words));
    found.map(|(_, limit)| *limit)
}

/// Whether a reply says that the node did not execute the request and another one may.
pub(crate) fn is_refusal(reply: &[u8]) -> bool {
    reply.first() == Some(&b'-') && ELSEWHERE.iter().any(|text| reply.starts_with(text))
}

/// Whether a reply shows that the node did not apply a write that it should have applied.
pub(crate) fn is_missed_write(reply: &[u8]) -> bool {
    (is_refusal(reply) && reply != error_text::PAST)
        || reply == error_text::OUT_OF_STEP
        || (reply.first() == Some(&b'-') && NOT_WRITTEN.iter().any(|text| reply.starts_with(text)))
}

/// Whether the store did not execute a write that another rack may have executed. Unlike
/// [`is_missed_write`], this includes `NOSCRIPT`. Only the code that tracks writes by their
/// sequence numbers may count `NOSCRIPT` as a miss, because a script that no rack has loaded must
/// not cause a warm-up.
pub(crate) fn is_lost_write(reply: &[u8]) -> bool {
    is_missed_write(reply) || reply.starts_with(b"-NOSCRIPT")
}

/// Whether an error is a `WRONGTYPE` error. Kvrocks puts other text before that code.
pub(crate) fn is_wrong_type(error: &[u8]) -> bool {
    memchr::memmem::find(error, b"WRONGTYPE").is_some()
}

/// Whether a reply means that it is unknown if the write took effect.
pub(crate) fn is_unknown_outcome(reply: &[u8]) -> bool {
    matches!(
        reply,
        error_text::NO_QUORUM
            | error_text::UNKNOWN_OUTCOME
            | error_text::NOT_SENT_AGAIN
            | error_text::OUT_OF_STEP
    )
}
