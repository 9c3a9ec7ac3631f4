//! What a coordinator is told about an operation, and what that promises.

use std::time::Duration;

use bytes::Bytes;

use super::{Operation, Reply};
use crate::Failure;
use crate::limits::{ALONE, TICK};
use crate::remote::Observations;
use crate::state::{Life, Role};
use crate::view::View;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict<'a> {
    /// Every later leader has the operation, and reads from this replica's store see it. No other
    /// verdict gives the store's answer to an operation that needs a quorum.
    Final(&'a Bytes),
    /// Reads from this replica's store see the operation, but an election may drop its entry, which
    /// has this number. This replica then asks the new leader to repeat the write.
    Tentative(u64, &'a Bytes),
    /// Promises nothing: the operation takes effect once or never.
    Failed(Failure),
    /// The same, because the home of this name is out of reach.
    NoHome(Option<&'a str>),
    /// No answer yet, but later operations of the coordinator may have one.
    Waits,
    /// No answer yet, and later operations wait behind this one.
    Blocks,
}

/// What can still become of an operation at this replica.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Prospect {
    /// Entries commit, or will after the present election.
    Commit,
    /// The majority has been missing for longer than an election takes.
    NoMajority,
    /// The same at a reader, where writes at `DC_ONE` fail too.
    NoHome(Option<String>),
    /// The order is over: no further entry is written or committed.
    Ended,
    /// The replica has no log.
    Unordered,
}

/// The facts about a replica from which all verdicts follow.
#[derive(Debug)]
pub(crate) struct Situation {
    applied: u64,
    committed: u64,
    prospect: Prospect,
    /// False while an uncommitted entry is likely to be dropped: between two leaders, and at a leader
    /// that may just have been deposed.
    answers_tentatively: bool,
    /// Errors overtake the requests that go on waiting, or that go to another replica.
    may_overtake: bool,
    is_available: bool,
    /// How long operations wait for an order to begin.
    patience: Duration,
}

impl Situation {
    pub(crate) fn of(view: &View, seen: &Observations) -> Self {
        let (no_majority, has_ended) = (view.refuses_quorum(), view.life.has_ended());
        let (prospect, committed) = match view.life {
            Life::Ordered(log) if no_majority && view.role.reader().is_some() => {
                (Prospect::NoHome(seen.name_of_home(view)), log.committed())
            }
            Life::Ordered(log) if no_majority => (Prospect::NoMajority, log.committed()),
            Life::Ordered(log) => (Prospect::Commit, log.committed()),
            Life::Ended(log, _) => (Prospect::Ended, log.committed()),
            Life::Off | Life::Lost { .. } => (Prospect::Unordered, 0),
        };
        // The order is about to begin if all engines want it, even if it has just ended.
        let stays_off = view.config.wish.is_none() || has_ended && view.config.is_opposed;
        Self {
            applied: view.applied,
            committed,
            prospect,
            answers_tentatively: match view.role {
                Role::Leader(leader) => leader.may_act_alone(view.now, view.group),
                Role::Follower(follower) => follower.has_joined(),
                Role::Reader(_) => false,
                Role::Waiting => has_ended,
            },
            may_overtake: no_majority || !view.is_available() || view.health.is_stuck,
            is_available: view.is_available(),
            patience: if stays_off {
                Duration::ZERO
            } else {
                TICK * ALONE
            },
        }
    }

    /// The last entry whose answers are final.
    pub(super) fn last_answered(&self) -> u64 {
        self.applied.min(self.committed)
    }

    fn is_ordered(&self) -> bool {
        !matches!(self.prospect, Prospect::Ended | Prospect::Unordered)
    }

    /// `outcome` is the number of the operation's entry with its answer, if they have arrived.
    /// `last_id` is the last id of its coordinator that the log knows to be executed.
    pub(super) fn verdict<'a>(
        &'a self,
        operation: &Operation,
        outcome: Option<&'a (u64, Bytes)>,
        last_id: u64,
    ) -> Verdict<'a> {
        // No answer leaves before the own store has the entry, so a client reads its own writes here.
        let applied = outcome.filter(|(number, _)| *number <= self.applied);
        if let Some((number, reply)) = applied {
            if *number <= self.committed {
                return Verdict::Final(reply);
            }
            if !operation.quorum && self.answers_tentatively {
                return Verdict::Tentative(*number, reply);
            }
        }
        // No commit is in sight, and an error now is more useful than a timeout later.
        let is_hopeless = match &self.prospect {
            Prospect::NoHome(name) => return Verdict::NoHome(name.as_deref()),
            Prospect::NoMajority => operation.quorum,
            Prospect::Ended => outcome.is_some(),
            Prospect::Commit | Prospect::Unordered => false,
        };
        if is_hopeless {
            return Verdict::Failed(Failure::NoQuorum);
        }
        // The log has passed this id and has no answer for it: the entry was trimmed or came in a
        // copy, or the id was skipped. A leader will not execute it now, unless it is a plain read.
        let runs_again = operation.repeatable && self.is_ordered();
        if outcome.is_none() && operation.id <= last_id && !runs_again {
            return Verdict::Failed(Failure::UnknownOutcome);
        }
        // An operation that lacks only its commit must not hold up later operations at `DC_ONE`.
        if applied.is_some() || self.may_overtake {
            Verdict::Waits
        } else {
            Verdict::Blocks
        }
    }

    /// The reply that hands all unanswered operations back, of which the oldest has `waited` so long.
    pub(super) fn dismissal(&self, waited: Duration, last_id: u64) -> Option<Reply> {
        if !self.is_available {
            return Some(Reply::Refused);
        }
        (!self.is_ordered() && waited >= self.patience).then_some(Reply::Returned(last_id))
    }
}

#[cfg(test)]
mod tests {
    use super::Prospect::{Commit, Ended, NoMajority};
    use super::Verdict::{Blocks, Failed, Final, Tentative, Waits};
    use super::*;

    #[test]
    fn only_a_committed_and_applied_entry_answers_at_quorum() {
        let reply = Bytes::from("OK");
        let (no_quorum, unknown) = (
            || Failed(Failure::NoQuorum),
            || Failed(Failure::UnknownOutcome),
        );
        // Prospect, the operation's entry, applied, committed, last id; at quorum, and at `DC_ONE`.
        let cases = [
            (Commit, Some(5), 5, 5, 1, [Final(&reply), Final(&reply)]),
            (Commit, Some(5), 5, 4, 1, [Waits, Tentative(5, &reply)]),
            (Commit, Some(5), 4, 5, 1, [Blocks, Blocks]),
            (Commit, None, 5, 5, 0, [Blocks, Blocks]),
            (Commit, None, 5, 5, 1, [unknown(), unknown()]),
            (NoMajority, Some(5), 5, 5, 1, [Final(&reply), Final(&reply)]),
            (NoMajority, None, 5, 5, 0, [no_quorum(), Waits]),
            (Ended, Some(5), 5, 4, 1, [no_quorum(), Tentative(5, &reply)]),
        ];
        for (prospect, entry, applied, committed, last_id, expected) in cases {
            let situation = Situation {
                applied,
                committed,
                prospect: prospect.clone(),
                answers_tentatively: true,
                may_overtake: prospect == NoMajority,
                is_available: true,
                patience: Duration::ZERO,
            };
            let outcome = entry.map(|number| (number, reply.clone()));
            let verdicts = [true, false].map(|quorum| {
                let operation = Operation {
                    local: false,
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
