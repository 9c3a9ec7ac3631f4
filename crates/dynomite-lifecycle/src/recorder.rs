//! Makes all changes to the node record, the sidecar's state file. Every component may read the
//! record, but only this file changes it.
//!
//! A method that takes the outbox also saves the record, without waiting for the disk. Other
//! changes are written with the next save. A component that relies on a change waits for
//! [`Recorder::sync`]. One change goes to disk first, which is marking the permission to start
//! empty (the bootstrap grant) as used. The module `proof` syncs a changed copy of the record, and
//! [`Recorder::handle_synced`] then adopts the change.

use dynomite_api::contract::{
    Account, EngineSettings, Grant, Persistence, RestoreGoal, StoreSettings,
};
use dynomite_protocol::rescale::{DesiredRescale, RescaleTask};
use jiff::Timestamp;

use crate::desired::Desired;
use crate::effect::{Command, NodeEffect};
use crate::event::{DonorObservation, ProcessCall};
use crate::outbox::Outbox;
use crate::record::{
    HaltedProcesses, HeldRecord, LoadRecord, LoadStage, PreviousRecord, ProofRecord, Record,
    Rejoined, Started, Stopped,
};

#[derive(Clone, Debug)]
pub(crate) struct Recorder {
    record: Record,
    /// Why the next warm-up must be a full copy, once that is decided.
    why_copy: Option<String>,
    /// The node record from before the node used a grant (a permission to serve without a copy). It
    /// is kept until the resulting proof is on disk, so that a failed write can be undone.
    before_grant: Option<Box<Record>>,
}

impl std::ops::Deref for Recorder {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.record
    }
}

impl Recorder {
    pub(crate) fn new(record: Record) -> Self {
        Self {
            record,
            why_copy: None,
            before_grant: None,
        }
    }

    pub(crate) fn save(&self, outbox: &mut Outbox) {
        outbox.push(NodeEffect::Save(Box::new(self.record.clone())));
    }

    /// Returns the command that saves the node record, and is answered once the record is on disk.
    pub(crate) fn sync(&self) -> Command {
        Command::Record(Box::new(self.record.clone()))
    }

    /// Called when `record` is on disk. Adopts the changes in it that count only once they are on
    /// disk.
    pub(crate) fn handle_synced(&mut self, record: &Record) {
        self.record.set_aside = false;
        self.before_grant = None;
        for grant in &record.used {
            let bootstrap = matches!(grant, Grant::Bootstrap { .. });
            if bootstrap && !self.record.used.contains(grant) {
                self.record.used.push(grant.clone());
            }
        }
    }

    // Changes that concern the proof, and the operator's permissions to serve without a copy
    // (grants).

    /// Records a new proof. `is_in_files` is true if the store's files already hold the proven
    /// data.
    pub(crate) fn begin_proof(&mut self, proof: ProofRecord, is_in_files: bool, has_resumed: bool) {
        self.record.proof = Some(proof);
        self.record.resumable &= has_resumed;
        self.record.rejoined = None;
        self.record.outlived = self.writes_no_files();
        self.record.before = is_in_files && !self.outlived;
    }

    /// Records that the node returns to service with its own data. The existing checkpoint of which
    /// writes the files hold (the account) is continued.
    pub(crate) fn rejoin(&mut self, rejoined: Rejoined) {
        self.record.rejoined = Some(rejoined);
        if let Some(account) = &mut self.record.account {
            (account.complete, account.written) = (false, None);
        }
    }

    pub(crate) fn set_partial(&mut self, is_partial: bool) {
        self.record.is_partial = is_partial;
    }

    pub(crate) fn end_proof(&mut self, outbox: &mut Outbox) {
        self.before_grant = None;
        if self.record.proof.take().is_some() {
            self.save(outbox);
        }
    }

    /// Removes a saved proof, or a saved out-of-service state, that does not apply to the running
    /// processes.
    pub(crate) fn forget_stale_proof(&mut self, outbox: &mut Outbox) {
        if self.record.proof.take().is_some() || self.record.held.take().is_some() {
            if let Some(account) = self.record.account.as_mut().filter(|it| !it.complete) {
                account.written.get_or_insert(account.at);
            }
            self.save(outbox);
        }
    }

    /// Marks a grant (a permission to serve without a copy) as used. This happens before the
    /// resulting proof is saved, so that the disk never has the proof without the mark.
    pub(crate) fn spend_grant(&mut self, now: Timestamp, grant: Grant) {
        self.before_grant = Some(Box::new(self.record.clone()));
        self.record.used.push(grant);
        self.record.accepted = Some(now);
    }

    /// Whether a grant is used for good, so that [`Self::refund_grant`] cannot make it usable
    /// again.
    pub(crate) fn has_spent(&self, grant: &Grant) -> bool {
        self.before_grant.is_none() && self.record.used.contains(grant)
    }

