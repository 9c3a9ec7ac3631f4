//! The waits and sizes of the local store under one order.

pub(in crate::store) use dynomite_order::limits::{LARGE_BYTES, MESSAGE_BYTES, SECOND};

/// Bytes of requests in the leader's store at a time, unless one request is larger.
pub(in crate::store) const STORE_BYTES: usize = 4 << 20;
/// Requests in the leader's store at a time: after a rest, and at most.
pub(super) const FIRST_STORE_REQUESTS: usize = 32;
pub(super) const STORE_REQUESTS: usize = 512;
/// Bytes of the answers of one batch. The leader holds them until the batch ends.
pub(super) const ANSWER_BYTES: usize = 256 << 20;
/// Bytes of the values of one repair; beyond, the store is copied.
pub(in crate::store) const REPAIR_BYTES: usize = 128 << 20;

/// The store's memory for the keys of one repair. A collection takes several times as much as its dump.
pub(in crate::store) const REPAIR_MEMORY: u64 = 4 * REPAIR_BYTES as u64;

/// The same for one key, if a copy is no risk. A store dumps so much in about a tenth of a second.
pub(in crate::store) const QUICK_REPAIR_KEY_MEMORY: u64 = 16 << 20;
