//! Handles *grants*, which are the operator's permissions to serve without copying a donor, and
//! tracks when a grant is used up.
//!
//! For example, a pod starts empty with the grant `Bootstrap`, accepts writes, and then its store
//! crashes. The operator's desired state may still contain that grant. But the node has saved that
//! the grant is used, so it copies a replica instead of serving an empty store.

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

/// The backoff after a failed attempt to empty a cache store.
const EMPTY_STORE_BACKOFF: Duration = Duration::from_secs(1);

impl Prover {
    /// Gives the data a proof on the strength of a grant, the operator's permission to serve
    /// without a copy. First waits until store and engine have answered, and prepares the store.
    pub(crate) fn use_grant(&mut self, cx: &mut Context, grant: &Grant) -> Option<Next> {
        let store = cx.store.fresh()?;
        cx.engine_process.incarnation()?;
        cx.engine.fresh()?;
        let continuation = continuation(cx, grant);
        // Put the engine on standby first. In any other state it would start a new log, instead of
        // continuing the old one, as soon as it reaches the store.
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
        // Use up the permission to serve local data (`AcceptLocal`) if the node has replicas,
        // because a donor should repair the next data loss. Use it up without persistence too,
        // because the operator must record the next loss.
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

/// The operator's grant (its permission to serve without a copy), if it is for this pod and has not
/// been used.
pub(crate) fn unused_grant(cx: &Context) -> Option<&Grant> {
    let grant = cx.desired.get()?.grant.as_ref()?;
    (grant.pod_uid() == cx.desired.pod_uid() && !cx.record.used.contains(grant)).then_some(grant)
}

/// The unused grant, if the node may use it now. A `Bootstrap` grant needs an empty store, and must
/// not be used while another datacenter is the home.
pub(crate) fn usable_grant(cx: &Context, store: &StoreInfo) -> Option<Grant> {
    let grant = unused_grant(cx)?;
    (store.empty && !cx.follows_home() || matches!(grant, Grant::AcceptLocal { .. }))
        .then(|| grant.clone())
}

/// This pod's `Bootstrap` grant (the permission to start empty), if the node has yet to save it as
/// used. The grant is used up once there is data to lose, because clients may write or a peer has
/// forwarded a write. This applies even if the pod never got the grant, because an operator with a
/// stale view could still issue it.
pub(crate) fn spent_bootstrap(cx: &Context) -> Option<Grant> {
    let desired = cx.desired.get()?;
    let pod_uid = cx.desired.pod_uid().to_owned();
    let grant = Grant::Bootstrap { pod_uid };
    let given = desired.grant.as_ref() == Some(&grant);
    let written = cx.store.last().is_some_and(|info| !info.empty);
    let spent = desired.serve || (given && written);
    (spent && !cx.record.used.contains(&grant)).then_some(grant)
}

/// Saves that the permission to start empty is used up, before the node becomes ready. Returns
/// whether that still had to be done.
pub(crate) fn command_spent_bootstrap(cx: &mut Context) -> bool {
    let Some(grant) = spent_bootstrap(cx) else {
        return false;
    };
    let mut record = Record::clone(&cx.record);
    record.used.push(grant);
    cx.command(Command::Record(Box::new(record)));
    true
}

/// Whether a node that the operator lets serve without a copy continues its log, instead of
/// starting a new log (a new *history*).
///
/// A new history would make every other datacenter copy the home. So after a clean shutdown, the
/// home continues its log. After a crash, other datacenters may have later writes, and a new
/// history makes them set their files aside before they copy. A ring with `durability: Disk` always
/// continues its log, so that an election finds its last writes.
fn continuation(cx: &Context, grant: &Grant) -> Option<OpeningCause> {
    let has_stopped = cx.record.account.as_ref().is_some_and(|it| it.complete);
    let has_files = durability::files(cx).is_some();
    let is_home = cx.home_facts().is_some() && cx.record.resumable && has_stopped;
    // Start a new history if the files were damaged, so that the other replicas copy this node.
    // Otherwise replicas could have different data at the same log position.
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

/// Empties a cache store that is about to serve without a copy, and returns whether it may serve
/// now. Other replicas may have deleted some of its items, and a cache miss does less harm than a
/// stale item.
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
