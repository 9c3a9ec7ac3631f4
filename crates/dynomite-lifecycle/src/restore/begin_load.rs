//! When a load may begin, and whether the node saves its own data first.

use dynomite_api::contract::{RestoreGoal, RestoreOrder};
use jiff::Timestamp;

use super::{Fault, Load, LoadStep};
use crate::event::DataSight;
use crate::lifecycle::Lifecycle;
use crate::node_record::ProofRecord;
use crate::reason;
use crate::state::{CopyProgress, State};

impl Lifecycle {
    /// The order to load, if the node may follow it now: the ring is held or has never served, so
    /// no client writes.
    pub(super) fn load_order(&self) -> Option<&RestoreOrder> {
        let desired = self.desired.as_ref()?;
        let order = desired.restore.as_ref()?;
        let loads = order.goal != RestoreGoal::Stage && order.pod_uid == self.pod_uid;
        let quiet = desired.hold.as_ref().is_some_and(|hold| hold.ring) || !desired.serve;
        (loads && quiet).then_some(order)
    }

    /// The order to load, if the node may follow it now and has neither tried nor refused it.
    fn due_load(&self) -> Option<&RestoreOrder> {
        let order = self.load_order()?;
        let tried = self.record.load.as_ref().is_some_and(|load| {
            (&load.restore, load.attempt, load.goal) == (&order.restore, order.attempt, order.goal)
        });
        let refused = self.restore.refused.as_ref().is_some_and(|report| {
            (&report.restore, report.attempt) == (&order.restore, order.attempt)
        });
        (!tried && !refused).then_some(order)
    }

    /// Whether data on this node is about to replace the store's files.
    pub(crate) fn replaces_files(&self) -> bool {
        let order = self.due_load();
        order.is_some_and(|order| self.keys_to_load(order).is_some())
    }

    /// The number of keys that an order loads, and how many of them expire; `None` if the data is
    /// not on this node.
    fn keys_to_load(&self, order: &RestoreOrder) -> Option<(u64, u64)> {
        if order.goal == RestoreGoal::Revert {
            let previous = self.saved_before(&order.restore)?;
            return Some((previous.keys, previous.expiring));
        }
        match self.restore.staged.as_ref()? {
            DataSight::Ready {
                restore,
                keys,
                expiring,
            } if *restore == order.restore => Some((*keys, *expiring)),
            _ => None,
        }
    }

    /// The state `Loading`, if a load is due.
    pub(crate) fn begin_load(
        &mut self,
        now: Timestamp,
        had: Option<&ProofRecord>,
    ) -> Option<State> {
        let order = self.due_load()?.clone();
        let restore = order.restore.clone();
        let Some(keys) = self.keys_to_load(&order) else {
            if order.goal == RestoreGoal::Revert {
                let why = "the node has no saved data to revert to";
                let mut fault = Fault::new(reason::NOTHING_SAVED, why);
                fault.retry = false;
                let touched = !self.has_own_data(had, &restore);
                self.note(true, fault.reason, fault.message.clone());
                self.restore.refused = Some(fault.report(&restore, order.attempt, now, touched));
            }
            return None;
        };
        let keeps = order.save_previous && order.goal == RestoreGoal::Load;
        let saves =
            keeps && self.saved_before(&restore).is_none() && self.has_own_data(had, &restore);
        let message = format!("loads the data of restore {restore}");
        self.note(false, reason::LOADING, message);
        Some(State::Loading(Box::new(Load {
            restore,
            attempt: order.attempt,
            goal: order.goal,
            direct: order.direct,
            began: now,
            had: had.cloned().map(Box::new),
            before: self.record.before,
            earlier: self.record.load.clone(),
            keys,
            history: String::new(),
            bytes: (0, None),
            copies_before: None,
            progress: CopyProgress::new(now),
            step: if saves {
                LoadStep::Save { ordered: false }
            } else {
                LoadStep::Mark
            },
        })))
    }
}
