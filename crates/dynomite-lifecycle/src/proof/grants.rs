//! Grants: the operator's permission to serve without a copy, and when a grant is used up.
//!
//! For example, a pod starts empty with the grant `Bootstrap`, accepts writes, and then its store
//! crashes. The desired document may still hold that grant. The record marks the grant as used, so
//! the node copies a replica instead of serving an empty store.

use std::time::Duration;

use dynomite_api::contract::{EngineState, Grant, ProofKind, StoreRole};
use jiff::Timestamp;

use super::opening::{OpeningCause, RESUME_TIMEOUT};
use super::{Next, Prover, new_proof};
use crate::context::Context;
use crate::durability;
use crate::effect::Command;
use crate::event::StoreInfo;
use crate::reason;
use crate::record::Record;
use crate::time::after;

/// The backoff after a store has failed to remove its items.
const EMPTY_STORE_BACKOFF: Duration = Duration::from_secs(1);

impl Prover {
    /// Proves the data by a grant, once store and engine have answered and the store is prepared.
    pub(crate) fn use_grant(&mut self, cx: &mut Context, grant: &Grant) -> Option<Next> {
        let store = cx.store.fresh()?;
        cx.engine_process.incarnation()?;
        cx.engine.fresh()?;
        let continuation = continuation(cx, grant);
        // In any state but standby, the engine would start a new log history as soon as it reaches
        // the store.
        let needs_standby = continuation.is_some() || cx.has_engine_lost_store();
        if needs_standby && cx.engine_state()? != EngineState::Standby {
            cx.command_standby();
            return None;
        }
        if continuation.is_none() && (store.facts.role != StoreRole::Primary || store.is_fed) {
            cx.command(Command::Detach);
            return None;
        }

        if cx.outbox.is_busy() || self.pauses(cx.now) || !empty_cache(cx) {
            return None;
        }
        let kind = match grant {
            Grant::Bootstrap { .. } => ProofKind::Bootstrap,
            Grant::AcceptLocal { .. } => ProofKind::AcceptedLocal,
        };
        // With replicas, this grant can be used only once, because a donor repairs the next data
        // loss. The same holds without persistence, because the operator must record the next loss.
        let counts_once = cx.desired.has_replicas() || cx.record.writes_no_files();
        if kind == ProofKind::AcceptedLocal && counts_once {
            cx.record.spend_grant(cx.now, grant.clone());
        }
        let proof = new_proof(cx, kind, None)?;
        if cx.volume.has_loaded_flaw() {
            let message = "the node serves files that were repaired, or to which a write had failed, \
                           because no replica has better data. Writes may be lost: none if the \
                           volume was merely full, but some if the disk has lost a page";
            cx.outbox
                .remedied(cx.now, reason::FILES_NOT_WHOLE, message.to_owned());
        }
        self.prove(cx, proof, continuation.unwrap_or(OpeningCause::InSync))
    }
}

/// The grant of the desired document, if it is for this pod and has not been used.
pub(crate) fn unused_grant(cx: &Context) -> Option<&Grant> {
    let grant = cx.desired.get()?.grant.as_ref()?;
    (grant.pod_uid() == cx.desired.pod_uid() && !cx.record.used.contains(grant)).then_some(grant)
}

/// The unused grant, if its condition holds. A bootstrap needs an empty store, and the node must
/// not follow another datacenter as its home.
pub(crate) fn usable_grant(cx: &Context, store: &StoreInfo) -> Option<Grant> {
    let grant = unused_grant(cx)?;
    (store.empty && !cx.follows_home() || matches!(grant, Grant::AcceptLocal { .. }))
        .then(|| grant.clone())
}

/// This pod's bootstrap grant, if it must now be recorded as used. That is the case once there is
/// data to lose: clients may write, or a peer has forwarded a write. The grant is marked even if
/// the document does not contain it, because an operator with a stale view could issue it again. It
/// is returned until the record is saved.
pub(crate) fn spent_bootstrap(cx: &Context) -> Option<Grant> {
    let desired = cx.desired.get()?;
    let pod_uid = cx.desired.pod_uid().to_owned();
    let grant = Grant::Bootstrap { pod_uid };
    let given = desired.grant.as_ref() == Some(&grant);
    let written = cx.store.last().is_some_and(|info| !info.empty);
    let spent = desired.serve || (given && written);
    (spent && !cx.record.used.contains(&grant)).then_some(grant)
}

/// Saves that the bootstrap grant is used, before the node becomes ready.
pub(crate) fn command_spent_bootstrap(cx: &mut Context) -> bool {
    let Some(grant) = spent_bootstrap(cx) else {
        return false;
    };
    let mut record = Record::clone(&cx.record);
    record.used.push(grant);
    cx.command(Command::Record(Box::new(record)));
    true
}

/// Whether a node that serves by a grant continues its log, instead of starting a new history.
///
/// A new history would make every other datacenter copy the home. So after a clean shutdown, the
/// home continues its log. After a crash, other datacenters may have later writes, and a new
/// history makes them keep their files. A durable ring always continues its log, so that an
/// election finds its last writes.
fn continuation(cx: &Context, grant: &Grant) -> Option<OpeningCause> {
    let has_stopped = cx.record.account.as_ref().is_some_and(|it| it.complete);
    let has_files = durability::files(cx).is_some();
    let is_home = cx.home_facts().is_some() && cx.record.resumable && has_stopped;
    // Flawed files start a new history, which makes the other replicas copy them. Otherwise equal
    // log positions would not mean equal data.
    let continues = matches!(grant, Grant::AcceptLocal { .. })
        && (has_files || is_home)
        && !cx.volume.has_loaded_flaw();
    continues.then(|| OpeningCause::Continuation {
        until: if has_files {
            Timestamp::MAX
        } else {
            after(cx.now, RESUME_TIMEOUT)
        },
        is_asked: false,
    })
}

/// Empties a cache that is about to serve without a copy, and returns whether it may serve now. Its
/// items may have been deleted on other replicas, and a miss does less harm than a stale item.
fn empty_cache(cx: &mut Context) -> bool {
    let is_cache = cx.desired.get().is_some_and(|it| it.store.kind.is_cache());
    if !is_cache || cx.outbox.is_emptied() {
        return true;
    }
    cx.command(Command::EmptyStore);
    false
}

pub(crate) fn cache_not_emptied(why: &str) -> Next {
    let message = format!("the store's old items could not be removed: {why}");
    Next::Backoff(EMPTY_STORE_BACKOFF, reason::STORE_UNRESPONSIVE, message)
}
