//! Models the ways in which a replica restarts, and which entries it must then recover before it
//! counts towards a majority again.

use super::state::{Admission, Bounds, Memory, Replica, Role, Rule, State, Store, StoredPosition};

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Restart {
    /// A restart without a volume, or with a corrupt volume.
    Empty,
    CleanShutdown,
    /// An orderly stop. The saved Raft state records where the log ended, and the store's files
    /// have this many entries.
    Stop(u8),
    /// Like `Stop`, but the saved Raft state does not record where the log ended.
    Crash(u8),
    /// Only the store dies, and its files have this many entries.
    Store(u8),
    /// The store rejects an entry that the replica has already confirmed, and no leader repairs the
    /// affected keys.
    Rejection,
    /// The replica restarts with a stale volume, from the model's initial state.
    OldVolume,
    /// The power fails while the replica copies the replica with this index, in a durable ring.
    HalfCopied(usize),
}

impl<const N: usize> State<N> {
    /// Calls `offer` with each way in which a replica can restart.
    pub(super) fn restarts(&self, bounds: &Bounds, own: &Replica, mut offer: impl FnMut(Restart)) {
        if self.restarts == bounds.restarts {
            return;
        }
        if bounds.is_durable() {
            offer(Restart::Empty);
            offer(Restart::OldVolume);
            return (0..N).map(Restart::HalfCopied).for_each(offer);
        }
        let has_volume = bounds.memory == Memory::Volume;
        if has_volume {
            offer(Restart::Stop(own.log.length()));
        }
        // Allow no restart after which a majority would have lost state, because the protocol
        // guarantees nothing then.
        if self.count(|it| !it.is_admitted()) + usize::from(own.is_admitted()) >= Self::MAJORITY {
            return;
        }
        offer(Restart::Empty);
        if bounds.memory == Memory::Receipts {
            let applied = own.applied_log().length();
            // If only the engine dies, the store keeps all entries that it has executed.
            offer(Restart::Crash(applied));
            (0..=applied).map(Restart::Store).for_each(&mut offer);
            if own.applied.is_some() {
                offer(Restart::Rejection);
            }
        }
        if has_volume {
            offer(Restart::OldVolume);
            for length in 0..=own.log.length() {
                offer(Restart::Stop(length));
                offer(Restart::Crash(length));
            }
        }
        let has_leader =
            self.terms[usize::from(own.promised)].leaders > 0 && own.role == Role::Follower;
        if bounds.memory == Memory::CleanShutdown && own.is_admitted() && has_leader {
            offer(Restart::CleanShutdown);
        }
    }

    pub(super) fn restarted(&self, bounds: &Bounds, own: &Replica, restart: Restart) -> Replica {
        let mut new = Replica {
            admission: Admission::Awaited,
            votes: own.votes,
            confirmed: own.confirmed,
            clean_shutdown: own
                .clean_shutdown
                .filter(|(_, is_heard)| !is_heard || !bounds.has(Rule::OneHeir)),
            ..Replica::default()
        };
        match restart {
            Restart::Empty => {}
            Restart::Store(length) => return own.without_store(bounds, length),
            Restart::Rejection if bounds.has(Rule::ConfirmedEntries) => {
                return own.without_store(bounds, 0);
            }
            Restart::Rejection => return own.without_receipts(),
            Restart::HalfCopied(donor) => {
                return self.half_copied(bounds, own, &self.replicas[donor]);
            }
            Restart::CleanShutdown => new.clean_shutdown = Some((own.promised, false)),
            Restart::OldVolume => {
                (new.promised, new.log) = (1, own.log.prefix(1));
                if own.applied_position == StoredPosition::Term && !bounds.has(Rule::ExposedRank) {
                    new.claim_term(bounds);
                }
                if !bounds.has(Rule::Serial) {
                    new.admission = Admission::Owes((1, 1));
                }
            }
            Restart::Stop(length) | Restart::Crash(length) => {
                new.log = own.log.prefix(length);
                new.store = if bounds.has(Rule::AppliedPosition) {
                    bounds.apply(Store::default(), &new.log)
                } else {
                    own.store
                };
                new.promised = if bounds.has(Rule::SavedVote) {
                    own.promised
                } else {
                    own.position(bounds).0
                };
                // The lowest log position of any leader that the restarted replica can catch up
                // with.
                let caught_up = (
                    new.promised,
                    self.terms[usize::from(new.promised)].log.length(),
                );
                new.admission = match (own.admission, restart) {
                    (Admission::Awaited | Admission::Proposed(..), _) => Admission::Awaited,
                    (_, Restart::Crash(_)) => Admission::Owes(caught_up),
                    (Admission::Granted, _) => Admission::Owes(own.position(bounds)),
                    (owes, _) => owes,
                };
            }
        }
        new
    }
}

impl Replica {
    pub(super) fn has_paid(&self, bounds: &Bounds) -> bool {
        matches!(self.admission, Admission::Owes(debt) if self.position(bounds) >= debt || !bounds.has(Rule::Debt))
    }

    /// Lets a restarted replica count towards a majority again, because it has recovered its
    /// entries. Its heartbeats repeat its last vote, so that vote counts from now on.
    pub(super) fn pay(&mut self) {
        self.admission = Admission::Granted;
        if let Some(counts) = &mut self.votes[usize::from(self.promised)] {
            *counts = true;
        }
    }

    pub(super) fn raise_debt(&mut self, bounds: &Bounds, term: u8) {
        if self.has_paid(bounds) && bounds.has(Rule::PaidVote) {
            return;
        }
        if matches!(self.admission, Admission::Owes(_)) && bounds.has(Rule::VoteRaisesDebt) {
            self.admission = Admission::Owes((term, 0));
        }
    }
}
