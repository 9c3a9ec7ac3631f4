//! Defines the size limits for the local store under leader-based replication.

pub(in crate::store) use dynomite_order::limits::{LARGE_BYTES, MESSAGE_BYTES, SECOND};

/// The most bytes of requests in flight to the leader's store, unless a single request is larger.
pub(in crate::store) const STORE_BYTES: usize = 4 << 20;
/// The most requests in flight to the leader's store: the initial limit after an idle period, and
/// the maximum.
pub(super) const FIRST_STORE_REQUESTS: usize = 32;
pub(super) const STORE_REQUESTS: usize = 512;
/// The most bytes of answers in one batch of requests. The leader keeps the answers in memory until
/// the batch ends.
pub(super) const ANSWER_BYTES: usize = 256 << 20;
/// The most bytes of values that the leader sends to repair the diverged keys of a replica. Above
/// this limit, the replica gets a full copy instead.
pub(in crate::store) const REPAIR_BYTES: usize = 128 << 20;

/// The most memory that the keys of one such repair may use in the store. A collection uses several
/// times as much memory as its dump.
pub(in crate::store) const REPAIR_MEMORY: u64 = 4 * REPAIR_BYTES as u64;

/// The most memory that a single key of a repair may use, if a full copy would be a safe
/// alternative. A store dumps that much in about a tenth of a second.
pub(in crate::store) const QUICK_REPAIR_KEY_MEMORY: u64 = 16 << 20;
