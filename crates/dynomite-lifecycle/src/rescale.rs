//! Saves a rescale's ring map (the assignment of keys to tokens) and its migrated keys to disk
//! before anything relies on them.
//!
//! The engine gets a new ring map and its rescale task only once they are on disk. So a node that
//! has handed over or taken over keys still knows that after a crash, and does not route by the old
//! map.

use std::time::Duration;

use dynomite_api::contract::Persistence;
use dynomite_protocol::rescale::DesiredRescale;
use jiff::Timestamp;

use crate::context::Context;
use crate::effect::{Addressee, Command};
use crate::event::{CommandId, EngineObservation};
use crate::outbox::COMMAND_TIMEOUT;
use crate::process::complains;
use crate::reason;
use crate::record::ProofRecord;
use crate::time::{after, elapsed};

/// The backoff before a failed write of the ring map is retried.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// How long it takes until migrated keys are safely in the append-only file. A replica that keeps
/// up lags by a second at most, and syncs that file every second.
const SYNC_DELAY: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default)]
pub(crate) struct Rescale {
    /// The ring map that is on disk. The node record in memory may already have a later one.
    saved: Option<DesiredRescale>,
    writing: Option<(CommandId, DesiredRescale)>,
    /// The earliest time for the next write of the ring map.
    write_at: Timestamp,
    copy: Option<MovedKeys>,
}

/// The keys that a rescale has moved to this node, while they are being saved to disk.
#[derive(Clone, Copy, Debug)]
struct MovedKeys {
    epoch: u64,
    /// Identifies the proof that the node had when the save began. A new proof means that the data
    /// was replaced, and must be saved again.
    proof_since: Timestamp,
    step: SaveStep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SaveStep {
    Syncing {
        since: Timestamp,
    },
    /// The store is saving a snapshot. `previous` is the time of the previous snapshot.
    Snapshot {
        previous: Option<u64>,
    },
    Saved,
}

impl Rescale {
    pub(crate) fn new(saved: Option<DesiredRescale>) -> Self {
        Self {
            saved,
            ..Self::default()
        }
    }

    pub(crate) fn awaits(&self, id: CommandId) -> bool {
        self.writing.as_ref().is_some_and(|(own, _)| *own == id)
    }

    pub(crate) fn handle_saved(&mut self) {
        if let Some((_, map)) = self.writing.take() {
            self.saved = Some(map);
            self.write_at = Timestamp::MIN;
        }
    }

    /// Starts saving the migrated keys again, after the store has refused to begin a snapshot. A
    /// snapshot that was already running may be missing some of those keys.
    pub(crate) fn snapshot_refused(&mut self) {
        self.copy = None;
    }

    /// Treats an engine that does not support rescaling as unreachable in a rescaled ring, so that
    /// the node does not serve. Such an engine would look for keys on the wrong nodes.
    pub(crate) fn refuse_earlier_engine(
        &self,
        observation: EngineObservation,
    ) -> EngineObservation {
        if let (Some(_), EngineObservation::Facts(info)) = (&self.saved, &observation)
            && let order = info.facts.order.as_ref()
            && order.is_none_or(|it| it.rescale.is_none())
        {
            let why =
                "cannot serve a rescaled ring: remove spec.dynomite.image or set a newer image";
            return EngineObservation::Unreachable { why: why.into() };
        }
        observation
    }

    /// The ring map (the assignment of keys to tokens) that is saved on disk. The engine and the
    /// status report get only this version.
    pub(crate) fn saved(&self) -> Option<&DesiredRescale> {
        self.saved.as_ref()
    }

    /// Saves the ring map that the operator has sent, in any state of the node.
    pub(crate) fn save_map(&mut self, cx: &mut Context) {
        if let Some(given) = cx.desired.get().and_then(|it| it.rescale.as_ref()) {
            cx.record.adopt_ring_map(given);
        }
        let held = &cx.record.rescale;
        // Wait while another write of the node record (the sidecar's state file) is in flight. That
        // write may contain changes that the record in memory does not have yet.
        let is_due = *held != self.saved
            && cx.now >= self.write_at
            && cx.outbox.is_settled(Addressee::Files);
        if is_due && let Some(map) = held.clone() {
            let id = cx.outbox.issue(cx.record.sync());
            self.writing = Some((id, map));
            self.write_at = after(cx.now, COMMAND_TIMEOUT);
        }
    }

    pub(crate) fn handle_not_saved(&mut self, cx: &mut Context, why: &str) {
        self.writing = None;
        self.write_at = after(cx.now, RETRY_BACKOFF);
        let message = format!(
            "the ring map could not be written to disk ({why}); check that the data volume has space"
        );
        cx.warn(reason::RECORD_FAILED, message);
    }

    fn moved_keys(&self, proof: &ProofRecord) -> Option<MovedKeys> {
        self.copy.filter(|it| it.proof_since == proof.since)
    }

    /// The ring map's epoch (its version number) for the last key migration whose keys are on this
    /// node's disk.
    pub(crate) fn saved_copy(&self, proof: &ProofRecord) -> Option<u64> {
        let keys = self.moved_keys(proof)?;
        (keys.step == SaveStep::Saved).then_some(keys.epoch)
    }

    /// Saves the keys that a rescale has copied to this node to disk, because their previous owner
    /// deletes them after the handover.
    pub(crate) fn save_copy(&mut self, cx: &mut Context, proof: &ProofRecord) {
        let Some(epoch) = cx.desired.get().and_then(|it| it.save_copy) else {
            return;
        };
        let keys = self.moved_keys(proof).filter(|it| it.epoch == epoch);
        if let Some(step) = next_save_step(cx, keys.map(|it| it.step)) {
            self.copy = Some(MovedKeys {
                epoch,
                proof_since: proof.since,
                step,
            });
        }
    }
}

fn next_save_step(cx: &mut Context, step: Option<SaveStep>) -> Option<SaveStep> {
    let store = cx.store.fresh()?;
    let keeps_up = cx.order_facts()?.position?.in_sync;
    if !keeps_up || complains(store) || store.saving || cx.outbox.is_busy() {
        return None;
    }
    match (step, cx.record.persistence()) {
        (Some(SaveStep::Saved), _) | (_, Persistence::None) => Some(SaveStep::Saved),
        (Some(SaveStep::Syncing { since }), _) if elapsed(cx.now, since) < SYNC_DELAY => None,
        // After a warm-up, also wait until the append-only file is rewritten, because only then
        // does it have the data.
        (Some(SaveStep::Syncing { .. }), Persistence::Aof) => {
            cx.record.before.then_some(SaveStep::Saved)
        }
        (Some(SaveStep::Syncing { .. }), Persistence::Rdb) => {
            let previous = store.saved_at;
            cx.command(Command::SaveStore);
            Some(SaveStep::Snapshot { previous })
        }
        (Some(SaveStep::Snapshot { previous }), _) if store.saved_at != previous => {
            Some(SaveStep::Saved)
        }
        (None | Some(SaveStep::Snapshot { .. }), _) => Some(SaveStep::Syncing { since: cx.now }),
    }
}
