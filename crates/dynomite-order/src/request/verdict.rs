//! Decides when an operation is answered, and what that answer guarantees.
//!
//! The replica that got the operation answers it, whether it leads or not:
//!
//! | operation | gets its store's answer when |
//! |---|---|
//! | at quorum, or outside the home | this replica has confirmed the entry, and knows that the entry is committed |
//! | at `DC_ONE` | the same; or before the commit, at a follower that has joined its leader, at a leader that [may execute](crate::leader::Leader::may_execute), or after leader-based replication has ended |
//!
//! A replica confirms an entry when its store has executed it, or [on
//! receipt](crate::rules::receipts) if the entry cannot fail. An entry is committed when a majority
//! of the voters have confirmed both that entry and the first entry of the leader's elected term.
//! Restarted voters count only once they are admitted. Stores sync before they confirm only in a
//! durable ring.
//!
//! The [leader](crate::leader::Leader::commit) counts confirmations, and sends its followers the
//! commit index. With two or three voters, a
//! [follower](crate::follower::Follower::completes_majority) commits by itself.
//!
//! For example, A leads B and C, and a quorum `SET` arrives at B. A executes it as entry 42. B answers as soon as
//! it has confirmed 42, because A and B are a majority. With five voters, B waits for A's commit.
//!
//! A read waits for the entry of its batch in the same way, in place of Raft's read index. A follower
//! [may answer it](super::rack_reads) from its own store.
//!
//! Local writes, which a datacenter answers without the home, never come here. They wait for no
//! commit, and `local/queues.rs` answers them.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

