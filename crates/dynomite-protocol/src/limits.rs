//! Defines the size limits of the parsers, and the limits on which the engine and the sidecar must
//! agree.

use std::time::Duration;

/// A script counts as endless when its store has answered `BUSY` for this long. The engine then
/// steps down as leader, and the sidecar kills the script.
pub const ENDLESS_SCRIPT_THRESHOLD: Duration = Duration::from_mins(1);

/// The default limit on the size of one request with all its arguments, in bytes.
///
/// Redis allows 512 MB for a single value. The engine's default is lower, because it buffers a
/// request once for each connection that carries it. The configuration key `max_request_bytes`
/// changes the limit.
pub const DEFAULT_MAX_REQUEST: usize = 64 * 1024 * 1024;

/// The maximum size of one reply from the local store or from a peer, in bytes. It equals Redis'
/// own limit for one value. A larger reply is skipped.
pub const MAX_REPLY: usize = 512 * 1024 * 1024;

/// The maximum number of arguments in one request.
pub const MAX_ARGS: usize = 1024 * 1024;

/// The maximum length of an inline command, in bytes.
pub const MAX_LINE: usize = 64 * 1024;

/// The maximum length of a RESP length line such as `*3` or `$11`, including its CR LF.
pub const MAX_LENGTH_LINE: usize = 32;

/// The maximum length of the `data` field in the header of a peer message. It must fit an RSA
/// block, which has 512 bytes for a 4096-bit key.
pub const MAX_PEER_DATA: usize = 1024;

/// The maximum length of an incarnation, which is the ID of one run of an engine process.
pub const MAX_INCARNATION: usize = 64;

/// The maximum length of a ring's name, which consists of a Kubernetes namespace, a separator and a
/// name.
pub const MAX_RING: usize = 128;

/// The maximum length of the header of a peer message, without its `data` field.
pub const MAX_PEER_HEADER: usize = 256;

/// Consecutive bytes of garbage that a peer may send before its connection is closed.
pub const MAX_PEER_GARBAGE: usize = 1024 * 1024;

/// The maximum size of a list of peers ("seeds"), in bytes. 64 KiB hold about a thousand nodes.
pub const MAX_SEEDS_LIST: usize = 64 * 1024;

pub const MAX_SEEDS: usize = 4096;

/// The maximum size of a configuration file, in bytes.
pub const MAX_CONFIG_FILE: usize = 4 * 1024 * 1024;

/// The maximum size of an `aclfile`, which is as much as a Kubernetes Secret holds.
pub const MAX_ACL_FILE: usize = 1024 * 1024;

pub const MAX_USERS: usize = 1024;

/// The maximum number of words in one user's line of an `aclfile`.
pub const MAX_USER_WORDS: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The maximum size of one whole message, and so also of a bulk string, in bytes.
    pub max_bytes: usize,
    pub max_args: usize,
}

impl Limits {
    /// Limits for what clients send.
    pub const REQUEST: Self = Self {
        max_bytes: DEFAULT_MAX_REQUEST,
        max_args: MAX_ARGS,
    };

    /// The largest limits that the parser supports. Use them for bytes that were checked before, or
    /// that a store wrote.
    pub const ANY_SIZE: Self = Self {
        max_bytes: u32::MAX as usize,
        max_args: u32::MAX as usize,
    };

    /// Limits for a replica's requests to its primary, which are short.
    pub const REPLICA: Self = Self {
        max_bytes: 4096,
        max_args: 32,
    };
}
