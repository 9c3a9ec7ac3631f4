//! Implements the follower role: it joins its leader, appends the leader's entries, and confirms
//! them.

mod backfill;
mod lag;

use std::time::Duration;

use dynomite_protocol::order::{EntryId, LogIndex, Term};

pub(crate) use self::backfill::Backfill;
pub(crate) use self::lag::{Gap, Lag};
use crate::group::{Group, Peer};
use crate::interface::{Attempt, Now, Operation, PeerId, Uptime, in_messages};
use crate::limits::{JOIN_TURN_TIMEOUT_TICKS, TICK};
use crate::log::Log;
use crate::message::{Body, Join};
use crate::output::Outbox;

/// How far a follower has got in joining its leader. Each `Join` has a new `attempt` number, which
/// all later messages carry. So a late message from an earlier leader, term or connection is never
/// mistaken for a current message.
#[derive(Debug, Clone, Copy)]
enum Stage {
    /// Before it joins, the store must become a follower and execute the rest of this replica's
    /// log.
    Preparing,
    /// The follower has asked for the entries after `common`. `sent_at` is the time of that
    /// request, by its own clock.
    Joining {
        attempt: Attempt,
        sent_at: Uptime,
        common: EntryId,
    },
    /// This replica's log is a prefix of the leader's log.
    Joined {
        attempt: Attempt,
        confirmed: Option<LogIndex>,
    },
}

#[derive(Debug, Clone)]
pub(crate) struct Follower {
    leader: PeerId,
    term: Term,
    stage: Stage,
    /// The leader's last index at some moment, and that moment. Once the store has applied that
    /// entry, the follower counts as having been in sync at that moment.
    goal: Option<(LogIndex, Duration)>,
    /// The leader's last index in its first heartbeat after this replica joined.
    end_after_join: Option<LogIndex>,
    /// The last entry whose confirmation the leader waits for.
    awaited: LogIndex,
    /// Since when this replica has let another replica join the leader first.
    yields_since: Option<Duration>,
}

impl Follower {
    pub(crate) fn new(leader: PeerId, term: Term) -> Self {
        Self {
            leader,
            term,
            stage: Stage::Preparing,
            goal: None,
            end_after_join: None,
            awaited: LogIndex::ZERO,
            yields_since: None,
        }
    }

    pub(crate) fn start_over(&mut self) {
        *self = Self::new(self.leader, self.term);
    }

    pub(crate) fn term(&self) -> Term {
        self.term
    }

    pub(crate) fn leader(&self) -> PeerId {
        self.leader
    }

