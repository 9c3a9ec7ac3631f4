//! The test oracle. It checks the invariants of the consensus, as far as clients, stores and
//! readers of the log can observe them.
//!
//! Wherever the oracle tolerates an exception, a comment cites the page that allows it, in
//! `docs/reference/` or `docs/internals/consensus.md`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dynomite_protocol::dnode::ExecutionHints;
use dynomite_protocol::order::{EntryId, LossCause, Term};

use super::extension::Inert;
use super::store::{ERROR, LOST, ListStore, Lists};
use crate::{Cursor, Now, Operation, ReadError, Replica};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Violation {
    NotLinearizable,
    ExecutedTwice,
    /// Two stores have executed the log up to the same entry, but hold different data.
    StoresDiffer,
    /// Two replicas have committed different entries.
    CommitsDiffer,
    /// The replicas have begun a new, unrelated log without recording that writes may be lost.
    NoRecord,
    /// All faults have ended, but the stores stay different or quorum reads keep failing.
    NoRecovery,
}

pub(super) fn require(holds: bool, otherwise: Violation) -> Result<(), Violation> {
    holds.then_some(()).ok_or(otherwise)
}

/// Whether the replica claims that its store holds exactly the result of its log. That is not so
/// after the store has rejected a replicated command: the replica then "leaves reads of those keys
/// to other racks" (`recovery.md`).
pub(super) fn is_settled(replica: &Replica<ListStore, Inert>) -> bool {
    let keys = [[0].as_slice(), &[1]].map(Bytes::from_static);
    replica.store().is_settled() && !keys.iter().any(|key| replica.doubts(key))
}

fn agree(one: &[u8], other: &[u8]) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// Quorum requests use this key, and writes at `DC_ONE` use the other.
const QUORUM_KEY: u8 = 0;

fn quorum_list(replica: &Replica<ListStore, Inert>) -> &[u8] {
    &replica.store().lists[usize::from(QUORUM_KEY)]
}

#[derive(Clone, Default)]
pub(super) struct Judge {
    /// The longest list that a quorum request has returned. Every write in it counts as
    /// acknowledged.
    acknowledged: Bytes,
    /// For each unanswered quorum request, the minimum length of the list that it must return.
    open: BTreeMap<u64, usize>,
    last_id: u8,
    /// The data that a store held after each log entry, for comparison with other stores. The key
    /// is the id of the store's initial data (its `base`), and the entry.
    stores: BTreeMap<(u64, EntryId), Lists>,
    /// The id of the initial data in the last elected leader's store.
    base: Option<u64>,
    /// The position of a simulated reader of the committed log, which asks every replica for
    /// entries.
    cursor: Option<Cursor>,
    read: Vec<u8>,
    /// A loss was recorded, and the log reader has not yet got the key's new complete value.
    awaits_values: bool,
    losses: BTreeSet<(u64, u64)>,
    /// So many replicas have restarted that the others may not have every committed write.
    has_forgotten: bool,
    /// For each recorded loss, the id of the data (`base`) with which the replicas continued. The
    /// next field is the term of the last such loss.
    recorded_bases: BTreeSet<u64>,
    recovered_in: Term,
    /// A datacenter was promoted by force, so lost writes are allowed: it loses "the writes that
    /// had not reached it" (`consistency.md`).
    may_fork: bool,
}

impl Judge {
    pub(super) fn allow_forks(&mut self) {
        self.may_fork = true;
    }

    pub(super) fn note_admitted(&mut self, admitted: usize, size: usize) {
        self.has_forgotten = admitted < size.div_ceil(2);
    }

    fn note_losses(&mut self, replica: &Replica<ListStore, Inert>) {
        for loss in replica.losses() {
            match loss.cause {
                _ if !self.losses.insert((loss.id, loss.at)) => {}
                // Allow this loss, because "the token goes on without the rejected command, and
                // records that" (`recovery.md`).
                LossCause::Rejected => {
                    self.go_on_with(&[]);
                    self.awaits_values = true;
                }
                // If too many replicas have restarted, "writes that only the restarted replicas had
                // are lost" (`consensus.md`). So from here on, expect only the writes in the
                // surviving store.
                LossCause::GivenUp if self.has_forgotten => self.note_recovery(replica),
                _ => {}
            }
        }
    }

    /// Stops expecting the acknowledged writes that are not in this list. Later answers must agree
    /// with each other again.
    fn go_on_with(&mut self, list: &[u8]) {
        let pairs = self.acknowledged.iter().zip(list);
        let kept = pairs.take_while(|(one, other)| one == other).count();
        self.acknowledged.truncate(kept);
        for least in self.open.values_mut() {
            *least = kept.min(*least);
        }
    }

    /// Accepts a recorded loss: from now on, the oracle expects the token to continue with this
    /// replica's data.
    pub(super) fn note_recovery(&mut self, replica: &Replica<ListStore, Inert>) {
        self.recorded_bases
            .extend(replica.position().map(|it| it.base));
        self.recovered_in = replica.view().election.promised();
        self.begin_again(replica);
    }

    fn begin_again(&mut self, replica: &Replica<ListStore, Inert>) {
        self.go_on_with(quorum_list(replica));
        (self.cursor, self.read) = (None, Vec::new());
    }

