//! Decides the result of the readiness probe, and so whether the node gets clients.
//!
//! [`View::check_ready`] decides at the end of every event, ticks included. The node is ready
//! exactly when all of these conditions hold:
//!
//! 1. Its state is `Open`. So its proof is on disk, it is neither kept out of service nor shutting
//!    down, and a `PING` has passed through its engine. See `proof/opening.rs`.
//! 2. It is not leaving service to warm up again. A node whose data the operator distrusts stays
//!    ready until a donor agrees to a copy. See `warm_up/renewal.rs`. But if the node has replicas,
//!    its proof ends at once when the engine exits or changes its state by itself.
//! 3. Store and engine run, and pass `Observed::health`: reachable at the last check, fewer than
//!    `failure_threshold` timeouts in a row, and seen recently. A store that runs a slow request
//!    passes, unless that request has proved endless and cannot be killed. An engine counts as
//!    unreachable if the ring needs access control or rescaling, and the engine does not support
//!    that. A busy engine passes for a while: see `busy_engine.rs`.
//! 4. The engine was last seen in its serving state, NORMAL.
//! 5. The store is not loading, and reports no error other than `OOM`, `MISCONF` or an earlier `LOADING`.
//! 6. The operator has set `serve` in the node's desired state.
//! 7. The engine has started with the ring's hash tag. This is not checked while the desired
//!    settings are invalid.
//! 8. The node record on disk marks this pod's bootstrap grant (the permission to start empty) as
//!    used, even if the pod never got that grant. Otherwise a late grant could let the node serve a
//!    store that has lost its data.
//! 9. It has not been *left out* for [`LEFT_OUT_THRESHOLD`]. A node is left out when the other replicas
//!    send it no writes. It is also left out when it fails requests that other nodes can serve,
//!    because it cannot reach a majority or some token.
//! 10. If the node was ready before, a probe has seen it not ready since, or [`PROBE_WAIT_TIMEOUT`] has
//!     passed. For example, if a store restarts and warms up between two probes, the node still
//!     fails the second probe.
//!
//! Readiness requires neither a leader nor a majority. Otherwise a partition could empty the
//! Service, although every node can still answer reads at `DC_ONE`.

use std::time::Duration;

use dynomite_api::contract::{ConsistencyLevel, EngineState};
use jiff::Timestamp;

use super::View;
use crate::context::Context;
use crate::effect::Why;
use crate::process::{complains, only_reads};
use crate::proof::spent_bootstrap;
use crate::reason;
use crate::state::State;
use crate::time::elapsed;

/// How long the node waits for a probe to see it not ready, before it becomes ready again anyway.
const PROBE_WAIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the other replicas must serve without this node before it reports not ready. The delay
/// is needed because connections recover one by one after a partition.
const LEFT_OUT_THRESHOLD: Duration = Duration::from_secs(2);

/// Tracks whether the node is ready, and whether a probe has seen that it was last not ready.
///
/// Kubernetes probes at intervals. It would not notice a node that was not ready only between two
/// probes, and that node would keep its connections and its place in the endpoints.
#[derive(Clone, Debug, Default)]
pub(crate) struct Readiness {
    ready: bool,
    /// Since when the node has been waiting for a probe to see it not ready.
    unseen_since: Option<Timestamp>,
    /// Since when the other replicas have been serving without this node.
    left_out_since: Option<Timestamp>,
}

impl Readiness {
    /// Whether the node may get client traffic, as `/readyz` says.
    pub(crate) fn is_ready(&self) -> bool {
        self.ready
    }

    pub(crate) fn handle_failed_probe(&mut self) {
        if !self.ready {
            self.unseen_since = None;
        }
    }

    fn is_awaited(&self, now: Timestamp) -> bool {
        self.unseen_since
            .is_some_and(|since| elapsed(now, since) < PROBE_WAIT_TIMEOUT)
    }

    pub(crate) fn track_left_out(&mut self, cx: &Context) {
        self.left_out_since = why_left_out(cx).map(|_| self.left_out_since.unwrap_or(cx.now));
    }

    /// Adopts the result of [`View::check_ready`], and logs a change.
    pub(crate) fn update(&mut self, cx: &mut Context, result: Result<(), Why>) {
        let ready = result.is_ok();
        if ready == self.ready {
            return;
        }
        self.ready = ready;
        self.unseen_since = (!ready).then_some(cx.now);
        match result {
            Ok(()) => cx.inform(reason::READY, "the node is ready".to_owned()),
            Err((reason, message)) => cx.warn(reason, format!("not ready any more: {message}")),
        }
    }
}

