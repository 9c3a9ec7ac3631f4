//! Loading a backup: the store replicates the staged data, and is proven when it has all of it.
//!
//! ```text
//!   Held, or never proven
//!     | told to load, and it is staged
//!   Save --> Mark -----> Provide --> Attach --> Take --> Detach --> Recording --> Opening --> Held
//!     |       | on disk: a load has begun, nothing is proven           (proof: Restored)
//!     |       |
//!     `-------+- failed before: held as it was     failed after: unproven, and touched
//! ```
//!
//! Staged data does not change, and no node takes writes during the hold. So a load needs no cut.
//!
//! From the mark until the new proof, the store holds neither the old data nor the backup. The mark
//! names the restore and the attempt. So after a restart of sidecar, store or pod, the node neither
//! repeats the load nor trusts half of it. Only the operator orders another attempt.
//!
//! A revert is the same procedure with the data that the node saved before the load.

mod begin_load;
mod load_record;
mod report;
mod stalled_or_wrong_load;

use dynomite_api::contract::{ProofKind, RestoreGoal, RestoreReport, RestoreState, StoreRole};
use jiff::Timestamp;

use crate::effect::{NodeEffect, Order};
use crate::event::{DataSight, Provided, WhichData};
use crate::lifecycle::Lifecycle;
use crate::node_record::{ProofRecord, Record};
use crate::reason;
use crate::state::{CopyProgress, OpeningCause, State};

pub use load_record::{LoadRecord, LoadStage, PreviousRecord};

/// The facts about a restore that outlast one load.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restore {
    staged: Option<DataSight>,
    /// The report of a load that ended before it changed any data.
    refused: Option<RestoreReport>,
}

#[derive(Clone, Debug)]
pub(crate) struct Load {
    restore: String,
    attempt: u32,
    goal: RestoreGoal,
    /// Whether the data comes straight from the bucket.
    direct: bool,
    began: Timestamp,
    /// The node's earlier proof, until the mark is on disk.
    pub(crate) had: Option<Box<ProofRecord>>,
    /// [`Record::before`] from before the load.
    before: bool,
    /// The previous load, which may have changed the data already.
    earlier: Option<LoadRecord>,
    /// The number of keys in the data, and how many of them may have expired.
    keys: (u64, u64),
    /// The replication id under which the data is served.
    history: String,
    /// Bytes done in the current step, and their total.
    bytes: (u64, Option<u64>),
    /// [`ReplicaLink::copies`](crate::ReplicaLink::copies) at the first observation of the
    /// transfer.
    copies_before: Option<u64>,
    progress: CopyProgress,
    step: LoadStep,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum LoadStep {
    /// The node saves its own data.
    Save { ordered: bool },
    /// The start of the load is saved in the record.
    Mark,
    /// The tunnel prepares to serve the data.
    Provide,
    /// The store becomes a replica of the tunnel.
    Attach,
    /// The store loads the data and rewrites its files.
    Take,
    /// The store becomes a primary.
    Detach,
}

impl LoadStep {
    /// Whether the store's data is still unchanged.
    fn is_before(&self) -> bool {
        matches!(self, Self::Save { .. } | Self::Mark)
    }
}

struct Fault {
    reason: &'static str,
    message: String,
    retry: bool,
}

impl Fault {
    fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            retry: true,
        }
    }

    fn report(
        &self,
        restore: &str,
        attempt: u32,
        began: Timestamp,
        touched: bool,
    ) -> RestoreReport {
        RestoreReport {
            restore: restore.to_owned(),
            attempt,
            started_at: began,
            bytes: 0,
            bytes_total: None,
            state: RestoreState::Failed {
                reason: self.reason.to_owned(),
                message: self.message.clone(),
                retry: self.retry,
                touched,
            },
            expired: None,
        }
    }

    /// A fault that a retry would not fix while the ring is held. There are two exceptions. A
    /// revert is always retried, because there is no alternative. A direct load from a bucket may
    /// have been too slow, and the next attempt stages the data on disk first.
    fn lasting(load: &Load, message: impl Into<String>) -> Self {
        Self {
            retry: load.goal == RestoreGoal::Revert || load.direct,
            ..Self::new(reason::LOAD_FAILED, message)
        }
    }
}

