//! The invariants, as far as clients, stores and readers show them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dynomite_protocol::order::{EntryId, LossCause};

use super::extension::Inert;
use super::store::{ERROR, LOST, ListStore, Lists};
use crate::{Cursor, Operation, ReadError, Replica};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Violation {
    NotLinearizable,
    ExecutedTwice,
    /// Two stores with the same last entry differ.
    StoresDiffer,
    /// Two replicas have committed different entries.
    CommitsDiffer,
    /// The faults are over, and the replicas do not return to equal stores and quorum reads.
    NoRecovery,
}

pub(super) fn require(holds: bool, otherwise: Violation) -> Result<(), Violation> {
    holds.then_some(()).ok_or(otherwise)
}

/// Whether the replica claims that its store has exactly the entries of its position.
pub(super) fn is_settled(replica: &Replica<ListStore, Inert>) -> bool {
    let keys = [[0].as_slice(), &[1]].map(Bytes::from_static);
    replica.store().is_settled() && !keys.iter().any(|key| replica.doubts(key))
}

fn agree(one: &[u8], other: &[u8]) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// Quorum requests use this key, and writes at `DC_ONE` use the other.
const QUORUM_KEY: u8 = 0;

#[derive(Clone, Default)]
pub(super) struct Judge {
    /// The longest answer at quorum.
    acknowledged: Bytes,
    /// For each open quorum request, the length that its answer must reach.
    open: BTreeMap<u64, usize>,
    last_id: u8,
    stores: BTreeMap<EntryId, Lists>,
    /// A reader that asks every replica.
    cursor: Option<Cursor>,
    read: Vec<u8>,
    /// The reader has yet to get the values with which the key goes on after a loss.
    awaits_values: bool,
    losses: BTreeSet<(u64, u64)>,
    /// A forced promotion may drop committed writes: see "Can I lose a write?" in `docs/reference/consistency.md`.
    may_fork: bool,
}

impl Judge {
    pub(super) fn allow_forks(&mut self) {
        self.may_fork = true;
    }

    /// No replica has a log any more, so a new history begins: see "Limits" in `docs/internals/consensus.md`.
    pub(super) fn end_history(&mut self) {
        self.allow_forks();
        self.stores.clear();
    }

    /// A recorded rejection costs the rejected command's key: see "A store rejects a write" in
    /// `docs/reference/recovery.md`. Later answers must agree with each other again.
    fn note_losses(&mut self, replica: &Replica<ListStore, Inert>) {
        for loss in replica.losses() {
            if loss.cause == LossCause::Rejected && self.losses.insert((loss.id, loss.at)) {
                self.acknowledged.clear();
                self.open.values_mut().for_each(|least| *least = 0);
                self.awaits_values = true;
            }
        }
    }

    /// A new judge for the same coordinators, which have written nothing so far.
    pub(super) fn next(&self) -> Self {
        Self {
            last_id: self.last_id,
            ..Self::default()
        }
    }

    pub(super) fn open_requests(&self) -> usize {
        self.open.len()
    }

    pub(super) fn operation(&mut self, origin: u64, write: bool, quorum: bool) -> Operation {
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
            origin,
            id,
            quorum,
            write,
            payload,
            local: false,
            repeatable: !write,
            in_rack: quorum && !write,
        }
    }

    pub(super) fn has_succeeded(&self, id: u64) -> bool {
        !self.open.contains_key(&id)
    }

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
        if let Some(position) = replica.position().filter(|_| is_settled(replica)) {
            if let Some(known) = self.stores.get(&position.entry()) {
                require(known == lists, Violation::StoresDiffer)?;
            } else {
                let list = &lists[usize::from(QUORUM_KEY)];
                require(
                    (1..list.len()).all(|at| !list[..at].contains(&list[at])),
                    Violation::ExecutedTwice,
                )?;
                self.stores.insert(position.entry(), lists.clone());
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
        let cursor = *self.cursor.get_or_insert(position.into());
        match reader.after(cursor) {
            Ok(entries) => {
                for (cursor, effects) in entries {
                    // The heir drops the entries that its former home has written after the seal.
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
                // A store that awaits a repair is behind its log, which may already end with the seal.
                let unapplied = reader.after(position.into()).into_iter().flatten();
                let last = unapplied
                    .last()
                    .map_or(position.elected, |(it, _)| it.entry);
                let is_after_seal = last.term.heir().is_some() && cursor.entry.term > last.term;
                require(is_after_seal, Violation::CommitsDiffer)?;
            }
            Err(_) => {}
        }
        // After a copy, no replica may have the reader's next entry.
        require(
            self.awaits_values || agree(&self.read, &self.acknowledged),
            Violation::CommitsDiffer,
        )
    }
}
