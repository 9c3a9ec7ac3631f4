//! A node's part in a change of the ring's size: it saves the operator's wish, and a move's copy.
//!
//! The engine gets a wish only once it is on disk. So a node that has taken part in a handover still
//! knows that after a crash, and does not route by the old map.

use std::time::Duration;

use dynomite_api::contract::Persistence;
use dynomite_protocol::rescale::{RescaleTask, RescaleWish};
use jiff::Timestamp;

use crate::commands::COMMAND_LIMIT;
use crate::effect::{Addressee, Command};
use crate::event::{CommandId, EngineObservation};
use crate::health::store_errors::complains;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::state::State;
use crate::time::{after, elapsed};

/// The pause before a failed write of the wish is retried.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A replica that keeps up lags by a second at most, and syncs its append-only file each second.
const SYNC_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default)]
pub(crate) struct Rescale {
    /// The wish on disk. The record in memory may have a later wish.
    saved: Option<RescaleWish>,
    writing: Option<(CommandId, RescaleWish)>,
    /// No other write begins before this time.
    write_at: Timestamp,
    copy: Option<MovedKeys>,
}

/// The keys that a move has brought, on their way to the disk.
#[derive(Clone, Copy, Debug)]
struct MovedKeys {
    epoch: u64,
    /// A new proof means other data, which must be saved again.
    proof_since: Timestamp,
    step: SaveStep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SaveStep {
    Syncing {
        since: Timestamp,
    },
    /// The store saves a snapshot. `previous` is the time of the snapshot before.
    Snapshot {
        previous: Option<u64>,
    },
    Saved,
}

impl Rescale {
    pub(crate) fn new(saved: Option<RescaleWish>) -> Self {
        Self {
            saved,
            ..Self::default()
        }
    }

    pub(crate) fn awaits(&self, id: CommandId) -> bool {
        self.writing.as_ref().is_some_and(|(own, _)| *own == id)
    }

    pub(crate) fn wish_saved(&mut self) {
        if let Some((_, wish)) = self.writing.take() {
            self.saved = Some(wish);
            self.write_at = Timestamp::MIN;
        }
    }

    /// A snapshot that was running already may lack keys, so the save begins again.
    pub(crate) fn snapshot_refused(&mut self) {
        self.copy = None;
    }

    /// An engine that knows no ring map would look for keys on the wrong nodes. It counts as
    /// unreachable, so the node does not serve.
    pub(crate) fn refuse_earlier_engine(
        &self,
        observation: EngineObservation,
    ) -> EngineObservation {
        if let (Some(_), EngineObservation::Facts(sight)) = (&self.saved, &observation)
            && sight
                .facts
                .order
                .as_ref()
                .is_none_or(|it| it.rescale.is_none())
        {
            let why =
                "cannot serve a rescaled ring: remove spec.dynomite.image or name a later one";
            return EngineObservation::Unreachable { why: why.into() };
        }
        observation
    }
}

/// Whether `given` may replace `held`. Only a later map ends a move.
fn may_follow(held: &RescaleWish, given: &RescaleWish) -> bool {
    if given.map != held.map {
        return given.map.rank() > held.map.rank();
    }
    match (&held.task, &given.task) {
        (None | Some(RescaleTask::Sweep), _) => true,
        (Some(RescaleTask::Copy(held)), Some(RescaleTask::HandOver(given))) => held == given,
        (held, given) => held == given,
    }
}

impl Lifecycle {
    /// The wish that is on disk, for the engine and the report.
    pub fn rescale(&self) -> Option<&RescaleWish> {
        self.rescale.saved.as_ref()
    }

    /// False until the node's first wish is saved. Without a map, the engine would give a range to
    /// each new group among its seeds.
    pub fn may_serve_seeds(&self) -> bool {
        self.rescale.saved.is_some() || self.desired().is_some_and(|it| it.rescale.is_none())
    }

    /// Saves the wish of the desired document, in any state of the node.
    pub(crate) fn save_wish(&mut self, now: Timestamp) {
        let held = &mut self.record.rescale;
        if let Some(given) = self.desired.as_ref().and_then(|it| it.rescale.as_ref())
            && held
                .as_ref()
                .is_none_or(|held| held != given && may_follow(held, given))
        {
            *held = Some(given.clone());
        }
        // A command in flight may be writing more than the record in memory has.
        let is_due = *held != self.rescale.saved
            && now >= self.rescale.write_at
            && self.commands.is_settled(Addressee::Files);
        if is_due && let Some(wish) = held.clone() {
            let id = self.issue(Command::Record(Box::new(self.record.clone())));
            self.rescale.writing = Some((id, wish));
            self.rescale.write_at = after(now, COMMAND_LIMIT);
        }
    }

    pub(crate) fn wish_not_saved(&mut self, now: Timestamp, why: &str) {
        self.rescale.writing = None;
        self.rescale.write_at = after(now, RETRY_PAUSE);
        let message = format!(
            "the ring map could not be written to disk ({why}); check that the data volume has space"
        );
        self.note(true, reason::RECORD_FAILED, message);
    }

    fn moved_keys(&self) -> Option<MovedKeys> {
        let since = self.proof()?.since;
        self.rescale.copy.filter(|it| it.proof_since == since)
    }

    /// The epoch of the last move whose keys are on this node's disk.
    pub(crate) fn saved_copy(&self) -> Option<u64> {
        let keys = self.moved_keys()?;
        (keys.step == SaveStep::Saved).then_some(keys.epoch)
    }

    /// Brings a move's keys to the disk, because the source deletes them after the handover.
    pub(crate) fn save_copy(&mut self, now: Timestamp) {
        let epoch = self.desired().and_then(|it| it.save_copy);
        let (Some(epoch), State::Open { proof }) = (epoch, &self.state) else {
            return;
        };
        let proof_since = proof.since;
        let step = self
            .moved_keys()
            .filter(|it| it.epoch == epoch)
            .map(|it| it.step);
        if let Some(step) = self.next_save_step(now, step) {
            self.rescale.copy = Some(MovedKeys {
                epoch,
                proof_since,
                step,
            });
        }
    }

    fn next_save_step(&mut self, now: Timestamp, step: Option<SaveStep>) -> Option<SaveStep> {
        let store = self.store.fresh()?;
        let keeps_up = self.order_facts()?.position?.level;
        if !keeps_up || complains(store) || store.saving || self.commands.is_busy() {
            return None;
        }
        match (step, self.persistence()) {
            (Some(SaveStep::Saved), _) | (_, Persistence::None) => Some(SaveStep::Saved),
            (Some(SaveStep::Syncing { since }), _) if elapsed(now, since) < SYNC_TIME => None,
            // After a warm-up, the file has the data only once it is rewritten.
            (Some(SaveStep::Syncing { .. }), Persistence::Aof) => {
                self.record.before.then_some(SaveStep::Saved)
            }
            (Some(SaveStep::Syncing { .. }), Persistence::Rdb) => {
                let previous = store.saved_at;
                self.command(now, Command::SaveStore);
                Some(SaveStep::Snapshot { previous })
            }
            (Some(SaveStep::Snapshot { previous }), _) if store.saved_at != previous => {
                Some(SaveStep::Saved)
            }
            (None | Some(SaveStep::Snapshot { .. }), _) => Some(SaveStep::Syncing { since: now }),
        }
    }
}
