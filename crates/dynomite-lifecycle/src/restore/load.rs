//! Runs one attempt to load a backup into the store. The sidecar's replication proxy (the *tunnel*)
//! serves the data like a Redis primary.

use std::time::Duration;

use dynomite_api::contract::{ProofKind, RestoreGoal, StoreRole};
use dynomite_protocol::store::Ability;
use jiff::Timestamp;

use super::failure::Fault;
use super::rollback::end_unproven_revert;
use crate::context::Context;
use crate::effect::{Command, NodeEffect};
use crate::event::{Provided, WhichData};
use crate::process::CopyProgress;
use crate::proof::{Next, OpeningCause, Prover, breach, new_proof};
use crate::reason;
use crate::record::{LoadRecord, LoadStage, ProofRecord, Record};
use crate::time::elapsed;

/// A load without progress for this long has failed. The limit is long because a store first
/// flushes its old data, and may not answer during that time.
const STALL_TIMEOUT: Duration = Duration::from_mins(2);
/// How many times a store may restart the transfer. A store that has too little space for the data,
/// or cannot read it, would retry for ever.
const COPIES: u64 = 2;

#[derive(Clone, Debug)]
pub(crate) struct Load {
    pub(super) restore: String,
    pub(super) attempt: u32,
    pub(super) goal: RestoreGoal,
    /// Whether the data comes straight from the bucket, without a download to disk first.
    pub(super) direct: bool,
    pub(super) began: Timestamp,
    /// The proof that the node had before the load. It is dropped once the disk records that the
    /// load has begun.
    pub(super) had: Option<ProofRecord>,
    /// The node record (the sidecar's state file) from before the load, to go back to if the load
    /// fails early.
    pub(super) earlier: Record,
    /// The number of keys in the data to load, and how many of them may have expired.
    pub(super) keys: (u64, u64),
    /// The replication id under which the sidecar serves the data to the store.
    pub(super) history: String,
    /// Bytes done in the current step, and their total.
    pub(super) bytes: (u64, Option<u64>),
    /// The count of full syncs ([`ReplicaLink::copies`](crate::ReplicaLink::copies)) when the
    /// transfer was first seen. It reveals how often the store restarts the transfer.
    pub(super) copies_before: Option<u64>,
    pub(super) progress: CopyProgress,
    pub(super) step: LoadStep,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LoadStep {
    /// The node saves its own data, so that the restore can be rolled back.
    Save { ordered: bool },
    /// The node saves to disk that the load has begun.
    Mark,
    /// The sidecar's replication proxy (the tunnel) prepares to serve the data.
    Provide,
    /// The store becomes a replica of the tunnel.
    Attach,
    /// The store loads the data and rewrites its files.
    Copy,
    /// The store becomes a primary.
    Detach,
}

impl Load {
    /// The proof that the node had before the load, until the disk records that the load has begun.
    pub(crate) fn proof(&self) -> Option<&ProofRecord> {
        self.had.as_ref()
    }

    /// Whether the sidecar serves this load's data under the replication id `history`.
    pub(crate) fn has_source(&self, history: &str) -> bool {
        self.history == history
    }

    /// Takes the next step of the load. Returns the node's next state once the load has ended.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context,
        prover: &mut Prover,
    ) -> Result<Option<Next>, Fault> {
        let meant = cx.desired.load_order().is_some_and(|order| {
            (&order.restore, order.attempt, order.goal) == (&self.restore, self.attempt, self.goal)
        });
        if !meant {
            let why = "the operator withdrew the order to load";
            return Err(Fault::new(reason::LOAD_ABORTED, why));
        }
        if let Some(proof) = &self.had
            && let Some((reason, message)) = breach(cx, proof)
        {
            return Err(Fault::new(reason, message));
        }
        if cx.outbox.is_busy() {
            return Ok(None);
        }
        if !cx.stands_by() {
            cx.command_standby();
            return Ok(None);
        }
        self.step(cx, prover)
    }

    fn step(&mut self, cx: &mut Context, prover: &mut Prover) -> Result<Option<Next>, Fault> {
        match self.step {
            LoadStep::Save { ordered } => {
                if !ordered {
                    let restore = self.restore.clone();
                    cx.command(Command::SavePrevious { restore });
                }
            }
            LoadStep::Mark => {
                cx.outbox.withdraw();
                // Change the node record in memory too, so that every later save also shows that
                // the load has begun.
                cx.record.begin_load(LoadRecord {
                    restore: self.restore.clone(),
                    attempt: self.attempt,
                    goal: self.goal,
                    began: self.began,
                    stage: LoadStage::Begun,
                });
                cx.command(cx.record.sync());
            }
            LoadStep::Provide => {
                let which = match self.goal {
                    RestoreGoal::Revert => WhichData::Previous,
                    RestoreGoal::Stage | RestoreGoal::Load => WhichData::Staged,
                };
                let restore = self.restore.clone();
                cx.command(Command::Provide { restore, which });
            }
            LoadStep::Attach => cx.command(Command::CopyDonor),
            LoadStep::Copy => self.watch_copy(cx)?,
            LoadStep::Detach => return self.detach(cx, prover),
        }
        Ok(None)
    }