use crate::interface::{Operation, Reply};
use crate::limits::{STALL_TIMEOUT_TICKS, TICK};
use crate::report::Observations;
use crate::rules::reading;
use crate::state::{Life, Role};
use crate::store::{AbsentHome, Failure};
use crate::view::View;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict<'a> {
    /// The operation is committed, so every later leader has it, and reads from this replica's
    /// store see it. No other verdict gives the store's answer to an operation that needs a quorum.
    ///
    /// The guarantee has two exceptions, in which a ring accepts the loss of data: an election
    /// after [too many voters have lost their state](crate::rules::admission::are_enough), and a
    /// forced change of home.
    Final(&'a Bytes),
    /// The operation is answered before its entry, which has this index, is committed. Reads from
    /// this replica's store see the operation, but an election may drop the entry. This replica
    /// then asks the new leader to merge the write. If both have written the key, the leader's
    /// value wins.
    Tentative(LogIndex, &'a Bytes),
    /// An error that guarantees only that the operation takes effect at most once.
    Failed(Failure),
    /// Like `Failed`, for the case that the home is unavailable.
    NoHome(&'a AbsentHome),
    /// No answer yet, but later operations from the same engine may be answered.
    Waits,
    /// No answer yet, and later operations wait behind this one.
    Blocks,
}

/// Says whether an operation at this replica can still commit.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Prospect {
    /// Entries commit, or will after the present election.
    Commit,
    /// The majority has been missing for longer than an election takes.
    NoMajority,
    /// Like `NoMajority`, but outside the home, where writes at `DC_ONE` fail too.
    NoHome(AbsentHome),
    /// Leader-based replication was switched off, so no further entry is written or committed.
    Ended,
    /// The replica has no log.
    Unordered,
}

/// The facts about a replica that decide whether and how its pending operations are answered.
#[derive(Debug)]
pub(crate) struct Situation {
    confirmed: LogIndex,
    committed: LogIndex,
    prospect: Prospect,
    /// Whether `DC_ONE` operations are answered before their commit. False while an uncommitted
    /// entry is likely to be dropped: between two leaders, and at a leader that may just have been
    /// deposed.
    answers_tentatively: bool,
    /// Whether errors may be sent ahead of earlier requests. Those requests may still be waiting,
    /// or may be returned to their engine or sent to another replica.
    may_overtake: bool,
    is_available: bool,
    /// How long operations wait for leader-based replication to start, before they are returned to
    /// their engine.
    order_start_timeout: Duration,
}

impl Situation {
    pub(crate) fn of(view: &View, seen: &Observations) -> Self {
        let (no_majority, has_ended) = (view.refuses_quorum(), view.life.has_ended());
        let (prospect, committed) = match view.life {
            Life::Ordered(log) if no_majority && view.role.reader().is_some() => {
                let home = AbsentHome {
                    name: seen.name_of_home(view),
                    is_unlinked: view.config.desired.is_some_and(|it| it.is_unlinked),
                    is_reachable: reading::hears_home(view),
                };
                (Prospect::NoHome(home), log.committed())
            }
            Life::Ordered(log) if no_majority => (Prospect::NoMajority, log.committed()),
            Life::Ordered(log) => (Prospect::Commit, log.committed()),
            Life::Ended(log, _) => (Prospect::Ended, log.committed()),
            Life::Off | Life::Lost { .. } => (Prospect::Unordered, LogIndex::ZERO),
        };
        // Let operations wait if all engines want leader-based replication, because it is then
        // about to start, even if it has just ended.
        let stays_off = view.config.desired.is_none() || has_ended && view.config.is_opposed;
        Self {
            confirmed: view.confirmed,
            committed,
            prospect,
            answers_tentatively: match view.role {
                Role::Leader(leader) => leader.may_execute(view.now, view.group),
                Role::Follower(follower) => follower.has_joined(),
                Role::Reader(_) => false,
                Role::Waiting => has_ended,
            },
            may_overtake: no_majority
                || view.life.log().is_none()
                || !view.is_available()
                || view.health.is_stuck,
            is_available: view.is_available(),
            order_start_timeout: if stays_off {
                Duration::ZERO
            } else {
                TICK * STALL_TIMEOUT_TICKS
            },
        }
    }

    /// Returns the last entry whose answers are final, because it is both committed and confirmed
    /// here.
    pub(super) fn last_answered(&self) -> LogIndex {
        self.confirmed.min(self.committed)
    }

    fn is_ordered(&self) -> bool {
        !matches!(self.prospect, Prospect::Ended | Prospect::Unordered)
    }

    /// Decides whether and how an operation is answered. `outcome` is the index of the operation's
    /// entry with its answer, if they have arrived. `last_id` is the last request id from the same
    /// engine that the log knows to be executed.
    pub(super) fn verdict<'a>(
        &'a self,
        operation: &Operation,
        outcome: Option<&'a (LogIndex, Bytes)>,
        last_id: u64,
    ) -> Verdict<'a> {
        // Answer once the entry is confirmed, even if the store has not executed it yet. A client
        // still reads its own writes here, because a direct read of the store waits for all
        // confirmed entries.
        let confirmed = outcome.filter(|(number, _)| *number <= self.confirmed);
        if let Some((number, reply)) = confirmed {
            if *number <= self.committed {
                return Verdict::Final(reply);
            }
            if !operation.quorum && self.answers_tentatively {
                return Verdict::Tentative(*number, reply);
            }
        }
        // Fail the operation if it cannot commit, because an error now is more useful than a
        // timeout later.
        let is_hopeless = match &self.prospect {
            Prospect::NoHome(home) => return Verdict::NoHome(home),
            Prospect::NoMajority => operation.quorum,
            Prospect::Ended => outcome.is_some(),
            Prospect::Commit | Prospect::Unordered => false,
        };
        if is_hopeless {
            return Verdict::Failed(Failure::NoQuorum);
        }
        // Report an unknown outcome if the log has a later id, but no answer for this id. The entry
        // was compacted or came in a full copy, or the id was skipped. A leader will not execute
        // the operation now, unless it is a read that may be repeated.
        let runs_again = operation.repeatable && self.is_ordered();
        if outcome.is_none() && operation.id <= last_id && !runs_again {
            return Verdict::Failed(Failure::UnknownOutcome);
        }
        // An operation that only waits for its commit must not block later operations at `DC_ONE`.
        if confirmed.is_some() || self.may_overtake || operation.hints.runs_aside {
            Verdict::Waits
        } else {
            Verdict::Blocks
        }
    }

    /// Returns the reply that gives all unanswered operations back to the engine that sent them, if
    /// this replica cannot serve them. The oldest operation has `waited` this long.
    pub(super) fn dismissal(&self, waited: Duration, last_id: u64) -> Option<Reply> {
        if !self.is_available {
            return Some(Reply::Refused);
        }
        (!self.is_ordered() && waited >= self.order_start_timeout)
            .then_some(Reply::Returned(last_id))
    }
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::dnode::ExecutionHints;

    use super::Prospect::{Commit, Ended, NoMajority};
    use super::Verdict::{Blocks, Failed, Final, Tentative, Waits};
    use super::*;

    #[test]
    fn only_a_committed_and_confirmed_entry_answers_at_quorum() {
        let reply = Bytes::from("OK");
        let (no_quorum, unknown) = (
            || Failed(Failure::NoQuorum),
            || Failed(Failure::UnknownOutcome),
        );
        // The columns are the `Prospect`, the index of the operation's entry, the confirmed index,
        // the commit index, the last executed request id, and the expected verdicts at quorum and
        // at `DC_ONE`.
        let cases = [
            (Commit, Some(5), 5, 5, 1, [Final(&reply), Final(&reply)]),
            (
                Commit,
                Some(5),
                5,
                4,
                1,
                [Waits, Tentative(LogIndex(5), &reply)],
            ),
            (Commit, Some(5), 4, 5, 1, [Blocks, Blocks]),
            (Commit, None, 5, 5, 0, [Blocks, Blocks]),
            (Commit, None, 5, 5, 1, [unknown(), unknown()]),
            (NoMajority, Some(5), 5, 5, 1, [Final(&reply), Final(&reply)]),
            (NoMajority, None, 5, 5, 0, [no_quorum(), Waits]),
            (
                Ended,
                Some(5),
                5,
                4,
                1,
                [no_quorum(), Tentative(LogIndex(5), &reply)],
            ),
        ];
        for (prospect, entry, confirmed, committed, last_id, expected) in cases {
            let situation = Situation {
                confirmed: LogIndex(confirmed),
                committed: LogIndex(committed),
                prospect: prospect.clone(),
                answers_tentatively: true,
                may_overtake: prospect == NoMajority,
                is_available: true,
                order_start_timeout: Duration::ZERO,
            };
            let outcome = entry.map(|number| (LogIndex(number), reply.clone()));
            let verdicts = [true, false].map(|quorum| {
                let operation = Operation {
                    hints: ExecutionHints::NONE,
                    local: false,
                    allows_follower_read: false,
                    retries: 0,
                    issued_at: Duration::ZERO,
                    origin: 1,
                    id: 1,
                    quorum,
                    write: true,
                    payload: Bytes::new(),
                    repeatable: false,
                };
                situation.verdict(&operation, outcome.as_ref(), last_id)
            });
            assert_eq!(verdicts, expected, "{situation:?}, entry {entry:?}");
        }
    }
}
