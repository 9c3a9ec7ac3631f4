//! What a session knows about a peer that has connected to this node.

use std::time::Duration;

use dynomite_protocol::dnode::{ExecutionHints, Header, HeaderParser};
use dynomite_protocol::resp::ReplyParser;

use crate::interface::Now;
use crate::link::SourceId;

/// Whether the engine at the other end numbers its writes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum PeerSpeaks {
    /// It has not said anything yet, or is in another datacenter.
    #[default]
    Unknown,
    /// It numbers them, and has not introduced itself yet.
    Numbers,
    /// It numbers them, as this source.
    Source(SourceId),
    /// It is Netflix's, or an older one of ours.
    Plain,
}

#[derive(Debug, Default)]
pub(crate) struct Peer {
    pub(super) headers: HeaderParser,
    /// The header of a half-read message.
    pub(super) header: Option<Header>,
    /// Reads a message of the order, which is one string.
    pub(super) strings: ReplyParser,
    speaks: PeerSpeaks,
    /// The earliest send time of the next messages, by our clock; `None` if the peer does not
    /// report it.
    sent: Option<Duration>,
    /// They are for the next request.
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

    /// When the peer sent its present message. It only estimates our clock, so that is at most now.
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