    /// Checks that a leader starts from different initial data (`base`) than the previous leader
    /// only after a recorded loss. Followers may differ until they have copied the leader: "Stores
    /// may differ when the order begins" (`consensus.md`).
    fn check_leader(
        &mut self,
        replica: &Replica<ListStore, Inert>,
        base: u64,
    ) -> Result<(), Violation> {
        if self.base.replace(base).is_some_and(|it| it != base) && !self.may_fork {
            require(self.recorded_bases.contains(&base), Violation::NoRecord)?;
            self.begin_again(replica);
        }
        Ok(())
    }

    /// A new oracle that expects no writes yet. It continues the request ids, so that the same
    /// clients can use it.
    pub(super) fn next(&self) -> Self {
        Self {
            last_id: self.last_id,
            ..Self::default()
        }
    }

    pub(super) fn open_requests(&self) -> usize {
        self.open.len()
    }

    pub(super) fn operation(
        &mut self,
        now: Now,
        origin: u64,
        write: bool,
        quorum: bool,
    ) -> Operation {
        self.last_id += 1;
        let (id, key) = (self.last_id.into(), QUORUM_KEY + u8::from(!quorum));
        if quorum {
            self.open
                .insert(id, self.acknowledged.len() + usize::from(write));
        }
        let payload = [key]
            .into_iter()
            .chain(write.then_some(self.last_id))
            .collect();
        Operation {
            hints: ExecutionHints::NONE,
            origin,
            id,
            quorum,
            write,
            payload,
            local: false,
            repeatable: !write,
            allows_follower_read: quorum && !write,
            retries: 0,
            issued_at: now.since_start,
        }
    }

    pub(super) fn has_succeeded(&self, id: u64) -> bool {
        !self.open.contains_key(&id)
    }

    /// Checks an answer against the acknowledged writes. A request that gets an error "may have
    /// taken effect" (`recovery.md`), so it still counts as unanswered.
    pub(super) fn check_answer(&mut self, id: u64, answer: Bytes) -> Result<(), Violation> {
        if answer != ERROR
            && let Some(least) = self.open.remove(&id)
            && !self.may_fork
        {
            let fits = agree(&answer, &self.acknowledged);
            require(fits && answer.len() >= least, Violation::NotLinearizable)?;
            if answer.len() > self.acknowledged.len() {
                self.acknowledged = answer;
            }
        }
        Ok(())
    }

    pub(super) fn check_replica(
        &mut self,
        replica: &Replica<ListStore, Inert>,
    ) -> Result<(), Violation> {
        self.note_losses(replica);
        let lists = &replica.store().lists;
        if let Some(position) = replica
            .position()
            .filter(|_| replica.elected_term().is_some())
        {
            self.check_leader(replica, position.base)?;
        }
        if let Some(position) = replica.position().filter(|_| is_settled(replica)) {
            let state = (position.base, position.entry());
            if let Some(known) = self.stores.get(&state) {
                require(known == lists, Violation::StoresDiffer)?;
            } else {
                let list = quorum_list(replica);
                require(
                    (1..list.len()).all(|at| !list[..at].contains(&list[at])),
                    Violation::ExecutedTwice,
                )?;
                self.stores.insert(state, lists.clone());
            }
        }
        self.read_from(replica)
    }

    fn read_from(&mut self, replica: &Replica<ListStore, Inert>) -> Result<(), Violation> {
        let Some((reader, position)) = replica
            .reader()
            .zip(replica.position())
            .filter(|_| !self.may_fork)
        else {
            return Ok(());
        };
        // Skip a replica whose log predates the last recorded loss. Its files and its replication
        // backlog may still have the lost writes, until a leader replaces them.
        if position.elected.term < self.recovered_in || self.base != Some(position.base) {
            return Ok(());
        }
        // Start the simulated log reader from a copy of a store that has exactly the committed
        // entries.
        let may_begin = position.last == position.committed && is_settled(replica);
        if self.cursor.is_none() && may_begin {
            (self.cursor, self.read) = (Some(position.into()), quorum_list(replica).to_vec());
        }
        let Some(cursor) = self.cursor else {
            return Ok(());
        };
        match reader.after(cursor) {
            Ok(entries) => {
                for (cursor, effects) in entries {
                    // The former home may write entries after the *seal*, which ends its log in a
                    // switchover. Require them to be empty, because the next home drops them.
                    if cursor.entry.term.heir().is_some() {
                        require(effects.is_empty(), Violation::CommitsDiffer)?;
                        continue;
                    }
                    self.cursor = Some(cursor);
                    for pair in effects.chunks(2).filter(|it| it[0] % LOST == QUORUM_KEY) {
                        match pair[1] {
                            0 => (self.read, self.awaits_values) = (Vec::new(), false),
                            item => self.read.push(item),
                        }
                    }
                }
            }
            Err(ReadError::Diverged) => {
                // Look for the seal (the home's final entry) in the log, not in the store. A store
                // that waits for a repair of its keys is behind its log.
                let unapplied = reader.after(position.into()).into_iter().flatten();
                let last = unapplied
                    .last()
                    .map_or(position.elected, |(it, _)| it.entry);
                let is_after_seal = last.term.heir().is_some() && cursor.entry.term > last.term;
                require(is_after_seal, Violation::CommitsDiffer)?;
            }
            // Ignore other errors, because a real reader would ask another replica.
            Err(_) => {}
        }
        // Require only that the reader agrees with the acknowledged writes, not that it has them
        // all. After a full copy, its next entry may be on no replica.
        require(
            self.awaits_values || agree(&self.read, &self.acknowledged),
            Violation::CommitsDiffer,
        )
    }
}
