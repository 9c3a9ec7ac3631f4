//! Treats a store that works on a slow request as healthy, and ends the request if it is an endless
//! script.
//!
//! All replicas may run the same slow request at the same time. If that made them unready, a single
//! request would empty the Service.
//!
//! A script counts as endless when the store has answered `BUSY` for [`ENDLESS_SCRIPT_THRESHOLD`]. The store
//! can kill the script only if the script has not written. Otherwise only a restart ends the
//! script. A store that cannot kill scripts never answers `BUSY`, so there any request that runs
//! this long counts as endless.

use std::time::Duration;

use dynomite_api::contract::Persistence;
use dynomite_protocol::limits::ENDLESS_SCRIPT_THRESHOLD;
use dynomite_protocol::store::Ability;
use jiff::Timestamp;

use super::View;
use super::findings::Symptom;
use crate::context::Context;
use crate::donor_search::DonorSearch;
use crate::effect::Command;
use crate::event::{ProcessName, StoreObservation};
use crate::reason;
use crate::state::State;
use crate::time::elapsed;

/// How long a store may work without answering before the node reports that as a problem.
const SLOW_REQUEST_THRESHOLD: Duration = Duration::from_secs(10);

const SCRIPT_TIMEOUT_SECONDS: u64 = ENDLESS_SCRIPT_THRESHOLD.as_secs();

/// Tracks a slow request that keeps the store from answering health checks.
#[derive(Clone, Debug, Default)]
pub(crate) struct SlowRequest {
    /// Whether the last check found the store running a request.
    is_running: bool,
    /// The time of the first `BUSY` since the store's last normal answer.
    busy_since: Option<Timestamp>,
    is_unkillable: bool,
}

impl SlowRequest {
    pub(crate) fn is_running(&self) -> bool {
        self.is_running
    }

    pub(crate) fn observe(&mut self, now: Timestamp, observation: &StoreObservation) {
        match observation {
            StoreObservation::Facts(_) | StoreObservation::Unreachable { .. } => {
                *self = Self::default();
            }
            StoreObservation::Slow => self.is_running = false,
            StoreObservation::Working => self.is_running = true,
            StoreObservation::RunsScript => {
                self.is_running = true;
                self.busy_since.get_or_insert(now);
            }
        }
    }

    /// Handles a failed attempt to kill a script. Unless the error is `UNKILLABLE`, the next health
    /// check tries again.
    pub(crate) fn kill_failed(&mut self, why: &str) {
        self.is_unkillable = self.busy_since.is_some() && why.starts_with("UNKILLABLE");
    }

    pub(crate) fn handle_work(&mut self, cx: &mut Context, state: &State) {
        if self.is_unkillable {
            let why = if cx.desired.store_has(Ability::ScriptKill) {
                "runs an endless script that has written"
            } else {
                "runs an endless request"
            };
            return cx.store.saw_unreachable(why.to_owned());
        }
        if state.loads_copy() {
            // Count the check as a timeout while the store loads a copy, because a copy has its own
            // time limits for an unresponsive store.
            cx.store.was_slow();
        } else {
            cx.store.saw_working(cx.now);
        }
        if !cx.desired.store_has(Ability::ScriptKill) && !state.loads_copy() {
            self.busy_since.get_or_insert(cx.now);
        }
        let busy_since = self.busy_since;
        if busy_since.is_some_and(|since| elapsed(cx.now, since) >= ENDLESS_SCRIPT_THRESHOLD) {
            cx.command(Command::KillScript);
        }
    }

    pub(crate) fn handle_killed(&mut self, cx: &mut Context) {
        self.busy_since = None;
        let message = format!(
            "a script was killed after it had kept the store busy for {SCRIPT_TIMEOUT_SECONDS} s; it had \
             written nothing, and its client got an error: correct the script"
        );
        cx.outbox.remedied(cx.now, reason::ENDLESS_SCRIPT, message);
    }

    /// Restarts a store with a script that cannot be killed, as soon as that loses no data.
    pub(crate) fn end_unkillable(&self, cx: &mut Context, state: &State, search: &mut DonorSearch) {
        if !self.is_unkillable || !cx.store_process.is_up() || state.is_draining() {
            return;
        }
        if state.store_has_nothing(cx) || is_alone_with_log(cx) || search.poll(cx).is_some() {
            let usual = " because it has written; the script's writes are discarded";
            let message = format!(
                "the store is restarted: a script kept it busy for {SCRIPT_TIMEOUT_SECONDS} s, and cannot be \
                 killed{}: correct the script",
                why_unkillable(cx, usual)
            );
            cx.outbox.remedied(cx.now, reason::ENDLESS_SCRIPT, message);
            // Kill the store without a grace period, because it ignores SIGTERM while a script
            // runs.
            cx.stop(ProcessName::Store, Duration::ZERO);
        }
    }
}

impl View<'_> {
    pub(super) fn slow_request_symptom(&self) -> Option<Symptom> {
        if self.slow_request.is_unkillable {
            let refusal = self.search.refusal().map(|why| format!(" ({why})"));
            let message = format!(
                "a script has kept the store busy for over {SCRIPT_TIMEOUT_SECONDS} s, and cannot be \
                 killed{}; the store is restarted when a replica can be copied{}; \
                 if none can, see docs/runbooks/unavailable.md",
                why_unkillable(self.cx, " because it has written"),
                refusal.unwrap_or_default()
            );
            return Some(Symptom::new(reason::ENDLESS_SCRIPT, message));
        }
        let message = "the store is running a slow request, and other requests wait; SLOWLOG GET shows \
                       the request afterwards; if it never ends, see docs/runbooks/unavailable.md";
        (self.slow_request.is_running && !self.state.loads_copy()).then(|| {
            Symptom::new(reason::SLOW_REQUEST, message.to_owned()).after(SLOW_REQUEST_THRESHOLD)
        })
    }
}

fn why_unkillable(cx: &Context, usual: &'static str) -> &'static str {
    if cx.desired.store_has(Ability::ScriptKill) {
        usual
    } else {
        " because this store cannot interrupt scripts or other slow requests"
    }
}

/// Whether the node has no replicas, and its append-only file has all writes from before the
/// running script. A restart then loses only the script's writes.
fn is_alone_with_log(cx: &Context) -> bool {
    let started = cx.record.store.as_ref();
    let logs = started.is_some_and(|it| it.settings.persistence == Persistence::Aof);
    let is_saved = cx.store.last().is_some_and(|info| info.durable);
    !cx.desired.has_replicas() && logs && is_saved
}
