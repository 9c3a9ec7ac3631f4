//! Saves the node's own data before a restore, so that a rollback can load it again.

use dynomite_api::contract::Persistence;

use super::Restore;
use super::failure::Fault;
use super::load::{Load, LoadStep};
use crate::context::Context;
use crate::effect::NodeEffect;
use crate::event::DataObservation;
use crate::proof::Next;
use crate::reason;
use crate::record::{PreviousRecord, ProofRecord};

impl Restore {
    pub(crate) fn handle_previous(
        &mut self,
        cx: &mut Context,
        load: &mut Load,
        previous: DataObservation,
    ) -> Option<Next> {
        if load.step != (LoadStep::Save { ordered: true }) {
            return None;
        }
        match previous {
            DataObservation::Coming { restore, bytes } if restore == load.restore => {
                load.bytes = (bytes, None);
            }
            DataObservation::Ready {
                restore,
                keys,
                expiring,
            } if restore == load.restore => {
                cx.record.previous_saved(PreviousRecord {
                    restore,
                    keys,
                    expiring,
                    unproven: cx.desired.has_replicas() && load.had.is_none(),
                });
                load.step = LoadStep::Mark;
            }
            DataObservation::Failed { restore, why } if restore == load.restore => {
                let message = format!("the node's own data could not be saved: {why}");
                return Some(self.fail(cx, load, Fault::new(reason::NOT_SAVED, message)));
            }
            _ => {}
        }
        None
    }
}

/// Whether the store still has the node's data from before the restore. That is so if the data has
/// a proof from before the restore, or if the store has read it from files that the restore has not
/// changed.
pub(super) fn has_own_data(cx: &Context, had: Option<&ProofRecord>, restore: &str) -> bool {
    match had {
        Some(proof) => proof.restore.as_deref() != Some(restore),
        None => has_kept_data(cx) && !is_touched(cx, restore),
    }
}

/// Whether an unproven store still has the node's data. A store without persistence has it only
/// until it restarts. A new volume has no data.
fn has_kept_data(cx: &Context) -> bool {
    let desired = cx.desired.get();
    if desired.is_some_and(|desired| desired.store.persistence == Persistence::None) {
        return cx.store.last().is_some_and(|info| !info.empty);
    }
    cx.record.before
}

/// Whether this restore has begun to replace the store's data.
fn is_touched(cx: &Context, restore: &str) -> bool {
    let load = cx.record.load.as_ref();
    load.is_some_and(|load| load.restore == restore)
}

/// Ends a rollback to data that had no proof. The data has no proof afterwards either.
pub(super) fn end_unproven_revert(cx: &mut Context) -> Next {
    if !cx.record.writes_no_files() {
        cx.record.files_written();
    }
    cx.record.save(&mut cx.outbox);
    cx.outbox.push(NodeEffect::EndProviding);
    let message = "the node has its old data again, without a proof as before".to_owned();
    Next::Unproven(reason::LOAD_ABORTED, message)
}