impl Lifecycle {
    /// The next state of a node that loads.
    pub(crate) fn load(&mut self, now: Timestamp) -> Option<State> {
        let State::Loading(load) = &self.state else {
            return None;
        };
        let mut load = load.clone();
        let meant = self.load_order().is_some_and(|order| {
            (&order.restore, order.attempt, order.goal) == (&load.restore, load.attempt, load.goal)
        });
        if !meant {
            let why = "the operator withdrew the order to load";
            return self.end_load(now, &load, Fault::new(reason::LOAD_ABORTED, why));
        }
        if let Some(proof) = &load.had
            && let Some((reason, message)) = self.breach(proof)
        {
            return self.end_load(now, &load, Fault::new(reason, message));
        }
        if self.orders.is_busy() {
            return None;
        }
        if !self.stands_by() {
            self.order_standby(now);
            return None;
        }
        match self.load_turn(now, &mut load) {
            Err(fault) => self.end_load(now, &load, fault),
            Ok(Some(next)) => Some(next),
            Ok(None) => {
                if let State::Loading(now) = &mut self.state {
                    *now = load;
                }
                None
            }
        }
    }

    fn load_turn(&mut self, now: Timestamp, load: &mut Load) -> Result<Option<State>, Fault> {
        match load.step {
            LoadStep::Save { ordered } => {
                if !ordered {
                    let restore = load.restore.clone();
                    self.order(now, Order::SavePrevious { restore });
                }
            }
            LoadStep::Mark => {
                self.withdraw();
                // Every record that is saved from now on contains the mark.
                mark(&mut self.record, load);
                let record = self.record.clone();
                self.order(now, Order::Record(Box::new(record)));
            }
            LoadStep::Provide => {
                let order = Order::Provide {
                    restore: load.restore.clone(),
                    which: which(load.goal),
                };
                self.order(now, order);
            }
            LoadStep::Attach => self.order(now, Order::CopyDonor),
            LoadStep::Take => self.take_in(now, load)?,
            LoadStep::Detach => return self.leave_source(now, load),
        }
        Ok(None)
    }

    fn leave_source(&mut self, now: Timestamp, load: &mut Load) -> Result<Option<State>, Fault> {
        let Some(sight) = self.store.fresh().cloned() else {
            return Ok(None);
        };
        if sight.facts.role == StoreRole::Replica {
            self.order(now, Order::Detach);
            return Ok(None);
        }
        if let Some((history, _)) = &sight.left
            && *history != load.history
        {
            let why = "the store left another history than the one it was given";
            return Err(Fault::new(reason::STORE_CHANGED, why));
        }
        let Some(engine) = self.engine_process.incarnation() else {
            return Ok(None);
        };
        let proof = ProofRecord {
            pod_uid: self.pod_uid.clone(),
            run_id: sight.facts.run_id.clone(),
            engine: engine.to_owned(),
            kind: ProofKind::Restored,
            since: now,
            exact: None,
            restore: Some(load.restore.clone()),
        };
        let keys = sight.all_keys;
        if let Some(record) = &mut self.record.load {
            record.stage = LoadStage::Done { keys };
        }
        if self.reverts_unproven(&load.restore, load.goal) {
            self.record.before = !self.writes_no_files();
            self.save();
            self.effects.push(NodeEffect::EndProviding);
            let message = "the node has its old data again, without a proof as before".to_owned();
            self.unprove(now, reason::LOAD_ABORTED, message);
            return Ok(None);
        }
        let next = self.prove(now, proof, OpeningCause::Grant);
        if next.is_some() {
            self.effects.push(NodeEffect::EndProviding);
            self.failure = None;
            self.warm_ups.reset_failures();
        }
        Ok(next)
    }