    /// Makes a grant usable again after the resulting proof could not be saved. The node has not
    /// served, so everything that was known about its files is restored too.
    pub(crate) fn refund_grant(&mut self) {
        if let Some(earlier) = self.before_grant.take() {
            self.record.used.retain(|it| earlier.used.contains(it));
            self.record.accepted = earlier.accepted;
            self.record.before = earlier.before;
            self.record.outlived = earlier.outlived;
            self.record.resumable = earlier.resumable;
            self.record.account = earlier.account;
        }
    }

    /// Forgets a used `AcceptLocal` grant (the permission to serve the node's own data) once the
    /// operator has withdrawn it, so that it can be granted again. A `Bootstrap` grant (the
    /// permission to start empty) stays used, because a token that has served may hold data.
    pub(crate) fn forget_used_grant(&mut self, outbox: &mut Outbox, desired: &Desired) {
        let given = desired.get().and_then(|desired| desired.grant.clone());
        let before = self.record.used.len();
        self.record.used.retain(|used| match used {
            // The bootstrap grants of previous pods on this volume are never issued again, so they
            // can be dropped.
            Grant::Bootstrap { pod_uid } => *pod_uid == desired.pod_uid(),
            Grant::AcceptLocal { .. } => given.as_ref() == Some(used),
        });
        if self.record.used.len() != before {
            self.save(outbox);
        }
    }

    /// Copies from the donor the time at which the operator last let its data serve without a
    /// proof.
    pub(crate) fn inherit_acceptance(&mut self, donor: &DonorObservation) {
        self.record.accepted = donor.accepted;
    }

    // Changes that concern the store's files.

    pub(crate) fn persistence(&self) -> Persistence {
        let started = self.record.store.as_ref();
        started.map_or(Persistence::Aof, |store| store.settings.persistence)
    }

    /// Whether the running store keeps its data only in memory.
    pub(crate) fn writes_no_files(&self) -> bool {
        self.persistence() == Persistence::None
    }

    /// Whether the store has copied data from a donor, and has yet to write that data to its
    /// append-only file.
    pub(crate) fn awaits_rewrite(&self) -> bool {
        !self.record.before && self.persistence() == Persistence::Aof
    }

    pub(crate) fn replace_account(&mut self, account: Option<Account>) {
        self.record.account = account;
    }

    /// Records the final checkpoint of which writes the store's files hold, at a clean shutdown.
    pub(crate) fn close_account(&mut self, now: Timestamp, account: Account) {
        self.record.account = Some(account);
        self.record.served_until = Some(now);
    }

    /// Records once a minute that the data is being served. If writes have no sequence numbers, a
    /// recovery uses this time to find the replica that served last.
    pub(crate) fn track_service(&mut self, outbox: &mut Outbox, now: Timestamp) {
        let second = now.as_second();
        let minute = Timestamp::from_second(second - second.rem_euclid(60)).ok();
        if minute.is_some() && self.record.served_until != minute {
            self.record.served_until = minute;
            self.save(outbox);
        }
    }

    /// Records that the store has written its data to its files.
    pub(crate) fn files_written(&mut self) {
        self.record.before = true;
    }

    /// Records that the store's files no longer hold this node's data.
    pub(crate) fn files_gone(&mut self) {
        (self.record.before, self.record.account) = (false, None);
    }

    pub(crate) fn files_replaced(&mut self, outbox: &mut Outbox) {
        self.files_gone();
        self.record.served_until = None;
        self.save(outbox);
    }

    /// Records that files which the store could not load were moved aside. A node without replicas
    /// must then not serve the emptied volume as its own data.
    pub(crate) fn files_set_aside(&mut self, outbox: &mut Outbox) {
        self.files_gone();
        self.record.set_aside = true;
        self.require_copy(outbox, "its store could not load its files");
        self.save(outbox);
    }

    // Changes that decide whether the next warm-up may resume from the store's files.

    pub(crate) fn allow_resumption(&mut self, outbox: &mut Outbox) {
        self.record.resumable = true;
        self.save(outbox);
    }

    /// Makes the next warm-up a full copy. `why` completes the message "it has copied a replica,
    /// because".
    pub(crate) fn require_copy(&mut self, outbox: &mut Outbox, why: &str) {
        self.why_copy.get_or_insert_with(|| why.to_owned());
        if std::mem::take(&mut self.record.resumable) {
            self.save(outbox);
        }
    }

    /// Makes the next warm-up a full copy. Unlike with [`Self::require_copy`], the log position in
    /// the files still counts when a recovery ranks the replicas.
    pub(crate) fn prefer_copy(&mut self, why: &str) {
        self.why_copy.get_or_insert_with(|| why.to_owned());
    }

    pub(crate) fn forget_why_copy(&mut self) {
        self.why_copy = None;
    }

    /// Why the next warm-up must be a full copy; `None` if the node may try to resume from its own
    /// files.
    pub(crate) fn why_copy(&self, desired: &Desired) -> Option<&str> {
        let desired = desired.get()?;
        Some(if let Some(why) = &self.why_copy {
            why
        } else if self.writes_no_files() {
            "its store keeps no files"
        } else if desired.order.is_classical() {
            "a ring without leaders has no log"
        } else if desired.hold.is_some() {
            "the ring is held"
        } else if self.record.resumable {
            return None;
        } else {
            "its volume is new, or its files have no position yet"
        })
    }