    pub(crate) fn leader_in<'a>(&self, group: &'a Group) -> Option<&'a Peer> {
        group.peers().find(|peer| peer.id() == self.leader)
    }

    pub(crate) fn follows(&self, leader: PeerId, term: Term) -> bool {
        (self.leader, self.term) == (leader, term)
    }

    pub(crate) fn must_join(&self) -> bool {
        matches!(self.stage, Stage::Preparing)
    }

    /// Delays the `Join` for another replica's, for a limited time, because that replica may be
    /// unable to reach the leader. Returns false once that time is up.
    pub(crate) fn yield_turn(&mut self, now: Now) -> bool {
        let since = *self.yields_since.get_or_insert(now.since_start);
        now.since_start < since + TICK * JOIN_TURN_TIMEOUT_TICKS
    }

    pub(crate) fn has_joined(&self) -> bool {
        matches!(self.stage, Stage::Joined { .. })
    }

    /// The attempt number of the current session with the leader; `None` until the follower has
    /// joined.
    pub(crate) fn attempt(&self) -> Option<Attempt> {
        match self.stage {
            Stage::Joined { attempt, .. } => Some(attempt),
            Stage::Preparing | Stage::Joining { .. } => None,
        }
    }

    /// Whether a message with this attempt number belongs to the current session, so that its
    /// entries and answers are accepted.
    pub(crate) fn accepts(&self, named: Attempt) -> bool {
        self.attempt() == Some(named)
    }

    pub(crate) fn join(&mut self, now: Now, join: Join, out: &mut Outbox) {
        self.stage = Stage::Joining {
            attempt: join.attempt,
            sent_at: now.uptime(),
            common: join.common,
        };
        out.send(self.leader, Body::Join(Box::new(join)));
    }

    /// If the follower awaits the reply to a `Join` with this attempt number, returns the last
    /// entry that the `Join` names as common to both logs.
    pub(crate) fn awaits_welcome(&self, named: Attempt) -> Option<EntryId> {
        match self.stage {
            Stage::Joining {
                attempt, common, ..
            } if attempt == named => Some(common),
            _ => None,
        }
    }

    pub(crate) fn note_welcome(&mut self, attempt: Attempt) {
        self.stage = Stage::Joined {
            attempt,
            confirmed: None,
        };
    }

    /// Handles a peer's heartbeat. Returns whether it comes from the leader and *admits* this
    /// replica, so that the replica counts towards a majority.
    pub(crate) fn note_status(&mut self, now: Now, peer: &Peer, log: &mut Log) -> bool {
        let status = peer
            .status()
            .filter(|it| it.state.leads() == Some(self.term));
        let Some(status) = status.filter(|_| peer.id() == self.leader) else {
            return false;
        };
        let at = status.position.unwrap_or_default();
        self.goal.get_or_insert((at.last, now.since_start));
        let is_out_of_step = match self.stage {
            Stage::Joined { attempt, .. } if attempt == status.joined => {
                log.commit(at.committed);
                self.end_after_join.get_or_insert(at.last);
                return status.admits;
            }
            Stage::Joined { .. } => true,
            // Join again if the leader has echoed a heartbeat that was sent after the `Join`.
            // Messages arrive in order, so the `Join` or its reply was lost.
            Stage::Joining {
                attempt, sent_at, ..
            } => attempt != status.joined && peer.echo() > sent_at,
            // Start over if the leader still has a session from an earlier `Join`.
            Stage::Preparing => status.joined != Attempt::NONE && peer.echo() > Uptime(0),
        };
        if is_out_of_step {
            self.start_over();
        }
        false
    }

    /// Whether the leader is elected, and the store has applied all entries that the leader had
    /// when this replica joined.
    pub(crate) fn has_caught_up(&self, applied: LogIndex) -> bool {
        self.term.is_elected() && self.end_after_join.is_some_and(|end| end <= applied)
    }

    /// Whether this follower can commit the entry `number` without waiting for the leader's commit
    /// index. It can if it and the leader form a majority, because both have the entry. The caller
    /// must check that this follower counts towards majorities. As in Raft, only entries of the
    /// current term commit by counting replicas.
    pub(crate) fn completes_majority(&self, group: &Group, log: &Log, number: LogIndex) -> bool {
        let both_vote = group.votes() && self.leader_in(group).is_some_and(Peer::votes);
        self.has_joined()
            && group.majority() == 2
            && both_vote
            && self.term.is_elected()
            && log.term_at(number) == self.term
    }

    pub(crate) fn note_awaited(&mut self, number: LogIndex) {
        self.awaited = number;
    }

    pub(crate) fn note_progress(&mut self, applied: LogIndex, lag: &mut Lag) {
        if self.has_joined()
            && let Some((_, at)) = self.goal.take_if(|(number, _)| applied >= *number)
        {
            lag.note_in_sync(at);
            if self.term.is_elected() {
                lag.note_elected_leader();
            }
        }
    }

    /// Confirms the entries up to `number` to the leader, unless that was already done. This is
    /// Raft's reply to `AppendEntries`.
    pub(crate) fn confirm(&mut self, number: LogIndex, group: &Group, out: &mut Outbox) {
        let Stage::Joined {
            attempt,
            ref mut confirmed,
        } = self.stage
        else {
            return;
        };
        let may_wait = *confirmed >= Some(self.awaited);
        if confirmed.replace(number) != Some(number) {
            let status = self.leader_in(group).and_then(Peer::status);
            let echo = status.map_or(Uptime(0), |it| it.sent_at);
            let confirmation = Body::Confirm(attempt, number, echo);
            out.send_or_defer(self.leader, confirmation, may_wait);
        }
    }

    pub(crate) fn forward(&self, operations: Vec<Operation>, out: &mut Outbox) {
        if let Stage::Joined { attempt, .. } = self.stage {
            for operations in in_messages(operations) {
                out.send(self.leader, Body::Forward(attempt, operations));
            }
        }
    }
}
