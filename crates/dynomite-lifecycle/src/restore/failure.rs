//! When a load fails, such as by a stall or a wrong number of keys, and what the node is left with.

use std::time::Duration;

use dynomite_protocol::store::Ability;
use jiff::Timestamp;

use super::{Fault, Load, LoadStep};
use crate::effect::NodeEffect;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::record::LoadStage;
use crate::state::{CopyProgress, OpeningCause, State};
use crate::time::elapsed;

/// A load without progress for this long has failed. A store first flushes its data, and may not
/// answer during that time.
const STALL_LIMIT: Duration = Duration::from_mins(2);
/// How often a store may restart the transfer. A store that has no room for the data, or cannot
/// read it, would retry for ever.
const COPIES: u64 = 2;

impl Lifecycle {
    /// Watches the store load the data.
    pub(super) fn take_in(&mut self, now: Timestamp, load: &mut Load) -> Result<(), Fault> {
        if elapsed(now, load.progress.at) >= STALL_LIMIT {
            let why = format!("no progress for {} s", STALL_LIMIT.as_secs());
            return Err(Fault::new(reason::LOAD_STALLED, why));
        }
        let Some(sight) = self.store.fresh() else {
            return Ok(());
        };
        let Some(link) = sight.link else {
            let why = "the store stopped being a replica";
            return Err(Fault::new(reason::STORE_CHANGED, why));
        };
        load.bytes = (link.bytes_done, link.bytes_total);
        if link.copies > *load.copies_before.get_or_insert(link.copies) + COPIES {
            let why = "the store keeps restarting the load: its log says why; if the data \
                       volume is full, make it larger";
            return Err(Fault::lasting(load, why));
        }
        let seen = (
            link.bytes_done,
            sight.all_keys,
            sight.facts.used_memory_bytes,
            link.up,
        );
        let whole = link.up && !link.copying && !sight.facts.loading;
        if whole && sight.log_failed {
            let why = "the store has loaded the data, but cannot write its files: its log says \
                       why; if the data volume is full, make it larger";
            return Err(Fault::lasting(load, why));
        }
        // The rewrite of the store's files has no time limit.
        if load.progress.seen != seen || (whole && !sight.durable) {
            load.progress = CopyProgress { seen, at: now };
        }
        if !whole || sight.replication_id != load.history || !sight.durable {
            return Ok(());
        }
        let (most, expiring) = load.keys;
        let least = most.saturating_sub(expiring);

        if self.store_has(Ability::KeyCount) && !(least..=most).contains(&sight.all_keys) {
            let why = format!(
                "the data has {most} keys, {expiring} of which expire, and the store took {}",
                sight.all_keys
            );
            return Err(Fault::new(reason::LOAD_DIFFERS, why));
        }
        load.step = LoadStep::Detach;
        Ok(())
    }

    /// Ends a failed load. Before the mark, the data is unchanged.
    pub(super) fn end_load(&mut self, now: Timestamp, load: &Load, fault: Fault) -> Option<State> {
        self.commands.abandon();
        self.effects.push(NodeEffect::EndProviding);
        if load.step.is_before() {
            // The mark may already be on disk without a proof, so the old record is saved again.
            self.record.proof = load.had.as_deref().cloned();
            self.record.before = load.before;
            self.record.load.clone_from(&load.earlier);
            self.save();
            self.restore.refused =
                Some(fault.report(&load.restore, load.attempt, load.began, false));
            let (reason, message) = (fault.reason, fault.message);
            match &load.had {
                Some(proof) if self.breach(proof).is_none() => {
                    self.note(true, reason, message);
                    return Some(State::Opening {
                        proof: proof.clone(),
                        entry: OpeningCause::Grant,
                    });
                }
                _ => self.unprove(now, reason, message),
            }
            return None;
        }
        if let Some(record) = &mut self.record.load {
            record.stage = LoadStage::Failed {
                reason: fault.reason.to_owned(),
                message: fault.message.clone(),
                retry: fault.retry,
            };
        }
        self.save();
        let message = format!("the load failed: {}", fault.message);
        self.unprove(now, fault.reason, message);
        None
    }

    /// Ends a running load because a command failed. Returns whether a load was running.
    pub(crate) fn load_command_failed(&mut self, now: Timestamp, why: &str) -> bool {
        self.fail_load(now, Fault::new(reason::LOAD_FAILED, why))
    }

    /// Ends a running load with this fault. Returns whether a load was running.
    pub(super) fn fail_load(&mut self, now: Timestamp, fault: Fault) -> bool {
        let State::Loading(load) = &self.state else {
            return false;
        };
        if let Some(next) = self.end_load(now, &load.clone(), fault) {
            self.state = next;
        }
        true
    }

    /// The tunnel can no longer read the data that it serves.
    pub(crate) fn source_failed(&mut self, now: Timestamp, history: &str, why: &str) {
        if matches!(&self.state, State::Loading(load) if load.history == history) {
            self.load_command_failed(now, why);
        }
    }

    pub(crate) fn store_left_the_load(&mut self, now: Timestamp) {
        let State::Loading(load) = &self.state else {
            return;
        };
        let load = load.clone();
        let ended = format!("the store ended ({})", self.store_process.last_exit());
        let fault = Fault::new(reason::STORE_ENDED, format!("{ended} while it loaded"));
        if let Some(State::Opening { .. }) = self.end_load(now, &load, fault) {
            // The store's data ended with the store.
            self.unprove(now, reason::STORE_ENDED, ended);
        }
    }
}
