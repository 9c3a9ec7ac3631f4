//! Named limits of the parsers, and limits on which engine and sidecar must agree.

use std::time::Duration;

/// A script counts as endless when its store has answered `BUSY` for this long. The engine then
/// steps down as leader, and the sidecar kills the script.
pub const ENDLESS_SCRIPT_THRESHOLD: Duration = Duration::from_mins(1);

/// Bytes of one request, all its arguments together, when nothing else is configured.
///
/// Redis allows 512 MB for a single value. The engine's default is lower, because it buffers a
/// request once for each link that carries it. The configuration key `max_request_bytes` changes
/// the limit.
pub const DEFAULT_MAX_REQUEST: usize = 64 * 1024 * 1024;

/// Bytes of one reply of the local store or of a peer (Redis' own limit for one value). A larger
/// reply is skipped.
pub const MAX_REPLY: usize = 512 * 1024 * 1024;

/// Arguments of one request.
pub const MAX_ARGS: usize = 1024 * 1024;

/// Bytes of an inline command.
pub const MAX_LINE: usize = 64 * 1024;

/// Bytes of a length line such as `*3` or `$11`, its end included.
pub const MAX_LENGTH_LINE: usize = 32;

/// Bytes of the `data` field in a peer message: an RSA block of a 4096-bit key has 512.
pub const MAX_PEER_DATA: usize = 1024;

/// Bytes of an incarnation, the name of one run of an engine.
pub const MAX_INCARNATION: usize = 64;

/// Bytes of a ring's name: a Kubernetes namespace, a separator and a name.
pub const MAX_RING: usize = 128;

/// Bytes of one peer header without its `data`.
pub const MAX_PEER_HEADER: usize = 256;

/// Consecutive bytes of garbage that a peer may send before its connection is closed.
pub const MAX_PEER_GARBAGE: usize = 1024 * 1024;

/// Bytes of a seeds list: 64 KiB hold about a thousand nodes.
pub const MAX_SEEDS_LIST: usize = 64 * 1024;

pub const MAX_SEEDS: usize = 4096;

/// Bytes of a configuration file.
pub const MAX_CONFIG_FILE: usize = 4 * 1024 * 1024;

/// Bytes of an `aclfile`: as much as a Secret of Kubernetes holds.
pub const MAX_ACL_FILE: usize = 1024 * 1024;

pub const MAX_USERS: usize = 1024;

/// Words in the line of one user.
pub const MAX_USER_WORDS: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of one whole message; also the largest bulk string.
    pub max_bytes: usize,
    pub max_args: usize,
}

impl Limits {
    /// Limits for what clients send.
    pub const REQUEST: Self = Self {
        max_bytes: DEFAULT_MAX_REQUEST,
        max_args: MAX_ARGS,
    };

    /// Only the parser's own bounds, for bytes that were checked before or that a store wrote.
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
