//! Fetches entries that a replica needs but the leader has compacted. They come from the peers'
//! *backlogs*, the files with each replica's latest committed entries.
//!
//! Committed entries are the same everywhere, so any peer may supply any of them. The replica joins
//! its leader as soon as it has caught up with the first entry in the leader's log.

use dynomite_protocol::order::OrderPosition;

use crate::group::{Group, Peer};
use crate::interface::PeerId;
use crate::limits::FETCH_TIMEOUT_TICKS;
use crate::log::Log;
use crate::message::Body;
use crate::output::Outbox;

#[derive(Debug, Clone, Default)]
pub(crate) struct Backfill {
    /// The peer that was asked for entries and has not replied yet, and the ticks since that
    /// request.
    asked: Option<(PeerId, u32)>,
    /// The peers that do not have the next entry.
    lacking: Vec<PeerId>,
}

impl Backfill {
    /// The peer to ask for the next entry. Followers are preferred, because the leader is busier.
    fn source(&self, group: &Group, log: &Log) -> Option<PeerId> {
        let rank = |peer: &Peer| {
            let status = peer
                .heard()
                .filter(|_| !self.lacking.contains(&peer.id()))?;
            // Also consider a peer that reports no log position, and ignore the commit index. After
            // a restart, a peer's backlog files may have more entries than it reports.
            let is_ahead = |at: OrderPosition| at.history == log.history() && at.last > log.last();
            let may_have = status.state.volume.has_backlog && status.position.is_none_or(is_ahead);
            let is_busy = status.state.leads().is_some();
            may_have.then_some(((status.position.is_none(), is_busy), peer.id()))
        };
        group.peers().filter_map(rank).min().map(|(_, id)| id)
    }

    pub(crate) fn start_over(&mut self) {
        *self = Self::default();
    }

    pub(crate) fn has_hope(&self, group: &Group, log: &Log) -> bool {
        self.source(group, log).is_some()
    }

    pub(crate) fn ask(&mut self, group: &Group, log: &Log, out: &mut Outbox) {
        if self.asked.is_none()
            && let Some(peer) = self.source(group, log)
        {
            self.asked = Some((peer, 0));
            out.send(peer, Body::Fetch(log.position().into()));
        }
    }

    pub(crate) fn note_answer(&mut self, from: PeerId, has_entries: bool) {
        if has_entries {
            self.start_over();
        } else if self.asked.take_if(|(peer, _)| *peer == from).is_some() {
            self.lacking.push(from);
        }
    }

    /// Lets the request to this peer be sent again, because the request or its answer may have been
    /// lost with a connection.
    pub(crate) fn ask_again(&mut self, id: PeerId) {
        self.asked.take_if(|(peer, _)| *peer == id);
    }

    pub(crate) fn tick(&mut self) {
        match self.asked {
            Some((peer, FETCH_TIMEOUT_TICKS..)) => self.note_answer(peer, false),
            asked => self.asked = asked.map(|(peer, ticks)| (peer, ticks + 1)),
        }
    }
}
