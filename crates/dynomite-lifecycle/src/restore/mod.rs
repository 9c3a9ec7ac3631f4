//! Loads a backup into the store. The node first saves to disk that the load has begun. This
//! write-ahead note is called the *mark*.
//!
//! The store replicates the downloaded (*staged*) backup from the sidecar, and is proven when it has
//! all of it.
//!
//! ```text
//!   Held, or never proven
//!     | ordered to load, and the backup is staged
//!   Save --> Mark -----> Provide --> Attach --> Copy --> Detach --> Recording --> Opening --> Held
//!     |       | on disk: a load has begun, nothing is proven           (proof: Restored)
//!     |       |
//!     `-------+- failure before the mark: held, data unchanged    after the mark: unproven, data changed
//! ```
//!
//! Staged data does not change, and no node accepts writes while the ring is out of service
//! (*held*). So a load, unlike a warm-up, needs no cut-over to live writes.
//!
//! From the mark until the new proof, the store holds neither the old data nor the backup. The mark
//! names the restore and the attempt. So after a restart of sidecar, store or pod, the node neither
//! repeats the load nor trusts half of it. Only the operator orders another attempt.
//! For example, a pod dies with half of the backup loaded. Its successor finds the mark, stays
//! unproven, and reports `LoadInterrupted`.
//!
//! A rollback (*revert*) is the same procedure, with the data that the node saved before the load.

mod failure;
mod load;
mod report;
mod rollback;

use dynomite_api::contract::{RestoreGoal, RestoreOrder, RestoreReport};

use crate::context::Context;
use crate::event::DataObservation;
use crate::process::CopyProgress;
use crate::proof::{Next, Prover};
use crate::reason;
use crate::record::{ProofRecord, Record};
use failure::Fault;
use load::LoadStep;
use rollback::has_own_data;

pub(crate) use load::Load;

/// The node's state for a restore, which is kept across the attempts to load the backup.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restore {
    staged: Option<DataObservation>,
    /// The status report of an attempt that ended before it changed any data.
    refused: Option<RestoreReport>,
}

impl Restore {
    pub(crate) fn handle_staged(&mut self, staged: DataObservation) {
        self.staged = Some(staged);
    }

    /// The operator's instruction to load a backup, if the node may carry it out now and has
    /// neither tried nor refused it.
    fn due_load<'a>(&self, cx: &'a Context) -> Option<&'a RestoreOrder> {
        let order = cx.desired.load_order()?;
        let tried = cx.record.load.as_ref().is_some_and(|load| {
            (&load.restore, load.attempt, load.goal) == (&order.restore, order.attempt, order.goal)
        });
        let refused = self.refused.as_ref().is_some_and(|report| {
            (&report.restore, report.attempt) == (&order.restore, order.attempt)
        });
        (!tried && !refused).then_some(order)
    }

    /// Whether a downloaded backup, or the data saved for a rollback, is about to replace the
    /// store's files.
    pub(crate) fn replaces_files(&self, cx: &Context) -> bool {
        let order = self.due_load(cx);
        order.is_some_and(|order| self.keys_to_load(cx, order).is_some())
    }

    /// The number of keys in the data that `order` asks to load, and how many of them have a TTL.
    /// `None` if the data is not on this node.
    fn keys_to_load(&self, cx: &Context, order: &RestoreOrder) -> Option<(u64, u64)> {
        if order.goal == RestoreGoal::Revert {
            let previous = cx.record.saved_before(&order.restore)?;
            return Some((previous.keys, previous.expiring));
        }
        match self.staged.as_ref()? {
            DataObservation::Ready {
                restore,
                keys,
                expiring,
            } if *restore == order.restore => Some((*keys, *expiring)),
            _ => None,
        }
    }

    /// Begins to load a backup, if the operator has asked for that and the data is here. `had` is
    /// the proof of the data that the load replaces.
    pub(crate) fn begin(&mut self, cx: &mut Context, had: Option<&ProofRecord>) -> Option<Load> {
        let order = self.due_load(cx)?.clone();
        let restore = order.restore.clone();
        let Some(keys) = self.keys_to_load(cx, &order) else {
            if order.goal == RestoreGoal::Revert {
                let why = "the node has no saved data to revert to";
                let mut fault = Fault::new(reason::NOTHING_SAVED, why);
                fault.retry = false;
                let touched = !has_own_data(cx, had, &restore);
                cx.warn(fault.reason, fault.message.clone());
                self.refused = Some(fault.report(&restore, order.attempt, cx.now, touched));
            }
            return None;
        };
        let keeps = order.save_previous && order.goal == RestoreGoal::Load;
        let saves =
            keeps && cx.record.saved_before(&restore).is_none() && has_own_data(cx, had, &restore);
        let message = format!("loads the data of restore {restore}");
        cx.inform(reason::LOADING, message);
        Some(Load {
            restore,
            attempt: order.attempt,
            goal: order.goal,
            direct: order.direct,
            began: cx.now,
            had: had.cloned(),
            earlier: Record::clone(&cx.record),
            keys,
            history: String::new(),
            bytes: (0, None),
            copies_before: None,
            progress: CopyProgress::new(cx.now),
            step: if saves {
                LoadStep::Save { ordered: false }
            } else {
                LoadStep::Mark
            },
        })
    }

    pub(crate) fn advance(
        &mut self,
        cx: &mut Context,
        prover: &mut Prover,
        load: &mut Load,
    ) -> Option<Next> {
        load.advance(cx, prover)
            .unwrap_or_else(|fault| Some(self.fail(cx, load, fault)))
    }
}
