//! Keeps the state of a connection that a peer has opened to this node.

use std::time::Duration;

use dynomite_protocol::dnode::{ExecutionHints, Header, HeaderParser};
use dynomite_protocol::resp::ReplyParser;

use crate::interface::Now;
use crate::link::SourceId;

/// Whether the engine at the other end gives its writes sequence numbers, by which replicas detect
/// missed writes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum PeerSpeaks {
    /// The peer has not sent anything yet, or is in another datacenter.
    #[default]
    Unknown,
    /// The peer numbers its writes, and has not introduced itself yet.
    Numbers,
    /// The peer numbers its writes, and has introduced itself. This node tracks its numbers under
    /// this id.
    Source(SourceId),
    /// The peer runs Netflix's engine, or an old release of this engine, without write numbers.
    Plain,
}

#[derive(Debug, Default)]
pub(crate) struct Peer {
    pub(super) headers: HeaderParser,
    /// The header of a half-read message.
    pub(super) header: Option<Header>,
    /// Parses a message of leader-based replication, which is one RESP string.
    pub(super) strings: ReplyParser,
    speaks: PeerSpeaks,
    /// The earliest send time of the next messages, by our clock; `None` if the peer does not
    /// report it.
    sent: Option<Duration>,
    /// The execution hints for the peer's next request.
    hints: ExecutionHints,
    pub(super) heard: Duration,
}

impl Peer {
    pub(crate) fn speaks(&self) -> PeerSpeaks {
        self.speaks
    }

    pub(crate) fn note_speaks(&mut self, speaks: PeerSpeaks) {
        self.speaks = speaks;
    }

    /// When the peer sent its current message, by our clock. The peer only estimates our clock, so
    /// the result is capped at `now`.
    pub(crate) fn sent(&self, now: Now) -> Duration {
        self.sent
            .map_or(now.since_start, |sent| sent.min(now.since_start))
    }

    pub(crate) fn note_sent(&mut self, sent: Duration) {
        self.sent = Some(sent);
    }

    pub(crate) fn note_hints(&mut self, hints: ExecutionHints) {
        self.hints = hints;
    }

    pub(crate) fn take_hints(&mut self) -> ExecutionHints {
        std::mem::take(&mut self.hints)
    }

    pub(crate) fn silence(&self, now: Now) -> Duration {
        now.since_start.saturating_sub(self.heard)
    }
}
