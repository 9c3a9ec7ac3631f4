//! Tracks Raft's `nextIndex` and `matchIndex` of one follower, with a sliding window for flow
//! control.

use dynomite_protocol::limits::ENDLESS_SCRIPT_THRESHOLD;
use dynomite_protocol::order::LogIndex;

use crate::group::Peer;
use crate::interface::{Attempt, PeerId, streak};
use crate::limits::{STALL_TIMEOUT_TICKS, TICK, WINDOW_BYTES};
use crate::log::{Entry, Log, Span};
use crate::message::{Append, Body};
use crate::output::Outbox;

/// How far a restarted follower is on its way to counting towards majorities again (its
/// [admission](crate::rules::admission)), as the leader sees it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Application {
    #[default]
    None,
    /// The index of an entry that was written after the follower's restart. The follower is
    /// admitted once enough other replicas have this entry.
    Awaits(LogIndex),
    Granted,
}

/// What a follower must be sent, and how soon.
#[derive(Debug, Clone, Copy)]
pub(super) struct Delivery {
    /// Whether a new commit index must be sent even without new entries.
    pub(super) tells_commits: bool,
    /// The last entry whose confirmation the leader waits for.
    pub(super) awaited: LogIndex,
    /// Whether the entries after `awaited` may be delayed for batching. Entries with requests that
    /// this follower has forwarded are never delayed.
    pub(super) may_lag: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Progress {
    peer: PeerId,
    attempt: Attempt,
    /// The last entry that the follower had in common with the leader when it joined.
    common: LogIndex,
    /// The last entry that was sent to the follower (`nextIndex` - 1). `None` while the leader
    /// prepares the values that undo the follower's uncommitted entries.
    sent: Option<LogIndex>,
    /// The last entry that the follower has confirmed (`matchIndex`); `None` before its first
    /// confirmation.
    confirmed: Option<LogIndex>,
    announced_committed: LogIndex,
    /// The last entry with a request that this follower has forwarded.
    awaited: LogIndex,
    /// `stalled` counts the ticks for which the follower has lagged without confirming anything.
    /// `age` counts the ticks since it joined.
    stalled: u32,
    age: u32,
    application: Application,
}

impl Progress {
    pub(super) fn new(peer: PeerId, attempt: Attempt, common: LogIndex) -> Self {
        Self {
            peer,
            attempt,
            common,
            ..Self::default()
        }
    }

    pub(super) fn peer(&self) -> PeerId {
        self.peer
    }

    pub(crate) fn attempt(&self) -> Attempt {
        self.attempt
    }

    pub(crate) fn age(&self) -> u32 {
        self.age
    }

    pub(crate) fn confirmed(&self) -> Option<LogIndex> {
        self.confirmed
    }

    /// The last entry that the follower is known to have.
    pub(super) fn matched(&self) -> LogIndex {
        self.confirmed.unwrap_or(self.common)
    }

    pub(crate) fn has(&self, number: LogIndex) -> bool {
        self.confirmed >= Some(number)
    }

    /// Whether the leader waits for this follower: the follower confirms entries, or its store is
    /// still working on them. Clients never wait for a node that is catching up after a restart.
    pub(super) fn is_moving(&self, peer: &Peer) -> bool {
        peer.heard()
            .filter(|it| !it.state.is_away())
            .is_some_and(|it| {
                self.stalled < STALL_TIMEOUT_TICKS
                    || it.state.store.fit && TICK * self.stalled < ENDLESS_SCRIPT_THRESHOLD
            })
    }

    pub(crate) fn application(&self) -> Application {
        self.application
    }

    pub(super) fn set_application(&mut self, application: Application) {
        self.application = application;
    }

    pub(crate) fn awaits_repair(&self) -> bool {
        self.sent.is_none()
    }

    pub(super) fn note_welcome(&mut self, until: LogIndex) {
        self.sent = Some(until);
    }

    pub(super) fn confirm(&mut self, applied: LogIndex) {
        (self.confirmed, self.stalled) = (Some(applied), 0);
    }

    pub(super) fn tick(&mut self, last: LogIndex) {
        self.age = self.age.saturating_add(1);
        self.stalled = streak(self.stalled, !self.has(last));
    }

    /// Whether the log has compacted the next entry that the follower needs.
    pub(super) fn is_left_behind(&self, log: &Log) -> bool {
        self.sent.is_some_and(|sent| sent < log.first())
    }

    pub(super) fn note_awaited(&mut self, number: LogIndex) {
        self.awaited = number;
    }

    /// Sends the entries that fit into the follower's flow control window.
    pub(super) fn send(&mut self, log: &Log, delivery: Delivery, out: &mut Outbox) {
        let (attempt, committed) = (self.attempt, log.committed());
        while let Some(sent) = self.sent {
            let lag = log.bytes_after(self.matched().min(sent)) - log.bytes_after(sent);
            // Ignore the window if a *repair entry* is on its way, with the leader's values for
            // entries that the follower's store has rejected. The follower confirms nothing before
            // it gets that entry.
            let unconfirmed = Span {
                after: self.matched(),
                last: sent,
            };
            let has_room = lag < WINDOW_BYTES || log.repair_of(unconfirmed).is_some();
            let entries: Vec<Entry> = log
                .piece_after(sent)
                .take_while(|_| has_room)
                .cloned()
                .collect();
            let has_news = delivery.tells_commits && self.announced_committed < committed;
            if entries.is_empty() && !has_news {
                break;
            }
            self.sent = Some(sent + entries.len() as u64);
            self.announced_committed = committed;
            let is_unawaited = delivery.awaited <= sent;
            let may_wait = is_unawaited && delivery.may_lag && self.awaited <= sent;
            let append = Append {
                attempt,
                committed,
                entries,
                is_unawaited,
            };
            out.send_or_defer(self.peer, Body::Append(append), may_wait);
        }
    }
}

#[cfg(test)]
mod tests {

    use dynomite_protocol::home::DatacenterId;

    use super::*;
    use crate::group::Group;
    use crate::interface::{CallerId, Member, Membership, NodeId, Now};
    use crate::leader::Leader;
    use crate::message::Status;

    #[test]
    fn a_handover_does_not_wait_for_a_follower_that_waits_for_its_repair() {
        let (mut group, id) = (Group::of_one(), PeerId(1));
        group.set(Membership {
            datacenter: DatacenterId::of("dc"),
            peers: vec![Member {
                id,
                rack: "b".to_owned(),
                votes: true,
            }],
            votes: true,
            voters: 2,
            preference: 0,
        });
        group[0].set_connected(true);
        group[0].set_caller(Some(CallerId(1)));
        group[0].note_bytes();
        group[0].handle_status(Now::default(), NodeId(1), Status::default());
        let mut leader = Leader::default();
        leader
            .followers
            .push(Progress::new(id, Attempt(1), LogIndex(3)));
        leader.note_entry(LogIndex(5), crate::limits::LARGE_BYTES);
        assert!(leader.sends_large_entry(&group));
        leader.resign();
        assert!(!leader.sends_large_entry(&group) && leader.followers_have(&group, LogIndex(5)));
        leader.followers[0].note_welcome(LogIndex(5));
        assert!(leader.sends_large_entry(&group));
    }
}
