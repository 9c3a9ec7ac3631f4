//! Creates and revokes the node's *proof*, its evidence that its data is complete.
//!
//! A proof identifies the current runs (incarnations) of store and engine, and is on disk before
//! the node relies on it. Every proof begins in [`Prover::prove`], after a warm-up, a restore, or
//! the operator's permission to serve without a copy (a grant).

mod account;
mod grants;
mod opening;
mod validity;

use std::time::Duration;

use dynomite_api::contract::{Grant, NodeDesired, Permission, ProofKind, Unproven};
use dynomite_protocol::backoff::doubled;
use jiff::Timestamp;

use crate::context::Context;
use crate::effect::{Command, Why};
use crate::reason;
use crate::record::{ProofRecord, Record};
use crate::time::{after, elapsed};
use account::Accounting;

pub(crate) use account::{end_account, handle_files_found, last_account};
pub(crate) use grants::{
    cache_not_emptied, command_spent_bootstrap, spent_bootstrap, unused_grant, usable_grant,
};
pub(crate) use opening::{Opening, OpeningCause, RESUME_TIMEOUT, Rejoin};
pub(crate) use validity::{Remembered, breach, check_open_engine, remembered};

/// The backoff after a proof could not be saved. It doubles, because each attempt may take a full
/// copy from a donor.
const UNSAVED_BACKOFF: Duration = Duration::from_secs(1);
/// The longest backoff after a proof could not be saved. It limits how long the node waits
/// needlessly once the volume has space again.
const MAX_UNSAVED_BACKOFF: Duration = Duration::from_secs(15);

/// The change of the node's state that a lifecycle component asks for. A component that has to wait
/// for another event returns `None` instead.
pub(crate) enum Next {
    /// The component has taken a step, and may take the next step at once.
    Step,
    /// A new proof is being written to disk.
    Recording(Opening),
    /// The proof on disk is still valid, and the engine must be brought back to its serving state,
    /// NORMAL.
    Opening(ProofRecord, OpeningCause),
    Open(ProofRecord),
    /// The node stays out of service. The flag is `true` if no replica can have accepted writes
    /// meanwhile.
    Held(ProofRecord, bool),
    /// The proof is lost, or the attempt to get a proof has failed. The fields are a reason and a
    /// message.
    Unproven(&'static str, String),
    /// Like `Unproven`, with a backoff before the next attempt.
    Backoff(Duration, &'static str, String),
    /// Like `Unproven`, and the store's files are moved aside before the next attempt.
    KeepFiles(String),
    /// A shutdown has finished, but the pod keeps running, so the node starts again.
    Restart,
}

/// Creates and revokes proofs. The current proof itself is stored in the node's `State`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Prover {
    /// Why the node last lost its proof or failed to get one. It is cleared when the node enters
    /// the state `Open` again.
    failure: Option<Why>,
    /// When the backoff after that failure ends.
    retry_at: Timestamp,
    /// How many proofs could not be saved since the node was last in the state `Open`.
    unsaved: u32,
    /// Since when the data has been unproven; `None` while it is proven.
    unproven_since: Option<Timestamp>,
    accounting: Accounting,
}

impl Prover {
    /// Starts to save a new proof. The node may serve only once the proof is on disk.
    pub(crate) fn prove(
        &mut self,
        cx: &mut Context,
        proof: ProofRecord,
        cause: OpeningCause,
    ) -> Option<Next> {
        if cx.outbox.is_busy() {
            return None;
        }
        let is_in_files = match (&cause, proof.kind) {
            // Copied data is only in memory until the store has rewritten its files.
            (OpeningCause::Copy { .. }, _) => false,
            (_, ProofKind::WarmUp) => cx.record.before,
            _ => true,
        };
        if !matches!(cause, OpeningCause::Copy { .. } | OpeningCause::Rejoin(_)) {
            cx.record.set_partial(false);
        }
        let has_resumed = cause == OpeningCause::Resumption;
        cx.record
            .begin_proof(proof.clone(), is_in_files, has_resumed);
        match &cause {
            OpeningCause::Rejoin(rejoin) => self.continue_account(cx, rejoin.rejoined),
            _ => self.begin_account(cx, proof.since),
        }
        let mut record = Record::clone(&cx.record);
        record.set_aside = false;
        if proof.kind != ProofKind::Bootstrap {
            // Mark the permission to start empty as used in the same write as the proof, so that
            // the node needs no second write before it serves.
            record.used.extend(spent_bootstrap(cx));
        }
        cx.command(Command::Record(Box::new(record)));
        Some(Next::Recording(Opening::new(proof, cause)))
    }