    /// Ends a failed load. Before the mark, the data is unchanged.
    fn end_load(&mut self, now: Timestamp, load: &Load, fault: Fault) -> Option<State> {
        self.orders.abandon();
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

    pub(crate) fn load_order_done(&mut self, now: Timestamp, order: &Order) {
        let State::Loading(load) = &mut self.state else {
            return;
        };
        match (&load.step, order) {
            (LoadStep::Save { .. }, Order::SavePrevious { .. }) => {
                load.step = LoadStep::Save { ordered: true };
            }
            (LoadStep::Mark, Order::Record(_)) => {
                load.step = LoadStep::Provide;
                load.had = None;
            }
            (LoadStep::Attach, Order::CopyDonor) => {
                load.step = LoadStep::Take;
                load.progress.at = now;
            }
            _ => {}
        }
    }

    /// Ends a running load because an order failed. Returns whether a load was running.
    pub(crate) fn load_order_failed(&mut self, now: Timestamp, why: &str) -> bool {
        let State::Loading(load) = &self.state else {
            return false;
        };
        let load = load.clone();
        if let Some(next) = self.end_load(now, &load, Fault::new(reason::LOAD_FAILED, why)) {
            self.state = next;
        }
        true
    }

    /// The tunnel is ready to serve the data.
    pub(crate) fn provided(&mut self, provided: Provided) {
        if let State::Loading(load) = &mut self.state
            && load.step == LoadStep::Provide
        {
            load.history = provided.history;
            load.bytes = (0, Some(provided.bytes));
            load.step = LoadStep::Attach;
        }
    }

    /// The tunnel can no longer read the data that it serves.
    pub(crate) fn source_failed(&mut self, now: Timestamp, history: &str, why: &str) {
        if matches!(&self.state, State::Loading(load) if load.history == history) {
            self.load_order_failed(now, why);
        }
    }

    pub(crate) fn saw_data(&mut self, now: Timestamp, which: WhichData, sight: DataSight) {
        match which {
            WhichData::Staged => self.restore.staged = Some(sight),
            WhichData::Previous => self.saw_previous(now, sight),
        }
    }

    fn saw_previous(&mut self, now: Timestamp, sight: DataSight) {
        let has_replicas = self.has_replicas();
        let State::Loading(load) = &mut self.state else {
            return;
        };
        if load.step != (LoadStep::Save { ordered: true }) {
            return;
        }
        match sight {
            DataSight::Coming { restore, bytes } if restore == load.restore => {
                load.bytes = (bytes, None);
            }
            DataSight::Ready {
                restore,
                keys,
                expiring,
            } if restore == load.restore => {
                self.record.previous = Some(PreviousRecord {
                    restore,
                    keys,
                    expiring,
                    unproven: has_replicas && load.had.is_none(),
                });
                load.step = LoadStep::Mark;
            }
            DataSight::Failed { restore, why } if restore == load.restore => {
                let message = format!("the node's own data could not be saved: {why}");
                let load = load.clone();
                let fault = Fault::new(reason::NOT_SAVED, message);
                if let Some(next) = self.end_load(now, &load, fault) {
                    self.state = next;
                }
            }
            _ => {}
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

/// Marks in the record that a load has begun and that nothing is proven.
fn mark(record: &mut Record, load: &Load) {
    record.proof = None;
    // Until the next proof, the files hold neither the old data nor the new.
    record.before = false;
    record.held = None;
    record.load = Some(LoadRecord {
        restore: load.restore.clone(),
        attempt: load.attempt,
        goal: load.goal,
        began: load.began,
        stage: LoadStage::Begun,
    });
}

fn which(goal: RestoreGoal) -> WhichData {
    match goal {
        RestoreGoal::Revert => WhichData::Previous,
        RestoreGoal::Stage | RestoreGoal::Load => WhichData::Staged,
    }
}
