//! Maintains the node's *account*, a periodic checkpoint of which writes the store's files hold. It
//! is saved in the node record, the sidecar's state file.
//!
//! ```text
//! serving        every second while writes arrive -> record on disk
//! shutting down  once more, when the store has exited cleanly -> complete
//! without proof  the record's account goes into the report
//! ```
//!
//! When no replica of a token has a proof, the operator uses the accounts to find the freshest
//! data. For example, a replica whose account ends at entry 120 beats a replica at entry 100.

use std::time::Duration;

use dynomite_api::contract::{Account, EngineState, Persistence, Received};
use dynomite_protocol::home::Tally;
use dynomite_protocol::store::Ability;
use jiff::Timestamp;

use super::Prover;
use crate::context::Context;
use crate::event::StoreInfo;
use crate::record::{ProofRecord, Rejoined};
use crate::time::elapsed;

/// How often the account (the checkpoint of the store's writes) is saved. A store syncs its
/// append-only file equally often.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// What the sidecar remembers in order to update the account, the checkpoint of which writes the
/// store's files hold.
#[derive(Clone, Debug, Default)]
pub(super) struct Accounting {
    /// When the account was last compared with the observations of store and engine.
    looked_at: Timestamp,
    /// [`StoreInfo::changes`] at that time. It shows that writes have arrived even if the engine
    /// gives them no sequence numbers.
    changes: u64,
    /// With RDB persistence, which writes the store had at the last two health checks, the older
    /// first.
    looks: [Option<Account>; 2],
    /// Which writes are in the snapshot that the store is saving now.
    saving: Option<Account>,
    /// [`StoreInfo::saved_at`] at the last check.
    saved_at: Option<u64>,
    /// The store's run id, and which writes the store has in memory. Set while its files are behind
    /// its memory.
    in_memory: Option<(String, Account)>,
}

impl Prover {
    /// Starts a new account (the checkpoint of which writes the files hold) for a new proof. The
    /// account of the earlier data no longer counts.
    pub(super) fn begin_account(&mut self, cx: &mut Context, since: Timestamp) {
        self.accounting = Accounting::default();
        if cx.record.before {
            cx.record.replace_account(observed_account(cx, since));
        } else if cx.record.outlived {
            cx.record.replace_account(None);
        }
    }

    /// Keeps the existing account when the node returns to service with its own data. The engine
    /// does not have the sequence numbers of those writes yet, so it cannot supply a new account.
    pub(super) fn continue_account(&mut self, cx: &mut Context, rejoined: Rejoined) {
        self.accounting = Accounting {
            in_memory: self.accounting.in_memory.take(),
            ..Accounting::default()
        };
        cx.record.rejoin(rejoined);
    }

    /// Saves the account (the checkpoint of which writes the files hold) while writes arrive, at
    /// most once a second.
    pub(crate) fn track_writes(&mut self, cx: &mut Context, proof: &ProofRecord) {
        // Save the account only if the append-only file is up to date. An RDB file holds only the
        // data from the start of the last snapshot.
        let is_logged = cx.record.before && cx.record.persistence() == Persistence::Aof;
        if !is_logged {
            return self.track_memory(cx, proof);
        }
        if elapsed(cx.now, self.accounting.looked_at) < SAVE_INTERVAL {
            return;
        }
        self.accounting.looked_at = cx.now;
        let Some(account) = observed_account(cx, proof.since) else {
            return;
        };
        self.accounting.in_memory = None;
        let changes = cx.store.last().map_or(0, |store| store.changes);
        let old = cx.record.account.as_ref();
        let is_known =
            changes == self.accounting.changes && old.is_some_and(|old| same(old, &account));
        self.accounting.changes = changes;
        if !is_known {
            cx.record.replace_account(Some(account));
            cx.record.save(&mut cx.outbox);
        }
    }

    /// Notes which writes the store has in memory. That data survives if only the engine restarts.
    fn track_memory(&mut self, cx: &Context, proof: &ProofRecord) {
        let known = self.accounting.in_memory.as_ref();
        if known.is_none_or(|(_, it)| elapsed(cx.now, it.at) >= SAVE_INTERVAL)
            && cx.desired.store_has(Ability::RedisReplication)
            && let Some(account) = observed_account(cx, proof.since)
        {
            self.accounting.in_memory = Some((proof.run_id.clone(), account));
        }
    }

    /// Which writes the running store has, while its data has no proof.
    pub(crate) fn account_of_store<'a>(&'a self, cx: &'a Context) -> Option<&'a Account> {
        let store = cx.store.last()?;
        match &self.accounting.in_memory {
            Some((run_id, account)) if *run_id == store.facts.run_id => Some(account),
            _ => cx.record.account.as_ref().filter(|_| cx.record.before),
        }
    }