    pub(crate) fn handle_not_saved(&mut self, cx: &mut Context, message: String) -> Next {
        cx.record.refund_grant();
        let pause = doubled(UNSAVED_BACKOFF, self.unsaved, MAX_UNSAVED_BACKOFF);
        self.unsaved = self.unsaved.saturating_add(1);
        Next::Backoff(pause, reason::RECORD_FAILED, message)
    }

    /// Revokes the proof. This cuts the engine off from the store, and removes the proof from the
    /// disk.
    pub(crate) fn revoke(&mut self, cx: &mut Context, backoff: Duration, why: Why) {
        cx.outbox.withdraw();
        cx.outbox.open_stream();
        cx.outbox.abandon();
        cx.record.end_proof(&mut cx.outbox);
        cx.warn(why.0, why.1.clone());
        self.failure = Some(why);
        self.retry_at = after(cx.now, backoff);
    }

    pub(crate) fn failure(&self) -> Option<&Why> {
        self.failure.as_ref()
    }

    pub(crate) fn forget_failure(&mut self) {
        (self.failure, self.unsaved) = (None, 0);
    }

    /// Whether the backoff after the last failure is still running.
    pub(crate) fn pauses(&self, now: Timestamp) -> bool {
        self.failure.is_some() && now < self.retry_at
    }

    /// Cancels the backoff if the operator has changed the donors or the permission to serve
    /// without a copy, because the next attempt may then succeed.
    pub(crate) fn handle_desired(&mut self, cx: &mut Context, before: &NodeDesired) {
        let differs = |it: &NodeDesired| before.donors != it.donors || before.grant != it.grant;
        if cx.desired.get().is_some_and(differs) {
            self.retry_at = cx.now;
            cx.record.forget_used_grant(&mut cx.outbox, &cx.desired);
        }
    }

    pub(crate) fn track_unproven(&mut self, now: Timestamp, is_proven: bool) {
        self.unproven_since = (!is_proven).then(|| self.unproven_since.unwrap_or(now));
    }

    pub(crate) fn was_unproven_before(&self, time: Timestamp) -> bool {
        self.unproven_since.is_some_and(|since| since < time)
    }

    pub(crate) fn unproven_for(&self, now: Timestamp) -> Duration {
        elapsed(now, self.unproven_since.unwrap_or(now))
    }

    /// The part of the node's status report that describes data without a proof.
    pub(crate) fn report(&self, cx: &Context, now: Timestamp) -> Unproven {
        let grant = cx.desired.get().and_then(|d| d.grant.as_ref());
        let accepts = |grant: &&Grant| {
            matches!(grant, Grant::AcceptLocal { .. }) && grant.pod_uid() == cx.desired.pod_uid()
        };
        let permission = grant.filter(accepts).map(|grant| {
            if cx.record.has_spent(grant) {
                Permission::Used
            } else {
                Permission::Open
            }
        });
        Unproven {
            since: self.unproven_since.unwrap_or(now),
            permission,
            // Prefer the list of writes in the store's memory to that of its files. If only the
            // engine has restarted, the memory may hold copied data or writes that are not in the
            // files yet.
            account: (cx.record.account.as_ref())
                .map(|it| self.account_of_store(cx).unwrap_or(it).clone()),
            applied_position: cx.applied_position(),
            is_flawed: cx.volume.has_loaded_flaw(),
        }
    }
}

/// A proof for the running store and engine; `None` while either is unknown.
pub(crate) fn new_proof(cx: &Context, kind: ProofKind, exact: Option<bool>) -> Option<ProofRecord> {
    Some(ProofRecord {
        pod_uid: cx.desired.pod_uid().to_owned(),
        run_id: cx.store.last()?.facts.run_id.clone(),
        engine: cx.engine_process.incarnation()?.to_owned(),
        kind,
        since: cx.now,
        exact,
        restore: None,
    })
}
