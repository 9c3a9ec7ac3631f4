//! The account: a record of which writes the store's files hold, saved while the node serves.
//!
//! ```text
//! serving        every second while writes come -> record on disk
//! leaving        once more, when engine and store have ended -> complete
//! without proof  the record's account goes into the report
//! ```
//!
//! When no replica of a token has a proof, the operator uses the accounts to find the freshest
//! data.

use std::time::Duration;

use dynomite_api::contract::{
    Account, EngineState, Grant, Permission, Persistence, Received, Unproven,
};
use dynomite_protocol::home::Tally;
use jiff::Timestamp;

use crate::drain::{Drain, DrainStep};
use crate::event::StoreSight;
use crate::lifecycle::Lifecycle;
use crate::record::ProofRecord;
use crate::state::State;
use crate::time::elapsed;

/// How often the account is saved: as often as a store syncs its log.
const PAUSE: Duration = Duration::from_secs(1);

/// The state that is needed between two saved accounts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Accounting {
    /// When the account was last compared with the observations of store and engine.
    looked_at: Timestamp,
    /// [`StoreSight::changes`] at that time. It shows writes when the engine does not number them.
    changes: u64,
    /// The accounts at the last two checks of a store that saves snapshots, the older first.
    looks: [Option<Account>; 2],
    /// The account of the snapshot that the store is saving now.
    saving: Option<Account>,
    /// [`StoreSight::saved_at`] at the last check.
    saved_at: Option<u64>,
    /// The last account of a draining node, kept until its store has ended.
    pub(crate) leaving: Option<Account>,
    /// Since when the data has been unproven; `None` while it is proven.
    pub(crate) unproven_since: Option<Timestamp>,
}

impl Lifecycle {
    /// The proof under which the store takes writes, or rests.
    fn accounted_proof(&self) -> Option<&ProofRecord> {
        match &self.state {
            State::Open { proof }
            | State::Held { proof, .. }
            | State::Draining(Drain {
                step: DrainStep::Quiet { proof, .. },
                ..
            }) => Some(proof),
            _ => None,
        }
    }

    /// The time of the proof, while the node has one and the store's files hold the proven data.
    fn accounted_since(&self) -> Option<Timestamp> {
        // Copied data is in the files only after the store has rewritten them.
        self.record.before.then_some(self.accounted_proof()?.since)
    }

    /// Whether the store has copied data, and has yet to write it to its append-only file.
    pub(crate) fn awaits_rewrite(&self) -> bool {
        !self.record.before && self.persistence() == Persistence::Aof
    }

    /// The account according to the last observations of store and engine.
    fn account(&self, since: Timestamp) -> Option<Account> {
        let engine = self.engine.last()?;
        let known = self.record.account.as_ref().map_or(0, |old| old.keys);
        let mut received = engine.facts.received.clone();
        if let Some(position) = received.as_mut().and_then(|it| it.position.as_mut()) {
            // No recovery needs it, so it stays out of the record's format.
            position.tally = Tally::default();
        }
        Some(Account {
            since: Some(since),
            at: self.engine.seen_at(),
            complete: false,
            written: None,
            keys: self.store.last().map_or(known, |store| store.facts.keys),
            received,
        })
    }

    /// Saves the account while writes arrive, at most once a second.
    pub(crate) fn note_account(&mut self, now: Timestamp) {
        let Some(since) = self.accounted_since() else {
            return;
        };
        // With RDB persistence, the file holds only the data from the start of the last snapshot.
        if elapsed(now, self.accounting.looked_at) < PAUSE || self.persistence() != Persistence::Aof
        {
            return;
        }
        self.accounting.looked_at = now;
        let Some(account) = self.account(since) else {
            return;
        };
        let changes = self.store.last().map_or(0, |store| store.changes);
        let old = self.record.account.as_ref();
        let is_known =
            changes == self.accounting.changes && old.is_some_and(|old| same(old, &account));
        self.accounting.changes = changes;
        if !is_known {
            self.record.account = Some(account);
            self.save();
        }
    }

    /// Updates the account when a store with RDB persistence finishes a snapshot.
    pub(crate) fn note_snapshots(&mut self) {
        let (Some(since), Some(store)) = (self.accounted_since(), self.store.last()) else {
            return;
        };
        if self.persistence() != Persistence::Rdb {
            return;
        }
        let StoreSight {
            saving, saved_at, ..
        } = *store;
        let account = self.account(since);
        let accounting = &mut self.accounting;
        let ended = accounting.saved_at.is_some() && accounting.saved_at != saved_at;
        accounting.saved_at = saved_at;
        // The older account has only writes that the engine passed on before the store forked.
        let [before, last] = std::mem::take(&mut accounting.looks);
        let saved = accounting.saving.take().or_else(|| before.clone());
        if saving {
            accounting.saving.clone_from(&saved);
            accounting.looks = [before, last];
        } else {
            accounting.looks = [last, account];
        }
        if let Some(saved) = saved.filter(|_| ended) {
            self.record.account = Some(saved);
            self.save();
        }
    }

    /// Starts the account for a new proof. The account of the earlier data no longer counts.
    pub(crate) fn begin_account(&mut self, since: Timestamp) {
        self.accounting = Accounting {
            unproven_since: self.accounting.unproven_since,
            ..Accounting::default()
        };
        if self.record.before {
            self.record.account = self.account(since);
        } else if self.record.outlived {
            self.record.account = None;
        }
    }

