//! Implements client-side caching (`CLIENT TRACKING`). A client is told when a key that it has read
//! changes.
//!
//! ```text
//!   client's node ── track ─────▶ every node ── CLIENT TRACKING ON BCAST ──▶ its store
//!                 ◀─ reporting ──
//!                 ◀─ changed ────  every key that changes in that store
//! ```
//!
//! Every replica reports its changed keys, not only the leader. A follower may answer a read with
//! the old value after the leader has reported the change. The client's node remembers a key before
//! the read starts, and queues the key's invalidation behind the read's answer. If reports may have
//! been lost, clients are told to drop all keys.
//!
//! | files | contents |
//! |---|---|
//! | `invalidations` | the client's node: which client has read which key, and the invalidations |
//! | `options` | the commands of clients |
//! | `redirects` | invalidations for another client, which may be at another node |
//! | `reporter` | reports the changed keys of the local store |

mod invalidations;
mod options;
mod redirects;
mod reporter;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;

use self::redirects::Redirect;
use self::reporter::Reporter;
use super::context::{Context, Correspondent};
use crate::interface::{LinkId, SessionId};
use crate::limits::BOOKKEEPING_BYTES;
use crate::link::{Asker, Notice};

pub(crate) use self::invalidations::{read_keys, written_keys};
pub(crate) use self::options::redirect_number;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TrackingMode {
    Reads,
    OptIn,
    OptOut,
    Broadcast,
}

#[derive(Debug)]
struct Tracking {
    mode: TrackingMode,
    prefixes: Vec<Bytes>,
    redirect: Option<Redirect>,
    /// The `NOLOOP` option. It has little effect, because a store does not report which client has
    /// changed a key.
    no_loop: bool,
    /// Whether the client's last command was `CLIENT CACHING`, which applies to its next command.
    caching: bool,
}

#[derive(Debug)]
pub(crate) struct Tracker {
    clients: BTreeMap<SessionId, Tracking>,
    /// The clients in broadcast mode.
    by_prefix: BTreeSet<SessionId>,
    /// The clients whose `CLIENT TRACKING ON` waits until all nodes report changed keys. Each has
    /// the sequence number of that request, and a deadline.
    starting: BTreeMap<SessionId, (u64, Duration)>,
    /// Pairs of a key and a client that has read it. Entries of disconnected clients stay until
    /// they are evicted.
    reads: BTreeSet<(Bytes, SessionId)>,
    bytes: usize,
    /// Whether this node has asked all nodes to report changed keys. `reporting` has the nodes that
    /// currently do so.
    is_asking: bool,
    reporting: BTreeSet<LinkId>,
    /// When all clients are next told to drop their caches. That happens periodically while some
    /// node serves reads without reporting its changed keys.
    next_drop: Duration,
    /// The clients of this node to which clients of other nodes have redirected their
    /// invalidations.
    targets: BTreeSet<SessionId>,
    reporter: Reporter,
}

impl Tracker {
    pub(crate) fn new(store: Endpoint) -> Self {
        Self {
            clients: BTreeMap::new(),
            by_prefix: BTreeSet::new(),
            starting: BTreeMap::new(),
            reads: BTreeSet::new(),
            bytes: 0,
            is_asking: false,
            reporting: BTreeSet::new(),
            next_drop: Duration::ZERO,
            targets: BTreeSet::new(),
            reporter: Reporter::new(store),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.clients.len()
    }

    fn forget(&mut self, read: &(Bytes, SessionId)) {
        if self.reads.remove(read) {
            self.bytes -= read.0.len() + BOOKKEEPING_BYTES;
        }
    }
}

impl Correspondent for Tracker {
    fn take_notice(&mut self, cx: &mut Context<'_>, asker: Asker, notice: Notice) {
        match notice {
            Notice::Track(wants) => self.take_track(cx, asker, wants),
            Notice::Invalidate(number, keys) => self.take_invalidation(cx, asker, number, &keys),
            _ => {}
        }
    }

    fn take_notice_back(&mut self, cx: &mut Context<'_>, node: LinkId, notice: Notice) {
        match notice {
            Notice::Reporting(reports) => self.take_reporting(cx, node, reports),
            Notice::Changed(keys) => self.take_changed(cx, &keys),
            Notice::Gone {
                number,
                has_missed_keys,
            } => self.take_gone(cx, number, has_missed_keys),
            _ => {}
        }
    }
}