    // Changes that concern the settings of the running processes.

    pub(crate) fn store_started(
        &mut self,
        outbox: &mut Outbox,
        with: Option<Started<StoreSettings>>,
    ) {
        self.record.store = with;
        self.record.live.clear();
        self.save(outbox);
    }

    pub(crate) fn engine_started(&mut self, with: Option<Started<EngineSettings>>) {
        self.record.engine = with;
    }

    pub(crate) fn setting_applied(&mut self, outbox: &mut Outbox, name: &str, value: &str) {
        self.record.live.insert(name.to_owned(), value.to_owned());
        self.save(outbox);
    }

    pub(crate) fn timeout_applied(&mut self, outbox: &mut Outbox, timeout_ms: u32) {
        if let Some(engine) = &mut self.record.engine {
            engine.settings.timeout_ms = timeout_ms;
            self.save(outbox);
        }
    }

    // Changes that concern a hold, during which the node is kept out of service.

    pub(crate) fn hold(&mut self, outbox: &mut Outbox, proof_since: Timestamp, whole: bool) {
        self.record.held = Some(HeldRecord { proof_since, whole });
        self.save(outbox);
    }

    pub(crate) fn end_hold(&mut self, outbox: &mut Outbox) {
        if self.record.held.take().is_some() {
            self.save(outbox);
        }
    }

    /// Records a REST call that stops or starts the store or the engine. Returns whether the call
    /// changes anything.
    pub(crate) fn apply_call(&mut self, pod_uid: &str, call: ProcessCall, caller: Stopped) -> bool {
        if self.record.halted.pod_uid != pod_uid {
            self.record.halted = HaltedProcesses {
                pod_uid: pod_uid.to_owned(),
                ..HaltedProcesses::default()
            };
        }
        let halted = &mut self.record.halted;
        let (place, stopped) = match call {
            ProcessCall::StopEngine => (&mut halted.engine, true),
            ProcessCall::StartEngine => (&mut halted.engine, false),
            ProcessCall::StopStore => (&mut halted.store, true),
            ProcessCall::StartStore => (&mut halted.store, false),
        };
        if place.is_some() == stopped {
            return false;
        }
        *place = stopped.then_some(caller);
        true
    }

    // Changes that concern restores.

    pub(crate) fn previous_saved(&mut self, previous: PreviousRecord) {
        self.record.previous = Some(previous);
    }

    /// Describes the copy of its own data that the node saved before this restore, if it saved one.
    pub(crate) fn saved_before(&self, restore: &str) -> Option<&PreviousRecord> {
        let previous = self.record.previous.as_ref();
        previous.filter(|previous| previous.restore == restore)
    }

    /// Whether this is the rollback of a restore, to data that had no proof.
    pub(crate) fn reverts_unproven(&self, restore: &str, goal: RestoreGoal) -> bool {
        goal == RestoreGoal::Revert && self.saved_before(restore).is_some_and(|it| it.unproven)
    }

    /// Records that loading a backup has begun, and that nothing is proven.
    pub(crate) fn begin_load(&mut self, load: LoadRecord) {
        self.record.proof = None;
        // Mark the files as unproven, because they hold neither the old data nor the backup until
        // the load is complete.
        self.record.before = false;
        self.record.held = None;
        self.record.load = Some(load);
    }

    /// Undoes [`Self::begin_load`] for a load that has changed no data.
    pub(crate) fn undo_load(&mut self, earlier: &Record, proof: Option<ProofRecord>) {
        self.record.proof = proof;
        self.record.before = earlier.before;
        self.record.load.clone_from(&earlier.load);
    }

    pub(crate) fn end_load(&mut self, stage: LoadStage) {
        if let Some(load) = &mut self.record.load {
            load.stage = stage;
        }
    }

    /// Adopts the operator's ring map (the assignment of keys to tokens) and its rescale task,
    /// unless they are older than the recorded ones.
    pub(crate) fn adopt_ring_map(&mut self, given: &DesiredRescale) {
        let held = self.rescale.as_ref();
        if held.is_none_or(|held| held != given && may_follow(held, given)) {
            self.record.rescale = Some(given.clone());
        }
    }
}

/// Whether the rescale state `given` may replace the current state `held`. Only a newer ring map
/// can end a key migration.
fn may_follow(held: &DesiredRescale, given: &DesiredRescale) -> bool {
    if given.map != held.map {
        return given.map.rank() > held.map.rank();
    }
    match (&held.task, &given.task) {
        (None | Some(RescaleTask::Sweep), _) => true,
        (Some(RescaleTask::Copy(held)), Some(RescaleTask::HandOver(given))) => held == given,
        (held, given) => held == given,
    }
}
