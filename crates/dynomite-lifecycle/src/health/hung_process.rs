//! Restarts a store or engine that runs but does not answer.
//!
//! The sidecar restarts a hung process only when that loses nothing: a replica has agreed to be
//! copied, or there is no data. Stalled shared storage hangs all replicas at once, and then any of
//! them may be the last copy. The backoff between restarts doubles, and after the last restart an
//! administrator has to investigate.

use std::time::Duration;

use dynomite_protocol::backoff::doubled;
use jiff::Timestamp;

use super::View;
use super::findings::Symptom;
use crate::context::Context;
use crate::donor_search::DonorSearch;
use crate::event::ProcessName;
use crate::reason;
use crate::time::after;

/// How long a process may be unresponsive before it counts as hung.
const HANG_THRESHOLD: Duration = Duration::from_secs(10);
/// The wait before the first restart of a hung process. It doubles each time.
const FIRST_RESTART_DELAY: Duration = Duration::from_mins(1);
pub(super) const RESTARTS: u32 = 5;
pub(super) const RESTART_GRACE_PERIOD: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub(super) struct Restart {
    process: ProcessName,
    /// Whether the restart loses data that a donor must replace.
    needs_donor: bool,
}

pub(super) fn restart_is_due(now: Timestamp, hung_since: Timestamp, restarts: u32) -> bool {
    restarts < RESTARTS
        && after(
            hung_since,
            doubled(FIRST_RESTART_DELAY, restarts, Duration::MAX),
        ) <= now
}

impl Restart {
    /// Restarts the process. Returns false while the restart still waits for a donor.
    pub(super) fn attempt(
        self,
        cx: &mut Context,
        search: &mut DonorSearch,
        reason: &'static str,
    ) -> bool {
        if self.needs_donor && search.poll(cx).is_none() {
            return false;
        }
        let name = self.process;
        let message = format!("{} is restarted: it does not respond", name.name());
        cx.outbox.remedied(cx.now, reason, message);
        cx.stop(name, RESTART_GRACE_PERIOD);
        true
    }
}

impl View<'_> {
    pub(super) fn hung(&self) -> Vec<Symptom> {
        let cx = self.cx;
        let limits = cx.desired.health();
        let (store, engine) = (ProcessName::Store, ProcessName::Engine);
        let mut symptoms = Vec::new();
        if cx.store_process.is_up() && cx.store.is_slow(&limits) {
            // Do not restart a store that is loading a copy, because it may just be busy. The copy
            // has its own timeout.
            symptoms.push(if self.state.loads_copy() {
                let remedy = "it is loading a copy, and is given time for that";
                hangs(store, reason::STORE_HANGS, remedy, None)
            } else {
                let needs_donor = !self.state.store_has_nothing(cx);
                self.hung_process(store, reason::STORE_HANGS, needs_donor)
            });
        }
        if cx.engine_process.is_up() && cx.engine.is_slow(&limits) && !self.busy_engine.needs_time()
        {
            let needs_donor = cx.desired.has_replicas() && !self.state.has_no_proof_to_lose(cx);
            symptoms.push(self.hung_process(engine, reason::ENGINE_HANGS, needs_donor));
        }
        symptoms
    }

    /// Describes a hung process as a problem to report. The result asks for a restart, unless that
    /// could lose the only copy of the data.
    fn hung_process(
        &self,
        process: ProcessName,
        reason: &'static str,
        needs_donor: bool,
    ) -> Symptom {
        let restart = Some(Restart {
            process,
            needs_donor,
        });
        if !needs_donor {
            let remedy = "it is restarted if this continues";
            return hangs(process, reason, remedy, restart);
        }
        if self.cx.desired.donors().is_empty() {
            let remedy = "restarting it could lose the only copy: look at its machine, and see \
                          docs/runbooks/node-fails.md";
            return hangs(process, reason, remedy, None);
        }
        let remedy = match self.search.refusal() {
            None => "it is restarted if this continues and a replica can be copied".to_owned(),
            Some(refusal) => format!(
                "restarting it could lose the only copy, so it waits until a replica can be \
                 copied: {refusal}"
            ),
        };
        hangs(process, reason, &remedy, restart)
    }
}

fn hangs(
    process: ProcessName,
    reason: &'static str,
    remedy: &str,
    restart: Option<Restart>,
) -> Symptom {
    let message = format!("{} runs but does not respond; {remedy}", process.name());
    Symptom {
        after: HANG_THRESHOLD,
        restart,
        ..Symptom::new(reason, message)
    }
}