    /// Updates the node record (the sidecar's state file) with what the store's files hold. Called
    /// after each health check of the store. Copied data is in the files only after the store has
    /// rewritten them.
    pub(crate) fn track_files(&mut self, cx: &mut Context, proof: &ProofRecord) {
        let is_written = |it: &StoreInfo| it.durable && it.facts.run_id == proof.run_id;
        // Wait until no command is in flight, because such a command may still be saving an older
        // version of the node record.
        if !cx.record.before && !cx.outbox.is_busy() && cx.store.fresh().is_some_and(is_written) {
            cx.record.files_written();
            cx.record.save(&mut cx.outbox);
        }
        if cx.record.before && cx.record.persistence() == Persistence::Rdb {
            self.track_snapshots(cx, proof.since);
        }
    }

    /// Updates the account (the checkpoint of which writes the files hold) when a store with RDB
    /// persistence finishes a snapshot.
    fn track_snapshots(&mut self, cx: &mut Context, since: Timestamp) {
        let Some((saving, saved_at)) = cx.store.last().map(|it| (it.saving, it.saved_at)) else {
            return;
        };
        let account = observed_account(cx, since);
        let accounting = &mut self.accounting;
        let ended = accounting.saved_at.is_some() && accounting.saved_at != saved_at;
        accounting.saved_at = saved_at;
        // Use the older of the last two accounts. It has only writes that the engine passed on
        // before the store forked.
        let [before, last] = std::mem::take(&mut accounting.looks);
        let saved = accounting.saving.take().or_else(|| before.clone());
        if saving {
            accounting.saving.clone_from(&saved);
            accounting.looks = [before, last];
        } else {
            accounting.looks = [last, account];
        }
        if let Some(saved) = saved.filter(|_| ended) {
            cx.record.replace_account(Some(saved));
            cx.record.save(&mut cx.outbox);
        }
    }
}

/// Builds an account (a checkpoint of which writes the store has) from the last health checks of
/// store and engine.
fn observed_account(cx: &Context, since: Timestamp) -> Option<Account> {
    let engine = cx.engine.last()?;
    let known = cx.record.account.as_ref().map_or(0, |old| old.keys);
    let mut received = engine.facts.received.clone();
    if let Some(position) = received.as_mut().and_then(|it| it.position.as_mut()) {
        // Clear these two fields to keep them off the disk, because no recovery needs them.
        (position.tally, position.confirmed) = (Tally::default(), None);
    }
    Some(Account {
        since: Some(cx.record.rejoined.map_or(since, |it| it.since)),
        at: cx.engine.seen_at(),
        complete: false,
        written: None,
        keys: cx.store.last().map_or(known, |store| store.facts.keys),
        received,
    })
}

/// Adds the latest writes to the account, just before the data loses its proof.
pub(crate) fn end_account(cx: &mut Context, proof: &ProofRecord) {
    if cx.record.before
        && cx.record.persistence() == Persistence::Aof
        && let Some(mut account) = observed_account(cx, proof.since).or(cx.record.account.clone())
    {
        // Fix the time of the last write now, instead of taking the file's modification time later.
        // The store may keep running and log expired keys, which changes that time without any
        // client's write.
        account.written = Some(account.at);
        cx.record.replace_account(Some(account));
    }
}

/// The final account (the checkpoint of which writes the files hold) of a node that is shutting
/// down. It is marked complete if the engine accepts no more writes.
pub(crate) fn last_account(cx: &Context, since: Timestamp) -> Option<Account> {
    let mut account = observed_account(cx, since)?;
    account.complete = cx.engine.last()?.facts.state == EngineState::Standby;
    (cx.record.before && !cx.record.writes_no_files()).then_some(account)
}

/// Records the modification time of the store's files, just before the store starts. After a crash,
/// the files hold all writes until that time, which is more than the last saved account lists.
pub(crate) fn handle_files_found(cx: &mut Context, written: Timestamp) {
    if !cx.record.before {
        return;
    }
    let until = cx.record.served_until;
    let account = cx.record.account.clone().or_else(|| {
        // If a sidecar of an older release served this data, it saved no account. Build one from
        // the time at which the data last served.
        Some(Account {
            since: None,
            at: until?.min(written),
            complete: false,
            written: None,
            keys: 0,
            received: None,
        })
    });
    if let Some(mut account) = account.filter(|it| !it.complete && it.written.is_none()) {
        account.written = Some(written);
        cx.record.replace_account(Some(account));
        cx.record.save(&mut cx.outbox);
    }
}

/// Whether two accounts (checkpoints) describe the same writes. An account lists the writes by
/// *coordinator*, the node that received them from a client. The time since a coordinator
/// disconnected is ignored, because it changes constantly. Whether it has disconnected counts,
/// because its last write is then final.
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
    use dynomite_protocol::order::LogIndex;

    use super::*;

    #[test]
    fn another_position_in_the_order_is_another_account() {
        let at = |last, in_sync| {
            let mut received = Received::default();
            received.position = Some(OrderPosition {
                last: LogIndex(last),
                in_sync,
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
