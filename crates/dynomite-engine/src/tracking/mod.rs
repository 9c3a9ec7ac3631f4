//! Client-side caching: a client is told when a key that it has read changes.
//!
//! ```text
//!   client's node ── track ─────▶ every node ── CLIENT TRACKING ON BCAST ──▶ its store
//!                 ◀─ reporting ──
//!                 ◀─ changed ────  every key that changes in that store
//! ```
//!
//! Every replica reports, because a read may come from a follower that lags behind the leader's report.
//! A key is remembered before its read starts, and its invalidation waits behind the read's answer. When
//! reports may be missing, clients are told to drop all keys.
//!
//! | files | contents |
//! |---|---|
//! | `invalidations` | the coordinator: which client has read which key, and the invalidations |
//! | `client_options` | the commands of clients |
//! | `report_changed_keys` | the changes of the own store |

mod client_options;
mod invalidations;
mod report_changed_keys;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

pub(crate) use invalidations::read_keys;
pub(crate) use report_changed_keys::Reporter;

use crate::limits::BOOKKEEPING_BYTES;
use crate::output::{LinkId, SessionId};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TrackingMode {
    Reads,
    OptIn,
    OptOut,
    Broadcast,
}

#[derive(Debug)]
pub(crate) struct Tracking {
    mode: TrackingMode,
    prefixes: Vec<Bytes>,
    /// The client that gets the invalidations, and its number.
    redirect: Option<(SessionId, u64)>,
    /// Only shown: a store does not say which client has changed a key.
    no_loop: bool,
    /// The last command was `CLIENT CACHING`.
    caching: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Tracker {
    clients: BTreeSet<SessionId>,
    /// The clients in broadcast mode.
    by_prefix: BTreeSet<SessionId>,
    /// Clients that wait for the first reports, each with the position of its answer and a deadline.
    starting: BTreeMap<SessionId, (u64, Duration)>,
    /// Each key with a client that has read it. Entries of former clients stay until they are evicted.
    reads: BTreeSet<(Bytes, SessionId)>,
    bytes: usize,
    /// Whether the nodes were asked for reports, and the nodes that send them.
    is_asking: bool,
    reporting: BTreeSet<LinkId>,
    /// When the caches are dropped next, if a node serves without reporting.
    next_drop: Duration,
}

impl Tracker {
    pub(crate) fn count(&self) -> usize {
        self.clients.len()
    }

    fn forget(&mut self, read: &(Bytes, SessionId)) {
        if self.reads.remove(read) {
            self.bytes -= read.0.len() + BOOKKEEPING_BYTES;
        }
    }
}
