//! Keeps the pipelined requests of a memcached client in order.
//!
//! A write first goes to the replica that decides its result, while a read goes straight to any
//! replica. So pipelined requests could overtake each other. To prevent that, a request waits if an
//! unanswered request of the same client has the same key, unless both are reads.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_protocol::memcached::{Command, Request, RequestParser};

use super::Sessions;
use super::protocol::{AnyRequest, Protocol};
use crate::interface::SessionId;
use crate::limits::MAX_OPEN_MEMCACHED_WRITES;

/// The digest for a request with several keys, which is treated as if it had all keys.
const ALL_KEYS: u32 = 0;

#[derive(Debug, Default)]
pub(super) struct MemcachedSession {
    pub(super) parser: RequestParser,
    /// The sequence number of each unanswered read or write, and the digest of its key.
    reads: VecDeque<(u64, u32)>,
    writes: VecDeque<(u64, u32)>,
}

impl Sessions {
    /// Returns the client's newest request if it may start now. Otherwise suspends the client until
    /// its earlier requests are answered.
    pub(crate) fn admit_memcached(&mut self, id: SessionId, request: Request) -> Option<Request> {
        let session = &mut self.by_id[id];
        if request.noreply {
            session.set_newest_muted(true);
        }
        let (oldest, sequence) = (session.answered(), session.newest());
        if let Protocol::Memcached(open) = &mut session.protocol
            && !open.admit(oldest, sequence, &request.command)
        {
            self.park_request(id, AnyRequest::Memcached(request), false);
            return None;
        }
        Some(request)
    }
}

impl MemcachedSession {
    /// Records a request, and returns whether it may start while the requests from sequence number
    /// `oldest` on are still in flight.
    fn admit(&mut self, oldest: u64, sequence: u64, command: &Command) -> bool {
        for open in [&mut self.reads, &mut self.writes] {
            while open.pop_front_if(|it| it.0 < oldest).is_some() {}
        }
        let (key, is_write) = match command {
            Command::Get(line) => (digest(&line["get ".len()..line.len() - 2]), false),
            Command::Gets(line) => (digest(&line["gets ".len()..line.len() - 2]), false),
            Command::Inspect(inspection) => (digest(&inspection.key), false),
            Command::Stats(_) => (ALL_KEYS, false),
            Command::Change(change) => (digest(&change.key), true),
            Command::GetAndTouch(changes) if changes.len() == 1 => (digest(&changes[0].key), true),
            Command::GetAndTouch(_) | Command::OversizedSet(_) | Command::Flush => (ALL_KEYS, true),
            _ => return true,
        };
        let meets = |open: &VecDeque<(u64, u32)>| {
            open.iter()
                .any(|it| it.1 == key || it.1 == ALL_KEYS || key == ALL_KEYS)
        };
        let waits = meets(&self.writes)
            || is_write && (meets(&self.reads) || self.writes.len() >= MAX_OPEN_MEMCACHED_WRITES);
        let open = if is_write {
            &mut self.writes
        } else {
            &mut self.reads
        };
        open.push_back((sequence, key));
        !waits
    }
}

/// A hash of a request's key, or [`ALL_KEYS`] for several keys. A collision is harmless: it only
/// makes a request wait.
fn digest(keys: &[u8]) -> u32 {
    let mix = |sum: u32, byte: &u8| {
        (*byte != b' ').then(|| sum.wrapping_mul(31).wrapping_add((*byte).into()))
    };
    keys.iter().try_fold(1, mix).unwrap_or(ALL_KEYS)
}

/// Converts an answer for a memcached client. The engine's own errors are in RESP up to this point.
pub(super) fn for_client(answer: Bytes) -> Bytes {
    match answer.strip_prefix(b"-ERR ") {
        Some(text) => [b"SERVER_ERROR ", text].concat().into(),
        None => answer,
    }
}
