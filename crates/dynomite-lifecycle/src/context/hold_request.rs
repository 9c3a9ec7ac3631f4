//! Works out whether the operator or an administrator wants the node out of service.

use dynomite_api::contract::HoldStore;

use super::Context;
use crate::effect::Why;
use crate::reason;
use crate::record::Stopped;

/// A request that the node stay out of service (a *hold*). It comes from the operator, from REST
/// calls that stop the engine or the store, or from both.
pub(crate) struct HoldRequest {
    pub why: Why,
    pub engine_runs: bool,
    pub store_runs: bool,
    /// Whether all nodes of the datacenter are out of service together, so that this node misses no
    /// writes.
    ring: bool,
}

impl Context {
    pub(crate) fn hold_request(&self) -> Option<HoldRequest> {
        let halted = Some(&self.record.halted).filter(|it| it.pod_uid == self.desired.pod_uid());
        let engine = halted.and_then(|halted| halted.engine.as_ref());
        let store = halted.and_then(|halted| halted.store.as_ref());
        let hold = self.desired.get().and_then(|d| d.hold.as_ref());
        let mut words: Vec<String> = Vec::new();
        for (call, undo, stopped) in [
            ("stop", "start", engine),
            ("stopstorageprocess", "startstorageprocess", store),
        ] {
            if let Some(Stopped { by, at }) = stopped {
                words.push(format!(
                    "stopped by REST call {call} of {by} at {at:.0}; the call {undo} undoes that"
                ));
            }
        }
        let by_rest = !words.is_empty();
        words.extend(hold.map(|hold| format!("held by the operator: {}", hold.why)));
        if words.is_empty() {
            return None;
        }
        let reason = if by_rest {
            reason::STOPPED_BY_REST
        } else {
            reason::HELD
        };
        Some(HoldRequest {
            why: (reason, words.join("; ")),
            engine_runs: engine.is_none(),
            store_runs: store.is_none() && hold.is_none_or(|hold| hold.store == HoldStore::Running),
            ring: !by_rest && hold.is_some_and(|hold| hold.ring),
        })
    }

    pub(crate) fn hold_why(&self) -> Option<Why> {
        self.hold_request().map(|request| request.why)
    }

    /// Whether the node is out of service on request while its replicas still accept writes. The
    /// node then falls out of sync.
    pub(crate) fn is_held_alone(&self) -> bool {
        self.hold_request().is_some_and(|it| !it.ring) && self.desired.has_replicas()
    }
}