    /// Adds the latest writes to the account, because the data loses its proof.
    pub(crate) fn end_account(&mut self) {
        let Some(since) = self.accounted_since() else {
            return;
        };
        if self.persistence() == Persistence::Aof {
            self.record.account = self.account(since).or(self.record.account.take());
            // The store may keep running and log expired keys. So a later file time does not mean a
            // client's write.
            if let Some(account) = &mut self.record.account {
                account.written = Some(account.at);
            }
        }
    }

    /// Takes the last account of a draining node, once its engine accepts no more writes.
    pub(crate) fn note_last_write(&mut self, since: Timestamp) {
        let standby =
            self.engine.last().map(|sight| sight.facts.state) == Some(EngineState::Standby);
        let kept = self.record.before && self.persistence() != Persistence::None;
        self.accounting.leaving = self.account(since).filter(|_| kept).map(|account| Account {
            complete: standby,
            ..account
        });
    }

    /// Takes in the modification time of the files, just before a store starts. After a crash, the
    /// files hold more than the account says: all writes until that time.
    pub(crate) fn files_found(&mut self, written: Timestamp) {
        if self.proof().is_some() || !self.record.before {
            return;
        }
        let until = self.record.served_until;
        let account = self.record.account.take().or_else(|| {
            // An older sidecar served this data and saved no account.
            Some(Account {
                since: None,
                at: until?.min(written),
                complete: false,
                written: None,
                keys: 0,
                received: None,
            })
        });
        let is_new = |account: &Account| !account.complete && account.written.is_none();
        let was_new = account.as_ref().is_some_and(is_new);
        self.record.account = account.map(|account| Account {
            written: account.written.or(was_new.then_some(written)),
            ..account
        });
        if was_new {
            self.save();
        }
    }

    /// Tracks since when the node has had no proof.
    pub(crate) fn note_unproven(&mut self, now: Timestamp) {
        if self.proof().is_some() {
            self.accounting.unproven_since = None;
        } else {
            self.accounting.unproven_since.get_or_insert(now);
        }
    }

    /// The part of the report that describes unproven data.
    pub(crate) fn unproven(&self, now: Timestamp) -> Option<Unproven> {
        if self.proof().is_some() {
            return None;
        }
        let grant = self.desired.as_ref().and_then(|d| d.grant.as_ref());
        let accepts = |grant: &&Grant| {
            matches!(grant, Grant::AcceptLocal { .. }) && grant.pod_uid() == self.pod_uid
        };
        let permission = grant.filter(accepts).map(|grant| {
            if self.record.used.contains(grant) {
                Permission::Used
            } else {
                Permission::Open
            }
        });
        Some(Unproven {
            since: self.accounting.unproven_since.unwrap_or(now),
            permission,
            account: self.record.account.clone(),
        })
    }

    pub(crate) fn persistence(&self) -> Persistence {
        let started = self.record.store.as_ref();
        started.map_or(Persistence::Aof, |store| store.settings.persistence)
    }

    /// Records that the store's files now hold the copied data.
    pub(crate) fn note_written(&mut self) {
        // A command in flight may be writing the old record.
        if self.record.before || self.commands.is_busy() {
            return;
        }
        let Some(proof) = self.accounted_proof() else {
            return;
        };
        let written = |sight: &StoreSight| sight.durable && sight.facts.run_id == proof.run_id;
        if self.store.fresh().is_some_and(written) {
            self.record.before = true;
            self.save();
        }
    }

    /// Records once a minute that the data serves. Without numbered writes, this identifies the
    /// replica that served last.
    pub(crate) fn note_service(&mut self, now: Timestamp) {
        let State::Open { .. } = self.state else {
            return;
        };
        let second = now.as_second();
        let minute = Timestamp::from_second(second - second.rem_euclid(60)).ok();
        if minute.is_some() && self.record.served_until != minute {
            self.record.served_until = minute;
            self.save();
        }
    }
}

/// Whether two accounts describe the same writes. The time since a coordinator disconnected changes
/// constantly and is ignored. The disconnect itself counts, because it fixes that coordinator's
/// last write.
fn same(old: &Account, new: &Account) -> bool {
    let writes = match (&old.received, &new.received) {
        (Some(old), Some(new)) => same_writes(old, new),
        (old, new) => old.is_none() && new.is_none(),
    };
    old.since == new.since && old.keys == new.keys && writes
}

fn same_writes(old: &Received, new: &Received) -> bool {
    if old.position != new.position {
        return false;
    }
    let (old, new) = (old.sources(), new.sources());
    let mut pairs = old.iter().zip(new);
    old.len() == new.len()
        && pairs.all(|((name, old), (other, new))| {
            let gone = old.closed_seconds.is_some() == new.closed_seconds.is_some();
            name == other && old.last == new.last && old.missing == new.missing && gone
        })
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::OrderPosition;

    use super::*;

    #[test]
    fn another_position_in_the_order_is_another_account() {
        let at = |last, level| {
            let mut received = Received::default();
            received.position = Some(OrderPosition {
                last,
                level,
                ..OrderPosition::default()
            });
            received
        };
        assert!(same_writes(&at(7, true), &at(7, true)));
        for other in [at(8, true), at(7, false), Received::default()] {
            assert!(!same_writes(&at(7, true), &other), "{other:?}");
        }
    }
}
