//! The follower: joins its leader, takes entries, and confirms those that its store has executed.

mod backfill;
mod choice;
mod lag;

use std::time::Duration;

use dynomite_protocol::order::{EntryId, Term};

pub(crate) use self::choice::{choose_leader, common_entry};
pub(crate) use self::lag::Lag;
use crate::group::{Group, Peer};
use crate::log::Log;
use crate::message::{Body, Join};
use crate::now::{Now, millis};
use crate::output::Outbox;
use crate::{Operation, PeerId, in_messages};

/// Each request to join has a new `attempt`, and all later messages name it. So no message of an
/// earlier leader, term or connection is mistaken for a present one.
#[derive(Debug, Clone, Copy)]
enum Stage {
    /// The store must first follow, and execute the own log.
    Preparing,
    /// It has asked, at our `stamp`, for the entries after `common`.
    Joining {
        attempt: u64,
        stamp: u64,
        common: EntryId,
    },
    /// The own log is a prefix of the leader's.
    Joined {
        attempt: u64,
        confirmed: Option<u64>,
    },
}

#[derive(Debug, Clone)]
pub(crate) struct Follower {
    leader: PeerId,
    term: Term,
    stage: Stage,
    /// The leader's last entry at some moment. The store was in sync then, once it has this entry.
    goal: Option<(u64, Duration)>,
    /// The leader's last entry at a moment after this replica had joined.
    end_after_join: Option<u64>,
    /// The last entry whose confirmation the leader waits for.
    awaited: u64,
}

impl Follower {
    pub(crate) fn new(leader: PeerId, term: Term) -> Self {
        Self {
            leader,
            term,
            stage: Stage::Preparing,
            goal: None,
            end_after_join: None,
            awaited: 0,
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

    pub(crate) fn has_joined(&self) -> bool {
        matches!(self.stage, Stage::Joined { .. })
    }

    /// Whether it takes the entries and answers of a message with this attempt.
    pub(crate) fn accepts(&self, named: u64) -> bool {
        matches!(self.stage, Stage::Joined { attempt, .. } if attempt == named)
    }

    pub(crate) fn join(&mut self, now: Now, join: Join, out: &mut Outbox) {
        self.stage = Stage::Joining {
            attempt: join.attempt,
            stamp: millis(now.since_start),
            common: join.common,
        };
        out.send(self.leader, Body::Join(Box::new(join)));
    }

    /// The common entry of the open request to join, if it has this attempt.
    pub(crate) fn awaits_welcome(&self, named: u64) -> Option<EntryId> {
        match self.stage {
            Stage::Joining {
                attempt, common, ..
            } if attempt == named => Some(common),
            _ => None,
        }
    }

    pub(crate) fn note_welcome(&mut self, attempt: u64) {
        self.stage = Stage::Joined {
            attempt,
            confirmed: None,
        };
    }

    /// Reads a peer's new status. Returns whether it is the leader's, and admits this replica.
    pub(crate) fn note_status(&mut self, now: Now, peer: &Peer, log: &mut Log) -> bool {
        let status = peer
            .status()
            .filter(|it| it.stance.leads == Some(self.term));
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
            // The leader has read all up to the echoed stamp, so the request or its answer is lost.
            Stage::Joining { attempt, stamp, .. } => {
                attempt != status.joined && peer.echo() > stamp
            }
            // The leader still serves an earlier attempt.
            Stage::Preparing => status.joined != 0 && peer.echo() > 0,
        };
        if is_out_of_step {
            self.start_over();
        }
        false
    }

    /// Whether the store has all that an elected leader had when this replica joined it.
    pub(crate) fn has_caught_up(&self, applied: u64) -> bool {
        self.term.is_elected() && self.end_after_join.is_some_and(|end| end <= applied)
    }

    /// Whether an admitted follower knows that the entry `applied` is committed: the leader has it
    /// too, and two replicas are a majority. As in Raft, only entries of the present term are counted.
    pub(crate) fn completes_majority(&self, group: &Group, log: &Log, applied: u64) -> bool {
        let both_vote = group.votes() && self.leader_in(group).is_some_and(Peer::votes);
        self.has_joined()
            && group.majority() == 2
            && both_vote
            && self.term.is_elected()
            && log.term_at(applied) == self.term
    }

    pub(crate) fn note_awaited(&mut self, number: u64) {
        self.awaited = number;
    }

    /// Tells the leader how far the store is, if that is news.
    pub(crate) fn confirm(&mut self, applied: u64, group: &Group, lag: &mut Lag, out: &mut Outbox) {
        let Stage::Joined {
            attempt,
            ref mut confirmed,
        } = self.stage
        else {
            return;
        };
        if let Some((_, at)) = self.goal.take_if(|(number, _)| applied >= *number) {
            lag.note_in_sync(at);
        }
        let may_wait = *confirmed >= Some(self.awaited);
        if confirmed.replace(applied) != Some(applied) {
            let status = self.leader_in(group).and_then(Peer::status);
            let echo = status.map_or(0, |it| it.stamp);
            out.send_or_defer(
                self.leader,
                Body::Confirm {
                    attempt,
                    applied,
                    echo,
                },
                may_wait,
            );
        }
    }

    pub(crate) fn forward(&self, operations: Vec<Operation>, out: &mut Outbox) {
        if let Stage::Joined { attempt, .. } = self.stage {
            for operations in in_messages(operations) {
                out.send(
                    self.leader,
                    Body::Forward {
                        attempt,
                        operations,
                    },
                );
            }
        }
    }
}