    /// Watches the store load the data.
    fn watch_copy(&mut self, cx: &Context) -> Result<(), Fault> {
        if elapsed(cx.now, self.progress.at) >= STALL_TIMEOUT {
            let why = format!("no progress for {} s", STALL_TIMEOUT.as_secs());
            return Err(Fault::new(reason::LOAD_STALLED, why));
        }
        let Some(info) = cx.store.fresh() else {
            return Ok(());
        };
        let Some(link) = info.link else {
            let why = "the store stopped being a replica";
            return Err(Fault::new(reason::STORE_CHANGED, why));
        };
        self.bytes = (link.bytes_done, link.bytes_total);
        if link.copies > *self.copies_before.get_or_insert(link.copies) + COPIES {
            let why = "the store keeps restarting the load: its log says why; if the data \
                       volume is full, make it larger";
            return Err(Fault::lasting(self, why));
        }
        let seen = (
            link.bytes_done,
            info.all_keys,
            info.facts.used_memory_bytes,
            link.up,
        );
        let whole = link.up && !link.copying && !info.facts.loading;
        if whole && info.log_failed {
            let why = "the store has loaded the data, but cannot write its files: its log says \
                       why; if the data volume is full, make it larger";
            return Err(Fault::lasting(self, why));
        }
        // Count the final rewrite of the store's files as progress, so that it has no time limit.
        if self.progress.seen != seen || (whole && !info.durable) {
            self.progress = CopyProgress { seen, at: cx.now };
        }
        if !whole || info.replication_id != self.history || !info.durable {
            return Ok(());
        }
        let (most, expiring) = self.keys;
        let least = most.saturating_sub(expiring);

        if cx.desired.store_has(Ability::KeyCount) && !(least..=most).contains(&info.all_keys) {
            let why = format!(
                "the data has {most} keys, {expiring} of which expire, but the store loaded {}",
                info.all_keys
            );
            return Err(Fault::new(reason::LOAD_DIFFERS, why));
        }
        self.step = LoadStep::Detach;
        Ok(())
    }

    fn detach(&self, cx: &mut Context, prover: &mut Prover) -> Result<Option<Next>, Fault> {
        let Some(info) = cx.store.fresh() else {
            return Ok(None);
        };
        if info.facts.role == StoreRole::Replica {
            cx.command(Command::Detach);
            return Ok(None);
        }
        if let Some((history, _)) = &info.left
            && *history != self.history
        {
            let why = "the store has replicated from another source than the data it was given";
            return Err(Fault::new(reason::STORE_CHANGED, why));
        }
        let Some(mut proof) = new_proof(cx, ProofKind::Restored, None) else {
            return Ok(None);
        };
        proof.restore = Some(self.restore.clone());
        let keys = info.all_keys;
        cx.record.end_load(LoadStage::Done { keys });
        if cx.record.reverts_unproven(&self.restore, self.goal) {
            return Ok(Some(end_unproven_revert(cx)));
        }
        let next = prover.prove(cx, proof, OpeningCause::InSync);
        if next.is_some() {
            cx.outbox.push(NodeEffect::EndProviding);
        }
        Ok(next)
    }

    pub(crate) fn handle_done(&mut self, now: Timestamp, command: &Command) {
        match (&self.step, command) {
            (LoadStep::Save { .. }, Command::SavePrevious { .. }) => {
                self.step = LoadStep::Save { ordered: true };
            }
            (LoadStep::Mark, Command::Record(_)) => {
                self.step = LoadStep::Provide;
                self.had = None;
            }
            (LoadStep::Attach, Command::CopyDonor) => {
                self.step = LoadStep::Copy;
                self.progress.at = now;
            }
            _ => {}
        }
    }

    /// Called when the sidecar is ready to serve the data to the store.
    pub(crate) fn handle_provided(&mut self, provided: Provided) {
        if self.step == LoadStep::Provide {
            self.history = provided.history;
            self.bytes = (0, Some(provided.bytes));
            self.step = LoadStep::Attach;
        }
    }
}