impl View<'_> {
    /// Checks the conditions for readiness, which are listed at the top of this file. `Err`
    /// describes the first condition that fails.
    pub(crate) fn check_ready(&self, now: Timestamp) -> Result<(), Why> {
        let cx = self.cx;
        if let State::Held(_) = self.state {
            let release_hold = || (reason::OPENING, "the hold is being released".to_owned());
            return Err(cx.hold_why().unwrap_or_else(release_hold));
        }
        if self.state.is_draining() {
            return Err(not_open());
        }
        // A node that is leaving to warm up again has an engine that refuses reads on purpose. So
        // skip the health check, and report the real reason.
        if self.state.is_open()
            && self.renewal.is_leaving()
            && let Some(why) = self.renewal.why(self.search)
        {
            return Err(why);
        }
        self.check_healthy(now)?;
        if !cx.desired.get().is_some_and(|desired| desired.serve) {
            let message =
                "the data is proven; waiting for the operator's order to serve".to_owned();
            return Err((reason::AWAITING_SERVE, message));
        }
        if self.settings.has_other_hash_tag(cx) {
            let message = "the engine has an outdated hash tag, and would look for keys on the wrong nodes until its pod is replaced";
            return Err((reason::OTHER_HASH_TAG, message.to_owned()));
        }
        if spent_bootstrap(cx).is_some() {
            let message = "the end of the bootstrap is being written to disk".to_owned();
            return Err((reason::RECORDING, message));
        }
        if let Some((why, since)) = why_left_out(cx).zip(self.readiness.left_out_since)
            && elapsed(now, since) >= LEFT_OUT_THRESHOLD
        {
            return Err((reason::LEFT_OUT, why.to_owned()));
        }
        if self.readiness.is_awaited(now) {
            let message =
                "waiting for a readiness probe to see that the node was not ready".to_owned();
            return Err((reason::WITHDRAWAL_UNSEEN, message));
        }
        Ok(())
    }

    /// Checks that the node is open, and that its store and engine are healthy (conditions 1 and 3
    /// to 5 at the top of this file). A node that is not open passes too if it may act as a
    /// donor.
    pub(super) fn check_healthy(&self, now: Timestamp) -> Result<(), Why> {
        let cx = self.cx;
        if !self.state.donates() {
            return Err(not_open());
        }
        for process in [&cx.store_process, &cx.engine_process] {
            if !process.is_up() {
                return Err(process.why_down());
            }
        }
        let limits = cx.desired.health();
        if let Err(why) = cx.store.health(now, &limits) {
            return Err((reason::STORE_UNRESPONSIVE, format!("the store {why}")));
        }
        if let Err(why) = cx.engine.health(now, &limits) {
            return Err((reason::ENGINE_UNRESPONSIVE, format!("the engine {why}")));
        }
        let engine_state = cx.engine.last().map(|it| it.facts.state);
        if engine_state != Some(EngineState::Normal) && !self.state.is_held_in_sync() {
            let message = "the engine is not NORMAL".to_owned();
            return Err((reason::ENGINE_LEFT_NORMAL, message));
        }
        let store = cx.store.last();
        if store.is_some_and(|info| info.facts.loading) {
            return Err((reason::STORE_LOADING, "the store is loading".to_owned()));
        }
        // A store that only fails to save passes, because it can still be read and copied. If
        // another replica accepts writes, `Renewal` takes this node out of service instead.
        if let Some(store) = store.filter(|store| complains(store) && !only_reads(store)) {
            let complaint = store.facts.complaint.clone().unwrap_or_default();
            return Err((reason::STORE_COMPLAINS, complaint));
        }
        Ok(())
    }
}

fn not_open() -> Why {
    (reason::OPENING, "the node is not open".to_owned())
}

/// Why the node should report not ready, so that its clients move to other nodes. Each cause needs
/// evidence that other replicas serve. So a problem that affects all nodes makes no node unready.
fn why_left_out(cx: &Context) -> Option<&'static str> {
    let facts = cx.engine.last()?.facts.order.as_ref()?;
    let desired = cx.desired.get()?;
    let levels = [desired.consistency.read, desired.consistency.write];
    let fails_clients = facts.refuses_quorum && levels != [ConsistencyLevel::DcOne; 2];
    if facts.dropped {
        Some(
            "the other replicas serve, but send this node nothing: check that its rack is in the ring, and that they can reach its peer port",
        )
    } else if fails_clients && desired.majority_elsewhere {
        Some(
            "the other replicas have a majority that this node does not reach: check the network between their peer ports",
        )
    } else if facts.misses_token && desired.majority_elsewhere {
        Some(
            "this node reaches too few replicas of some token, and other nodes reach enough: check the network between their peer ports",
        )
    } else {
        None
    }
}
